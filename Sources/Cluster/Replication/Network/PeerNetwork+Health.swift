/// Runs the failure detector. The verdicts are logged, and passed to the other protocols. They remove a node only
/// with --stability-timeout, which expels a member that has been dead for that long.
import A2Backlog
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

extension PeerNetwork {
    func runDetector(_ now: Moment) {
        guard health.startRound(now, membersVersion: members.version) else { return }
        let others = members.present.map(\.replica).filter { $0 != replica }
        if others != detector.watched { detector.watch(others, now) }
        let isMemberAway = others.contains { peer($0)?.upstream == nil || peer($0)?.downstream == nil }
        if exchange(&health.isMemberAway, with: isMemberAway) != isMemberAway {
            actions.append(.noteMemberAway(isMemberAway))
        }
        let interval = HeartbeatPace.intervalMilliseconds(isBusy: false, memberCount: others.count + 1, settings)
        if health.isSignDue(settings, now) {
            let isRare = interval > settings.timing.heartbeatIdleMilliseconds
            for link in links where link.isEstablished && link.unsentByteCount == 0 {
                if keepsUnread(link) { link.lastHeard = now.monotonic } else if !isRare { continue }
                link.send(.alive)
            }
        }
        let roundTrips = others.compactMap { peer($0)?.upstream == nil ? nil : detector.roundTrip(with: $0) }
        pace.note(shortestRoundTripMilliseconds: roundTrips.map(\.milliseconds).min() ?? 0)
        detector.noteLog(stepCount: node.cluster.logStepCount.load(ordering: .relaxed))
        for event in detector.tick(now) {
            switch event {
            case .probe(let helper, let sequence, let about):
                let link = links.first { $0.isEstablished && $0.peer?.replica == helper }
                link?.send(.probe(sequence: sequence, about: about))
            case .changed(let peer, let former, let condition):
                noteCondition(of: peer, from: former, to: condition, now: now)
            case .refuted:
                notify(.wasSuspected)
                log(
                    .warning,
                    "a peer suspected this node of being down, and this node has announced that it is alive. If this "
                        + "repeats, check the network and the load of this node")
            }
        }
        reportOwnStall(now)
        maintainTunnels(now)
        expelExpiredMembers(now)
        closeFormerReplicas(now)
    }

    /// Whether merging the link's frames could block on a slow disk, because a frame beyond the clock lease waits for
    /// the lease's renewal. This thread could then neither report the disk nor hear whether its peers do better, so the
    /// frames stay in their sockets.
    public func wouldWaitForDisk(link number: Int) -> Bool {
        guard detector.isDiskLate, let link = link(number), link.isEstablished, !link.isUpstream else { return false }
        return node.backlog.log?.awaitsLease(atMilliseconds: now.unixMilliseconds + 300) == true
    }

    /// Whether this is a link on which a peer sends its frames and states, for which a full disk has no room.
    public func bringsData(link number: Int) -> Bool {
        link(number).map { $0.isEstablished && !$0.isUpstream } ?? false
    }

    /// Whether a link that is not read because the disk is full is exempt from the silence timeout. It is exempt while
    /// the link in the other direction is open.
    private func keepsUnread(_ link: PeerLink) -> Bool {
        link.wasPausedForLog && !link.isUpstream && node.diskGate != nil
            && link.peerReplica.flatMap(peer)?.upstream != nil
    }

    private func reportOwnStall(_ now: Moment) {
        if detector.isDiskStuck || detector.stall == .packetLoss, health.isStallReportDue(settings, now) {
            announce(own: .suspect)
        }
        guard case let former = exchange(&counters.stall, with: detector.stall), former != detector.stall else {
            return
        }
        notify(.statusChanged)
        directLinks.notePolicyChange()
        switch detector.stall {
        case .recentlyStuckDisk: break
        case .stuckDisk where former == .recentlyStuckDisk: break
        case nil where former?.isOfDisk == true: log(.notice, "this node's disk works again")
        case nil: log(.notice, "this node's links work again")
        case .stuckDisk:
            probe("a node with a stuck disk leaves its work to its peers")
            log(
                .warning,
                "this node's disk is stuck, so the node is not ready, and its peers take over its keys. Check the "
                    + "disk and the kernel log")
        case .packetLoss:
            probe("a node that loses packets leaves its work to its peers")
            log(
                .warning,
                "this node loses packets, so it is not ready, and its peers take over its keys. Check its network "
                    + "interface, cable and switch")
        }
    }

    /// Sends this node's own health to its peers. Unlike a heartbeat, this does not wait for earlier writes or for the
    /// disk.
    func announce(own health: PeerHealth) {
        let report = PeerReport(replica, incarnation: detector.incarnation, health: health, heardMilliseconds: nil)
        for link in links where link.isEstablished { link.send(.probeReply(sequence: 0, report: report)) }
    }

    private func noteCondition(of peer: Replica, from former: PeerCondition, to condition: PeerCondition, now: Moment) {
        let name = members.current(peer)?.label ?? "node \(peer)"
        // Log a dead peer as "unreachable": silence does not prove that it has stopped, and an operator who reads
        // "dead" expels it.
        func phrase(_ state: PeerCondition) -> String { state == .dead ? "unreachable" : state.name }
        var text = "\(name) is \(phrase(condition)) (was \(phrase(former)))"
        let isExpected = condition == .alive || condition == .stopped
        if condition == .stalled {
            probe("a peer is stalled")
            text += ": it does not keep up with writes, so other nodes serve its keys. Check its disk and the network"
        } else if !isExpected {
            text += ": check that node and the network"
        }
        if condition == .dead { text += ". It may still serve clients; if it will not return, see a2 help replace" }
        // Members close their links with a node that has departed, so their silence is expected.
        if !membership.isOut { log(isExpected ? .notice : .warning, text) }
        notify(.statusChanged)
        health.note(condition, of: peer, now)
        if condition == .dead { notify(.peerDied) }
    }

    /// Marks a dead replica as left if its node now runs under another replica id. Normally the member that admits the
    /// new id does so. A member that learns of the previous id only later must do it here, because no other member
    /// will, and joiners wait for that id's acknowledgement.
    private func closeFormerReplicas(_ now: Moment) {
        let present = members.present
        guard present.contains(where: { detector.condition(of: $0.replica) == .dead }) else { return }
        let running = links.filter(\.isEstablished).compactMap(\.peer) + [identity]
        let before = members.version
        for entry in present where detector.condition(of: entry.replica) == .dead {
            guard running.contains(where: { $0.node == entry.node && $0.replica != entry.replica }) else { continue }
            probe("a peer ends a node's former replica")
            members.leave(entry.replica)
        }
        guard members.version != before else { return }
        noteDepartures(since: before, now)
        broadcastMembers()
        notify(.membersChanged)
    }

    private func expelExpiredMembers(_ now: Moment) {
        let limit = settings.timing.stabilityMilliseconds
        guard limit > 0 else { return }
        for dead in health.takeDead(before: now.monotonic - limit).compactMap(members.current) {
            if holdings.isSpread, case let count = node.cluster.holdings.view.partitionsHeldOnly(by: dead.node).count,
                count > 0
            {
                probe("the only holder is spared from expulsion")
                health.note(.dead, of: dead.replica, now)
                log(
                    .warning,
                    "node \(dead.node) has been dead for stability-timeout, but is not expelled: it may have the only copy "
                        + "of \(count) partitions. Start it again, or give up their keys with A2.EXPEL \(dead.node) FORCE"
                )
                continue
            }
            log(
                .error,
                "node \(dead.node) has been dead for \(limit / 1000) s: expelling it (stability-timeout). "
                    + "It can rejoin only with an empty data directory")
            probe("a dead member is expelled by timeout")
            expel(dead.node, isForced: false, now)
        }
    }

    /// Records a heartbeat's fence, clock reading, memory limit and health reports.
    func observe(_ heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        link.isShutOut = heartbeat.isShutOut
        noteFence(tick: heartbeat.fenceTick, link)
        link.receiving.heartbeatDelay.note(unixMilliseconds: heartbeat.unixMilliseconds, now)
        hearClock(showing: UnixTime(milliseconds: heartbeat.unixMilliseconds), on: link, now)
        detector.heard(from: peer.replica, incarnation: heartbeat.detectorIncarnation, now)
        change(peer.replica) { $0.memoryLimitBytes = heartbeat.memoryLimitBytes }
        for report in heartbeat.reports {
            detector.learn(report, from: peer.replica, now)
            if !tunnels.outages.isEmpty { noteWitness(peer.node, of: report, now) }
        }
    }
}

/// When the failure detector runs, and since when members have been dead.
struct HealthWatch {
    /// Some member lacks a link with this node; nil before the first round.
    var isMemberAway: Bool?
    private var watchedVersion: UInt64?
    private var nextDue: MonotonicTime = .zero
    private var nextSign: MonotonicTime = .zero
    private var nextStallReport: MonotonicTime = .zero
    private var deaths: [(replica: Replica, time: MonotonicTime)] = []

    /// Whether the failure detector runs now: ten times a second, and after each change of the members, because a
    /// member that is not watched yet counts as failed.
    mutating func startRound(_ now: Moment, membersVersion: UInt64) -> Bool {
        let isOutdated = exchange(&watchedVersion, with: membersVersion) != membersVersion
        guard isOutdated || now.monotonic >= nextDue else { return false }
        nextDue = now.monotonic + 100
        return true
    }

    /// Whether to send a short liveness message. These are sent between the rare heartbeats of a large cluster, and on
    /// links that are not being read.
    mutating func isSignDue(_ settings: ReplicationSettings, _ now: Moment) -> Bool {
        guard now.monotonic >= nextSign else { return false }
        nextSign = now.monotonic + settings.timing.heartbeatIdleMilliseconds
        return true
    }

    mutating func isStallReportDue(_ settings: ReplicationSettings, _ now: Moment) -> Bool {
        guard now.monotonic >= nextStallReport else { return false }
        nextStallReport = now.monotonic + settings.timing.heartbeatIdleMilliseconds
        return true
    }

    mutating func note(_ condition: PeerCondition, of replica: Replica, _ now: Moment) {
        deaths.removeAll { $0.replica == replica }
        if condition == .dead { deaths.append((replica, now.monotonic)) }
    }

    mutating func takeDead(before time: MonotonicTime) -> [Replica] {
        defer { deaths.removeAll { $0.time < time } }
        return deaths.filter { $0.time < time }.map(\.replica)
    }
}
