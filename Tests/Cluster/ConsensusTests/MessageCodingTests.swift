/// Messages read back as written, and no damaged or extreme message is misread or traps.
import A2Base
import A2Replication
import Testing

@testable import A2Consensus

@Suite struct MessageCodingTests {
    private static let keyspace = KeyspaceID(rawValue: 5)

    private static func configuration(own: VoterID) -> Configuration {
        let voters = [own, VoterID(rawValue: 2), VoterID(rawValue: 3)].enumerated().map {
            Voter(id: $1, node: UInt8($0 + 1), region: "r\($0)")
        }
        var configuration = Configuration(
            VoterSet(zones: [voters], zoneFailures: 0), scope: .local, namedNodes: [1, 2], founder: 1)
        configuration.next = VoterSet(zones: voters.map { [$0] }, zoneFailures: 1)
        configuration.pinnedOwner = 2
        return configuration
    }

    /// One of each kind, with numbers from `number`.
    private static func examples(_ number: () -> Int) -> [DirectMessage] {
        let ballot = Ballot(counter: max(number(), 1), voter: VoterID(rawValue: 2))
        let configuration = configuration(own: VoterID(rawValue: 1))
        let position = LogPosition(
            index: number(), ballot: Ballot(counter: max(number(), 1), voter: VoterID(rawValue: 2)))
        let items = [
            LogItem(ballot: ballot, .barrier), LogItem(ballot: ballot, .payload([1, 2])),
            LogItem(ballot: ballot, .configuration(configuration)),
        ]
        let report = OwnerReport(
            ballot: ballot, service: 1, commit: number(), configuration: configuration, configurationIndex: number(),
            voters: configuration.voters.map { .init(voter: $0, lagEntries: 4, isResponsive: true) }, summary: [9],
            learners: [.init(voter: configuration.voters[2], lagEntries: 1, isResponsive: false)], isIdle: true)
        let messages: [VotingMessage] = [
            .probe, .probeReply(ballot.voter, promised: ballot), .prepare(ballot),
            .promise(ballot, LogPromise(voter: ballot.voter, last: position, configuration: configuration)),
            .fetch(ballot, previous: position, commit: number()), .entries(ballot, previous: position, items),
            .refuse(promised: ballot), .handOver(last: position, successor: ballot.voter), .survey,
            .entryRequest(after: number()),
            .logEnd(promised: ballot.passed(to: VoterID(rawValue: 3)), last: position),
            .repair(ballot, previous: position, matched: number()),
            .accept(Accept(ballot: ballot, previous: position, items: items, commit: number(), round: number())),
            .accepted(
                Accepted(
                    ballot: ballot, voter: ballot.voter, fits: true, end: number(), round: number(), isReady: false)),
            .snapshotOffer(
                ballot,
                SnapshotMark(first: position, lastIndex: number(), configuration: configuration, byteCount: number())),
            .snapshotRequest(ballot, snapshotIndex: number(), offset: number()),
            .snapshotPiece(
                ballot, SnapshotPiece(snapshotIndex: number(), offset: number(), chunks: [[], [7]], nextOffset: nil)),
            .owner(report),
            .application(
                Application(
                    applicant: Applicant(voter: configuration.voters[1], isDurable: true), isLeaving: true,
                    hasCopy: false)),
            .change(.owner(3), configurationIndex: number(), ticket: .max),
            .change(.voters([1, 2]), configurationIndex: 0, ticket: 1), .changeRefused(ticket: 2, reason: "why"),
        ]
        return [
            .ping(sentMilliseconds: Int64(number())),
            .pong(sentMilliseconds: Int64(number()), unixMilliseconds: Int64(number())), .addressed([]),
            .addressed([3]),
        ]
            + messages.map { .voting(keyspace, $0) }
    }

    private func encoded(_ message: DirectMessage) -> [UInt8] {
        var out = ByteBuffer()
        message.encode(into: &out)
        return out.array
    }

    private func decoded(_ bytes: [UInt8]) throws -> DirectMessage? {
        var input = ByteBuffer()
        var receiver = MessageReceiver()
        input.append(bytes)
        return try receiver.next(from: &input)
    }

    @Test("A message reads back, a prefix is incomplete, and a flipped bit is noticed") func roundTrip() throws {
        var random = SeededRandom(seed: 1)
        for message in Self.examples({ Int(random.next() >> (4 + random.below(60))) }) {
            let bytes = encoded(message)
            #expect(try decoded(bytes + [1, 2, 3]) == message)
            for index in bytes.indices {
                #expect(try decoded(Array(bytes.prefix(index))) == nil)
                var flipped = bytes
                flipped[index] ^= 1 << random.below(8)
                #expect(throws: DirectMessage.Malformed.self) { try decoded(flipped) }
            }
        }
    }

    @Test("Large messages travel in pieces, in order with small ones") func pieces() throws {
        let ballot = Ballot(counter: 1, voter: VoterID(rawValue: 2))
        let large = [1] + [UInt8](repeating: 7, count: 3 << 20) + [2]
        let items = [LogItem(ballot: ballot, .payload([5])), LogItem(ballot: ballot, .payload(large))]
        let piece = SnapshotPiece(snapshotIndex: 1, offset: 0, chunks: [[3], large], nextOffset: 9)
        let messages: [DirectMessage] = [
            .addressed(large), .ping(sentMilliseconds: 1),
            .voting(Self.keyspace, .entries(ballot, previous: .start, items)),
            .voting(
                Self.keyspace, .accept(Accept(ballot: ballot, previous: .start, items: items, commit: 3, round: 4))),
            .voting(Self.keyspace, .snapshotPiece(ballot, piece)), .addressed([1]),
        ]
        var sender = MessageSender()
        var received = [DirectMessage]()
        var receiver = MessageReceiver()
        var wire = ByteBuffer()
        for message in messages { sender.queue(message) }
        while !sender.isEmpty {
            sender.fill(&wire)
            let isBounded = wire.count < 2 << 20
            #expect(isBounded)
            while let message = try receiver.next(from: &wire) { received.append(message) }
        }
        let areEqual = received == messages
        #expect(areEqual)
    }

    @Test("Well-framed messages with random or extreme contents never trap", arguments: 0..<UInt64(20))
    func extremes(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let node = ConsensusNode(node: 1, region: "r0", isDurable: true, random: random)
        let own = VoterID(rawValue: 1)
        node.take(.open(Self.keyspace, first: Self.configuration(own: own), label: []))
        node.take(
            DiskReply(
                Self.keyspace,
                .opened(StoredVoter(id: own, promised: .zero, commit: 0, outline: LogOutline(after: nil)))))
        node.take(.members([1, 2, 3].map { ClusterMember(node: $0, region: "r0") }))
        node.linkOpened(LinkEnd(node: 2, link: 1))
        for step in 0..<Int64(8) {
            node.begin(now: MonotonicTime(milliseconds: step * 300))
            for message in Self.examples({ [0, 0, 1, 2, 3, 1 << 60 - 1][random.below(6)] }) where random.below(3) > 0 {
                var bytes = encoded(message)
                if random.below(3) == 0 { bytes[13 + random.below(bytes.count - 13)] = UInt8(random.below(256)) }
                let crc = bytes.withView { crc32c($0.dropFirst(12)) }
                for index in 0..<4 { bytes[8 + index] = UInt8(truncatingIfNeeded: crc >> (8 * index)) }
                if let message = try? decoded(bytes) { node.receive(message, from: 2) }
                _ = node.finish()
            }
        }
        #expect(node.statuses.first?.tolerance != nil)
    }
}
