/// The partitions that a long script, command or merge has locked, with summaries that other threads can read without
/// waiting for the lock.
///
/// A thread parks a partition after locking it, and unparks it before it logs anything. Until then nobody can see its
/// changes, so a summary is exact for as long as it can be read.
import A2Base
import A2Keyspace
import Synchronization

public final class ParkedPartitions: Sendable {
    public struct Summary: Sendable {
        public let contents: StateRequest
        public let momentMilliseconds: Int64
        public let databases: [(keys: Int, volatileKeys: Int)]
        public let spanBytes: Int
    }

    private let summaries = Guarded<[Int: Summary]>([:])
    private let isInUse = Atomic<Bool>(false)

    public var isEmpty: Bool { !isInUse.load(ordering: .acquiring) }

    public var partitions: PartitionSet { isEmpty ? PartitionSet() : summaries.withLock { PartitionSet($0.keys) } }

    public subscript(partition: Int) -> Summary? { isEmpty ? nil : summaries.withLock { $0[partition] } }

    public func contains(_ partition: Int) -> Bool { self[partition] != nil }

    public func insert(_ partition: UnsafeMutablePointer<Partition>) {
        let index = partition.pointee.index
        let summary = Summary(
            contents: partition.pointee.stateRequest(), momentMilliseconds: partition.pointee.momentMilliseconds,
            databases: (0..<partition.pointee.databaseCount).map {
                (partition.pointee.count(database: $0), partition.pointee.volatileCount(database: $0))
            }, spanBytes: partition.pointee.spanBytes)
        summaries.withLock {
            $0[index] = summary
            isInUse.store(true, ordering: .releasing)
        }
    }

    public func remove(_ partitions: PartitionSet) {
        summaries.withLock { summaries in
            partitions.forEach { summaries[$0] = nil }
            isInUse.store(!summaries.isEmpty, ordering: .releasing)
        }
    }
}
