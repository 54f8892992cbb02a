/// The consistency `quorum`: no read misses a write that finished before it, and each rule is needed for that.
#if DEBUG
    import A2Backlog
    import A2Membership
    import A2Base
    import A2Commands
    import A2Replication
    import A2NodeState
    import A2RESP
    import A2PeerWire
    import A2TestSupport
    import Testing

    @testable import A2Simulator

    /// A loop's steps for a quorum client.
    extension DirectedScenario {
        func reach(_ goal: QuorumRequest.Goal, _ index: Int, _ key: String, writes: Bool) -> Bool {
            var outcome: Bool?
            let scope = QuorumScope(PartitionSet(Slots.partition(key)), writes: writes)
            node(index).stack.submit(QuorumRequest(goal, scope, timeoutMilliseconds: 1000), cluster.moment(index)) {
                #expect(outcome == nil, "a request was answered twice")
                outcome = $0.isReached
            }
            cluster.planTurn(index, in: 0)
            #expect(passes(1100, until: { outcome != nil }), "a request outlasted its timeout")
            return outcome == true
        }

        /// Runs INCR with the consistency `quorum`. Returns whether a majority acknowledged it; nil if it did not run.
        func increment(_ index: Int, _ key: String, catchesUp: Bool = true) -> Bool? {
            guard !catchesUp || reach(.catchUp(upcoming: PartitionSet()), index, key, writes: true), serves(index, key),
                node(index).takesWrites,
                case .integer = run(index, "INCR \(key)", later: 0)
            else { return nil }
            return reach(.replicate(position: node(index).core.node.backlog.end), index, key, writes: true)
        }

        /// Reads the counter with the consistency `quorum`; nil if the node would reply NOQUORUM or does not serve the
        /// key.
        func read(_ index: Int, _ key: String) -> Int? {
            guard reach(.catchUp(upcoming: PartitionSet()), index, key, writes: false), serves(index, key) else {
                return nil
            }
            return run(index, "GET \(key)", later: 0).leaves.first.flatMap { Int($0) } ?? 0
        }

        func phase(_ index: Int, _ key: String) -> HoldingPhase {
            node(index).phase(Slots.partition(key))
        }

        func serves(_ index: Int, _ key: String) -> Bool {
            cluster.slots[index].node != nil && !node(index).core.node.isLoading && phase(index, key).takesClients
        }

        func passes(_ milliseconds: Int64, until condition: () -> Bool) -> Bool {
            let end = cluster.now + milliseconds
            while !condition(), cluster.now < end { pass(2) }
            return condition()
        }

        func place(_ index: Int, copies: UInt8?, weight: UInt16 = 100) {
            let options = PlacementOptions(copies: copies, weight: weight)
            node(index).stack.request(.place(options, replaceAfterMilliseconds: 0), cluster.moment(index))
            cluster.planTurn(index, in: 0)
        }

        /// Moves only the key's partition.
        func plan(_ key: String, on holders: [UInt8], followedBy indices: some Sequence<Int>) {
            var plan = [[UInt8]](repeating: [], count: Slots.partitionCount)
            plan[Slots.partition(key)] = holders
            for index in indices { cluster.force(plan, on: index) }
        }

        static func linked(
            _ count: Int, copies: UInt8? = nil, without faults: ReplicatorFaults = [], seed: UInt64 = 7,
            prepare: (DirectedScenario) -> Void = { _ in }
        ) -> DirectedScenario {
            let scenario = DirectedScenario((0..<count).map { index in (0..<count).filter { $0 != index } }, seed: seed)
            {
                $0.faultsOfReplication = faults
                $0.copies = copies
                $0.timing.planDelayMilliseconds = 200
            }
            prepare(scenario)
            #expect(scenario.passes(20_000) { (0..<count).allSatisfy { scenario.node($0).takesWrites } })
            scenario.pass(1000)
            return scenario
        }
    }

    @Suite(.longRunning) struct QuorumTests {
        private static let key = "{a}n"

        @Test("A read fetches the write that its node has missed", arguments: [true, false])
        func readRepair(hasRule: Bool) {
            let scenario = DirectedScenario.linked(3, without: hasRule ? [] : .skipsReadRepair)
            scenario.part(0, 2)
            #expect(scenario.increment(0, Self.key) == true)
            #expect(scenario.read(2, Self.key) == (hasRule ? 1 : 0))
            scenario.pass(100)
            #expect(scenario.report(2).quorumRepairs == (hasRule ? 1 : 0))
        }

        @Test("A minority neither reads nor writes, and a write that it cannot replicate is not acknowledged")
        func minority() {
            let scenario = DirectedScenario.linked(3)
            #expect(scenario.increment(0, Self.key) == true)
            for other in [1, 2] { scenario.part(0, other) }
            #expect(scenario.increment(0, Self.key) == nil && scenario.read(0, Self.key) == nil)
            #expect(scenario.increment(0, Self.key, catchesUp: false) == false)
            #expect(scenario.increment(1, Self.key) == true && scenario.read(2, Self.key) == 2)
            // Once the others count as dead, the refusal comes at once.
            scenario.pass(10_000)
            let start = scenario.cluster.now
            #expect(scenario.read(0, Self.key) == nil && scenario.cluster.now < start + 50)
        }

        @Test(
            "A node that has lost its data does not answer for the writes that it acknowledged",
            arguments: [true, false])
        func lostDisk(hasRule: Bool) {
            let scenario = DirectedScenario.linked(
                3, without: hasRule ? [] : [.votesWithoutReading, .ignoresEndedClaims])
            scenario.part(0, 2)
            #expect(scenario.increment(0, Self.key) == true)
            scenario.crash(1)
            scenario.part(0, 1)
            scenario.cluster.start(1, seeds: [0, 2])
            #expect(scenario.passes(30_000) { scenario.node(1).takesWrites })
            scenario.pass(2000)
            #expect(scenario.read(2, Self.key) == (hasRule ? nil : 0))
            for other in [1, 2] { scenario.join(0, other) }
            scenario.pass(8000)
            scenario.crash(0)
            #expect(scenario.read(2, Self.key) == 1)
        }

        @Test("An expel does not let the node that missed a write read alone", arguments: copyCounts)
        func expelledHolder(copies: UInt8?) throws {
            let scenario = DirectedScenario.linked(3, copies: copies)
            let key = Self.key
            try #require(scenario.passes(60_000) { (0..<3).allSatisfy { scenario.phase($0, key) == .confirmed } })
            scenario.pass(1000)
            for other in [0, 1] { scenario.part(2, other) }
            #expect(scenario.increment(0, key) == true)
            scenario.crash(0)
            scenario.node(2).stack.request(.expel(node: 1, isForced: false), scenario.cluster.moment(2))
            for _ in 0..<2 {
                #expect(scenario.read(2, key) == nil)
                scenario.pass(8000)
            }
            scenario.join(2, 1)
            scenario.pass(8000)
            // The two have compared their data, so one of them is enough for a read.
            scenario.part(2, 1)
            #expect(scenario.read(2, key) == 1)
        }

        @Test("Two of four nodes can read after an expel, and can write once the other silent node is expelled too")
        func expelledOfFour() {
            let scenario = DirectedScenario.linked(4)
            #expect(scenario.increment(0, Self.key) == true)
            for index in [0, 1] { scenario.crash(index) }
            scenario.node(2).stack.request(.expel(node: 1, isForced: false), scenario.cluster.moment(2))
            scenario.pass(1000)
            #expect(scenario.read(3, Self.key) == 1 && scenario.increment(2, Self.key) == nil)
            scenario.node(2).stack.request(.expel(node: 2, isForced: false), scenario.cluster.moment(2))
            scenario.pass(1000)
            #expect(scenario.increment(2, Self.key) == true && scenario.read(3, Self.key) == 2)
        }

        @Test(
            "No write is acknowledged while a member that has missed an expel can read without it",
            arguments: copyCounts)
        func missedExpel(copies: UInt8?) throws {
            // Every node holds this partition, also in a spread cluster.
            let scenario = DirectedScenario.linked(4, copies: copies)
            let key = "{a2}n"
            try #require(scenario.passes(60_000) { (0..<4).allSatisfy { scenario.phase($0, key) == .confirmed } })
            scenario.pass(1000)
            #expect(scenario.increment(0, key) == true)
            for left in [0, 1] { for right in [2, 3] { scenario.part(left, right) } }
            scenario.node(2).stack.request(.expel(node: 1, isForced: false), scenario.cluster.moment(2))
            scenario.pass(1000)
            for index in [2, 3] { #expect(scenario.increment(index, key) == nil) }
            // This increment stands for a write that was admitted before the links failed.
            #expect(scenario.increment(2, key, catchesUp: false) == false)
            #expect(scenario.read(1, key) == 1)
            for right in [2, 3] { scenario.join(1, right) }
            scenario.pass(8000)
            // All three know of the expel, so two of them are enough.
            for right in [2, 3] { scenario.part(1, right) }
            #expect(scenario.increment(2, key) == true && scenario.read(1, key) == nil)
        }

        @Test("A node whose plan still has one copy waits for the second, which already reads alone")
        func growingRegion() throws {
            let scenario = DirectedScenario([[], [0]], seed: 7) {
                $0.copies = 2
                $0.timing.planDelayMilliseconds = 600_000
            }
            try #require(
                scenario.passes(60_000) { scenario.phase(1, Self.key) == .confirmed && scenario.serves(1, Self.key) })
            scenario.pass(500)
            #expect(scenario.increment(0, Self.key) == true)
            scenario.part(0, 1)
            #expect(scenario.increment(0, Self.key, catchesUp: false) == false)
            #expect(scenario.read(1, Self.key) == 1)
        }

        static let copyCounts: [UInt8?] = [nil, 3]

        /// Runs only if a seed is given, to replay a failure. The soak runs this schedule with new seeds.
        @Test(
            "No read is stale while links fail, partitions move, and one node at a time is wiped",
            .enabled(if: Search.seed != nil), arguments: copyCounts)
        func random(copies: UInt8?) {
            for seed in Search.seeds(count: 1) {
                let run = Self.playRandomly(copies: copies, seed: seed)
                #expect(run.failures == [], "seed \(seed)")
                #expect(run.readCount > 40 && run.writeCount > 30, "seed \(seed)")
            }
        }

        static func playRandomly(copies: UInt8?, seed: UInt64) -> (failures: [String], readCount: Int, writeCount: Int)
        {
            var random = SeededRandom(seed: seed)
            let scenario = DirectedScenario.linked(5, copies: copies, seed: seed)
            let keys = (0..<4).map { "k\($0)" }
            var acknowledged = keys.map { _ in 0 }
            var attempted = keys.map { _ in 0 }
            var readCount = 0
            scenario.pass(10_000)
            for _ in 0..<4 {
                let victim = random.below(5)
                scenario.place(random.below(5), copies: copies, weight: [0, 100, 300][random.below(3)])
                for step in 0..<40 where scenario.cluster.failures.isEmpty {
                    let left = random.below(5)
                    let right = random.below(5)
                    let key = random.below(keys.count)
                    if step % 8 == 0, left != right { scenario.part(left, right) }
                    if step == 20 {
                        scenario.crash(victim)
                        scenario.cluster.start(victim, seeds: (0..<5).filter { $0 != victim })
                    }
                    let serving = (0..<5).filter { scenario.serves($0, keys[key]) }
                    guard !serving.isEmpty else { continue }
                    if let isAcknowledged = scenario.increment(serving[left % serving.count], keys[key]) {
                        attempted[key] += 1
                        if isAcknowledged { acknowledged[key] += 1 }
                    }
                    guard let value = scenario.read(serving[right % serving.count], keys[key]) else { continue }
                    readCount += 1
                    if acknowledged[key]...attempted[key] ~= value { continue }
                    scenario.cluster.fail("\(keys[key]) reads \(value), not \(acknowledged[key]) to \(attempted[key])")
                }
                for left in 0..<5 { for right in 0..<left { scenario.join(left, right) } }
                scenario.pass(12_000)
            }
            return (scenario.cluster.failures, readCount, acknowledged.reduce(0, +))
        }
    }
#endif
