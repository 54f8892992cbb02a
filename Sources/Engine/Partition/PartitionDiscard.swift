/// Drops all of a partition's data when the node abandons its cluster.
import Base
import CRDT

extension Partition {
    /// The tables are not moved, because loops prefetch from them. The clock is not reset.
    public mutating func discardAll(_ context: inout ExecutionContext) {
        precondition(draftStamp.isZero, "discarded in the middle of a frame")
        for database in 0..<databaseCount {
            for key in cells(of: database) {
                withHandle(key, &context) { handle in
                    guard let position = handle.slot else { return }
                    handle.partition.pointee.forget(position, handle.table, handle.hash)
                }
            }
        }
        settleTouched(.zero)
        causal.discardAll()
        digestCache.invalidate()
    }
}
