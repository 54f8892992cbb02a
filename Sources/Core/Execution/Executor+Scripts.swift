/// EVAL and its kin.
///
/// A script begins with the partitions of its KEYS. Each command that it calls may name others: a free one is taken. For one that
/// another loop holds, everything is taken back, and the script runs again with all partitions that it has asked for.
import Base
import CLua
import Commands
import Engine
import RESP
import Synchronization

/// What the scripts of a loop have between two calls, and who has called the one under way.
final class LoopScripts<Lending: PartitionLending>: ScriptHost {
    fileprivate var state: ScriptState?
    /// Of commands that a script calls.
    fileprivate let reply = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    /// Of a reply that had parts elsewhere.
    private var flatReply = ByteBuffer()
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)

    /// Of the script under way; valid while it runs.
    fileprivate var executor: UnsafeMutablePointer<Executor<Lending>>?
    fileprivate var session: UnsafeMutablePointer<Session>?
    fileprivate var isReadOnly = false
    /// Memory was short when the script began, and it has written nothing yet.
    fileprivate var isShortOfMemory = false
    fileprivate var ticksAtStart: UInt64 = 0
    fileprivate var killsAtStart: UInt64 = 0

    override init() { reply.initialize(to: ReplyWriter()) }

    deinit {
        reply.deinitialize(count: 1)
        reply.deallocate()
        noBlocks.deallocate()
    }

    private func arguments(of call: a2_script_call) -> Arguments {
        // The two are laid out alike: see CLua.h.
        let ranges = UnsafeRawPointer(call.arguments).assumingMemoryBound(to: ArgumentRange.self)
        return Arguments(ranges: ranges, count: call.count, buffer: call.bytes, side: call.bytes, blocks: noBlocks)
    }

    override func run(_ call: a2_script_call) -> ByteView? {
        guard let executor, let session else { preconditionFailure("a script that nobody has called") }
        release(reply.pointee.start)
        reply.pointee.protocolVersion = UInt8(call.protocol)
        guard executor.pointee.callFromScript(arguments(of: call), self, session) else { return nil }
        if reply.pointee.isContiguous { return reply.pointee.buffer.view }
        flatReply.removeAll()
        flatReply.append(reply.pointee.take(from: reply.pointee.start) { Self.releaseBlock($0) })
        return flatReply.view
    }

    private func release(_ mark: ReplyWriter.Mark) { reply.pointee.truncate(to: mark) { Self.releaseBlock($0) } }

    private static func releaseBlock(_ token: UInt) {
        guard let address = UnsafeMutableRawPointer(bitPattern: token) else { return }
        CountedBlock(address: address).release()
    }

    override func goesOn() -> Bool {
        guard let executor else { return false }
        return executor.pointee.scriptGoesOn(since: ticksAtStart, kills: killsAtStart)
    }

    override func knows(_ call: a2_script_call) -> Bool {
        let arguments = arguments(of: call)
        return CommandTable.shared.find(arguments[0]) != nil
    }

    override func log(_ level: Int32, _ text: ByteView) {
        executor?.pointee.node.process.log(Int(level), text.string)
    }
}

extension Executor {
    /// Outside MULTI, where EXEC does this for all its commands.
    mutating func runScript(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        // Inside a script nothing is evicted: room is made before it begins.
        if node.memoryLimitBytes.load(ordering: .relaxed) > 0 { _ = isOutOfMemory() }
        _ = runHolding(command.pointee.partitions(of: arguments), reply, session) { executor in
            executor.evaluate(command, arguments, reply: reply, session: session)
        }
        return .none
    }

    /// Runs the script of a call, whose partitions are held. Its writes go into the draft.
    mutating func evaluate(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) {
        let start = lending.ticks()
        do throws(CommandError) {
            let scripts = try openScripts()
            if command.pointee.parent == nil {
                try run(try ScriptCall(command.pointee, arguments), command, arguments, scripts, reply, session)
            } else {
                try load(arguments[2], scripts, reply)
            }
        } catch {
            statistics.countFailure(command.pointee.index)
            refuse(error, reply)
        }
        statistics.count(command.pointee.index, ticks: lending.ticks() &- start)
    }

    private mutating func openScripts() throws(CommandError) -> LoopScripts<Lending> {
        let (isAllowed, memoryBytesMax) = node.scriptSettings
        guard isAllowed else { throw .fixed("ERR Scripts are turned off on this node") }
        let scripts = scripts ?? LoopScripts<Lending>()
        self.scripts = scripts
        if scripts.state == nil { scripts.state = ScriptState(scripts, memoryBytesMax: memoryBytesMax) }
        guard let state = scripts.state else { throw .fixed("OOM the system has no memory for scripts") }
        state.prepare(
            memoryBytesMax: memoryBytesMax, generation: node.scripts.generation.load(ordering: .relaxed))
        return scripts
    }

    private func load(
        _ text: ByteView, _ scripts: LoopScripts<Lending>, _ reply: UnsafeMutablePointer<ReplyWriter>
    ) throws(CommandError) {
        let script = try node.scripts.script(of: text)
        try scripts.state?.compile(script)
        node.scripts.keep(script)
        script.hash.digits.withView { reply.pointee.bulk($0) }
    }

    private mutating func run(
        _ call: ScriptCall, _ command: Command.Reference, _ arguments: Arguments, _ scripts: LoopScripts<Lending>,
        _ reply: UnsafeMutablePointer<ReplyWriter>, _ session: UnsafeMutablePointer<Session>
    ) throws(CommandError) {
        guard let state = scripts.state else { return }
        let script: Script
        if let known = state.known(call.hash) {
            script = known
        } else {
            script = try call.script(arguments[1], in: node.scripts)
            try state.compile(script)
            if call.hasText { node.scripts.remember(script) }
        }
        let isShort = node.isOverMemoryLimit
        try admit(script.rules, call, isShort)
        scripts.isReadOnly = call.isReadOnly || script.rules.contains(.noWrites)
        scripts.isShortOfMemory = isShort && !script.rules.contains(.allowOutOfMemory)
        scripts.session = session
        scripts.ticksAtStart = lending.ticks()
        scripts.killsAtStart = node.scripts.kills.load(ordering: .relaxed)
        let database = session.pointee.database
        let seed = context.pointee.random.next()
        node.scripts.running.add(1, ordering: .relaxed)
        let (outcome, answer) = withUnsafeMutablePointer(to: &self) { executor in
            scripts.executor = executor
            return state.run(call, arguments, protocolVersion: reply.pointee.protocolVersion, seed: seed)
        }
        scripts.executor = nil
        node.scripts.running.subtract(1, ordering: .relaxed)
        session.pointee.database = database
        switch outcome {
        case .replied: break
        case .ended: return
        case .failed_by_command: statistics.countFailure(command.pointee.index)
        case .failed:
            statistics.countFailure(command.pointee.index)
            statistics.countError(answer.dropFirst(1))
        }
        reply.pointee.buffer.append(answer)
    }

    private func admit(_ rules: ScriptRules, _ call: ScriptCall, _ isShortOfMemory: Bool) throws(CommandError) {
        guard rules.contains(.isDeclared), !rules.contains(.noWrites) else { return }
        if let gate = node.shutGate { throw .built(gate.text) }
        if call.isReadOnly { throw .fixed("ERR Can not execute a script with write flag using *_ro command.") }
        if isShortOfMemory, !rules.contains(.allowOutOfMemory) {
            throw .fixed(
                "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'")
        }
    }

    // MARK: while it runs

    /// Runs one command. False where the script has to end: for want of a partition, or because it was killed.
    fileprivate mutating func callFromScript(
        _ arguments: Arguments, _ scripts: LoopScripts<Lending>, _ session: UnsafeMutablePointer<Session>
    ) -> Bool {
        let reply = scripts.reply
        let command: Command.Reference
        do throws(CommandError) { command = try commandForScript(arguments, scripts) } catch {
            refuse(error, reply)
            return true
        }
        let named = command.pointee.flags.contains(.walks) ? .all : command.pointee.partitions(of: arguments)
        guard take(named) else { return false }
        let mark = reply.pointee.mark
        if call(command, arguments, reply: reply, session: session) != nil {
            reply.pointee.truncate(to: mark) { _ in }
            refuse(Self.notFromScript, reply)
        }
        return true
    }

    private static var notFromScript: CommandError {
        .fixed("ERR This Redis command is not allowed from script")
    }

    private func commandForScript(
        _ arguments: Arguments, _ scripts: LoopScripts<Lending>
    ) throws(CommandError) -> Command.Reference {
        guard let found = CommandTable.shared.find(arguments[0]) else {
            throw .fixed("ERR Unknown Redis command called from script")
        }
        let command = CommandTable.shared.resolve(found, arguments)
        if command.pointee.isContainer, arguments.count > 1 {
            throw .fixed("ERR Unknown Redis command called from script")
        }
        guard command.pointee.accepts(argumentCount: arguments.count) else {
            throw .fixed("ERR Wrong number of args calling Redis command from script")
        }
        let flags = command.pointee.flags
        if flags.contains(.noScript) || flags.contains(.protected) { throw Self.notFromScript }
        if scripts.isReadOnly, !flags.isDisjoint(with: [.write, .mayReplicate]) {
            throw .fixed("ERR Write commands are not allowed from read-only scripts.")
        }
        guard flags.contains(.write) else { return command }
        if let gate = node.shutGate { throw .built(gate.text) }
        if scripts.isShortOfMemory, flags.contains(.denyOutOfMemory) { throw .outOfMemory }
        scripts.isShortOfMemory = false
        return command
    }

    fileprivate mutating func scriptGoesOn(since ticks: UInt64, kills: UInt64) -> Bool {
        if node.scripts.kills.load(ordering: .relaxed) != kills {
            failure = .fixed("ERR Script killed by user with SCRIPT KILL.")
        } else if lending.ticks() &- ticks > node.scriptTicksMax.load(ordering: .relaxed) {
            failure = .fixed("ERR The script took longer than script-time-limit allows, and was taken back")
        }
        return failure == nil
    }
}
