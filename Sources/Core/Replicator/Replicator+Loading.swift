/// A node on its way into a cluster: this file carries out the steps that `ClusterFormation` decides.
///
/// Until the node has a member's data it answers LOADING, as Redis does while it reads its own. "There is no such key"
/// would be false, and one PFADD would replace a value that the node has not seen.
import Base
import Commands
import Engine
import NodeState
import Replication

struct Loading {
    enum Phase: Equatable {
        /// No member has told all it has.
        case untold
        /// One member has. Until the deadline the node also waits for the others that it can reach.
        case told(deadlineMilliseconds: Int64)
        /// The node is a member once the log is durable up to here.
        case syncing(endPosition: UInt64)
    }

    var phase = Phase.untold
    /// The disk may still have data of a cluster that the node gave up.
    var hasStaleData = false
    /// The node takes no new cluster id before the log is durable up to here.
    var discardedPosition: UInt64 = 0
    var nextLineMilliseconds = Int64.min
    /// Shut while another cluster lists this node, which has no other member.
    var claim: (cluster: ClusterID, gate: WriteGate)?

    static let lineIntervalMilliseconds: Int64 = 10_000
}

extension Replicator {
    /// The disk has no cluster id.
    func startWaiting(_ now: Moment) {
        if loading.hasStaleData { return giveUpCluster(because: "it ended while it gave up a cluster", now) }
        // Data without an id is an import, or a backup that was restored as new writes.
        if !executor.isUnused { return found(as: replica, now) }
        if formation.addresses.isEmpty { return found(as: Replica(node: settings.nodeNumber, generation: 0), now) }
        node.isLoading = true
        node.writeGate = .asksForPast
        node.quotas.roster = shares.roster
    }

    func advanceFormation(_ now: Moment) {
        if formation.isJoining, isStranded { giveUpCluster(because: "no peer has the cluster's data any more", now) }
        if formation.isWaiting, isDurable(loading.discardedPosition) {
            switch formation.decide() {
            case .found(let id): found(as: Replica(node: id, generation: 0), now)
            // A client's write has overtaken the gate of an unused cluster that gave way.
            case .join where !executor.isUnused && !faults.contains(.keepsPartialData): found(as: replica, now)
            case .join(let cluster, let id, let promises): join(cluster, as: id, promises, now)
            case nil: break
            }
        }
        if formation.isWaiting {
            for address in formation.addresses { addTarget(address) }
            for index in targets.indices where formation.isDue(targets[index].address) {
                targets[index].nextDialMilliseconds = now.monotonicMilliseconds
            }
        }
        guard !formation.isMember, now.monotonicMilliseconds >= loading.nextLineMilliseconds else { return }
        let isFirst = loading.nextLineMilliseconds == .min
        loading.nextLineMilliseconds = now.monotonicMilliseconds + Loading.lineIntervalMilliseconds
        log(isFirst ? .notice : .warning, "this node answers LOADING: \(obstacle)")
    }

    /// Why the node is no member yet; empty for a member.
    var obstacle: String {
        if formation.isMember { return "" }
        if formation.isWaiting { return formation.obstacle }
        let peers = targets.filter { !$0.isSelf && !isDeserted($0) }.map(\.address.description).joined(separator: ", ")
        if formation.isDeparted { return "it has left the cluster, and joins anew when a member answers at \(peers)" }
        if hasCompletePeer || loading.phase != .untold { return "it is loading the cluster's data" }
        return "no member has sent the cluster's data. Start one of \(peers), or run 'a2 cluster init' on one node to "
            + "found a new, empty cluster"
    }

    private func isDurable(_ position: UInt64) -> Bool {
        node.backlog.log.map { $0.durablePosition >= position } ?? true
    }

    // MARK: Transitions

    private func found(as name: Replica, _ now: Moment) {
        let id = ClusterID(&random)
        formation.found(id)
        enterCluster(as: name, now)
        settleHome()
        node.isLoading = false
        if node.writeGate == .asksForPast { node.writeGate = nil }
        if !formation.addresses.isEmpty {
            log(.notice, "founded cluster \(id) as node \(name)")
        } else if settings.advertise != .unreachable {
            log(
                .warning,
                "founded cluster \(id), because there is no --peer. This node founds another cluster if it ever starts "
                    + "empty: give every node all initial nodes as --peer")
        }
    }

    private func join(_ cluster: ClusterID, as id: UInt8, _ promises: [NodeIDHolder], _ now: Moment) {
        formation.join(cluster)
        nodeIDs = NodeIDAssignment(promises: promises)
        // An orderly stop while it waited says nothing of what a former directory wrote.
        past.doubtDisk()
        enterCluster(as: Replica(node: id, generation: 0), now)
        startAskingForPast(now)
        log(.notice, "joins cluster \(cluster) as node \(id)")
    }

    private func enterCluster(as name: Replica, _ now: Moment) {
        takeName(name)
        members.admit(identity)
        recount()
        keepMembers()
        keepCluster()
        startShares(now)
        for index in targets.indices where !targets[index].isUnreachable {
            targets[index].finding = .nothingWrong
            targets[index].backoff.succeeded()
            targets[index].nextDialMilliseconds = now.monotonicMilliseconds
        }
        publishReport(now)
    }

    private func keepCluster() {
        let kept = KeptCluster(id: formation.clusterID, isLoading: !formation.isMember, promises: nodeIDs.promises)
        actions.append(.keepCluster(kept))
    }

    /// The node waits again, as a new incarnation and without data. Only a node that has no writes of its own does this.
    func giveUpCluster(because reason: String, _ now: Moment) {
        log(.warning, "this node starts over without data: \(reason)")
        node.isLoading = true
        node.writeGate = .asksForPast
        for link in links { close(link, "the node starts over", now) }
        let known = members.present.filter { $0.replica.node != replica.node }.map(\.address)
        formation.wait(ticket: random.next(), peers: known)
        for peer in peers { node.acknowledgements.forget(node: peer.identity.replica.node) }
        (peers, members, stability, fences) = ([], MemberTable(), Stability(), VersionVector())
        (standing, departures, past, onDisk) = (Standing(), Departures(), OwnPast(RecoveredPast()), OnDisk())
        (nodeIDs, loading, incarnation) = (NodeIDAssignment(), Loading(), newNonce())
        held = HeldFrames(bytesMax: settings.bounds.heldFrameBytesMax)
        for index in targets.indices { (targets[index].replica, targets[index].finding) = (nil, .nothingWrong) }
        actions.append(.noteResumePoints([], onceSynced: false))
        keepCluster()
        if !executor.isStandalone || !executor.isUnused, !faults.contains(.keepsPartialData) {
            startCountingPartitions()
            for partition in 0..<Slots.partitionCount { executor.discardAll(partition) }
            loading.discardedPosition = node.backlog.end
            actions.append(.syncLog)
        }
        nextReportMilliseconds = 0
    }

    /// A2.INIT.
    func initialize(_ now: Moment) {
        if formation.isJoining, !hasCompletePeer, loading.phase == .untold { giveUpCluster(because: "A2.INIT", now) }
        guard formation.isWaiting else { return }
        log(.notice, "A2.INIT: this node founds a cluster unless a member answers now")
        formation.force()
    }

    // MARK: Loading

    var hasCompletePeer: Bool { links.contains { $0.isEstablished && $0.receiving.isComplete == true } }

    /// A silent peer may have the data, unless another cluster has been founded meanwhile.
    private var isStranded: Bool {
        guard loading.phase == .untold, !hasCompletePeer else { return false }
        let others = targets.filter { !$0.isSelf && !isDeserted($0) }
        let hasOtherCluster = others.contains { $0.finding == .otherCluster }
        return others.allSatisfy {
            $0.finding == .noMember || $0.finding == .otherCluster || telling($0)?.receiving.isComplete == false
                || hasOtherCluster && $0.isUnreachable
        }
    }

    func checkLoading(_ now: Moment) {
        guard formation.isJoining else { return }
        if loading.phase == .untold,
            links.contains(where: {
                $0.isEstablished && hasShownAll($0)
                    && ($0.receiving.isComplete == true || faults.contains(.trustsJoiner))
            })
        {
            loading.phase = .told(deadlineMilliseconds: now.monotonicMilliseconds + settings.timing.ownPastMilliseconds)
        }
        if case .told(let deadline) = loading.phase {
            let awaited = targets.filter {
                !$0.isSelf && !$0.isUnreachable && $0.finding != .noMember && !isDeserted($0)
            }
            .filter { target in !(telling(target).map { hasShownAll($0) } ?? false) }
            let isBeingTold = awaited.contains { $0.refusesAsDuplicate || telling($0) != nil }
            guard awaited.isEmpty || !isBeingTold && now.monotonicMilliseconds >= deadline else { return }
            loading.phase = .syncing(endPosition: node.backlog.end)
            if node.backlog.log != nil { actions.append(.syncLog) }
        }
        guard case .syncing(let end) = loading.phase, isDurable(end) else { return }
        formation.finishJoining()
        keepCluster()
        node.isLoading = false
        nextReportMilliseconds = 0
        // Other joiners may be waiting for a complete peer.
        for link in links where link.isEstablished && link.isUpstream { sendVersions(link) }
    }

    private func telling(_ target: DialTarget) -> PeerLink? { target.replica.flatMap { telling($0) } }

    // MARK: Introductions

    private func introduction(to address: PeerAddress?) -> Introduction {
        if formation.isWaiting { return formation.introduce(identity, to: address) }
        var phase: Introduction.Phase = !hasEverMet && executor.isUnused ? .unused : .member
        if formation.isJoining { phase = .joining }
        if formation.isDeparted || !standing.isStaying || loading.claim != nil { phase = .refused }
        var own = Introduction(
            identity, phase, clusterID: formation.clusterID, ticket: formation.ticket, nodeID: replica.node)
        own.holders = nodeIDs.holders(members)
        return own
    }

    func introduce(_ link: PeerLink) {
        guard !exchange(&link.hasIntroduced, with: true) else { return }
        link.send(.introduction(introduction(to: link.target.map { targets[$0].address })))
    }

    func receive(_ theirs: Introduction, _ link: PeerLink, _ now: Moment) {
        link.isIntroduced = true
        if !formation.isWaiting, theirs.phase == .waiting, let id = theirs.wantedNodeID ?? theirs.nodeID,
            nodeIDs.promise(id, to: theirs.identity.name, members)
        {
            keepCluster()
        }
        introduce(link)
        close(link, "introduced", now)
        if !formation.isWaiting, theirs.ticket != formation.ticket { compareClusters(theirs, link, now) }
        guard formation.isWaiting else { return }
        if let target = link.target {
            formation.note(theirs, from: targets[target].address)
            targets[target].nextDialMilliseconds = now.monotonicMilliseconds + 5 * settings.timing.dialMillisecondsMin
        } else if formation.noteDialler(theirs) {
            dialAtOnce(theirs.identity, now)
        }
    }

    private func compareClusters(_ theirs: Introduction, _ link: PeerLink, _ now: Moment) {
        let (own, label) = (introduction(to: nil), theirs.identity.label)
        let isOurs = theirs.clusterID == own.clusterID
        if formation.isDeparted && isOurs && theirs.phase.admitsJoiners || ClusterFormation.givesWay(own, to: theirs) {
            let reason =
                isOurs ? "it had left, and joins anew through" : "its cluster is unused, and gives way to that of"
            giveUpCluster(because: "\(reason) \(label)", now)
            _ = formation.noteDialler(theirs)
            return
        }
        // An answer to a question from the time of waiting.
        if isOurs, theirs.phase != .refused { return }
        if let target = link.target {
            targets[target].finding = theirs.phase.admitsJoiners ? .otherCluster : .noMember
            if theirs.phase == .waiting { targets[target].complaint = "\(label) has no data, and waits to join" }
        }
        guard let ours = own.clusterID, let other = theirs.clusterID, !isOurs, own.phase != .joining,
            theirs.phase != .joining, !ClusterFormation.givesWay(theirs, to: own)
        else { return }
        counters.clusterConflicts &+= 1
        let text =
            "\(label) belongs to cluster \(other), and this node to cluster \(ours). Data never merges across clusters: "
            + "save one with 'a2 snapshot save', copy its keys with 'a2 snapshot restore --into URI --as-new-writes', "
            + "and start its nodes empty"
        noteRefusal(Refusal(.otherCluster, text), isTheirs: false, isProved: true, link, now)
        noteClaim(of: other, theirs, text)
    }

    /// A member that restarted empty without --peer has founded a cluster beside its own. Its writes would be lost there.
    private func noteClaim(of cluster: ClusterID, _ theirs: Introduction, _ text: String) {
        guard theirs.phase == .member, formation.isMember else { return }
        let isAlone = members.present.allSatisfy { $0.replica.node == replica.node }
        if isAlone, theirs.holders.contains(where: { $0.address == settings.advertise }) {
            guard node.writeGate == nil else { return }
            let gate = WriteGate("READONLY another cluster lists this node as its member: \(text)")
            (loading.claim, node.writeGate) = ((cluster, gate), gate)
        } else if let claim = loading.claim, claim.cluster == cluster {
            if node.writeGate == claim.gate { node.writeGate = nil }
            loading.claim = nil
        }
    }
}
