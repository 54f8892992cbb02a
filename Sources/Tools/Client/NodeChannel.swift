/// One connection that moves to another node when its own fails. Used by one thread.
import A2OS
import A2RESP
import A2RESPClient
import Synchronization

/// The nodes, and which of them the next connection tries first.
final class NodeList: Sendable {
    let endpoints: [Endpoint]
    let connectMilliseconds: Int
    private let preferred = Atomic(0)

    init(_ configuration: Configuration) throws(DatabaseError) {
        endpoints = try configuration.endpoints()
        connectMilliseconds = Int(configuration.connectTimeout.milliseconds)
    }

    var current: Int { preferred.load(ordering: .relaxed) }

    /// Makes the node after `index` the preferred one. If several threads see the same node fail, it advances only
    /// once.
    func pass(over index: Int) {
        _ = preferred.compareExchange(expected: index, desired: (index + 1) % endpoints.count, ordering: .relaxed)
    }
}

final class NodeChannel {
    private enum Attempt {
        case done([Reply])
        /// Nothing was changed, so another node may be tried.
        case failed(reason: String)
    }

    private let nodes: NodeList
    private let isDedicated: Bool
    private let isPoolClosed: () -> Bool
    private var connection: Connection?
    private var nodeIndex = 0
    /// The connection's read mode; nil after a command that may have changed it.
    private var readMode: ReadMode? = .consistent
    private var hasConnected = false
    private var request: Request?

    private static let pauseMilliseconds = 100
    /// Commands that change the state of a connection. That state must not leak to the next call that uses the
    /// connection.
    private static let statefulCommands: Set = [
        "A2.CONSISTENCY", "A2.READ", "AUTH", "CLIENT", "HELLO", "MONITOR", "PSUBSCRIBE", "QUIT", "READONLY", "RESET",
        "SELECT", "SSUBSCRIBE", "SUBSCRIBE", "WATCH",
    ]

    init(_ nodes: NodeList, isDedicated: Bool, isPoolClosed: @escaping () -> Bool) {
        self.nodes = nodes
        self.isDedicated = isDedicated
        self.isPoolClosed = isPoolClosed
    }

    private var isGivenUp: Bool { request?.isCancelled.load(ordering: .relaxed) == true || isPoolClosed() }

    func run(_ request: Request) throws(DatabaseError) -> [Reply] {
        self.request = request
        defer { self.request = nil }
        var failures = 0
        var reason = "the timeout has passed"
        while !isGivenUp, request.millisecondsLeft > 0 {
            switch try attempt(request) {
            case .done(let replies): return replies
            case .failed(let text): reason = text
            }
            if isDedicated, hasConnected { break }
            connection = nil
            nodes.pass(over: nodeIndex)
            failures += 1
            guard failures.isMultiple(of: nodes.endpoints.count) else { continue }
            var nothing: [Readiness] = []
            _ = Readiness.wait(&nothing, timeoutMilliseconds: min(Self.pauseMilliseconds, request.millisecondsLeft))
        }
        throw isGivenUp ? .cancelled : .unavailable(reason)
    }

    private func attempt(_ request: Request) throws(DatabaseError) -> Attempt {
        let connection: Connection
        do throws(ClientError) {
            connection = try prepared(for: request)
        } catch {
            if case .authentication(let text) = error { throw .authentication(text) }
            return .failed(reason: error.description)
        }
        if request.readMode != readMode {
            let mode = try? connection.call(
                "A2.READ", request.readMode.rawValue, timeoutMilliseconds: request.millisecondsLeft)
            guard let mode else { return .failed(reason: "the connection to \(connection.endpoint) broke") }
            _ = try Reply(mode).successful()
            readMode = request.readMode
        }
        do throws(ClientError) {
            let replies = try connection.pipeline(request.commands, timeoutMilliseconds: request.millisecondsLeft)
            if let refusal = refusal(in: replies), !isDedicated { return .failed(reason: refusal) }
            if let listener = request.listener, !replies.contains(where: \.isError) { try listen(connection, listener) }
            if names.contains("A2.READ") || names.contains("RESET") { readMode = nil }
            if request.listener != nil || !isDedicated && changesState { self.connection = nil }
            return .done(replies.map(Reply.init))
        } catch {
            connection.close()
            if isGivenUp, request.onlyReads { throw .cancelled }
            if request.onlyReads { return .failed(reason: error.description) }
            // The node may hang, so the next call starts at another.
            if !isGivenUp { nodes.pass(over: nodeIndex) }
            throw .outcomeUnknown(error.description)
        }
    }

    private func prepared(for request: Request) throws(ClientError) -> Connection {
        // Notices a node that has closed the connection meanwhile, while nothing has been sent yet.
        if let connection, (try? connection.receive()) == nil, connection.isOpen { return connection }
        if isDedicated, hasConnected { throw .closed("the connection and its state are lost") }
        nodeIndex = nodes.current
        let fresh = try Connection(
            nodes.endpoints[nodeIndex], protocolVersion: .two,
            timeoutMilliseconds: min(nodes.connectMilliseconds, request.millisecondsLeft)
        ) { [unowned self] in isGivenUp }
        connection = fresh
        readMode = .consistent
        hasConnected = true
        return fresh
    }

    /// The node's error if it refused every command without effect, as with LOADING, so that another node may be tried.
    /// Otherwise nil, and always nil for a request with scripts.
    private func refusal(in replies: [ReplyValue]) -> String? {
        let codes = ["LOADING", "NOQUORUM", "TRYAGAIN", "READONLY"]
        // In a transaction that failed, only the errors are examined, because the replies OK and QUEUED imply no
        // change.
        let outcomes = replies.last?.isError == true && isTransaction ? replies.filter(\.isError) : replies
        let texts = outcomes.map { $0.errorText ?? "" }.filter { $0 != Self.abortedText }
        let isRefused = texts.allSatisfy { text in
            codes.contains { text.hasPrefix($0) || text.hasPrefix(Self.discardedText + $0) }
        }
        return isRefused && !runsScripts ? texts.first : nil
    }

    private static let abortedText = "EXECABORT Transaction discarded because of previous errors."
    private static let discardedText = "EXECABORT Transaction discarded because of: "

    private var names: [String] { (request?.commands ?? []).map { Bytes($0[0]).description.uppercased() } }

    /// The request is exactly one transaction.
    private var isTransaction: Bool {
        let names = names
        return names.first == "MULTI" && names.last == "EXEC"
            && names.count(where: ["EXEC", "DISCARD", "RESET"].contains) == 1
    }

    /// Whether the request has EVAL or FCALL. A script can write and then reply with any error, so its error does not
    /// prove that nothing changed.
    private var runsScripts: Bool { names.contains { $0.hasPrefix("EVAL") || $0.hasPrefix("FCALL") } }

    private var changesState: Bool {
        let names = names
        return names.contains(where: Self.statefulCommands.contains) || names.contains("MULTI") && !isTransaction
    }

    private func listen(_ connection: Connection, _ listener: (Message?) -> Void) throws(ClientError) {
        listener(nil)
        while !isGivenUp {
            _ = try connection.receive()
            for push in connection.takePushes() {
                guard let parts = push.elements?.compactMap(\.bytes), parts.count == 3 else { continue }
                listener(Message(channel: Bytes(parts[1]), payload: Bytes(parts[2])))
            }
            _ = Readiness.wait(connection.descriptor, timeoutMilliseconds: Self.pauseMilliseconds)
        }
    }
}
