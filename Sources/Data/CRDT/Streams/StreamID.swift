/// The ids of stream entries, and sets of them.
import A2Base

public struct StreamID: Comparable, Hashable, Sendable, CustomStringConvertible {
    public var milliseconds: UInt64
    public var sequence: UInt64

    public static let zero = StreamID(0, 0)
    public static let max = StreamID(.max, .max)
    public static let byteCount = 16

    public init(_ milliseconds: UInt64, _ sequence: UInt64) {
        self.milliseconds = milliseconds
        self.sequence = sequence
    }

    /// Reads the id from the last 16 bytes of a cell's name. A shorter name gives the zero id.
    public init(endOf name: ByteView) {
        let start = name.count - Self.byteCount
        self = start < 0 ? .zero : StreamID(name.word64(at: start).byteSwapped, name.word64(at: start + 8).byteSwapped)
    }

    /// The bytes sort in id order.
    public var bytes: [UInt8] { withUnsafeBytes(of: (milliseconds.bigEndian, sequence.bigEndian)) { Array($0) } }

    public var next: StreamID? {
        sequence < .max
            ? StreamID(milliseconds, sequence + 1) : milliseconds < .max ? StreamID(milliseconds + 1, 0) : nil
    }

    public var previous: StreamID? {
        sequence > 0 ? StreamID(milliseconds, sequence - 1) : milliseconds > 0 ? StreamID(milliseconds - 1, .max) : nil
    }

    /// The lowest id at or above this one that only `replica` can generate, because the low ten bits of its sequence
    /// number hold the replica. Nil if there is no such id.
    public func ownFromHere(_ replica: Replica) -> StreamID? {
        let own = UInt64(replica.rawValue)
        let (raised, overflow) = sequence.addingReportingOverflow((own &- sequence) & 1023)
        return !overflow ? StreamID(milliseconds, raised) : milliseconds < .max ? StreamID(milliseconds + 1, own) : nil
    }

    public static func < (left: StreamID, right: StreamID) -> Bool {
        (left.milliseconds, left.sequence) < (right.milliseconds, right.sequence)
    }

    public var description: String { "\(milliseconds)-\(sequence)" }
}

/// Intervals of ids for each lane, that is, for each replica's entries. A single set for all lanes would cover entries
/// that other regions have yet to send.
public struct StreamSpans: Equatable, Sendable {
    public struct Span: Equatable, Sendable {
        public let lane: UInt16
        public var ids: ClosedRange<StreamID>
    }

    /// Sorted by lane, then by id. Spans of one lane never touch.
    public private(set) var spans: [Span] = []

    public init() {}

    public mutating func insert(_ ids: ClosedRange<StreamID>, lane: UInt16) {
        let first = firstPlace(endingAtOrAfter: ids.lowerBound.previous ?? .zero, lane: lane)
        var end = first
        var joined = ids
        while end < spans.count, spans[end].lane == lane, spans[end].ids.lowerBound <= (ids.upperBound.next ?? .max) {
            joined =
                min(joined.lowerBound, spans[end].ids.lowerBound)...max(joined.upperBound, spans[end].ids.upperBound)
            end += 1
        }
        spans.replaceSubrange(first..<end, with: CollectionOfOne(Span(lane: lane, ids: joined)))
    }

    public func contains(_ id: StreamID, lane: UInt16) -> Bool {
        let place = firstPlace(endingAtOrAfter: id, lane: lane)
        return place < spans.count && spans[place].lane == lane && spans[place].ids.contains(id)
    }

    /// The index of the lane's first span that reaches `id`, or else of the span that would follow it.
    private func firstPlace(endingAtOrAfter id: StreamID, lane: UInt16) -> Int {
        spans.indices.firstSorted { (spans[$0].lane, spans[$0].ids.upperBound) >= (lane, id) }
    }

    /// The ids of a lane above `floor` that are not in the set.
    public func gaps(lane: UInt16, above floor: StreamID) -> [ClosedRange<StreamID>] {
        var gaps: [ClosedRange<StreamID>] = []
        var covered = floor
        for span in spans[firstPlace(endingAtOrAfter: floor, lane: lane)...].prefix(while: { $0.lane == lane }) {
            if let low = covered.next, let high = span.ids.lowerBound.previous, low <= high { gaps.append(low...high) }
            covered = max(covered, span.ids.upperBound)
        }
        if let low = covered.next { gaps.append(low...StreamID.max) }
        return gaps
    }
}

extension ByteBuffer {
    mutating func append(_ id: StreamID) {
        append(varint: id.milliseconds)
        append(varint: id.sequence)
    }
}

extension ByteReader {
    mutating func streamID() -> StreamID { StreamID(varint(), varint()) }
}
