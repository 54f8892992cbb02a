/// The beginnings of names that neighbouring edits of a document share, so that a block holds only the rest of each name.
///
/// The name of an edit begins with its JSON node and its kind. The name of an array element that was inserted among
/// other inserts also shares most of its position with its neighbours. Cells with one prefix are adjacent, so a new
/// cell compares only its two neighbours.
///
/// Invariants:
///
/// - A cell names its prefix by `CellHead.serial`: the index of the slot plus one, or zero for none. Slots never move.
/// - A slot in use owns its `bytes`, and its `uses` is the number of cells that name it, at least one. Each `retain`
///   therefore needs exactly one `release`, after the last read of the cell's name.
/// - A free slot has no `bytes`. Its `uses` is instead a link in the list of free slots, which begins at `firstFree`
///   and ends with zero.
/// - `cellCount` is the sum of `uses` over the slots in use. The table is freed when it falls to zero.
///
/// The memory is managed by hand. A copy of this struct borrows the table, and is invalid once the table is freed.
import A2Base
import A2CIntrinsics

struct NamePrefixes {
    private struct Prefix {
        /// Nil in a slot that is free.
        var bytes: UnsafeMutablePointer<UInt8>?
        var count: UInt32
        /// The number of cells that use this prefix; in a free slot, the number of the next free slot.
        var uses: UInt32
    }

    private struct Table {
        var slots: [Prefix] = []
        var firstFree: UInt32 = 0
        var cellCount = 0
        var prefixBytes = 0
    }

    /// Nil while no cell has a prefix. Prefixes are numbered from 1.
    private var table: UnsafeMutablePointer<Table>?

    /// The shortest shared prefix: the part of an edit's name that gives its JSON node and its kind.
    static var bytesMin: Int { 21 }
    /// The length of a longer prefix is a multiple of this, so that names of similar lengths choose the same prefix.
    private static var stepBytes: Int { 32 }

    static func length(in name: ByteView) -> Int {
        name.count < bytesMin ? 0 : bytesMin + max(name.count - bytesMin - stepBytes, 0) / stepBytes * stepBytes
    }

    @inline(__always) var isEmpty: Bool { table == nil }
    var cellCount: Int { table?.pointee.cellCount ?? 0 }

    @inline(__always)
    var footprintBytes: Int {
        guard let table else { return 0 }
        return MemoryLayout<Table>.stride &+ table.pointee.slots.count &* MemoryLayout<Prefix>.stride
            &+ table.pointee.prefixBytes
    }

    /// The prefix with this number; empty for the number zero.
    subscript(number: UInt64) -> ByteView {
        guard number > 0, let prefix = table?.pointee.slots[Int(number) - 1], let bytes = prefix.bytes else {
            return .empty
        }
        return ByteView(start: bytes, count: Int(prefix.count))
    }

    /// Counts one more cell with this prefix, and returns its number. `neighbours` are the numbers of the adjacent cells.
    mutating func retain(_ prefix: ByteView, neighbours: (UInt64, UInt64)) -> UInt64 {
        if prefix.isEmpty { return 0 }
        let number = self[neighbours.0] == prefix ? neighbours.0 : self[neighbours.1] == prefix ? neighbours.1 : 0
        let table = self.table ?? .allocate(capacity: 1)
        if isEmpty { table.initialize(to: Table()) }
        self.table = table
        table.pointee.cellCount += 1
        if number > 0 {
            table.pointee.slots[Int(number) - 1].uses += 1
            return number
        }
        let bytes = UnsafeMutablePointer<UInt8>.allocate(capacity: prefix.count)
        a2_memory_copy(bytes, prefix.start, prefix.count)
        table.pointee.prefixBytes += Arena.roundedUp(prefix.count)
        let added = Prefix(bytes: bytes, count: UInt32(prefix.count), uses: 1)
        guard case let free = Int(table.pointee.firstFree), free > 0 else {
            table.pointee.slots.append(added)
            return UInt64(table.pointee.slots.count)
        }
        table.pointee.firstFree = exchange(&table.pointee.slots[free - 1], with: added).uses
        return UInt64(free)
    }

    @inline(never)
    mutating func release(_ number: UInt64) {
        guard number > 0, let table else { return }
        let slot = Int(number) - 1
        table.pointee.cellCount -= 1
        table.pointee.slots[slot].uses -= 1
        guard table.pointee.slots[slot].uses == 0 else { return }
        let free = Prefix(bytes: nil, count: 0, uses: exchange(&table.pointee.firstFree, with: UInt32(number)))
        discard(exchange(&table.pointee.slots[slot], with: free), table)
        if table.pointee.cellCount == 0 { _ = self.free(countMax: .max) }
    }

    /// Frees some prefixes, and returns whether none is left. No cell may be read afterwards.
    mutating func free(countMax: Int) -> Bool {
        guard let table else { return true }
        for _ in 0..<min(countMax, table.pointee.slots.count) { discard(table.pointee.slots.removeLast(), table) }
        guard table.pointee.slots.isEmpty else { return false }
        table.deinitialize(count: 1)
        table.deallocate()
        self.table = nil
        return true
    }

    private func discard(_ prefix: Prefix, _ table: UnsafeMutablePointer<Table>) {
        guard let bytes = prefix.bytes else { return }
        table.pointee.prefixBytes -= Arena.roundedUp(Int(prefix.count))
        bytes.deallocate()
    }

    /// Rebuilds the whole name of a cell, with its prefix, in `scratch`.
    @inline(never)
    func name(of head: CellHead, body: UnsafeMutablePointer<UInt8>, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView
    {
        let prefix = self[head.serial]
        let rest = head.name(body: body, scratch + prefix.count)
        a2_memory_copy(scratch, prefix.start, prefix.count)
        if head.prefix == 0 { a2_memory_copy(scratch + prefix.count, rest.start, rest.count) }
        return ByteView(start: scratch, count: prefix.count + rest.count)
    }
}
