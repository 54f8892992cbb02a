/// Slows this node's clients down while a linked peer cannot merge their writes as fast as they are made.
///
/// Otherwise the peer would fall out of the backlog, and catching up would cost it even more. Writes pause for a part of
/// each period, so the delay of one write and the loss of throughput are both bounded.
import A2Base
import A2Membership

struct WriteThrottle {
    /// Tracks whether a link is behind because its peer cannot merge fast enough. A peer that fell behind for another
    /// reason is saturated too while it catches up, so it counts only if it has been saturated ever since it was last
    /// up to date.
    struct Lag {
        private var isDueToMerging = false
        private var notedAt = MonotonicTime.distantPast

        /// A peer that is silent for longer does not count as saturated, because a saturated one still acknowledges far
        /// more often.
        private static let silenceMillisecondsMax: Int64 = 500

        /// Call for each acknowledgement. `unsentShare` is the part of the backlog's capacity that the link has not sent.
        mutating func note(unsentShare: Double, isSaturated: Bool, _ now: Moment) {
            isDueToMerging = unsentShare < WriteThrottle.shareMin / 2 || isSaturated && counts(now)
            wasSaturated = isSaturated
            notedAt = now.monotonic
        }

        private var wasSaturated = false

        private func counts(_ now: Moment) -> Bool {
            isDueToMerging && notedAt > now.monotonic - Self.silenceMillisecondsMax
        }

        func throttles(_ now: Moment) -> Bool { wasSaturated && counts(now) }
    }

    private var periodEnd = MonotonicTime.distantPast

    private static let periodMilliseconds: Int64 = 20
    private static let pauseMillisecondsMax = 15.0
    /// The pause grows from zero to its maximum as the unsent share of the backlog grows between these two values.
    private static let shareMin = 0.25
    private static let shareMax = 0.5

    func nextDue(_ now: Moment) -> MonotonicTime {
        periodEnd > now.monotonic ? periodEnd : .distantFuture
    }

    /// The length in milliseconds of a write pause that begins now. Nil if the unsent share is small, or the current
    /// period already has its pause.
    mutating func pauseMilliseconds(unsentShare: Double, _ now: Moment) -> Int64? {
        guard unsentShare > Self.shareMin, now.monotonic >= periodEnd else { return nil }
        periodEnd = now.monotonic + Self.periodMilliseconds
        let excess = min((unsentShare - Self.shareMin) / (Self.shareMax - Self.shareMin), 1)
        return max(Int64(excess * Self.pauseMillisecondsMax), 1)
    }
}

/// The downstream's side: whether merging takes most of the peer thread's time.
struct MergeLoad {
    private(set) var isSaturated = false
    var mergingTicks: UInt64 = 0
    private var startTicks: UInt64 = 0
    private var due = MonotonicTime.distantPast

    private static let windowMilliseconds: Int64 = 100

    mutating func update(ticks: UInt64, _ now: Moment) {
        guard now.monotonic >= due else { return }
        due = now.monotonic + Self.windowMilliseconds
        isSaturated = exchange(&mergingTicks, with: 0) > (ticks &- exchange(&startTicks, with: ticks)) / 2
    }
}
