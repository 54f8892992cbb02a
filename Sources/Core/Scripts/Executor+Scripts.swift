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

extension Executor {
    /// Outside MULTI, where EXEC does this for all its commands.
    mutating func runScript(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        // Inside a script nothing is evicted: room is made before it begins.
        if command.pointee.flags.mayWrite, node.isOverMemoryLimit, node.shutGate == nil { _ = isOutOfMemory() }
        let needed = runHolding(partitions(of: command, arguments), reply, session) {
            _ = $0.call(command, arguments, reply: reply, session: session)
        }
        return needed.map { .handOver($0) } ?? .none
    }

    /// Runs the script of a call, whose partitions are held. Its writes go into the draft.
    mutating func evaluate(_ call: inout Invocation) {
        let start = lending.ticks()
        ticksAtStart = start
        lendLua(to: &call)
        do throws(CommandError) {
            guard call.scriptState != nil, let (host, lua) = scripts else {
                throw .fixed("ERR Scripts are turned off on this node")
            }
            let script = try ScriptCall(call.command, call.arguments)
            if let code = try code(of: script, call, lua) { try run(code, script, call, host, lua) }
        } catch { fail(&call, error) }
        switch interruption {
        case .missing, .takesLong: return
        case .failed: statistics.countFailure(call.command.pointee.index)
        case nil: break
        }
        ticksAtStart = start
        count(&call)
    }

    mutating func lendLua(to call: inout Invocation) {
        guard let memoryBytesMax = node.scriptMemoryBytesMax else { return }
        if scripts == nil {
            let host = ScriptRun(node, lending)
            scripts = ScriptState(host, memoryBytesMax: memoryBytesMax).map { (host, $0) }
        }
        guard let lua = scripts?.lua else { return }
        lua.limitMemory(toBytes: memoryBytesMax)
        call.scriptState = .passUnretained(lua)
    }

    /// Nil where the stored texts are needed, and another thread holds them.
    private mutating func code(
        of script: ScriptCall, _ call: borrowing Invocation, _ lua: ScriptState
    ) throws(CommandError) -> CompiledCode? {
        let generation = node.scripts.generation
        switch script.source {
        case .function:
            if lua.libraries.generation != generation {
                guard borrowStoredCode({ _ = try? call.currentLibraries() }) else { return nil }
            }
            return try lua.libraries.function(named: call.arguments[1])
        case .text(let hash):
            if let code = lua.known(hash, generation: generation) { return code }
            let source = try Script(call.arguments[1], hash)
            let code = try lua.compile(source, generation: generation)
            node.scripts.remember(source)
            return code
        case .hash(let hash):
            if let code = lua.known(hash, generation: generation) { return code }
            var source = node.scripts.find(hash)
            if source == nil {
                guard borrowStoredCode({ source = call.loadedScript(hash).flatMap { try? Script($0, hash) } }) else {
                    return nil
                }
            }
            guard let source else { throw ScriptCall.noSuchScript }
            return try lua.compile(source, generation: generation)
        }
    }

    /// Holds the partition of the stored texts no longer than `read` takes, so that a long script does not keep others from it.
    private mutating func borrowStoredCode(_ read: () -> Void) -> Bool {
        let isBorrowed =
            !held.contains(StoredCode.partition) && lending.tryAcquire(StoredCode.partition)
        guard isBorrowed || take(PartitionSet(StoredCode.partition)) else { return false }
        read()
        if isBorrowed { lending.release(StoredCode.partition) }
        return true
    }

    private mutating func run(
        _ code: CompiledCode, _ script: ScriptCall, _ call: borrowing Invocation, _ host: ScriptRun,
        _ lua: ScriptState
    ) throws(CommandError) {
        let isShort = node.isOverMemoryLimit && !code.rules.contains(.allowOutOfMemory)
        if code.rules.contains(.isDeclared), !code.rules.contains(.noWrites) {
            if !node.admitsPlainly(.write), let gate = node.shutGate { throw .built(gate.text) }
            if script.isReadOnly { throw .fixed("ERR Can not execute a script with write flag using *_ro command.") }
            if isShort { throw .outOfMemory }
        }
        if longScripts == .runHere {
            let long = LongScript(
                script.kind, call.arguments, by: call.session.user, startMilliseconds: call.nowMilliseconds)
            node.scripts.long.withLock { $0 = long }
        }
        let (database, seed, start) = (call.session.database, context.pointee.random.next(), ticksAtStart)
        let (outcome, answer) = withUnsafeMutablePointer(to: &self) { executor in
            host.caller = ScriptCaller(
                executor: executor, session: call.sessionPointer,
                isReadOnly: script.isReadOnly || code.rules.contains(.noWrites), isShortOfMemory: isShort,
                ticksAtStart: start)
            return lua.run(code, script, call.arguments, protocolVersion: call.reply.protocolVersion, seed: seed)
        }
        // Caches file the reply of a script under its KEYS.
        if host.caller.take()?.hasRead == true, call.session.tracking != nil { rememberKeys(of: call) }
        if longScripts == .runHere { node.scripts.long.withLock { $0 = nil } }
        call.session.database = database
        if outcome == .ended { return }
        if outcome != .replied { statistics.countFailure(call.command.pointee.index) }
        if outcome == .failed { statistics.countError(answer.dropFirst(1)) }
        call.reply.buffer.append(answer)
    }

    /// Once a tick: what peers have loaded shows in INFO and in the log before the first FCALL.
    public mutating func lookAfterScripts() {
        if statistics === node.statistics.first, node.scriptMemoryBytesMax != nil,
            scripts?.lua.libraries.generation != node.scripts.generation, lending.tryAcquire(StoredCode.partition)
        {
            Transaction(words: [Array("FUNCTION".utf8)]).forEach { command, arguments in
                var call = Invocation(
                    arguments: arguments, command: command, reply: scratch.reply, session: scratch.session,
                    context: context, partitions: partitions, node: node)
                lendLua(to: &call)
                _ = try? call.currentLibraries()
            }
            lending.release(StoredCode.partition)
        }
        guard let (host, lua) = scripts else { return }
        host.shrinkReply()
        if lua.memoryBytes > host.reportedBytes { lua.collectGarbage() }
        node.scripts.memoryBytes.add(lua.memoryBytes - host.reportedBytes, ordering: .relaxed)
        host.reportedBytes = lua.memoryBytes
    }
}
