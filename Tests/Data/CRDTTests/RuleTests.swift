/// Rules that random schedules seldom need. Each has one scenario, which runs with the rule and without it.
import A2Base
import Testing

@testable import A2CRDT

struct Rule: Sendable, CustomTestStringConvertible {
    let name: String
    let without: ClusterFaults
    let nodes: Int
    let expected: String
    let scenario: @Sendable (inout CRDTCluster) -> Void

    var testDescription: String { name }

    /// The distinct values and deadlines that the nodes show for "k".
    func outcome(_ faults: ClusterFaults) -> Set<String> {
        var cluster = CRDTCluster(nodes, faults: faults)
        scenario(&cluster)
        cluster.synchronize()
        return Set(cluster.views("k"))
    }
}

@Suite struct RuleTests {
    @Test("A rule holds, and is needed", arguments: rules)
    func rule(rule: Rule) {
        #expect(rule.outcome(ClusterFaults()) == [rule.expected])
        #expect(rule.outcome(rule.without) != [rule.expected], "leaving it out changes nothing")
    }

    @Test("Increments that a clear covers stay away, whichever of the two comes first")
    func clearedIncrements() {
        var cluster = CRDTCluster(4)
        cluster.write(0, "k", .increment(2))
        cluster.write(0, "k", .set(bytes(""), .at(cluster.now + 1)))
        while cluster.deliver(from: 0, to: 1) {}
        cluster.now += 5
        // The former value has expired, so this write clears it, and does not list the dot of the increment.
        cluster.write(1, "k", .patch(.append(bytes("1"))))
        cluster.deliver(from: 0, to: 2)
        cluster.deliver(from: 1, to: 2)
        cluster.deliver(from: 1, to: 3)
        cluster.deliver(from: 0, to: 3)
        #expect(cluster.views("k")[2] == "'1' until -")
        #expect(cluster.views("k")[3] == cluster.views("k")[2])
    }

    @Test("A value that two nodes write ends with its key, however far their stamps lead", arguments: [0, 3000])
    func leadingStamps(leadMilliseconds: Int64) {
        var cluster = CRDTCluster(2)
        let lead = UInt64(cluster.now + leadMilliseconds - Stamp.epochMilliseconds) << Stamp.counterBits
        for node in cluster.nodes.indices {
            cluster.nodes[node].clock.observe(Stamp(tick: lead, replica: cluster.nodes[node].replica))
        }
        cluster.write(0, "k", .increment(1))
        cluster.deliver(from: 0, to: 1)
        let deadline = cluster.now + 100
        cluster.write(0, "k", .setDeadline(deadline))
        // Node 1 makes the first increment before it has received the deadline, and the second one afterwards.
        for _ in 0..<2 {
            cluster.write(1, "k", .increment(1))
            cluster.synchronize()
        }
        #expect(Set(cluster.views("k", at: deadline - 1)) == ["'3' until \(deadline)"])
        #expect(Set(cluster.views("k", at: deadline)) == ["nil until -"])
    }
}

private let rules: [Rule] = [
    Rule(
        name: "A reset spares the run after the one it reset", without: ClusterFaults(merging: .noRunStart), nodes: 2,
        expected: "'5' until -",
        scenario: { cluster in
            cluster.write(0, "k", .increment(2))
            cluster.synchronize()
            cluster.write(1, "k", .clear)
            cluster.synchronize()
            cluster.write(0, "k", .increment(5))
        }),
    Rule(
        name: "An EXPIRE replaces all up to its cut", without: ClusterFaults(merging: .noCutCover), nodes: 2,
        expected: "'v' until 1750000010000",
        scenario: { cluster in
            cluster.write(0, "k", .set(bytes("v"), .none))
            cluster.write(0, "k", .setDeadline(1_750_000_050_000))
            cluster.settleAll()
            // Node 1 has settled the first deadline into the value. The observer never settles, so it still has that
            // EXPIRE as a separate write.
            cluster.write(1, "k", .setDeadline(1_750_000_010_000))
        }),
    Rule(
        name: "A frame waits for everything up to its cut", without: ClusterFaults(noHold: true), nodes: 2,
        expected: "'v' until 1750000010000",
        scenario: { cluster in
            cluster.write(0, "k", .set(bytes("v"), .none))
            cluster.write(0, "k", .setDeadline(1_750_000_050_000))
            // Nodes 0 and 1 exchange heartbeats until the first deadline is stable. The observer gets none of these
            // frames.
            for _ in 0..<3 {
                cluster.deliver(from: 0, to: 1)
                cluster.write(1, [])
                cluster.deliver(from: 1, to: 0)
                cluster.now += 1
                cluster.write(0, [])
            }
            for _ in 0..<4 { cluster.deliver(from: 0, to: 1) }
            cluster.write(1, "k", .setDeadline(1_750_000_010_000))
            for _ in 0..<8 { cluster.deliver(from: 1, to: 2) }
        }),
    Rule(
        name: "A patch on a settled number finds the same number", without: ClusterFaults(merging: .noFoldForPatch),
        nodes: 2, expected: "'150' until -",
        scenario: { cluster in
            cluster.write(0, "k", .set(bytes("10"), .none))
            cluster.synchronize()
            cluster.write(1, "k", .increment(5))
            cluster.settleAll()
            cluster.write(0, "k", .patch(.append(bytes("0"))))
        }),
    Rule(
        name: "A patch on a settled value finds it also where its first deadline has passed",
        without: ClusterFaults(merging: .noFoldForPatch), nodes: 2, expected: "'v0' until 1750000060000",
        scenario: { cluster in
            cluster.write(0, "k", .set(bytes("v"), .at(cluster.now + 5)))
            cluster.write(0, "k", .setDeadline(1_750_000_050_000))
            cluster.now += 10
            cluster.settleAll()
            cluster.now += 1
            cluster.write(1, [("k", .setDeadline(1_750_000_060_000)), ("k", .patch(.append(bytes("0"))))])
        }),
    Rule(
        name: "Resets are spelled out until the run is folded", without: ClusterFaults(noStableResets: true), nodes: 3,
        expected: "'1' until -",
        scenario: { cluster in
            cluster.write(0, "k", .increment(7))
            cluster.now += 1
            cluster.write(2, [])
            cluster.deliver(from: 0, to: 1)
            cluster.deliver(from: 2, to: 1)
            cluster.write(1, [])
            cluster.deliver(from: 1, to: 0)
            cluster.deliver(from: 2, to: 0)
            cluster.now += 1
            // Node 0 does not know yet that node 2 has its increment, and continues the same run …
            cluster.write(0, [])
            cluster.deliver(from: 0, to: 2)
            cluster.deliver(from: 1, to: 2)
            cluster.deliver(from: 0, to: 1)
            cluster.write(2, [])
            cluster.deliver(from: 2, to: 1)
            cluster.write(0, "k", .increment(1))
            // … while node 1 knows, and removes what is stable.
            cluster.write(1, "k", .clear)
        }),
    Rule(
        name: "What creates a key clears it", without: ClusterFaults(noClearOnCreation: true), nodes: 2,
        expected: "'1' until -",
        scenario: { cluster in
            cluster.write(0, "k", .set(bytes("v"), .none))
            cluster.synchronize()
            cluster.write(0, "k", .setDeadline(cluster.now + 50_000))
            cluster.write(1, "k", .clear)
            cluster.settleAll()
            cluster.write(1, "k", .increment(1))
        }),
    Rule(
        name: "What outlived a deadline settles only once somebody has said so",
        without: ClusterFaults(forgetsSurvivors: true), nodes: 2, expected: "'6' until -",
        scenario: { cluster in
            cluster.write(0, "k", .increment(10))
            cluster.settleAll()
            cluster.write(1, "k", .setDeadline(cluster.now + 3))
            cluster.now += 10
            cluster.write(0, "k", .increment(5))
            cluster.now += 10
            cluster.settleAll()
            cluster.write(1, "k", .increment(1))
            cluster.settleAll()
            cluster.write(1, "k", .setDeadline(nil))
        }),
]
