/// The rules of collections and streams: each schedule ends as it should with its rule, and otherwise without.
#if DEBUG
    import A2Execution
    import A2Base
    import A2CRDT
    import A2TestSupport
    import Testing

    @testable import A2Simulator

    @Suite struct CollectionMutationTests {
        /// A step is "node command", "0>1" for the frames of one node to another, "sync", "beat", "settle", or "sweep" for node 0 a second later.
        struct Rule: Sendable, CustomStringConvertible {
            let description: String
            let faults: Faults
            let steps: [String]
            let question: String
            let answer: String

            init(_ name: String, faults: Faults, steps: String, question: String, answer: String) {
                description = name
                self.faults = faults
                self.question = question
                self.answer = answer
                self.steps = steps.split(separator: ";").map { String($0.drop { $0 == " " }) }
            }
        }

        static let rules = [
            Rule(
                "a DEL that comes early is remembered", faults: .noPendingClear,
                steps: "0 HSET k f v; 0>1; 1 DEL k; 1>2", question: "EXISTS k", answer: "0"),
            Rule(
                "an SREM that comes early is remembered", faults: .noPendingClear,
                steps: "0 SADD k a b; 0>1; 1 SREM k a; 1>2", question: "SMEMBERS k", answer: "b"),
            Rule(
                "an LTRIM waits for the pushes it saw", faults: .noPendingClear,
                steps: "0 RPUSH k a b c; 0>1; 1 LTRIM k 2 2; 1>2", question: "LRANGE k 0 -1", answer: "c"),
            Rule(
                "an LSET waits for the push it changes", faults: .noPendingClear,
                steps: "0 RPUSH k a b; 0>1; 1 LSET k 0 x; 1 LPOP k; 1>2", question: "LRANGE k 0 -1", answer: "b"),
            Rule(
                "a deadline without its field stays", faults: .dropsOrphanDeadlines,
                steps: "0 HSET k f v; 0>1; 1 HEXPIRE k 900 FIELDS 1 f; 1>2", question: "HPERSIST k FIELDS 1 f",
                answer: "1"),
            Rule(
                "a write to one type removes the other", faults: .keepsOtherTypes,
                steps: "1 SADD k a; 0 HSET k f v; sync; 0 HDEL k f", question: "EXISTS k", answer: "0"),
            Rule(
                "settling does not change which type shows", faults: .settlesContested,
                steps: "0 SET k v; 1 SADD k a; 0 EXPIRE k 9000; sync; settle", question: "TYPE k", answer: "set"),
            Rule(
                "an expired value stays while it hides another type", faults: .reclaimsContested,
                steps: "1 SADD k a; 0 SET k v PX 500; sync; sweep; settle; sweep", question: "EXISTS k", answer: "0"),
            Rule(
                "a deleted HyperLogLog keeps its epoch", faults: .noEpoch,
                steps: "0 PFADD k a; sync; settle; 0 DEL k; 0 PFADD k b; 1 PFADD k c d", question: "PFCOUNT k",
                answer: "1"),
            Rule(
                "an epoch that the author has forgotten ends no PFADD", faults: .comparesForgottenEpochs,
                steps: "0 PFADD k a; 0 DEL k; beat; sync; beat; sync; beat; 1>0; 2>0; sweep; 0 PFADD k b",
                question: "PFCOUNT k", answer: "1"),
            Rule(
                "an expired field stays until the settle cut has passed", faults: .reclaimsByClock,
                steps: "0 HSET k g v; 0 HSETEX k PX 500 FIELDS 1 f v; sync; 1 HPERSIST k FIELDS 1 f; sweep",
                question: "HLEN k", answer: "2"),
            Rule(
                "a group passes over no id that may still come", faults: .spansCoverUnseen,
                steps:
                    "1 XADD k 1 f a; 1 XGROUP CREATE k g 0; sync; 1 XADD k 2 f b; 0 XADD k 3 f c; 0 XREADGROUP GROUP g c STREAMS k >",
                question: "XREADGROUP GROUP g c STREAMS k >", answer: "{a}c 2-0 f b"),
            Rule(
                "a consumer keeps no deleted stream", faults: .keepsOvertakenGroups,
                steps: "0 XADD k 1 f a; 0 XGROUP CREATE k g 0; sync; 0 DEL k; 1 XREADGROUP GROUP g c STREAMS k >; sync",
                question: "EXISTS k", answer: "0"),
        ]

        @Test("A rule left out is caught", arguments: rules, [true, false])
        func caught(rule: Rule, hasRule: Bool) {
            var plan = SimulationPlan(members: 3)
            plan.networkFails = false
            if !hasRule { plan.faults = rule.faults }
            var regions = Regions(plan)
            for step in rule.steps + ["sync"] {
                let digits = step.prefix(3).compactMap(\.wholeNumberValue)
                if step == "sync" {
                    regions.deliverAmongMembers()
                } else if step == "beat" {
                    regions.beat()
                } else if step == "settle" {
                    regions.settle()
                } else if step == "sweep" {
                    regions.run(0, "PING", later: 1000)
                    _ = regions.simulation.nodes[0].executor.maintain(Slots.partition(Regions.key), bucketsMax: 100)
                } else if digits.count == 2 {
                    while regions.simulation.deliver(from: digits[0], to: digits[1]) {}
                } else {
                    regions.run(digits[0], String(step.dropFirst(2)))
                }
            }
            let answers = (0..<3).map { regions.run($0, rule.question).leaves.joined(separator: " ") }
            #expect((Set(answers) == [rule.answer]) == hasRule, "\(answers)")
        }

        @Test(
            "Clusters agree where every collection takes the paths of a large one", .longRunning,
            arguments: [ClusterPlan.Profile.slow, .partitions, .snapshots])
        func largePaths(profile: ClusterPlan.Profile) {
            for seed in Search.seeds(count: 3) {
                var plan = ClusterTests.plan(profile, seed: seed)
                plan.mergeFaults = .takesLargePaths
                plan.stateMessageBytesMax = 256
                let cluster = Cluster(seed: seed, plan: plan)
                cluster.run()
                #expect(cluster.failures == [], "seed \(seed)")
            }
        }
    }
#endif
