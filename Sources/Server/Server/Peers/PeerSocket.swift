/// The connection of a link between two nodes: its socket, its TLS session, its input, and its life-cycle state.
///
/// The peer thread opens all of them, and passes those of a `DirectLink` or a `Tunnel` on to another thread.
import A2Base
import A2OS
import A2PeerWire
import A2TLS

final class PeerSocket {
    enum State {
        /// A name is being resolved, or a connect is in progress.
        case dialling(Dial)
        case open
        /// Pending output is still sent. The link closes after that, or at the deadline.
        case closing(until: MonotonicTime, reason: String)
        /// The `PeerMachine` considers the link closed. The socket stays open so that the other end can read the last
        /// bytes: closing with unread input would reset the connection and discard them.
        case lingering(until: MonotonicTime)
    }

    struct Dial {
        enum Purpose {
            case link(target: Int)
            case tunnel(Tunnel)
        }

        let purpose: Purpose
        let address: PeerAddress
        /// The addresses not tried yet.
        var candidates: [SocketAddress] = []
        var until: MonotonicTime
        var failure = "no address"
    }

    let link: Int
    var descriptor: Int32
    var tls: TLSStream?
    /// Nil once the link is known to be plaintext, or its TLS session is established.
    var handshake: HandshakeStage?
    var state: State
    /// "ip:port" of the other end.
    var address: String
    /// The socket may have more input than was read. `hasRoom` is the same for output: the socket may accept more.
    var mayHaveInput = false
    var hasRoom = false
    /// The poller has reported the end of the stream, so a short read does not mean that the socket is drained.
    private var isEnding = false
    /// Accepted and not yet authenticated: one of `UnauthenticatedLinks`.
    var isUnauthenticated = false
    /// It waits in the peer thread's `StrangerQueue`.
    var isPostponed = false
    /// The socket is not read for now, because its output is too large or this node's log is behind.
    var isPaused = false
    /// The last read has brought so much that more may be waiting at the sender.
    var isBulky = false
    /// Bytes have been read that the machine has not been given yet.
    var hasUndeliveredInput = false
    /// Why the input has ended, once it has.
    var endReason: String?
    var input = ByteBuffer(capacity: PeerSocket.inputBytesKept)
    var delayed = DelayedBytes()

    static let inputBytesKept = 64 * 1024
    /// The most bytes that one link may receive, and send, in one turn.
    static let turnBytesMax = 1 << 20

    init(link: Int, descriptor: Int32, state: State, address: String) {
        self.link = link
        self.descriptor = descriptor
        self.state = state
        self.address = address
    }

    deinit { closeDescriptor() }

    func closeDescriptor() {
        if descriptor >= 0 { Socket.close(descriptor) }
        descriptor = -1
        isEnding = false
    }

    func note(_ event: PollEvent) {
        if event.isReadable { mayHaveInput = true }
        if event.isWritable { hasRoom = true }
        if event.isClosed { isEnding = true }
    }

    /// Reads the socket into `input`, delayed by `delayMilliseconds` for A2.LINK DELAY. Returns the bytes appended.
    func receive(delayMilliseconds: Int, now: MonotonicTime) -> Int {
        let before = input.count
        if wantsReading, delayMilliseconds == 0, delayed.isEmpty {
            read(into: &input)
        } else if wantsReading {
            var bytes = ByteBuffer(capacity: Self.inputBytesKept)
            read(into: &bytes)
            if !bytes.isEmpty {
                delayed.append(bytes.view, due: now + Int64(delayMilliseconds))
            }
        }
        if !delayed.isEmpty { delayed.take(into: &input, now: now) }
        return input.count - before
    }

    private func read(into buffer: inout ByteBuffer) {
        var total = 0
        while mayHaveInput, total < Self.turnBytesMax {
            buffer.reserve(Self.inputBytesKept)
            let wanted = min(buffer.writableCount, Self.turnBytesMax - total)
            let got =
                tls?.receive(into: buffer.writable, count: wanted)
                ?? Socket.receive(descriptor, into: buffer.writable, count: wanted)
            mayHaveInput = got == wanted || got > 0 && (isEnding || tls?.failure != nil)
            guard got > 0 else {
                if got != Errno.wouldBlock { endReason = reason(got, "receive") }
                return
            }
            buffer.commit(got)
            total += got
        }
    }

    /// Consumes the bytes that the socket takes, and returns their number.
    func send(_ output: inout ByteBuffer) -> Int {
        var total = 0
        while hasRoom, !output.isEmpty, total < Self.turnBytesMax {
            let sent = tls?.send(output.view) ?? Socket.send(descriptor, output.view)
            hasRoom = sent > 0
            if sent > 0 {
                output.consume(sent)
                total += sent
            } else if sent != Errno.wouldBlock {
                endReason = endReason ?? reason(sent, "send")
                // Earlier input must still be read; it may hold the reason for a refusal.
                mayHaveInput = true
            }
        }
        return total
    }

    private func reason(_ result: Int, _ operation: String) -> String {
        tls?.failure
            ?? (result == 0 ? "closed by the peer" : SystemError(operation: operation, errno: Int32(-result)).reason)
    }

    var isOpen: Bool {
        if case .open = state { return true }
        return false
    }

    var isDialling: Bool {
        if case .dialling = state { return true }
        return false
    }

    /// The socket has input, and it should be read.
    var wantsReading: Bool {
        switch state {
        case .open: mayHaveInput && !isPaused
        case .lingering: mayHaveInput
        case .dialling, .closing: false
        }
    }

    /// Whether the `PeerMachine` knows this socket as a link.
    var isLink: Bool {
        switch state {
        case .open, .closing: true
        case .dialling, .lingering: false
        }
    }

    var deadline: MonotonicTime? {
        switch state {
        case .dialling(let dial): dial.until
        case .open: delayed.nextDue
        case .closing(let until, _): until
        case .lingering(let until): until
        }
    }
}

/// Received bytes whose delivery is postponed, to simulate latency for A2.LINK DELAY.
struct DelayedBytes {
    private var waiting: [(due: MonotonicTime, bytes: [UInt8])] = []
    private(set) var count = 0

    var isEmpty: Bool { waiting.isEmpty }

    var nextDue: MonotonicTime? { waiting.first?.due }

    /// Preserves the order of arrival, even if the delay has become shorter.
    mutating func append(_ bytes: ByteView, due: MonotonicTime) {
        if let last = waiting.last, last.due >= due {
            waiting[waiting.count - 1].bytes += bytes.raw
        } else {
            waiting.append((due, bytes.array))
        }
        count += bytes.count
    }

    /// Moves what is due to `buffer`.
    mutating func take(into buffer: inout ByteBuffer, now: MonotonicTime) {
        var taken = 0
        while taken < waiting.count, waiting[taken].due <= now {
            buffer.append(waiting[taken].bytes)
            count -= waiting[taken].bytes.count
            taken += 1
        }
        waiting.removeFirst(taken)
    }
}
