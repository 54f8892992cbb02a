/// Founds, joins or abandons a cluster as `ClusterFormation` decides, and waits until a joiner has loaded the data.
///
/// Until the node has a member's data it replies LOADING, as Redis does while it loads. Reporting a key as missing
/// would be wrong, and one PFADD would replace a value that the node has not seen.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

struct Loading {
    enum Phase: Equatable {
        /// This node has not caught up with any member.
        case untold
        /// The node has caught up with one member. Until the deadline it also waits for the other reachable ones.
        case told(deadline: MonotonicTime)
        /// The node is a member once the log is durable up to here.
        case syncing(endPosition: UInt64)
    }

    var phase = Phase.untold
    /// The disk may still have data of a cluster that the node abandoned.
    var hasStaleData = false
    /// The node takes no new cluster id before the log is durable up to here.
    var discardedPosition: UInt64 = 0
    var nextLine = MonotonicTime.distantPast

    static let lineIntervalMilliseconds: Int64 = 10_000
}

extension Replicator {
    /// Founds a cluster if the node has data or no peers to ask, and otherwise begins to wait for one. Call at startup
    /// if the disk has no cluster id.
    func startWaiting(_ now: Moment) {
        if loading.hasStaleData {
            return giveUpCluster(because: "it stopped while it was discarding the data of a former cluster", now)
        }
        // Data without an id is an import, or a backup that was restored as new writes.
        if !executor.isUnused { return found(as: replica, now) }
        if network.formation.addresses.isEmpty {
            return found(as: Replica(node: settings.nodeNumber), now)
        }
        node.isLoading = true
        recoveryGate = .recovering
    }

    func advanceFormation(_ now: Moment) {
        if network.formation.isJoining, isStranded {
            giveUpCluster(because: "no peer has the cluster's data any more", now)
        }
        if network.formation.isWaiting, isDurable(loading.discardedPosition) {
            switch network.formation.decide() {
            case .found(let id): found(as: Replica(node: id), now)
            // Found a cluster instead of joining, to keep the data: a client wrote to this node's unused cluster just
            // before the node gave it up and closed the write gate.
            case .join where !executor.isUnused && !faults.contains(.keepsPartialData): found(as: replica, now)
            case .join(let cluster, let id, let promises): join(cluster, as: id, promises, now)
            case nil: break
            }
        }
        if network.formation.isWaiting { network.askContacts(now) }
        guard !network.formation.isMember, now.monotonic >= loading.nextLine else { return }
        let isFirst = loading.nextLine == .distantPast
        loading.nextLine = now.monotonic + Loading.lineIntervalMilliseconds
        log(isFirst ? .notice : .warning, "this node answers LOADING: \(obstacle)")
    }

    /// Why the node is not a member yet; empty for a member.
    var obstacle: String {
        if network.formation.isMember { return "" }
        if network.isRetired {
            return "it was removed from the cluster. To let it join again, run 'a2 cluster add \(settings.name)' or "
                + "'A2.ADMIT \(settings.name)' on a member"
        }
        if network.formation.isWaiting { return network.formation.obstacle }
        let addresses = network.targets.filter { !$0.isSelf && !network.isDeserted($0) }.map(\.address.description)
            .joined(separator: ", ")
        if network.formation.isDeparted {
            return "it has left the cluster, and rejoins when a member answers at \(addresses)"
        }
        if hasCompletePeer || loading.phase != .untold { return "it is loading the cluster's data" }
        return
            "no member has sent the cluster's data. Start one of \(addresses), or run 'a2 cluster init' on one node to "
            + "found a new, empty cluster"
    }

    func isDurable(_ position: UInt64) -> Bool {
        node.backlog.log.map { $0.durablePosition >= position } ?? true
    }

    // MARK: Transitions

    private func found(as name: Replica, _ now: Moment) {
        let id = ClusterID(founderTicket: network.formation.ticket, &network.random)
        network.formation.found(id)
        if name != replica { node.id = name.impliedNode }
        takeName(name)
        network.enterCluster(now)
        settleHome()
        checkClock(now)
        node.isLoading = false
        recoveryGate = nil
        if !network.formation.addresses.isEmpty {
            log(.notice, "founded cluster \(id) as node \(nodeID)")
        } else if settings.advertise != .unreachable {
            log(
                .warning,
                "founded cluster \(id), because there is no --peer. This node founds another cluster if it ever starts "
                    + "empty: give every node all initial nodes as --peer")
        }
    }

    private func join(_ cluster: ClusterID, as id: UInt8, _ promises: [NodeIDHolder], _ now: Moment) {
        network.formation.join(cluster)
        network.nodeIDs = NodeIDAssignment(promises: promises.filter { $0.nodeID != id })
        // Do not trust the disk to have all writes of this node id: a clean stop while waiting says nothing about an
        // earlier directory with the same id.
        recovery.doubtDisk()
        node.id = id
        takeName(Replica(node: id))
        network.enterCluster(now)
        startRecovery(now)
        log(.notice, "joining cluster \(cluster) as node \(id): loading its data from the peers")
    }

    /// Abandons the cluster: the node discards its data, and waits for a cluster again as a new incarnation. Call only
    /// on a node that has no writes which other members lack.
    func giveUpCluster(because reason: String, _ now: Moment) {
        log(
            .warning,
            "this node discards its data and waits for a cluster: \(reason). " + "Check that its peers are running")
        node.isLoading = true
        recoveryGate = .recovering
        probe("a node gives up its cluster")
        longMerges.awaitMerges { _ in true }
        while longMerges.takeOutcome(beside: &executor) != nil {}
        network.startOver()
        stability = Stability()
        fences = VersionVector()
        for peer in network.peers { network.change(peer.identity.replica) { $0.lag = nil } }
        departures = Departures()
        recovery = WriteRecovery(RecoveredState())
        announcing = Announcing()
        loading = Loading()
        held = HeldFrames()
        network.notify(.startedOver)
        if !executor.isStandalone || !executor.isUnused, !faults.contains(.keepsPartialData) {
            startCountingPartitions()
            for partition in 0..<Slots.partitionCount { executor.discardAll(partition) }
            loading.discardedPosition = node.backlog.end
            network.actions.append(.syncLog)
        }
        network.notify(.statusChanged)
    }

    /// Handles A2.INIT: a waiting node founds a cluster unless a member answers one more poll. A joiner that has no
    /// peer to load from first gives up its cluster.
    func initialize(_ now: Moment) {
        if network.formation.isJoining, !hasCompletePeer, loading.phase == .untold {
            giveUpCluster(because: "A2.INIT", now)
        }
        guard network.formation.isWaiting else { return }
        log(.notice, "A2.INIT: this node founds a cluster unless a member answers now")
        network.formation.force()
    }

    // MARK: Loading

    var hasCompletePeer: Bool {
        network.links.contains { $0.isEstablished && $0.receiving.comparison.isPeerComplete == true }
    }

    /// Whether no peer can supply the data. A silent peer still might, unless another cluster was founded meanwhile.
    private var isStranded: Bool {
        guard loading.phase == .untold, !hasCompletePeer else { return false }
        let others = network.targets.filter { !$0.isSelf && !network.isDeserted($0) }
        let hasOtherCluster = others.contains { $0.finding == .otherCluster }
        return others.allSatisfy {
            $0.finding == .noMember || $0.finding == .otherCluster
                || source($0)?.receiving.comparison.isPeerComplete == false
                || hasOtherCluster && $0.isUnreachable
        }
    }

    func checkLoading(_ now: Moment) {
        guard network.formation.isJoining else { return }
        if loading.phase == .untold,
            network.links.contains(where: {
                $0.isEstablished && hasShownAll($0)
                    && ($0.receiving.comparison.isPeerComplete == true || faults.contains(.trustsJoiner))
            })
        {
            loading.phase = .told(
                deadline: now.monotonic + settings.timing.recoveryMilliseconds)
        }
        if case .told(let deadline) = loading.phase {
            let awaited = network.targets.filter {
                !$0.isSelf && !$0.isUnreachable && $0.finding != .noMember && !network.isDeserted($0)
            }
            .filter { target in !(source(target).map { hasShownAll($0) } ?? false) }
            let isBeingTold = awaited.contains { $0.refusesAsDuplicate || source($0) != nil }
            guard awaited.isEmpty || !isBeingTold && now.monotonic >= deadline else { return }
            loading.phase = .syncing(endPosition: node.backlog.end)
            if node.backlog.log != nil { network.actions.append(.syncLog) }
        }
        guard case .syncing(let end) = loading.phase, isDurable(end) else { return }
        network.formation.finishJoining()
        network.keepCluster()
        node.isLoading = false
        log(.notice, "finished loading the cluster's data: this node serves reads")
        network.notify(.statusChanged)
        // Other joiners may be waiting for a complete peer.
        for link in network.upstreams { sendVersions(link) }
    }

    private func source(_ target: DialTarget) -> PeerLink? { target.replica.flatMap(network.downstream(from:)) }
}
