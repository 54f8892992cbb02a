/// The replicated state of a strong keyspace: one standalone partition, the rows of requests, and the log's time.
///
///     entry    = version(1) time(8) isClosed(1) frames rows        frames are counted; rows run to the end
///     snapshot = version(1) time(8) isClosed(1) index rows state   rows are counted; see `StateExport`
///
/// Every voter's partition writes as the same replica, so a follower applies an entry's frames as a standalone node
/// replays its own log. Expiry depends on the log's time alone, never on a voter's clock.
import Base
import CRDT
import Consensus
import Engine
import NodeState
import Replication

public final class KeyspaceState {
    public let definition: KeyspaceDefinition
    public let partition = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
    /// The time of the last entry.
    public internal(set) var timeMilliseconds: Int64 = 0
    /// The number of entries, not counting the protocol's own.
    public internal(set) var index = 0
    /// A2.KEYSPACE DROP has written the last entry.
    var isClosed = false
    var rows = RequestRows()
    private let node: Node?
    /// The chunks of a snapshot that is being loaded.
    private var loaded = ByteBuffer()
    private var walk: StateExport?

    private static let formatVersion: UInt8 = 1
    private static let chunkBytes = 512 << 10

    /// The keys count toward the memory of `node`.
    public init(_ definition: KeyspaceDefinition, on node: Node? = nil) {
        (self.definition, self.node) = (definition, node)
        partition.initialize(
            to: Partition(index: 0, replica: Replica(node: 1, generation: 0), hashSeed: definition.hashSeed))
    }

    deinit {
        node?.memory.withdraw(partition)
        partition.deinitialize(count: 1)
        partition.deallocate()
    }

    var keyCount: Int { partition.pointee.count(database: definition.database) }

    var summary: KeyspaceSummary {
        var summary = KeyspaceSummary()
        (summary.index, summary.keys, summary.memoryBytes) = (index, keyCount, partition.pointee.usedBytes)
        summary.volatileKeys = partition.pointee.volatileCount(database: definition.database)
        return summary
    }

    /// Makes commands, replay and the sweep run at the log's time.
    func setClock(of context: UnsafeMutablePointer<ExecutionContext>) {
        context.pointee.nowMilliseconds = timeMilliseconds
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: timeMilliseconds / 1000)
    }

    /// Carries out `load`, `finishLoading` and `apply`, and ignores other orders.
    public func follow(_ order: RunnerOrder, _ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        switch order {
        case .load(let chunk): loaded.append(chunk)
        case .finishLoading: try finishLoading(context)
        case .apply(let entries, _):
            for entry in entries { try entry.withView { (entry) throws(ReplayFailure) in try apply(entry, context) } }
        default: return
        }
        context.pointee.announcements.removeAll()
        node?.memory.report(partition)
    }

    private func writeHead(to bytes: inout ByteBuffer) {
        bytes.append(Self.formatVersion)
        bytes.append(littleEndian: timeMilliseconds)
        bytes.append(UInt8(isClosed ? 1 : 0))
    }

    private func readHead(_ reader: inout ByteReader, of what: String) throws(ReplayFailure) {
        let version = reader.byte()
        guard version == Self.formatVersion else {
            throw .version(what, found: Int(version), spoken: Int(Self.formatVersion))
        }
        (timeMilliseconds, isClosed) = (reader.littleEndian(Int64.self), reader.byte() != 0)
        guard 0..<1 << 48 ~= timeMilliseconds else { throw .malformed(what) }
    }

    // MARK: Entries

    /// Counts an entry whose frames and rows the owner has already applied, and returns its payload.
    func makeEntry(frames: ByteView, rows: ByteView) -> [UInt8] {
        index += 1
        var bytes = ByteBuffer(capacity: 32 + frames.count + rows.count)
        writeHead(to: &bytes)
        bytes.appendCounted(frames)
        bytes.append(rows)
        return bytes.array
    }

    private func apply(_ entry: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        var reader = ByteReader(entry)
        try readHead(&reader, of: "an entry")
        var frames = LoggedFrames(.frames(reader.lengthPrefixed()))
        guard reader.isValid, rows.read(reader.view(reader.remaining), timeMilliseconds: timeMilliseconds) else {
            throw .malformed("an entry")
        }
        index += 1
        setClock(of: context)
        while let (header, records) = try frames.next() {
            let outcome = partition.pointee.replay(
                stamp: header.stamp, prev: header.prev, cut: header.cut, dependencies: header.dependencies,
                hasAllDependencies: header.hasAllDependencies, records: records, &context.pointee)
            if outcome == .malformed { throw .malformed("the records of a frame") }
            guard outcome == .applied else {
                throw .gap(
                    partition: 0, origin: header.origin, last: partition.pointee.latestOwnStamp, frame: header.stamp)
            }
        }
    }

    /// One slice of background work, which writes no frame. Returns whether more is ready.
    func maintain(_ context: UnsafeMutablePointer<ExecutionContext>, sweeps: Bool) -> Bool {
        let bucketsMax = 1024
        let hasExpired = sweeps && partition.pointee.sweepExpired(bucketsMax: bucketsMax, &context.pointee)
        partition.pointee.settleWhatIsStable(&context.pointee)
        let moves = partition.pointee.moveTables(bucketsMax: bucketsMax)
        let frees = partition.pointee.freeAbandoned(bucketsMax: bucketsMax)
        let prunes = partition.pointee.pruneOrderedNames()
        partition.pointee.sampleDeadlines(nowMilliseconds: timeMilliseconds)
        rows.age(timeMilliseconds: timeMilliseconds)
        node?.memory.report(partition)
        return hasExpired || moves || frees || prunes
    }

    // MARK: Snapshots

    /// The one chunk of a snapshot without rows, for a keyspace that is restored from a partition's state.
    public static func snapshot(ofState state: ByteView, timeMilliseconds: Int64) -> [UInt8] {
        var bytes = ByteBuffer(capacity: 16 + state.count)
        let empty = KeyspaceState(KeyspaceDefinition(name: "restored", database: 0, prefix: []))
        empty.timeMilliseconds = timeMilliseconds
        empty.writeSnapshotHead(to: &bytes)
        bytes.append(state)
        return bytes.array
    }

    private func writeSnapshotHead(to bytes: inout ByteBuffer) {
        writeHead(to: &bytes)
        bytes.append(varint: index)
        bytes.appendCounted(rows.encoded)
    }

    /// The first chunk. Entries may be applied between two chunks.
    func beginSnapshot() -> RunnerReport {
        cancelSnapshot()
        var bytes = ByteBuffer(capacity: Self.chunkBytes)
        writeSnapshotHead(to: &bytes)
        partition.pointee.causal.beginWalk()
        walk = StateExport(.everything)
        walk?.writeHead(partition, into: &bytes)
        return .snapshotChunk(bytes.array, isLast: false)
    }

    /// Nil if no walk is under way.
    func continueSnapshot(bucketsMax: Int) -> RunnerReport? {
        var bytes = ByteBuffer(capacity: Self.chunkBytes)
        partition.pointee.exportOwnStamps()
        guard
            let isLast = walk?.writeSlice(partition, bucketsMax: bucketsMax, bytesWanted: Self.chunkBytes, into: &bytes)
        else { return nil }
        if isLast { cancelSnapshot() }
        return .snapshotChunk(bytes.array, isLast: isLast)
    }

    func cancelSnapshot() {
        if walk.take() != nil { partition.pointee.causal.endWalk() }
    }

    private func finishLoading(_ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        defer { loaded = ByteBuffer() }
        var reader = ByteReader(loaded.view)
        try readHead(&reader, of: "a snapshot")
        index = reader.figure()
        guard rows.read(reader.lengthPrefixed(), timeMilliseconds: timeMilliseconds), reader.isValid else {
            throw .malformed("a snapshot")
        }
        setClock(of: context)
        guard case .joined = partition.pointee.reload(reader.view(reader.remaining), &context.pointee) else {
            throw .malformed("the state in a snapshot")
        }
    }
}
