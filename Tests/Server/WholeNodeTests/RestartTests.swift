/// What a node writes to its directory so that it can restart safely.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts

extension SimulatedCluster {
    /// Node 1 loses power with an increment of n that its peers have, and its disk may lack.
    fileprivate func loseTail() {
        pass(milliseconds: 3000)
        self[1].machine.stalledPath = "/data/log"
        _ = ask(self[1], ["INCR n".words, "WAIT \(nodes.count - 1) 0".words])
        self[1].process?.losePower()
        self[1].machine.stalledPath = nil
    }

    /// Checks that node 1 accepts no write under its former replica id. Call it when node 1 has just started, and
    /// reaches no peer.
    fileprivate func expectNoFork() {
        // Longer than a node waits for the answers of its peers.
        pass(milliseconds: 15_000)
        let isWritten = !client(1).call("INCR n").isError
        expect(!isWritten || figure("a2_replica", at: 1) != 1, "node 1 forks its history")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct RestartTests {
    private let pair = Layout(regions: [2], fsync: "everysec")

    @Test("The member table is kept, so a node without --peer asks for its earlier writes") func memberTable() {
        simulate(pair, mutation: ServerFaults.forgetsMembers, symptom: "forks") { cluster in
            cluster.loseTail()
            cluster[1].hasSeeds = false
            cluster.cutting(cluster.paths(cluster[1])) {
                cluster.start(cluster[1])
                cluster.expectNoFork()
            }
            cluster.awaitReady([cluster[1]])
            cluster.awaitEqualData(milliseconds: 20_000)
        }
    }

    @Test("An orderly stop does not make up for writes that the node still lacks") func stopWhileRecovering() {
        simulate(pair, mutation: ServerFaults.marksAnyStopAsClean, symptom: "forks") { cluster in
            cluster.loseTail()
            cluster.cutting(cluster.paths(cluster[1])) {
                cluster.start(cluster[1])
                // PING fails while writes are rejected, so waiting for it would outlast the recovery.
                cluster.ask(cluster[1], "ECHO started")
                cluster.stop(cluster[1])
                cluster.start(cluster[1])
                cluster.expectNoFork()
            }
            cluster.awaitReady([cluster[1]])
            cluster.awaitEqualData(milliseconds: 20_000)
        }
    }

    @Test("A new replica id is kept before the node writes under it") func newReplica() {
        simulate(Layout(fsync: "everysec"), mutation: ServerFaults.forgetsReplicaID, symptom: "left") { cluster in
            cluster.loseTail()
            cluster.cutting(cluster.paths(cluster[1], cluster[3])) {
                cluster.start(cluster[1])
                cluster.ask(cluster[1], "INCR n")
                cluster.expect(cluster.figure("a2_replica", at: 1) != 1, "node 1 keeps its replica id")
                cluster.pass(milliseconds: 6000)
                cluster[1].process?.kill()
            }
            cluster.start(cluster[1])
            cluster.ask(cluster[1], "INCR n")
            cluster.awaitEqualData(milliseconds: 20_000)
            cluster.expect("GET n", at: 3, gives: "3")
        }
    }

    @Test("No position of the backlog is used twice, because peers resume from them") func positions() {
        simulate(Layout(regions: [1]), mutation: ServerFaults.reusesPositions, symptom: "position") { cluster in
            cluster.ask(cluster[1], "SET k \(String(repeating: "x", count: 10_000))")
            let before = cluster.figure("master_repl_offset", at: 1)
            cluster.crash([cluster[1]], losesPower: true) { cluster[1].machine.wallOffsetMilliseconds -= 2000 }
            cluster.expect(cluster.figure("master_repl_offset", at: 1) >= before, "a position is used twice")
        }
    }

    @Test("A snapshot counts only once the log is durable up to its end") func snapshotWaitsForLog() {
        simulate(Layout(regions: [1], fsync: "no")) { cluster in
            cluster[1].machine.stalledPath = "/data/log"
            _ = cluster.ask(cluster[1], ["SET k v".words, ["BGSAVE"]])
            cluster.pass(milliseconds: 1000)
            cluster.expect(cluster.figure("rdb_saves", at: 1) == 0, "the snapshot is ahead of the log")
            cluster[1].machine.stalledPath = nil
            cluster.wait { cluster.figure("rdb_saves", at: 1) == 1 ? nil : "the snapshot does not end" }
        }
    }

    @Test("A node that is killed while its peer is away keeps its replica id, and accepts writes at once")
    func killedAlone() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.ask(cluster[1], "INCR count")
            cluster.awaitEqualData()
            cluster.stop(cluster[2])
            for isKilled in [false, true, true] {
                if isKilled { cluster[1].process?.kill() } else { cluster.stop(cluster[1]) }
                cluster.start(cluster[1])
                let taken = cluster.milliseconds { cluster.ask(cluster[1], "SET after 1") }
                cluster.expect(taken < 3000, "the first write takes \(taken) ms")
                cluster.expect(cluster.figure("a2_replica", at: 1) == 1, "node 1 has changed its replica id")
            }
        }
    }

    @Test("A node whose only snapshot is corrupt fetches all data, and then starts without the option")
    func onlySnapshot() {
        simulate(Layout(regions: [2], options: ["snapshot-keep=1"])) { cluster in
            let node = cluster[2]
            let disk = node.machine.disk
            cluster.ask(node, "SET count 1")
            for key in 0..<30 { cluster.ask(node, "SET key:\(key) \(String(repeating: "x", count: 100_000))") }
            cluster.wait {
                cluster.ask(node, "SAVE")
                return disk.paths.contains("/data/log/00000001.a2l") ? "the first segment is kept" : nil
            }
            // The increment's frame follows one that only the snapshot has.
            _ = cluster.ask(node, ["INCR count".words, "WAIT 1 0".words])
            cluster.stop(node)
            for path in disk.paths where path.hasPrefix("/data/snapshot/") { disk.setBytes([1, 2, 3], of: path) }
            cluster.expectedErrors += ["snapshot", "log"]
            for (count, options) in [(3, ["repair-from-peers"]), (4, [])] {
                node.options = options
                node.log = []
                cluster.start(node)
                cluster.awaitReady([node])
                cluster.expect("DBSIZE", at: 2, gives: "31")
                _ = cluster.ask(node, ["INCR count".words, "WAIT 1 0".words])
                cluster.expect("GET count", at: 1, gives: "\(count)")
                cluster.wait { options.isEmpty || node.hasLogged("snapshot written") ? nil : "no snapshot is written" }
                cluster.stop(node)
            }
            cluster.expect(disk.paths.contains { $0.hasSuffix(".damaged") }, "the damaged file is gone")
        }
    }

    @Test("A repair starts although the damage lies before the newest snapshot") func damageBeforeSnapshot() {
        simulate(Layout(regions: [2])) { cluster in
            let node = cluster[2]
            for _ in 0..<20 { cluster.ask(node, "INCR count") }
            cluster.ask(node, "SAVE")
            cluster.ask(node, "INCR count")
            cluster.expectedErrors.append("the write-ahead log was damaged")
            cluster.restart(node) {
                node.machine.disk.flipBit(at: 1000, of: "/data/log/00000001.a2l")
                node.options = ["repair-from-peers"]
            }
            cluster.expect(node.hasLogged("has been truncated"), "the damage is not noticed")
            cluster.ask(node, "INCR count")
            cluster.restart(node) { node.options = [] }
            for id in 1...2 { cluster.expect("GET count", at: id, gives: "22") }
        }
    }

    @Test("A node refuses a log that lacks a segment, and a repair fetches what it held", arguments: [1, 2])
    func missingSegment(number: Int) {
        simulate(Layout(regions: [2], options: ["snapshot-after-bytes=1gb"])) { cluster in
            let node = cluster[2]
            for key in 0..<30 { cluster.ask(node, "SET key:\(key) \(String(repeating: "x", count: 100_000))") }
            cluster.stop(node)
            node.machine.disk.setBytes(nil, of: "/data/log/0000000\(number).a2l")
            cluster.expectedErrors += ["not started", "damaged"]
            cluster.expect(!cluster.startsDespiteDamage(node), "the node serves without a part of its log")
            node.options = ["repair-from-peers"]
            cluster.start(node)
            cluster.awaitReady([node])
            cluster.expect("DBSIZE", at: 2, gives: "30")
        }
    }
}
