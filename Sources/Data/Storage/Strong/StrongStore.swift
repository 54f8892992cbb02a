/// Serves the protocol's disk requests for all strong keyspaces of a node, with one sync per keyspace and call.
///
/// A voter never cuts a damaged log back, because it would then deny promises and entries that others rely on. It sets
/// the folder aside and returns as another voter. A full disk delays a keyspace's requests. Any other failure is final,
/// and the caller ends the process.
import A2Base
import A2Consensus

public final class StrongStore<D: Disk> {
    private final class Slot {
        let keyspace: KeyspaceID
        var writer: StrongWriter<D>?
        var operations: ArraySlice<DiskOperation> = []
        /// The changes of the first operation that the writer has taken.
        var changeCount = 0
        var unsyncedWriteCount = 0
        var isFull = false

        init(_ keyspace: KeyspaceID) { self.keyspace = keyspace }
    }

    private let disk: D
    private let directory: String
    private let segmentBytes: Int
    private let faults: StorageFaults
    private var slots: [Slot] = []
    private var replies: [DiskReply] = []
    private var retention: SnapshotRetention?

    /// `directory` is the node's data directory.
    public init(in directory: String, on disk: D, segmentBytes: Int = 8 << 20, faults: StorageFaults = []) {
        self.directory = directory
        self.disk = disk
        self.segmentBytes = segmentBytes
        self.faults = faults
    }

    /// Requests are waiting for disk space: call `perform` again later.
    public var isWaiting: Bool { slots.contains(where: \.isFull) }

    public func perform(_ requests: [DiskRequest], unixMilliseconds: Int64) throws(StorageError) -> [DiskReply] {
        for request in requests {
            let slot = slots.first { $0.keyspace == request.keyspace } ?? Slot(request.keyspace)
            if !slots.contains(where: { $0 === slot }) { slots.append(slot) }
            // Removal must not wait for writes that need the space which it frees.
            if case .remove = request.operation, slot.isFull {
                probe("a keyspace is removed from a full disk")
                slot.operations = []
                slot.changeCount = 0
            }
            slot.operations.append(request.operation)
        }
        for slot in slots where !slot.operations.isEmpty || slot.isFull {
            slot.writer?.unixMilliseconds = unixMilliseconds
            do {
                try work(slot)
                slot.isFull = false
            } catch {
                guard error.isFull else { throw error }
                if !exchange(&slot.isFull, with: true) { reply(slot, .full(reason: error.description)) }
            }
        }
        slots.removeAll { $0.writer == nil && $0.operations.isEmpty }
        return exchange(&replies, with: [])
    }

    /// Call about once a second. Older snapshots are kept, for undo, from the first call with a `retention` on.
    public func maintain(_ retention: SnapshotRetention?) throws(StorageError) {
        self.retention = retention
        // History gives way to a full disk.
        if retention != nil, isWaiting { self.retention = SnapshotRetention(count: 1, reachUnixMilliseconds: .max) }
        for slot in slots {
            slot.writer?.retention = self.retention
            try slot.writer?.maintain()
        }
    }

    /// For an orderly stop. A log on a full disk is left as after a crash.
    public func close() throws(StorageError) {
        for slot in slots where !slot.isFull {
            do { try slot.writer?.close() } catch { if !error.isFull { throw error } }
        }
        slots = []
    }

    private func reply(_ slot: Slot, _ outcome: DiskOutcome) { replies.append(DiskReply(slot.keyspace, outcome)) }

    private func work(_ slot: Slot) throws(StorageError) {
        while let operation = slot.operations.first {
            try perform(operation, slot)
            slot.operations.removeFirst()
        }
        slot.operations = []
        try sync(slot)
    }

    private func sync(_ slot: Slot) throws(StorageError) {
        guard slot.unsyncedWriteCount > 0 else { return }
        try slot.writer?.sync()
        reply(slot, .synced(writeCount: exchange(&slot.unsyncedWriteCount, with: 0)))
    }

    private func perform(_ operation: DiskOperation, _ slot: Slot) throws(StorageError) {
        switch operation {
        case .write(let changes):
            for change in changes.dropFirst(slot.changeCount) {
                try slot.writer?.add(change)
                slot.changeCount += 1
            }
            slot.changeCount = 0
            slot.unsyncedWriteCount += 1
        case .readEntries(let indices, let bytesMax, let reader):
            guard let items = try slot.writer?.read(indices, bytesMax: bytesMax) else { return }
            reply(slot, .entries(items, first: indices.lowerBound, reader))
        case .readSnapshot(let offset, let bytesMax, let reader):
            if case .peer(let node, _) = reader, try slot.writer?.isPieceStart(offset) == false {
                return reply(slot, .noChunk(offset: offset, node: node))
            }
            guard let piece = try slot.writer?.readSnapshot(offset: offset, bytesMax: bytesMax) else { return }
            reply(slot, .snapshot(piece, reader))
        case .writeDraft(let number, let chunks):
            var failure: String?
            do { try slot.writer?.writeDraft(number: number, chunks: chunks) } catch {
                guard error.isFull else { throw error }
                slot.writer?.removeDraft()
                failure = error.description
            }
            reply(slot, .draftWritten(draft: number, failure: failure))
        case .removeDraft: slot.writer?.removeDraft()
        case .open(let newVoter, let label): try open(slot, newVoter: newVoter, label: label)
        case .remove:
            slot.writer = nil
            slot.unsyncedWriteCount = 0
            try remove(StrongPaths(slot.keyspace, in: directory))
        case .setAside: try setAside(slot)
        case .copy(let keyspace, let newVoter, let changes):
            try sync(slot)
            let source = StrongPaths(slot.keyspace, in: directory)
            try create(StrongPaths(keyspace, in: directory), newVoter) { (target) throws(StorageError) in
                try copy(source, to: target, adding: changes)
            }
            reply(slot, .copied(to: keyspace))
        }
    }

    // MARK: Folders

    private func exists(_ paths: StrongPaths) throws(StorageError) -> Bool {
        guard try disk.exists(StrongPaths.rootName, in: directory) else { return false }
        return try disk.list(paths.root).contains { FileNames.join(paths.root, $0) == paths.folder }
    }

    private func open(_ slot: Slot, newVoter: VoterID, label: [UInt8]?) throws(StorageError) {
        slot.writer = nil
        let paths = StrongPaths(slot.keyspace, in: directory)
        let folder = try read(paths, slot, newVoter: newVoter)
        // A killed process may have renamed the folder without syncing the directory.
        try disk.syncDirectory(paths.root)
        if folder.isCopy {
            probe("a voter's folder is a copy")
            try VoterFile.write(newVoter, paths, on: disk)
            reply(slot, .warning("\(paths.folder) is a copy, so this node continues as another voter. \(Self.advice)"))
        }
        let writer = try StrongWriter(folder, on: disk, segmentBytes: segmentBytes)
        writer.retention = retention
        if let label { try writer.setLabel(label) }
        slot.writer = writer
        var stored = StoredVoter(
            id: folder.isCopy ? newVoter : folder.voter, promised: folder.promised, commit: folder.commit,
            outline: folder.outline)
        stored.restoredBytes = folder.restoredBytes
        reply(slot, .opened(stored))
    }

    private static var advice: String {
        "The owner will make it a voter again. If no quorum of the former voters remains, use A2.KEYSPACE RECOVER"
    }

    /// Creates the folder if it is missing or damaged.
    private func read(_ paths: StrongPaths, _ slot: Slot, newVoter: VoterID) throws(StorageError) -> StrongFolder<D> {
        if try exists(paths) {
            do throws(StorageError) {
                let folder = try StrongFolder(paths, on: disk, mayChange: false, faults: faults)
                try folder.forEachChunk { _ in }
                // A segment is allocated before it is written, so a crash can tear a batch but not shorten the file.
                if let last = folder.log.segments.last?.segment, folder.log.tornBytes > 0,
                    last.contents.view.count < segmentBytes
                {
                    throw StorageError(.damaged, last.path, at: last.contents.view.count, "the file is truncated")
                }
                return folder
            } catch {
                guard error.isCorruption else { throw error }
                probe("a voter's damaged folder is set aside")
                let aside = "\(paths.folder)\(FileNames.damagedSuffix).\(newVoter)"
                try disk.rename(paths.folder, to: aside)
                let damage = StorageError(error.kind, error.path, at: error.offset, error.reason)
                reply(
                    slot, .warning("\(damage). The folder is now \(aside), and this node starts empty. \(Self.advice)"))
            }
        }
        try create(paths, newVoter) { (target) throws(StorageError) in try StrongCheckpoint().write(target, on: disk) }
        return try StrongFolder(paths, on: disk, mayChange: false, faults: faults)
    }

    /// The folder gets its name only when it is complete.
    func create(
        _ paths: StrongPaths, _ voter: VoterID, fill: (StrongPaths) throws(StorageError) -> Void
    ) throws(StorageError) {
        if try !disk.exists(StrongPaths.rootName, in: directory) {
            try disk.makeDirectory(paths.root, permissions: FileNames.directoryPermissions)
        }
        try disk.syncDirectory(directory)
        let target = paths.unfinished
        try erase(target)
        for path in [target.folder, target.log, target.snapshots] {
            try disk.makeDirectory(path, permissions: FileNames.directoryPermissions)
        }
        try VoterFile.write(voter, target, on: disk)
        try fill(target)
        try disk.rename(target.folder, to: paths.folder)
        try disk.syncDirectory(paths.root)
    }

    private func remove(_ paths: StrongPaths) throws(StorageError) {
        try erase(paths.unfinished)
        guard try exists(paths) else { return }
        try disk.rename(paths.folder, to: paths.unfinished.folder)
        try disk.syncDirectory(paths.root)
        try erase(paths.unfinished)
    }

    private func setAside(_ slot: Slot) throws(StorageError) {
        try slot.writer?.sync()
        slot.writer = nil
        slot.unsyncedWriteCount = 0
        let paths = StrongPaths(slot.keyspace, in: directory)
        guard try exists(paths), (try? StrongFolder(paths, on: disk, mayChange: false, faults: faults))?.lastIndex != 0
        else { return try remove(paths) }
        probe("a superseded keyspace keeps its folder")
        let aside = try disk.unusedPath(like: paths.folder + FileNames.supersededSuffix)
        try disk.rename(paths.folder, to: aside)
        try disk.syncDirectory(paths.root)
        let text =
            "A2.KEYSPACE RECOVER has replaced this keyspace by the copy of one node, which may lack acknowledged writes. "
            + "This node's copy is kept: read it with 'a2 snapshot save --data-dir \(aside) -o FILE', and delete "
            + "that folder when you no longer need it"
        reply(slot, .warning(text))
    }

    private func erase(_ paths: StrongPaths) throws(StorageError) {
        guard try exists(paths) else { return }
        for name in try disk.list(paths.folder).sorted() {
            let path = FileNames.join(paths.folder, name)
            if path == paths.log || path == paths.snapshots {
                for inner in try disk.list(path).sorted() { try disk.remove(FileNames.join(path, inner)) }
            }
            try disk.remove(path)
        }
        try disk.remove(paths.folder)
    }

    private func copy(_ source: StrongPaths, to target: StrongPaths, adding changes: [LogChange]) throws(StorageError) {
        var checkpoint = try StrongCheckpoint(source.checkpoint, on: disk)
        let isRestored = exchange(&checkpoint.restoredBytes, with: 0) > 0
        for name in try disk.list(source.log).sorted() {
            guard let number = FileNames.number(of: name, suffix: FileNames.segmentSuffix) else { continue }
            try copyFile(source.segment(number), to: target.segment(number), in: target.log)
        }
        if let number = checkpoint.snapshot?.number {
            try copyFile(source.snapshot(number), to: target.snapshot(number), in: target.snapshots)
        }
        try checkpoint.write(target, on: disk)
        let folder = try StrongFolder(target, on: disk, mayChange: false, faults: faults)
        let writer = try StrongWriter(folder, on: disk, segmentBytes: segmentBytes)
        if isRestored, folder.lastIndex == 0 {
            var chunks: [[UInt8]] = []
            try StrongFolder(source, on: disk, mayChange: false, faults: faults).forEachChunk { chunks.append($0) }
            try writer.writeDraft(number: 0, chunks: chunks)
        }
        for change in changes { try writer.add(change) }
        try writer.close()
    }

    private func copyFile(_ source: String, to target: String, in directory: String) throws(StorageError) {
        let contents = try disk.contents(of: source)
        defer { withExtendedLifetime(contents) {} }
        try disk.replace(target, in: directory, with: contents.view)
    }
}
