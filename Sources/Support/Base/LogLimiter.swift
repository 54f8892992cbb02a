/// Rate-limits a frequent log message: the first is logged at once, then one per interval.

public struct LogLimiter {
    public let intervalMilliseconds: Int64
    private var nextDue = MonotonicTime.distantPast
    private var suppressed = 0

    public init(intervalMilliseconds: Int64) { self.intervalMilliseconds = intervalMilliseconds }

    /// Records an occurrence. Returns the number suppressed before it if it should be logged, otherwise nil.
    public mutating func note(now: MonotonicTime) -> Int? {
        if now < nextDue {
            suppressed += 1
            return nil
        }
        return take(now)
    }

    /// The number of suppressed messages now due to be reported, or 0.
    public mutating func due(now: MonotonicTime) -> Int {
        suppressed > 0 && now >= nextDue ? take(now) : 0
    }

    private mutating func take(_ now: MonotonicTime) -> Int {
        defer { suppressed = 0 }
        nextDue = now + intervalMilliseconds
        return suppressed
    }
}
