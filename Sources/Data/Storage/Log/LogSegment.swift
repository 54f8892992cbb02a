/// One segment of the log, opened for reading: its header, and a scan that finds how far its batches are valid.
import A2Base

public struct LogSegment: Sendable {
    public let path: String
    public let header: LogSegmentHeader
    public let contents: FileContents
    let crc: UInt32

    public var number: UInt64 { header.number }

    /// Opens segment `number` in `directory` and verifies its header. One that `mayChange` is copied, because its
    /// writer truncates the file at the end, and a mapping would then fault.
    static func open(_ number: UInt64, in directory: String, on disk: any Disk, mayChange: Bool = false)
        throws(StorageError) -> LogSegment
    {
        let path = FileNames.join(directory, FileNames.segment(number))
        let contents = try mayChange ? disk.copy(of: path) : disk.contents(of: path)
        let (header, crc) = try LogSegmentHeader.decode(contents.view, path: path)
        guard header.number == number else {
            throw StorageError(
                .damaged, path, at: 0, "the header says that this is segment \(header.number)", advice: Advice.log)
        }
        return LogSegment(path: path, header: header, contents: contents, crc: crc)
    }

    /// The batches up to the offset `end`, which `scan` has found. Checksums are not verified again.
    public func batches(upTo end: Int) -> LogBatches {
        LogBatches(segment: self, offset: LogSegmentHeader.byteCount, end: min(end, contents.view.count))
    }

    /// Reads and verifies everything. This is the slow part of opening a log; it is thread-safe, so segments can be
    /// scanned in parallel.
    public func scan(faults: StorageFaults = []) -> LogSegmentScan {
        let bytes = contents.view
        defer { contents.releasePages() }
        var found = LogSegmentScan(end: header.position, endOffset: LogSegmentHeader.byteCount)
        while true {
            switch readBatch(at: found.endOffset, position: found.end, faults) {
            case .batch(let header):
                found.batchCount += 1
                found.entryCount += Int(header.entryCount)
                found.durableSeen = max(found.durableSeen, header.durable)
                found.lastUnixMilliseconds = header.unixMilliseconds
                found.endOffset += LogBatchHeader.byteCount + header.length
                found.end = header.end
                contents.noteRead(byteCount: header.length)
            case .zeros: return found
            case .problem(let reason):
                found.problem = reason
                found.strayBytes = countToLastNonZero(bytes.dropFirst(found.endOffset))
                if faults.contains(.durableIgnored) { return found }
                lookBeyond(&found)
                return found
            }
        }
    }

    enum Reading {
        case batch(LogBatchHeader)
        case zeros
        case problem(String)
    }

    func readBatch(at offset: Int, position: UInt64, _ faults: StorageFaults) -> Reading {
        let bytes = contents.view
        let rest = bytes.dropFirst(offset)
        guard let header = LogBatchHeader.decode(rest, segmentCRC: crc) else {
            if isZero(rest) { return .zeros }
            return .problem("no batch header with a valid checksum")
        }
        guard header.position == position else {
            return .problem("a batch for position \(header.position) instead of \(position)")
        }
        guard header.durable <= position else {
            return .problem("a batch at position \(position) has an invalid durable position \(header.durable)")
        }
        guard header.length <= rest.count - LogBatchHeader.byteCount else {
            return .problem("a batch of \(header.length) bytes reaches beyond the end of the file")
        }
        let content = rest.slice(LogBatchHeader.byteCount, header.length)
        let crc = checksum(content)
        guard crc == header.contentCRC || faults.contains(.checksumsSkipped) else {
            return .problem(
                "batch checksum mismatch: computed \(hexadecimal(crc)), stored "
                    + hexadecimal(header.contentCRC))
        }
        guard let count = LogEntries.count(content), count == Int(header.entryCount) else {
            return .problem("a batch that does not contain its declared \(header.entryCount) entries")
        }
        return .batch(header)
    }

    /// Searches past a problem for valid batch headers, which record how much was known to be durable.
    private func lookBeyond(_ found: inout LogSegmentScan) {
        let bytes = contents.view
        let end = found.endOffset + found.strayBytes
        let first = UInt8(truncatingIfNeeded: LogBatchHeader.magic)
        var at = found.endOffset
        while at + LogBatchHeader.byteCount <= end {
            guard let next = bytes.slice(at, end - at).firstIndex(of: first) else { return }
            at += next
            guard let header = LogBatchHeader.decode(bytes.slice(at, end - at), segmentCRC: crc) else {
                at += 1
                continue
            }
            found.strayHeaders += 1
            found.durableSeen = max(found.durableSeen, header.durable)
            found.endSeen = max(found.endSeen, header.end)
            at += LogBatchHeader.byteCount
        }
    }
}

/// The result of scanning one segment.
public struct LogSegmentScan: Sendable, Equatable {
    /// The log position after the last readable batch (`end`), and the corresponding file offset (`endOffset`).
    public var end: UInt64
    public var endOffset: Int
    public var batchCount = 0
    public var entryCount = 0
    /// Describes the invalid data at `endOffset`; nil if the segment ends properly.
    public var problem: String?
    /// The number of bytes from `endOffset` up to the last byte that is not zero.
    public var strayBytes = 0
    /// The number of valid batch headers among the stray bytes.
    public var strayHeaders = 0
    /// The highest position that any header, valid or stray, records as durable.
    public var durableSeen: UInt64 = 0
    /// The highest log position at which a batch among the stray bytes ends, according to its header.
    public var endSeen: UInt64 = 0
    public var lastUnixMilliseconds: Int64 = 0

    init(end: UInt64, endOffset: Int) {
        self.end = end
        self.endOffset = endOffset
    }
}

/// Fault injection: each flag disables one rule, so that tests can show that it is needed. The server sets none.
public struct StorageFaults: OptionSet, Sendable {
    public let rawValue: Int
    public init(rawValue: Int) { self.rawValue = rawValue }

    /// All unreadable data is treated as a torn tail.
    public static let durableIgnored = StorageFaults(rawValue: 1)
    /// Contents are not verified.
    public static let checksumsSkipped = StorageFaults(rawValue: 2)
    /// A torn tail is not cleared before new batches are written.
    public static let tailKept = StorageFaults(rawValue: 4)
}

/// The batches of a segment that was scanned, in order.
public struct LogBatches: Sequence, IteratorProtocol {
    private let segment: LogSegment
    private var offset: Int
    private let end: Int

    init(segment: LogSegment, offset: Int, end: Int) {
        self.segment = segment
        self.offset = offset
        self.end = end
    }

    @inline(__always)
    public mutating func next() -> LogBatch? {
        guard end - offset > LogBatchHeader.byteCount else {
            segment.contents.releasePages()
            return nil
        }
        let bytes = segment.contents.view.slice(offset, end - offset)
        guard let header = LogBatchHeader.decode(bytes, segmentCRC: segment.crc),
            header.length <= bytes.count - LogBatchHeader.byteCount
        else { return nil }
        let batch = LogBatch(
            header: header, segment: segment.number, fileOffset: offset,
            content: bytes.slice(LogBatchHeader.byteCount, header.length))
        offset += LogBatchHeader.byteCount + header.length
        segment.contents.noteRead(byteCount: header.length)
        return batch
    }
}

extension LogBatch {
    /// The batch at the start of `bytes`, if it is whole and both its checksums match. It has no file offset.
    init?(verifying bytes: ByteView, segment: UInt64, segmentCRC: UInt32) {
        guard let header = LogBatchHeader.decode(bytes, segmentCRC: segmentCRC),
            header.length <= bytes.count - LogBatchHeader.byteCount,
            case let content = bytes.slice(LogBatchHeader.byteCount, header.length),
            checksum(content) == header.contentCRC
        else { return nil }
        self.init(header: header, segment: segment, fileOffset: 0, content: content)
    }

    var fileBytes: Int { LogBatchHeader.byteCount + header.length }
}
