/// A simulated TCP connection: two pipes of bytes, in order and unharmed unless the plan says otherwise.
///
/// A pipe takes as many bytes as its buffer has room for and gives them up in pieces of any size, no earlier than
/// their time. What is cut off waits, as if it were sent again and again, until the way is open or an end gives up.
import A2Base

final class SimConnection {
    struct Chunk {
        let due: Int64
        let bytes: [UInt8]
    }

    struct Pipe {
        var chunks: [Chunk] = []
        var head = 0
        var bytesWaiting = 0
        var capacity: Int
        var delayMilliseconds: Int64
        /// The pipe's rate limit; 0 means no limit.
        var bytesPerMillisecond: Int
        /// When the last byte taken arrives.
        var lastDue: Int64 = 0
        /// Whether an `arrive` event for this pipe is in the queue.
        var isPlanned = false
        /// The sender has closed. The waiting bytes are delivered, and then the end of the stream.
        var isFinished = false
        /// Some of what was sent is lost, so nothing that is sent after it may come.
        var isBroken = false
        /// The number of bytes after which one bit is flipped; nil for no flip.
        var bytesToFlip: Int?

        var room: Int { max(capacity - bytesWaiting, 0) }
        var isEmpty: Bool { head == chunks.count }
        var nextDue: Int64? { head < chunks.count ? chunks[head].due : nil }

        mutating func append(_ bytes: [UInt8], now: Int64) {
            if isBroken { return }
            var due = max(now + delayMilliseconds, lastDue)
            if bytesPerMillisecond > 0 { due += Int64(bytes.count / bytesPerMillisecond) }
            lastDue = due
            bytesWaiting += bytes.count
            chunks.append(Chunk(due: due, bytes: bytes))
        }

        mutating func take() -> [UInt8] {
            let bytes = chunks[head].bytes
            bytesWaiting -= bytes.count
            head += 1
            if head > 64, head * 2 > chunks.count {
                chunks.removeFirst(head)
                head = 0
            }
            return bytes
        }

        /// Keeps the first `count` waiting chunks and drops the others. The pipe is broken from then on.
        mutating func truncate(chunks count: Int) {
            isBroken = true
            chunks.removeSubrange((head + count)...)
            bytesWaiting = chunks[head...].reduce(0) { $0 + $1.bytes.count }
        }

        mutating func discard() {
            chunks = []
            head = 0
            bytesWaiting = 0
        }
    }

    struct End {
        let node: Int
        let life: Int
        /// The number by which the node at this end knows the link.
        let link: Int
        /// The node's side has not been closed.
        var isOpen = true
    }

    /// The dialler and the acceptor.
    var ends: [End]
    /// Pipe 0 leads to the acceptor, and pipe 1 to the dialler: a pipe has the index of the end that sends into it.
    var pipes: [Pipe]
    /// One end has disappeared without closing, so nothing answers.
    var isSilent = false

    init(dialler: End, acceptor: End, pipes: [Pipe]) {
        ends = [dialler, acceptor]
        self.pipes = pipes
    }
}
