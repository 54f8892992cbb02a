/// The replicas that the stable cut waits for, as members join and depart, and this node's own departure.
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

extension Replicator {
    /// For each linked peer, the replicas that it *counts*: those whose progress its stable cut waits for.
    var announcements: [CountAnnouncement] {
        network.links.compactMap { link in
            guard link.isEstablished, !link.isUpstream, let peer = link.peer else { return nil }
            return link.receiving.announcedCounted.map { CountAnnouncement(peer.replica, counted: $0) }
        }
    }

    /// The replicas whose progress this node's stable cut waits for, as it announces them to peers.
    var ownCounted: [Replica] { network.members.counted(own: replica, unfinished: departures.unfinished) }

    /// Recomputes the replicas that the stable cut waits for: those that this node counts, and those that any of them
    /// counts.
    func recount() {
        var counted = network.members.countedByAny(own: replica, counted: ownCounted, announced: announcements)
        if faults.contains(.countsReachableOnly) {
            counted.removeAll { $0 != replica && network.peer($0)?.downstream == nil }
        }
        if faults.contains(.countsMetOnly) { counted = ownCounted.filter { $0 == replica || network.peer($0) != nil } }
        if faults.contains(.countsSharersOnly) {
            counted.removeAll {
                network.holdings.announced[$0]?.held.intersection(network.holdings.own.held).count == 1
            }
        }
        if counted != stability.counted {
            stability.count(counted)
            adoptsCuts = true
        }
    }

    /// Asks all members for the writes that they have of departed replicas, and drops the held frames of those
    /// replicas. Such a frame might otherwise be applied here after the others have compared with this node, and never
    /// reach them. Call at every change of the members, also if none has departed.
    func startDepartures(_ gone: [Replica]) {
        if gone.isEmpty, departures.isEmpty { return }
        for replica in gone { held.removeAll(origin: replica) }
        longMerges.awaitMerges(of: gone.contains)
        if departures.update(adding: gone, members: network.members.present.filter { $0.replica != replica }) {
            HoldingExchange(network: network).askAfterDeparture()
        }
    }

    /// Restarts the comparisons that the previous process may not have finished.
    func resumeDepartures() {
        startDepartures(
            network.members.currents.filter { $0.status.isGone }.map(\.replica).filter {
                !network.members.isForcedOut($0)
            })
    }

    /// Call when a member has sent all that it has of departed replicas.
    func finishDepartures(with member: Replica) {
        if departures.noteCompared(with: member) { recount() }
    }

    /// Promotes the joiners that every member counts.
    func promoteJoiners() {
        var isChanged = false
        for entry in network.members.present where entry.status == .joining {
            let missing = network.members.missingAcknowledgements(
                ofJoiner: entry.replica, own: replica, announced: announcements)
            if missing.isEmpty, network.members.promote(entry.replica) { isChanged = true }
        }
        if isChanged { network.broadcastMembers() }
    }

    // MARK: leaving

    /// Leaves the cluster once the reachable members have all of this node's writes, and fully loaded members have all
    /// its data. The other members get the writes from them.
    func leaveWhenAcknowledged(_ now: Moment) {
        guard network.membership.isLeaving else { return }
        // The backlog holds the peers' frames too, so while they write, no acknowledgement reaches its current end.
        guard let awaited = network.membership.lastWrites else { return network.membership.note(findLastWrites()) }
        // Wait for a briefly unreachable member, because the reachable ones may be about to leave too.
        let others = network.members.present.filter {
            $0.replica != replica && network.detector.condition(of: $0.replica) != .dead
        }
        let isTold = others.allSatisfy { other in
            network.links.contains {
                $0.isEstablished && $0.isUpstream && $0.peer?.replica == other.replica
                    && $0.sending.acknowledged >= awaited.endPosition && $0.sending.exports.isEmpty
            } && hasAll(other.replica)
        }
        // A node that has met none of its peers has handed over nothing.
        let isLast = network.members.present.count < 2 && (!network.peers.isEmpty || settings.seeds.isEmpty)
        guard isLast || isCovered(now), isTold,
            isLast || !others.isEmpty && hasOpenedKeyspaces && !network.directLinks.holdsVotes
        else { return }
        // Wait for pending departures, because this node may have the only copy of a departed node's last writes. Do
        // not wait while a member is dead, since no departure ends then.
        let isDeparturePending = stability.counted.contains { network.members.current($0)?.status.isGone == true }
        if isDeparturePending, !isLast, others.count + 1 == network.members.present.count { return }
        // A command that was admitted before writes were barred may have finished since.
        let latest = findLastWrites()
        guard latest.stamps == awaited.stamps else { return network.membership.note(latest) }
        network.membership.goOut()
        guard network.members.leave(replica) else { return }
        network.noteOff(nodeID)
        log(.notice, "every reachable member has this node's writes: it has left the cluster and can be stopped")
        network.broadcastMembers()
        recount()
    }

    private func findLastWrites() -> LastWrites {
        // The stamps are read first: a frame is appended under its partition's lock, so the position then covers them.
        let versions = (0..<Slots.partitionCount).map { executor.versions($0) }
        return LastWrites(stamps: versions.map { $0[replica] }, versions: versions, endPosition: node.backlog.end)
    }

    func noteCoverage(_ report: VersionsReport, _ link: PeerLink) {
        guard let awaited = network.membership.lastWrites else { return }
        var reported = [VersionVector](repeating: VersionVector(), count: Slots.partitionCount)
        for entry in report.partitions { reported[entry.partition] = entry.versions }
        let loaded = report.isComplete ? link.receiving.question.theirs?.complete ?? .all : PartitionSet()
        link.receiving.coveredPartitions = PartitionSet(
            loaded.array.filter { reported[$0].covers(awaited.versions[$0]) })
    }

    /// Whether members that stay have loaded all that this node holds. If not, asks them for their version vectors
    /// again from time to time.
    ///
    /// A member that is still loading discards its data if its last source goes away.
    private func isCovered(_ now: Moment) -> Bool {
        let others = network.members.present.filter { $0.node != nodeID }
        let staying = others.filter { !$0.placement.isLeaving }
        let links = (staying.isEmpty ? others : staying).compactMap { network.downstream(from: $0.replica) }
        let lacking = links.reduce(network.holdings.own.complete) { $0.subtracting($1.receiving.coveredPartitions) }
        guard !lacking.isEmpty, !faults.contains(.leavesUncovered) else { return true }
        guard now.monotonic >= nextCoverage else { return false }
        nextCoverage = now.monotonic + settings.timing.heartbeatIdleMilliseconds
        for link in links {
            link.send(.versionsRequest)
            guard link.receiving.comparison.isPeerComplete == true else {
                probe("a leave waits for a member that is loading")
                continue
            }
            // Send this node's version vectors too, so that the member fetches from here the writes of third nodes that
            // it cannot reach.
            for upstream in network.upstreams where upstream.peerReplica == link.peerReplica { sendVersions(upstream) }
        }
        return false
    }

    /// Whether a member has announced that it has all of this node's writes, including those sent as state.
    private func hasAll(_ other: Replica) -> Bool {
        guard let leavingFence = network.membership.leavingFence else { return false }
        return stability.applied(by: other)[replica] >= leavingFence
    }
}
