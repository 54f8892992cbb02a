/// For each rule by which copies gain and lose votes, a short schedule in which a quorum read is stale without it.
#if DEBUG
    import A2Base
    import A2Membership
    import A2PeerWire
    import A2RESP
    import A2TestSupport
    import Testing

    @testable import A2Replication
    @testable import A2Simulator

    /// Four nodes with disks, of which the first `copies` vote on one key.
    ///
    ///     12|34   nothing passes between these nodes     12=34   it does again
    ///     4v      node 4 takes the partition             4e3     it ends the claim of node 3
    ///     4w      it writes, as if admitted before       4a3     it waits until it sees that claim released
    ///     4r      it reads; 4R begins a read, 4. ends it 2!      node 2 restarts
    private final class ClaimStory {
        private(set) var isStale = false
        private let scenario: DirectedScenario
        private var acknowledgedCount = 0
        private var isReading = false

        private static let key = "{a}n"
        private static let partition = Slots.partition(key)

        init(copies: UInt8, without rule: ReplicatorFaults) throws {
            scenario = DirectedScenario([]) {
                $0 = ClusterPlan(.disks, nodes: 4)
                $0.skewMilliseconds = 0
                $0.driftMax = 0
                $0.copies = copies
                $0.faultsOfReplication = rule
                $0.timing.gapMilliseconds = 2000
                $0.timing.linkSilenceMilliseconds = 60_000
                $0.timing.antiEntropyMilliseconds = 0
                $0.timing.dialMillisecondsMax = 100
                $0.timing.planDelayMilliseconds = 200
            }
            let cluster = scenario.cluster
            cluster.delays = cluster.delays.map { $0.map { _ in 1 } }
            var plan = [[UInt8]](repeating: [], count: Slots.partitionCount)
            plan[Self.partition] = Array(1...copies)
            for index in 0..<4 {
                cluster.slots[index].disk = ClusterDisk(replica: Replica(node: UInt8(index + 1)), sync: .often)
                cluster.spreading.keptPlans[index] = plan
                cluster.start(index, seeds: index == 0 ? [] : [0])
            }
            scenario.pass(4000)
            try #require(scenario.read(0, Self.key) == 0)
        }

        func run(_ story: String) {
            for step in story.split(separator: " ") {
                let actors = step.prefix(while: \.isNumber).compactMap(\.wholeNumberValue)
                let others = step.dropFirst(actors.count + 1).compactMap(\.wholeNumberValue)
                for actor in actors { act(actor - 1, Array(step)[actors.count], others) }
            }
        }

        private func act(_ actor: Int, _ sign: Character, _ others: [Int]) {
            let network = scenario.node(actor).network
            func isOther(_ row: MemberEntry) -> Bool { others.contains(Int(row.node)) }
            switch sign {
            case "|": for other in others { scenario.part(actor, other - 1) }
            case "=": for other in others { scenario.join(actor, other - 1) }
            case "v":
                scenario.plan(Self.key, on: [network.nodeID], followedBy: [actor])
                #expect(scenario.passes(5000) { scenario.serves(actor, Self.key) })
                scenario.pass(1000)
            case "w": if scenario.increment(actor, Self.key, catchesUp: false) == true { acknowledgedCount += 1 }
            case "r": if (scenario.read(actor, Self.key) ?? .max) < acknowledgedCount { isStale = true }
            case "R": beginRead(actor)
            case ".":
                #expect(scenario.passes(30_000) { !isReading })
                if scenario.run(actor, "GET \(Self.key)", later: 0) == .null { isStale = true }
            case "e":
                network.members.raise(where: isOther) {
                    var claims = $0.claims.all
                    claims[Self.partition].advance(to: .ended)
                    $0.claims = Claims(claims)
                }
                network.broadcastMembers()
            case "a":
                #expect(
                    scenario.passes(20_000) {
                        network.members.present.first(where: isOther)?.claims[Self.partition].state == .released
                    })
            case "!":
                scenario.restart(actor, seeds: [])
                scenario.pass(1500)
            default: preconditionFailure("no such step: \(sign)")
            }
        }

        private func beginRead(_ actor: Int) {
            let scope = QuorumScope(PartitionSet(Self.partition), writes: false)
            let request = QuorumRequest(.catchUp(upcoming: PartitionSet()), scope, timeoutMilliseconds: 60_000)
            isReading = true
            scenario.node(actor).stack.submit(request, scenario.cluster.moment(actor)) { [unowned self] in
                isReading = !$0.isReached
            }
            scenario.pass(200)
        }
    }

    @Suite(.longRunning) struct ClaimStoryTests {
        static let rules: [MoveStoryTests.Rule] = [
            .init("relayed", .ignoresRelayedClaims, "3|124 4v 2|14 4w 3=2 3r"),
            .init("tableOnDisk", .forgetsClaimsOfPeers, "3|124 4v 2|14 4w 2! 3! 3=2 2! 3r"),
            .init("sameClaims", .keepsOutdatedAnswers, "4v 13|24 3w 4R 3|1 2=1 2e3 4."),
            .init("earned", .votesWithoutReading, "14|23 4v 4w 2r"),
            .init("even", .votesBesideLoneReader, "2|134 3v 1w 2r"),
            .init("ended", .countsEndedVotes, "3|124 4v 4e3 124a3 1|24 3=1 3r 3w 4r"),
            .init("stillSilent", .ignoresEndedClaims, "4v 13|24 3w 4e3 4r"),
            .init("writeBack", .releasesWithoutWriteBack, "4v 13|24 3w 3|1 1e3 1=24 2a3 1|24 2r"),
        ]

        @Test("A read is stale without the rule, and not with it", arguments: rules, [true, false])
        func mutation(rule: MoveStoryTests.Rule, hasRule: Bool) throws {
            let story = try ClaimStory(copies: rule.description == "even" ? 2 : 3, without: hasRule ? [] : rule.fault)
            story.run(rule.story)
            #expect(story.isStale != hasRule)
        }
    }
#endif
