/// The replication protocol: streams this node's frames to its peers, applies theirs, and repairs what is missing.
///
/// The two directions are in `+Sending` and `+Receiving`, fences and cuts in `+Stability`, state transfer in `+Repair`
/// and `+Joining`, the first load in `+Loading`, the recovery of the node's own writes in `+Recovery`, and that of its votes in `+Votes`.
/// The types in the folder States define the phases and their transitions.
import A2Backlog
import A2Base
import A2Consensus
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class Replicator: PeerProtocol {
    let network: PeerNetwork
    let followsStream = true
    let kinds: [MessageKind] = [
        .frames, .jumped, .heartbeat, .acknowledgement, .versionsRequest, .versions, .stateRequest, .state,
        .statePhase, .acknowledgementRequest, .relay,
    ]
    /// The peer thread's only executor. The protocols that build on replication use it too.
    var executor: Executor

    var stability = Stability()
    /// For each replica, the fence up to which all its frames have been applied here, in all partitions.
    var fences = VersionVector()
    /// The node has or will have peers, so the partitions get their cuts from `stability` instead of settling their
    /// writes at once.
    var isCounting = false
    /// Cuts or fences have advanced and have not been passed to the partitions yet.
    var adoptsCuts = false
    /// The stable cut that all partitions have adopted. No later cut is announced, because the frame of a running long
    /// script still carries this one.
    var adoptedCut = Stamp.distantFuture
    /// Replicas whose fences have been logged as violated.
    var brokenFences: Set<Replica> = []

    var departures = Departures()
    var recovery: WriteRecovery
    let spares: SpareReplicas
    var loading = Loading()
    var clock = ClockWatch()
    var pace = HeartbeatPace()
    var announcing = Announcing()
    var acknowledger: Acknowledger
    var sharedPass = SharedPass()
    /// The frames of the message that is being made.
    var outgoing = ByteBuffer()
    /// Nil on a node with one thread.
    let parallel: ParallelMerge?
    let longMerges: LongMerges
    var staged = StagedFrames()
    var held: HeldFrames
    /// The partitions whose frames are held because the partition was busy, or because a long merge found no free slot.
    var postponed = PartitionSet()
    var repair = RepairPlan()
    /// When a leaving node next asks its peers what they have.
    var nextCoverage = MonotonicTime.distantPast
    /// Set when the process is about to end.
    var handOver: FinalDelivery?

    init(
        _ network: PeerNetwork, executor: consuming Executor, workers: PeerWorkers, recovered: RecoveredState
    ) {
        let framesPerLaneMin = network.settings.bounds.framesPerLaneMin
        parallel = workers.lanes.count > 1 ? ParallelMerge(workers.lanes, framesPerLaneMin: framesPerLaneMin) : nil
        longMerges = LongMerges(workers)
        self.network = network
        executor.context.pointee.streamReceipts = StreamReceipts()
        self.executor = executor
        held = HeldFrames()
        recovery = WriteRecovery(recovered)
        spares = SpareReplicas(network)
        acknowledger = Acknowledger(network)
        network.attach(
            DataQueries(
                describe: { [unowned self] in describeData(&$0) },
                hasData: { [unowned self] in !self.executor.isUnused },
                latestStamp: { [unowned self] replica in
                    longMerges.awaitMerges { $0 == replica }
                    return (0..<Slots.partitionCount).reduce(.zero) { max($0, self.executor.versions($1)[replica]) }
                }))
        resume(recovered)
    }

    private func resume(_ recovered: RecoveredState) {
        guard let id = recovered.cluster.id else {
            loading.hasStaleData = recovered.cluster.isLoading
            return
        }
        let hasLostData = recovered.meters == .lostWithLog && !recovered.isCopy && executor.isUnused
        network.resume(recovered, in: id, hasLostData: hasLostData)
        let (cut, settleCut) = executor.commonCuts()
        stability.resume(cut: cut, settleCut: settleCut)
        recovery.hadPeers = network.hasEverMet
        recovery.membersAtStart = Set(network.members.present.map(\.node)).subtracting([nodeID])
        if network.formation.isJoining { recovery.doubtDisk() }
    }

    func start(_ now: Moment) {
        resumeClock(now)
        if network.formation.isWaiting { startWaiting(now) } else { resumeMembership(now) }
        checkClock(now)
        pace.start(now)
    }

    /// Resumes the membership of an earlier run, and decides whether to ask the peers for this node's own writes. Call
    /// at startup if the disk has a cluster id.
    private func resumeMembership(_ now: Moment) {
        // An empty member table does not show that the node was standalone, because a restored directory has none
        // either.
        let wasStandalone =
            !network.members.replicas.isEmpty && !recovery.isCopy && !recovery.isUnsure && executor.isStandalone
        if recovery.isCopy { distrustDirectory() }
        network.resumeDraining()
        network.admitThisNode()
        // The process may have stopped between taking a new replica id and leaving the previous one.
        for former in network.members.present where network.isOurs(former) && former.replica != replica {
            network.members.leave(former.replica)
        }
        recount()
        for entry in network.members.present where entry.node != nodeID {
            network.addTarget(entry.address)
        }
        // Check the members too, because a member has no dial target if this node has taken over its address.
        let hasPeers = !network.targets.isEmpty || network.members.present.contains { $0.node != nodeID }
        let asks = network.formation.isJoining || hasPeers && (network.hasEverMet || !wasStandalone)
        if asks || network.hasEverMet { startCountingPartitions() }
        resumeDepartures()
        if network.formation.isDeparted {
            network.barWrites("this node has left the cluster: it rejoins when a member answers")
        } else if asks, network.formation.isJoining || !faults.contains(.noGate) {
            startRecovery(now)
        } else {
            reviewVotingRight(now)
            settleHomeAlone()
        }
        if !network.formation.isDeparted { network.noteOwnEntry(now) }
        network.notify(.enteredCluster)
        // Last, because clients must find the holding that `Moves` has just reviewed and published.
        node.isLoading = !network.formation.isMember
    }

    func tick(_ now: Moment) {
        // Check before raising any fence: a fence from a wrong clock cannot be withdrawn.
        checkClock(now)
        if now.monotonic >= pace.nextDue { beat(now) }
        settle()
        longMerges.waitedMilliseconds = 0
        retryPostponed(now)
        if !staged.isEmpty { staged.discard(executor) { network.link($0) == nil || !mayStage(in: $1) } }
        askForStates(now)
        checkLoading(now)
        reviewVotingRight(now)
        advanceRecovery(now)
        joinWaitingStates(now)
        leaveWhenAcknowledged(now)
        if exchange(&executor.hasMetWaiters, with: false) {
            acknowledger.waitersSeenAt = now.monotonic
        }
        acknowledger.load.update(ticks: executor.locking.ticks(), now)
        acknowledger.tick(hasHoles: hasHoles)
    }

    /// Whether replication is in its steady state, in which a received frame needs no further work than its
    /// acknowledgement.
    var isSteady: Bool {
        held.isEmpty && repair.isEmpty && !adoptsCuts && handOver == nil && !recovery.isAsking
            && network.formation.isMember && longMerges.isIdle
    }

    func nextTick(_ now: Moment) -> MonotonicTime {
        if recovery.phase == .opening { return now.monotonic }
        var next = min(pace.nextDue, repair.nextDue(after: now.monotonic) ?? .distantFuture)
        for link in network.links where link.isEstablished && link.stream.isEmpty {
            guard link.sending.awaitsEntry || link.sending.owesPosition && isPositionWanted(link) else { continue }
            next = min(next, now.monotonic + 1)
        }
        if !postponed.isEmpty || !longMerges.isIdle { next = min(next, now.monotonic + 5) }
        return min(next, acknowledger.throttle.nextDue(now))
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch (message, link.isUpstream) {
        case (.frames(let position, let frames), false):
            RegionRelay(network).forward(frames, position: position, from: link)
            receiveFrames(link, position: position, frames, now)
        case (.relay(let message), false): RegionRelay(network).receive(message, link)
        case (.acknowledgementRequest, false): link.receiving.requestedPosition = link.receiving.receivedPosition
        case (.jumped(let position), false): receiveJump(link, to: position)
        case (.heartbeat(let heartbeat), false): receive(heartbeat, link, now)
        case (.versions(let report), false): receive(report, link, now)
        case (.state(let request, let partition, let isLast, let body), false):
            receiveState(link, request: request, partition: partition, isLast: isLast, body, now)
        case (.acknowledgement(let acknowledgement), true): acknowledger.receive(acknowledgement, link, now)
        case (.versionsRequest, true): sendVersions(link)
        case (.stateRequest(let request, let partition, let body), true):
            StateService(network).receive(request: request, partition: partition, body: body, link)
        case (.statePhase(let request, let phase, let floor), false):
            receive(phase, floor: floor, request: request, link, now)
        case (.heartbeat(let heartbeat), true) where faults.contains(.heartbeatOutOfBand):
            if let peer = link.peer, let other = network.downstream(from: peer.replica) {
                receive(heartbeat, other, now)
            }
        default: network.reject(message, link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .clockSet:
            executor.context.pointee.nowMilliseconds = now.unixMilliseconds
            executor.context.pointee.access.seconds = UInt32(truncatingIfNeeded: now.unixMilliseconds / 1000)
        case .framesDue:
            sharedPass.run(network)
            RegionRelay(network).resendOverdue(isEnding: handOver != nil, now)
        case .startedOver: staged.discard(executor) { _, _ in true }
        case .peerMet: startCountingPartitions()
        case .peerReplaced(let peer):
            // The previous incarnation's lost frames will never arrive, and the frames held after them must not be
            // applied by accident. The new one is asked for its version vectors instead.
            held.removeAll(origin: peer.replica)
            longMerges.awaitMerges { $0 == peer.replica }
            node.cluster.acknowledgements.forget(node: peer.node)
        case .peerDied:
            // The dead peer sends no more: other peers may have more of its writes.
            for link in network.downstreams { link.send(.versionsRequest) }
        case .linkEstablished(let link, let resume):
            if link.isUpstream { startSending(link, resume: resume, now) } else { startReceiving(link, resume: resume) }
        case .linkClosed(let link, let wasCurrent): forget(link, addsCounts: wasCurrent)
        case .membersChanged: recount()
        case .membersDeparted(let gone): startDepartures(gone)
        case .mustStartOver(let reason): giveUpCluster(because: reason, now)
        case .writesBarred:
            recovery.giveUp()
            checkClock(now)
        case .duplicateDetected: noteDuplicate()
        case .duplicateGone: askAgain(now)
        case .rolledBack:
            recovery.noteRollback()
            distrustDirectory()
            withholdVotes()
        case .versionsReported(let report, let link): noteCoverage(report, link)
        default: break
        }
    }

    #if DEBUG
        func checkInvariants() {
            for link in network.upstreams {
                invariant(link.sending.cursor <= node.backlog.end, "a stream has passed the end of the backlog")
                invariant(link.sending.exports.count <= PeerLink.Sending.exportsMax, "a link queues too many states")
            }
            for link in network.downstreams {
                invariant(
                    link.receiving.appliedPosition <= link.receiving.receivedPosition,
                    "frames count as applied before they have arrived")
            }
            invariant(
                repair.needs.allSatisfy { network.link($0.link)?.isEstablished == true },
                "a state is awaited from a closed link")
            repair.checkInvariants()
            held.checkInvariants()
        }
    #endif

    private func forget(_ link: PeerLink, addsCounts: Bool) {
        repair.removeAll(link: link.number)
        link.sending.fromLog?.end(link)
        link.receiving.stagedBase = nil
        longMerges.waitingStates.removeAll { $0.link == link.number }
        guard let identity = link.peer else { return }
        if !link.isUpstream { longMerges.awaitMerges { $0 == identity.replica } }
        if addsCounts {
            network.change(identity.replica) {
                $0.framesSent &+= link.sending.framesSent
                $0.framesReceived &+= link.receiving.framesApplied
            }
        }
        recount()
    }

    private func describeData(_ state: inout HandshakeProfile) {
        state.horizon = horizon
        state.isUnsure = recovery.isUnsure
        // List the members only if this node has a fence of another node. The table alone proves no shared history,
        // because a node that has left sends its old member table but no data.
        if fences.stamps.contains(where: { network.members.current($0.replica)?.node != nodeID })
            || faults.contains(.namesUnheardMembers)
        {
            state.companions += network.members.present.map(\.incarnation)
        }
    }

    /// An upper bound on every member's cut. Zero for a node that has never had a peer.
    var horizon: Stamp {
        guard network.hasEverMet else { return .zero }
        let latest = fences.stamps.map(\.tick).max() ?? 0
        // An untrusted clock has issued no fences.
        let trusted = clock.trust == .refused ? 0 : executor.context.pointee.nowMilliseconds
        let now = UInt64(max(trusted - Stamp.epochMilliseconds, 0))
        return Stamp(tick: max(latest, stability.cut.tick, now << Stamp.counterBits), replica: replica).asCut
    }
}
