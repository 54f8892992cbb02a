/// What crosses the links between nodes, also when they are cut, or a node is paused, stopped or emptied.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct LinkTests {
    private let pair = Layout(regions: [2], hasDisks: false)

    private func write(_ value: String, at id: Int, waits milliseconds: Int = 20_000, _ cluster: SimulatedCluster)
        -> Int64?
    {
        cluster.ask(cluster[id], ["SET k \(value)".words, "WAIT 1 \(milliseconds)".words])[1].integer
    }

    @Test("WAIT replies once the other node shows the write, in both directions") func wait() {
        simulate(pair) { cluster in
            for round in 1...40 {
                cluster.expect(write("\(round)", at: 1 + round % 2, cluster) == 1, "WAIT counts no peer")
                cluster.expect("GET k", at: 2 - round % 2, gives: "\(round)")
            }
            cluster.expect("WAIT 2 50", at: 1, gives: "1")
        }
    }

    @Test("Votes reach a member whose link was made under a name that now leads elsewhere")
    func staleNames() {
        simulate(Layout(hasSecret: true)) { cluster in
            func publish(_ ids: [Int]) {
                for (name, id) in zip(1..., ids) { cluster.network.names["a2-\(name).test"] = cluster[id].machine }
            }
            publish([1, 2, 3])
            for node in cluster.nodes {
                cluster.stop(node)
                node.hasSeeds = false
                node.options = ["advertise=a2-\(node.id).test:16379"] + (1...3).map { "peer=a2-\($0).test:16379" }
                cluster.start(node)
                cluster.awaitPlacement()
            }
            cluster.stop(cluster[1])
            publish([1, 3, 2])
            cluster.start(cluster[1])
            cluster.awaitPlacement()
            publish([1, 2, 3])
            // The links for votes are first dialled now.
            cluster.ask(cluster[2], "A2.KEYSPACE CREATE s PREFIX s:")
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 2")
            for node in cluster.nodes { cluster.ask(node, "SET s:lock \(node.id)") }
            cluster.expect("GET s:lock", at: 1, gives: "3")
            // Only one of the two links that were dialled under the other's name breaks.
            cluster.network.resetConnections(between: 1, and: 2)
            cluster.ask(cluster[1], "SET after 1")
            cluster.ask(cluster[1], "SET s:lock after")
            cluster.awaitEqualData(milliseconds: 20_000)
            cluster.wait { cluster.figure("a2_peers_up", at: 1) == 2 ? nil : "a link stays down" }
            cluster.wait { cluster.figure("a2_peers_tunnelled", at: 1) == 0 ? nil : "a link stays tunnelled" }
        }
    }

    @Test("A paused node delays no other: its link is dropped, and restored when it resumes") func standstill() {
        simulate(pair) { cluster in
            cluster.pause(cluster[2]) {
                cluster.expect(write("during", at: 1, waits: 100, cluster) == 0, "WAIT counts a paused peer")
                cluster.wait { cluster[1].hasLogged("closing the link to reconnect") ? nil : "the link stays" }
                cluster.expect("SET k after", at: 1, gives: "OK")
            }
            cluster.expect("WAIT 1 20000", at: 1, gives: "1")
            cluster.expect("GET k", at: 2, gives: "after")
        }
    }

    @Test("A2.LINK DELAY makes a link slower, and loses nothing") func delay() {
        simulate(pair) { cluster in
            for (policy, range) in [("DELAY 300", Int64(300)..<1000), ("UP", 0..<50)] {
                cluster.ask(cluster[2], "A2.LINK 1 \(policy)")
                cluster.pass(milliseconds: 1000)
                let taken = cluster.milliseconds { _ = write(policy.words[0], at: 1, cluster) }
                cluster.expect(range ~= taken, "WAIT takes \(taken) ms")
                cluster.expect("GET k", at: 2, gives: policy.words[0])
            }
        }
    }

    @Test("A node that stops has sent the writes that it accepted") func farewell() {
        simulate(pair) { cluster in
            for path in cluster.paths(cluster[1]) { path.delayMicroseconds = 10_000 }
            _ = cluster.ask(cluster[1], (0..<2000).map { ["SET", "key\($0)", String(repeating: "x", count: 200)] })
            let taken = cluster.milliseconds { cluster.stop(cluster[1]) }
            cluster.expect(taken < 5000, "the stop takes \(taken) ms")
            cluster.pass(milliseconds: 100)
            cluster.expect("DBSIZE", at: 2, gives: "2000")
        }
    }

    @Test("A value larger than the backlog reaches the peer") func largeValue() {
        simulate(pair) { cluster in
            _ = write(String(repeating: "x", count: 3_000_000), at: 1, cluster)
            cluster.expect("STRLEN k", at: 2, gives: "3000000")
            cluster.awaitEqualData()
        }
    }

    @Test("A node that is killed and started empty fetches all data before it writes, its earlier writes included")
    func emptyRestart() {
        simulate(Layout(hasDisks: false)) { cluster in
            let increments = (0..<500).map { ["INCR", "mine:\($0 % 50)"] }
            _ = cluster.ask(cluster[2], increments)
            cluster.awaitEqualData()
            cluster[2].process?.kill()
            _ = cluster.ask(cluster[1], increments)
            cluster.start(cluster[2])
            for number in 0..<50 {
                cluster.expect(cluster.ask(cluster[2], "INCR mine:\(number)").integer == 21, "a write is missing")
            }
            cluster.awaitEqualData()
            cluster.expect("GET mine:49", at: 3, gives: "21")
        }
    }

    @Test("Increments on all nodes at once are neither lost nor counted twice while links are cut and healed")
    func countersThroughCuts() {
        simulate(Layout(hasDisks: false)) { cluster in
            let writers = (1...3).map { id in
                cluster.concurrently {
                    for batch in 0..<40 {
                        _ = cluster.ask(cluster[id], (0..<100).map { ["INCR", "count:\((batch * 7 + $0) % 300)"] })
                        cluster.pass(milliseconds: 40)
                    }
                }
            }
            for round in 0..<10 {
                let node = cluster[round % 3 + 1]
                cluster.ask(node, "A2.LINK \(node.id % 3 + 1) BLOCK")
                cluster.pass(milliseconds: 150)
                cluster.ask(node, "A2.LINK \(node.id % 3 + 1) UP")
            }
            for join in writers { join() }
            cluster.awaitEqualData(milliseconds: 20_000)
            let counts = cluster.ask(cluster[1], (0..<300).map { ["GET", "count:\($0)"] })
            let sum = counts.compactMap { $0.text.flatMap { Int($0) } }.reduce(0, +)
            cluster.expect(sum == 12_000, "the sum is \(sum)")
        }
    }

    @Test("A node that differs from two others in ten keys finds and repairs exactly those") func corruption() {
        simulate(Layout(hasDisks: false)) { cluster in
            cluster.expectedErrors.append("although both have applied the same writes")
            func repaired() -> Int64 { (1...3).reduce(0) { $0 + cluster.figure("a2_keys_repaired", at: $1) } }
            _ = cluster.ask(cluster[1], (0..<5000).map { ["SET", "key:\($0)", "value:\($0)"] })
            cluster.pass(milliseconds: 2000)
            let before = repaired()
            for number in 0..<10 { cluster.ask(cluster[1], "A2.DEBUG CORRUPT key:\(number * 499)") }
            cluster.ask(cluster[1], "A2.SYNC")
            // Less than the 30 seconds after which the nodes compare digests by themselves.
            cluster.awaitEqualData(milliseconds: 20_000)
            cluster.pass(milliseconds: 2000)
            cluster.expect("GET key:499", at: 1, gives: "value:499")
            cluster.expect(repaired() - before == 10, "\(repaired() - before) keys were repaired")
        }
    }

    @Test("Without a majority a quorum command is refused, and a local one runs") func minority() {
        simulate(Layout(regions: [2], hasDisks: false, options: ["strong-timeout=200"])) { cluster in
            _ = cluster.ask(cluster[1], ["A2.CONSISTENCY QUORUM".words, "SET k 1".words])
            cluster[2].process?.kill()
            cluster.pass(milliseconds: 100)
            let replies = cluster.client(1).run(["A2.CONSISTENCY QUORUM".words, "SET k 2".words])
            cluster.expect(replies[1].errorText?.hasPrefix("NOQUORUM") == true, "SET gives \(replies[1].leaves)")
            // A quorum read still succeeds: a quorum write needs both of two copies, so either one has every
            // acknowledged write.
            let read = cluster.ask(cluster[1], ["A2.CONSISTENCY QUORUM".words, "GET k".words])[1]
            cluster.expect(read.text == "1", "GET gives \(read.leaves)")
            cluster.expect("SET k 2", at: 1, gives: "OK")
        }
    }

    @Test("A burst of compressed frames is merged without pauses, although nothing follows it") func compressedBurst() {
        // The syncs of a log would wake the peer thread.
        simulate(Layout(regions: [1, 1], hasDisks: false, options: ["window-bytes=32mb"])) { cluster in
            cluster.network.windowBytes = 1 << 20
            let writer = cluster.client(2)
            for _ in 0..<4 {
                cluster.pause(cluster[1]) {
                    // A faster writer would exceed the budget for compression.
                    for key in 0..<600 {
                        _ = writer.run([["SET", "key:\(key)", String(repeating: "x", count: 10_000)]])
                        cluster.pass(milliseconds: 1)
                    }
                    cluster.pass(milliseconds: 150)
                }
                let taken = cluster.milliseconds { _ = writer.call("WAIT 1 0") }
                cluster.expect(taken < 60, "the burst takes \(taken) ms")
            }
        }
    }
}
