/// Reads a snapshot file: its header and footer, and each partition independently, on any thread.
///
/// Opening checks the heads of all blocks, so a truncated or inconsistent file is rejected before anything is loaded.
/// Contents are verified when they are read; `verify` reads all.
import A2Base
import A2Zstd

public struct SnapshotReader: Sendable {
    public let path: String
    public let header: SnapshotHeader
    public let footer: SnapshotFooter
    private let contents: FileContents
    private let blocks: [SnapshotBlock]
    private let partitions: [Int: Part]

    private struct Part: Sendable {
        /// Indices of its blocks.
        var blocks: [Int] = []
        var pieceCount: UInt32 = 0
        var byteCount: UInt64 = 0
        var isInPiece = false
        var isEnded = false
    }

    public init(_ path: String, on disk: any Disk) throws(StorageError) {
        try self.init(disk.contents(of: path), path: path)
    }

    public init(
        _ facts: SnapshotFacts, in directory: borrowing DataDirectory
    ) throws(StorageError) {
        let path = FileNames.join(directory.snapshotPath, facts.fileName)
        let contents: FileContents
        do throws(StorageError) {
            contents = try directory.disk.contents(of: path)
        } catch {
            guard error.errno == StorageError.noEntry else { throw error }
            throw StorageError(.missing, path, "missing, though the manifest lists it")
        }
        try self.init(contents, path: path)
        guard header.start == facts.start, footer.end == facts.end, UInt64(byteCount) == facts.bytes else {
            throw StorageError(
                .damaged, path,
                "from position \(header.start) to \(footer.end), but the manifest has it from "
                    + "\(facts.start) to \(facts.end)", advice: Advice.snapshot)
        }
    }

    /// `path` is for error messages.
    public init(_ contents: FileContents, path: String) throws(StorageError) {
        let bytes = contents.view
        let (header, headerBytes) = try SnapshotHeader.decode(bytes, path: path)
        guard let footerOffset = SnapshotTrailer.decode(bytes) else {
            throw StorageError(
                .damaged, path, at: bytes.count, "the end is missing or damaged", advice: Advice.snapshot)
        }
        self.contents = contents
        self.path = path
        self.header = header
        var walk = SnapshotBlockWalk(contents: contents, path: path, offset: headerBytes)
        try walk.run(upTo: footerOffset)
        blocks = walk.blocks
        var parts: [Int: Part] = [:]
        for index in blocks.indices {
            try Self.take(index, block: blocks[index], into: &parts, bytes: bytes, path: path)
            contents.noteRead(byteCount: blocks[index].length)
        }
        if let number = parts.filter({ !$0.value.isEnded }).keys.min() {
            throw StorageError(.damaged, path, "the end of partition \(number) is missing", advice: Advice.snapshot)
        }
        partitions = parts
        footer = try Self.readFooter(walk, at: footerOffset, blocks.count, parts.count)
    }

    private static func readFooter(
        _ walk: SnapshotBlockWalk, at offset: Int, _ blockCount: Int, _ partitionCount: Int
    ) throws(StorageError) -> SnapshotFooter {
        let block = try walk.block(at: offset, index: blockCount, isFooter: true)
        let content = walk.bytes.slice(offset + SnapshotBlock.headBytes, block.length)
        guard checksum(content) == block.contentCRC, let (footer, count) = SnapshotFooter.decode(content),
            Int(count) == blockCount, Int(footer.partitionCount) == partitionCount,
            offset + SnapshotBlock.headBytes + block.length + SnapshotTrailer.byteCount == walk.bytes.count
        else {
            throw StorageError(
                .damaged, walk.path, at: offset, "the footer does not match the preceding blocks",
                advice: Advice.snapshot)
        }
        return footer
    }

    private static func take(
        _ index: Int, block: SnapshotBlock, into parts: inout [Int: Part], bytes: ByteView, path: String
    ) throws(StorageError) {
        let number = Int(block.partition)
        var isGood = parts[number, default: Part()].isEnded == false
        if block.kind == .piece {
            parts[number, default: Part()].blocks.append(index)
            parts[number, default: Part()].byteCount += UInt64(block.length)
            let isContinued = block.flags & SnapshotBlock.continues != 0
            parts[number, default: Part()].isInPiece = isContinued
            if !isContinued { parts[number, default: Part()].pieceCount += 1 }
        } else {
            let part = parts[number, default: Part()]
            let content = bytes.slice(block.offset + SnapshotBlock.headBytes, block.length)
            isGood =
                isGood && block.length == 12 && checksum(content) == block.contentCRC && !part.isInPiece
                && content.word32(at: 0).littleEndian == part.pieceCount
                && content.word64(at: 4).littleEndian == part.byteCount
            parts[number, default: Part()].isEnded = true
        }
        if !isGood {
            throw StorageError(
                .damaged, path, at: block.offset, "partition \(number) does not match its end marker",
                advice: Advice.snapshot)
        }
    }

    // MARK: Reading

    public var byteCount: Int { contents.view.count }
    /// The numbers of the partitions in it, ascending.
    public var partitionNumbers: [Int] { partitions.keys.sorted() }
    public func pieceCount(ofPartition number: Int) -> Int { Int(partitions[number]?.pieceCount ?? 0) }
    public func byteCount(ofPartition number: Int) -> Int { Int(partitions[number]?.byteCount ?? 0) }

    /// Visits a partition's verified pieces in order; none for a missing partition. A view is valid until `body`
    /// returns. Thread-safe.
    public func forEachPiece(
        ofPartition number: Int, _ body: (ByteView) throws(StorageError) -> Void
    ) throws(StorageError) {
        guard let part = partitions[number] else { return }
        var joined = ByteBuffer(capacity: 16)
        let zstd = Zstd()
        for index in part.blocks {
            let block = blocks[index]
            let content = try checkedContent(block)
            let isContinued = block.flags & SnapshotBlock.continues != 0
            if block.flags == 0, joined.isEmpty {
                try body(content)
                continue
            }
            if block.flags & SnapshotBlock.isCompressed == 0 {
                joined.append(content)
            } else if !zstd.decompress(content, bytesMax: SnapshotBlock.contentBytesMax, into: &joined) {
                throw StorageError(
                    .damaged, path, at: block.offset, "a block of partition \(number) cannot be decompressed",
                    advice: Advice.snapshot)
            }
            if !isContinued {
                try body(joined.view)
                joined.removeAll()
            }
        }
    }

    /// Checks every block's content; throws at the first that is damaged.
    public func verify() throws(StorageError) {
        for block in blocks { _ = try checkedContent(block) }
    }

    private func checkedContent(_ block: SnapshotBlock) throws(StorageError) -> ByteView {
        let content = contents.view.slice(block.offset + SnapshotBlock.headBytes, block.length)
        contents.noteRead(byteCount: block.length)
        let crc = checksum(content)
        guard crc == block.contentCRC else {
            throw StorageError(
                .damaged, path, at: block.offset,
                "checksum mismatch in a block of partition \(block.partition): computed \(hexadecimal(crc)), stored "
                    + hexadecimal(block.contentCRC), advice: Advice.snapshot)
        }
        return content
    }
}

/// Iterates over the blocks by their heads.
private struct SnapshotBlockWalk {
    let contents: FileContents
    let path: String
    var offset: Int
    var blocks: [SnapshotBlock] = []

    var bytes: ByteView { contents.view }

    mutating func run(upTo end: Int) throws(StorageError) {
        while offset < end {
            let block = try block(at: offset, index: blocks.count, isFooter: false)
            blocks.append(block)
            // Count the whole block as read, because the kernel also maps the pages around its head.
            contents.noteRead(byteCount: block.length)
            offset += SnapshotBlock.headBytes + block.length
        }
        guard offset == end else {
            throw StorageError(
                .damaged, path, at: end, "the footer offset points inside a block", advice: Advice.snapshot)
        }
    }

    func block(at offset: Int, index: Int, isFooter: Bool) throws(StorageError) -> SnapshotBlock {
        let room = bytes.count - SnapshotTrailer.byteCount - SnapshotBlock.headBytes - offset
        guard let block = SnapshotBlock.decode(bytes, at: offset), block.length <= room, Int(block.index) == index,
            (block.kind == .footer) == isFooter, isFooter || block.length <= SnapshotBlock.contentBytesMax
        else {
            throw StorageError(
                .damaged, path, at: offset, "block \(index) is missing or invalid", advice: Advice.snapshot)
        }
        return block
    }
}
