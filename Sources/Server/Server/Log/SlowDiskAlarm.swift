/// Decides when writes have waited for the disk long enough to warn the operator. Times are monotonic.
import A2Base

struct SlowDiskAlarm {
    enum Change {
        case slowed, recovered
    }

    private var heldSince: MonotonicTime?
    /// Nil while there is no alarm.
    private var end: MonotonicTime?

    private static let heldMillisecondsMax: Int64 = 2000
    /// A slow disk lets some writes through after each sync, which must not make the alarm flap.
    private static let quietMillisecondsMin: Int64 = 15_000

    mutating func note(areWritesHeld: Bool, now: MonotonicTime) -> Change? {
        heldSince = areWritesHeld ? heldSince ?? now : nil
        if let since = heldSince, now - since >= Self.heldMillisecondsMax {
            return exchange(&self.end, with: now + Self.quietMillisecondsMin) == nil ? .slowed : nil
        }
        guard let end = self.end, now >= end, !areWritesHeld else { return nil }
        self.end = nil
        return .recovered
    }
}
