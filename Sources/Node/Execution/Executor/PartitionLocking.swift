/// Abstracts the partition locks, so that Execution does not depend on threads.
///
/// Execution acquires the partitions that it needs in ascending order. The server implements this with locks; the
/// simulator is single-threaded and needs none.
public protocol PartitionLocking: Sendable {
    func acquire(_ partition: Int)
    /// Returns whether it was acquired. Never waits, so any order is safe.
    func tryAcquire(_ partition: Int) -> Bool
    /// Waits only while `givesUp` returns false. Returns whether it was acquired.
    func acquire(_ partition: Int, unless givesUp: () -> Bool) -> Bool
    func release(_ partition: Int)
    /// Releases between two slices, and lets a waiting thread acquire the partition before the caller does again.
    func handOver(_ partition: Int)
    /// A monotonic counter for timing commands. The server determines its rate.
    func ticks() -> UInt64
}

extension PartitionLocking {
    public func handOver(_ partition: Int) { release(partition) }

    public func acquire(_ partition: Int, unless givesUp: () -> Bool) -> Bool {
        if givesUp() { return false }
        acquire(partition)
        return true
    }

    /// The default, for a single thread.
    public func tryAcquire(_ partition: Int) -> Bool {
        acquire(partition)
        return true
    }
}
