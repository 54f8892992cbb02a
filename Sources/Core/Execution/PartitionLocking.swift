/// The seam between Core and threads.
///
/// Core names the partitions it needs, in ascending order, and is lent them; it never learns whether a lock
/// stands behind that. The server lends under locks, the simulator lends what no other thread can reach.
public protocol PartitionLocking: Sendable {
    func acquire(_ partition: Int)
    /// Returns whether it is lent: at once, in any order.
    func tryAcquire(_ partition: Int) -> Bool
    func release(_ partition: Int)
    /// Releases between two slices: a thread that waits gets the partition before the caller takes it again.
    func handOver(_ partition: Int)
    /// A steadily rising count for measuring how long commands take; its rate is the server's affair.
    func ticks() -> UInt64
}

extension PartitionLocking {
    public func handOver(_ partition: Int) { release(partition) }

    /// Where one thread runs everything.
    public func tryAcquire(_ partition: Int) -> Bool {
        acquire(partition)
        return true
    }
}
