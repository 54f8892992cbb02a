/// New seeds for as long as A2_SECONDS asks, from A2_SEED on: every profile of clusters with full copies and spread,
/// nodes that exchange frames by hand, every layout of voters, and forwarded and quorum commands. The nodes of a cluster
/// differ in their packing, and most have tiny blocks. A failing seed is reported with its replay, and the run
/// continues.
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct SoakTests {
    private static func seconds() -> Int {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        return now.tv_sec
    }

    static let durationSeconds = Int(Search.seconds ?? 0)

    /// Every layout of voters, with the toy runner. A run is cheap, so each seed of the soak
    /// stands for several. Returns the number of failed runs.
    private static func runStrongKeyspaces(seed base: UInt64) -> Int {
        var failed = 0
        func run(_ world: VotingWorld, _ layout: VotingPlan.Layout, seed: UInt64, suite: String) {
            world.run()
            guard let failure = world.failures.first ?? world.stall else { return }
            failed += 1
            Issue.record("\(layout): \(failure); replay: A2_SEED=\(seed) .ci/full --filter \(suite)/clean")
        }
        for layout in VotingPlan.Layout.allCases {
            for seed in (0..<4).map({ base &* 4 &+ $0 }) {
                let plan = VotingPlan(layout, seed: seed)
                withExtendedLifetime(ToyApplication(plan, seed: seed)) {
                    run($0.world, layout, seed: seed, suite: "VotingSimulationTests")
                }
            }
        }
        return failed
    }

    /// Quorum commands while partitions move. Returns the number of failed runs.
    private static func runRequests(seed: UInt64) -> Int {
        var runs: [(suite: String, failures: [String])] = []
        #if DEBUG
            for copies in QuorumTests.copyCounts {
                runs.append(("QuorumTests/random", QuorumTests.playRandomly(copies: copies, seed: seed).failures))
            }
        #endif
        runs.removeAll(where: \.failures.isEmpty)
        for (suite, failures) in runs {
            Issue.record("\(failures.prefix(3)); replay: A2_SEED=\(seed) .ci/full --filter \(suite)")
        }
        return runs.count
    }

    @Test("The probes are found, and each has its own name") func probeNames() {
        let names = ProbeList.all()
        #expect(names.contains("a deposed owner reloads its state"))
        #expect(Set(names).count == names.count)
    }

    @Test("Nodes and clusters agree for as long as asked", .enabled(if: durationSeconds > 0))
    func soak() {
        let start = Self.seconds()
        var told = start
        var counts = Cluster.Counts()
        var clusters = 0
        var simulations = 0
        var failed = 0
        var seed = Search.seed ?? 1000
        let first = seed
        while Self.seconds() - start < Self.durationSeconds {
            for (profile, isSpread) in ClusterPlan.Profile.allCases.flatMap({ [($0, false), ($0, true)] }) {
                let plan =
                    isSpread ? ClusterTests.spreadPlan(profile, seed: seed) : ClusterTests.plan(profile, seed: seed)
                let cluster = Cluster(seed: seed, plan: plan)
                cluster.run()
                counts += cluster.counts
                clusters += 1
                guard !cluster.failures.isEmpty else { continue }
                failed += 1
                Issue.record("\(profile), seed \(seed): \(cluster.failures.prefix(5).joined(separator: "\n"))")
                Issue.record(ClusterTests.replay(profile, seed: seed, isSpread: isSpread))
            }
            let replacing = Cluster(seed: seed, plan: ReplacedValueTests.plan)
            replacing.run()
            counts += replacing.counts
            clusters += 1
            if !replacing.failures.isEmpty {
                failed += 1
                Issue.record("replaced values, seed \(seed): \(replacing.failures.prefix(5).joined(separator: "\n"))")
                Issue.record("replay: A2_SEED=\(seed) .ci/full --filter ReplacedValueTests")
            }
            for members in 1...4 {
                var simulation = Simulation(seed: seed, plan: SimulationPlan(members: members))
                simulation.run()
                simulations += 1
                guard !simulation.failures.isEmpty else { continue }
                failed += 1
                Issue.record(
                    "seed \(seed), \(members) members: \(simulation.failures.prefix(5).joined(separator: "\n"))")
                Issue.record(SimulationTests.replay(seed, members))
            }
            failed += Self.runStrongKeyspaces(seed: seed) + Self.runRequests(seed: seed)
            seed += 1
            if Self.seconds() - told >= 60 || Self.seconds() - start >= Self.durationSeconds {
                told = Self.seconds()
                print(
                    "seeds \(first)..<\(seed): \(clusters) clusters over \(counts.milliseconds / 360_000) tenths of an",
                    "hour, \(simulations) exchanges by hand, \(failed) failed, \((told - start) / 60) minutes")
                fflush(nil)
            }
        }
        print("\(clusters) clusters were judged")
        if getenv("A2_SIM_COUNTS") != nil { print(counts) }
    }
}
