/// Decides when writes have waited for the disk long enough to warn the operator. Times are monotonic.

struct SlowDiskAlarm {
    enum Change {
        case slowed, recovered
    }

    private var heldSinceMilliseconds: Int64?
    /// Nil while there is no alarm.
    private var endMilliseconds: Int64?

    private static let heldMillisecondsMax: Int64 = 2000
    /// A slow disk lets some writes through after each sync, which must not make the alarm flap.
    private static let quietMillisecondsMin: Int64 = 15_000

    mutating func note(areWritesHeld: Bool, nowMilliseconds now: Int64) -> Change? {
        heldSinceMilliseconds = areWritesHeld ? heldSinceMilliseconds ?? now : nil
        if let since = heldSinceMilliseconds, now - since >= Self.heldMillisecondsMax {
            return exchange(&endMilliseconds, with: now + Self.quietMillisecondsMin) == nil ? .slowed : nil
        }
        guard let end = endMilliseconds, now >= end, !areWritesHeld else { return nil }
        endMilliseconds = nil
        return .recovered
    }
}
