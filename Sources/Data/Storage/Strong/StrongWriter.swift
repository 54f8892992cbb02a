/// The open folder of one strong keyspace: appends to its log, reads it back, and replaces its snapshot.
///
/// An error that `isFull` leaves a state from which the same call can be repeated. Every other error is final.
import A2Base
import A2Consensus

final class StrongWriter {
    private struct Draft {
        let number: Int
        let file: DiskFile
        var byteCount = 0
        var syncedBytes = 0
    }

    /// The next part of the folder that the scrubber reads.
    enum ScrubCursor {
        case metadata
        case snapshot(number: UInt64, offset: Int)
        case entries(from: Int)
    }

    private let disk: any Disk
    private let paths: StrongPaths
    private let segmentBytes: Int
    private var checkpoint: StrongCheckpoint
    private var history: SnapshotHistory
    /// Opened by the first write, because it allocates two segments, and most nodes never write.
    private var writer: LogWriter?
    private var unopenedLog: RecoveredLog?
    private var summaryMark: SyncMark?
    private let voter: VoterID
    private var outline: LogOutline
    private var promised: Ballot
    private var commit: Int
    /// The locations of the entries after the snapshot. The last `unplacedCount` are still in `batch`, and hold their
    /// offset in it.
    private var places: [EntryPlace]
    private var unplacedCount = 0
    private var batch = ByteBuffer()
    private var batchRecordCount = 0
    private var record = ByteBuffer()
    private var draft: Draft?
    /// The offsets in the snapshot at which earlier reads have ended.
    private var pieceStarts: Set<Int> = []
    var unixMilliseconds: Int64 = 0
    /// The rules for keeping older snapshots for undo. Nil keeps none.
    var retention: SnapshotRetention?

    /// Segments grow with the log, so that a small keyspace takes little space.
    static var firstSegmentBytes: Int { 32 << 10 }
    private static var batchBytesMax: Int { 1 << 20 }
    /// A snapshot that is being written (`draft`) is synced after this many bytes, so its final sync does not delay the
    /// log.
    private static var draftSyncBytes: Int { 4 << 20 }
    private static var owner: LogOwner { LogOwner(node: 0, replica: 0, incarnation: 0) }

    /// Opens the folder for writing. Afterwards everything that `folder` has read is durable.
    init(_ folder: StrongFolder, voter: VoterID, on disk: any Disk, segmentBytes: Int) throws(StorageError) {
        self.voter = voter
        outline = folder.outline
        self.disk = disk
        history = try SnapshotHistory(folder.paths, on: disk)
        self.segmentBytes = segmentBytes
        paths = folder.paths
        checkpoint = folder.checkpoint
        places = folder.places
        promised = folder.promised
        commit = folder.commit
        unopenedLog = folder.log
        // A killed process may have renamed the checkpoint without syncing the directory.
        try disk.syncDirectory(paths.folder)
        try restoreMirrors()
        try removeOtherSnapshots()
        if !folder.log.isEmpty { try openLog() }
    }

    deinit { if let draft { disk.close(draft.file) } }

    private var snapshotIndex: Int { checkpoint.snapshot?.mark.first.index ?? 0 }
    private var draftNumber: UInt64 { (checkpoint.snapshot?.number ?? 0) + 1 }

    private func openLog() throws(StorageError) {
        guard let log = unopenedLog else { return }
        let directory = DataDirectory(folder: paths.folder, on: disk)
        summaryMark = try SyncMark(paths.summary, on: disk)
        writer = try LogWriter.open(
            continuing: log, in: directory, owner: Self.owner, segmentBytes: segmentBytes(at: log.next))
        writer?.writesAhead = true
        unopenedLog = nil
        if batch.isEmpty { try markSummary() }
    }

    private func segmentBytes(at position: UInt64) -> Int {
        min(max(Int(clamping: position), Self.firstSegmentBytes), segmentBytes)
    }

    private func restoreMirrors() throws(StorageError) {
        if !VoterFile.isWhole(paths, on: disk) { try VoterFile.write(voter, paths, on: disk) }
        if !StrongCheckpoint.file(paths.checkpoint).isWhole(on: disk) { try checkpoint.write(paths, on: disk) }
    }

    /// Makes a full-disk error final. Used where a write or a sync has failed; only a failed allocation can be retried.
    private func stopping(_ error: StorageError) -> StorageError {
        error.isFull ? StorageError(.stopped, error.path, error.reason) : error
    }

    // MARK: The log

    func add(_ change: LogChange) throws(StorageError) {
        if batch.count >= min(Self.batchBytesMax, segmentBytes / 4) { try appendBatch() }
        record.removeAll()
        switch change {
        case .promise(let ballot):
            invariant(ballot >= promised, "the stored promise falls from \(promised) to \(ballot)")
            promised = ballot
            record.append(ballot)
            addRecord(.promise)
        case .commit(let index):
            invariant(index >= commit, "the stored commit index falls from \(commit) to \(index)")
            invariant(index <= snapshotIndex + places.count, "entry \(index) is committed, but not stored")
            commit = index
            outline.evict(through: index, keepingBytes: 0)
            record.append(varint: index)
            addRecord(.commit)
        case .entry(let item, let index):
            let replaced = places.count - (index - snapshotIndex - 1)
            guard invariant(index > commit, "the stored entry \(index) is replaced, although \(commit) is committed"),
                invariant(0...places.count ~= replaced, "entry \(index) is outside the stored log")
            else { return }
            if item.payload == nil, let previous = outline.position(at: index - 1) {
                record.append(previous)
                addRecord(.predecessor)
            }
            outline.put(item, at: index)
            places.removeLast(replaced)
            places.append(EntryPlace(segment: 0, batch: 0..<0, position: UInt64(batch.count)))
            unplacedCount = max(unplacedCount - replaced, 0) + 1
            record.append(varint: index)
            record.append(item)
            addRecord(.entry)
        case .snapshot(let mark, let keepsLog): try adoptDraft(mark, keepsLog: keepsLog)
        case .repaired:
            try sync()
            try writeCheckpoint { $0.lostEnd = nil }
            try? disk.remove(paths.salvaged)
        }
    }

    private func addRecord(_ kind: StrongFileItemKind) {
        LogEntry.appendHead(kind: kind.rawValue, length: record.count, into: &batch)
        batch.append(record.view)
        batchRecordCount += 1
        record.removeAll()
        record.shrink(to: 2 * Self.batchBytesMax)
    }

    private func appendBatch() throws(StorageError) {
        guard !batch.isEmpty else { return }
        try openLog()
        encodeSummary()
        var summary = ByteBuffer(capacity: 128)
        LogEntry.appendHead(kind: StrongFileItemKind.summary.rawValue, length: record.count, into: &summary)
        summary.append(record.view)
        let view = batch.view
        let position = writer?.endPosition ?? 0
        let grownBytes = segmentBytes(at: position)
        writer?.segmentBytes = grownBytes
        do {
            try writer?.append(
                view, followedBy: summary.view, entryCount: batchRecordCount + 1, unixMilliseconds: unixMilliseconds)
        } catch {
            throw writer?.isStopped == true ? stopping(error) : error
        }
        let segment = writer?.segmentNumber ?? 0
        let end = writer?.current?.offset ?? 0
        for index in places.indices.suffix(unplacedCount) {
            places[index] = EntryPlace(
                segment: segment, batch: end - view.count - summary.count - LogBatchHeader.byteCount..<end,
                position: position + places[index].position)
        }
        unplacedCount = 0
        batchRecordCount = 0
        batch.removeAll()
        batch.shrink(to: 4 * Self.batchBytesMax)
    }

    private func encodeSummary() {
        record.removeAll()
        record.append(promised)
        record.append(outline.last)
    }

    /// Writes the `VoteSummary` and the log's end to the summary mark. Call only when the log is synced.
    private func markSummary() throws(StorageError) {
        encodeSummary()
        while record.count < VoteSummary.noteBytes { record.append(UInt8(0)) }
        try summaryMark?.advance(to: writer?.endPosition ?? 0, note: record.view)
    }

    func sync() throws(StorageError) {
        try appendBatch()
        do { try writer?.sync() } catch { throw stopping(error) }
        try markSummary()
        // Record a new segment in the checkpoint, or the loss of that segment could not be noticed.
        if (writer?.segmentNumber ?? 0) != checkpoint.lastSegment { try writeCheckpoint { _ in } }
        if checkpoint.restoredBytes > 0, !places.isEmpty || checkpoint.snapshot != nil {
            try writeCheckpoint { $0.restoredBytes = 0 }
            try? disk.remove(paths.restored)
        }
    }

    /// Syncs the log and records its end in the checkpoint, so that damage to its last batch is not taken for a torn
    /// write.
    func close() throws(StorageError) {
        try sync()
        guard (writer?.endPosition ?? 0) != checkpoint.durable else { return }
        try summaryMark?.sync()
        try writeCheckpoint { _ in }
    }

    /// Rewrites the checkpoint with the current promise, commit and log end, and with `change`. Call only when the log
    /// is synced.
    private func writeCheckpoint(_ change: (inout StrongCheckpoint) -> Void) throws(StorageError) {
        invariant(writer?.durablePosition == writer?.endPosition, "a checkpoint covers a log that is not synced")
        var next = checkpoint
        next.promised = promised
        next.commit = commit
        next.durable = writer?.endPosition ?? 0
        next.lastSegment = writer?.segmentNumber ?? 0
        change(&next)
        try next.write(paths, on: disk)
        checkpoint = next
    }

    func setLabel(_ label: [UInt8]) throws(StorageError) {
        if label != checkpoint.label { try writeCheckpoint { $0.label = label } }
    }

    /// Reads entries from the start of `indices`: about `bytesMax`, and at least one. They must be durable.
    func read(_ indices: ClosedRange<Int>, bytesMax: Int) throws(StorageError) -> [LogItem] {
        let wanted = places[indices.lowerBound - snapshotIndex - 1...indices.upperBound - snapshotIndex - 1]
        let first = wanted[wanted.startIndex]
        var rest = wanted.prefix {
            $0.segment == first.segment && $0.batch.lowerBound - first.batch.lowerBound < bytesMax
        }
        let span = first.batch.lowerBound..<(rest.last ?? first).batch.upperBound
        let path = paths.segment(first.segment)
        let file = try disk.open(path, for: .reading, permissions: 0)
        defer { disk.close(file) }
        var bytes = ByteBuffer()
        try disk.readAll(file, at: 0, count: LogSegmentHeader.byteCount, into: &bytes, path: path)
        let crc = try LogSegmentHeader.decode(bytes.view, path: path).crc
        bytes.removeAll()
        try disk.readAll(file, at: span.lowerBound, count: span.count, into: &bytes, path: path)
        var items: [LogItem] = []
        while let place = rest.first {
            let view = bytes.view.dropFirst(min(place.batch.lowerBound - span.lowerBound, bytes.count))
            let failure = { StorageError(.damaged, path, at: place.batch.lowerBound, "batch checksum mismatch") }
            let found = LogBatch(verifying: view, segment: place.segment, segmentCRC: crc)?.items(at: &rest) ?? []
            guard !found.isEmpty else { throw failure() }
            items += found
        }
        return items
    }

    // MARK: Scrubbing

    /// Reads about `bytesMax` from the device, and throws if they are damaged. The next cursor is nil at the end.
    func scrub(_ cursor: ScrubCursor, bytesMax: Int) throws(StorageError) -> (next: ScrubCursor?, byteCount: Int) {
        switch cursor {
        case .metadata:
            try restoreMirrors()
            return (.snapshot(number: checkpoint.snapshot?.number ?? 0, offset: 0), 1 << 18)
        case .snapshot(let number, let offset):
            guard let snapshot = checkpoint.snapshot, snapshot.number == number else { return (.entries(from: 0), 0) }
            try dropCache(of: paths.snapshot(number), offset..<offset + 2 * bytesMax)
            let next = try readSnapshot(offset: offset, bytesMax: bytesMax).nextOffset
            return (
                next.map { .snapshot(number: number, offset: $0) } ?? .entries(from: 0),
                (next ?? snapshot.fileBytes) - offset
            )
        case .entries(let index):
            let first = max(index, snapshotIndex + 1)
            let last = snapshotIndex + places.count - unplacedCount
            guard first <= last else { return (nil, 0) }
            let place = places[first - snapshotIndex - 1]
            try dropCache(of: paths.segment(place.segment), 0..<place.batch.upperBound + bytesMax)
            let items = try read(first...last, bytesMax: bytesMax)
            return (.entries(from: first + items.count), items.reduce(0) { $0 + $1.byteCount })
        }
    }

    private func dropCache(of path: String, _ range: Range<Int>) throws(StorageError) {
        let file = try disk.open(path, for: .reading, permissions: 0)
        disk.dropCache(file, range)
        disk.close(file)
    }

    /// Moves the log to a new segment after damage was found. A restart reads whole segments, so the log after the next
    /// snapshot must not share a segment with the damage.
    func leaveSegment() throws(StorageError) {
        guard places.last?.segment == writer?.segmentNumber else { return }
        do { try writer?.moveOn(forBatchBytes: 0) } catch { if writer?.isStopped == true { throw stopping(error) } }
    }

    // MARK: Snapshots

    /// Whether a piece of the snapshot can begin at a peer's `offset`. A read elsewhere would look like a damaged disk.
    func isPieceStart(_ offset: Int) throws(StorageError) -> Bool {
        guard offset < (checkpoint.snapshot?.fileBytes ?? 0) else { return false }
        // Find the offset by reading chunks: a transfer that began before a restart resumes at one that is not in
        // `pieceStarts`.
        var start = pieceStarts.contains(offset) ? offset : pieceStarts.filter { $0 < offset }.max() ?? 0
        while start < offset, let next = try readSnapshot(offset: start, bytesMax: 1).nextOffset { start = next }
        return start == offset
    }

    func readSnapshot(offset: Int, bytesMax: Int) throws(StorageError) -> SnapshotPiece {
        guard let snapshot = checkpoint.snapshot else { throw StorageError(.missing, paths.snapshots, "no snapshot") }
        let path = paths.snapshot(snapshot.number)
        let file = try disk.open(path, for: .reading, permissions: 0)
        defer { disk.close(file) }
        let (chunks, next) = try StrongSnapshotFile.read(
            file, path: path, fileBytes: snapshot.fileBytes, offset: offset, bytesMax: bytesMax, on: disk)
        if let next { pieceStarts.insert(next) }
        return SnapshotPiece(snapshotIndex: snapshotIndex, offset: offset, chunks: chunks, nextOffset: next)
    }

    func writeDraft(number: Int, chunks: [[UInt8]]) throws(StorageError) {
        let path = paths.snapshot(draftNumber)
        var out = ByteBuffer(capacity: chunks.reduce(64) { $0 + $1.count + 16 })
        if draft?.number != number {
            removeDraft()
            draft = Draft(
                number: number, file: try disk.open(path, for: .replacing, permissions: FileNames.filePermissions))
            StrongSnapshotFile.appendPreamble(to: &out)
        }
        guard var next = draft else { return }
        for chunk in chunks { StrongSnapshotFile.append(chunk, to: &out) }
        if !out.isEmpty { try disk.writeAll(out.view, to: next.file, at: next.byteCount, path: path) }
        next.byteCount += out.count
        if next.byteCount - next.syncedBytes >= Self.draftSyncBytes {
            try disk.sync(next.file, path: path)
            next.syncedBytes = next.byteCount
        }
        draft = next
    }

    func removeDraft() {
        guard let old = draft.take() else { return }
        disk.close(old.file)
        // If this removal fails, the next start removes the file.
        try? disk.remove(paths.snapshot(draftNumber))
    }

    private func adoptDraft(_ mark: SnapshotMark, keepsLog: Bool) throws(StorageError) {
        guard let draft else { preconditionFailure("a snapshot without a draft") }
        try sync()
        let number = draftNumber
        do { try disk.sync(draft.file, path: paths.snapshot(number)) } catch { throw stopping(error) }
        try disk.syncDirectory(paths.snapshots)
        let kept = keepsLog ? Array(places.dropFirst(mark.first.index - snapshotIndex)) : []
        let start = kept.first?.position ?? writer?.endPosition ?? 0
        let committed = max(commit, mark.first.index)
        // The entries after a snapshot from another node do not continue the old log.
        while !keepsLog, !history.kept.isEmpty { try history.removeOldest() }
        if keepsLog, retention != nil { try history.add(checkpoint, unixMilliseconds: unixMilliseconds) }
        try writeCheckpoint {
            $0.snapshot = (number, mark, draft.byteCount)
            $0.logStart = start
            $0.commit = committed
        }
        if !keepsLog { outline = LogOutline(after: mark) }
        places = kept
        pieceStarts = []
        commit = committed
        self.draft = nil
        disk.close(draft.file)
        do {
            if try !shortenHistory() { try removeUnneededFiles() }
        } catch { throw stopping(error) }
    }

    /// Syncs the marks and removes an expired snapshot. Call about once a second.
    func maintain() throws(StorageError) {
        do throws(StorageError) {
            try writer?.syncMark?.sync()
            try summaryMark?.sync()
            try shortenHistory()
        } catch { throw stopping(error) }
    }

    /// Removes the oldest snapshot if it is no longer needed, and returns whether it did. Only one is removed per call,
    /// because the log waits meanwhile.
    @discardableResult
    private func shortenHistory() throws(StorageError) -> Bool {
        guard let retention, history.exceeds(retention, current: checkpoint, logEnd: writer?.endPosition ?? 0) else {
            return false
        }
        try history.removeOldest()
        try removeUnneededFiles()
        return true
    }

    private func removeUnneededFiles() throws(StorageError) {
        try removeOtherSnapshots()
        _ = try writer?.removeSegments(endingBefore: history.logStart ?? checkpoint.logStart)
    }

    private func removeOtherSnapshots() throws(StorageError) {
        let kept = Set(
            (history.kept.map(\.snapshotNumber) + [checkpoint.snapshot?.number ?? 0]).map(FileNames.snapshot))
        for name in try disk.list(paths.snapshots).sorted() where !kept.contains(name) {
            if draft != nil, name == FileNames.snapshot(draftNumber) { continue }
            try disk.remove(FileNames.join(paths.snapshots, name))
        }
    }
}
