/// The upstream's side: our backlog's frames and heartbeats out to a peer, and the states it asks for.
import Base
import Commands
import Engine
import NodeState
import Replication
import Synchronization

private let framesMessageBytesMax = 64 * 1024
/// Of a link's output, where the bound is not lower: more would only wait here instead of in the backlog.
private let outputBytesWanted = 1024 * 1024
/// The same while pieces of large messages are sent: what is small waits behind no more than this.
private let outputBytesBesidePieces = 16 * 1024

extension Replicator {
    /// The handshake is over: the stream begins where the peer's knowledge of our backlog ends, or now.
    func startSending(_ link: PeerLink, resume: UInt64?, _ now: Moment) {
        // Another run on the same copy may have used the same positions for other entries.
        let isCopy = past.isCopy && !faults.contains(.resumesFromCopy)
        if let resume, !isCopy, resume >= past.resumableFrom, goOn(link, from: resume, now) {
            link.sending.acknowledged = resume
        } else {
            link.sending.cursor = node.backlog.end
            link.send(.jumped(position: link.sending.cursor))
        }
        link.tell(members)
        tell(node.interest.everything(), link)
        if let entrance = settings.entrance { link.send(.entrance(entrance)) }
        sendVersions(link)
    }

    /// Fills a link's output. Returns whether more could be sent at once.
    func fill(_ link: PeerLink, _ now: Moment) -> Bool {
        while link.unsentByteCount < outputBytesMax(link) {
            sendHeartbeat(link, now)
            let hasFrames = link.stream.isEmpty ? sendNextFrames(link, now) : sendPiece(of: .stream, link)
            let hasState = link.bulk.isEmpty ? serveState(link) : sendPiece(of: .bulk, link)
            let hasQuotaMessages = sendQuotaMessages(link)
            if !sendMessages(link), !hasQuotaMessages, !hasFrames, !hasState { return false }
        }
        return true
    }

    private func outputBytesMax(_ link: PeerLink) -> Int {
        min(link.hasPieces ? outputBytesBesidePieces : outputBytesWanted, settings.bounds.linkOutputBytesMax)
    }

    private func sendPieces(_ link: PeerLink) -> Bool {
        let hasStream = sendPiece(of: .stream, link)
        return sendPiece(of: .bulk, link) || hasStream
    }

    func sendPiece(of lane: LinkLane, _ link: PeerLink) -> Bool {
        link.sendPiece(of: lane, tellableEnd: faults.contains(.tellsUnsynced) ? .max : tellableEnd)
    }

    /// The downstream's side of `fill`: its answers may be large as well.
    func fillWithPieces(_ link: PeerLink) -> Bool {
        while link.unsentByteCount < outputBytesMax(link) {
            if !sendPieces(link) { return false }
        }
        return link.hasPieces
    }

    private func sendNextFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        guard var frame = link.sending.largeFrame.take() else {
            return link.sending.fromLog == nil ? sendFrames(link, now) : sendFromLog(link, now)
        }
        let piece = frame.takePiece()
        if frame.isSent { link.sending.cursor = frame.next } else { link.sending.largeFrame = frame }
        withExtendedLifetime(frame) { link.send(.frames(position: link.sending.cursor, frames: piece)) }
        return true
    }

    /// Frees the large frames that no link needs any more.
    func releaseLargeFrames() {
        guard node.backlog.largeFrameBytes > 0 else { return }
        let linked = links.filter { $0.isEstablished && $0.isUpstream }
        node.backlog.releaseLargeFrames(
            acknowledged: linked.map(\.sending.acknowledged).min() ?? node.backlog.end,
            isPeerAway: members.present.count { $0.replica.node != replica.node } > linked.count)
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

    private func isHeartbeatNext(_ link: PeerLink) -> Bool {
        guard let heartbeat = link.sending.heartbeat else { return false }
        return link.sending.cursor >= heartbeat.position && link.stream.isEmpty
            && link.bulk.sentEnd >= link.sending.heartbeatBulkEnd
    }

    /// How far peers may be told of the backlog, in whatever form: with `fsync always` as far as it would survive a crash.
    private var tellableEnd: UInt64 {
        guard let log = node.backlog.log, log.tellsOnlyDurable else {
            return node.backlog.end
        }
        return min(log.durablePosition, node.backlog.end)
    }

    /// One message of frames, none from behind a heartbeat that waits for frames. Returns whether there was anything.
    private func sendFrames(_ link: PeerLink, _ now: Moment) -> Bool {
        let heartbeatPosition = link.sending.heartbeat?.position ?? .max
        let limit = min(heartbeatPosition > link.sending.cursor ? heartbeatPosition : .max, tellableEnd)
        passOnNews()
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
        if past.isAsking, !past.isWhole {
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
        endLogService(link)
        link.sending.largeFrame = nil
        link.sending.cursor = node.backlog.end
        link.sending.heartbeat = nil
        link.send(.jumped(position: link.sending.cursor))
        sendVersions(link)
        if let peer = link.peer {
            log(.warning, "\(describe(peer)) fell out of the backlog and repairs from state")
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
        let isComplete = formation.isMember && !standing.isOut
        link.output.pointee.append(
            .versions(VersionsReport(applied: applied, partitions: partitions, isComplete: isComplete)))
        link.stream.tellsUpTo = node.backlog.end
        link.keepInOrder(from: mark, hasToWait: link.stream.tellsUpTo > tellableEnd)
    }

    // MARK: states

    func receiveStateRequest(_ link: PeerLink, request: UInt64, partition: Int, body: ByteView) {
        guard let wanted = StateRequest.decode(body) else {
            return fail(link, "a request for state that is none")
        }
        guard link.sending.exports.count < PeerLink.Sending.exportsMax else {
            return fail(link, "requests for more states than a node joins at a time")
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
            counters.statesServed &+= 1
        }
        return true
    }

    // MARK: acknowledgements

    func receive(_ acknowledgement: Acknowledgement, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, acknowledgement.appliedPosition <= node.backlog.end else {
            return fail(link, "an acknowledgement of what was never written")
        }
        link.sending.acknowledged = max(link.sending.acknowledged, acknowledgement.appliedPosition)
        link.sending.framesAcknowledged = acknowledgement.frameCount
        node.acknowledgements.note(.applied, node: peer.replica.node, upTo: link.sending.acknowledged)
        node.acknowledgements.note(
            .durable, node: peer.replica.node,
            upTo: min(acknowledgement.durablePosition, link.sending.acknowledged))
        if let place = link.sending.unechoed.firstIndex(where: {
            $0.unixMilliseconds == acknowledgement.echoedUnixMilliseconds
        }) {
            notePromise(of: peer.replica, since: link.sending.unechoed[place], now)
            link.sending.unechoed.removeFirst(place + 1)
        }
        if acknowledgement.echoedUnixMilliseconds > 0 {
            let trip = max(now.unixMilliseconds - acknowledgement.echoedUnixMilliseconds, 0)
            link.sending.roundTripMilliseconds = trip
            detector.measured(roundTripMilliseconds: trip, with: peer.replica)
            change(peer.replica) { $0.roundTripMilliseconds = trip }
        }
    }
}
