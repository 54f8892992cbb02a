/// The locking of the executor that runs the commands of strong keyspaces.
import A2Execution
import A2NodeState

/// The runner owns its partitions and locks none of them. It shares only the partition of the stored scripts.
public struct KeyspaceLocking: PartitionLocking {
    private let acquireCode: @Sendable () -> Void
    private let releaseCode: @Sendable () -> Void
    private let readTicks: @Sendable () -> UInt64

    public init(_ shared: some PartitionLocking) {
        precondition(StoredCode.partition != 0, "the stored scripts are in the place of a keyspace")
        acquireCode = { shared.acquire(StoredCode.partition) }
        releaseCode = { shared.release(StoredCode.partition) }
        readTicks = { shared.ticks() }
    }

    public func acquire(_ partition: Int) { if partition != 0 { acquireCode() } }
    public func release(_ partition: Int) { if partition != 0 { releaseCode() } }
    public func ticks() -> UInt64 { readTicks() }
}
