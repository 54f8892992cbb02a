/// Points in time, with a type for each clock, so that the times of two clocks cannot be mixed up.

public struct Instant<Clock>: Comparable, Sendable {
    public var milliseconds: Int64

    @_transparent public init(milliseconds: Int64) { self.milliseconds = milliseconds }

    /// The point from which the clock counts.
    @_transparent public static var zero: Self { Self(milliseconds: 0) }
    /// Earlier than every time. A difference from it overflows.
    @_transparent public static var distantPast: Self { Self(milliseconds: .min) }
    /// Earlier than every time that a clock shows, but near enough to take a difference from it.
    @_transparent public static var longAgo: Self { Self(milliseconds: .min / 2) }
    /// Later than every time. Adding to it overflows.
    @_transparent public static var distantFuture: Self { Self(milliseconds: .max) }

    // The operators are transparent, and none is left to `Comparable`, because simulations run in unoptimized builds.
    @_transparent public static func == (left: Self, right: Self) -> Bool { left.milliseconds == right.milliseconds }
    @_transparent public static func != (left: Self, right: Self) -> Bool { left.milliseconds != right.milliseconds }
    @_transparent public static func < (left: Self, right: Self) -> Bool { left.milliseconds < right.milliseconds }
    @_transparent public static func <= (left: Self, right: Self) -> Bool { left.milliseconds <= right.milliseconds }
    @_transparent public static func > (left: Self, right: Self) -> Bool { left.milliseconds > right.milliseconds }
    @_transparent public static func >= (left: Self, right: Self) -> Bool { left.milliseconds >= right.milliseconds }

    /// The milliseconds from `earlier` to `later`.
    @_transparent public static func - (later: Self, earlier: Self) -> Int64 {
        later.milliseconds - earlier.milliseconds
    }

    @_transparent public static func + (time: Self, milliseconds: Int64) -> Self {
        Self(milliseconds: time.milliseconds + milliseconds)
    }

    @_transparent public static func - (time: Self, milliseconds: Int64) -> Self {
        Self(milliseconds: time.milliseconds - milliseconds)
    }

    @_transparent public static func += (time: inout Self, milliseconds: Int64) { time.milliseconds += milliseconds }
    @_transparent public static func -= (time: inout Self, milliseconds: Int64) { time.milliseconds -= milliseconds }

    /// The first later time that is a multiple of the interval. This time must not be negative.
    @inlinable public func nextMultiple(ofMilliseconds interval: Int64) -> Self {
        Self(milliseconds: (milliseconds / interval + 1) * interval)
    }
}

public enum Clocks {
    public enum Unix {}
    public enum Monotonic {}
    /// The monotonic clock without the corrections of NTP.
    public enum Raw {}
    public enum Keyspace {}
    public enum Lead {}
}

public typealias UnixTime = Instant<Clocks.Unix>
public typealias MonotonicTime = Instant<Clocks.Monotonic>
public typealias RawTime = Instant<Clocks.Raw>
/// The time by which the keys of a strong keyspace expire.
public typealias KeyspaceTime = Instant<Clocks.Keyspace>
/// A wall clock, given as its lead over this machine's monotonic clock. It stays the same until either clock is set.
public typealias ClockLead = Instant<Clocks.Lead>

extension ClockLead {
    /// Clocks that differ by no more than this count as equal.
    public static var precisionMilliseconds: Int64 { 50 }

    public init(showing time: UnixTime, at monotonic: MonotonicTime) {
        self.init(milliseconds: time.milliseconds - monotonic.milliseconds)
    }

    public func time(at monotonic: MonotonicTime) -> UnixTime {
        UnixTime(milliseconds: monotonic.milliseconds + milliseconds)
    }

    /// This clock's time, or `machine` if the two count as equal.
    public func time(at monotonic: MonotonicTime, preferring machine: UnixTime) -> UnixTime {
        abs(time(at: monotonic) - machine) > Self.precisionMilliseconds ? time(at: monotonic) : machine
    }
}
