/// The record of a client's command in the audit log, whatever its route.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

extension AuditLog {
    /// Records a command on the node to which its client is connected, wherever the command runs. For EXEC,
    /// `transaction` has the commands that it consumed.
    @inline(never)
    public func record(
        _ command: Command.Reference, _ arguments: Arguments, after transaction: Transaction?, route: Route,
        session: UnsafeMutablePointer<Session>, nowMilliseconds now: Int64
    ) {
        let hasFailed = exchange(&session.pointee.hasUnauditedFailure, with: false)
        guard !session.pointee.spread.isHosted, session.pointee.isAuthenticated else { return }
        var outcome = AuditEntry.Outcome.accepted
        if case .queue = route { return }
        if case .reject = route { outcome = .rejected }
        guard command.pointee.flags.contains(.runsTransaction) else {
            return add(
                command, arguments, session.pointee, outcome: hasFailed ? .failed : outcome, nowMilliseconds: now)
        }
        guard let transaction, transaction.flags.contains(.audited), !transaction.isBroken else { return }
        transaction.forEach { command, arguments in
            guard command.pointee.flags.contains(.audited) else { return }
            add(command, arguments, session.pointee, outcome: outcome, nowMilliseconds: now)
        }
    }
}
