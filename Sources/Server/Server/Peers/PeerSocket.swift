/// The peer thread's state for one link: its socket, its input, and its life-cycle state.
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
        case closing(untilMilliseconds: Int64, reason: String)
        /// The machine considers it closed. The socket stays open so that the other end can read the last bytes:
        /// closing with unread input would reset the connection and discard them.
        case lingering(untilMilliseconds: Int64)
    }

    struct Dial {
        let target: Int
        let address: PeerAddress
        /// The addresses not tried yet.
        var candidates: [SocketAddress] = []
        var untilMilliseconds: Int64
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
    /// The socket may have more than was read, and room for more than was written.
    var mayHaveInput = false
    var hasRoom = false
    /// Accepted and not yet authenticated: one of `UnauthenticatedLinks`.
    var isUnauthenticated = false
    /// Not read until its output has shrunk.
    var isPaused = false
    /// Why the input has ended, once it has.
    var endReason: String?
    var input = ByteBuffer(capacity: PeerSocket.inputBytesKept)
    var delayed = DelayedBytes()

    static let inputBytesKept = 64 * 1024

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

    var deadlineMilliseconds: Int64? {
        switch state {
        case .dialling(let dial): dial.untilMilliseconds
        case .open: delayed.nextMilliseconds
        case .closing(let until, _): until
        case .lingering(let until): until
        }
    }
}

/// Received bytes whose delivery is postponed, to simulate latency for A2.LINK DELAY.
struct DelayedBytes {
    private var waiting: [(dueMilliseconds: Int64, bytes: [UInt8])] = []
    private(set) var count = 0

    var isEmpty: Bool { waiting.isEmpty }

    var nextMilliseconds: Int64? { waiting.first?.dueMilliseconds }

    /// Preserves the order of arrival, even if the delay has become shorter.
    mutating func append(_ bytes: ByteView, dueMilliseconds: Int64) {
        if let last = waiting.last, last.dueMilliseconds >= dueMilliseconds {
            waiting[waiting.count - 1].bytes += bytes.raw
        } else {
            waiting.append((dueMilliseconds, bytes.array))
        }
        count += bytes.count
    }

    /// Moves what is due to `buffer`. Returns whether anything was.
    mutating func take(into buffer: inout ByteBuffer, nowMilliseconds: Int64) -> Bool {
        var taken = 0
        while taken < waiting.count, waiting[taken].dueMilliseconds <= nowMilliseconds {
            buffer.append(waiting[taken].bytes)
            count -= waiting[taken].bytes.count
            taken += 1
        }
        waiting.removeFirst(taken)
        return taken > 0
    }
}
