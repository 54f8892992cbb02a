/// Decides whether this node's wall clock can be trusted for stamps.
///
/// A stamp far ahead of all clocks wins every conflict until time catches up with it. So frames with such stamps are
/// held, and a node that would write them rejects client writes. Peers' clocks come from their heartbeats and are
/// stored as offsets from the local monotonic clock, so a jump of the local wall clock is detected at once. A backward
/// step is harmless, because stamps continue from the last one. The limit is relative to the latest time that peers
/// confirmed, not the current time, so it still holds if all clocks step back together.
import A2Base

public enum ClockVerdict: Equatable, Sendable {
    case trusted
    /// Writes continue, but peers' frames are ahead of the local clock and are held. The text names the remedy.
    case behind(String)
    /// Clients' writes must be refused. The text names the remedy.
    case refuseWrites(String)
}

public struct ClockGuard: Sendable {
    private struct Sample: Sendable {
        var replica: Replica
        /// The peer's wall clock minus the local monotonic clock.
        var offsetMilliseconds: Int64
        var heardMonotonicMilliseconds: Int64
    }

    /// Slewing advances the wall clock against the monotonic one by at most one part in this many; more is a jump.
    private static let slewDivisor: Int64 = 60
    /// A clock lead above this counts as long: clients would not wait that long for writes to be accepted again.
    private static let longMilliseconds: Int64 = 600_000

    private static let lagMillisecondsMax: Int64 = 5000

    public let limitMilliseconds: Int64
    /// Ascending by replica.
    private var samples: [Sample] = []
    /// The highest trusted offset of the wall clock from the monotonic clock.
    private var baselineMilliseconds: Int64
    private var lastMonotonicMilliseconds: Int64
    /// The latest local wall time that the peers' clocks had also reached.
    private var confirmedMilliseconds = Int64.min
    /// The monotonic time at which the wall clock was found to have jumped ahead of the baseline; nil if it has not.
    private var jumpedAtMilliseconds: Int64?

    public init(_ now: Moment, limitMilliseconds: Int64 = 60_000) {
        self.limitMilliseconds = limitMilliseconds
        baselineMilliseconds = Self.offset(now)
        lastMonotonicMilliseconds = now.monotonicMilliseconds
    }

    /// A wall clock that leads the monotonic clock by more than this has jumped, and is refused until peers confirm it.
    public var trustedOffsetMillisecondsMax: Int64 { Self.sum(baselineMilliseconds, limitMilliseconds) }

    /// Whether a frame of this stamp must wait: its author's clock is too far ahead of ours.
    public func isTooFarAhead(_ stamp: Stamp, _ now: Moment) -> Bool {
        stamp.unixMilliseconds > followedMilliseconds(now)
    }

    private func followedMilliseconds(_ now: Moment) -> Int64 {
        Self.sum(max(now.unixMilliseconds, confirmedMilliseconds), limitMilliseconds)
    }

    /// The latest stamp that this node accepts from peers now. Frames with later stamps are held.
    public func latestFollowed(_ now: Moment) -> Stamp {
        let milliseconds = followedMilliseconds(now) - Stamp.epochMilliseconds
        guard milliseconds >= 0 else { return .zero }
        return Stamp(tick: (UInt64(milliseconds) + 1) << Stamp.counterBits - 1, replica: Replica(rawValue: 0)).asCut
    }

    /// Counts the time of a stable cut from before a restart as confirmed. Every member had applied the cut, so the
    /// clocks had reached that time.
    public mutating func confirm(_ cut: Stamp) {
        if !cut.isZero { confirmedMilliseconds = max(confirmedMilliseconds, cut.unixMilliseconds) }
    }

    /// Records the wall time in a peer's heartbeat, which took half a round trip to arrive. A time before the stamp
    /// epoch is ignored, because that machine started with its clock unset.
    public mutating func heard(
        _ replica: Replica, unixMilliseconds: Int64, roundTripMilliseconds: Int64?, _ now: Moment
    ) {
        guard unixMilliseconds >= Stamp.epochMilliseconds else { return forget(replica) }
        let wall = Self.sum(unixMilliseconds, max(roundTripMilliseconds ?? 0, 0) / 2)
        let sample = Sample(
            replica: replica, offsetMilliseconds: Self.difference(wall, now.monotonicMilliseconds),
            heardMonotonicMilliseconds: now.monotonicMilliseconds)
        let index = samples.firstIndex { $0.replica >= replica } ?? samples.count
        if index < samples.count, samples[index].replica == replica {
            samples[index] = sample
        } else {
            samples.insert(sample, at: index)
        }
    }

    /// Drops the peer's clock sample. Call when the peer is no longer a member. Silence does not make a sample stale:
    /// both clocks advance equally.
    public mutating func forget(_ replica: Replica) { samples.removeAll { $0.replica == replica } }

    /// Judges whether this node may stamp writes now. `leaseUnixMilliseconds` is the time up to which stamps are
    /// reserved, or to which a partition's clock has already advanced; with nil, only the wall clock is judged.
    public mutating func verdict(leaseUnixMilliseconds: Int64? = nil, _ now: Moment) -> ClockVerdict {
        let verdict = judge(leaseUnixMilliseconds, now)
        if verdict == .trusted, let lead = lead(of: Self.offset(now), heardAfter: nil) {
            confirmedMilliseconds = max(confirmedMilliseconds, Self.difference(now.unixMilliseconds, max(lead, 0)))
        }
        return verdict
    }

    private mutating func judge(_ leaseUnixMilliseconds: Int64?, _ now: Moment) -> ClockVerdict {
        let offset = Self.offset(now)
        noticeJump(offset, now)
        // Accept a jump to the time of the peers' last samples: a slow clock has been corrected. The peers need not be
        // reachable for that.
        if jumpedAtMilliseconds != nil, let lead = lead(of: offset, heardAfter: nil),
            lead.magnitude <= limitMilliseconds
        {
            baselineMilliseconds = offset
            jumpedAtMilliseconds = nil
        }
        if let jumpedAt = jumpedAtMilliseconds {
            guard let lead = lead(of: offset, heardAfter: jumpedAt), lead <= limitMilliseconds else {
                probe("a clock jump stops writes")
                return .refuseWrites(Self.jumpText(Self.difference(offset, baselineMilliseconds)))
            }
            // The peers confirm the new time, so the monotonic clock paused, as in a suspended machine. Earlier samples
            // are off by the same amount.
            samples.removeAll { $0.heardMonotonicMilliseconds < jumpedAt }
            probe("peers confirm a clock jump")
            baselineMilliseconds = offset
            jumpedAtMilliseconds = nil
        }
        guard let lead = lead(of: offset, heardAfter: nil) else { return .trusted }
        if lead > limitMilliseconds { return .refuseWrites(aheadText(lead)) }
        if let lease = leaseUnixMilliseconds {
            // Peers still accept stamps up to the time that they have confirmed.
            let leaseLead = min(
                Self.sum(lead, Self.difference(lease, now.unixMilliseconds)),
                Self.difference(lease, confirmedMilliseconds))
            if leaseLead > limitMilliseconds { return .refuseWrites(leaseText(leaseLead)) }
        }
        return isFarBehind(now) ? .behind(behindText(lead)) : .trusted
    }

    private mutating func noticeJump(_ offset: Int64, _ now: Moment) {
        let passed = max(Self.difference(now.monotonicMilliseconds, lastMonotonicMilliseconds), 0)
        lastMonotonicMilliseconds = now.monotonicMilliseconds
        if Self.difference(offset, baselineMilliseconds) > limitMilliseconds {
            jumpedAtMilliseconds = jumpedAtMilliseconds ?? now.monotonicMilliseconds
            return
        }
        jumpedAtMilliseconds = nil
        // Follow a backward step at once, but a gain only at the slew rate, so that several small steps add up.
        baselineMilliseconds = min(offset, Self.sum(baselineMilliseconds, passed / Self.slewDivisor))
    }

    /// Whether most peers' clocks are so far ahead that keys with a short TTL, written here, would have expired there.
    /// A single peer is not enough while others agree with this node.
    public func isSlow(_ now: Moment) -> Bool { trailsMostPeers(byMilliseconds: Self.lagMillisecondsMax, now) }

    /// Whether most peers' clocks are so far ahead that this node holds back their frames, or will within the limit.
    public func isFarBehind(_ now: Moment) -> Bool { trailsMostPeers(byMilliseconds: limitMilliseconds, now) }

    private func trailsMostPeers(byMilliseconds lag: Int64, _ now: Moment) -> Bool {
        let offset = Self.offset(now)
        return 2 * samples.count { Self.difference($0.offsetMilliseconds, offset) > lag } > samples.count
    }

    /// The wall clock that most peers have reached, minus the local monotonic clock. Nil before any was heard.
    public var peerOffsetMilliseconds: Int64? {
        samples.isEmpty ? nil : samples.map(\.offsetMilliseconds).sorted()[(samples.count - 1) / 2]
    }

    /// How far a clock with this `offset` from the monotonic clock is ahead of the peers' median (the upper median for
    /// an even count). `heardAfter` leaves out samples from before that monotonic time. Nil if no sample remains.
    private func lead(of offset: Int64, heardAfter: Int64?) -> Int64? {
        let counted = samples.filter { sample in
            heardAfter.map { sample.heardMonotonicMilliseconds >= $0 } ?? true
        }
        guard !counted.isEmpty else { return nil }
        let offsets = counted.map(\.offsetMilliseconds).sorted()
        return Self.difference(offset, offsets[offsets.count / 2])
    }

    private static func offset(_ now: Moment) -> Int64 {
        difference(now.unixMilliseconds, now.monotonicMilliseconds)
    }

    // Saturating, because peers may send any number.
    private static func sum(_ left: Int64, _ right: Int64) -> Int64 {
        let (sum, overflow) = left.addingReportingOverflow(right)
        return overflow ? (left < 0 ? .min : .max) : sum
    }

    private static func difference(_ left: Int64, _ right: Int64) -> Int64 {
        let (difference, overflow) = left.subtractingReportingOverflow(right)
        return overflow ? (left < 0 ? .min : .max) : difference
    }
}

extension ClockGuard {
    private static func seconds(_ milliseconds: Int64) -> String {
        let whole = milliseconds.magnitude / 1000
        return whole == 1 ? "1 second" : "\(whole) seconds"
    }

    private var peersText: String { samples.count == 1 ? "its peer's" : "the median of its \(samples.count) peers'" }

    private static func jumpText(_ jump: Int64) -> String {
        "this node's clock has jumped forward by \(seconds(jump)), so writes are rejected. Correct it "
            + "(chronyc makestep, timedatectl set-ntp true), or restart the node if the new time is correct"
    }

    private func aheadText(_ lead: Int64) -> String {
        "this node's clock is \(Self.seconds(lead)) ahead of \(peersText): writes are rejected until it is "
            + "corrected (chronyc makestep, timedatectl set-ntp true)"
    }

    private func leaseText(_ lead: Int64) -> String {
        let isLong = lead > Self.longMilliseconds
        return
            "this node has used or reserved timestamps \(Self.seconds(lead)) ahead of \(peersText) clock: writes "
            + "resume in \(Self.seconds(lead - limitMilliseconds + 999)); "
            + (isLong ? "to resume sooner, see Clocks in a2-replication(7)" : "check that its clock is correct")
    }

    private func behindText(_ lead: Int64) -> String {
        "this node's clock is \(Self.seconds(lead)) behind \(peersText): their writes are delayed by that long. Correct the clock (chronyc makestep, timedatectl set-ntp true)"
    }
}
