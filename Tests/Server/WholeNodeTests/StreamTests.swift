/// How frames travel and are merged under load: batches, relays, lanes and staging, and anti-entropy beside them.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct StreamTests {
    @Test("A single write and a WAIT are not delayed, and a stream of writes wakes the peers rarely") func batches() {
        simulate(Layout(fsync: "everysec")) { cluster in
            func wakeUps() -> Int { cluster[2].process?.wakeUps.first { $0.thread == "a2-peers" }?.count ?? 0 }
            let writer = cluster.client(1)
            let reader = cluster.client(2)
            cluster.pass(milliseconds: 3000)
            for number in 0..<10 {
                writer.call("SET quiet \(number)")
                cluster.pass(milliseconds: 2)
                cluster.expect(reader.call("GET quiet").text == "\(number)", "a single write is late")
                cluster.pass(milliseconds: 37)
            }
            cluster.writing(at: 1, everyMilliseconds: 0, { ["INCR n\($0 % 9)"] }) {
                let before = wakeUps()
                cluster.pass(milliseconds: 500)
                cluster.expect(wakeUps() - before < 200, "\(wakeUps() - before) wake-ups in half a second")
                let start = cluster.nowMilliseconds
                for _ in 0..<20 { writer.run(["INCR awaited".words, "WAIT 2 0".words]) }
                cluster.expect(cluster.nowMilliseconds - start < 50, "20 WAITs: \(cluster.nowMilliseconds - start) ms")
            }
        }
    }

    @Test("Some hundred writes a second are not delayed") func lightLoad() {
        simulate(Layout(fsync: "everysec")) { cluster in
            let writer = cluster.client(1)
            let reader = cluster.client(2)
            cluster.pass(milliseconds: 3000)
            for number in 0..<200 {
                writer.call("SET light \(number)")
                cluster.pass(milliseconds: 2)
                cluster.expect(reader.call("GET light").text == "\(number)", "write \(number) is late")
            }
        }
    }

    @Test("A node logs its peers' frames in large batches, and its own writes at once") func loggedBatches() {
        simulate(Layout(fsync: "everysec")) { cluster in
            cluster.pass(milliseconds: 3000)
            cluster.writing(at: 1, { ["INCR n\($0 % 9)"] }) {
                func wakeUps() -> Int { cluster[2].process?.wakeUps.first { $0.thread == "a2-log" }?.count ?? 0 }
                let before = wakeUps()
                cluster.pass(milliseconds: 1000)
                cluster.expect(wakeUps() - before < 60, "\(wakeUps() - before) wake-ups in a second")
                for round in 0..<3 {
                    cluster.pass(milliseconds: 300 + cluster.random(below: 50))
                    cluster.cutting(cluster.paths(cluster[2])) {
                        cluster.ask(cluster[2], "SET own \(round)")
                        cluster.pass(milliseconds: 8)
                        cluster[2].process?.kill()
                    }
                    cluster.start(cluster[2])
                    cluster.awaitReady([cluster[2]])
                    cluster.expect("GET own", at: 2, gives: "\(round)")
                }
            }
        }
    }

    @Test("A busy node reads from far peers when it sends, and their writes are little later for it") func farPeers() {
        simulate(Layout(regions: [1, 1, 1], fsync: "everysec")) { cluster in
            for path in cluster.nodes.flatMap(cluster.paths) { path.delayMicroseconds = 60_000 }
            func wakeUps() -> Int { cluster[1].process?.wakeUps.first { $0.thread == "a2-peers" }?.count ?? 0 }
            func commands(_ number: Int) -> [String] { ["INCR n\(number % 9)"] }
            cluster.pass(milliseconds: 5000)
            cluster.writing(at: 1, commands) {
                cluster.writing(at: 2, commands) {
                    cluster.writing(at: 3, commands) {
                        cluster.pass(milliseconds: 200)
                        let before = wakeUps()
                        cluster.pass(milliseconds: 1000)
                        cluster.expect(wakeUps() - before < 300, "\(wakeUps() - before) wake-ups in a second")
                        cluster.ask(cluster[2], "SET far 1")
                        cluster.pass(milliseconds: 95)
                        cluster.expect("GET far", at: 1, gives: "1")
                    }
                }
            }
            cluster.awaitEqualData([1, 2, 3])
        }
    }

    @Test("An idle node reclaims a key as soon as it expires") func idleExpiry() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            for lifetime in stride(from: 6000, to: 7000, by: 250) {
                let before = cluster.figure("expired_keys", at: 1)
                cluster.ask(cluster[1], "SET k v PX \(lifetime)")
                cluster.pass(milliseconds: lifetime + 250)
                cluster.expect(cluster.figure("expired_keys", at: 1) == before + 1, "the key is still there")
            }
        }
    }

    @Test("A region gets one compressed copy of a busy node's frames", arguments: [true, false])
    func oneCopy(isCompressed: Bool) {
        let options = ["peer-compression=\(isCompressed ? "yes" : "no")"]
        simulate(Layout(regions: [1, 3], fsync: "everysec", options: options)) { cluster in
            let value = String(repeating: "0123456789", count: 400)
            var written: Int64 = 0
            let before = cluster.figure("total_net_repl_output_bytes", at: 1)
            func commands(_ number: Int) -> [String] {
                written += 4000
                return ["SET k\(number % 50) \(number)\(value)"]
            }
            cluster.writing(at: 1, commands) { cluster.pass(milliseconds: 1000) }
            cluster.awaitEqualData([1, 2, 3, 4])
            let percent = (cluster.figure("total_net_repl_output_bytes", at: 1) - before) * 100 / written
            cluster.expect((isCompressed ? 0..<20 : 100..<140) ~= percent, "\(percent)% of the bytes were sent")
        }
    }

    @Test("A relay that fails amid transactions loses and reorders nothing", arguments: [false, true])
    func failingRelay(isSilent: Bool) {
        simulate(Layout(regions: [1, 2], fsync: "everysec")) { cluster in
            // Each transaction has more bytes than one relayed part or one segment of the network.
            cluster.ask(cluster[1], "SET {a}name \(String(repeating: "v", count: 100_000))")
            cluster.awaitEqualData([1, 2, 3])
            func commands(_ number: Int) -> [String] {
                let rename = number % 40 == 0 ? "RENAME {a}name {b}name" : "RENAME {b}name {a}name"
                return number % 20 == 0 ? ["MULTI", "INCR n", rename, "EXEC"] : ["INCR n"]
            }
            var target = 0
            for path in cluster.paths(cluster[2], cluster[3]) { path.bytesPerMillisecond = 1000 }
            let statesBefore = [2, 3].map { cluster.figure("a2_states_joined", at: $0) }
            cluster.writing(at: 1, everyMilliseconds: 5, commands) {
                cluster.pass(milliseconds: 700 + cluster.random(below: 100))
                let sent = [2, 3].map { cluster.figure("total_net_repl_output_bytes", at: $0) }
                target = sent[0] > sent[1] ? 3 : 2
                if isSilent { cluster[5 - target].process?.losePower() } else { cluster[5 - target].process?.kill() }
                let reader = cluster.client(target)
                for _ in 0..<300 {
                    cluster.expect(reader.call("EXISTS {a}name {b}name") != .integer(0), "both names are gone")
                    cluster.pass(milliseconds: 5)
                }
            }
            cluster.awaitEqualData([1, target])
            cluster.expect(cluster.figure("a2_relay_resent_bytes", at: 1) > 0, "nothing was sent again")
            cluster.expect(cluster.figure("a2_gaps", at: target) == 0, "the stream had a gap")
            cluster.expect(cluster.figure("a2_states_joined", at: target) == statesBefore[target - 2], "a resync")
        }
    }

    @Test("Lanes merge a pipeline, and a woken client finds the earlier writes") func lanes() {
        simulate(Layout(regions: [2], fsync: "everysec", options: ["threads=4"])) { cluster in
            for round in 0..<5 {
                let keys = (0..<400).map { "k\(round)-\($0)" }
                let join = cluster.concurrently {
                    let found = cluster.client(2).run(["BLPOP jobs\(round) 0".words, ["EXISTS"] + keys])[1]
                    cluster.expect(found == .integer(400), "the job came before its data: \(found)")
                }
                cluster.pass(milliseconds: 20)
                _ = cluster.ask(cluster[1], keys.map { ["HSET", $0, "f", "v"] } + ["LPUSH jobs\(round) job".words])
                join()
                _ = cluster.ask(cluster[1], keys.flatMap { [["RENAME", $0, $0 + "x"], ["INCR", $0]] })
            }
            cluster.pass(milliseconds: 200)
            cluster.expect(cluster.figure("a2_frames_merged_in_parallel", at: 2) > 1000, "no lanes were used")
            cluster.awaitEqualData([1, 2])
            cluster.restart(cluster[2])
            cluster.awaitEqualData([1, 2])
        }
    }

    @Test("A large copy is swapped in, or merged with a concurrent write", arguments: ["HSET", "ZADD", "RPUSH"])
    func largeCopy(add: String) {
        simulate(Layout(regions: [1, 1], fsync: "everysec")) { cluster in
            let padding = String(repeating: "m", count: 100)
            _ = cluster.ask(cluster[1], [[add, "source"] + (0..<3000).flatMap { ["\($0)", "\($0)\(padding)"] }])
            _ = cluster.ask(cluster[1], ["EXPIRE source 1000".words, "\(add) replaced 1 old".words])
            cluster.awaitEqualData([1, 2])
            cluster.ask(cluster[2], "\(add) merged -1 concurrent")
            _ = cluster.ask(cluster[1], ["COPY source merged".words, "RENAME source replaced".words])
            cluster.awaitEqualData([1, 2])
            cluster.restart(cluster[2])
            cluster.awaitEqualData([1, 2])
        }
    }

    @Test("A damaged key is repaired while two nodes write its slot, and no busy key is reported") func busyRepair() {
        simulate(Layout(regions: [1, 1, 1], fsync: "everysec", options: ["repair-interval=1"])) { cluster in
            cluster.expectedErrors = ["the same writes: {s}damaged. Repairing"]
            cluster.ask(cluster[1], "SET {s}damaged good")
            cluster.writing(at: 1, everyMilliseconds: 10, { ["INCR {s}n", "SET {s}k\($0 % 7) \($0)"] }) {
                cluster.writing(at: 2, everyMilliseconds: 10, { ["HINCRBY {s}h f 1", "DEL {s}k\($0 % 5)"] }) {
                    cluster.pass(milliseconds: 3000)
                    let age = cluster.figure("a2_oldest_comparison_ms", at: 1)
                    cluster.expect(0..<1500 ~= age, "the oldest comparison is \(age) ms old")
                    cluster.ask(cluster[2], "A2.DEBUG CORRUPT {s}damaged")
                    cluster.wait(milliseconds: 6000) {
                        cluster.ask(cluster[2], "GET {s}damaged").text == "good" ? nil : "the key is not repaired"
                    }
                }
            }
        }
    }
}
