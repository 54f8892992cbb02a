/// The executor's part in ACL: asking before a command runs, and reading the stored users when they change.
import Commands
import Engine
import NodeState

extension Executor {
    @inline(__always)
    public func refusal(
        of command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>,
        in place: AccessLog.Place
    ) -> CommandError? {
        if session.pointee.access == nil { return nil }
        return node.refusal(
            of: command, arguments, session, in: place, nowMilliseconds: context.pointee.nowMilliseconds)
    }

    /// After recovery, before the first client.
    public func loadUsers() {
        locking.acquire(StoredUsers.partition)
        readUsers()
        locking.release(StoredUsers.partition)
    }

    /// After a change that the engine does not announce. Their partition is held.
    func rereadSystemDatabases() {
        node.scripts.noteChange()
        readUsers()
    }

    /// The partition is held.
    func readUsers() {
        Transaction(words: [Array("ACL".utf8)]).forEach { command, arguments in
            Invocation(
                arguments: arguments, command: command, reply: scratch.reply, session: scratch.session,
                context: context,
                partitions: partitions, node: node
            ).readUsers()
        }
    }
}
