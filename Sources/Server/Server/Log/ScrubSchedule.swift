/// Decides when a thread checks its files for damage. The first check is one interval after the start, which read them.
import A2OS

struct ScrubSchedule {
    private var lastMilliseconds = SystemClock.monotonicMilliseconds

    /// Returns true once per interval, and never if that is 0.
    mutating func takeDue(intervalSeconds: Int) -> Bool {
        let now = SystemClock.monotonicMilliseconds
        guard intervalSeconds > 0, now - lastMilliseconds >= Int64(intervalSeconds) * 1000 else { return false }
        lastMilliseconds = now
        return true
    }

    /// Makes the next `takeDue` return true, after a scrub was abandoned.
    mutating func repeatSoon() { lastMilliseconds = .min / 2 }
}
