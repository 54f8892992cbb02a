/// Catch-up from the log, for peers that have fallen out of the backlog. The host reads the missing frames in chunks,
/// and they are sent as the backlog would have sent them, until the peer reaches the backlog again.
///
/// The peer sees a single stream. There is no read-ahead: each link has one chunk being read or waiting for room in its
/// output. A heartbeat with a fence must follow all earlier frames, so heartbeats without one are sent meanwhile. They
/// show the peer that this node is alive, and that its stable cut waits for that peer.
import A2Backlog
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

final class LogCatchUp {
    /// The size of one read of the log. `messageBytesMax` is the size of one message.
    static var chunkBytes: Int { workLimit(1024 * 1024, small: 16 << 10) }
    private static var messageBytesMax: Int { workLimit(64 * 1024, small: 2 << 10) }

    private unowned let network: PeerNetwork
    private let startedAt: MonotonicTime
    /// The log position of the next read.
    private var next: UInt64
    /// Frames that have been read and are not in the output yet, from `sentBytes` on.
    private var chunk: LogChunk?
    private var sentBytes = 0
    private var isReading = false
    private var total: (frames: UInt64, bytes: UInt64) = (0, 0)

    init(_ network: PeerNetwork, from logPosition: UInt64, _ now: Moment) {
        self.network = network
        next = logPosition
        startedAt = now.monotonic
    }

    private var backlog: Backlog { network.node.backlog }

    /// Sends one message from the current chunk, or starts the next read. Returns whether there was anything to send.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard let chunk else { return readOn(link, now) }
        chunk.frames.withView { frames in
            let length = min(frames.count - sentBytes, Self.messageBytesMax)
            link.endRelayedRun()
            let mark = link.output.pointee.beginFrames()
            link.output.pointee.append(frames.slice(sentBytes, length))
            let count = sentBytes == 0 ? UInt64(FrameCodec.count(frames)) : 0
            sentBytes += length
            link.sending.framesSent &+= count
            total = (total.frames &+ count, total.bytes &+ UInt64(length))
            network.counters.framesServedFromLog &+= count
            network.counters.bytesServedFromLog &+= UInt64(length)
            if sentBytes == frames.count { finishChunk(link) }
            link.output.pointee.endFrames(mark, position: link.sending.cursor)
            link.keepInOrder(from: mark)
        }
        return true
    }

    /// The whole chunk has been sent, so the cursor advances to the chunk's end.
    private func finishChunk(_ link: PeerLink) {
        chunk = nil
        sentBytes = 0
        if let place = backlog.log?.place(atLog: next) { link.sending.cursor = max(link.sending.cursor, place.backlog) }
    }

    /// Requests the next chunk, or switches to the backlog. Returns whether it switched.
    private func readOn(_ link: PeerLink, _ now: Moment) -> Bool {
        guard !isReading, let log = backlog.log else { return false }
        // Do not switch at the backlog's very edge, where the next writes would overrun the peer again.
        let lead = backlog.end - link.sending.cursor
        let end = log.servedEnd
        let isAtEnd = end.map { $0.log <= next } ?? true
        if lead <= UInt64(backlog.capacity / (isAtEnd ? 1 : 2)), backlog.readableRange.contains(link.sending.cursor) {
            returnToBacklog(link, now)
            return true
        }
        // Wait: entries that are in neither the log nor the backlog are about to be written to the log.
        guard !isAtEnd, let end else { return false }
        isReading = true
        let read = LogRead(
            from: next, upTo: end.log, origin: network.replica, bytesWanted: Self.chunkBytes,
            entryBytesMax: backlog.frameBytesMax)
        network.actions.append(.readLog(link: link.number, read))
        return false
    }

    private func returnToBacklog(_ link: PeerLink, _ now: Moment) {
        end(link)
        guard let peer = link.peer else { return }
        let took = now.monotonic - startedAt
        network.log(
            .notice,
            "finished the partial resync of \(peer.logName): sent \(total.frames) frames (\(total.bytes) bytes) "
                + "from the log in \(took) ms")
    }

    /// Takes the result of a log read as the next chunk to send. Returns false if the log cannot serve the peer any
    /// more.
    func finishRead(_ outcome: LogReadOutcome, _ link: PeerLink) -> Bool {
        guard exchange(&isReading, with: false) else { return true }
        switch outcome {
        case .read(var read):
            if link.sending.filter.isActive {
                var frames = ByteBuffer()
                frames.append(read.frames)
                link.sending.filter.apply(to: &frames, from: 0)
                read = LogChunk(frames: frames.array, next: read.next)
            }
            invariant(chunk == nil, "a read of the log replaces frames that are not sent yet")
            invariant(read.next >= next, "a catch-up moves backwards in the log")
            chunk = read
            next = read.next
            if read.frames.isEmpty {
                finishChunk(link)
                link.sending.owesPosition = true
            }
            return true
        case .failed(let reason):
            probe("a catch-up from the log fails")
            if let peer = link.peer {
                network.log(
                    .warning,
                    "the partial resync of \(peer.logName) failed, and a full resync follows: \(reason)")
            }
            return false
        }
    }

    func end(_ link: PeerLink) {
        network.actions.append(.endLogRead(link: link.number))
        link.sending.fromLog = nil
    }
}
