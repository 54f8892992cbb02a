/// A connection to a server that speaks RESP, for the tools: console, bench, snapshot, inspect.
///
/// One socket, never blocking by itself: `call` waits within a time limit, `send`, `flush` and `receive` do what can be
/// done at once, for the caller's own poll loop (`descriptor`, `wantsWrite`). What the server says unasked, pushes,
/// messages, lines of MONITOR, is kept apart from the replies (`takePushes`). Not for several threads.
import Base
import OS
import RESP
import TLS

public final class Connection {
    public enum ProtocolVersion: Sendable, Equatable {
        case two
        case three
        /// Three with a server that speaks it, else two.
        case preferThree
    }

    public let endpoint: Endpoint
    /// 2 or 3: what HELLO agreed on.
    public internal(set) var protocolVersion = 2
    /// The server wants a password and was given none; only with `mayBeUnauthenticated`.
    public internal(set) var needsAuthentication = false
    /// HELLO's reply, where there was one: server, version, id.
    public internal(set) var greeting: ReplyValue?
    private let transport: Transport
    private var sorter = ReplySorter()
    private var pushes: [ReplyValue] = []
    /// Looked at while a call waits, which then ends early.
    private let isGivenUp: () -> Bool

    /// Connects, introduces itself and selects the database. With `mayBeUnauthenticated` a server that wants a
    /// password is no failure as long as none was given: the user may send AUTH.
    public init(
        _ endpoint: Endpoint, protocolVersion: ProtocolVersion = .preferThree, timeoutMilliseconds: Int = 5000,
        clientName: String? = nil, mayBeUnauthenticated: Bool = false, replyBytesMax: Int = Limits.bulkBytesMax,
        isGivenUp: @escaping () -> Bool = { false }
    ) throws(ClientError) {
        self.endpoint = endpoint
        self.isGivenUp = isGivenUp
        let deadline = SystemClock.monotonicMilliseconds + Int64(timeoutMilliseconds)
        do { transport = try Transport(endpoint, replyBytesMax: replyBytesMax) } catch {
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
        let handshake = Handshake(
            wanted: protocolVersion, clientName: clientName, mayBeUnauthenticated: mayBeUnauthenticated,
            deadline: deadline)
        try handshake.run(self)
    }

    public var isOpen: Bool { transport.isOpen }

    public func close() { transport.close() }

    /// Whether HELLO has named this version of Redis or a later one.
    public func isAtLeast(_ major: Int, _ minor: Int) -> Bool {
        let parts = (greeting?["version"]?.text ?? "").split(separator: ".").compactMap { Int($0) }
        return !parts.lexicographicallyPrecedes([major, minor])
    }

    // MARK: Calls that wait

    /// Sends a command and waits for its reply; a server's error is a reply. SUBSCRIBE and its like return the last
    /// of their confirmations. Without a limit it waits as long as the server lives.
    public func call(_ arguments: [[UInt8]], timeoutMilliseconds: Int? = 5000) throws(ClientError) -> ReplyValue {
        try send(arguments)
        let deadline = timeoutMilliseconds.map { SystemClock.monotonicMilliseconds + Int64($0) }
        var last = ReplyValue.null
        while sorter.awaited > 0 { last = try next(before: deadline) }
        return last
    }

    public func call(_ words: String..., timeoutMilliseconds: Int? = 5000) throws(ClientError) -> ReplyValue {
        try call(words.map { Array($0.utf8) }, timeoutMilliseconds: timeoutMilliseconds)
    }

    /// The next reply, waiting for it until `deadline` (of `SystemClock.monotonicMilliseconds`).
    public func next(before deadline: Int64?) throws(ClientError) -> ReplyValue {
        while true {
            if let reply = try receive() { return reply }
            try wait(until: deadline, timeout: "\(endpoint) did not answer in time")
            try flush()
        }
    }

    /// Several commands in one go, and their replies in order.
    public func pipeline(
        _ commands: [[[UInt8]]], timeoutMilliseconds: Int? = 5000
    ) throws(ClientError) -> [ReplyValue] {
        let deadline = timeoutMilliseconds.map { SystemClock.monotonicMilliseconds + Int64($0) }
        for command in commands { append(command) }
        try flush()
        var replies: [ReplyValue] = []
        replies.reserveCapacity(commands.count)
        while sorter.awaited > 0 { replies.append(try next(before: deadline)) }
        return replies
    }

    /// Until something can be read, or written if something waits to be.
    private func wait(until deadline: Int64?, timeout: @autoclosure () -> String) throws(ClientError) {
        if isGivenUp() {
            close()
            throw .interrupted
        }
        let left = deadline.map { max($0 - SystemClock.monotonicMilliseconds, 0) }
        // A signal between the look at `isGivenUp` and the wait does not end the wait.
        var interests = [transport.interest]
        let outcome = Readiness.wait(
            &interests, timeoutMilliseconds: Int(min(left ?? .max, Self.attentionMilliseconds)))
        if outcome == .timedOut, let left, left == 0 {
            // The reply may still come and would answer the next command: this connection is of no more use.
            close()
            throw .timeout(timeout())
        }
    }

    private static let attentionMilliseconds: Int64 = 200

    // MARK: Calls that do not wait

    /// AUTH has been sent as a command, and was accepted.
    public func hasAuthenticated() { needsAuthentication = false }

    /// For poll: readable is worth a `receive`.
    public var descriptor: Int32 { transport.socket }
    /// Something waits to be sent: poll for writing, then `flush`.
    public var wantsWrite: Bool { isOpen && bytesWaiting > 0 }
    /// Commands sent whose answer has not come, or not to its end.
    public var repliesAwaited: Int { sorter.awaited }
    public var isSubscribed: Bool { sorter.isSubscribed }
    public var subscriptionCount: Int { sorter.subscriptionCount }
    public var isMonitoring: Bool { sorter.isMonitoring }
    /// Bytes that wait to be sent.
    public var bytesWaiting: Int { transport.unsentByteCount }

    /// Sends as much as the system takes now; the rest goes with `flush`.
    public func send(_ arguments: [[UInt8]]) throws(ClientError) {
        append(arguments)
        try flush()
    }

    /// Notes a command to be sent with the next `send` or `flush`.
    public func append(_ arguments: [[UInt8]]) {
        sorter.sent(arguments)
        transport.append(arguments)
    }

    /// Bytes that are requests already, and how many replies they will bring.
    public func append(raw bytes: [UInt8], expecting replies: Int) {
        sorter.expect(replies)
        transport.append(raw: bytes)
    }

    /// Sends what waits, as much as the system takes. Returns whether all has gone.
    @discardableResult
    public func flush() throws(ClientError) -> Bool {
        try requireOpen()
        try translating(transport.flush)
        return bytesWaiting == 0
    }

    /// The next reply that has arrived whole; nil when none has.
    public func receive() throws(ClientError) -> ReplyValue? {
        if let reply = try parsed() { return reply }
        // Bounded, so that a reply without end leaves the caller's loop its turns.
        for _ in 0..<16 {
            try requireOpen()
            guard try translating(transport.fill) else { return nil }
            if let reply = try parsed() { return reply }
        }
        return nil
    }

    /// What came unasked since the last time, oldest first.
    public func takePushes() -> [ReplyValue] {
        defer { pushes.removeAll(keepingCapacity: true) }
        return pushes
    }

    public var hasPushes: Bool { !pushes.isEmpty }

    private func parsed() throws(ClientError) -> ReplyValue? {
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
    fileprivate init(_ failure: Transport.Failure, _ endpoint: Endpoint) {
        switch failure {
        case .unreachable(let error): self = .connect("cannot connect to \(endpoint): \(error.reason)")
        case .connect(let reason): self = .connect("cannot connect to \(endpoint): \(reason)")
        case .security(let error): self = error
        case .closedByServer: self = .closed("\(endpoint) closed the connection")
        case .broken(let reason): self = .closed("the connection to \(endpoint) broke: \(reason)")
        case .malformed(let detail): self = .malformedReply("\(endpoint) sent invalid RESP (\(detail))")
        }
    }
}
