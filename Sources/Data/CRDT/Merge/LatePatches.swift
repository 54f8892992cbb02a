/// Keeps a cached value up to date while patches arrive that precede thousands of others, as after a network partition.
///
/// Without this, each such patch discards the cache, and the next local write applies all patches again. A summary of the
/// later patches is made once instead. For overwrites it says who has last written each bit, so that a late patch writes
/// only the other bits. Appends would move the whole value, so only its length is kept, which is all that APPEND reads.
import A2Base

public struct LatePatches {
    /// The family of all shown patches from `first` on; nil without a summary.
    private var family: PatchFamily?
    private var first = Stamp.distantFuture
    /// The length of the value while appends are summarized.
    public private(set) var length: Int?
    /// For each eight bytes, the patches that are the last to have written some of their bits. Never iterated.
    private var writers: [Int: [(stamp: Stamp, bits: UInt64)]] = [:]

    /// Limits the summary to about 40 MB.
    private static var wordsMax: Int { 1 << 19 }

    public init() {}

    public var footprintBytes: Int { writers.count * 80 }

    /// Adds the patch at `index` of the cell to `shown`, which includes all the others, or else sets `shown` to nil.
    mutating func apply(patchAt index: Int, of cell: Cell, to shown: inout [UInt8]?) {
        let winner = cell.bases.isEmpty ? nil : 0
        let patch = cell.patches[index]
        guard cell.isShown(patch, winner) else { return }
        let knownLength = length ?? shown?.count
        var value = shown.take()
        if patch.stamp < first || patch.operations.family != family {
            if family != nil { discard() }
            guard let knownLength else { return }
            guard cell.isLate(patchAt: index) else {
                if var whole = value.take(), cell.apply(patchAt: index, winner: winner, to: &whole) { shown = whole }
                return
            }
            summarize(after: index, of: cell, winner: winner, length: knownLength)
        }
        switch family {
        case .appends:
            length? += patch.operations.appendedBytes
            // Near the size limit an APPEND may have had no effect.
            guard let length, Limits.admitsValue(bytes: length) else { return discard() }
            guard index == cell.patches.count - 1, var whole = value.take() else { return }
            for operation in patch.operations { operation.apply(to: &whole) }
            shown = whole
        case .overwrites:
            guard var whole = value.take(), hasRoom(for: patch) else { return discard() }
            note(patch) { PatchOperation.overwriteBits(offset: $0, pairs: [$1, $2]).apply(to: &whole) }
            shown = whole
        case .raises, nil: break
        }
    }

    /// Call when the cell changes by anything but an addition.
    public mutating func discard() { self = LatePatches() }

    private mutating func summarize(after index: Int, of cell: Cell, winner: Int?, length: Int) {
        guard let wanted = cell.patches[index].operations.family else { return }
        for later in cell.patches[(index + 1)...] where cell.isShown(later, winner) {
            countVisit()
            guard later.operations.family == wanted, hasRoom(for: later) else { return discard() }
            if wanted == .overwrites { note(later) { _, _, _ in } }
        }
        family = wanted
        first = cell.patches[index].stamp
        if wanted == .appends { self.length = length }
    }

    private func hasRoom(for patch: Patch) -> Bool {
        patch.operations.reduce(writers.count) { $0 + ($1.overwrittenBytes?.count ?? 0) / 8 + 2 } <= Self.wordsMax
    }

    /// Records an overwrite. Calls `write` for each of its bytes, with the mask of the bits that no later patch writes.
    private mutating func note(_ patch: Patch, write: (_ offset: Int, _ mask: UInt8, _ bits: UInt8) -> Void) {
        for operation in patch.operations {
            for (index, offset) in (operation.overwrittenBytes ?? 0..<0).enumerated() {
                let (mask, bits) = operation.overwrittenBits(ofByte: index)
                let shift = offset % 8 * 8
                let won = Self.claim(UInt64(mask) << shift, by: patch.stamp, &writers[offset / 8, default: []])
                write(offset, UInt8(won >> shift), bits)
            }
        }
    }

    /// Returns those of the bits of which the patch with this stamp is now the last writer.
    private static func claim(_ bits: UInt64, by stamp: Stamp, _ writers: inout [(stamp: Stamp, bits: UInt64)])
        -> UInt64
    {
        let won = writers.reduce(bits) { $1.stamp > stamp ? $0 & ~$1.bits : $0 }
        var own = won
        for index in writers.indices {
            if writers[index].stamp == stamp { own |= writers[index].bits }
            writers[index].bits &= ~own
        }
        writers.removeAll { $0.bits == 0 }
        if own != 0 { writers.append((stamp, own)) }
        return won
    }
}

extension PatchOperation {
    /// The bits that an overwrite sets in the byte at `index` of its `overwrittenBytes`, and their values.
    fileprivate func overwrittenBits(ofByte index: Int) -> (mask: UInt8, bits: UInt8) {
        switch self {
        case .setBit(let offset, let bit): (0x80 >> UInt8(offset % 8), bit ? 0xff : 0)
        case .overwrite(_, let bytes): (0xff, bytes[index])
        case .overwriteBits(_, let pairs): (pairs[2 * index], pairs[2 * index + 1])
        case .append, .raise, .replace: (0, 0)
        }
    }
}
