/// What is checked before a command runs, in Redis' order: does it exist, has it the right arguments, may
/// this client call it, is there memory, is it to be queued.
import Base
import Commands
import Engine
import NodeState
import RESP
import Synchronization

extension Executor {
    /// A command that is not known to be plain. Returns what remains to be done.
    public mutating func dispatch(
        _ found: Command.Reference?, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        hasAdmitted = false
        guard let found else {
            if Self.isForeign(arguments[0]) { return .close }
            return reject(.unknownCommand(arguments), nil, reply, session)
        }
        let command = CommandTable.shared.resolve(found, arguments)
        if command.pointee.isContainer, arguments.count > 1 {
            return reject(.unknownSubcommand(command.pointee, arguments), command, reply, session)
        }
        guard command.pointee.accepts(argumentCount: arguments.count) else {
            return reject(.wrongArity(command.pointee.fullName), command, reply, session)
        }
        guard session.pointee.isAuthenticated || command.pointee.flags.contains(.noAuth) else {
            return reject(.authenticationRequired, command, reply, session)
        }
        if let refusal = refusal(
            of: command, arguments, session, in: session.pointee.transaction == nil ? .topLevel : .queue)
        {
            return reject(refusal, command, reply, session)
        }
        if command.pointee.flags.contains(.protected), !node.allowsDebugging(session.pointee) {
            return reject(.debuggingRefused, command, reply, session)
        }
        if session.pointee.isSubscribed, reply.pointee.protocolVersion == 2, !Self.suitsSubscriber(command) {
            return reject(.notForSubscriber(command.pointee.fullName), command, reply, session)
        }
        let flags = flags(command, session)
        if !node.admitsPlainly(flags) {
            let gate = flags.contains(.write) ? node.shutGate : nil
            // What an operator has to mend is said before what passes by itself.
            if let gate, gate != .recovering { return reject(.built(gate.text), command, reply, session) }
            if node.isLoading, !command.pointee.flags.contains(.loading) {
                return reject(.loading, command, reply, session)
            }
            if let gate { return reject(.built(gate.text), command, reply, session) }
        }
        if needsMemory(command, session), isOutOfMemory() {
            node.countRefusedWrite()
            return reject(.outOfMemory, command, reply, session)
        }
        if let transaction = session.pointee.transaction, !command.pointee.flags.contains(.notQueued) {
            if command.pointee.flags.contains(.noMulti) {
                return reject(.notInTransaction, command, reply, session)
            }
            // Lua may take the transaction back, and other clients would have seen the user by then.
            let queued = transaction.flags.union(command.pointee.flags)
            if queued.contains(.managesUsers), !queued.isDisjoint(with: [.runsScript, .managesScripts]) {
                return reject(
                    .fixed("ERR A transaction cannot both edit users and run scripts"), command, reply, session)
            }
            hasAdmitted = true
            transaction.append(command, arguments)
            reply.pointee.queued()
            return .none
        }
        hasAdmitted = true
        context.pointee.leavesAccessAlone = session.pointee.isNoTouch && !command.pointee.name.isWord("touch")
        defer { context.pointee.leavesAccessAlone = false }
        guard session.pointee.tracking != nil else { return run(command, arguments, reply: reply, session: session) }
        return runTracked(command, arguments, reply: reply, session: session)
    }

    private mutating func runTracked(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        writer = session.pointee.id
        let effect = run(command, arguments, reply: reply, session: session)
        writer = nil
        if case .handOver = effect { return effect }
        if session.pointee.transaction == nil, command.pointee.parent?.isWord("client") != true {
            session.pointee.tracking?.hasException = false
        }
        return effect
    }

    /// In RESP2 a subscriber could not tell the reply of any other from a message.
    private static func suitsSubscriber(_ command: Command.Reference) -> Bool {
        let name = command.pointee.name
        return command.pointee.flags.contains(.subscribes)
            || command.pointee.parent == nil && (name.isWord("ping") || name.isWord("quit") || name.isWord("reset"))
    }

    /// Runs an admitted command, and what its handler leaves to be done as far as Core can do it.
    mutating func run(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        if !command.pointee.flags.isDisjoint(with: [.runsScript, .managesScripts, .managesUsers]) {
            return runScript(command, arguments, reply: reply, session: session)
        }
        let effect = runKeyed(command, arguments, reply: reply, session: session)
        switch effect {
        case .exec: return runTransaction(command, arguments, reply: reply, session: session)
        case .watch: return watch(arguments, reply: reply, session: session)
        case .unwatch:
            unwatch(session)
            return .none
        default: return effect
        }
    }

    /// Refuses a command for a reason that only the server knows.
    public mutating func turnAway(
        _ error: CommandError, of found: Command.Reference?, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        hasAdmitted = false
        return reject(error, found, reply, session)
    }

    /// Whether the command may take memory: also any that is only queued.
    private func needsMemory(_ command: Command.Reference, _ session: UnsafeMutablePointer<Session>) -> Bool {
        flags(command, session).contains(.denyOutOfMemory)
            || session.pointee.transaction != nil && !command.pointee.flags.contains(.notQueued)
    }

    /// Of the command; EXEC has those of the commands that it runs.
    private func flags(_ command: Command.Reference, _ session: UnsafeMutablePointer<Session>) -> CommandFlags {
        guard let transaction = session.pointee.transaction, command.pointee.name.isWord("exec") else {
            return command.pointee.flags
        }
        return command.pointee.flags.union(transaction.flags)
    }

    private mutating func reject(
        _ error: CommandError, _ command: Command.Reference?, _ reply: UnsafeMutablePointer<ReplyWriter>,
        _ session: UnsafeMutablePointer<Session>
    ) -> Effect {
        if let command { statistics.countRejected(command.pointee.index) }
        if let command, command.pointee.name.isWord("exec") {
            session.pointee.transaction = nil
            session.pointee.refreshNeedsSlowPath()
            unwatch(session)
            let prefix = Array("EXECABORT Transaction discarded because of: ".utf8)
            refuse(.bytes(prefix + error.text.drop { $0 == UInt8(ascii: "-") }), reply)
            return .none
        }
        session.pointee.transaction?.breakOff()
        refuse(error, reply)
        return .none
    }

    /// A browser or a script made to speak HTTP to a database: no Redis client sends these.
    private static func isForeign(_ name: ByteView) -> Bool {
        name.equalsIgnoringCase("post") || name.equalsIgnoringCase("host:")
    }

    /// Whether a plain command with one key may take the short path now.
    @inline(__always)
    public func admitsPlainly(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>
    ) -> Bool {
        !session.pointee.needsSlowPath && node.admitsPlainly(command.pointee.flags)
            && session.pointee.access?.denial(command, arguments) == nil
    }
}

extension StaticString {
    public func isWord(_ word: StaticString) -> Bool { ByteView(self).equalsIgnoringCase(word) }
}
