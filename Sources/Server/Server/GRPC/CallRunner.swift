/// Runs the commands of one gRPC call at a time, as a client of the loop that has no socket.
///
/// So a call is admitted, limited and suspended as any client is, and while it waits, other runners serve its
/// connection.
import A2Base
import A2Commands
import A2GRPC
import A2NodeState
import A2RESP
import Synchronization

final class CallRunner: ClientProtocol {
    /// Always empty.
    let output = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    private let slot: Int
    /// Nil once the loop has closed the client.
    private var client: UnsafeMutablePointer<Connection>?
    /// Nil once either is closed. A weak reference would slow every count of the owner's references.
    private var owner: GRPCConnection?
    /// Nil while it is idle, or finishes the command of a cancelled call.
    var call: GRPCCall?
    private var commands = CommandQueue()
    private var repliesAwaited = 0
    private var collector = ReplyCollector()
    private var replies: [ReplyValue] = []
    private var hasOverflowed = false
    /// The owner is running it, and needs no notice of its progress.
    private var isStarting = false
    /// The runner is closed once its command has ended.
    private var isRetired = false
    private(set) var hasEnded = false

    init(for owner: GRPCConnection, like connection: UnsafeMutablePointer<Connection>, on loop: EventLoop) {
        self.owner = owner
        output.initialize(to: ReplyWriter(capacity: 16))
        let id = loop.shared.nextClient.add(1, ordering: .relaxed).oldValue
        var session = Session(id: id, isAuthenticated: false)
        session.address = connection.session.pointee.address
        session.localAddress = connection.session.pointee.localAddress
        session.isEncrypted = connection.session.pointee.isEncrypted
        session.libraryName = Array("grpc".utf8)
        slot = loop.connections.insert(
            Connection(
                descriptor: Connection.noSocket, session: session, address: connection.pointee.address,
                localAddress: connection.pointee.localAddress, nowMilliseconds: loop.steadyMilliseconds))
        guard let client = loop.connections[slot] else { preconditionFailure("a new client is gone") }
        self.client = client
        client.session.pointee.place = ClientAddress(loop: loop.index, slot: slot, client: id)
        client.pointee.speak(self)
        loop.limitReplies(of: client)
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    // MARK: For the owner

    /// False once it has been killed, its user deleted, or its reply refused.
    var isOpen: Bool { client?.pointee.closesAfterReply == false }

    var user: User? { client?.session.pointee.user }

    /// The runner's commands have ended, and their replies can be taken.
    var hasReplies: Bool { repliesAwaited == 0 && !hasOverflowed && client != nil }

    func start(_ commands: CommandQueue, as user: User, readMode: ReadMode, on loop: EventLoop) {
        guard let client else { return }
        assert(repliesAwaited == 0 && !client.pointee.isSuspended, "a runner is started twice")
        if client.session.pointee.user !== user || !client.session.pointee.isAuthenticated {
            client.session.pointee.logIn(as: user, on: loop.node)
        }
        client.session.pointee.strong.readMode = readMode
        client.pointee.lastActiveMilliseconds = loop.steadyMilliseconds
        self.commands = commands
        repliesAwaited = commands.count
        isStarting = true
        loop.execute(slot, client)
        isStarting = false
    }

    /// Throws if the replies will never be complete.
    func checkProgress() throws(CallStatus) {
        if hasOverflowed { throw CallStatus(.resourceExhausted, "the reply is too large, or its client was killed") }
        if repliesAwaited > 0, !isOpen { throw CallStatus(.unknown, "the call's client was closed while it ran") }
        if client == nil { throw CallStatus(.unknown, "the call's client was closed after it ran") }
    }

    /// Passes the replies, and forgets them. The response must wait for the disk as long as they would have.
    func takeReplies<Result>(
        for connection: UnsafeMutablePointer<Connection>, _ body: ([ReplyValue]) throws(CallStatus) -> Result
    ) throws(CallStatus) -> Result {
        guard hasReplies, let client else { preconditionFailure("replies are taken before they are complete") }
        connection.pointee.replyPosition = max(connection.pointee.replyPosition, client.pointee.replyPosition)
        connection.pointee.spendingPosition = max(connection.pointee.spendingPosition, client.pointee.spendingPosition)
        collector.startOver()
        defer { replies.removeAll(keepingCapacity: replies.count == 1) }
        return try body(replies)
    }

    /// The client is closed, which drops the commands that have not run. One that is under way ends first, so that
    /// cancelling calls cannot pile up work.
    func retire(on loop: EventLoop) {
        call = nil
        commands = CommandQueue()
        replies = []
        guard let client else { return }
        if case .paused = client.pointee.suspension { return loop.disconnect(slot, client) }
        if owner != nil, client.pointee.isSuspended { isRetired = true } else { loop.disconnect(slot, client) }
    }

    /// The owner is being closed, so the client is closed at once.
    func abandon(on loop: EventLoop) {
        owner = nil
        retire(on: loop)
    }

    // MARK: For the loop

    var inputBytesMax: Int { 0 }
    var memoryBytes: Int { collector.memoryBytes }
    var loginState: LoginState { owner?.loginState ?? .awaited }

    func serve(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, on loop: EventLoop) {
        loop.executeDecoded(self, slot, connection)
        if !isStarting, let call { owner?.wake(call) }
    }

    func decode(_ input: inout ByteBuffer) -> CommandQueue { commands }

    func advance() { commands.removeFirst() }

    func encode(_ writer: inout ReplyWriter) -> Bool {
        hasOverflowed = !collector.take(from: &writer) { reply in
            guard repliesAwaited > 0 else { return }
            repliesAwaited -= 1
            if replies.isEmpty, case .error = reply {
                commands = CommandQueue()
                repliesAwaited = 0
            }
            replies.append(reply)
        }
        if isRetired { hasEnded = true }
        return !hasOverflowed
    }

    func hasTimedOut(at nowMilliseconds: Int64) -> Bool { false }

    func close() {
        client = nil
        owner.take()?.noteClosed(self)
        call = nil
    }
}
