/// INFO's avg_ttl: an estimate of when the keys with a deadline expire, from a few buckets looked at each second.
///
/// What is kept is the mean deadline, not the mean time left: it stays right while time passes.

struct DeadlineSample {
    private var nextMilliseconds = Int64.min

    private static let restMilliseconds: Int64 = 1000
    private static let bucketsAtFirst = 32
    private static let buckets = 4
    /// A new mean counts this much less than what was known before.
    private static let weight: Int64 = 8
    /// Deadlines farther off than a thousand years count as that far: sums of them must not overflow.
    private static let farMilliseconds: Int64 = 1000 * 366 * 86_400_000

    /// Looks at a few keys of each database, when a second has passed since the last look.
    mutating func step(_ tables: UnsafeMutableBufferPointer<Table>, _ now: Int64) {
        // A clock that was set back must not end the looking.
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
        var (sum, count): (Int64, Int64) = (0, 0)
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
