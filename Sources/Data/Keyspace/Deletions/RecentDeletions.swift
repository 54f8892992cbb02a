/// The deletions by clients that a partition has applied, for as long as a concurrent write can arrive.
///
/// That is until the settle cut passes them. A replica's later deletion of a key stands for its earlier ones, because a
/// write that missed one of those has missed the later one too. If the memory runs out, the oldest deletions are
/// forgotten. They then remove only what their author had seen, and the nodes still converge.
import A2Base
import A2CRDT

struct RecentDeletions: ~Copyable {
    private struct Flush {
        let stamp: Stamp
        var databases: UInt32
    }

    /// Whether the current frame declares deletions.
    private(set) var isDrafting = false
    /// The stamp of the latest deletion; zero if none is remembered.
    private(set) var latestStamp = Stamp.zero
    /// The highest settle cut at which any cell of the partition may have settled, here or in a peer's state. A settled
    /// counter looks like a SET, so only later values are judged.
    private(set) var settledUpTo = Stamp.zero
    /// The values that await their removal, which normally follows before the partition is unlocked.
    var overruled: [OverruledValue] = []
    /// Nil in a partition that belongs to no node, which remembers nothing.
    var policy: DeletionPolicy?

    private var drafted = ByteBuffer(capacity: 16)
    private var keys = DeletedKeys()
    private var flushes: [Flush] = []
    /// `keys` is copied when the settle cut has passed this stamp, so each entry is copied about once.
    private var checkpoint = Stamp.zero
    private var prefixes: [[UInt8]] = []
    private var prefixVersion = 0

    deinit { _ = policy?.resize(fromBytes: keys.blockBytes, toBytes: 0) }

    @inline(__always) var isEmpty: Bool { latestStamp.isZero }

    // MARK: The current frame

    @inline(__always)
    mutating func draft(_ deletion: Deletion) {
        isDrafting = true
        deletion.append(to: &drafted)
    }

    mutating func dropDrafted() {
        isDrafting = false
        drafted.removeAll()
        drafted.shrink(to: 1024)
    }

    /// Puts the drafted deletions ahead of the frame's records, and remembers them.
    @inline(never)
    mutating func commit(_ stamp: Stamp, records: inout ByteBuffer, hashSeed: UInt64) {
        let deletions = FrameDeletions(encoded: drafted.view)
        deletions.prepend(to: &records)
        deletions.forEach { remember($0, stamp: stamp, hashSeed: hashSeed) }
        dropDrafted()
    }

    // MARK: Remembering

    @inline(__always)
    mutating func remember(_ deletion: Deletion, stamp: Stamp, hashSeed: UInt64) {
        guard stamp > settledUpTo, policy != nil else { return }
        switch deletion {
        case .enforces: return
        case .databases(let databases): rememberFlush(of: databases, stamp: stamp)
        case .key(let database, let name):
            let hash = UInt32(truncatingIfNeeded: keyHash(name, seed: hashSeed))
            let item = DeletedKeys.Item(database: database, name: name, hash: hash, stamp: stamp)
            if !keys.insert(item) { insertIntoFullTable(item) }
        }
        latestStamp = max(latestStamp, stamp)
    }

    private mutating func rememberFlush(of databases: UInt32, stamp: Stamp) {
        var added = Flush(stamp: stamp, databases: databases)
        for index in flushes.indices where flushes[index].stamp.replica == stamp.replica {
            if flushes[index].stamp < stamp {
                flushes[index].databases &= ~databases
            } else {
                added.databases &= ~flushes[index].databases
            }
        }
        flushes.append(added)
        flushes.removeAll { $0.databases == 0 }
    }

    @inline(never)
    private mutating func insertIntoFullTable(_ item: DeletedKeys.Item) {
        let blockBytes = DeletedKeys.blockBytes(forItemBytes: unsettledBytes + item.bytes)
        if policy?.resize(fromBytes: keys.blockBytes, toBytes: blockBytes) == true {
            copyKeys(after: settledUpTo, blockBytes: blockBytes)
        } else if item.bytes < keys.blockBytes / 4 {
            var stamps: [Stamp] = []
            keys.forEach { if $0.stamp > settledUpTo { stamps.append($0.stamp) } }
            stamps.sort()
            let last = stamps.isEmpty ? settledUpTo : stamps[stamps.count / 2]
            policy?.noteForgotten(stamps.count { $0 <= last }, upTo: last)
            copyKeys(after: last, blockBytes: keys.blockBytes)
        }
        if !keys.insert(item) { policy?.noteForgotten(1, upTo: item.stamp) }
    }

    private var unsettledBytes: Int {
        var bytes = 0
        keys.forEach { if $0.stamp > settledUpTo { bytes += $0.bytes } }
        return bytes
    }

    private mutating func copyKeys(after stamp: Stamp, blockBytes: Int) {
        var kept = DeletedKeys(blockBytes: blockBytes)
        keys.forEach { if $0.stamp > stamp { _ = kept.insert($0) } }
        keys = kept
        checkpoint = latestStamp
    }

    /// Drops the deletions up to a settle cut. Every write that had not seen them has arrived.
    mutating func settle(_ cut: Stamp) {
        settledUpTo = max(settledUpTo, cut)
        guard !isEmpty, settledUpTo >= checkpoint else { return }
        let blockBytes = min(DeletedKeys.blockBytes(forItemBytes: unsettledBytes), keys.blockBytes)
        _ = policy?.resize(fromBytes: keys.blockBytes, toBytes: blockBytes)
        copyKeys(after: settledUpTo, blockBytes: blockBytes)
        flushes.removeAll { [settledUpTo] in $0.stamp <= settledUpTo }
        if latestStamp <= settledUpTo { latestStamp = .zero }
    }

    mutating func removeAll() {
        settle(.distantFuture)
        settledUpTo = .zero
        checkpoint = .zero
        overruled = []
    }

    // MARK: Reading

    /// Visits the stamps of the deletions that concern a key, including flushes.
    @inline(__always)
    func forEachStamp(database: Int, name: ByteView, hash: UInt64, _ body: (Stamp) -> Void) {
        keys.forEachStamp(database: database, name: name, hash: UInt32(truncatingIfNeeded: hash)) {
            if $0 > settledUpTo { body($0) }
        }
        for flush in flushes where flush.databases >> database & 1 == 1 && flush.stamp > settledUpTo {
            body(flush.stamp)
        }
    }

    func forEach(_ body: (Deletion, Stamp) -> Void) {
        keys.forEach { if $0.stamp > settledUpTo { body(.key(database: $0.database, name: $0.name), $0.stamp) } }
        for flush in flushes where flush.stamp > settledUpTo { body(.databases(flush.databases), flush.stamp) }
    }

    /// Call before `deletionWins`.
    @inline(__always)
    mutating func refreshPrefixes() { policy?.refresh(&prefixes, version: &prefixVersion) }

    /// Whether the key is under a prefix of `deletion-wins`.
    @inline(__always)
    func deletionWins(for name: ByteView) -> Bool {
        prefixes.contains { prefix in prefix.count <= name.count && prefix.withView { $0 == name.slice(0, $0.count) } }
    }
}

/// Remembered deletions as the head of a state carries them: each is a stamp(8) and a `Deletion`.
public struct StateDeletions: Sendable {
    private var encoded: [UInt8] = []

    init() {}

    /// Leaves out the deletions that the requester has applied.
    init(_ deletions: borrowing RecentDeletions, for request: StateRequest) {
        if deletions.isEmpty { return }
        var out = ByteBuffer()
        deletions.forEach { deletion, stamp in
            guard request.isEmpty || stamp > request.coverage(of: stamp.replica) else { return }
            out.append(littleEndian: stamp.rawValue)
            deletion.append(to: &out)
        }
        encoded = out.array
    }

    /// Invalid input fails the reader.
    init(_ reader: inout ByteReader) {
        let length = reader.count()
        let start = reader.offset
        while reader.isValid, reader.offset < start + length {
            _ = reader.stamp()
            _ = Deletion(&reader)
        }
        guard reader.isValid, length > 0, reader.offset == start + length else {
            reader.fail()
            return
        }
        encoded = reader.bytes.slice(start, length).array
    }

    var isEmpty: Bool { encoded.isEmpty }

    func append(to out: inout ByteBuffer) {
        out.append(varint: encoded.count)
        out.append(encoded)
    }

    func forEach(_ body: (Deletion, Stamp) -> Void) {
        encoded.withView { bytes in
            var reader = ByteReader(bytes)
            while !reader.isAtEnd, case let stamp = reader.stamp(), let deletion = Deletion(&reader) {
                body(deletion, stamp)
            }
        }
    }
}

extension Partition {
    /// Makes the partition remember deletions, as part of a node.
    public mutating func adopt(_ policy: DeletionPolicy) {
        deletions.removeAll()
        deletions.policy = policy
    }

    /// Declares a client's deletion in the current frame, even if it removes nothing here. Not for a node without
    /// peers, or for the commands of a followed Redis server, which have no concurrent writes.
    @inline(__always)
    public mutating func declare(_ deletion: Deletion, _ context: inout ExecutionContext) {
        guard !isStandalone, !context.replaysPrimary else { return }
        _ = stampForWrite(&context)
        deletions.draft(deletion)
    }

    /// Adds the declared deletions to the current frame. Call once its records are final.
    @inline(__always)
    public mutating func commitDeletions(_ context: inout ExecutionContext) {
        if deletions.isDrafting { deletions.commit(draftStamp, records: &context.records, hashSeed: hashSeed) }
    }
}

extension KeyHandle {
    /// Lets a DEL overrule writes that have not arrived. It does not if its script or transaction has read or watched
    /// the key: like the release of a lock, it then means only the value that it has seen.
    @inline(__always)
    public func declareDeletion() {
        guard database < Limits.databasesMax, !wasReadInFrame else { return }
        partition.pointee.declare(.key(database: database, name: name), &context.pointee)
    }
}
