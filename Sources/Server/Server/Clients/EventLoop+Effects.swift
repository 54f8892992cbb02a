/// Slow-path commands and their effects: pauses, monitors, scans, and requests to other loops.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2RESPClient
import A2Remote
import Synchronization

extension EventLoop {
    /// Whether every command must take the slow path, because a client runs MONITOR or some commands may have to wait.
    @inline(__always)
    var isWatched: Bool {
        shared.monitorCount.load(ordering: .relaxed) > 0 || shared.pausedUntil.load(ordering: .relaxed) > 0
            || holdsWrites || limits.consistency != .local || !reservations.isEmpty || hasTier
    }

    /// Routes one command and follows the route. False when the command has to wait, and has not run.
    func runSlowPath(
        _ found: Command.Reference?, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        let session = connection.session
        if answersAsSentinel(found, arguments, connection) { return true }
        let command = found.map { CommandTable.shared.resolve($0, arguments) }
        let flags = command?.pointee.flags ?? []
        guard sockets.admits(command, arguments, connection) else { return true }
        // Deliver pending events first, so that a subscriber gets those of its previous command before this command's
        // reply.
        let listens = flags.contains(.subscribes) || session.pointee.isSubscribed || session.pointee.tracking != nil
        if listens { deliverClientEvents(during: connection) }
        if flags.contains(.noAuth), command?.pointee.hasPassword(in: arguments) == true {
            sockets.warnings.notePassword(from: connection)
        }
        var route = route(command, arguments, connection)
        if hasTier, case .run = route, awaitsColdValues(of: command, arguments, connection) { return false }
        if (session.pointee.consistency ?? limits.consistency) != .local {
            guard let decided = executeWithQuorum(route, command: command, arguments: arguments, connection: connection)
            else { return false }
            route = decided
        }
        if defers(route, command: command, arguments: arguments, connection: connection) { return false }
        connection.pointee.coldReads.hasWaited = false
        if let command { connection.pointee.noteCommand(command) }
        // The monitors of a client's own node see its commands, wherever they run.
        let hosted = session.pointee.spread.isHosted ? connection.pointee.hosted?.session : nil
        executor.monitoredCalls = hosted?.reportsCalls ?? monitors.isWanted ? [] : nil
        // EXEC consumes the queue; monitors see its commands when they run, as in Redis.
        let transaction = session.pointee.transaction
        let mark = connection.reply.pointee.mark
        let modeBefore = session.pointee.replyMode
        let effect = dispatch(route, command: command, arguments: arguments, connection: connection)
        if let command, !flags.isDisjoint(with: [.audited, .runsTransaction]) {
            node.users.audit.record(
                command, arguments, after: transaction, route: route, session: session,
                nowMilliseconds: executor.context.pointee.nowMilliseconds)
        }
        if case .host(.migrate(let request)) = effect {
            serve(.migrate(request), connection)
            return false
        }
        switch (route, found) {
        case (.reject, _): session.pointee.keyMigration = nil
        case (.run, let found?), (.forward, let found?):
            if let hosted {
                hosted.scriptCalls += executor.monitoredCalls.take() ?? []
            } else if monitors.isWanted {
                monitors.publish(
                    found, arguments: arguments, after: transaction, connection: connection,
                    calls: &executor.monitoredCalls)
            }
            carryOut(effect, command: found, arguments: arguments, connection: connection)
        case (.disconnect, _): connection.pointee.abort()
        default: break
        }
        if modeBefore != .on || session.pointee.replyMode != .on {
            suppressReply(
                since: flags.contains(.subscribes) ? connection.reply.pointee.mark : mark, modeBefore, connection)
        }
        connection.pointee.quorum?.finishCommand(route, since: mark, isAnswered: modeBefore == .on)
        if listens || session.pointee.tracking != nil, !flags.contains(.readOnly) {
            routing.updateTracking(of: connection, replyStart: mark)
        }
        if routing.remote.isBatchOpen, routing.remote.isBatchComplete || connection.pointee.clientProtocol != nil {
            routing.sendBatch(of: connection)
        }
        if listens { deliverClientEvents(during: connection) } else { applyUserEdits() }
        return true
    }

    /// Answers the command as a Sentinel would, if the client came through the Sentinel port. Returns whether it did.
    private func answersAsSentinel(
        _ found: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        guard let sentinel = connection.pointee.sentinel else { return false }
        let now = executor.context.pointee.nowMilliseconds
        if !sentinel.answer(found, arguments, nowMilliseconds: now) { connection.pointee.closesAfterReply = true }
        return true
    }

    /// Passes a routed command to the client's `QuorumClient`. Returns the route to follow, or nil if the command has
    /// to wait for other copies and be routed again.
    private func executeWithQuorum(
        _ route: Route, command: Command.Reference?, arguments: Arguments,
        connection: UnsafeMutablePointer<ClientConnection>
    ) -> Route? {
        let quorum = connection.pointee.quorum ?? QuorumClient(connection, scheduler: scheduler, shared: shared)
        connection.pointee.quorum = quorum
        quorum.consistency = connection.session.pointee.consistency ?? limits.consistency
        return quorum.follow(
            route, command: command, arguments: arguments, timeoutMilliseconds: limits.quorumTimeoutMilliseconds)
    }

    /// Whether the command has to wait, and be routed again later.
    @inline(__always)
    private func defers(
        _ route: Route, command: Command.Reference?, arguments: Arguments,
        connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        switch (route, command) {
        case (.wait, _) where routing.remote.isBatchOpen: routing.sendBatch(of: connection)
        case (.wait(let reason), _):
            // Clients that have given up must not fill maxclients.
            if reason == .passwordBrake, connection.pointee.peerHasClosed { connection.pointee.closesAfterReply = true }
            scheduler.suspend(connection, for: .admission(reason == .passwordBrake ? nil : causeOfHold))
        case (.gather(let keyspaces), let command?):
            routing.remote.gather(command, arguments, in: keyspaces, from: connection.caller)
            routing.sendBatch(of: connection)
        default: return false
        }
        return true
    }

    /// Decides where a command runs. `isRepeated` means that the command was accepted before, so it keeps waiting for a
    /// slow script where a new command would get BUSY.
    func route(
        _ command: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<ClientConnection>,
        isRepeated: Bool = false
    ) -> Route {
        var loop = LoopConditions()
        reservations.describe(in: &loop, overdueSince: monotonicTime - Int64(limits.busyMilliseconds))
        loop.pause = shared.pause(monotonicTime)
        // The tools watch a node through A2.RELAY, also while its clients are paused.
        if loop.pause != .off, connection.pointee.hosted?.session.isRelayed == true { loop.pause = .off }
        loop.waitsForDisk = waitsForDisk
        if isRepeated {
            loop.isScriptOverdue = false
        } else {
            // A conversion may have moved keys since the keyspaces replied, so a read asks them again.
            let generation = node.cluster.keyspaces.generation
            if exchange(&connection.pointee.routedGeneration, with: generation) != generation,
                connection.session.pointee.strong.gathered != nil, command?.pointee.flags.mayWrite == false
            {
                guard mayAskKeyspacesAgain(connection) else { return .reject(.keyspacesKeepChanging) }
                probe("a read asks the keyspaces again after they have changed")
                connection.session.pointee.strong.gathered = nil
            }
            loop.refusal = connection.pointee.refusal.take()
            if loop.refusal != nil { node.memory.countRefusedWrite() }
            spread.describe(in: &loop)
            if node.cluster.source.isMigrating || connection.session.pointee.usesSource {
                loop.migration = routing.migration(for: connection.session)
            }
        }
        let caller = Caller.client(protocolVersion: connection.reply.pointee.protocolVersion, loop)
        let route = executor.route(command, arguments, connection.session, from: caller)
        guard !connection.pointee.blocks.isEmpty, case .run = route, command?.pointee.flags.contains(.write) == true
        else { return route }
        return admitLargeWrite(bytes: arguments.totalBytes, connection, mayWait: !isRepeated) ?? route
    }

    /// Whether a read may repeat its requests to the keyspaces. The catalog can change during every round, so the
    /// repeats get half of the command's deadline. The first and the last round share the other half.
    private func mayAskKeyspacesAgain(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        if connection.pointee.askedAgainSince == .zero {
            connection.pointee.askedAgainSince = monotonicTime
        }
        return monotonicTime - connection.pointee.askedAgainSince < node.remoteReplyMillisecondsMax / 2
    }

    /// Returns nil if the write may run, else a wait or a rejection. Waiting is worthwhile, because other large
    /// requests hold their memory only for a moment.
    private func admitLargeWrite(bytes: Int, _ connection: UnsafeMutablePointer<ClientConnection>, mayWait: Bool)
        -> Route?
    {
        let firstTry = connection.pointee.lacksMemorySince.take()
        let since = firstTry ?? monotonicTime
        let isLastTry = !mayWait || scheduler.isStopping || monotonicTime - since >= MemoryGrant.waitMillisecondsMax
        // Evicted memory takes a moment to return, so the tries in between only wait. The last one evicts again,
        // because other writes may have taken the room.
        guard let refusal = executor.refusal(ofLargeWrite: bytes, evicts: firstTry == nil || isLastTry) else {
            return nil
        }
        guard refusal.isLackOfMemory else { return .reject(refusal) }
        if !isLastTry {
            connection.pointee.lacksMemorySince = since
            return .wait(.node)
        }
        node.memory.countRefusedWrite()
        return .reject(refusal)
    }

    /// Whether writes wait for the disk. On a full disk they get an error instead.
    private var waitsForDisk: Bool { holdsWrites && node.diskGate == nil }

    /// CLIENT REPLY OFF and SKIP: discards the command's reply.
    private func suppressReply(
        since mark: ReplyWriter.Mark, _ before: Session.ReplyMode, _ connection: UnsafeMutablePointer<ClientConnection>
    ) {
        let session = connection.session
        let after = session.pointee.replyMode
        if after == .on { return }
        connection.reply.pointee.truncate(to: mark)
        if connection.pointee.isSuspended { connection.pointee.unwantedReplies = mark }
        if before == .skipNext, after == .skipNext {
            session.pointee.replyMode = .on
            session.pointee.refreshNeedsSlowPath()
        }
    }

    func carryOut(
        _ effect: Effect, command: Command.Reference, arguments: Arguments,
        connection: UnsafeMutablePointer<ClientConnection>
    ) {
        switch effect {
        case .none, .exec, .watch, .unwatch, .rollBack: break
        case .close: connection.pointee.closesAfterReply = true
        case .walk(let walk): start(walk, command: command, arguments: arguments, connection: connection)
        case .host(let request): serve(request, connection)
        case .block(let waiter): block(waiter, connection)
        case .handOver(let partitions):
            handOver(
                Transaction(keeping: command, arguments), partitions: partitions, connection: connection)
        case .awaitTokens(let wait):
            awaitTokens(wait, command: Transaction(keeping: command, arguments), connection: connection)
        case .hostList(let requests):
            connection.pointee.deferredRequests = requests
            runDeferred(connection)
        }
    }

    // MARK: Keyspace scans

    /// Starts a scan. A small one finishes at once; any other suspends its client, and continues in later turns.
    private func start(
        _ walk: Walk, command: Command.Reference, arguments: Arguments,
        connection: UnsafeMutablePointer<ClientConnection>
    ) {
        if advance(walk, of: connection), !isOvertaken(command, connection) {
            executor.finishWalk(
                walk, command, arguments, reply: connection.reply, session: connection.session)
            return
        }
        scheduler.suspend(connection, for: .walk(walk, Transaction(keeping: command, arguments)))
    }

    /// Whether a conversion since the command was routed may have moved keys between CRDT and strong, so that a listing
    /// of keys could lack them. For the parts of a command on spread data, the client's own node decides that.
    func isOvertaken(_ command: Command.Reference, _ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        command.pointee.listsKeys && node.cluster.keyspaces.hasConverted(since: connection.pointee.routedGeneration)
            && connection.pointee.hosted == nil && connection.pointee.unwantedReplies == nil
    }

    /// Puts the command of a suspended client back in front of its input. A client that does not speak RESP gets
    /// TRYAGAIN instead.
    func runAgain(_ words: [[UInt8]], _ connection: UnsafeMutablePointer<ClientConnection>) {
        probe("a listing starts again after a conversion")
        guard connection.pointee.clientProtocol == nil else {
            return executor.refuse(
                .fixed("TRYAGAIN A keyspace was converted while the command was reading its keys"), connection.reply)
        }
        var input = ByteBuffer(capacity: connection.pointee.query.count + 64)
        input.append(request: words)
        input.append(connection.pointee.query.view)
        connection.pointee.query = input
    }

    /// Advances the walk for about a millisecond, or until it needs values from the tier. Returns whether it is done.
    private func advance(_ walk: Walk, of connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        let deadline = monotonicMicroseconds + 800
        repeat {
            if executor.stepWalk(walk, bucketsMax: Executor.walkBucketsMax) { return true }
            if let request = walk.wantedValues.take() {
                walk.fetch = beginFetch(request, for: connection)
                return false
            }
        } while monotonicMicroseconds < deadline
        return false
    }

    func stepWalks() {
        scheduler.areWalksHeld = true
        reviewClients(awaiting: .turn)
        // Run the resumed connections in this turn.
        executeReady()
    }

    /// Advances a scan by one slice if it can, and replies when it is done. `kept` holds the scan's command. The scan
    /// of a client that has not logged in, as for /metrics, is postponed unless `inSliceOfStrangers` is set.
    func continueWalk(
        _ walk: Walk, of kept: Transaction, _ connection: UnsafeMutablePointer<ClientConnection>,
        inSliceOfStrangers: Bool = false
    ) {
        if waitsForDisk, kept.hasWrites { return }
        if walk.fetch?.isComplete == false { return }
        if let next = walk.partition, executor.reserved.contains(next), !walk.passParked() { return }
        if connection.pointee.isInLoginPool, !inSliceOfStrangers { return sockets.postpone(connection) }
        scheduler.areWalksHeld = false
        guard advance(walk, of: connection) else { return }
        kept.forEach { command, arguments in
            if isOvertaken(command, connection) { return runAgain(arguments.words, connection) }
            let before = connection.pointee.unsentBytes
            executor.finishWalk(
                walk, command, arguments, reply: connection.reply, session: connection.session)
            node.statistics.commandLog.noteReply(
                bytes: connection.pointee.unsentBytes - before, command, arguments, connection.session.pointee,
                nowMilliseconds: executor.context.pointee.nowMilliseconds)
        }
        // The scan's reply waits until everything that the scan has read or written, in earlier turns too, is durable.
        if kept.hasWrites || sockets.readsAwaitDisk(connection) {
            connection.pointee.replyPosition = node.backlog.end
        }
        resume(connection)
    }
}

extension CommandError {
    fileprivate static let keyspacesKeepChanging = CommandError.fixed(
        "TRYAGAIN The strong keyspaces kept changing while the command was reading their keys")
}
