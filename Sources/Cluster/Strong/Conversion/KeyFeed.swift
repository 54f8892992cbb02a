/// Copies the keys under a prefix while clients write them: a walk over all of them, and then their changes.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState

public struct CopyBatch: Sendable {
    public var copies: [KeyCopy] = []
    /// The target's clock has to pass the source's, because the names of list elements contain stamps.
    public var tick: UInt64 = 0
    /// With this batch, the target has all that was written before it was read.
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

    /// Writes one of its copies. See `KeyCopy.write`.
    public func write(_ copy: KeyCopy, database: Int, in visit: PartitionVisit) -> Bool {
        visit.partition.pointee.causal.raiseFence(tick: tick)
        return copy.key.name.withView { copy.write(to: visit.key($0, database: database)) }
    }
}

public final class KeyFeed {
    /// Runs the closure with a partition locked.
    public typealias Visitor = (_ partition: Int, (PartitionVisit) -> Void) -> Void

    /// The caller makes the source's writes reach it.
    public let changes: ChangeFeed
    private(set) var walkedCount = 0
    private let database: Int
    /// The walk is in the last one.
    private var unwalked: [Int]
    private var position: UInt64 = 0
    /// Keys that the walk has found, and not read yet.
    private var found: [WaitedKey] = []
    /// Large collections with unread slices.
    private var unfinished: [WaitedKey: CellPosition] = [:]
    /// Keys with a write that may outlive their deadline, which no announcement reports.
    private var dueKeys: [WaitedKey: Int64] = [:]
    private var nextChangedPartition = 0
    private var batch = CopyBatch()
    private var batchBytes = 0

    private static var batchBytesMax: Int { workLimit(1 << 20, small: 4 << 10) }
    /// A bucket counts toward a batch even if it has no wanted key, which bounds the time for one.
    private static let bucketCostBytes = 32

    /// `isOfKeyspace`: the source is the keyspace's one partition. Only the keys that hash to `partitions` are copied.
    public init(_ definition: KeyspaceDefinition, partitions: PartitionSet, isOfKeyspace: Bool) {
        database = definition.database
        unwalked = isOfKeyspace ? [0] : partitions.array
        changes = ChangeFeed { key in
            key.database == definition.database && key.name.starts(with: definition.prefix)
                && partitions.contains(key.partition)
        }
    }

    public func copyAgain(_ names: [[UInt8]]) {
        for name in names { changes.note(WaitedKey(database: database, name: name)) }
    }

    /// Without `includesChanges` each key is read once, and the changes wait.
    public func next(includesChanges: Bool, nowMilliseconds: Int64, visit: Visitor) -> CopyBatch {
        batchBytes = 0
        while batchBytes < Self.batchBytesMax, !isWalked { step(visit) }
        for (key, deadline) in dueKeys where deadline <= nowMilliseconds {
            dueKeys[key] = nil
            changes.note(key)
        }
        batchBytes = 0
        batch.isDrained = (!includesChanges || readChanges(visit)) && isWalked
        if let reason = changes.breakReason { batch.failure = reason }
        return exchange(&batch, with: CopyBatch())
    }

    private var isWalked: Bool { unwalked.isEmpty && found.isEmpty && unfinished.isEmpty }

    private func step(_ visit: Visitor) {
        if let key = unfinished.keys.min() {
            visit(key.partition) { readSlice(of: key, $0) }
        } else if let key = found.popLast() {
            walkedCount += 1
            visit(key.partition) { source in
                _ = changes.take(key, in: key.partition)
                readSlice(of: key, source)
            }
        } else if let partition = unwalked.last {
            batchBytes += Self.bucketCostBytes
            visit(partition) { source in
                let next = source.visitKeys(database, from: position) {
                    found.append(WaitedKey(database: database, name: $0.name.array))
                }
                position = next ?? 0
                if next == nil { unwalked.removeLast() }
            }
            found.removeAll { !changes.isWanted($0) }
        }
    }

    /// Returns whether all of them fit.
    private func readChanges(_ visit: Visitor) -> Bool {
        for _ in 0..<Slots.partitionCount where changes.report.pendingKeys > 0 {
            let partition = exchange(&nextChangedPartition, with: (nextChangedPartition + 1) % Slots.partitionCount)
            for key in changes.changedKeys(in: partition) {
                guard batchBytes < Self.batchBytesMax else { return false }
                visit(partition) { readChange(of: key, $0) }
            }
        }
        return true
    }

    private func readChange(of key: WaitedKey, _ source: PartitionVisit) {
        guard let change = changes.take(key, in: key.partition) else { return }
        key.name.withView { name in
            guard let collection = source.key(name, database: database).peekCollection(),
                collection.type == change.type,
                collection.count > max(KeyCopy.smallCountMax, change.elements.count / 2), !collection.isContested
            else {
                unfinished[key] = nil
                return readSlice(of: key, source)
            }
            var copy = KeyCopy(changes: change.elements.sorted { $0.lexicographicallyPrecedes($1) }, of: collection)
            copy.hasMore = unfinished[key] != nil
            add(copy, of: collection.key, source)
        }
    }

    private func readSlice(of key: WaitedKey, _ source: PartitionVisit) {
        key.name.withView { name in
            let handle = source.key(name, database: database)
            guard handle.type != .quota else {
                unfinished[key] = nil
                batch.failure = "a key under the prefix is a quota, which a strong keyspace cannot hold"
                return
            }
            let copy = KeyCopy(handle, position: &unfinished[key])
            add(copy, of: handle, source)
        }
    }

    private func add(_ copy: KeyCopy, of handle: KeyHandle, _ source: PartitionVisit) {
        batch.copies.append(copy)
        batchBytes += copy.byteCount
        batch.tick = max(batch.tick, source.partition.pointee.causal.latestTick)
        if let deadline = handle.deadlineWithSurvivors {
            dueKeys[WaitedKey(database: database, name: copy.key.name)] = deadline
        }
    }
}
