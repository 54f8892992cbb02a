/// The clients of spread data while the homes of their keys change.
import A2Base
import A2Execution
import A2RESP
import A2RESPClient
import A2Replication
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    fileprivate func key(atHome id: Int) -> String {
        let rows = PlacementReading(ask(self[id], "A2.PLACEMENT"))?.partitions ?? []
        let names = (0..<100).map { "key:\($0)" }
        return names.first { name in rows[name.withBytes { Slots.partition(of: $0) }].home == id } ?? ""
    }
}

@Suite(.longRunning, .needsDebugBuild) struct HomeTests {
    @Test("MSET without its last value gets the error of Redis, also with a quorum") func unevenArguments() {
        simulate(Layout(copies: 2, consistency: "quorum")) { cluster in
            for node in cluster.nodes {
                let error = cluster.client(node.id).call("MSET a 1 b 2 c").errorText
                cluster.expect(error == "ERR wrong number of arguments for 'mset' command", error ?? "no error")
            }
        }
    }

    private let layout = Layout(copies: 2)

    /// Replication between nodes 1 and 2 is far slower than the requests of node 3, whose client has counters in
    /// partitions that change their home between the two.
    private func swapHomes(_ cluster: SimulatedCluster, delayMilliseconds: Int) {
        for path in cluster.paths(cluster[1], cluster[2]) { path.delayMicroseconds = delayMilliseconds * 1000 }
        counting(at: 3, cluster) {
            cluster.ask(cluster[1], "CONFIG SET weight 10")
            cluster.pass(milliseconds: 14_000)
        }
    }

    /// Runs `body` while a client increments counters in many partitions. It must miss none of its increments.
    private func counting(at id: Int, _ cluster: SimulatedCluster, _ body: () -> Void) {
        var isCounting = true
        let join = cluster.concurrently {
            let client = cluster.client(id)
            for round in Int64(1)... {
                guard isCounting else { return }
                let wrong = client.run((0..<12).map { ["INCR", "counter\($0)"] }).first { $0 != .integer(round) }
                cluster.expect(wrong == nil, "increment \(round) gives \(wrong?.leaves ?? [])")
                cluster.pass(milliseconds: 50)
            }
        }
        body()
        isCounting = false
        join()
    }

    @Test("A new home first gets the writes of the former one") func handover() {
        simulate(layout, mutation: RoutingFaults.skipsHandover, symptom: "increment") {
            swapHomes($0, delayMilliseconds: 200)
        }
    }

    @Test("A holder whose clock is behind does not compute deadlines") func slowClock() {
        simulate(layout) { cluster in
            cluster[3].machine.wallOffsetMilliseconds -= 40_000
            cluster.pass(milliseconds: 2000)
            _ = cluster.ask(cluster[3], (0..<30).map { "SET session\($0) 1 EX 30".words })
            cluster[3].machine.wallOffsetMilliseconds += 40_000
            cluster.pass(milliseconds: 2000)
            let found = cluster.ask(cluster[1], (0..<30).map { "EXISTS session\($0)".words })
            cluster.expect(!found.contains(.integer(0)), "a key has expired early")
        }
    }

    @Test("A holder that lags does not become the home") func laggingHolder() {
        simulate(layout, mutation: RoutingFaults.acceptsLaggingHome, symptom: "increment") {
            swapHomes($0, delayMilliseconds: 1400)
        }
    }

    @Test("A write whose reply is lost with its link is not sent again") func lostReply() {
        simulate(layout, mutation: RoutingFaults.repeatsLostWrites, symptom: "twice") { cluster in
            let keys = (0..<12).map { "counter\($0)" }
            var join = {}
            cluster.cutting([cluster.network.path(from: 1, to: 3)]) {
                join = cluster.concurrently { cluster.client(3).run(keys.map { ["INCR", $0] }) }
                cluster.pass(milliseconds: 100)
                cluster.network.resetConnections(between: 1, and: 3)
            }
            join()
            cluster.awaitAgreement()
            cluster.expect(!cluster.ask(cluster[3], [["MGET"] + keys])[0].leaves.contains("2"), "a write has run twice")
        }
    }

    @Test("A rolling restart causes no error and no stale answer") func rollingRestart() {
        // With the delay, requests are on their way when a node stops.
        simulate(Layout(copies: 2, delayMicroseconds: 20_000)) { cluster in
            cluster.serving([.sessions(.spread)], thinkMilliseconds: 10) {
                for node in cluster.nodes { cluster.restart(node) }
            }
        }
    }

    @Test("A write that is on its way to a stopping home runs elsewhere, even if a client prolongs the stop")
    func stoppingHome() {
        simulate(layout, mutation: RoutingFaults.omitsEndOfForwarding, symptom: "UNCERTAIN") { cluster in
            let subscriber = cluster.client(1)
            subscriber.call("SUBSCRIBE unread")
            _ = cluster.ask(cluster[1], [["PUBLISH", "unread", String(repeating: "x", count: 2 << 20)]])
            cluster.pass(milliseconds: 1000)
            counting(at: 3, cluster) {
                cluster.pass(milliseconds: 200)
                cluster.cutting([cluster.network.path(from: 3, to: 1)]) {
                    cluster.pass(milliseconds: 100)
                    cluster.stop(cluster[1])
                }
                cluster.start(cluster[1])
                cluster.awaitReady([cluster[1]])
            }
            withExtendedLifetime(subscriber) {}
        }
    }

    @Test("A write that reaches a restarted home before it accepts writes is sent again") func recoveringHome() {
        simulate(Layout(copies: 1, fsync: "everysec")) { cluster in
            cluster[3].process?.kill()
            cluster.pass(milliseconds: 50)
            counting(at: 1, cluster) {
                // The restarted node 3 accepts writes only once it has heard from both peers, which this cut delays.
                cluster.cutting(cluster.paths(cluster[2], cluster[3])) {
                    cluster.start(cluster[3])
                    cluster.pass(milliseconds: 1000)
                }
                cluster.awaitReady([cluster[3]])
            }
        }
    }

    /// Node 3 misses the writes, and afterwards gets them over a slow network. Returns the keys, which are all "new".
    private func writeWithoutThirdNode(_ cluster: SimulatedCluster) -> [String] {
        let keys = (0..<24).map { "key\($0)" }
        _ = cluster.ask(cluster[1], keys.map { ["SET", "{\($0)}filler", String(repeating: "x", count: 10_000)] })
        _ = cluster.ask(cluster[1], keys.map { ["SET", $0, "new"] })
        for path in cluster.paths(cluster[3]) { path.bytesPerMillisecond = 20 }
        return keys
    }

    private func expectNew(_ keys: [String], _ cluster: SimulatedCluster) {
        for _ in 0..<20 {
            for id in [3, 1] {
                let values = cluster.ask(cluster[id], [["MGET"] + keys])[0].leaves
                cluster.expect(values.count == keys.count, "node \(id) gives a stale answer")
            }
            cluster.pass(milliseconds: 200)
        }
        cluster.awaitPlacement()
    }

    @Test("A restarted holder is neither ready nor a home before it has caught up") func returningHolder() {
        simulate(layout, mutation: ReplicatorFaults.servesBeforeCatchingUp, symptom: "stale") { cluster in
            cluster.stop(cluster[3])
            let keys = writeWithoutThirdNode(cluster)
            cluster.start(cluster[3])
            let readiness = cluster.concurrently {
                cluster.pass(milliseconds: 1500)
                cluster.expect(cluster.client(3).call("A2.READY").isError, "a stale node is ready")
                cluster.expect(cluster.info(cluster[3])["a2_catching_up"] == "1", "INFO does not show a stale node")
            }
            expectNew(keys, cluster)
            readiness()
            cluster.awaitReady(cluster.nodes)
        }
    }

    @Test("A holder that was paused is no home before it has caught up") func pausedHolder() {
        simulate(layout) { cluster in
            var keys: [String] = []
            cluster.pause(cluster[3]) {
                cluster.pass(milliseconds: 6000)
                keys = writeWithoutThirdNode(cluster)
            }
            expectNew(keys, cluster)
        }
    }

    @Test("A holder that was isolated is no home once it has met its peers again") func isolatedHolder() {
        simulate(layout) { cluster in
            for id in [1, 2] { cluster.ask(cluster[3], "A2.LINK \(id) BLOCK") }
            cluster.pass(milliseconds: 1000)
            let keys = writeWithoutThirdNode(cluster)
            for id in [1, 2] { cluster.ask(cluster[3], "A2.LINK \(id) UP") }
            cluster.wait { cluster.info(cluster[3])["a2_peers_up"] == "2" ? nil : "the links stay down" }
            cluster.pass(milliseconds: 500)
            expectNew(keys, cluster)
        }
    }

    @Test("A member that stays dead does not keep a restarted holder behind") func deadMember() {
        simulate(Layout(copies: 3)) { cluster in
            cluster.stop(cluster[3])
            cluster.ask(cluster[1], "SET missed 1")
            cluster.pass(milliseconds: 500)
            cluster[1].process?.kill()
            cluster.start(cluster[3])
            cluster.awaitReady([cluster[3]])
            cluster.expect(cluster.ask(cluster[3], "GET missed").leaves == ["1"], "a ready node lacks a write")
        }
    }

    @Test("A client that does not read its forwarded replies fills no node's memory") func slowReader() {
        simulate(layout) { cluster in
            let keys = (0..<6).map { "key\($0)" }
            _ = cluster.ask(cluster[1], keys.map { ["SET", $0, String(repeating: "x", count: 20_000)] })
            let connection = try? cluster.client(3).connect()
            for number in 0..<2000 { try? connection?.send([Array("GET".utf8), Array(keys[number % 6].utf8)]) }
            cluster.pass(milliseconds: 2000)
            for node in cluster.nodes { cluster.checkMemory(of: node) }
            cluster.expect((try? connection?.next(before: nil))?.bytes?.count == 20_000, "the client gets no reply")
        }
    }

    @Test("SCAN and RANDOMKEY find the keys of all homes") func walks() {
        simulate(layout) { cluster in
            let keys = (0..<200).map { "key:\($0)" }
            cluster.ask(cluster[1], keys.map { ["SET", $0, "v"] })
            var found: [String] = []
            var cursor = "0"
            repeat {
                let page = cluster.ask(cluster[2], "SCAN \(cursor) COUNT 30").leaves
                cursor = page[0]
                found += page.dropFirst()
            } while cursor != "0"
            cluster.expect(found.sorted() == keys.sorted(), "SCAN finds \(found.count) keys")
            cluster.expect(keys.contains(cluster.ask(cluster[3], "RANDOMKEY").text ?? ""), "RANDOMKEY finds no key")
        }
    }

    @Test("A script that one node has just loaded runs at every home") func script() {
        simulate(layout) { cluster in
            let client = cluster.client(1)
            // A script that was loaded has to run at once, before replication has brought it to the homes.
            for path in cluster.paths(cluster[1]) { path.delayMicroseconds = 20_000 }
            let hash = client.run([["SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"]])[0].text ?? ""
            let replies = client.run((0..<20).map { ["EVALSHA", hash, "1", "key:\($0)"] })
            cluster.expect(replies.allSatisfy { $0 == .integer(1) }, "EVALSHA gives \(replies.map(\.leaves))")
        }
    }

    @Test("A transaction fails if the home that had its WATCH is gone") func lostWatch() {
        simulate(layout) { cluster in
            let client = cluster.client(1)
            let key = cluster.key(atHome: 2)
            client.run([["WATCH", key]])
            cluster.stop(cluster[2])
            let replies = client.run([["MULTI"], ["SET", key, "v"], ["EXEC"]])
            cluster.expect(replies[2].isNull, "EXEC gives \(replies[2].leaves)")
            cluster.expect("EXISTS \(key)", at: 1, gives: "0")
        }
    }

    @Test(
        "A read keeps its deadline beside a slow local write, and gets a new one only if that write outlasts it",
        arguments: [8000, 25_000])
    func deadlineBesideLocalPart(stallMilliseconds: Int) {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            let commands = [["GET", cluster.key(atHome: 2)], ["SET", cluster.key(atHome: 1), "v"]]
            cluster.ask(cluster[2], "CLIENT PAUSE 24000 ALL")
            var replies: [ReplyValue] = []
            var milliseconds: Int64 = 0
            cluster[1].machine.stalledPath = "/"
            let join = cluster.concurrently {
                milliseconds = cluster.milliseconds { replies = cluster.client(1).run(commands) }
            }
            cluster.pass(milliseconds: 4000)
            cluster.network.resetConnections(between: 1, and: 2)
            cluster.pass(milliseconds: stallMilliseconds - 4000)
            cluster[1].machine.stalledPath = nil
            join()
            let expected = stallMilliseconds < 20_000 ? milliseconds <= 20_500 : replies[0].isNull
            cluster.expect(expected, "the read gives \(replies[0].leaves) after \(milliseconds) ms")
        }
    }

    @Test("Without a holder, a command fails within the wait for one, and has no effect") func noHolder() {
        simulate(Layout(copies: 1)) { cluster in
            let key = cluster.key(atHome: 2)
            cluster.restart(cluster[2]) {
                let milliseconds = cluster.milliseconds { cluster.expect("INCR \(key)", at: 1, gives: "CLUSTERDOWN") }
                cluster.expect(milliseconds < 6000, "the refusal takes \(milliseconds) ms")
            }
            cluster.expect(cluster.ask(cluster[1], "INCR \(key)").integer == 1, "the refused write has run")
        }
    }
}
