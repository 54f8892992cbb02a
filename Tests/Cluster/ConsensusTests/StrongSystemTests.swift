/// The whole system of strong keyspaces under random faults, and with each rule of its request path left out.
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning) struct StrongSystemTests {
    private static let seeds = Search.seeds(count: 3)

    private func run(_ system: StrongSystem) -> [String] {
        system.world.traceLevel = TestEnvironment.integer("A2_SIM_TRACE") ?? 0
        withExtendedLifetime(system) { system.world.run() }
        return system.world.failures
    }

    @Test("Replies and voters agree with one Redis that runs the log", arguments: VotingPlan.Layout.allCases)
    func clean(layout: VotingPlan.Layout) {
        for seed in Self.seeds {
            let system = StrongSystem(VotingPlan(layout, seed: seed), seed: seed)
            let failure = run(system).first ?? system.world.stall
            #expect(failure == nil, "\(layout), A2_SEED=\(seed)")
        }
    }

    @Test("Without any one rule, a check of safety fails", arguments: StrongMutation.allCases)
    func mutation(_ mutation: StrongMutation) throws {
        let seed = try #require(
            (UInt64(0)..<500).first { seed in
                let system = mutation.system(seed: seed)
                system.faults = mutation.fault
                return !run(system).isEmpty
            })
        #expect(run(mutation.system(seed: seed)) == [], "seed \(seed) fails with the rule too")
    }
}
