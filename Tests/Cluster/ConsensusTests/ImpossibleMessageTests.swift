/// A peer's impossible value closes its link. It never traps, violates an invariant or damages the folder.
import A2Base
import A2Storage
import A2TestSupport
import Testing

@testable import A2Consensus

private let keyspace = KeyspaceID(rawValue: 5)

private func ballot(_ counter: Int) -> Ballot { Ballot(counter: counter, voter: VoterID(rawValue: 2)) }

private func position(_ index: Int, _ counter: Int) -> LogPosition {
    LogPosition(index: index, ballot: ballot(counter))
}

private func accept(_ counter: Int, after previous: LogPosition, entries: [Int], commit: Int = 0) -> VotingMessage {
    let items = entries.map { LogItem(ballot: ballot($0), .payload([1])) }
    return .accept(Accept(ballot: ballot(counter), previous: previous, items: items, commit: commit, round: 1))
}

/// Node 1 of three voters, with a real store. The test plays node 2.
private final class TestedVoter {
    let node = ConsensusNode(node: 1, region: "", isDurable: true, random: SeededRandom(seed: 1))
    let disk = MemoryDisk()
    let configuration: Configuration
    private let store: StrongStore
    private(set) var closedLinkCount = 0

    init() throws {
        let voters = [UInt8(1), 2, 3].map { Voter(id: VoterID(rawValue: UInt64($0)), node: $0, region: "") }
        configuration = Configuration(VoterSet(zones: [voters], zoneFailures: 0), scope: .automatic, founder: 2)
        store = StrongStore(in: "/", on: disk, segmentBytes: 1 << 16)
        _ = try store.perform([DiskRequest(keyspace, .open(newVoter: voters[0].id, label: nil))], unixMilliseconds: 0)
        node.take(.members(voters.map { ClusterMember(node: $0.node, region: "") }))
        node.take(.open(keyspace, first: configuration, label: []))
        node.linkOpened(LinkEnd(node: 2, link: 1))
        try settle()
    }

    var log: LogInspection { get throws { try #require(node.inspect(keyspace)) } }

    func receive(_ message: VotingMessage) throws {
        node.receive(.voting(keyspace, message), from: 2)
        try settle()
    }

    func takeOver() throws {
        node.steal(keyspace)
        try settle()
        let promise = LogPromise(voter: VoterID(rawValue: 2), last: .start, configuration: configuration)
        try receive(.promise(log.promised, promise))
    }

    /// Stands in for the disk and the runner until the node asks for nothing more, and reopens a closed link.
    func settle() throws {
        while case let output = node.finish().output, !output.events.isEmpty || !output.diskRequests.isEmpty {
            for reply in try store.perform(output.diskRequests, unixMilliseconds: 0) { node.take(reply) }
            for case .runner(_, let order) in output.events {
                switch order {
                case .load: node.take(.runner(keyspace, .loaded))
                case .apply(_, let index): node.take(.runner(keyspace, .applied(through: index)))
                case .stop: node.take(.runner(keyspace, .stopped))
                default: break
                }
            }
            for end in output.abandonedLinks {
                closedLinkCount += 1
                node.linkOpened(LinkEnd(node: end.node, link: end.link + 1))
            }
        }
    }
}

@Suite struct ImpossibleMessageTests {
    /// A voter that has three entries of ballot 2, of which two are committed.
    private func follower() throws -> TestedVoter {
        let voter = try TestedVoter()
        try voter.receive(accept(2, after: .start, entries: [2, 2, 2], commit: 2))
        return voter
    }

    @Test(
        "An impossible message closes the link and changes nothing",
        arguments: [
            accept(3, after: position(1, 2), entries: [3]),
            accept(3, after: position(2, 1), entries: []),
            accept(2, after: position(3, 1), entries: []),
            accept(3, after: position(3, 2), entries: [4]),
            accept(3, after: position(3, 2), entries: [3, 2]),
            accept(3, after: position(0, 1), entries: []),
            VotingMessage.prepare(ballot(1 << 60 - 1)),
        ])
    func impossible(message: VotingMessage) throws {
        let voter = try follower()
        try voter.receive(message)
        let log = try voter.log
        #expect(voter.closedLinkCount == 1)
        #expect(log.promised == ballot(2) && log.last == position(3, 2) && log.commit == 2)
    }

    @Test(
        "Late, repeated and early messages keep the link, and so does a new owner's entry",
        arguments: [
            accept(1, after: .start, entries: [1, 1]),
            accept(2, after: .start, entries: [2]),
            accept(2, after: position(90, 2), entries: [2], commit: 99),
            accept(3, after: position(2, 2), entries: [3], commit: 99),
        ])
    func possible(message: VotingMessage) throws {
        let voter = try follower()
        try voter.receive(message)
        #expect(voter.closedLinkCount == 0)
    }

    @Test("An answer beyond the owner's log or rounds commits nothing", arguments: [(1, 1, 1), (2, 1, 0), (1, 99, 0)])
    func answer(end: Int, round: Int, commit: Int) throws {
        let voter = try TestedVoter()
        try voter.takeOver()
        let log = try voter.log
        let answer = Accepted(
            ballot: log.promised, voter: VoterID(rawValue: 2), fits: true, end: end, round: round, isReady: true)
        try voter.receive(.accepted(answer))
        #expect(log.commit == commit)
        #expect(voter.closedLinkCount == 1 - commit)
    }

    @Test("A snapshot is served from its chunks only, and no other offset counts as damage") func offsets() throws {
        let voter = try follower()
        let mark = SnapshotMark(first: position(9, 2), lastIndex: 9, configuration: voter.configuration, byteCount: 3)
        let piece = SnapshotPiece(snapshotIndex: 9, offset: 0, chunks: [[1], [2], [3]], nextOffset: nil)
        try voter.receive(.snapshotOffer(ballot(2), mark))
        try voter.receive(.snapshotPiece(ballot(2), piece))
        for offset in 0..<100 { try voter.receive(.snapshotRequest(ballot(2), snapshotIndex: 9, offset: offset)) }
        #expect(voter.closedLinkCount == 100 - piece.chunks.count)
    }

    #if DEBUG
        @Test("Extreme values violate no invariant in any role", arguments: Search.seeds(count: 20))
        func fuzz(seed: UInt64) throws {
            var random = SeededRandom(seed: seed)
            let voter = try TestedVoter()
            func play() throws {
                for step in 0..<Int64(400) {
                    voter.node.begin(now: MonotonicTime(milliseconds: 20 * step))
                    if random.below(40) == 0 { try voter.takeOver() }
                    if random.below(40) == 0 { voter.node.steal(keyspace) }
                    try voter.receive(message(near: voter.log, &random))
                }
            }
            try Invariants.observe({ Issue.record("A2_SEED=\(seed): \($0)") }, during: play)
            let folder = try StrongFolder(keyspace, in: "/", on: voter.disk)
            #expect(try folder.lastIndex == voter.log.last.index, "A2_SEED=\(seed)")
            #expect(voter.closedLinkCount > 0, "A2_SEED=\(seed)")
        }
    #endif

    /// A random message. Most of its values are close to the voter's own, because others would not get past the first
    /// comparison.
    private func message(near log: LogInspection, _ random: inout SeededRandom) -> VotingMessage {
        func pick<Value>(_ values: Value...) -> Value { values[random.below(values.count)] }
        func number() -> Int {
            pick(0, 1, log.commit, log.last.index, log.last.index + 1, pick(20, 1 << 58, 1 << 60 - 1))
        }
        func anyBallot() -> Ballot {
            pick(log.promised, log.last.ballot, ballot(log.promised.counter + 1), ballot(number()))
        }
        let current = pick(log.promised, log.promised, anyBallot())
        let peer = Voter(id: VoterID(rawValue: pick(1, 2, 2, 3)), node: pick(2, 2, 255), region: "")
        let previous = pick(log.position(at: number()) ?? log.last, LogPosition(index: number(), ballot: anyBallot()))
        let items = (0..<pick(0, 1, 3)).map { _ in
            LogItem(
                ballot: pick(current, anyBallot()), pick(.barrier, .payload([1]), .configuration(log.configuration)))
        }
        let mark = SnapshotMark(
            first: previous, lastIndex: number(), configuration: log.configuration, byteCount: number())
        let piece = SnapshotPiece(
            snapshotIndex: log.last.index + 1, offset: pick(0, number()), chunks: [[7]], nextOffset: pick(nil, number())
        )
        let accept = Accept(ballot: current, previous: previous, items: items, commit: number(), round: number())
        let answer = Accepted(
            ballot: current, voter: peer.id, fits: pick(true, false), end: number(), round: number(), isReady: true)
        let report = OwnerReport(
            ballot: current, service: number(), commit: number(), configuration: log.configuration,
            configurationIndex: number(), voters: [], summary: [])
        return pick(
            .probe, .probeReply(peer.id, promised: current), .prepare(current), .refuse(promised: current),
            .promise(current, LogPromise(voter: peer.id, last: previous, configuration: log.configuration)),
            .fetch(current, previous: previous, commit: number()), .entries(current, previous: previous, items),
            .handOver(last: accept.previous, successor: VoterID(rawValue: pick(1, 2))), .survey,
            .entryRequest(after: number()),
            .logEnd(promised: current, last: accept.previous),
            .repair(current, previous: accept.previous, matched: number()), .accept(accept), .accept(accept),
            .accepted(answer),
            .snapshotOffer(current, mark), .snapshotPiece(current, piece), .owner(report),
            .snapshotRequest(current, snapshotIndex: number(), offset: number()),
            .application(
                Application(
                    applicant: Applicant(voter: peer, isDurable: true), isLeaving: pick(true, false), hasCopy: true)),
            .change(pick(.owner(peer.node), .voters([1, peer.node])), configurationIndex: number(), ticket: .max))
    }
}
