/// Asks `Admission` for the route of a command, and follows it.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension Executor {
    /// Asks `Admission` for the route. `command` is the call's row, or that of its subcommand; nil for an unknown name.
    @inline(__always)
    public mutating func route(
        _ command: Command.Reference?, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>,
        from caller: Caller
    ) -> Route {
        let node = node
        var map: KeyspaceMap?
        if case .client = caller { map = keyspaces.map(for: command, arguments, session, on: node) }
        return Admission.route(
            command, arguments, session, from: caller, on: node, keyspaces: map,
            nowMilliseconds: context.pointee.nowMilliseconds,
            isOutOfMemory: { isOutOfMemory() }, declaredRules: { declaredRules(of: $0, $1) })
    }

    /// Routes and runs a client's command outside an event loop, where the command can neither wait nor be forwarded.
    /// Returns the effect that the caller must still handle.
    public mutating func dispatch(
        _ found: Command.Reference?, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        let command = found.map { CommandTable.shared.resolve($0, arguments) }
        let caller = Caller.client(protocolVersion: reply.pointee.protocolVersion, nil)
        return follow(
            route(command, arguments, session, from: caller), command, arguments, reply: reply, session: session)
    }

    /// Runs, queues or rejects a client's command. Waiting and forwarding are left to the loop.
    public mutating func follow(
        _ route: Route, _ command: Command.Reference?, _ arguments: Arguments,
        reply: UnsafeMutablePointer<ReplyWriter>, session: UnsafeMutablePointer<Session>
    ) -> Effect {
        switch (route, command) {
        case (.run, let command?): return runAdmitted(command, arguments, reply: reply, session: session)
        case (.queue, let command?):
            session.pointee.transaction?.append(command, arguments)
            reply.pointee.queued()
        case (.reject(let error), _): reject(error, command, arguments, reply: reply, session: session)
        case (.disconnect, _): return .close
        case (.run, nil), (.queue, nil), (.wait, _), (.forward, _), (.gather, _): break
        }
        return .none
    }

    private mutating func runAdmitted(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        context.pointee.leavesAccessAlone = session.pointee.isNoTouch && !command.pointee.flags.contains(.touches)
        defer { context.pointee.leavesAccessAlone = false }
        guard session.pointee.tracking != nil else { return run(command, arguments, reply: reply, session: session) }
        writer = session.pointee.writerID
        let effect = run(command, arguments, reply: reply, session: session)
        writer = nil
        if case .handOver = effect { return effect }
        if session.pointee.transaction == nil, !command.pointee.flags.contains(.managesClients) {
            session.pointee.tracking?.hasException = false
        }
        return effect
    }

    /// Runs an admitted command, and carries out those of its effects that the executor can handle.
    public mutating func run(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        if !command.pointee.flags.isDisjoint(with: [.runsScript, .managesSystemKeys]) {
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

    private mutating func reject(
        _ error: CommandError, _ command: Command.Reference?, _ arguments: Arguments,
        reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) {
        let request = LoopStatistics.FailedRequest(command, session, unknownName: arguments[0])
        if let command { statistics.countRejected(command.pointee.index) }
        if let command, command.pointee.flags.contains(.runsTransaction) {
            session.pointee.transaction = nil
            session.pointee.refreshNeedsSlowPath()
            unwatch(session)
            return refuse(error.discardingTransaction, reply, of: request)
        }
        session.pointee.transaction?.breakOff()
        refuse(error, reply, of: request)
    }

    /// The fast path for a valid command with one key: true only where `route` would return `run`. Sessions and the node
    /// keep a flag each that is set while any other check could apply.
    @inline(__always)
    public mutating func admitsPlainly(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>
    ) -> Bool {
        !session.pointee.needsSlowPath && admitsForPlainSession(command, arguments, session)
    }

    @inline(__always)
    public mutating func admitsForPlainSession(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>
    ) -> Bool {
        node.admitsPlainly(command.pointee.flags) && session.pointee.access?.denial(command, arguments) == nil
            && !keyspaces.isStrong(command, arguments, session, on: node)
    }

    /// The fast path for MULTI, for a valid single-key command queued after it, and for the EXEC of such commands.
    /// `partition` is that key's, and negative for other commands. Returns nil, and does nothing, if `route` has to
    /// decide.
    @inline(never)
    public mutating func followPlainTransaction(
        _ command: Command.Reference, _ arguments: Arguments, partition: Int, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect? {
        guard !session.pointee.isUnusual, node.admitsPlainly(.write), node.cluster.keyspaces.generation == 0,
            session.pointee.access?.denial(command, arguments) == nil
        else { return nil }
        if partition >= 0 {
            guard command.pointee.flags.isDisjoint(with: [.notQueued, .noMulti, .protected]),
                session.pointee.transaction?.append(command, arguments, partition: partition) != nil
            else { return nil }
            reply.pointee.queued()
            return .some(.none)
        }
        let isPlain =
            command.pointee.flags.contains(.runsTransaction)
            ? session.pointee.transaction?.hasOnlySingleKeys == true
            : session.pointee.transaction == nil && command.pointee.reach == .multi
        guard isPlain, arguments.count == 1 else { return nil }
        return .some(run(command, arguments, reply: reply, session: session))
    }
}

extension CommandError {
    /// The reply to an EXEC that is rejected for this reason.
    public var discardingTransaction: CommandError {
        if isOfRouting { return self }
        return .bytes(
            Array("EXECABORT Transaction discarded because of: ".utf8) + text.drop { $0 == UInt8(ascii: "-") })
    }
}

extension StaticString {
    public func isWord(_ word: StaticString) -> Bool { ByteView(self).equalsIgnoringCase(word) }
}
