/// Rules that random schedules seldom need. Each has a schedule of its own, which goes well with the rule and wrong without.
import A2NodeState
import A2Replication

#if DEBUG
    import A2Base
    import A2CRDT
    import A2Commands
    import A2Keyspace
    import A2RESP
    import Testing

    @testable import A2Simulator

    @Suite struct DirectedMutationTests {
        @Test("A joiner is counted by a member that has not met it", arguments: [true, false])
        func joiner(hasRule: Bool) {
            let scenario = DirectedScenario([[1], [0]]) { if !hasRule { $0.faultsOfReplication = .countsMetOnly } }
            scenario.pass(1500)
            scenario.part(1, 2)
            scenario.cluster.start(2, seeds: [0])
            scenario.pass(1000)
            scenario.part(0, 2)
            scenario.runUntilTaken(1, "SET {a}k v")
            scenario.pass(2000)
            // The joiner lacks the write, so no cut may pass it.
            let partition = scenario.node(1).core.partition(Slots.partition("{a}"))
            let cut = partition.pointee.announcedCut
            let write = partition.pointee.latestOwnStamp
            #expect((cut < write) == hasRule)
        }

        /// Node 1 gets the writes of node 2 only by state transfer from node 0. The later slices of such a state
        /// contain writes beyond the version vector in its head.
        @Test("A remove covers what a state has shown ahead of its versions", arguments: [true, false])
        func seenAhead(hasRule: Bool) throws {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) { plan in
                plan.slowPipesPercent = 100
                plan.outputBytesMax = 300
                plan.stateMessageBytesMax = 256
                if !hasRule { plan.mergeFaults = .forgetsSeenAhead }
            }
            scenario.runUntilTaken(1, "SET {a}first v")
            scenario.runUntilTaken(2, "SET {a}first v")
            scenario.part(1, 2)
            let partition = scenario.node(1).core.partition(Slots.partition("{a}"))
            var keys: [String] = []
            while !partition.pointee.causal.showsMore, keys.count < 3000 {
                keys.append("{a}\(keys.count)")
                scenario.run(2, "SET \(keys[keys.count - 1]) v", later: 5)
            }
            let showsMore = partition.pointee.causal.showsMore
            try #require(showsMore)
            let removed = keys.filter { scenario.run(1, "GETDEL \($0)", later: 0) != .null }
            scenario.join(1, 2)
            let failures = scenario.rest()
            let back = (0..<3).map { scenario.run($0, "EXISTS " + removed.joined(separator: " ")) }
            #expect(back.allSatisfy { $0 == .integer(0) } == hasRule, "\(back)")
            if hasRule { #expect(failures == []) }
        }
    }
#endif
