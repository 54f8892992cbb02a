/// The cluster's time, and whether this node's clock agrees with it. No other code compares the members' clocks.
///
/// Cluster/Time.md explains the rule.
import A2Base

public struct ClusterClock: Sendable {
    public enum Verdict: Equatable, Sendable {
        /// No peer has been heard since the start.
        case unknown
        /// This node's clock is within the limit of the cluster's, which is given.
        case agreed(ClockLead)
        case wrong(ClockLead)
    }

    private struct Reading: Sendable {
        let node: UInt8
        let leads: ClosedRange<ClockLead>
        let heard: MonotonicTime
    }

    public static let usualLimitMilliseconds: Int64 = 60_000
    /// A clock that is off by this much is a finding.
    public static let warningMilliseconds: Int64 = 2000
    /// Stamps have no room for a later time.
    public static let latestMilliseconds: Int64 = 1 << 42 - 1

    public let limitMilliseconds: Int64
    public private(set) var verdict = Verdict.unknown
    private var hasPeers = false
    private var hasHeardPeer = false
    /// Silence does not make a reading stale, because both clocks keep advancing.
    private var readings: [Reading] = []
    /// A clock that true time has reached: first the one on the disk, and then the cluster's.
    private var reached = ClockLead(milliseconds: 0)
    /// The latest time that the cluster has had.
    private var confirmed = UnixTime(milliseconds: 0)

    public init(limitMilliseconds: Int64) { self.limitMilliseconds = limitMilliseconds }

    /// Takes over the times on the disk: the end of the clock lease, and the stable cut, which all members have reached.
    public mutating func resume(lease: UnixTime, cut: Stamp, _ now: Moment) {
        confirmed = UnixTime(milliseconds: cut.unixMilliseconds)
        reached = ClockLead(showing: max(lease, confirmed), at: now.monotonic)
    }

    /// Records the wall clock in a peer's message, which was sent between `sentAfter` and now. A time before the epoch of
    /// stamps gets no vote, because that machine has started with its clock unset.
    public mutating func hear(_ node: UInt8, showing time: UnixTime, sentAfter: MonotonicTime, _ now: Moment) {
        hasHeardPeer = true
        let former = readings.firstIndex { $0.node == node }.map { readings.remove(at: $0) }
        guard Stamp.epochMilliseconds...Self.latestMilliseconds ~= time.milliseconds else { return }
        var leads =
            ClockLead(showing: time, at: now.monotonic)...ClockLead(showing: time, at: min(sentAfter, now.monotonic))
        // The former range still narrows the new one, unless the clock has been set.
        if let former, former.leads.overlaps(leads) { leads = leads.clamped(to: former.leads) }
        readings.append(Reading(node: node, leads: leads, heard: now.monotonic))
    }

    /// Records a peer's fence that is beyond the limit. A peer raises its fence only while it finds its clock right, so
    /// this decides between two clocks if that peer knows more than this node's disk.
    public mutating func noteFence(_ fence: Stamp, _ now: Moment) {
        reached = max(reached, ClockLead(showing: UnixTime(milliseconds: fence.unixMilliseconds), at: now.monotonic))
    }

    /// Renews the verdict. `peers` are the nodes of the other members.
    public mutating func judge(among peers: [UInt8], _ now: Moment) {
        hasPeers = !peers.isEmpty
        readings.removeAll { !peers.contains($0.node) }
        let own = ClockLead(showing: now.machine, at: now.monotonic)
        guard !readings.isEmpty else {
            verdict = .unknown
            return
        }
        let clocks = (readings.map { min(max(own, $0.leads.lowerBound), $0.leads.upperBound) } + [own]).sorted()
        let earlier = clocks[(clocks.count - 1) / 2]
        let later = clocks[clocks.count / 2]
        // The margin makes two clocks that drift past the limit decide alike, although `reached` has followed the later.
        let hasGoneBack = reached - earlier > limitMilliseconds + Self.warningMilliseconds
        reached = later - earlier > limitMilliseconds && !hasGoneBack ? earlier : later
        confirmed = max(confirmed, reached.time(at: now.monotonic))
        verdict = abs(own - reached) > limitMilliseconds ? .wrong(reached) : .agreed(reached)
    }

    /// The cluster's clock; nil while the verdict is unknown.
    public var lead: ClockLead? {
        switch verdict {
        case .unknown: nil
        case .agreed(let lead), .wrong(let lead): lead
        }
    }

    /// Whether other members could judge this node's clock, but none has been heard.
    public var awaitsPeers: Bool { hasPeers && !hasHeardPeer }

    /// How far this node's clock is ahead of the cluster's time; negative if it is behind.
    public func errorMilliseconds(_ now: Moment) -> Int64 { lead.map { now.machine - $0.time(at: now.monotonic) } ?? 0 }

    /// The most by which this node's clock, or one that was heard lately, is known to differ from the cluster's time.
    public func spreadMilliseconds(_ now: Moment) -> Int64 {
        readings.lazy.filter { now.monotonic - $0.heard <= limitMilliseconds }
            .reduce(abs(errorMilliseconds(now))) { max($0, $1.leads.lowerBound - reached) }
    }

    /// The latest stamp that this node accepts from peers now. Frames with later stamps are held.
    public func latestFollowed(_ now: Moment) -> Stamp {
        let milliseconds = max(now.unix, confirmed).milliseconds + limitMilliseconds - Stamp.epochMilliseconds
        guard milliseconds >= 0 else { return .zero }
        return Stamp(tick: (UInt64(milliseconds) + 1) << Stamp.counterBits - 1, replica: Replica(rawValue: 0)).asCut
    }

    /// The reason to reject writes now; nil if there is none. `latestStamp` is the time of the partitions' clocks.
    public func refusal(latestStamp: UnixTime, _ now: Moment) -> ClockRefusal? {
        guard hasPeers else { return nil }
        let error = now.unix - reached.time(at: now.monotonic)
        if error < -limitMilliseconds { return lead == nil ? .behindDisk(-error) : .notYetCorrected(-error) }
        if error > limitMilliseconds, lead != nil { return .ahead(error) }
        let stampLead = latestStamp - max(now.unix, confirmed)
        return stampLead > limitMilliseconds ? .stampsAhead(stampLead, wait: stampLead - limitMilliseconds) : nil
    }
}

/// Why the clock makes a node reject writes. The values are milliseconds.
public enum ClockRefusal: Equatable, Sendable {
    case ahead(Int64)
    case behindDisk(Int64)
    /// The verdict is new, and the host corrects the time only from its next turn on.
    case notYetCorrected(Int64)
    case stampsAhead(Int64, wait: Int64)

    public static let remedy = "(chronyc makestep, timedatectl set-ntp true)"

    public var text: String {
        switch self {
        case .ahead(let error):
            "this node's clock is \(error / 1000) seconds ahead of the cluster's, so writes are rejected. Correct it "
                + "\(Self.remedy), or restart the node if it is right"
        case .behindDisk(let error):
            "this node's clock is \(error / 1000) seconds behind the last time on its disk, so writes are rejected "
                + "until it hears another member. Correct the clock \(Self.remedy)"
        case .notYetCorrected(let error):
            "this node's clock is \(error / 1000) seconds behind the cluster's, which it uses from now on. Correct it "
                + Self.remedy
        case .stampsAhead(let lead, let wait):
            "this node has used or reserved timestamps \(lead / 1000) seconds ahead of its clock: writes resume in "
                + "\(wait / 1000 + 1) s. Check the clock; to resume sooner, see Clocks in a2-replication(7)"
        }
    }
}
