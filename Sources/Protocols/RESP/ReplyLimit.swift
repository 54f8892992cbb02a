/// The limit on a reply while it is being built.
///
/// A writer asks its `admits` whenever its buffer has to grow or a block is spliced in, so a write that fits costs nothing
/// more. After the first refusal it drops what does not fit, and no handler has to check. The owner of the writer sees
/// `hasOverflowed` and discards the output.
import A2Base

/// The size that the unsent output of a writer is about to reach.
public struct ReplyDemand: Sendable {
    /// Memory that the writer itself allocates.
    public let ownBytes: Int
    /// The bytes of the value blocks that the output keeps alive. They cost no extra memory as long as they are still
    /// the values of keys.
    public let heldBytes: Int
    /// Bytes to send.
    public let outputBytes: Int
}

/// The distinct blocks that were spliced in since the output last had none.
struct HeldBlocks {
    private(set) var bytes = 0
    private var tokens: Set<UInt> = []

    /// Up to this total, a block that is spliced in twice is counted twice, so that typical replies need no set of
    /// tokens.
    private static var untrackedBytesMax: Int { 1 << 20 }

    mutating func add(bytes count: Int, token: UInt) {
        if bytes + count <= Self.untrackedBytesMax || tokens.insert(token).inserted { bytes += count }
    }
}

extension ReplyWriter {
    /// Makes room for `length` more bytes in `buffer`. False where the limit refuses them.
    @inline(__always)
    public mutating func reserve(_ length: Int) -> Bool { buffer.writableCount >= length || grow(by: length) }

    @inline(never)
    private mutating func grow(by length: Int) -> Bool {
        guard requestGrowth(ownBytes: length, outputBytes: length) else { return false }
        buffer.reserve(length)
        return true
    }

    /// Whether the limit allows a block to be spliced in.
    public mutating func reserve(blockBytes count: Int, token: UInt) -> Bool {
        if hasOverflowed { return false }
        if segmentBytes == 0 { heldBlocks = HeldBlocks() }
        heldBlocks.add(bytes: count, token: token)
        return requestGrowth(ownBytes: 0, outputBytes: count)
    }

    /// Propagates an overflow from another writer whose output this one needs.
    public mutating func markOverflowed() { hasOverflowed = true }

    mutating func requestGrowth(ownBytes: Int, outputBytes addedBytes: Int) -> Bool {
        guard !hasOverflowed, let admits else { return !hasOverflowed }
        hasOverflowed = !admits(
            ReplyDemand(
                ownBytes: buffer.count + (segments.count - segmentsSent) * MemoryLayout<OutputSegment>.stride
                    + ownBytes,
                heldBytes: min(heldBlocks.bytes, segmentBytes + addedBytes), outputBytes: outputBytes + addedBytes))
        return !hasOverflowed
    }
}
