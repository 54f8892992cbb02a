/// The cells of one collection. All code finds, visits, inserts and removes them through this type.
///
/// A cell is either packed into a block, or loose: an entry in the table. The cell with the lifetime marks is always loose. It
/// has no name, and a hash of its own.
import A2Base
import A2CRDT

struct CollectionStorage: ~Copyable {
    /// The first field, so that its address is the collection's: see `Partition.collection(of:)`.
    fileprivate var table: Table
    var packed: PackedCells

    init(_ type: ValueType, _ packing: Packing, hashSeed: UInt64, memory: BlockMemory) {
        table = Table(hashSeed: hashSeed)
        packed = PackedCells(type, packing, hashSeed: hashSeed, memory: memory)
    }

    /// All cells, including the marks and those that readers do not see.
    @inline(__always) var count: Int { table.count &+ packed.count }
    @inline(__always) var looseCount: Int { table.count }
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

    // MARK: loose cells

    @inline(__always)
    func find(_ name: ByteView, _ hash: UInt64) -> SlotPosition? { table.find(name, hash) }

    /// Returns the first loose cell that may have this hash and satisfies `accepts`. Cells with other hashes may be
    /// tested too.
    @inline(__always)
    func find(_ hash: UInt64, where accepts: (Entry) -> Bool) -> SlotPosition? { table.find(hash, where: accepts) }

    /// Visits the loose cells from a position to the end of its bucket. Returns the next position, or nil after the
    /// last bucket.
    @inline(__always)
    func visitLoose(_ position: UInt64, _ body: (SlotPosition) -> Void) -> UInt64? { table.visit(position, body) }

    /// Visits the whole bucket that contains the position, for random samples.
    @inline(__always)
    func visitBucket(with position: UInt64, _ body: (SlotPosition) -> Void) -> UInt64? {
        table.visitBucket(with: position, body)
    }

    @inline(__always)
    mutating func setGone(_ entry: Entry, _ isGone: Bool) { table.setGone(entry, isGone) }

    /// Takes a loose cell out of the table without freeing it. The caller must adjust the table's counts of gone and
    /// volatile cells, or discard the remaining cells.
    mutating func detach(_ entry: Entry, _ hash: UInt64, _ arena: inout Arena) {
        if let slot = table.find(hash, where: { $0.address == entry.address }) { detach(slot, hash, &arena) }
    }

    @inline(__always)
    mutating func detach(_ slot: SlotPosition, _ hash: UInt64, _ arena: inout Arena) {
        table.remove(slot, hash, &arena)
    }

    /// Continues a resize of the table, which otherwise only inserts do, or starts shrinking a sparse one. Returns the
    /// change of `bucketBytes`.
    @inline(__always)
    mutating func tidy(_ arena: inout Arena, _ pages: PageSource) -> Int {
        let before = table.bucketBytes
        if before == 0 { return 0 }
        if table.isMoving { table.move(bucketsMax: 4, &arena, pages) } else { table.shrinkIfSparse(&arena, pages) }
        return table.bucketBytes - before
    }

    func moveOverflowBuckets(at position: UInt64, _ mover: inout BlockRelocator) {
        table.moveOverflowBuckets(at: position, &mover)
    }

    /// Empties the table without freeing its entries.
    mutating func freeBuckets(_ partition: inout Partition) {
        if table.bucketBytes == 0 { return }
        partition.ownedBytes -= table.bucketBytes
        table.removeBuckets(&partition.arena, partition.pages)
    }

    // MARK: both forms

    @inline(__always)
    func prefetchBucket(_ hash: UInt64) {
        if table.count > 0 { table.prefetchBucket(hash) }
        packed.named.prefetchBucket(hash)
    }

    /// Prefetches the cell with this hash. Its bucket should have been prefetched earlier.
    @inline(__always)
    func prefetchCell(_ hash: UInt64) {
        if table.count > 0 { table.prefetchEntry(hash, secondLineOffset: 48) }
        packed.named.prefetchBlock(hash)
    }

    /// Unpacks the cells whose stamps match. Returns their new entries, which the caller adds to the collection's
    /// indexes.
    mutating func unpackAll(where matches: (Stamp) -> Bool, _ partition: inout Partition) -> [Entry] {
        var entries: [Entry] = []
        let before = packed.footprintBytes + table.bucketBytes
        packed.removeAll(where: matches) { entries.append($0.allocate(&partition)) }
        for entry in entries {
            table.insert(entry, hash: hash(of: entry.key), arena: &partition.arena, pages: partition.pages)
        }
        partition.ownedBytes += packed.footprintBytes + table.bucketBytes - before
        return entries
    }

    /// Visits the cells of a hash, set or sorted set in a range of hashes that begins at `position`; of a small one, all in
    /// their order. Returns the next position, or nil after the last.
    @inline(__always)
    func visitByHash(_ position: UInt64, loose: (SlotPosition) -> Void, packed body: (PackedCell) -> Void) -> UInt64? {
        if packed.isSmall, position == 0 {
            visitSmall(loose, body)
            return nil
        }
        if packed.count == 0 { return table.visit(position, loose) }
        let hashes = packed.named.hashes(ofBucketWith: position)
        let next = table.visit(position) { if hash(of: $0) <= hashes.upperBound { loose($0) } }
        let last = min(next.map { $0 - 1 } ?? .max, hashes.upperBound)
        let isWhole = hashes == position...last
        packed.named.visitBucket(with: position, placeholder: { _ in }) {
            if isWhole || position...last ~= hash(of: $0.name) { body($0) }
        }
        return last == .max ? nil : last + 1
    }

    @inline(__always)
    private func visitSmall(_ loose: (SlotPosition) -> Void, _ body: (PackedCell) -> Void) {
        var placed = 0
        packed.named.visitBucket(
            with: 0,
            placeholder: { name in
                guard let slot = table.find(name, hash(of: name)) else { return }
                placed += 1
                loose(slot)
            }, body)
        var position: UInt64? = placed < table.count ? 0 : nil
        while let at = position {
            position = table.visit(at) {
                if placed == 0 || isMarks($0) || !packed.named.locate($0.entry.key, 0).isPlaceholder { loose($0) }
            }
        }
    }

    /// Frees the packed blocks and the table's buckets. The loose cells must have been freed, and the storage must not
    /// be used afterwards.
    mutating func freeBlocksAndBuckets(_ partition: inout Partition) {
        partition.ownedBytes -= packed.footprintBytes
        _ = packed.free()
        freeBuckets(&partition)
    }

    /// Frees the storage's memory outside the partition's arena, except what the loose cells own. Call when the
    /// partition is destroyed.
    mutating func releaseArrays(_ pages: PageSource) {
        _ = packed.free()
        table.releaseArrays(pages)
    }

    var bucketBytes: Int { table.bucketBytes }

    /// Estimated from a sample of the loose cells.
    func footprintBytes(samplesMax: Int = Table.samplesDefault) -> Int {
        table.bucketBytes + table.entryBytes(samplesMax: samplesMax) + packed.footprintBytes
    }

    #if DEBUG
        var overflowBytes: Int { table.overflowBytes }
    #endif
}

extension UnsafeMutablePointer<Collection> {
    /// The cells that have an entry of their own, for code that treats keys and elements alike: handles, drafts and counters.
    @inline(__always)
    var looseCells: UnsafeMutablePointer<Table> { UnsafeMutableRawPointer(self).assumingMemoryBound(to: Table.self) }

    /// The collection must not have a cell of that name yet.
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

    /// Removes a loose cell and frees it.
    func remove(_ entry: Entry, _ partition: inout Partition) {
        let hash = pointee.storage.hash(of: entry.key)
        guard let slot = pointee.storage.find(hash, where: { $0.address == entry.address }) else {
            preconditionFailure("a cell that is not in its collection")
        }
        partition.forget(slot, looseCells, hash)
    }

    /// Moves all cells to a new storage on the heap, and leaves the collection empty. The caller owns the result.
    func detachCells(_ ownedBytes: inout Int) -> UnsafeMutablePointer<CollectionStorage> {
        emptyOrder(&ownedBytes)
        forgetClearIndex()
        let detached = UnsafeMutablePointer<CollectionStorage>.allocate(capacity: 1)
        detached.initialize(
            to: CollectionStorage(
                pointee.type, pointee.storage.packed.packing, hashSeed: pointee.storage.table.hashSeed,
                memory: pointee.storage.packed.named.memory))
        swap(&detached.pointee, &pointee.storage)
        return detached
    }

    /// Reverses `detachCells`. The loose cells written since must have been freed.
    func restoreCells(_ detached: UnsafeMutablePointer<CollectionStorage>, _ partition: inout Partition) {
        pointee.storage.freeBlocksAndBuckets(&partition)
        pointee.storage = detached.move()
        detached.deallocate()
        forgetOrder(&partition.ownedBytes)
    }

    @inline(never)
    func forEachLooseCell(_ body: (CellPlace, SlotPosition) -> Void) {
        var position: UInt64? = 0
        while let at = position { position = pointee.storage.visitLoose(at) { body(place(of: $0), $0) } }
    }
}

extension UnsafeMutablePointer<CollectionStorage> {
    /// The table of the cells that are not packed, with which the storage begins.
    var looseCells: UnsafeMutablePointer<Table> { UnsafeMutableRawPointer(self).assumingMemoryBound(to: Table.self) }

    /// Returns the storage that owns a table. The table must not be a database's.
    init(owning table: UnsafeMutablePointer<Table>) {
        self = UnsafeMutableRawPointer(table).assumingMemoryBound(to: CollectionStorage.self)
    }
}

extension Partition {
    /// Moves a database's keys to a new storage on the heap, for `abandon`, and leaves the database empty.
    mutating func detachKeys(database: Int) -> UnsafeMutablePointer<CollectionStorage> {
        let detached = UnsafeMutablePointer<CollectionStorage>.allocate(capacity: 1)
        detached.initialize(to: CollectionStorage(.set, .standard, hashSeed: hashSeed, memory: .heap))
        swap(&detached.pointee.table, &changeableTable(database).pointee)
        ownedBytes += detached.pointee.bucketBytes
        recountTableBytes()
        return detached
    }
}

extension UnsafeMutablePointer<Table> {
    /// Moves a database's table to the heap and leaves an empty one in its place.
    func detach() -> UnsafeMutablePointer<Table> {
        let detached = UnsafeMutablePointer<Table>.allocate(capacity: 1)
        detached.moveInitialize(from: self, count: 1)
        initialize(to: Table(hashSeed: detached.pointee.hashSeed))
        return detached
    }
}
