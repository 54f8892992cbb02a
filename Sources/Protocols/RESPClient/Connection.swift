/// A RESP client connection for the tools, and for a node that follows or migrates a Redis server.
///
/// The socket is non-blocking. `call` waits with a timeout; `send`, `flush` and `receive` never wait and suit the
/// caller's own poll loop (`descriptor`, `wantsWrite`). Pushes, pub/sub messages and MONITOR lines are kept apart from
/// replies (`takePushes`). Not thread-safe.
import A2Base
import A2OS
import A2RESP
import A2TLS

public final class Connection {
    public enum ProtocolVersion: Sendable, Equatable {
        case two
        case three
        /// RESP3 if the server supports it, else RESP2.
        case preferThree
    }

    public let endpoint: Endpoint
    /// 2 or 3, as negotiated by HELLO.
    public internal(set) var protocolVersion = 2
    /// The server wants a password and was given none; only with `mayBeUnauthenticated`.
    public internal(set) var needsAuthentication = false
    /// HELLO's reply, where there was one: server, version, id.
    public internal(set) var greeting: ReplyValue?
    private let transport: Transport
    private var sorter = ReplySorter()
    private var pushes: [ReplyValue] = []
    /// Whether `pipeline` holds replies that its caller has not got yet.
    private var isCollecting = false
    /// Polled during each wait. If it returns true, the connection is closed, and the call throws `interrupted`.
    private let isGivenUp: () -> Bool

    /// Connects, performs the handshake and selects the database. With `mayBeUnauthenticated`, a missing password is
    /// not an error, since the user may send AUTH later. `replyBytesMax` limits each string, and `heldBytesMax` the
    /// memory of one reply or pipeline together with the pushes that have not been taken.
    public init(
        _ endpoint: Endpoint, protocolVersion: ProtocolVersion = .preferThree, timeoutMilliseconds: Int = 5000,
        clientName: String? = nil, mayBeUnauthenticated: Bool = false, replyBytesMax: Int = Limits.bulkBytesMax,
        heldBytesMax: Int = .max, isGivenUp: @escaping () -> Bool = { false }
    ) throws(ClientError) {
        self.endpoint = endpoint
        self.isGivenUp = isGivenUp
        let deadline = SystemClock.monotonicTime + Int64(timeoutMilliseconds)
        do { transport = try Transport(endpoint, replyBytesMax: replyBytesMax, heldBytesMax: heldBytesMax) } catch {
            throw ClientError(error, endpoint)
        }
        while try !translating(transport.finishConnecting) {
            try wait(until: deadline, timeout: "cannot connect to \(endpoint): no answer in time")
        }
        while let tls = transport.tls, case let result = tls.shakeHands(), result <= 0 {
            guard result == Errno.wouldBlock else {
                throw .connect("cannot connect to \(endpoint) with TLS: \(tls.failure ?? "it closed the connection")")
            }
            try wait(
                until: deadline,
                timeout: "\(endpoint) did not answer the TLS handshake in time: is that a port without TLS?")
        }
        if let pinned = endpoint.security?.pinnedFingerprint, transport.tls?.presentedFingerprint != pinned {
            throw .authentication("\(endpoint) presented another certificate than the expected one")
        }
        let handshake = ConnectionSetup(
            wanted: protocolVersion, clientName: clientName, mayBeUnauthenticated: mayBeUnauthenticated,
            deadline: deadline)
        try handshake.run(self)
    }

    /// Takes over a connected socket, without a handshake. `name` appears in errors.
    public init(socket: Int32, name: String) {
        var endpoint = Endpoint(port: 0)
        endpoint.socketPath = name
        self.endpoint = endpoint
        isGivenUp = { false }
        transport = Transport(endpoint, connected: socket)
    }

    public var isOpen: Bool { transport.isOpen }

    public var isEncrypted: Bool { transport.tls != nil }

    public func close() { transport.close() }

    /// Whether the server's version in the reply to HELLO is at least this one. False if there was no such reply.
    public func isAtLeast(_ major: Int, _ minor: Int) -> Bool {
        let parts = (greeting?["version"]?.text ?? "").split(separator: ".").compactMap { Int($0) }
        return !parts.lexicographicallyPrecedes([major, minor])
    }

    // MARK: Blocking calls

    /// Sends a command and waits for its reply; error replies are returned, not thrown. Subscribe commands return their
    /// last confirmation. A nil timeout waits indefinitely.
    public func call(_ arguments: [[UInt8]], timeoutMilliseconds: Int? = 5000) throws(ClientError) -> ReplyValue {
        try send(arguments)
        let deadline = timeoutMilliseconds.map { SystemClock.monotonicTime + Int64($0) }
        var last = ReplyValue.null
        while sorter.awaited > 0 { last = try next(before: deadline) }
        return last
    }

    public func call(_ words: String..., timeoutMilliseconds: Int? = 5000) throws(ClientError) -> ReplyValue {
        try call(words.map { Array($0.utf8) }, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// The next reply, waiting for it until `deadline` (of `SystemClock.monotonicTime`).
    public func next(before deadline: MonotonicTime?) throws(ClientError) -> ReplyValue {
        while true {
            if let reply = try receive() { return reply }
            try wait(until: deadline, timeout: "\(endpoint) did not answer in time")
            try flush()
        }
    }

    /// Pipelines the commands and returns their replies in order.
    public func pipeline(
        _ commands: [[[UInt8]]], timeoutMilliseconds: Int? = 5000
    ) throws(ClientError) -> [ReplyValue] {
        let deadline = timeoutMilliseconds.map { SystemClock.monotonicTime + Int64($0) }
        for command in commands { append(command) }
        try flush()
        var replies: [ReplyValue] = []
        replies.reserveCapacity(commands.count)
        defer { isCollecting = false }
        while sorter.awaited > 0 {
            replies.append(try next(before: deadline))
            isCollecting = true
        }
        return replies
    }

    /// Waits until the socket is readable, or writable if output is pending.
    private func wait(until deadline: MonotonicTime?, timeout: @autoclosure () -> String) throws(ClientError) {
        if isGivenUp() {
            close()
            throw .interrupted
        }
        let left = deadline.map { max($0 - SystemClock.monotonicTime, 0) }
        // Wait only briefly at a time, because a signal that arrives just after the `isGivenUp` check would not end the
        // wait.
        var interests = [transport.interest]
        let outcome = Readiness.wait(
            &interests, timeoutMilliseconds: Int(min(left ?? .max, Self.attentionMilliseconds)))
        if outcome == .timedOut, let left, left == 0 {
            // A late reply would be matched to the next command, so the connection is unusable.
            close()
            throw .timeout(timeout())
        }
    }

    private static let attentionMilliseconds: Int64 = 200

    // MARK: Non-blocking calls

    /// Clears `needsAuthentication`. Call after an explicit AUTH has succeeded.
    public func hasAuthenticated() { needsAuthentication = false }

    /// For poll: call `receive` when it is readable.
    public var descriptor: Int32 { transport.socket }
    /// Output is pending: poll for writing, then `flush`.
    public var wantsWrite: Bool { isOpen && bytesWaiting > 0 }
    /// Commands whose reply is not yet complete.
    public var repliesAwaited: Int { sorter.awaited }
    public var isSubscribed: Bool { sorter.isSubscribed }
    public var subscriptionCount: Int { sorter.subscriptionCount }
    public var isMonitoring: Bool { sorter.isMonitoring }
    /// Bytes that wait to be sent.
    public var bytesWaiting: Int { transport.unsentByteCount }

    /// Queues a command, and sends as much as the socket takes now. A later `flush` sends the rest.
    public func send(_ arguments: [[UInt8]]) throws(ClientError) {
        append(arguments)
        try flush()
    }

    /// Queues a command for the next `send` or `flush`.
    public func append(_ arguments: [[UInt8]]) {
        sorter.sent(arguments)
        transport.append(arguments)
    }

    /// Queues encoded requests that will produce `replies` replies.
    public func append(raw bytes: [UInt8], expecting replies: Int) {
        sorter.expect(replies)
        transport.append(raw: bytes)
    }

    /// Sends as much pending output as possible. Returns whether all was sent.
    @discardableResult
    public func flush() throws(ClientError) -> Bool {
        try requireOpen()
        try translating(transport.flush)
        return bytesWaiting == 0
    }

    /// The next complete reply, or nil.
    public func receive() throws(ClientError) -> ReplyValue? {
        if let reply = try parsed() { return reply }
        // Bounded, so that an endless reply cannot starve the caller's loop.
        for _ in 0..<16 {
            try requireOpen()
            guard try translating(transport.fill) else { return nil }
            if let reply = try parsed() { return reply }
        }
        return nil
    }

    /// For a connection that no longer carries replies, as after PSYNC: appends the bytes that have arrived, and returns
    /// whether there were any. Commands are then sent with `sendUnanswered`.
    public func receiveBytes(into buffer: inout ByteBuffer) throws(ClientError) -> Bool {
        let count = buffer.count
        transport.takeInput(into: &buffer)
        if buffer.count > count { return true }
        try requireOpen()
        guard try translating(transport.fill) else { return false }
        transport.takeInput(into: &buffer)
        return true
    }

    public func sendUnanswered(_ arguments: [[UInt8]]) throws(ClientError) {
        transport.append(arguments)
        try flush()
    }

    /// Unsolicited messages since the last call, oldest first.
    public func takePushes() -> [ReplyValue] {
        defer { pushes.removeAll(keepingCapacity: true) }
        return pushes
    }

    public var hasPushes: Bool { !pushes.isEmpty }

    private func parsed() throws(ClientError) -> ReplyValue? {
        if !isCollecting, pushes.isEmpty { transport.releaseReplies() }
        while let value = try translating(transport.nextValue) {
            if case .reply = sorter.arrived(value) { return value }
            pushes.append(value)
        }
        return nil
    }

    private func requireOpen() throws(ClientError) {
        guard isOpen else { throw .closed("the connection to \(endpoint) is closed") }
    }

    private func translating<Value>(_ call: () throws(Transport.Failure) -> Value) throws(ClientError) -> Value {
        do { return try call() } catch { throw ClientError(error, endpoint) }
    }
}

extension ClientError {
    public init(_ failure: Transport.Failure, _ endpoint: Endpoint) {
        switch failure {
        case .unreachable(let error): self = .connect("cannot connect to \(endpoint): \(error.reason)")
        case .connect(let reason): self = .connect("cannot connect to \(endpoint): \(reason)")
        case .security(let error): self = error
        case .closedByServer: self = .closed("\(endpoint) closed the connection")
        case .broken(let reason): self = .closed("the connection to \(endpoint) broke: \(reason)")
        case .malformed(.lacksMemory): self = .malformedReply("the replies of \(endpoint) need too much memory")
        case .malformed(let detail): self = .malformedReply("\(endpoint) sent invalid RESP (\(detail))")
        }
    }
}
