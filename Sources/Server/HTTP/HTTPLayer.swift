/// HTTP between a socket and its connection: requests come out as RESP, and replies go in as RESP.
///
/// So there is no second way to run a command, and users, limits and the wait for the disk hold. One request runs at a time.
/// The layer belongs to the connection's loop.
import Base
import Commands
import NodeState
import OS
import RESP
import TLS

final class HTTPLayer {
    private enum State {
        case awaitsHead
        /// The body is not read before the password is accepted, so an unauthenticated client holds no memory for it.
        case logsIn(HTTPRequest)
        case awaitsBody(HTTPRequest)
        /// The request is public or refused. Its body is dropped as it arrives, to find the next request.
        case skipsBody(remainingBytes: Int, Route)
        case opens(Route)
        case runs(Route)
        case responds
        case closed
    }

    var tls: TLSStream?
    private let socket: Int32
    private let session: UnsafeMutablePointer<Session>
    private let shared: ProcessState
    private let servesCommands: Bool
    private var state = State.awaitsHead
    private var input = ByteBuffer(capacity: 16)
    private var commands = ByteBuffer(capacity: 256)
    private var unparsed = ByteBuffer(capacity: 256)
    private var output = ByteBuffer(capacity: 256)
    private var parser = ReplyParser()
    private var replies: [ReplyValue] = []
    private var replyBytes = 0
    /// Of the request under way.
    private var closes = true
    private var wantsBody = true
    private var socketMayHaveMore = false
    /// Of the monotonic clock.
    private(set) var deadlineMilliseconds = SystemClock.monotonicMilliseconds + HTTPLayer.requestMillisecondsMax

    private static let requestMillisecondsMax: Int64 = 10_000
    private static let idleMillisecondsMax: Int64 = 60_000
    private static let replyBytesMax = 64 << 20

    init(_ socket: Int32, _ session: UnsafeMutablePointer<Session>, _ shared: ProcessState, servesCommands: Bool) {
        (self.socket, self.session, self.shared, self.servesCommands) = (socket, session, shared, servesCommands)
    }

    /// After replies have gone in: `receive` has more to say, and the poller will not report it.
    var wantsReading: Bool {
        switch state {
        case .awaitsHead: socketMayHaveMore || !input.isEmpty
        case .awaitsBody, .skipsBody, .closed: true
        default: !commands.isEmpty
        }
    }

    var unsentBytes: Int { output.count }

    var memoryBytes: Int { input.capacity + commands.capacity + unparsed.capacity + output.capacity }

    // MARK: requests

    /// As `Socket.receive`.
    func receive(into bytes: UnsafeMutableRawPointer, count: Int) -> Int {
        socketMayHaveMore = true
        while commands.isEmpty {
            do throws(HTTPResponse) {
                if case .awaitsHead = state, let head = try HTTPRequest.takeHead(&input) { admit(head) }
            } catch { run(.fixed(error)) }
            if case .skipsBody(let remainingBytes, let route) = state {
                let skipped = min(remainingBytes, input.count)
                input.consume(skipped)
                state = .skipsBody(remainingBytes: remainingBytes - skipped, route)
            }
            switch state {
            case .awaitsBody(let head) where input.count >= head.bodyBytes: run(head)
            case .skipsBody(0, let route): run(route)
            case .awaitsHead, .awaitsBody, .skipsBody: if case let got = read(), got <= 0 { return got }
            case .logsIn, .opens, .runs, .responds: if commands.isEmpty { return Errno.wouldBlock }
            case .closed: return 0
            }
        }
        let given = min(count, commands.count)
        bytes.copyMemory(from: commands.view.start, byteCount: given)
        commands.consume(given)
        return given
    }

    private func read() -> Int {
        input.reserve(4096)
        let room = input.writableCount
        let got =
            tls?.receive(into: input.writable, count: room) ?? Socket.receive(socket, into: input.writable, count: room)
        socketMayHaveMore = got == room
        guard got > 0 else { return got }
        input.commit(got)
        deadlineMilliseconds = min(
            deadlineMilliseconds, SystemClock.monotonicMilliseconds + Self.requestMillisecondsMax)
        return got
    }

    /// Decides from the head alone whether the body is needed.
    private func admit(_ head: HTTPRequest) {
        (closes, wantsBody) = (head.closes, head.method != "HEAD")
        if servesCommands || Gateway.isForMonitoring(head),
            let route = try? Gateway.route(head, isHealthy: shared.allLoopsTurn), route.isPublic
        {
            return awaitBody(.skipsBody(remainingBytes: head.bodyBytes, route))
        }
        guard servesCommands else { return refuse(head, with: Gateway.commandsAreOff) }
        session.pointee.begin(on: shared.node)
        do {
            guard let (user, password) = try head.credentials(shared.node.users, isLocal: session.pointee.isLocal)
            else { return awaitBody(.awaitsBody(head)) }
            append([Array("AUTH".utf8), user, password])
            // CLIENT PAUSE may hold AUTH for any time.
            (state, deadlineMilliseconds) = (.logsIn(head), .max)
        } catch { refuse(head, with: error) }
    }

    private func refuse(_ head: HTTPRequest, with response: HTTPResponse) {
        awaitBody(.skipsBody(remainingBytes: head.bodyBytes, .fixed(response)))
    }

    private func awaitBody(_ next: State) {
        state = next
        deadlineMilliseconds = min(
            deadlineMilliseconds, SystemClock.monotonicMilliseconds + Self.requestMillisecondsMax)
    }

    private func run(_ head: HTTPRequest) {
        var request = head
        request.body = input.view.slice(0, head.bodyBytes).array
        input.consume(head.bodyBytes)
        deadlineMilliseconds = .max
        do {
            let route = try Gateway.route(request, isHealthy: shared.allLoopsTurn)
            guard let opening = route.opening else { return run(route) }
            append(opening)
            state = .opens(route)
        } catch { run(.fixed(error)) }
    }

    private func run(_ route: Route) {
        if route.isPublic { session.pointee.logIn(as: shared.node.users.observer, on: shared.node) }
        route.commands.forEach(append)
        (state, deadlineMilliseconds) = (.runs(route), .max)
    }

    private func append(_ command: [[UInt8]]) {
        commands.append("*")
        commands.append(decimal: command.count)
        for word in command {
            commands.append("\r\n$")
            commands.append(decimal: word.count)
            commands.append("\r\n")
            commands.append(word)
        }
        commands.append("\r\n")
    }

    // MARK: responses

    /// As `Socket.send`. While the socket has not taken all of the response, the last byte of the last reply counts as not sent:
    /// so the loop waits for room, as it does for every client.
    func send(_ bytes: ByteView) -> Int {
        if output.isEmpty, !take(bytes) { return Errno.connectionReset }
        guard case .responds = state else { return bytes.count }
        deadlineMilliseconds = SystemClock.monotonicMilliseconds + Self.idleMillisecondsMax
        while !output.isEmpty {
            let sent = tls?.send(output.view) ?? Socket.send(socket, output.view)
            if sent <= 0 { return sent == Errno.wouldBlock && bytes.count > 1 ? bytes.count - 1 : sent }
            output.consume(sent)
        }
        state = closes ? .closed : .awaitsHead
        // Between requests the connection is no user's, so that DELUSER leaves it alone.
        session.pointee.logIn(as: shared.node.users.observer, on: shared.node)
        // Behind a head that makes no sense, the next request cannot be found.
        (closes, wantsBody, replyBytes) = (true, true, 0)
        input.shrink(to: 16 << 10)
        commands.shrink(to: 16 << 10)
        unparsed.shrink(to: 16 << 10)
        output.shrink(to: 16 << 10)
        return bytes.count
    }

    /// False where the replies are too large or too deep.
    private func take(_ bytes: ByteView) -> Bool {
        replyBytes += bytes.count
        guard replyBytes <= Self.replyBytesMax else { return false }
        unparsed.append(bytes)
        while true {
            switch parser.next(&unparsed) {
            case .incomplete: return true
            case .failure: return false
            case .reply(let reply): take(reply)
            }
        }
    }

    private func take(_ reply: ReplyValue) {
        switch (state, reply) {
        case (.logsIn(let head), .error): refuse(head, with: HTTPResponse(.unauthorized, ReplyJSON().outcome(reply)))
        case (.logsIn(let head), _): awaitBody(.awaitsBody(head))
        case (.opens, .error): respond(HTTPResponse(.forbidden, ReplyJSON().outcome(reply)))
        case (.opens(let route), _): run(route)
        case (.runs(let route), _):
            replies.append(reply)
            if replies.count == route.commands.count { respond(route.respond(exchange(&replies, with: []))) }
        default: break
        }
    }

    private func respond(_ response: HTTPResponse) {
        response.write(to: &output, closes: closes, withBody: wantsBody)
        state = .responds
    }
}
