/// The failure detector. It guides homes, readiness, `reachable`, relays, tunnels and substitutes. It has no influence
/// on causal stability, or on the size of a quorum.
///
/// The detector follows SWIM, over the existing links: every node hears every other several times a second, so no ping
/// target has to be chosen. A heartbeat reports first-hand how long ago its sender heard each other node; a peer that
/// is silent here but heard elsewhere is unreachable, not dead. On silence a few other nodes are also probed in turn,
/// because a reply to a probe is known to be fresh.
///
/// A suspicion carries the suspect's incarnation number, and the suspect refutes it by raising that number. Reports
/// about a lower incarnation are stale and ignored.
///
/// A node reports on itself only to say that it is stalled (suspect) or that it stops (dead).
import A2Base
import A2PeerWire

/// This node's view of a peer's health.
public enum PeerCondition: UInt8, Sendable, CaseIterable {
    case alive
    /// Heard, but it does not apply or sync what it is sent; see `PeerProgress`.
    case stalled
    /// The peer has announced an orderly stop, and is not suspect yet.
    case stopped
    /// Silent here, but heard by other nodes.
    case unreachable
    /// Neither this node nor, by their reports, any other has heard the peer lately.
    case suspect
    /// The peer stayed suspect long enough that it, or another peer, could have refuted that.
    case dead

    public var name: String {
        switch self {
        case .alive: "alive"
        case .stalled: "stalled"
        case .stopped: "stopped"
        case .unreachable: "unreachable from here"
        case .suspect: "suspect"
        case .dead: "dead"
        }
    }
}

/// Why a node declares itself stalled, so that its peers take over its work.
public enum StallCause: Sendable {
    case stuckDisk
    /// The disk works again, or no peer's disk does, and the `Probation` has not ended.
    case recentlyStuckDisk
    case packetLoss

    public var isOfDisk: Bool { self != .packetLoss }
}

public enum DetectorEvent: Equatable, Sendable {
    /// Ask the helper whether it hears `about`.
    case probe(helper: Replica, sequence: UInt64, about: Replica)
    case changed(Replica, from: PeerCondition, to: PeerCondition)
    /// This node was suspected and has raised its incarnation.
    case refuted(incarnation: UInt64)
}

public struct FailureDetector: Sendable {
    public let own: Replica
    /// Carried in this node's heartbeats, and raised to refute a suspicion.
    public private(set) var incarnation: UInt64
    private let timing: DetectorTiming
    private var random: SeededRandom
    /// Ascending by replica.
    private var peers: [PeerHearing] = []
    private var probes: [OutstandingProbe] = []
    private var lastSequence: UInt64 = 0
    private var lastTick: MonotonicTime?
    private var hasRefuted = false
    private var disk = DiskProgress()
    private var lossProbation = Probation()
    /// Why this node declares itself stalled; nil if it does not. Set while it has the fault, or had it a moment ago,
    /// and a peer can do its work.
    public private(set) var stall: StallCause?

    private struct OutstandingProbe: Sendable {
        var sequence: UInt64
        var helper: Replica
        var about: Replica
        var sentAt: MonotonicTime
    }

    public init(own: Replica, timing: DetectorTiming = DetectorTiming(), random: SeededRandom, incarnation: UInt64 = 1)
    {
        self.own = own
        self.timing = timing
        self.random = random
        self.incarnation = incarnation
    }

    /// The detector for this node's next replica id. It remembers which peers have failed, or commands would
    /// wait for them again.
    public func successor(as replica: Replica, random: SeededRandom) -> FailureDetector {
        var next = FailureDetector(own: replica, timing: timing, random: random)
        next.peers = peers.filter { $0.replica != replica && $0.condition != .alive }
        return next
    }

    // MARK: Which peers to watch

    /// Sets the monitored peers. A new peer has one suspicion timeout in which to be heard.
    public mutating func watch(_ replicas: [Replica], _ now: Moment) {
        peers.removeAll { !replicas.contains($0.replica) }
        probes.removeAll { !replicas.contains($0.about) || !replicas.contains($0.helper) }
        peers += Set(replicas).filter { $0 != own && index(of: $0) == nil }.map {
            PeerHearing($0, now.monotonic)
        }
        peers.sort { $0.replica < $1.replica }
    }

    public var watched: [Replica] { peers.map(\.replica) }

    private func index(of replica: Replica) -> Int? { peers.index(of: replica) { $0.replica } }

    // MARK: Incoming reports

    /// Call for any message from the peer. `incarnation` is set if it was a heartbeat.
    public mutating func heard(from replica: Replica, incarnation: UInt64? = nil, _ now: Moment) {
        guard let index = index(of: replica) else { return }
        peers[index].heard(incarnation: incarnation, now.monotonic)
    }

    /// Call when a heartbeat is due to all peers, whether or not they have links.
    public mutating func expectAnswers() { for index in peers.indices { peers[index].progress.expectAnswer() } }

    /// The peer has acknowledged something, or has read output that was blocked.
    public mutating func noteAnswer(from replica: Replica) {
        if let index = index(of: replica) { peers[index].progress.noteAnswer() }
    }

    public mutating func noteLinked(with replica: Replica) {
        if let index = index(of: replica) { peers[index].noteLinked() }
    }

    public mutating func noteLog(stepCount: UInt64) { disk.stepCount = stepCount }

    /// This node's links lose packets, while those between its neighbours do not.
    public mutating func noteOwnLoss(_ now: Moment) { lossProbation.extend(now.monotonic) }

    public mutating func measured(roundTripMilliseconds: Int64, with replica: Replica) {
        guard let index = index(of: replica) else { return }
        peers[index].roundTrip.measured(milliseconds: roundTripMilliseconds)
    }

    /// Merges a report on another replica from a heartbeat of `author`.
    public mutating func learn(_ report: PeerReport, from author: Replica, _ now: Moment) {
        let underWay = index(of: author).map { peers[$0].roundTrip.milliseconds / 2 } ?? 0
        learn(report, from: author, saidAt: now.monotonic - underWay, now)
    }

    /// Merges the reply to a probe. Unsolicited and duplicate replies are ignored, unless they are about their sender.
    public mutating func learn(sequence: UInt64, _ report: PeerReport, from helper: Replica, _ now: Moment) {
        if report.replica == helper, let index = index(of: helper) {
            return peers[index].learn(own: report.health, now.monotonic)
        }
        let asked = probes.firstIndex { probe in
            probe.sequence == sequence && probe.helper == helper && probe.about == report.replica
        }
        guard let asked else { return }
        // The report is at least as recent as the probe, however long the reply took.
        learn(report, from: helper, saidAt: probes.remove(at: asked).sentAt, now)
    }

    private mutating func learn(
        _ report: PeerReport, from author: Replica, saidAt: MonotonicTime, _ now: Moment
    ) {
        if report.replica == own { return refute(report) }
        guard author != report.replica, let index = index(of: report.replica) else { return }
        peers[index].learn(report, saidAt: saidAt, now.monotonic, timing)
    }

    private mutating func refute(_ report: PeerReport) {
        // Ignore an incarnation that cannot be raised.
        guard report.incarnation < .max else { return }
        if report.health > .alive, report.incarnation >= incarnation {
            incarnation = report.incarnation + 1
            probe("a node refutes a suspicion")
            hasRefuted = true
        } else if report.incarnation > incarnation {
            // Peers remember this node's incarnation from before a restart.
            incarnation = report.incarnation
        }
    }

    // MARK: Outgoing reports

    /// The reports for a heartbeat, ascending by replica. It is enough to send them twice a second.
    public func reports(_ now: Moment) -> [PeerReport] { peers.map { $0.report(now.monotonic) } }

    /// The reply to a probe; nil for an unknown replica.
    public func report(on replica: Replica, _ now: Moment) -> PeerReport? {
        if replica == own {
            return PeerReport(own, incarnation: incarnation, health: .alive, heardMilliseconds: 0)
        }
        return index(of: replica).map { peers[$0].report(now.monotonic) }
    }

    public func condition(of replica: Replica) -> PeerCondition? { index(of: replica).map { peers[$0].condition } }

    public var isDiskLate: Bool { disk.isLate }
    public var isDiskStuck: Bool { disk.isStuck }

    /// Whether the peer counts as stalled and is still making no progress. False for a peer that works again, but whose
    /// probation has not ended.
    public func isStuck(_ replica: Replica, _ now: Moment) -> Bool {
        index(of: replica).map { peers[$0].condition == .stalled && peers[$0].isStuck(now.monotonic) }
            ?? false
    }

    public func roundTrip(with replica: Replica) -> RoundTrip? { index(of: replica).map { peers[$0].roundTrip } }

    /// The time since the last message from the peer itself; nil if there was none.
    public func silentMilliseconds(of replica: Replica, _ now: Moment) -> Int64? {
        guard let index = index(of: replica), let heardAt = peers[index].heardAt else { return nil }
        return max(now.monotonic - heardAt, 0)
    }

    // MARK: Timers

    /// Judges every peer, and returns the probes to send and the changes of condition. Call at least twice a second.
    public mutating func tick(_ now: Moment) -> [DetectorEvent] {
        let present = now.monotonic
        let gap = present - (exchange(&lastTick, with: present) ?? present)
        excuseOwnPause(gap, present)
        // Cap the elapsed time, because a thread that runs late has not yet read the peers' answers.
        judgeProgress(elapsedMilliseconds: min(gap, timing.probeMilliseconds / 4), present)
        var events: [DetectorEvent] = []
        if hasRefuted { events.append(.refuted(incarnation: incarnation)) }
        hasRefuted = false
        probes.removeAll { present - $0.sentAt > timing.suspectMilliseconds }
        for index in peers.indices {
            if peers[index].isProbeDue(present, timing) { askHelpers(index, present, &events) }
            peers[index].judge(present, timing)
            if let change = peers[index].takeChange() {
                events.append(.changed(peers[index].replica, from: change, to: peers[index].condition))
            }
        }
        return events
    }

    /// Decides which nodes are stalled. Peers that do not answer count as stalled only if they do not outnumber the
    /// working nodes, because this node may be at fault, or all nodes may be overloaded. A peer's own report of a stall
    /// counts whenever any node works.
    private mutating func judgeProgress(elapsedMilliseconds: Int64, _ present: MonotonicTime) {
        disk.idleMilliseconds += elapsedMilliseconds
        let heard = peers.indices.filter { peers[$0].isHeard(present, timing) && peers[$0].condition != .stopped }
        for index in heard { peers[index].progress.noteHeard(milliseconds: elapsedMilliseconds) }
        let stuck = heard.filter { peers[$0].isStuck(present) }
        let workingCount = heard.count - stuck.count + (disk.isStuck ? 0 : 1)
        for index in stuck where workingCount >= (peers[index].progress.reportsStall(present) ? 1 : stuck.count) {
            peers[index].progress.probation.extend(present)
        }
        // A node whose log is full stops reading its links, and so no longer hears the peers that work.
        if disk.isStuck, workingCount > 0 || stall == .stuckDisk && heard.isEmpty {
            disk.probation.extend(present)
            stall = .stuckDisk
        } else if disk.probation.isActive(present) {
            stall = .recentlyStuckDisk
        } else {
            stall = lossProbation.isActive(present) ? .packetLoss : nil
        }
    }

    /// A pause of this process does not count as silence of its peers.
    private mutating func excuseOwnPause(_ gap: Int64, _ present: MonotonicTime) {
        guard gap > 2 * timing.probeMilliseconds else { return }
        probe("the failure detector excuses its own pause")
        for index in peers.indices { peers[index].shift(by: gap, atMost: present) }
    }

    /// Probes through up to three reachable peers, rotating through all of them, so that any one that hears the peer is
    /// eventually found.
    private mutating func askHelpers(_ index: Int, _ present: MonotonicTime, _ events: inout [DetectorEvent]) {
        let about = peers[index].replica
        peers[index].probeAt = present + timing.probeMilliseconds
        let helpers = peers.filter { $0.replica != about && $0.isHeard(present, timing) }.map(\.replica)
        guard !helpers.isEmpty else { return }
        let first = peers[index].helperTurn ?? random.below(helpers.count)
        let count = min(timing.helperCount, helpers.count)
        for turn in 0..<count {
            lastSequence += 1
            let helper = helpers[(first + turn) % helpers.count]
            probes.append(
                OutstandingProbe(
                    sequence: lastSequence, helper: helper, about: about, sentAt: present))
            events.append(.probe(helper: helper, sequence: lastSequence, about: about))
        }
        peers[index].helperTurn = (first + count) % helpers.count
    }
}
