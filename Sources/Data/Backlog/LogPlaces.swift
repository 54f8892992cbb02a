/// Maps backlog positions to log positions, so that a peer that has fallen out of the backlog can be served from the
/// log.
///
/// A place is the start of a log batch. Places are a few hundred kilobytes apart, so a peer that starts at the place
/// before its position receives some harmless duplicates. The end of the written log is always known exactly, because
/// the backlog takes over there.

public struct LogPlace: Equatable, Sendable {
    /// A backlog position.
    public var backlog: UInt64
    /// The log position at which the entries from `backlog` on begin.
    public var log: UInt64

    public init(backlog: UInt64, log: UInt64) {
        self.backlog = backlog
        self.log = log
    }
}

public struct LogPlaces: Sendable {
    /// The known places, ascending in both backlog and log position.
    private var places: [LogPlace] = []
    /// The end of the written log.
    public private(set) var newest: LogPlace?
    private var spacingBytes: UInt64
    private let countMax: Int

    public static let spacingBytesDefault: UInt64 = 256 * 1024

    public init(spacingBytes: UInt64 = LogPlaces.spacingBytesDefault, countMax: Int = 1 << 14) {
        self.spacingBytes = spacingBytes
        self.countMax = max(countMax, 2)
    }

    public var count: Int { places.count }
    public var oldest: LogPlace? { places.first }

    /// A few places to persist for a restart: the oldest, the newest, and evenly spaced ones between.
    public var sample: [LogPlace] {
        var sample: [LogPlace] = []
        let step = max((places.count + Self.sampleMax - 1) / Self.sampleMax, 1)
        for index in stride(from: 0, to: places.count, by: step) { sample.append(places[index]) }
        if let newest, sample.last != newest { sample.append(newest) }
        return sample
    }

    private static var sampleMax: Int { 64 }

    /// The persisted places that the log still covers; none if they are out of order.
    public static func fitting(_ places: [LogPlace], backlog start: UInt64, log range: ClosedRange<UInt64>)
        -> [LogPlace]
    {
        var fitting: [LogPlace] = []
        for place in places where place.backlog < start && range.contains(place.log) {
            if let last = fitting.last, place.backlog < last.backlog || place.log < last.log { return [] }
            fitting.append(place)
        }
        return fitting
    }

    /// Records the new end of the log: everything before `place.backlog` is in the log before `place.log`.
    public mutating func note(_ place: LogPlace) {
        if let newest {
            precondition(
                place.backlog >= newest.backlog && place.log >= newest.log, "a place \(place) behind \(newest)")
        }
        newest = place
        if let last = places.last, place.log - last.log < spacingBytes { return }
        places.append(place)
        if places.count > countMax { thin() }
    }

    /// Halves the number of places. A peer that catches up from so long a log can afford more duplicates.
    private mutating func thin() {
        places = places.indices.filter { $0.isMultiple(of: 2) }.map { places[$0] }
        spacingBytes *= 2
    }

    /// Call when the log before this position has been deleted.
    public mutating func forget(before log: UInt64) {
        let count = places.prefix { $0.log < log }.count
        places.removeFirst(count)
    }

    /// The place from which the log has everything from `position` on; nil if it does not reach back that far.
    public func place(before position: UInt64) -> LogPlace? {
        if let newest, newest.backlog <= position { return newest }
        return last { $0.backlog <= position }
    }

    /// The latest known place at or before the log position.
    public func place(atLog log: UInt64) -> LogPlace? {
        if let newest, newest.log <= log { return newest }
        return last { $0.log <= log }
    }

    private func last(where isBefore: (LogPlace) -> Bool) -> LogPlace? {
        var low = 0
        var high = places.count
        while low < high {
            let middle = (low + high) / 2
            if isBefore(places[middle]) { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? nil : places[low - 1]
    }
}
