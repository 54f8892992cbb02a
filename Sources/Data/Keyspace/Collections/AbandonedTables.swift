/// Frees the memory of deleted collections, and of the keys that a peer has flushed.
///
/// A large table is detached at once and its entries are freed in slices, so that no client waits for a million of them.
import A2Base
import A2CRDT

struct AbandonedTables {
    fileprivate struct Item {
        let cells: UnsafeMutablePointer<CollectionStorage>
        /// The table position before which the entries have been freed; nil once all are.
        var position: UInt64? = 0

        /// Frees the entries of up to `bucketsMax` buckets, and the table itself after the last. Returns true once
        /// everything is freed.
        mutating func free(bucketsMax: Int, _ partition: inout Partition) -> Bool {
            var left = bucketsMax
            while left > 0, let at = position {
                left -= 1
                position = cells.pointee.visitLoose(at) { partition.free($0.entry) }
            }
            guard position == nil else { return false }
            let before = cells.pointee.packed.footprintBytes
            let isDone = cells.pointee.packed.free(blocksMax: bucketsMax)
            partition.ownedBytes -= before - cells.pointee.packed.footprintBytes
            guard isDone else { return false }
            cells.pointee.freeBuckets(&partition)
            cells.deinitialize(count: 1)
            cells.deallocate()
            return true
        }

        /// Frees the table's memory outside the partition's arena. Call when the partition is destroyed.
        func releaseOwned(_ pages: PageSource) {
            var position = position
            while let at = position {
                position = cells.pointee.visitLoose(at) { Partition.releaseOwned($0.entry, pages) }
            }
            cells.pointee.releaseArrays(pages)
            cells.deinitialize(count: 1)
            cells.deallocate()
        }
    }

    fileprivate static let entriesFreedAtOnceMax = 512

    fileprivate var items: [Item] = []
    /// The estimated memory still to be freed. It does not count as used memory; otherwise eviction would continue
    /// until the tables were freed.
    private(set) var bytes = 0

    var isEmpty: Bool { items.isEmpty }

    fileprivate mutating func append(_ item: Item) {
        bytes += item.cells.pointee.footprintBytes()
        items.append(item)
    }

    fileprivate mutating func noteFreed(bytes freed: Int, unfinished: Item?) {
        if let unfinished { items.append(unfinished) }
        bytes = items.isEmpty ? 0 : bytes - min(max(freed, 0), bytes)
    }
}

extension Partition {
    /// Frees detached cells or keys, now or in slices.
    mutating func abandon(_ cells: UnsafeMutablePointer<CollectionStorage>) {
        var item = AbandonedTables.Item(cells: cells)
        if cells.pointee.count > AbandonedTables.entriesFreedAtOnceMax || faults.contains(.takesLargePaths) {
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
    /// Removes the collection from the partition's bookkeeping and frees it. Call before freeing the entry that owns
    /// it.
    func release(_ partition: inout Partition) {
        partition.collections.remove(self)
        if pointee.type == .quota { partition.quotas.counts.keys -= 1 }
        if pointee.type.hasRootCell { partition.collections.strayEdits.forget(self) }
        releaseCells(&partition)
    }

    /// Frees the collection and its cells, but not its entry.
    func releaseCells(_ partition: inout Partition) {
        releaseOrder(&partition)
        let cells = destroy()
        partition.arena.free(self, Collection.bytes)
        partition.abandon(cells)
    }

    /// Frees the collection's indexes, deinitializes it, and returns its detached cells. The collection's own block of
    /// the arena is not freed.
    fileprivate func destroy() -> UnsafeMutablePointer<CollectionStorage> {
        var uncountedBytes = 0
        let cells = detachCells(&uncountedBytes)
        pointee.order?.deinitialize(count: 1)
        pointee.order?.deallocate()
        forgetLatestWrites()
        deinitialize(count: 1)
        return cells
    }
}

extension CollectionList {
    /// Frees the abandoned tables' memory outside the partition's arena. Call when the partition is destroyed.
    func releaseAbandoned(_ pages: PageSource) {
        for item in abandoned.items { item.releaseOwned(pages) }
    }
}

extension Entry {
    /// Frees what the entry of a collection has outside its partition's arena.
    func releaseCollection(_ pages: PageSource) {
        if hasRecord { pages.coldStore?.operations.release(Stub(self).id) }
        if !isClosed { AbandonedTables.Item(cells: collection.destroy()).releaseOwned(pages) }
        if ownerBytes > Arena.blockBytesMax { address.deallocate() }
    }
}
