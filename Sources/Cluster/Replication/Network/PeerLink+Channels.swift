/// Multiplexing on a link: large messages are sent in pieces, so that small ones can overtake them.
///
/// A link is one byte stream. A 500 MB value written to it whole would block everything after it, including heartbeats.
/// So a large message waits in a channel and is moved to the output piece by piece, interleaved with other messages.
/// The other end reassembles each channel's pieces.
///
/// There are two channels, each in FIFO order:
///
///     stream   frames, and messages that must not arrive before them
///     bulk     state transfer and anti-entropy; frames may overtake it, because joins commute
///
/// A heartbeat overtakes neither: it advances the receiver's cut, and an earlier state must be joined under the earlier
/// cut.
///
/// A channel also holds back data that must be durable first. States and version reports reveal this node's latest
/// writes; if a crash must not lose what peers have seen, the channel pauses until the log is durable that far.
import A2Base
import A2PeerWire

/// One channel, in both directions.
final class ChannelBuffer {
    /// Whole messages that wait to be sent.
    let waiting: UnsafeMutablePointer<ByteBuffer>
    /// The received bytes of the other end's channel, starting at its next message.
    let arriving: UnsafeMutablePointer<ByteBuffer>
    /// How much of the channel has been sent since the link began.
    private(set) var sentEnd: UInt64 = 0
    /// The waiting messages reveal writes up to this position of the local backlog, so they are not sent until
    /// `tellableEnd` has reached it.
    var tellsUpTo: UInt64 = 0

    private static let bytesKept = 64 * 1024

    init() {
        waiting = .allocate(capacity: 1)
        waiting.initialize(to: ByteBuffer())
        arriving = .allocate(capacity: 1)
        arriving.initialize(to: ByteBuffer())
    }

    deinit {
        waiting.deinitialize(count: 1)
        waiting.deallocate()
        arriving.deinitialize(count: 1)
        arriving.deallocate()
    }

    var isEmpty: Bool { waiting.pointee.isEmpty }

    /// The channel offset at which the waiting bytes end.
    var end: UInt64 { sentEnd + UInt64(waiting.pointee.count) }

    fileprivate func noteSent(_ byteCount: Int) {
        waiting.pointee.consume(byteCount)
        sentEnd += UInt64(byteCount)
        waiting.pointee.shrink(to: Self.bytesKept)
    }

    /// Removes a handled message from the front of `arriving`.
    func noteTaken(_ byteCount: Int) {
        arriving.pointee.consume(byteCount)
        arriving.pointee.shrink(to: Self.bytesKept)
    }
}

extension PeerLink {
    func channel(_ channel: LinkChannel) -> ChannelBuffer {
        switch channel {
        case .stream: stream
        case .bulk: bulk
        }
    }

    /// Something is being sent in pieces, so the output is kept short and small messages are not delayed.
    var hasPieces: Bool { !stream.isEmpty || !bulk.isEmpty || sending.largeFrame != nil }

    func send(_ message: LinkMessage) {
        endRelayedRun()
        let mark = output.pointee.count
        output.pointee.append(message)
        if !message.kind.passesChannels { keepInOrder(from: mark) }
    }

    /// Moves the message at `mark`, the last in the output, to the stream channel if it is large, if `hasToWait` is
    /// set, or if it would overtake a message that waits there.
    func keepInOrder(from mark: Int, hasToWait: Bool = false) {
        let isLarge = output.pointee.count - mark > MessageEnvelope.wholeBytesMax
        guard isLarge || hasToWait || !stream.isEmpty else { return }
        stream.waiting.pointee.append(output.pointee.view.dropFirst(mark))
        output.pointee.truncate(to: mark)
    }

    /// Moves the next piece of a channel to the output, and returns whether it did. Nothing moves while the channel's
    /// messages reveal writes beyond `tellableEnd`, the backlog position up to which peers may learn of writes.
    func sendPiece(of channel: LinkChannel, tellableEnd: UInt64) -> Bool {
        let buffer = self.channel(channel)
        if buffer.isEmpty || buffer.tellsUpTo > tellableEnd { return false }
        let length = min(buffer.waiting.pointee.count, MessageEnvelope.pieceBytesMax)
        endRelayedRun()
        output.pointee.append(.piece(of: channel, buffer.waiting.pointee.view.slice(0, length)))
        buffer.noteSent(length)
        return true
    }

    /// The size of the unsent answers to the peer's requests, excluding states, which are produced one at a time.
    var waitingByteCount: Int {
        let answers = bulk.end - max(bulk.sentEnd, sending.stateEnd)
        return unsentByteCount + stream.waiting.pointee.count + Int(answers)
    }
}

extension MessageKind {
    /// Whether the message may overtake those queued in the channels: it does not depend on earlier messages, or is
    /// sent only when none is queued.
    fileprivate var passesChannels: Bool {
        switch self {
        case .greeting, .proof, .hello, .challenge, .consent, .welcome, .refuse: true
        case .heartbeat, .acknowledgement, .piece, .probe, .probeReply, .alive, .fitness: true
        default: false
        }
    }
}
