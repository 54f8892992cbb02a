/// The network's part in founding and joining a cluster: introductions between nodes that do not share one.
import A2Base
import A2Consensus
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    /// Restores the member table, the resume points and the floors from the disk, and derives the phase of the
    /// formation. `hasLostData`: the log is gone, and the partitions are empty.
    func resume(_ recovered: RecoveredState, in id: ClusterID, hasLostData: Bool) {
        members.merge(recovered.members)
        storedMembersVersion = members.version
        storedResumePoints = recovered.resumePoints
        let own = members.entry(of: replica, incarnation: incarnation)
        let mustLoad = recovered.cluster.isLoading || hasLostData && hasEverMet
        var phase: ClusterFormation.Phase = mustLoad ? .joining(id) : .member(id)
        // A2.LEAVE has handed over all writes, so the node may drop its data. The last member has no peer to rejoin.
        if own?.status == .left, own?.shares.isOff == true, !members.present.isEmpty { phase = .departed(id) }
        formation = ClusterFormation(phase, settings, ticket: formation.ticket)
        // Discard the stored floors if the log was damaged, because it may lack writes below them.
        guard recovered.meters != .lostWithLog else { return keepCluster() }
        holdings.durableFloors = recovered.cluster.floors
        holdings.ofAbsentMembers = recovered.cluster.absentHoldings
    }

    /// Schedules a waiting node's polls of the other nodes.
    func askContacts(_ now: Moment) {
        for address in formation.addresses { addTarget(address) }
        for index in targets.indices where formation.isDue(targets[index].address) {
            targets[index].nextDial = now.monotonic
        }
    }

    /// Records this node in the member table, persists the membership and tells the protocols. Call when the node has
    /// founded or joined a cluster, and has its replica id.
    func enterCluster(_ now: Moment) {
        admitThisNode()
        notify(.membersChanged)
        keepMembers()
        keepCluster()
        notify(.enteredCluster)
        if let (cluster, entries) = briefing.take(), cluster == formation.clusterID {
            merge(withoutRivals(entries), now)
        }
        for index in targets.indices where !targets[index].isUnreachable {
            targets[index].finding = .nothingWrong
            targets[index].backoff.succeeded()
            targets[index].nextDial = now.monotonic
        }
    }

    /// Forgets the cluster and waits for one again, as a new incarnation.
    func startOver() {
        for link in links { close(link) }
        let known = members.present.filter { $0.node != nodeID }.map(\.address)
        formation.wait(ticket: random.next(), peers: known)
        for peer in peers { node.cluster.acknowledgements.forget(node: peer.identity.node) }
        peers = []
        members = MemberTable()
        nodeIDs = NodeIDAssignment()
        spares.forgetCluster()
        holdings.durableFloors = Floors()
        holdings.ofAbsentMembers = [:]
        incarnation = newNonce()
        storedMembersVersion = 0
        storedResumePoints = []
        nextResumePoints = .zero
        resetMembership()
        forgetRuns()
        forgetRival()
        for index in targets.indices {
            targets[index].peer = nil
            targets[index].finding = .nothingWrong
        }
        actions.append(.noteResumePoints([], onceSynced: false))
        keepCluster()
    }

    func keepCluster() {
        var kept = KeptCluster(id: formation.clusterID, isLoading: !formation.isMember, promises: nodeIDs.promises)
        kept.spares = spares.ids
        kept.absentHoldings = holdings.ofAbsentMembers
        kept.floors = holdings.durableFloors
        actions.append(.keepCluster(kept))
    }

    // MARK: Introductions

    /// Whether this node's cluster has never had another member or a write.
    private var isUnused: Bool { formation.isMember && !hasEverMet && !data.hasData() }

    /// Whether the operator has given the link's other end as a peer.
    private func isNamed(_ theirs: Introduction, _ link: PeerLink) -> Bool {
        link.target.map { targets[$0].isSeed } ?? settings.seeds.contains(theirs.identity.address)
    }

    private func introduction(to address: PeerAddress?) -> Introduction {
        if formation.isWaiting { return formation.introduce(identity, to: address) }
        var phase: Introduction.Phase = isUnused ? .unused : .member
        if formation.isJoining { phase = .joining }
        if formation.isDeparted || !membership.isStaying || rivalCluster != nil { phase = .refused }
        var own = Introduction(
            identity, phase, clusterID: formation.clusterID, ticket: formation.ticket, nodeID: nodeID)
        own.holders = nodeIDs.holders(members)
        // A joiner cannot ask a member that is reached only through a tunnel, so report that member's id merely as
        // taken. A joiner that does reach that member has to ask this node or the tunnel's helper too, so two joiners
        // still ask one member in common.
        for (index, holder) in own.holders.enumerated()
        where holder.address != nil && upstreams.contains(where: { $0.peer?.node == holder.nodeID && $0.helper != nil })
        {
            own.holders[index].status = .former
        }
        return own
    }

    /// Sends this node's introduction, once per link. `name` is the other end's name, if it has sent one; a retired
    /// name is told that it is excluded.
    func introduce(_ link: PeerLink, to name: String? = nil) {
        guard !exchange(&link.hasIntroduced, with: true) else { return }
        var own = introduction(to: link.target.map { targets[$0].address })
        if let name, own.phase == .member, members.isRetired(name: name) { own.phase = .excluding }
        own.protocols = hasEverMet ? spokenProtocols : Handshake.lowestProtocol...spokenProtocols.upperBound
        link.send(.introduction(own))
    }

    func receive(_ theirs: Introduction, _ link: PeerLink, _ now: Moment) {
        link.isIntroduced = true
        if theirs.phase == .excluding || theirs.phase == .member { isRetired = theirs.phase == .excluding }
        nodeIDs.voters = Set(node.process.keyspaceStatuses().flatMap { $0.configuration.voters.map(\.node) })
        if !formation.isWaiting, theirs.phase == .waiting, let id = theirs.wantedNodeID ?? theirs.nodeID,
            !members.isRetired(name: theirs.identity.name), nodeIDs.promise(id, to: theirs.identity.name, members)
        {
            keepCluster()
        }
        introduce(link, to: theirs.identity.name)
        close(link)
        if !formation.isWaiting, theirs.ticket != formation.ticket { compareClusters(theirs, link, now) }
        guard formation.isWaiting else { return }
        if let target = link.target {
            formation.note(theirs, from: targets[target].address)
            targets[target].nextDial = now.monotonic + 5 * settings.timing.dialMillisecondsMin
        } else if formation.noteDialler(theirs) {
            dialAtOnce(theirs.identity, now)
        }
    }

    private func compareClusters(_ theirs: Introduction, _ link: PeerLink, _ now: Moment) {
        let own = introduction(to: nil)
        let label = theirs.identity.label
        let isOurs = theirs.clusterID == own.clusterID
        let isNamed = isNamed(theirs, link)
        if theirs.phase.admitsJoiners, isOurs ? formation.isDeparted : isUnused && isNamed {
            let reason =
                isOurs
                ? "it had left the cluster and rejoins through" : "its own cluster is unused, so it joins that of"
            notify(.mustStartOver(reason: "\(reason) \(label)"))
            formation.addNamed([theirs.identity.address])
            return
        }
        // Ignore an introduction from this node's own cluster: it is a late answer to a poll from the waiting phase.
        if isOurs, theirs.phase != .refused { return }
        if let target = link.target {
            targets[target].finding = theirs.phase.admitsJoiners ? .otherCluster : .noMember
            if theirs.phase == .waiting { targets[target].complaint = "\(label) has no data and is waiting to join" }
        }
        // An unused node dials only its configured peers, and gives up its cluster for theirs.
        guard let ours = own.clusterID, let other = theirs.clusterID, !isOurs, own.phase != .joining,
            theirs.phase != .joining, theirs.phase != .unused || link.target != nil
        else { return }
        counters.clusterConflicts &+= 1
        let text =
            "\(label) belongs to cluster \(other), and this node to cluster \(ours). " + remedy(forMeeting: theirs)
        noteRefusal(Refusal(.otherCluster, text), isTheirs: false, isProved: true, link, now)
        // A node whose peers are all elsewhere was meant for another cluster, and its peers have to join through it.
        if isNamed || !targets.contains(where: { $0.isSeed && !$0.isSelf }) { noteRival(of: other, theirs, text) }
    }

    private func remedy(forMeeting theirs: Introduction) -> String {
        if isUnused, let own = theirs.holders.first(where: { $0.address == settings.advertise }) {
            return "To join that cluster, restart this node with --peer \(theirs.identity.address). To keep it apart, "
                + "run 'a2 cluster remove \(own.nodeID)' in that cluster, or restart this node with another --peer-port"
        }
        return "Data never merges across clusters: save one with 'a2 snapshot save', copy its keys with 'a2 snapshot "
            + "restore --into URI --as-new-writes', and restart its nodes with empty data directories. If one has no "
            + "keys yet, it is enough to restart it with the other as its --peer"
    }

    /// Rejects writes if this node is alone in its cluster and another cluster lists it as a member. That happens when
    /// a member restarts empty without --peer and founds a second cluster, whose writes would be lost, and when a new
    /// node has the address of a stopped member. Only the operator can tell which.
    private func noteRival(of cluster: ClusterID, _ theirs: Introduction, _ text: String) {
        guard theirs.phase == .member, formation.isMember else { return }
        let isAlone = members.present.allSatisfy { $0.node == nodeID }
        if isAlone, theirs.holders.contains(where: { $0.address == settings.advertise }) {
            guard node.writeGate == nil else { return }
            rivalCluster = cluster
            node[gate: .listedByOtherCluster] = WriteGate(
                "READONLY another cluster lists this node as its member: \(text)")
        } else if rivalCluster == cluster {
            forgetRival()
        }
    }

    private func forgetRival() {
        rivalCluster = nil
        node[gate: .listedByOtherCluster] = nil
    }
}
