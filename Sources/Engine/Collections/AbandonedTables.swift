/// Giving back what a collection took.
///
/// A large one is unhooked at once, and its entries are freed in slices: no client waits for a million of them.
import Base
import CRDT

extension Partition {
    private static let entriesFreedAtOnceMax = 512

    /// The entry that owned the collection is about to be freed.
    mutating func release(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.isTouched { collections.touched.removeAll { $0 == collection } }
        collections.count -= 1
        if collection.pointee.type == .quota { quotas.counts.keys -= 1 }
        ownedBytes -= Collection.bytes
        releaseOrder(of: collection)
        collection.forgetLatestWrites()
        collection.forgetClearIndex()
        let table = UnsafeMutablePointer<Table>.allocate(capacity: 1)
        table.moveInitialize(from: collection.table, count: 1)
        collection.deallocate()
        abandon(table)
    }

    /// Leaves nothing in a collection; what is still remembered of it goes as well.
    mutating func removeAll(from collection: UnsafeMutablePointer<Collection>, _ context: inout ExecutionContext) {
        resurrectedKeys.noteVanishing(collection.pointee.latest)
        let table = UnsafeMutablePointer<Table>.allocate(capacity: 1)
        table.moveInitialize(from: collection.table, count: 1)
        collection.table.initialize(to: Table(hashSeed: hashSeed))
        emptyOrder(of: collection)
        collection.forgetClearIndex()
        announceClear(of: collection, &context)
        abandon(table)
    }

    /// Frees a table of a collection, with everything in it.
    mutating func abandon(_ table: UnsafeMutablePointer<Table>) {
        var abandoned = AbandonedTable(table: table, bytesPerEntry: table.pointee.bytesPerEntry)
        if table.pointee.count > Self.entriesFreedAtOnceMax || receiver.faults.contains(.takesLargePaths) {
            collections.abandonedBytes += abandoned.bytesPerEntry * table.pointee.count + table.pointee.bucketBytes
            collections.abandoned.append(abandoned)
        } else {
            _ = free(&abandoned, bucketsMax: .max)
        }
    }

    /// Frees a slice. Returns whether there is more to free.
    public mutating func freeAbandoned(bucketsMax: Int) -> Bool {
        guard var abandoned = collections.abandoned.popLast() else { return false }
        let before = footprintBytes
        let isDone = free(&abandoned, bucketsMax: bucketsMax)
        collections.abandonedBytes -= min(max(before - footprintBytes, 0), collections.abandonedBytes)
        if !isDone { collections.abandoned.append(abandoned) }
        if collections.abandoned.isEmpty { collections.abandonedBytes = 0 }
        return !collections.abandoned.isEmpty
    }

    /// Returns whether nothing is left.
    private mutating func free(_ abandoned: inout AbandonedTable, bucketsMax: Int) -> Bool {
        let table = abandoned.table
        var left = bucketsMax
        while left > 0, let at = abandoned.position {
            left -= 1
            abandoned.position = table.pointee.visit(at) { free($0.entry) }
        }
        guard abandoned.position == nil else { return false }
        ownedBytes -= table.pointee.bucketBytes
        table.pointee.removeBuckets(&arena, pages)
        table.deinitialize(count: 1)
        table.deallocate()
        return true
    }

    /// When the partition ends: what its arena cannot take with it.
    func releaseCollections() {
        for database in 0..<databaseCount {
            var position: UInt64? = collections.isEmpty ? nil : 0
            while let at = position {
                position = tables[database].visit(at) { slot in
                    guard slot.entry.kind == .collection else { return }
                    let collection = slot.entry.collection
                    collection.pointee.order?.deinitialize(count: 1)
                    collection.pointee.order?.deallocate()
                    collection.forgetLatestWrites()
                    releaseOwned(in: collection.table, from: 0)
                    collection.deinitialize(count: 1)
                    collection.deallocate()
                }
            }
        }
        for abandoned in collections.abandoned {
            releaseOwned(in: abandoned.table, from: abandoned.position)
            abandoned.table.deinitialize(count: 1)
            abandoned.table.deallocate()
        }
    }

    private func releaseOwned(in table: UnsafeMutablePointer<Table>, from position: UInt64?) {
        var position = position
        while let at = position { position = table.pointee.visit(at) { Self.releaseOwned($0.entry) } }
        table.pointee.releaseArrays(pages)
    }
}
