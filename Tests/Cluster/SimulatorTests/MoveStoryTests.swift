/// For each rule of moving partitions, a short schedule that is harmless with the rule and does harm without it. Random
/// schedules rarely find these faults.
#if DEBUG
    import A2Membership
    import A2Base
    import A2CRDT
    import A2Commands
    import A2Replication
    import A2Keyspace
    import Glibc
    import A2NodeState
    import A2RESP
    import A2PeerWire
    import A2TestSupport
    import Testing

    @testable import A2Simulator

    /// Four nodes with disks. At first nodes 1 and 2 hold the story's partition, and nodes 2 and 3 a second one.
    ///
    ///     t3      three heartbeats pass          1+0  1-0   node 1 increments, deletes key 0
    ///     1>23    nothing gets from 1 to 2 or 3  1=23       it does again
    ///     1|2     their links break              34:12      nodes 3 and 4 plan the holders 1 and 2
    ///     1$      its disk stops syncing         1!         it crashes and returns; 1~ it does so after twenty heartbeats
    ///     1#      it returns without its disk    1#2        it loses its disk, and 2 expels it
    ///     1*      it writes a key that every node holds
    private final class MoveStory {
        let cluster: Cluster
        private var increments: [(key: Int, stamp: Stamp, amount: Int64)] = []
        private var deletes: [(key: Int, stamp: Stamp, seen: VersionVector)] = []
        private var holders: [UInt8] = [1, 2]

        static let partition = Workload.partitions[0]
        private static let beatMilliseconds: Int64 = 200

        init(without rule: ReplicatorFaults) {
            var plan = ClusterPlan(.disks, nodes: 4)
            plan.copies = 2
            plan.faultsOfReplication = rule
            plan.restMilliseconds = 20_000
            plan.timing.heartbeatIdleMilliseconds = Self.beatMilliseconds
            plan.timing.gapMilliseconds = Self.beatMilliseconds
            plan.timing.linkSilenceMilliseconds = 60_000
            plan.timing.antiEntropyMilliseconds = 0
            plan.skewMilliseconds = 0
            plan.driftMax = 0
            plan.timing.dialMillisecondsMax = 100
            cluster = Cluster(seed: 1, plan: plan)
            if getenv("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
            cluster.delays = cluster.delays.map { $0.map { _ in 1 } }
            for index in [1, 0, 2, 3] {
                // Node 4 sends its writes before they are durable.
                cluster.slots[index].disk = ClusterDisk(
                    replica: Replica(node: UInt8(index + 1)), sync: index == 3 ? .often : .always)
                follow(index)
                cluster.start(index, seeds: index == 1 ? [] : [1])
            }
            pass(8)
        }

        private func follow(_ index: Int) {
            var plan = [[UInt8]](repeating: [2], count: Slots.partitionCount)
            plan[Self.partition] = holders
            plan[Workload.partitions[1]] = [2, 3]
            if cluster.slots[1].isGone { plan = plan.map { $0.contains(2) ? [3] : $0 } }
            cluster.spreading.keptPlans[index] = plan
            cluster.force(plan, on: index)
        }

        private func pass(_ beats: Int) {
            for _ in 0..<2 * beats {
                cluster.advance(to: cluster.now + Self.beatMilliseconds / 2)
                cluster.check("meanwhile")
            }
        }

        func run(_ story: String) {
            for step in story.split(separator: " ") where cluster.failures.isEmpty {
                cluster.note("step \(step)")
                let actors = step.prefix(while: \.isNumber).compactMap(\.wholeNumberValue).map { $0 - 1 }
                let rest = step.dropFirst(actors.count + 1)
                if step.hasPrefix("t") { pass(Int(rest) ?? 0) }
                for actor in actors { act(actor, Array(step)[actors.count], rest.compactMap(\.wholeNumberValue)) }
            }
        }

        /// Runs the story, lets the cluster come to rest, and returns the harm.
        func play(_ story: String) -> [String] {
            run(story)
            pass(1)
            for index in 0..<4 {
                follow(index)
                cluster.spreading.stalledDisks.remove(index)
            }
            if cluster.failures.isEmpty { cluster.quiesce() }
            if cluster.failures.isEmpty { judge() }
            return cluster.failures
        }

        private func act(_ actor: Int, _ sign: Character, _ numbers: [Int]) {
            let others = numbers.map { $0 - 1 }.filter { $0 != actor }
            switch sign {
            case "+", "-": write(actor, key: numbers[0], deletes: sign == "-")
            case "*": writeSharedKey(actor)
            case ">": for other in others { cluster.cuts[actor][other] = true }
            case "=": for other in others { cluster.heal(actor, other) }
            case "|": for other in others { disconnect(actor, other) }
            case ":":
                holders = numbers.map(UInt8.init)
                follow(actor)
            case "$": cluster.spreading.stalledDisks.insert(actor)
            case "!", "~", "#": crash(actor, sign, witness: others.first)
            default: preconditionFailure("no such step: \(sign)")
            }
        }

        private func disconnect(_ one: Int, _ other: Int) {
            for (number, connection) in cluster.connections.enumerated()
            where Set(connection.ends.map(\.node)) == [one, other] {
                for end in 0...1 { connection.pipes[end].truncate(chunks: 0) }
                for end in 0...1 { cluster.lose(number, end, "Connection reset by peer") }
            }
        }

        private func crash(_ index: Int, _ sign: Character, witness: Int?) {
            let isStalled = cluster.spreading.stalledDisks.remove(index) != nil
            if isStalled { cluster.loseUnsynced(index) }
            cluster.crash(index, returns: false)
            if isStalled { cluster.slots[index].disk?.shown = nil }
            for other in 0..<4 where other != index { disconnect(index, other) }
            if sign == "#" { cluster.wipe(index) }
            guard let witness else {
                cluster.slots[index].isToRestart = true
                return cluster.queue.insert(
                    .start(node: index), at: cluster.now + Self.beatMilliseconds * (sign == "~" ? 20 : 1))
            }
            cluster.slots[index].isGone = true
            cluster.slots[witness].node?.stack.request(
                .expel(node: UInt8(index + 1), isForced: false), cluster.moment(witness))
            cluster.obey(witness)
        }

        private static func name(_ key: Int) -> [UInt8] { Array("{a}story\(key)".utf8) }

        private func write(_ index: Int, key: Int, deletes isDelete: Bool) {
            guard let node = cluster.slots[index].node, node.takesWrites, node.phase(Self.partition).takesClients else {
                return cluster.note("node \(index + 1) does not serve the partition")
            }
            node.core.setClock(cluster.moment(index).unixMilliseconds)
            cluster.renewLease(index)
            let seen = node.versions(Self.partition)
            let amount = Int64(1) << (2 * increments.count)
            let words = isDelete ? ["DEL"] : ["INCRBY", "\(amount)"]
            _ = node.core.run([Array(words[0].utf8), Self.name(key)] + words.dropFirst().map { Array($0.utf8) })
            let stamp = node.versions(Self.partition)[node.replica]
            if isDelete { deletes.append((key, stamp, seen)) } else { increments.append((key, stamp, amount)) }
            cluster.drain(index)
            cluster.planTurn(index, in: 0)
        }

        private func writeSharedKey(_ index: Int) {
            guard let node = cluster.slots[index].node else { return }
            node.core.setClock(cluster.moment(index).unixMilliseconds)
            cluster.renewLease(index)
            _ = node.core.run(["SET", "{a2}story", "1"].map { Array($0.utf8) })
            cluster.drain(index)
            cluster.planTurn(index, in: 0)
        }

        /// Each key has the surviving increments that no surviving delete has seen.
        private func judge() {
            for node in cluster.members.compactMap({ cluster.slots[$0].node }) where node.phase(Self.partition).isHeld {
                let versions = node.versions(Self.partition)
                for key in Set(increments.map(\.key)).sorted() {
                    let removers = deletes.filter { $0.key == key && versions.covers($0.stamp) }
                    let sum = increments.filter { write in
                        write.key == key && versions.covers(write.stamp)
                            && !removers.contains { $0.seen.covers(write.stamp) }
                    }.reduce(0) { $0 + $1.amount }
                    let shown = node.core.view(Self.name(key), at: cluster.now).value
                    guard shown != (sum == 0 ? nil : .string(Array("\(sum)".utf8))) else { continue }
                    cluster.fail("node \(node.replica) shows \(String(describing: shown)) for key \(key), not \(sum)")
                }
            }
        }
    }

    @Suite(.longRunning) struct MoveStoryTests {
        struct Rule: Sendable, CustomStringConvertible {
            let description: String
            let fault: ReplicatorFaults
            let story: String

            init(_ name: String, _ fault: ReplicatorFaults, _ story: String) {
                description = name
                self.fault = fault
                self.story = story
            }
        }

        static let rules = [
            Rule("pause", .neverPauses, "1+0 t8 1>2 1+0 t6 1>3 3:23 t6 3>2 1=2 t8 3-0 t2"),
            Rule("adopt", .adoptsUnconfirmed, "1>2 1+0 t6 1>3 3:23 t6"),
            Rule("base", .takesAnyBase, "1>2 1+0 t6 1>3 3:23 t6 3>2 1=2 t6 12>4 4|12 4:34 t6 1=3 t8 4-0"),
            Rule(
                "inherited", .givesServingCopiesOwnFloor,
                "1>2 1+0 t6 1>3 3:23 t6 3>2 1=2 t6 12>4 4|12 4:34 t6 1=3 t8 4-0"),
            Rule("everyMember", .skipsAbsentMembers, "1>2 1+0 t6 1>3 3>1 1|3 3:23 t6 1=2 t8 3-0"),
            Rule("newAnswer", .acceptsOldAnswers, "1>2 1+0 t8 1>3 3:23 t3 3-0"),
            Rule("onDisk", .actsBeforeDisk, "4$ 4>1 4|1 4:24 t6 2>1 4+0 t1 4:12 4! 4=1 t8"),
            Rule("ownFences", .takesAnyFences, "1>2 1+0 t2 2|3 t4 2>1 2+1 1|2"),
            Rule(
                "reportedFences", .takesEarlierFences, "1234:13 t12 3>1 3+0 t4 3>2 2:123 t4 4>1 4* t1 1>2 3=2 t3 1=2 t2"
            ),
            Rule("oneCut", .countsSharersOnly, "1>2 1+0 t6 1>3 3:23 t6 1=2 t8 3-0"),
            Rule("settled", .dropsAtOnce, "1+0 3:23 t8 1>23 1-0 1:23 t3 1|2 1|3"),
            Rule("settleCut", .dropsAtOwnCut, "1+0 3:23 t8 1>23 1-0 1:23 t6 4>1 4:24 t6 1=23 t2 4=1 t6"),
            Rule(
                "passedOn", .forgetsPassedStates,
                "34:34 t8 1:34 t1 4>1 t6 2>34 3>1 2+0 t4 1>3 3=1 t1 3>1 1=3 t2 1>3 3=1 t1 1>4 4=1 t4 2#4 1=4 t6 1=3"),
            Rule(
                "staying", .countsLeavingHolders,
                "1+0 3:23 t8 123>123 1:23 2:13 3:12 t2 123=123 t1 123>4 t6 4>123 123=4 t4 123>1234 4=123 t3"),
            Rule("newName", .keepsNameAfterLoss, "1+0 3:23 t8 13>2 1-0 t2 1:23 1# 1=2 t20"),
        ]

        @Test("A story does harm without its rule, and none with it", arguments: rules)
        func mutation(rule: Rule) {
            if let wanted = getenv("A2_SIM_PROFILE"), !String(cString: wanted).split(separator: ",").contains("\(rule)")
            {
                return
            }
            #expect(MoveStory(without: []).play(rule.story) == [])
            let harm = MoveStory(without: rule.fault).play(rule.story)
            if getenv("A2_SIM_COUNTS") != nil { print(rule, harm.prefix(1)) }
            #expect(!harm.isEmpty)
        }

        static let repairRules = [
            Rule("fromFences", .takesCutForFloor, "1+0 t2 1>23 t6 1>4 3:23 t6"),
            Rule("refreshed", .keepsFloorOfBase, "1>2 1+0 t6 1>3 3:23 t6 1=2 t8"),
        ]

        @Test(
            "A substitute is copied further when both holders are lost, but not without the rule",
            arguments: repairRules, [true, false])
        func chain(rule: Rule, hasRule: Bool) {
            let story = MoveStory(without: hasRule ? [] : rule.fault)
            story.run(rule.story + " 12>34 34>12 34|12 t2 3! t6 4:34 t6")
            #expect(story.cluster.slots[3].node?.phase(MoveStory.partition).takesClients == hasRule)
            if hasRule { #expect(story.play("4+0 4-0") == []) }
        }

        @Test("A substitute accepts writes while a holder is dead, and all arrive after its return") func substitute() {
            let story = MoveStory(without: [])
            #expect(story.play("1+0 t2 1>2 1+1 1~ 234:23 t8 3+0 3-1 t14 1=2 1234:12 t9") == [])
            #expect(story.cluster.slots[2].node?.core.sent.isEmpty == false)
        }

        @Test(
            "A node at 80% of maxmemory takes nothing and says so, and the holders keep their copies, until it has room or may evict",
            arguments: [("maxmemory", "0"), ("maxmemory-policy", "allkeys-lru")])
        func lacksMemory(option: String, value: String) throws {
            let story = MoveStory(without: [])
            let taker = try #require(story.cluster.slots[2].node)
            let giver = try #require(story.cluster.slots[0].node)
            _ = taker.core.run([Array("SET".utf8), Array("{b}large".utf8), [UInt8](repeating: 97, count: 9000)])
            taker.core.node.memory.report(taker.core.partition(Workload.partitions[1]))
            try taker.core.node.change([("maxmemory", "\(taker.core.node.memory.dataBytes * 10 / 9)")])
            story.run("1+0 1234:23 t10")
            #expect(taker.core.node.cluster.holdings.view.waits.map(\.reason) == [.memory])
            #expect(taker.lines.count { $0.text.contains("80% of maxmemory") } == 1)
            #expect(giver.phase(MoveStory.partition) == .confirmed)
            try taker.core.node.change([(option, value)])
            #expect(story.play("t1") == [])
            #expect(giver.phase(MoveStory.partition) == .absent)
        }

        @Test("The last holder of a partition is expelled only with FORCE") func lastHolder() throws {
            let story = MoveStory(without: [])
            let node = try #require(story.cluster.slots[0].node)
            story.run("2~ t3")
            guard case .error(let text) = node.core.run([Array("A2.EXPEL".utf8), Array("2".utf8)]) else {
                Issue.record("node 2 was expelled")
                return
            }
            #expect(String(decoding: text, as: UTF8.self).contains("only copy of 253 partitions"))
            #expect(node.core.node.cluster.holdings.view.partitionsHeldOnly(by: 3).isEmpty)
        }

        @Test("An empty node replaces the last holder of a partition only after a forced expel, and warns of the loss")
        func lostPartition() throws {
            let story = MoveStory(without: [])
            func warnings() -> [String] {
                story.cluster.slots.compactMap(\.node).flatMap(\.lines).map(\.text).filter {
                    $0.contains("begin empty")
                }
            }
            story.run("1+0 1234:4 t12")
            #expect(warnings() == [])
            story.run("4# t30")
            let joiner = try #require(story.cluster.slots[3].node)
            #expect(!joiner.isComplete && warnings() == [])
            #expect(joiner.lines.contains { $0.text.contains("may have the only copy of 1 partitions") })
            story.cluster.slots[0].node?.stack.request(.expel(node: 4, isForced: true), story.cluster.moment(0))
            story.cluster.obey(0)
            story.run("t40")
            #expect(warnings().count == 1 && warnings().allSatisfy { $0.contains("[\(MoveStory.partition)]") })
        }

        @Test("A node warns when another member's copies spreads it") func foreignCopies() {
            let scenario = DirectedScenario.mesh(3)
            let request = PeerRequest.place(PlacementOptions(copies: 1), replaceAfterMilliseconds: 0)
            scenario.node(2).stack.request(request, scenario.cluster.moment(2))
            scenario.pass(1500)
            let counts = (0..<3).map {
                scenario.node($0).lines.count { $0.text.hasPrefix("node 3 has set copies to 1") }
            }
            #expect(counts == [1, 1, 0])
        }

        @Test("Nodes that leave together are emptied, also if the one that stays has the weight 0") func drains() {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) {
                $0.copies = 3
                $0.timing.planDelayMilliseconds = 200
            }
            scenario.pass(1500)
            scenario.runUntilTaken(0, "INCR {a}n")
            let requests: [PeerRequest] = [
                .leave, .leave, .place(PlacementOptions(copies: 3, weight: 0), replaceAfterMilliseconds: 0),
            ]
            for (index, request) in requests.enumerated() {
                scenario.node(index).stack.request(request, scenario.cluster.moment(index))
                scenario.cluster.planTurn(index, in: 0)
            }
            scenario.pass(8000)
            #expect(scenario.node(0).hasLeft && scenario.node(1).hasLeft)
            #expect(scenario.run(2, "GET {a}n").leaves == ["1"])
            #expect(scenario.cluster.failures == [])
        }

        @Test("A node that restarts after A2.LEAVE still leaves") func leavesAfterRestart() {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], .disks) {
                $0.copies = 2
                $0.durablePercent = 100
                $0.timing.planDelayMilliseconds = 1000
            }
            scenario.pass(8000)
            scenario.node(0).stack.request(.leave, scenario.cluster.moment(0))
            scenario.cluster.planTurn(0, in: 0)
            scenario.pass(300)
            #expect(!scenario.node(0).hasLeft)
            scenario.restart(0, seeds: [1])
            let restarted = scenario.node(0)
            scenario.pass(15_000)
            #expect(restarted.hasLeft)
            #expect(scenario.cluster.failures == [])
        }

        @Test("A node that had no partitions to drain still leaves after a restart") func drainedLeavesAfterRestart() {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], .disks) {
                $0.copies = 2
                $0.durablePercent = 100
                $0.timing.planDelayMilliseconds = 1000
            }
            scenario.pass(8000)
            let weightless = PeerRequest.place(PlacementOptions(copies: 2, weight: 0), replaceAfterMilliseconds: 0)
            for (request, milliseconds) in [(weightless, Int64(15_000)), (.leave, 1)] {
                scenario.node(0).stack.request(request, scenario.cluster.moment(0))
                scenario.cluster.planTurn(0, in: 0)
                scenario.pass(milliseconds)
            }
            #expect(!scenario.node(0).takesWrites && !scenario.node(0).hasLeft)
            scenario.restart(0, seeds: [1])
            let restarted = scenario.node(0)
            scenario.pass(15_000)
            #expect(restarted.hasLeft)
            #expect(scenario.cluster.failures == [])
        }

        @Test("A leaving holder still transfers its tokens") func strandedQuota() throws {
            let world = QuotaWorld(nodes: 3, adjust: { $0.copies = 3 })
            for _ in 0..<100
            where (0..<3).contains(where: { world.scenario.node($0).phase(MoveStory.partition) != .confirmed }) {
                world.pass(250)
            }
            let quota = world.make("budget 90 0 0")
            let node = world.scenario.node(2)
            world.take(2, quota, waits: true)
            world.pass(500)
            // While node 2 is away, nothing is dropped.
            world.scenario.part(1, 2)
            var plan = [[UInt8]](repeating: [], count: Slots.partitionCount)
            plan[MoveStory.partition] = [1]
            world.cluster.force(plan, on: 2)
            world.pass(200)
            try #require(node.phase(MoveStory.partition) == .leaving)
            let latest = node.versions(MoveStory.partition)[node.replica]
            world.take(0, quota, 80, waits: true)
            world.pass(1000)
            #expect(node.versions(MoveStory.partition)[node.replica] > latest)
        }

        @Test("Without copies no holding is announced") func notSpread() {
            var plan = ClusterPlan(.calm, nodes: 3)
            plan.milliseconds = 1000
            let cluster = Cluster(seed: 1, plan: plan)
            cluster.run()
            #expect(cluster.failures == [])
            #expect(cluster.slots.compactMap(\.node).allSatisfy { $0.core.node.cluster.holdings.version == 0 })
            #expect(Slots.partition("{a2}") == Holding.sharedPartition)
        }

        @Test("A node that takes a partition back continues its own writes there") func takesBack() {
            let story = MoveStory(without: [])
            #expect(story.play("1+0 1+1 1234:23 t12 2-1 1234:12 t6 1+0 1+1 t2 1! t8 1+0") == [])
            #expect(story.cluster.counts.drops >= 2)
        }
    }
#endif
