/// A loop's clients whose commands run elsewhere. `LoopRouting` has the state, and the loop acts on the clients.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2RESP
import A2Remote
import A2Strong
import Synchronization

extension EventLoop {
    // MARK: Commands

    /// Runs a command on spread data. A command with one key takes a fast path if its partition has its home here or it
    /// can join an open batch; any other takes the slow path. False if the command has to wait, and has not run.
    @inline(never)
    func runAtHome(_ item: Batch.Prepared, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>)
        -> Bool
    {
        guard !spread.wasLoading, let command = item.command, item.partition >= 0, command.pointee.spread.followsKey,
            connection.pointee.refusal == nil
        else { return runSlowPath(item.command, arguments: arguments, connection: connection) }
        if connection.session.pointee.openBatch == .homes, item.partition != StoredCode.partition, !isWatched,
            !SpreadAdmission.hasOtherRoutes(connection.session, node, spread.routes),
            routing.remote.appendPlainly(command, arguments, from: connection.caller, executor: &executor)
        {
            connection.pointee.noteCommand(command)
            if routing.remote.isBatchComplete { routing.sendBatch(of: connection) }
            return true
        }
        guard spread.routes.atHome.contains(item.partition),
            runPlainly(
                command, arguments: arguments, partition: item.partition, hash: item.hash, connection: connection)
        else { return runSlowPath(command, arguments: arguments, connection: connection) }
        if command.pointee.flags.mayWrite { connection.session.pointee.spread.written.insert(item.partition) }
        return true
    }

    /// Runs a command with one key on the fast path. Returns false, without running it, if it needs the slow path.
    @inline(__always)
    func runPlainly(
        _ command: Command.Reference, arguments: Arguments, partition: Int, hash: UInt64,
        connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        let session = connection.session
        let reply = connection.reply
        guard !isWatched, executor.admitsPlainly(command, arguments, session) else { return false }
        connection.pointee.noteCommand(command)
        let effect = executor.runSingleKey(
            command, arguments, partition: partition, hash: hash, reply: reply, session: session)
        if case .none = effect { return true }
        carryOut(effect, command: command, arguments: arguments, connection: connection)
        return true
    }

    /// Follows the route with `Executor.follow`, and also handles the routes that lead to other nodes.
    @inline(__always)
    func dispatch(
        _ route: Route, command: Command.Reference?, arguments: Arguments,
        connection: UnsafeMutablePointer<ClientConnection>
    ) -> Effect {
        let session = connection.session
        let hasKeyspaces = node.cluster.keyspaces.generation != 0
        if hasKeyspaces, command?.pointee.flags.contains(.runsScript) == true {
            session.pointee.strong.redirect = .allowed
        }
        let effect = executor.follow(route, command, arguments, reply: connection.reply, session: session)
        guard let command else { return effect }
        if case .forward(let destination) = route {
            // Count a command for the Redis source in this node's statistics, because no other a2 node will.
            if case .source = destination { executor.statistics.count(command.pointee.index, ticks: 0) }
            routing.remote.append(command, arguments, for: destination, from: connection.caller, executor: &executor)
        }
        guard hasKeyspaces else { return effect }
        if case .to(let keyspace) = exchange(&session.pointee.strong.redirect, with: .refused) {
            routing.remote.append(
                command, arguments, for: .keyspace(keyspace), from: connection.caller, executor: &executor)
        }
        session.pointee.strong.gathered = nil
        connection.pointee.askedAgainSince = .zero
        return effect
    }

    // MARK: Replies

    func deliverRemoteEvents() {
        let (events, hasLostTracking) = routing.takeRemoteEvents()
        for (client, event) in events {
            if let connection = connections[client] { deliver(event, to: connection) }
        }
        if hasLostTracking { caches.invalidateAll() }
    }

    private func deliver(_ event: RemoteSession.Event, to connection: UnsafeMutablePointer<ClientConnection>) {
        let client = connection.session.pointee.place
        switch event {
        case .blocked(let until):
            scheduler.suspend(connection, for: .remote(isBlocked: true), until: until)
            sockets.sendDeferredPushes(connection)
            if let hosted = connection.pointee.hosted { updateWait(of: hosted) }
            if connection.pointee.peerHasClosed || connection.pointee.hasEnded || connection.pointee.closesAfterReply {
                abandonWait(connection)
            }
        case .progressed(let output):
            sockets.deliver(reply: output, to: connection)
            // The loop then keeps reading, and resumes the batch once the replies are sent.
            connection.pointee.isBackpressured = true
            scheduler.continueReading(connection)
            scheduler.schedule(connection)
        case .completed(let batch, let output):
            batch.update(&connection.session.pointee)
            connection.pointee.hosted?.session.restitution = batch.restitution
            if let hosted = connection.pointee.hosted, hosted.phase == .cancelled, batch.blockingCommand != nil,
                output == batch.nullArray
            {
                // Only the client's own node knows whether the time is up, or the command goes to another home.
                hosted.session.stop()
                return resume(connection)
            }
            if let (command, words, replyBytes) = batch.listing, let output, isOvertaken(command, connection) {
                sockets.deliver(reply: Array(output.dropLast(replyBytes)), to: connection)
                runAgain(words, connection)
                return resume(connection)
            }
            sockets.deliver(reply: output, to: connection)
            monitors.publish(scriptCalls: batch.scriptCalls)
            let prefix: [UInt8]? = connection.session.pointee.tracking?.mode == .broadcast ? [] : nil
            for key in batch.uncachedKeys {
                node.clientEvents.post(.invalidate(client, key: key, prefix: prefix, isStrong: true), to: index)
            }
            guard let (walk, command) = batch.remainingWalk else { return resume(connection) }
            scheduler.suspend(connection, for: .walk(walk, command))
        case .invalidated(let keys): caches.invalidate(keys, for: client)
        }
    }

    // MARK: Turns

    /// Follows changes of the keyspaces and of a migration, and exchanges forwarded commands and their replies. Call
    /// once a turn, between two commands.
    func stepRemote() {
        if let contents = routing.changedKeyspaces {
            continueWaits(of: routing.clients(displacedBy: contents))
            if routing.adopt(contents, blocked: blocked) { caches.invalidateAll() }
        }
        if node.cluster.source.generation != 0 { stepSource() }
        routing.tick()
        // Twice, so that a request through the loopback and its reply take one turn.
        for _ in 0..<2 {
            sendForwardedMessages()
            deliverRemoteEvents()
            executeReady()
        }
        sendForwardedMessages()
        if routing.keyspaces.hasMessages { routing.sendStrongMessages() }
        if scheduler.isStopping { drainHosted() }
        if spread.isInUse { spread.publish() }
        guard let catalog = routing.catalog, catalog.isDue(now: monotonicTime) else { return }
        let mayWrite = takesWrites
        catalog.step(&executor, mayWrite: mayWrite, now: monotonicTime)
    }

    private func stepSource() {
        routing.source.adoptMigration(now: monotonicTime)
        routing.source.step(poller, now: monotonicTime)
        if routing.source.takeHasNewStance() {
            caches.invalidateAll()
            resumePaused()
        }
        guard routing.hasUnreportedPhase else { return }
        continueWaits(of: routing.clientsDisplacedByMigration)
        routing.reportPhase(blocked: blocked)
    }

    /// Forwards the commands of blocked clients to where their keys are now, with the rest of their timeouts.
    private func continueWaits(of clients: [LoopRouting.Displaced]) {
        for (waiter, connection, destination) in clients {
            if case .refused(let error) = destination {
                cancelWait(of: connection, .error(error))
            } else if withdraw(waiter) {
                waiter.command.forEach {
                    routing.remote.append($0, $1, for: destination, from: connection.caller, executor: &executor)
                }
                routing.sendBatch(of: connection, waitedMilliseconds: monotonicTime - waiter.start)
            }
        }
    }

    func adoptPlacement() {
        if let change = spread.adoptView(now: monotonicTime) {
            routing.isInUse = true
            routing.links.requestLinks()
            if change.hasBecomeSpread { endWaitsOfUnspreadClients() }
            if change.hasLostPartitions { cancelHostedWithoutPartition() }
        }
        if !scheduler.isAwaited(.turn), blocked.unreached.isEmpty { spread.reportAdopted() }
    }

    /// Unblocks this node's own clients with an error when the data becomes spread, because their keys may now have
    /// different homes.
    private func endWaitsOfUnspreadClients() {
        let error = CommandError.fixed("UNBLOCKED the data is now spread over several nodes: send the command again")
        for (_, connection) in connections.blocked where !connection.session.pointee.spread.isHosted {
            cancelWait(of: connection, .error(error))
        }
    }
}
