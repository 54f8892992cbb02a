/// The time that an owner writes into entries, by which keys expire.
///
/// It advances at the pace of the median of the members' wall clocks, and never falls, so one wrong clock has no effect.
/// When that median jumps, as when the clock of a single node is set, the offset to Unix time changes instead, and every
/// TTL keeps its length. With fewer clocks than a majority of the voters, only the monotonic clock advances it.
///
/// A new owner that hears only two clocks, which disagree, starts at the earlier one, so that no key expires early.
///
/// A time that lags catches up only while no key has a TTL, or if it began among such clocks and nothing has been
/// written since. A suspension of the machines looks like the correction of slow clocks, so it makes TTLs late: a lock
/// that ends early can have two holders, whereas one that ends late only delays the next.
import A2Base
import A2Consensus
import A2Membership

/// The wall clocks of the other reachable members, as in `ConsensusEvent.clocks`.
public struct PeerClocks: Sendable {
    /// The lowest median of the wall clocks that was seen around one monotonic time with `peerCount` peers. It is
    /// stored as its lead over the monotonic clock.
    private struct Reading {
        let steadyMilliseconds: Int64
        let peerCount: Int
        var leadMilliseconds: Int64
    }

    /// A period in which most clocks agreed, with each other and with the recent readings, and did not jump.
    private struct Agreement {
        let sinceSteadyMilliseconds: Int64
        var last: Reading
    }

    private var earliest: [Int64] = []
    private var latest: [Int64] = []
    /// The readings of the last `confirmationMilliseconds`, and the last earlier one for each number of peers; oldest
    /// first.
    private var readings: [Reading] = []
    /// Oldest first.
    private var agreements: [Agreement] = []
    private var quorum = 1
    private var pace = MedianPace()

    /// Readings that are closer together are kept as one.
    private static let readingMilliseconds: Int64 = 250
    private static let agreementCountMax = 8
    /// A clock that is this far behind the log is wrong. One wrong clock puts the log ahead by a round trip at most.
    private static let refutationMilliseconds: Int64 = 60_000
    /// Stamps have no room for a later time.
    private static let validMilliseconds: ClosedRange<Int64> = 0...(1 << 42 - 1)

    public init() {}

    /// Returns whether the median may have jumped, which each owner has to record before it is replaced.
    public mutating func update(_ clocks: [ClosedRange<Int64>], _ now: Moment) -> Bool {
        earliest = clocks.map(\.lowerBound).sorted()
        latest = clocks.map(\.upperBound).sorted()
        let hasOwnClockJumped = pace.noteOwnClocks(now)
        if isEmpty { return hasOwnClockJumped }
        let (drift, hasJumped) = pace.follow(
            medianUnixMilliseconds(at: now), isTied: !mayMiddleClocksBeEqual(at: now), now)
        for index in readings.indices { readings[index].leadMilliseconds += drift }
        for index in agreements.indices { agreements[index].last.leadMilliseconds += drift }
        addReading(at: now)
        reviewAgreement(at: now)
        return hasJumped || hasOwnClockJumped
    }

    var driftMilliseconds: Int64 { pace.driftMilliseconds }

    private mutating func reviewAgreement(at now: Moment) {
        let steady = now.monotonicMilliseconds
        let time = confirmedUnixMilliseconds(at: now)
        guard medianUnixMilliseconds(at: now).upperBound - time < LogClock.stepMilliseconds,
            laterMiddleClockMilliseconds(at: now) - time <= LogClock.negligibleLagMilliseconds
        else { return }
        let lead = time - steady
        if let last = agreements.last?.last, abs(lead - last.leadMilliseconds) <= LogClock.negligibleLagMilliseconds {
            agreements[agreements.count - 1].last = Reading(
                steadyMilliseconds: steady, peerCount: max(last.peerCount, latest.count), leadMilliseconds: lead)
        } else {
            let reading = Reading(steadyMilliseconds: steady, peerCount: latest.count, leadMilliseconds: lead)
            agreements.append(Agreement(sinceSteadyMilliseconds: steady, last: reading))
            if agreements.count > Self.agreementCountMax { agreements.removeFirst() }
        }
    }

    private mutating func addReading(at now: Moment) {
        let steady = now.monotonicMilliseconds
        // A reading only rules out later times, so it takes the latest time that each clock may show. The earliest one
        // is seconds behind after a pause. A new owner would start there, and then jump ahead and shorten the new TTLs.
        // For the same reason it takes the later of two middle clocks, either of which may be the wrong one.
        let lead = medianUnixMilliseconds(at: now).upperBound - steady
        if let last = readings.last, last.peerCount == latest.count,
            steady - last.steadyMilliseconds < Self.readingMilliseconds
        {
            readings[readings.count - 1].leadMilliseconds = min(last.leadMilliseconds, lead)
            return
        }
        readings.append(Reading(steadyMilliseconds: steady, peerCount: latest.count, leadMilliseconds: lead))
        let old = readings.filter { steady - $0.steadyMilliseconds > LogClock.confirmationMilliseconds }
        readings.removeAll { reading in
            old.contains { $0.steadyMilliseconds > reading.steadyMilliseconds && $0.peerCount >= reading.peerCount }
        }
    }

    var isEmpty: Bool { earliest.isEmpty }

    /// These clocks, set to use only readings from at least `quorum` clocks, that of this node included. Nil if there
    /// are fewer now.
    func requiring(_ quorum: Int) -> PeerClocks? {
        guard earliest.count + 1 >= quorum else { return nil }
        var clocks = self
        clocks.quorum = quorum
        return clocks
    }

    /// The time of the median, as far as no recent reading rules it out. The latest one alone may combine a clock that
    /// has just been corrected with one that has just gone wrong.
    ///
    /// A slow link leaves a wide range for each clock, in which this node's own clock decides. An owner that began at
    /// the start of the range would jump ahead when the link recovers, and shorten the TTLs that it has set meanwhile.
    ///
    /// Of two middle clocks the earlier one counts, unless it is far behind `reached`, a time that has certainly passed.
    func confirmedUnixMilliseconds(at now: Moment, after reached: Int64 = 0) -> Int64 {
        let earlier = clock(atPlace: latest.count / 2, among: latest, at: now)
        var time =
            reached - earlier > Self.refutationMilliseconds
            ? laterMiddleClockMilliseconds(at: now)
            : min(max(now.unixMilliseconds, medianUnixMilliseconds(at: now).lowerBound), earlier)
        if isEmpty { return time }
        for reading in readings.reversed() where reading.peerCount + 1 >= quorum {
            time = min(time, now.monotonicMilliseconds + reading.leadMilliseconds)
            if now.monotonicMilliseconds - reading.steadyMilliseconds > LogClock.confirmationMilliseconds { break }
        }
        return time
    }

    /// The time on which most clocks agreed at the monotonic time `then`, or soonest after it, continued with the
    /// monotonic clock. It decides at an election at which only a right and a wrong clock are left, and leaves out the
    /// jumps of the clocks since `then`.
    ///
    /// An agreement counts only if each of its clocks was read after the monotonic time `steady`.
    func agreedUnixMilliseconds(at now: Moment, asOf then: Int64, readAfter steady: Int64) -> Int64? {
        let counted = agreements.filter {
            $0.last.peerCount + 1 >= quorum && $0.last.steadyMilliseconds - steady > LogClock.confirmationMilliseconds
        }
        let agreement = counted.last { $0.sinceSteadyMilliseconds <= then } ?? counted.first
        return agreement.map { now.monotonicMilliseconds + $0.last.leadMilliseconds }
    }

    /// The earliest time that the later of the two middle clocks may show, or the median of an odd number.
    func laterMiddleClockMilliseconds(at now: Moment) -> Int64 {
        clock(atPlace: (earliest.count + 1) / 2, among: earliest, at: now)
    }

    /// Whether the two middle clocks may show the same time, as far as the delays of their readings let one tell.
    func mayMiddleClocksBeEqual(at now: Moment) -> Bool {
        laterMiddleClockMilliseconds(at: now) <= clock(atPlace: latest.count / 2, among: latest, at: now)
    }

    /// The bounds of the median of these clocks and this node's. Of an even number, they span the two in the middle.
    func medianUnixMilliseconds(at now: Moment) -> ClosedRange<Int64> {
        let lower = clock(atPlace: earliest.count / 2, among: earliest, at: now)
        return lower...clock(atPlace: (latest.count + 1) / 2, among: latest, at: now)
    }

    /// The clock at this place in the order of `others` and this node's own.
    private func clock(atPlace place: Int, among others: [Int64], at now: Moment) -> Int64 {
        var time = now.unixMilliseconds
        if place > 0 { time = max(time, others[place - 1] + now.monotonicMilliseconds) }
        if place < others.count { time = min(time, others[place] + now.monotonicMilliseconds) }
        return Self.validMilliseconds.nearest(to: time)
    }
}

/// Separates the drift of the median clock against the monotonic one from its jumps.
///
/// NTP slews the monotonic clock together with the wall clock, by up to a twelfth. The raw clock shows that even while
/// no majority of the clocks is in reach.
private struct MedianPace: Sendable {
    /// How much the median has gained on the monotonic clock, without its jumps.
    private(set) var driftMilliseconds: Int64 = 0
    /// The median's lead over the monotonic clock. It moves only as far as the bounds of the median force it to.
    private var medianLeadMilliseconds: Int64?
    private var last: Moment?
    /// How far the monotonic clock has been slewed since the last reading of the median.
    private var slewMilliseconds: Int64 = 0

    /// A smaller difference of the rates is the ordinary correction of an oscillator, which makes the monotonic clock
    /// the better one. A larger one means that the thread has lost its core between the readings of the two clocks.
    private static let slewDivisors: (slowest: Int64, fastest: Int64) = (2000, 8)

    /// Returns whether this node's wall clock has jumped.
    mutating func noteOwnClocks(_ now: Moment) -> Bool {
        guard let last = exchange(&last, with: now) else { return false }
        let elapsed = now.monotonicMilliseconds - last.monotonicMilliseconds
        let slew = elapsed - (now.rawMilliseconds - last.rawMilliseconds)
        if abs(slew) > 1 + elapsed / Self.slewDivisors.slowest, abs(slew) <= elapsed / Self.slewDivisors.fastest {
            slewMilliseconds += slew
        }
        return abs(now.unixMilliseconds - last.unixMilliseconds - elapsed) > LogClock.negligibleLagMilliseconds
    }

    /// Returns the drift since the last reading of the median, and whether the median has jumped as well. In a tie, the
    /// clock that moves the median may be the wrong one, and on its way to the right time.
    mutating func follow(_ median: ClosedRange<Int64>, isTied: Bool, _ now: Moment) -> (
        driftMilliseconds: Int64, hasJumped: Bool
    ) {
        let slew = exchange(&slewMilliseconds, with: 0)
        let expected = medianLeadMilliseconds.map { now.monotonicMilliseconds + $0 - slew } ?? now.unixMilliseconds
        let gain = median.nearest(to: expected) - expected
        medianLeadMilliseconds = expected + gain - now.monotonicMilliseconds
        let hasJumped = abs(gain) > LogClock.negligibleLagMilliseconds
        let drift = (hasJumped || isTied ? 0 : gain) - slew
        driftMilliseconds += drift
        return (drift, hasJumped)
    }
}

/// A bound on how far the log's time may lag, as a power of two that fits into five bits.
struct LagBound: Comparable {
    /// 0 if the time does not lag.
    var code: UInt8 = 0

    private static let unitShift = 9

    var milliseconds: Int64 { code == 0 ? 0 : 1 << (Int(code) + Self.unitShift) }

    static func covering(milliseconds: Int64) -> LagBound {
        let shift = Int64.bitWidth - max(milliseconds, 0).leadingZeroBitCount
        return LagBound(code: UInt8((1...31).nearest(to: shift - unitShift)))
    }

    static func < (left: LagBound, right: LagBound) -> Bool { left.code < right.code }
}

struct LogClock {
    /// Whether the time may lag, because the clocks disagreed when an owner began.
    private enum Doubt {
        case none
        /// No TTL counts from the lagging time, so it may still catch up.
        case harmless(LagBound)
        /// TTLs may count from the lagging time, and would end early if it caught up.
        case binding(LagBound)
    }

    private(set) var timeMilliseconds: Int64
    /// The log's time minus Unix time.
    private(set) var offsetMilliseconds: Int64
    /// The part of a negative offset that the time does not catch up with while keys have TTLs.
    private var keptOffsetMilliseconds: Int64
    private var doubt = Doubt.none
    /// How far the time jumped at the last change of the offset; 0 if only Unix time did.
    private var jumpMilliseconds: Int64 = 0
    /// This and the next two are monotonic times: of the last reading, the last small correction, and the last change
    /// of the offset.
    private var readMilliseconds: Int64
    private var steeredMilliseconds: Int64
    private var steppedMilliseconds: Int64
    /// `PeerClocks.driftMilliseconds` at the last reading with a quorum of clocks.
    private var driftMilliseconds: Int64?

    /// A lead above this shows that a clock was set. A smaller one is corrected by at most a twentieth of the elapsed
    /// time.
    static let stepMilliseconds: Int64 = 1000
    private static let steeringDivisor: Int64 = 20
    /// The time may catch up by this much under any TTL.
    fileprivate static let negligibleLagMilliseconds = ConsensusNode.clockToleranceMilliseconds
    /// The log's time jumps forward to a single clock, or to disagreeing clocks, only after lagging for this long.
    private static let distrustMilliseconds: Int64 = 600_000
    /// The log's time jumps forward to a majority of agreeing clocks after lagging for this long. By then every clock
    /// has been read again, so the majority does not rest on the old reading of a clock that has been corrected.
    fileprivate static let confirmationMilliseconds: Int64 = 3000

    /// Starts at `timeMilliseconds`, which the log is known to have reached, or later if the members' wall clocks
    /// confirm that, as after a period in which no voter ran. `peers` is nil without a quorum of clocks.
    ///
    /// `agreedUnixMilliseconds` is from an earlier agreement of the clocks, and `lag` from the last owner.
    init(
        after timeMilliseconds: Int64, offsetMilliseconds: Int64, lag: LagBound = LagBound(),
        agreedUnixMilliseconds: Int64? = nil, _ now: Moment, _ peers: PeerClocks?
    ) {
        let confirmed = peers?.confirmedUnixMilliseconds(at: now, after: timeMilliseconds - offsetMilliseconds)
        let wall = agreedUnixMilliseconds ?? confirmed
        self.timeMilliseconds = max(timeMilliseconds, wall.map { $0 + offsetMilliseconds - lag.milliseconds } ?? 0)
        self.offsetMilliseconds = offsetMilliseconds
        // The log does not say whether TTLs depend on the offset.
        keptOffsetMilliseconds = min(offsetMilliseconds, 0)
        readMilliseconds = now.monotonicMilliseconds
        steeredMilliseconds = now.monotonicMilliseconds
        steppedMilliseconds = now.monotonicMilliseconds
        driftMilliseconds = peers?.driftMilliseconds
        if lag != LagBound() {
            doubt = .binding(lag)
        } else if agreedUnixMilliseconds == nil, let peers, let lag = possibleLag(at: now, peers) {
            probe("an owner begins while the clocks disagree")
            doubt = .harmless(lag)
        }
    }

    var unixMilliseconds: Int64 { timeMilliseconds - offsetMilliseconds }

    /// How far behind the clocks the next owner has to start, so that it shortens no TTL.
    var lag: LagBound { if case .binding(let lag) = doubt { lag } else { LagBound() } }

    /// Says, for the node's log, what the last change of the offset has done to the TTLs; nil if it was small.
    func accountOfOffset(keyspace name: String, since formerMilliseconds: Int64) -> String? {
        guard abs(offsetMilliseconds - formerMilliseconds) > Self.stepMilliseconds else { return nil }
        func span(_ milliseconds: Int64) -> String { "\((abs(milliseconds) + 500) / 1000) s" }
        let subject = "the time of strong keyspace \(name)"
        if jumpMilliseconds > 0 {
            return "\(subject) has caught up with the clocks by \(span(jumpMilliseconds))"
        }
        if offsetMilliseconds >= 0 {
            return "a clock was set, and \(subject) now differs from Unix time by \(span(offsetMilliseconds)). "
                + "Its TTLs keep their lengths"
        }
        return "\(subject) is \(span(offsetMilliseconds)) behind the clocks. If those were set, its TTLs keep their "
            + "lengths. If a machine was suspended, or the clocks disagreed at an election, older TTLs can end that "
            + "much late"
    }

    /// Call after a write to a keyspace in which keys have TTLs.
    mutating func noteWriteBesideDeadlines() {
        if case .harmless(let lag) = doubt { doubt = .binding(lag) }
        keptOffsetMilliseconds = min(offsetMilliseconds, 0)
    }

    /// Call while no key has a TTL. The time may then catch up.
    mutating func noteNoDeadlines() {
        if case .binding(let lag) = doubt { doubt = .harmless(lag) }
        keptOffsetMilliseconds = 0
    }

    /// How far the time would catch up if the later of the middle clocks were right; nil if that is negligible.
    private func possibleLag(at now: Moment, _ peers: PeerClocks) -> LagBound? {
        let caughtUp = timeMilliseconds - max(offsetMilliseconds, keptOffsetMilliseconds)
        if peers.isEmpty || peers.laterMiddleClockMilliseconds(at: now) - caughtUp <= Self.negligibleLagMilliseconds {
            return nil
        }
        return .covering(milliseconds: peers.medianUnixMilliseconds(at: now).upperBound - caughtUp)
    }

    private mutating func reviewDoubt(at now: Moment, _ peers: PeerClocks) {
        switch doubt {
        case .none: break
        case .harmless: doubt = possibleLag(at: now, peers).map(Doubt.harmless) ?? .none
        case .binding(let lag):
            keptOffsetMilliseconds = min(offsetMilliseconds, 0)
            // The bound never falls, because each change of it costs a log entry.
            doubt = possibleLag(at: now, peers).map { .binding(max($0, lag)) } ?? .none
        }
    }

    /// Advances the time with the monotonic clock, and steers it towards the members' median. `peers` is nil without a
    /// quorum of clocks; there is no steering then.
    mutating func advance(to now: Moment, _ peers: PeerClocks?) {
        // The drift counts as elapsed time. If it is negative, the time may stand still for a moment.
        if let drift = peers?.driftMilliseconds {
            readMilliseconds -= drift - (exchange(&driftMilliseconds, with: drift) ?? drift)
        }
        let steady = max(now.monotonicMilliseconds, readMilliseconds)
        let elapsed = steady - exchange(&readMilliseconds, with: steady)
        timeMilliseconds += elapsed
        guard let peers else { return }
        let median = peers.medianUnixMilliseconds(at: now)
        let isAgreed = median.upperBound - median.lowerBound < Self.stepMilliseconds
        // If the two middle clocks differ at all, aim for the time between them that is nearest to the log's own.
        let isTied = !peers.mayMiddleClocksBeEqual(at: now)
        let aim = isAgreed && !isTied ? now.unixMilliseconds : unixMilliseconds
        let error = median.nearest(to: aim) - unixMilliseconds
        // Steering would shorten the TTLs that count from a lagging time, so even a small lag becomes an offset.
        let steered = -Self.stepMilliseconds...Self.negligibleLagMilliseconds
        // A lag is given back in the same way, or clocks that go back and forth would add to it each time.
        if !steered.contains(error) || offsetMilliseconds < 0 && error < -Self.negligibleLagMilliseconds {
            probe("the offset of a log's time changes")
            offsetMilliseconds -= error
            if abs(offsetMilliseconds) <= Self.negligibleLagMilliseconds { offsetMilliseconds = 0 }
            let mayCatchUp = if case .harmless(let lag) = doubt { error <= lag.milliseconds } else { false }
            keptOffsetMilliseconds = max(mayCatchUp ? keptOffsetMilliseconds : .min, min(offsetMilliseconds, 0))
            steppedMilliseconds = steady
            jumpMilliseconds = 0
        } else if case let allowed = (steady - steeredMilliseconds) / Self.steeringDivisor, allowed > 0 {
            // The earlier clock of a tie may be a slow one that NTP is slewing, and following it would shorten TTLs.
            timeMilliseconds += (-min(allowed, elapsed)...(isTied ? 0 : allowed)).nearest(to: error)
            steeredMilliseconds = steady
        }
        reviewDoubt(at: now, peers)
        let waitMilliseconds = !peers.isEmpty && isAgreed ? Self.confirmationMilliseconds : Self.distrustMilliseconds
        if offsetMilliseconds < keptOffsetMilliseconds, steady - steppedMilliseconds > waitMilliseconds {
            jumpMilliseconds = keptOffsetMilliseconds - exchange(&offsetMilliseconds, with: keptOffsetMilliseconds)
            timeMilliseconds += jumpMilliseconds
        }
    }
}

extension ClosedRange {
    fileprivate func nearest(to value: Bound) -> Bound { Swift.min(Swift.max(value, lowerBound), upperBound) }
}
