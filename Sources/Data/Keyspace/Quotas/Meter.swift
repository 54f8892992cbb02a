/// Tracks this node's spending of a rate and when the tokens are replenished. A meter is never replicated.
///
/// A token is replenished one period after its use, by this node's raw clock. No interval of that length can then
/// contain two uses of it, so nodes need no synchronized clocks.
import A2CRDT

/// One moment on a node's three clocks, in milliseconds.
public struct QuotaTime: Sendable {
    /// The raw clock: a monotonic one that NTP does not slew, so that its rate is within `QuotaRule.driftFactor`.
    public let raw: Int64
    public let wall: Int64
    /// The partition's hybrid logical clock, never earlier than a received transfer. It delimits fixed windows: a
    /// receiver with a slow clock would otherwise spend a token in the window in which the donor had spent it.
    public let stamp: Int64

    /// The largest error of a wall clock to allow for. `ClusterClock` corrects or stops a node whose clock is further off.
    public static let wallErrorMillisecondsMax: Int64 = 65_000
    /// A larger change of the wall clock relative to the raw one means that it was set.
    public static let stepMillisecondsMin: Int64 = 3000
}

struct Meter {
    private struct Run {
        let first: Int64
        var last: Int64
        var count: Int64
    }

    private enum Kind {
        case sliding
        case fixed(endUnixMilliseconds: Int64)
        case bucket(missing: Double, refilledUpTo: Int64, lastUse: Int64)
    }

    private var kind = Kind.sliding
    /// For a sliding window, oldest first. Uses close together form one run, which is replenished as of its last use.
    private var runs: [Run] = []
    private var count: Int64 = 0
    private var periodMilliseconds = 1.0
    /// The period, plus a millisecond for the clock's resolution.
    private var restMilliseconds: Int64 = 1
    /// Tokens that a bucket regains per period.
    var refill: Double = 0

    /// Switches to a rule. Tokens spent under the previous rule stay spent.
    mutating func follow(_ rule: QuotaRule, stretch: Double, _ now: QuotaTime) {
        if rule.kind == .budget { return }
        let before = spent(now)
        periodMilliseconds = rule.periodMilliseconds * stretch
        restMilliseconds = Int64(periodMilliseconds.rounded(.up)) + 1
        switch (kind, rule.kind) {
        case (.sliding, .sliding), (.bucket, .bucket): return
        case (_, .fixed): kind = .fixed(endUnixMilliseconds: .min)
        case (_, .bucket): kind = .bucket(missing: 0, refilledUpTo: now.raw, lastUse: now.raw)
        default: kind = .sliding
        }
        runs = []
        count = 0
        spend(before, rule, now)
    }

    @inline(__always)
    mutating func spent(_ now: QuotaTime) -> Int64 {
        switch kind {
        case .sliding:
            while let oldest = runs.first, oldest.last + restMilliseconds <= now.raw {
                count -= runs.removeFirst().count
            }
            return count
        case .fixed(let end): return now.stamp < end ? count : 0
        case .bucket(let before, let upTo, let lastUse):
            let back = Double(max(now.raw - upTo, 0)) * refill / periodMilliseconds
            let missing = now.raw >= lastUse + restMilliseconds ? 0 : max(before - back, 0)
            kind = .bucket(missing: missing, refilledUpTo: max(upTo, now.raw), lastUse: lastUse)
            return Int64(missing.rounded(.up))
        }
    }

    /// Records that `tokens` were spent at `time`, which is in the past for tokens spent before a restart.
    @inline(__always)
    mutating func spend(_ tokens: Int64, _ rule: QuotaRule, _ time: QuotaTime) {
        guard tokens > 0 else { return }
        switch kind {
        case .sliding:
            count += tokens
            if let last = runs.last, time.raw - last.first <= restMilliseconds / 128 {
                runs[runs.count - 1] = Run(
                    first: last.first, last: max(last.last, time.raw), count: last.count + tokens)
            } else {
                runs.append(Run(first: time.raw, last: time.raw, count: tokens))
            }
        case .fixed(let end):
            if time.stamp < end {
                count += tokens
                return
            }
            kind = .fixed(endUnixMilliseconds: rule.windowEnd(at: time.stamp))
            count = tokens
        case .bucket(let missing, let upTo, let lastUse):
            kind = .bucket(
                missing: missing + Double(tokens), refilledUpTo: missing > 0 ? upTo : time.raw,
                lastUse: missing > 0 ? max(lastUse, time.raw) : time.raw)
        }
    }

    /// Treats the tokens that are spent now as used no earlier than the raw time `raw`.
    mutating func postpone(to raw: Int64) {
        for index in runs.indices { runs[index].last = max(runs[index].last, raw) }
        if case .bucket(let missing, let upTo, let lastUse) = kind {
            kind = .bucket(missing: missing, refilledUpTo: upTo, lastUse: max(lastUse, raw))
        }
    }

    /// Call when this node has given tokens away. With the smaller share the bucket refills more slowly, so the period
    /// after which it counts as full starts again.
    mutating func noteTransfer(_ now: QuotaTime) {
        if case .bucket = kind { postpone(to: now.raw) }
    }

    /// The milliseconds until enough tokens are replenished that at most `wanted` remain spent; 0 if that is already
    /// so.
    mutating func milliseconds(untilSpent wanted: Int64, _ now: QuotaTime) -> Int64 {
        var left = spent(now)
        if left <= wanted { return 0 }
        switch kind {
        case .sliding:
            let run = runs.first {
                left -= $0.count
                return left <= wanted
            }
            return (run?.last ?? now.raw) + restMilliseconds - now.raw
        case .fixed(let end): return end - min(now.stamp, now.wall)
        case .bucket(let missing, _, lastUse: let lastUse):
            let evenly = (missing - Double(wanted)) * periodMilliseconds / max(refill, 1e-9)
            return Int64(min(evenly.rounded(.up), Double(lastUse + restMilliseconds - now.raw)))
        }
    }

    /// The time resolution of a booking.
    var slotMilliseconds: Int64 { restMilliseconds / 16 }

    /// The meter as a booking, with `ahead` more tokens that the node may spend within one slot.
    mutating func booking(_ rule: QuotaRule, ahead: Int64, _ now: QuotaTime) -> QuotaBooking {
        var booking = QuotaBooking(rule)
        let total = spent(now) + ahead
        let end = now.wall + (ahead > 0 ? slotMilliseconds : 0)
        if total == 0 { return booking }
        switch kind {
        case .fixed: booking.runs = [.init(last: now.stamp, count: total)]
        case .bucket: booking.runs = [.init(last: end, count: total)]
        case .sliding:
            var slotEnd = Int64.min
            for run in runs {
                let earlier = run.last <= slotEnd ? booking.runs.removeLast().count : 0
                if earlier == 0 { slotEnd = run.last + slotMilliseconds }
                booking.runs.append(.init(last: now.wall - (now.raw - run.last), count: earlier + run.count))
            }
            if ahead > 0 { booking.runs.append(.init(last: end, count: ahead)) }
        }
        return booking
    }
}
