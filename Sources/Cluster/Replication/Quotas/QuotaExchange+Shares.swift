/// Decides when a node may use its share of quotas, and when the others may take it over.
///
/// A joining node is admitted when every node has reported reducing its own share. An admitted node holds a lease: it
/// may spend while a majority has acknowledged one of its heartbeats within `quota-isolation`. A majority that has
/// expelled it therefore knows, that much later, that it has stopped, and retires it with one change of the member
/// table and no per-key work.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// The peer thread's state for deciding this node's share of the quotas.
struct Shares {
    var roster: QuotaRoster
    var holders: [Shareholder] = []
    var tableVersion: UInt64?
    /// By link number: the peer's latest share report that lists any node.
    var reports: [Int: ShareReport] = [:]
    /// By node id: when the spending lease that this node got from that peer's last acknowledgement ends.
    var promises: [UInt8: Moment] = [:]
    /// By node id of a departed node: since when no member has counted it. Its retirement is timed from then.
    var shutOutMilliseconds: [UInt8: Int64] = [:]
    /// Nil while the format level allows no takeover.
    var ownNotices: OwnNotices?
    /// The rows whose notice of takeovers lists this node as unaware.
    var unawareRows: [MemberEntry] = []
    /// The rows among those whose frames this node has, once its log is durable up to the position.
    var learned: (rows: [MemberEntry], position: UInt64)?
    /// The meter state left by the previous process.
    var meters: RecoveredState.Meters
    /// The process has booked its meters and is stopping.
    var isClosed = false
    var wasIsolated = false
    /// The wall clock minus the raw clock, when the `QuotaRest` times were computed.
    var clockOffsetMilliseconds = Int64.min / 2
}

extension QuotaExchange {
    func startShares(_ now: Moment) {
        if shares.roster.own.node != nodeID || network.formation.hasJoined {
            let faults = shares.roster.faults
            let reports = shares.reports
            shares = Shares(roster: QuotaRoster(alone: nodeID, isAdmitted: false), meters: .known)
            shares.roster.faults = faults
            shares.reports = reports
        }
        shares.tableVersion = nil
        shares.roster.startMilliseconds = now.rawMilliseconds
        if shares.meters != .known, !shares.roster.faults.contains(.noRestAfterCrash) {
            shares.roster.unbookedRest = unbookedRest(now)
            node.quotas.noteUnbookedUse(raw: now.rawMilliseconds)
        }
        // A node that never had peers records no loss: an operator who restores the only node has accepted the
        // rollback.
        if shares.meters == .lostWithLog && replicator.recovery.hadPeers { noteLoss(now) }
        if case .spendingSkipped(let unixMilliseconds) = shares.meters {
            noteLoss(now)
            shares.roster.shareRest = rest(since: unixMilliseconds, now)
        }
        if (0..<Slots.partitionCount).contains(where: { replicator.executor.hasQuotaLedgers($0) }) {
            node.quotas.isUsed.store(true, ordering: .relaxed)
        }
        reviewShares(now)
    }

    /// Updates the roster of quota shares. Call for each heartbeat before raising the fences. Raising them locks each
    /// partition in turn, so all spending under an older roster has then ended, and any frames that record it are sent
    /// before the heartbeat.
    func reviewShares(_ now: Moment) {
        if isClockSetBack(now) {
            // Restart the waiting periods, which may have appeared to be over only because the clock was ahead.
            shares.roster.shareRest = nil
            for index in shares.roster.members.indices { shares.roster.members[index].retirement = nil }
        }
        shares.clockOffsetMilliseconds = now.unixMilliseconds - now.rawMilliseconds
        if ownHolder?.hasUnnotedLoss == true { noteLoss(now) }
        admitWhenAllMadeRoom(now)
        stateLease(now)
        extendLease(now)
        retireStoppedNodes(now)
        confirmNotices()
        advanceOwnNotices(now)
        publishRoster(now)
    }

    func isClockSetBack(_ now: Moment) -> Bool {
        now.unixMilliseconds - now.rawMilliseconds < shares.clockOffsetMilliseconds
            - QuotaTime.stepMillisecondsMin
    }

    /// Calls `reviewShares` if this node cannot spend, because it is not admitted or has no lease. A peer's message may
    /// have changed that.
    func reviewSharesIfHindered(_ now: Moment) {
        if !shares.roster.isAdmitted || !hasLease(now) { reviewShares(now) }
    }

    func annotate(_ heartbeat: inout Heartbeat, _ now: Moment) {
        var report = ShareReport()
        // A node that has not found its cluster yet cannot report that it has reduced its share for joiners.
        let makesRoom = isFounder || ownHolder?.isAdmitted == true || hasHeardMostSeeds
        report.nodes = shares.roster.members.filter { $0.retirement == nil }.map(\.owner.node)
            .filter { makesRoom || $0 == nodeID }
        report.hasUnbookedUse = node.quotas.hasUnbookedUse(raw: now.rawMilliseconds)
        report.isolationMilliseconds = settings.timing.quotaIsolationMilliseconds
        heartbeat.shares = report
    }

    /// Updates what `shares` derives from the member table.
    func followTable() {
        guard shares.tableVersion != network.members.version else { return }
        shares.holders = network.members.shareholders(own: network.identity)
        shares.unawareRows = network.members.entries.filter { $0.shares.takeovers.unaware.contains(nodeID) }
        shares.tableVersion = network.members.version
    }

    var holders: [Shareholder] {
        followTable()
        return shares.holders
    }

    var ownHolder: Shareholder? { holders.first { $0.node == nodeID } }
    var otherHolders: [Shareholder] { holders.filter { $0.node != nodeID && $0.presence != .retired } }

    /// Whether this node has all that the present members had when they last reported their versions.
    var hasCaughtUpWithAll: Bool {
        replicator.departures.isEmpty && otherHolders.allSatisfy { $0.replica == nil || toldLink($0) != nil }
    }

    func raiseOwnRecord(_ raise: (inout MemberShares) -> Void) {
        let own = network.identity
        if network.members.raiseShares(where: { $0.replica == own.replica && $0.incarnation == own.incarnation }, raise)
        {
            network.broadcastMembers()
        }
    }

    private func latestMilliseconds(_ now: Moment) -> Int64 {
        max(now.unixMilliseconds, replicator.executor.latestMomentMilliseconds())
    }

    private func rest(since unixMilliseconds: Int64, _ now: Moment) -> QuotaRest {
        QuotaRest(since: unixMilliseconds, wall: now.unixMilliseconds, raw: now.rawMilliseconds)
    }

    private func unbookedRest(_ now: Moment) -> QuotaRest {
        // Start from the latest known time, including the peers' clocks as their fences show them.
        let latest = replicator.fences.stamps.reduce(latestMilliseconds(now)) { max($0, $1.unixMilliseconds) }
        var rest = rest(since: latest, now)
        rest.leadMilliseconds = 0
        return rest
    }

    /// Records a data loss in the member table. The node then spends nothing of a rate quota for one of its periods,
    /// and has no share of the existing budgets.
    private func noteLoss(_ now: Moment) {
        let before =
            network.members.entries.filter { $0.node == nodeID }.map(\.shares.admittedMilliseconds).max()
            ?? 0
        let time = max(latestMilliseconds(now), before + 1)
        raiseOwnRecord { $0.forgotMilliseconds = time }
    }

    // MARK: admission

    /// This node was started without peers, so it owned every quota entirely.
    private var isFounder: Bool {
        settings.seeds.isEmpty && !replicator.recovery.hadPeers && !network.formation.hasJoined
            && (ownHolder?.record.forgotMilliseconds ?? 0) == 0
    }

    /// Whether this node and the seeds that it has caught up with are a majority of all seeds and itself. Seeds that
    /// have not answered may form a cluster of their own.
    private var hasHeardMostSeeds: Bool {
        // Joiners that have dialled this node must not outvote its configured seeds.
        let hasFoundCluster = otherHolders.contains { $0.isAdmitted }
        let seeds = network.targets.filter { !$0.isSelf && !network.isDeserted($0) && ($0.isSeed || hasFoundCluster) }
        return 2 * (seeds.count(where: { replicator.hasTold($0) }) + 1) > seeds.count + 1
    }

    /// The link from a member, if this node has caught up with that member's version report and its stream.
    func toldLink(_ holder: Shareholder) -> PeerLink? {
        holder.replica.flatMap { network.downstream(from: $0) }.flatMap {
            replicator.hasShownAll($0) && !replicator.hasHoles($0) ? $0 : nil
        }
    }

    private func report(_ link: PeerLink) -> ShareReport? { shares.reports[link.number] }

    private func admitWhenAllMadeRoom(_ now: Moment) {
        guard let own = ownHolder, !own.isAdmitted, own.replica != nil, holders.count > 1 else { return }
        if !isFounder {
            let reports = otherHolders.compactMap { $0.hasUnnotedLoss ? nil : toldLink($0).flatMap(report) }
            // Every member must have reduced its share, not only a majority: one that has not heard of this node still
            // spends its former share.
            let haveAll =
                reports.count { $0.nodes.contains(nodeID) } == otherHolders.count && replicator.departures.isEmpty
                && hasHeardMostSeeds
            guard !replicator.recovery.isAsking, haveAll || shares.roster.faults.contains(.admitsNewcomerAtOnce) else {
                return
            }
            // No ledger shows what the members have just spent of rate quotas with short periods, so this node waits
            // out a period.
            if reports.contains(where: \.hasUnbookedUse) { shares.roster.unbookedRest = unbookedRest(now) }
        }
        let unseen =
            network.members.entries.map { max($0.shares.forgotMilliseconds, $0.shares.retiredMilliseconds) }.max() ?? 0
        raiseOwnRecord {
            $0.admittedMilliseconds = max(now.unixMilliseconds, own.record.forgotMilliseconds + 1)
            $0.restsFromMilliseconds = unseen
        }
    }

    // MARK: isolation

    /// Records that `peer` has acknowledged the heartbeat sent at `sent`, which counts towards this node's spending
    /// lease for `quota-isolation` from then.
    func notePromise(of peer: PeerIdentity, since sent: Moment, _ now: Moment) {
        guard let report = network.downstream(from: peer.replica).flatMap(report) else { return }
        let length = min(report.isolationMilliseconds, settings.timing.quotaIsolationMilliseconds)
        shares.promises[peer.node] = sent.advanced(byMilliseconds: length)
        reviewSharesIfHindered(now)
    }

    private func hasLease(_ now: Moment) -> Bool {
        node.quotas.hasLease(raw: now.rawMilliseconds, wall: now.unixMilliseconds)
    }

    /// Writes this node's `quota-isolation` into its row, which reaches a peer before the heartbeats that it answers.
    private func stateLease(_ now: Moment) {
        let length = settings.timing.quotaIsolationMilliseconds
        guard node.backlog.formatLevel >= .third, !otherHolders.isEmpty, let former = ownHolder?.record.lease,
            former.lengthMilliseconds != length
        else { return }
        let time = max(now.unixMilliseconds, former.statedMilliseconds + 1)
        raiseOwnRecord { $0.lease = LeaseStatement(lengthMilliseconds: length, statedMilliseconds: time) }
    }

    private func extendLease(_ now: Moment) {
        let length = settings.timing.quotaIsolationMilliseconds
        let had = hasLease(now)
        let own = now.advanced(byMilliseconds: length)
        let promises =
            ([(node: nodeID, until: own)]
            + otherHolders.compactMap { holder in
                shares.promises[holder.node].flatMap { holder.replica == nil ? nil : (node: holder.node, until: $0) }
            }).sorted { $0.until.rawMilliseconds > $1.until.rawMilliseconds }
        // The promises are ordered latest first, so the lease ends with the one that completes a majority.
        if isFounder || ownHolder?.isAdmitted == true, missedNotice == nil,
            let last = promises.indices.first(where: { holders.hasMajority(of: promises[...$0].map(\.node)) })
        {
            node.quotas.extendLease(
                raw: promises[last].until.rawMilliseconds, wall: promises[last].until.unixMilliseconds)
        }
        if !had, hasLease(now) { node.quotas.changeCount.add(1, ordering: .sequentiallyConsistent) }
        let isIsolated =
            !hasLease(now)
            && now.rawMilliseconds - shares.roster.startMilliseconds > settings.timing.recoveryMilliseconds * 2
        guard node.quotas.isUsed.load(ordering: .relaxed), !network.membership.isOut,
            exchange(&shares.wasIsolated, with: isIsolated) != isIsolated
        else { return }
        if !isIsolated { return log(.notice, "this node admits strict quotas again") }
        var reason = "no majority has answered within quota-isolation"
        if let row = missedNotice { reason = "it may lack the writes in which node \(row.node) took over a share" }
        if !shares.roster.isAdmitted { reason = "not every member has released a share for it" }
        log(
            .warning,
            "this node denies strict rate quotas: \(reason). Restore the links, or run A2.EXPEL id DEAD for each "
                + "node that has stopped for good"
        )
    }

    // MARK: retirement

    private func retireStoppedNodes(_ now: Moment) {
        for holder in otherHolders {
            guard case .gone(let isOff) = holder.presence else {
                shares.shutOutMilliseconds[holder.node] = nil
                continue
            }
            let present = otherHolders.filter { $0.replica != nil }
            let agreeing = present.compactMap { $0.replica.flatMap { network.downstream(from: $0) } }.filter { link in
                link.receiving.announcedCounted?.contains { network.members.current($0)?.node == holder.node } == false
            }
            // A member that still counts the node could renew its lease, so the wait begins when none does. The members
            // must be a majority, or the node could get its lease from the others.
            guard agreeing.count == present.count, !network.membership.isOut,
                isOff || holders.hasMajority(of: present.map(\.node) + [nodeID])
            else { continue }
            let since = shares.shutOutMilliseconds[holder.node] ?? now.rawMilliseconds
            shares.shutOutMilliseconds[holder.node] = since
            let longest = agreeing.reduce(
                max(settings.timing.quotaIsolationMilliseconds, holder.record.lease.lengthMilliseconds)
            ) {
                max($0, report($1)?.isolationMilliseconds ?? .max)
            }
            let hasStopped = Double(now.rawMilliseconds - since) > Double(longest) * QuotaRule.driftFactor
            guard isOff || hasStopped || shares.roster.faults.contains(.retiresAtOnce) else { continue }
            let time = latestMilliseconds(now)
            shares.shutOutMilliseconds[holder.node] = nil
            network.members.raiseShares(where: { $0.node == holder.node }) { $0.retiredMilliseconds = time }
            network.broadcastMembers()
            if node.quotas.isUsed.load(ordering: .relaxed) {
                log(
                    .notice,
                    "node \(holder.node) has stopped: its share of each rate quota passes to the other members after one "
                        + "window"
                )
            }
        }
    }

    // MARK: spread data

    func note(_ holding: Holding, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, let holder = holders.first(where: { $0.node == peer.node }) else { return }
        copies.note(
            holding, of: peer, isQuestion: link.isUpstream,
            hasHadLoss: holder.hasUnnotedLoss || holder.record.forgotMilliseconds > 0)
        guard network.holdings.isSpread,
            let index = shares.roster.members.firstIndex(where: { $0.owner.node == peer.node }),
            shares.roster.arrivals != nil
        else {
            return publishRoster(now)
        }
        shares.roster.members[index].copies = copies.copies(of: holder, now)
        node.quotas.roster = shares.roster
    }

    func keepAbsentHoldings() {
        guard network.holdings.isSpread || !network.holdings.ofAbsentMembers.isEmpty else { return }
        let linked = Set(network.links.filter(\.isEstablished).compactMap(\.peer?.node))
        var absent: [UInt8: Holding] = [:]
        for holder in otherHolders where !linked.contains(holder.node) {
            absent[holder.node] = copies.lastHolding(of: holder.node)
        }
        if exchange(&network.holdings.ofAbsentMembers, with: absent) != absent { network.keepCluster() }
    }

    private func noteCopies(in roster: inout QuotaRoster, _ now: Moment) {
        let own = network.holdings.own
        let former = shares.roster.members.first { $0.owner.node == nodeID }?.copies.complete ?? .all
        var arrivals = roster.arrivals ?? [:]
        let arrived = own.complete.subtracting(former)
        let rest = arrived.isEmpty ? nil : unbookedRest(now)
        arrived.forEach { partition in
            arrivals[partition] = rest
            if replicator.executor.hasQuotaLedgers(partition) { node.quotas.isUsed.store(true, ordering: .relaxed) }
        }
        roster.arrivals = arrivals
        guard network.holdings.isSpread else { return }
        for (index, holder) in holders.enumerated() {
            guard holder.node == nodeID else {
                roster.members[index].copies = copies.copies(of: holder, now)
                continue
            }
            roster.members[index].copies.complete = own.complete
        }
    }

    func publishRoster(_ now: Moment) {
        guard let own = ownHolder else { return }
        var roster = shares.roster
        let forgets = roster.faults.contains(.trustsEmptyDisk)
        roster.own = forgets ? QuotaOwner(own.node) : own.owner
        roster.isAdmitted =
            (own.isAdmitted
                || holders.count == 1 && network.targets.allSatisfy(\.isSelf) && !network.formation.hasJoined)
            && !shares.isClosed
        if own.record.restsFromMilliseconds > (roster.shareRest?.unixMilliseconds ?? 0), !forgets {
            roster.shareRest = rest(since: own.record.restsFromMilliseconds, now)
        }
        roster.members = holders.map { holder in
            var member = QuotaRoster.Member(holder.node == own.node ? roster.own : holder.owner)
            member.mayInherit = holder.isAdmitted
            member.isReachable =
                holder.replica.map { network.downstream(from: $0) != nil && network.peer($0)?.upstream != nil } ?? false
            member.isDead = holder.replica.flatMap { network.detector.condition(of: $0) } == .dead
            guard holder.presence == .retired, holder.node != own.node else { return member }
            member.hasLeftInOrder = holder.hasLeftInOrder
            member.retirement = shares.roster.members.first { $0.owner == holder.owner }?.retirement
            // Wait until this node has all members' data, because some of the retired node's transfers may have reached
            // only another member.
            if member.retirement == nil, hasCaughtUpWithAll {
                member.retirement = rest(since: holder.record.retiredMilliseconds, now)
            }
            return member
        }
        roster.knownTakeovers = areAllLeasesStated ? shares.ownNotices?.known : nil
        roster.reachesMajority = isMajority {
            network.downstream(from: $0) != nil && network.detector.condition(of: $0) == .alive
        }
        if network.holdings.isAnnouncing { noteCopies(in: &roster, now) }
        shares.roster = roster
        node.quotas.roster = roster
    }
}

extension Moment {
    fileprivate func advanced(byMilliseconds length: Int64) -> Moment {
        Moment(
            machine: unix + length, monotonic: monotonic + length, raw: raw + length, clusterLead: nil)
    }
}
