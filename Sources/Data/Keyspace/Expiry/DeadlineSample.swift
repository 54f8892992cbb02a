/// Estimates INFO's avg_ttl by sampling a few buckets each second.
///
/// The sample stores the mean deadline instead of the mean TTL, so the estimate stays valid as time passes.

struct DeadlineSample {
    private var nextMilliseconds = Int64.min

    private static let restMilliseconds: Int64 = 1000
    private static let bucketsAtFirst = 32
    private static let buckets = 2
    /// A new sample has the weight 1 / `weight` in the moving average.
    private static let weight: Int64 = 8
    /// Deadlines are capped at a thousand years ahead, so that their sums cannot overflow.
    private static let farMilliseconds: Int64 = 1000 * 366 * 86_400_000

    /// Samples a few keys of each database, at most once a second.
    mutating func step(_ tables: UnsafeMutableBufferPointer<Table>, _ now: Int64) {
        // A clock that was set back must not stop the sampling.
        let isResting =
            now < nextMilliseconds && nextMilliseconds - now <= Self.restMilliseconds
        if isResting { return }
        nextMilliseconds = now + Self.restMilliseconds
        for database in tables.indices {
            if tables[database].volatileCount == 0 {
                tables[database].meanDeadlineMilliseconds = 0
            } else {
                sample(&tables[database], now)
            }
        }
    }

    private func sample(_ table: inout Table, _ now: Int64) {
        var sum: Int64 = 0
        var count: Int64 = 0
        let known = table.meanDeadlineMilliseconds
        var position: UInt64? = table.samplePosition
        for _ in 0..<(known == 0 ? Self.bucketsAtFirst : Self.buckets) {
            guard let at = position else { break }
            position = table.visit(at) { position in
                guard position.hasDeadline, !position.entry.isGone else { return }
                let deadline = position.entry.deadlineMilliseconds
                sum += min(max(deadline, now), now + Self.farMilliseconds) - now
                count += 1
            }
        }
        if count > 0 {
            let mean = now + sum / count
            table.meanDeadlineMilliseconds =
                known == 0 ? mean : known + (mean - known) / Self.weight
        }
        table.samplePosition = position ?? 0
    }
}
