/// What replication says of itself, a few times a second, for INFO, ROLE and A2.PEERS.
import Base
import Commands
import NodeState
import Replication

private let reportMilliseconds: Int64 = 100

extension Replicator {
    /// The shell has tried to send a link's output, and the connection took so much of it.
    public func noteSent(link number: Int, byteCount: Int, _ now: Moment) {
        guard let link = link(number) else { return }
        link.bytesSent &+= UInt64(byteCount)
        // What had to wait has got room, so the other end has taken something: it lives, however long its answer takes.
        if link.waitsForRoom, byteCount > 0 { noteLife(of: link, now) }
        link.waitsForRoom = link.unsentByteCount > 0
    }

    /// What waits to be sent on a link because the peer asked for it: while it is too much, nothing more is read.
    public func waitingByteCount(link number: Int) -> Int { link(number)?.waitingByteCount ?? 0 }

    func publishReport(_ now: Moment) {
        nextReportMilliseconds = now.monotonicMilliseconds + reportMilliseconds
        var report = ClusterReport()
        report.counted = stability.counted
        report.stableUnixMilliseconds = stability.cut.isZero ? 0 : stability.cut.unixMilliseconds
        report.slowest = stability.slowest.first { $0.replica != replica }?.replica
        report.framesReceived = counters.framesReceived
        report.framesApplied = counters.framesApplied
        report.duplicates = counters.duplicates
        report.gaps = counters.gaps
        report.forks = counters.forks
        report.framesAhead = counters.heldAhead
        report.framesHeldBytes = held.byteCount
        report.statesJoined = counters.statesJoined
        report.statesServed = counters.statesServed
        report.peersOnLog = links.count { $0.sending.fromLog != nil }
        report.framesServedFromLog = counters.framesServedFromLog
        report.bytesServedFromLog = counters.bytesServedFromLog
        report.keysRepaired = counters.keysRepaired
        report.divergedKeys = counters.divergedKeys
        report.digestRounds = surveys.roundsStarted
        report.name = Self.shown(name: settings.name, of: replica, at: settings.advertise)
        report.clusterID = formation.clusterID
        report.isMember = formation.isMember
        report.obstacle = obstacle
        report.reachesMember = formation.isWaiting ? formation.sponsor != nil : hasCompletePeer || formation.isDeparted
        report.clusterConflicts = counters.clusterConflicts
        report.refusals = counters.refusals
        report.evictionWarning = watchEvictions(now)
        for other in members.replicas where other != replica {
            if let entry = members.current(other) { report.peers.append(status(entry, now)) }
        }
        report.entrance = settings.entrance
        node.cluster.withLock { $0 = report }
        executor.publishCounters()
    }

    /// A node without --name is known to its cluster by its peer address, which a user would take for the client address.
    private static func shown(name: String, of replica: Replica, at address: PeerAddress) -> String {
        name == address.description ? "node-\(replica.node)" : name
    }

    private func status(_ entry: MemberEntry, _ now: Moment) -> ClusterReport.Peer {
        var status = ClusterReport.Peer(replica: entry.replica)
        status.name = Self.shown(name: entry.name, of: entry.replica, at: entry.address)
        status.region = entry.region
        status.address = "\(entry.address)"
        status.clientAddress = entry.clientAddress.map { "\($0)" } ?? ""
        status.membership = entry.status.name
        status.health = detector.condition(of: entry.replica)?.name ?? ""
        status.reason = reasonWithoutLink(entry)
        guard let peer = peer(entry.replica) else { return status }
        status.roundTripMilliseconds = peer.roundTripMilliseconds
        status.silentMilliseconds = detector.silentMilliseconds(of: entry.replica, now)
        status.keysRepaired = peer.keysRepaired
        status.framesSent = peer.framesSent
        status.framesReceived = peer.framesReceived
        status.bytesSent = peer.bytesSent
        status.bytesReceived = peer.bytesReceived
        if let link = peer.upstream.flatMap({ link($0) }), link.isEstablished {
            status.outgoing = "up"
            status.reason = nil
            status.pendingBytes = node.backlog.end - link.sending.acknowledged
            status.pendingFrames = link.sending.framesSent &- link.sending.framesAcknowledged
            status.framesSent &+= link.sending.framesSent
            status.bytesSent &+= link.bytesSent
            status.bytesReceived &+= link.bytesReceived
        } else if targets.contains(where: { $0.replica == entry.replica && $0.state == .dialling }) {
            status.outgoing = "connecting"
        }
        if let link = peer.downstream.flatMap({ link($0) }), link.isEstablished {
            status.entrance = link.entrance
            status.partitionsMissing = repair.count(link: link.number)
            status.incoming = hasHoles(link) || status.partitionsMissing > 0 ? "syncing" : "up"
            // What was measured before says nothing of a stream that has stopped or lacks something.
            if status.incoming == "up" { status.lagMilliseconds = link.receiving.lagMilliseconds }
            status.framesReceived &+= link.receiving.framesApplied
            status.bytesSent &+= link.bytesSent
            status.bytesReceived &+= link.bytesReceived
        }
        return status
    }

    /// Why this node has no link to a member.
    private func reasonWithoutLink(_ entry: MemberEntry) -> String? {
        guard !entry.status.isGone else { return nil }
        if policies.isDown(entry.replica.node) { return "A2.LINK keeps the link down" }
        let complaints = targets.filter { $0.replica == entry.replica || $0.address == entry.address }.map(\.complaint)
        return complaints.first { !$0.isEmpty }
    }
}
