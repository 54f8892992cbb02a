/// Writes snapshot files: into a data directory, to any path, or into a stream.
import A2Base
import A2Zstd

/// Encodes pieces as a snapshot, sequentially. The caller periodically writes out `output` and calls `removeOutput`;
/// the encoder never revisits it.
public struct SnapshotEncoder: ~Copyable {
    public var output = ByteBuffer(capacity: 512 << 10)
    /// Bytes already removed from `output`.
    private var carriedBytes = 0
    private var blockCount: UInt32 = 0
    private var openPieces: [UInt32]
    private var openBytes: [UInt64]
    private var isEnded: [Bool]
    /// The numbers of partitions that have pieces but no end block yet (`openCount`), and that have ended
    /// (`endedCount`).
    private var openCount = 0
    private var endedCount = 0
    private var isFinished = false
    fileprivate var zstd: Zstd?
    fileprivate var savedBytes = 0
    /// The number of consecutive large blocks that were stored uncompressed, including those that were not tried.
    private var incompressibleCount = 0

    public init(_ header: SnapshotHeader, partitionsMax: Int = 1 << 16) {
        precondition(partitionsMax > 0 && partitionsMax <= 1 << 16, "\(partitionsMax) partitions")
        openPieces = [UInt32](repeating: 0, count: partitionsMax)
        openBytes = [UInt64](repeating: 0, count: partitionsMax)
        isEnded = [Bool](repeating: false, count: partitionsMax)
        header.encode(to: &output)
    }

    /// Bytes encoded so far.
    public var byteCount: Int { carriedBytes + output.count }

    /// Call after writing out `output`.
    public mutating func removeOutput() {
        carriedBytes += output.count
        output.removeAll()
    }

    /// Adds a piece of a partition's state, which a reader gets back whole. Partitions may be interleaved.
    public mutating func append(partition: Int, _ piece: ByteView, isContinued: Bool = false) {
        precondition(!isFinished && !isEnded[partition], "a piece of partition \(partition) after its end")
        if !isContinued {
            if openPieces[partition] == 0 { openCount += 1 }
            openPieces[partition] += 1
        }
        var compressed = ByteBuffer()
        var done = 0
        repeat {
            let length = min(piece.count - done, SnapshotBlock.contentBytesMax)
            var flags = isContinued || done + length < piece.count ? SnapshotBlock.continues : 0
            var content = piece.slice(done, length)
            if compress(content, into: &compressed) {
                flags |= SnapshotBlock.isCompressed
                content = compressed.view
                savedBytes += length - content.count
            }
            block(.piece, flags: flags, partition: partition, content)
            openBytes[partition] += UInt64(content.count)
            compressed.removeAll()
            done += length
        } while done < piece.count
    }

    /// Returns whether the block was compressed. After 16 large blocks in a row that did not shrink, only every 16th is
    /// tried, because values that are already compressed or encrypted would cost time for nothing.
    private mutating func compress(_ content: ByteView, into compressed: inout ByteBuffer) -> Bool {
        let isWorthTrying = incompressibleCount < 16 || incompressibleCount % 16 == 0
        let isSmaller = isWorthTrying && zstd?.compress(content, into: &compressed) == true
        if content.count >= 16 << 10 { incompressibleCount = isSmaller ? 0 : incompressibleCount + 1 }
        return isSmaller
    }

    /// Marks the partition as complete.
    public mutating func end(partition: Int) {
        precondition(!isFinished && !isEnded[partition], "partition \(partition) ends twice")
        isEnded[partition] = true
        endedCount += 1
        if openPieces[partition] > 0 { openCount -= 1 }
        var content = ByteBuffer(capacity: 16)
        content.append(littleEndian: openPieces[partition])
        content.append(littleEndian: openBytes[partition])
        block(.partitionEnd, flags: 0, partition: partition, content.view)
    }

    public mutating func finish(_ footer: SnapshotFooter) {
        precondition(!isFinished, "a snapshot finished twice")
        precondition(
            endedCount == Int(footer.partitionCount) && openCount == 0,
            "a snapshot of \(footer.partitionCount) partitions: \(endedCount) complete, \(openCount) open")
        isFinished = true
        let offset = byteCount
        var content = ByteBuffer(capacity: 64 + footer.versions.count)
        footer.encode(blocks: blockCount, to: &content)
        block(.footer, flags: 0, partition: 0, content.view)
        SnapshotTrailer.encode(footerOffset: offset, fileBytes: byteCount + SnapshotTrailer.byteCount, to: &output)
    }

    private mutating func block(_ kind: SnapshotBlock.Kind, flags: UInt8, partition: Int, _ content: ByteView) {
        output.reserve(SnapshotBlock.headBytes + content.count)
        SnapshotBlock(
            kind: kind, flags: flags, partition: UInt16(partition), index: blockCount, length: content.count,
            contentCRC: checksum(content), offset: byteCount
        ).encode(to: &output)
        output.append(content)
        blockCount += 1
    }
}

/// Writes a snapshot to a temporary file, and renames it once it is complete and durable, so a file under the final
/// name is always complete.
public struct SnapshotWriter: ~Copyable {
    private static var writeBytes: Int { 1 << 20 }

    private let disk: any Disk
    public let path: String
    private let beside: String
    private var file: DiskFile?
    private var encoder: SnapshotEncoder
    private var written = 0

    /// Writes to any path. An existing file is replaced when the snapshot is complete.
    public init(_ path: String, on disk: any Disk, _ header: SnapshotHeader) throws(StorageError) {
        self.disk = disk
        self.path = path
        beside = path + FileNames.besideSuffix
        encoder = SnapshotEncoder(header)
        file = try disk.open(beside, for: .replacing, permissions: FileNames.filePermissions)
    }

    /// Writes snapshot `number` of a data directory.
    public init(
        number: UInt64, in directory: borrowing DataDirectory, _ header: SnapshotHeader
    ) throws(StorageError) {
        let path = FileNames.join(directory.snapshotPath, FileNames.snapshot(number))
        try self.init(path, on: directory.disk, header)
    }

    /// An unfinished writer removes its file.
    deinit {
        guard let file else { return }
        disk.close(file)
        try? disk.remove(beside)
    }

    public var byteCount: Int { encoder.byteCount }
    public var uncompressedBytes: Int { encoder.byteCount + encoder.savedBytes }

    public mutating func enableCompression() { encoder.zstd = Zstd() }

    public mutating func append(partition: Int, _ piece: ByteView) throws(StorageError) {
        // Append in blocks: a piece can be a string of hundreds of megabytes, which the output buffer must not copy
        // whole.
        var rest = piece
        repeat {
            let length = min(rest.count, SnapshotBlock.contentBytesMax)
            encoder.append(partition: partition, rest.slice(0, length), isContinued: length < rest.count)
            rest = rest.dropFirst(length)
            if encoder.output.count >= Self.writeBytes { try flush() }
        } while !rest.isEmpty
    }

    public mutating func end(partition: Int) throws(StorageError) {
        encoder.end(partition: partition)
        if encoder.output.count >= Self.writeBytes { try flush() }
    }

    /// Completes the file, makes it durable under its name, and returns its length.
    public mutating func finish(_ footer: SnapshotFooter) throws(StorageError) -> Int {
        encoder.finish(footer)
        try flush()
        guard let file else { preconditionFailure("a snapshot finished twice") }
        try disk.sync(file, path: beside)
        disk.close(file)
        self.file = nil
        try disk.rename(beside, to: path)
        try disk.syncDirectory(FileNames.parent(of: path))
        return written
    }

    private mutating func flush() throws(StorageError) {
        guard let file else { preconditionFailure("a snapshot written on after its end") }
        try disk.writeAll(encoder.output.view, to: file, at: written, path: beside)
        written += encoder.output.count
        encoder.removeOutput()
    }
}
