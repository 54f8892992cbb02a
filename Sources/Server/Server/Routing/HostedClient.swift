/// A client of another node, as a connection of this loop that has no socket. It is admitted, limited and suspended as
/// any.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2Remote
import Synchronization

final class HostedClient: ProtocolDriver {
    /// Identifies the client in the cluster.
    struct Key: Hashable {
        let link: LinkEnd
        let loop: Int
        let id: UInt64
    }

    private struct Host: CommandHost {
        let slot: Int
        let connection: UnsafeMutablePointer<Connection>
        let loop: EventLoop

        var isSuspended: Bool { connection.pointee.isSuspended }
        var served: PartitionSet { loop.spread.wasLoading ? PartitionSet() : loop.spread.routes.served }

        func run(_ command: Command.Reference?, _ arguments: Arguments) -> Bool {
            if let command, command.pointee.hasSingleKey, !command.pointee.isContainer {
                let key = arguments[command.pointee.firstKey]
                let partition = Slots.partition(of: key)
                let hash = loop.node.partitions[partition].pointee.hash(of: key)
                if loop.spread.runPlainly(
                    command, arguments: arguments, partition: partition, hash: hash, slot: slot, connection: connection,
                    loop: loop)
                {
                    return true
                }
            }
            return loop.runSlowPath(command, arguments: arguments, slot: slot, connection: connection)
        }

        func unwatch() { loop.executor.unwatch(connection.session) }
        func versions(of partition: Int) -> VersionVector? { loop.spread.versions(of: partition, loop) }
    }

    private enum Phase {
        case running(isBlockingAnnounced: Bool)
        /// The request has ended, and its replies wait for the disk.
        case awaitingDisk
    }

    /// Always empty.
    let output = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    let key: Key
    let slot: Int
    let session: HostedSession
    private let connection: UnsafeMutablePointer<Connection>
    private unowned let owner: SpreadClients
    private var phase = Phase.running(isBlockingAnnounced: false)
    private var isCancelled = false
    /// CLIENT KILL has discarded its output, which must not be taken for an overflow.
    var isKilled = false

    init(_ key: Key, address: String, for owner: SpreadClients, on loop: EventLoop) {
        self.key = key
        self.owner = owner
        output.initialize(to: ReplyWriter(capacity: 16))
        let id = loop.shared.nextClient.add(1, ordering: .relaxed).oldValue
        var client = Session(id: id, isAuthenticated: true)
        client.libraryName = Array("a2-forwarded".utf8)
        slot = loop.connections.insert(
            Connection(
                descriptor: Connection.noSocket, session: client, address: address, localAddress: "",
                nowMilliseconds: loop.steadyMilliseconds))
        guard let connection = loop.connections[slot] else { preconditionFailure("a new client is gone") }
        self.connection = connection
        connection.session.pointee.place = ClientAddress(loop: loop.index, slot: slot, client: id)
        session = HostedSession(connection.session, connection.reply, on: loop.node)
        connection.pointee.speak(self)
        loop.limitReplies(of: connection)
    }

    deinit {
        output.deinitialize(count: 1)
        output.deallocate()
    }

    /// False once it has been killed, or has overflowed.
    var isOpen: Bool { !connection.pointee.closesAfterReply }

    func start(_ request: ForwardedRequest, on loop: EventLoop) {
        phase = .running(isBlockingAnnounced: false)
        isCancelled = false
        connection.pointee.lastActiveMilliseconds = loop.steadyMilliseconds
        // A quorum for a command that the last request did not run is too old for this one.
        connection.pointee.quorum = nil
        session.begin(request, Host(slot: slot, connection: connection, loop: loop))
        loop.makeReady(slot, connection)
    }

    /// Ends the wait of a blocking command, now or once it begins. The origin learns that the command has not run.
    func cancel(_ ending: ForwardedReply.Ending = .finished, on loop: EventLoop) {
        isCancelled = session.hasRequest
        switch connection.pointee.suspension {
        case .blocked(let waiter):
            guard loop.withdraw(waiter) else { return }
            session.stop(ending)
        case .peers(let wait): loop.tell(wait, connection)
        default: return
        }
        loop.resume(slot, connection)
    }

    /// Call in each turn of a loop that is stopping. A request that waits for the disk or a quorum finishes first,
    /// because closing the connection would make it UNCERTAIN.
    func drain(on loop: EventLoop) {
        guard isOpen else { return }
        let isPaused = if case .paused = connection.pointee.suspension { true } else { false }
        if session.hasRequest, !isPaused { return cancel(.stopping, on: loop) }
        connection.pointee.closesAfterReply = true
        loop.schedule(slot, connection)
    }

    var isRemote: Bool { key.link != .loopback }
    var isBlocked: Bool { if case .blocked = connection.pointee.suspension { true } else { false } }

    // MARK: For the loop

    var inputBytesMax: Int { 0 }
    var memoryBytes: Int { session.memoryBytes }
    var loginState: LoginState { .complete }

    func serve(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, on loop: EventLoop) {
        guard session.hasRequest, isOpen else { return }
        guard case .running(let isAnnounced) = phase else {
            if !connection.pointee.isBackpressured { owner.post(.reply(session.finish()), to: key) }
            return
        }
        loop.executor.startTiming()
        guard session.run(Host(slot: slot, connection: connection, loop: loop)) else {
            if let quorum = connection.pointee.quorum, quorum.isAboutToAsk {
                for slot in session.laterSlots {
                    quorum.expectCommand(in: PartitionSet(Int(slot) / Slots.perPartition))
                }
            }
            return followWait(isAnnounced: isAnnounced, on: loop)
        }
        connection.pointee.quorum?.endRun(connection, loop)
        if connection.pointee.isSuspended { return }
        if connection.reply.pointee.hasOverflowed { connection.pointee.closesAfterReply = true }
        let needsDisk = loop.executor.context.pointee.quotas.needsDisk || connection.pointee.spendingPosition > 0
        guard loop.syncsBeforeReply || needsDisk || loop.exceedsLogSpace else {
            return owner.post(.reply(session.finish()), to: key)
        }
        // The loop resumes a backpressured connection once it may send its output.
        phase = .awaitingDisk
        connection.pointee.isBackpressured = true
        loop.schedule(slot, connection)
    }

    private func followWait(isAnnounced: Bool, on loop: EventLoop) {
        if isCancelled { return cancel(on: loop) }
        guard !isAnnounced else { return }
        switch connection.pointee.suspension {
        case .blocked(let waiter): owner.post(HostedSession.blocked(waiter), to: key)
        case .peers: owner.post(.blocked(timeoutMilliseconds: 0, body: []), to: key)
        default: return
        }
        phase = .running(isBlockingAnnounced: true)
    }

    func tick(at nowMilliseconds: Int64) {}
    func hasTimedOut(at nowMilliseconds: Int64) -> Bool { false }

    func close() {
        guard owner.remove(self) else { return }
        if session.hasRequest {
            let hasOverflowed = connection.reply.pointee.hasOverflowed && !isKilled
            let ending: ForwardedReply.Ending =
                !session.hasStartedItems ? .finished : hasOverflowed ? .overflowed : .lost
            owner.post(.reply(ForwardedReply(ending)), to: key)
        }
        if connection.session.pointee.tracking != nil { owner.post(.invalidate(nil), to: key) }
    }
}
