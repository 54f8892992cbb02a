/// The bytes of the messages on a direct link.
///
///     kind     u8
///     keyspace u64   for voting messages
///     fields         in the order of their declaration, but entries and chunks last; see `ValueCoding`
import A2Base

enum DirectMessageKind: UInt8 {
    case ping = 1
    case pong, addressed
    case probe = 16
    case probeReply, prepare, promise, fetch, entries, refuse, handOver, accept, accepted
    case snapshotOffer, snapshotRequest, snapshotPiece, owner, application, change, changeRefused
    case survey, logEnd, repair, entryRequest
}

private typealias Kind = DirectMessageKind

extension DirectMessage {
    public struct Malformed: Error {
        public init() {}
    }

    public func appendBody(to out: inout ByteBuffer) {
        switch self {
        case .ping(let milliseconds):
            out.append(Kind.ping.rawValue)
            out.append(varint: Int(milliseconds))
        case .pong(let milliseconds, let unixMilliseconds):
            out.append(Kind.pong.rawValue)
            out.append(varint: Int(milliseconds))
            out.append(varint: Int(unixMilliseconds))
        case .addressed(let bytes):
            out.append(Kind.addressed.rawValue)
            out.append(bytes)
        case .voting(let keyspace, let message):
            out.append(message.kind.rawValue)
            out.append(littleEndian: keyspace.rawValue)
            out.append(message)
        }
    }

    public init(body: ByteView) throws(Malformed) {
        var reader = ByteReader(body)
        self =
            switch Kind(rawValue: reader.byte()) {
            case nil: throw Malformed()
            case .ping: .ping(sentMilliseconds: Int64(reader.boundedNumber()))
            case .pong:
                .pong(sentMilliseconds: Int64(reader.boundedNumber()), unixMilliseconds: Int64(reader.boundedNumber()))
            case .addressed: .addressed(reader.view(reader.remaining).array)
            case let kind?: .voting(KeyspaceID(rawValue: reader.littleEndian(UInt64.self)), reader.votingMessage(kind))
            }
        guard reader.isValid, reader.isAtEnd else { throw Malformed() }
    }
}

extension VotingMessage {
    fileprivate var kind: Kind {
        switch self {
        case .probe: .probe
        case .probeReply: .probeReply
        case .prepare: .prepare
        case .promise: .promise
        case .fetch: .fetch
        case .entries: .entries
        case .refuse: .refuse
        case .handOver: .handOver
        case .accept: .accept
        case .accepted: .accepted
        case .snapshotOffer: .snapshotOffer
        case .snapshotRequest: .snapshotRequest
        case .snapshotPiece: .snapshotPiece
        case .owner: .owner
        case .application: .application
        case .change: .change
        case .changeRefused: .changeRefused
        case .survey: .survey
        case .logEnd: .logEnd
        case .repair: .repair
        case .entryRequest: .entryRequest
        }
    }
}

extension ByteBuffer {
    fileprivate mutating func append(_ message: VotingMessage) {
        switch message {
        case .probe, .survey: break
        case .logEnd(let promised, let last):
            append(promised)
            append(last)
        case .entryRequest(let index): append(varint: index)
        case .probeReply(let voter, let promised):
            append(littleEndian: voter.rawValue)
            append(promised)
        case .prepare(let ballot):
            append(ballot)
        case .promise(let ballot, let promise):
            append(ballot)
            append(littleEndian: promise.voter.rawValue)
            append(promise.last)
            append(promise.configuration)
            if let age = promise.ageMilliseconds { append(varint: Int(age)) }
        case .fetch(let ballot, let previous, let commit), .repair(let ballot, let previous, let commit):
            append(ballot)
            append(previous)
            append(varint: commit)
        case .entries(let ballot, let previous, let items):
            append(ballot)
            append(previous)
            append(items: items)
        case .refuse(let promised):
            append(promised)
        case .handOver(let last, let successor, let age):
            append(last)
            append(littleEndian: successor.rawValue)
            if let age { append(varint: Int(age)) }
        case .accept(let accept): append(accept)
        case .accepted(let answer): append(answer)
        case .snapshotOffer(let ballot, let mark):
            append(ballot)
            append(mark)
        case .snapshotRequest(let ballot, let index, let offset):
            append(ballot)
            append(varint: index)
            append(varint: offset)
        case .snapshotPiece(let ballot, let piece):
            append(ballot)
            append(piece)
        case .owner(let report): append(report)
        case .application(let application):
            append(application.applicant)
            append(flag: application.isLeaving)
            append(flag: application.hasCopy)
        case .change(let change, let index, let ticket):
            append(change)
            append(varint: index)
            append(varint: ticket)
        case .changeRefused(let ticket, let reason):
            append(varint: ticket)
            append(counted: Array(reason.utf8))
        }
    }

    private mutating func append(items: [LogItem]) {
        append(varint: items.count)
        for item in items { append(item) }
    }

    private mutating func append(_ accept: Accept) {
        append(accept.ballot)
        append(accept.previous)
        append(varint: accept.commit)
        append(varint: accept.round)
        append(items: accept.items)
    }

    private mutating func append(_ answer: Accepted) {
        append(answer.ballot)
        append(littleEndian: answer.voter.rawValue)
        append(flag: answer.fits)
        append(varint: answer.end)
        append(varint: answer.round)
        append(flag: answer.isReady)
    }

    private mutating func append(_ piece: SnapshotPiece) {
        append(varint: piece.snapshotIndex)
        append(varint: piece.offset)
        append(varint: piece.nextOffset ?? 0)
        append(varint: piece.chunks.count)
        for chunk in piece.chunks { append(counted: chunk) }
    }

    private mutating func append(_ report: OwnerReport) {
        append(report.ballot)
        append(varint: report.service ?? 0)
        append(varint: report.commit)
        append(report.configuration)
        append(varint: report.configurationIndex)
        append(flag: report.isIdle)
        append(varint: report.learners.count)
        for learner in report.learners { append(learner.voter) }
        for voter in report.voters + report.learners {
            append(varint: voter.lagEntries)
            append(flag: voter.isResponsive)
        }
        append(counted: report.summary)
    }

    private mutating func append(_ change: KeyspaceChange) {
        switch change {
        case .owner(let node): append([0, node ?? 0])
        case .voters(let nodes):
            append(UInt8(1))
            append(counted: nodes ?? [])
        }
    }
}

extension ByteReader {
    private mutating func age() -> Int64? { isAtEnd ? nil : Int64(boundedNumber()) }

    fileprivate mutating func votingMessage(_ kind: Kind) -> VotingMessage {
        switch kind {
        case .probe, .ping, .pong, .addressed: .probe
        case .probeReply: .probeReply(voterID(), promised: ballot())
        case .prepare: .prepare(ballot())
        case .promise:
            .promise(
                ballot(),
                LogPromise(voter: voterID(), last: position(), configuration: configuration(), ageMilliseconds: age()))
        case .fetch: .fetch(ballot(), previous: position(), commit: boundedNumber())
        case .entries: .entries(ballot(), previous: position(), list { $0.logItem() })
        case .refuse: .refuse(promised: ballot())
        case .handOver: .handOver(last: position(), successor: voterID(), ageMilliseconds: age())
        case .survey: .survey
        case .logEnd: .logEnd(promised: ballot(), last: position())
        case .repair: .repair(ballot(), previous: position(), matched: boundedNumber())
        case .entryRequest: .entryRequest(after: boundedNumber())
        case .accept: .accept(accept())
        case .accepted:
            .accepted(
                Accepted(
                    ballot: ballot(), voter: voterID(), fits: flag(), end: boundedNumber(), round: boundedNumber(),
                    isReady: flag()))
        case .snapshotOffer: .snapshotOffer(ballot(), snapshotMark())
        case .snapshotRequest: .snapshotRequest(ballot(), snapshotIndex: boundedNumber(), offset: boundedNumber())
        case .snapshotPiece: .snapshotPiece(ballot(), snapshotPiece())
        case .owner: .owner(ownerReport())
        case .application: .application(Application(applicant: applicant(), isLeaving: flag(), hasCopy: flag()))
        case .change: .change(change(), configurationIndex: boundedNumber(), ticket: varint())
        case .changeRefused: .changeRefused(ticket: varint(), reason: printableText())
        }
    }

    private mutating func accept() -> Accept {
        let ballot = ballot()
        let previous = position()
        let commit = boundedNumber()
        let round = boundedNumber()
        return Accept(ballot: ballot, previous: previous, items: list { $0.logItem() }, commit: commit, round: round)
    }

    private mutating func snapshotPiece() -> SnapshotPiece {
        let index = boundedNumber()
        let offset = boundedNumber()
        let next = nonZeroNumber()
        return SnapshotPiece(
            snapshotIndex: index, offset: offset, chunks: list { $0.lengthPrefixed().array }, nextOffset: next)
    }

    private mutating func nonZeroNumber() -> Int? {
        let number = boundedNumber()
        return number == 0 ? nil : number
    }

    private mutating func ownerReport() -> OwnerReport {
        var report = OwnerReport(
            ballot: ballot(), service: nonZeroNumber(), commit: boundedNumber(), configuration: configuration(),
            configurationIndex: boundedNumber(), voters: [], summary: [])
        report.isIdle = flag()
        let learners = list { $0.voter() }
        report.voters = report.configuration.voters.map { status(of: $0) }
        report.learners = learners.map { status(of: $0) }
        report.summary = lengthPrefixed().array
        return report
    }

    private mutating func status(of voter: Voter) -> KeyspaceStatus.VoterStatus {
        KeyspaceStatus.VoterStatus(voter: voter, lagEntries: boundedNumber(), isResponsive: flag())
    }

    private mutating func change() -> KeyspaceChange {
        guard flag() else {
            let node = byte()
            return .owner(node == 0 ? nil : node)
        }
        let nodes = lengthPrefixed().array
        return .voters(nodes.isEmpty ? nil : nodes)
    }
}

extension DirectMessage {
    /// The payload with which the message's encoding ends; nil if it has none. Only this part can be large, because a
    /// large entry or chunk is always the last in its message.
    public var tail: [UInt8]? {
        switch self {
        case .addressed(let bytes): bytes
        case .voting(_, .accept(let accept)): accept.items.last?.payload
        case .voting(_, .entries(_, _, let items)): items.last?.payload
        case .voting(_, .snapshotPiece(_, let piece)): piece.chunks.last
        default: nil
        }
    }

    public func with(tail: [UInt8]) -> DirectMessage {
        switch self {
        case .voting(let keyspace, .accept(var accept)):
            accept.items[accept.items.count - 1].content = .payload(tail)
            return .voting(keyspace, .accept(accept))
        case .voting(let keyspace, .entries(let ballot, let previous, var items)):
            items[items.count - 1].content = .payload(tail)
            return .voting(keyspace, .entries(ballot, previous: previous, items))
        case .voting(let keyspace, .snapshotPiece(let ballot, var piece)):
            piece.chunks[piece.chunks.count - 1] = tail
            return .voting(keyspace, .snapshotPiece(ballot, piece))
        default: return .addressed(tail)
        }
    }
}
