/// Clients of a cluster replace and delete unique values. Once a node has applied a client's removal of a value, that
/// value never shows there again, whether it had arrived in its frame or earlier in a state transfer.
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct ReplacedValueTests {
    /// Links are cut between two nodes, so that a third node's state transfer brings writes before their delayed frames
    /// do. Links are also slow, so that clients write during that transfer.
    static let plan: ClusterPlan = {
        var plan = ClusterPlan(.partitions, nodes: 3)
        plan.startsApart = false
        plan.faults = [(.cut, 6), (.isolate, 1), (.reset, 1)]
        plan.clientMilliseconds = 3
        plan.slowPipesPercent = 80
        plan.outputBytesMax = 300
        plan.stateMessageBytesMax = 256
        plan.replaces = true
        return plan
    }()

    private func failures(_ seed: UInt64) -> [String] {
        let cluster = Cluster(seed: seed, plan: Self.plan)
        if getenv("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
        cluster.run()
        return cluster.failures
    }

    @Test("A value that a client has removed does not come back")
    func agreement() {
        for seed in Search.seeds(count: 3) {
            for failure in failures(seed).prefix(5) { Issue.record("seed \(seed): \(failure)") }
        }
    }

}
