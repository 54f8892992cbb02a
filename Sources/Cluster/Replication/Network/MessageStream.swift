/// Sends and receives the messages of one direct link, the large ones in pieces.
///
/// Copying and checksumming an entry of 512 MB at once, for each follower, would stop the heartbeats for longer than
/// the election timeout. So a message stays a reference until the link has room for its next piece, and the receiver
/// collects the pieces in the array that the message will hold. The first piece has the length of the message's tail
/// and the message without it, and the others have the tail.
import A2Base
import A2Consensus
import A2PeerWire

public struct MessageSender {
    private var waiting = Fifo<DirectMessage>()
    /// The rest of a message whose first piece has been sent.
    private var rest: ArraySlice<UInt8> = []

    private static let pieceBytes = 256 << 10

    public init() {}

    public var isEmpty: Bool { waiting.isEmpty && rest.isEmpty }

    public var waitingCount: Int { waiting.count }

    public mutating func queue(_ message: DirectMessage) { waiting.append(message) }

    /// Appends messages and pieces until `out` holds about a megabyte.
    public mutating func fill(_ out: inout ByteBuffer) {
        while out.count < 4 * Self.pieceBytes {
            if !rest.isEmpty {
                let piece = rest.prefix(Self.pieceBytes)
                rest = piece.count < rest.count ? rest.dropFirst(piece.count) : []
                let start = out.beginMessage(.piece)
                piece.withUnsafeBufferPointer { bytes in
                    if let base = bytes.baseAddress { out.append(ByteView(start: base, count: bytes.count)) }
                }
                out.endMessage(start)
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
        let start = out.beginMessage(.piece)
        out.append(varint: tail.count)
        message.with(tail: []).appendBody(to: &out)
        out.endMessage(start)
        rest = tail[...]
    }
}

public struct MessageReceiver: ~Copyable {
    /// A message whose tail is arriving.
    private var head: (message: DirectMessage, tailBytes: Int)?
    private var tail: [UInt8] = []

    /// The most memory that is reserved for an announced tail. A longer tail grows as its pieces arrive, so that a
    /// false length cannot reserve more.
    private static let reservedBytesMax = 1 << 30
    private static let envelopeBytesMax = 64 << 20

    public init() {}

    /// Some pieces of a message have arrived.
    public var isAssembling: Bool { head != nil }

    /// Consumes the next message from `input`. Nil if it is incomplete.
    public mutating func next(from input: inout ByteBuffer) throws(DirectMessage.Malformed) -> DirectMessage? {
        while let body = try Self.content(of: input.view) {
            defer { input.consume(MessageEnvelope.prefixBytes + body.count) }
            let kind = body.raw.first.flatMap(MessageKind.init)
            guard kind == .piece else {
                guard kind == .direct, head == nil else { throw DirectMessage.Malformed() }
                return try DirectMessage(body: body.dropFirst(1))
            }
            guard let (message, tailBytes) = head else {
                try begin(body.dropFirst(1))
                continue
            }
            tail.append(contentsOf: body.dropFirst(1).raw)
            guard tail.count <= tailBytes else { throw DirectMessage.Malformed() }
            if tail.count < tailBytes { continue }
            head = nil
            return message.with(tail: exchange(&tail, with: []))
        }
        return nil
    }

    private static func content(of bytes: ByteView) throws(DirectMessage.Malformed) -> ByteView? {
        do { return try MessageEnvelope.content(of: bytes, bytesMax: envelopeBytesMax) } catch {
            throw DirectMessage.Malformed()
        }
    }

    private mutating func begin(_ piece: ByteView) throws(DirectMessage.Malformed) {
        var reader = ByteReader(piece)
        let tailBytes = Int(clamping: reader.varint())
        let message = try DirectMessage(body: reader.view(reader.remaining))
        guard reader.isValid, message.tail?.isEmpty == true else { throw DirectMessage.Malformed() }
        head = (message, tailBytes)
        tail.reserveCapacity(min(tailBytes, Self.reservedBytesMax))
    }
}

extension DirectMessage {
    /// Encodes the whole message in one envelope, without dividing it into pieces.
    public func encode(into out: inout ByteBuffer) {
        let start = out.beginMessage(.direct)
        appendBody(to: &out)
        out.endMessage(start)
    }
}
