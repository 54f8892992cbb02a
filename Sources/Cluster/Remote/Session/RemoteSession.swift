/// Runs the commands of one loop's clients elsewhere: at the homes of spread data, at the owners of strong keyspaces,
/// at a named node, or at the Redis server that is being moved.
///
/// A client's consecutive commands form a `RemoteBatch`, and it has one under way, so no retry can reorder its pipeline.
/// The batch runs in rounds, each at a `RemoteDestination`. Between two rounds the session ends an interrupted wait,
/// passes large replies on and waits until they are read, and pushes back what was popped for a client that has gone.
/// All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2NodeState
import A2RESP

public final class RemoteSession {
    public enum Event {
        /// The client's command waits for an event. Call `unblock` at the deadline.
        case blocked(until: MonotonicTime)
        /// The replies to the first commands of the batch. The others run after `resume`.
        case progressed(output: [UInt8])
        /// The batch has ended. `output` has its remaining replies, or is nil if they need too much memory. The loop
        /// must also call `RemoteBatch.update`.
        case completed(RemoteBatch, output: [UInt8]?)
        /// Keys whose cached values the tracking client must drop. Nil means all keys.
        case invalidated(keys: [[UInt8]]?)
    }

    /// A client's connection, during one of its commands.
    public typealias Caller = (session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>)

    /// The consistency for the clients that have not chosen one.
    public var defaultConsistency = Consistency.local
    private let node: Node
    private let statistics: LoopStatistics
    private let destinations: [RemoteDestination]
    private var random: SeededRandom
    private var code = CodeLookup()
    /// The batch that is being built, and its client, whose commands the loop is running.
    private var open: (client: RemoteClient, batch: RemoteBatch)?
    /// By client id.
    private var clients: [UInt64: RemoteClient] = [:]
    private var events: [(client: ClientAddress, event: Event)] = []

    public init(node: Node, destinations: [RemoteDestination], statistics: LoopStatistics, random: SeededRandom) {
        self.node = node
        self.destinations = destinations
        self.statistics = statistics
        self.random = random
    }

    public var isIdle: Bool { clients.values.allSatisfy { $0.batch == nil } }
    public var hasEvents: Bool { !events.isEmpty || destinations.contains { !$0.reports.isEmpty } }
    /// Whether a batch is being built. The loop must then call `send` before it turns to another client, and at once if
    /// the batch is complete.
    public var isBatchOpen: Bool { open != nil }
    public var isBatchComplete: Bool { open?.batch.isComplete == true }

    // MARK: Building a batch

    /// Appends a command whose route is `forward`.
    public func append(
        _ command: Command.Reference, _ arguments: Arguments, for destination: Destination, from caller: Caller,
        executor: inout Executor
    ) {
        let session = caller.session
        let batch = open?.batch ?? openBatch(for: .commands, caller)
        assert(open?.client.id == session.pointee.id, "two clients share a batch")
        session.pointee.openBatch =
            switch destination {
            case .keyspace(let keyspace): .keyspace(keyspace.id)
            case .source: .source
            default: .homes
            }
        session.pointee.refreshNeedsSlowPath()
        batch.append(
            for: destination, command: command, arguments: arguments, session: session, reply: caller.reply,
            code: &code,
            executor: &executor)
    }

    /// The fast path for a valid command with one key, which `Admission` would let join the open batch. Returns
    /// whether it has joined.
    @inline(__always)
    public func appendPlainly(
        _ command: Command.Reference, _ arguments: Arguments, from caller: Caller,
        executor: inout Executor
    ) -> Bool {
        guard let batch = open?.batch, batch.isOfPlainSession, caller.session.pointee.transaction == nil,
            !command.pointee.flags.contains(.blocking),
            executor.admitsForPlainSession(command, arguments, caller.session)
        else { return false }
        batch.appendPlain(command, arguments, caller.reply)
        return true
    }

    /// Opens a batch that runs a command in each of these strong keyspaces. Their replies are left in
    /// `session.strong.gathered`, for when the command then runs on the CRDT keys.
    public func gather(
        _ command: Command.Reference, _ arguments: Arguments, in keyspaces: [Keyspace], from caller: Caller
    ) {
        let words = IndexCall.words(of: command, arguments, caller.session.pointee, on: node)
        openBatch(for: .gathering(command, caller.session.pointee.keyMigration.take()), caller)
            .appendCopies(of: words, for: keyspaces.map { .keyspace($0.id) }, mayWrite: command.pointee.flags.mayWrite)
    }

    /// Opens a batch for A2.RELAY.
    public func relay(_ commands: [[[UInt8]]], to peer: UInt8, from caller: Caller) {
        openBatch(for: .relay(node: peer), caller).appendRelayed(commands, to: peer)
    }

    /// Tells the destinations if the client's BCAST options have changed. With `replyStart`, the start of the command's
    /// reply, this may open a batch that holds that reply back until the other nodes have confirmed the subscription.
    public func updateTracking(of caller: Caller, replyStart: ReplyWriter.Mark? = nil) {
        let broadcast = caller.session.pointee.tracking.flatMap {
            $0.mode == .broadcast ? BroadcastTracking(prefixes: $0.prefixes, skipsOwnWrites: $0.skipsOwnWrites) : nil
        }
        guard broadcast != clients[caller.session.pointee.id]?.broadcast else { return }
        let client = client(of: caller)
        client.broadcast = broadcast
        let targets = destinations.flatMap { $0.subscribe(client, isAwaited: replyStart != nil) }
        guard let replyStart, !targets.isEmpty else { return }
        let batch = openBatch(for: .subscription, caller)
        batch.start.mark = replyStart
        batch.appendCopies(of: [], for: targets, mayWrite: false)
    }

    private func openBatch(for purpose: RemoteBatch.Purpose, _ caller: Caller) -> RemoteBatch {
        precondition(open == nil, "two batches are open")
        let session = caller.session
        let client = client(of: caller)
        var context = SessionContext()
        context.database = session.pointee.database
        context.protocolVersion = caller.reply.pointee.protocolVersion
        context.consistency = session.pointee.consistency ?? defaultConsistency
        context.isNoTouch = session.pointee.isNoTouch
        context.quietClient = session.pointee.tracking?.skipsOwnWrites == true ? client.id : 0
        context.address = session.pointee.address
        if case let user = session.pointee.user, user.access != nil {
            if client.user?.user !== user { client.user = (user, node.users.portableRules(of: user)) }
            context.user = client.user?.rules ?? []
        }
        let batch = RemoteBatch(for: purpose, context: context, caller: caller, statistics: statistics)
        open = (client, batch)
        return batch
    }

    private func client(of caller: Caller) -> RemoteClient {
        if let known = clients[caller.session.pointee.id] { return known }
        let client = RemoteClient(caller.session.pointee.place)
        clients[client.id] = client
        return client
    }

    /// Starts the open batch. The client runs nothing more until that has completed.
    /// `waitedMilliseconds` count toward the timeout of a blocking command.
    public func send(from caller: Caller, waitedMilliseconds: Int64 = 0, now: MonotonicTime) {
        guard let (client, batch) = open.take() else { preconditionFailure("no batch is open") }
        precondition(client.batch == nil, "a client has two batches under way")
        assert(client.id == caller.session.pointee.id, "a client sends the batch of another")
        caller.session.pointee.openBatch = nil
        caller.session.pointee.refreshNeedsSlowPath()
        batch.close(caller.reply, now: now - waitedMilliseconds)
        batch.hasWaited = waitedMilliseconds > 0
        client.batch = batch
        advance(client, now: now)
    }

    // MARK: A batch under way

    /// The command that the client is blocked in.
    public func blockingCommand(of id: UInt64) -> Transaction? { clients[id]?.batch?.blockingCommand }

    /// The timeout of the command in which the client is blocked; 0 for none.
    public func timeoutMilliseconds(of id: UInt64) -> Int64 { clients[id]?.batch?.timeoutMilliseconds ?? 0 }

    /// Ends the wait of the client's blocking command or WAIT with `interruption`. If the destination has served the
    /// command meanwhile, the client gets that reply instead.
    public func unblock(_ id: UInt64, _ interruption: RemoteClient.Interruption, now: MonotonicTime) {
        guard let client = clients[id], let batch = client.batch, batch.mayBlock else { return }
        if case .diversion = batch.interruption { batch.interruption = interruption }
        guard batch.interruption == nil else { return }
        batch.interruption = interruption
        if case .inRound(let destination) = client.stage { destination.cancelWait(of: client, now: now) }
    }

    /// Redirects the blocked commands of the databases that `migration` diverts to the Redis server. Returns whether
    /// all commands of this loop for these databases have left this cluster. Call again until then.
    public func divert(_ migration: MigrationView, now: MonotonicTime) -> Bool {
        var isDrained = true
        for (id, client) in clients.sorted(by: { $0.key < $1.key }) {
            guard let batch = client.batch, migration.diverts(batch.context.database) else { continue }
            switch batch.pieces.last?.target {
            case .source, .node: continue
            default: isDrained = false
            }
            if batch.interruption == nil { unblock(id, batch.blockingCommand == nil ? .timeout : .diversion, now: now) }
        }
        return isDrained
    }

    /// Continues the batch once the client has read the replies of `progressed`. Returns false if the batch was
    /// revoked, so that its rest must not run.
    public func resume(_ id: UInt64, now: MonotonicTime) -> Bool {
        guard let client = clients[id], case .backpressured = client.stage else { return true }
        guard client.batch?.isRevoked != true else { return false }
        advance(client, now: now)
        return true
    }

    /// Keeps the rest of the client's batch from resuming. Call when the client may have lost permissions: its batch
    /// could otherwise keep them for as long as the client reads no reply.
    public func revoke(_ id: UInt64) { clients[id]?.batch?.isRevoked = true }

    /// Stops the commands of the client's batch that have not started. Call when this node closes the client's
    /// connection, for example because its user was deleted.
    public func expel(_ id: UInt64, now: MonotonicTime) {
        revoke(id)
        guard let client = clients[id], case .inRound(let destination) = client.stage else { return }
        destination.abandon(client, isExpelled: true, now: now)
    }

    /// Call when the client has disconnected. The writes of its batch still run, except those that may block, that are
    /// waiting for the client to read earlier replies, or that are queued behind slow commands.
    public func forget(_ id: UInt64, now: MonotonicTime) {
        guard !clients.isEmpty, let client = clients[id] else { return }
        client.address = nil
        if case .backpressured = client.stage { revoke(id) }
        guard case .inRound(let destination) = client.stage else { return advance(client, now: now) }
        unblock(id, .timeout, now: now)
        destination.abandon(client, isExpelled: false, now: now)
    }

    /// Continues the batches whose rounds have ended, and returns the events that the loop has to pass to its clients.
    public func takeEvents(now: MonotonicTime) -> [(client: ClientAddress, event: Event)] {
        while let destination = destinations.first(where: { !$0.reports.isEmpty }) {
            for (client, report) in exchange(&destination.reports, with: []) {
                switch report {
                case .roundEnded:
                    guard case .inRound = client.stage else { preconditionFailure("a round has ended twice") }
                    advance(client, now: now)
                case .blocked(let timeoutMilliseconds):
                    guard let batch = client.batch, batch.mayBlock else { continue }
                    batch.timeoutMilliseconds = timeoutMilliseconds
                    // Add one, because the first millisecond was partly over.
                    let end = batch.startedAt + min(timeoutMilliseconds, 1 << 60) + 1
                    post(.blocked(until: timeoutMilliseconds > 0 ? end : .distantFuture), to: client)
                case .invalidated(let keys): post(.invalidated(keys: keys), to: client)
                }
            }
        }
        return exchange(&events, with: [])
    }

    private func post(_ event: Event, to client: RemoteClient) {
        if let address = client.address { events.append((address, event)) }
    }

    private func advance(_ client: RemoteClient, now: MonotonicTime) {
        client.stage = .betweenRounds
        client.batch?.answerIfInterrupted()
        if client.address == nil { client.batch = client.batch?.remainderWithoutClient }
        guard let batch = client.batch else {
            clients[client.id] = nil
            for destination in destinations { destination.release(client, now: now) }
            return
        }
        guard let next = batch.firstPending else {
            if batch.hasFailedWatch { client.watch = nil }
            client.batch = nil
            return post(.completed(batch, output: batch.takeOutput(&random)), to: client)
        }
        if batch.hasLargeReplies || batch.isSlow, let output = batch.takeOutput(before: next, &random),
            client.address != nil
        {
            client.stage = .backpressured
            return post(.progressed(output: output), to: client)
        }
        guard let destination = destinations.first(where: { $0.serves(batch.pieces[next].target) }) else {
            preconditionFailure("no destination serves \(batch.pieces[next].target)")
        }
        client.stage = .inRound(destination)
        destination.startRound(of: batch, for: client, now: now)
    }
}
