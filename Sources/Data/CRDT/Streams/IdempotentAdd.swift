/// The cells with which a stream recognizes a repeated XADD with IDMP or IDMPAUTO.
///
///     name                                value
///     7                                   `IdempotenceLimits`: XCFGSET
///     8, producer, idempotent id          `IdempotentAdd.Target`: the entry that the first XADD made
///     9, producer, id (16), idempotent id empty: the same records, oldest first, for removing them
///     10, writer (2)                      `IdempotenceCounts`
///
/// The records replicate with their entries, so a region recognizes a retry once it has received the first XADD.
import A2Base

public struct IdempotentAdd {
    public let producer: [UInt8]
    public let idempotentID: [UInt8]
    public let entry: StreamID

    public struct Target: StreamCellValue {
        public let entry: StreamID

        public init(_ entry: StreamID) { self.entry = entry }

        public init(_ reader: inout ByteReader) { entry = reader.streamID() }

        public func encode(to value: inout ByteBuffer) { value.append(entry) }
    }

    public init(producer: [UInt8], idempotentID: [UInt8], entry: StreamID) {
        self.producer = producer
        self.idempotentID = idempotentID
        self.entry = entry
    }

    /// Nil if the name is malformed.
    public init?(orderName name: ByteView) {
        guard name.count >= 2 else { return nil }
        var start = 2
        var count = Int(name[1])
        if count == 255 {
            guard name.count >= 6 else { return nil }
            start = 6
            count = (2..<6).reduce(0) { $0 << 8 | Int(name[$1]) }
        }
        let end = start + count + StreamID.byteCount
        guard end <= name.count else { return nil }
        self.init(
            producer: name.dropFirst(start).slice(0, count).array, idempotentID: name.dropFirst(end).array,
            entry: StreamID(endOf: name.slice(0, end)))
    }

    public var lookupName: [UInt8] { StreamName.idempotentID.prefix(producer, then: idempotentID) }

    public var orderName: [UInt8] { StreamName.idempotentOrder.prefix(producer, then: entry.bytes + idempotentID) }
}

public struct IdempotenceLimits: StreamCellValue, Equatable, Sendable {
    /// How long a record is used to recognize a repeated XADD, measured from the time in its entry's id.
    public var durationSeconds: Int
    /// The number of records kept for each producer.
    public var recordsMax: Int

    public static let durationRange = 1...86_400
    public static let recordsRange = 1...10_000
    public static let name = [StreamName.idempotenceLimits.rawValue]

    public init(durationSeconds: Int, recordsMax: Int) {
        self.durationSeconds = min(max(durationSeconds, 1), Self.durationRange.upperBound)
        self.recordsMax = min(max(recordsMax, 1), Self.recordsRange.upperBound)
    }

    public init(_ reader: inout ByteReader) {
        self.init(durationSeconds: Int(clamping: reader.varint()), recordsMax: Int(clamping: reader.varint()))
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(varint: durationSeconds)
        value.append(varint: recordsMax)
    }
}

/// One writer's share of XINFO's iids-added and iids-duplicates.
public struct IdempotenceCounts: StreamCellValue {
    public var added: UInt64
    public var duplicates: UInt64

    public static func name(lane: UInt16) -> [UInt8] {
        [StreamName.idempotenceCounts.rawValue] + StreamName.bytes(of: lane)
    }

    public init(added: UInt64, duplicates: UInt64) {
        self.added = added
        self.duplicates = duplicates
    }

    public init(_ reader: inout ByteReader) {
        added = reader.varint()
        duplicates = reader.varint()
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(varint: added)
        value.append(varint: duplicates)
    }
}
