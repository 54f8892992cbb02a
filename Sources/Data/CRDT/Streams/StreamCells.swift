/// The representation of a stream as cells of a collection.
///
///     name                          value
///     0x8000 + lane (2), id (16)    an entry: its number in the lane, then fields and values
///     1, writer (2)                 `StreamLedger`: metadata that outlives removed entries
///     2, group's name               `GroupStart`: CREATE or SETID
///     3, group, writer (2)          `GroupProgress`: the ids that this writer knows were delivered
///     4, group, consumer's name     `ConsumerTimes`
///     5, group, id (16)             `StreamClaim` of the first delivery: the entry is pending
///     6, group, id (16)             `StreamClaim` of a later one
///     7 to 10                       the state of idempotent XADD; see `IdempotentAdd`
///
/// A *lane* holds the entries added by one replica; every node receives them in id order. Cumulative data has one cell
/// per writer, and readers merge those. XACK removes cell 5 and XCLAIM writes cell 6, so an acknowledgement wins over a
/// concurrent claim. Decoding accepts any bytes, so that a peer cannot crash this node.
import A2Base

public enum StreamName: UInt8 {
    case ledger = 1
    case group, progress, consumer, pending, reclaimed
    case idempotenceLimits, idempotentID, idempotentOrder, idempotenceCounts

    public static let entryMark: UInt8 = 0x80

    /// The name prefix of a group's cells of this kind.
    public func prefix(_ group: [UInt8], then rest: [UInt8] = []) -> [UInt8] {
        var name: [UInt8] = []
        name.reserveCapacity(group.count + rest.count + 6)
        name.append(rawValue)
        if self != .group {
            name.append(UInt8(min(group.count, 255)))
            if group.count >= 255 { withUnsafeBytes(of: UInt32(group.count).bigEndian) { name += $0 } }
        }
        name += group
        name += rest
        return name
    }

    public static func bytes(of lane: UInt16) -> [UInt8] { [UInt8(lane >> 8), UInt8(lane & 0xFF)] }

    @inline(__always)
    public static func withEntry<Result>(_ id: StreamID, lane: UInt16, _ body: (ByteView) -> Result) -> Result {
        let words = (UInt64(lane | 0x8000).bigEndian, id.milliseconds.bigEndian, id.sequence.bigEndian)
        return withUnsafePointer(to: words) {
            body(
                ByteView(
                    start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self) + 6, count: 2 + StreamID.byteCount))
        }
    }

    public static func isOfEntry(_ name: ByteView) -> Bool { !name.isEmpty && name[0] >= entryMark }

    public static func isValid(_ name: ByteView) -> Bool {
        isOfEntry(name) ? name.count == 2 + StreamID.byteCount : name.raw.first.flatMap(StreamName.init) != nil
    }

    public static func lane(ofEntry name: ByteView) -> UInt16 { UInt16(rank(name) >> 48) & 0x7FFF }

    /// A sort key for a cell's name. It never falls in name order, and differs for entries of different milliseconds.
    @inline(__always)
    public static func rank(_ name: ByteView) -> UInt64 {
        func number(_ places: Range<Int>) -> UInt64 {
            places.reduce(0) { $0 << 8 | UInt64($1 < name.count ? name[$1] : 0) }
        }
        return number(0..<2) << 48
            | min(name.count >= 10 ? name.word64(at: 2).byteSwapped : number(2..<10), 1 << 48 - 1)
    }
}

/// One entry of a stream. Its views are valid until the next write to the partition.
public struct StreamEntry {
    public let id: StreamID
    public let lane: UInt16
    /// The count of entries added to the lane (one replica's entries), including this one.
    public let number: UInt64
    public let partCount: Int
    private let parts: ByteReader
    private var copies: StreamEntryCopies?

    /// Creates an entry with a copy of `value`, for a value that was decoded into scratch memory. The entries of one
    /// read share the buffer `copies`, which is replaced when it is full.
    public init(name: ByteView, copying value: ByteView, into copies: inout StreamEntryCopies?) {
        let owner =
            copies.flatMap { $0.bytes.writableCount >= value.count ? $0 : nil }
            ?? StreamEntryCopies(capacity: max(value.count, min(4 * (copies?.bytes.capacity ?? 0), 1 << 14)))
        owner.bytes.append(value)
        self.init(name: name, value: owner.bytes.view.dropFirst(owner.bytes.count - value.count))
        self.copies = owner
        copies = owner
    }

    public init(name: ByteView, value: ByteView) {
        id = StreamID(endOf: name)
        lane = StreamName.lane(ofEntry: name)
        var reader = ByteReader(value)
        number = reader.varint()
        partCount = min(reader.count(), value.count) & ~1
        parts = reader
    }

    /// Visits alternating fields and values.
    public func forEachPart(_ body: (ByteView) -> Void) {
        var reader = parts
        for _ in 0..<partCount { body(reader.lengthPrefixed()) }
        extendLifetime(copies)
    }

    /// Writes the header of an entry's value. The caller then appends each field and value with a length prefix.
    public static func begin(number: UInt64, partCount: Int, in value: inout ByteBuffer) {
        value.append(varint: number)
        value.append(varint: partCount)
    }
}

/// The values of several `StreamEntry`s. The buffer never grows, so their views stay valid.
public final class StreamEntryCopies {
    fileprivate var bytes: ByteBuffer

    fileprivate init(capacity: Int) { bytes = ByteBuffer(capacity: capacity) }
}

public protocol StreamCellValue {
    init(_ reader: inout ByteReader)
    func encode(to value: inout ByteBuffer)
}

extension StreamCellValue {
    public init(_ value: ByteView) {
        var reader = ByteReader(value)
        self.init(&reader)
    }
}

/// One writer's stream metadata that outlives removed entries. The ledger also keeps an empty stream in existence.
public struct StreamLedger: StreamCellValue {
    public var top = StreamID.zero
    public var highestDeleted = StreamID.zero
    /// Added to the lanes' counts by XSETID or an import, modulo 2^64.
    public var extraAdded: UInt64 = 0
    /// The epoch for a new consumer group. It is above the epoch of every destroyed group, because other regions may
    /// still write the progress of those.
    public var nextEpoch: UInt64 = 0
    /// Per lane, the highest number among its removed entries. Sorted by lane.
    public private(set) var numbers: [(lane: UInt16, number: UInt64)] = []

    public init() {}

    public init(_ reader: inout ByteReader) {
        top = reader.streamID()
        highestDeleted = reader.streamID()
        extraAdded = reader.varint()
        nextEpoch = reader.varint()
        while reader.isValid, !reader.isAtEnd {
            numbers.append((UInt16(truncatingIfNeeded: reader.varint()), reader.varint()))
        }
        // The bytes may list the lanes in any order. Inserting each in its place would take quadratic time.
        guard numbers.indices.dropFirst().contains(where: { numbers[$0 - 1].lane >= numbers[$0].lane }) else { return }
        for (lane, number) in exchange(&numbers, with: []).sorted(by: <) { raise(lane: lane, to: number) }
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(top)
        value.append(highestDeleted)
        value.append(varint: extraAdded)
        value.append(varint: nextEpoch)
        for (lane, number) in numbers {
            value.append(varint: UInt64(lane))
            value.append(varint: number)
        }
    }

    public func number(of lane: UInt16) -> UInt64 {
        let place = place(of: lane)
        return place < numbers.count && numbers[place].lane == lane ? numbers[place].number : 0
    }

    private func place(of lane: UInt16) -> Int { numbers.indices.firstSorted { numbers[$0].lane >= lane } }

    /// XINFO's entries-added. It is complete only after `note` has been called with the last entry of each lane.
    public var added: UInt64 { numbers.reduce(extraAdded) { $0 &+ $1.number } }

    public mutating func note(_ entry: StreamEntry) {
        top = max(top, entry.id)
        raise(lane: entry.lane, to: entry.number)
    }

    public mutating func formUnion(_ other: StreamLedger) {
        top = max(top, other.top)
        highestDeleted = max(highestDeleted, other.highestDeleted)
        extraAdded = max(extraAdded, other.extraAdded)
        nextEpoch = max(nextEpoch, other.nextEpoch)
        for (lane, number) in other.numbers { raise(lane: lane, to: number) }
    }

    private mutating func raise(lane: UInt16, to number: UInt64) {
        let place = place(of: lane)
        guard place < numbers.count, numbers[place].lane == lane else {
            return numbers.insert((lane, number), at: place)
        }
        numbers[place].number = max(numbers[place].number, number)
    }
}

public struct GroupStart: StreamCellValue {
    /// SETID starts a new epoch, which discards earlier progress. Concurrent creators of a group share the first epoch.
    public var epoch: UInt64 = 0
    public var id: StreamID
    /// Equals `id` if that was above the stream's last id: the group then also skips lower entries that arrive later.
    public var floor: StreamID
    /// ENTRIESREAD; -1 where it was not given.
    public var entriesRead: Int64

    public init(_ id: StreamID, top: StreamID, entriesRead: Int64) {
        self.id = id
        floor = id > top ? id : .zero
        self.entriesRead = entriesRead
    }

    public init(_ reader: inout ByteReader) {
        epoch = reader.varint()
        id = reader.streamID()
        floor = reader.streamID()
        entriesRead = reader.zigzag()
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(varint: epoch)
        value.append(id)
        value.append(floor)
        value.append(zigzag: entriesRead)
    }
}

public struct GroupProgress: StreamCellValue {
    public let epoch: UInt64
    public var handedOut = StreamSpans()

    public init(epoch: UInt64) { self.epoch = epoch }

    public init(_ reader: inout ByteReader) {
        epoch = reader.varint()
        var unordered: [StreamSpans.Span] = []
        while reader.isValid, !reader.isAtEnd {
            let lane = UInt16(truncatingIfNeeded: reader.varint())
            let low = reader.streamID()
            let high = reader.streamID()
            guard low <= high else { continue }
            if let last = handedOut.spans.last, (lane, low) < (last.lane, last.ids.lowerBound) {
                unordered.append(StreamSpans.Span(lane: lane, ids: low...high))
            } else {
                handedOut.insert(low...high, lane: lane)
            }
        }
        // Only a forged RESTORE has spans out of order. Inserting each in its place would take quadratic time.
        if unordered.isEmpty { return }
        unordered += exchange(&handedOut, with: StreamSpans()).spans
        for span in unordered.sorted(by: { ($0.lane, $0.ids.lowerBound) < ($1.lane, $1.ids.lowerBound) }) {
            handedOut.insert(span.ids, lane: span.lane)
        }
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(varint: epoch)
        for span in handedOut.spans {
            value.append(varint: UInt64(span.lane))
            value.append(span.ids.lowerBound)
            value.append(span.ids.upperBound)
        }
    }

    public mutating func formUnion(_ other: GroupProgress) {
        guard other.epoch == epoch else { return }
        if handedOut.spans.isEmpty {
            handedOut = other.handedOut
            return
        }
        for span in other.handedOut.spans { handedOut.insert(span.ids, lane: span.lane) }
    }

    public func lastDelivered(_ start: GroupStart) -> StreamID {
        handedOut.spans.reduce(start.id) { max($0, $1.ids.upperBound) }
    }
}

public struct ConsumerTimes: StreamCellValue {
    public var seenMilliseconds: Int64
    /// When the consumer last received an entry, in Unix milliseconds; -1 for never.
    public var activeMilliseconds: Int64

    public init(seen: Int64, active: Int64) {
        seenMilliseconds = max(seen, 0)
        activeMilliseconds = max(active, -1)
    }

    public init(_ reader: inout ByteReader) { self.init(seen: reader.zigzag(), active: reader.zigzag()) }

    public func encode(to value: inout ByteBuffer) {
        value.append(zigzag: seenMilliseconds)
        value.append(zigzag: activeMilliseconds)
    }
}

public struct StreamClaim: StreamCellValue {
    public var consumer: [UInt8]
    /// The node to which the consumer was connected.
    public var node: UInt8
    public var deliveredMilliseconds: Int64
    public var deliveries: Int64
    /// XNACK has released the entry: it is pending without a consumer.
    public private(set) var isReleased = false

    /// A released entry counts as delivered at time 0, so that any consumer can claim it at once.
    public static func released(node: UInt8, deliveries: Int64) -> StreamClaim {
        var claim = StreamClaim([], node: node, at: 0, deliveries: deliveries)
        claim.isReleased = true
        return claim
    }

    public init(_ consumer: [UInt8], node: UInt8, at milliseconds: Int64, deliveries: Int64) {
        self.consumer = consumer
        self.node = node
        deliveredMilliseconds = max(milliseconds, 0)
        self.deliveries = deliveries
    }

    public init(_ reader: inout ByteReader) {
        self.init(reader.lengthPrefixed().array, node: reader.byte(), at: reader.zigzag(), deliveries: reader.zigzag())
        isReleased = reader.isValid && !reader.isAtEnd && reader.byte() == 1
    }

    public func encode(to value: inout ByteBuffer) {
        value.append(varint: consumer.count)
        value.append(consumer)
        value.append(node)
        value.append(zigzag: deliveredMilliseconds)
        value.append(zigzag: deliveries)
        if isReleased { value.append(1 as UInt8) }
    }

    public func idleMilliseconds(at now: Int64) -> Int64 { max(now - deliveredMilliseconds, 0) }
}
