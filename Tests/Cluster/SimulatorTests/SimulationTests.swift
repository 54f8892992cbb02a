/// Whole nodes under random schedules. A failing seed is replayed with A2_SEED, A2_RUNS sets how many
/// seeds each test takes.
import A2Base
import A2CRDT
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct SimulationTests {
    static let batches: UInt64 = 4
    static let seedsPerBatch = UInt64(Search.runs ?? 480) / batches

    static func replay(_ seed: UInt64, _ members: Int) -> Comment {
        "replay: A2_SEED=\(seed) .ci/full --filter 'SimulationTests/.*\(members)'"
    }

    @Test("Nodes agree, and each is one Redis to its clients", arguments: 0..<batches, [1, 2, 3, 4])
    func agreement(batch: UInt64, members: Int) { run(batch, members, .setsAndHashes) }

    @Test("So they do with lists and sorted sets", arguments: 0..<batches, [1, 2, 3])
    func ordered(batch: UInt64, members: Int) { run(batch, members, .listsAndSortedSets) }

    @Test("So they do with fields that expire", arguments: 0..<batches, [1, 2, 3])
    func expiring(batch: UInt64, members: Int) { run(batch, members, .expiringFields) }

    private func run(_ batch: UInt64, _ members: Int, _ types: CollectionTypes) {
        let share: UInt64 = [0, 10, 30, 100, 20][members]
        var seeds = batch * 1_000_000..<batch * 1_000_000 + max(Self.seedsPerBatch * share / 160, 1)
        if Search.seed != nil { seeds = batch == 0 ? Search.seeds(count: 1) : 0..<0 }
        var counts = Simulation.Counts()
        for seed in seeds {
            var plan = SimulationPlan(members: members)
            plan.types = types
            var simulation = Simulation(seed: seed, plan: plan)
            if getenv("A2_SIM_TRACE") != nil { simulation.trace = { print($0) } }
            simulation.run()
            counts.framesApplied += simulation.counts.framesApplied
            guard simulation.failures.isEmpty else {
                Issue.record(
                    "seed \(seed), \(members) members: \(simulation.failures.prefix(5).joined(separator: "\n"))")
                Issue.record(Self.replay(seed, members))
                return
            }
        }
    }
}
