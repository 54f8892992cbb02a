/// Peers that are behind the backlog: what they lack is read from the log by the shell, piece by piece, and sent as the
/// backlog would have been; where the backlog begins they are handed over to it.
///
/// To the peer it is one stream. Nothing is read ahead of what the link takes: one piece of a link is under way or
/// waits for room in its output. Its heartbeats wait at their place in the stream, as behind frames of the backlog; so
/// that the peer sees that this node lives and counts it, others go out meanwhile which prove nothing.
import Base
import NodeState
import Replication

final class LogCatchUp {
    /// So much is read at a time, and put into one message.
    static let chunkBytes = 1024 * 1024
    private static let messageBytesMax = 64 * 1024

    private unowned let network: PeerNetwork
    private let startedMilliseconds: Int64
    /// Of the log: the next read begins here.
    private var next: UInt64
    /// Frames that have been read and are not in the output yet, from `sentBytes` on.
    private var chunk: LogChunk?
    private var sentBytes = 0
    private var isReading = false
    private var total: (frames: UInt64, bytes: UInt64) = (0, 0)

    init(_ network: PeerNetwork, from logPosition: UInt64, _ now: Moment) {
        (self.network, next, startedMilliseconds) = (network, logPosition, now.monotonicMilliseconds)
    }

    private var backlog: Backlog { network.node.backlog }

    /// One message of what has been read, or the next read. Returns whether there was anything to send.
    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard let chunk else { return readOn(link, now) }
        chunk.frames.withView { frames in
            let length = min(frames.count - sentBytes, Self.messageBytesMax)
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

    /// All of it is on its way: so the stream has come to where the log was read up to.
    private func finishChunk(_ link: PeerLink) {
        (chunk, sentBytes) = (nil, 0)
        if let place = backlog.log?.place(atLog: next) { link.sending.cursor = max(link.sending.cursor, place.backlog) }
    }

    /// Asks for the next piece, or hands over to the backlog. Returns whether the backlog has it now.
    private func readOn(_ link: PeerLink, _ now: Moment) -> Bool {
        guard !isReading, let log = backlog.log else { return false }
        // Not at its very edge, where the next writes would push the peer out again.
        let lead = backlog.end - link.sending.cursor
        let end = log.servedEnd
        let isAtEnd = end.map { $0.log <= next } ?? true
        if lead <= UInt64(backlog.capacity / (isAtEnd ? 1 : 2)), backlog.readableRange.contains(link.sending.cursor) {
            returnToBacklog(link, now)
            return true
        }
        // What is in neither is about to be written.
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
        let took = now.monotonicMilliseconds - startedMilliseconds
        network.log(
            .notice,
            "finished the partial resync of \(peer.logName): sent \(total.frames) frames (\(total.bytes) bytes) "
                + "from the log in \(took) ms")
    }

    /// Returns false if the log cannot serve the peer any more.
    func finishRead(_ outcome: LogReadOutcome, _ link: PeerLink) -> Bool {
        guard exchange(&isReading, with: false) else { return true }
        switch outcome {
        case .read(let read):
            (chunk, next) = (read, read.next)
            if read.frames.isEmpty {
                finishChunk(link)
                link.sending.owesPosition = true
            }
            return true
        case .failed(let reason):
            if let peer = link.peer {
                network.log(
                    .warning, "the partial resync of \(peer.logName) failed, and a full resync follows: \(reason)")
            }
            return false
        }
    }

    func end(_ link: PeerLink) {
        network.actions.append(.endLogRead(link: link.number))
        link.sending.fromLog = nil
    }
}
