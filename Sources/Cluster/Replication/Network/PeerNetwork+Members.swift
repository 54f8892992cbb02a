/// Membership changes: admitting joiners, gossiping the table, leaving and expelling.
///
/// The table is sent on every link as soon as it changes, before any heartbeat derived from it. A peer that learns of
/// progress made after a join therefore already knows the joiner.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    /// Adds a peer that has passed the handshake to the member table, and announces any change to the other members.
    func announce(_ identity: PeerIdentity, _ now: Moment) {
        let before = members.version
        if members.admit(identity) {
            noteDepartures(since: before, now)
            broadcastMembers()
        }
        addTarget(identity.address)
        notify(.membersChanged)
    }

    func admitThisNode() {
        members.admit(identity)
        statePlacement()
    }

    /// Continues an A2.LEAVE of an earlier run. Call at startup, before the node writes its placement options to its
    /// row of the member table, because that row is the only record of the A2.LEAVE.
    func resumeDraining() {
        guard members.present.contains(where: { isOurs($0) && $0.placement.isLeaving }) else { return }
        membership.drain()
        log(.notice, "this node continues to leave the cluster; to cancel that, change its weight")
    }

    func place(_ options: PlacementOptions) {
        if options.weight != settings.placement.weight, options.weight > 0 { membership.stopDraining() }
        settings.placement = options
        guard statePlacement() else { return }
        broadcastMembers()
        notify(.membersChanged)
    }

    var statedPlacement: PlacementOptions {
        var options = settings.placement
        if !membership.isStaying || membership.isDraining {
            options.weight = 0
            options.isLeaving = true
        }
        return options
    }

    /// Whether this node may leave: it holds no spread partition any more, or it is the last node of its region and
    /// other regions have confirmed copies of all that it holds.
    var isDrained: Bool {
        // Do not leave during the switch of a conversion or migration. A2.LEAVE checks this too, but another client may
        // have begun one since.
        if node.runsSwitch { return false }
        let held = holdings.own.held.subtracting(PartitionSet(Placement.sharedPartition))
        let others = members.present.filter { $0.node != nodeID }
        guard holdings.isSpread, !held.isEmpty else { return true }
        return !others.contains { $0.region == settings.region }
            && others.reduce(held) { $0.subtracting(holdings[$1.replica]?.confirmed ?? PartitionSet()) }.isEmpty
    }

    /// Writes this node's placement options to its row of the member table, overriding any from an earlier run that
    /// only the peers remember. Returns whether the row has changed.
    @discardableResult
    private func statePlacement() -> Bool { members.state(statedPlacement, of: replica, incarnation: incarnation) }

    /// Whether the member has been dead for `replace-after`, and has not returned.
    func isOverdue(_ member: MemberEntry) -> Bool {
        member.overdue.isSet && member.node != nodeID && downstream(from: member.replica) == nil
    }

    func broadcastMembers() {
        notify(.statusChanged)
        // Skip the links whose peers cannot read the table's format level. `FormatLevelKeeper` is about to close them.
        let isMixed = links.contains { $0.isEstablished && $0.protocolVersion < spokenProtocols.upperBound }
        let needed = isMixed ? members.entries.formatLevel.peerProtocol : 0
        for link in links where link.isEstablished && link.protocolVersion >= needed { link.sendChanges(members) }
    }

    /// Keeps rows of a peer's table until the rest of them has arrived.
    func collect(_ entries: [MemberEntry], _ link: PeerLink) {
        link.arrivingMembers += entries
        if link.arrivingMembers.count > Replica.countMax * MemberTable.rowsPerReplicaMax {
            fail(link, "too many members")
        }
    }

    /// Merges changes from a peer's table.
    func receive(_ entries: [MemberEntry], _ link: PeerLink, _ now: Moment) {
        if case let level = entries.formatLevel, level > settings.readableLevel {
            return fail(link, "format level \(level), and this a2 reads up to level \(settings.readableLevel)")
        }
        var entries = entries
        for index in entries.indices
        where faults.contains(.ignoresRelayedClaims) && entries[index].node != link.peer?.node {
            entries[index].claims = Claims()
        }
        merge(withoutRemovalNotices(entries, link, now), now)
    }

    /// Merges rows of another node's table, and acts on the changes.
    func merge(_ entries: [MemberEntry], _ now: Moment) {
        let before = members.version
        guard members.merge(entries) else { return }
        for replica in entries.map(\.replica) where replica != self.replica {
            if let entry = members.current(replica), !entry.status.isGone { addTarget(entry.address) }
        }
        noteDepartures(since: before, now)
        noteOwnEntry(now)
        statePlacement()
        broadcastMembers()
        notify(.membersChanged)
    }

    /// Handles the members that have departed since version `before` of the member table.
    func noteDepartures(since before: UInt64, _ now: Moment) {
        let departed = members.departed(since: before).map(\.replica).filter { $0 != replica }
        notify(.membersDeparted(Set(departed).sorted().filter { noteDeparture($0, now) }))
    }

    /// If every incarnation of the replica has departed, logs that, closes its links and returns true.
    private func noteDeparture(_ replica: Replica, _ now: Moment) -> Bool {
        guard let entry = members.current(replica), entry.status.isGone else { return false }
        let next = members.present.first { $0.node == entry.node && entry.status == .left }
        log(.notice, "\(entry.label) \(next.map { "continues as replica \($0.replica)" } ?? entry.status.phrase)")
        for link in links where link.isEstablished && link.peerReplica == replica {
            link.send(.refuse(Refusal(.expelled, "\(entry.label) \(entry.status.phrase)")))
            close(link)
        }
        return true
    }

    /// Records that a node spends no quota tokens any more, so the members need not wait for `quota-isolation`.
    func noteOff(_ number: UInt8) {
        members.raiseShares(where: { $0.node == number }) { $0.isOff = true }
    }

    func expel(_ number: UInt8, isForced: Bool, _ now: Moment) {
        let before = members.version
        for entry in members.present where entry.node == number && entry.replica != replica {
            members.expel(entry.replica, cut: data.latestStamp(entry.replica), isForced: isForced)
        }
        noteDepartures(since: before, now)
        broadcastMembers()
        notify(.membersChanged)
    }

    func setRetired(_ isRetired: Bool, where isMeant: (MemberEntry) -> Bool) {
        if members.raise(where: isMeant, { $0.retired.isSet = isRetired }) { broadcastMembers() }
    }

    /// Persists the member table if it has changed.
    func keepMembers() {
        guard storedMembersVersion != members.version else { return }
        storedMembersVersion = members.version
        var entries = members.entries
        for index in entries.indices where faults.contains(.forgetsClaimsOfPeers) && entries[index].node != nodeID {
            entries[index].claims = Claims()
        }
        actions.append(.keepMembers(entries))
    }
}
