/// Holds a client with the consistency `quorum` twice: before each command until the node has caught up, and after a
/// write until a majority has it. `QuorumExchange` decides both on the peer thread.
import Base
import Commands
import Core
import NodeState
import RESP
import Replication

final class QuorumClient {
    private enum Stage {
        case idle
        case catchingUp(QuorumScope)
        /// The command is about to be routed again.
        case admitted(QuorumScope), refused
        /// The write has begun, and is blocked or runs on another thread.
        case running(QuorumScope)
        case replicating
    }

    private let place: ClientAddress
    private var stage = Stage.idle
    /// False under CLIENT REPLY OFF and SKIP.
    private var isAnswered = true
    /// The write's reply so far, which the client must not see yet.
    private(set) var reply: [UInt8] = []
    /// Where the rest of that reply will begin in the connection's writer. Nil while none is expected.
    var mark: ReplyWriter.Mark?

    private init(_ place: ClientAddress) { self.place = place }

    /// Call for a command with the route `run`. Returns nil if it has to wait and be routed again.
    @inline(never)
    static func route(
        _ command: Command.Reference, _ arguments: Arguments, _ connection: UnsafeMutablePointer<Connection>,
        _ loop: EventLoop
    ) -> Route? {
        let (session, isSpread) = (connection.session, loop.node.cluster.holdings.isSpread)
        guard let scope = QuorumScope(command, arguments, session.pointee, isSpread: isSpread) else { return .run }
        let client = connection.pointee.quorum ?? QuorumClient(session.pointee.place)
        connection.pointee.quorum = client
        switch client.stage {
        case .admitted(scope): return .run
        case .refused: return .reject(.noQuorumOfCopies)
        case .idle, .catchingUp, .admitted, .running, .replicating: break
        }
        client.stage = .catchingUp(scope)
        client.wait(for: .catchUp, scope, connection, loop)
        return nil
    }

    /// Call after every command of the client. `start` is where its reply begins.
    func finishCommand(
        _ route: Route, since start: ReplyWriter.Mark, isAnswered: Bool, _ connection: UnsafeMutablePointer<Connection>,
        _ loop: EventLoop
    ) {
        // A script without KEYS may have turned out to belong to a strong keyspace.
        guard case .admitted(let scope) = stage, case .run = route, scope.writes,
            connection.session.pointee.strong.openKeyspace == nil
        else { return stage = .idle }
        (stage, mark, self.isAnswered) = (.running(scope), start, isAnswered)
        resume(connection, loop)
        // A blocked client gets its push messages meanwhile, and has written only if it is served.
        if case .blocked = connection.pointee.hold { mark = nil }
    }

    /// Call whenever a hold of the client has ended. It may hold the client again.
    func resume(_ connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        guard case .running(let scope) = stage else { return }
        guard let start = mark.take() else { return (stage, reply) = (.idle, []) }
        reply += connection.reply.pointee.take(from: start)
        guard !connection.pointee.isHeld else { return mark = connection.reply.pointee.mark }
        stage = .replicating
        wait(for: .replicate(position: loop.node.backlog.end), scope, connection, loop)
    }

    /// Call before the reply of a blocked command is written.
    func expectReply(in writer: UnsafeMutablePointer<ReplyWriter>) {
        if case .running = stage { mark = writer.pointee.mark }
    }

    private func wait(
        for goal: QuorumRequest.Goal, _ scope: QuorumScope, _ connection: UnsafeMutablePointer<Connection>,
        _ loop: EventLoop
    ) {
        let request = QuorumRequest(goal, scope, timeoutMilliseconds: loop.limits.quorumTimeoutMilliseconds)
        loop.hold(place.slot, connection, .quorum)
        loop.shared.peers.mailbox.post(.quorum(request, place))
    }

    func take(_ isReached: Bool, _ loop: EventLoop) {
        guard let connection = loop.connections[place], case .quorum = connection.pointee.hold else { return }
        if case .catchingUp(let scope) = stage {
            stage = isReached ? .admitted(scope) : .refused
        } else {
            if !isReached, isAnswered {
                CommandError.unconfirmedByCopies.text.withView { connection.reply.pointee.error($0) }
            } else if !reply.isEmpty {
                loop.deliver(reply: reply, to: connection)
            }
            (stage, reply) = (.idle, [])
        }
        loop.letGo(place.slot, connection)
    }
}

extension CommandError {
    fileprivate static let noQuorumOfCopies = CommandError.fixed(
        "NOQUORUM Too few copies of the key answered in time; nothing was changed. See A2.PEERS and A2.PLACEMENT")
    fileprivate static let unconfirmedByCopies = CommandError.fixed(
        "UNCERTAIN The write ran, but a majority of the copies did not acknowledge it in time; it may or may not last")
}
