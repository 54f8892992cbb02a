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

final class CallRunner: SocketlessClient, ClientProtocol {
    private let scheduler: Scheduler
    private let node: Node
    /// Nil once the runner or its connection is closed. A weak reference would slow every retain and release of the
    /// connection.
    private var owner: GRPCConnection?
    /// The call that waits for this runner; nil while the runner is idle, or finishes the command of a cancelled call.
    var call: GRPCCall?
    private var commands = CommandQueue()
    private var repliesAwaited = 0
    private var collector = ReplyCollector()
    private var replies: [ReplyValue] = []
    private var hasOverflowed = false
    /// The `GRPCConnection` is inside `start`, so the call need not be woken when the run ends.
    private var isStarting = false
    /// The runner is closed once its command has ended.
    private var isRetired = false
    private(set) var hasEnded = false

    init(
        for owner: GRPCConnection, like model: UnsafeMutablePointer<ClientConnection>, shared: ProcessState,
        scheduler: Scheduler
    ) {
        self.owner = owner
        self.scheduler = scheduler
        node = shared.node
        super.init(
            libraryName: "grpc", address: model.pointee.address, localAddress: model.pointee.localAddress,
            shared: shared, now: scheduler.now)
        connection.session.pointee.isEncrypted = model.session.pointee.isEncrypted
        connection.pointee.speak(self)
    }

    private var client: UnsafeMutablePointer<ClientConnection>? { isClosed ? nil : connection }

    // MARK: For the owner

    var user: User? { client?.session.pointee.user }

    /// The runner's commands have ended, and their replies can be taken.
    var hasReplies: Bool { repliesAwaited == 0 && !hasOverflowed && client != nil }

    func start(_ commands: CommandQueue, as user: User, readMode: ReadMode, execute: GRPCConnection.Execute) {
        guard let client else { return }
        assert(repliesAwaited == 0 && !client.pointee.isSuspended, "a runner is started twice")
        if client.session.pointee.user !== user || !client.session.pointee.isAuthenticated {
            client.session.pointee.logIn(as: user)
        }
        client.session.pointee.strong.readMode = readMode
        client.pointee.lastActive = scheduler.now
        self.commands = commands
        repliesAwaited = commands.count
        isStarting = true
        execute(client)
        isStarting = false
    }

    /// Throws if the replies will never be complete.
    func checkProgress() throws(CallStatus) {
        if hasOverflowed { throw CallStatus(.resourceExhausted, "the reply is too large, or its client was killed") }
        if repliesAwaited > 0, !isOpen { throw CallStatus(.unknown, "the call's client was closed while it ran") }
        if client == nil { throw CallStatus(.unknown, "the call's client was closed after it ran") }
    }

    /// Passes the replies to `body`, and discards them. `connection` inherits their log positions, so that the response
    /// waits for the disk as long as the replies would have.
    func takeReplies<Result>(
        for connection: UnsafeMutablePointer<ClientConnection>, _ body: ([ReplyValue]) throws(CallStatus) -> Result
    ) throws(CallStatus) -> Result {
        guard hasReplies, let client else { preconditionFailure("replies are taken before they are complete") }
        connection.pointee.replyPosition = max(connection.pointee.replyPosition, client.pointee.replyPosition)
        connection.pointee.spendingPosition = max(connection.pointee.spendingPosition, client.pointee.spendingPosition)
        collector.startOver()
        defer { replies.removeAll(keepingCapacity: replies.count == 1) }
        return try body(replies)
    }

    /// Drops the commands that have not run, and closes the runner's client. A command that is under way ends first, so
    /// that cancelling calls cannot pile up work.
    func retire() {
        call = nil
        commands = CommandQueue()
        replies = []
        guard let client else { return }
        if case .admission = client.pointee.suspension { return scheduler.closeAfterReply(client) }
        if owner != nil, client.pointee.isSuspended { isRetired = true } else { scheduler.closeAfterReply(client) }
    }

    /// Like `retire`, but closes the runner's client at once, because its `GRPCConnection` is being closed.
    func abandon() {
        owner = nil
        retire()
    }

    // MARK: For the loop

    var memoryBytes: Int { collector.memoryBytes }
    var loginState: LoginState { owner?.loginState ?? .awaited }

    func endRun() { if !isStarting, let call { owner?.wake(call) } }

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

    override func close() {
        super.close()
        owner.take()?.noteClosed(self)
        call = nil
    }
}
