/// Takes and drops partitions, so that this node holds what the plan gives it. `MoveReview` has the rules.
///
/// A change of phase is logged first. The node acts on it and announces it only when it is durable, because peers rely
/// on it. Without `copies` nothing moves, and a holding is sent only after a member's departure, to number the request
/// for the peers' version vectors.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class Moves: PeerProtocol {
    /// Why the partitions on the disk may be incomplete or outdated.
    private enum Doubt { case restored, forgotten }

    let network: PeerNetwork
    let kinds: [MessageKind] = [.holding]
    private let replicator: Replicator
    private let quotas: QuotaExchange
    private let exchange: HoldingExchange
    private var doubt: Doubt?
    private var plan: [[UInt8]] = []
    private var planned = PartitionSet.all
    private var leaving = LeavingTimes()
    private var census = VolatileCensus()
    /// Dropped partitions whose memory is being freed.
    private var discards: [(partition: Int, progress: PartitionDiscard)] = []
    /// By partition, the link on which its base was requested.
    private var baseLinks: [Int: Int] = [:]
    private var waits: [MoveWait] = []
    private var nextReview = MonotonicTime.distantPast
    private var isReviewDeferred = false
    private var nextRelay = MonotonicTime.distantPast
    private var isViewOutdated = false
    /// For the simulator: the holders of each partition, which replace those of the plan.
    var forcedPlan: [[UInt8]]? { didSet { adoptPlan() } }

    private static var reviewMilliseconds: Int64 { 10 }
    private static var discardSlicesPerTurn: Int { 16 }

    init(_ replicator: Replicator, quotas: QuotaExchange, recovered: RecoveredState) {
        self.replicator = replicator
        self.quotas = quotas
        network = replicator.network
        exchange = HoldingExchange(network: network)
        let holding = Holding(of: network.node.partitions)
        network.holdings.own = holding
        network.holdings.logged = holding
        network.node.cluster.holdings.resume(holding)
        guard recovered.cluster.id != nil else { return }
        if recovered.members.isEmpty { doubt = .restored }
        if recovered.isCopy || recovered.meters == .lostWithLog { doubt = .forgotten }
        if !holding.unconfirmed.isEmpty { pause() }
    }

    private var holdings: MemberHoldings {
        get { network.holdings }
        _modify { yield &network.holdings }
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .holding(let number, let holding) = message else { return network.reject(message, link) }
        exchange.receive(holding, number: number, link)
        isViewOutdated = true
        if !holdings.isSpread { reviewSpread() }
        network.notify(.holdingReceived(holding, link))
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .enteredCluster, .membersChanged:
            isViewOutdated = true
            reviewSpread()
        case .rolledBack:
            doubt = .forgotten
            reviewSpread()
        case .planChanged: adoptPlan()
        case .linkEstablished(let link, _): exchange.begin(link, hasDepartures: !replicator.departures.isEmpty)
        case .peerReplaced(let peer): holdings.announced[peer.replica] = nil
        case .startedOver: startOver()
        default: break
        }
    }

    func tick(_ now: Moment) {
        if doubt != nil, network.formation.isMember, !replicator.recovery.isAsking { doubt = nil }
        // A review and a change of phase lock partitions, so moves wait for the end of a long script or merge.
        guard holdings.isAnnouncing, replicator.executor.busyPartitions.isEmpty else { return }
        if let position = holdings.pendingPosition, node.isOnDisk(position) {
            holdings.pendingPosition = nil
            apply(asks: false)
        }
        freeDropped()
        isReviewDeferred = now.monotonic < nextReview
        if !isReviewDeferred { review(now) }
        requestBases(now)
        relay(now)
    }

    func nextTick(_ now: Moment) -> MonotonicTime {
        if !replicator.executor.busyPartitions.isEmpty { return .distantFuture }
        if !discards.isEmpty { return now.monotonic }
        if holdings.pendingPosition != nil { return now.monotonic + Self.reviewMilliseconds }
        return isReviewDeferred && (isMoving || isViewOutdated) ? nextReview : .distantFuture
    }

    #if DEBUG
        func checkInvariants() {
            let own = holdings.own
            invariant(own[Holding.sharedPartition] == .confirmed, "the shared partition has moved")
            invariant(holdings.pendingPosition != nil || own == holdings.logged, "a durable holding is not in effect")
            invariant(holdings.based.isSubset(of: own.partitions(in: .filling)), "a base outlasts its filling")
            invariant(
                own.unconfirmed.isEmpty || replicator.stability.isPaused,
                "the cut can pass writes that an unconfirmed partition lacks")
            invariant(discards.allSatisfy { !own[$0.partition].isHeld }, "a held partition is being freed")
        }
    #endif

    // MARK: Deciding

    private var isMoving: Bool { holdings.own.confirmed != planned || holdings.own.held != planned }

    private func adoptPlan() {
        plan = forcedPlan ?? network.plan.placement.map { (0..<Slots.partitionCount).map($0.holders) } ?? []
        planned = PartitionSet(plan.indices.filter { plan[$0].contains(nodeID) })
        planned.insert(Holding.sharedPartition)
    }

    private func review(_ now: Moment) {
        nextReview = now.monotonic + Self.reviewMilliseconds
        if updateFlags() {
            isViewOutdated = true
            exchange.announce(asks: false)
        }
        if holdings.pendingPosition == nil, discards.isEmpty { decide() }
        guard isViewOutdated else { return }
        reviewSpread()
        publish()
    }

    /// Updates the holding's status flags, and returns whether they have changed. Peers rely on no flag for safety, so
    /// the flags do not wait for the disk.
    private func updateFlags() -> Bool {
        let former = holdings.own
        holdings.own.takesWrites = replicator.executor.takesWrites
        holdings.own.isBehind = network.counters.freshness != .current
        holdings.logged.takesWrites = holdings.own.takesWrites
        holdings.logged.isBehind = holdings.own.isBehind
        return holdings.own != former
    }

    private func decide() {
        if plan.isEmpty { planned = holdings.own.held }
        guard isMoving else {
            census = VolatileCensus()
            return note([])
        }
        var review = MoveReview(replicator, quotas: quotas, plan: plan)
        review.run(planned: planned, &leaving, &census)
        note(review.waits)
        var next = review.next
        if next == holdings.own { return }
        if !node.cluster.holdings.prepareToLog(next, isUrgent: false) {
            // A running snapshot prevents drops, so keep those partitions leaving. The other changes need not wait for
            // it.
            holdings.own.held.subtracting(next.held).forEach { next[$0] = .leaving }
            probe("a snapshot delays the drop of a partition")
            guard next != holdings.own, node.cluster.holdings.prepareToLog(next, isUrgent: false) else { return }
        }
        checkMove(to: next)
        reportLost(next.confirmed.intersection(holdings.filling).subtracting(holdings.based))
        enter(next)
        if faults.contains(.actsBeforeDisk) { holdings.pendingPosition = nil }
        if holdings.pendingPosition == nil { apply(asks: false) }
    }

    /// Checks the invariants of a change: a new partition starts as filling, and one is dropped only from leaving,
    /// while another member has all of it.
    private func checkMove(to next: Holding) {
        for partition in 0..<Slots.partitionCount where next[partition] != holdings.own[partition] {
            switch (holdings.own[partition], next[partition]) {
            case (.absent, .filling), (.filling, .serving), (.filling, .confirmed), (.serving, .confirmed),
                (.confirmed, .leaving), (.leaving, .confirmed):
                break
            case (.leaving, .absent):
                let hasOtherCopy = network.members.present.contains {
                    network.downstream(from: $0.replica)?.receiving.question.theirs?[partition].isComplete == true
                }
                invariant(hasOtherCopy, "the last copy of partition \(partition) is dropped")
            case (let former, let phase):
                invariant(false, "partition \(partition) goes from \(former.name) to \(phase.name)")
            }
        }
    }

    /// Warns of the partitions in `baseless` that are empty, because their keys are lost. Every member has answered for
    /// these partitions, and none had a complete copy.
    private func reportLost(_ baseless: PartitionSet) {
        let empty = baseless.array.filter { replicator.executor.versions($0).stamps.isEmpty }
        guard !empty.isEmpty else { return }
        probe("a partition without a holder begins empty")
        log(
            .warning,
            "no member has a copy of the partitions \(empty), so they begin empty and any keys that they had are lost. "
                + "Their last holder was expelled, or was started without its data: restore the keys from a backup")
    }

    private func note(_ new: [MoveWait]) {
        guard new != waits else { return }
        let lacking = new.count { $0.reason == .memory }
        if lacking > 0, !waits.contains(where: { $0.reason == .memory }) {
            log(
                .warning,
                "this node uses 80% of maxmemory or more for data that it cannot evict, "
                    + "so it does not take \(lacking) of its planned partitions. "
                    + "Their present holders keep them: raise maxmemory, give this node a larger tier, lower its "
                    + "weight, or add a node")
        }
        waits = new
        isViewOutdated = true
    }

    private func reviewSpread() {
        if exchange.forgetOutdated() { isViewOutdated = true }
        holdings.isSpread =
            network.members.isSpread || !holdings.own.isEverything
            || holdings.announced.values.contains { !$0.isEverything }
            || network.upstreams.contains { $0.sending.filter.confirmed != .all }
        guard holdings.isSpread else { return }
        let wasAnnouncing = holdings.isAnnouncing
        holdings.isAnnouncing = true
        if !wasAnnouncing { _ = updateFlags() }
        let isDemoted = (doubt != nil || network.formation.isJoining && !wasAnnouncing) && demote()
        if !wasAnnouncing, !isDemoted { exchange.announce(asks: false) }
        if !node.cluster.holdings.isSpread || !wasAnnouncing { publish() }
    }

    private func publish() {
        isViewOutdated = false
        let version = node.cluster.holdings.version
        exchange.publish(waits: waits)
        if node.cluster.holdings.version != version { network.notify(.holdingsChanged) }
    }

    // MARK: Changing phases

    private func enter(_ next: Holding) {
        probe("a move enters its next phase")
        if !next.unconfirmed.isEmpty, replicator.announcing.pausedFences == nil { pause() }
        let cut = replicator.stability.cut
        let former = holdings.logged
        // Raise the cut of each partition that has its base. A base covers the node's cut, but a join that found
        // nothing new has left the partition's cut unchanged.
        next.takingClients.intersection(former.unconfirmed).forEach { partition in
            replicator.executor.slice(of: partition) { node.partitions[partition].pointee.causal.raiseCut(to: cut) }
        }
        former.held.subtracting(next.held).forEach { partition in
            replicator.repair.removeAll(partition: partition)
            replicator.held.removeAll(partition: partition)
        }
        holdings.logged = next
        replicator.releaseBarriers(
            Moment(unixMilliseconds: replicator.executor.context.pointee.nowMilliseconds, monotonicMilliseconds: 0))
        guard node.backlog.log != nil else { return }
        replicator.executor.enter(.holds(next, cut: cut))
        holdings.pendingPosition = node.backlog.end
        if !faults.contains(.actsBeforeDisk) { network.actions.append(.syncLog) }
    }

    /// Freezes this node's stable cut and the fences that it announces. The node's fences cover writes that an
    /// unconfirmed partition may lack, and a deletion under a later cut would remove those writes without having seen
    /// them.
    private func pause() {
        guard !faults.contains(.neverPauses) else { return }
        replicator.announcing.pausedFences = replicator.fences
        replicator.stability.isPaused = true
    }

    /// Makes the logged holding this node's own, and announces it. With `asks`, the peers must report their version
    /// vectors again.
    private func apply(asks: Bool) {
        let former = holdings.own
        let next = holdings.logged
        guard next != former else { return }
        for partition in 0..<Slots.partitionCount where next[partition] != former[partition] {
            replicator.executor.slice(of: partition) { node.partitions[partition].pointee.phase = next[partition] }
            leaving.sinceMilliseconds[partition] = nil
            leaving.awaitingQuotas.remove(partition)
            baseLinks[partition] = nil
            holdings.based.remove(partition)
            if !next[partition].isHeld { discards.append((partition, PartitionDiscard())) }
        }
        holdings.own = next
        if next.unconfirmed.isEmpty {
            replicator.announcing.pausedFences = nil
            replicator.stability.isPaused = false
        }
        replicator.adoptsCuts = true
        exchange.announce(asks: asks || !next.held.isSubset(of: former.held))
        publish()
        if !next.partitions(in: .leaving).isSubset(of: former.partitions(in: .leaving)) {
            leaving.version = node.cluster.holdings.version
        }
        nextReview = .distantPast
        if !plan.isEmpty, !isMoving { log(.notice, "finished moving partitions: this node holds \(next)") }
    }

    /// Applies a holding without waiting for the disk. Only for changes that promise the peers nothing.
    private func changeAtOnce(to next: Holding) {
        replicator.longMerges.awaitMerges { _ in true }
        _ = node.cluster.holdings.prepareToLog(next, isUrgent: true)
        enter(next)
        apply(asks: true)
        while !discards.isEmpty { freeDropped() }
    }

    /// Gives up the empty partitions except the shared one, and marks the others as filling: data that a joiner has
    /// loaded, or that a restored directory has, may lack writes up to the stable cut. Returns whether anything
    /// changed.
    private func demote() -> Bool {
        if doubt.take() == .forgotten { holdings.hasForgottenPartitions = true }
        var next = holdings.own
        for partition in next.held.array where partition != Holding.sharedPartition {
            next[partition] = replicator.executor.versions(partition).stamps.isEmpty ? .absent : .filling
        }
        guard next != holdings.own else { return false }
        // Close the links on which states are on their way. These were requested before the stable cut was paused, so
        // they cannot serve as bases.
        for link in network.downstreams where replicator.repair.count(link: link.number) > 0 { network.close(link) }
        probe("a node demotes the partitions that it started with")
        changeAtOnce(to: next)
        return true
    }

    /// The node has abandoned its cluster, and is about to discard all data.
    private func startOver() {
        if !holdings.logged.isEverything || !holdings.own.isEverything { changeAtOnce(to: .everything) }
        holdings = MemberHoldings()
        doubt = nil
        waits = []
        leaving = LeavingTimes()
        publish()
    }

    private func freeDropped() {
        for _ in 0..<Self.discardSlicesPerTurn {
            guard case (let partition, var progress)? = discards.popLast() else { return }
            if !replicator.executor.discard(&progress, partition) { discards.append((partition, progress)) }
        }
    }

    // MARK: Fetching

    /// For each filling partition without a base, asks a holder that can give one: if possible a holder of this region
    /// that has little to send.
    private func requestBases(_ now: Moment) {
        for partition in holdings.filling.subtracting(holdings.based).array {
            if let number = baseLinks[partition], replicator.repair.isNeeded(partition: partition, link: number) {
                continue
            }
            func cost(_ link: PeerLink) -> (Int, Int) {
                (link.peer?.region == settings.region ? 0 : 1, replicator.repair.count(link: link.number))
            }
            let sources = network.downstreams.filter { self.replicator.bases(on: $0).contains(partition) }
            guard let source = sources.min(by: { cost($0) < cost($1) }) else {
                // No peer can give a base, so ask the origins of the held frames for the writes that precede those
                // frames.
                if !replicator.repair.isNeeded(partition: partition) {
                    replicator.requestGaps(partition, answeredBy: nil, now)
                }
                continue
            }
            baseLinks[partition] = source.number
            replicator.repair.insert(
                RepairPlan.Need(
                    partition: partition, link: source.number, wanted: VersionVector(), isOfOrigin: false,
                    due: now.monotonic))
        }
    }

    /// Asks the other holders for the writes of a silent member. A peer's heartbeat would not show that it has more of
    /// them, because the silent member's fence no longer advances anywhere.
    private func relay(_ now: Moment) {
        guard holdings.isSpread, now.monotonic >= nextRelay else { return }
        nextRelay = now.monotonic + settings.timing.gapMilliseconds
        isViewOutdated = true
        let members = network.members.present.map(\.replica)
        let interval = HeartbeatPace.intervalMilliseconds(isBusy: false, memberCount: members.count, settings)
        let oldest = now.unixMilliseconds - settings.timing.gapMilliseconds - interval
        let isSilent = members.contains {
            $0 != replica && replicator.fences[$0].unixMilliseconds < oldest && !replicator.isCatchingUp($0, now)
        }
        guard isSilent else { return }
        for link in exchange.relayLinks where link.receiving.comparison.isFinished {
            link.send(.versionsRequest)
        }
    }
}
