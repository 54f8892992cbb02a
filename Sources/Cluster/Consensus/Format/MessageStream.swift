/// Sends and receives the messages of one link, the large ones in pieces.
///
/// Copying and checksumming an entry of 512 MB at once, for each follower, would stop the heartbeats for longer than
/// the election timeout. So a message stays a reference until the link has room for its next piece, and the receiver
/// collects the pieces in the array that the message will hold.
import A2Base

public struct MessageSender {
    private var waiting = Fifo<DirectMessage>()
    /// The rest of a message whose first piece has been sent.
    private var rest: ArraySlice<UInt8> = []

    private static let pieceBytes = 256 << 10

    public init() {}

    public var isEmpty: Bool { waiting.isEmpty && rest.isEmpty }

    public mutating func queue(_ message: DirectMessage) { waiting.append(message) }

    /// Appends messages and pieces until `out` holds about a megabyte.
    public mutating func fill(_ out: inout ByteBuffer) {
        while out.count < 4 * Self.pieceBytes {
            if !rest.isEmpty {
                let piece = rest.prefix(Self.pieceBytes)
                rest = piece.count < rest.count ? rest.dropFirst(piece.count) : []
                let start = out.beginEnvelope()
                out.append((rest.isEmpty ? DirectMessageKind.lastPiece : .piece).rawValue)
                piece.withUnsafeBufferPointer { bytes in
                    if let base = bytes.baseAddress { out.append(ByteView(start: base, count: bytes.count)) }
                }
                out.endEnvelope(start)
            } else if let message = waiting.first {
                waiting.removeFirst()
                begin(message, &out)
            } else {
                return
            }
        }
    }

    private mutating func begin(_ message: DirectMessage, _ out: inout ByteBuffer) {
        guard let tail = message.tail, tail.count > Self.pieceBytes else { return message.encode(into: &out) }
        let start = out.beginEnvelope()
        out.append(DirectMessageKind.piece.rawValue)
        out.append(varint: tail.count)
        message.with(tail: []).appendBody(to: &out)
        out.endEnvelope(start)
        rest = tail[...]
    }
}

public struct MessageReceiver: ~Copyable {
    /// A message whose tail is arriving.
    private var head: (message: DirectMessage, tailBytes: Int)?
    private var tail: [UInt8] = []

    /// Above this the array grows as the pieces arrive, so that a false length reserves little.
    private static let reservedBytesMax = 1 << 30

    public init() {}

    /// Some pieces of a message have arrived.
    public var isAssembling: Bool { head != nil }

    /// Consumes the next message from `input`. Nil if it is incomplete.
    public mutating func next(from input: inout ByteBuffer) throws(DirectMessage.Malformed) -> DirectMessage? {
        while let (body, byteCount) = try DirectMessage.openEnvelope(input.view) {
            defer { input.consume(byteCount) }
            let kind = DirectMessageKind(rawValue: body[0])
            guard kind == .piece || kind == .lastPiece else {
                guard head == nil else { throw DirectMessage.Malformed() }
                return try DirectMessage(body: body)
            }
            guard let (message, tailBytes) = head else {
                try begin(body.dropFirst(1))
                continue
            }
            tail.append(contentsOf: body.dropFirst(1).raw)
            guard kind == .lastPiece ? tail.count == tailBytes : tail.count < tailBytes else {
                throw DirectMessage.Malformed()
            }
            guard kind == .lastPiece else { continue }
            head = nil
            return message.with(tail: exchange(&tail, with: []))
        }
        return nil
    }

    private mutating func begin(_ piece: ByteView) throws(DirectMessage.Malformed) {
        var reader = ByteReader(piece)
        let tailBytes = reader.boundedNumber()
        let message = try DirectMessage(body: reader.view(reader.remaining))
        guard reader.isValid, message.tail?.isEmpty == true else { throw DirectMessage.Malformed() }
        head = (message, tailBytes)
        tail.reserveCapacity(min(tailBytes, Self.reservedBytesMax))
    }
}

extension DirectMessage {
    /// The bytes with which the encoding ends. Only they can be large, because a large entry or chunk ends its message.
    fileprivate var tail: [UInt8]? {
        switch self {
        case .addressed(let bytes): bytes
        case .voting(_, .accept(let accept)): accept.items.last?.payload
        case .voting(_, .entries(_, _, let items)): items.last?.payload
        case .voting(_, .snapshotPiece(_, let piece)): piece.chunks.last
        case .relayed(let relayed): if case .message(_, let message) = relayed.content { message.tail } else { nil }
        default: nil
        }
    }

    fileprivate func with(tail: [UInt8]) -> DirectMessage {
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
        case .relayed(var relayed):
            guard case .message(let number, let message) = relayed.content else { return self }
            relayed.content = .message(number: number, message.with(tail: tail))
            return .relayed(relayed)
        default: return .addressed(tail)
        }
    }
}
