/// A loop's blocked clients: their timeouts, their replies, and elements popped for a client that has disconnected.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2RESP
import A2Remote
import Synchronization

struct BlockedClients {
    /// Includes clients that disconnected while another thread was serving them.
    var count = 0
    /// A binary heap, earliest first. A served client's entry is not removed.
    fileprivate var deadlines: [(milliseconds: Int64, waiter: Waiter)] = []
    /// Served but disconnected: their elements are pushed back as soon as the node accepts writes.
    var unreached: [Waiter] = []

    var nextDeadlineMilliseconds: Int64 { deadlines.first?.milliseconds ?? .max }

    fileprivate mutating func add(_ waiter: Waiter, until milliseconds: Int64) {
        if deadlines.count > 2 * count + 16 {
            deadlines.removeAll { $0.waiter.isClaimed }
            deadlines.sort { $0.milliseconds < $1.milliseconds }
        }
        var place = deadlines.count
        deadlines.append((milliseconds, waiter))
        while place > 0, deadlines[(place - 1) / 2].milliseconds > milliseconds {
            deadlines.swapAt(place, (place - 1) / 2)
            place = (place - 1) / 2
        }
    }

    fileprivate mutating func removeEarliest() -> Waiter {
        deadlines.swapAt(0, deadlines.count - 1)
        let earliest = deadlines.removeLast()
        var place = 0
        while 2 * place + 1 < deadlines.count {
            var child = 2 * place + 1
            if child + 1 < deadlines.count, deadlines[child + 1].milliseconds < deadlines[child].milliseconds {
                child += 1
            }
            if deadlines[place].milliseconds <= deadlines[child].milliseconds { break }
            deadlines.swapAt(place, child)
            place = child
        }
        return earliest.waiter
    }
}

extension EventLoop {
    /// The executor has put the waiter into its keys' queues.
    func block(_ waiter: Waiter, _ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        blocked.count += 1
        suspend(slot, connection, .blocked(waiter))
        if connection.pointee.peerHasClosed || connection.pointee.hasEnded { return abandonWait(slot, connection) }
        guard waiter.timeoutMilliseconds > 0 else { return }
        // Add one, because the current millisecond is partly over.
        blocked.add(waiter, until: steadyMilliseconds + min(waiter.timeoutMilliseconds, 1 << 60) + 1)
    }

    /// False if another thread has claimed the waiter first; its event will follow.
    @discardableResult
    func withdraw(_ waiter: Waiter) -> Bool {
        guard waiter.claim() else { return false }
        executor.dequeue(waiter)
        blocked.count -= 1
        return true
    }

    /// The client has disconnected, and must not be served any more.
    func abandonWait(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        switch connection.pointee.suspension {
        case .blocked(let waiter): withdraw(waiter)
        case .strong(isBlocked: true): strong.forget(connection, self)
        case .forwarded(isBlocked: true): spread.forget(connection)
        default: return
        }
        connection.pointee.closesAfterReply = true
        schedule(slot, connection)
    }

    func timeOutBlocked() {
        while blocked.nextDeadlineMilliseconds <= steadyMilliseconds {
            let waiter = blocked.removeEarliest()
            guard withdraw(waiter), let connection = connections[waiter.client] else { continue }
            connection.reply.pointee.nullArray()
            resume(waiter.client.slot, connection)
        }
    }

    func answer(_ waiter: Waiter, _ reply: [UInt8]) {
        executor.dequeue(waiter)
        blocked.count -= 1
        guard let connection = connections[waiter.client], !connection.pointee.closesAfterReply else {
            if !waiter.restitution.isEmpty { blocked.unreached.append(waiter) }
            return giveBackUnreached()
        }
        connection.pointee.quorum?.expectReply(in: connection.reply)
        deliver(reply: reply.isEmpty ? nil : reply, to: connection)
        if connection.reply.pointee.hasOverflowed, !waiter.restitution.isEmpty {
            blocked.unreached.append(waiter)
        } else {
            (connection.pointee.clientProtocol as? HostedClient)?.session.restitution = waiter.restitution
            waiter.restitution = []
        }
        connection.pointee.replyPosition = node.backlog.end
        resume(waiter.client.slot, connection)
    }

    func giveBackUnreached() {
        guard !blocked.unreached.isEmpty, takesWrites else { return }
        blocked.unreached = blocked.unreached.filter { !executor.giveBack($0) }
    }

    /// Whether a write that no request caused may happen now.
    var takesWrites: Bool {
        !holdsWrites && shared.pause(steadyMilliseconds) == .off
            && (node.admitsPlainly(.write) || node.shutGate == nil)
    }
}
