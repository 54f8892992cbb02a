/// Compresses the frames and states that go to other regions, message by message.
///
///     compressed = length(4) block padding
///
/// A link has no compression state, so a batch is compressed once for all regions, and messages are compressed and expanded
/// side by side in lanes. The receiver refuses a message that expands more than `ratioMax` times, which bounds its memory
/// and work, so the sender pads a block that is smaller.
import A2Base
import A2Membership
import A2PeerWire
import A2Zstd

final class LinkCompression {
    /// One lane's means and results.
    private final class Coder {
        let zstd = Zstd()
        var bytes = ByteBuffer()
    }

    /// A message of this turn. `sent` is the place of its compressed form in a coder, and is empty if that saves nothing.
    private struct Block {
        let original: ByteView
        var lane = 0
        var sent = 0..<0
    }

    /// A received message, and its contents if they are valid.
    private final class Expansion {
        var body = ByteView.empty
        var bytes = ByteBuffer()
        var message: LinkMessage?
    }

    private let lanes: Lanes
    private let coders: [Coder]
    /// This turn's outputs, with the offset of their new messages.
    private var outputs: [(bytes: UnsafeMutablePointer<ByteBuffer>, mark: Int, isCongested: Bool)] = []
    private var blocks: [Block] = []
    /// The messages to replace, in the order of `outputs` and of their offsets.
    private var uses: [(output: Int, offset: Int, block: Int)] = []
    private var rewritten = ByteBuffer()
    private let expansions: [Expansion]
    /// The expansions that were made ahead and have not been taken.
    private var ready = 0..<0
    private var creditBytes = 0
    private var creditedAt: MonotonicTime = .zero

    private static let messageBytesMin = 384
    private static let ratioMax = 32
    /// The compression budget, about a tenth of a core, so that compression never limits the frames of a fast link. It
    /// does not apply to a congested link, or to the pieces of states, which are merged more slowly than compressed.
    private static let bytesPerMillisecond = 16 << 10
    private static let creditBytesMax = 1 << 20
    private static let bytesKept = 256 << 10
    /// Fewer bytes of input are not worth waking a thread for.
    private static var bytesPerLaneMin: Int { workLimit(16 << 10, small: 64) }

    init(on lanes: Lanes = .one) {
        self.lanes = lanes
        coders = (0..<lanes.count).map { _ in Coder() }
        expansions = (0..<lanes.count).map { _ in Expansion() }
    }

    /// Whether messages of this kind may be compressed: only frames, and pieces of large messages.
    static func admits(_ kind: MessageKind?) -> Bool { kind == .frames || kind == .piece }

    /// The whole message at the front of `bytes`, and its kind. Neither is verified.
    private static func firstMessage(of bytes: ByteView) -> (bytes: ByteView, kind: MessageKind?)? {
        guard let count = LinkMessage.byteCount(bytes), count > MessageEnvelope.prefixBytes, count <= bytes.count else {
            return nil
        }
        return (bytes.slice(0, count), MessageKind(rawValue: bytes[MessageEnvelope.prefixBytes]))
    }

    private static func itemsPerLaneMin(count: Int, bytes: Int) -> Int { count * bytesPerLaneMin / max(bytes, 1) + 1 }

    // MARK: Sending

    /// Includes the messages after `mark` in the next `compress`. Nothing may be consumed from the output until then.
    func add(_ output: UnsafeMutablePointer<ByteBuffer>, from mark: Int, isCongested: Bool) {
        if output.pointee.count - mark >= Self.messageBytesMin { outputs.append((output, mark, isCongested)) }
    }

    /// Replaces the added messages by their compressed forms, where that is worthwhile.
    func compress(_ now: Moment) {
        if outputs.isEmpty { return }
        let passed = now.monotonic - exchange(&creditedAt, with: now.monotonic)
        creditBytes = min(creditBytes + Int(min(max(passed, 0), 1000)) * Self.bytesPerMillisecond, Self.creditBytesMax)
        for index in outputs.indices { chooseMessages(ofOutput: index) }
        let itemsPerLaneMin = Self.itemsPerLaneMin(
            count: blocks.count, bytes: blocks.reduce(0) { $0 + $1.original.count })
        blocks.withUnsafeMutableBufferPointer { [lanes, coders] buffer in
            let blocks = buffer
            lanes.forEach(blocks.count, itemsPerLaneMin: itemsPerLaneMin) { index, lane in
                blocks[index].lane = lane
                blocks[index].sent = Self.compress(blocks[index].original, by: coders[lane])
            }
        }
        for index in outputs.indices { replaceMessages(ofOutput: index) }
        for block in blocks {
            coders[block.lane].bytes.removeAll()
            coders[block.lane].bytes.shrink(to: Self.bytesKept)
        }
        outputs.removeAll(keepingCapacity: true)
        blocks.removeAll(keepingCapacity: true)
        uses.removeAll(keepingCapacity: true)
    }

    private func chooseMessages(ofOutput index: Int) {
        let view = outputs[index].bytes.pointee.view
        var offset = outputs[index].mark
        while let (message, kind) = Self.firstMessage(of: view.dropFirst(offset)) {
            defer { offset += message.count }
            guard message.count >= Self.messageBytesMin, Self.admits(kind) else { continue }
            if let known = blocks.firstIndex(where: { $0.original == message }) {
                uses.append((index, offset, known))
                continue
            }
            if !outputs[index].isCongested, kind != .piece {
                guard creditBytes > 0 else { continue }
                creditBytes -= message.count
            }
            uses.append((index, offset, blocks.count))
            blocks.append(Block(original: message))
        }
    }

    private static func compress(_ message: ByteView, by coder: Coder) -> Range<Int> {
        let mark = coder.bytes.beginMessage(.compressed)
        let body = coder.bytes.count
        coder.bytes.append(littleEndian: UInt32(0))
        guard coder.zstd.compress(message, into: &coder.bytes) else {
            coder.bytes.truncate(to: mark)
            return mark..<mark
        }
        coder.bytes.patch(littleEndian: UInt32(coder.bytes.count - body - 4), at: body)
        while (coder.bytes.count - body) * ratioMax < message.count { coder.bytes.append(littleEndian: UInt64(0)) }
        coder.bytes.endMessage(mark)
        return mark..<coder.bytes.count
    }

    private func replaceMessages(ofOutput index: Int) {
        let (output, mark, _) = outputs[index]
        var offset = mark
        for use in uses where use.output == index && !blocks[use.block].sent.isEmpty {
            let block = blocks[use.block]
            rewritten.append(output.pointee.view.slice(offset, use.offset - offset))
            rewritten.append(coders[block.lane].bytes.view.slice(block.sent.lowerBound, block.sent.count))
            offset = use.offset + block.original.count
        }
        guard offset > mark else { return }
        rewritten.append(output.pointee.view.dropFirst(offset))
        output.pointee.truncate(to: mark)
        output.pointee.append(rewritten.view)
        rewritten.removeAll()
        rewritten.shrink(to: Self.bytesKept)
    }

    // MARK: Receiving

    /// Forgets what was expanded ahead. Call before the input may change.
    func endInput() { ready = 0..<0 }

    /// The message in a compressed one, and its size; nil if it is invalid. It is valid until the next call.
    ///
    /// `following` is the input after it. The compressed messages there are expanded at the same time, for later calls,
    /// up to `countMax` in all.
    func expand(_ body: ByteView, following: ByteView = .empty, countMax: Int = 1) -> (LinkMessage, byteCount: Int)? {
        if ready.isEmpty || expansions[ready.lowerBound].body.start != body.start {
            ready = 0..<findBodies(body, following: following, countMax: min(countMax, expansions.count))
            let bytes = ready.reduce(0) { $0 + expansions[$1].body.count }
            lanes.forEach(ready.count, itemsPerLaneMin: Self.itemsPerLaneMin(count: ready.count, bytes: bytes)) {
                Self.expand(expansions[$0], by: coders[$1].zstd)
            }
        }
        let expansion = expansions[ready.removeFirst()]
        return expansion.message.map { ($0, expansion.bytes.count) }
    }

    private func findBodies(_ first: ByteView, following: ByteView, countMax: Int) -> Int {
        expansions[0].body = first
        var count = 1
        var rest = following
        while count < countMax, let (message, kind) = Self.firstMessage(of: rest) {
            rest = rest.dropFirst(message.count)
            guard kind == .compressed else { continue }
            expansions[count].body = message.dropFirst(MessageEnvelope.prefixBytes + 1)
            count += 1
        }
        return count
    }

    private static func expand(_ expansion: Expansion, by zstd: Zstd) {
        var reader = ByteReader(expansion.body)
        let block = reader.view(Int(reader.littleEndian(UInt32.self)))
        let bytesMax = min(expansion.body.count * ratioMax, MessageEnvelope.prefixBytes + MessageEnvelope.wholeBytesMax)
        expansion.bytes.removeAll()
        expansion.message = nil
        guard reader.isValid, zstd.decompress(block, bytesMax: bytesMax, into: &expansion.bytes),
            let (message, byteCount, _) = try? LinkMessage.decode(expansion.bytes.view, bytesMax: bytesMax),
            byteCount == expansion.bytes.count, admits(message.kind)
        else { return }
        expansion.message = message
    }
}
