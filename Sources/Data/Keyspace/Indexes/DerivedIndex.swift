/// The engine's share of a search index: it lists the keys whose values the index has to read again.
///
/// An index is derived from the visible values of its partition, and is never logged, transferred or hashed. So a write
/// only marks its key dirty, and a change of many keys at once discards the index.
import A2Base

/// One index in one partition. A higher module adds the structures that queries use.
open class DerivedIndex {
    /// The checksum of the index's definition.
    public let fingerprint: UInt32
    public let prefixes: [[UInt8]]
    /// The keys to reindex, in the order of their first writes, so that a simulation is deterministic.
    private var dirtyKeys: [[UInt8]] = []
    private var isDirty: Set<[UInt8]> = []
    private var dirtyBytes = 0
    /// The bytes of this index that `PartitionIndexes.footprintBytes` currently includes.
    fileprivate var countedBytes = 0
    /// The number of times that a write has added a dirty key. The list of dirty keys does not grow if one key is
    /// reindexed for each step of this count.
    public fileprivate(set) var writeCount = 0

    /// As in Redis, no other database has indexes.
    public static var database: Int { 0 }
    /// The overhead of a dirty key: the header of its name's array, and its slots in the list and the set.
    private static var bytesPerDirtyKey: Int { 72 }

    public init(fingerprint: UInt32, prefixes: [[UInt8]]) {
        self.fingerprint = fingerprint
        self.prefixes = prefixes
    }

    open var footprintBytes: Int { dirtyBytes }

    public final var hasDirtyKeys: Bool { !dirtyKeys.isEmpty }

    public final func covers(_ key: ByteView) -> Bool {
        prefixes.contains { $0.count <= key.count && $0.withView { key.slice(0, $0.count) == $0 } }
    }

    /// Queues the key for reindexing. Returns the memory that this added, in bytes; 0 if the key was already dirty.
    @discardableResult
    public final func markDirty(_ key: ByteView) -> Int {
        // The cells of one collection are announced consecutively, so test the last key first.
        if dirtyKeys.last?.withView({ $0 == key }) == true { return 0 }
        let name = key.array
        guard isDirty.insert(name).inserted else { return 0 }
        dirtyKeys.append(name)
        dirtyBytes += key.count + Self.bytesPerDirtyKey
        return key.count + Self.bytesPerDirtyKey
    }

    public final func takeDirtyKey() -> [UInt8]? {
        guard let key = dirtyKeys.popLast() else { return nil }
        isDirty.remove(key)
        dirtyBytes -= key.count + Self.bytesPerDirtyKey
        if dirtyKeys.isEmpty, dirtyKeys.capacity > 64 {
            dirtyKeys = []
            isDirty = []
        }
        return key
    }
}

public struct PartitionIndexes {
    /// One bit for each byte with which an indexed key can begin. Writes of keys that begin with another byte pay only
    /// for this test.
    private var firstBytes = InlineArray<4, UInt64>(repeating: 0)
    public private(set) var isEmpty = true
    public private(set) var all: [DerivedIndex] = []
    /// The fingerprints of `all`, stored contiguously, because a query searches them in every partition.
    private var fingerprints: [UInt32] = []
    private(set) var footprintBytes = 0
    /// Index maintenance has nothing to do before this time, unless the definitions change from this generation. A
    /// write resets it to nil.
    public var rest: (untilMilliseconds: Int64, generation: UInt64)?

    @inline(__always)
    func mayCover(_ database: Int, _ key: @autoclosure () -> ByteView) -> Bool {
        guard !isEmpty, database == DerivedIndex.database else { return false }
        let key = key()
        return key.isEmpty || firstBytes[Int(key[0] >> 6)] >> UInt64(key[0] & 63) & 1 == 1
    }

    public func first(withFingerprint fingerprint: UInt32, where isMeant: (DerivedIndex) -> Bool) -> DerivedIndex? {
        for place in fingerprints.indices where fingerprints[place] == fingerprint && isMeant(all[place]) {
            return all[place]
        }
        return nil
    }

    @inline(never)
    mutating func noteWrite(_ database: Int, _ key: ByteView) {
        guard mayCover(database, key) else { return }
        for index in all where index.covers(key) {
            let bytes = index.markDirty(key)
            footprintBytes += bytes
            index.countedBytes += bytes
            if bytes > 0 { index.writeCount += 1 }
            rest = nil
        }
    }

    mutating func noteFlush(of database: Int) {
        if !isEmpty, database == DerivedIndex.database { removeAll() }
    }

    public mutating func removeAll() { self = PartitionIndexes() }

    public mutating func add(_ index: DerivedIndex) {
        all.append(index)
        fingerprints.append(index.fingerprint)
        isEmpty = false
        rest = nil
        index.countedBytes = 0
        recountBytes(of: index)
        for prefix in index.prefixes {
            if let first = prefix.first {
                firstBytes[Int(first >> 6)] |= 1 << UInt64(first & 63)
            } else {
                firstBytes = InlineArray(repeating: .max)
            }
        }
    }

    /// Updates `footprintBytes` with the index's present size. Call after the index has reindexed keys.
    public mutating func recountBytes(of index: DerivedIndex) {
        let bytes = index.footprintBytes
        footprintBytes += bytes - exchange(&index.countedBytes, with: bytes)
    }
}

extension PartitionDraft {
    /// Marks the keys that the draft has written as dirty. A draft announces its writes only at the commit, but a query
    /// inside the draft must see them earlier, and after a rollback the indexes must forget what such a query has read.
    func markKeysDirty() {
        guard !partition.pointee.indexes.isEmpty, !partition.pointee.draftStamp.isZero else { return }
        var number = partition.pointee.draftedKeys.first
        while number != Chain.end {
            let key = keys[number].pointee
            number = keys.next(number)
            if !key.isDropped { partition.pointee.indexes.noteWrite(Int(key.database), key.entry.key) }
        }
        for collection in partition.pointee.collections.touched {
            partition.pointee.indexes.noteWrite(collection.pointee.database, collection.pointee.owner.key)
        }
    }
}

extension Partition {
    public mutating func markDraftedKeysDirty(_ context: inout ExecutionContext) {
        withDraft(&context) { $0.markKeysDirty() }
    }
}

extension KeyHandle {
    /// Deletes the key through the draft and emits `del`, for a frame that deletes other keys too.
    public func deleteAmongOthers() {
        context.pointee.drafts = true
        _ = deleteAndNotify()
    }
}
