/// Large messages of a link go in pieces, so that small ones pass them.
///
/// A link is one stream of bytes. A value of 500 MB that was put into it whole would hold up everything said after it,
/// signs of life included, for as long as it takes. So a large message waits in a lane, and the output gets it piece by
/// piece, with whatever else there is to say in between. The other end puts the pieces of a lane together again.
///
/// There are two lanes, and each keeps its order:
///
///     stream   frames, and what must not be heard before them: whatever is written later waits behind
///     bulk     states and other repair: frames pass it, because what they change is joined in any order
///
/// A heartbeat passes neither. Its receiver moves its cut by it, and a state that was made before must find the cut
/// where it was.
///
/// A lane also keeps back what the disk has to have first. A state, and a report of versions, say what this node has
/// written up to now; where a crash must not take back what peers know, the lane stands still until the log is that far.
import Base
import Replication

/// One lane, in both directions.
final class LaneBuffer {
    /// Whole messages that wait to be sent.
    let waiting: UnsafeMutablePointer<ByteBuffer>
    /// What has come of the other end's lane, from its next message on.
    let arriving: UnsafeMutablePointer<ByteBuffer>
    /// How much of the lane has been sent since the link began.
    private(set) var sentEnd: UInt64 = 0
    /// What waits tells of writes that stand in our backlog before this position.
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

    /// Where what waits now ends.
    var end: UInt64 { sentEnd + UInt64(waiting.pointee.count) }

    fileprivate func noteSent(_ byteCount: Int) {
        waiting.pointee.consume(byteCount)
        sentEnd += UInt64(byteCount)
        waiting.pointee.shrink(to: Self.bytesKept)
    }

    /// A message of the other end has been taken.
    func noteTaken(_ byteCount: Int) {
        arriving.pointee.consume(byteCount)
        arriving.pointee.shrink(to: Self.bytesKept)
    }
}

extension PeerLink {
    func lane(_ lane: LinkLane) -> LaneBuffer {
        switch lane {
        case .stream: stream
        case .bulk: bulk
        }
    }

    /// Something is sent in pieces: the output is kept short, so that what is small is soon sent.
    var hasPieces: Bool { !stream.isEmpty || !bulk.isEmpty || sending.largeFrame != nil }

    func send(_ message: LinkMessage) {
        let mark = output.pointee.count
        output.pointee.append(message)
        if !message.kind.passesLanes { keepInOrder(from: mark) }
    }

    /// The output ends with a message that began at `mark`: it goes to the lane where it is large or has to wait, or where
    /// something waits that it must not pass.
    func keepInOrder(from mark: Int, hasToWait: Bool = false) {
        let isLarge = output.pointee.count - mark > MessageEnvelope.wholeBytesMax
        guard isLarge || hasToWait || !stream.isEmpty else { return }
        stream.waiting.pointee.append(output.pointee.view.dropFirst(mark))
        output.pointee.truncate(to: mark)
    }

    /// Moves the next piece of a lane to the output. Returns whether there was one that peers may have: the backlog may be
    /// told of up to `tellableEnd`.
    func sendPiece(of lane: LinkLane, tellableEnd: UInt64) -> Bool {
        let buffer = self.lane(lane)
        if buffer.isEmpty || buffer.tellsUpTo > tellableEnd { return false }
        let length = min(buffer.waiting.pointee.count, MessageEnvelope.pieceBytesMax)
        output.pointee.append(.piece(of: lane, buffer.waiting.pointee.view.slice(0, length)))
        buffer.noteSent(length)
        return true
    }

    /// What waits because the peer asked for it. States do not count, of which one is made at a time.
    var waitingByteCount: Int {
        let answers = bulk.end - max(bulk.sentEnd, sending.stateEnd)
        return unsentByteCount + stream.waiting.pointee.count + Int(answers)
    }
}

extension MessageKind {
    /// Says nothing that depends on what was sent before it, or is sent when nothing waits.
    fileprivate var passesLanes: Bool {
        switch self {
        case .greeting, .proof, .hello, .challenge, .consent, .welcome, .refuse: true
        case .heartbeat, .acknowledgement, .piece, .probe, .probeReply: true
        default: false
        }
    }
}
