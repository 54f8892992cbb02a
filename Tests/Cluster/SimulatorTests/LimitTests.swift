/// Values as long as they can be, and commands that would make them longer: everything that a node writes then can be
/// read by every other, out of frames, logs, snapshots and states. The limit holds for a whole process, so each test has
/// one of its own, where values are short.
import A2Base
import A2TestSupport
import Glibc
import Synchronization
import Testing

@testable import A2Simulator

#if DEBUG
    @Suite(.longRunning) struct LimitTests {
        @Test("Nodes that exchange frames agree on values as long as they can be")
        func exchanges() async {
            await #expect(processExitsWith: .success) {
                Limits.valueBytesMaxForTests.store(64, ordering: .relaxed)
                for seed in Search.seeds(count: 50) {
                    var simulation = Simulation(seed: seed, plan: SimulationPlan(members: 1 + Int(seed % 4)))
                    simulation.run()
                    guard !simulation.failures.isEmpty else { continue }
                    Issue.record("seed \(seed): \(simulation.failures.prefix(5).joined(separator: "\n"))")
                    return
                }
            }
        }

        @Test("So do clusters whose nodes send states, and restart from logs and snapshots")
        func clusters() async {
            await #expect(processExitsWith: .success) {
                // The limit is larger than the values with which some profiles fill the backlog.
                Limits.valueBytesMaxForTests.store(24_000, ordering: .relaxed)
                for seed in Search.seeds(count: 1) {
                    for profile in [ClusterPlan.Profile.partitions, .crashes, .snapshots, .diskEverything] {
                        let cluster = Cluster(seed: seed, plan: ClusterTests.plan(profile, seed: seed))
                        cluster.run()
                        guard !cluster.failures.isEmpty else { continue }
                        let failures = cluster.failures.prefix(5).joined(separator: "\n")
                        Issue.record("\(profile), seed \(seed): \(failures)")
                        return
                    }
                }
            }
        }
    }
#endif
