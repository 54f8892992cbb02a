/// The voters of a strong keyspace change while clients of all nodes check that it stays linearizable.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// The ids of the voters that are up, by node. Empty while one is down, or a node has two.
    fileprivate func voters(at id: Int) -> [Int64: String] {
        var found: [Int64: String] = [:]
        for voter in ask(self[id], "A2.KEYSPACE INFO s")["voters"]?.elements ?? [] {
            guard voter["up"]?.integer == 1, let node = voter["node"]?.integer,
                found.updateValue(voter["id"]?.text ?? "", forKey: node) == nil
            else { return [:] }
        }
        return found
    }
}

@Suite(.longRunning, .needsDebugBuild) struct VoterTests {
    private let layout = Layout(regions: [1, 1, 1], hasKeyspace: true)

    @Test("Clients see no error when only their node's link to the owner is down, and when it returns") func cutLink() {
        simulate(layout) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            var count = 0
            for policy in ["DOWN", "UP"] {
                cluster.ask(cluster[1], "A2.LINK 2 \(policy)")
                for id in [1, 2, 3, 1, 2, 3] {
                    count += 1
                    cluster.expect("INCR s:count", at: id, gives: "\(count)")
                }
            }
        }
    }

    @Test("The lag of a dead voter counts the entries that it lacks, also after a change of the owner")
    func lagOfDeadVoter() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            func write(count: Int) { for _ in 0..<count { cluster.ask(cluster[2], "INCR s:count") } }
            func expectLag(_ range: ClosedRange<Int64>) {
                cluster.pass(milliseconds: 2000)
                let voters = cluster.ask(cluster[2], "A2.KEYSPACE INFO s")["voters"]?.elements ?? []
                let lag = voters.first { $0["node"]?.integer == 1 }?["lag"]?.integer ?? -1
                cluster.expect(range ~= lag, "the lag is \(lag), not in \(range)")
            }
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            write(count: 200)
            expectLag(0...0)
            cluster.crash([cluster[1]], losesPower: false) {
                cluster.ask(cluster[2], "GET s:count")
                write(count: 50)
                expectLag(50...60)
                for owner in [2, 3] {
                    cluster.ask(cluster[2], "A2.KEYSPACE OWNER s \(owner)")
                    expectLag(50...70)
                }
            }
            expectLag(0...0)
        }
    }

    @Test("A command that has not started when its node stops may be sent again") func stoppedBeforeStart() {
        simulate(Layout(hasKeyspace: true, options: ["strong-timeout=20000"])) { cluster in
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 2")
            for id in [2, 3] { cluster.ask(cluster[id], "A2.LINK 1 BLOCK") }
            cluster.pass(milliseconds: 100)
            let join = cluster.concurrently { cluster.expect("INCR s:count", at: 1, gives: "TRYAGAIN the connection") }
            cluster.pass(milliseconds: 1100)
            // Node 1's links return only while it is stopping, so the owner gets the cancellation, and never the
            // command.
            cluster.concurrently {
                cluster.pass(milliseconds: 20)
                for id in [2, 3] { cluster.ask(cluster[id], "A2.LINK 1 UP") }
            }
            cluster.stop(cluster[1])
            join()
            cluster.expect("EXISTS s:count", at: 2, gives: "0")
        }
    }

    @Test("A voter whose folder is lost or damaged is replaced, and a leaving owner hands over first")
    func replacement() {
        simulate(layout) { cluster in
            cluster.expectedErrors.append("damaged")
            cluster.serving([.linearizable, .sessions(.strong)], thinkMilliseconds: 300) {
                for (node, isLost) in [(cluster[2], true), (cluster[3], false)] {
                    cluster.wait { cluster.voters(at: 1).count == 3 ? nil : "a voter is missing" }
                    let before = cluster.voters(at: 1)[Int64(node.id)]
                    cluster.crash([node], losesPower: false) {
                        if isLost { return cluster.replaceDisk(of: node) }
                        for path in node.machine.disk.paths where path.contains("/checkpoint") {
                            node.machine.disk.setBytes([1, 2, 3], of: path)
                        }
                    }
                    cluster.wait { (cluster.voters(at: 1)[Int64(node.id)] ?? before) != before ? nil : "no new voter" }
                    cluster.expect(isLost || node.hasLogged(".damaged once"), "the folder was not set aside")
                }
                cluster.join(inRegion: 0)
                cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
                cluster.leave(cluster[1], losesPower: false)
                cluster.wait { cluster.voters(at: 2).keys.sorted() == [2, 3, 4] ? nil : "node 4 does not vote" }
            }
        }
    }

    @Test("A keyspace with COMMIT GLOBAL continues when its second region leaves, and warns") func lastRegion() {
        simulate(Layout(regions: [2, 1])) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE s PREFIX s: COMMIT GLOBAL")
            cluster.ask(cluster[1], "SET s:k v")
            cluster.leave(cluster[3], losesPower: false)
            cluster.expect(cluster.ask(cluster[2], "GET s:k").text == "v", "the strong key is lost")
            cluster.expect(cluster.members.contains { $0.hasLogged("too few regions remain") }, "nobody warns")
        }
    }
}
