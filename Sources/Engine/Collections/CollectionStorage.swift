/// The cells of one collection. All code finds, visits, inserts and removes them through this type.
///
/// It has one form so far: a hash table with an entry for each cell. The cell with the lifetime marks has no name, and a hash
/// of its own.
import Base
import CRDT

struct CollectionStorage: ~Copyable {
    /// The first field, so that its address is the collection's: see `Partition.collection(of:)`.
    fileprivate var table: Table

    init(hashSeed: UInt64) { table = Table(hashSeed: hashSeed) }

    /// All cells, including the marks and those that readers do not see.
    @inline(__always) var count: Int { table.count }
    @inline(__always) var goneCount: Int { table.goneCount }
    /// Cells that have a deadline.
    @inline(__always) var volatileCount: Int { table.volatileCount }

    @inline(__always) var marksHash: UInt64 { table.deadlineHash }
    @inline(__always) func isMarks(_ slot: SlotPosition) -> Bool { table.isNameless(slot) }
    @inline(__always) func hash(of name: ByteView) -> UInt64 { keyHash(name, seed: table.hashSeed) }
    @inline(__always) func hash(of slot: SlotPosition) -> UInt64 { table.hash(of: slot) }
    @inline(__always) func hash(of place: CellPlace) -> UInt64 {
        place.part == .deadline ? marksHash : hash(of: place.element)
    }

    @inline(__always)
    func find(_ name: ByteView, _ hash: UInt64) -> SlotPosition? { table.find(name, hash) }

    /// Offers `accepts` the cells that may have this hash.
    @inline(__always)
    func find(_ hash: UInt64, where accepts: (Entry) -> Bool) -> SlotPosition? { table.find(hash, where: accepts) }

    /// Visits the cells from a position to the end of its bucket. Returns the next position, or nil after the last bucket.
    @inline(__always)
    func visit(_ position: UInt64, _ body: (SlotPosition) -> Void) -> UInt64? { table.visit(position, body) }

    /// Visits the whole bucket that contains the position, for random samples.
    @inline(__always)
    func visitBucket(with position: UInt64, _ body: (SlotPosition) -> Void) -> UInt64? {
        table.visitBucket(with: position, body)
    }

    @inline(__always)
    mutating func setGone(_ entry: Entry, _ isGone: Bool) { table.setGone(entry, isGone) }

    /// Takes a cell out without freeing it. The caller adjusts the counts, or discards the remaining cells.
    mutating func detach(_ entry: Entry, _ hash: UInt64, _ arena: inout Arena) {
        if let slot = table.find(hash, where: { $0.address == entry.address }) { table.remove(slot, hash, &arena) }
    }

    /// Continues a resize, which otherwise only inserts do. Returns the change of `bucketBytes`.
    @inline(__always)
    mutating func tidy(_ arena: inout Arena, _ pages: PageSource) -> Int {
        let before = table.bucketBytes
        if table.isMoving { table.move(bucketsMax: 4, &arena, pages) } else { table.shrinkIfSparse(&arena, pages) }
        return table.bucketBytes - before
    }

    var bucketBytes: Int { table.bucketBytes }
    /// Estimated from a sample of the cells.
    var footprintBytes: Int { table.bucketBytes + table.bytesPerEntry * table.count }

    #if DEBUG
        var overflowBytes: Int { table.overflowBytes }
    #endif
}

extension UnsafeMutablePointer<Collection> {
    /// The cells that have an entry of their own, for code that treats keys and elements alike: handles, drafts and counters.
    @inline(__always)
    var looseCells: UnsafeMutablePointer<Table> { UnsafeMutableRawPointer(self).assumingMemoryBound(to: Table.self) }

    /// The collection has no cell of that name.
    func insert(_ entry: Entry, _ hash: UInt64, _ partition: inout Partition) {
        partition.hang(entry, looseCells, hash)
    }

    /// Inserts a cell that was detached from this collection's former table.
    func reinsert(_ entry: Entry, _ hash: UInt64, _ partition: inout Partition) {
        entry.isOrdered = false
        insert(entry, hash, &partition)
        if entry.isGone { pointee.storage.table.countGone(entry, 1) }
        leaveOrder(entry, hash, &partition.ownedBytes)
    }

    /// Removes a cell and frees it.
    func remove(_ entry: Entry, _ partition: inout Partition) {
        let hash = pointee.storage.hash(of: entry.key)
        guard let slot = pointee.storage.find(hash, where: { $0.address == entry.address }) else {
            preconditionFailure("a cell that is not in its collection")
        }
        partition.forget(slot, looseCells, hash)
    }

    /// Leaves the collection empty. The caller owns the returned table.
    func detachCells(_ ownedBytes: inout Int) -> UnsafeMutablePointer<Table> {
        emptyOrder(&ownedBytes)
        forgetClearIndex()
        return looseCells.detach()
    }

    @inline(never)
    func forEachCell(_ body: (CellPlace, SlotPosition) -> Void) {
        var position: UInt64? = 0
        while let at = position { position = pointee.storage.visit(at) { body(place(of: $0), $0) } }
    }
}

extension UnsafeMutablePointer<Table> {
    /// Moves the table to the heap and leaves an empty one in its place.
    func detach() -> UnsafeMutablePointer<Table> {
        let detached = UnsafeMutablePointer<Table>.allocate(capacity: 1)
        detached.moveInitialize(from: self, count: 1)
        initialize(to: Table(hashSeed: detached.pointee.hashSeed))
        return detached
    }
}
