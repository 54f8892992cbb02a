/// One client's connection: its socket, its buffers, its session. Owned by the loop that serves it.
import Base
import Commands
import Engine
import NodeState
import OS
import RESP
import TLS

struct Connection: ~Copyable {
    let descriptor: Int32
    var tls: TLSStream?
    var http: HTTPLayer?
    /// Nil on the plain port, and once the handshake is over.
    var handshake: HandshakeStage?
    let address: String
    let localAddress: String
    let createdMilliseconds: Int64
    /// Both stay where they are while a command that points at them runs.
    let session: UnsafeMutablePointer<Session>
    let reply: UnsafeMutablePointer<ReplyWriter>

    var query = ByteBuffer(capacity: 16)
    var parser = RequestParser()
    var arguments = ArgumentList(capacity: 16)
    /// Blocks that hold large arguments of the command being received.
    var blocks = BlockList()
    /// The last of them is still being read.
    var blockBytesMissing = 0
    /// There was no memory for an argument of the command being received: the answer it will get.
    var refusal: CommandError?
    /// What the node counts of `memoryBytes`.
    var countedBytes = 0

    var lastActiveMilliseconds: Int64
    var lastCommand: Command.Reference?
    var commandCount = 0
    /// Since when more output was pending than the soft limit allows; 0 while it is not.
    var overSoftLimitSinceMilliseconds: Int64 = 0
    var hold = Hold.none
    /// CLIENT REPLY said that the client does not want the answer that a command waits for: what stands from here on is taken back.
    var unwantedReplies: ReplyWriter.Mark?
    /// Answers that EXEC still owes, and the bytes behind the one being waited for.
    var owed: [OrderedRequest] = []
    var owedBytes: [UInt8] = []
    var subscriptions = Subscriptions()
    /// Messages that came while a reply was not whole, or waited for the disk.
    var deferredPushes: [UInt8] = []
    /// In the loop's list of those with messages to send.
    var hasPushes = false

    /// The socket may have more than was read.
    var mayHaveInput = false
    /// In one of the loop's lists for this turn.
    var isReady = false
    var isScheduled = false
    /// Where the backlog ended when the latest reply was made: it goes out once the log is durable up to there.
    var replyPosition: UInt64 = 0
    /// The same under every fsync policy, of a reply that hands out tokens of a quota; 0 where there was none.
    var spendingPosition: UInt64 = 0
    /// Its replies wait for that. Nothing more is read and run until they are out: a client that never stops asking would move the
    /// position on and on, and never hear anything.
    var isWithheld = false
    /// Its next requests run once replies have gone out.
    var isResting = false
    /// It was to run while it was withheld.
    var runsOnceSent = false
    /// Close once everything has been sent; nothing more is executed.
    var closesAfterReply = false
    /// The poller has reported the end of the stream, which stands behind what is still to be read.
    var peerHasClosed = false
    /// The end of the stream has been read.
    var hasEnded = false

    /// Why the commands of a connection wait.
    enum Hold {
        case none
        /// CLIENT PAUSE.
        case paused
        /// A walk is under way.
        case walk(Walk, Transaction)
        /// Other loops are being asked.
        case gathering
        /// DEBUG SLEEP.
        case timer(untilMilliseconds: Int64)
        /// Peers have not acknowledged enough.
        case peers(PeerWait)
        /// BLPOP and its kin.
        case blocked(Waiter)
        /// A peer has been asked for tokens of a quota.
        case tokens(Transaction, news: UInt64, untilMilliseconds: Int64)

        /// The peer thread wakes the loop for it.
        var awaitsPeers: Bool {
            switch self {
            case .peers, .tokens: true
            default: false
            }
        }

        var deadlineMilliseconds: Int64? {
            switch self {
            case .timer(let until), .tokens(_, _, let until): until
            case .peers(let wait): wait.untilMilliseconds
            case .none, .paused, .walk, .gathering, .blocked: nil
            }
        }
    }

    static let queryBytesKept = 16 * 1024
    /// Buffers up to here are every client's, and part of what maxclients costs.
    static let uncountedBytes = 64 * 1024

    init(
        descriptor: Int32, session: consuming Session, address: String, localAddress: String, nowMilliseconds: Int64
    ) {
        self.descriptor = descriptor
        self.address = address
        self.localAddress = localAddress
        createdMilliseconds = nowMilliseconds
        lastActiveMilliseconds = nowMilliseconds
        self.session = .allocate(capacity: 1)
        self.session.initialize(to: session)
        reply = .allocate(capacity: 1)
        reply.initialize(to: ReplyWriter(capacity: 256))
    }

    deinit {
        session.deinitialize(count: 1)
        session.deallocate()
        let reply = reply
        reply.pointee.removeAll { ReplyWriter.release($0) }
        reply.deinitialize(count: 1)
        reply.deallocate()
        tls?.end()
        Socket.close(descriptor)
    }

    @inline(__always)
    func receive(into bytes: UnsafeMutableRawPointer, count: Int) -> Int {
        http?.receive(into: bytes, count: count) ?? tls?.receive(into: bytes, count: count)
            ?? Socket.receive(descriptor, into: bytes, count: count)
    }

    @inline(__always)
    func send(_ bytes: ByteView) -> Int { http?.send(bytes) ?? tls?.send(bytes) ?? Socket.send(descriptor, bytes) }

    var isHeld: Bool {
        if case .none = hold { return false }
        return true
    }

    /// As INFO counts it: not while its own command merely takes more than a turn.
    var countsAsBlocked: Bool {
        switch hold {
        case .none, .walk, .gathering: false
        case .paused, .timer, .peers, .blocked, .tokens: true
        }
    }

    /// Waits for other loops' answers, which no client can tell from an ordinary command.
    var isAsking: Bool {
        if case .gathering = hold { return true }
        return false
    }

    @inline(__always)
    var defersPushes: Bool {
        if isWithheld || unwantedReplies != nil { return true }
        switch hold {
        case .none, .paused, .blocked, .peers, .tokens: return false
        case .walk, .gathering, .timer: return true
        }
    }

    /// What the connection takes for itself, its buffers and its queued commands.
    var memoryBytes: Int {
        let buffers = query.capacity + reply.pointee.buffer.capacity + arguments.memoryBytes + blocks.bytes
        let layers = http?.memoryBytes ?? 0
        return buffers + layers + (session.pointee.transaction?.queuedBytes ?? 0) + MemoryLayout<Connection>.size
    }

}

/// Shorter, and the only way that compiles for ThreadSanitizer: there the compiler crashes on a change of what a
/// stored pointer of a noncopyable struct points at.
extension UnsafeMutablePointer<Connection> {
    @inline(__always) var session: UnsafeMutablePointer<Session> { pointee.session }
    @inline(__always) var reply: UnsafeMutablePointer<ReplyWriter> { pointee.reply }
}
