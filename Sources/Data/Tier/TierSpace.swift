/// Decides where the records of the tier go. The file is a row of equal segments, each of which is filled once from its
/// start, and is used again when no record in it is live.
///
/// Records collect in a *piece*, from which they are read until the piece is on disk. A piece begins at a multiple of
/// the page size, as direct I/O requires, so zeros may lie between the records of a segment.
import A2Base
import A2Keyspace

struct TierSpace {
    struct Piece {
        let offset: Int
        var words: [UInt64] = []

        var end: Int { offset + words.count * 8 }
    }

    private struct Segment {
        var isFree = true
        var usedBytes = 0
        var liveBytes = 0
        /// Counts the uses of the segment, so that after the disk has lost a write, a record from an earlier use cannot
        /// pass for the new one.
        var generation: UInt32 = 0
        var readerCount = 0
    }

    let segmentBytes: Int
    private let segmentCountMax: Int
    private var segments: [Segment] = []
    private var freeSegments: [Int] = []
    private var openSegment: Int?
    private var openPiece: Piece?
    private(set) var unwritten: [Piece] = []
    private(set) var table = TierRecordTable()
    private(set) var liveBytes = 0
    /// The file system has no room for another segment.
    var isGrowthRefused = false

    static var pageBytes: Int { 4096 }
    static var pieceBytes: Int { 1 << 20 }
    private static var unwrittenPiecesMax: Int { 16 }
    /// New records leave a free segment to compaction, which could otherwise never make room.
    private static var freeSegmentsMin: Int { 2 }
    /// The segments not counted as capacity: the free ones, the open one, and garbage that compaction always tolerates.
    private static var spareSegments: Int { 6 }

    static func roundedUp(_ bytes: Int) -> Int { (bytes + pageBytes - 1) & -pageBytes }

    init(bytesMax: Int) {
        segmentBytes = min(bytesMax / 64, 64 << 20) & -Self.pageBytes
        segmentCountMax = bytesMax / segmentBytes
    }

    var payloadBytesMax: Int { min(segmentBytes / 4, 2 << 20) }
    var fileBytes: Int { segments.count * segmentBytes }
    var fileBytesMax: Int { (isGrowthRefused ? segments.count : segmentCountMax) * segmentBytes }
    /// The limit of live bytes: two thirds of the capacity. With a third free, compaction copies at most two bytes for
    /// each byte that it gains.
    var liveBytesMax: Int { max(fileBytesMax - Self.spareSegments * segmentBytes, 0) / 3 * 2 }

    var room: ColdStore.Room {
        if liveBytes >= liveBytesMax || table.isFull { return .full }
        return unwritten.count >= Self.unwrittenPiecesMax || freeSegments.count < Self.freeSegmentsMin
            ? .behind : .available
    }

    // MARK: Records

    /// Adds a record and returns its number; nil unless `room` is `available`.
    mutating func append(_ payload: ByteView, checksum: UInt32) -> ColdID? {
        guard room == .available else { return nil }
        let id = table.takeNumber()
        let isPlaced = place(id, payload, checksum: checksum)
        precondition(isPlaced, "no segment for a record that was admitted")
        return id
    }

    /// Copies a record to the open segment if it is still at `offset`. Returns false if there is no segment for it.
    mutating func relocate(_ id: ColdID, from offset: Int, _ payload: ByteView, checksum: UInt32) -> Bool {
        guard let former = table[id], former.offset == offset else { return true }
        guard place(id, payload, checksum: checksum) else { return false }
        countLive(-former.bytes, at: offset)
        return true
    }

    mutating func release(_ id: ColdID) {
        guard let place = table[id] else { preconditionFailure("a record is released twice") }
        countLive(-place.bytes, at: place.offset)
        table.remove(id)
    }

    private mutating func countLive(_ change: Int, at offset: Int) {
        liveBytes += change
        segments[offset / segmentBytes].liveBytes += change
        let segment = segments[offset / segmentBytes]
        invariant(!segment.isFree, "a record of the tier lies in a free segment")
        invariant(0...segment.usedBytes ~= segment.liveBytes, "a segment of the tier has miscounted its records")
    }

    private mutating func place(_ id: ColdID, _ payload: ByteView, checksum: UInt32) -> Bool {
        precondition(
            payload.count % 8 == 0 && 8...payloadBytesMax ~= payload.count, "a record of \(payload.count) bytes")
        let bytes = TierRecordPlace.headerBytes + payload.count
        if let count = openPiece?.words.count, count * 8 + bytes > Self.pieceBytes { closePiece() }
        if let index = openSegment, segments[index].usedBytes + bytes > segmentBytes {
            closePiece()
            openSegment = nil
        }
        guard let index = openSegment ?? beginSegment() else { return false }
        let offset = index * segmentBytes + segments[index].usedBytes
        var piece = openPiece.take() ?? Piece(offset: offset)
        piece.words.reserveCapacity(min(Self.pieceBytes, segmentBytes) / 8)
        piece.words.append(UInt64(payload.count) | UInt64(id.rawValue) << 32)
        piece.words.append(UInt64(segments[index].generation) | UInt64(checksum) << 32)
        piece.words.append(contentsOf: payload.raw.assumingMemoryBound(to: UInt64.self))
        openPiece = piece
        segments[index].usedBytes += bytes
        table.move(id, to: TierRecordPlace(offset: offset, payloadBytes: payload.count))
        countLive(bytes, at: offset)
        return true
    }

    private mutating func beginSegment() -> Int? {
        guard let index = freeSegments.popLast() else { return nil }
        invariant(
            segments[index].isFree && segments[index].liveBytes == 0 && segments[index].readerCount == 0,
            "a segment of the tier is filled again while it is in use")
        segments[index] = Segment(isFree: false, generation: segments[index].generation &+ 1)
        openSegment = index
        return index
    }

    private mutating func closePiece() {
        guard let piece = openPiece.take(), let index = openSegment else { return }
        segments[index].usedBytes = Self.roundedUp(segments[index].usedBytes)
        invariant(piece.offset % Self.pageBytes == 0, "a piece of the tier does not begin at a page")
        invariant(piece.end <= (index + 1) * segmentBytes, "a piece of the tier ends in the next segment")
        unwritten.append(piece)
    }

    // MARK: Reading

    /// The payload of a record that is not on disk yet; nil if the record has been written.
    func unwrittenPayload(at place: TierRecordPlace) -> [UInt64]? {
        func has(_ piece: Piece) -> Bool { piece.offset <= place.offset && place.offset < piece.end }
        guard let piece = openPiece.flatMap({ has($0) ? $0 : nil }) ?? unwritten.first(where: has) else { return nil }
        let start = (place.offset + TierRecordPlace.headerBytes - piece.offset) / 8
        return Array(piece.words[start..<start + place.payloadBytes / 8])
    }

    /// Keeps the segment from being used again until `endReading`. Returns its generation.
    mutating func beginReading(at offset: Int) -> UInt32 {
        invariant(!segments[offset / segmentBytes].isFree, "a free segment of the tier is read")
        segments[offset / segmentBytes].readerCount += 1
        return segments[offset / segmentBytes].generation
    }

    mutating func endReading(at offset: Int) {
        invariant(segments[offset / segmentBytes].readerCount > 0, "a read of the tier ends twice")
        segments[offset / segmentBytes].readerCount -= 1
    }

    // MARK: For the writer

    mutating func noteWritten() { unwritten.removeFirst() }

    /// Whether the file should be extended. After a refusal it is always retried: the refusal lowers `liveBytesMax`, so
    /// new records may never use up the free segments, and only successful growth clears it.
    var needsGrowth: Bool {
        (freeSegments.count <= Self.freeSegmentsMin || isGrowthRefused) && segments.count < segmentCountMax
    }

    mutating func noteGrown() {
        freeSegments.insert(segments.count, at: 0)
        segments.append(Segment())
    }

    /// The segments whose records are all on disk.
    private var closedSegments: [Int] {
        let busy = unwritten.map { $0.offset / segmentBytes }
        return segments.indices.filter { !segments[$0].isFree && $0 != openSegment && !busy.contains($0) }
    }

    mutating func reclaimEmptySegments() {
        for index in closedSegments where segments[index].liveBytes == 0 && segments[index].readerCount == 0 {
            segments[index].isFree = true
            freeSegments.append(index)
        }
    }

    /// The file range of the closed segment with the fewest live bytes. Nil until the used segments take about 1.5
    /// times the size of the live records, or if more than two thirds of that segment are live.
    var segmentToCompact: (range: Range<Int>, generation: UInt32)? {
        guard (segments.count - freeSegments.count - 3) * segmentBytes > liveBytes / 2 * 3,
            let index = closedSegments.filter({ segments[$0].liveBytes > 0 })
                .min(by: { segments[$0].liveBytes < segments[$1].liveBytes }),
            segments[index].liveBytes <= segmentBytes / 3 * 2
        else { return nil }
        return (index * segmentBytes..<index * segmentBytes + segments[index].usedBytes, segments[index].generation)
    }

    func hasLiveRecords(inSegmentAt offset: Int) -> Bool { segments[offset / segmentBytes].liveBytes > 0 }
}
