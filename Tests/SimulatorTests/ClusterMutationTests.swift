/// The simulator of clusters is itself tested: each rule of replication left out must be seen to go wrong.
#if DEBUG
    import CRDT
    import Core
    import Glibc
    import Replication
    import TestSupport
    import Testing

    @testable import Simulator

    @Suite(.longRunning) struct ClusterMutationTests {
        struct Rule: Sendable {
            let name: String
            let profile: ClusterPlan.Profile
            var merge: Faults = []
            var needsBacklog = false
            var replication: ReplicatorFaults = []
            var disk: DiskFaults = []
            /// Clocks step and processes crash more often than the profile has it.
            var needsSteps = false
        }

        static let rules: [Rule] = [
            Rule(name: "versions rise once the whole state is joined", profile: .slow, merge: .joinRaisesEarly),
            Rule(name: "a state counts for its own partition", profile: .slow, replication: .stateCountsForAll),
            Rule(
                name: "a fence goes out behind its frames", profile: .slow, needsBacklog: true,
                replication: .fenceBeforeFrames),
            Rule(name: "a heartbeat waits for holes", profile: .slow, replication: .heartbeatInSpiteOfHoles),
            Rule(name: "heartbeats come in band", profile: .slow, replication: .heartbeatOutOfBand),
            Rule(name: "the past comes before writes", profile: .disks, replication: .noGate),
            Rule(name: "a frame follows the one before", profile: .partitions, replication: .ignoresPrevious),
            Rule(name: "who cannot be reached is counted", profile: .partitions, replication: .countsReachableOnly),
            Rule(name: "the sweep removes only young keys", profile: .absences, merge: .removesOldExpired),
            Rule(name: "history is forgotten at the lowest announced cut", profile: .flaky, merge: .settlesAtOwnCut),
            Rule(
                name: "a restart looks at how far stamps were reserved", profile: .diskEverything, disk: .ignoresLease,
                needsSteps: true),
            Rule(
                name: "stamps are reserved by the partitions' clocks", profile: .diskEverything,
                disk: .leasesByWallClock),
            Rule(name: "no position of the backlog is used twice", profile: .disks, disk: .reusesPositions),
            Rule(
                name: "the log stays until a snapshot's end is durable", profile: .snapshots, disk: .dropsLogEarly),
            Rule(
                name: "a snapshot is headed by what was there before its first key", profile: .snapshots,
                disk: .headsWalksLate),
            Rule(name: "an orderly stop makes nobody whole", profile: .disks, disk: .stopsMakeWhole),
        ]

        @Test("A rule left out is caught", arguments: rules.indices)
        func caught(index: Int) {
            let rule = Self.rules[index]
            if let wanted = getenv("A2_SIM_PROFILE"), String(cString: wanted) != "\(rule.profile)" { return }
            for seed: UInt64 in 0..<60 {
                var plan = ClusterTests.plan(rule.profile, seed: seed)
                if rule.needsBacklog {
                    // Much that waits in the backlog for a slow pipe, and stays in it.
                    plan.overruns = false
                    plan.slowPipesPercent = 80
                    plan.backlogBytes = 1 << 18
                    plan.clientMilliseconds = 12
                }
                if rule.needsSteps { plan.faults += [(.step, 6), (.crash, 3)] }
                let control = Cluster(seed: seed, plan: plan)
                plan.mergeFaults = rule.merge
                plan.faultsOfReplication = rule.replication
                plan.faultsOfDisk = rule.disk
                let cluster = Cluster(seed: seed, plan: plan)
                cluster.run()
                if cluster.failures.isEmpty { continue }
                if getenv("A2_SIM_COUNTS") != nil { print("\(rule.name): seed \(seed), \(cluster.failures[0])") }
                control.run()
                #expect(control.failures.isEmpty, "seed \(seed) fails without the mutation too")
                return
            }
            Issue.record("60 seeds did not notice the absence of: \(rule.name)")
        }
    }
#endif
