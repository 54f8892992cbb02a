/// The upstream side of a link: sends backlog frames and heartbeats to a peer, and the states that it requests.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

private let framesMessageBytesMax = 64 * 1024

extension Replicator {
    /// Call after the handshake. The stream starts at the peer's resume position, or else at the backlog's end.
    func startSending(_ link: PeerLink, resume: UInt64?, _ now: Moment) {
        link.isRemote = link.peer?.region != settings.region
        // A copied directory resumes no stream, because another run on the same copy may have used the same positions
        // for other entries.
        let isCopy = recovery.isCopy && !faults.contains(.resumesFromCopy)
        if let resume, !isCopy, resume >= recovery.resumableFrom, resumeStream(link, from: resume, now) {
            // The peer may resume after writes that it has yet to fetch.
            let known = link.peer.flatMap { node.cluster.acknowledgements.position(.applied, node: $0.node) }
            link.sending.acknowledged = min(resume, known ?? 0)
        } else {
            link.sending.cursor = node.backlog.end
            link.send(.jumped(position: link.sending.cursor))
        }
        network.notify(.streamStarted(link))
        sendVersions(link)
    }

    /// Resumes the stream at a backlog position, from the log if necessary. Returns false if neither has it, or state
    /// transfer is cheaper.
    private func resumeStream(_ link: PeerLink, from position: UInt64, _ now: Moment) -> Bool {
        let choice = CatchUp.choose(
            position: position, windowRange: node.backlog.readableRange, places: node.backlog.log?.placesNow,
            dataBytes: UInt64(max(node.memory.storedBytes, 0)))
        switch choice {
        case .backlog:
            link.sending.cursor = position
            return true
        case .log(let place):
            probe("a peer catches up from the log")
            link.sending.cursor = position
            link.sending.fromLog = LogCatchUp(network, from: place.log, now)
            if let peer = link.peer {
                log(.notice, "\(peer.logName) is behind the backlog: starting a partial resync from the log")
            }
            return true
        case .state(let reason):
            if reason != .placeUnknown, reason != .noLog, let peer = link.peer {
                log(.notice, "\(peer.logName) needs a full resync if it lacks any writes: \(reason)")
            }
            return false
        }
    }

    /// Takes the result of a log read for a link. If the read has failed, the peer catches up by state transfer
    /// instead.
    func logRead(link number: Int, _ outcome: LogReadOutcome) {
        guard let link = network.link(number), let catchUp = link.sending.fromLog else { return }
        if !catchUp.finishRead(outcome, link) { jump(link) }
    }

    /// Sends a due heartbeat, one message of frames and one of a state, so that neither starves the other. Returns
    /// whether any frames or state were sent.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard link.isUpstream else { return false }
        sendHeartbeat(link, now)
        let hasFrames = link.stream.isEmpty ? sendNextFrames(link, now) : network.sendPiece(of: .stream, link)
        acknowledger.requestIfDue(on: link, now)
        let hasState =
            link.bulk.isEmpty ? StateService(network).serve(link, executor) : network.sendPiece(of: .bulk, link)
        return hasFrames || hasState
    }

    private func sendNextFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        link.sending.awaitsEntry = false
        if link.sending.cursor < network.pace.remoteEnd, RegionRelay(network).leavesFramesToRelay(link, now) {
            return false
        }
        let place = link.streamPlace
        guard var frame = link.sending.largeFrame.take() else {
            return link.sending.fromLog.map { $0.send(on: link, now) } ?? sendFrames(link, now)
        }
        let piece = frame.takePiece()
        if frame.isSent { link.sending.cursor = frame.next } else { link.sending.largeFrame = frame }
        withExtendedLifetime(frame) { send(piece, count: 0, from: place, on: link, now) }
        return true
    }

    private func send(_ frames: ByteView, count: UInt64, from place: StreamPlace, on link: PeerLink, _ now: Moment) {
        if !frames.isEmpty {
            network.pace.noteFramesSent(count: Int(count))
            if handOver == nil { RegionRelay(network).share(frames, count: count, from: place, through: link, now) }
        }
        link.send(.frames(position: link.sending.cursor, frames: frames))
        link.sending.framesSent &+= count
        link.sending.notePositionSent()
    }

    /// The position that all linked peers have acknowledged, and whether a member has no link.
    private var peersProgress: (acknowledged: UInt64, isPeerAway: Bool) {
        let linked = Array(network.upstreams)
        return (
            linked.map(\.sending.acknowledged).min() ?? node.backlog.end,
            network.members.present.count { $0.node != nodeID } > linked.count
        )
    }

    /// Frees the large frames that no link needs any more.
    func releaseLargeFrames() {
        guard node.backlog.largeFrameBytes > 0 else { return }
        let (acknowledged, isPeerAway) = peersProgress
        node.backlog.releaseLargeFrames(acknowledged: acknowledged, isPeerAway: isPeerAway)
    }

    /// Tells the backlog which entries to keep in memory for peers. A peer whose link breaks catches up from the log;
    /// on a node without a log, it needs every entry that it has not acknowledged.
    func keepBacklogForPeers() {
        guard node.backlog.log == nil else {
            let cursors = Array(network.upstreams).map(\.sending.cursor)
            // Under a memory limit, a peer that is far behind reads the log too.
            let limitBytes = node.memory.limitBytes
            let keptBytesMax = limitBytes > 0 ? UInt64(max(limitBytes / 32, 8 << 20)) : .max
            let end = node.backlog.end
            return node.backlog.keepForPeers(from: max(cursors.min() ?? end, end - min(keptBytesMax, end)))
        }
        let (acknowledged, isPeerAway) = peersProgress
        node.backlog.keepForPeers(from: isPeerAway ? 0 : acknowledged)
    }

    /// Sends the pending heartbeat once all earlier frames and states have been sent.
    private func sendHeartbeat(_ link: PeerLink, _ now: Moment) {
        guard isHeartbeatNext(link) || faults.contains(.fenceBeforeFrames), var heartbeat = link.sending.heartbeat
        else { return }
        link.sending.heartbeat = nil
        // Set the time when sending: a large value may have delayed the heartbeat for minutes, and the peer compares
        // clocks by this field.
        heartbeat.unixMilliseconds = now.machine.milliseconds
        heartbeat.counted = ownCounted
        link.send(.heartbeat(heartbeat))
        link.sending.filter.isPositionDue = true
        link.sending.unechoed = link.sending.unechoed.suffix(63) + [now]
    }

    /// Sends a liveness-only heartbeat to a peer whose real ones are queued after log chunks or a large value. It has
    /// the members' health and the counted replicas, but no fence or progress, which must follow all earlier writes.
    func sendSign(of heartbeat: Heartbeat, _ link: PeerLink) {
        guard link.sending.fromLog != nil || link.sending.heartbeat != nil,
            link.unsentByteCount < LogCatchUp.chunkBytes
        else { return }
        var sign = heartbeat.sign
        sign.position = link.sending.cursor
        link.send(.heartbeat(sign))
    }

    private func isHeartbeatNext(_ link: PeerLink) -> Bool {
        guard let heartbeat = link.sending.heartbeat else { return false }
        return link.sending.cursor >= heartbeat.position && link.stream.isEmpty
            && link.bulk.sentEnd >= link.sending.heartbeatBulkEnd
    }

    /// Sends one message of frames, stopping at a pending heartbeat's position. Returns whether anything was sent.
    private func sendFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        let heartbeatPosition = link.sending.heartbeat?.position ?? .max
        let limit = min(
            heartbeatPosition > link.sending.cursor ? heartbeatPosition : .max, network.sendableEnd(on: link))
        guard link.sending.cursor < limit || link.sending.owesPosition else { return false }
        let place = link.streamPlace
        let backlog = node.backlog
        var isLost = false
        while link.sending.cursor < limit, outgoing.count < framesMessageBytesMax {
            if case let next = link.sending.filter.nextCandidate(from: link.sending.cursor), next > link.sending.cursor
            {
                link.sending.cursor = min(next, limit)
                link.sending.owesPosition = true
                continue
            }
            let before = outgoing.count
            switch backlog.read(at: link.sending.cursor, into: &outgoing) {
            case .frame(let next):
                link.sending.cursor = next
                link.sending.filter.apply(to: &outgoing, from: before)
                if outgoing.count == before { link.sending.owesPosition = true }
                continue
            case .largeFrame(let records, let next):
                let partition = FrameCodec.partition(ofOwn: outgoing.view.dropFirst(before))
                guard link.sending.filter.wanted.contains(partition) else {
                    outgoing.truncate(to: before)
                    link.sending.cursor = next
                    link.sending.owesPosition = true
                    continue
                }
                link.sending.largeFrame = OutgoingFrame(records: records, next: next)
            case .skipped(let next):
                link.sending.cursor = next
                link.sending.owesPosition = true
                continue
            case .end: link.sending.awaitsEntry = true
            case .lost: isLost = true
            }
            break
        }
        let hasMessage = !outgoing.isEmpty || link.sending.owesPosition && maySayPosition(link)
        if hasMessage {
            send(outgoing.view, count: UInt64(FrameCodec.count(outgoing.view)), from: place, on: link, now)
        }
        outgoing.removeAll()
        outgoing.shrink(to: 4 * framesMessageBytesMax)
        if isLost, !resumeStream(link, from: link.sending.cursor, now) { jump(link) }
        return hasMessage
    }

    /// Whether to send the stream's position without any frames. The peer must learn it even if the backlog had nothing
    /// for it, because clients may wait for its acknowledgement. The position is sent before a heartbeat, and otherwise
    /// at most once a millisecond if `isPositionWanted`.
    private func maySayPosition(_ link: PeerLink) -> Bool {
        // Recovered own writes are not in the stream, so no peer may resume after them without a version report.
        if recovery.isAsking, !recovery.isWhole {
            link.sending.owesPosition = false
            return false
        }
        let now = executor.context.pointee.nowMilliseconds
        if !isHeartbeatNext(link) {
            guard isPositionWanted(link), link.sending.positionSaidMilliseconds != now else { return false }
        }
        link.sending.positionSaidMilliseconds = now
        return true
    }

    func isPositionWanted(_ link: PeerLink) -> Bool {
        link.sending.filter.isPositionDue || network.pace.isAwaited && !link.sending.filter.isActive
            || node.cluster.acknowledgements.awaitedPosition > link.sending.filter.sentPosition
    }

    /// Moves the link's stream to the backlog's end, so that the peer catches up by state transfer. Call when neither
    /// the backlog nor the log can supply the peer's next frames.
    func jump(_ link: PeerLink) {
        probe("the backlog overruns a peer")
        link.sending.fromLog?.end(link)
        link.sending.largeFrame = nil
        link.sending.cursor = node.backlog.end
        link.sending.heartbeat = nil
        link.send(.jumped(position: link.sending.cursor))
        sendVersions(link)
        if let peer = link.peer {
            log(
                .warning,
                "\(peer.logName) is behind the backlog: starting a full resync. If this repeats, check the link's "
                    + "bandwidth or raise --window-bytes")
        }
    }

    /// Sends the peer a version report before the next fence, because the stream does not carry all local writes.
    func scheduleVersionReport(_ link: PeerLink) {
        link.sending.heartbeat = nil
        if link.sending.fromLog != nil { return jump(link) }
        link.send(.jumped(position: link.sending.cursor))
        sendVersions(link)
    }

    /// Sends the version vectors of the partitions that both hold, and the fences, which are captured first.
    func sendVersions(_ link: PeerLink) {
        let applied = fences.stamps.map { AppliedFence($0.replica, tick: $0.tick) }
        var partitions: [PartitionVersions] = []
        for partition in network.holdings.own.held.intersection(link.sending.filter.wanted).array {
            let versions = executor.versions(partition)
            if !versions.stamps.isEmpty {
                partitions.append(PartitionVersions(partition: partition, versions: versions))
            }
        }
        if network.holdings.isAnnouncing { link.send(.floors(network.holdings.floors)) }
        let isComplete = network.formation.isMember && !network.membership.isOut
        var report = VersionsReport(applied: applied, partitions: partitions, isComplete: isComplete)
        report.holdingNumber = link.sending.filter.number
        network.sendRevealing(.versions(report), on: link)
    }
}
