/// Tests `Guarantees`, which judges the runs. Each excuse is a sentence of a2-guarantees(7), and a case just outside it
/// fails a run.
import A2Base
import A2TestSupport
import Foundation
import Testing

/// Three nodes in one region, with two copies of each partition: the first is on nodes 1 and 2, the second on 2 and 3.
/// A fault begins at 100 s.
private struct Story {
    var guarantees: Guarantees

    static let start: Int64 = 100_000

    init(copies: Int? = 2, fsync: String = "always", evictionPolicy: String? = nil) {
        guarantees = Guarantees(Layout(copies: copies, fsync: fsync, evictionPolicy: evictionPolicy))
        let held = [1: PartitionSet(0), 2: PartitionSet([0, 1]), 3: PartitionSet(1)]
        guarantees.placements = [Placement(regions: [1: 0, 2: 0, 3: 0], held: held, voters: [1, 2, 3], voterCount: 3)]
    }

    func with(_ kind: Disturbance.Kind, _ nodes: [Int] = [], links: Set<Link> = [], seconds: Int64 = 60) -> Story {
        var story = self
        story.guarantees.disturbances.append(
            Disturbance(
                kind: kind, nodes: nodes, links: links, startMilliseconds: Self.start,
                endMilliseconds: Self.start + 1000 * seconds))
        return story
    }

    func withLoss(_ excuse: Excuse, of node: Int, milliseconds: Int64) -> Story {
        var story = with(.crash, [node])
        story.guarantees.losses.append(Loss(node: node, excuse: excuse, period: Self.start - milliseconds...Self.start))
        return story
    }

    /// Returns a request that ends `milliseconds` after the start of the fault.
    static func call(_ services: Service..., at node: Int = 3, partition: Int = 0, after milliseconds: Int64) -> Request
    {
        let end = start + milliseconds
        return Request(node: node, services: services, partitions: PartitionSet(partition), time: end - 1...end)
    }
}

/// The verdict on a case that the excuse is meant for, and on those that differ from it in one respect.
private typealias Verdicts = (inside: Excuse?, outside: [Excuse?])

@Suite struct ExcuseTests {
    @Test("Each excuse is a sentence of a2-guarantees(7)", arguments: Excuse.allCases)
    func sentence(of excuse: Excuse) throws {
        let path = TestEnvironment.packageRoot + "/Sources/Tools/Guides/a2-guarantees.md"
        let page = try String(contentsOfFile: path, encoding: .utf8)
        #expect(page.split(whereSeparator: \.isWhitespace).joined(separator: " ").contains(excuse.sentence))
    }

    @Test("An excuse ends at its node, its partitions, its policy and its period", arguments: Excuse.allCases)
    func bounds(of excuse: Excuse) throws {
        let verdicts = try #require(Self.ofFailure(excuse) ?? Self.ofAnswer(excuse))
        #expect(verdicts.inside == excuse)
        #expect(verdicts.outside == verdicts.outside.map { _ in nil })
    }

    @Test("Only a recent stall, or a slow disk that has held up the writes, moves the seconds that a crash may lose")
    func unsyncedPeriod() {
        func start(lastWrite: Int64 = 0, stalls: [ClosedRange<Int64>] = [], syncMilliseconds: Int64 = 0) -> Int64 {
            Guarantees.unsyncedPeriod(
                crash: 100_000, lastKnownWrite: lastWrite, stalls: stalls, slowSyncMilliseconds: syncMilliseconds
            ).lowerBound
        }
        #expect(start() == 98_000)
        #expect(start(stalls: [90_000...98_000]) == 98_000)
        #expect(start(stalls: [90_000...98_001]) == 88_000)
        #expect(start(lastWrite: 99_000, syncMilliseconds: 1500) == 97_000)
        #expect(start(syncMilliseconds: 1500) == 93_500)
    }

    @Test("A node depends on the holders of other regions only while it catches up after a network partition")
    func standIns() {
        var story = Story(copies: 1).with(.cutLinks, links: [Link(3, 1), Link(3, 2)])
        story.guarantees.placements[0].regions = [1: 0, 2: 0, 3: 1]
        story.guarantees.placements[0].held = [1: PartitionSet(0), 2: PartitionSet(1), 3: .all]
        let returned = story.with(.slowness, [1], seconds: 200).guarantees
        #expect(returned.excuse(forFailureOf: Story.call(.spread, after: 75_000)) == .slowness)
        #expect(returned.excuse(forFailureOf: Story.call(.spread, after: 75_001)) == nil)
        #expect(returned.excuse(forFailureOf: Story.call(.spread, partition: 1, after: 75_000)) == nil)
        #expect(story.guarantees.excuse(forFailureOf: Story.call(.spread, after: 61_000)) == nil)
    }

    @Test("A node that has lost all its links may need the holder of another region, but only for a takeover")
    func standInsOfUndialableNode() {
        var story = Story(copies: 1).with(.halfFailure, links: [Link(3, 1), Link(3, 2)], seconds: 3)
        story.guarantees.placements[0].regions = [1: 0, 2: 0, 3: 1]
        story.guarantees.placements[0].held = [1: PartitionSet(0), 2: PartitionSet(1), 3: .all]
        let paused = story.with(.outage, [1]).guarantees
        #expect(paused.excuse(forFailureOf: Story.call(.spread, after: 15_000)) == .takeover)
        #expect(paused.excuse(forFailureOf: Story.call(.spread, after: 15_001)) == nil)
        #expect(story.guarantees.excuse(forFailureOf: Story.call(.spread, after: 2500)) == nil)
        let unrelated = story.with(.outage, [2]).guarantees
        #expect(unrelated.excuse(forFailureOf: Story.call(.spread, after: 2500)) == nil)
    }

    @Test("A node that loses packets may need the holder of another region, but only beside a second fault")
    func standInsOfLossyNode() {
        var story = Story(copies: 1).with(.slowness, links: [Link(3, 1), Link(3, 2)])
        story.guarantees.placements[0].regions = [1: 0, 2: 0, 3: 1]
        story.guarantees.placements[0].held = [1: PartitionSet(0), 2: PartitionSet(1), 3: .all]
        let call = Story.call(.spread, after: 2500)
        let withOutage = story.with(.outage, [1]).guarantees
        #expect(withOutage.excuse(forFailureOf: call) == .takeover)
        #expect(withOutage.excuse(forFailureOf: Story.call(.spread, after: 15_100)) == nil)
        #expect(story.guarantees.excuse(forFailureOf: call) == nil)
        #expect(story.with(.outage, [2]).guarantees.excuse(forFailureOf: call) == nil)
    }

    @Test("A reader behind a slow link may briefly miss the writes of its other peers") func heldFrames() {
        let guarantees = Story(copies: nil).with(.slowness, links: [Link(1, 3)]).guarantees
        let write = Story.call(.local, at: 2, after: 30_000)
        #expect(guarantees.excuse(forMissing: write, in: Story.call(.local, after: 32_001)) == .recentWrite)
        #expect(guarantees.excuse(forMissing: write, in: Story.call(.local, after: 32_002)) == nil)
        let other = Story(copies: nil).with(.slowness, links: [Link(1, 4)]).guarantees
        #expect(other.excuse(forMissing: write, in: Story.call(.local, after: 31_000)) == nil)
    }

    @Test("A burst beyond a node's backlog and log delays only its own writes, and only for two seconds") func burst() {
        var guarantees = Story(copies: nil).guarantees
        guarantees.bursts = [(1, Story.start...Story.start + 100)]
        func verdict(writer: Int, readAfter milliseconds: Int64) -> Excuse? {
            let write = Story.call(.local, at: writer, after: 50)
            return guarantees.excuse(forMissing: write, in: Story.call(.local, after: milliseconds))
        }
        #expect(verdict(writer: 1, readAfter: 2100) == .recentWrite)
        #expect(verdict(writer: 1, readAfter: 2102) == nil && verdict(writer: 2, readAfter: 1000) == nil)
    }

    /// Node 1 stops, and node 2 crashes a little later.
    private static func ofEarlyCrash() -> Verdicts {
        func verdict(fsync: String, afterMilliseconds milliseconds: Int64) -> Excuse? {
            var story = Story(copies: nil, fsync: fsync).with(.outage, [1]).with(.crash, [2], seconds: 10)
            story.guarantees.disturbances[1].startMilliseconds += milliseconds
            return story.guarantees.excuse(forFailureOf: Story.call(.quorum, after: 50_000))
        }
        return (
            verdict(fsync: "everysec", afterMilliseconds: 6000),
            [verdict(fsync: "everysec", afterMilliseconds: 6001), verdict(fsync: "always", afterMilliseconds: 6000)]
        )
    }

    private static func ofMissedSwitch() -> Verdicts {
        var story = Story().with(.crash, [1])
        story.guarantees.switches = [(.migrated, Story.start...Story.start + 1)]
        func verdict(_ request: Request) -> Excuse? { story.guarantees.excuse(forFailureOf: request) }
        func verdict(secondCrashMilliseconds: Int64, of nodes: [Int] = [2, 3]) -> Excuse? {
            var guarantees = story.with(.crash, nodes, seconds: 200).guarantees
            guarantees.disturbances[1].startMilliseconds += secondCrashMilliseconds
            return guarantees.excuse(forFailureOf: Story.call(.migrated, at: 1, after: 100_000))
        }
        #expect(verdict(secondCrashMilliseconds: 66_000) == .stuckMigration)
        #expect(verdict(secondCrashMilliseconds: 66_000, of: [2]) == nil)
        let outside = [Story.call(.migrated, after: 75_002), Story.call(.local, after: 1)].map(verdict)
        return (verdict(Story.call(.migrated, after: 75_000)), outside + [verdict(secondCrashMilliseconds: 66_001)])
    }

    private static func ofFailure(_ excuse: Excuse) -> Verdicts? {
        func judge(_ story: Story, _ inside: Request, _ outside: Request...) -> Verdicts {
            (story.guarantees.excuse(forFailureOf: inside), outside.map(story.guarantees.excuse(forFailureOf:)))
        }
        let crash = Story().with(.crash, [1])
        let isolation = Story().with(.cutLinks, links: [Link(3, 1), Link(3, 2)])
        switch excuse {
        case .failedNode:
            return judge(
                crash, Story.call(.local, at: 1, after: 60_000), Story.call(.local, at: 1, after: 60_002),
                Story.call(.local, at: 2, after: 1))
        case .onlyCopyOrVote:
            return judge(
                Story().with(.shutdown, [1]), Story.call(.quorum, after: 1), Story.call(.spread, after: 1),
                Story.call(.strong, after: 1), Story.call(.quorum, partition: 1, after: 1))
        case .takeover:
            return judge(
                crash, Story.call(.spread, after: 15_000), Story.call(.spread, after: 15_001),
                Story.call(.spread, partition: 1, after: 1), Story.call(.strong, after: 15_001))
        case .halfFailure:
            return judge(
                Story().with(.halfFailure, [1]), Story.call(.strong, after: 5000), Story.call(.strong, after: 5001))
        case .hungDiskDuringMoves:
            var story = Story().with(.halfFailure, [1])
            story.guarantees.placements[0].held = [:]
            return judge(story, Story.call(.strong, after: 7000), Story.call(.strong, after: 7001))
        case .brokenLink:
            return judge(
                Story().with(.cutLinks, links: [Link(3, 1)]), Story.call(.spread, after: 3001),
                Story.call(.spread, after: 3002), Story.call(.spread, partition: 1, after: 1))
        case .returningLink:
            return judge(
                Story().with(.cutLinks, links: [Link(3, 1)]), Story.call(.spread, after: 66_000),
                Story.call(.spread, after: 66_001), Story.call(.spread, after: 59_999))
        case .unnoticedFailure: return ofEarlyCrash()
        case .secondLostCopy:
            var story = Story(copies: nil).with(.crash, [2])
            story.guarantees.placements[0].lostNodes = [1]
            return judge(story, Story.call(.quorum, after: 100_000), Story.call(.strong, after: 100_000))
        case .slowness, .memoryLimit:
            return judge(
                Story().with(excuse == .slowness ? .slowness : .memoryLimit, [1]), Story.call(.spread, after: 50_000),
                Story.call(.spread, partition: 1, after: 50_000), Story.call(.spread, after: 75_001))
        case .noCopy:
            return judge(
                isolation, Story.call(.spread, after: 50_000), Story.call(.spread, partition: 1, after: 50_000))
        case .noQuorum:
            return judge(isolation, Story.call(.strong, after: 50_000), Story.call(.strong, at: 2, after: 50_000))
        case .recovery:
            return judge(isolation, Story.call(.strong, after: 75_000), Story.call(.strong, after: 75_001))
        case .undecidedSwitch:
            var story = crash
            story.guarantees.switches = [(.converted, Story.start...Story.start + 1)]
            return judge(story, Story.call(.converted, after: 50_000), Story.call(.migrated, after: 50_000))
        case .stuckMigration: return ofMissedSwitch()
        case .eviction:
            let cache = Story(evictionPolicy: "allkeys-lfu").guarantees
            return (
                cache.excuse(forOutOfMemoryDuring: 0...5000),
                [cache.excuse(forOutOfMemoryDuring: 0...5001), Story().guarantees.excuse(forOutOfMemoryDuring: 0...1)]
            )
        case .everyMember:
            let verdicts = [175_000, 175_001].map { crash.guarantees.excuse(forFailedOperationDuring: $0...$0) }
            return (verdicts[0], [verdicts[1]])
        default: return nil
        }
    }

    private static func ofAnswer(_ excuse: Excuse) -> Verdicts? {
        func judge(_ verdict: (Request) -> Excuse?, _ inside: Request, _ outside: Request...) -> Verdicts {
            (verdict(inside), outside.map(verdict))
        }
        var guarantees = Story().with(.crash, [1]).guarantees
        switch excuse {
        case .failedHolder, .twoHomes:
            if excuse == .twoHomes { guarantees = Story().with(.cutLinks, links: [Link(1, 3)]).guarantees }
            return judge(
                guarantees.excuse(forStaleAnswerTo:), Story.call(.spread, after: 1), Story.call(.spread, after: -1),
                Story.call(.spread, partition: 1, after: 1), Story.call(.spread, .quorum, after: 1),
                Story.call(.local, after: 1))
        case .recentWrite:
            let write = Story.call(.local, at: 1, after: -1)
            #expect(guarantees.excuse(forMissing: write, in: Story.call(.local, after: 75_001)) == excuse)
            #expect(guarantees.excuse(forMissing: write, in: Story.call(.local, after: 75_002)) == nil)
            return judge(
                { Story().guarantees.excuse(forRepetitionOf: Story.call(.local, at: 1, after: 0), by: $0) },
                Story.call(.local, after: 501), Story.call(.local, after: 502), Story.call(.local, at: 1, after: 1),
                Story.call(.spread, after: 1))
        case .olderState:
            guarantees = Story().guarantees
            guarantees.olderStates = [(3, Story.start...Story.start + 100)]
            func read(_ service: Service, at node: Int = 3, after milliseconds: Int64) -> Request {
                var request = Story.call(service, at: node, after: milliseconds)
                request.isReadOnly = true
                return request
            }
            var alone = guarantees
            alone.placements[0].regions[3] = 1
            #expect(alone.excuse(forStaleAnswerTo: read(.reachable, after: 1)) == excuse)
            #expect(alone.excuse(forStaleAnswerTo: read(.strong, after: 1)) == nil)
            return judge(
                guarantees.excuse(forStaleAnswerTo:), read(.local, after: 100), read(.local, after: 101),
                read(.local, at: 2, after: 1), read(.strong, after: 1), read(.reachable, after: 1),
                Story.call(.local, after: 1))
        case .unsyncedWrites:
            return judge(
                Story(fsync: "everysec").withLoss(excuse, of: 1, milliseconds: 2000).guarantees.excuse(forLossOf:),
                Story.call(.local, at: 1, after: -2000), Story.call(.local, at: 1, after: -2001),
                Story.call(.local, at: 2, after: -1), Story.call(.strong, at: 1, after: -1))
        case .unsentWrites:
            return judge(
                Story().withLoss(excuse, of: 1, milliseconds: 500).guarantees.excuse(forLossOf:),
                Story.call(.spread, after: -500), Story.call(.spread, after: -501),
                Story.call(.spread, partition: 1, after: -1), Story.call(.spread, .quorum, after: -1))
        case .unknownSigner:
            var signing = Guarantees(Layout(hasSecret: true))
            let withoutHurry = signing.excuseForUnknownSigner
            signing.hasReplacedInHurry = true
            guarantees.hasReplacedInHurry = true
            return (signing.excuseForUnknownSigner, [withoutHurry, guarantees.excuseForUnknownSigner])
        case .inexactTime:
            guarantees.clockErrors = [(1, 10_000...20_000, 3000)]
            let verdicts = [23_000, 23_001].map {
                guarantees.unreportedClockErrorMilliseconds(at: $0) > 0 ? excuse : nil
            }
            return (verdicts[0], Array(verdicts.dropFirst()))
        case .lackingBackup:
            return judge(
                { Story().guarantees.excuse(forRestoreWithout: $0, at: Story.start, lacking: [1]) },
                Story.call(.spread, after: -500), Story.call(.spread, after: -501),
                Story.call(.spread, partition: 1, after: -1))
        default: return nil
        }
    }
}
