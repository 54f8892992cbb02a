/// The reports of a node of a spread cluster. It never shows a missing partition as an empty one.
import A2Base
import A2Keyspace
import A2Membership
import A2Options
import A2PeerWire
import Testing

@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

struct PlacementCommandsTests {
    /// Node 1 of three with two copies. Node 3 is dead, and node 1 has not taken partition `missing` yet.
    private let harness = NodeHarness()
    private let plan = Placement(members: (1...3).map { .init(node: $0, options: PlacementOptions(copies: 2)) })
    private let missing: Int

    init() {
        missing = plan.partitions(of: 1)[0]
        var report = clusterReport()
        var view = HoldingView()
        report.peers[0].region = ""
        report.hasServedPlan = false
        for node: UInt8 in [2, 3] { view.peers[node] = Holding(confirmed: PartitionSet(plan.partitions(of: node))) }
        view.own = Holding(confirmed: PartitionSet(plan.partitions(of: 1).dropFirst()))
        view.waits = [MoveWait(partition: missing, reason: .memory)]
        harness.node.cluster.withLock { [report] in $0 = report }
        harness.node.cluster.plans.publish(plan)
        harness.node.cluster.holdings.publish(view, isSpread: true)
        for index in view.own.held.complement.array { harness.node.partitions[index].pointee.phase = .absent }
    }

    @Test func reports() {
        let short = Set(plan.partitions(of: 3) + [missing]).subtracting([Placement.sharedPartition]).count
        let info = harness.text("INFO")
        for field in ["a2_copies:2", "a2_moves:1", "a2_moves_without_memory:1", "a2_partitions_short:\(short)"] {
            #expect(info.contains("\r\n\(field)\r\n"), "\(field)")
        }
        #expect(harness.text("A2.METRICS").contains("\na2_partitions_short \(short)\n"))
        #expect(harness("A2.PLACEMENT", "\(missing)").contains("$9 waits-for $11 free memory"))
        #expect(harness("A2.PLACEMENT").contains("$10 partitions *256 "))
        for wrong in ["256", "-1", "x"] { #expect(harness("A2.PLACEMENT", wrong).hasPrefix("-ERR")) }
        #expect(harness("A2.READY").hasPrefix("-LOADING This node has no memory for some of its partitions"))
        harness.node.cluster.withLock { $0.hasServedPlan = true }
        #expect(harness("A2.READY") == "+OK")
    }

    @Test func aMissingPartitionIsNotEmpty() {
        #expect(harness("A2.EXPORT", "\(missing)").hasPrefix("-ERR this node has no copy"))
        #expect(harness("A2.DIGEST", "\(missing)") == "$-1" && harness("A2.DIGEST", "\(missing)", "BUCKETS") == "$-1")
        let nulls = harness("A2.DIGEST", "PARTITIONS").split(separator: " ").count { $0 == "$-1" }
        #expect(nulls == Slots.partitionCount - plan.partitions(of: 1).count + 1)
    }

    @Test func aNodeLeavesOnlyIfAnotherCanTakeItsPartitions() {
        harness.node.cluster.withLock { for index in $0.peers.indices { $0.peers[index].placement.weight = 0 } }
        #expect(harness("A2.LEAVE").hasPrefix("-ERR no other node of this region") && harness.requests.isEmpty)
    }

    @Test func choicesOfAConnection() {
        #expect(harness("A2.CONSISTENCY") == "$5 local" && harness("A2.CONSISTENCY", "all") == "-ERR syntax error")
        #expect(harness("A2.CONSISTENCY", "quorum") == "+OK" && harness("A2.CONSISTENCY") == "$6 quorum")
        #expect(harness("A2.FORWARD") == "+OK" && harness("RESET") == "+RESET")
        #expect(harness("A2.CONSISTENCY") == "$5 local")
        for (option, value) in [("copies", "0"), ("copies", "256"), ("zone", "a,b"), ("weight", "-1")] {
            #expect(harness("CONFIG", "SET", option, value).hasPrefix("-ERR CONFIG SET failed"))
        }
    }
}
