/// Watches for a key that takes a large share of the node's memory. Only a partition with that share can have one, so
/// evenly distributed data is never searched.
import A2Base
import A2Keyspace
import Synchronization

public struct BigKeys: ~Copyable, Sendable {
    /// By partition.
    private let searches = Guarded<[Int: LargestKeySearch]>([:])
    private let isSearching = Atomic(false)

    private static func bytesMin(dataBytes: Int) -> Int { max(dataBytes / 4, 4 << 20) }

    /// Advances the search for the largest key in a partition that is large enough. Part of upkeep; the caller holds
    /// the partition's lock.
    public func step(in partition: UnsafeMutablePointer<Partition>, databaseCount: Int, dataBytes: Int) {
        let isLarge = partition.pointee.usedBytes >= Self.bytesMin(dataBytes: dataBytes)
        guard isLarge || isSearching.load(ordering: .relaxed) else { return }
        let index = partition.pointee.index
        var search = isLarge ? searches.withLock { $0[index] } ?? LargestKeySearch() : nil
        search?.step(in: partition, databaseCount: databaseCount)
        searches.withLock { [search] searches in
            searches[index] = search
            isSearching.store(!searches.isEmpty, ordering: .relaxed)
        }
    }

    public func dominant(dataBytes: Int) -> LargestKeySearch.Key? {
        let keys = searches.withLock { $0.sorted { $0.key < $1.key }.compactMap(\.value.largest) }
        return keys.filter { $0.bytes >= Self.bytesMin(dataBytes: dataBytes) }.max { $0.bytes < $1.bytes }
    }
}
