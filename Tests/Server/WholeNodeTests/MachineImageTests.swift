/// Machines that are cloned, disks that are rolled back or moved, and nodes that are replaced in a hurry.
import A2CRDT
import A2Consensus
import A2Health
import A2RESP
import A2RESPClient
import A2Replication
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    fileprivate func awaitLog(of node: SimulatedNode, _ text: String) {
        wait(milliseconds: 20_000) { node.hasLogged(text) ? nil : "node \(node.id) does not log \(text)" }
    }

    fileprivate func awaitHealth(at id: Int, naming code: String) {
        wait(milliseconds: 20_000) {
            ask(self[id], "A2.HEALTH").leaves.contains(code) ? nil : "node \(id) does not report \(code)"
        }
    }

    /// The voter id of a node in the keyspace, as node 1 sees it.
    fileprivate func voter(of id: Int) -> String? {
        ask(self[1], "A2.KEYSPACE INFO s")["voters"]?.elements?.first { $0["node"]?.integer == Int64(id) }?["id"]?.text
    }

    /// Returns a snapshot of the volume, after which the node has written the key "later".
    fileprivate func outdatedSnapshot(of node: SimulatedNode) -> SimDisk {
        let snapshot = node.machine.disk.volumeSnapshot(seed: newSeed())
        pass(milliseconds: Self.noticedRollbackMillisecondsMin)
        ask(node, "SET later original")
        pass(milliseconds: 1000)
        return snapshot
    }
}

@Suite(.longRunning, .needsDebugBuild) struct MachineImageTests {
    private static let durabilities = ["always", "everysec"]

    @Test("A clone is refused beside its original, and no client notices it", arguments: durabilities)
    func clone(fsync: String) {
        simulate(Layout(fsync: fsync, hasKeyspace: true)) { cluster in
            cluster.serving([.ledger, .linearizable], thinkMilliseconds: 300) {
                let clone = cluster.makeClone(of: cluster[1])
                cluster.start(clone)
                cluster.awaitLog(of: clone, "another process runs as node 1")
                cluster.expect("SET k v", at: clone.id, gives: "READONLY another process")
                cluster.expect(cluster.client(clone.id).call("GET s:k").isError, "the clone reads a strong key")
                cluster.awaitHealth(at: 2, naming: "node-cloned")
                cluster.pass(milliseconds: 6000)
                let codes = NodeHealth.all(in: cluster.ask(clone, "A2.HEALTH"), of: "").flatMap(\.findings).map(\.code)
                cluster.expect(codes == [.writesRefused], "the clone reports \(codes)")
                cluster.expect(!clone.hasLogged("continues as replica"), "the clone has taken a replica id")
                clone.process?.losePower()
            }
        }
    }

    @Test(
        "A refused process exits once its rival has been gone for replace-after, and takes its place at the next start")
    func goneRival() {
        simulate(Layout(hasKeyspace: true, options: ["replace-after=20"])) { cluster in
            let clone = cluster.makeClone(of: cluster[1])
            cluster.start(clone)
            cluster.awaitLog(of: clone, "another process runs as node 1")
            cluster.pass(milliseconds: 25_000)
            cluster.restart(cluster[1]) { cluster.pass(milliseconds: 12_000) }
            cluster.ask(cluster[1], "SET k original")
            cluster.pass(milliseconds: 1000)
            cluster[1].process?.losePower()
            cluster.pass(milliseconds: 19_000)
            cluster.isSupervising = true
            cluster.wait(milliseconds: 20_000) {
                clone.process?.state == .exited(status: 75) ? nil : "it does not exit"
            }
            cluster.start(clone)
            cluster.awaitReady([clone])
            cluster.expect("GET k", at: clone.id, gives: "original")
        }
    }

    @Test("The writes of an isolated clone stay on it, also if it restarts", arguments: [false, true])
    func isolatedClone(isOriginalLost: Bool) {
        simulate(Layout()) { cluster in
            let clone = cluster.makeClone(of: cluster[1])
            cluster.cutting(cluster.paths(clone)) {
                cluster.start(clone)
                cluster.ask(clone, "SET k clone")
                cluster.pass(milliseconds: SimulatedCluster.noticedRollbackMillisecondsMin)
                cluster.ask(cluster[1], "SET k original")
                cluster.pass(milliseconds: 1000)
                if isOriginalLost { cluster.stop(cluster[1]) }
                cluster.stop(clone)
                cluster.start(clone)
                cluster.pass(milliseconds: 1000)
            }
            cluster.awaitHealth(at: 2, naming: "history-forked")
            cluster.expect("SET k v", at: clone.id, gives: "READONLY")
            cluster.expect("GET k", at: clone.id, gives: "clone")
            for id in 2...3 { cluster.expect("GET k", at: id, gives: "original") }
        }
    }

    @Test("A restart after a crash or a loss of power is not taken for a clone") func restart() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let voter = cluster.voter(of: 2)
            for losesPower in [true, false] {
                let milliseconds = cluster.milliseconds { cluster.crash([cluster[2]], losesPower: losesPower) }
                cluster.expect(milliseconds < 1000, "the node is ready after \(milliseconds) ms")
            }
            cluster.expect(cluster.voter(of: 2) == voter, "the node has lost its vote")
        }
    }

    @Test("A restored node does not spend the tokens again that its original has spent since the copy") func quota() {
        simulate(Layout(regions: [2])) { cluster in
            func take(seconds: Int) -> Int {
                (0..<2 * seconds).count { _ in
                    cluster.pass(milliseconds: 500)
                    return cluster.ask(cluster[2], "QUOTATAKE 1 q").elements?.first?.integer == 0
                }
            }
            cluster.ask(cluster[1], "QUOTASET q 10 100")
            cluster.expect(take(seconds: 10) == 10, "the node has not spent all tokens")
            cluster.pass(milliseconds: 80_000)
            let earlier = cluster[2].machine.disk.copyOfFiles(seed: 1)
            cluster.expect(take(seconds: 25) == 10, "the node has not spent all tokens again")
            cluster.stop(cluster[2])
            cluster[2].machine.disk = earlier
            // The node reads its own booking before the peer can send a newer one.
            cluster.cutting(cluster.paths(cluster[1], cluster[2])) {
                cluster.start(cluster[2])
                cluster.pass(milliseconds: 3000)
                cluster.ask(cluster[2], "QUOTAGET q")
            }
            cluster.awaitReady([cluster[2]])
            // The copy has a booking of the first window, which ends before the second window does.
            cluster.expect(take(seconds: 70) == 0, "tokens were spent twice in one window")
            cluster.expect(take(seconds: 50) == 10, "the tokens have not returned")
        }
    }

    @Test("Counters are right after a node has started on an earlier state", arguments: [false, true])
    func counters(isInPlace: Bool) {
        simulate(Layout(regions: [1, 1, 1]), mutation: Faults.assumesOwnWrites, symptom: "counters") { cluster in
            for path in cluster.paths(cluster[1], cluster[2]) { path.delayMicroseconds = 200_000 }
            let keys = (0..<60).map { "count:\($0)" }
            var expected = keys.map { _ in 0 }
            func count(at ids: [Int], rounds: Int) {
                for _ in 0..<rounds {
                    for id in ids {
                        let picked = (0..<4).map { _ in cluster.random(below: keys.count) }
                        cluster.ask(cluster[id], picked.map { ["INCR", keys[$0]] })
                        for index in picked { expected[index] += 1 }
                    }
                    cluster.pass(milliseconds: 100)
                }
            }
            count(at: [1, 2, 3], rounds: 20)
            let disk = cluster[3].machine.disk
            let earlier = isInPlace ? disk.volumeSnapshot(seed: 1) : disk.copyOfFiles(seed: 1)
            count(at: [1, 2, 3], rounds: 50)
            cluster.stop(cluster[3])
            cluster[3].machine.disk = earlier
            // The frames of the peers arrive long before the states with the node's own writes.
            for id in 1...2 { cluster.network.path(from: 3, to: id).delayMicroseconds = 80_000 }
            cluster.start(cluster[3])
            count(at: [1, 2], rounds: 20)
            cluster.awaitReady([cluster[3]])
            count(at: [1, 2, 3], rounds: 5)
            cluster.pass(milliseconds: 3000)
            for node in cluster.members {
                let sums = cluster.ask(node, keys.map { ["INCRBY", $0, "0"] }).map(\.integer)
                let wrongCount = zip(sums, expected).count { $0 != Int64($1) }
                cluster.expect(wrongCount == 0, "node \(node.id) has \(wrongCount) wrong counters")
                cluster.checkCounters(of: node)
            }
        }
    }

    @Test("A rollback is noticed by peers that have restarted since, and ends the node's vote") func rollback() {
        simulate(Layout(hasKeyspace: true), mutation: ReplicatorFaults.ignoresRuns, symptom: "not noticed") { cluster in
            let voter = cluster.voter(of: 3)
            let snapshot = cluster.outdatedSnapshot(of: cluster[3])
            for node in cluster.members { cluster.stop(node) }
            cluster[3].machine.disk = snapshot
            for id in 1...2 { cluster.start(cluster[id]) }
            cluster.awaitReady([cluster[1], cluster[2]])
            cluster.start(cluster[3])
            cluster.awaitReady([cluster[3]])
            cluster.expect(cluster[3].hasLogged("was rolled back"), "the rollback is not noticed")
            cluster.expect("GET later", at: 3, gives: "original")
            cluster.expect(cluster.voter(of: 3) != voter, "the node votes with the promises of the snapshot")
            cluster.restart(cluster[3])
            cluster.expect(cluster[3].log.count { $0.contains("was rolled back") } == 1, "it is noticed again")
        }
    }

    @Test("Members that hold two histories of a node do not merge them") func twoSides() {
        simulate(Layout()) { cluster in
            cluster.stop(cluster[2])
            let snapshot = cluster.outdatedSnapshot(of: cluster[3])
            for id in [1, 3] { cluster.stop(cluster[id]) }
            cluster[3].machine.disk = snapshot
            for id in 2...3 { cluster.start(cluster[id]) }
            cluster.ask(cluster[3], "SET {later}too rolled-back")
            cluster.pass(milliseconds: 2000)
            cluster.stop(cluster[3])
            cluster.start(cluster[1])
            cluster.awaitHealth(at: 1, naming: "history-forked")
            cluster.expect("GET later", at: 1, gives: "original")
            cluster.expect("GET {later}too", at: 2, gives: "rolled-back")
        }
    }

    @Test("A directory that is moved keeps its votes", arguments: [[1], [2], [1, 1], [3]])
    func move(regions: [Int]) {
        simulate(Layout(regions: regions, hasKeyspace: true)) { cluster in
            for node in cluster.members {
                cluster.ask(node, "INCR s:moves")
                let voter = cluster.voter(of: node.id)
                cluster.moveDirectory(of: node)
                cluster.expect(cluster.ask(node, "GET s:moves").text == "\(node.id)", "a strong write is lost")
                cluster.restart(node)
                cluster.expect(cluster.voter(of: node.id) == voter, "node \(node.id) has lost its vote")
            }
        }
    }

    @Test("The copy of a stopped node has no vote if the original has run since") func outdatedMove() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let voter = cluster.voter(of: 3)
            var copy = cluster[3].machine.disk
            cluster.restart(cluster[3]) { copy = copy.copyOfFiles(seed: 1) }
            cluster.restart(cluster[3]) { cluster[3].machine.disk = copy }
            cluster.expect(cluster[3].hasLogged("continues as another voter"), "the node is ready as the former voter")
            // Node 1 shows the new voter only once its owner has committed that change.
            cluster.wait(milliseconds: 5000) {
                [nil, voter].contains(cluster.voter(of: 3)) ? "the node votes with the promises of the copy" : nil
            }
        }
    }

    @Test("The last node with the data does not leave before the other has loaded it") func leave() {
        simulate(Layout(regions: [2]), mutation: ReplicatorFaults.leavesUncovered, symptom: "LOADING") { cluster in
            cluster.ask(cluster[1], (0..<500).map { ["SET", "key:\($0)", "v"] })
            cluster.awaitEqualData()
            for path in cluster.paths(cluster[1]) { path.delayMicroseconds = 200_000 }
            cluster.leaveBesideJoiner(cluster[2])
            cluster.expect("DBSIZE", at: 1, gives: "500")
        }
    }

    @Test("Voters that are replaced as soon as the last is ready keep the strong keys") func replacement() {
        simulate(Layout(hasKeyspace: true), mutation: ConsensusFaults.skipsRegaining, symptom: "NOQUORUM") { cluster in
            let keys = (0..<40).map { "s:\($0)" }
            cluster.ask(cluster[1], keys.map { ["SET", $0, String(repeating: $0, count: 2000)] })
            // The copy takes longer than the five seconds after which a keyspace without an owner is given up.
            for node in cluster.members { for path in cluster.paths(node) { path.bytesPerMillisecond = 35 } }
            cluster.replaceInTurn(from: cluster[1])
            cluster.expect(cluster.ask(cluster[1], [["EXISTS"] + keys])[0].integer == 40, "strong keys are lost")
        }
    }

    @Test("A successor is not ready while a congested link holds back the owner's messages") func congestedOwner() {
        simulate(Layout(hasKeyspace: true), mutation: ConsensusFaults.givesUpBesideOwner, symptom: "ready") { cluster in
            cluster.ask(cluster[1], (0..<40).map { ["SET", "s:\($0)", String(repeating: "s:\($0)", count: 2000)] })
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            for bytesPerMillisecond in [20, 28, 35] {
                let former = cluster.voter(of: 3)
                cluster.stop(cluster[3])
                cluster.replaceDisk(of: cluster[3])
                for path in cluster.paths(cluster[3]) { path.bytesPerMillisecond = bytesPerMillisecond }
                cluster.start(cluster[3])
                cluster.awaitReady([cluster[3]])
                cluster.expect(cluster.voter(of: 3) != former, "the successor is ready without a vote")
            }
        }
    }

    @Test("A distant successor gets its vote although the near voters keep committing") func distantSuccessor() {
        simulate(Layout(hasKeyspace: true), mutation: ConsensusFaults.ignoresRoundTrip, symptom: "a vote") { cluster in
            let voter = cluster.voter(of: 3)
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            cluster.stop(cluster[3])
            cluster.replaceDisk(of: cluster[3])
            for path in cluster.paths(cluster[3]) { path.delayMicroseconds = 150_000 }
            cluster.writing(
                at: 1, everyMilliseconds: 30, { _ in ["INCR s:k"] },
                during: {
                    cluster.start(cluster[3])
                    let client = cluster.client(3)
                    cluster.wait { client.call("A2.READY").errorText.map { "the successor waits for a vote: \($0)" } }
                    cluster.expect(cluster.voter(of: 3) != voter, "the successor is ready without a vote")
                })
        }
    }

    @Test("Without a quorum a new node becomes ready, and RECOVER says what it loses") func recover() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "SET s:k v")
            cluster.pass(milliseconds: 1000)
            for id in 2...3 { cluster.stop(cluster[id]) }
            for id in 2...3 {
                cluster.replaceDisk(of: cluster[id])
                cluster.start(cluster[id])
            }
            cluster.awaitReady(cluster.members)
            let preview = cluster.client(2).call("A2.KEYSPACE RECOVER s").errorText ?? ""
            cluster.expect("GET s:k", at: 1, gives: "NOQUORUM")
            for account in [preview, cluster.ask(cluster[2], "A2.KEYSPACE RECOVER s FORCE").text ?? ""] {
                let isComplete =
                    account.contains("continues from the log of") && account.contains("voters on nodes 2, 3")
                cluster.expect(isComplete, "RECOVER says \(account)")
            }
            cluster.expect(cluster.ask(cluster[1], "GET s:k").text == "v", "the strong key is lost")
        }
    }

    @Test("RECOVER says that no write is lost only if none is", arguments: [2, 3])
    func recoverAccount(voterCount: Int) {
        simulate(Layout(regions: [voterCount], hasKeyspace: true)) { cluster in
            let others = cluster.members.dropFirst()
            // Two voters commit only together. Of three, the survivor can miss a write.
            cluster.cutting(voterCount == 3 ? cluster.paths(cluster[1]) : []) {
                cluster.ask(cluster[2], "SET s:k v")
                for node in others { node.process?.losePower() }
                cluster.pass(milliseconds: 6000)
            }
            for node in others {
                cluster.replaceDisk(of: node)
                cluster.start(node)
            }
            cluster.awaitReady(cluster.members)
            let account = cluster.ask(cluster[1], "A2.KEYSPACE RECOVER s FORCE").text ?? ""
            let isKept = cluster.ask(cluster[1], "GET s:k").text == "v"
            cluster.expect(isKept == (voterCount == 2), "the story has gone another way")
            cluster.expect(account.contains("No acknowledged write is lost") == isKept, "RECOVER says \(account)")
        }
    }

    @Test("A member that knows the original drops a clone that has linked first") func displacedClone() {
        simulate(Layout()) { cluster in
            let clone = cluster.makeClone(of: cluster[1])
            cluster.pass(milliseconds: SimulatedCluster.noticedRollbackMillisecondsMin)
            cluster.ask(cluster[1], "SET before original")
            // The clone can only wait for node 1's own address, so node 2 alone admits it as a snapshot.
            cluster.cutting(cluster.paths(cluster[1]) + cluster.paths(clone, cluster[3])) {
                cluster.pass(milliseconds: 6000)
                cluster.start(clone)
                cluster.pass(milliseconds: 2000)
                cluster.ask(cluster[1], "SET during original")
            }
            cluster.pass(milliseconds: 10_000)
            cluster.expect("SET k v", at: clone.id, gives: "READONLY")
            cluster.ask(cluster[1], "SET after original")
            cluster.awaitEqualData()
            cluster.expect("EXISTS before during after", at: 2, gives: "3")
        }
    }

    @Test("A node that learns of its rollback only after it has opened its keyspaces gives up its vote")
    func lateRollback() {
        simulate(Layout(fsync: "everysec", hasKeyspace: true)) { cluster in
            let voter = cluster.voter(of: 3)
            let snapshot = cluster.outdatedSnapshot(of: cluster[3])
            cluster.ask(cluster[1], "SET s:k later")
            cluster.stop(cluster[3])
            cluster[3].machine.disk = snapshot
            // The cut outlasts the half second for which a restarted node's votes wait for its peers, but not the five
            // seconds for which its writes do.
            cluster.cutting(cluster.paths(cluster[3])) {
                cluster.start(cluster[3])
                cluster.pass(milliseconds: 2000)
            }
            cluster.awaitReady([cluster[3]])
            cluster.expect("GET later", at: 3, gives: "original")
            cluster.wait { cluster.voter(of: 3) == voter ? "the node votes with the promises of the snapshot" : nil }
            cluster.expect(cluster.ask(cluster[3], "GET s:k").text == "later", "a strong write is lost")
        }
    }

    @Test("A rollback within the clock lease is noticed by the writes that a peer has") func shortRollback() {
        simulate(Layout(regions: [2])) { cluster in
            let snapshot = cluster[2].machine.disk.volumeSnapshot(seed: 1)
            cluster.ask(cluster[2], ["INCR count".words, "WAIT 1 0".words])
            cluster.crash([cluster[2]], losesPower: true) { cluster[2].machine.disk = snapshot }
            cluster.expect(cluster[2].hasLogged("was rolled back"), "the rollback is not noticed")
            cluster.expect("INCR count", at: 2, gives: "2")
        }
    }

    @Test("A full cache evicts nothing while it collects its own writes") func eviction() {
        simulate(Layout(regions: [2], evictionPolicy: "allkeys-lru")) { cluster in
            let node = cluster[2]
            cluster.ask(node, (0..<100).map { ["SET", "key:\($0)", String(repeating: "x", count: 10_000)] })
            let copy = node.machine.disk.copyOfFiles(seed: 1)
            cluster.stop(node)
            node.machine.disk = copy
            cluster.cutting(cluster.paths(node)) {
                cluster.start(node)
                cluster.ask(node, "CONFIG SET maxmemory 500kb")
                cluster.client(2).run([["MULTI"], ["GET", "key:0"], ["EXEC"]])
                cluster.expect("DBSIZE", at: 2, gives: "100")
            }
        }
    }
}
