/// Fences, heartbeats and the cuts that follow from them.
import Base
import Engine
import NodeState
import Replication

extension Replicator {
    /// From the first peer on, what only this node has is not stable.
    func startCountingPartitions() {
        guard !isCounting else { return }
        isCounting = true
        for partition in 0..<Slots.partitionCount { executor.startCounting(partition) }
    }

    /// Promises to write nothing more up to now, in any partition, and tells every peer, behind everything that
    /// was written before.
    func beat(_ now: Moment) {
        pace.beat(position: node.backlog.end, framesApplied: network.counters.framesApplied, settings, now)
        network.notify(.heartbeatDue)
        guard isCounting else { return }
        raiseFences(now)
        clock.latestMomentMilliseconds = executor.latestMomentMilliseconds()
        raiseFencesOfGone()
        enterFences()
        pace.skip(to: node.backlog.end)
        // Whatever was written up to the fence stands before this position.
        let position = node.backlog.end
        recount()
        onDisk.fences.note(fences, at: position)
        onDisk.cut.note(stability.cut, at: position)
        // Members that a former run met are in the table and counted: nothing is stable without them.
        guard network.hasEverMet || network.formation.hasFounded else { return }
        let announced = announcedFences
        stability.note(applied: announced, cut: announcedCut, by: replica)
        adoptsCuts = true
        var heartbeat = Heartbeat(unixMilliseconds: now.unixMilliseconds)
        heartbeat.fenceTick = recovery.isAsking ? 0 : fences[replica].tick
        heartbeat.position = position
        heartbeat.applied = announced.stamps.map { AppliedFence($0.replica, tick: $0.tick) }
        heartbeat.cut = announcedCut
        heartbeat.counted = ownCounted
        network.annotate(&heartbeat, now)
        #if DEBUG
            if faults.contains(.heartbeatOutOfBand) {
                for link in network.downstreams { link.send(.heartbeat(heartbeat)) }
                return
            }
        #endif
        for link in network.upstreams {
            sendSign(of: heartbeat, link)
            // One that still waits is nearer to being sent than this one.
            guard link.sending.heartbeat == nil else { continue }
            link.sending.heartbeat = heartbeat
            link.sending.heartbeatBulkEnd = link.bulk.end
        }
    }

    /// What we tell others that we have applied: what would still be here after a crash.
    private var announcedFences: VersionVector {
        guard let log = node.backlog.log, !faults.contains(.announcesUnsynced) else { return fences }
        onDisk.fences.advance(to: log.durablePosition)
        return onDisk.fences.latest
    }

    /// The cut by which others may settle: they take it that we had nothing of theirs left to hear up to there, also when we
    /// come back from a crash.
    private var announcedCut: Stamp {
        guard let log = node.backlog.log, !faults.contains(.announcesUnsynced) else { return stability.cut }
        onDisk.cut.advance(to: log.durablePosition)
        return onDisk.cut.latest
    }

    /// A node that does not know its own past cannot promise that nothing of it is still to come: no fence then, 0.
    private func raiseFences(_ now: Moment) {
        // A fence drives the clocks of all partitions to it: not to a time that our own clock is wrong about.
        if recovery.isAsking || clock.isRefused { return }
        let sinceEpoch = UInt64(max(now.unixMilliseconds - Stamp.epochMilliseconds, 0))
        let tick = max(min(sinceEpoch << Stamp.counterBits, reservedTick), fences[replica].tick)
        for partition in 0..<Slots.partitionCount { executor.raiseFence(partition, tick: tick) }
        fences.advance(to: Stamp(tick: tick, replica: replica))
        network.membership.noteFence(fences[replica])
    }

    /// A departed replica that no member counts sends nothing more, so its fence follows the lowest fence of those counted.
    /// A node that takes up its name again writes above every cut.
    private func raiseFencesOfGone() {
        let counted = stability.counted
        // Alone we have compared with no peer.
        guard counted.contains(where: { $0 != replica }) else { return }
        guard let lowest = counted.map({ fences[$0].tick }).min(), lowest > 0,
            !faults.contains(.leavesFencesOfGone)
        else { return }
        for gone in network.members.replicas where network.members.current(gone)?.status.isGone == true {
            if counted.contains(gone) || network.members.isForcedOut(gone) { continue }
            fences.advance(to: Stamp(tick: lowest, replica: gone))
        }
    }

    /// A life after a crash begins where the stamps end that this one has reserved: what is promised beyond, it would
    /// not keep.
    private var reservedTick: UInt64 {
        guard let lease = node.backlog.log?.leaseMilliseconds, lease != .max else { return .max }
        return UInt64(max(lease - Stamp.epochMilliseconds, 0)) << Stamp.counterBits
    }

    /// A fence that a former life of this replica gave holds for this one too, whatever its clock says now. And a cut
    /// beyond our own fence is of before its sender counted us: it has gone by all the sender's fences and no later one,
    /// and what we write is to be later than that, too.
    func keepFormerPromise(_ heartbeat: Heartbeat) {
        keepFormerPromise(in: heartbeat.applied)
        guard heartbeat.cut.tick > max(fences[replica].tick, recovery.promisedTick) else { return }
        writeLater(than: max(heartbeat.cut.tick, heartbeat.fenceTick))
    }

    /// What a peer has applied of ours, on its disk or not; under whatever name, because we may go on under one that has
    /// been used before.
    func keepFormerPromise(in applied: [AppliedFence]) {
        // Members that do not count a joiner yet may settle up to any fence of the peer that has let it in.
        let isNew = recovery.isAsking && (network.formation.isJoining || !recovery.hadPeers)
        let former = applied.filter { isNew || $0.replica.node == replica.node }.map(\.tick).max() ?? 0
        if former > max(fences[replica].tick, recovery.promisedTick) { writeLater(than: former) }
    }

    private func writeLater(than tick: UInt64) {
        recovery.promise(tick)
        node.backlog.log?.reserve(Stamp(tick: tick, replica: replica))
        for partition in 0..<Slots.partitionCount { executor.raiseFence(partition, tick: tick) }
    }

    /// A heartbeat whose sender has nothing missing here.
    func take(_ heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        if heartbeat.fenceTick > 0 { fences.advance(to: Stamp(tick: heartbeat.fenceTick, replica: peer.replica)) }
        let applied = VersionVector(heartbeat.applied.map { Stamp(tick: $0.tick, replica: $0.replica) })
        recount()
        promoteJoiners()
        closeDepartures()
        stability.note(applied: applied, cut: heartbeat.cut, by: peer.replica)
        if heartbeat.fenceTick > 0 { stability.confirm(applied: applied, by: peer.replica) }
        adoptsCuts = true
        // Without a fence it says nothing of how far its stream has come, and one that has waited is older than its time.
        let behind = fences[peer.replica]
        let lag = max(
            now.unixMilliseconds - (behind.isZero ? heartbeat.unixMilliseconds : behind.unixMilliseconds), 0)
        link.receiving.lagMilliseconds = lag
        askAboutLeads(applied, link, now)
        network.notify(.heartbeatApplied(heartbeat, link))
    }

    /// What is announced is on the disk, and so are the fences themselves: others settle by them, and after a crash this
    /// node has to see that it has whatever they have settled.
    private func enterFences() {
        guard node.backlog.log != nil else { return }
        noteNews()
        if onDisk.cutsEntered.lacks(cut: stability.cut, fences: fences), !faults.contains(.forgetsFences) {
            enterCuts()
        }
    }

    /// Now and then, so that a log that is replayed need not keep the history of all it holds; not where nothing has
    /// been entered that they have not passed yet.
    private func enterSettleCut() {
        guard node.backlog.log != nil else { return }
        noteNews()
        let now = executor.context.pointee.nowMilliseconds
        if onDisk.cutsEntered.lacks(settleCut: stability.settleCut, nowMilliseconds: now) { enterCuts() }
    }

    private func noteNews() {
        guard node.backlog.end != onDisk.cutsEntered.position else { return }
        let latest = max(executor.context.pointee.nowMilliseconds, executor.latestMomentMilliseconds())
        onDisk.cutsEntered.noteNews(upTo: node.backlog.end, latestMilliseconds: latest)
    }

    private func enterCuts() {
        executor.enter(.cuts(cut: stability.cut, settleCut: stability.settleCut, fences: fences))
        onDisk.cutsEntered.note(
            stability, fences: fences, position: node.backlog.end,
            nowMilliseconds: executor.context.pointee.nowMilliseconds)
    }

    /// Hands the cuts down to the partitions, and lets them forget what they allow.
    func settle() {
        guard adoptsCuts else { return }
        adoptsCuts = false
        enterSettleCut()
        let shared = stability.shared(
            by: replica, with: network.links.compactMap { $0.isEstablished ? $0.peer?.replica : nil })
        let progress = stability.progress
        for partition in 0..<Slots.partitionCount {
            executor.adopt(
                partition, cut: stability.cut, settleCut: stability.settleCut, fences: fences, members: progress,
                shared: shared)
        }
        if !held.isEmpty {
            let now = Moment(unixMilliseconds: executor.context.pointee.nowMilliseconds, monotonicMilliseconds: 0)
            for partition in held.occupied { retry(partition, now) }
        }
    }
}
