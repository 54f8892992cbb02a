/// Lets the settled members of a small set share one stamp for each replica, the latest among them.
///
/// A set that grew member by member would otherwise spend more on stamps than on integers. No merge can detect the
/// difference: every member of the cluster has applied all writes up to the settle cut, and digests hash no stamps. Stamps of
/// different replicas stay apart, because a version vector can cover one without the other.
///
/// The other types keep their stamps. Those of lists, streams and sorted sets decide `Turns`, which all nodes must compute
/// alike, and the fields of a hash are large beside a stamp of three to five bytes.
import A2Base
import A2CRDT

struct StampSharing {
    private struct Item {
        let keyHash: UInt64
        /// The set's latest write when it was queued.
        let stamp: Stamp
        let database: Int
    }

    private var line: [Item] = []
    private var head = 0
    private static var sliceMax: Int { 256 }

    var isEmpty: Bool { head == line.count }

    /// Queues the set if any of its members has a stamp of its own. Call at the end of a frame that has touched a small
    /// set.
    mutating func note(_ set: UnsafeMutablePointer<Collection>, collectionCount: Int) {
        // The queue's length is limited: while the settle cut stalls, keys that are deleted and created again would
        // fill it.
        guard !set.pointee.awaitsSharing, line.count - head < 2 * collectionCount,
            let block = set.pointee.storage.packed.named.small
        else { return }
        var hasOwnStamps = false
        block.cells.forEachOffset { hasOwnStamps = hasOwnStamps || block.cells.stampBytes(at: $0) > 0 }
        guard hasOwnStamps else { return }
        set.pointee.awaitsSharing = true
        let keyHash = set.pointee.storage.hash(of: set.pointee.owner.key)
        line.append(Item(keyHash: keyHash, stamp: set.pointee.latest, database: set.pointee.database))
    }

    private mutating func next(upTo cut: Stamp) -> Item? {
        guard head < line.count, line[head].stamp <= cut else { return nil }
        head += 1
        defer {
            if head * 2 >= line.count {
                line = Array(line[head...])
                head = 0
            }
        }
        return line[head - 1]
    }

    /// Processes one slice. The caller follows with `settleTouched`.
    static func step(_ partition: inout Partition) {
        let cut = partition.settleCut
        for _ in 0..<sliceMax {
            guard let item = partition.collections.sharing.next(upTo: cut) else { return }
            let seed = partition.hashSeed
            let slot = partition.tables[item.database].find(item.keyHash) {
                $0.valueType == .set && !$0.isCold && keyHash($0.key, seed: seed) == item.keyHash
            }
            guard let set = slot?.entry.openCollection(database: item.database, &partition) else { continue }
            partition.touch(set)
            set.pointee.awaitsSharing = false
            if mayShare(set, upTo: cut) { set.changePacked(&partition.ownedBytes) { $0.shareStamps(upTo: cut) } }
            guard set.pointee.latest > cut else { continue }
            let count = partition.collections.count
            partition.collections.sharing.note(set, collectionCount: count)
        }
    }

    /// Whether the set's members may share stamps. A stamp must not move across an expiry horizon, nor change which of
    /// two types wins.
    private static func mayShare(_ set: UnsafeMutablePointer<Collection>, upTo cut: Stamp) -> Bool {
        if set.pointee.isContested { return false }
        guard let marks = set.marksCell?.entry else { return true }
        return marks.kind == .marked
            && !MarkedValue(marks).marks.contains { $0.hasDeadline && $0.deadline <= cut.unixMilliseconds }
    }
}
