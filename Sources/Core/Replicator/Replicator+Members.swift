/// The replicas that the stable cut waits for, as members join and depart, and this node's own departure.
import Base
import NodeState
import Replication

extension Replicator {
    /// What the others have announced that they count.
    var announcements: [CountAnnouncement] {
        network.links.compactMap { link in
            guard link.isEstablished, !link.isUpstream, let peer = link.peer else { return nil }
            return link.receiving.announcedCounted.map { CountAnnouncement(peer.replica, counted: $0) }
        }
    }

    /// The replicas that this node announces as counted.
    var ownCounted: [Replica] { network.members.counted(own: replica, unfinished: departures.unfinished) }

    /// The cut waits for the replicas that this node counts, and for those that any of them counts.
    func recount() {
        var counted = network.members.countedByAny(own: replica, counted: ownCounted, announced: announcements)
        if faults.contains(.countsReachableOnly) {
            counted.removeAll { $0 != replica && network.peer($0)?.downstream == nil }
        }
        if faults.contains(.countsMetOnly) { counted = ownCounted.filter { $0 == replica || network.peer($0) != nil } }
        if counted != stability.counted {
            stability.count(counted)
            adoptsCuts = true
        }
    }

    /// Asks all members what they have of replicas that are gone. From here on what these wrote comes as state alone: a
    /// frame that is held for want of another might be applied here after the others have been told that it is not.
    func startDepartures(_ gone: [Replica]) {
        if gone.isEmpty { return }
        for replica in gone {
            held.removeAll(origin: replica)
            departures.cancel(replica)
            finishDepartures(with: replica)
        }
        for link in network.downstreams {
            // The peer answers once it knows what we do, and applies no frame of the replicas any more either.
            link.tell(network.members)
            link.send(.versionsRequest)
        }
        // A member that joins later is compared with anyway.
        departures.start(gone, awaiting: network.members.present.map(\.replica).filter { $0 != replica })
    }

    /// What was not compared before the process ended is to be compared now.
    func resumeDepartures() {
        startDepartures(
            network.members.currents.filter { $0.status.isGone }.map(\.replica).filter {
                !network.members.isForcedOut($0)
            })
    }

    /// A member has told all it has, or is gone itself: what it had of departed replicas is here, or comes from others.
    func finishDepartures(with member: Replica) {
        if departures.noteCompared(with: member) { recount() }
    }

    /// Joiners whom every member counts are members themselves.
    func promoteJoiners() {
        var isChanged = false
        for entry in network.members.present where entry.status == .joining {
            let missing = network.members.missingAcknowledgements(
                ofJoiner: entry.replica, own: replica, announced: announcements)
            if missing.isEmpty, network.members.promote(entry.replica) { isChanged = true }
        }
        if isChanged { network.tellTable() }
    }

    // MARK: leaving

    /// Leaves once the members in reach have all that this node wrote. The others get it from them.
    func leaveWhenAcknowledged() {
        guard network.membership.isLeaving else { return }
        let end = node.backlog.end
        // A member that is out of reach for a moment is waited for: those in reach may be about to leave as well.
        let others = network.members.present.filter {
            $0.replica != replica && network.detector.condition(of: $0.replica) != .dead
        }
        let isTold = others.allSatisfy { other in
            network.links.contains {
                $0.isEstablished && $0.isUpstream && $0.peer?.replica == other.replica
                    && $0.sending.acknowledged >= end && $0.sending.exports.isEmpty
            } && hasAll(other.replica)
        }
        // A node that has met none of its peers has handed over nothing.
        let isLast = network.members.present.count < 2 && (!network.peers.isEmpty || settings.seeds.isEmpty)
        guard isTold, !others.isEmpty || isLast else { return }
        network.membership.goOut()
        guard network.members.leave(replica) else { return }
        network.noteOff(replica.node)
        log(.notice, "every reachable member has this node's writes: it has left the cluster and can be stopped")
        network.tellTable()
        recount()
    }

    /// Whether a member has announced that it has everything of ours: also what went out as state, not as frames.
    private func hasAll(_ other: Replica) -> Bool {
        guard let leavingFence = network.membership.leavingFence else { return false }
        return stability.applied(by: other)[replica] >= leavingFence
    }
}
