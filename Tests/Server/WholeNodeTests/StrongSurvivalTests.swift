/// Strong keyspaces on nodes with wrong clocks, without disks, and with damaged files.
import A2RESP
import A2RESPClient
import A2Simulator
import A2Strong
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Changes the first byte of `text` in each file that has it.
    fileprivate func damage(_ text: String, on node: SimulatedNode) {
        var count = 0
        for path in node.machine.disk.paths {
            guard var bytes = node.machine.disk.bytes(of: path),
                let found = bytes.prefix(1 << 16).firstRange(of: text.utf8)
            else { continue }
            bytes[found.lowerBound] ^= 1
            node.machine.disk.setBytes(bytes, of: path)
            count += 1
        }
        expect(count > 0, "no file of node \(node.id) has \(text)")
    }

    fileprivate func expectTTL(of key: String, milliseconds: Int64, at node: SimulatedNode) {
        let left = ask(node, "PTTL " + key).integer ?? 0
        expect(abs(left - milliseconds) < 300, "the TTL of \(key) is \(left) ms instead of \(milliseconds)")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct StrongSurvivalTests {
    @Test(
        "One wrong clock changes no TTL, also when its node takes over beside a dead voter",
        arguments: [45_000, -45_000])
    func wrongClock(milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true), mutation: StrongFaults.followsOwnClock, symptom: "the TTL") { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.ask(cluster[2], "SET s:lock a PX 30000")
            let end = cluster.nowMilliseconds + 30_000
            cluster[1].machine.wallOffsetMilliseconds += milliseconds
            for owner in [1, 3, 1, 2] {
                cluster.makeOwner(owner)
                cluster.pass(milliseconds: 2500)
                cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: cluster[2])
                if owner == 3 { cluster[3].process?.kill() }
            }
        }
    }

    @Test("The time of an election counts for a TTL, also if only two clocks are left and one is behind")
    func lateEntry() {
        simulate(Layout(hasKeyspace: true, delayMicroseconds: 5000)) { cluster in
            cluster[3].allowedErrors.append((["this node's clock"], .max))
            cluster[3].machine.wallOffsetMilliseconds -= 45_000
            cluster.makeOwner(1)
            cluster.ask(cluster[2], "SET s:lock a PX 30000")
            let end = cluster.nowMilliseconds + 30_000
            cluster.pass(milliseconds: 2000)
            // The voters get this entry, but learn of its commit only from the next owner.
            cluster.concurrently { cluster.client(1).call("INCR s:k") }
            cluster.pass(milliseconds: 8)
            cluster[1].process?.kill()
            cluster.ask(cluster[2], "GET s:lock")
            cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: cluster[2])
        }
    }

    @Test("A voter that is an hour ahead ends no lock when it takes over after a silence", arguments: [1, 3])
    func takeoverAfterSilence(wrong: Int) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            let right = cluster[4 - wrong]
            cluster[wrong].machine.wallOffsetMilliseconds += 3_600_000
            // The silence ends at different points between two announcements of the clocks.
            for silenceMilliseconds in [3000, 3170, 3340] {
                cluster.makeOwner(2)
                cluster.ask(cluster[2], "A2.KEYSPACE OWNER s AUTO")
                cluster.ask(cluster[2], "SET s:lock a EX 1800")
                let end = cluster.nowMilliseconds + 1_800_000
                cluster.crash([cluster[2]], losesPower: false) {
                    cluster.pass(milliseconds: 200)
                    cluster.pause(right) { cluster.pass(milliseconds: silenceMilliseconds) }
                    cluster.ask(right, "GET s:lock")
                    cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: right)
                }
            }
        }
    }

    @Test("Two wrong clocks in a row end no lock at a change of owner", arguments: [0, 170, 340])
    func twoClocksInARow(phaseMilliseconds: Int) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.ask(cluster[1], "SET s:lock a EX 30")
            let end = cluster.nowMilliseconds + 30_000
            cluster[2].machine.wallOffsetMilliseconds += 45_000
            cluster.pass(milliseconds: 4000 + phaseMilliseconds)
            cluster[2].machine.wallOffsetMilliseconds -= 45_000
            cluster[3].machine.wallOffsetMilliseconds += 45_000
            cluster.makeOwner(3)
            cluster.pass(milliseconds: 5000)
            cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: cluster[1])
        }
    }

    @Test("An owner that is cut off from the other voter does not follow its own clock", arguments: [nil, 1])
    func isolatedOwner(copies: Int?) {
        simulate(Layout(regions: [2], copies: copies, hasKeyspace: true)) { cluster in
            cluster.makeOwner(1)
            cluster.ask(cluster[2], "SET s:lock a EX 30")
            let end = cluster.nowMilliseconds + 30_000
            cluster[1].machine.wallOffsetMilliseconds += 45_000
            cluster.isolate(cluster[1]) { cluster.pass(milliseconds: 3000) }
            cluster.ask(cluster[2], "SET s:k v")
            cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: cluster[2])
        }
    }

    @Test("A single node that was a day ahead keeps its TTLs running, and its versions rising") func dayAhead() {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            let node = cluster[1]
            cluster.restart(node) { node.machine.wallOffsetMilliseconds += 86_400_000 }
            let version = cluster.ask(node, "A2.SET s:lock a PX 30000").integer ?? .max
            let end = cluster.nowMilliseconds + 30_000
            node.machine.wallOffsetMilliseconds -= 86_400_000
            cluster.pass(milliseconds: 3000)
            cluster.stop(node)
            cluster.pass(milliseconds: 3000)
            cluster.start(node)
            cluster.expect((cluster.ask(node, "A2.SET s:k v").integer ?? 0) > version, "a version falls")
            cluster.expectTTL(of: "s:lock", milliseconds: end - cluster.nowMilliseconds, at: node)
        }
    }

    @Test("A rolling restart without disks keeps the keys", arguments: [2, 3]) func withoutDisks(nodeCount: Int) {
        simulate(Layout(regions: [nodeCount], hasKeyspace: true, hasDisks: false)) { cluster in
            for (round, node) in (cluster.nodes + cluster.nodes).enumerated() {
                cluster.expect(cluster.ask(node, "INCR s:n") == .integer(Int64(round + 1)), "the counter is lost")
                cluster.restart(node)
            }
            let start = cluster.nowMilliseconds
            for join in cluster.nodes.map({ node in cluster.concurrently { cluster.stop(node) } }) { join() }
            cluster.expect(cluster.nowMilliseconds - start < 10_000, "nodes that stop together wait for each other")
        }
    }

    @Test("RECOVER keeps the entries before the damage, and says what is lost") func salvage() {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            for number in 0..<5 { cluster.ask(cluster[1], "SET s:\(number) value-\(number)") }
            cluster.restart(cluster[1]) { cluster.damage("value-3", on: cluster[1]) }
            cluster.expect(cluster.client(1).call("GET s:3").isError, "a lost write reads as absent")
            cluster.expect(
                cluster.hasFinding("files-damaged", about: "s", at: cluster[1]), "there is no finding")
            let reply = cluster.ask(cluster[1], "A2.KEYSPACE RECOVER s FORCE").text ?? ""
            cluster.expect(reply.contains("from entry 5 on, and had 6"), "RECOVER says \(reply)")
            cluster.expect(cluster.ask(cluster[1], "EXISTS s:0 s:1 s:2 s:3 s:4") == .integer(3), "the prefix is lost")
        }
    }

    @Test("The scrubber replaces a damaged log and a damaged snapshot, of both kinds of keys") func scrubbing() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: ["scrub-interval=1"])) { cluster in
            let node = cluster[1]
            for key in ["s:k", "k"] { cluster.ask(node, "SET \(key) precious") }
            for _ in 0..<2 {
                cluster.damage("precious", on: node)
                cluster.pass(milliseconds: 4000)
                cluster.crash([node], losesPower: true)
                for key in ["s:k", "k"] {
                    cluster.expect(cluster.ask(node, "GET " + key).text == "precious", "\(key) is lost")
                }
            }
        }
    }
}
