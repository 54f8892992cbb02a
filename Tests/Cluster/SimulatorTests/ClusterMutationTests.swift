/// The simulator of clusters is itself tested: each rule of replication left out must be seen to go wrong.
#if DEBUG
    import A2PeerWire
    import A2Base
    import A2CRDT
    import A2Replication
    import A2Keyspace
    import Glibc
    import A2TestSupport
    import Testing

    @testable import A2Simulator

    @Suite(.longRunning) struct ClusterMutationTests {
        struct Rule: Sendable {
            let name: String
            let profile: ClusterPlan.Profile
            var merge: Faults = []
            var replication: ReplicatorFaults = []
        }

        static let rules: [Rule] = [
            Rule(name: "versions rise once the whole state is joined", profile: .slow, merge: .joinRaisesEarly),
            Rule(name: "a state counts for its own partition", profile: .slow, replication: .stateCountsForAll),
            Rule(name: "a heartbeat waits for holes", profile: .slow, replication: .heartbeatInSpiteOfHoles),
            Rule(name: "heartbeats come in band", profile: .slow, replication: .heartbeatOutOfBand),
            Rule(name: "the past comes before writes", profile: .disks, replication: .noGate),
            Rule(name: "a frame follows the one before", profile: .partitions, replication: .ignoresPrevious),
            Rule(name: "who cannot be reached is counted", profile: .partitions, replication: .countsReachableOnly),
            Rule(name: "the sweep removes only young keys", profile: .absences, merge: .removesOldExpired),
            Rule(name: "history is forgotten at the lowest announced cut", profile: .flaky, merge: .settlesAtOwnCut),
        ]

        @Test("A fence that overtakes the frames in the backlog is caught", arguments: [false, true])
        func earlyFence(isMutated: Bool) throws {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], backlogBytes: 1 << 22) {
                $0.faultsOfReplication = isMutated ? .fenceBeforeFrames : []
            }
            scenario.pass(1500)
            for number in scenario.cluster.openConnections {
                for end in 0...1 {
                    scenario.cluster.connections[number].pipes[end].bytesPerMillisecond = 250
                    scenario.cluster.connections[number].pipes[end].capacity = 1 << 14
                }
            }
            // Far more than a link buffers: most of it waits in the backlog for seconds, while heartbeats are due.
            let value = String(repeating: "x", count: 7000)
            for number in 0..<300 { scenario.run(0, "SET {a}\(number) \(value)", later: 1) }
            let partition = Slots.partition("{a}")
            let last = try #require(scenario.node(0).core.sent.last).header.stamp
            var isCutAhead = false
            for _ in 0..<100 {
                scenario.pass(100)
                let downstream = scenario.node(1).core.partition(partition)
                if downstream.pointee.announcedCut >= last, !downstream.pointee.versions.covers(last) {
                    isCutAhead = true
                }
            }
            #expect(isCutAhead == isMutated)
            if !isMutated { #expect(scenario.rest() == []) }
        }

        @Test("A rule left out is caught", .mutation, arguments: rules.indices)
        func caught(index: Int) {
            let rule = Self.rules[index]
            if let wanted = getenv("A2_SIM_PROFILE"), String(cString: wanted) != "\(rule.profile)" { return }
            for seed: UInt64 in 0..<60 {
                var plan = ClusterTests.plan(rule.profile, seed: seed)
                let control = Cluster(seed: seed, plan: plan)
                plan.mergeFaults = rule.merge
                plan.faultsOfReplication = rule.replication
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
