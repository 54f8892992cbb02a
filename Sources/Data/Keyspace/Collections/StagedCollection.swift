/// A large collection built in slices in a partition's memory, not yet under any key.
///
/// A staged collection is invisible to readers, snapshots and peers until it atomically replaces a key's cells. Every
/// method needs the partition locked.
import A2Base
import A2CRDT

final class StagedCollection {
    private let partition: UnsafeMutablePointer<Partition>
    private let cells: UnsafeMutablePointer<Collection>
    /// The memory of the staged cells. It is not counted as used memory yet; otherwise a RENAME would evict keys for
    /// its second copy.
    private var bytes = 0

    init(_ type: ValueType, database: Int, in partition: UnsafeMutablePointer<Partition>) {
        self.partition = partition
        cells = partition.pointee.allocateCollection(type, database, .empty, access: 0)
        if type == .sortedSet { cells.pointee.storage.packed.stopPacking() }
    }

    /// Returns false, and adds nothing, if a cell of that name exists. `loose` gets the entry of a cell that is not packed.
    func add(_ plain: PlainEntry, _ context: UnsafeMutablePointer<ExecutionContext>, loose: (Entry) -> Void = { _ in })
        -> Bool
    {
        let hash = cells.pointee.storage.hash(of: plain.place)
        let spot = cells.pointee.storage.packed.locate(plain.place.element, hash)
        guard spot.stamp == nil, cells.pointee.storage.find(plain.place.element, hash) == nil else { return false }
        let before = partition.pointee.footprintBytes
        let isPacked = PackedCell(plain).map { cell in
            cells.changePacked(&partition.pointee.ownedBytes) { $0.put(cell, at: spot) }
        }
        if isPacked != true {
            let entry = plain.allocate(
                named: plain.place.element, access: context.pointee.access.initialWord, in: &partition.pointee)
            cells.leaveOrder(entry, hash, &partition.pointee.ownedBytes)
            cells.insert(entry, hash, &partition.pointee)
            cells.updateOrder(&partition.pointee.ownedBytes)
            loose(entry)
        }
        let added = partition.pointee.footprintBytes - before
        bytes += added
        partition.pointee.collections.stagedBytes += added
        return true
    }

    /// Gives all packed cells this stamp. They must have been added with the stamp zero.
    func setPackedStamps(to stamp: Stamp) { cells.pointee.storage.packed.setStamps(to: stamp) }

    /// Swaps the staged cells with the collection's. A later `discard` frees the collection's former cells.
    func exchangeCells(with collection: UnsafeMutablePointer<Collection>) {
        partition.pointee.touch(collection)
        // The collection keeps its lifetime marks, so move them to the staged cells before the swap.
        if let position = collection.marksCell {
            let marks = position.entry
            let hash = collection.pointee.storage.marksHash
            collection.pointee.storage.detach(marks, hash, &partition.pointee.arena)
            cells.insert(marks, hash, &partition.pointee)
        }
        swap(&collection.pointee.storage, &cells.pointee.storage)
        let order = collection.pointee.order
        collection.pointee.order = cells.pointee.order
        cells.pointee.order = order
        collection.forgetLatestWrites()
        collection.forgetClearIndex()
        // The deadlines of the new cells are not in the deadline index under the key's hash yet, so make the sweep
        // visit the key.
        if collection.pointee.storage.volatileCount > 0 { partition.pointee.noteDeadline(0, hash: 0, in: collection) }
    }

    /// Frees the cells that this object holds. Call exactly once, after all other methods.
    func discard() {
        partition.pointee.collections.stagedBytes -= bytes
        partition.pointee.free(cells.pointee.owner)
    }
}
