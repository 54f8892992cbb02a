/// Whole nodes under several workloads and faults at once. A2_RUNS sets the number of random scenarios.
import A2Base
import A2Execution
import A2Replication
import A2TestSupport
import Testing

@testable import A2Server

@Suite(.longRunning, .needsDebugBuild) struct ScenarioTests {
    @Test("Strong, spread, quorum and blocked clients pass moves, an expel and power loss, with the same trace twice")
    func everything() {
        let scenario = Scenario(
            layout: Layout(regions: [4], copies: 3, hasKeyspace: true),
            clients: [.linearizable, .sessions(.spread), .ledger, .quorum, .queue(.spread)],
            faults: [[.reweigh, .powerLoss], [.expel], [.blackout]])
        for seed in Search.seeds(count: 1) {
            let outcome = scenario.run(seed: seed)
            #expect(outcome.failure == nil, "A2_SEED=\(seed)")
            #expect(scenario.run(seed: seed) == outcome, "A2_SEED=\(seed)")
        }
    }

    @Test("Nodes that spill every value keep the guarantees beside nodes without a tier")
    func spilling() {
        let scenario = Scenario(
            layout: Layout(regions: [4], copies: 3, hasKeyspace: true, spills: true),
            clients: [.linearizable, .sessions(.spread), .ledger, .quorum, .queue(.spread), .search(.spread)],
            faults: [[.reweigh, .powerLoss], [.blackout]])
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("Random scenarios keep the guarantees")
    func random() {
        for seed in Search.seeds(count: 3) { Self.runRandomScenario(seed: seed) }
    }

    /// Faults of earlier releases. A2_SIM_MUTATION puts one back, to show how soon random scenarios find it.
    private static let formerFaults = [
        "shutdown": Mutations().adding(RoutingFaults.omitsEndOfForwarding),
        "leave": Mutations().adding(ServerFaults.repliesBeforeMembersAreDurable),
        "stale-home": Mutations().adding(ReplicatorFaults.servesBeforeCatchingUp).adding(
            RoutingFaults.acceptsLaggingHome),
        "lease": Mutations().adding(ServerFaults.leaseFollowsAnyClock),
    ]

    static func runRandomScenario(seed: UInt64) {
        let scenario = Scenario(randomFrom: seed)
        let name = TestEnvironment.variable("A2_SIM_MUTATION")
        let mutations = name.flatMap { formerFaults[$0] }
        #expect(name == nil || mutations != nil, "A2_SIM_MUTATION must be one of \(formerFaults.keys.sorted())")
        guard let failure = scenario.run(seed: seed, mutations: mutations ?? Mutations()).failure else { return }
        Issue.record(
            "\(failure); \(scenario.description); replay: A2_SEED=\(seed) swift test --filter ScenarioTests/random")
    }

    @Test("Seeds differ in their traces")
    func traces() {
        let traces = [1, 2].map { SimulatedCluster.run(Layout(regions: [1]), seed: $0) { _ in }.trace }
        #expect(traces[0] != traces[1])
    }
}
