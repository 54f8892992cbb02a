/// Clients that wait for a peer's quota tokens, and replies that wait until their spending is durable.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension EventLoop {
    func awaitTokens(_ wait: TokenWait, command: Transaction, connection: UnsafeMutablePointer<ClientConnection>) {
        let until = monotonicTime + wait.milliseconds
        let suspension = Suspension.tokens(command, changeCount: wait.changeCount, until: until)
        scheduler.suspend(connection, for: suspension, until: until)
        // Retry at once if the quotas have changed meanwhile, because the peer thread notifies this loop only of
        // changes after the client was registered as waiting.
        if node.quotas.changeCount.load(ordering: .sequentiallyConsistent) != wait.changeCount {
            scheduler.suspend(connection, for: suspension, until: monotonicTime)
        }
    }

    /// Retries the command if something has changed, and one last time when the wait times out.
    func retryWaitForTokens(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard case .tokens(let kept, let changeCount, let until) = connection.pointee.suspension else { return }
        if connection.pointee.peerHasClosed {
            connection.reply.pointee.error(
                "ERR the client has ended its input while it waited for tokens" as StaticString)
            return resume(connection)
        }
        func keepWaiting(after changeCount: UInt64, reviewAt: MonotonicTime) {
            scheduler.suspend(
                connection, for: .tokens(kept, changeCount: changeCount, until: until),
                until: reviewAt)
        }
        let isOver = until <= monotonicTime || scheduler.isStopping
        guard isOver || node.quotas.changeCount.load(ordering: .sequentiallyConsistent) != changeCount else {
            return keepWaiting(after: changeCount, reviewAt: until)
        }
        kept.forEach { found, arguments in
            let command = CommandTable.shared.resolve(found, arguments)
            executor.startTiming()
            let route = route(command, arguments, connection, isRepeated: true)
            if case .wait = route {
                return keepWaiting(after: changeCount, reviewAt: monotonicTime + 5)
            }
            executor.context.pointee.quotas.attempt = isOver ? .last : .again
            let effect = executor.follow(
                route, command, arguments, reply: connection.reply, session: connection.session)
            executor.context.pointee.quotas.attempt = .first
            guard case .awaitTokens(let wait) = effect else {
                noteSpending(connection)
                return resume(connection)
            }
            keepWaiting(after: wait.changeCount, reviewAt: max(until, monotonicTime + 1))
        }
    }

    /// If a command has spent quota tokens that must be durable first, makes the client's reply wait for the log. Call
    /// after running this client's commands.
    @inline(__always)
    func noteSpending(_ connection: UnsafeMutablePointer<ClientConnection>) {
        guard executor.context.pointee.quotas.needsDisk else { return }
        executor.context.pointee.quotas.needsDisk = false
        connection.pointee.spendingPosition = node.backlog.end
    }
}
