/// The replicated state of a strong keyspace: one standalone partition, the rows of requests, and the log's time.
///
///     entry    = head frames rows          frames are counted; rows run to the end
///     snapshot = head index rows state     rows are counted; see `StateExport`
///     head     = version(1) time(8) flags(1) [offset(8)] [conversion]
///     flags    = is closed, has offset, has conversion, and five bits that only release 0.12 uses
///
/// Every voter's partition writes as the same replica, so a follower applies an entry's frames as a standalone node
/// replays its own log. Expiry depends on the log's time alone, never on a voter's clock.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import Synchronization

public final class KeyspaceState {
    public let definition: KeyspaceDefinition
    public let partition = UnsafeMutablePointer<Partition>.allocate(capacity: 1)
    /// The time at which commands run. At the owner it may be later than `entryTime`, as long as nothing expires in
    /// between.
    public internal(set) var time = KeyspaceTime(milliseconds: 0)
    private(set) var entryTime = KeyspaceTime(milliseconds: 0)
    /// See `KeyspaceClock.offsetMilliseconds`.
    public internal(set) var offsetMilliseconds: Int64 = 0
    /// The number of log entries applied to this state, not counting the consensus protocol's own (barriers and
    /// configurations).
    public internal(set) var index = 0
    /// A2.KEYSPACE DROP has written the last entry.
    var isClosed = false
    var conversion = ConversionState()
    var rows = RequestRows()
    /// The counter of WATCH tokens. It is kept here, not in `KeyspaceOwner`, because a node can stop and resume as
    /// owner under the same ballot, and tokens must not repeat.
    var watchCount = 0
    var exports: KeyspaceExports
    private let node: Node?
    /// Set while a snapshot is being loaded.
    private var loader: StateLoader?
    /// The memory of the request rows and of the index of key names, as last reported to the node's memory budget.
    private var reportedBytes = 0
    /// This keyspace's part of `MemoryBudget.strongBytes`.
    private var totalBytes = 0 {
        didSet { if totalBytes != oldValue { node?.memory.strongBytes.add(totalBytes - oldValue, ordering: .relaxed) } }
    }
    private var walk: StateExport?
    private var spiller = Spiller()
    /// Whether this keyspace is counted in `MemoryBudget.spillingKeyspaces`.
    private var maySpill = false {
        didSet { if maySpill != oldValue { node?.memory.spillingKeyspaces.add(maySpill ? 1 : -1, ordering: .relaxed) } }
    }

    private static let formatVersion: UInt8 = 1
    private static let chunkBytes = 512 << 10

    /// The keys count toward the memory of `node`.
    public init(_ definition: KeyspaceDefinition, on node: Node? = nil) {
        self.definition = definition
        self.node = node
        exports = KeyspaceExports(of: partition)
        if definition.adoption != nil { conversion.phase = .copying }
        partition.initialize(
            to: Partition(
                index: 0, replica: Replica(node: 1), hashSeed: definition.hashSeed,
                pages: node?.memory.pages ?? .heap))
    }

    deinit {
        loader?.abandon()
        if maySpill { node?.memory.spillingKeyspaces.subtract(1, ordering: .relaxed) }
        node?.memory.withdraw(partition)
        node?.memory.report(changeBytes: -reportedBytes)
        node?.memory.strongBytes.subtract(totalBytes, ordering: .relaxed)
        partition.deinitialize(count: 1)
        partition.deallocate()
    }

    /// Whether the keyspace has the authoritative copy of its keys. Otherwise the CRDT keys under its prefix are
    /// authoritative.
    public var holdsKeys: Bool { conversion.holdsKeys }

    var keyCount: Int { partition.pointee.count(database: definition.database) }

    var summary: KeyspaceSummary {
        var summary = KeyspaceSummary()
        summary.index = index
        summary.keys = keyCount
        summary.memoryBytes = partition.pointee.usedBytes + reportedBytes
        summary.volatileKeys = partition.pointee.volatileCount(database: definition.database)
        return summary
    }

    func reportMemory() {
        let bytes = rows.footprintBytes + partition.pointee.orderedNamesBytes
        node?.memory.report(changeBytes: bytes - exchange(&reportedBytes, with: bytes))
        node?.memory.report(partition)
        totalBytes = partition.pointee.usedBytes + bytes
    }

    /// Spills this keyspace's values while the node is short of memory, and waits for the tier's disk if it must.
    func spillIfPressed(_ context: UnsafeMutablePointer<ExecutionContext>) {
        guard let node, node.memory.hasTier else { return }
        reportMemory()
        guard node.memory.isAbove(.writer) || node.memory.tier?.spillsAll == true else {
            maySpill = true
            return
        }
        loader?.closeCollections()
        #if DEBUG
            partition.pointee.rehearseSpilling()
        #endif
        let partition = partition
        maySpill = spiller.finish(on: node, downTo: .writer, partitionCount: 1, context) { $1(partition) } != .stuck
    }

    /// Spills one slice of values to the tier if memory is short. Returns whether more can be spilled now.
    private func spillExcess(_ context: UnsafeMutablePointer<ExecutionContext>) -> Bool {
        guard let node, node.memory.hasTier else { return false }
        let partition = partition
        let outcome = spiller.run(on: node, downTo: .upkeep, partitionCount: 1, context) { $1(partition) }
        maySpill = outcome != .stuck
        return outcome == .unfinished && node.memory.tier?.room == .available
    }

    /// Reads from the tier the values that the frames of an entry change, and waits for them.
    private func fetchColdValues(for frames: LoggedFrames) -> ColdFetch? {
        guard partition.pointee.coldBytes > 0 else { return nil }
        var request = ColdRequest(bytesMax: 64 << 20)
        var frames = frames
        while let (_, records) = try? frames.next() { request.add(keysOf: records, in: partition) }
        return node?.memory.tier?.fetch(request)
    }

    var nextExpiry: KeyspaceTime { KeyspaceTime(milliseconds: partition.pointee.nextExpiryMilliseconds) }

    /// Whether a key or a field may have a TTL.
    var hasDeadlines: Bool { partition.pointee.nextExpiryMilliseconds != .max }

    /// Makes commands, replay and the sweep run at the log's time.
    func setClock(of context: UnsafeMutablePointer<ExecutionContext>) {
        context.pointee.nowMilliseconds = time.milliseconds
        context.pointee.clockOffsetMilliseconds = offsetMilliseconds
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: time.milliseconds / 1000)
    }

    /// Loads a snapshot (`load`, `finishLoading`) or applies committed entries (`apply`). Ignores other orders.
    public func follow(_ order: RunnerOrder, _ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        switch order {
        case .load(let chunk): try chunk.withView { (chunk) throws(ReplayFailure) in try load(chunk, context) }
        case .finishLoading: try finishLoading(context)
        case .apply(let entries, _):
            for entry in entries {
                try entry.withView { (entry) throws(ReplayFailure) in try apply(entry, context) }
                exports.note(entry: entry)
                spillIfPressed(context)
            }
        default: return
        }
        context.pointee.announcements.removeAll()
        reportMemory()
    }

    private func writeHead(to bytes: inout ByteBuffer) {
        bytes.append(Self.formatVersion)
        bytes.append(littleEndian: entryTime.milliseconds)
        let hasConversion = conversion != ConversionState()
        let flags = UInt8(isClosed ? 1 : 0) | (offsetMilliseconds != 0 ? 2 : 0) | (hasConversion ? 4 : 0)
        bytes.append(flags)
        if offsetMilliseconds != 0 { bytes.append(littleEndian: offsetMilliseconds) }
        if hasConversion { conversion.write(to: &bytes) }
    }

    fileprivate struct Head {
        let time: KeyspaceTime
        let offsetMilliseconds: Int64
        let isClosed: Bool
        let conversion: ConversionState

        init(_ reader: inout ByteReader, of what: String) throws(ReplayFailure) {
            let version = reader.byte()
            guard version == formatVersion else {
                throw .version(what, found: Int(version), spoken: Int(formatVersion))
            }
            time = KeyspaceTime(milliseconds: reader.littleEndian(Int64.self))
            let flags = reader.byte()
            isClosed = flags & 1 != 0
            offsetMilliseconds = flags & 2 != 0 ? reader.littleEndian(Int64.self) : 0
            conversion = flags & 4 != 0 ? ConversionState(reading: &reader) : ConversionState()
            guard 0..<1 << 48 ~= time.milliseconds, offsetMilliseconds.magnitude < 1 << 48 else {
                throw .malformed(what)
            }
        }
    }

    private func adopt(_ head: Head) {
        time = head.time
        entryTime = head.time
        offsetMilliseconds = head.offsetMilliseconds
        isClosed = head.isClosed
        conversion = head.conversion
    }

    // MARK: Entries

    /// Counts an entry whose frames and rows the owner has already applied, and returns its payload.
    func makeEntry(frames: ByteView, rows: ByteView) -> [UInt8] {
        index += 1
        entryTime = time
        var bytes = ByteBuffer(capacity: 32 + frames.count + rows.count)
        writeHead(to: &bytes)
        bytes.appendCounted(frames)
        bytes.append(rows)
        let payload = bytes.array
        exports.note(entry: payload)
        return payload
    }

    private func apply(_ payload: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        var entry = try KeyspaceEntry(payload)
        adopt(entry.head)
        guard rows.read(entry.rows, at: time) else { throw .malformed("an entry") }
        index += 1
        let fetch = fetchColdValues(for: entry.frames)
        defer { withExtendedLifetime(fetch) {} }
        while let (header, records) = try entry.frames.next() {
            try replay(header, records, at: time, context)
        }
        setClock(of: context)
    }

    /// Sets the log's time to `time`, the time of an entry, and applies one frame of that entry.
    public func replay(
        _ header: FrameHeader, _ records: ByteView, at time: KeyspaceTime,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) throws(ReplayFailure) {
        self.time = time
        setClock(of: context)
        let outcome = partition.pointee.replay(
            stamp: header.stamp, prev: header.prev, cut: header.cut, dependencies: header.dependencies,
            hasAllDependencies: header.hasAllDependencies, records: records, &context.pointee)
        if outcome == .malformed { throw .malformed("the records of a frame") }
        guard outcome == .applied else {
            throw .gap(partition: 0, origin: header.origin, last: partition.pointee.latestOwnStamp, frame: header.stamp)
        }
    }

    /// One slice of background work, which writes no frame. Returns whether more is ready.
    func maintain(_ context: UnsafeMutablePointer<ExecutionContext>, sweeps: Bool) -> Bool {
        let bucketsMax = 1024
        // Never pause the sweep: until it has removed the expired keys, every read needs a log entry.
        partition.pointee.endSweepPause()
        let hasExpired = sweeps && partition.pointee.sweepExpired(bucketsMax: bucketsMax, &context.pointee)
        partition.pointee.settleWhatIsStable(&context.pointee)
        let moves = partition.pointee.moveTables(bucketsMax: bucketsMax)
        let frees = partition.pointee.freeAbandoned(bucketsMax: bucketsMax)
        // Index only while the sweep is allowed, because indexing can also find that a key has expired.
        let indexes = sweeps && maintainIndexes(context, bucketsMax: bucketsMax)
        if sweeps, let node {
            node.health.queues.look(in: partition, context: context) { node.process.monotonicTime() }
        }
        let compacts = partition.pointee.compact(stepsMax: bucketsMax)
        node?.memory.reportArena(partition)
        let prunes = partition.pointee.pruneOrderedNames()
        partition.pointee.sampleDeadlines(nowMilliseconds: time.milliseconds)
        rows.age(at: time)
        reportMemory()
        let spills = spillExcess(context)
        return hasExpired || moves || frees || indexes || compacts || prunes || spills
    }

    /// Followers keep their search indexes current too, so that a new owner need not build them.
    private func maintainIndexes(_ context: UnsafeMutablePointer<ExecutionContext>, bucketsMax: Int) -> Bool {
        guard let node else { return false }
        defer { partition.pointee.closeEmptyDraft() }
        return PartitionVisit(partition: partition, context: context, bucketsMax: bucketsMax).maintainIndexes(on: node)
    }

    // MARK: Snapshots

    /// The one chunk of a snapshot without rows, for a keyspace that is restored from a partition's state.
    public static func snapshot(ofState state: ByteView, at time: KeyspaceTime, offsetMilliseconds: Int64 = 0)
        -> [UInt8]
    {
        var bytes = ByteBuffer(capacity: 16 + state.count)
        let empty = KeyspaceState(KeyspaceDefinition(name: "restored", database: 0, prefix: []))
        empty.entryTime = time
        empty.offsetMilliseconds = offsetMilliseconds
        empty.writeSnapshotHead(to: &bytes)
        bytes.append(state)
        return bytes.array
    }

    private func writeSnapshotHead(to bytes: inout ByteBuffer) {
        writeHead(to: &bytes)
        bytes.append(varint: index)
        bytes.appendCounted(rows.encoded)
    }

    /// Begins a snapshot and returns its first chunk. Entries may be applied between two chunks.
    func beginSnapshot() -> RunnerReport {
        cancelSnapshot()
        var bytes = ByteBuffer(capacity: Self.chunkBytes)
        writeSnapshotHead(to: &bytes)
        partition.pointee.causal.beginWalk()
        walk = StateExport(.everything, readsAhead: true)
        walk?.writeHead(partition, into: &bytes)
        return .snapshotChunk(bytes.array, isLast: false)
    }

    /// Returns the snapshot's next chunk; nil if no snapshot is being written.
    func continueSnapshot(bucketsMax: Int) -> RunnerReport? {
        var bytes = ByteBuffer(capacity: Self.chunkBytes)
        partition.pointee.exportOwnStamps()
        walk?.fetchAhead()
        guard
            let isLast = walk?.writeSlice(partition, bucketsMax: bucketsMax, bytesWanted: Self.chunkBytes, into: &bytes)
        else { return nil }
        if isLast { cancelSnapshot() }
        return .snapshotChunk(bytes.array, isLast: isLast)
    }

    func cancelSnapshot() {
        if walk.take() != nil { partition.pointee.causal.endWalk() }
    }

    /// Loads one chunk of a snapshot. Each is loaded as it arrives, so that the thread serves other keyspaces in
    /// between.
    private func load(_ chunk: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        var reader = ByteReader(chunk)
        if loader == nil {
            adopt(try Head(&reader, of: "a snapshot"))
            index = reader.figure()
            guard rows.read(reader.lengthPrefixed(), at: time), reader.isValid else {
                throw .malformed("a snapshot")
            }
            loader = StateLoader(into: partition)
        }
        setClock(of: context)
        do { try loader?.load(reader.view(reader.remaining), context) } catch {
            throw .malformed("the state in a snapshot")
        }
        spillIfPressed(context)
        // Free the replaced values now, because upkeep does not run while a snapshot is loaded.
        while node?.memory.hasTier == true, partition.pointee.freeAbandoned(bucketsMax: .max) {}
    }

    private func finishLoading(_ context: UnsafeMutablePointer<ExecutionContext>) throws(ReplayFailure) {
        setClock(of: context)
        guard (try? loader?.finish(context)) != nil else { throw .malformed("the state in a snapshot") }
        loader = nil
    }
}

/// The parts of an entry's payload.
public struct KeyspaceEntry {
    public var time: KeyspaceTime { head.time }
    public var date: UnixTime { time.unixTime(offsetMilliseconds: offsetMilliseconds) }
    public var offsetMilliseconds: Int64 { head.offsetMilliseconds }
    public var conversion: ConversionState { head.conversion }
    public var frames: LoggedFrames
    fileprivate let head: KeyspaceState.Head
    fileprivate let rows: ByteView

    public init(_ payload: ByteView) throws(ReplayFailure) {
        var reader = ByteReader(payload)
        head = try KeyspaceState.Head(&reader, of: "an entry")
        frames = LoggedFrames(.frames(reader.lengthPrefixed()))
        rows = reader.view(reader.remaining)
        guard reader.isValid else { throw .malformed("an entry") }
    }
}
