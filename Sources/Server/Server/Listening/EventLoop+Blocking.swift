/// A loop's blocked clients: their replies, and elements popped for a client that has disconnected.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import A2Remote
import Synchronization

struct BlockedClients {
    /// The number of blocked clients, including those that disconnected while another thread was serving them.
    var count = 0
    /// Served but disconnected: their elements are pushed back as soon as the node accepts writes.
    var unreached: [Waiter] = []

    /// Whether no element is on its way to a client or back to its key, so that the keys can be copied.
    func isSettled(among connections: ConnectionTable) -> Bool {
        unreached.isEmpty && connections.blocked.count { !$0.waiter.isClaimed } == count
    }
}

extension ConnectionTable {
    var blocked: [(waiter: Waiter, connection: UnsafeMutablePointer<ClientConnection>)] {
        slots.compactMap { connection in
            guard let connection, case .keys(let waiter) = connection.pointee.suspension else { return nil }
            return (waiter, connection)
        }
    }
}

extension EventLoop {
    /// Suspends the client of a blocking command. The executor has already put the waiter into its keys' queues.
    func block(_ waiter: Waiter, _ connection: UnsafeMutablePointer<ClientConnection>) {
        blocked.count += 1
        waiter.start = monotonicTime
        // Add one, because the current millisecond is partly over.
        let until = monotonicTime + min(waiter.timeoutMilliseconds, 1 << 60) + 1
        scheduler.suspend(
            connection, for: .keys(waiter), until: waiter.timeoutMilliseconds > 0 ? until : .distantFuture)
        if connection.pointee.peerHasClosed || connection.pointee.hasEnded { abandonWait(connection) }
    }

    /// Removes the waiter from its keys' queues. Returns false if another thread has already claimed the waiter to
    /// serve it; the loop then gets a `served` event.
    @discardableResult
    func withdraw(_ waiter: Waiter) -> Bool {
        guard waiter.claim() else { return false }
        executor.dequeue(waiter)
        blocked.count -= 1
        return true
    }

    func answer(_ waiter: Waiter, _ reply: [UInt8]) {
        executor.dequeue(waiter)
        blocked.count -= 1
        guard let connection = connections[waiter.client], !connection.pointee.closesAfterReply else {
            if !waiter.restitution.isEmpty { blocked.unreached.append(waiter) }
            return giveBackUnreached()
        }
        connection.pointee.quorum?.expectReply(in: connection.reply)
        sockets.deliver(reply: reply.isEmpty ? nil : reply, to: connection)
        if connection.reply.pointee.hasOverflowed, !waiter.restitution.isEmpty {
            blocked.unreached.append(waiter)
        } else {
            connection.pointee.hosted?.session.restitution = waiter.restitution
            waiter.restitution = []
        }
        connection.pointee.replyPosition = node.backlog.end
        resume(connection)
    }

    func giveBackUnreached() {
        guard !blocked.unreached.isEmpty, takesWrites else { return }
        blocked.unreached = blocked.unreached.filter { !executor.giveBack($0) }
    }

    /// Whether the loop may now make a write of its own, such as an eviction or the return of a popped element.
    var takesWrites: Bool {
        !holdsWrites && shared.pause(monotonicTime) == .off
            && (node.admitsPlainly(.write) || node.shutGate == nil)
    }
}
