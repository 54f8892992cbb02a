/// Compresses the frames and states that go to other regions, message by message.
///
///     compressed = length(4) block padding
///
/// A link has no compression state, so a batch is compressed once for all regions. The receiver refuses a message that
/// expands more than `ratioMax` times, which bounds its memory and work, so the sender pads a block that is smaller.
import A2Base
import A2Membership
import A2PeerWire
import A2Zstd

final class LinkCompression {
    private let zstd = Zstd()
    /// This turn's messages, each followed by the form in which it was sent.
    private var recent = ByteBuffer()
    private var places: [(original: Range<Int>, sent: Range<Int>)] = []
    private var expanded = ByteBuffer()
    private var creditBytes = 0
    private var creditedAt: MonotonicTime = .zero

    private static let messageBytesMin = 384
    private static let ratioMax = 32
    /// The compression budget, about a tenth of a core, so that compression never limits the frames of a fast link. It
    /// does not apply to a congested link, or to the pieces of states, which are merged more slowly than compressed.
    private static let bytesPerMillisecond = 16 << 10
    private static let creditBytesMax = 1 << 20
    private static let recentBytesMax = 2 << 20

    /// Whether messages of this kind may be compressed: only frames, and pieces of large messages.
    static func admits(_ kind: MessageKind?) -> Bool { kind == .frames || kind == .piece }

    func beginTurn(_ now: Moment) {
        let passed = now.monotonic - exchange(&creditedAt, with: now.monotonic)
        creditBytes = min(creditBytes + Int(min(max(passed, 0), 1000)) * Self.bytesPerMillisecond, Self.creditBytesMax)
        if !places.isEmpty { forgetRecent() }
    }

    private func forgetRecent() {
        recent.removeAll()
        places.removeAll(keepingCapacity: true)
    }

    /// Replaces the complete messages after `mark` by their compressed forms, where that is worthwhile.
    func compress(_ output: inout ByteBuffer, from mark: Int, isCongested: Bool) {
        var offset = mark
        while let count = LinkMessage.byteCount(output.view.dropFirst(offset)) {
            let message = output.view.slice(offset, count)
            guard count >= Self.messageBytesMin,
                case let kind = MessageKind(rawValue: message[MessageEnvelope.prefixBytes]), Self.admits(kind),
                let sent = compressed(message, ignoresBudget: isCongested || kind == .piece), !sent.isEmpty
            else {
                offset += count
                continue
            }
            let later = output.view.dropFirst(offset + count).array
            output.truncate(to: offset)
            output.append(view(sent))
            output.append(later)
            offset += sent.count
        }
    }

    private func view(_ range: Range<Int>) -> ByteView { recent.view.slice(range.lowerBound, range.count) }

    /// The range of the compressed message in `recent`. The range is empty if compression saves nothing. The result is
    /// nil if the budget for compression is spent and applies.
    private func compressed(_ message: ByteView, ignoresBudget: Bool) -> Range<Int>? {
        if let known = places.first(where: { view($0.original) == message }) { return known.sent }
        guard creditBytes > 0 || ignoresBudget else { return nil }
        if !ignoresBudget { creditBytes -= message.count }
        if recent.count > Self.recentBytesMax { forgetRecent() }
        recent.append(message)
        let mark = recent.beginMessage(.compressed)
        let body = recent.count
        recent.append(littleEndian: UInt32(0))
        if zstd.compress(message, into: &recent) {
            recent.patch(littleEndian: UInt32(recent.count - body - 4), at: body)
            while (recent.count - body) * Self.ratioMax < message.count { recent.append(littleEndian: UInt64(0)) }
            recent.endMessage(mark)
        } else {
            recent.truncate(to: mark)
        }
        places.append((mark - message.count..<mark, mark..<recent.count))
        return mark..<recent.count
    }

    /// The message in a compressed one, valid until the next call. Nil if it is invalid.
    func expand(_ body: ByteView) -> LinkMessage? {
        var reader = ByteReader(body)
        let block = reader.view(Int(reader.littleEndian(UInt32.self)))
        let bytesMax = min(body.count * Self.ratioMax, MessageEnvelope.prefixBytes + MessageEnvelope.wholeBytesMax)
        expanded.removeAll()
        guard reader.isValid, zstd.decompress(block, bytesMax: bytesMax, into: &expanded),
            let (message, byteCount, _) = try? LinkMessage.decode(expanded.view, bytesMax: bytesMax),
            byteCount == expanded.count, Self.admits(message.kind)
        else { return nil }
        return message
    }

    var lastExpandedBytes: Int { expanded.count }
}
