/// Connects a loop's clients to its `RemoteSession`, and on the first loop runs the `CatalogKeeper`.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2NodeState
import A2OS
import A2RESP
import A2Strong
import Synchronization

final class StrongClients {
    private let shared: ProcessState
    private let remoteSession: RemoteSession
    private let keeper: CatalogKeeper?
    private var tickets: [UInt64: PendingReply] = [:]
    private var lastTicket: UInt64 = 0
    private var adoptedGeneration: UInt64 = 0
    /// Clients that have to read their replies before the rest of their request runs.
    private(set) var backpressured: [ClientAddress] = []
    private var backpressureCheckMilliseconds = Int64.max
    /// No further command may join the open request.
    private(set) var isRequestComplete = false

    init(_ shared: ProcessState, loopIndex: Int) {
        self.shared = shared
        let node = shared.node
        let lease = node.backlog.log.map(\.leaseMilliseconds).flatMap { $0 < .max ? $0 : nil }
        remoteSession = RemoteSession(
            node: node, loop: loopIndex, statistics: node.statistics.loops[loopIndex],
            leaseMilliseconds: lease ?? SystemClock.wallMilliseconds)
        keeper = loopIndex == 0 ? CatalogKeeper(node: node, random: SeededRandom(seed: Entropy.seed)) : nil
    }

    var isIdle: Bool { remoteSession.isIdle }

    var nextDeadlineMilliseconds: Int64 {
        remoteSession.hasOutputs
            ? 0
            : min(
                remoteSession.nextTickMilliseconds, keeper?.nextStepMilliseconds ?? .max, backpressureCheckMilliseconds)
    }

    // MARK: Commands

    /// Whether the command has to be routed again later, after the client's open request or the keyspaces that it spans.
    @inline(__always)
    func defers(
        _ route: Route, command: Command.Reference?, arguments: Arguments, slot: Int,
        connection: UnsafeMutablePointer<Connection>, loop: EventLoop
    ) -> Bool {
        switch (route, command) {
        case (.wait, _) where connection.session.pointee.strong.openKeyspace != nil: send(slot, connection, loop)
        case (.gather(let keyspaces), let command?):
            gather(command, arguments: arguments, from: keyspaces, slot: slot, connection: connection, loop: loop)
        default: return false
        }
        return true
    }

    /// `Executor.follow`, and what strong keyspaces add to it.
    @inline(__always)
    func follow(
        _ route: Route, command: Command.Reference?, arguments: Arguments,
        connection: UnsafeMutablePointer<Connection>, loop: EventLoop
    ) -> Effect {
        guard loop.node.cluster.keyspaces.generation != 0, let command, mayConcernKeyspace(route, command, connection)
        else {
            return loop.executor.follow(route, command, arguments, reply: connection.reply, session: connection.session)
        }
        let session = connection.session
        let reply = connection.reply
        let isAnswered = session.pointee.replyMode == .on
        if command.pointee.flags.contains(.runsScript) { session.pointee.strong.redirect = .allowed }
        let mark = reply.pointee.mark
        let wasBroadcast = session.pointee.tracking?.mode == .broadcast
        let effect = loop.executor.follow(route, command, arguments, reply: reply, session: session)
        session.pointee.strong.gathered = nil
        if !wasBroadcast, session.pointee.tracking?.mode == .broadcast, !reply.pointee.hasOverflowed {
            let output = reply.pointee.take(from: mark)
            remoteSession.subscribe(session: session, reply: isAnswered ? output : [], now: loop.steadyMilliseconds)
            loop.suspend(session.pointee.place.slot, connection, .strong(isBlocked: false))
        }
        switch (route, exchange(&session.pointee.strong.redirect, with: .refused)) {
        case (.propose(let keyspace), _), (_, .to(let keyspace)):
            let isFull = remoteSession.append(
                command, arguments, for: keyspace, session: session, reply: reply, isAnswered: isAnswered,
                &loop.executor)
            isRequestComplete = isFull || connection.pointee.clientProtocol != nil
        default: break
        }
        return effect
    }

    @inline(__always)
    private func mayConcernKeyspace(
        _ route: Route, _ command: Command.Reference, _ connection: UnsafeMutablePointer<Connection>
    ) -> Bool {
        if case .propose = route { return true }
        return !command.pointee.flags.isDisjoint(with: [.runsScript, .managesClients, .runsTransaction])
            || connection.session.pointee.strong.gathered != nil
    }

    /// Sends the client's open request, and suspends the client until it has completed.
    func send(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        isRequestComplete = false
        remoteSession.send(
            session: connection.session, reply: connection.reply, maySplit: true, now: loop.steadyMilliseconds)
        loop.suspend(slot, connection, .strong(isBlocked: false))
    }

    private func gather(
        _ command: Command.Reference, arguments: Arguments, from keyspaces: [Keyspace], slot: Int,
        connection: UnsafeMutablePointer<Connection>, loop: EventLoop
    ) {
        remoteSession.gather(
            command, arguments, from: keyspaces, session: connection.session, reply: connection.reply,
            now: loop.steadyMilliseconds)
        loop.suspend(slot, connection, .strong(isBlocked: false))
    }

    func unblock(_ connection: UnsafeMutablePointer<Connection>, with error: CommandError?, _ loop: EventLoop) {
        remoteSession.unblock(connection.session.pointee.id, with: error, now: loop.steadyMilliseconds)
    }

    /// Ends the wait of a blocked client whose user may no longer run its command.
    func checkPermissions(of connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        remoteSession.blockingCommand(of: connection.session.pointee.id)?.forEach { command, arguments in
            guard case .reject = loop.executor.route(command, arguments, connection.session, from: .blockedClient)
            else { return }
            // Disconnect it, so that an element which the owner has popped meanwhile is pushed back.
            forget(connection, loop)
            connection.reply.pointee.error("NOPERM No permissions to access a key" as StaticString)
            loop.forgetWaiting(connection)
            connection.pointee.suspension = .none
            loop.disconnect(connection.session.pointee.place.slot, connection)
        }
    }

    func forget(_ connection: UnsafeMutablePointer<Connection>, _ loop: EventLoop) {
        remoteSession.forget(connection.session.pointee.id, now: loop.steadyMilliseconds)
    }

    func submit(_ request: KeyspaceRequest, _ reply: PendingReply, _ loop: EventLoop) {
        lastTicket += 1
        tickets[lastTicket] = reply
        keeper?.submit(request, ticket: lastTicket, now: loop.steadyMilliseconds)
    }

    // MARK: Turns

    func receive(_ events: [ConsensusEvent], _ loop: EventLoop) {
        for event in events {
            remoteSession.handle(event, now: loop.steadyMilliseconds)
            keeper?.handle(event, now: loop.steadyMilliseconds)
        }
        deliverEvents(loop)
    }

    /// Call once a turn, between two commands.
    @inline(__always)
    func step(_ loop: EventLoop) {
        if loop.node.cluster.keyspaces.generation != 0 || !tickets.isEmpty { stepWithKeyspaces(loop) }
    }

    private func stepWithKeyspaces(_ loop: EventLoop) {
        let generation = loop.node.cluster.keyspaces.generation
        let now = loop.steadyMilliseconds
        if generation != adoptedGeneration { adoptMap(generation, loop) }
        remoteSession.tick(now: now)
        deliverEvents(loop)
        if !backpressured.isEmpty { resumeDrained(loop) }
        var local = [ConsensusEvent]()
        var inputs = [ConsensusInput]()
        let own = loop.node.replica.node
        for message in remoteSession.takeMessages() {
            if message.node == own, ReceivingThread(message.bytes) == .runner {
                local.append(.received(message.bytes, from: LinkEnd(node: own)))
            } else {
                inputs.append(.send(message))
            }
        }
        if !local.isEmpty { shared.runner.post(local, shared) }
        if let keeper, keeper.isDue(now: now) { inputs += step(keeper, loop) }
        if !inputs.isEmpty { shared.voting.post(inputs) }
    }

    private func resumeDrained(_ loop: EventLoop) {
        backpressured.removeAll { client in
            guard let connection = loop.connections[client] else { return true }
            if loop.mustSendFirst(connection) || connection.pointee.closesAfterReply { return false }
            remoteSession.resume(client.client, now: loop.steadyMilliseconds)
            return true
        }
        backpressureCheckMilliseconds = backpressured.isEmpty ? .max : loop.steadyMilliseconds + 2
    }

    private func step(_ keeper: CatalogKeeper, _ loop: EventLoop) -> [ConsensusInput] {
        let adopted = shared.counters.map { $0.keyspaceGeneration.load(ordering: .acquiring) }.min() ?? 0
        keeper.step(
            &loop.executor, adoptedGeneration: adopted, mayWrite: loop.takesWrites, now: loop.steadyMilliseconds)
        if exchange(&keeper.wantsSync, with: false), loop.node.diskGate == nil { shared.log?.mailbox.post(.sync) }
        for (ticket, reply) in exchange(&keeper.answers, with: []) {
            tickets.removeValue(forKey: ticket)?.complete { writer in
                let text = String(reply.dropFirst())
                if reply.hasPrefix("-") { writer.error(text) } else { text.withBytes { writer.simple($0) } }
            }
        }
        return exchange(&keeper.inputs, with: [])
    }

    /// A client that is blocked on CRDT keys under a new prefix would wait forever, or move an element there.
    private func adoptMap(_ generation: UInt64, _ loop: EventLoop) {
        let map = loop.node.cluster.keyspaces.map
        for case (let slot, let connection?) in loop.connections.slots.enumerated() {
            guard case .blocked(let waiter) = connection.pointee.suspension else { continue }
            let keys = waiter.keys + (waiter.destination.map { [$0] } ?? [])
            let isAffected = keys.contains { key in
                key.name.withView { map.keyspace(of: $0, database: key.database) } != nil
            }
            guard isAffected, loop.withdraw(waiter) else { continue }
            CommandError.keyspaceNotOpen.text.withView { connection.reply.pointee.error($0) }
            loop.resume(slot, connection)
        }
        adoptedGeneration = generation
        loop.counters.keyspaceGeneration.store(generation, ordering: .releasing)
    }

    private func deliverEvents(_ loop: EventLoop) {
        for event in remoteSession.takeEvents() {
            switch event {
            case .blocked(let client):
                guard let connection = loop.connections[client],
                    case .strong(isBlocked: false) = connection.pointee.suspension
                else { continue }
                loop.suspend(client.slot, connection, .strong(isBlocked: true))
                loop.sendDeferredPushes(client.slot, connection)
                if connection.pointee.peerHasClosed || connection.pointee.hasEnded
                    || connection.pointee.closesAfterReply
                {
                    loop.abandonWait(client.slot, connection)
                }
            case .completed(let client, let completion):
                guard let connection = loop.connections[client] else { continue }
                completion.update(&connection.session.pointee)
                loop.deliver(reply: completion.output, to: connection)
                loop.monitors.publish(
                    scriptCalls: completion.scriptCalls, database: connection.session.pointee.database)
                let prefix: [UInt8]? = connection.session.pointee.tracking?.mode == .broadcast ? [] : nil
                for key in completion.uncachedKeys {
                    loop.node.clientEvents.post(.invalidate(client, key: key, prefix: prefix), to: client.loop)
                }
                guard completion.isPartial, !connection.pointee.closesAfterReply else {
                    loop.resume(client.slot, connection)
                    continue
                }
                backpressured.append(client)
                if connection.pointee.mayHaveInput { loop.unread.append(client.slot) }
                loop.schedule(client.slot, connection)
            }
        }
    }
}
