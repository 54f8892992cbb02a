/// A large collection that is built in slices in a partition's memory, under no key.
///
/// Readers, snapshots and peers see nothing of it until it takes the place of a key's cells, in one step. Every method needs
/// the partition lent.
import Base
import CRDT

final class StagedCollection {
    private let partition: UnsafeMutablePointer<Partition>
    private let cells: UnsafeMutablePointer<Collection>
    /// Does not count as used yet, or a RENAME would evict keys for its second copy.
    private var bytes = 0

    init(_ type: ValueType, database: Int, in partition: UnsafeMutablePointer<Partition>) {
        self.partition = partition
        cells = partition.pointee.allocateCollection(type, database, .empty, access: 0)
    }

    /// Nil, and nothing added, where a cell of that name is there.
    func add(_ plain: PlainEntry, _ context: UnsafeMutablePointer<ExecutionContext>) -> Entry? {
        let hash = partition.pointee.hash(of: plain.place, in: cells)
        guard cells.table.pointee.find(plain.place.element, hash) == nil else { return nil }
        let before = partition.pointee.footprintBytes
        let entry = plain.allocate(
            named: plain.place.element, access: context.pointee.access.initialWord, in: &partition.pointee)
        partition.pointee.leaveOrder(of: cells, entry, hash)
        partition.pointee.hang(entry, cells.table, hash)
        partition.pointee.bringOrderUpToDate(of: cells)
        let added = partition.pointee.footprintBytes - before
        bytes += added
        partition.pointee.collections.stagedBytes += added
        return entry
    }

    /// The collection gets these cells, and `discard` frees those that it had.
    func exchangeCells(with collection: UnsafeMutablePointer<Collection>) {
        partition.pointee.touch(collection)
        // The lifetime marks stay.
        if let position = collection.marksCell {
            let (marks, hash) = (position.entry, collection.pointee.table.deadlineHash)
            collection.table.pointee.remove(position, hash, &partition.pointee.arena)
            partition.pointee.hang(marks, cells.table, hash)
        }
        swap(&collection.table.pointee, &cells.table.pointee)
        let order = collection.pointee.order
        collection.pointee.order = cells.pointee.order
        cells.pointee.order = order
        collection.forgetLatestWrites()
        collection.forgetClearIndex()
        // A sweep that has passed meanwhile has not seen these deadlines.
        if collection.pointee.table.volatileCount > 0 { partition.pointee.earliestDeadlineMilliseconds = 0 }
    }

    /// To be called once, as the last method.
    func discard() {
        partition.pointee.collections.stagedBytes -= bytes
        partition.pointee.free(cells.pointee.owner)
    }
}
