/// A point in time, passed in by the host: this module never reads a clock.
///
/// The wall clock may jump in either direction, so intervals are measured only on the monotonic clocks.
public struct Moment: Equatable, Sendable {
    public var unixMilliseconds: Int64
    public var monotonicMilliseconds: Int64
    /// The time of `SystemClock.rawMilliseconds`, which NTP does not slew.
    public var rawMilliseconds: Int64

    /// Only quotas and the time of strong keyspaces need the raw time.
    public init(unixMilliseconds: Int64, monotonicMilliseconds: Int64, rawMilliseconds: Int64? = nil) {
        self.unixMilliseconds = unixMilliseconds
        self.monotonicMilliseconds = monotonicMilliseconds
        self.rawMilliseconds = rawMilliseconds ?? monotonicMilliseconds
    }
}
