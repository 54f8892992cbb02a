/// The views' connection to one node, driven by its owner's poll loop.
///
/// It connects on the first request, and again on the first request after a failure. Each batch of requests is pipelined.
/// A timeout closes the connection, so that a late reply cannot be mistaken for the reply to a later request.
import Client
import OS
import RESP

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

    let endpoint: Endpoint
    private var transport: Transport?
    private var phase = Phase.connecting
    private var requests: [[[UInt8]]] = []
    private var replies: [ClusterReply] = []
    private(set) var outcome: Outcome? = .failure("not asked yet")
    private var connectMilliseconds: Int64 = 0
    private var silenceMilliseconds: Int64 = 0
    private var deadline: Int64 = 0
    /// Monotonic nanoseconds: when the requests left and when their first reply came.
    private(set) var sentNanoseconds: Int64 = 0
    private(set) var firstReplyNanoseconds: Int64 = 0
    /// Over all connections.
    private(set) var commandsSent: Int64 = 0

    /// Views label nodes and select databases themselves, and treat empty credentials as none.
    init(_ given: Endpoint) {
        var endpoint = given
        (endpoint.name, endpoint.database) = (nil, 0)
        if endpoint.user == "" { endpoint.user = nil }
        if endpoint.password == "" { endpoint.password = nil }
        self.endpoint = endpoint
    }

    var isBusy: Bool { outcome == nil }

    /// Nil while no reply is awaited.
    var interest: Readiness? { isBusy ? transport?.interest : nil }

    /// Starts a batch. The node has `connectMilliseconds` to answer the greeting, and afterwards may not be silent for
    /// longer than `silenceMilliseconds`.
    func ask(_ requests: [[[UInt8]]], connectMilliseconds: Int64, silenceMilliseconds: Int64, now: Int64) {
        precondition(!isBusy, "a node is asked while it still answers")
        outcome = nil
        self.requests = requests
        self.connectMilliseconds = connectMilliseconds
        self.silenceMilliseconds = silenceMilliseconds
        replies.removeAll()
        do {
            if phase == .ready { return try sendRequests(now) }
            deadline = now + connectMilliseconds
            transport = try Transport(endpoint)
        } catch { fail(reason(for: error)) }
    }

    func cancel() { if isBusy { fail("given up") } }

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
    func advance(_ now: Int64) {
        guard isBusy else { return }
        do { if let transport { try exchange(over: transport, now) } } catch { fail(reason(for: error)) }
        if isBusy, now >= deadline { fail(timeoutReason) }
    }

    private func exchange(over transport: Transport, _ now: Int64) throws(Transport.Failure) {
        if phase == .connecting {
            guard try transport.finishConnecting() else { return }
            phase = .greeting
            append(endpoint.helloCommand(clientName: Self.clientName).map { Array($0.utf8) })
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

    private func greeted(_ reply: ClusterReply, _ now: Int64) throws(Transport.Failure) {
        guard let error = reply.error else { return try sendRequests(now) }
        // Servers from before HELLO, and proxies that do not know it, are asked in RESP2.
        let isUnknown = error.hasPrefix("ERR unknown command") || error.hasPrefix("NOPROTO")
        guard isUnknown, phase == .greeting else { return fail(error) }
        guard let command = endpoint.authCommand else { return try sendRequests(now) }
        phase = .authenticating
        append(command.map { Array($0.utf8) })
    }

    private func sendRequests(_ now: Int64) throws(Transport.Failure) {
        phase = .ready
        for request in requests { append(request) }
        deadline = now + silenceMilliseconds
        sentNanoseconds = SystemClock.monotonicNanoseconds
        firstReplyNanoseconds = 0
        if requests.isEmpty { outcome = .replies([]) }
        try transport?.flush()
    }

    private func append(_ request: [[UInt8]]) {
        commandsSent += 1
        transport?.append(request)
    }

    private func take(_ reply: ClusterReply) {
        if replies.isEmpty { firstReplyNanoseconds = SystemClock.monotonicNanoseconds }
        replies.append(reply)
        if replies.count == requests.count { outcome = .replies(replies) }
    }

    private var timeoutReason: String {
        let limit = ViewNumber.duration(milliseconds: phase == .ready ? silenceMilliseconds : connectMilliseconds)
        return switch phase {
        case .connecting: "no connection within \(limit)"
        case .greeting, .authenticating: "connected, but no answer within \(limit)"
        case .ready: "no answer within \(limit)"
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
