/// The downstream side of a link: receives a peer's frames and heartbeats.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2Options
import A2PeerWire

extension Replicator {
    /// Call after the handshake. The peer's stream follows.
    func startReceiving(_ link: PeerLink, resume: UInt64?) {
        // Drop the peer's held frames if some belong to transactions. The new stream resends them completely and in
        // order, whereas some may have been dropped here for lack of room.
        if let origin = link.peerReplica, held.hasGrouped(origin: origin) { held.removeAll(origin: origin) }
        // A stream that resumes after gaps keeps the loaded partitions up to date, and the version report shows the rest.
        let applied = resume.map { min($0, link.peerReplica.flatMap(network.peer)?.resumePosition ?? 0) }
        link.receiving.isResumed = resume != nil && applied == resume
        link.receiving.receivedPosition = resume ?? 0
        link.receiving.appliedPosition = applied ?? 0
        link.receiving.comparison.restart()
    }

    func receiveJump(_ link: PeerLink, to position: UInt64) {
        guard let peer = link.peer else { return }
        link.receiving.isResumed = false
        link.receiving.comparison.restart()
        link.receiving.incomingFrame = IncomingFrame()
        staged.discard(executor) { number, _ in number == link.number }
        // The held frames may be from a run that crashed and lost them. The next version report says what exists.
        held.removeAll(origin: peer.replica)
        link.receiving.receivedPosition = position
        guard position < link.receiving.appliedPosition else { return }
        // The peer's directory was rolled back, and its backlog with it. Old positions would acknowledge new writes.
        link.receiving.appliedPosition = 0
        link.receiving.durable = DurableProgress(0)
        probe("a peer's backlog was rolled back")
        network.forgetResumePoint(of: peer.replica)
    }

    func receiveFrames(_ link: PeerLink, position: UInt64, _ bytes: ByteView, _ now: Moment) {
        let startTicks = executor.locking.ticks()
        guard link.receiving.incomingFrame.receive(bytes, { acceptBatch($0, link, now) }) else { return }
        acknowledger.load.mergingTicks &+= executor.locking.ticks() &- startTicks
        executor.writeStreamReceipts()
        guard position >= link.receiving.receivedPosition else {
            return network.fail(link, "a backlog position lower than the previous one")
        }
        link.receiving.receivedPosition = position
        noteProgress(link, now)
    }

    /// Merges or holds the whole frames at the start of `bytes`, in parallel if possible. Returns the number of bytes
    /// consumed; nil if the link must close.
    private func acceptBatch(_ bytes: ByteView, _ link: PeerLink, _ now: Moment) -> Int? {
        if node.memory.isFullOfMerges { executor.evictForPeers() }
        let fetch = node.memory.hasTier ? executor.fetchColdValues(forFrames: bytes) : nil
        defer { withExtendedLifetime(fetch) {} }
        guard let parallel, parallel.mayDivide(byteCount: bytes.count), let origin = link.peerReplica, faults.isEmpty,
            !stallsFrames, case let rules = laneRules(origin: origin, now),
            let outcome = parallel.merge(bytes, beside: &executor, rules: rules)
        else { return acceptWholeFrames(bytes, link, now) }
        let count = UInt64(outcome.appliedCount)
        network.counters.framesReceived &+= count
        network.counters.framesApplied &+= count
        network.counters.framesMergedInParallel &+= count
        link.receiving.framesReceived &+= count
        link.receiving.framesApplied &+= count
        if count > 0 { link.receiving.appliedAt = now.monotonic }
        for place in outcome.left where acceptWholeFrames(bytes.slice(place.lowerBound, place.count), link, now) == nil
        {
            return nil
        }
        return acceptWholeFrames(bytes.dropFirst(outcome.byteCount), link, now).map { outcome.byteCount + $0 }
    }

    private func laneRules(origin: Replica, _ now: Moment) -> LaneRules {
        let received = network.holdings.received
        return LaneRules(
            origin: origin, partitions: held.isEmpty ? received : received.subtracting(PartitionSet(held.occupied)),
            latestStamp: network.clock.latestFollowed(now), level: network.settings.readableLevel,
            bounds: network.settings.bounds)
    }

    private func acceptWholeFrames(_ bytes: ByteView, _ link: PeerLink, _ now: Moment) -> Int? {
        var rest = bytes
        var prefetcher = FramePrefetcher()
        let partitions = network.node.partitions
        let locking = executor.locking
        while !rest.isEmpty {
            prefetcher.prepare(rest, partitions, locking)
            do throws(FrameCodec.Failure) {
                let frame = try FrameCodec.decode(rest, upTo: network.settings.readableLevel)
                guard
                    accept(
                        frame.header, records: frame.records, bytes: rest.slice(0, frame.byteCount), link: link,
                        now: now)
                else { return nil }
                rest = rest.dropFirst(frame.byteCount)
                if !staged.isEmpty { staged.discard(executor) { number, _ in number == link.number } }
            } catch {
                guard error == .incomplete else {
                    if error == .malformed, let author = link.peerReplica {
                        noteUndecodable(nil, of: author, now)
                        network.forgetResumePoint(of: author)
                    }
                    network.fail(link, "a malformed frame: \(error)")
                    return nil
                }
                // The stream is making progress, so the frame need not be fetched from another peer: see `isCatchingUp`.
                link.receiving.appliedAt = now.monotonic
                if let (partition, stamp, records) = FrameCodec.peekLarge(rest), mayStage(in: partition) {
                    staged.stage(records, stamp: stamp, partition: partition, link: link.number, executor)
                }
                break
            }
        }
        return bytes.count - rest.count
    }

    /// Whether large frames are staged for this partition. One without clients needs no staging, and its memory may be
    /// replaced by that of a base.
    func mayStage(in partition: Int) -> Bool { network.holdings.own[partition].takesClients }

    /// Merges one frame. Returns nil if it is postponed to a later turn, which also postpones the partition's later
    /// frames.
    @inline(always)
    private func merge(_ header: FrameHeader, records: ByteView, bytes: ByteView, link: Int) -> MergeOutcome? {
        if postponed.contains(header.partition) { return nil }
        var outcome = executor.receiveUnlessParked(
            header, records: records, bytes: bytes,
            workBytesMax: network.settings.bounds.workBytesMax(forFrame: records))
        if outcome == .takesLong { outcome = mergeLong(header, records: records, bytes: bytes, link: link) }
        if outcome == nil { postponed.insert(header.partition) }
        return outcome
    }

    /// Returns nil if no slot is free, or the merge still runs. The frame is then held like any other that is postponed,
    /// and its retry finds it applied.
    @inline(never)
    private func mergeLong(_ header: FrameHeader, records: ByteView, bytes: ByteView, link: Int) -> MergeOutcome? {
        if let malformed = longMerges.malformedFrame, malformed == (header.partition, header.stamp) {
            return .malformed
        }
        guard longMerges.hasFreeSlot else { return nil }
        let stages = records.count >= settings.bounds.stagedFrameBytesMin && mayStage(in: header.partition)
        let frame =
            stages ? staged.take(records, stamp: header.stamp, partition: header.partition, link: link, executor) : nil
        // No merge may outlast the log.
        let patience = handOver == nil ? settings.bounds.mergePatienceMilliseconds : nil
        return longMerges.merge(
            LargeBody(copying: bytes), header, staged: frame, patienceMilliseconds: patience, beside: &executor)
    }

    /// Takes the outcomes of the long merges that have ended. Call before each full turn, so that the protocols which
    /// wait for the end of all merges can act before the next one starts.
    func finishLongMerges(_ now: Moment) {
        while let outcome = longMerges.takeOutcome(beside: &executor) {
            switch outcome {
            case .state(let state, let report): finishJoin(of: state, report, now)
            case .frame(let partition, let stamp, let outcome):
                if outcome == .applied { network.counters.framesApplied &+= 1 }
                if outcome == .malformed { longMerges.malformedFrame = (partition, stamp) }
            }
        }
    }

    func retryPostponed(_ now: Moment) {
        guard !postponed.isEmpty, case let free = postponed.subtracting(executor.busyPartitions), !free.isEmpty else {
            return
        }
        postponed = postponed.subtracting(free)
        free.forEach {
            retry($0, now)
            requestGaps($0, answeredBy: nil, now)
        }
        for link in network.downstreams { noteProgress(link, now) }
    }

    /// Applies a frame, or holds it. Returns false if the link must close.
    private func accept(
        _ header: FrameHeader, records: ByteView, bytes: ByteView, link: PeerLink, now: Moment
    ) -> Bool {
        network.counters.framesReceived &+= 1
        link.receiving.framesReceived &+= 1
        guard header.origin == link.peerReplica else {
            network.fail(link, "a frame of another replica, \(header.origin)")
            return false
        }
        guard network.holdings.receives(header.partition) else { return true }
        if stallsFrames || lacksRoom(for: records), header.partition != StoredUsers.partition {
            leaveToState(header, link, now)
            return true
        }
        if network.isTooFarAhead(header.stamp, now) {
            probe("a frame is ahead of the clock")
            network.counters.framesAhead &+= 1
            hold(header, bytes: bytes, link: link, now: now)
            return true
        }
        if header.isGrouped, held.barriers.stop(header, records: records),
            !executor.versions(header.partition).covers(header.stamp)
        {
            hold(header, bytes: bytes, link: link, now: now)
            return true
        }
        return apply(header, records: records, bytes: bytes, link: link, now: now)
    }

    @inline(always)
    private func apply(
        _ header: FrameHeader, records: ByteView, bytes: ByteView, link: PeerLink, now: Moment
    ) -> Bool {
        var header = header
        if network.faults.contains(.ignoresPrevious) {
            header.prev = executor.versions(header.partition)[header.origin]
        }
        switch merge(header, records: records, bytes: bytes, link: link.number) {
        case .applied:
            network.counters.framesApplied &+= 1
            link.receiving.framesApplied &+= 1
            link.receiving.appliedAt = now.monotonic
            if !held.isEmpty { retry(header.partition, now) }
        case .duplicate:
            network.counters.duplicates &+= 1
            link.receiving.framesApplied &+= 1
            link.receiving.appliedAt = now.monotonic
        case .gap:
            network.counters.gaps &+= 1
            hold(header, bytes: bytes, link: link, now: now)
            // The base of a filling partition closes the gap; see `Moves`.
            if !held.isBehindBarrier(partition: header.partition, origin: header.origin),
                !network.holdings.filling.subtracting(network.holdings.based).contains(header.partition)
            {
                need(header.partition, upTo: header.stamp, link, renews: false, now)
            }
        case .waitsForCut, .takesLong, nil:
            hold(header, bytes: bytes, link: link, now: now)
        case .fork:
            probe("two histories of one replica meet")
            network.counters.forks &+= 1
            log(
                .error,
                "partition \(header.partition): a frame of replica \(header.origin) from \(header.prev) to "
                    + "\(header.stamp) overlaps applied writes (\(executor.versions(header.partition)[header.origin])): "
                    + "two nodes write as this replica, or it has lost writes. Its link is closed; restart that node with "
                    + "an empty data directory")
            link.send(
                .refuse(
                    Refusal(
                        .otherHistory,
                        "two nodes write as replica \(header.origin), or it has lost writes. It rejects writes: restart it "
                            + "with an empty data directory to rejoin")))
            network.close(link)
            return false
        case .malformed:
            noteUndecodable(.write(partition: header.partition, stamp: header.stamp), of: header.origin, now)
            need(header.partition, upTo: header.stamp, link, renews: true, now)
        }
        return true
    }

    /// Reports a frame that cannot be decoded, in the health state and at most every ten seconds in the log. Its
    /// checksum is right, so resending would not help; the write has to come from its author's state.
    @inline(never)
    private func noteUndecodable(_ write: Culprit?, of author: Replica, _ now: Moment) {
        probe("a frame cannot be decoded")
        let steady = now.monotonic
        let former = node.health.undecodableFrame.withLock { exchange(&$0, with: (write, author, steady)) }
        if let former, steady - former.time < 10_000 { return }
        log(
            .error,
            "\(write?.description ?? "a write of " + author.label) cannot be decoded, so this node fetches its author's data "
                + "instead. Run BGSAVE there before it restarts, and report this bug; see a2 help crashes")
    }

    /// Whether peers' frames are refused for lack of memory. That includes a cache that rejects writes, since an
    /// eviction is a write too. Such a cache still accepts state transfers, which remove about as much as they add.
    private var stallsFrames: Bool {
        guard node.memory.isFullOfMerges else { return false }
        return node.memory.stallsPeers || !node.memory.hasTier && !executor.takesWrites
    }

    /// Whether a large frame does not fit into memory. Small frames always fit, because the limit of the data has a
    /// margin for them.
    @inline(__always)
    private func lacksRoom(for records: ByteView) -> Bool {
        records.count > MemoryGrant.ungrantedBytesMax && records.count > node.memory.roomForPeersBytes
    }

    /// Drops a frame that does not fit into memory, and requests the partition's state instead. A frame that waited
    /// would also hold up the deletions after it. The caller exempts the partition with users and settings.
    @inline(never)
    private func leaveToState(_ header: FrameHeader, _ link: PeerLink, _ now: Moment) {
        guard !executor.versions(header.partition).covers(header.stamp) else { return }
        probe("a frame does not fit into memory")
        need(header.partition, upTo: header.stamp, link, renews: true, now)
    }

    private func hold(_ header: FrameHeader, bytes: ByteView, link: PeerLink, now: Moment) {
        let bytesMax = node.memory.share(of: .heldFrames)
        let awaitsState = repair.isRequested(partition: header.partition)
        if !held.insert(bytes, header, bytesMax: bytesMax, awaitsState: awaitsState) {
            probe("a frame cannot be held")
            // The frame is dropped; any state requested from now on includes it.
            need(header.partition, upTo: header.stamp, link, renews: true, now)
        }
    }

    /// Tries again to apply a partition's held frames. Call when a write that they wait for may have arrived.
    func retry(_ partition: Int, _ now: Moment) {
        guard !held.isEmpty(partition: partition) else { return }
        retryHeldFrames(partition, now)
        releaseBarriers(now)
    }

    func releaseBarriers(_ now: Moment) {
        while let released = held.advanceBarrier() {
            probe("a barrier releases held frames")
            retryHeldFrames(released, now)
            requestGaps(released, answeredBy: nil, now)
        }
    }

    private func retryHeldFrames(_ partition: Int, _ now: Moment) {
        var dropped: [Replica] = []
        let barriers = held.barriers
        held.retry(partition: partition) { bytes in
            bytes.withView { bytes in
                guard let frame = try? FrameCodec.decode(bytes) else { return true }
                if executor.versions(partition).covers(frame.header.stamp) { return true }
                if network.isTooFarAhead(frame.header.stamp, now) { return false }
                if barriers.stop(frame.header, records: frame.records) { return false }
                switch merge(frame.header, records: frame.records, bytes: bytes, link: -1) {
                case .applied:
                    network.counters.framesApplied &+= 1
                    return true
                case .duplicate: return true
                // Drop the frame, and fetch the partition's state from the frame's origin instead.
                case .malformed:
                    noteUndecodable(
                        .write(partition: partition, stamp: frame.header.stamp), of: frame.header.origin, now)
                    fallthrough
                case .fork:
                    dropped.append(frame.header.origin)
                    return true
                case .gap, .waitsForCut, .takesLong, nil: return false
                }
            }
        }
        for origin in dropped {
            if let source = network.downstream(from: origin) { need(partition, source, renews: true, now) }
        }
    }

    /// Whether any of the peer's own writes is missing. Until they arrive, its heartbeats cannot be accepted.
    func hasHoles(_ link: PeerLink) -> Bool {
        guard let peer = link.peerReplica else { return true }
        // A heartbeat must not overtake a state either, because that has to be joined under the earlier cut.
        if !longMerges.isIdle, longMerges.hasWork(of: peer) { return true }
        if held.isEmpty, repair.isEmpty { return link.receiving.comparison.awaitsReport }
        let filling = network.holdings.filling
        return link.receiving.comparison.awaitsReport || held.count(origin: peer, except: filling) > 0
            || repair.isNeeded(link: link.number, ofOrigin: true, except: filling)
    }

    /// If none of the peer's own writes is missing, advances the applied position and accepts a deferred heartbeat.
    /// Call after anything that may have filled a link's last gap.
    func noteProgress(_ link: PeerLink, _ now: Moment) {
        guard !hasHoles(link) else { return noteResumePointWithGaps(link) }
        network.notify(.streamApplied(link))
        link.receiving.appliedPosition = link.receiving.receivedPosition
        link.receiving.framesApplied = link.receiving.framesReceived
        if let peer = link.peerReplica {
            network.change(peer) {
                $0.resumePosition = link.receiving.appliedPosition
                $0.resumeWithGaps = nil
            }
        }
        guard let heartbeat = link.receiving.heartbeat else { return }
        link.receiving.heartbeat = nil
        take(heartbeat, link, now)
    }

    /// Lets the next link continue the stream where this one is. Otherwise a resync under writes would have to fetch its
    /// finished partitions again. Release 0.12 would take that position for an acknowledgement.
    private func noteResumePointWithGaps(_ link: PeerLink) {
        guard link.isEstablished, let peer = link.peerReplica, network.format.level >= .fourth else { return }
        let position = link.receiving.receivedPosition
        network.change(peer) { $0.resumeWithGaps = position > link.receiving.appliedPosition ? position : nil }
    }

    func receive(_ heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        link.receiving.echoUnixMilliseconds = heartbeat.unixMilliseconds
        link.receiving.owesAcknowledgement = true
        if exchange(&link.receiving.announcedCounted, with: heartbeat.counted) != heartbeat.counted { recount() }
        keepFormerPromise(heartbeat)
        network.observe(heartbeat, link, now)
        date(heartbeat, link, now)
        network.notify(.heartbeatReceived(heartbeat, link))
        // Accepting the fence would announce that all of the peer's writes up to it are here, and the members would
        // settle them. So the heartbeat waits for the missing ones. A later one replaces it, unless that has no fence.
        if hasHoles(link), !faults.contains(.heartbeatInSpiteOfHoles) {
            if heartbeat.fenceTick > 0 || link.receiving.heartbeat == nil { link.receiving.heartbeat = heartbeat }
        } else {
            take(heartbeat, link, now)
        }
    }
}
