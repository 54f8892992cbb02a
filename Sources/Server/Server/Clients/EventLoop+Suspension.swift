/// The ways in which a `Suspension` ends: by its event, at its deadline, by a cancellation, or with its client.
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import A2Remote

extension EventLoop {
    func reviewClients(awaiting trigger: Suspension.Trigger) {
        for slot in scheduler.slots(awaiting: trigger) {
            if let connection = connections[slot] { review(connection, isOverdue: false) }
        }
    }

    /// Checks a suspended client after its trigger or, if `isOverdue`, its deadline, and resumes it if its wait is
    /// over.
    func review(_ connection: UnsafeMutablePointer<ClientConnection>, isOverdue: Bool) {
        switch connection.pointee.suspension {
        case .admission: resume(connection)
        case .walk(let walk, let command): continueWalk(walk, of: command, connection)
        case .tokens: retryWaitForTokens(connection)
        case .visibility(let wait, let until): poll(wait, until: until, connection)
        case .peers(let wait) where wait.isSatisfied(on: node):
            wait.reply(to: connection, on: node)
            resume(connection)
        case .timer where isOverdue:
            connection.reply.pointee.ok()
            resume(connection)
        default: if isOverdue { cancelWait(of: connection, .timeout) }
        }
    }

    /// Ends the wait of a blocking command or WAIT. False for any other client, and for one that has just been served.
    @discardableResult
    func cancelWait(of connection: UnsafeMutablePointer<ClientConnection>, _ interruption: RemoteClient.Interruption)
        -> Bool
    {
        switch connection.pointee.suspension {
        case .keys(let waiter):
            guard withdraw(waiter) else { return false }
            if case .timeout = interruption { connection.reply.pointee.nullArray() }
        case .peers(let wait): if case .timeout = interruption { wait.reply(to: connection, on: node) }
        case .remote(isBlocked: true):
            routing.remote.unblock(connection.session.pointee.id, interruption, now: monotonicTime)
            return true
        default: return false
        }
        if case .error(let error) = interruption {
            executor.refuse(error, connection.reply, of: .init(connection.pointee.lastCommand, connection.session))
            if let command = connection.pointee.lastCommand { executor.statistics.countFailure(command.pointee.index) }
        }
        resume(connection)
        return true
    }

    /// Ends the blocking command of a client that has disconnected, so that no element is popped for it.
    func abandonWait(_ connection: UnsafeMutablePointer<ClientConnection>) {
        switch connection.pointee.suspension {
        case .keys(let waiter): withdraw(waiter)
        case .remote(isBlocked: true): routing.remote.forget(connection.session.pointee.id, now: monotonicTime)
        default: return
        }
        scheduler.closeAfterReply(connection)
    }

    /// Resumes a suspended connection, with the requests that it has already sent.
    func resume(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard connection.pointee.isSuspended else { return }
        scheduler.endSuspension(of: connection)
        runDeferred(connection)
        if let mark = connection.pointee.unwantedReplies {
            connection.reply.pointee.truncate(to: mark)
        }
        connection.pointee.quorum?.resume()
        if connection.pointee.isSuspended { return }
        connection.pointee.unwantedReplies = nil
        sockets.sendDeferredPushes(connection)
        scheduler.continueReading(connection)
        scheduler.makeReady(connection)
        scheduler.schedule(connection)
    }

    /// Holds the client until another thread has completed its reply.
    func reserveReply(_ connection: UnsafeMutablePointer<ClientConnection>) -> PendingReply {
        scheduler.suspend(connection, for: .thread)
        return PendingReply(client: connection.session.pointee.place, mailbox: shared.mailboxes[index])
    }

    func complete(_ pending: PendingReply, with bytes: [UInt8], closes: Bool) {
        guard let connection = connections[pending.client], case .thread = connection.pointee.suspension else {
            return
        }
        sockets.deliver(reply: bytes, to: connection)
        if closes { connection.pointee.closesAfterReply = true }
        resume(connection)
    }

    /// Produces the outstanding answers of an EXEC in order, until one has to wait.
    func runDeferred(_ connection: UnsafeMutablePointer<ClientConnection>) {
        while !connection.pointee.deferredRequests.isEmpty || !connection.pointee.deferredBytes.isEmpty {
            sockets.deliver(reply: connection.pointee.deferredBytes, to: connection)
            connection.pointee.deferredBytes = []
            guard !connection.pointee.deferredRequests.isEmpty else { return }
            let next = connection.pointee.deferredRequests.removeFirst()
            connection.pointee.deferredBytes = next.following
            serve(next.request, connection)
            if connection.pointee.isSuspended { return }
        }
    }

}
