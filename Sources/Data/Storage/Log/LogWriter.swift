/// Appends batches to the write-ahead log: one write for each small batch, and no allocation in the steady state.
///
/// The next segment is preallocated, so that a full disk is detected while a whole segment is still free. Switching to
/// it syncs the old one first, and makes the new one's header and name durable before any batch is written. Only the
/// last segment can therefore hold unsynced data.
///
/// A failed write or sync is final. The writer then rejects everything, and the caller ends the process: the page cache
/// may differ from the disk, and the process cannot find out. A file that cannot be opened, for lack of a descriptor,
/// is no such failure: it delays the next segment, as a full disk does.
import A2Base
import A2OS

public enum NextSegment: Equatable, Sendable {
    case ready
    /// There is no space or no descriptor; try again later.
    case delayed(StorageError)
}

public struct LogWriter: ~Copyable {
    public static var segmentBytesDefault: Int { 32 << 20 }
    /// Batches up to this size are assembled and written at once. Copying a larger one costs more than a second write.
    private static var oneWriteBytesMax: Int { 64 << 10 }
    /// How far ahead zeros are written. More slows the batch that writes them; less makes such batches more frequent.
    private static var aheadBytes: Int { 256 << 10 }

    struct Segment {
        var number: UInt64
        var position: UInt64
    }

    struct Current {
        var file: DiskFile
        var path: String
        var crc: UInt32
        /// The file offset of the next batch. `capacity` is the file's allocated length.
        var offset: Int
        var capacity: Int
        /// The file has been written up to this offset, if only with zeros.
        var touched: Int
    }

    struct Spare {
        var file: DiskFile
        var length: Int
    }

    /// The caller may substitute another `Disk` that accesses the same files.
    public var disk: any Disk
    let directory: String
    var segmentBytes: Int
    /// Whether zeros are written ahead of the log's end; for a caller that syncs after every batch. The first write to
    /// allocated space makes a sync update the file system's journal too. Over pre-written zeros, the sync writes only
    /// the batch.
    public var writesAhead = false
    /// Written to the headers of new segments.
    public var owner: LogOwner
    /// All retained segments, the current one last.
    var segments: [Segment]
    var current: Current?
    /// The preallocated next segment.
    var spare: Spare?
    var syncMark: SyncMark?
    /// Where the next batch begins.
    public private(set) var endPosition: UInt64
    /// The log before this position is on disk.
    public private(set) var durablePosition: UInt64
    /// True after a failure, or after `finishCleanly`. The writer then rejects further writes.
    public private(set) var isStopped = false
    private var scratch = ByteBuffer(capacity: 64 << 10)

    /// Creates a writer without a current segment. Call `begin` or `resume` next.
    init(
        disk: any Disk, directory: String, owner: LogOwner, segmentBytes: Int, endPosition: UInt64, segments: [Segment]
    ) {
        precondition(segmentBytes >= 4096, "segments of \(segmentBytes) bytes")
        self.disk = disk
        self.directory = directory
        self.owner = owner
        self.segmentBytes = segmentBytes
        self.segments = segments
        self.endPosition = endPosition
        durablePosition = endPosition
    }

    deinit {
        if let current { disk.close(current.file) }
        if let spare { disk.close(spare.file) }
    }

    // MARK: Segments

    /// The largest batch content that still fits into the current segment.
    public var segmentBytesLeft: Int {
        guard let current else { return 0 }
        return max(current.capacity - current.offset - LogBatchHeader.byteCount, 0)
    }

    /// Batches with this many bytes in all can be appended even if the disk is full. The two segments do not add up,
    /// because a batch is never split between them.
    public var reservedBytes: Int {
        max(segmentBytesLeft, (spare?.length ?? 0) - LogSegmentHeader.byteCount - LogBatchHeader.byteCount)
    }

    public var isNextReady: Bool { spare != nil }
    public var segmentCount: Int { segments.count }
    /// The log can be read from here on.
    public var firstPosition: UInt64 { segments.first?.position ?? endPosition }
    /// Where the segment begins that holds `position`.
    public func segmentStart(of position: UInt64) -> UInt64 {
        segments.last { $0.position <= position }?.position ?? firstPosition
    }
    public var segmentNumber: UInt64 { segments.last?.number ?? 0 }

    // MARK: Writing

    /// Appends one batch, the concatenation of `pieces`. If it needs the next segment and that is delayed, throws an
    /// error that `isShortage`, and changes nothing.
    public mutating func append(
        _ pieces: UnsafeBufferPointer<ByteView>, entryCount: Int, unixMilliseconds: Int64
    ) throws(StorageError) {
        try refuseWhenStopped()
        var length = 0
        for piece in pieces { length += piece.count }
        precondition(length > 0 && entryCount > 0, "a batch of \(entryCount) entries in \(length) bytes")
        let whole = LogBatchHeader.byteCount + length
        if current.map({ $0.capacity - $0.offset < whole }) ?? true { try moveOn(forBatchBytes: whole) }
        guard let current else { preconditionFailure("a log without a segment") }
        invariant(current.offset + whole <= current.capacity, "a batch exceeds the space of its segment")

        scratch.removeAll()
        let isOneWrite = whole <= Self.oneWriteBytesMax
        scratch.reserve(isOneWrite ? whole : LogBatchHeader.byteCount)
        scratch.commit(LogBatchHeader.byteCount)
        var crc: UInt32 = 0
        for piece in pieces {
            if isOneWrite { scratch.append(piece) } else { piece.forEachPart { crc = checksum($0, continuing: crc) } }
        }
        if isOneWrite { crc = checksum(scratch.view.dropFirst(LogBatchHeader.byteCount)) }
        let header = LogBatchHeader(
            entryCount: UInt32(clamping: entryCount), length: length, position: endPosition,
            durable: durablePosition, unixMilliseconds: unixMilliseconds, contentCRC: crc)
        header.encode(to: scratch.base + scratch.head, segmentCRC: current.crc)
        do throws(StorageError) {
            try disk.writeAll(scratch.view, to: current.file, at: current.offset, path: current.path)
            if !isOneWrite { try write(pieces, behind: current) }
            if writesAhead { try touchAhead(of: current.offset + whole) }
        } catch {
            throw stop(error)
        }
        self.current?.offset += whole
        endPosition += UInt64(length)
    }

    public mutating func append(
        _ content: ByteView, followedBy tail: ByteView = .empty, entryCount: Int, unixMilliseconds: Int64
    ) throws(StorageError) {
        var failure: StorageError?
        withUnsafeTemporaryAllocation(of: ByteView.self, capacity: 2) { room in
            room.initializeElement(at: 0, to: content)
            room.initializeElement(at: 1, to: tail)
            let pieces = UnsafeBufferPointer(rebasing: room[..<(tail.isEmpty ? 1 : 2)])
            do throws(StorageError) {
                try append(pieces, entryCount: entryCount, unixMilliseconds: unixMilliseconds)
            } catch { failure = error }
        }
        if let failure { throw failure }
    }

    private func write(_ pieces: UnsafeBufferPointer<ByteView>, behind place: Current) throws(StorageError) {
        var offset = place.offset + LogBatchHeader.byteCount
        for piece in pieces {
            try piece.forEachPart { (part) throws(StorageError) in
                try disk.writeAll(part, to: place.file, at: offset, path: place.path)
                offset += part.count
            }
        }
    }

    private mutating func touchAhead(of end: Int) throws(StorageError) {
        guard let current, end > current.touched else { return }
        let touched = min(end + Self.aheadBytes, current.capacity)
        do throws(StorageError) {
            try disk.writeZeros(touched - end, to: current.file, at: end, path: current.path)
        } catch {
            // Ignore a full disk: on a copy-on-write file system the zeros need new blocks, but no reader needs the
            // zeros.
            guard error.isFull else { throw error }
        }
        self.current?.touched = touched
    }

    /// Returns when everything appended is on disk.
    public mutating func sync() throws(StorageError) {
        try refuseWhenStopped()
        guard durablePosition < endPosition, let current else { return }
        do throws(StorageError) {
            try disk.sync(current.file, path: current.path)
            try syncMark?.advance(to: endPosition)
        } catch { throw stop(error) }
        durablePosition = endPosition
    }

    /// Syncs and stops; returns the log's end, which the identity keeps as the mark of a clean stop.
    public mutating func finishCleanly() throws(StorageError) -> UInt64 {
        try sync()
        isStopped = true
        return endPosition
    }

    func refuseWhenStopped() throws(StorageError) {
        if isStopped {
            throw StorageError(.stopped, directory, "the log was closed by a shutdown or an earlier failure")
        }
    }

    mutating func stop(_ error: StorageError) -> StorageError {
        isStopped = true
        return error
    }
}

extension ByteView {
    /// Passes the bytes in parts. A peer's large state is a mapped file, whose pages would otherwise all become resident.
    fileprivate func forEachPart<Failure>(_ body: (ByteView) throws(Failure) -> Void) throws(Failure) {
        let partBytes = workLimit(8 << 20, small: 96 << 10)
        for start in stride(from: 0, to: count, by: partBytes) {
            if start > 0 { RawFile.releaseAllPages() }
            try body(slice(start, Swift.min(partBytes, count - start)))
        }
    }
}
