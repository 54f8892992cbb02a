/// The wall clock that an owner writes into entries.
///
/// The log's time never runs backwards, so one entry from a clock that has jumped ahead would expire keys at once and
/// then freeze all TTLs. After such a jump the owner resigns, and continues on the monotonic clock for a while.
import A2Membership

struct LogClock {
    /// The wall clock minus the monotonic one, before any jump.
    private var offsetMilliseconds: Int64?
    private var jumpedAtMilliseconds: Int64?
    private(set) var unixMilliseconds: Int64 = 0
    /// The clock is ahead, and was so from the start, so the right time is unknown.
    private(set) var isUnusable = false

    private static let jumpMilliseconds: Int64 = 60_000
    /// Long enough for another voter to take over. A single voter then follows its clock, as Redis does.
    private static let distrustMilliseconds: Int64 = 10_000

    /// Returns true once for each jump. `isDisputed`: the node's peers have found its clock ahead.
    mutating func advance(to now: Moment, isDisputed: Bool) -> Bool {
        let offset = now.unixMilliseconds - now.monotonicMilliseconds
        guard let trusted = offsetMilliseconds, offset - trusted >= Self.jumpMilliseconds,
            now.monotonicMilliseconds - (jumpedAtMilliseconds ?? now.monotonicMilliseconds) < Self.distrustMilliseconds
                || isDisputed
        else {
            offsetMilliseconds = offset
            jumpedAtMilliseconds = nil
            unixMilliseconds = now.unixMilliseconds
            isUnusable = isDisputed
            return false
        }
        unixMilliseconds = now.monotonicMilliseconds + trusted
        isUnusable = false
        guard jumpedAtMilliseconds == nil else { return false }
        jumpedAtMilliseconds = now.monotonicMilliseconds
        return true
    }
}
