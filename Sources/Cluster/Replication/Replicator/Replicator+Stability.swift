/// Causal stability: fences, heartbeats, and the cuts derived from them.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

extension Replicator {
    /// Leaves standalone mode at the first peer: writes that only this node has are no longer stable.
    func startCountingPartitions() {
        guard !isCounting else { return }
        isCounting = true
        for partition in 0..<Slots.partitionCount { executor.startCounting(partition) }
    }

    /// Raises this node's fence to the current time in all partitions, and queues it for every peer after all earlier
    /// writes.
    func beat(_ now: Moment) {
        pace.beat(
            position: node.backlog.end, framesApplied: network.counters.framesApplied,
            memberCount: stability.counted.count, settings, now)
        network.notify(.heartbeatDue)
        // Only the date of a later entry tells an undo that the last seconds of the log occur twice.
        if clock.noteTime(now) {
            noteNews()
            enterCuts()
        }
        guard isCounting else { return }
        raiseFences(now)
        keepBacklogForPeers()
        clock.latestStamp = UnixTime(milliseconds: executor.latestMomentMilliseconds())
        raiseFencesOfGone()
        enterFences()
        pace.skip(to: node.backlog.end)
        // All writes up to the fence are before this position.
        let position = node.backlog.end
        network.pace.flush(upTo: position)
        if isLarge { reviewMembers() } else { recount() }
        // Peers discard history up to what this node announces, so it announces only what a crash cannot undo.
        let durablePosition = faults.contains(.announcesUnsynced) ? nil : node.backlog.log?.durablePosition
        let (announced, announcedCut) = announcing.advance(
            fences: fences, of: replica, cut: min(stability.cut, adoptedCut), at: position,
            durablePosition: durablePosition)
        // Members that an earlier run met are in the table and counted, so nothing is stable without them.
        guard network.hasEverMet || network.formation.hasFounded else { return }
        stability.note(applied: announced, cut: announcedCut, by: replica)
        adoptsCuts = true
        var heartbeat = Heartbeat(unixMilliseconds: now.machine.milliseconds)
        heartbeat.fenceTick = recovery.isAsking ? 0 : fences[replica].tick
        heartbeat.position = position
        heartbeat.applied = announced.stamps.map { AppliedFence($0.replica, tick: $0.tick) }
        heartbeat.cut = announcedCut
        heartbeat.counted = ownCounted
        network.annotate(&heartbeat, now)
        network.detector.expectAnswers()
        #if DEBUG
            if faults.contains(.heartbeatOutOfBand) {
                for link in network.downstreams { link.send(.heartbeat(heartbeat)) }
                return
            }
        #endif
        for link in network.upstreams {
            sendSign(of: heartbeat, link)
            // Keep a pending heartbeat, because it will be sent sooner than this one.
            guard link.sending.heartbeat == nil else { continue }
            link.sending.heartbeat = heartbeat
            link.sending.heartbeatBulkEnd = link.bulk.end
        }
    }

    /// Raises this node's fence to the current time in all partitions, but not beyond the clock lease. Does nothing
    /// while the node is recovering its own writes, since it cannot promise that none is outstanding.
    private func raiseFences(_ now: Moment) {
        if recovery.isAsking || !mayRaiseFence { return }
        let sinceEpoch = UInt64(max(now.unixMilliseconds - Stamp.epochMilliseconds, 0))
        let tick = max(min(sinceEpoch << Stamp.counterBits, reservedTick), fences[replica].tick)
        guard executor.raiseFences(tick: tick) else { return }
        fences.advance(to: Stamp(tick: tick, replica: replica))
        network.membership.noteFence(fences[replica])
    }

    /// A departed replica that no member counts sends nothing more, so its fence follows the lowest fence of those
    /// counted. A node that reuses its replica id writes above every cut.
    private func raiseFencesOfGone() {
        let counted = stability.counted
        // A node that counts only itself has compared with no peer.
        guard counted.contains(where: { $0 != replica }) else { return }
        guard let lowest = counted.map({ fences[$0].tick }).min(), lowest > 0,
            !faults.contains(.leavesFencesOfGone)
        else { return }
        for gone in network.members.replicas where network.members.current(gone)?.status.isGone == true {
            if counted.contains(gone) || network.members.isForcedOut(gone) { continue }
            fences.advance(to: Stamp(tick: lowest, replica: gone))
        }
    }

    /// The end of the clock lease. After a crash, stamps resume from there, so a fence beyond it could be violated.
    private var reservedTick: UInt64 {
        guard let lease = node.backlog.log?.leaseMilliseconds, lease != .max else { return .max }
        return UInt64(max(lease - Stamp.epochMilliseconds, 0)) << Stamp.counterBits
    }

    /// Raises this node's clocks, so that its next writes break no promise that the heartbeat reveals. A fence from an
    /// earlier run of this replica still binds this run, whatever its clock says now. A cut beyond this node's fence
    /// dates from before its sender counted this node; it is bounded by the sender's fence, and local writes must be
    /// later than that too.
    func keepFormerPromise(_ heartbeat: Heartbeat) {
        keepFormerPromise(in: heartbeat.applied)
        guard heartbeat.cut.tick > max(fences[replica].tick, recovery.promisedTick) else { return }
        writeLater(than: max(heartbeat.cut.tick, heartbeat.fenceTick))
    }

    /// Raises this node's clocks above its own fences that a peer has applied, durably or not. Those of its former
    /// replica ids count too, because the fence of a free id, which it may take next, may have risen as far.
    func keepFormerPromise(in applied: [AppliedFence]) {
        // Members that do not count a joiner yet may settle up to any fence of the peer that admitted it.
        let isNew = recovery.isAsking && (network.formation.isJoining || !recovery.hadPeers)
        let former =
            applied.filter { isNew || network.members.current($0.replica)?.node == nodeID }.map(\.tick).max() ?? 0
        if former > max(fences[replica].tick, recovery.promisedTick) { writeLater(than: former) }
    }

    private func writeLater(than tick: UInt64) {
        probe("a node honours a fence that it did not know")
        recovery.promise(tick)
        node.backlog.log?.reserve(Stamp(tick: tick, replica: replica))
        for partition in 0..<Slots.partitionCount { executor.raiseFence(partition, tick: tick) }
    }

    /// In a large cluster, work that grows with its size is done at this node's heartbeat, not at each of the peers'.
    private var isLarge: Bool { HeartbeatPace.isLarge(memberCount: network.peers.count + 1) }

    private func reviewMembers() {
        recount()
        promoteJoiners()
        closeDepartures()
    }

    /// Records a heartbeat's fence and progress. Call only once none of its sender's own writes is missing here.
    func take(_ heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        if heartbeat.fenceTick > 0 { fences.advance(to: Stamp(tick: heartbeat.fenceTick, replica: peer.replica)) }
        if heartbeat.fenceTick > 0 { link.receiving.question.hasFence = true }
        let applied = VersionVector(heartbeat.applied.map { Stamp(tick: $0.tick, replica: $0.replica) })
        if !isLarge { reviewMembers() }
        stability.note(applied: applied, cut: heartbeat.cut, by: peer.replica)
        if heartbeat.fenceTick > 0 { stability.confirm(applied: applied, by: peer.replica) }
        if !isLarge { adoptsCuts = true }
        noteLag(after: heartbeat, link, now)
        askAboutLeads(applied, link, now)
        network.notify(.heartbeatApplied(heartbeat, link))
    }

    /// Writes the fences and cuts to the log if they have advanced. Peers settle up to the announced fences, so after a
    /// crash this node must know that it has every write up to them.
    private func enterFences() {
        guard node.backlog.log != nil else { return }
        noteNews()
        if announcing.cutsEntered.lacks(cut: stability.cut, fences: fences), !faults.contains(.forgetsFences) {
            enterCuts()
        }
    }

    /// Logs the settle cut periodically, so that replay need not keep all history. Skipped if the logged cut has
    /// already passed every entry.
    private func enterSettleCut() {
        let now = executor.context.pointee.nowMilliseconds
        guard node.backlog.log != nil, announcing.cutsEntered.isOld(nowMilliseconds: now) else { return }
        noteNews()
        if announcing.cutsEntered.lacks(settleCut: stability.settleCut) { enterCuts() }
    }

    private func noteNews() {
        guard node.backlog.end != announcing.cutsEntered.position else { return }
        let latest = max(executor.context.pointee.nowMilliseconds, executor.latestMomentMilliseconds())
        announcing.cutsEntered.noteNews(upTo: node.backlog.end, latestMilliseconds: latest)
    }

    private func enterCuts() {
        executor.enter(.cuts(cut: stability.cut, settleCut: stability.settleCut, fences: fences))
        announcing.cutsEntered.note(
            stability, fences: fences, position: node.backlog.end,
            nowMilliseconds: executor.context.pointee.nowMilliseconds)
    }

    /// Passes the cuts to the partitions, which compact the history that has become stable.
    func settle() {
        guard adoptsCuts else { return }
        adoptsCuts = false
        enterSettleCut()
        let shared = stability.shared(
            by: replica, with: network.links.compactMap { $0.isEstablished ? $0.peer?.replica : nil })
        let progress = stability.progress
        let own = network.holdings.own
        var hasParked = false
        // Commands lock partitions in ascending order. In that order too, a command with many keys would follow this
        // loop, and wait for it at each partition.
        for partition in (faults.contains(.adoptsUnconfirmed) ? own.held : own.complete).array.reversed()
        where network.holdings.receives(partition) {
            let isAdopted = executor.adopt(
                partition, cut: stability.cut, settleCut: stability.settleCut, fences: fences, members: progress,
                shared: shared)
            if !isAdopted { hasParked = true }
        }
        if !hasParked { adoptedCut = stability.cut }
        if !held.isEmpty {
            let now = Moment(unixMilliseconds: executor.context.pointee.nowMilliseconds, monotonicMilliseconds: 0)
            for partition in held.occupied { retry(partition, now) }
        }
    }
}
