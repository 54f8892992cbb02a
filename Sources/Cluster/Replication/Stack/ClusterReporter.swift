/// Publishes the replication status a few times a second, for INFO, ROLE and A2.PEERS.
import A2Backlog
import A2Base
import A2Execution
import A2Health
import A2Membership
import A2NodeState
import A2PeerWire

private let reportMilliseconds: Int64 = 100
/// After a peer has been silent for longer than this, its lag does not count towards ready-lag-seconds until it has
/// been back for this long.
private let returnMilliseconds: Int64 = 2000

final class ClusterReporter: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []
    let fitness: FitnessExchange
    private let replicator: Replicator
    private var eviction = EvictionWatch()
    private var seniority = Seniority()
    private var start: MonotonicTime?
    private var due: MonotonicTime = .zero
    /// The value of `presentActivity` at the last report.
    private var activity: UInt64 = 0
    /// A quiet node puts the next report off until this time, unless frames come or go.
    private var quietUntil: MonotonicTime = .zero

    init(_ replicator: Replicator) {
        network = replicator.network
        self.replicator = replicator
        fitness = FitnessExchange(network)
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .statusChanged:
            due = min(due, now.monotonic)
            quietUntil = .zero
        case .linkClosed, .membersChanged, .holdingsChanged, .planChanged: quietUntil = .zero
        case .enteredCluster: publish(now)
        case .linkEstablished(let link, _): announceEntrance(on: link)
        default: break
        }
    }

    func nextTick(_ now: Moment) -> MonotonicTime {
        activity == presentActivity ? max(due, quietUntil) : due
    }

    private var presentActivity: UInt64 { node.backlog.end &+ network.counters.framesReceived }

    /// Whether the next report may be put off: nothing is under way, and no failure is suspected. That matters because
    /// the report's timer also runs the failure detector.
    private func isQuiet(_ report: ClusterReport) -> Bool {
        report.isMember && replicator.isSteady && !network.detector.isDiskLate
            && report.peers.allSatisfy { peer in
                !peer.isPresent
                    || peer.outgoing == .up && peer.incoming == .up && peer.pendingFrames == 0
                        && network.detector.condition(of: peer.replica) == .alive
                        && (peer.silentMilliseconds ?? .max) <= settings.timing.heartbeatIdleMilliseconds
            }
    }

    func publishIfDue(_ now: Moment) {
        if now.monotonic >= nextTick(now) { publish(now) }
    }

    func publish(_ now: Moment) {
        // The last report has expired, so this process was paused. It may never see a peer as silent, but the peers
        // have sent its clients elsewhere.
        if now.monotonic >= network.counters.expiry {
            seniority = Seniority()
            network.notify(.wasPaused)
        }
        // Let the report expire one heartbeat interval early, because peers count the silence from the last heartbeat,
        // which may precede the pause.
        let pauseMillisecondsMax = ClusterReport.Peer.silentMillisecondsMax - settings.timing.heartbeatIdleMilliseconds
        network.counters.expiry = now.monotonic + pauseMillisecondsMax
        due = now.monotonic + reportMilliseconds
        let stability = replicator.stability
        var report = network.counters
        report.counted = stability.counted
        report.stableUnixMilliseconds = stability.cut.isZero ? 0 : stability.cut.unixMilliseconds
        report.slowest = stability.slowest.lazy.compactMap { self.network.members.current($0.replica)?.node }.first {
            $0 != nodeID
        }
        report.spareReplicaCount = network.spares.ids.count
        report.retiredNames = network.members.retiredNames
        report.framesHeldBytes = replicator.held.byteCount
        report.peersOnLog = network.links.count { $0.sending.fromLog != nil }
        report.name = MemberEntry(network.identity).shownName
        report.placement = network.statedPlacement
        report.isDraining = network.membership.isDraining
        report.isExcluded = network.runs.standing.isExcluded
        report.clock = ClusterReport.Clock(
            errorMilliseconds: network.clock.errorMilliseconds(now),
            spreadMilliseconds: network.clock.spreadMilliseconds(now),
            stampLeadMilliseconds: replicator.stability.cut.unixMilliseconds - now.unixMilliseconds)
        report.readableLevel = settings.readableLevel
        report.clusterID = network.formation.clusterID
        report.isMember = network.formation.isMember
        report.obstacle = replicator.obstacle
        report.reachesMember =
            network.formation.isWaiting
            ? network.formation.sponsor != nil : replicator.hasCompletePeer || network.formation.isDeparted
        report.evictionWarning = eviction.update(network, now)
        for entry in network.members.currents {
            if entry.replica.isPooled { report.pooledReplicas[entry.replica] = entry.node }
            if entry.replica != replica { report.peers.append(status(entry, now)) }
        }
        report.monotonicTime = now.monotonic
        let verdict = ServiceVerdict(node, report, now: now.monotonic)
        fitness.announce(verdict.fitness, now)
        if settings.entrance != nil {
            updateSeniority(isReady: verdict.takesSentinelClients, report.peers.filter(\.isPresent), now)
        }
        report.entrance = entrance
        let isUnchanged = activity == presentActivity
        activity = presentActivity
        quietUntil =
            isUnchanged && isQuiet(report)
            ? now.monotonic + settings.timing.detector.probeMilliseconds / 4 : .zero
        node.cluster.withLock { $0 = report }
        replicator.executor.publishCounters()
    }

    private var entrance: Entrance? {
        var entrance = settings.entrance
        entrance?.readyUnixMilliseconds = seniority.readyUnixMilliseconds
        return entrance
    }

    /// Sends this node's client address on both links, because a peer with a full disk reads only the link that it has
    /// dialled. A peer of release 0.11 refuses the message on that link, and gets it only on the other.
    private func announceEntrance(on link: PeerLink) {
        if link.isUpstream || link.runs != nil, let entrance { link.send(.entrance(entrance)) }
    }

    private func updateSeniority(isReady: Bool, _ peers: [ClusterReport.Peer], _ now: Moment) {
        let former = seniority.readyUnixMilliseconds
        let side = Seniority.Side(
            region: peers.filter { $0.region == settings.region }.map { $0.reachableEntrance != nil },
            elsewhere: peers.filter { $0.region != settings.region }.map { $0.reachableEntrance != nil })
        seniority.update(
            isReady: isReady, side: side, clientBytes: node.process.traffic().inputBytes, now)
        if seniority.readyUnixMilliseconds == former { return }
        if former == 0 {
            seniority.rank(after: peers.compactMap { $0.reachableEntrance?.readyUnixMilliseconds }.max() ?? 0)
        }
        for link in network.links where link.isEstablished { announceEntrance(on: link) }
    }

    private func status(_ entry: MemberEntry, _ now: Moment) -> ClusterReport.Peer {
        var status = ClusterReport.Peer(replica: entry.replica)
        status.node = entry.node
        status.name = entry.shownName
        status.region = entry.region
        status.placement = entry.placement
        status.formats = entry.formats
        status.backlogStart = node.backlog.start
        status.address = "\(entry.address)"
        status.clientAddress = entry.clientAddress.map { "\($0)" } ?? ""
        status.membership = entry.status.name
        status.health = network.detector.condition(of: entry.replica)?.name ?? ""
        status.reason = reasonWithoutLink(entry)
        status.lag = lag(behind: entry.replica, now)
        guard let peer = network.peer(entry.replica) else { return status }
        status.isStuck = network.detector.isStuck(entry.replica, now)
        status.fitness = network.fitness(of: entry.replica)
        status.roundTripMilliseconds = peer.roundTripMilliseconds
        status.silentMilliseconds = network.detector.silentMilliseconds(of: entry.replica, now)
        if (status.silentMilliseconds ?? .max) > returnMilliseconds {
            network.change(entry.replica) { $0.lastSilence = now.monotonic }
        }
        status.hasJustReturned = peer.lastSilence > now.monotonic - returnMilliseconds
        status.entrance = peer.upstream.flatMap(network.link)?.entrance
        status.keysRepaired = peer.keysRepaired
        status.framesSent = peer.framesSent
        status.framesReceived = peer.framesReceived
        status.bytesSent = peer.bytesSent
        status.bytesReceived = peer.bytesReceived
        if let link = peer.upstream.flatMap({ network.link($0) }), link.isEstablished {
            status.outgoing = .up
            status.reason = nil
            status.helper = link.helper
            status.pendingBytes = status.bytes(after: link.sending.acknowledged, backlogEnd: node.backlog.end)
            status.pendingFrames = link.sending.framesSent &- link.sending.framesAcknowledged
            status.framesSent &+= link.sending.framesSent
            status.bytesSent &+= link.bytesSent
            status.bytesReceived &+= link.bytesReceived
        } else if network.targets.contains(where: { $0.replica == entry.replica && $0.state == .dialling }) {
            status.outgoing = .connecting
        }
        if let link = peer.downstream.flatMap({ network.link($0) }), link.isEstablished {
            status.entrance = status.entrance ?? link.entrance
            status.partitionsMissing = replicator.repair.count(link: link.number)
            status.incoming = replicator.hasHoles(link) || status.partitionsMissing > 0 ? .syncing : .up
            status.lagMilliseconds = status.lag?.milliseconds(at: now.monotonic)
            status.framesReceived &+= link.receiving.framesApplied
            status.bytesSent &+= link.bytesSent
            status.bytesReceived &+= link.bytesReceived
        }
        return status
    }

    /// This node's lag behind a peer; nil if it is unknown. Before the first heartbeat, it is derived from the peer's
    /// fence as an earlier run of this node stored it. A new member has no fence, and if its heartbeat is overdue, this
    /// node may lack all of its writes. They are later than the stable cut.
    private func lag(behind peer: Replica, _ now: Moment) -> StreamLag? {
        let start = self.start ?? now.monotonic
        self.start = start
        if let lag = network.peer(peer)?.lag { return lag }
        func monotonicTime(of stamp: Stamp) -> MonotonicTime {
            now.monotonic - (now.unixMilliseconds - stamp.unixMilliseconds)
        }
        if case let fence = replicator.fences[peer], !fence.isZero {
            return StreamLag(coveredAt: min(monotonicTime(of: fence), start))
        }
        guard network.formation.isMember,
            let opened = network.downstream(from: peer)?.openedAt,
            now.monotonic - opened > returnMilliseconds
        else { return nil }
        let cut = replicator.stability.cut
        return StreamLag(coveredAt: cut.isZero ? start : min(monotonicTime(of: cut), opened))
    }

    /// Why this node has no link to a member; nil if the reason is unknown, or the member has departed.
    private func reasonWithoutLink(_ entry: MemberEntry) -> String? {
        guard !entry.status.isGone else { return nil }
        if network.policies.isDown(entry.node) { return "A2.LINK has disabled the link" }
        let complaints = network.targets.filter { $0.replica == entry.replica || $0.address == entry.address }.map(
            \.complaint)
        return complaints.first { !$0.isEmpty }
    }
}
