/// Whole nodes under several workloads and faults at once. A2_RUNS sets the number of random scenarios.
import A2Base
import A2TestSupport
import Testing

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

    @Test("Random scenarios keep the guarantees")
    func random() {
        for seed in Search.seeds(count: 3) {
            let scenario = Scenario(randomFrom: seed)
            if Search.runs != nil { print("seed \(seed)") }
            guard let failure = scenario.run(seed: seed).failure else { continue }
            Issue.record(
                "\(failure); \(scenario.layout), \(scenario.faults.map { $0.map { "\($0)" } }); replay: A2_SEED=\(seed) swift test --filter ScenarioTests/random"
            )
        }
    }

    @Test("Seeds differ in their traces")
    func traces() {
        let traces = [1, 2].map { SimulatedCluster.run(Layout(regions: [1]), seed: $0) { _ in }.trace }
        #expect(traces[0] != traces[1])
    }
}
