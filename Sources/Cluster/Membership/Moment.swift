/// A point in time, passed in by the host: this module never reads a clock.
///
/// The wall clock may jump in either direction, so intervals are measured only on the monotonic clock.
public struct Moment: Equatable, Sendable {
    public var unixMilliseconds: Int64
    public var monotonicMilliseconds: Int64

    public init(unixMilliseconds: Int64, monotonicMilliseconds: Int64) {
        self.unixMilliseconds = unixMilliseconds
        self.monotonicMilliseconds = monotonicMilliseconds
    }
}
