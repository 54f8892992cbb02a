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
        case .pong(let milliseconds):
            out.append(Kind.pong.rawValue)
            out.append(varint: Int(milliseconds))
        case .addressed(let bytes):
            out.append(Kind.addressed.rawValue)
            out.append(bytes)
        case .voting(let keyspace, let message):
            let kindOffset = out.count
            out.append(UInt8(0))
            out.append(littleEndian: keyspace.rawValue)
            let kind = out.append(message)
            out.patch(littleEndian: kind.rawValue, at: kindOffset)
        }
    }

    public init(body: ByteView) throws(Malformed) {
        var reader = ByteReader(body)
        self =
            switch Kind(rawValue: reader.byte()) {
            case nil: throw Malformed()
            case .ping: .ping(sentMilliseconds: Int64(reader.boundedNumber()))
            case .pong: .pong(sentMilliseconds: Int64(reader.boundedNumber()))
            case .addressed: .addressed(reader.view(reader.remaining).array)
            case let kind?: .voting(KeyspaceID(rawValue: reader.littleEndian(UInt64.self)), reader.votingMessage(kind))
            }
        guard reader.isValid, reader.isAtEnd else { throw Malformed() }
    }
}

extension ByteBuffer {
    fileprivate mutating func append(_ message: VotingMessage) -> Kind {
        switch message {
        case .probe: return .probe
        case .probeReply(let voter, let promised):
            append(littleEndian: voter.rawValue)
            append(promised)
            return .probeReply
        case .prepare(let ballot):
            append(ballot)
            return .prepare
        case .promise(let ballot, let promise):
            append(ballot)
            append(littleEndian: promise.voter.rawValue)
            append(promise.last)
            append(promise.configuration)
            return .promise
        case .fetch(let ballot, let previous, let commit):
            append(ballot)
            append(previous)
            append(varint: commit)
            return .fetch
        case .entries(let ballot, let previous, let items):
            append(ballot)
            append(previous)
            append(items: items)
            return .entries
        case .refuse(let promised):
            append(promised)
            return .refuse
        case .handOver(let ballot, let commit):
            append(ballot)
            append(varint: commit)
            return .handOver
        case .accept(let accept): return append(accept)
        case .accepted(let answer): return append(answer)
        case .snapshotOffer(let ballot, let mark):
            append(ballot)
            append(mark)
            return .snapshotOffer
        case .snapshotRequest(let ballot, let index, let offset):
            append(ballot)
            append(varint: index)
            append(varint: offset)
            return .snapshotRequest
        case .snapshotPiece(let ballot, let piece):
            append(ballot)
            return append(piece)
        case .owner(let report): return append(report)
        case .application(let applicant, let isLeaving):
            append(applicant)
            append(flag: isLeaving)
            return .application
        case .change(let change, let index, let ticket):
            append(change)
            append(varint: index)
            append(varint: ticket)
            return .change
        case .changeRefused(let ticket, let reason):
            append(varint: ticket)
            append(counted: Array(reason.utf8))
            return .changeRefused
        }
    }

    private mutating func append(items: [LogItem]) {
        append(varint: items.count)
        for item in items { append(item) }
    }

    private mutating func append(_ accept: Accept) -> Kind {
        append(accept.ballot)
        append(accept.previous)
        append(varint: accept.commit)
        append(varint: accept.round)
        append(items: accept.items)
        return .accept
    }

    private mutating func append(_ answer: Accepted) -> Kind {
        append(answer.ballot)
        append(littleEndian: answer.voter.rawValue)
        append(flag: answer.fits)
        append(varint: answer.end)
        append(varint: answer.round)
        append(flag: answer.isReady)
        return .accepted
    }

    private mutating func append(_ piece: SnapshotPiece) -> Kind {
        append(varint: piece.snapshotIndex)
        append(varint: piece.offset)
        append(varint: piece.nextOffset ?? 0)
        append(varint: piece.chunks.count)
        for chunk in piece.chunks { append(counted: chunk) }
        return .snapshotPiece
    }

    private mutating func append(_ report: OwnerReport) -> Kind {
        append(report.ballot)
        append(varint: report.service ?? 0)
        append(varint: report.commit)
        append(report.configuration)
        append(varint: report.configurationIndex)
        for voter in report.voters {
            append(varint: voter.lagEntries)
            append(flag: voter.isResponsive)
        }
        append(counted: report.summary)
        return .owner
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
    fileprivate mutating func votingMessage(_ kind: Kind) -> VotingMessage {
        switch kind {
        case .probe, .ping, .pong, .addressed: .probe
        case .probeReply: .probeReply(voterID(), promised: ballot())
        case .prepare: .prepare(ballot())
        case .promise:
            .promise(ballot(), LogPromise(voter: voterID(), last: position(), configuration: configuration()))
        case .fetch: .fetch(ballot(), previous: position(), commit: boundedNumber())
        case .entries: .entries(ballot(), previous: position(), list { $0.logItem() })
        case .refuse: .refuse(promised: ballot())
        case .handOver: .handOver(ballot(), commit: boundedNumber())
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
        case .application: .application(applicant(), isLeaving: flag())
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
        for voter in report.configuration.voters {
            report.voters.append(
                KeyspaceStatus.VoterStatus(voter: voter, lagEntries: boundedNumber(), isResponsive: flag()))
        }
        report.summary = lengthPrefixed().array
        return report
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
    /// The bytes with which the encoding ends. Only they can be large, because a large entry or chunk ends its message.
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
