/// Receives the states that this node has requested, and joins them: a small one at once, others in `LongMerges`.
///
/// A request stays outstanding until its state is joined, so few states of a link can be waiting.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

extension Replicator {
    /// A join needs up to this many times the size of its state.
    private static var joinBytesPerStateByte: Int { 8 }

    func receiveState(
        _ link: PeerLink, request: UInt64, partition: Int, isLast: Bool, _ body: ByteView, _ now: Moment
    ) {
        guard repair.partition(request: request, link: link.number) == partition, let sender = link.peerReplica else {
            return network.fail(link, "a state that was not requested")
        }
        // A link's states arrive one after another, never interleaved.
        if link.receiving.stateRequest != request {
            link.receiving.stateRequest = request
            link.incomingState = IncomingState()
            link.receiving.stagedBase =
                network.holdings.filling.contains(partition) ? executor.stageBase(partition) : nil
        }
        link.incomingState?.append(body, on: node)
        link.receiving.stagedBase?.load(body, executor.context.pointee)
        if let bytes = link.receiving.stagedBase?.usedBytes, !node.memory.admitsState(bytes: bytes, isStaged: true) {
            link.receiving.stagedBase = nil
        }
        guard isLast else { return }
        link.receiving.stateRequest = nil
        let source = link.receiving.question.stateSource.take()
        let staged = link.receiving.stagedBase.take()
        guard let whole = link.incomingState.take()?.finish() else {
            return postpone(request: request, link: link.number, now)
        }
        repair.noteArrival(request: request, link: link.number)
        longMerges.waitingStates.append(
            ArrivedState(
                link: link.number, sender: sender, request: request, partition: partition, body: whole, staged: staged,
                source: source))
        joinWaitingStates(now)
    }

    func joinWaitingStates(_ now: Moment) {
        while let index = longMerges.waitingStates.firstIndex(where: mayJoin) {
            join(longMerges.waitingStates.remove(at: index), now)
        }
    }

    private func mayJoin(_ state: ArrivedState) -> Bool {
        guard !executor.isBusy(state.partition), longMerges.hasFreeSlot else { return false }
        guard longMerges.isJoining else { return true }
        // Moves and the end of a recovery act only between joins.
        if network.holdings.isAnnouncing || recovery.isAsking && network.formation.isMember { return false }
        let bytes = (longMerges.joiningBytes + state.body.view.count) * Self.joinBytesPerStateByte
        return !node.memory.hasTier && node.memory.admitsState(bytes: bytes) && bytes < node.memory.spareBytes
    }

    private func join(_ state: ArrivedState, _ now: Moment) {
        // The partition may have been dropped while its state waited.
        guard repair.isOutstanding(request: state.request, link: state.link) else { return }
        let view = state.body.view
        if state.partition != StoredUsers.partition, state.staged?.usedBytes == nil,
            !node.memory.admitsState(bytes: view.count), case let bytes = view.newStateBytes,
            !node.memory.admitsState(bytes: bytes)
        {
            probe("a state does not fit into memory")
            return postpone(request: state.request, link: state.link, now, lackingBytes: bytes)
        }
        let limit = network.clock.latestFollowed(now)
        let workBytesMax = settings.bounds.briefMergeBytesMax
        if executor.joinTakesLong(state.partition, stateBytes: view.count, workBytesMax: workBytesMax) {
            longMerges.join(state, limit: limit, adoptsOwnWrites: recovery.isAsking, beside: &executor)
        } else {
            finishJoin(of: state, executor.join(state, limit: limit, adoptsOwnWrites: recovery.isAsking), now)
        }
    }

    /// The state's link may have closed since the join began.
    func finishJoin(of state: ArrivedState, _ report: JoinReport, _ now: Moment) {
        let link = network.link(state.link).flatMap { $0.isEstablished ? $0 : nil }
        switch report {
        case .lacksMemory(let neededBytes):
            probe("the differences of a state do not fit into memory")
            return postpone(request: state.request, link: state.link, now, lackingBytes: neededBytes)
        case .done(.ahead, _):
            // The state has stamps too far ahead of this node's clock. Request it again until the clock has reached
            // them.
            probe("a state is ahead of the clock")
            network.counters.framesAhead &+= 1
            return postpone(request: state.request, link: state.link, now)
        case .done(.malformed, _):
            if let link { network.fail(link, "a malformed state") }
            return
        case .done(.unknownVersion(let version), _):
            let reason = "a state of format version \(version), where this build reads \(StateExport.version)"
            if let link { network.fail(link, reason) }
            return
        case .done(.joined(let keysChanged), let bringsOwnWrites):
            probe("a resync has merged a partition")
            if bringsOwnWrites { recovery.noteComeBack() }
            network.counters.statesJoined &+= 1
            network.counters.keysRepaired &+= UInt64(keysChanged)
            network.change(state.sender) { $0.keysRepaired &+= UInt64(keysChanged) }
        }
        if let link {
            if let source = state.source { noteBase(state.partition, phase: source.phase, floor: source.floor) }
            #if DEBUG
                if faults.contains(.stateCountsForAll) { claimAll(link) }
            #endif
            repair.finish(request: state.request, link: state.link)
        }
        retry(state.partition, now)
        requestGaps(state.partition, answeredBy: link, now)
        if let link { finishComparison(link, now) }
        for other in network.downstreams { noteProgress(other, now) }
    }

    /// Schedules another request for a state that could not be joined. If it did not fit into memory, the pause is at
    /// least five seconds, and limits such transfers to about 30 MB a second.
    private func postpone(request: UInt64, link: Int, _ now: Moment, lackingBytes: Int = 0) {
        let pause = lackingBytes > 0 ? 5000 + Int64(repair.unmergedBytes >> 15) : settings.timing.gapMilliseconds
        repair.postpone(request: request, link: link, until: now.monotonic + pause, lackingBytes: lackingBytes)
    }

    /// Whether a peer's copy can be the base of a filling partition. A complete copy has every write up to any node's
    /// stable cut; a serving one only up to its floor, which must reach this node's cut.
    private func isBase(_ phase: HoldingPhase, floor: Stamp) -> Bool {
        phase.isComplete || phase == .serving && (floor >= stability.cut || faults.contains(.takesAnyBase))
    }

    /// The partitions for which a link's peer can give a base.
    func bases(on link: PeerLink) -> PartitionSet {
        guard let theirs = link.receiving.question.theirs else { return PartitionSet() }
        let floors = link.receiving.question.floors
        let serving = theirs.partitions(in: .serving).array.filter { isBase(.serving, floor: floors[$0, .serving]) }
        return theirs.complete.union(PartitionSet(serving))
    }

    private func noteBase(_ partition: Int, phase: HoldingPhase, floor: Stamp) {
        guard network.holdings.filling.contains(partition), isBase(phase, floor: floor) else { return }
        if phase == .serving { probe("a substitute gives a base") }
        network.holdings.based.insert(partition)
        network.holdings.floors.raise(partition, to: max(floor, stability.cut))
    }
}
