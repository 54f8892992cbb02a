/// One client's connection: its socket, its buffers, its session. Owned by the loop that serves it.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2Remote
import A2TLS
import Synchronization

struct ClientConnection: ~Copyable {
    /// `noSocket` for a `SocketlessClient`.
    let descriptor: Int32
    /// The index in the loop's `ConnectionTable`; negative until the connection is inserted.
    var slot = -1
    var tls: TLSStream?
    /// Nil for RESP, which `Batch` parses in place and whose replies need no translation.
    private(set) var clientProtocol: (any ProtocolDriver)?
    /// Takes over the socket when the loop has dropped the connection.
    var successor: ((Int32, TLSStream?) -> Void)?
    /// Nil unless this value only describes a `ReplicationClient` for CLIENT LIST and CLIENT KILL.
    var replicationType: ClientType?
    /// Nil unless the client came through the Sentinel port.
    var sentinel: SentinelClient?
    /// Nil on the plain port, and once the handshake is over.
    var handshake: HandshakeStage?
    let address: String
    let localAddress: String
    let createdAt: MonotonicTime
    /// `session` and `reply` are allocated separately, so that their addresses are stable while a command runs.
    let session: UnsafeMutablePointer<Session>
    let reply: UnsafeMutablePointer<ReplyWriter>
    /// The bytes for the socket. With RESP this is `reply` itself.
    private(set) var output: UnsafeMutablePointer<ReplyWriter>

    var query = ByteBuffer(capacity: 16)
    /// The socket is not read while `query` holds this much.
    var queryBytesMax = Int.max
    var parser = RequestParser()
    var arguments = ArgumentList(capacity: 16)
    /// Blocks that hold large arguments of the command being received.
    var blocks = BlockList()
    /// Bytes still to be read into the last block.
    var blockBytesMissing = 0
    /// The error to reply with, if there was no memory for an argument of the command being received.
    var refusal: CommandError?
    /// The part of `memoryBytes` that is included in the node's total.
    var countedBytes = 0
    /// The client has not logged in, so `LoginPool` counts its memory instead of the node.
    var isInLoginPool = false
    /// The connection waits in the loop's `StrangerQueue`, and is not read meanwhile.
    var isPostponed = false
    var strangerStage = StrangerQueue<ClientAddress>.Stage.new

    var lastActive: MonotonicTime
    var lastCommand: Command.Reference?
    var commandCount = 0
    var unanswered = UnansweredRequests()
    /// Nil unless the client was admitted beyond maxclients.
    var reservedPlace: ReservedPlace?
    /// The generation of the node's strong keyspaces when the latest command was first routed. A later generation shows
    /// that a conversion may have moved keys meanwhile.
    var routedGeneration: UInt64 = 0
    /// When the current command first had to ask the keyspaces again; `.zero` if it has not.
    var askedAgainSince: MonotonicTime = .zero
    /// Since when the pending output has exceeded the soft limit; `.zero` while it does not.
    var overSoftLimitSince: MonotonicTime = .zero
    /// The time since which the socket has taken none of the pending output; `.zero` while the client is reading.
    var unreadSince: MonotonicTime = .zero
    private(set) var suspension: Suspension?
    /// `isSuspended` and `waitTraits` are derived from `suspension`. They are cached, because reading `suspension`
    /// retains and releases its payload.
    private(set) var isSuspended = false
    private(set) var waitTraits = Suspension.Traits()
    /// The connection's index in the `Scheduler`'s heap of deadlines; nil without a deadline.
    var deadlinePosition: Int?
    /// Under CLIENT REPLY, the start of a waiting command's unwanted reply. The output is truncated to this mark.
    var unwantedReplies: ReplyWriter.Mark?
    /// The commands of an EXEC that the loop still has to answer, in order. `deferredBytes` is the part of the EXEC's
    /// reply that follows the answer now awaited.
    var deferredRequests: [OrderedRequest] = []
    var deferredBytes: [UInt8] = []
    /// Created for the first command with the consistency `quorum`.
    var quorum: QuorumClient?
    var coldReads = ColdReads()
    var subscriptions = Subscriptions()
    /// Push messages that arrived while a reply was incomplete or waiting for the disk.
    var deferredPushes: [UInt8] = []
    /// The connection is in the `Scheduler`'s list of those with push messages to send.
    var hasPushes = false

    /// The socket may have more than was read.
    var mayHaveInput = false
    /// The connection waits in the loop's `UploadQueue`, and is not read meanwhile.
    var awaitsMemory = false
    /// The connection is in the `Scheduler`'s list `ready`. `isScheduled`, below, says the same of the list
    /// `scheduled`.
    var isReady = false
    /// The client has sent some command that depends on the keys.
    var hasUsedData = false
    var isScheduled = false
    /// The connection's output is in the current `TransferBatch`. A slot that was closed and reused in one turn is
    /// scheduled twice, and this flag keeps its output from being sent twice.
    var isInSendBatch = false
    /// The backlog's end when the latest reply was made. A reply that awaits a sync is sent once the log is durable up
    /// to there.
    var replyPosition: UInt64 = 0
    /// Like `replyPosition`, but under every fsync policy, for a reply that grants quota tokens; 0 for none.
    var spendingPosition: UInt64 = 0
    /// The connection's replies are waiting for the disk. Nothing more is read or run until they are sent; otherwise a
    /// client that keeps sending would keep advancing the position and never get a reply.
    var isAwaitingSync = false
    /// The connection's next requests wait until enough of its replies have been sent.
    var isBackpressured = false
    /// The connection's next requests run in the next turn. Nothing more is read before that, or a client that keeps
    /// sending would fill the query buffer.
    var hasYielded = false
    /// The connection became ready to run while its replies were awaiting sync.
    var runsOnceSent = false
    /// Since when the next command, a large write, has waited for its `MemoryGrant`.
    var lacksMemorySince: MonotonicTime?
    /// Close once everything has been sent; nothing more is executed.
    var closesAfterReply = false
    /// The poller has reported the end of the stream, but unread input may precede it.
    var peerHasClosed = false
    /// The end of the stream has been read.
    var hasEnded = false
    private let addressOnly = AddressOnly()

    static let noSocket: Int32 = -1
    static let queryBytesKept = 16 * 1024
    static var receiveBytesMin: Int { 16 * 1024 }
    /// A connection that uses at most this much memory is not charged to `maxmemory` or to the pool of logins, and an
    /// empty buffer above this size is shrunk. `ClientSockets.sizeBuffers` lowers these thresholds when memory is
    /// short.
    static let uncountedBytes = 64 * 1024

    init(
        descriptor: Int32, session: consuming Session, address: String, localAddress: String, now: MonotonicTime
    ) {
        self.descriptor = descriptor
        self.address = address
        self.localAddress = localAddress
        createdAt = now
        lastActive = now
        self.session = .allocate(capacity: 1)
        self.session.initialize(to: session)
        reply = .allocate(capacity: 1)
        reply.initialize(to: ReplyWriter(capacity: 256))
        output = reply
    }

    mutating func speak(_ clientProtocol: any ProtocolDriver) {
        self.clientProtocol = clientProtocol
        session.pointee.spread.seesWholeKeyspace = true
        output = clientProtocol.output
        queryBytesMax = clientProtocol.inputBytesMax
    }

    deinit {
        session.deinitialize(count: 1)
        session.deallocate()
        let reply = reply
        reply.pointee.removeAll { ReplyWriter.release($0) }
        reply.deinitialize(count: 1)
        reply.deallocate()
        if let successor { return successor(descriptor, tls) }
        tls?.end()
        if descriptor != Self.noSocket { Socket.close(descriptor) }
    }

    var hasSocket: Bool { descriptor != Self.noSocket }
    @inline(__always) var hasPlainSocket: Bool { hasSocket && tls == nil && handshake == nil }

    @inline(__always)
    func receive(into bytes: UnsafeMutableRawPointer, count: Int) -> Int {
        tls?.receive(into: bytes, count: count) ?? Socket.receive(descriptor, into: bytes, count: count)
    }

    /// Offers the start of `output` to the socket. The result is that of `Socket.send`.
    @inline(__always)
    func send() -> Int { output.pointee.isContiguous ? send(output.pointee.buffer.view) : sendPieces() }

    @inline(__always)
    private func send(_ bytes: ByteView) -> Int { tls?.send(bytes) ?? Socket.send(descriptor, bytes) }

    private func sendPieces() -> Int {
        let output = output
        return withUnsafeTemporaryAllocation(of: OutputPiece.self, capacity: 64) { pieces in
            let count = output.pointee.gather(into: pieces)
            guard let start = pieces.baseAddress else { return 0 }
            if tls != nil, let bytes = start.pointee.start {
                return send(ByteView(start: bytes.assumingMemoryBound(to: UInt8.self), count: start.pointee.count))
            }
            // An output piece has the layout of an iovec.
            return start.withMemoryRebound(to: Socket.Part.self, capacity: count) {
                Socket.send(descriptor, parts: UnsafePointer($0), count: count)
            }
        }
    }

    /// Drops all unsent replies, and has the connection closed.
    mutating func abort() {
        // A local copy, for ThreadSanitizer: see the shorthands below.
        let reply = reply
        for writer in [reply, output] { writer.pointee.removeAll { ReplyWriter.release($0) } }
        // Keep later output from being sent. The rest of a reply may still be appended, and the client would take it
        // for the reply to an earlier command.
        reply.pointee.markOverflowed()
        unwantedReplies = nil
        quorum?.mark = nil
        closesAfterReply = true
    }

    /// Whether a large request is arriving: the query buffer exceeds `queryBytesKept`, or an argument has its own
    /// block.
    @inline(__always)
    var isUploading: Bool { query.count > Self.queryBytesKept || !blocks.isEmpty && refusal == nil }

    @inline(__always)
    var unsentBytes: Int { output.pointee.outputBytes }

    /// Whether a client that has never authenticated leaves more error replies unread than it may.
    @inline(__always)
    var floodsUnauthenticated: Bool {
        session.pointee.hasNeverAuthenticated && reply.pointee.outputBytes > Limits.replyBytesMaxUnauthenticated
    }

    /// The output limit for this client. A monitor gets that of subscribers, because its output is unsolicited too.
    func outputLimit(_ limits: OutputLimits) -> OutputLimits.Limit {
        session.pointee.isMonitor || session.pointee.isSubscribed ? limits.pubsub : limits.normal
    }

    /// Only the `Scheduler` may call this, because its lists of waiting clients must match the suspension.
    mutating func setSuspension(_ suspension: Suspension?) {
        self.suspension = suspension
        isSuspended = suspension != nil
        waitTraits = suspension?.traits ?? Suspension.Traits()
    }

    var hosted: HostedClient? { if case .hosted(let client) = clientProtocol?.work { client } else { nil } }

    @inline(__always)
    var defersPushes: Bool {
        isAwaitingSync || unwantedReplies != nil || quorum?.mark != nil || waitTraits.defersPushes
    }

    /// The memory used by the connection, its buffers and its queued commands.
    var memoryBytes: Int {
        let buffers = query.capacity + reply.pointee.buffer.capacity + arguments.memoryBytes + blocks.bytes
        let layers = (clientProtocol?.memoryBytes ?? 0) + (quorum?.reply.count ?? 0) + coldReads.bytes
        return buffers + layers + (session.pointee.transaction?.queuedBytes ?? 0) + MemoryLayout<ClientConnection>.size
    }

    /// `memoryBytes` if that is more than is normal for any client, otherwise 0.
    @inline(__always)
    var largeBufferBytes: Int {
        let bytes = memoryBytes
        return bytes > Self.uncountedBytes ? bytes : 0
    }

    /// Updates what the node counts for this client toward maxmemory. `expectedBytes` are about to be allocated.
    @inline(__always)
    mutating func countMemory(on node: Node, expectedBytes: Int = 0) {
        let bytes = memoryBytes + expectedBytes
        let counted = bytes > node.memory.uncountedClientBytes.load(ordering: .relaxed) && !isInLoginPool ? bytes : 0
        if counted == countedBytes { return }
        node.memory.clientBytes.add(counted - countedBytes, ordering: .relaxed)
        countedBytes = counted
    }
}

/// Shorthands for a connection's pointers. A build with ThreadSanitizer needs them, because there the compiler crashes
/// on a mutation through a stored pointer of a noncopyable struct.
extension UnsafeMutablePointer<ClientConnection> {
    init(allocating connection: consuming ClientConnection) {
        self = .allocate(capacity: 1)
        initialize(to: connection)
    }

    @inline(__always) var slot: Int { pointee.slot }
    @inline(__always) var caller: RemoteSession.Caller { (session, reply) }
    @inline(__always) var session: UnsafeMutablePointer<Session> { pointee.session }
    @inline(__always) var reply: UnsafeMutablePointer<ReplyWriter> { pointee.reply }
    @inline(__always) var output: UnsafeMutablePointer<ReplyWriter> { pointee.output }
}

extension ClientConnection {
    /// Records the command for CLIENT LIST, counts it, and sets `hasUsedData` if it may depend on the keys.
    @inline(__always)
    mutating func noteCommand(_ command: Command.Reference) {
        lastCommand = command
        commandCount &+= 1
        let flags = command.pointee.flags
        if flags.isDisjoint(with: [.loading, .informative]) || flags.contains(.readsAllKeys) { hasUsedData = true }
    }
}
