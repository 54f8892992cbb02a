/// The blocks of a sequence in their order, with a Fenwick tree over their cell counts.
///
/// The blocks have consecutive *slots*. They are stored in an array with room at both ends, and with gaps where blocks
/// were recently added or removed, as at the ends of a stream's lanes. Adding or removing a cell, finding one by its
/// place, and adding or removing a block at an end or a gap take amortized logarithmic time. Adding a block anywhere
/// else is linear in the number of blocks.
import A2Base

struct BlockLookup {
    private struct Item {
        var block: SequenceBlock
        /// A copy of the block's cell count, so that `reallocate` need not load the blocks.
        var count: Int
        /// The Fenwick tree's node. It is valid in unused items too.
        var sum: Int
    }

    /// Unused items between two blocks.
    private struct Gap {
        /// The slot of the block after the gap.
        var slot: Int
        var length: Int
    }

    /// The number of items is a power of two.
    private var items = UnsafeMutableBufferPointer<Item>(start: nil, count: 0)
    /// In ascending order, and ended by one with the slot Int.max. Nil if there are none.
    private var gapList: UnsafeMutablePointer<Gap>?
    /// The slot of the first block, which is also its index in `items`.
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
    subscript(slot: Int) -> SequenceBlock { items[item(of: slot)].block }

    /// The index in `items` of the block at this slot.
    @inline(__always)
    private func item(of slot: Int) -> Int {
        guard var gap = gapList else { return slot }
        var item = slot
        while gap.pointee.slot <= slot {
            item &+= gap.pointee.length
            gap += 1
        }
        return item
    }

    private func slot(ofItem item: Int) -> Int {
        guard var gap = gapList else { return item }
        var slot = item
        while gap.pointee.slot <= slot {
            slot &-= gap.pointee.length
            gap += 1
        }
        return slot
    }

    private var gaps: [Gap] {
        get {
            guard let gapList else { return [] }
            return (0...).lazy.map { gapList[$0] }.prefix { $0.slot != .max }.map(\.self)
        }
        set {
            gapList.take()?.deallocate()
            if newValue.isEmpty { return }
            gapList = .allocate(capacity: newValue.count + 1)
            gapList?.initialize(from: newValue + [Gap(slot: .max, length: 0)], count: newValue.count + 1)
        }
    }

    /// Each gap slows down every access by slot, and few blocks are quickly moved.
    private var gapsMax: Int { high - low < workLimit(64, small: 2) ? 0 : 16 }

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
        guard let bookmark, cursor.index > 0, cursor.index < items[item(of: slot)].count &- 1 else { return }
        let offset = cursor.body - (firstBody ?? self[slot].first.body)
        bookmark.pointee = Bookmark(slot: slot, head: cursor.head, offset: offset, index: cursor.index)
    }

    @inline(__always)
    func forgetMark() { bookmark?.pointee = nil }

    /// Lets `body` change a block, and updates the byte and cell counts.
    @inline(__always)
    mutating func change(_ slot: Int, _ body: (inout SequenceBlock) -> Void) {
        let item = item(of: slot)
        var block = items[item].block
        blockBytes &-= block.footprintBytes
        body(&block)
        blockBytes &+= block.footprintBytes
        items[item].block = block
        add(block.count &- items[item].count, toItem: item)
    }

    @inline(__always)
    private mutating func add(_ cells: Int, toItem item: Int) {
        forgetMark()
        cellCount &+= cells
        items[item].count &+= cells
        var node = item
        while node < items.count {
            items[node].sum &+= cells
            node |= node &+ 1
        }
    }

    /// The number of cells in the blocks before this one.
    func cellCount(before slot: Int) -> Int {
        var sum = 0
        var end = item(of: slot)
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
        let beforeLast = cellCount &- items[item(of: high &- 1)].count
        if place >= beforeLast { return (high &- 1, place &- beforeLast) }
        var item = 0
        var index = place
        var step = items.count / 2
        while step > 0 {
            if items[item + step - 1].sum <= index {
                index -= items[item + step - 1].sum
                item += step
            }
            step /= 2
        }
        return (slot(ofItem: item), index)
    }

    /// Inserts a block before the one at `slot`. The slots of all blocks may change.
    mutating func insert(_ block: SequenceBlock, at slot: Int) {
        let index = slot - low
        if !hasRoom(before: slot) { reallocate(withRoomBefore: slot) }
        if index == 0, low > 0 {
            low -= 1
        } else {
            if low + index < high { narrowGap(before: low + index) }
            high += 1
        }
        let item = item(of: low + index)
        items[item].block = block
        items[item].count = 0
        blockBytes += block.footprintBytes
        add(block.count, toItem: item)
    }

    private func hasRoom(before slot: Int) -> Bool {
        if slot == low { return low > 0 }
        return (slot == high ? items.count : item(of: slot)) > item(of: slot - 1) + 1
    }

    /// Gives the first item of the gap the number `slot`, and renumbers the later slots.
    private mutating func narrowGap(before slot: Int) {
        gaps = gaps.map { gap in
            gap.slot < slot ? gap : Gap(slot: gap.slot + 1, length: gap.length - (gap.slot == slot ? 1 : 0))
        }
        .filter { $0.length > 0 }
    }

    /// Removes the block at `slot` and returns it; the caller must free it. The slots of all other blocks may change.
    mutating func remove(at slot: Int) -> SequenceBlock {
        let item = item(of: slot)
        let block = items[item].block
        blockBytes -= block.footprintBytes
        add(-items[item].count, toItem: item)
        if gapList == nil, slot == low {
            low += 1
        } else if gapList == nil, slot == high - 1 {
            high -= 1
        } else {
            vacate(slot)
        }
        if isEmpty {
            items.deallocate()
            bookmark?.deallocate()
            self = BlockLookup()
        } else if (high - low) * 8 < items.count || gapList != nil && gaps.count > gapsMax {
            reallocate(withRoomBefore: low)
        }
        return block
    }

    /// Joins the item of this slot with the gaps or the room next to it.
    private mutating func vacate(_ slot: Int) {
        let former = gaps
        let length = former.reduce(1) { $0 + ($1.slot == slot || $1.slot == slot + 1 ? $1.length : 0) }
        // If the first block goes, the slots move up, so that the next block's slot is its index in `items`.
        let shift = slot == low ? length : 0
        let isInMiddle = slot > low && slot < high - 1
        gaps =
            former.filter { $0.slot < slot } + (isInMiddle ? [Gap(slot: slot, length: length)] : [])
            + former.filter { $0.slot > slot + 1 }.map { Gap(slot: $0.slot - 1 + shift, length: $0.length) }
        low += shift
        high += shift - 1
    }

    /// Moves the blocks to a new array, and divides its free items evenly among the ends and the gaps. An empty lookup
    /// gets room for one block.
    private mutating func reallocate(withRoomBefore slot: Int) {
        let former = self
        let used = high - low
        var gapSlots = gaps.map(\.slot)
        // Some of these may be idle, and the others return with their next block.
        if gapSlots.count >= gapsMax { gapSlots = [] }
        if slot > low, slot < high { gapSlots.insert(slot, at: gapSlots.count { $0 < slot }) }
        var capacity = 1
        while used > 0, capacity < used + used / 4 + 2 + gapSlots.count { capacity *= 2 }
        let share = (capacity - used) / (2 + gapSlots.count)
        let length = gapsMax == 0 ? 1 : share
        items = .allocate(capacity: capacity)
        low = share
        high = low + used
        gapList = nil
        gaps = gapSlots.map { Gap(slot: $0 - former.low + share, length: length) }
        for item in items.indices { items[item].sum = 0 }
        for index in 0..<used {
            var moved = former.items[former.item(of: former.low + index)]
            moved.sum = moved.count
            items.initializeElement(at: item(of: low + index), to: moved)
            if index % 64 == 63 { countVisit() }
        }
        for item in items.indices where item | (item &+ 1) < items.count {
            items[item | (item &+ 1)].sum &+= items[item].sum
        }
        former.items.deallocate()
        former.gapList?.deallocate()
        if bookmark == nil, used >= 4 {
            bookmark = .allocate(capacity: 1)
            bookmark?.initialize(to: nil)
        }
    }
}
