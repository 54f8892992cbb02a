/// The blocks of a sequence in their order, with a Fenwick tree over their cell counts.
///
/// The blocks occupy consecutive slots of an array with room at both ends. Adding or removing a cell, and finding one by
/// position, take logarithmic time. Adding or removing a block in the middle is linear in the number of blocks.
import A2CIntrinsics

struct BlockLookup {
    private struct Item {
        var block: SequenceBlock
        /// A copy of the block's cell count, so that `sumUp` need not load the blocks.
        var count: Int
        /// The Fenwick tree's node. It is valid in unused slots too.
        var sum: Int
    }

    /// The number of items is a power of two.
    private var items = UnsafeMutableBufferPointer<Item>(start: nil, count: 0)
    private(set) var low = 0
    private(set) var high = 0
    /// The number of cells in all blocks.
    private(set) var cellCount = 0
    private var blockBytes = 0

    /// Caches the last cell found, because a command on the middle of a sequence looks for its cell several times, and
    /// each search walks half a block. Nil while there are few blocks. It is in the heap because readers set it too.
    private var bookmark: UnsafeMutablePointer<Bookmark?>?

    private struct Bookmark {
        let slot: Int
        let head: CellHead
        /// From the block's first cell, so that it stays valid when the block moves.
        let offset: Int
        let index: Int
    }

    @inline(__always) var isEmpty: Bool { low == high }
    var footprintBytes: Int { blockBytes &+ items.count &* MemoryLayout<Item>.stride }

    @inline(__always)
    subscript(slot: Int) -> SequenceBlock { items[slot].block }

    /// The position that `mark` last bookmarked; nil if there is none, or a block has changed since.
    @inline(__always)
    var marked: (slot: Int, cursor: SequenceBlock.Cursor)? {
        guard let mark = bookmark?.pointee else { return nil }
        let body = self[mark.slot].first.body + mark.offset
        return (mark.slot, SequenceBlock.Cursor(head: mark.head, body: body, index: mark.index))
    }

    /// Sets the bookmark, unless the cursor is at an end of its block, which needs no walk. `firstBody` is the address
    /// at which the block began when the cursor was made.
    @inline(__always)
    func mark(_ cursor: SequenceBlock.Cursor, in slot: Int, firstBody: UnsafeMutablePointer<UInt8>? = nil) {
        guard let bookmark, cursor.index > 0, cursor.index < items[slot].count &- 1 else { return }
        let offset = cursor.body - (firstBody ?? self[slot].first.body)
        bookmark.pointee = Bookmark(slot: slot, head: cursor.head, offset: offset, index: cursor.index)
    }

    @inline(__always)
    func forgetMark() { bookmark?.pointee = nil }

    /// Lets `body` change a block, and updates the byte and cell counts.
    @inline(__always)
    mutating func change(_ slot: Int, _ body: (inout SequenceBlock) -> Void) {
        var block = items[slot].block
        blockBytes &-= block.footprintBytes
        body(&block)
        blockBytes &+= block.footprintBytes
        items[slot].block = block
        add(block.count &- items[slot].count, at: slot)
    }

    @inline(__always)
    private mutating func add(_ cells: Int, at slot: Int) {
        forgetMark()
        cellCount &+= cells
        items[slot].count &+= cells
        var node = slot
        while node < items.count {
            items[node].sum &+= cells
            node |= node &+ 1
        }
    }

    /// The number of cells in the blocks before this one.
    func cellCount(before slot: Int) -> Int {
        var sum = 0
        var end = slot
        while end > 0 {
            sum &+= items[end &- 1].sum
            end &= end &- 1
        }
        return sum
    }

    /// The block with the cell at this position, and the cell's index there.
    @inline(__always)
    func find(_ place: Int) -> (slot: Int, index: Int) {
        if place < items[low].count { return (low, place) }
        let beforeLast = cellCount &- items[high &- 1].count
        if place >= beforeLast { return (high &- 1, place &- beforeLast) }
        var slot = 0
        var index = place
        var step = items.count / 2
        while step > 0 {
            if items[slot + step - 1].sum <= index {
                index -= items[slot + step - 1].sum
                slot += step
            }
            step /= 2
        }
        return (slot, index)
    }

    /// Inserts a block before the one at `slot`. The slots of all blocks may change.
    mutating func insert(_ block: SequenceBlock, at slot: Int) {
        var slot = slot
        if slot == low ? low == 0 : high == items.count {
            let former = low
            reallocate()
            slot += low - former
        }
        let isInMiddle = slot != low && slot != high
        if slot == low, low > 0 {
            low -= 1
            slot -= 1
        } else {
            move(slot..<high, by: 1)
            high += 1
        }
        items[slot].block = block
        items[slot].count = 0
        blockBytes += block.footprintBytes
        add(block.count, at: slot)
        if isInMiddle { sumUp() }
    }

    /// Removes the block at `slot` and returns it; the caller must free it. The slots of all other blocks may change.
    mutating func remove(at slot: Int) -> SequenceBlock {
        let block = items[slot].block
        blockBytes -= block.footprintBytes
        add(-items[slot].count, at: slot)
        if slot == low {
            low += 1
        } else {
            move(slot + 1..<high, by: -1)
            high -= 1
            if slot != high { sumUp() }
        }
        if isEmpty {
            items.deallocate()
            bookmark?.deallocate()
            self = BlockLookup()
        } else if (high - low) * 8 < items.count {
            reallocate()
        }
        return block
    }

    private func move(_ slots: Range<Int>, by distance: Int) {
        guard let first = items.baseAddress, !slots.isEmpty else { return }
        a2_memory_move(
            first + slots.lowerBound + distance, first + slots.lowerBound, slots.count * MemoryLayout<Item>.stride)
    }

    /// Centres the blocks in an array with room for another at each end; an empty lookup gets room for one.
    private mutating func reallocate() {
        let former = items
        let used = high - low
        var capacity = 1
        while used > 0, capacity < used + used / 4 + 2 { capacity *= 2 }
        items = .allocate(capacity: capacity)
        let start = (capacity - used) / 2
        for index in 0..<used { items.initializeElement(at: start + index, to: former[low + index]) }
        former.deallocate()
        if bookmark == nil, used >= 4 {
            bookmark = .allocate(capacity: 1)
            bookmark?.initialize(to: nil)
        }
        low = start
        high = start + used
        sumUp()
    }

    private func sumUp() {
        for slot in items.indices { items[slot].sum = slot >= low && slot < high ? items[slot].count : 0 }
        for slot in items.indices where slot | (slot &+ 1) < items.count {
            items[slot | (slot &+ 1)].sum &+= items[slot].sum
        }
    }
}
