/// A cluster keeps repairing and serving while a member stays dead.
import A2Base
import A2Migration
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts
@testable import A2Storage

@Suite(.longRunning, .needsDebugBuild) struct AbsenceTests {
    private let everySecond = Layout(fsync: "everysec")
    /// The first key is in the partition that every node holds.
    private let keys = ["{a2}key"] + (0..<40).map { "key\($0)" }

    private func increment(_ round: Int64, _ consistency: String, _ cluster: SimulatedCluster) {
        let client = cluster.client(1)
        client.setup = [["A2.CONSISTENCY", consistency]]
        let wrong = client.run(keys.map { ["INCR", $0] }).first { $0 != .integer(round) }
        cluster.expect(wrong == nil, "increment \(round) gives \(wrong?.leaves ?? [])")
    }

    @Test("A node that takes a new replica id does not wait for a dead member again") func deadAfterNewID() {
        simulate(Layout(consistency: "reachable")) { cluster in
            cluster.lose(cluster[3])
            let joiner = cluster.addNode(inRegion: 0)
            cluster.start(joiner)
            cluster.wait { joiner.hasLogged("this node continues as") ? nil : "the joiner keeps its replica id" }
            cluster.awaitReady([joiner])
            let milliseconds = cluster.milliseconds { cluster.expect("SET k v", at: joiner.id, gives: "OK") }
            cluster.expect(milliseconds < 500, "the write takes \(milliseconds) ms")
        }
    }

    @Test("Quorums of three copies outlast the loss of three of five nodes") func losses() {
        simulate(Layout(regions: [5], copies: 3, options: ["replace-after=1"])) { cluster in
            for round in 1...2 {
                increment(Int64(round), "QUORUM", cluster)
                cluster.lose(cluster[6 - round])
            }
            cluster.restart(cluster[2])
            cluster[3].process?.kill()
            cluster.pass(milliseconds: 500)
            increment(3, "QUORUM", cluster)
        }
    }

    @Test(
        "Unsettled values go to the tier, keep their digest, and merge with the writes of the returning member",
        arguments: [
            ("HINCRBYFLOAT k n 0.5", "HINCRBY k n 2", "HGET k n", "12.5"),
            ("HINCRBY k n 1;HDEL k n", "HINCRBY k n 2", "HGET k n", "2"),
            ("HINCRBY k n 1;HSET k n 5", "HINCRBY k n 2", "HGET k n", "7"),
            ("HINCRBY k n 1;HEXPIRE k 100 FIELDS 1 n;HPERSIST k FIELDS 1 n", "HINCRBY k n 2", "HGET k n", "13"),
            ("SET s a;APPEND s b", "PING", "GET s", "ab"),
            ("PFADD s a;PFADD s b", "PING", "PFCOUNT s", "2"),
        ])
    func unsettledValues(writes: String, concurrentWrite: String, question: String, answer: String) {
        simulate(Layout(spills: true)) { cluster in
            cluster.ask(cluster[3], "HSET k other text n 9")
            cluster.ask(cluster[3], "HINCRBY k n 1")
            cluster.awaitEqualData()
            cluster.setLinks(of: 3, "BLOCK")
            for line in writes.split(separator: ";") { cluster.ask(cluster[1], String(line)) }
            cluster.ask(cluster[3], concurrentWrite)
            cluster.awaitEqualData([1, 2])
            let keyCount = cluster.ask(cluster[1], "DBSIZE").integer
            for id in 1...2 {
                cluster.wait(milliseconds: 3000) {
                    cluster.figure("a2_tier_keys", at: id) == keyCount ? nil : "node \(id) keeps the value in memory"
                }
            }
            cluster.setLinks(of: 3, "UP")
            // The comparison includes node 3, which has no tier.
            cluster.awaitEqualData()
            let reads = cluster.figure("a2_tier_reads", at: 1)
            cluster.pass(milliseconds: 5000)
            cluster.expect(cluster.figure("a2_tier_reads", at: 1) == reads, "settling reads from the tier")
            cluster.awaitEqualData()
            for id in 1...3 { cluster.expect(question, at: id, gives: answer) }
        }
    }

    @Test("Spent resets that were in the tier are dropped after their load, without the absent member")
    func spilledResets() {
        simulate(Layout(spills: true)) { cluster in
            let fields = (0..<50).map { "n\($0)" }
            cluster.ask(cluster[1], "HSET k other text")
            cluster.awaitEqualData()
            cluster.setLinks(of: 3, "BLOCK")
            for field in fields { cluster.ask(cluster[2], "HINCRBY k \(field) 1") }
            cluster.awaitEqualData([1, 2])
            cluster.ask(cluster[1], "HDEL k " + fields.joined(separator: " "))
            cluster.pass(milliseconds: 5000)
            // A field with a TTL keeps the hash in memory.
            cluster.ask(cluster[1], "HEXPIRE k 1000 FIELDS 1 other")
            // The hash takes about 5600 bytes with the resets, and 1800 without them.
            cluster.wait(milliseconds: 5000) {
                let bytes = cluster.ask(cluster[1], "MEMORY USAGE k SAMPLES 0").integer ?? -1
                return bytes > 0 && bytes < 3500 ? nil : "the hash takes \(bytes) bytes"
            }
            cluster.setLinks(of: 3, "UP")
            cluster.awaitEqualData()
        }
    }

    @Test("The values of an undo go to the tier, and still yield to the writes of the returning member")
    func undoneValues() {
        simulate(Layout(spills: true)) { cluster in
            for line in ["SET text old", "SET lone old", "HSET hash a old b old"] { cluster.ask(cluster[1], line) }
            let keys = ["text", "lone", "hash"]
            let payloads = keys.map { cluster.ask(cluster[1], "DUMP " + $0).bytes ?? [] }
            cluster.ask(cluster[1], "DEL text lone hash")
            cluster.awaitEqualData()
            cluster.setLinks(of: 3, "BLOCK")
            for line in ["SET text new", "HSET hash a new"] { cluster.ask(cluster[3], line) }
            let client = cluster.client(1)
            for (key, payload) in zip(keys, payloads) {
                let request = ["A2.RESTORE", key, "0"].map { Array($0.utf8) } + [payload]
                cluster.expect((try? client.connect().reply(to: request))?.text == "OK", "\(key) is not restored")
            }
            cluster.wait(milliseconds: 3000) {
                (1...2).allSatisfy { cluster.figure("a2_tier_keys", at: $0) == 3 } ? nil : "values stay in memory"
            }
            cluster.setLinks(of: 3, "UP")
            cluster.awaitEqualData()
            for id in 1...3 {
                cluster.expect("MGET text lone", at: id, gives: "new old")
                cluster.expect("HMGET hash a b", at: id, gives: "new old")
            }
        }
    }

    @Test("Of two copies, a substitute counts for WAIT and reachable, and a quorum names the dead member")
    func twoCopies() {
        simulate(Layout(copies: 2, options: ["replace-after=1"])) { cluster in
            cluster[3].process?.kill()
            cluster.pass(milliseconds: 100)
            increment(1, "REACHABLE", cluster)
            cluster.lose(cluster[3])
            let client = cluster.client(1)
            let writes = keys.map { ["INCR", $0] }
            cluster.expect(client.run(writes + ["WAIT 1 3000".words]).last == .integer(1), "WAIT misses a substitute")
            let refusal = client.run(["A2.CONSISTENCY QUORUM".words] + writes).compactMap(\.errorText).first ?? ""
            cluster.expect(
                refusal.contains("node 3") && refusal.contains("a2 cluster remove"), "a quorum says \(refusal)")
        }
    }

    @Test("Beside a dead member, a node keeps its replica id and its votes across kills") func kills() {
        simulate(everySecond) { cluster in
            cluster.lose(cluster[3])
            for round in Int64(1)...6 {
                cluster.crash([cluster[2]], losesPower: false)
                increment(round, "QUORUM", cluster)
            }
            cluster.expect(cluster.info(cluster[2])["a2_replica"] == "2", "node 2 has changed its replica id")
        }
    }

    // MARK: Sending only durable writes

    /// Node 2 loses power, and restarts while both peers are down. It may have lost an increment that node 1 has
    /// received, so it must either still have that increment or continue under another replica id.
    private func loseTail(_ cluster: SimulatedCluster) {
        cluster[2].process?.losePower()
        cluster[2].machine.stalledPath = nil
        cluster[2].machine.syncMicroseconds = 300
        cluster[3].process?.kill()
        let received = cluster.ask(cluster[1], "GET n").integer ?? 0
        cluster.stop(cluster[1])
        cluster.start(cluster[2])
        cluster.awaitReady([cluster[2]])
        let kept = cluster.ask(cluster[2], "GET n").integer ?? 0
        cluster.expect(kept >= received || cluster.info(cluster[2])["a2_replica"] != "2", "node 2 forks its history")
    }

    private func writeUnsynced(_ cluster: SimulatedCluster) {
        for _ in 0..<2 {
            cluster.ask(cluster[2], "INCR n")
            cluster.pass(milliseconds: 20)
        }
    }

    @Test("While a member is away, peers get only durable writes") func syncFirst() {
        simulate(everySecond, mutation: ServerFaults.sendsUnsyncedWhileMarked, symptom: "forks") { cluster in
            cluster.lose(cluster[3])
            cluster.pass(milliseconds: 1000)
            cluster[2].machine.stalledPath = "/data"
            writeUnsynced(cluster)
            loseTail(cluster)
        }
    }

    @Test("The identity says so only once the earlier writes are durable") func markLast() {
        simulate(everySecond, mutation: ServerFaults.marksBeforeSyncing, symptom: "forks") { cluster in
            let machine = cluster[2].machine
            cluster.pass(milliseconds: 1000)
            machine.stalledPath = "/data/identity"
            machine.syncMicroseconds = 100_000
            writeUnsynced(cluster)
            cluster[3].process?.kill()
            cluster.pass(milliseconds: 200)
            machine.stalledPath = nil
            while cluster[2].identity?.ending != .lostNothing { cluster.pass(milliseconds: 5) }
            cluster.pass(milliseconds: 150)
            loseTail(cluster)
        }
    }

    @Test("The identity stops saying so before peers get other writes again") func unmarkFirst() {
        simulate(everySecond, mutation: ServerFaults.sendsBeforeUnmarking, symptom: "forks") { cluster in
            cluster.pass(milliseconds: 3000)
            cluster.ask(cluster[2], "A2.LINK 3 BLOCK")
            cluster.pass(milliseconds: 1000)
            cluster[2].machine.stalledPath = "/data/identity"
            cluster.ask(cluster[2], "A2.LINK 3 UP")
            cluster.pass(milliseconds: 300)
            writeUnsynced(cluster)
            loseTail(cluster)
        }
    }

    @Test("stability-timeout expels a dead member, unless it has the only copy of a partition", arguments: [1, 2])
    func stabilityTimeout(copies: Int) {
        simulate(Layout(copies: copies, options: ["stability-timeout=5"])) { cluster in
            cluster.expectedErrors.append("expelling it (stability-timeout)")
            cluster.ask(cluster[1], (0..<100).map { ["SET", "key:\($0)", "v"] })
            cluster.awaitReplication()
            cluster[3].process?.losePower()
            cluster.pass(milliseconds: 20_000)
            let isExpelled = cluster.members.contains { $0.hasLogged("expelling it") }
            cluster.expect(isExpelled == (copies == 2), "node 3 is \(isExpelled ? "" : "not ")expelled")
            if isExpelled { cluster[3].isMember = false } else { cluster.start(cluster[3]) }
            cluster.awaitPlacement()
            cluster.expect(cluster.ask(cluster[1], "DBSIZE").integer == 100, "keys are lost")
        }
    }
}
