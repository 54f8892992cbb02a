/// The packed cells of a list or a document, or the packed entries of a stream, in the order of their names.
///
/// The cells need no table slot and no tree item. A search by name tries both ends first, where pushes and pops happen.
import A2Base
import A2CIntrinsics
import A2CRDT

struct CellSequence {
    private var blocks = BlockLookup()
    private var templates = FieldTemplates()
    private var prefixes = NamePrefixes()
    let memory: BlockMemory
    private let isStream: Bool
    private let isDocument: Bool
    private let packing: Packing

    init(_ type: ValueType, _ packing: Packing, memory: BlockMemory) {
        self.memory = memory
        isStream = type == .stream
        isDocument = type.hasRootCell
        self.packing = packing
    }

    @inline(__always) var count: Int { blocks.cellCount }

    @inline(__always)
    var footprintBytes: Int { blocks.footprintBytes &+ templates.footprintBytes &+ prefixes.footprintBytes }

    /// Whether a document's root cell is packed. The root is the only packed cell without a name prefix.
    var hasRoot: Bool { count > prefixes.cellCount }

    /// The only block of a list that has exactly one, or of a document without packed edits; otherwise nil.
    @inline(__always)
    var onlyBlock: SequenceBlock? {
        !isStream && prefixes.isEmpty && blocks.high - blocks.low == 1 ? blocks[blocks.low] : nil
    }

    /// Makes `block` the sequence's only block. The sequence must be empty.
    mutating func adopt(_ block: SequenceBlock) { blocks.insert(block, at: 0) }

    /// Frees up to `blocksMax` blocks. Returns true once everything is freed.
    mutating func free(blocksMax: Int) -> Bool {
        for _ in 0..<min(blocksMax, blocks.high - blocks.low) { blocks.remove(at: blocks.high - 1).free(in: memory) }
        guard blocks.isEmpty else { return false }
        templates.removeAll()
        return prefixes.isEmpty || prefixes.free(countMax: blocksMax)
    }

    /// See `PackedCells.moveBlock`.
    mutating func moveBlock(at index: Int, _ mover: inout BlockRelocator) -> Bool {
        guard index < blocks.high - blocks.low else { return false }
        blocks.change(blocks.low + index) { $0.move(&mover) }
        return true
    }

    // MARK: reading

    /// The result of a search. Valid until the next change.
    struct Spot {
        fileprivate let name: SequenceName
        fileprivate let slot: Int
        /// The first cell that does not sort before the name. Nil after the last block.
        fileprivate let cursor: SequenceBlock.Cursor?
        /// The stamp of the cell with the searched name; nil if there is no such cell.
        let stamp: Stamp?
    }

    func locate(_ bytes: ByteView) -> Spot {
        countVisit()
        let name = isDocument ? SequenceName(bytes, among: prefixes) : SequenceName(bytes, isOfStream: isStream)
        var low = blocks.low
        var high = blocks.high - 1
        let order = blocks.isEmpty ? -1 : blocks[high].last.compare(to: name)
        if order < 0 { return Spot(name: name, slot: blocks.high, cursor: nil, stamp: nil) }
        if order == 0 {
            let last = blocks[high].last
            return Spot(name: name, slot: high, cursor: last, stamp: Stamp(rawValue: last.head.stamp))
        }
        if let (slot, known) = blocks.marked, blocks[slot].first.compare(to: name) < 0,
            blocks[slot].last.compare(to: name) >= 0
        {
            return spot(of: name, slot, blocks[slot].search(name, from: known))
        }
        var probe = low
        while low < high {
            if blocks[probe].last.compare(to: name) >= 0 { high = probe } else { low = probe + 1 }
            probe = probe == blocks.low ? high - 1 : (low + high) / 2
        }
        return spot(of: name, low, blocks[low].search(name))
    }

    @inline(__always)
    private func spot(of name: SequenceName, _ slot: Int, _ cursor: SequenceBlock.Cursor) -> Spot {
        blocks.mark(cursor, in: slot)
        let stamp = cursor.compare(to: name) == 0 ? Stamp(rawValue: cursor.head.stamp) : nil
        return Spot(name: name, slot: slot, cursor: cursor, stamp: stamp)
    }

    /// The number of cells that sort before the name.
    func countBefore(_ name: ByteView) -> Int {
        if isStream, name.isEmpty || name[0] < StreamName.entryMark { return 0 }
        let spot = locate(name)
        return spot.cursor.map { blocks.cellCount(before: spot.slot) + $0.index } ?? count
    }

    @inline(__always)
    private func cell(_ cursor: SequenceBlock.Cursor, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell {
        let head = cursor.head
        let name =
            prefixes.isEmpty
            ? head.name(body: cursor.body, scratch) : prefixes.name(of: head, body: cursor.body, scratch)
        var cell = PackedCell(name: name, stamp: Stamp(rawValue: head.stamp))
        cell.text = cursor.text
        if head.shape > 0xFFFF {
            cell.text = templates.value(of: head, body: cell.text, scratch + SequenceName.bytesMax)
        }
        cell.id = UInt(bitPattern: cursor.body)
        return cell
    }

    @inline(__always)
    func cell(at spot: Spot, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell? {
        spot.stamp == nil ? nil : spot.cursor.map { cell($0, scratch) }
    }

    func cell(at place: Int, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell {
        precondition(place >= 0 && place < count, "cell \(place) of \(count)")
        let (slot, index) = blocks.find(place)
        return cell(cursor(at: index, in: slot), scratch)
    }

    @inline(__always)
    private func cursor(at index: Int, in slot: Int) -> SequenceBlock.Cursor {
        if index == 0 { return blocks[slot].first }
        let cursor = blocks[slot].cursor(at: index, from: blocks.marked.flatMap { $0.slot == slot ? $0.cursor : nil })
        blocks.mark(cursor, in: slot)
        return cursor
    }

    @inline(always)
    private func visitCursors(_ places: Range<Int>, reversed: Bool, _ body: (SequenceBlock.Cursor) -> Bool) {
        precondition(places.lowerBound >= 0 && places.upperBound <= count, "places \(places) of \(count)")
        if places.isEmpty { return }
        var (slot, index) = blocks.find(reversed ? places.upperBound - 1 : places.lowerBound)
        var cursor = self.cursor(at: index, in: slot)
        var left = places.count
        index = reversed ? 0 : blocks[slot].count - 1
        while body(cursor), left > 1 {
            left &-= 1
            if cursor.index != index {
                if reversed { cursor.move(backwards: true) } else { cursor.move(backwards: false) }
                continue
            }
            countVisit()
            slot += reversed ? -1 : 1
            cursor = reversed ? blocks[slot].last : blocks[slot].first
            index = reversed ? 0 : blocks[slot].count - 1
        }
    }

    /// Visits the cells at these positions until `body` returns false.
    @inline(__always)
    func visit(_ places: Range<Int>, reversed: Bool, _ body: (PackedCell) -> Bool) {
        PackedCell.withScratch { scratch in visitCursors(places, reversed: reversed) { body(cell($0, scratch)) } }
    }

    /// Like `visit`, but passes only the values. For lists.
    @inline(__always)
    func visitTexts(_ places: Range<Int>, reversed: Bool, _ body: (ByteView) -> Bool) {
        visitCursors(places, reversed: reversed) { body($0.text) }
    }

    /// Visits the stamps of the cells until `body` returns false.
    func visitStamps(_ body: (Stamp) -> Bool) {
        visitCursors(0..<count, reversed: false) { body(Stamp(rawValue: $0.head.stamp)) }
    }

    // MARK: changing

    /// Adds or replaces the cell. Returns false, and changes nothing, if a block cannot hold it.
    mutating func put(_ cell: PackedCell, at spot: Spot) -> Bool {
        guard cell.kind == .text, !isStream || spot.name.prefix != 0 else { return false }
        if isDocument { return put(inDocument: cell, at: spot) }
        var head = spot.name.head(stamp: cell.stamp)
        PackedCell.withScratch { scratch in
            var body = cell.text
            var spot = spot
            if spot.stamp != nil {
                remove(at: spot)
                spot = locate(cell.name)
            }
            if isStream {
                body = templates.body(of: cell.text, &head, scratch)
            } else if head.prefix == 0 {
                a2_memory_copy(scratch, cell.name.start, cell.name.count)
                a2_memory_copy(scratch + cell.name.count, body.start, body.count)
                body = ByteView(start: scratch, count: cell.name.count + body.count)
            }
            head.bodyBytes = UInt32(truncatingIfNeeded: body.count)
            while !insert(head, body, spot.slot, before: spot.cursor) { spot = locate(cell.name) }
        }
        return true
    }

    /// Like `put(_:at:)`, for a document. Its root cell may be larger than other cells, and has no name prefix.
    @inline(never)
    private mutating func put(inDocument cell: PackedCell, at former: Spot) -> Bool {
        let prefix = cell.name.slice(0, NamePrefixes.length(in: cell.name))
        guard prefix.isEmpty ? cell.name == ValueType.rootCellName : cell.byteCount <= packing.cellBytesMax else {
            return false
        }
        remove(at: former)
        var spot = former.stamp == nil ? former : locate(cell.name)
        var previous = spot.slot > blocks.low ? blocks[spot.slot - 1].last : nil
        if let next = spot.cursor, next.index > 0 {
            previous = next
            previous?.move(backwards: true)
        }
        let rest = cell.name.dropFirst(prefix.count)
        var head = SequenceName(rest, isOfStream: false).head(stamp: cell.stamp)
        head.serial = prefixes.retain(prefix, neighbours: (previous?.head.serial ?? 0, spot.cursor?.head.serial ?? 0))
        let nameBytes = head.prefix == 0 ? rest.count : 0
        head.bodyBytes = UInt32(nameBytes + cell.text.count)
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Int(head.bodyBytes) + 1) { buffer in
            guard let start = buffer.baseAddress else { preconditionFailure("no scratch memory") }
            a2_memory_copy(start, rest.start, nameBytes)
            a2_memory_copy(start + nameBytes, cell.text.start, cell.text.count)
            let body = ByteView(start: start, count: Int(head.bodyBytes))
            while !insert(head, body, spot.slot, before: spot.cursor) { spot = locate(cell.name) }
        }
        return true
    }

    /// The cursor of the first or last cell. The sequence must not be empty.
    @inline(__always)
    func cursor(at end: ListEnd) -> SequenceBlock.Cursor {
        end == .left ? blocks[blocks.low].first : blocks[blocks.high - 1].last
    }

    /// The head of a stream's last entry. Nil unless all entries are in one lane, and the head holds the entry's
    /// number, as it does with a field template.
    var lastOfOnlyLane: CellHead? {
        guard count > 0, case let last = cursor(at: .right).head, last.shape > 0xFFFF else { return nil }
        return cursor(at: .left).head.prefix == last.prefix ? last : nil
    }

    /// Adds an element at one end of a list, which must not be empty. Returns false, and changes nothing, unless the
    /// element's name is regular and sorts beyond that end.
    @inline(__always)
    mutating func push(_ cell: PackedCell, _ end: ListEnd) -> Bool {
        let name = SequenceName(cell.name, isOfStream: false)
        let outermost = cursor(at: end)
        guard name.prefix != 0, outermost.compare(to: name) == (end == .left ? 1 : -1) else { return false }
        var head = name.head(stamp: cell.stamp)
        head.bodyBytes = UInt32(truncatingIfNeeded: cell.text.count)
        return insert(head, cell.text, end == .left ? blocks.low : blocks.high, before: end == .left ? outermost : nil)
    }

    @inline(__always)
    mutating func pop(_ end: ListEnd) { remove(cursor(at: end), in: end == .left ? blocks.low : blocks.high - 1) }

    /// A document's blocks hold half as many cells, because its readers search for many names, and each search walks a
    /// part of a block.
    @inline(__always) private var blockCellsMax: Int { packing.blockCellsMax &>> (isDocument ? 1 : 0) }

    /// Whether the block at `slot` can take a cell with this head. The lanes of a stream share no block, so that an
    /// entry is always added at the end of a block.
    @inline(__always)
    private func hasRoom(_ slot: Int, _ head: CellHead) -> Bool {
        let block = blocks[slot]
        return block.count < blockCellsMax
            && block.content.count &+ Int(head.bodyBytes) <= packing.blockBytesMax
            && (!isStream || block.first.head.prefix == head.prefix)
    }

    /// Inserts a cell before `next`. Returns false if it has split a full block instead; the caller must then search
    /// again.
    @inline(__always)
    private mutating func insert(_ head: CellHead, _ body: ByteView, _ slot: Int, before next: SequenceBlock.Cursor?)
        -> Bool
    {
        let isBetweenBlocks = (next?.index ?? 0) == 0
        let appends = isBetweenBlocks && slot > blocks.low && hasRoom(slot - 1, head)
        if appends || next != nil && hasRoom(slot, head) {
            blocks.change(appends ? slot - 1 : slot) { $0.insert(head, body, before: appends ? nil : next, in: memory) }
            return true
        }
        if isBetweenBlocks { addBlock(head, body, at: slot) } else { split(slot) }
        return isBetweenBlocks
    }

    @inline(never)
    private mutating func addBlock(_ head: CellHead, _ body: ByteView, at slot: Int) {
        for neighbour in max(slot - 1, blocks.low)..<min(slot + 1, blocks.high) {
            blocks.change(neighbour) { $0.trim(in: memory) }
        }
        let isFirst = slot == blocks.low && !blocks.isEmpty
        blocks.insert(
            SequenceBlock(
                first: head, last: head, count: 1, content: body, roomBefore: isFirst ? 64 : 0,
                roomAfter: isFirst ? 0 : 64, in: memory), at: slot)
    }

    @inline(never)
    private mutating func split(_ slot: Int) {
        var second = blocks[slot]
        blocks.change(slot) { second = $0.split(in: memory) }
        blocks.insert(second, at: slot + 1)
    }

    /// Removes the cell, if there is one.
    mutating func remove(at spot: Spot) {
        guard spot.stamp != nil, let cursor = spot.cursor else { return }
        let firstBody = blocks[spot.slot].first.body
        let blockCount = blocks.high - blocks.low
        var previous = cursor
        if cursor.index > 0 { previous.move(backwards: true) }
        remove(cursor, in: spot.slot)
        // Bookmark the position, because a write of the same cell often follows.
        if blocks.high - blocks.low == blockCount { blocks.mark(previous, in: spot.slot, firstBody: firstBody) }
    }

    private mutating func remove(_ cursor: SequenceBlock.Cursor, in slot: Int) {
        if !prefixes.isEmpty { prefixes.release(cursor.head.serial) }
        guard blocks[slot].count > 1 else {
            blocks.remove(at: slot).free(in: memory)
            if blocks.isEmpty { templates.removeAll() }
            return
        }
        blocks.change(slot) { $0.remove(cursor, in: memory) }
        guard blocks[slot].count * 2 < blockCellsMax else { return }
        if !joinIfSparse(slot) { _ = joinIfSparse(slot - 1) }
    }

    /// Joins the block with the next one if they fill at most three quarters of one.
    @inline(__always)
    private mutating func joinIfSparse(_ slot: Int) -> Bool {
        guard slot >= blocks.low, slot + 1 < blocks.high else { return false }
        let block = blocks[slot]
        let next = blocks[slot + 1]
        guard (block.count + next.count) * 4 <= blockCellsMax * 3,
            (block.content.count + next.content.count) * 4 <= packing.blockBytesMax * 3,
            !isStream || block.first.head.prefix == next.first.head.prefix
        else { return false }
        let index = slot - blocks.low
        _ = blocks.remove(at: slot + 1)
        blocks.change(blocks.low + index) { $0.join(next, in: memory) }
        return true
    }

    mutating func removeAll(where isRemoved: (Stamp) -> Bool, _ removed: (PackedCell) -> Void) {
        var former = self
        blocks = BlockLookup()
        PackedCell.withScratch { scratch in
            former.visitCursors(0..<former.count, reversed: false) { cursor in
                if isRemoved(Stamp(rawValue: cursor.head.stamp)) {
                    removed(cell(cursor, scratch))
                    prefixes.release(cursor.head.serial)
                } else {
                    let body = ByteView(start: cursor.body, count: Int(cursor.head.bodyBytes))
                    _ = insert(cursor.head, body, blocks.high, before: nil)
                }
                return true
            }
        }
        former.templates = FieldTemplates()
        former.prefixes = NamePrefixes()
        _ = former.free(blocksMax: .max)
    }

    /// Gives all cells this stamp. They must all have the stamp zero.
    func setStamps(to stamp: Stamp) {
        blocks.forgetMark()
        for slot in blocks.low..<blocks.high { blocks[slot].setStamps(to: stamp) }
    }
}
