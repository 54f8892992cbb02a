/// The views' connection to one node, driven by its owner's poll loop.
///
/// The link connects on the first request, and again on the first request after a failure. Each batch of requests is
/// pipelined.
/// A timeout closes the connection, so that a late reply cannot be mistaken for the reply to a later request.
import A2Base
import A2OS
import A2RESP
import A2RESPClient

/// How the console reaches a node.
struct NodeRoute: Equatable, Sendable {
    struct Relay: Equatable, Sendable {
        let gateway: Endpoint
        let nodeID: Int
    }

    /// The node's own address, which also identifies it.
    let endpoint: Endpoint
    /// Set if the requests go to a peer, which passes them on with A2.RELAY.
    var relay: Relay?
}

final class ClusterLink {
    enum Outcome {
        case replies([ClusterReply])
        case failure(String)
    }

    private enum Phase {
        case connecting
        /// HELLO has been sent.
        case greeting
        /// The server has no HELLO, and AUTH has been sent.
        case authenticating
        case ready
    }

    static let clientName = "a2-console-views"
    /// The failure of a request that the user has interrupted.
    static let cancelled = "given up"
    /// Text that occurs in the failure message if a node has accepted the connection but does not answer.
    static let noAnswer = "no answer within"

    /// The number of open `ClusterLink` connections of this process, by address, so that the views do not count them as
    /// clients.
    private static let openCounts = Guarded<[String: Int]>([:])

    /// The most requests in one A2.RELAY. The command allows more, but their replies could exceed its size limit.
    private static let relayedTogetherMax = 32

    let route: NodeRoute
    /// The node's own address, as text.
    let address: String
    /// The address that the connection goes to.
    private let dialled: Endpoint
    private var transport: Transport?
    private var phase = Phase.connecting {
        didSet {
            let change = (phase == .ready ? 1 : 0) - (oldValue == .ready ? 1 : 0)
            if change != 0 { Self.openCounts.withLock { $0[dialled.description, default: 0] += change } }
        }
    }
    /// For each command that awaits its reply, the number of requests in it; nil if it is not an A2.RELAY.
    private var relayedCounts: ArraySlice<Int?> = []
    private var requests: [[[UInt8]]] = []
    private var replies: [ClusterReply] = []
    private(set) var outcome: Outcome? = .failure("not asked yet")
    private var connectMilliseconds: Int64 = 0
    private var silenceMilliseconds: Int64 = 0
    private var deadline: MonotonicTime = .zero
    /// In monotonic nanoseconds: when the current batch was sent and, below, when its first reply came.
    private(set) var sentNanoseconds: Int64 = 0
    private(set) var firstReplyNanoseconds: Int64 = 0
    /// The number of commands sent, including those on earlier connections of this link.
    private(set) var commandsSent: Int64 = 0

    /// Drops the endpoint's name and database, because views label nodes and select databases themselves. Empty
    /// credentials are treated as none.
    init(_ given: NodeRoute) {
        var endpoint = given.endpoint
        endpoint.name = nil
        endpoint.database = 0
        if endpoint.user == "" { endpoint.user = nil }
        if endpoint.password == "" { endpoint.password = nil }
        route = NodeRoute(endpoint: endpoint, relay: given.relay)
        address = endpoint.description
        dialled = given.relay?.gateway ?? endpoint
    }

    deinit { close() }

    static func openCount(to address: String) -> Int { openCounts.withLock { $0[address] ?? 0 } }

    var endpoint: Endpoint { route.endpoint }

    var isBusy: Bool { if case .none = outcome { true } else { false } }

    /// The socket events to poll for; nil while no reply is awaited.
    var interest: Readiness? { isBusy ? transport?.interest : nil }

    /// Starts a batch. The node has `connectMilliseconds` to answer the greeting, and afterwards may not be silent for
    /// longer than `silenceMilliseconds`.
    func ask(_ requests: [[[UInt8]]], connectMilliseconds: Int64, silenceMilliseconds: Int64, now: MonotonicTime) {
        precondition(!isBusy, "a node is asked while it still answers")
        outcome = nil
        self.requests = requests
        self.connectMilliseconds = connectMilliseconds
        self.silenceMilliseconds = silenceMilliseconds
        replies.removeAll()
        do {
            if phase == .ready { return try sendRequests(now) }
            deadline = now + connectMilliseconds
            transport = try Transport(dialled)
        } catch { fail(reason(for: error)) }
    }

    func cancel() { if isBusy { fail(Self.cancelled) } }

    func close() {
        transport.take()?.close()
        phase = .connecting
    }

    private func fail(_ reason: String) {
        close()
        outcome = .failure(reason)
    }

    // MARK: Progress

    /// Makes all progress that is possible without waiting. `now` is monotonic milliseconds.
    func advance(_ now: MonotonicTime) {
        guard isBusy else { return }
        do { if let transport { try exchange(over: transport, now) } } catch { fail(reason(for: error)) }
        if isBusy, now >= deadline { fail(timeoutReason) }
    }

    private func exchange(over transport: Transport, _ now: MonotonicTime) throws(Transport.Failure) {
        if phase == .connecting {
            guard try transport.finishConnecting() else { return }
            phase = .greeting
            append(dialled.helloCommand(clientName: Self.clientName).map { Array($0.utf8) })
        }
        try transport.flush()
        while isBusy, try transport.fill() {
            if phase == .ready { deadline = now + silenceMilliseconds }
            while isBusy, let value = try transport.nextValue() {
                if case .push = value { continue }
                if phase == .ready { take(ClusterReply(value)) } else { try greeted(ClusterReply(value), now) }
            }
        }
    }

    private func greeted(_ reply: ClusterReply, _ now: MonotonicTime) throws(Transport.Failure) {
        guard let error = reply.error else { return try sendRequests(now) }
        // Servers from before HELLO, and proxies that do not know it, are asked in RESP2.
        let isUnknown = error.hasPrefix("ERR unknown command") || error.hasPrefix("NOPROTO")
        guard isUnknown, phase == .greeting else { return fail(error) }
        guard let command = dialled.authCommand else { return try sendRequests(now) }
        phase = .authenticating
        append(command.map { Array($0.utf8) })
    }

    private func sendRequests(_ now: MonotonicTime) throws(Transport.Failure) {
        phase = .ready
        if let relay = route.relay {
            appendRelayed(to: relay.nodeID)
        } else {
            for request in requests { append(request) }
        }
        deadline = now + silenceMilliseconds
        sentNanoseconds = SystemClock.monotonicNanoseconds
        firstReplyNanoseconds = 0
        if requests.isEmpty { outcome = .replies([]) }
        try transport?.flush()
    }

    /// Appends the requests, wrapped in A2.RELAY commands. Leading SELECTs are sent to the gateway unwrapped, because
    /// A2.RELAY reads in the database of the connection.
    private func appendRelayed(to nodeID: Int) {
        let selects = requests.prefix { $0.first == Array("SELECT".utf8) }
        for select in selects { append(select) }
        relayedCounts = selects.map { _ in nil }[...]
        for start in stride(from: selects.count, to: requests.count, by: Self.relayedTogetherMax) {
            let part = requests[start...].prefix(Self.relayedTogetherMax)
            append(request("A2.RELAY \(nodeID)") + part.flatMap { request("\($0.count)") + $0 })
            relayedCounts.append(part.count)
        }
    }

    private func append(_ request: [[UInt8]]) {
        commandsSent += 1
        transport?.append(request)
    }

    private func take(_ reply: ClusterReply) {
        if replies.isEmpty { firstReplyNanoseconds = SystemClock.monotonicNanoseconds }
        if case let count?? = relayedCounts.popFirst() {
            guard let parts = reply.elements, parts.count == count else {
                return fail(reply.error ?? "unexpected reply to A2.RELAY")
            }
            replies += parts
        } else {
            replies.append(reply)
        }
        if replies.count == requests.count { outcome = .replies(replies) }
    }

    private var timeoutReason: String {
        let limit = ViewNumber.duration(milliseconds: phase == .ready ? silenceMilliseconds : connectMilliseconds)
        return switch phase {
        case .connecting: "no connection within \(limit)"
        case .greeting, .authenticating: "connected, but \(Self.noAnswer) \(limit)"
        case .ready: "\(Self.noAnswer) \(limit)"
        }
    }

    private func reason(for failure: Transport.Failure) -> String {
        switch failure {
        case .unreachable(let error): "\(error)"
        case .connect(let reason): "cannot connect: \(reason)"
        case .security(let error): "\(error)"
        case .closedByServer: "the connection was closed" + (phase == .ready ? "" : " before it answered")
        case .broken(let reason): "connection lost: \(reason)"
        case .malformed: "the server does not speak RESP"
        }
    }
}
