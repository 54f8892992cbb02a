/// The protocol and its files under random faults, in every layout, and with each of its rules left out.
import A2Consensus
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning) struct VotingSimulationTests {
    private static let seeds = Search.seeds(count: 8)

    private func run(_ plan: VotingPlan, seed: UInt64) -> ToyApplication {
        let application = ToyApplication(plan, seed: seed)
        application.world.traceLevel = TestEnvironment.integer("A2_SIM_TRACE") ?? 0
        application.world.run()
        return application
    }

    @Test(
        "Logs agree, replies are linearizable, and all finish after the faults", arguments: VotingPlan.Layout.allCases)
    func clean(layout: VotingPlan.Layout) {
        var counts = VotingJudge.Counts()
        for seed in Self.seeds {
            let world = run(VotingPlan(layout, seed: seed), seed: seed).world
            #expect(
                world.failures == [] && world.stall == nil,
                "A2_SEED=\(seed): \(world.failures) \(world.stall ?? "")")
            counts += world.judge.counts
        }
        if Self.seeds.count >= 8 { #expect(counts.takeovers > Self.seeds.count && counts.snapshots > 0, "\(counts)") }
    }

    @Test("A seed replays exactly") func determinism() {
        let replies = (0..<2).map { _ in run(VotingPlan(.unequalRegions, seed: 3), seed: 3) }.map {
            [$0.replyCount, Int($0.world.now)]
        }
        #expect(replies[0] == replies[1])
    }

    @Test("Without any one rule, a check of safety fails", .mutation, arguments: VotingMutation.allCases)
    func mutation(_ mutation: VotingMutation) throws {
        let seed = try #require(
            (UInt64(0)..<3000).first { seed in
                var plan = mutation.plan(seed: seed)
                mutation.leaveOut(of: &plan)
                return !run(plan, seed: seed).world.failures.isEmpty
            })
        #expect(run(mutation.plan(seed: seed), seed: seed).world.failures == [], "seed \(seed) fails with the rule too")
    }
}
