/// Rate-limits a frequent log message: the first is logged at once, then one per interval.

public struct LogLimiter {
    public let intervalMilliseconds: Int64
    private var nextMilliseconds = Int64.min
    private var suppressed = 0

    public init(intervalMilliseconds: Int64) { self.intervalMilliseconds = intervalMilliseconds }

    /// Records an occurrence. Returns the number suppressed before it if it should be logged, otherwise nil.
    public mutating func note(nowMilliseconds: Int64) -> Int? {
        if nowMilliseconds < nextMilliseconds {
            suppressed += 1
            return nil
        }
        return take(nowMilliseconds)
    }

    /// The number of suppressed messages now due to be reported, or 0.
    public mutating func due(nowMilliseconds: Int64) -> Int {
        suppressed > 0 && nowMilliseconds >= nextMilliseconds ? take(nowMilliseconds) : 0
    }

    private mutating func take(_ now: Int64) -> Int {
        defer { suppressed = 0 }
        nextMilliseconds = now + intervalMilliseconds
        return suppressed
    }
}
