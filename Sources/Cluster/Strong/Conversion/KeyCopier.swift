/// Encodes the `KeyFeed` of a prefix as batches of copies, for a keyspace or for the CRDT keys.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState

public struct CopyBatch: Sendable {
    public var copies: [KeyCopy] = []
    /// The source's clock. The target's clock has to pass it, because the names of list elements contain stamps.
    public var tick: UInt64 = 0
    /// With this batch, the target has every write that was made before the batch was read.
    public var isDrained = false
    /// Why the feed cannot continue; otherwise empty.
    public var failure = ""

    public init() {}

    func write(to bytes: inout ByteBuffer) {
        bytes.append(varint: tick)
        bytes.append(UInt8(isDrained ? 1 : 0))
        bytes.appendCounted(Array(failure.utf8))
        bytes.append(varint: copies.count)
        for copy in copies { copy.encode(to: &bytes) }
    }

    init(reading reader: inout ByteReader) {
        tick = reader.varint()
        if tick > Stamp.tickMax / 2 { reader.fail() }
        isDrained = reader.byte() != 0
        failure = reader.lengthPrefixed().string
        copies = (0..<reader.count()).map { _ in KeyCopy(reading: &reader) }
    }

    /// Writes one copy of this batch, after raising the partition's clock to `tick`. Returns false if the copy changes
    /// a collection that is missing here, which then has to be copied whole.
    public func write(_ copy: KeyCopy, database: Int, in visit: PartitionVisit) -> Bool {
        visit.partition.pointee.causal.raiseFence(tick: tick)
        return copy.key.name.withView { copy.write(to: visit.key($0, database: database)) }
    }
}

public final class KeyCopier {
    public let feed: KeyFeed
    private let database: Int
    /// The large collections that have been read only in part, each with the position of its next slice.
    private var unfinished: [WaitedKey: CellPosition] = [:]
    private var batch = CopyBatch()
    private var batchBytes = 0

    private static var batchBytesMax: Int { workLimit(1 << 20, small: 4 << 10) }
    /// A bucket counts toward a batch even if it has no wanted key, which bounds the time for one.
    private static let bucketCostBytes = 32

    /// `isOfKeyspace`: the source is the keyspace's one partition. Only the keys that hash to `partitions` are copied.
    public init(_ definition: KeyspaceDefinition, partitions: PartitionSet, isOfKeyspace: Bool) {
        database = definition.database
        let changes = ChangeFeed { key in
            key.database == definition.database && key.name.starts(with: definition.prefix)
                && partitions.contains(key.partition)
        }
        feed = KeyFeed(changes, partitions: isOfKeyspace ? [0] : partitions.array, databases: [database])
    }

    public func copyAgain(_ names: [[UInt8]]) {
        for name in names { feed.changes.note(WaitedKey(database: database, name: name)) }
    }

    /// Reads the next batch: keys from the walk, and then changes made since. Without `includesChanges` each key is
    /// read once, and the changes stay queued for a later call.
    public func next(includesChanges: Bool, nowMilliseconds: Int64, source: KeyFeed.Source) -> CopyBatch {
        batchBytes = 0
        while batchBytes < Self.batchBytesMax, !isWalked {
            if let key = unfinished.keys.min() {
                feed.readAgain(key, source, show: addSlice)
            } else {
                let copyCount = batch.copies.count
                feed.walk(source, show: addSlice)
                if batch.copies.count == copyCount { batchBytes += KeyFeed.bucketsPerStep * Self.bucketCostBytes }
            }
        }
        batchBytes = 0
        var hasChanges = includesChanges
        if hasChanges { feed.beginChanges(nowMilliseconds: nowMilliseconds) }
        while hasChanges, batchBytes < Self.batchBytesMax { hasChanges = feed.readChange(source, show: addChange) }
        batch.isDrained = !hasChanges && isWalked
        if let reason = feed.changes.breakReason { batch.failure = reason }
        return exchange(&batch, with: CopyBatch())
    }

    private var isWalked: Bool { feed.isWalked && unfinished.isEmpty }

    private func addChange(of fed: FedKey) {
        guard let names = fed.changedElements, let collection = fed.handle.peekCollection(),
            collection.count > max(KeyCopy.smallCountMax, names.count / 2), !collection.isContested
        else {
            unfinished[fed.key] = nil
            return addSlice(of: fed)
        }
        var copy = KeyCopy(changes: names, of: collection)
        copy.hasMore = unfinished[fed.key] != nil
        add(copy, of: fed)
    }

    private func addSlice(of fed: FedKey) {
        guard fed.handle.type != .quota else {
            unfinished[fed.key] = nil
            batch.failure = "a key under the prefix is a quota, which a strong keyspace cannot hold"
            return
        }
        add(KeyCopy(fed.handle, position: &unfinished[fed.key]), of: fed)
    }

    private func add(_ copy: KeyCopy, of fed: FedKey) {
        batch.copies.append(copy)
        batchBytes += copy.byteCount
        batch.tick = max(batch.tick, fed.visit.partition.pointee.causal.latestTick)
    }
}
