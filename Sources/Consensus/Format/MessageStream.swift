/// Sends and receives the messages of one link, the large ones in pieces.
///
/// Copying and checksumming an entry of 512 MB at once, for each follower, would stop the heartbeats for longer than
/// the election timeout. So a message stays a reference until the link has room for its next piece.
import Base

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
        message.withEmptyTail.appendBody(to: &out)
        if case .voting = message {
            out.truncate(to: out.count - 1)
            out.append(varint: tail.count)
        }
        out.endEnvelope(start)
        rest = tail[...]
    }
}

public struct MessageReceiver: ~Copyable {
    private var pieces = ByteBuffer()

    public init() {}

    /// Some pieces of a message have arrived.
    public var isAssembling: Bool { !pieces.isEmpty }

    /// Consumes the next message from `input`. Nil if it is incomplete.
    public mutating func next(from input: inout ByteBuffer) throws(DirectMessage.Malformed) -> DirectMessage? {
        while let (body, byteCount) = try DirectMessage.openEnvelope(input.view) {
            defer { input.consume(byteCount) }
            let kind = DirectMessageKind(rawValue: body[0])
            guard kind == .piece || kind == .lastPiece else {
                guard pieces.isEmpty else { throw DirectMessage.Malformed() }
                return try DirectMessage(body: body)
            }
            pieces.append(body.dropFirst(1))
            guard kind == .lastPiece else { continue }
            defer { pieces = ByteBuffer() }
            return try DirectMessage(body: pieces.view)
        }
        return nil
    }
}

extension DirectMessage {
    /// The bytes with which the encoding ends. Only they can be large, because a large entry or chunk ends its message.
    fileprivate var tail: [UInt8]? {
        switch self {
        case .parcel(let bytes): bytes
        case .voting(_, .accept(let accept)): accept.items.last?.payload
        case .voting(_, .entries(_, _, let items)): items.last?.payload
        case .voting(_, .snapshotPiece(_, let piece)): piece.chunks.last
        default: nil
        }
    }

    fileprivate var withEmptyTail: DirectMessage {
        switch self {
        case .voting(let keyspace, .accept(var accept)):
            accept.items[accept.items.count - 1].content = .payload([])
            return .voting(keyspace, .accept(accept))
        case .voting(let keyspace, .entries(let ballot, let previous, var items)):
            items[items.count - 1].content = .payload([])
            return .voting(keyspace, .entries(ballot, previous: previous, items))
        case .voting(let keyspace, .snapshotPiece(let ballot, var piece)):
            piece.chunks[piece.chunks.count - 1] = []
            return .voting(keyspace, .snapshotPiece(ballot, piece))
        default: return .parcel([])
        }
    }
}
