/// Serves the protocol's disk requests for all strong keyspaces of a node, with one sync per keyspace and call.
/// The syncs of one call overlap, so many busy keyspaces wait about as long as one.
///
/// A damaged folder is set aside, and rebuilt from its readable parts: see `FolderSalvage`. A full disk delays a
/// keyspace's requests. Any other failure of a write is final, and the caller ends the process.
import A2Base
import A2Consensus

public final class StrongStore {
    private final class Slot {
        let keyspace: KeyspaceID
        var writer: StrongWriter?
        var operations: ArraySlice<DiskOperation> = []
        /// How many changes of the first queued operation the writer has already accepted.
        var changeCount = 0
        var unsyncedWriteCount = 0
        var isFull = false
        /// Synced since the last maintenance.
        var isRecent = false
        /// The error of this slot's last work, which may have run on another thread.
        var failure: StorageError?
        var scrubCursor: StrongWriter.ScrubCursor?

        init(_ keyspace: KeyspaceID) { self.keyspace = keyspace }
    }

    private let disk: any Disk
    private let directory: String
    private let segmentBytes: Int
    private let faults: StorageFaults
    private var slots: [Slot] = []
    private var slotsByID: [KeyspaceID: Slot] = [:]
    /// The slots that have work left.
    private var busySlots: [Slot] = []
    private var replies: [DiskReply] = []
    private var retention: SnapshotRetention?
    private var retiresFolders = false
    /// Calls `body` for each lane below `lanes`, and returns when all have finished. With a disk that threads can
    /// share, the caller sets a function that runs them concurrently.
    public var runLanes: (_ lanes: Int, _ body: (Int) -> Void) -> Void = { (0..<$0).forEach($1) }

    private static let lanesMax = 64

    /// `directory` is the node's data directory.
    public init(in directory: String, on disk: any Disk, segmentBytes: Int = 8 << 20, faults: StorageFaults = []) {
        self.directory = directory
        self.disk = disk
        self.segmentBytes = segmentBytes
        self.faults = faults
    }

    /// Requests are waiting for disk space: call `perform` again later.
    public var isWaiting: Bool { !busySlots.isEmpty }

    /// Runs the requests and syncs their logs. If `deliver` is given, it receives the replies that need no sync as soon
    /// as they exist. All other replies are returned.
    public func perform(_ requests: [DiskRequest], unixMilliseconds: Int64, deliver: (([DiskReply]) -> Void)? = nil)
        throws(StorageError) -> [DiskReply]
    {
        for request in requests {
            let slot = slotsByID[request.keyspace] ?? Slot(request.keyspace)
            if slotsByID.updateValue(slot, forKey: slot.keyspace) == nil { slots.append(slot) }
            if slot.operations.isEmpty, !slot.isFull { busySlots.append(slot) }
            // Removal must not wait for writes that need the space which it frees.
            if case .remove = request.operation, slot.isFull {
                probe("a keyspace is removed from a full disk")
                slot.operations = []
                slot.changeCount = 0
            }
            slot.operations.append(request.operation)
        }
        var written: [Slot] = []
        for slot in exchange(&busySlots, with: []) {
            slot.writer?.unixMilliseconds = unixMilliseconds
            do { try work(slot) } catch { slot.failure = error }
            if slot.failure == nil, slot.unsyncedWriteCount > 0 { written.append(slot) } else { try conclude(slot) }
            if let deliver, !replies.isEmpty { deliver(exchange(&replies, with: [])) }
        }
        overlap(written) { (writer) throws(StorageError) in try writer.sync() }
        for slot in written {
            if slot.failure == nil { noteSynced(slot) }
            try conclude(slot)
        }
        return exchange(&replies, with: [])
    }

    private func overlap(_ slots: [Slot], _ body: (StrongWriter) throws(StorageError) -> Void) {
        let lanes = min(slots.count, Self.lanesMax)
        func run(lane: Int) {
            for index in stride(from: lane, to: slots.count, by: lanes) {
                do { if let writer = slots[index].writer { try body(writer) } } catch { slots[index].failure = error }
            }
        }
        if lanes == 1 { run(lane: 0) } else if lanes > 1 { runLanes(lanes, run) }
    }

    /// Ends a slot's work for this call, and throws its failure. If the disk was full, the slot stays in `busySlots`
    /// instead. A slot without a writer is removed.
    private func conclude(_ slot: Slot) throws(StorageError) {
        if let error = slot.failure.take() {
            guard error.isFull else { throw error }
            if !exchange(&slot.isFull, with: true) { reply(slot, .full(reason: error.description)) }
            return busySlots.append(slot)
        }
        slot.isFull = false
        guard slot.writer == nil else { return }
        slots.removeAll { $0 === slot }
        slotsByID[slot.keyspace] = nil
    }

    /// Begins a pass of the scrubber over all folders, which `maintain` continues.
    public func beginScrub() {
        if slots.allSatisfy({ $0.scrubCursor == nil }) { for slot in slots { slot.scrubCursor = .metadata } }
    }

    /// Verifies the next slice of the folders. The slice is small, because writes to the logs wait meanwhile.
    private func scrub() throws(StorageError) {
        var bytesLeft = 2 << 20
        for slot in slots where !slot.isFull {
            while bytesLeft > 0, let writer = slot.writer, let cursor = slot.scrubCursor.take() {
                do {
                    let (next, byteCount) = try writer.scrub(cursor, bytesMax: 1 << 20)
                    slot.scrubCursor = next
                    bytesLeft -= byteCount
                } catch { if !error.isFull { try report(error, of: slot, to: nil) } }
            }
        }
    }

    private func report(_ error: StorageError, of slot: Slot, to reader: DiskReader?) throws(StorageError) {
        guard error.isUnreadable else { throw error }
        probe("a running voter finds damage")
        try slot.writer?.leaveSegment()
        reply(slot, .damaged(reason: error.withoutAdvice, reader))
    }

    /// Call about once a second. Older snapshots are kept, for undo, from the first call with a `retention` on.
    public func maintain(_ retention: SnapshotRetention?) throws(StorageError) {
        self.retention = retention
        // While the disk is full, keep only the newest snapshot.
        if retention != nil, isWaiting { self.retention = SnapshotRetention(count: 1, reachUnixMilliseconds: .max) }
        for slot in slots { slot.writer?.retention = self.retention }
        // Only a keyspace that was written has marks to sync.
        overlap(slots.filter(\.isRecent)) { (writer) throws(StorageError) in try writer.maintain() }
        for slot in slots {
            if let error = slot.failure.take() { throw error }
            if !exchange(&slot.isRecent, with: false) { try slot.writer?.maintain() }
        }
        try scrub()
    }

    /// Call about once a second. Deletes the folder of a removed keyspace once the backup has `shipped` it; `shipped`
    /// is nil if the node sends no backups. If disk space is short (`isCrowded`), the files are deleted earlier, and
    /// the empty folder tells the backup of the loss.
    public func releaseRetired(shipped: [KeyspaceID]?, isCrowded: Bool) throws(StorageError) {
        retiresFolders = shipped != nil
        // No completed operation leaves an unfinished folder, so a crash has interrupted its creation or removal.
        for keyspace in try StrongFolder.list(in: directory, suffix: FileNames.besideSuffix, on: disk) {
            try erase(StrongPaths(keyspace, in: directory).unfinished)
        }
        for keyspace in try StrongFolder.list(in: directory, suffix: FileNames.retiredSuffix, on: disk) {
            let paths = StrongPaths(keyspace, in: directory).retired
            if shipped?.contains(keyspace) != false {
                try remove(paths)
            } else if isCrowded || isWaiting {
                try eraseFiles(of: paths)
            }
        }
    }

    /// For an orderly stop. A log on a full disk is left as after a crash.
    public func close() throws(StorageError) {
        for slot in slots where !slot.isFull {
            do { try slot.writer?.close() } catch { if !error.isFull { throw error } }
        }
        slots = []
        slotsByID = [:]
        busySlots = []
    }

    private func reply(_ slot: Slot, _ outcome: DiskOutcome) { replies.append(DiskReply(slot.keyspace, outcome)) }

    private func work(_ slot: Slot) throws(StorageError) {
        while let operation = slot.operations.first {
            try perform(operation, slot)
            slot.operations.removeFirst()
        }
        slot.operations = []
    }

    private func sync(_ slot: Slot) throws(StorageError) {
        guard slot.unsyncedWriteCount > 0 else { return }
        try slot.writer?.sync()
        noteSynced(slot)
    }

    private func noteSynced(_ slot: Slot) {
        slot.isRecent = true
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
            do {
                guard let items = try slot.writer?.read(indices, bytesMax: bytesMax) else { return }
                reply(slot, .entries(items, first: indices.lowerBound, reader))
            } catch { try report(error, of: slot, to: reader) }
        case .readSnapshot(let offset, let bytesMax, let reader):
            do {
                if case .peer(let node, _) = reader, try slot.writer?.isPieceStart(offset) == false {
                    return reply(slot, .noChunk(offset: offset, node: node))
                }
                guard let piece = try slot.writer?.readSnapshot(offset: offset, bytesMax: bytesMax) else { return }
                reply(slot, .snapshot(piece, reader))
            } catch { try report(error, of: slot, to: reader) }
        case .writeDraft(let number, let chunks):
            var failure: String?
            do { try slot.writer?.writeDraft(number: number, chunks: chunks) } catch {
                guard error.isFull else { throw error }
                slot.writer?.removeDraft()
                failure = error.description
            }
            reply(slot, .draftWritten(draft: number, failure: failure))
        case .removeDraft: slot.writer?.removeDraft()
        case .open(let newVoter, let label, let right): try open(slot, newVoter: newVoter, label: label, right: right)
        case .remove:
            slot.writer = nil
            slot.unsyncedWriteCount = 0
            try retire(StrongPaths(slot.keyspace, in: directory))
        case .setAside: try setAside(slot)
        case .copy(let keyspace, let newVoter, let changes):
            try sync(slot)
            let source = StrongPaths(slot.keyspace, in: directory)
            do {
                try create(StrongPaths(keyspace, in: directory), newVoter) { (target) throws(StorageError) in
                    try copy(source, to: target, adding: changes)
                }
                reply(slot, .copied(to: keyspace, failure: nil))
            } catch {
                try report(error, of: slot, to: nil)
                reply(slot, .copied(to: keyspace, failure: error.reason + "; restart this node to salvage the rest"))
            }
        }
    }

    // MARK: Folders

    private func exists(_ paths: StrongPaths) throws(StorageError) -> Bool {
        do { _ = try disk.list(paths.folder) } catch {
            if error.errno == StorageError.noEntry { return false } else { throw error }
        }
        return true
    }

    private func open(_ slot: Slot, newVoter: VoterID, label: [UInt8]?, right: VotingRight) throws(StorageError) {
        try sync(slot)
        slot.writer = nil
        let paths = StrongPaths(slot.keyspace, in: directory)
        let folder = try read(paths, slot, newVoter: newVoter)
        // A killed process may have renamed the folder without syncing the directory.
        try disk.syncDirectory(paths.root)
        // An inherited folder keeps its voter id, unless a restore has reset that to 0.
        let keepsID = right == .inherited ? folder.voter.rawValue != 0 : right == .granted && !folder.isCopy
        let voter = keepsID ? folder.voter : newVoter
        if folder.isCopy || voter != folder.voter { try VoterFile.write(voter, paths, on: disk) }
        if voter != folder.voter {
            probe("a voter's folder is a copy")
            reply(slot, .warning("\(paths.folder) is a copy, so this node continues as another voter. \(Self.advice)"))
        }
        let writer = try StrongWriter(folder, voter: voter, on: disk, segmentBytes: segmentBytes)
        writer.retention = retention
        if let label { try writer.setLabel(label) }
        slot.writer = writer
        var stored = StoredVoter(
            id: voter, promised: folder.promised, commit: folder.commit,
            outline: folder.outline)
        stored.restoredBytes = folder.restoredBytes
        stored.lostEnd = folder.checkpoint.lostEnd
        if stored.lostEnd != nil { stored.salvaged = FolderSalvage.storedFragments(paths, on: disk) }
        reply(slot, .opened(stored))
    }

    private static var advice: String {
        "The owner will make it a voter again. If no quorum of the former voters remains, use A2.KEYSPACE RECOVER"
    }

    /// Creates the folder if it is missing, and rebuilds it if it is damaged.
    private func read(_ paths: StrongPaths, _ slot: Slot, newVoter: VoterID) throws(StorageError) -> StrongFolder {
        if try exists(paths) {
            try remove(paths.rebuilt)
            do throws(StorageError) {
                let folder = try StrongFolder(paths, on: disk, mayChange: false, faults: faults)
                try folder.forEachChunk { _ in }
                // A segment is allocated before it is written, so a crash can tear a batch but not shorten the file.
                if let last = folder.log.segments.last?.segment, folder.log.tornBytes > 0,
                    last.contents.view.count < min(segmentBytes, StrongWriter.firstSegmentBytes)
                {
                    throw StorageError(.damaged, last.path, at: last.contents.view.count, "the file is truncated")
                }
                return folder
            } catch {
                guard error.isUnreadable else { throw error }
                let outcome = try rebuild(paths, newVoter: newVoter)
                let aside = try disk.unusedPath(like: paths.folder + FileNames.damagedSuffix)
                try disk.rename(paths.folder, to: aside)
                try disk.syncDirectory(paths.root)
                reply(
                    slot,
                    .warning(
                        "\(error.withoutAdvice). \(outcome). Check the disk, and delete \(aside) once the keyspace works"
                    ))
            }
        }
        if try exists(paths.rebuilt) {
            try disk.rename(paths.rebuilt.folder, to: paths.folder)
            return try read(paths, slot, newVoter: newVoter)
        }
        try create(paths, newVoter) { (target) throws(StorageError) in try StrongCheckpoint().write(target, on: disk) }
        return try StrongFolder(paths, on: disk, mayChange: false, faults: faults)
    }

    /// Builds the folder `paths.rebuilt` from the readable parts of the damaged one, which the caller then sets aside.
    /// Returns a warning for the operator.
    private func rebuild(_ paths: StrongPaths, newVoter: VoterID) throws(StorageError) -> String {
        probe("a voter's damaged folder is rebuilt")
        let salvage = try FolderSalvage(paths, on: disk)
        try create(paths.rebuilt, salvage.voter ?? newVoter) { (target) throws(StorageError) in
            if let number = salvage.checkpoint.snapshot?.number {
                try copyFile(paths.snapshot(number), to: target.snapshot(number), in: target.snapshots)
            }
            try salvage.writeFragments(to: target)
            try salvage.checkpoint.write(target, on: disk)
            let folder = try StrongFolder(target, on: disk, mayChange: false, faults: faults)
            let writer = try StrongWriter(folder, voter: folder.voter, on: disk, segmentBytes: segmentBytes)
            for (index, item) in zip((folder.lastIndex + 1)..., salvage.prefix.items) {
                try writer.add(.entry(item, index: index))
            }
            try writer.add(.commit(salvage.commit))
            try writer.close()
        }
        let kept = "The log is intact up to entry \(salvage.prefix.last.index)"
        guard salvage.voter != nil else { return "\(kept), and this node continues as another voter. \(Self.advice)" }
        guard let end = salvage.checkpoint.lostEnd else { return "No entry is lost" }
        return "\(kept) of \(end.index), and this node votes again once other nodes have sent it the missing entries. "
            + "If none has them, use A2.KEYSPACE RECOVER"
    }

    /// Creates a keyspace's folder. `fill` writes its files under a temporary name, and the folder gets its final name
    /// only when it is complete.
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

    private func retire(_ paths: StrongPaths) throws(StorageError) {
        guard retiresFolders, try exists(paths),
            (try? LogFiles.numbers(in: DataDirectory(folder: paths.folder, on: disk)))?.isEmpty == false
        else { return try remove(paths) }
        guard try !exists(paths.retired) else {
            try eraseFiles(of: paths.retired)
            return try remove(paths)
        }
        probe("a removed keyspace waits for the backup")
        try disk.rename(paths.folder, to: paths.retired.folder)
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
        try eraseFiles(of: paths)
        try disk.remove(paths.folder)
    }

    private func eraseFiles(of paths: StrongPaths) throws(StorageError) {
        for name in try disk.list(paths.folder).sorted() {
            let path = FileNames.join(paths.folder, name)
            if path == paths.log || path == paths.snapshots {
                for inner in try disk.list(path).sorted() { try disk.remove(FileNames.join(path, inner)) }
            }
            try disk.remove(path)
        }
    }

    private func copy(_ source: StrongPaths, to target: StrongPaths, adding changes: [LogChange]) throws(StorageError) {
        var checkpoint = try StrongCheckpoint(source.checkpoint, on: disk)
        let isRestored = exchange(&checkpoint.restoredBytes, with: 0) > 0
        checkpoint.lostEnd = nil
        for name in try disk.list(source.log).sorted() {
            guard let number = FileNames.number(of: name, suffix: FileNames.segmentSuffix) else { continue }
            try copyFile(source.segment(number), to: target.segment(number), in: target.log)
        }
        if let number = checkpoint.snapshot?.number {
            try copyFile(source.snapshot(number), to: target.snapshot(number), in: target.snapshots)
        }
        try checkpoint.write(target, on: disk)
        let folder = try StrongFolder(target, on: disk, mayChange: false, faults: faults)
        try folder.forEachChunk { _ in }
        let writer = try StrongWriter(folder, voter: folder.voter, on: disk, segmentBytes: segmentBytes)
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
