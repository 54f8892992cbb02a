/// Iteration over all cells of a partition, keys and elements alike, for digests, state transfer and removes.
import A2Base
import A2CRDT

extension Entry {
    /// Visits the cells of a key's value in any form, as `Partition.visitCells` does.
    @inline(__always)
    func forEachCell(database: Int, coldStore: @autoclosure () -> ColdStore?, _ body: (CellPlace, Entry) -> Void) {
        if isCold, !isColdAndPlain {
            forEachColdCell(database: database, in: coldStore(), body)
        } else if kind == .collection {
            forEachCell(database: database, body)
        } else {
            body(CellPlace(database: database, key: key), self)
        }
    }
}

extension Partition {
    /// Visits the cells, including collection elements, from a position to the end of its bucket. Returns the next
    /// bucket's position, or nil after the last. A packed or cold cell gets a temporary entry that is valid only in
    /// `body`, but a cold plain string is passed as its stub. Without `readsCold`, the other cold keys are skipped.
    @inline(__always)
    func visitCells(
        _ database: Int, from position: UInt64, readsCold: Bool = true, _ body: (CellPlace, Entry) -> Void
    ) -> UInt64? {
        tables[database].visit(position) { slot in
            guard readsCold || !slot.entry.isCold || slot.entry.isColdAndPlain else { return }
            slot.entry.forEachCell(database: database, coldStore: pages.coldStore, body)
        }
    }

    /// The places of all cells of a database, in the order of the walk.
    func cells(of database: Int) -> [DatabaseKey] {
        var places: [DatabaseKey] = []
        var names = SharedKeyNames()
        var position: UInt64? = 0
        while let at = position {
            position = visitCells(database, from: at) { place, _ in places.append(names.key(of: place)) }
        }
        return places
    }

    /// The entry of a key or a loose cell, whether visible or not. It may be a stub.
    func looseEntry(at place: CellPlace) -> Entry? {
        guard place.isInCollection else { return tables[place.database].find(place.key, hash(of: place.key))?.entry }
        guard let owner = owner(of: place), !owner.isClosed else { return nil }
        let collection = owner.collection
        return collection.pointee.storage.find(place.element, collection.pointee.storage.hash(of: place))?.entry
    }

    /// Calls `body` with the entry of the cell at `place`, or with nil if there is none. For a packed or cold cell, the
    /// entry is temporary and valid only in `body`. Without `needsText`, a cold plain string is passed as its stub.
    mutating func withEntry(at place: CellPlace, needsText: Bool = true, _ body: (Entry?) -> Void) {
        guard place.isInCollection, let collection = findCollection(of: place) else {
            let entry = looseEntry(at: place)
            guard let entry, entry.isCold, needsText || !entry.isColdAndPlain else { return body(entry) }
            return entry.forEachColdCell(database: place.database, in: pages.coldStore) { body($1) }
        }
        let hash = collection.pointee.storage.hash(of: place)
        let loose = collection.pointee.storage.find(place.element, hash)?.entry
        guard loose == nil, place.part == .element else { return body(loose) }
        PackedCell.withScratch { scratch in
            let spot = collection.pointee.storage.packed.locate(place.element, hash)
            guard let cell = collection.pointee.storage.packed.cell(at: spot, scratch) else { return body(nil) }
            cell.withEntry(body)
        }
    }

    /// Calls `body` with the cell's handle. A missing collection is created, and dropped again if it stays empty.
    mutating func withHandle(
        _ place: CellPlace, _ context: inout ExecutionContext, _ body: (KeyHandle) -> Void
    ) {
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in body(partition.handle(place, context)) }
        }
    }

    mutating func withHandle(
        _ key: DatabaseKey, _ context: inout ExecutionContext, _ body: (KeyHandle) -> Void
    ) {
        key.withPlace { withHandle($0, &context, body) }
    }
}

/// A scan of a partition's cells that can pause after any bucket, even inside a large collection. The cells of a
/// collection are consecutive.
struct CellCursor: Sendable {
    private var database = 0
    private var position: UInt64 = 0
    /// Large collections of the previous bucket that remain to be visited, and the position within the last one.
    private var collections: [DatabaseKey] = []
    private var positionInCollection = CellPosition()

    static let smallCollectionMax = 256

    func isAtEnd(_ partition: UnsafeMutablePointer<Partition>) -> Bool {
        database == partition.pointee.databaseCount && collections.isEmpty
    }

    /// The key length of the large collection being scanned; 0 outside one.
    var collectionNameBytes: Int { collections.last?.key.count ?? 0 }

    var isInCollection: Bool { !collections.isEmpty }

    /// Visits the cells of one bucket whose keys satisfy `wants`, which gets the database and the key's entry. If
    /// `reads` rejects a cold key, its value is not read from the tier, and the stub is visited instead.
    @inline(__always)
    mutating func step(
        _ partition: UnsafeMutablePointer<Partition>, wants: (Int, Entry) -> Bool = { _, _ in true },
        reads: (_ stub: Entry) -> Bool, _ body: (CellPlace, Entry) -> Void
    ) {
        if let key = collections.last { return step(in: key, partition, body) }
        let database = database
        var next: UInt64?
        if partition.pointee.tables[database].count > 0 {
            next = partition.pointee.tables[database].visit(position) { slot in
                if wants(database, slot.entry) { visit(slot.entry, database: database, partition, reads: reads, body) }
            }
        }
        position = next ?? 0
        if next == nil { self.database += 1 }
    }

    /// Visits a cold key that an earlier step skipped and deferred.
    mutating func step(
        to key: DeferredColdKeys.Key, _ partition: UnsafeMutablePointer<Partition>, reads: (_ stub: Entry) -> Bool,
        _ body: (CellPlace, Entry) -> Void
    ) {
        key.forEachValue(in: partition) { visit($0, database: Int(key.database), partition, reads: reads, body) }
    }

    /// Visits the cells of one key. A large collection is only queued, for the following steps.
    @inline(__always)
    private mutating func visit(
        _ entry: Entry, database: Int, _ partition: UnsafeMutablePointer<Partition>, reads: (_ stub: Entry) -> Bool,
        _ body: (CellPlace, Entry) -> Void
    ) {
        if entry.isCold, reads(entry) {
            return entry.forEachColdCell(database: database, in: partition.pointee.pages.coldStore, body)
        }
        guard entry.kind == .collection, !entry.isCold else {
            return body(CellPlace(database: database, key: entry.key), entry)
        }
        if entry.isClosed
            || entry.collection.pointee.storage.count <= Self.smallCollectionMax
                && !partition.pointee.faults.contains(.takesLargePaths)
        {
            return entry.forEachCell(database: database, body)
        }
        let type = entry.collection.pointee.type
        collections.append(DatabaseKey(CellPlace(database: database, key: entry.key, type: type, part: .whole)))
    }

    private mutating func step(
        in key: DatabaseKey, _ partition: UnsafeMutablePointer<Partition>, _ body: (CellPlace, Entry) -> Void
    ) {
        // The collection may have been removed or replaced since.
        let found = key.withPlace { partition.pointee.findCollection(of: $0) }
        let next = found?.visitCells(from: positionInCollection, &partition.pointee.ownedBytes, body)
        positionInCollection = next ?? CellPosition()
        if next == nil { collections.removeLast() }
    }
}

/// Where a walk of a collection's cells resumes. It stays valid while cells are written, packed and unpacked, so the walk
/// visits each cell that exists throughout exactly once.
public struct CellPosition: Sendable {
    fileprivate var hash: UInt64 = 0
    /// In a list or stream: the name of the next cell. Nil before the first.
    fileprivate var name: [UInt8]?

    public init() {}
}

extension UnsafeMutablePointer<Collection> {
    /// Visits all cells, visible or not, with a temporary entry for each packed one. A small hash's fields come in
    /// order.
    @inline(never)
    func forEachCell(_ body: (CellPlace, Entry) -> Void) {
        guard pointee.storage.packed.layout == .sequence else {
            var position: UInt64? = 0
            while let at = position { position = visitCells(byHash: at, body) }
            return
        }
        pointee.storage.packed.forEach { $0.withEntry { body(place(ofElement: $0.key), $0) } }
        forEachLooseCell { body($0, $1.entry) }
    }

    /// Like `forEachCell`, but visits only some cells, from `position` on. Returns the next position, or nil after the
    /// last.
    func visitCells(from position: CellPosition, _ ownedBytes: inout Int, _ body: (CellPlace, Entry) -> Void)
        -> CellPosition?
    {
        var next = CellPosition()
        if pointee.storage.packed.layout == .sequence {
            next.name = visitCells(byName: position.name, ElementRanks(self, &ownedBytes), body)
            return next.name == nil ? nil : next
        }
        guard let hash = visitCells(byHash: position.hash, body) else { return nil }
        next.hash = hash
        return next
    }

    private func visitCells(byHash position: UInt64, _ body: (CellPlace, Entry) -> Void) -> UInt64? {
        pointee.storage.visitByHash(
            position, loose: { body(place(of: $0), $0.entry) },
            packed: { $0.withEntry { body(place(ofElement: $0.key), $0) } })
    }

    private func visitCells(byName first: [UInt8]?, _ ranks: ElementRanks, _ body: (CellPlace, Entry) -> Void)
        -> [UInt8]?
    {
        if first == nil, let marks = marksCell { body(place(of: marks), marks.entry) }
        // Cells flagged as gone are not in the order, so finding them takes a scan. They are rare, and a longer step
        // amortizes that scan.
        let hasGone = pointee.storage.goneCount > 0
        let start = first?.withView { ranks.countBefore($0) } ?? 0
        let cellsMax = Swift.max(
            pointee.storage.packed.packing.blockCellsMax / 4, hasGone ? pointee.storage.looseCount : 0)
        let end = Swift.min(start + cellsMax, ranks.count)
        var next: [UInt8]?
        var index = start
        func visit(_ entry: Entry) -> Bool {
            if index == end { next = entry.key.array } else { body(place(ofElement: entry.key), entry) }
            index += 1
            return true
        }
        ranks.visit(start..<Swift.min(end + 1, ranks.count), reversed: false, loose: visit) { cell in
            cell.withEntry { _ = visit($0) }
            return true
        }
        guard hasGone else { return next }
        forEachLooseCell { place, slot in
            guard place.part == .element, slot.entry.isGone, first?.withView({ $0 <= place.element }) ?? true,
                next?.withView({ place.element < $0 }) ?? true
            else { return }
            body(place, slot.entry)
        }
        return next
    }
}
