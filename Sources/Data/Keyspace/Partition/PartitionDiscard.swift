/// Drops all of a partition's data, when the node abandons its cluster or gives the partition up.
import A2Base
import A2CRDT

/// The progress of a discard. The tables are not moved, because loops prefetch from them. The clock is not reset.
public struct PartitionDiscard {
    private var database = 0
    private var position: UInt64 = 0

    public init() {}

    /// Frees about `cellsMax` cells. Returns whether the partition is empty and has forgotten its versions.
    public mutating func step(
        _ partition: UnsafeMutablePointer<Partition>, cellsMax: Int, _ context: inout ExecutionContext
    ) -> Bool {
        precondition(partition.pointee.draftStamp.isZero, "discarded in the middle of a frame")
        partition.pointee.indexes.removeAll()
        var cells: [DatabaseKey] = []
        var names = SharedKeyNames()
        let coldBytes = partition.pointee.coldBytes
        // A cold key counts as one cell for each kilobyte.
        while database < partition.pointee.databaseCount,
            cells.count + (coldBytes - partition.pointee.coldBytes) / 1024 < cellsMax
        {
            if partition.pointee.coldBytes > 0 { partition.pointee.forgetColdKeys(database: database, from: position) }
            let next = partition.pointee.visitCells(database, from: position) { place, _ in
                cells.append(names.key(of: place))
            }
            (database, position) = next.map { (database, $0) } ?? (database + 1, 0)
        }
        for cell in cells {
            partition.pointee.withHandle(cell, &context) { handle in
                guard let position = handle.slot else { return }
                handle.partition.pointee.forget(position, handle.table, handle.hash)
            }
        }
        partition.pointee.settleTouched(.zero)
        partition.pointee.digestCache.invalidate()
        guard database == partition.pointee.databaseCount else { return false }
        partition.pointee.causal.discardAll()
        partition.pointee.deletions.removeAll()
        // Reset these queues, because no later settle cut will drain them.
        partition.pointee.unsettled = WaitingKeys()
        partition.pointee.waitingCounters = WaitingCounters()
        partition.pointee.spentResets = SpentResets()
        partition.pointee.packer = PatchPacker()
        partition.pointee.watches.markAllWritten()
        return true
    }
}
