/// The tier's one file. It is never synced, and it bypasses the page cache where the file system allows.
import A2Base
import A2CIntrinsics
import A2Keyspace
import A2OS
import A2Uring

/// Why the tier cannot start, or cannot go on.
public struct TierFailure: Error, CustomStringConvertible {
    public let description: String

    init(_ path: String, _ problem: String) { description = "\(path): \(problem)" }
}

/// Memory that is aligned for direct I/O.
struct PageBuffer: ~Copyable {
    let start: UnsafeMutablePointer<UInt8>

    init(bytes: Int) {
        start = UnsafeMutableRawPointer.allocate(byteCount: bytes, alignment: TierSpace.pageBytes)
            .bindMemory(to: UInt8.self, capacity: bytes)
    }

    deinit { start.deallocate() }
}

/// A record that is about to be read.
struct TierRecordRead: Sendable {
    let id: ColdID
    let place: TierRecordPlace
    let generation: UInt32

    var pages: Range<Int> { (place.offset & -TierSpace.pageBytes)..<TierSpace.roundedUp(place.offset + place.bytes) }
}

/// Records that follow each other closely, and take one read.
struct TierRecordRun {
    private(set) var records: [TierRecordRead]
    private(set) var pages: Range<Int>

    /// Groups neighbouring reads that are close in the file into runs, keeping their order.
    static func joining(_ reads: [TierRecordRead]) -> [TierRecordRun] {
        var runs: [TierRecordRun] = []
        for read in reads {
            guard let last = runs.last?.records.last, read.place.isClose(after: last.place) else {
                runs.append(TierRecordRun(records: [read], pages: read.pages))
                continue
            }
            runs[runs.count - 1].records.append(read)
            runs[runs.count - 1].pages = runs[runs.count - 1].pages.lowerBound..<read.pages.upperBound
        }
        return runs
    }
}

/// A record in a buffer.
struct StoredTierRecord {
    let id: ColdID
    let checksum: UInt32
    let payload: ByteView

    static func checksum(of payload: ByteView) -> UInt32 { a2_crc32c(0, payload.start, payload.count) }

    /// The length of the payload according to the header at the start of `bytes`. Zero where a piece has ended.
    static func payloadBytes(in bytes: ByteView) -> Int { Int(UInt32(truncatingIfNeeded: bytes.word64(at: 0))) }

    /// Nil unless `bytes` is exactly one intact record of this generation.
    init?(_ bytes: ByteView, generation: UInt32) {
        id = ColdID(rawValue: UInt32(bytes.word64(at: 0) >> 32))
        checksum = UInt32(bytes.word64(at: 8) >> 32)
        payload = bytes.dropFirst(TierRecordPlace.headerBytes)
        guard Self.payloadBytes(in: bytes) == payload.count,
            UInt32(truncatingIfNeeded: bytes.word64(at: 8)) == generation, Self.checksum(of: payload) == checksum
        else { return nil }
    }
}

struct TierFile: Sendable {
    let path: String
    private let directory: String
    /// The descriptor that holds the file lock and allocates space. Without fallocate, allocating takes writes that
    /// direct I/O would reject.
    private let control: Int32
    private let transfers: Int32

    /// Creates and locks the file, and empties it if an earlier process has left one.
    init(_ name: String, in directory: String) throws(TierFailure) {
        self.directory = directory
        path = directory + "/" + name
        _ = RawFile.makeDirectory(directory, permissions: 0o700)
        control = RawFile.open(path, for: .writingOrCreating, permissions: 0o600)
        guard control >= 0 else { throw TierFailure(path, "cannot be created: \(RawFile.reason(-control))") }
        guard RawFile.lock(control, exclusively: true) == 0 else {
            RawFile.close(control)
            throw TierFailure(path, "is in use by another node; give each node a directory of its own")
        }
        transfers = RawFile.open(path, for: .writing, permissions: 0o600)
        let result = transfers < 0 ? transfers : RawFile.truncate(control, to: 0)
        guard result == 0 else { throw TierFailure(path, "cannot be emptied: \(RawFile.reason(-result))") }
        RawFile.bypassCache(transfers)
    }

    var space: (freeBytes: Int, totalBytes: Int)? {
        // Some network file systems report a size of 0.
        MachineFacts.diskSpace(directory).flatMap { $0.totalBytes > 0 ? $0 : nil }
    }

    /// Allocates the file up to `length` bytes. Returns false if the file system has no room.
    func extend(toBytes length: Int) -> Bool { RawFile.allocate(control, length: length) == 0 }

    /// The offset, the length and the address must be multiples of the page size.
    func write(_ bytes: ByteView, at offset: Int) throws(TierFailure) {
        var done = 0
        while done < bytes.count {
            let count = RawFile.write(transfers, bytes.dropFirst(done), at: offset + done)
            guard count > 0 else { throw failure("write", at: offset + done, result: count) }
            done += count
        }
    }

    func read(_ range: Range<Int>, into buffer: borrowing PageBuffer) throws(TierFailure) -> ByteView {
        try read(range, to: buffer.start)
        return ByteView(start: buffer.start, count: range.count)
    }

    private func read(_ range: Range<Int>, to start: UnsafeMutablePointer<UInt8>) throws(TierFailure) {
        var done = 0
        while done < range.count {
            let count = RawFile.read(
                transfers, at: range.lowerBound + done, into: start + done, count: range.count - done)
            guard count > 0 else { throw failure("read", at: range.lowerBound + done, result: count) }
            done += count
        }
    }

    func readPayload(_ record: TierRecordRead) throws(TierFailure) -> [UInt64] {
        let buffer = PageBuffer(bytes: record.pages.count)
        let words = try payload(of: record, in: try read(record.pages, into: buffer))
        _ = consume buffer
        return words
    }

    /// The buffer must have room for the pages of all runs.
    func readPayloads(_ runs: [TierRecordRun], in batch: TransferBatch?, through buffer: borrowing PageBuffer)
        throws(TierFailure) -> [[UInt64]]
    {
        var starts = [buffer.start]
        var isRead = runs.map { _ in false }
        for (index, run) in runs.enumerated() {
            batch?.read(
                from: transfers, at: run.pages.lowerBound, into: starts[index], count: run.pages.count, tag: index)
            starts.append(starts[index] + run.pages.count)
        }
        batch?.run { index, count in isRead[index] = count == runs[index].pages.count }
        var payloads: [[UInt64]] = []
        for (index, run) in runs.enumerated() {
            // If the batched read was short or failed, repeat it as a plain read, which completes it or throws the
            // error.
            if !isRead[index] { try read(run.pages, to: starts[index]) }
            for record in run.records {
                let start = starts[index] + (record.pages.lowerBound - run.pages.lowerBound)
                payloads.append(try payload(of: record, in: ByteView(start: start, count: record.pages.count)))
            }
        }
        return payloads
    }

    private func payload(of wanted: TierRecordRead, in pages: ByteView) throws(TierFailure) -> [UInt64] {
        let bytes = pages.slice(wanted.place.offset - wanted.pages.lowerBound, wanted.place.bytes)
        guard let record = StoredTierRecord(bytes, generation: wanted.generation), record.id == wanted.id else {
            throw damage(at: wanted.place.offset)
        }
        return Array(record.payload.raw.assumingMemoryBound(to: UInt64.self))
    }

    func damage(at offset: Int) -> TierFailure { TierFailure(path, "the record at byte \(offset) is damaged") }

    private func failure(_ operation: String, at offset: Int, result: Int) -> TierFailure {
        let reason = result == 0 ? "the file is too short" : RawFile.reason(Int32(-result))
        return TierFailure(path, "cannot \(operation) at byte \(offset): \(reason)")
    }
}
