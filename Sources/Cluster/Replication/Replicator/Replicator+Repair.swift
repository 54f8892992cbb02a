/// Catch-up by state transfer: compares version vectors, and requests states.
///
/// A peer reports the version vectors of all its partitions when a link starts, when this node has fallen out of its
/// backlog, and on request. If one is ahead, this node requests the partition's state and sends its own vector. Writes
/// that may still arrive as frames are requested only after a delay.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

extension Replicator {
    /// Handles a peer's version report.
    func receive(_ report: VersionsReport, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        checkOwnWrites(in: report, of: peer)
        guard link.isEstablished else { return }
        keepFormerPromise(in: report.applied)
        // Until the peer has answered for a new partition, its stream may have skipped frames of it.
        let unstreamed = link.receiving.comparison.coversHolding ? PartitionSet() : network.holdings.own.unconfirmed
        link.receiving.comparison.receive(report, confirmed: link.receiving.question.theirs?.confirmed ?? .all)
        for entry in report.partitions where network.holdings.receives(entry.partition) {
            let here = executor.versions(entry.partition)
            var isOfOrigin = false
            var mayCome = true
            var leads = false
            for stamp in entry.versions.stamps where stamp > here[stamp.replica] {
                if stamp <= fences[stamp.replica] { complainOfFence(stamp, here, entry.partition) }
                if stamp.replica == peer.replica {
                    // The peer's own missing writes arrive in its stream, unless the stream restarted after them.
                    if link.receiving.isResumed, !unstreamed.contains(entry.partition) { continue }
                    isOfOrigin = true
                    if !link.receiving.isResumed { mayCome = false }
                } else if network.downstream(from: stamp.replica) == nil {
                    mayCome = false
                }
                leads = true
            }
            guard leads else { continue }
            let due = now.monotonic + (mayCome ? settings.timing.gapMilliseconds : 0)
            repair.insert(
                RepairPlan.Need(
                    partition: entry.partition, link: link.number, wanted: entry.versions, isOfOrigin: isOfOrigin,
                    due: due))
        }
        network.notify(.versionsReported(report, link))
        // From now on, all of the peer's own writes arrive in its stream.
        link.receiving.isResumed = true
        finishComparison(link, now)
        noteProgress(link, now)
    }

    /// Logs a violated fence: a peer has a write that this node lacks but considers applied. Catch-up would not fetch
    /// it, and no digest would reveal it.
    private func complainOfFence(_ stamp: Stamp, _ here: VersionVector, _ partition: Int) {
        guard stamp.replica != replica, network.holdings.own[partition].isComplete,
            brokenFences.insert(stamp.replica).inserted
        else { return }
        log(
            .error,
            "partition \(partition) lacks writes of replica \(stamp.replica) that count as applied (fence "
                + "\(fences[stamp.replica]), peer at \(stamp), this node at \(here[stamp.replica])). Restart this node "
                + "with an empty data directory, and please report this bug")
    }

    /// Whether a replica's own stream is far behind but progressing, so that its writes need not be fetched elsewhere.
    func isCatchingUp(_ replica: Replica, _ now: Moment) -> Bool {
        let gap = settings.timing.gapMilliseconds
        guard let link = network.downstream(from: replica), !hasHoles(link) else { return false }
        return link.receiving.appliedAt > now.monotonic - gap
            && fences[replica].unixMilliseconds < now.unixMilliseconds - gap
    }

    /// Whether all of a need's writes are arriving as frames. A node that is recovering its own writes does not wait
    /// for them.
    private func isComing(_ need: RepairPlan.Need, from catchingUp: [Replica]) -> Bool {
        guard !catchingUp.isEmpty, !need.isOfOrigin, !need.wanted.stamps.isEmpty else { return false }
        let here = executor.versions(need.partition)
        return need.wanted.stamps.allSatisfy { $0 <= here[$0.replica] || catchingUp.contains($0.replica) }
    }

    /// Records that writes of this partition are missing from the link's stream, so that its state is requested after
    /// `delay`. If `end`, the last missing stamp, is known, the state of any peer can fill the gap.
    func need(
        _ partition: Int, upTo end: Stamp? = nil, _ link: PeerLink, renews: Bool, _ now: Moment,
        inMilliseconds delay: Int64 = 0
    ) {
        repair.insert(
            RepairPlan.Need(
                partition: partition, link: link.number, wanted: VersionVector(end.map { [$0] } ?? []),
                isOfOrigin: true,
                due: now.monotonic + delay), renews: renews)
    }

    /// Sends the requests that are due.
    func askForStates(_ now: Moment) {
        node.memory.unmergedBytes.store(repair.unmergedBytes, ordering: .relaxed)
        guard !repair.isEmpty else { return }
        let catchingUp = recovery.isAsking ? [] : network.peers.map(\.identity.replica).filter { isCatchingUp($0, now) }
        let waiting = postponed.union(executor.busyPartitions)
        let due = repair.takeDue(
            now: now.monotonic, isOpen: { self.network.link($0)?.isEstablished == true },
            isCovered: { self.executor.versions($0.partition).covers($0.wanted) },
            isAhead: { $0.wanted.stamps.contains { self.network.isTooFarAhead($0, now) } },
            isComing: { waiting.contains($0.partition) || self.isComing($0, from: catchingUp) })
        for (need, request) in due {
            guard let link = network.link(need.link) else { continue }
            var body = ByteBuffer(capacity: 256)
            executor.stateRequest(need.partition).encode(to: &body)
            link.send(.stateRequest(request: request, partition: need.partition, body: body.view))
        }
        for link in network.downstreams {
            finishComparison(link, now)
            noteProgress(link, now)
        }
    }

    func receive(_ phase: HoldingPhase, floor: Stamp, request: UInt64, _ link: PeerLink, _ now: Moment) {
        if phase.isHeld {
            link.receiving.question.stateSource = (phase, floor)
            return
        }
        probe("a requested partition has been dropped")
        repair.cancel(request: request, link: link.number)
        finishComparison(link, now)
        noteProgress(link, now)
    }

    /// Requests the partition's state from the origin of each first held frame whose predecessor is missing.
    func requestGaps(_ partition: Int, answeredBy link: PeerLink?, _ now: Moment) {
        for head in held.heads(partition: partition)
        where !held.isBehindBarrier(partition: partition, origin: head.origin) {
            let isGap = head.bytes.withView { bytes in
                guard let header = try? FrameCodec.decode(bytes).header else { return false }
                return executor.versions(partition)[header.origin] < header.prev
            }
            guard isGap, let source = network.downstream(from: head.origin) else { continue }
            probe("a gap remains before held frames")
            // If the origin's own state did not fill the gap, the missing frames are in flight.
            let delay = source === link ? settings.timing.gapMilliseconds : 0
            need(partition, source, renews: true, now, inMilliseconds: delay)
        }
    }

    /// Ends the comparison once this node has all writes of the peer's version report. It then adopts the report's
    /// fences of third nodes, if the peer had confirmed every partition that this node holds.
    func finishComparison(_ link: PeerLink, _ now: Moment) {
        guard link.receiving.comparison.isCatchingUp, !repair.isNeeded(link: link.number, ofOrigin: false),
            let known = link.receiving.comparison.finish(), link.receiving.comparison.coversHolding
        else { return }
        if let peer = link.peer { finishDepartures(with: peer.replica) }
        // A partition that the peer confirmed after its report may have lacked writes that the report's fences cover.
        let confirmedThen = faults.contains(.takesEarlierFences) ? .all : link.receiving.comparison.confirmedAtReport
        guard hasConfirmedAll(link), coversOwnPartitions(confirmedThen) else { return }
        // The peer's own writes were left to its stream, which may be behind or have jumped since. Its own fence comes
        // with its heartbeats, in order with the frames.
        for stamp in known.stamps where stamp.replica != replica && stamp.replica != link.peerReplica {
            fences.advance(to: stamp)
        }
        adoptsCuts = true
    }

    /// Whether the peer has confirmed every partition that this node holds. Its fences are valid only for the
    /// partitions that it has confirmed.
    private func hasConfirmedAll(_ link: PeerLink) -> Bool {
        coversOwnPartitions(link.receiving.question.theirs?.confirmed ?? .all)
    }

    private func coversOwnPartitions(_ confirmed: PartitionSet) -> Bool {
        faults.contains(.takesAnyFences) || network.holdings.own.held.isSubset(of: confirmed)
    }

    /// Requests a peer's version report if its fence for some replica has been ahead of the local one for a while.
    func askAboutLeads(_ applied: VersionVector, _ link: PeerLink, _ now: Moment) {
        guard now.monotonic >= link.receiving.nextLead, hasConfirmedAll(link) else { return }
        let late = UInt64(settings.timing.gapMilliseconds) << Stamp.counterBits
        let leads = applied.stamps.contains {
            $0.replica != replica && network.members.current($0.replica)?.status.isGone != true
                && $0.tick > fences[$0.replica].tick &+ late && !isCatchingUp($0.replica, now)
        }
        guard leads, link.receiving.comparison.isFinished else { return }
        link.receiving.nextLead = now.monotonic + settings.timing.gapMilliseconds
        link.send(.versionsRequest)
    }
}
