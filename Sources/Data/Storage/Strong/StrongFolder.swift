/// Reads and verifies the folder of one strong keyspace without changing it, for a restart and for the offline tools.
import A2Base
import A2Consensus

/// Where an entry is in the log: its segment, its batch's range in that file, and its log position.
struct EntryPlace {
    var segment: UInt64
    var batch: Range<Int>
    var position: UInt64
}

public struct StrongFolder {
    public private(set) var voter: VoterID
    /// The folder is a copy of another. The original may have voted since it was copied.
    public let isCopy: Bool
    public private(set) var promised: Ballot
    public private(set) var commit: Int

    let paths: StrongPaths
    let checkpoint: StrongCheckpoint
    let log: RecoveredLog
    private let disk: any Disk
    private(set) var outline: LogOutline
    /// The locations of the entries after the snapshot.
    private(set) var places: [EntryPlace] = []

    public var label: [UInt8] { checkpoint.label }
    public var last: LogPosition { outline.last }
    public var lastIndex: Int { outline.last.index }
    public var snapshot: SnapshotMark? { outline.snapshot }
    /// False while a snapshot from another node still lacks the entries that complete it.
    public var isConsistent: Bool { commit >= (snapshot?.lastIndex ?? 0) }

    /// The size of a state restored from a backup. Nil if there is none, or once the log has an entry.
    public var restoredBytes: Int? { lastIndex == 0 && checkpoint.restoredBytes > 0 ? checkpoint.restoredBytes : nil }

    /// Creates a folder with the state of a backup, as chunks of a snapshot. The node will be a new voter with an empty
    /// log. The state is used only by a recovery, and is deleted once a live owner sends its log.
    public static func writeRestored(
        _ keyspace: KeyspaceID, label: [UInt8], chunks: [[UInt8]], in directory: String, on disk: any Disk
    ) throws(StorageError) {
        var checkpoint = StrongCheckpoint()
        checkpoint.label = label
        let store = StrongStore(in: directory, on: disk)
        try store.create(StrongPaths(keyspace, in: directory), VoterID(rawValue: 0)) { (target) throws(StorageError) in
            checkpoint.restoredBytes = try StrongSnapshotFile.write(chunks, to: target.restored, on: disk)
            try checkpoint.write(target, on: disk)
        }
    }

    /// The keyspaces that have a folder in a data directory, ascending.
    public static func list(in directory: String, on disk: any Disk) throws(StorageError) -> [KeyspaceID] {
        try list(in: directory, suffix: "", on: disk)
    }

    static func list(in directory: String, suffix: String, on disk: any Disk) throws(StorageError) -> [KeyspaceID] {
        guard try disk.exists(StrongPaths.rootName, in: directory) else { return [] }
        return try disk.list(FileNames.join(directory, StrongPaths.rootName))
            .filter { $0.utf8.count == 16 + suffix.utf8.count && $0.hasSuffix(suffix) }
            .compactMap { UInt64($0.prefix(16), radix: 16) }.sorted().map(KeyspaceID.init)
    }

    /// The label stored in the keyspace's checkpoint. The log is not read.
    public static func label(of keyspace: KeyspaceID, in directory: String, on disk: any Disk) throws(StorageError)
        -> [UInt8]
    {
        try StrongCheckpoint(StrongPaths(keyspace, in: directory).checkpoint, on: disk).label
    }

    /// The checkpoints before the current snapshot from which the history can be replayed, the oldest first.
    public static func earlierCheckpoints(of keyspace: KeyspaceID, in directory: String, on disk: any Disk)
        throws(StorageError) -> [EarlierCheckpoint]
    {
        try EarlierCheckpoint.list(StrongPaths(keyspace, in: directory), on: disk)
    }

    /// Reads a keyspace's folder, from its current checkpoint or from `earlier`. While a node serves from the
    /// directory, this or `replay` may fail because a file has just been replaced.
    public init(_ keyspace: KeyspaceID, in directory: String, from earlier: EarlierCheckpoint? = nil, on disk: any Disk)
        throws(StorageError)
    {
        try self.init(
            StrongPaths(keyspace, in: directory), from: earlier, on: disk, mayChange: true, faults: [])
    }

    public static func exists(at path: String, on disk: any Disk) -> Bool {
        (try? disk.copy(of: StrongPaths(folder: path).checkpoint)) != nil
    }

    /// Reads the folder at `path`, and treats all its entries as committed; see `commitAll`.
    public init(salvaging path: String, on disk: any Disk) throws(StorageError) {
        try self.init(StrongPaths(folder: path), on: disk, mayChange: true, faults: [])
        commitAll()
    }

    /// Treats all entries as committed. A voter records a commit only after the client has its reply, so acknowledged
    /// writes may lie beyond the recorded commit.
    public mutating func commitAll() { commit = lastIndex }

    init(
        _ paths: StrongPaths, from earlier: EarlierCheckpoint? = nil, on disk: any Disk, mayChange: Bool,
        faults: StorageFaults
    )
        throws(StorageError)
    {
        self.paths = paths
        self.disk = disk
        (voter, isCopy) = try VoterFile.read(paths, on: disk)
        checkpoint = try StrongCheckpoint(earlier.map(paths.earlier) ?? paths.checkpoint, on: disk)
        promised = checkpoint.promised
        commit = checkpoint.commit
        outline = LogOutline(after: checkpoint.snapshot?.mark)
        let directory = DataDirectory(folder: paths.folder, on: disk)
        let durable = max(checkpoint.durable, try VoteSummary.readMark(paths, on: disk)?.position ?? 0)
        let files: LogFiles
        do { files = try LogFiles(directory, from: checkpoint.logStart, mayChange: mayChange) } catch {
            throw error.missingIfAbsent
        }
        let scans = files.segments.map { $0.scan(faults: faults) }
        log = try files.assemble(scans, in: directory, durable: durable, owner: nil, faults)
        guard (log.segments.last?.segment.number ?? 0) >= checkpoint.lastSegment else {
            throw StorageError(.missing, paths.segment(checkpoint.lastSegment), "missing")
        }
        try log.forEachBatch { (batch) throws(StorageError) in try take(batch) }
        guard commit <= lastIndex || faults.contains(.durableIgnored) else {
            throw StorageError(.damaged, paths.log, "the log ends at entry \(lastIndex), but \(commit) was committed")
        }
        commit = min(commit, lastIndex)
    }

    private mutating func take(_ batch: LogBatch) throws(StorageError) {
        let range = batch.fileOffset..<batch.fileOffset + LogBatchHeader.byteCount + batch.header.length
        var position = batch.position
        for record in batch.entries {
            defer { position += UInt64(LogEntry.headBytes(length: record.length) + record.length) }
            guard position >= checkpoint.logStart else { continue }
            switch StrongFileItem(kind: record.kind, content: record.content) {
            case .promise(let ballot): promised = max(promised, ballot)
            case .commit(let index):
                // Evict only through this record's index. The checkpoint's commit is later, and entries below it may
                // still be replaced during the replay.
                commit = max(commit, index)
                outline.evict(through: index, keepingBytes: 0)
            case .entry(let item, let index):
                guard outline.admits(index) else { throw malformed(batch) }
                outline.put(item, at: index)
                places.removeLast(places.count - (index - outline.snapshotIndex - 1))
                places.append(EntryPlace(segment: batch.segment, batch: range, position: position))
            case .predecessor, .summary: break
            case nil: throw malformed(batch)
            }
        }
    }

    private func malformed(_ batch: LogBatch) -> StorageError {
        StorageError(.damaged, paths.segment(batch.segment), at: batch.fileOffset, "a malformed or misplaced record")
    }

    /// Passes each chunk of the snapshot or the restored state to `body`, after verifying it.
    func forEachChunk(_ body: ([UInt8]) -> Void) throws(StorageError) {
        guard let fileBytes = checkpoint.snapshot?.fileBytes ?? restoredBytes else { return }
        let path = checkpoint.snapshot.map { paths.snapshot($0.number) } ?? paths.restored
        try StrongSnapshotFile.forEachChunk(of: path, fileBytes: fileBytes, on: disk, body)
    }

    /// Passes to `body` the orders that build the committed state in a runner.
    public func replay(_ body: (RunnerOrder) -> Void) throws(StorageError) {
        try loadSnapshot(body)
        forEachEntry { payload, index in body(.apply([payload], through: index)) }
    }

    /// Passes to `body` the orders that reset a runner and load the snapshot into it: the first part of `replay`.
    public func loadSnapshot(_ body: (RunnerOrder) -> Void) throws(StorageError) {
        body(.reset)
        try forEachChunk { body(.load($0)) }
        if snapshot != nil || restoredBytes != nil { body(.finishLoading) }
    }

    /// The payloads of the committed entries after the snapshot.
    public func forEachEntry(_ body: (_ payload: [UInt8], _ index: Int) -> Void) {
        var index = outline.snapshotIndex
        var rest = places.prefix(commit - index)
        log.forEachBatch { batch in
            for item in batch.items(at: &rest) {
                index += 1
                if let payload = item.payload { body(payload, index) }
            }
        }
    }
}

extension LogBatch {
    /// Returns the entries at the leading `places` that lie in this verified batch, and removes those places.
    func items(at places: inout ArraySlice<EntryPlace>) -> [LogItem] {
        var items: [LogItem] = []
        var position = position
        for record in entries {
            defer { position += UInt64(LogEntry.headBytes(length: record.length) + record.length) }
            guard places.first?.position == position else { continue }
            places.removeFirst()
            var reader = ByteReader(record.content)
            _ = reader.boundedNumber()
            items.append(reader.logItem())
        }
        return items
    }
}
