/// The partitions in memory, each beside its lock.
///
/// Lock and partition share a cache line, so taking the lock also loads the partition's first fields.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2OS

extension PartitionLocks {
    private static var partitionOffset: Int { 16 }

    /// Makes all partitions of a node. They live as long as the process.
    static func makePartitions(replica: Replica, databases: Int, hashSeed: UInt64, pages: PageSource)
        -> (PartitionArray, PartitionLocks)
    {
        let strideBytes = (partitionOffset + MemoryLayout<Partition>.size + 63) & ~63
        let memory = UnsafeMutableRawPointer.allocate(byteCount: strideBytes * Slots.partitionCount, alignment: 64)
        for index in 0..<Slots.partitionCount {
            let cell = memory + index * strideBytes
            cell.bindMemory(to: Lock.self, capacity: 1).initialize(to: Lock())
            let partition = (cell + partitionOffset).bindMemory(to: Partition.self, capacity: 1)
            partition.initialize(
                to: Partition(index: index, replica: replica, databases: databases, hashSeed: hashSeed, pages: pages))
            #if DEBUG
                partition.pointee.leaveOut(.injected)
            #endif
        }
        return (
            PartitionArray(first: memory + partitionOffset, strideBytes: strideBytes),
            PartitionLocks(first: memory, strideBytes: strideBytes, system: Futexes.self)
        )
    }
}

private final class Futexes: LockSystem {
    override static func lock(_ lock: borrowing Lock) { lock.lock() }
    override static func lock(_ lock: borrowing Lock, unless givesUp: () -> Bool) -> Bool { lock.lock(unless: givesUp) }
    override static func wakeOne(_ lock: borrowing Lock) { lock.wakeOne() }
    override static func handOver(_ lock: borrowing Lock) { lock.handOver() }
    override static func ticks() -> UInt64 { SystemClock.ticks }
}
