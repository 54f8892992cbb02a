/// Prefetches elements of a large hash, set or sorted set, so that the cache misses of a pipeline's commands overlap.
///
/// A search has two dependent misses, so there are two steps. Valid while the partition is locked and unchanged.
import A2Base
import A2CRDT

public struct ElementPrefetcher {
    private let collection: UnsafeMutablePointer<Collection>

    /// The fewest elements for which prefetching pays. A smaller collection that a pipeline keeps using stays in the
    /// cache.
    static var elementsMin: Int { 4096 }

    /// Nil unless a key that may have this hash holds an open hash, set or sorted set of at least `elementsMin` cells.
    /// The key's name is not compared.
    public init?(_ partition: UnsafeMutablePointer<Partition>, database: Int, keyHash: UInt64) {
        guard !partition.pointee.collections.isEmpty,
            let owner = partition.pointee.tables[database].find(keyHash, where: { $0.kind == .collection })?.entry,
            !owner.isClosed, case let collection = owner.collection,
            collection.pointee.storage.count >= Self.elementsMin, collection.pointee.storage.packed.layout != .sequence
        else { return nil }
        self.collection = collection
    }

    /// The index of the argument that names an element in most commands of this type: the last one for a sorted set,
    /// otherwise the one after the key.
    public func elementPosition(argumentCount: Int) -> Int {
        collection.pointee.type == .sortedSet ? argumentCount - 1 : 2
    }

    /// Prefetches the element's bucket. Returns the hash to pass to `prefetchCell`, the second step.
    public func prefetchBucket(of name: ByteView) -> UInt64 {
        let hash = collection.pointee.storage.hash(of: name)
        collection.pointee.storage.prefetchBucket(hash)
        return hash
    }

    public func prefetchCell(_ hash: UInt64) { collection.pointee.storage.prefetchCell(hash) }
}
