/// The time that an owner writes into entries, by which keys expire. It counts elapsed time, and never falls.
///
/// Cluster/Time.md explains why no key expires early.
import A2Base
import A2Membership

struct KeyspaceClock {
    private(set) var time: KeyspaceTime
    /// The keyspace's time minus Unix time. It changes only by more than the precision of the clocks, so that a client
    /// reads back the absolute deadline that it has set.
    private(set) var offsetMilliseconds: Int64
    private var read: RawTime

    /// While a key has a TTL, an entry is due after this time. The owner's next tick writes it, within ten seconds.
    static let entryIntervalMilliseconds: Int64 = 9900
    /// A time that leads Unix time skips one millisecond in this many, which is more than an oscillator gains.
    private static let slowingDivisor: Int64 = 2000

    /// Continues the time of `state`. `lastEntry` is when its last entry arrived; nil if no voter has run since then.
    init(of state: KeyspaceState, lastEntry: RawTime?, _ now: Moment) {
        offsetMilliseconds = state.offsetMilliseconds
        let continued =
            lastEntry.map { state.entryTime + (now.raw - $0) }
            ?? KeyspaceTime(now.cluster, offsetMilliseconds: offsetMilliseconds)
        time = max(state.time, min(continued, KeyspaceTime(milliseconds: ClusterClock.latestMilliseconds)))
        read = now.raw
    }

    /// For the injected fault `followsOwnClock`.
    init(following now: Moment) {
        time = KeyspaceTime(now.machine, offsetMilliseconds: 0)
        offsetMilliseconds = 0
        read = now.raw
    }

    mutating func advance(to now: Moment, hasDeadlines: Bool) {
        let former = exchange(&read, with: max(read, now.raw))
        let unshifted = KeyspaceTime(now.cluster, offsetMilliseconds: 0)
        time = time + (read - former)
        if time > unshifted {
            let skipped = read.milliseconds / Self.slowingDivisor - former.milliseconds / Self.slowingDivisor
            time = time + -min(skipped, time - unshifted)
        } else if !hasDeadlines {
            time = unshifted
        }
        let offset = time - unshifted
        guard abs(offset - offsetMilliseconds) > ClockLead.precisionMilliseconds else { return }
        probe("the offset of a log's time changes")
        offsetMilliseconds = abs(offset) > ClockLead.precisionMilliseconds ? offset : 0
    }
}

extension KeyspaceTime {
    public init(_ unix: UnixTime, offsetMilliseconds: Int64) {
        self.init(milliseconds: unix.milliseconds + offsetMilliseconds)
    }

    public func unixTime(offsetMilliseconds: Int64) -> UnixTime {
        UnixTime(milliseconds: milliseconds - offsetMilliseconds)
    }
}
