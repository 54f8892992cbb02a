/// Applies edits of users to their connected clients.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2Remote
import A2TLS

extension EventLoop {
    /// Updates this loop's clients if a user was edited. Call between reading requests and running them, so that on
    /// every loop an edit applies to the requests sent after its reply.
    @inline(__always)
    func applyUserEdits() {
        if node.users.generation != usersGeneration { renewAllUsers() }
    }

    private func renewAllUsers() {
        usersGeneration = node.users.generation
        for case let connection? in connections.slots { renewUser(connection) }
    }

    /// Applies the current definition of the client's user, and disconnects the client if the user is gone or may no
    /// longer use its subscriptions or MONITOR. `off` and a new password leave a connection alone, as in Redis, unless
    /// it logged in as a provisional user, during a join.
    func renewUser(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let session = connection.session
        let former = session.pointee.user
        if former === node.users.observer || former === node.users.replicaReader || session.pointee.spread.isHosted {
            return
        }
        guard let user = node.users[former.name], user.continues(former) else { return disconnect(connection) }
        if user === former { return }
        if former.isProvisional, session.pointee.isAuthenticated, !user.accepts(session.pointee.credential) {
            probe("a login during a join is revoked")
            return disconnect(connection)
        }
        session.pointee.user = user
        guard let access = user.access else { return }
        routing.remote.revoke(session.pointee.id)
        for kind in [Topic.Kind.channel, .pattern, .shardChannel] {
            for name in connection.pointee.subscriptions[kind]
            where !name.withView({ access.mayHear($0, isPattern: kind == .pattern) }) {
                return disconnect(connection)
            }
        }
        if session.pointee.isMonitor, !access.mayMonitor { return disconnect(connection) }
        recheckBlockedCommand(of: connection)
    }

    private func recheckBlockedCommand(of connection: UnsafeMutablePointer<ClientConnection>) {
        let session = connection.session
        let waiter: Waiter? = if case .keys(let waiter) = connection.pointee.suspension { waiter } else { nil }
        (waiter?.command ?? routing.remote.blockingCommand(of: session.pointee.id))?.forEach { command, arguments in
            let route = executor.route(command, arguments, session, from: .blockedClient)
            guard case .reject = route else { return }
            _ = executor.follow(route, command, arguments, reply: connection.reply, session: session)
            if let waiter, withdraw(waiter) { return resume(connection) }
            // An element may have been popped for the client meanwhile, which is pushed back once the client has gone.
            routing.remote.forget(session.pointee.id, now: monotonicTime)
            scheduler.endSuspension(of: connection)
            scheduler.closeAfterReply(connection)
        }
    }

    /// Closes a client after it has got the replies to the commands that have run. A blocked command is abandoned.
    func disconnect(_ connection: UnsafeMutablePointer<ClientConnection>) {
        routing.remote.expel(connection.session.pointee.id, now: monotonicTime)
        abandonWait(connection)
        scheduler.closeAfterReply(connection)
    }
}
