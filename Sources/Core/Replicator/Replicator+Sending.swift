/// The upstream's side: our backlog's frames and heartbeats out to a peer, and the states it asks for.
import Base
import Engine
import NodeState
import Replication
import Synchronization

private let framesMessageBytesMax = 64 * 1024

extension Replicator {
    /// The handshake is over: the stream begins where the peer's knowledge of our backlog ends, or now.
    func startSending(_ link: PeerLink, resume: UInt64?, _ now: Moment) {
        // Another run on the same copy may have used the same positions for other entries.
        let isCopy = recovery.isCopy && !faults.contains(.resumesFromCopy)
        if let resume, !isCopy, resume >= recovery.resumableFrom, goOn(link, from: resume, now) {
            link.sending.acknowledged = resume
        } else {
            link.sending.cursor = node.backlog.end
            link.send(.jumped(position: link.sending.cursor))
        }
        network.notify(.streamStarted(link))
        sendVersions(link)
    }

    /// Lets the stream go on from a position of our backlog, also where that is only in the log. False where neither has
    /// it, or the state of what has changed is cheaper.
    private func goOn(_ link: PeerLink, from position: UInt64, _ now: Moment) -> Bool {
        let choice = CatchUp.choose(
            position: position, windowRange: node.backlog.readableRange, places: node.backlog.log?.placesNow,
            dataBytes: UInt64(max(node.memory.dataBytes, 0)))
        switch choice {
        case .backlog:
            link.sending.cursor = position
            return true
        case .log(let place):
            link.sending.cursor = position
            link.sending.fromLog = LogCatchUp(network, from: place.log, now)
            if let peer = link.peer {
                log(.notice, "\(peer.logName) is behind the backlog: starting a partial resync from the log")
            }
            return true
        case .state(let reason):
            if reason != .placeUnknown, reason != .noLog, let peer = link.peer {
                log(.notice, "\(peer.logName) needs a full resync: \(reason)")
            }
            return false
        }
    }

    /// The shell has read a part of the log for a link, or could not.
    func logRead(link number: Int, _ outcome: LogReadOutcome) {
        guard let link = network.link(number), let catchUp = link.sending.fromLog else { return }
        if !catchUp.finishRead(outcome, link) { jump(link) }
    }

    /// Frames and states take turns, so that neither starves the other.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard link.isUpstream else { return false }
        sendHeartbeat(link, now)
        let hasFrames = link.stream.isEmpty ? sendNextFrames(link, now) : network.sendPiece(of: .stream, link)
        let hasState = link.bulk.isEmpty ? serveState(link) : network.sendPiece(of: .bulk, link)
        return hasFrames || hasState
    }

    private func sendNextFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        guard var frame = link.sending.largeFrame.take() else {
            return link.sending.fromLog.map { $0.send(on: link, now) } ?? sendFrames(link, now)
        }
        let piece = frame.takePiece()
        if frame.isSent { link.sending.cursor = frame.next } else { link.sending.largeFrame = frame }
        withExtendedLifetime(frame) { link.send(.frames(position: link.sending.cursor, frames: piece)) }
        return true
    }

    /// Frees the large frames that no link needs any more.
    func releaseLargeFrames() {
        guard node.backlog.largeFrameBytes > 0 else { return }
        let linked = Array(network.upstreams)
        node.backlog.releaseLargeFrames(
            acknowledged: linked.map(\.sending.acknowledged).min() ?? node.backlog.end,
            isPeerAway: network.members.present.count { $0.replica.node != replica.node } > linked.count)
    }

    /// The heartbeat that waits goes out behind all that was written before it, and behind the states that were.
    private func sendHeartbeat(_ link: PeerLink, _ now: Moment) {
        guard isHeartbeatNext(link) || faults.contains(.fenceBeforeFrames), var heartbeat = link.sending.heartbeat
        else { return }
        link.sending.heartbeat = nil
        // A large value may have held it up for minutes: the peer reads our clock by it.
        heartbeat.unixMilliseconds = now.unixMilliseconds
        heartbeat.counted = ownCounted
        link.send(.heartbeat(heartbeat))
        link.sending.unechoed = link.sending.unechoed.suffix(63) + [now]
    }

    /// For a peer whose heartbeats wait behind what is read, or behind a large value: the members' health, and the
    /// replicas that this node counts. No fence, and nothing of what has been applied here: that is told behind
    /// everything that was written before.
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

    /// One message of frames, none from behind a heartbeat that waits for frames. Returns whether there was anything.
    private func sendFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        let heartbeatPosition = link.sending.heartbeat?.position ?? .max
        let limit = min(heartbeatPosition > link.sending.cursor ? heartbeatPosition : .max, network.tellableEnd)
        network.notify(.framesDue)
        guard link.sending.cursor < limit || link.sending.owesPosition else { return false }
        let mark = link.output.pointee.beginFrames()
        let framesStart = link.output.pointee.count
        var isLost = false
        while link.sending.cursor < limit, link.output.pointee.count - mark < framesMessageBytesMax {
            let before = link.output.pointee.count
            switch node.backlog.read(at: link.sending.cursor, into: &link.output.pointee) {
            case .frame(let next):
                link.sending.cursor = next
                let bytes = link.output.pointee.view.dropFirst(before)
                link.sending.framesSent &+= UInt64(FrameCodec.count(bytes))
                continue
            case .largeFrame(let records, let next):
                link.sending.largeFrame = OutgoingFrame(records: records, next: next)
                link.sending.framesSent &+= 1
            case .skipped(let next):
                link.sending.cursor = next
                link.sending.owesPosition = true
                continue
            case .end: break
            case .lost: isLost = true
            }
            break
        }
        let hasFrames = link.output.pointee.count > framesStart
        let hasMessage = hasFrames || link.sending.owesPosition && maySayPosition(link)
        if hasMessage {
            link.output.pointee.endFrames(mark, position: link.sending.cursor)
            link.keepInOrder(from: mark)
            link.sending.owesPosition = false
        } else {
            link.output.pointee.truncate(to: mark)
        }
        if isLost, !goOn(link, from: link.sending.cursor, now) { jump(link) }
        return hasMessage
    }

    /// Where nothing in the backlog was for the peer, it still has to hear how far it has come, for clients that wait
    /// for its acknowledgement: once a millisecond, or ahead of a heartbeat.
    private func maySayPosition(_ link: PeerLink) -> Bool {
        // What comes back of our past is none of the stream: no peer is to go on from behind it unless told of it.
        if recovery.isAsking, !recovery.isWhole {
            link.sending.owesPosition = false
            return false
        }
        let now = executor.context.pointee.nowMilliseconds
        if !isHeartbeatNext(link) {
            guard link.sending.positionSaidMilliseconds != now else { return false }
        }
        link.sending.positionSaidMilliseconds = now
        return true
    }

    /// The peer is too slow for the backlog: it goes on from the backlog's end and repairs what lies between.
    func jump(_ link: PeerLink) {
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

    /// Tells the peer all versions before the next fence, because the stream does not carry everything that is here.
    func tellAll(_ link: PeerLink) {
        link.sending.heartbeat = nil
        if link.sending.fromLog != nil { return jump(link) }
        link.send(.jumped(position: link.sending.cursor))
        sendVersions(link)
    }

    /// All partitions' versions, and the fences behind which they stand, taken first.
    func sendVersions(_ link: PeerLink) {
        let applied = fences.stamps.map { AppliedFence($0.replica, tick: $0.tick) }
        var partitions: [PartitionVersions] = []
        for partition in 0..<Slots.partitionCount {
            let versions = executor.versions(partition)
            if !versions.stamps.isEmpty {
                partitions.append(PartitionVersions(partition: partition, versions: versions))
            }
        }
        let mark = link.output.pointee.count
        let isComplete = network.formation.isMember && !network.membership.isOut
        link.output.pointee.append(
            .versions(VersionsReport(applied: applied, partitions: partitions, isComplete: isComplete)))
        link.stream.tellsUpTo = node.backlog.end
        link.keepInOrder(from: mark, hasToWait: link.stream.tellsUpTo > network.tellableEnd)
    }

    // MARK: states

    func receiveStateRequest(_ link: PeerLink, request: UInt64, partition: Int, body: ByteView) {
        guard let wanted = StateRequest.decode(body) else {
            return network.fail(link, "a malformed state request")
        }
        guard link.sending.exports.count < PeerLink.Sending.exportsMax else {
            return network.fail(link, "too many state requests")
        }
        link.sending.exports.append(
            PeerLink.Export(request: request, partition: partition, export: StateExport(wanted)))
    }

    /// One message of the state asked for first. Returns whether there was anything.
    private func serveState(_ link: PeerLink) -> Bool {
        guard !link.sending.exports.isEmpty else { return false }
        let output = link.bulk.waiting
        let mark = output.pointee.beginState(
            request: link.sending.exports[0].request, partition: link.sending.exports[0].partition)
        let isDone = executor.export(
            &link.sending.exports[0].export, link.sending.exports[0].partition,
            includesHead: !link.sending.exports[0].hasHead, bytesMax: settings.bounds.stateMessageBytesMax, into: output
        )
        link.sending.exports[0].hasHead = true
        output.pointee.endState(mark, isLast: isDone)
        link.sending.stateEnd = link.bulk.end
        link.bulk.tellsUpTo = node.backlog.end
        if isDone {
            link.sending.exports.removeFirst()
            network.counters.statesServed &+= 1
        }
        return true
    }

    // MARK: acknowledgements

    func receive(_ acknowledgement: Acknowledgement, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, acknowledgement.appliedPosition <= node.backlog.end else {
            return network.fail(link, "an acknowledgement beyond the end of the backlog")
        }
        link.sending.acknowledged = max(link.sending.acknowledged, acknowledgement.appliedPosition)
        link.sending.framesAcknowledged = acknowledgement.frameCount
        node.cluster.acknowledgements.note(.applied, node: peer.replica.node, upTo: link.sending.acknowledged)
        node.cluster.acknowledgements.note(
            .durable, node: peer.replica.node,
            upTo: min(acknowledgement.durablePosition, link.sending.acknowledged))
        if let place = link.sending.unechoed.firstIndex(where: {
            $0.unixMilliseconds == acknowledgement.echoedUnixMilliseconds
        }) {
            network.notify(.heartbeatAcknowledged(by: peer.replica, sent: link.sending.unechoed[place]))
            link.sending.unechoed.removeFirst(place + 1)
        }
        if acknowledgement.echoedUnixMilliseconds > 0 {
            let trip = max(now.unixMilliseconds - acknowledgement.echoedUnixMilliseconds, 0)
            network.detector.measured(roundTripMilliseconds: trip, with: peer.replica)
            network.change(peer.replica) { $0.roundTripMilliseconds = trip }
        }
    }
}
