/// The collections of a partition: finding and making them, and what becomes of them when a frame has changed them.
import Base
import CRDT

/// What a partition knows of its collections besides their entries.
struct CollectionList {
    var count = 0
    /// Changed by the frame under way.
    var touched: [UnsafeMutablePointer<Collection>] = []
    /// Collections of which the sweep has found a part expired.
    var partlyExpired: [DatabaseKey] = []
    var overtaken: [OvertakenGroups] = []
    /// A key here has held two types: see ContestedKeys.
    var mayBeContested = false
    /// Cells that would have settled but for that.
    var contestedCells = WaitingKeys()
    /// Keys of two types of which the sweep would have freed something.
    var expiredContests: Set<DatabaseKey> = []
    /// Hashes that have fields with a deadline.
    var expiringHashes = 0
    /// Tables of large collections that are gone: their entries are freed in slices.
    var abandoned: [AbandonedTable] = []
    /// What they will give back, about: it counts as free already, or eviction would go on until it is.
    var abandonedBytes = 0
    /// What every `StagedCollection` here takes.
    var stagedBytes = 0

    var isEmpty: Bool { count == 0 }
}

struct AbandonedTable {
    let table: UnsafeMutablePointer<Table>
    let bytesPerEntry: Int
    /// Everything before it has been freed.
    var position: UInt64? = 0
}

extension Partition {
    /// The collection that a table is of; nil for a database's.
    @inline(__always)
    func collection(of table: UnsafeMutablePointer<Table>) -> UnsafeMutablePointer<Collection>? {
        if table >= tables, table < tables + databaseCount { return nil }
        return UnsafeMutableRawPointer(table).assumingMemoryBound(to: Collection.self)
    }

    func findCollection(_ type: ValueType, _ database: Int, _ key: ByteView, _ hash: UInt64) -> SlotPosition? {
        tables[database].find(hash) {
            $0.kind == .collection && $0.matches(key) && $0.collection.pointee.type == type
        }
    }

    /// The slot of the collection that a reader of the key sees at a time.
    @inline(__always)
    func shownCollection(
        _ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64
    ) -> SlotPosition? {
        guard let any = tables[database].find(hash, where: { $0.kind == .collection && $0.matches(key) }) else {
            return nil
        }
        let collection = any.entry.collection
        if !collection.pointee.isContested {
            return collection.count > 0 && !collection.isExpired(at: unixMilliseconds) ? any : nil
        }
        guard let winner = shownValue(database, key, hash, at: unixMilliseconds), winner.kind == .collection else {
            return nil
        }
        return tables[database].find(hash) { $0.address == winner.address }
    }

    /// The key's collection of this type. One that is not there is made, and goes again where nothing comes into it.
    mutating func makeCollection(
        _ type: ValueType, _ database: Int, _ key: ByteView, _ hash: UInt64, access: UInt32
    ) -> UnsafeMutablePointer<Collection> {
        if let found = findCollection(type, database, key, hash) { return found.entry.collection }
        let collection = allocateCollection(type, database, key, access: access)
        let table = changeableTable(database)
        hang(collection.pointee.owner, table, hash)
        table.pointee.setGone(collection.pointee.owner, true)
        noteNeighbours(database, key, hash)
        touch(collection)
        return collection
    }

    /// An empty one, whose entry stands in no table.
    mutating func allocateCollection(
        _ type: ValueType, _ database: Int, _ key: ByteView, access: UInt32
    ) -> UnsafeMutablePointer<Collection> {
        let owner = allocate(kind: .collection, key: key, valueLength: 8, deadline: nil, stamp: .zero, access: access)
        let collection = UnsafeMutablePointer<Collection>.allocate(capacity: 1)
        collection.initialize(
            to: Collection(table: Table(hashSeed: hashSeed), type: type, database: database, owner: owner))
        owner.collection = collection
        ownedBytes += Collection.bytes
        if type.isOrdered { makeOrder(of: collection) }
        collections.count += 1
        if type == .quota { quotas.counts.keys += 1 }
        return collection
    }

    /// The collection that a cell belongs to.
    func findCollection(of place: CellPlace) -> UnsafeMutablePointer<Collection>? {
        findCollection(place.type, place.database, place.key, hash(of: place.key))?.entry.collection
    }

    /// Where a cell stands in its collection's table.
    @inline(__always)
    func hash(of place: CellPlace, in collection: UnsafeMutablePointer<Collection>) -> UInt64 {
        place.part == .deadline ? collection.pointee.table.deadlineHash : hash(of: place.element)
    }

    /// To be called before a cell of the collection changes.
    @inline(__always)
    mutating func touch(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.isTouched { return }
        collection.pointee.isTouched = true
        collections.touched.append(collection)
    }

    /// By how much a database's count of keys lags behind what the frame under way has done to collections.
    func uncountedChange(_ database: Int) -> Int {
        var change = 0
        for collection in collections.touched where collection.pointee.database == database {
            let isGone = collection.count == 0
            if isGone != collection.pointee.owner.isGone { change += isGone ? -1 : 1 }
        }
        return change
    }

    // MARK: after a frame

    /// Brings the entries of changed collections up to date, and lets go of those that are empty. `stamp` is the frame's.
    @inline(__always)
    mutating func settleTouched(_ stamp: Stamp, isOwnFrame: Bool = false) {
        if !collections.touched.isEmpty { updateTouched(stamp, isOwnFrame) }
    }

    @inline(never)
    private mutating func updateTouched(_ stamp: Stamp, _ isOwnFrame: Bool) {
        while let collection = collections.touched.popLast() {
            collection.pointee.isTouched = false
            if collection.pointee.type == .quota || collection.pointee.database == QuotaLedger.database {
                quotas.noteChange(hash: hash(of: collection.pointee.owner.key))
            }
            collection.pointee.draftedCells = Chain()
            collection.pointee.isFlushed = false
            collection.pointee.writes = .none
            collection.pointee.earliest = .zero
            collection.pointee.latest = max(collection.pointee.latest, stamp)
            collection.pointee.draftedDeadline = 0
            collection.pointee.isRefilled = false
            if isOwnFrame { collection.pointee.isWrittenHere = true }
            if collection.pointee.table.count == 0 { forget(collection) } else { update(collection) }
        }
    }

    mutating func forget(_ collection: UnsafeMutablePointer<Collection>) {
        let (owner, database) = (collection.pointee.owner, collection.pointee.database)
        let hash = hash(of: owner.key)
        guard let position = tables[database].find(hash, where: { $0.address == owner.address }) else {
            preconditionFailure("a collection without a slot")
        }
        forget(position, changeableTable(database), hash)
    }

    private mutating func update(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.flaggedHorizon != 0 { flagElements(of: collection, before: 0) }
        if let order = collection.pointee.order {
            bringOrderUpToDate(of: collection)
            order.pointee.elementsNamed = 0
            letGoOfFieldDeadlines(collection)
        }
        tidyTable(of: collection)
        if collection.pointee.latest > collection.pointee.owner.stamp {
            collection.pointee.owner.stamp = collection.pointee.latest
        }
        if collection.pointee.mayHaveMarks { moveDeadline(of: collection) }
        let (owner, database) = (collection.pointee.owner, collection.pointee.database)
        if collection.pointee.isContested { return showWinner(database, owner.key, hash(of: owner.key)) }
        // Listeners may have heard that it has expired.
        let isGone = collection.count == 0 || owner.isGone && collection.isExpired(at: sweep.lookedMilliseconds)
        if isGone != owner.isGone { changeableTable(database).pointee.setGone(owner, isGone) }
    }

    /// What inserts would do: a table that only shrinks goes on moving too.
    private mutating func tidyTable(of collection: UnsafeMutablePointer<Collection>) {
        let table = collection.table
        let before = table.pointee.bucketBytes
        if table.pointee.isMoving {
            table.pointee.move(bucketsMax: 4, &arena, pages)
        } else {
            table.pointee.shrinkIfSparse(&arena, pages)
        }
        ownedBytes += table.pointee.bucketBytes - before
    }

    /// Gives the key's entry the deadline that the collection has.
    private mutating func moveDeadline(of collection: UnsafeMutablePointer<Collection>) {
        let old = collection.pointee.owner
        let marks = collection.marksCell?.entry
        let deadline = marks?.firstEndOfMarks
        collection.pointee.mayHaveMarks = marks != nil
        if let marks, deadline == nil, collection.count == 0 {
            let place = CellPlace(
                database: collection.pointee.database, key: old.key, type: collection.pointee.type, part: .deadline)
            noteOrphan(place, modified: marks.stamp)
        }
        if deadline == (old.hasDeadline ? old.deadlineMilliseconds : nil) { return }
        let table = changeableTable(collection.pointee.database)
        guard let position = table.pointee.find(hash(of: old.key), where: { $0.address == old.address }) else {
            preconditionFailure("a collection without a slot")
        }
        let owner = allocate(
            kind: .collection, key: old.key, valueLength: 8, deadline: deadline, stamp: old.stamp, access: old.access)
        owner.collection = collection
        collection.pointee.owner = owner
        if old.isGone { table.pointee.setGone(old, false) }
        countDeadline(table, hash(of: old.key), from: old.hasDeadline, to: deadline)
        position.point(at: owner)
        table.pointee.setGone(owner, collection.count == 0)
        freeShell(old)
    }

    /// Writes what peers' frames have left to this node.
    public mutating func writeAmendments(_ context: inout ExecutionContext) {
        removeLosersOfExpired(&context)
        removeExpiredParts(&context)
        removeOvertakenGroups(&context)
    }

    private mutating func removeExpiredParts(_ context: inout ExecutionContext) {
        for key in exchange(&collections.partlyExpired, with: []) {
            guard let collection = key.withPlace({ findCollection(of: $0) }) else { continue }
            withLifetime(of: collection, &context) { $0.removeExpiredPart() }
        }
    }

    @inline(__always)
    public var hasAmendments: Bool {
        !collections.partlyExpired.isEmpty || !collections.overtaken.isEmpty || !collections.expiredContests.isEmpty
    }
}
