/// Frees the memory of deleted collections.
///
/// A large table is detached at once and its entries are freed in slices, so that no client waits for a million of them.
import Base
import CRDT

struct AbandonedTables {
    fileprivate struct Item {
        let table: UnsafeMutablePointer<Table>
        /// The entries before this position have been freed.
        var position: UInt64? = 0

        /// Returns whether nothing is left.
        mutating func free(bucketsMax: Int, _ partition: inout Partition) -> Bool {
            var left = bucketsMax
            while left > 0, let at = position {
                left -= 1
                position = table.pointee.visit(at) { partition.free($0.entry) }
            }
            guard position == nil else { return false }
            partition.ownedBytes -= table.pointee.bucketBytes
            table.pointee.removeBuckets(&partition.arena, partition.pages)
            table.deinitialize(count: 1)
            table.deallocate()
            return true
        }

        /// When the partition ends: frees everything that is not in its arena.
        func releaseOwned(_ pages: PageSource) {
            var position = position
            while let at = position { position = table.pointee.visit(at) { Partition.releaseOwned($0.entry) } }
            table.pointee.releaseArrays(pages)
            table.deinitialize(count: 1)
            table.deallocate()
        }
    }

    fileprivate static let entriesFreedAtOnceMax = 512

    fileprivate var items: [Item] = []
    /// An estimate. It counts as free already, or eviction would continue until it is.
    private(set) var bytes = 0

    var isEmpty: Bool { items.isEmpty }

    fileprivate mutating func append(_ item: Item) {
        bytes += item.table.pointee.bytesPerEntry * item.table.pointee.count + item.table.pointee.bucketBytes
        items.append(item)
    }

    fileprivate mutating func noteFreed(bytes freed: Int, unfinished: Item?) {
        if let unfinished { items.append(unfinished) }
        bytes = items.isEmpty ? 0 : bytes - min(max(freed, 0), bytes)
    }
}

extension Partition {
    /// Frees a detached table of a collection with all its entries, now or in slices.
    mutating func abandon(_ table: UnsafeMutablePointer<Table>) {
        var item = AbandonedTables.Item(table: table)
        if table.pointee.count > AbandonedTables.entriesFreedAtOnceMax || faults.contains(.takesLargePaths) {
            return collections.abandoned.append(item)
        }
        _ = item.free(bucketsMax: .max, &self)
    }

    /// Frees one slice. Returns whether more remains.
    public mutating func freeAbandoned(bucketsMax: Int) -> Bool {
        guard var item = collections.abandoned.items.popLast() else { return false }
        let before = footprintBytes
        let isDone = item.free(bucketsMax: bucketsMax, &self)
        let freed = before - footprintBytes
        collections.abandoned.noteFreed(bytes: freed, unfinished: isDone ? nil : item)
        return !collections.abandoned.isEmpty
    }
}

extension UnsafeMutablePointer<Collection> {
    /// The entry that owned the collection is about to be freed.
    func release(_ partition: inout Partition) {
        partition.collections.remove(self)
        if pointee.type == .quota { partition.quotas.counts.keys -= 1 }
        partition.ownedBytes -= Collection.bytes
        releaseOrder(&partition)
        partition.abandon(destroy())
    }

    /// Frees the collection and its indexes, and returns its cells.
    fileprivate func destroy() -> UnsafeMutablePointer<Table> {
        var uncountedBytes = 0
        let cells = detachCells(&uncountedBytes)
        pointee.order?.deinitialize(count: 1)
        pointee.order?.deallocate()
        forgetLatestWrites()
        deinitialize(count: 1)
        deallocate()
        return cells
    }
}

extension CollectionList {
    /// When the partition ends: frees everything that is not in its arena.
    func releaseAll(in tables: UnsafeMutablePointer<Table>, databaseCount: Int, _ pages: PageSource) {
        for database in 0..<databaseCount {
            var position: UInt64? = isEmpty ? nil : 0
            while let at = position {
                position = tables[database].visit(at) { slot in
                    guard slot.entry.kind == .collection else { return }
                    AbandonedTables.Item(table: slot.entry.collection.destroy()).releaseOwned(pages)
                }
            }
        }
        for item in abandoned.items { item.releaseOwned(pages) }
    }
}
