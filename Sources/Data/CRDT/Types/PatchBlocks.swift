/// A list of patches in blocks, so that an insert moves only the patches of its own block.
///
/// A peer's patch sorts before all patches that were written while it was in flight. In a single array, inserting it
/// would move thousands of them on a busy key. A short list is one array without blocks.
import A2Base

public struct PatchBlocks: RandomAccessCollection, MutableCollection, Equatable, Sendable {
    private struct Block: Equatable {
        /// Never empty.
        var patches: [Patch]
        /// The position in the whole list that follows the block's last patch.
        var end: Int
    }

    private var earlier: [Block] = []
    /// The last patches of the list, which follow the blocks in `earlier`. Empty only if the whole list is empty.
    private(set) var latest: [Patch] = []

    /// A full block is divided into two of this size.
    private static var halfBlockCount: Int { 64 }

    public init() {}

    public init(_ patches: some Sequence<Patch>) {
        for patch in patches { append(patch) }
    }

    public static func == (left: Self, right: Self) -> Bool {
        // Arrays that share their storage are compared without a scan.
        left.count == right.count
            && (left.latest == right.latest && left.earlier == right.earlier || left.elementsEqual(right))
    }

    @inline(__always) public var startIndex: Int { 0 }
    @inline(__always) public var endIndex: Int { earlierCount &+ latest.count }
    @inline(__always) public var isEmpty: Bool { latest.isEmpty }
    @inline(always) private var earlierCount: Int { earlier.isEmpty ? 0 : earlier[earlier.count &- 1].end }

    /// An estimate that needs no scan.
    var storageBytes: Int {
        latest.storageBytes + earlier.storageBytes + earlierCount * MemoryLayout<Patch>.stride * 5 / 4
    }

    public subscript(position: Int) -> Patch {
        _read {
            if position >= earlierCount {
                yield latest[position - earlierCount]
            } else {
                let (block, offset) = place(of: position)
                yield earlier[block].patches[offset]
            }
        }
        _modify {
            if case let offset = position - earlierCount, offset >= 0 {
                yield &latest[offset]
            } else {
                let (block, offset) = place(of: position)
                yield &earlier[block].patches[offset]
            }
        }
    }

    private func place(of position: Int) -> (block: Int, offset: Int) {
        if position < earlier[0].end { return (0, position) }
        let block = firstPosition(below: earlier.count) { earlier[$0].end > position }
        return (block, position - start(of: block))
    }

    private func start(of block: Int) -> Int { block == 0 ? 0 : earlier[block - 1].end }

    /// The position of the first patch that is not earlier than `stamp`.
    func position(from stamp: Stamp) -> Int {
        if latest.isEmpty || latest[latest.count - 1].stamp < stamp { return count }
        if latest[latest.count - 1].stamp == stamp { return count - 1 }
        func isReached(_ patch: Patch) -> Bool {
            countVisit()
            return patch.stamp >= stamp
        }
        let block = firstPosition(below: earlier.count) {
            isReached(earlier[$0].patches[earlier[$0].patches.count - 1])
        }
        let patches = block < earlier.count ? earlier[block].patches : latest
        return start(of: block) + firstPosition(below: patches.count) { isReached(patches[$0]) }
    }

    @inline(always)
    private func firstPosition(below count: Int, where isReached: (Int) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if isReached(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }

    mutating func append(_ patch: Patch) { insert(patch, at: count) }

    mutating func insert(_ patch: Patch, at position: Int) {
        let half = Self.halfBlockCount
        if case let offset = position - earlierCount, offset >= 0 {
            latest.insert(patch, at: offset)
            guard latest.count == 2 * half else { return }
            earlier.append(Block(patches: Array(latest[..<half]), end: earlierCount + half))
            return latest.removeFirst(half)
        }
        let (block, offset) = place(of: position)
        earlier[block].patches.insert(patch, at: offset)
        for later in block..<earlier.count { earlier[later].end &+= 1 }
        guard earlier[block].patches.count == 2 * half else { return }
        let whole = earlier[block]
        earlier[block].patches = Array(whole.patches[half...])
        earlier.insert(Block(patches: Array(whole.patches[..<half]), end: whole.end - half), at: block)
    }

    mutating func removeAll(where isRemoved: (Patch) -> Bool) {
        latest.removeAll(where: isRemoved)
        if earlier.isEmpty { return }
        var end = 0
        for block in earlier.indices {
            earlier[block].patches.removeAll(where: isRemoved)
            end += earlier[block].patches.count
            earlier[block].end = end
        }
        earlier.removeAll { $0.patches.isEmpty }
        if latest.isEmpty, let last = earlier.popLast() { latest = last.patches }
    }
}
