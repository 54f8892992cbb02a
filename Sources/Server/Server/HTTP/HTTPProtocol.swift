/// HTTP/1.1 as a client protocol: a request becomes commands, and their replies become one response.
///
/// One request runs at a time. `Gateway` maps paths to commands. The object belongs to the connection's loop.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2PeerWire
import A2RESP

final class HTTPProtocol: ClientProtocol {
    private enum State {
        case awaitsHead
        /// The body is not read before the password is accepted, so an unauthenticated client holds no memory for it.
        case logsIn(HTTPRequest)
        case awaitsBody(HTTPRequest)
        /// The request is public or refused. Its body is dropped as it arrives, to find the next request.
        case skipsBody(remainingBytes: Int, HTTPRoute)
        case awaitsToken(HTTPRoute)
        case opens(HTTPRoute)
        case runs(HTTPRoute)
        case closed
    }

    let output = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    private let session: UnsafeMutablePointer<Session>
    private let shared: ProcessState
    private let servesCommands: Bool
    private var state = State.awaitsHead
    private(set) var loginState: LoginState
    /// The commands of the current state that have not started.
    private var commands = CommandQueue()
    private var collector = ReplyCollector()
    private var replies: [ReplyValue] = []
    /// These properties belong to the request under way.
    private var bodyBytes = 0
    private var closes = true
    private var wantsBody = true
    /// The size of `output` at the last `noteSending`, which detects from a change that the client is reading.
    private var unsentBytes = 0
    /// On the monotonic clock.
    private var deadline = SystemClock.monotonicTime + HTTPProtocol.requestMillisecondsMax

    private static let requestMillisecondsMax: Int64 = 10_000
    private static let idleMillisecondsMax: Int64 = 60_000
    /// Up to this size the replies of one request stay in the connection's writer, where its limits apply to their sum.
    private static let gatheredBytesMax = 1 << 20

    init(_ session: UnsafeMutablePointer<Session>, _ shared: ProcessState, servesCommands: Bool) {
        self.session = session
        self.shared = shared
        self.servesCommands = servesCommands
        loginState = session.pointee.isAuthenticated && session.pointee.isLocal ? .complete : .awaited
        output.initialize(to: ReplyWriter(capacity: 256))
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    var inputBytesMax: Int {
        guard case .awaitsBody(let head) = state else { return HTTPRequest.headBytesMax + 1 }
        return head.bodyBytes
    }

    var memoryBytes: Int { bodyBytes + collector.memoryBytes + output.pointee.buffer.capacity }
    var hasEnded: Bool { if case .closed = state { true } else { false } }

    func hasTimedOut(at now: MonotonicTime) -> Bool {
        noteSending()
        return deadline < now
    }

    /// The idle timeout starts anew whenever the client has taken a part of the response.
    private func noteSending() {
        if unsentBytes == output.pointee.outputBytes { return }
        unsentBytes = output.pointee.outputBytes
        deadline = SystemClock.monotonicTime + Self.idleMillisecondsMax
    }

    // MARK: requests

    func decode(_ input: inout ByteBuffer) -> CommandQueue {
        noteSending()
        if case .awaitsHead = state, !input.isEmpty {
            awaitInput(.awaitsHead)
            do { if let head = try HTTPRequest.takeHead(&input) { admit(head) } } catch { respond(error) }
        }
        switch state {
        case .skipsBody(let remainingBytes, let route):
            let skipped = min(remainingBytes, input.count)
            input.consume(skipped)
            state = .skipsBody(remainingBytes: remainingBytes - skipped, route)
            if skipped == remainingBytes { run(route) }
        case .awaitsBody(var request) where input.count >= request.bodyBytes:
            request.body = input.view.slice(0, request.bodyBytes).array
            input.consume(request.bodyBytes)
            run(request)
        default: break
        }
        return commands
    }

    func advance() { commands.removeFirst() }

    /// Decides from the head alone whether the request is public, is refused, or needs a login, and so whether its body
    /// is read or skipped.
    private func admit(_ head: HTTPRequest) {
        closes = head.closes
        wantsBody = head.method != "HEAD"
        if servesCommands || Gateway.isForMonitoring(head),
            let route = try? route(of: head), route.access == .anyone
        {
            loginState.notePublicService(at: SystemClock.monotonicTime)
            return awaitInput(.skipsBody(remainingBytes: head.bodyBytes, route))
        }
        guard servesCommands else { return refuse(head, with: Gateway.commandsAreOff) }
        session.pointee.begin(on: shared.node)
        do {
            guard let (user, password) = try head.credentials(shared.node.users, isLocal: session.pointee.isLocal)
            else { return awaitInput(.awaitsBody(head)) }
            start([Gateway.logIn(user, password)], .logsIn(head))
        } catch { refuse(head, with: error) }
    }

    private func route(of request: HTTPRequest) throws(HTTPResponse) -> HTTPRoute {
        var endpoint: FailoverRoutes.Endpoint {
            let host = (try? PeerAddress(session.pointee.localAddress))?.host ?? "127.0.0.1"
            let entrance = shared.node.cluster.withLock { $0.entrance } ?? shared.node.entrance(at: host)
            return FailoverRoutes.Endpoint(entrance: entrance, localHost: host)
        }
        return try Gateway.route(request, isHealthy: shared.allLoopsTurn, endpoint: endpoint)
    }

    private func refuse(_ head: HTTPRequest, with response: HTTPResponse) {
        awaitInput(.skipsBody(remainingBytes: head.bodyBytes, .fixed(response)))
    }

    private func awaitInput(_ next: State) {
        if case .awaitsBody = next { loginState = .complete }
        state = next
        deadline = min(
            deadline, SystemClock.monotonicTime + Self.requestMillisecondsMax)
    }

    private func run(_ request: HTTPRequest) {
        bodyBytes = request.bodyBytes
        do {
            let route = try route(of: request)
            guard let field = Gateway.tokenFields.first(where: { request.fields[$0.name.lowercased()] != nil }),
                let token = request.fields[field.name.lowercased()]
            else { return open(route) }
            let returning = route.returningToken(in: field.name)
            if token == field.first {
                open(returning)
            } else {
                start([Gateway.awaitToken(token)], .awaitsToken(returning))
            }
        } catch { respond(error) }
    }

    private func open(_ route: HTTPRoute) {
        if let opening = route.opening { start([opening], .opens(route)) } else { run(route) }
    }

    private func run(_ route: HTTPRoute) {
        if route.access != .permittedUser { session.pointee.logIn(as: shared.node.users.observer) }
        if route.commands.isEmpty { respond(route.respond([])) } else { start(route.commands, .runs(route)) }
    }

    /// There is no deadline while commands run, because CLIENT PAUSE may suspend them for any time.
    private func start(_ commands: [[[UInt8]]], _ next: State) {
        self.commands = CommandQueue(commands)
        state = next
        deadline = .distantFuture
    }

    // MARK: responses

    func encode(_ writer: inout ReplyWriter) -> Bool {
        if writer.hasOverflowed { return false }
        guard commands.count == 0 || writer.outputBytes > Self.gatheredBytesMax else { return true }
        var complete: [ReplyValue] = []
        guard collector.take(from: &writer, { complete.append($0) }) else { return false }
        for reply in complete { take(reply) }
        return true
    }

    private func take(_ reply: ReplyValue) {
        switch (state, reply) {
        case (.logsIn(let head), .error(let text)):
            let isEarly = text.starts(with: "LOADING".utf8)
            refuse(head, with: HTTPResponse(isEarly ? .unavailable : .unauthorized, ReplyJSON().outcome(reply)))
        case (.logsIn(let head), _): awaitInput(.awaitsBody(head))
        case (.awaitsToken, .error(let text)):
            respond(
                HTTPResponse(
                    text.starts(with: "TRYAGAIN".utf8) ? .unavailable : .badRequest, ReplyJSON().outcome(reply)))
        case (.awaitsToken(let route), _): open(route)
        case (.opens, .error): respond(HTTPResponse(.forbidden, ReplyJSON().outcome(reply)))
        case (.opens(let route), _): run(route)
        case (.runs(let route), _):
            replies.append(reply)
            if replies.count == route.commands.count { respond(route.respond(exchange(&replies, with: []))) }
        default: break
        }
    }

    private func respond(_ response: HTTPResponse) {
        response.write(to: &output.pointee.buffer, closes: closes, withBody: wantsBody)
        state = closes ? .closed : .awaitsHead
        noteSending()
        // Between requests the connection belongs to the observer, so that ACL DELUSER does not close it.
        session.pointee.logIn(as: shared.node.users.observer)
        // After a malformed head the next request cannot be found, so closing is the default.
        closes = true
        wantsBody = true
        bodyBytes = 0
        commands = CommandQueue()
        collector.startOver()
    }
}
