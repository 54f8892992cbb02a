/// Data that is not durable yet makes clients' writes wait, and their replies, and nothing else does.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct HeldWritesTests {
    private func single(fsync: String, threads: Int = 1) -> Layout {
        Layout(regions: [1], fsync: fsync, options: ["threads=\(threads)"])
    }

    @Test("No write gets a stamp beyond the lease on the disk. It waits for the next lease, and reads do not")
    func endOfLease() {
        // Under another policy, the time since the last sync would hold the writes first.
        simulate(single(fsync: "no", threads: 2)) { cluster in
            cluster.pass(milliseconds: 500)
            let lease = cluster[1].leaseMilliseconds
            cluster[1].machine.stalledPath = "/data/identity"
            var stamps: [Int64] = []
            let writers = (0..<4).map { number in
                cluster.concurrently {
                    while (stamps.last ?? 0) < lease {
                        let stamp = cluster.stampOfIncrement("key:\(number)", at: 1)
                        stamps.append(stamp)
                        cluster.pass(milliseconds: 20)
                    }
                }
            }
            cluster.pass(milliseconds: 6000)
            let latest = stamps.max() ?? 0
            cluster.expect(lease - 500..<lease ~= latest, "the last stamp is \(latest - lease) ms after the lease")
            let taken = cluster.milliseconds { cluster.expect("EXISTS key:0", at: 1, gives: "1") }
            cluster.expect(taken < 20, "a read waits for \(taken) ms")
            cluster[1].machine.stalledPath = nil
            for join in writers { join() }
        }
    }

    @Test("A node whose disk needs longer to renew the lease than a usual lease lasts reports that, and still writes")
    func slowDisk() {
        simulate(single(fsync: "everysec")) { cluster in
            cluster[1].machine.slowSync = ("/", 1_800_000)
            cluster.wait { cluster[1].hasLogged("waiting for a slow disk") ? nil : "no warning comes" }
            cluster.expect(cluster.figure("a2_disk_slow", at: 1) == 1, "INFO does not show the slow disk")
            cluster.expect("INCR counter", at: 1, gives: "1")
        }
    }

    @Test("With `everysec` the writes that are acknowledged during a slow sync count towards the two seconds")
    func slowSyncs() {
        simulate(single(fsync: "everysec")) { cluster in
            let observer = cluster.client(1)
            cluster[1].machine.slowSync = ("/data/log", 1_800_000)
            observer.call("INCR counter")
            // The next write follows the start of a sync, so only the sync after that covers it.
            observer.call("WAITAOF 1 0 200")
            observer.call("INCR counter")
            let start = cluster.nowMilliseconds
            var isSynced = false
            cluster.concurrently { isSynced = observer.call("WAITAOF 1 0 0").leaves == ["1", "0"] }
            while !isSynced {
                let unsynced = cluster.nowMilliseconds - start
                cluster.ask(cluster[1], "INCR counter")
                cluster.expect(isSynced || unsynced < 2300, "\(unsynced) ms of writes are unsynced")
                cluster.pass(milliseconds: 20)
            }
        }
    }

    @Test("With `no` no write waits for a sync") func lazySyncs() {
        simulate(single(fsync: "no")) { cluster in
            for number in 1...120 {
                let taken = cluster.milliseconds { cluster.expect("INCR counter", at: 1, gives: "\(number)") }
                cluster.expect(taken < 50, "a write takes \(taken) ms")
                cluster.pass(milliseconds: 100)
            }
        }
    }

    @Test("With `always` a client that never stops asking is answered all the same") func neverStops() {
        simulate(single(fsync: "always")) { cluster in
            guard let connection = try? cluster.client(1).connect() else { return cluster.fail("no connection") }
            // The client sends ten thousand requests a second, without waiting for replies.
            for _ in 0..<500 {
                for _ in 0..<10 { connection.append(["INCR", "counter"].map { Array($0.utf8) }) }
                _ = try? connection.flush()
                while (try? connection.receive()) != nil {}
                cluster.expect(connection.repliesAwaited < 1000, "\(connection.repliesAwaited) requests wait")
                cluster.pass(milliseconds: 1)
            }
        }
    }

    @Test("With `always` a peer's frame goes to the disk when it comes, not at the next tick") func peersFrames() {
        simulate(Layout(regions: [2])) { cluster in
            let client = cluster.client(2)
            let taken = cluster.milliseconds {
                for _ in 0..<50 {
                    let replies = client.run(["INCR counter".words, "WAITAOF 1 1 5000".words])
                    cluster.expect(replies[1].leaves == ["1", "1"], "WAITAOF gives \(replies[1].leaves)")
                }
            }
            // If each write waited for the next of the ten ticks a second, they would take five seconds.
            cluster.expect(taken < 1500, "50 writes take \(taken) ms")
        }
    }

    @Test("One turn may write more than the backlog holds: the log's reader is woken", arguments: [1, 2])
    func turnLargerThanBacklog(threads: Int) {
        simulate(single(fsync: "always", threads: threads)) { cluster in
            cluster.network.windowBytes = 1 << 20
            let writes = (0..<40).map { ["SET", "\($0)", String(repeating: "x", count: 20_000)] }
            // Unless it is woken, the reader comes after half a second, several times in each round.
            let taken = cluster.milliseconds {
                for _ in 0..<3 {
                    let writers = (0..<4).map { _ in cluster.concurrently { _ = cluster.ask(cluster[1], writes) } }
                    for join in writers { join() }
                }
            }
            cluster.expect(taken < 750, "three rounds take \(taken) ms")
        }
    }

    @Test("Setting `always` applies from the next write on, also while the identity of the former policy is written")
    func changedWhileRunning() {
        simulate(single(fsync: "no")) { cluster in
            let client = cluster.client(1)
            cluster[1].machine.slowSync = ("/data/log", 10_000)
            for round in 0..<200 {
                client.call("CONFIG SET appendfsync always")
                for _ in 0..<round % 16 { client.call("PING") }
                client.call("INCR counter")
                cluster.expect(client.call("WAITAOF 1 0 1").leaves.first == "1", "write \(round) is not synced")
                client.call("CONFIG SET appendfsync no")
                client.call("INCR counter")
            }
        }
    }
}
