/// Maps each record's number to its place in the file, so that compaction can move a record without finding its key.
import A2Base
import A2Keyspace

struct TierRecordPlace: Equatable {
    /// The offset of the record's header.
    let offset: Int
    let payloadBytes: Int

    /// The header has the payload's length, the record's number, the segment's generation and the payload's checksum.
    static var headerBytes: Int { 16 }

    var bytes: Int { Self.headerBytes + payloadBytes }

    /// Whether this record follows `other` so closely that reading the gap costs less than a separate read.
    func isClose(after other: TierRecordPlace) -> Bool { 0...16 << 10 ~= offset - other.offset - other.bytes }
}

struct TierRecordTable {
    /// For a record, its offset and its length in words. For an unused number, the next unused one and a length of
    /// zero. The table grows in chunks, because copying all of it would stall the partitions.
    private var chunks: [[UInt64]] = []
    private var firstUnused: UInt32?
    private var issuedCount = 0
    private(set) var recordCount = 0

    private static var chunkCount: Int { 1 << 14 }
    private static var lengthBits: UInt64 { 20 }

    private subscript(word id: UInt32) -> UInt64 {
        get { chunks[Int(id) / Self.chunkCount][Int(id) % Self.chunkCount] }
        set { chunks[Int(id) / Self.chunkCount][Int(id) % Self.chunkCount] = newValue }
    }

    var isFull: Bool { recordCount >= Int(UInt32.max) - 1 }

    /// Nil for a number that is not in use.
    subscript(id: ColdID) -> TierRecordPlace? {
        guard id.rawValue < issuedCount, case let word = self[word: id.rawValue],
            case let length = word & (1 << Self.lengthBits - 1), length > 0
        else { return nil }
        return TierRecordPlace(offset: Int(word >> Self.lengthBits) * 8, payloadBytes: Int(length) * 8)
    }

    mutating func move(_ id: ColdID, to place: TierRecordPlace) {
        invariant(
            place.offset % 8 == 0 && place.payloadBytes / 8 < 1 << Self.lengthBits,
            "a record's place does not fit its word")
        self[word: id.rawValue] = UInt64(place.offset / 8) << Self.lengthBits | UInt64(place.payloadBytes / 8)
    }

    /// Allocates a record number. The caller must then set the record's place with `move`.
    mutating func takeNumber() -> ColdID {
        recordCount += 1
        if let id = firstUnused {
            invariant(self[ColdID(rawValue: id)] == nil, "the number of a live record is given out again")
            let next = self[word: id] >> Self.lengthBits
            firstUnused = next == 0 ? nil : UInt32(next - 1)
            return ColdID(rawValue: id)
        }
        if issuedCount == chunks.count * Self.chunkCount { chunks.append(Array(repeating: 0, count: Self.chunkCount)) }
        issuedCount += 1
        return ColdID(rawValue: UInt32(issuedCount - 1))
    }

    mutating func remove(_ id: ColdID) {
        recordCount -= 1
        self[word: id.rawValue] = (firstUnused.map { UInt64($0) + 1 } ?? 0) << Self.lengthBits
        firstUnused = id.rawValue
    }
}
