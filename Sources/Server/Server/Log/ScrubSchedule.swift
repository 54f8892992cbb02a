/// Decides when a thread checks its files for damage. The first check is one interval after the start, which read them.
import A2Base
import A2OS

struct ScrubSchedule {
    private var lastScrub = SystemClock.monotonicTime

    /// Returns true once per interval, and never if that is 0.
    mutating func takeDue(intervalSeconds: Int) -> Bool {
        let now = SystemClock.monotonicTime
        guard intervalSeconds > 0, now - lastScrub >= Int64(intervalSeconds) * 1000 else { return false }
        lastScrub = now
        return true
    }

    /// Makes the next `takeDue` return true, after a scrub was abandoned.
    mutating func repeatSoon() { lastScrub = .longAgo }
}
