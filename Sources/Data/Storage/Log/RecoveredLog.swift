/// The log as recovery found it. It can be replayed repeatedly and in parallel, and then continued by a writer.
import A2Base

public struct RecoveredSegment: Sendable {
    public let segment: LogSegment
    /// The log position after the segment's last batch (`end`), and the corresponding file offset (`endOffset`).
    public let end: UInt64
    public let endOffset: Int

    public var batches: LogBatches { segment.batches(upTo: endOffset) }
}

/// The part of the log that a repair has dropped.
public struct LogRepair: Sendable, Equatable {
    public let problem: StorageError
    /// The new end of the log.
    public let end: UInt64
    /// Where the log continues, beyond every position that was ever acknowledged.
    public let nextPosition: UInt64
    /// The files that preserve the dropped data.
    public let saved: [String]
}

public struct RecoveredLog: Sendable {
    public let from: UInt64
    /// The position after the last batch.
    public let end: UInt64
    /// Where the next batch will begin: `end`, except after a repair.
    public let next: UInt64
    /// The log before this position was recorded as being on disk.
    public let durable: UInt64
    public let segments: [RecoveredSegment]
    /// The size of the torn tail after `end`. It is cleared when writing begins.
    public let tornBytes: Int
    public let repair: LogRepair?
    let older: [OlderSegment]
    let faults: StorageFaults

    public var isEmpty: Bool { segments.isEmpty }
    /// The start of the oldest segment from which the log can be read to its end without a gap. Nil without segments.
    public var firstPosition: UInt64? { segments.first?.segment.header.position }

    /// Copies the torn tail to a file of its own, and returns its path. After a power failure the sync mark may be
    /// outdated, and the tail may then be a damaged batch that was acknowledged.
    public func saveTornTail(on disk: any Disk) throws(StorageError) -> String? {
        guard tornBytes > 0, let last = segments.last else { return nil }
        let path = try disk.unusedPath(like: "\(last.segment.path).\(last.endOffset)\(FileNames.tornSuffix)")
        let tail = last.segment.contents.view.slice(last.endOffset, tornBytes)
        try disk.replace(path, in: FileNames.parent(of: path), with: tail)
        return path
    }

    /// The batches that reach beyond `from`, in order, until `body` throws.
    public func forEachBatch<Failure: Error>(_ body: (LogBatch) throws(Failure) -> Void) throws(Failure) {
        for segment in segments where segment.end > from {
            for batch in segment.batches where batch.end > from { try body(batch) }
        }
    }
}

extension LogWriter {
    /// Continues the log at its end. The rest of the last segment is zeroed and synced before anything is appended;
    /// otherwise a stale batch, left by reordered writes in a crash, could appear to follow a new one. Nothing is
    /// truncated, so a crash at any point here leaves the same log.
    ///
    /// Data not known to be durable is rewritten: after a failed sync the kernel marks pages clean that never reached
    /// the disk, and reads of them succeed until the machine stops.
    public static func open(
        continuing log: RecoveredLog, in directory: borrowing DataDirectory, owner: LogOwner,
        segmentBytes: Int = LogWriter.segmentBytesDefault
    ) throws(StorageError) -> LogWriter {
        let disk = directory.disk
        let path = directory.logPath
        for name in try disk.list(path) {
            // Remove the preallocated segment, which may have a header but was never renamed, and unfinished copies.
            if name == FileNames.spareSegment || name.hasSuffix(FileNames.besideSuffix) {
                try disk.remove(FileNames.join(path, name))
            }
        }
        var writer = LogWriter(
            disk: disk, directory: path, owner: owner, segmentBytes: segmentBytes, endPosition: log.next,
            segments: log.older.map { Segment(number: $0.number, position: $0.position) }
                + log.segments.map { Segment(number: $0.segment.number, position: $0.segment.header.position) })
        if let last = log.segments.last { try writer.reopen(last, log) }
        writer.syncMark = try SyncMark(FileNames.join(path, FileNames.syncMark), on: disk)
        try disk.syncDirectory(path)
        // Begin a new segment if the log has none yet, or if a repair has left a gap at its end.
        if log.isEmpty || log.next != log.end {
            if case .delayed(let error) = try writer.prepareNext() { throw error }
            try writer.begin(previousEnd: log.isEmpty ? log.next : log.end)
        }
        try writer.syncMark?.advance(to: writer.durablePosition)
        _ = try writer.prepareNext()
        return writer
    }

    private mutating func reopen(_ last: RecoveredSegment, _ log: RecoveredLog) throws(StorageError) {
        let disk = disk
        let path = last.segment.path
        let file = try disk.open(path, for: .writing, permissions: FileNames.filePermissions)
        resume(
            file: file, path: path, crc: last.segment.crc, offset: last.endOffset,
            capacity: last.segment.contents.view.count)
        let bytes = last.segment.contents.view
        var unsure = last.endOffset
        for batch in last.batches where batch.end > log.durable {
            unsure = batch.fileOffset
            break
        }
        if unsure < last.endOffset {
            let copy = FileContents(copying: bytes.slice(unsure, last.endOffset - unsure))
            try disk.writeAll(copy.view, to: file, at: unsure, path: path)
        }
        let stray = countToLastNonZero(bytes.dropFirst(last.endOffset))
        if stray > 0, !log.faults.contains(.tailKept) {
            try disk.writeZeros(stray, to: file, at: last.endOffset, path: path)
        }
        extend()
        try disk.sync(file, path: path)
    }
}
