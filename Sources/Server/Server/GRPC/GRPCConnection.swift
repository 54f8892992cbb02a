/// A connection on the gRPC port: passes its bytes through HTTP/2, and its calls to runners.
///
/// A call runs at once on an idle `CallRunner`. If a command has to wait, that runner keeps the call, and the next call
/// takes another runner. The object belongs to the connection's loop.
import A2Base
import A2Commands
import A2GRPC
import A2NodeState
import A2Options
import A2RESP

final class GRPCConnection: ProtocolDriver {
    /// Runs the commands of a runner until they have ended, or one waits.
    typealias Execute = (UnsafeMutablePointer<ClientConnection>) -> Void

    let output = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    private let shared: ProcessState
    private let node: Node
    private let scheduler: Scheduler
    private var limits = ConnectionLimits()
    private let connection: UnsafeMutablePointer<ClientConnection>
    private let context: CallContext
    private let staleReadMode: ReadMode
    private let session = HTTP2Session(isServer: true)
    private var logins = CallLogins()
    private var hasAuthenticated = false
    /// The state until a call or a certificate has authenticated.
    private var anonymousState: LoginState
    private var runners: [CallRunner] = []
    private var idleRunners: [CallRunner] = []
    /// Calls that may be able to continue.
    private var due: [GRPCCall] = []
    /// Calls that wait for a runner, for another call's login, or until the client has read responses.
    private var waiting: [GRPCCall] = []
    private var mayResume = false
    private var memory = CallMemory()

    /// Input is read in slices of this size, and passwords are checked between them. Otherwise a large first request
    /// would exceed `unauthenticatedBytesMax` before its password is accepted.
    private static let sliceBytes = 16 << 10
    private static let prefaceMillisecondsMax: Int64 = 10_000
    private static let unauthenticatedBytesMax = 128 << 10
    private static let responseBytesMax = 128 << 20

    /// With this much in `output`, the connection is backpressured until it has been sent.
    private var outputBytesMax: Int { hasAuthenticated ? 256 << 10 : Limits.replyBytesMaxUnauthenticated }
    /// No call starts while flow control holds back this many response bytes. One stalled stream alone stays below the
    /// limit.
    private var backlogBytesMax: Int { hasAuthenticated ? 16 << 20 : 64 << 10 }

    init(_ connection: UnsafeMutablePointer<ClientConnection>, shared: ProcessState, scheduler: Scheduler) {
        self.shared = shared
        self.scheduler = scheduler
        node = shared.node
        self.connection = connection
        let settings = node.settings
        staleReadMode = ["local": .local, "nearest": .nearest][settings.text(.grpcRead)] ?? .consistent
        context = CallContext(nodeName: settings.nodeName) { Gateway.isSelfContained($0) }
        anonymousState = connection.session.pointee.isAuthenticated ? .complete : .awaited
        output.initialize(to: ReplyWriter(capacity: 256))
        // From here on only a client certificate authenticates the connection itself.
        connection.session.pointee.logIn(as: node.users.observer)
        session.accept = { [unowned self] in GRPCCall(self) }
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    // MARK: For the loop

    var inputBytesMax: Int { 2 * Self.sliceBytes }

    var memoryBytes: Int {
        HTTP2Session.memoryBytes + memory.requestBytes + memory.responseBytes + output.pointee.buffer.capacity
    }

    var loginState: LoginState {
        hasAuthenticated || connection.session.pointee.user !== node.users.observer ? .complete : anonymousState
    }

    var work: ProtocolWork { .calls(self) }

    func serve(limits: ConnectionLimits, isStopping: Bool, execute: Execute) {
        self.limits = limits
        guard !connection.pointee.closesAfterReply else { return }
        while output.pointee.buffer.count < outputBytesMax, !session.hasEnded {
            let input = connection.pointee.query.view
            if !input.isEmpty {
                session.receive(input.slice(0, min(input.count, Self.sliceBytes)))
                connection.pointee.query.consume(min(input.count, Self.sliceBytes))
            }
            advanceDueCalls(execute)
            session.send(into: &output.pointee.buffer, bytesMax: outputBytesMax)
            if exchange(&mayResume, with: false), !waiting.isEmpty {
                for call in exchange(&waiting, with: []) { markDue(call) }
            }
            if due.isEmpty, connection.pointee.query.isEmpty { break }
        }
        if isStopping {
            session.goAway()
            session.send(into: &output.pointee.buffer, bytesMax: Self.responseBytesMax)
        }
        if session.hasEnded { connection.pointee.closesAfterReply = true }
        connection.pointee.isBackpressured = output.pointee.buffer.count >= outputBytesMax
        scheduler.continueReading(connection)
    }

    /// Ends the calls whose deadline has passed, starts delayed steps, and sheds an idle runner and spare streams.
    func tick(at now: MonotonicTime) {
        for case let call as GRPCCall in session.streams {
            // A health watch that waits for its next step still counts as use of the connection.
            if case .awaitsStart(let method, let start) = call.stage, method.isPublic, start > now {
                anonymousState.notePublicService(at: now)
            }
            if call.deadline <= now {
                expire(call)
                scheduler.makeReady(connection)
            } else if case .awaitsStart(_, let start) = call.stage, start <= now,
                let plan = call.plan, plan.delayMilliseconds > 0
            {
                wake(call)
            }
        }
        if idleRunners.count < runners.count {
            connection.pointee.lastActive = now
            // A runner is busy, as with a health check or a password check. That delay is the server's, so the client
            // is not idle.
            anonymousState.notePublicService(at: now)
        }
        if idleRunners.count > 1 { idleRunners.removeFirst().retire() }
        session.releaseSpareStreams()
    }

    func hasTimedOut(at now: MonotonicTime) -> Bool {
        !session.isEstablished && now - connection.pointee.createdAt > Self.prefaceMillisecondsMax
    }

    func close() {
        for runner in exchange(&runners, with: []) { runner.abandon() }
    }

    // MARK: Events of calls and runners

    func begin(_ call: GRPCCall) {
        if let status = call.head.httpRefusal {
            call.end()
            return session.refuse(call, httpStatus: status)
        }
        do { call.stage = .awaitsRequest(try call.head.resolve()) } catch { return finish(call, error) }
        if let timeout = call.head.timeoutMilliseconds {
            call.deadline = scheduler.now + timeout
        }
        noteInput(of: call)
    }

    func noteInput(of call: GRPCCall) {
        count(call)
        if !call.isAuthenticated, memory.unauthenticatedBytes > Self.unauthenticatedBytesMax {
            return finish(call, CallStatus(.resourceExhausted, "too much data before authentication"))
        }
        let isLarge = memory.requestBytes > ClientConnection.uncountedBytes
        if memory.requestBytes > limits.queryBufferBytesMax || isLarge && !node.memory.hasRoomForArguments {
            return finish(call, CallStatus(.resourceExhausted, "the requests of this connection need too much memory"))
        }
        markDue(call)
    }

    func markDue(_ call: GRPCCall) {
        if !call.hasEnded, !exchange(&call.isDue, with: true) { due.append(call) }
    }

    /// Schedules the call to be advanced, for events that occur outside `serve`.
    func wake(_ call: GRPCCall) {
        markDue(call)
        scheduler.makeReady(connection)
    }

    func noteDrained(_ call: GRPCCall) {
        count(call)
        mayResume = true
        markDue(call)
    }

    func noteClosed(_ call: GRPCCall) {
        if !call.hasEnded { stop(call) }
        memory.replace(exchange(&call.counted, with: CallMemory()), with: CallMemory())
        mayResume = true
    }

    func noteClosed(_ runner: CallRunner) {
        runners.removeAll { $0 === runner }
        idleRunners.removeAll { $0 === runner }
        mayResume = true
        if let call = runner.call { wake(call) } else if !waiting.isEmpty { scheduler.makeReady(connection) }
    }

    private func count(_ call: GRPCCall) {
        let now = call.memory
        memory.replace(exchange(&call.counted, with: now), with: now)
    }

    // MARK: Ending calls

    private func finish(_ call: GRPCCall, _ status: CallStatus) {
        stop(call)
        session.respond(call, status: status)
        count(call)
    }

    private func expire(_ call: GRPCCall) {
        call.deadline = .distantFuture
        // Reset the stream, because trailers would be queued behind the response data that the client has not read.
        if !call.outgoing.isEmpty { session.reset(call) }
        if !call.hasEnded { finish(call, CallStatus(.deadlineExceeded, "the deadline has passed")) }
    }

    private func stop(_ call: GRPCCall) {
        if let runner = call.runner.take() {
            if case .runs = call.stage {} else { logins.endCheck(of: nil, user: nil) }
            runner.retire()
            mayResume = true
        }
        if !waiting.isEmpty { waiting.removeAll { $0 === call } }
        call.end()
    }

    // MARK: Advancing calls

    private func advanceDueCalls(_ execute: Execute) {
        var position = 0
        while position < due.count {
            let call = due[position]
            position += 1
            call.isDue = false
            do { while try step(call, execute) {} } catch { finish(call, error) }
        }
        due.removeAll(keepingCapacity: true)
    }

    /// Returns whether the call can continue at once.
    private func step(_ call: GRPCCall, _ execute: Execute) throws(CallStatus) -> Bool {
        if let runner = call.runner { return try collect(call, runner) }
        guard let method = call.method else { return false }
        guard call.deadline > scheduler.now else {
            expire(call)
            return false
        }
        guard let user = method.isPublic ? node.users.observer : try authenticate(call, execute) else {
            return call.runner != nil
        }
        if case .awaitsRequest = call.stage { try readRequest(of: call, method) }
        // A stream's next step waits until the client has taken the last one.
        guard case .awaitsStart(_, let start) = call.stage, start <= scheduler.now, call.outgoing.isEmpty,
            let plan = call.plan
        else { return false }
        guard memory.responseBytes < backlogBytesMax, let runner = idleRunner() else { return wait(call) }
        if method.isPublic { anonymousState.notePublicService(at: scheduler.now) }
        call.stage = .runs(method)
        runner.start(
            plan.commands, as: user, readMode: plan.allowsStaleReads ? staleReadMode : .consistent, execute: execute)
        if runner.hasReplies { return try respond(to: call, method, plan, from: runner) }
        assign(runner, to: call)
        return true
    }

    /// The user as whom the call runs. Nil if its password must be checked first; the check is then started or queued.
    private func authenticate(_ call: GRPCCall, _ execute: Execute) throws(CallStatus) -> User? {
        let users = node.users
        var certified: [UInt8]? {
            connection.session.pointee.user === users.observer ? nil : connection.session.pointee.user.name
        }
        switch try logins.verdict(on: call.head.authorization, certified: certified, users) {
        case .user(let user):
            hasAuthenticated = true
            if !exchange(&call.isAuthenticated, with: true) { count(call) }
            return user
        case .needsCheck(let command):
            if !logins.isChecking, let runner = idleRunner() {
                assign(runner, to: call)
                logins.beginCheck()
                runner.start(CommandQueue([command]), as: users.observer, readMode: .consistent, execute: execute)
            } else {
                wait(call)
            }
            return nil
        }
    }

    private func readRequest(of call: GRPCCall, _ method: MethodReference) throws(CallStatus) {
        guard let plan = try call.takeRequest(method, context) else {
            if call.hasInputEnded { finish(call, .ok) }
            return
        }
        let bytesMax = limits.bulkBytesMax
        if call.requestBytes > bytesMax, plan.commands.hasWord(longerThan: bytesMax) {
            throw CallStatus(.resourceExhausted, "an argument exceeds proto-max-bulk-len")
        }
        call.stage = .awaitsStart(method, at: .zero)
        call.plan = plan
    }

    private func collect(_ call: GRPCCall, _ runner: CallRunner) throws(CallStatus) -> Bool {
        try runner.checkProgress()
        guard runner.hasReplies else { return false }
        call.runner = nil
        runner.call = nil
        mayResume = true
        idleRunners.append(runner)
        if case .runs(let method) = call.stage, let plan = call.plan {
            return try respond(to: call, method, plan, from: runner)
        }
        if case .error(let text) = try runner.takeReplies(for: connection, { $0.first }) {
            logins.endCheck(of: nil, user: nil)
            throw CallStatus(errorReply: text)
        }
        logins.endCheck(of: call.head.authorization, user: runner.user)
        return true
    }

    private func respond(
        to call: GRPCCall, _ method: MethodReference, _ plan: CallPlan, from runner: CallRunner
    ) throws(CallStatus) -> Bool {
        let next = try runner.takeReplies(for: connection) { replies throws(CallStatus) in
            try plan.respond(replies, &call.outgoing)
        }
        try checkResponse(of: call)
        if let next {
            call.plan = next
            call.stage = .awaitsStart(method, at: scheduler.now + next.delayMilliseconds)
        } else if method.shape == .streamsBoth {
            call.stage = .awaitsRequest(method)
            call.plan = nil
        } else {
            finish(call, .ok)
            return false
        }
        session.respond(call, status: nil)
        count(call)
        return true
    }

    /// Drops the call's response and throws if the connection's unread responses would exceed their limit. That can
    /// happen despite `backlogBytesMax`, because waiting calls may all end at once. A small response is never dropped.
    private func checkResponse(of call: GRPCCall) throws(CallStatus) {
        guard call.outgoing.count > ClientConnection.uncountedBytes else { return }
        let hardBytes = limits.output.normal.hardBytes
        let limit = min(hardBytes > 0 ? hardBytes : .max, Self.responseBytesMax)
        guard memory.responseBytes + call.outgoing.count > limit else { return }
        call.outgoing.removeAll()
        call.outgoing.shrink(to: 16)
        throw CallStatus(.resourceExhausted, "the unread responses of this connection need too much memory")
    }

    @discardableResult
    private func wait(_ call: GRPCCall) -> Bool {
        if !waiting.contains(where: { $0 === call }) { waiting.append(call) }
        return false
    }

    /// The last of `idleRunners`, created if there is none. It stays in that list unless its call has to wait. Nil if
    /// the connection has its maximum of runners, including those that finish cancelled calls.
    private func idleRunner() -> CallRunner? {
        while let idle = idleRunners.last {
            if idle.isOpen { return idle }
            idleRunners.removeLast()
        }
        guard runners.count < HTTP2Session.streamsMax else { return nil }
        let runner = CallRunner(for: self, like: connection, shared: shared, scheduler: scheduler)
        runners.append(runner)
        idleRunners.append(runner)
        return runner
    }

    private func assign(_ runner: CallRunner, to call: GRPCCall) {
        if idleRunners.last === runner { idleRunners.removeLast() }
        call.runner = runner
        runner.call = call
    }
}
