/// Applies edits of users to their connected clients, logs clients in by certificate, and limits pending logins.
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
    /// Call between reading and running, so that on every loop an edit applies to requests sent after its reply.
    @inline(__always)
    func applyUserEdits() {
        if node.users.generation != usersGeneration { renewAllUsers() }
    }

    func endProbation() {
        guard exchange(&wasLoading, with: node.isLoading), !wasLoading else { return }
        applyUserEdits()
        for case let connection? in connections.slots { connection.session.pointee.isOnProbation = false }
    }

    private func renewAllUsers() {
        usersGeneration = node.users.generation
        for case let connection? in connections.slots { renewUser(connection) }
    }

    /// `off` and a new password leave a connection alone, as in Redis.
    func renewUser(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let session = connection.session
        let former = session.pointee.user
        if former === node.users.observer || former === node.users.replicaReader || session.pointee.spread.isHosted {
            return
        }
        guard let user = node.users[former.name], user.continues(former),
            user.admitsAll || !session.pointee.isOnProbation
        else { return disconnect(connection) }
        if user === former { return }
        session.pointee.user = user
        guard let access = user.access else { return }
        remote.revoke(session.pointee.id)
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
        (waiter?.command ?? remote.blockingCommand(of: session.pointee.id))?.forEach { command, arguments in
            let route = executor.route(command, arguments, session, from: .blockedClient)
            guard case .reject = route else { return }
            _ = executor.follow(route, command, arguments, reply: connection.reply, session: session)
            if let waiter, withdraw(waiter) { return resume(connection) }
            // An element may have been popped for it meanwhile, which is pushed back once the client has gone.
            remote.forget(session.pointee.id, now: steadyMilliseconds)
            scheduler.endSuspension(of: connection)
            scheduler.closeAfterReply(connection)
        }
    }

    /// The client gets the replies to the commands that have run, and nothing more.
    func disconnect(_ connection: UnsafeMutablePointer<ClientConnection>) {
        remote.expel(connection.session.pointee.id, now: steadyMilliseconds)
        abandonWait(connection)
        scheduler.closeAfterReply(connection)
    }

    /// The client's own node records a command, wherever it runs. `transaction` is what an EXEC has consumed.
    @inline(__always)
    func auditIfNeeded(
        _ command: Command.Reference?, _ arguments: Arguments, after transaction: Transaction?, route: Route,
        session: UnsafeMutablePointer<Session>
    ) {
        guard let command, !command.pointee.flags.isDisjoint(with: [.audited, .runsTransaction]) else { return }
        audit(command, arguments, after: transaction, route: route, session: session)
    }

    @inline(never)
    private func audit(
        _ command: Command.Reference, _ arguments: Arguments, after transaction: Transaction?, route: Route,
        session: UnsafeMutablePointer<Session>
    ) {
        let hasFailed = exchange(&session.pointee.hasUnauditedFailure, with: false)
        guard !session.pointee.spread.isHosted, session.pointee.isAuthenticated else { return }
        var outcome = AuditEntry.Outcome.accepted
        if case .queue = route { return }
        if case .reject = route { outcome = .rejected }
        let now = executor.context.pointee.nowMilliseconds
        guard command.pointee.flags.contains(.runsTransaction) else {
            return node.users.audit.add(
                command, arguments, session.pointee, outcome: hasFailed ? .failed : outcome, nowMilliseconds: now)
        }
        guard let transaction, transaction.flags.contains(.audited), !transaction.isBroken else { return }
        transaction.forEach { command, arguments in
            guard command.pointee.flags.contains(.audited) else { return }
            node.users.audit.add(command, arguments, session.pointee, outcome: outcome, nowMilliseconds: now)
        }
    }

    func closeExcessLogins() {
        while let connection = logins.nextInExcess(clientsMax: limits.clientsMax) {
            warnings.noteClosedBeforeLogin(connection, reason: "too many connections or bytes await a login")
            close(connection.slot)
        }
    }

    func closeOverdueLogins() {
        let oldestMilliseconds = steadyMilliseconds - limits.loginMillisecondsMax
        for connection in logins.findOverdue(startedBeforeMilliseconds: oldestMilliseconds) {
            if connection.pointee.handshake != nil {
                reportHandshake("login-timeout has passed: check the client and the network", connection)
            } else if case .awaited = connection.pointee.loginState {
                warnings.noteClosedBeforeLogin(connection, reason: "login-timeout has passed")
            }
            scheduler.closeLater(connection)
        }
        finishClosing()
    }

    /// If the certificate names no enabled user, the client remains the default user.
    func logIn(_ connection: UnsafeMutablePointer<ClientConnection>, by certificate: Certificate) {
        let names: [[UInt8]] =
            switch node.settings.text(.tlsAuthClientsUser) {
            case "cn": certificate.commonName.map { [$0] } ?? []
            case "uri": certificate.uris
            default: []
            }
        guard let user = names.compactMap({ node.users[$0] }).first(where: \.isOn) else { return }
        connection.session.pointee.logIn(as: user, on: node)
    }
}
