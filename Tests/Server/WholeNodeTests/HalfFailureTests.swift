/// Nodes that fail partially, or shut down in order, as the clients of the other nodes see them.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Runs `body` while clients write to many partitions through these nodes. Returns the time from the start to the
    /// end of the last call that failed or was slow.
    fileprivate func outageMilliseconds(at ids: [Int], slowMilliseconds: Int64 = 1000, _ body: () -> Void) -> Int64 {
        let start = nowMilliseconds
        var end = start
        var isRunning = true
        let threads = (ids + ids + ids).map { id in
            concurrently { [self] in
                let client = client(id)
                while isRunning {
                    let sent = nowMilliseconds
                    let prefix = layout.hasKeyspace ? pick(["", Layout.strongPrefix]) : ""
                    let reply = client.call("INCR \(prefix)key:\(random(below: 50))")
                    if reply.isError || nowMilliseconds - sent >= slowMilliseconds { end = nowMilliseconds }
                    pass(milliseconds: 40)
                }
            }
        }
        body()
        isRunning = false
        for join in threads { join() }
        return end - start
    }

    fileprivate func expectRecovery(at ids: [Int], _ body: () -> Void) {
        let outage = outageMilliseconds(at: ids, body)
        note("the outage took \(outage) ms")
        expect(outage <= 5000, "the clients of healthy nodes suffer for \(outage) ms")
    }

    fileprivate func voterNodes(at id: Int) -> [Int64] {
        (ask(self[id], "A2.KEYSPACE INFO s")["voters"]?.elements ?? []).compactMap { $0["node"]?.integer }.sorted()
    }
}

@Suite(.longRunning, .needsDebugBuild) struct HalfFailureTests {
    @Test(
        "A hung disk costs the other nodes' clients five seconds, and its node is not ready",
        arguments: [("local", "everysec"), ("local", "always"), ("quorum", "everysec"), ("reachable", "always")])
    func hungDisk(consistency: String, fsync: String) {
        let layout = Layout(
            copies: 3, fsync: fsync, consistency: consistency, hasKeyspace: true, options: ["threads=2"])
        simulate(layout) { cluster in
            cluster.expectRecovery(at: [1, 2]) {
                cluster[3].machine.stalledPath = "/"
                cluster.pass(milliseconds: 9000)
                cluster.expect("A2.READY", at: 1, gives: "OK")
                for _ in 0..<4 { cluster.expect("A2.READY", at: 3, gives: "ERR The disk") }
                cluster[3].machine.stalledPath = nil
                cluster.awaitReady([cluster[3]])
                cluster.pass(milliseconds: 2000)
            }
            cluster.awaitAgreement()
        }
    }

    @Test(
        "A disk that hangs just before the member table changes costs seven seconds",
        arguments: ["local", "reachable"], [500, 1900])
    func hungDiskDuringMoves(consistency: String, delayMilliseconds: Int) {
        simulate(Layout(regions: [4], copies: 2, consistency: consistency, hasKeyspace: true)) { cluster in
            let outage = cluster.outageMilliseconds(at: [1, 2]) {
                cluster[3].machine.stalledPath = "/"
                cluster.pass(milliseconds: delayMilliseconds)
                cluster.ask(cluster[4], "CONFIG SET weight 101")
                cluster.pass(milliseconds: 12_000)
            }
            cluster[3].machine.stalledPath = nil
            cluster.expect(outage <= Guarantees.hungDiskDuringMovesMilliseconds, "the outage takes \(outage) ms")
            cluster.awaitReady([cluster[3]])
        }
    }

    @Test("A node answers new probes whichever loop hangs in a sync", arguments: [0, 1]) func hungLoop(loop: Int) {
        simulate(Layout(options: ["threads=2"])) { cluster in
            // New connections go to the loop that has fewer.
            let writers = [cluster.client(3), cluster.client(3)]
            for writer in writers { writer.call("INCR count") }
            cluster[3].machine.stalledPath = "/"
            cluster.concurrently { writers[loop].call("INCR count") }
            cluster.pass(milliseconds: 4000)
            for _ in 0..<4 { cluster.expect("A2.READY", at: 3, gives: "ERR The disk") }
        }
    }

    @Test("An owner with a hung disk makes way, also if the third voter needs entries from that disk") func hungOwner()
    {
        simulate(Layout(hasKeyspace: true, hasSmallLimits: true)) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            cluster.stop(cluster[3])
            for number in 0..<10 { cluster.ask(cluster[1], "SET s:\(number) \(String(repeating: "x", count: 5000))") }
            cluster[1].machine.stalledPath = "/"
            cluster.client(2).call("SET s:k stuck")
            cluster.start(cluster[3])
            cluster.wait(milliseconds: Guarantees.takeoverMilliseconds) {
                cluster.client(2).call("SET s:k v").errorText
            }
        }
    }

    @Test(
        "A node that loses packets is left out within five seconds, and is not ready",
        arguments: ["local", "quorum", "reachable"])
    func lossyNode(consistency: String) {
        simulate(Layout(copies: 3, consistency: consistency, hasKeyspace: true)) { cluster in
            cluster.ask(cluster[3], "A2.KEYSPACE OWNER s 3")
            cluster.losingPackets(of: [cluster[3]]) {
                let outage = cluster.outageMilliseconds(at: [1, 2], slowMilliseconds: 100) {
                    cluster.pass(milliseconds: 20_000)
                }
                cluster.note("the outage took \(outage) ms")
                cluster.expect(outage <= 5000, "the clients of healthy nodes suffer for \(outage) ms")
                cluster.expect("A2.READY", at: 3, gives: "ERR This node loses packets")
                for id in 1...2 { cluster.expect("A2.READY", at: id, gives: "OK") }
            }
            cluster.awaitReady(cluster.nodes)
            cluster.awaitAgreement()
        }
    }

    @Test("A network that loses packets everywhere, or on one link, demotes no node", arguments: [true, false])
    func lossyNetwork(isEverywhere: Bool) {
        simulate(Layout(copies: 2)) { cluster in
            let paths =
                isEverywhere ? cluster.nodes.flatMap { cluster.paths($0) } : cluster.paths(cluster[1], cluster[2])
            for path in paths { path.lossPercent = 20 }
            _ = cluster.outageMilliseconds(at: [1, 2, 3]) { cluster.pass(milliseconds: 30_000) }
            for node in cluster.nodes { cluster.expect(!node.hasLogged("loses packets"), "node \(node.id) steps back") }
        }
    }

    @Test("Two short interruptions are no packet loss") func interruptions() {
        simulate(Layout(copies: 2)) { cluster in
            _ = cluster.outageMilliseconds(at: [1, 2, 3]) {
                for _ in 0..<2 {
                    cluster.isolate(cluster[3]) { cluster.pass(milliseconds: 700) }
                    cluster.pass(milliseconds: 700)
                }
                cluster.pass(milliseconds: 2000)
            }
            cluster.expect(!cluster[3].hasLogged("loses packets"), "node 3 steps back")
        }
    }

    @Test("Stuck disks everywhere demote no node") func allDisks() {
        simulate(Layout(fsync: "everysec")) { cluster in
            for node in cluster.nodes { cluster.ask(node, "INCR count") }
            for node in cluster.nodes { node.machine.stalledPath = "/" }
            cluster.pass(milliseconds: 14_000)
            for node in cluster.nodes { cluster.expect("A2.READY", at: node.id, gives: "OK") }
        }
    }

    @Test("A node that cannot be dialled stays a full member", arguments: ["local", "reachable"])
    func undialable(consistency: String) {
        simulate(Layout(copies: 3, consistency: consistency, hasKeyspace: true, hasSecret: true)) { cluster in
            cluster.expectRecovery(at: [1, 2, 3]) { cluster.inject(.undialable, node: 3, milliseconds: 12_000) }
            cluster.awaitAgreement()
        }
    }

    @Test("Links that wait for a standby follow the ordinary link into a tunnel")
    func standbyThenTunnel() {
        // Each thread has links of its own, so that some are still waiting when the tunnel opens.
        let layout = Layout(regions: [4], copies: 3, hasKeyspace: true, options: ["threads=3"], delayMicroseconds: 5000)
        simulate(layout) { cluster in
            cluster.pass(milliseconds: 6000 + cluster.random(below: 500))
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            func hasRaced() -> Bool {
                let paths = cluster[1].log.filter { $0.contains("node 2") && $0.contains("this node") }
                return zip(paths, paths.dropFirst()).contains {
                    $0.contains("cannot dial") && $1.contains("only through node")
                }
            }
            // Node 2 dials node 1 late, so that a tunnel is often under way when it opens its first standby.
            for round in 0..<30 where !hasRaced() {
                cluster.expectRecovery(at: [2]) {
                    let path = cluster.network.path(from: 2, to: 1)
                    let usual = exchange(&path.delayMicroseconds, with: (200 + round % 3 * 150) * 1000)
                    cluster.concurrently {
                        cluster.pass(milliseconds: 150)
                        path.delayMicroseconds = usual
                    }
                    cluster.inject(.undialable, node: 2, milliseconds: 7000)
                }
                cluster.pass(milliseconds: 3000)
            }
            cluster.expect(hasRaced(), "no tunnel has replaced the standby")
        }
    }

    @Test("Two nodes behind NAT join, and reach each other through a third") func edgeNodes() {
        simulate(Layout(regions: [1], copies: 2, options: ["threads=2"])) { cluster in
            cluster.ask(cluster[1], "SET before 1")
            for node in [cluster.addNode(inRegion: 0), cluster.addNode(inRegion: 0)] {
                for other in 1...3 where other != node.id {
                    cluster.network.path(from: other, to: node.id).dialBans += 1
                }
                cluster.start(node)
                if node.id == 3 { cluster.awaitReady(cluster.nodes) }
            }
            cluster.awaitPlacement()
            cluster.pass(milliseconds: 3000)
            let outage = cluster.outageMilliseconds(at: [1, 2, 3]) { cluster.pass(milliseconds: 7000) }
            cluster.expect(outage == 0, "a client fails after \(outage) ms")
            cluster.expect("GET before", at: 3, gives: "1")
            cluster.awaitAgreement()
        }
    }

    @Test("A new node gets its id although a member cannot be dialled") func joinBesideEdgeNode() {
        simulate(Layout(regions: [1])) { cluster in
            for name in ["edge", "third"] {
                let node = cluster.addNode(inRegion: 0)
                node.name = name
                for other in [1, 3] { cluster.network.path(from: other, to: 2).dialBans += 1 }
                cluster.start(node)
                cluster.awaitReady(cluster.nodes)
            }
            cluster.awaitPlacement()
        }
    }

    @Test("A stalled node refuses a reachable read, because the writers leave it out") func stalledReader() {
        simulate(Layout(fsync: "everysec", consistency: "reachable")) { cluster in
            cluster.expect("SET key old", at: 1, gives: "OK")
            cluster[3].machine.stalledPath = "/"
            cluster.pass(milliseconds: 7000)
            cluster.expect("SET key new", at: 1, gives: "OK")
            cluster.expect("GET key", at: 3, gives: "NOQUORUM")
        }
    }

    @Test("No node waits for one that has stopped in order", arguments: [3, nil])
    func orderlyStop(copies: Int?) {
        simulate(Layout(copies: copies, consistency: "reachable")) { cluster in
            let outage = cluster.outageMilliseconds(at: [1, 2]) {
                cluster.restart(cluster[3]) { cluster.pass(milliseconds: 4000) }
            }
            cluster.expect(outage == 0, "a client fails or waits after \(outage) ms")
        }
    }

    @Test("A command that its only home holds back ends at its deadline, and does not run later") func deadline() {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            cluster.ask(cluster[2], "CLIENT PAUSE 24000 WRITE")
            let client = cluster.client(1)
            let writes = (0..<10).map { "INCR key:\($0)".words }
            let replies = client.run(writes)
            cluster.expect(replies.contains { $0.errorText?.hasPrefix("UNCERTAIN") == true }, "no write has timed out")
            cluster.pass(milliseconds: 5000)
            let expected = replies.map { $0.isError ? Int64(1) : 2 }
            cluster.expect(client.run(writes).map(\.integer) == expected, "a late reply or write has slipped in")
        }
    }

    @Test("A read that is sent again keeps its deadline", arguments: [false, true])
    func repeatedRead(breaksLink: Bool) {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            cluster.ask(cluster[2], "CLIENT PAUSE 45000 ALL")
            let start = cluster.nowMilliseconds
            var errorCount = 0
            let readers = (0..<10).map { key in
                cluster.concurrently { if cluster.client(1).call("GET key:\(key)").isError { errorCount += 1 } }
            }
            cluster.pass(milliseconds: 4000)
            if breaksLink { cluster.network.resetConnections(between: 1, and: 2) }
            for join in readers { join() }
            let milliseconds = cluster.nowMilliseconds - start
            cluster.expect(errorCount > 0, "no read has timed out")
            cluster.expect(milliseconds <= 20_500, "the reads end after \(milliseconds) ms")
            cluster.pass(milliseconds: 25_000)
        }
    }

    @Test("A read of several homes keeps its deadline, although one answers after the other's link has broken")
    func repeatedReadOfSeveralHomes() {
        simulate(Layout(regions: [3], copies: 1)) { cluster in
            cluster.ask(cluster[2], "CLIENT PAUSE 45000 ALL")
            cluster.ask(cluster[3], "CLIENT PAUSE 8000 ALL")
            let start = cluster.nowMilliseconds
            let join = cluster.concurrently {
                let reply = cluster.client(1).run([["MGET"] + (0..<30).map { "key:\($0)" }])[0]
                cluster.expect(reply.isError, "the read gives \(reply)")
            }
            cluster.pass(milliseconds: 4000)
            cluster.network.resetConnections(between: 1, and: 2)
            join()
            let milliseconds = cluster.nowMilliseconds - start
            cluster.expect(milliseconds <= 20_500, "the read ends after \(milliseconds) ms")
            cluster.pass(milliseconds: 25_000)
        }
    }

    @Test("A read of a distant keyspace ends by its deadline although the catalog keeps changing")
    func changingCatalog() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE s PREFIX s: VOTERS 1")
            for line in ["FT.CREATE i PREFIX 1 s: SCHEMA n NUMERIC", "HSET s:k n 1"] { cluster.ask(cluster[1], line) }
            let query = "FT.SEARCH i * LIMIT 0 0"
            for path in cluster.paths(cluster[1], cluster[2]) { path.delayMicroseconds = 400_000 }
            let creators = (0..<50).map { number in
                cluster.concurrently {
                    cluster.pass(milliseconds: number * 500)
                    cluster.client(1).call("A2.KEYSPACE CREATE k\(number) PREFIX k\(number): VOTERS 1")
                }
            }
            cluster.pass(milliseconds: 2000)
            let reader = cluster.client(2)
            let milliseconds = cluster.milliseconds {
                let reply = reader.call(query).leaves
                cluster.expect(reply == ["1"] || reply[0].hasPrefix("TRYAGAIN"), "the query gives \(reply)")
            }
            cluster.expect(milliseconds < Guarantees.remoteCommandMillisecondsMax, "it takes \(milliseconds) ms")
            for join in creators { join() }
            cluster.pass(milliseconds: 2000)
            cluster.expect(reader.call(query).leaves == ["1"], "the query still fails")
        }
    }

    @Test(
        "A holder that crashes before it notices another's absence loses its vote", arguments: [1000, 9000],
        [false, true])
    func unnoticedFailure(delayMilliseconds: Int, isCutOff: Bool) {
        simulate(Layout(fsync: "everysec", consistency: "quorum")) { cluster in
            func crashSecondHolder() {
                cluster.pass(milliseconds: delayMilliseconds)
                cluster[2].process?.kill()
                cluster.start(cluster[2])
                cluster.pass(milliseconds: 30_000)
                cluster.expect("SET k 1", at: 3, gives: delayMilliseconds < 6000 ? "NOQUORUM" : "OK")
            }
            cluster.pass(milliseconds: 5000)
            if isCutOff {
                cluster.isolate(cluster[1], meanwhile: crashSecondHolder)
            } else {
                cluster[1].process?.setPaused(true)
                crashSecondHolder()
                cluster[1].process?.setPaused(false)
            }
            cluster.pass(milliseconds: Int(Guarantees.recoveryMilliseconds))
            cluster.expect("SET k 2", at: 3, gives: "OK")
        }
    }

    @Test("Busy keyspaces overlap their syncs") func sharedSyncs() {
        simulate(Layout(regions: [1])) { cluster in
            for number in 0..<12 { cluster.ask(cluster[1], "A2.KEYSPACE CREATE k\(number) PREFIX k\(number):") }
            func milliseconds(keyspaces: Int) -> Int64 {
                cluster.milliseconds {
                    let threads = (0..<12).map { number in
                        cluster.concurrently {
                            for _ in 0..<10 { cluster.ask(cluster[1], "INCR k\(number % keyspaces):n") }
                        }
                    }
                    for join in threads { join() }
                }
            }
            _ = milliseconds(keyspaces: 12)
            cluster[1].machine.slowSync = ("/", 30_000)
            let one = milliseconds(keyspaces: 1)
            let many = milliseconds(keyspaces: 12)
            cluster.expect(many <= 2 * one, "one keyspace takes \(one) ms, and twelve take \(many) ms")
        }
    }

    @Test("A keyspace outlives the loss of its voters one by one, unless they were named", arguments: [false, true])
    func lostVoters(areNamed: Bool) {
        simulate(Layout(regions: [5], hasKeyspace: true, options: ["replace-after=2"])) { cluster in
            let first = cluster.voterNodes(at: 1)
            if areNamed {
                cluster.ask(cluster[1], "A2.KEYSPACE VOTERS s " + first.map { "\($0)" }.joined(separator: " "))
            }
            for (count, lost) in first.prefix(areNamed ? 1 : 2).enumerated() {
                cluster.expect("INCR s:count", at: Int(lost), gives: "\(count + 1)")
                cluster[Int(lost)].process?.losePower()
                cluster.pass(milliseconds: 15_000)
                let voters = cluster.voterNodes(at: Int(first[2]))
                cluster.expect(voters.count == 3 && voters.contains(lost) == areNamed, "the voters are \(voters)")
            }
            cluster.expect("GET s:count", at: Int(first[2]), gives: areNamed ? "1" : "2")
        }
    }

    @Test("Without a spare in its region, a vote moves to another one and back") func voteCrossesRegions() {
        simulate(Layout(regions: [3, 1], hasKeyspace: true, options: ["replace-after=2"])) { cluster in
            cluster.expect(cluster.voterNodes(at: 1).sorted() == [1, 2, 3], "the first region does not vote alone")
            cluster[3].process?.losePower()
            cluster.wait { cluster.voterNodes(at: 1).sorted() == [1, 2, 4] ? nil : "the vote has not moved" }
            cluster.expect("INCR s:count", at: 1, gives: "1")
            cluster.start(cluster[3])
            cluster.wait { cluster.voterNodes(at: 1).sorted() == [1, 2, 3] ? nil : "the vote has not returned" }
        }
    }

    @Test("After the cuts of two links have ended, all nodes answer alike") func homesReunite() {
        simulate(Layout(copies: 2, fsync: "everysec")) { cluster in
            let keys = (0..<60).map { "key:\($0)" }
            func write(_ value: String) {
                let threads = cluster.nodes.map { node in
                    cluster.concurrently {
                        cluster.client(node.id).run(keys.map { ["SET", $0, "\(value)\(node.id)"] })
                    }
                }
                cluster.pass(milliseconds: cluster.pick([500, 4000, 9000]))
                if value == "second" { for join in threads { join() } }
            }
            cluster.cutting(cluster.paths(cluster[1], cluster[2])) {
                write("first")
                cluster.cutting(cluster.paths(cluster[2], cluster[3])) { write("second") }
                cluster.pass(milliseconds: cluster.pick([0, 3000]))
            }
            cluster.awaitPlacement()
            cluster.wait(milliseconds: 4000) {
                let answers = cluster.nodes.map { cluster.ask($0, keys.map { ["GET", $0] }).map(\.text) }
                return Set(answers).count == 1 ? nil : "the nodes answer differently"
            }
        }
    }
}
