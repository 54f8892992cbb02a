/// Iteration over all cells of a partition, for digests, state transfer and removes, which do not deal in collections.
import Base
import CRDT

extension Partition {
    /// Visits the cells, including collection elements, from a position to the end of its bucket. Returns the next
    /// bucket's position, or nil after the last. The body may remove only the cell that it is given.
    @inline(__always)
    func visitCells(
        _ database: Int, from position: UInt64, _ body: (CellPlace, SlotPosition) -> Void
    ) -> UInt64? {
        tables[database].visit(position) { slot in
            if slot.entry.kind == .collection {
                slot.entry.collection.forEachCell(body)
            } else {
                body(CellPlace(database: database, key: slot.entry.key), slot)
            }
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

    /// The entry of a cell, whether visible or not.
    func entry(at place: CellPlace) -> Entry? {
        guard place.isInCollection else { return tables[place.database].find(place.key, hash(of: place.key))?.entry }
        guard let collection = findCollection(of: place) else { return nil }
        return collection.pointee.storage.find(place.element, collection.pointee.storage.hash(of: place))?.entry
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
    private var positionInCollection: UInt64 = 0

    static let smallCollectionMax = 256

    func isAtEnd(_ partition: UnsafeMutablePointer<Partition>) -> Bool {
        database == partition.pointee.databaseCount && collections.isEmpty
    }

    /// The key length of the large collection being scanned; 0 outside one.
    var collectionNameBytes: Int { collections.last?.key.count ?? 0 }

    /// Visits the cells of one bucket whose keys satisfy `wants`.
    @inline(__always)
    mutating func step(
        _ partition: UnsafeMutablePointer<Partition>, wants: (Int, ByteView) -> Bool = { _, _ in true },
        _ body: (CellPlace, Entry) -> Void
    ) {
        if let key = collections.last { return step(in: key, partition, body) }
        let database = database
        var large: [DatabaseKey] = []
        var next: UInt64?
        if partition.pointee.tables[database].count > 0 {
            next = partition.pointee.tables[database].visit(position) { slot in
                let entry = slot.entry
                guard wants(database, entry.key) else { return }
                guard entry.kind == .collection else {
                    return body(CellPlace(database: database, key: entry.key), entry)
                }
                if entry.collection.pointee.storage.count <= Self.smallCollectionMax,
                    !partition.pointee.faults.contains(.takesLargePaths)
                {
                    return entry.collection.forEachCell { body($0, $1.entry) }
                }
                let type = entry.collection.pointee.type
                large.append(DatabaseKey(CellPlace(database: database, key: entry.key, type: type, part: .whole)))
            }
        }
        collections = large
        position = next ?? 0
        if next == nil { self.database += 1 }
    }

    private mutating func step(
        in key: DatabaseKey, _ partition: UnsafeMutablePointer<Partition>, _ body: (CellPlace, Entry) -> Void
    ) {
        // It may have been removed or replaced since.
        let found = key.withPlace { partition.pointee.findCollection(of: $0) }
        let next = found.flatMap { collection in
            collection.pointee.storage.visit(positionInCollection) { body(collection.place(of: $0), $0.entry) }
        }
        positionInCollection = next ?? 0
        if next == nil { collections.removeLast() }
    }
}
