/// A lower bound on the deadlines in each range of a partition's key hashes, so that the sweep visits only ranges in which
/// something is due.
///
/// Tables are ordered by hash, so a range is a few buckets of each database, however the tables are resized. A deadline
/// that is removed or extended leaves its bound behind, which costs one visit. A hash field counts at its key's hash.

struct DeadlineIndex: ~Copyable {
    /// A complete binary tree from index 1. Each node is the minimum of its children, and the leaves are the ranges.
    private var bounds = UnsafeMutablePointer<Int64>.allocate(capacity: 2)
    private var rangeBits = 0

    private static var keysPerRangeMax: Int { 32 }
    /// Limits the time that `resize` takes.
    private static var rangeBitsMax: Int { 16 }

    init() { bounds.initialize(repeating: .max, count: 2) }

    deinit { bounds.deallocate() }

    var earliestMilliseconds: Int64 { bounds[1] }
    var footprintBytes: Int { (1 &<< rangeBits &- 1) &* 16 }

    @inline(always)
    private func leaf(of hash: UInt64) -> Int {
        Int(truncatingIfNeeded: (hash &>> 1 | 1 << 63) &>> UInt64(truncatingIfNeeded: 63 &- rangeBits))
    }

    @inline(always)
    func note(_ deadlineMilliseconds: Int64, hash: UInt64) {
        var node = leaf(of: hash)
        while node > 0, deadlineMilliseconds < bounds[node] {
            bounds[node] = deadlineMilliseconds
            node &>>= 1
        }
    }

    /// The first range of hashes that has a deadline at or before the given time, starting with the range that contains
    /// `position`; nil if there is none.
    func firstDue(from position: UInt64, at nowMilliseconds: Int64) -> ClosedRange<UInt64>? {
        var node = leaf(of: position)
        while bounds[node] > nowMilliseconds {
            // The next subtree to the right.
            node += 1
            node >>= node.trailingZeroBitCount
            if node == 1 { return nil }
        }
        while node < 1 << rangeBits { node = bounds[2 * node] <= nowMilliseconds ? 2 * node : 2 * node + 1 }
        let first = UInt64(node) << (64 - rangeBits)
        return first...(first | UInt64.max >> rangeBits)
    }

    /// Forgets the bound of a range. The caller notes its deadlines again, and does not resize until then.
    func clear(_ range: ClosedRange<UInt64>) {
        var node = leaf(of: range.lowerBound)
        bounds[node] = .max
        while node > 1 {
            node /= 2
            bounds[node] = min(bounds[2 * node], bounds[2 * node + 1])
        }
    }

    /// Adapts the number of ranges to the number of keys. When a range is split, its parts inherit its bound.
    mutating func resize(keyCount: Int) {
        let bits = min(Int.bitWidth - (keyCount / Self.keysPerRangeMax).leadingZeroBitCount, Self.rangeBitsMax)
        guard bits > rangeBits || bits < rangeBits - 1 || bits == 0 && rangeBits > 0 else { return }
        let resized = UnsafeMutablePointer<Int64>.allocate(capacity: 2 << bits)
        let keptCount = 2 << min(bits, rangeBits)
        resized.initialize(from: bounds, count: keptCount)
        for node in keptCount..<2 << bits { (resized + node).initialize(to: resized[node / 2]) }
        bounds.deallocate()
        bounds = resized
        rangeBits = bits
    }
}
