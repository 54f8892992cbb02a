/// Membership: admitting joiners, telling the peers, leaving, expelling.
///
/// The table goes out on every link the moment it changes, so before any heartbeat that follows from it: a peer that
/// hears that we have applied something after a joiner came knows of the joiner already.
import Base
import Commands
import NodeState
import Replication

extension Replicator {
    /// What the others have announced that they count.
    var announcements: [CountAnnouncement] {
        links.compactMap { link in
            guard link.isEstablished, !link.isUpstream, let peer = link.peer else { return nil }
            return link.receiving.announcedCounted.map { CountAnnouncement(peer.replica, counted: $0) }
        }
    }

    /// The replicas that this node announces as counted.
    var ownCounted: [Replica] { members.counted(own: replica, unfinished: departures.unfinished) }

    /// The cut waits for the replicas that this node counts, and for those that any of them counts.
    func recount() {
        var counted = members.countedByAny(own: replica, counted: ownCounted, announced: announcements)
        if faults.contains(.countsReachableOnly) {
            counted.removeAll { $0 != replica && peer($0)?.downstream == nil }
        }
        if faults.contains(.countsMetOnly) { counted = ownCounted.filter { $0 == replica || peer($0) != nil } }
        if counted != stability.counted {
            stability.count(counted)
            adoptsCuts = true
        }
    }

    /// Admits a peer that has passed the handshake.
    func announce(_ identity: PeerIdentity, _ now: Moment) {
        let before = members.version
        if members.admit(identity) {
            noteDepartures(since: before, now)
            tellTable()
        }
        addTarget(identity.address)
        recount()
    }

    func tellTable() {
        // INFO and A2.PEERS show the change with the next turn.
        nextReportMilliseconds = 0
        for link in links where link.isEstablished { link.tell(members) }
    }

    /// What has changed in a peer's table.
    func receive(_ entries: [MemberEntry], _ link: PeerLink, _ now: Moment) {
        let before = members.version
        guard members.merge(withoutFarewells(entries, link, now)) else { return }
        for replica in entries.map(\.replica) where replica != self.replica {
            if let entry = members.current(replica), !entry.status.isGone { addTarget(entry.address) }
        }
        noteDepartures(since: before, now)
        noteOwnEntry(now)
        tellTable()
        recount()
    }

    /// `before`: a version of the member table.
    func noteDepartures(since before: UInt64, _ now: Moment) {
        let departed = members.departed(since: before).map(\.replica).filter { $0 != replica }
        startDepartures(Set(departed).sorted().filter { noteDeparture($0, now) })
    }

    /// Whether the replica is gone under every incarnation.
    private func noteDeparture(_ replica: Replica, _ now: Moment) -> Bool {
        clock.limits?.forget(replica)
        guard let entry = members.current(replica), entry.status.isGone else { return false }
        log(.notice, "\(entry.label) \(entry.status.phrase)")
        for link in links where link.isEstablished && link.peer?.replica == replica {
            link.send(.refuse(Refusal(.expelled, "\(entry.label) \(entry.status.phrase)")))
            close(link, "the peer is gone", now)
        }
        return true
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
        for link in links where link.isEstablished && !link.isUpstream {
            // The peer answers once it knows what we do, and applies no frame of the replicas any more either.
            link.tell(members)
            link.send(.versionsRequest)
        }
        // A member that joins later is compared with anyway.
        departures.start(gone, awaiting: members.present.map(\.replica).filter { $0 != replica })
    }

    /// What was not compared before the process ended is to be compared now.
    func resumeDepartures() {
        startDepartures(members.currents.filter { $0.status.isGone }.map(\.replica).filter { !members.isForcedOut($0) })
    }

    /// A member has told all it has, or is gone itself: what it had of departed replicas is here, or comes from others.
    func finishDepartures(with member: Replica) {
        if departures.noteCompared(with: member) { recount() }
    }

    /// Joiners whom every member counts are members themselves.
    func promoteJoiners() {
        var isChanged = false
        for entry in members.present where entry.status == .joining {
            let missing = members.missingAcknowledgements(
                ofJoiner: entry.replica, own: replica, announced: announcements)
            if missing.isEmpty, members.promote(entry.replica) { isChanged = true }
        }
        if isChanged { tellTable() }
    }

    // MARK: leaving and expelling

    /// The node takes no more writes. It is gone once it has handed over all that it wrote.
    func leave(_ now: Moment) {
        guard !standing.isOut else { return }
        let mayWrite = mayWrite(now)
        standing.leave()
        barWrites("this node leaves the cluster and takes no writes")
        if mayWrite { bequeathBudgets(now) }
        log(.notice, "this node leaves the cluster")
    }

    /// Leaves once the members in reach have all that this node wrote. The others get it from them.
    func leaveWhenTold() {
        guard standing.isLeaving else { return }
        let end = node.backlog.end
        // A member that is out of reach for a moment is waited for: those in reach may be about to leave as well.
        let others = members.present.filter { $0.replica != replica && detector.condition(of: $0.replica) != .dead }
        let isTold = others.allSatisfy { other in
            links.contains {
                $0.isEstablished && $0.isUpstream && $0.peer?.replica == other.replica
                    && $0.sending.acknowledged >= end && $0.sending.exports.isEmpty
            } && hasAll(other.replica)
        }
        // A node that has met none of its peers has handed over nothing.
        let isLast = members.present.count < 2 && (!peers.isEmpty || settings.seeds.isEmpty)
        guard isTold, !others.isEmpty || isLast else { return }
        standing.goOut()
        guard members.leave(replica) else { return }
        noteOff(replica.node)
        log(.notice, "every member in reach has what this node wrote: it has left the cluster")
        tellTable()
        recount()
    }

    /// Whether a member has announced that it has everything of ours: also what went out as state, not as frames.
    private func hasAll(_ other: Replica) -> Bool {
        guard let leavingFence = standing.leavingFence else { return false }
        return stability.applied(by: other)[replica] >= leavingFence
    }

    /// The node spends no tokens any more, so the members need not wait for `quota-isolation`.
    private func noteOff(_ number: UInt8) {
        members.raiseShares(where: { $0.replica.node == number }) { $0.isOff = true }
    }

    func expel(_ number: UInt8, isForced: Bool, _ now: Moment) {
        let before = members.version
        for entry in members.present where entry.replica.node == number && entry.replica != replica {
            var highest = Stamp.zero
            for partition in 0..<Slots.partitionCount {
                highest = max(highest, executor.versions(partition)[entry.replica])
            }
            members.expel(entry.replica, cut: highest, isForced: isForced)
        }
        noteDepartures(since: before, now)
        tellTable()
        recount()
    }

    // MARK: requests of clients and the process

    public func request(_ request: PeerRequest, _ now: Moment) {
        setClock(now)
        switch request {
        case .sync(let number):
            for link in links where link.isEstablished && !link.isUpstream {
                if number == nil || link.peer?.replica.node == number { startComparison(link, isPaced: false, now) }
            }
        case .link(let number, let policy): setPolicy(number, policy, now)
        case .expel(let number, let isForced, let isDead):
            if isDead { noteOff(number) }
            expel(number, isForced: isForced, now)
        case .leave: leave(now)
        case .initialize: initialize(now)
        case .handOver: startHandOver(now)
        case .goodbye: goodbye(now)
        }
    }

    private func setPolicy(_ number: UInt8, _ policy: LinkPolicy, _ now: Moment) {
        policies.set(policy, for: number)
        switch policy {
        case .up:
            log(.notice, "A2.LINK lets the links with node \(number) up")
            for index in targets.indices where targets[index].replica?.node == number {
                targets[index].nextDialMilliseconds = now.monotonicMilliseconds
            }
        case .down:
            log(.notice, "A2.LINK cuts the links with node \(number)")
            for link in links where link.peer?.replica.node == number { close(link, "A2.LINK DOWN", now) }
        case .delay(let milliseconds): log(.notice, "A2.LINK delays node \(number) by \(milliseconds) ms")
        }
    }

    /// How much later than it came what comes over a link is to be received: A2.LINK DELAY.
    public func deliveryDelayMilliseconds(link number: Int) -> Int {
        guard policies.hasDelays, let peer = link(number)?.peer else { return 0 }
        return policies.delayMilliseconds(peer.replica.node)
    }
}
