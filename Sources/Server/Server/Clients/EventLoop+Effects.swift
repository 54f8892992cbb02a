/// Slow-path commands and their effects: pauses, monitors, scans, and requests to other loops.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension EventLoop {
    /// Whether every command must take the slow path, because a client monitors or some commands must wait.
    @inline(__always)
    var isWatched: Bool {
        shared.monitorCount.load(ordering: .relaxed) > 0 || shared.pausedUntil.load(ordering: .relaxed) > 0
            || holdsWrites || limits.consistency == .quorum || !reservations.isEmpty
    }

    /// Routes one command and follows the route. False when the command has to wait, and has not run.
    func runSlowPath(
        _ found: Command.Reference?, arguments: Arguments, slot: Int, connection: UnsafeMutablePointer<Connection>
    ) -> Bool {
        let session = connection.session
        let reply = connection.reply
        if let sentinel = connection.pointee.sentinel {
            let now = executor.context.pointee.nowMilliseconds
            if !sentinel.answer(found, arguments, nowMilliseconds: now) { connection.pointee.closesAfterReply = true }
            return true
        }
        let command = found.map { CommandTable.shared.resolve($0, arguments) }
        let flags = command?.pointee.flags ?? []
        // A listener gets the events of its own command after the reply, and before the next reply.
        let listens = flags.contains(.subscribes) || session.pointee.isSubscribed || session.pointee.tracking != nil
        if listens { deliverClientEvents() }
        if flags.contains(.noAuth), command?.pointee.hasPassword(in: arguments) == true {
            warnings.notePassword(from: connection)
        }
        var route = route(command, arguments, connection)
        if session.pointee.consistency ?? limits.consistency == .quorum {
            guard
                let decided = QuorumClient.follow(
                    route, command: command, arguments: arguments, connection: connection, loop: self)
            else { return false }
            route = decided
        }
        if defers(route, command: command, arguments: arguments, slot: slot, connection: connection) { return false }
        if command != nil {
            connection.pointee.lastCommand = command
            connection.pointee.commandCount &+= 1
        }
        executor.monitoredCalls = monitors.isWanted ? [] : nil
        // EXEC consumes the queue; monitors see its commands when they run, as in Redis.
        let transaction = session.pointee.transaction
        let mark = reply.pointee.mark
        let modeBefore = session.pointee.replyMode
        let effect = strong.follow(route, command: command, arguments: arguments, connection: connection, loop: self)
        if case .host(.migrate(let request)) = effect {
            serve(.migrate(request), slot, connection)
            return false
        }
        switch (route, found) {
        case (.reject, _): session.pointee.migration = nil
        case (.run, let found?), (.propose, let found?):
            if monitors.isWanted {
                monitors.publish(
                    found, arguments: arguments, after: transaction, connection: connection,
                    calls: &executor.monitoredCalls)
            }
            carryOut(effect, command: found, arguments: arguments, slot: slot, connection: connection)
        case (.disconnect, _): connection.pointee.abort()
        default: break
        }
        if modeBefore != .on || session.pointee.replyMode != .on {
            suppressReply(since: flags.contains(.subscribes) ? reply.pointee.mark : mark, modeBefore, connection)
        }
        connection.pointee.quorum?.finishCommand(route, since: mark, isAnswered: modeBefore == .on, connection, self)
        if spread.isBatchComplete { spread.send(slot, connection, self) }
        if strong.isRequestComplete { strong.send(slot, connection, self) }
        if listens { deliverClientEvents() } else { followUsers() }
        return true
    }

    /// Whether the command has to wait, and be routed again later.
    @inline(__always)
    private func defers(
        _ route: Route, command: Command.Reference?, arguments: Arguments, slot: Int,
        connection: UnsafeMutablePointer<Connection>
    ) -> Bool {
        if spread.follow(route, command: command, arguments: arguments, slot: slot, connection: connection, loop: self)
            || strong.defers(
                route, command: command, arguments: arguments, slot: slot, connection: connection, loop: self)
        {
            return true
        }
        guard case .wait(let reason) = route else { return false }
        // Clients that have given up must not fill maxclients.
        if reason == .passwordBrake, connection.pointee.peerHasClosed { connection.pointee.closesAfterReply = true }
        suspend(slot, connection, .paused)
        return true
    }

    /// A command that is repeated has been accepted before, so it keeps waiting where a new one gets BUSY.
    func route(
        _ command: Command.Reference?, _ arguments: Arguments, _ connection: UnsafeMutablePointer<Connection>,
        isRepeated: Bool = false
    ) -> Route {
        var loop = LoopConditions()
        reservations.describe(in: &loop, overdueSinceMilliseconds: steadyMilliseconds - Int64(limits.busyMilliseconds))
        loop.pause = shared.pause(steadyMilliseconds)
        loop.waitsForDisk = waitsForDisk
        if isRepeated {
            loop.isScriptOverdue = false
        } else {
            loop.refusal = connection.pointee.refusal.take()
            if loop.refusal != nil { node.memory.countRefusedWrite() }
            spread.describe(in: &loop)
        }
        let caller = Caller.client(protocolVersion: connection.reply.pointee.protocolVersion, loop)
        return executor.route(command, arguments, connection.session, from: caller)
    }

    /// Whether writes wait for the disk. On a full disk they get an error instead.
    private var waitsForDisk: Bool { holdsWrites && node.diskGate == nil }

    /// CLIENT REPLY OFF and SKIP: discards the command's reply.
    private func suppressReply(
        since mark: ReplyWriter.Mark, _ before: Session.ReplyMode, _ connection: UnsafeMutablePointer<Connection>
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
        _ effect: Effect, command: Command.Reference, arguments: Arguments, slot: Int,
        connection: UnsafeMutablePointer<Connection>
    ) {
        switch effect {
        case .none, .exec, .watch, .unwatch, .rollBack: break
        case .close: connection.pointee.closesAfterReply = true
        case .walk(let walk): start(walk, command: command, arguments: arguments, slot: slot, connection: connection)
        case .host(let request): serve(request, slot, connection)
        case .block(let waiter): block(waiter, slot, connection)
        case .handOver(let partitions):
            handOver(
                Transaction(keeping: command, arguments), partitions: partitions, slot: slot, connection: connection)
        case .awaitTokens(let wait):
            awaitTokens(wait, command: Transaction(keeping: command, arguments), slot: slot, connection: connection)
        case .hostList(let requests):
            connection.pointee.deferredRequests = requests
            runDeferred(slot, connection)
        }
    }

    // MARK: Suspending clients

    func suspend(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, _ suspension: Connection.Suspension) {
        connection.pointee.suspension = suspension
        if connection.pointee.countsAsBlocked { counters.blockedClients.add(1, ordering: .relaxed) }
        // Blocked clients are not listed, because there may be ten thousand of them.
        if case .blocked = suspension { return }
        if case .strong = suspension { return }
        if case .forwarded = suspension { return }
        if case .quorum = suspension { return }
        if suspension.awaitsPeers { counters.clientsWaiting.add(1, ordering: .sequentiallyConsistent) }
        if let deadline = suspension.deadlineMilliseconds {
            nextDeadlineMilliseconds = min(nextDeadlineMilliseconds, deadline)
        }
        if case .walk = suspension {
            walking.append(slot)
            walksWait = false
        } else {
            suspended.append(slot)
        }
    }

    /// Resumes a suspended connection, with the requests that it has already sent.
    func resume(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        guard connection.pointee.isSuspended else { return }
        forgetWaiting(connection)
        connection.pointee.suspension = .none
        suspended.removeAll { $0 == slot }
        walking.removeAll { $0 == slot }
        runDeferred(slot, connection)
        if let mark = connection.pointee.unwantedReplies {
            connection.reply.pointee.truncate(to: mark)
        }
        connection.pointee.quorum?.resume(connection, self)
        if connection.pointee.isSuspended { return }
        connection.pointee.unwantedReplies = nil
        sendDeferredPushes(slot, connection)
        if connection.pointee.mayHaveInput { unread.append(slot) }
        makeReady(slot, connection)
        schedule(slot, connection)
    }

    /// Holds the client until another thread has completed its reply.
    func reserveReply(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) -> PendingReply {
        suspend(slot, connection, .replies)
        return PendingReply(client: connection.session.pointee.place, mailbox: shared.mailboxes[index])
    }

    func complete(_ pending: PendingReply, with bytes: [UInt8], closes: Bool) {
        guard let connection = connections[pending.client], case .replies = connection.pointee.suspension else {
            return
        }
        deliver(reply: bytes, to: connection)
        if closes { connection.pointee.closesAfterReply = true }
        resume(pending.client.slot, connection)
    }

    /// Produces the outstanding answers of an EXEC in order, until one has to wait.
    private func runDeferred(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        while !connection.pointee.deferredRequests.isEmpty || !connection.pointee.deferredBytes.isEmpty {
            deliver(reply: connection.pointee.deferredBytes, to: connection)
            connection.pointee.deferredBytes = []
            guard !connection.pointee.deferredRequests.isEmpty else { return }
            let next = connection.pointee.deferredRequests.removeFirst()
            connection.pointee.deferredBytes = next.following
            serve(next.request, slot, connection)
            if connection.pointee.isSuspended { return }
        }
    }

    // MARK: Keyspace scans

    /// Small scans finish at once; the others keep their arguments and continue between turns.
    private func start(
        _ walk: Walk, command: Command.Reference, arguments: Arguments, slot: Int,
        connection: UnsafeMutablePointer<Connection>
    ) {
        if advance(walk) {
            executor.finishWalk(
                walk, command, arguments, reply: connection.reply, session: connection.session)
            return
        }
        suspend(slot, connection, .walk(walk, Transaction(keeping: command, arguments)))
    }

    /// One slice of at most a millisecond. Returns whether the walk is done.
    private func advance(_ walk: Walk) -> Bool {
        let deadline = monotonicMicroseconds + 800
        repeat {
            if executor.stepWalk(walk, bucketsMax: Executor<PartitionLocks>.walkBucketsMax) { return true }
        } while monotonicMicroseconds < deadline
        return false
    }

    func stepWalks() {
        walksWait = true
        for slot in walking {
            guard let connection = connections[slot], case .walk(let walk, let kept) = connection.pointee.suspension
            else { continue }
            if waitsForDisk, kept.hasWrites { continue }
            if let next = walk.partition, executor.reserved.contains(next) { continue }
            walksWait = false
            guard advance(walk) else { continue }
            kept.forEach { command, arguments in
                let before = connection.pointee.unsentBytes
                executor.finishWalk(
                    walk, command, arguments, reply: connection.reply, session: connection.session)
                node.statistics.commandLog.noteReply(
                    bytes: connection.pointee.unsentBytes - before, command, arguments, connection.session.pointee,
                    nowMilliseconds: executor.context.pointee.nowMilliseconds)
            }
            // Everything that it wrote, in earlier turns too, or read must be durable before its reply. On a full disk
            // readers do not wait.
            if kept.hasWrites || syncsBeforeReply && node.diskGate == nil {
                connection.pointee.replyPosition = node.backlog.end
            }
            resume(slot, connection)
        }
        // Run the resumed connections in this turn.
        executeReady()
    }
}
