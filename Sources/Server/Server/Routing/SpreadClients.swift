/// Connects a loop to the homes of spread data: its own clients through a `Forwarder`, and as a home those of others.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2Remote
import Synchronization

final class SpreadClients {
    let routes: RouteTable
    /// The node was loading when this turn began, so `routes` may not know yet which partitions it lacks.
    private(set) var wasLoading = false
    /// No command may run without a look at `routes` and `wasLoading`.
    private(set) var isActive = false
    /// No further command may join the open batch.
    private(set) var isBatchComplete = false
    private let shared: ProcessState
    private let loopIndex: Int
    private let forwarder: Forwarder
    private var hosted: [HostedClient.Key: HostedClient] = [:]
    private var handovers = HandoverService()
    private var messages: [(link: LinkEnd, bytes: [UInt8])] = []
    /// Clients that have to read their replies before the rest of their batch runs.
    private var backpressured: [ClientAddress] = []
    /// The node has been spread, or another node has taken it to be.
    private var isInUse = false
    /// `RouteTable.isActive`, as last followed.
    private var isRouting = false
    /// The versions of the holdings and of the plan that `routes` follow.
    private var adopted: (holdings: UInt64, plan: UInt64) = (0, 0)
    private var nextViewMilliseconds: Int64 = 0
    private var published: (homes: [UInt8], view: RoutingView)?
    /// By client: the version of the holdings under which its job for the script thread was admitted.
    private var scriptJobs: [UInt64: UInt64] = [:]
    private var reportedVersion: UInt64 = 0

    /// The health of the peers has no version, so it is read this often.
    private static let viewMilliseconds: Int64 = 100
    private static let handoverPollMilliseconds: Int64 = 2

    init(_ shared: ProcessState, loopIndex: Int) {
        self.shared = shared
        self.loopIndex = loopIndex
        forwarder = Forwarder(
            node: shared.node, loop: loopIndex, statistics: shared.node.statistics.loops[loopIndex],
            random: SeededRandom(seed: Entropy.seed))
        routes = forwarder.routes
        shared.node.noteRouting(by: 0, onLoop: loopIndex)
    }

    var isIdle: Bool { forwarder.isIdle && messages.isEmpty && !forwarder.hasOutputs }

    func nextDeadlineMilliseconds(now: Int64) -> Int64 {
        guard isInUse else { return .max }
        if !messages.isEmpty || forwarder.hasOutputs { return 0 }
        return min(forwarder.nextTickMilliseconds, handovers.isIdle ? .max : now + Self.handoverPollMilliseconds)
    }

    // MARK: The loop's own clients

    /// The fast paths for a command with one key: its partition has its home here, or it joins an open batch.
    @inline(never)
    func runAtHome(
        _ item: Batch.Prepared, arguments: Arguments, slot: Int, connection: UnsafeMutablePointer<Connection>,
        loop: EventLoop
    ) -> Bool {
        guard !wasLoading, let command = item.command, item.partition >= 0, SlotRoute.followsKey(command),
            connection.pointee.refusal == nil
        else { return loop.runSlowPath(item.command, arguments: arguments, slot: slot, connection: connection) }
        if connection.session.pointee.spread.isBatchOpen, item.partition != StoredCode.partition, !loop.isWatched,
            let isFull = forwarder.appendPlainly(
                command, arguments, session: connection.session, reply: connection.reply, &loop.executor)
        {
            connection.pointee.lastCommand = command
            connection.pointee.commandCount &+= 1
            if isFull { send(slot, connection, loop) }
            return true
        }
        guard routes.atHome.contains(item.partition),
            runPlainly(
                command, arguments: arguments, partition: item.partition, hash: item.hash, slot: slot,
                connection: connection, loop: loop)
        else { return loop.runSlowPath(command, arguments: arguments, slot: slot, connection: connection) }
        if command.pointee.flags.mayWrite { connection.session.pointee.spread.written.insert(item.partition) }
        return true
    }

    func describe(in conditions: inout LoopConditions) {
        if isActive {
            conditions.routes = isRouting ? routes : nil
            conditions.wasLoading = wasLoading
        }
    }

    /// False if the command needs the slow path.
    @inline(__always)
    func runPlainly(
        _ command: Command.Reference, arguments: Arguments, partition: Int, hash: UInt64, slot: Int,
        connection: UnsafeMutablePointer<Connection>, loop: EventLoop
    ) -> Bool {
        let session = connection.session
        let reply = connection.reply
        guard !loop.isWatched, loop.executor.admitsPlainly(command, arguments, session) else { return false }
        connection.pointee.lastCommand = command
        connection.pointee.commandCount &+= 1
        let effect = loop.executor.runSingleKey(
            command, arguments, partition: partition, hash: hash, reply: reply, session: session)
        if case .none = effect { return true }
        loop.carryOut(effect, command: command, arguments: arguments, slot: slot, connection: connection)
        return true
    }

    /// Appends a forwarded command to the client's batch. Returns whether the command has to be routed again later,
    /// after that batch.
    @inline(__always)
    func follow(
        _ route: Route, command: Command.Reference?, arguments: Arguments, slot: Int,
        connection: UnsafeMutablePointer<Connection>, loop: EventLoop
    ) -> Bool {
        switch (route, command) {
        case (.wait, _) where connection.session.pointee.spread.isBatchOpen:
            send(slot, connection, loop)
            return true
        case (.forward(let slotRoute), let command?):
            let isFull = forwarder.append(
                slotRoute, command: command, arguments: arguments, session: connection.session, reply: connection.reply,
                consistency: connection.session.pointee.consistency ?? loop.limits.consistency, executor: &loop.executor
            )
            isBatchComplete = isFull || connection.pointee.clientProtocol != nil
        default: break
        }
        return false
    }

    /// Sends the client's open batch, and suspends the client until it has completed.
    func send(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        isBatchComplete = false
        forwarder.send(session: connection.session, reply: connection.reply, now: loop.steadyMilliseconds)
        loop.suspend(slot, connection, .forwarded(isBlocked: false))
    }

    func unblock(_ connection: UnsafeMutablePointer<Connection>, with error: CommandError?) {
        forwarder.unblock(connection.session.pointee.id, with: error)
    }

    func forget(_ connection: UnsafeMutablePointer<Connection>) { forwarder.forget(connection.session.pointee.id) }

    /// Disconnects a blocked client whose user may no longer run its command, so that a popped element is pushed back.
    func checkPermissions(of connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        forwarder.blockingCommand(of: connection.session.pointee.id)?.forEach { command, arguments in
            guard case .reject = loop.executor.route(command, arguments, connection.session, from: .blockedClient)
            else { return }
            forget(connection)
            connection.reply.pointee.error("NOPERM No permissions to access a key" as StaticString)
            loop.forgetWaiting(connection)
            connection.pointee.suspension = .none
            loop.disconnect(connection.session.pointee.place.slot, connection)
        }
    }

    func noteScriptJob(of client: ClientAddress, isRunning: Bool) {
        scriptJobs[client.client] = isRunning ? adopted.holdings : nil
    }

    private func deliverEvents(_ loop: EventLoop) {
        for event in forwarder.takeEvents() {
            switch event {
            case .blocked(let client):
                guard let connection = loop.connections[client],
                    case .forwarded(isBlocked: false) = connection.pointee.suspension
                else { continue }
                loop.suspend(client.slot, connection, .forwarded(isBlocked: true))
                loop.sendDeferredPushes(client.slot, connection)
                if connection.pointee.peerHasClosed || connection.pointee.hasEnded
                    || connection.pointee.closesAfterReply
                {
                    loop.abandonWait(client.slot, connection)
                }
            case .progressed(let client, let output):
                backpressured.append(client)
                guard let connection = loop.connections[client] else { continue }
                loop.deliver(reply: output, to: connection)
                // The loop then keeps reading, and begins a turn once the replies are sent.
                connection.pointee.isBackpressured = true
                if connection.pointee.mayHaveInput { loop.unread.append(client.slot) }
                loop.schedule(client.slot, connection)
            case .silent(let link): shared.voting.mailbox.post(.closeIfSilent(link))
            case .completed(let client, let output, let database):
                guard let connection = loop.connections[client] else { continue }
                connection.session.pointee.database = database
                loop.deliver(reply: output, to: connection)
                loop.resume(client.slot, connection)
            case .invalidated(let client, let keys): loop.invalidate(keys, for: client)
            case .trackingLost:
                guard loop.node.listeners.tracking.clientCount > 0 else { continue }
                for case let connection? in loop.connections.slots where !connection.session.pointee.spread.isHosted {
                    loop.invalidate(nil, for: connection.session.pointee.place)
                }
            }
        }
    }

    private func resumeDrained(_ loop: EventLoop) {
        backpressured.removeAll { client in
            if let connection = loop.connections[client], loop.mustSendFirst(connection) { return false }
            forwarder.resume(client.client, now: loop.steadyMilliseconds)
            return true
        }
    }

    // MARK: The clients of other nodes

    func post(_ content: ForwardedMessage.Content, to key: HostedClient.Key) {
        messages.append((key.link, ForwardedMessage(loop: key.loop, id: key.id, content).encoded))
    }

    /// False if its origin no longer expects anything from it.
    func remove(_ client: HostedClient) -> Bool {
        guard hosted[client.key] === client else { return false }
        hosted[client.key] = nil
        return true
    }

    func versions(of partition: Int, _ loop: EventLoop) -> VersionVector? {
        loop.executor.reserved.contains(partition) ? nil : loop.executor.versions(partition)
    }

    private func start(_ request: ForwardedRequest, _ key: HostedClient.Key, _ loop: EventLoop) {
        if loop.isStopping, key.link != .loopback { return post(.reply(ForwardedReply(.stopping)), to: key) }
        if key.link != .loopback { loop.node.cluster.routing.hostedRequests.add(1, ordering: .relaxed) }
        if let known = hosted[key], !known.isOpen || known.session.hasRequest {
            // The client's cache has to be dropped now, because the notice at its close would be taken for the new
            // session's.
            post(.invalidate(nil), to: key)
            release(key, loop)
        }
        let client = hosted[key] ?? HostedClient(key, address: request.clientAddress, for: self, on: loop)
        hosted[key] = client
        client.start(request, on: loop)
    }

    private func release(_ key: HostedClient.Key, _ loop: EventLoop) {
        guard let client = hosted.removeValue(forKey: key), let connection = loop.connections[client.slot] else {
            return
        }
        loop.disconnect(client.slot, connection)
    }

    /// Call before the loop closes its connections. The origins send their blocked commands elsewhere.
    func drain(_ loop: EventLoop) {
        for client in hosted.values where client.isBlocked { client.cancel(.stopping, on: loop) }
    }

    // MARK: Turns

    func receive(_ events: [ConsensusEvent], _ loop: EventLoop) {
        for event in events {
            switch event {
            case .linkOpened(let link): forwarder.linkOpened(link, now: loop.steadyMilliseconds)
            case .linkClosed(let link):
                for key in hosted.keys where key.link == link { release(key, loop) }
                forwarder.linkClosed(link, now: loop.steadyMilliseconds)
            case .received(let bytes, let link):
                if !exchange(&isInUse, with: true) { adoptView(loop) }
                receive(bytes, on: link, loop)
            default: break
            }
        }
        deliverEvents(loop)
    }

    private func receive(_ bytes: [UInt8], on link: LinkEnd, _ loop: EventLoop) {
        guard let message = ForwardedMessage(decoding: bytes) else {
            return shared.voting.mailbox.post(.fail(link, reason: "it sent a malformed request or reply"))
        }
        let key = HostedClient.Key(link: link, loop: message.loop, id: message.id)
        switch message.content {
        case .request(let request): start(request, key, loop)
        case .cancel: hosted[key]?.cancel(on: loop)
        case .release: release(key, loop)
        case .askVersions, .awaitVersions: handovers.add(message, from: link, now: loop.steadyMilliseconds)
        default: forwarder.receive(message, on: link, now: loop.steadyMilliseconds)
        }
    }

    /// Call at the start of a turn, before any command.
    @inline(__always)
    func followPlacement(_ loop: EventLoop) {
        // Before the version: a node publishes its holding before it ends loading.
        wasLoading = loop.node.isLoading
        if loop.node.cluster.holdings.version != reportedVersion || isInUse { followChanges(loop) }
        isActive = wasLoading || isRouting
    }

    private func followChanges(_ loop: EventLoop) {
        let hasChanged = (loop.node.cluster.holdings.version, loop.node.cluster.plans.version) != adopted
        if hasChanged || loop.steadyMilliseconds >= nextViewMilliseconds { adoptView(loop) }
        guard reportedVersion != adopted.holdings, loop.walking.isEmpty, loop.blocked.unreached.isEmpty else { return }
        reportedVersion = scriptJobs.values.min() ?? adopted.holdings
        loop.node.noteRouting(by: reportedVersion, onLoop: loopIndex)
    }

    private func adoptView(_ loop: EventLoop) {
        adopted = (loop.node.cluster.holdings.version, loop.node.cluster.plans.version)
        nextViewMilliseconds = loop.steadyMilliseconds + Self.viewMilliseconds
        guard isInUse || loop.node.cluster.holdings.isSpread else { return }
        isInUse = true
        let served = routes.served
        let view = RoutingView(loop.node, region: loop.node.settings.text(.region), now: loop.steadyMilliseconds)
        forwarder.update(view, now: loop.steadyMilliseconds)
        // A node that has not joined yet may still get another id.
        if !wasLoading { shared.voting.startOnce() }
        if routes.isActive, !isRouting {
            endWaitsOfUnspreadClients(loop)
            closeBroadcastClients(loop)
        }
        isRouting = routes.isActive
        isActive = routes.isActive || wasLoading
        publish(loop)
        guard !served.isSubset(of: routes.served) else { return }
        for client in hosted.values
        where client.isBlocked && client.session.partition.map(routes.served.contains) == false {
            client.cancel(on: loop)
        }
    }

    private func publish(_ loop: EventLoop) {
        // The other loops only spare their clients the wait for the first one.
        guard loopIndex == 0 || published == nil, published?.homes != routes.wanted || published?.view != routes.view
        else { return }
        published = (routes.wanted, routes.view)
        loop.node.cluster.routing.publish(
            homes: routes.wanted, neighbours: routes.view.neighbours, replaces: loopIndex == 0)
    }

    /// Unblocks all clients when the data becomes spread, because their keys may now have different homes.
    private func endWaitsOfUnspreadClients(_ loop: EventLoop) {
        for case (let slot, let connection?) in loop.connections.slots.enumerated() {
            guard case .blocked(let waiter) = connection.pointee.suspension,
                !connection.session.pointee.spread.isHosted,
                loop.withdraw(waiter)
            else { continue }
            connection.reply.pointee.error(
                "UNBLOCKED the data is now spread over several nodes: send the command again" as StaticString)
            loop.resume(slot, connection)
        }
    }

    /// No node sees the writes to all keys any more, so their caches would go stale unnoticed.
    private func closeBroadcastClients(_ loop: EventLoop) {
        for case (let slot, let connection?) in loop.connections.slots.enumerated()
        where connection.session.pointee.tracking?.mode == .broadcast {
            loop.invalidate(nil, for: connection.session.pointee.place)
            loop.disconnect(slot, connection)
        }
    }

    /// Call once a turn, between two commands.
    @inline(__always)
    func step(_ loop: EventLoop) { if isInUse { stepInUse(loop) } }

    private func stepInUse(_ loop: EventLoop) {
        let now = loop.steadyMilliseconds
        forwarder.tick(now: now, isBusyHere: !scriptJobs.isEmpty)
        if !backpressured.isEmpty { resumeDrained(loop) }
        if !handovers.isIdle { messages += handovers.answers(now: now) { versions(of: $0, loop) } }
        // Twice, so that a request through the loopback and its reply take one turn.
        for _ in 0..<2 {
            exchangeMessages(loop)
            deliverEvents(loop)
            loop.executeReady()
        }
        exchangeMessages(loop)
        if loop.isStopping { for client in hosted.values where client.isRemote { client.drain(on: loop) } }
        if routes.isActive != isRouting { adoptView(loop) } else { publish(loop) }
    }

    private func exchangeMessages(_ loop: EventLoop) {
        guard !messages.isEmpty || forwarder.hasOutputs else { return }
        let all = exchange(&messages, with: []) + forwarder.takeMessages()
        shared.voting.forward(all)
        for message in all where message.link == .loopback { receive(message.bytes, on: .loopback, loop) }
    }
}

extension ProcessState {
    /// Call once all loops have ended. Otherwise a write that is on its way when the process exits gets UNCERTAIN.
    func announceEndOfForwarding() {
        guard node.cluster.holdings.isSpread else { return }
        voting.forward(voting.outputs.withLock { $0.keys.map { ($0, ForwardedMessage.stopNotice) } })
    }

    /// Called on the voting thread. Passes the events of forwarding to the loops, and returns those for strong keyspaces.
    func distributeForwarded(_ events: [ConsensusEvent]) -> [ConsensusEvent] {
        var forLoops = [[ConsensusEvent]](repeating: [], count: mailboxes.count)
        let others = events.filter { event in
            switch event {
            case .linkOpened, .linkClosed: for loop in forLoops.indices { forLoops[loop].append(event) }
            case .received(let bytes, _) where bytes == ForwardedMessage.stopNotice:
                for loop in forLoops.indices { forLoops[loop].append(event) }
                return false
            case .received(let bytes, let link):
                guard let loop = ForwardedMessage.receivingLoop(of: bytes, from: link.node, loopCount: mailboxes.count)
                else { return true }
                // The loop may have ended, and the origin would have to take the request for uncertain.
                if isDraining.load(ordering: .acquiring), let refusal = ForwardedMessage.refusal(of: bytes) {
                    voting.forward([(link, refusal)])
                } else {
                    forLoops[loop].append(event)
                }
                return false
            default: break
            }
            return true
        }
        for (mailbox, events) in zip(mailboxes, forLoops) where !events.isEmpty { mailbox.post(.forwarded(events)) }
        return others
    }
}
