/// Connects a loop's clients to its `RemoteSession`, and that session's destinations to the other nodes.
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
    private static var handoverPollMilliseconds: Int64 { 2 }

    // MARK: Commands

    /// The fast paths for a command with one key: its partition has its home here, or it joins an open batch.
    @inline(never)
    func runAtHome(_ item: Batch.Prepared, arguments: Arguments, connection: UnsafeMutablePointer<ClientConnection>)
        -> Bool
    {
        guard !spread.wasLoading, let command = item.command, item.partition >= 0, command.pointee.spread.followsKey,
            connection.pointee.refusal == nil
        else { return runSlowPath(item.command, arguments: arguments, connection: connection) }
        if connection.session.pointee.openBatch == .homes, item.partition != StoredCode.partition, !isWatched,
            !SpreadAdmission.hasOtherRoutes(connection.session, node, spread.routes),
            remote.appendPlainly(command, arguments, from: connection.caller, executor: &executor)
        {
            connection.pointee.lastCommand = command
            connection.pointee.commandCount &+= 1
            if remote.isBatchComplete { sendBatch(of: connection) }
            return true
        }
        guard spread.routes.atHome.contains(item.partition),
            runPlainly(
                command, arguments: arguments, partition: item.partition, hash: item.hash, connection: connection)
        else { return runSlowPath(command, arguments: arguments, connection: connection) }
        if command.pointee.flags.mayWrite { connection.session.pointee.spread.written.insert(item.partition) }
        return true
    }

    /// False if the command needs the slow path.
    @inline(__always)
    func runPlainly(
        _ command: Command.Reference, arguments: Arguments, partition: Int, hash: UInt64,
        connection: UnsafeMutablePointer<ClientConnection>
    ) -> Bool {
        let session = connection.session
        let reply = connection.reply
        guard !isWatched, executor.admitsPlainly(command, arguments, session) else { return false }
        connection.pointee.lastCommand = command
        connection.pointee.commandCount &+= 1
        let effect = executor.runSingleKey(
            command, arguments, partition: partition, hash: hash, reply: reply, session: session)
        if case .none = effect { return true }
        carryOut(effect, command: command, arguments: arguments, connection: connection)
        return true
    }

    /// `Executor.follow`, and the routes that lead to other nodes.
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
            // No other node counts it.
            if case .source = destination { executor.statistics.count(command.pointee.index, ticks: 0) }
            remote.append(command, arguments, for: destination, from: connection.caller, executor: &executor)
        }
        guard hasKeyspaces else { return effect }
        if case .to(let keyspace) = exchange(&session.pointee.strong.redirect, with: .refused) {
            remote.append(command, arguments, for: .keyspace(keyspace), from: connection.caller, executor: &executor)
        }
        session.pointee.strong.gathered = nil
        return effect
    }

    func relay(_ commands: [[[UInt8]]], to peer: UInt8, for connection: UnsafeMutablePointer<ClientConnection>) {
        node.cluster.routing.relayedRequests.add(1, ordering: .relaxed)
        links.requestLinks()
        remote.relay(commands, to: peer, from: connection.caller)
        sendBatch(of: connection)
    }

    /// The reply from `replyStart` on is held back only where nothing else holds it.
    func updateTracking(of connection: UnsafeMutablePointer<ClientConnection>, replyStart: ReplyWriter.Mark? = nil) {
        guard !connection.session.pointee.spread.isHosted else { return }
        let isHeld = connection.pointee.isSuspended || remote.isBatchOpen || connection.pointee.quorum?.mark != nil
        remote.updateTracking(of: connection.caller, replyStart: isHeld ? nil : replyStart)
    }

    /// Suspends the client until its open batch has completed.
    func sendBatch(of connection: UnsafeMutablePointer<ClientConnection>, waitedMilliseconds: Int64 = 0) {
        usesOtherNodes = true
        remote.send(from: connection.caller, waitedMilliseconds: waitedMilliseconds, now: steadyMilliseconds)
        scheduler.suspend(connection, for: .remote(isBlocked: false))
    }

    // MARK: Replies

    private func deliverRemoteEvents() {
        for (client, event) in remote.takeEvents(now: steadyMilliseconds) {
            if let connection = connections[client] { deliver(event, to: connection) }
        }
        for link in exchange(&spread.routes.silentLinks, with: []) { links.suspect(link) }
        if exchange(&spread.routes.hasLostTracking, with: false) { invalidateAllCaches() }
    }

    func invalidateAllCaches() {
        guard node.listeners.tracking.clientCount > 0 else { return }
        for case let connection? in connections.slots where !connection.session.pointee.spread.isHosted {
            invalidate(nil, for: connection.session.pointee.place)
        }
    }

    private func deliver(_ event: RemoteSession.Event, to connection: UnsafeMutablePointer<ClientConnection>) {
        let client = connection.session.pointee.place
        switch event {
        case .blocked(let untilMilliseconds):
            scheduler.suspend(connection, for: .remote(isBlocked: true), untilMilliseconds: untilMilliseconds)
            sendDeferredPushes(connection)
            if let hosted = connection.pointee.hosted { updateWait(of: hosted) }
            if connection.pointee.peerHasClosed || connection.pointee.hasEnded || connection.pointee.closesAfterReply {
                abandonWait(connection)
            }
        case .progressed(let output):
            deliver(reply: output, to: connection)
            // The loop then keeps reading, and resumes the batch once the replies are sent.
            connection.pointee.isBackpressured = true
            scheduler.continueReading(connection)
            scheduler.schedule(connection)
        case .completed(let batch, let output):
            batch.update(&connection.session.pointee)
            connection.pointee.hosted?.session.restitution = batch.restitution
            deliver(reply: output, to: connection)
            monitors.publish(scriptCalls: batch.scriptCalls)
            let prefix: [UInt8]? = connection.session.pointee.tracking?.mode == .broadcast ? [] : nil
            for key in batch.uncachedKeys {
                node.clientEvents.post(.invalidate(client, key: key, prefix: prefix, isStrong: true), to: index)
            }
            resume(connection)
        case .invalidated(let keys): invalidate(keys, for: client)
        }
    }

    // MARK: Turns

    private var hasRemoteOutput: Bool {
        remote.hasEvents || homes.hasMessages || keyspaces.hasMessages || hosted.hasMessages
    }

    var isRemoteIdle: Bool { remote.isIdle && keyspaces.isIdle && !hasRemoteOutput }

    var nextRemoteMilliseconds: Int64 {
        if hasRemoteOutput { return 0 }
        let destinations = min(homes.nextTickMilliseconds, keyspaces.nextTickMilliseconds, source.nextTickMilliseconds)
        return min(destinations, min(nextLinkMilliseconds, catalog?.nextStepMilliseconds ?? .max))
    }

    var nextLinkMilliseconds: Int64 {
        min(links.nextMilliseconds, hosted.handovers.isIdle ? .max : steadyMilliseconds + Self.handoverPollMilliseconds)
    }

    /// Call once a turn, between two commands.
    func stepRemote() {
        usesOtherNodes = true
        let now = steadyMilliseconds
        adoptKeyspaces()
        if node.cluster.source.generation != 0 { stepSource() }
        keyspaces.tick(now: now)
        homes.tick(now: now, isBusyHere: spread.hasScriptJobs)
        // Twice, so that a request through the loopback and its reply take one turn.
        for _ in 0..<2 {
            sendForwardedMessages()
            deliverRemoteEvents()
            executeReady()
        }
        sendForwardedMessages()
        if keyspaces.hasMessages { sendStrongMessages() }
        if isStopping { drainHosted() }
        if spread.isInUse { spread.publish() }
        guard let catalog, catalog.isDue(now: now) else { return }
        let mayWrite = takesWrites
        catalog.step(&executor, mayWrite: mayWrite, now: now)
    }

    // MARK: Spread data

    func adoptPlacement() {
        if let change = spread.adoptView(now: steadyMilliseconds) {
            usesOtherNodes = true
            links.requestLinks()
            if change.hasBecomeSpread { endWaitsOfUnspreadClients() }
            if change.hasLostPartitions { cancelHostedWithoutPartition() }
        }
        if !scheduler.isAwaited(.turn), blocked.unreached.isEmpty { spread.reportAdopted() }
    }

    /// Unblocks all clients when the data becomes spread, because their keys may now have different homes.
    private func endWaitsOfUnspreadClients() {
        let error = CommandError.fixed("UNBLOCKED the data is now spread over several nodes: send the command again")
        for case let connection? in connections.slots where !connection.session.pointee.spread.isHosted {
            if case .keys = connection.pointee.suspension { cancelWait(of: connection, .error(error)) }
        }
    }

    func takeLinkMessage(_ message: LoopMessage) {
        switch message {
        case .link(let link):
            usesOtherNodes = true
            links.adopt(link, poller, now: steadyMilliseconds)
        case .peers(let peers): links.follow(peers)
        default: break
        }
    }

    func receiveFromLinks() {
        for (link, event) in links.receive(now: steadyMilliseconds) {
            switch event {
            case .opened where link.isDialler: homes.linkOpened(link.end, now: steadyMilliseconds)
            case .opened: hosted.linkOpened(link.end)
            case .closed where link.isDialler: homes.linkClosed(link.end, now: steadyMilliseconds)
            case .closed: for client in hosted.linkClosed(link.end) { disconnect(client.connection) }
            case .received(.addressed(let bytes)) where !link.hasFailed:
                if let message = ForwardedMessage(decoding: bytes) {
                    receive(message, on: link.end)
                } else {
                    links.fail(link.end, reason: "it sent a malformed request or reply")
                }
            case .received, .progressed: break
            }
        }
        deliverRemoteEvents()
    }

    private func receive(_ message: ForwardedMessage, on link: LinkEnd) {
        if !serveAsHome(message, on: link) { homes.receive(message, on: link, now: steadyMilliseconds) }
    }

    func sendForwardedMessages() {
        if !hosted.handovers.isIdle { hosted.answerHandovers(now: steadyMilliseconds, versions: versions(of:)) }
        for (link, message) in hosted.takeMessages() + homes.takeMessages() {
            if link == .loopback {
                receive(message, on: link)
            } else {
                links.queue(.addressed(message.encoded), on: link)
            }
        }
        links.send()
    }

    // MARK: Strong keyspaces

    func receive(_ events: [ConsensusEvent]) {
        usesOtherNodes = true
        for event in events {
            keyspaces.handle(event, now: steadyMilliseconds)
            catalog?.keeper.handle(event, now: steadyMilliseconds)
        }
        deliverRemoteEvents()
    }

    private func sendStrongMessages() {
        var local = [ConsensusEvent]()
        var inputs = [ConsensusInput]()
        let own = node.id
        for message in keyspaces.takeMessages() {
            if message.node == own, case .runner = ReceivingThread(message.bytes) {
                local.append(.received(message.bytes, from: LinkEnd(node: own)))
            } else {
                inputs.append(.send(message))
            }
        }
        if !local.isEmpty { shared.runners.post(local) }
        shared.voting.post(inputs)
    }

    /// A client that is blocked on CRDT keys under a new prefix would wait forever, or move an element there.
    private func adoptKeyspaces() {
        let generation = node.cluster.keyspaces.generation
        guard generation != counters.keyspaceGeneration.load(ordering: .relaxed) else { return }
        let map = node.cluster.keyspaces.map
        let hasConverted = keyspaces.followedEpoch != map.epoch
        let trials = node.cluster.keyspaces.contents.adopting.filter { $0.definition.adoption?.isForced == false }
        var waiterCount = 0
        for case let connection? in connections.slots {
            guard case .keys(let waiter) = connection.pointee.suspension else { continue }
            let keys = waiter.keys + (waiter.destination.map { [$0] } ?? [])
            // An `AdoptionTrial` sees only new commands.
            for trial in trials where trial.definition.database == waiter.database {
                guard 1..<keys.count ~= keys.count(where: { $0.name.withView(trial.definition.contains) }) else {
                    continue
                }
                let text = "a blocking command from \(connection.session.pointee.address.text)"
                node.cluster.keyspaces.obstacles.withLock { $0[trial.id] = text }
            }
            let isAffected = keys.contains { key in
                key.name.withView { map.keyspace(of: $0, database: key.database) } != nil
            }
            if isAffected, !keyspaces.faults.contains(.leavesWaiters) { reroute(waiter, of: connection, by: map) }
            if !waiter.isClaimed { waiterCount += 1 }
        }
        if hasConverted {
            // An element that was popped for a client that has gone must be back before its key is copied.
            guard waiterCount == blocked.count, blocked.unreached.isEmpty else { return }
            keyspaces.followedEpoch = map.epoch
            invalidateAllCaches()
        }
        counters.keyspaceGeneration.store(generation, ordering: .releasing)
    }

    /// Continues the wait elsewhere, with the time that is left.
    func continueWait(
        _ waiter: Waiter, of connection: UnsafeMutablePointer<ClientConnection>, at destination: Destination
    ) {
        guard withdraw(waiter) else { return }
        waiter.command.forEach { remote.append($0, $1, for: destination, from: connection.caller, executor: &executor) }
        sendBatch(of: connection, waitedMilliseconds: steadyMilliseconds - waiter.startMilliseconds)
    }

    private func reroute(_ waiter: Waiter, of connection: UnsafeMutablePointer<ClientConnection>, by map: KeyspaceMap) {
        waiter.command.forEach { command, arguments in
            switch Router.destination(of: command, arguments, connection.session.pointee, in: Topology(keyspaces: map))
            {
            case .keyspace(let keyspace): continueWait(waiter, of: connection, at: .keyspace(keyspace))
            case .refused(let error): cancelWait(of: connection, .error(error))
            default: break
            }
        }
    }
}
