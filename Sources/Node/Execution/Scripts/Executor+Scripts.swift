/// Runs EVAL, FCALL and their variants.
///
/// A script starts with the partitions of its KEYS. Each command that it calls may need others, which are locked if
/// they are free. If another loop holds one, the script is rolled back and rerun with all partitions that it has
/// needed.
import A2Base
import A2CLua
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension Executor {
    /// Runs a script outside MULTI. Inside one, EXEC does this for all its commands.
    mutating func runScript(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        // Nothing is evicted inside a script, so make room before it starts.
        if !unindexed.isEmpty { indexWrittenKeys() }
        if keyspaces.scope == nil { spillIfPressed() }
        if command.pointee.flags.mayWrite, node.memory.isOverLimit, node.shutGate == nil { _ = isOutOfMemory() }
        let needed = runHolding(partitions(of: command, arguments), reply: reply, session: session) {
            $0.growth = DraftGrowth(requestBytes: arguments.totalBytes)
            _ = $0.call(command, arguments, reply: reply, session: session)
        }
        return needed.map { .handOver($0) } ?? .none
    }

    /// Runs the script of a call, whose partitions are held. Its writes go into the draft.
    mutating func evaluate(_ call: inout Invocation) {
        let outer = Activity.beginCommand(row: call.command.pointee.index)
        defer { Activity.endCommand(outer) }
        let start = locking.ticks()
        ticksAtStart = start
        var failure: CommandError?
        do throws(CommandError) {
            guard let (host, lua) = openLua() else { throw .fixed("ERR Scripts are turned off on this node") }
            let script = try ScriptCall(call.command, call.arguments)
            noteKeys(of: call)
            beginLua(script.kind, call, host)
            defer { endLua(host) }
            if let code = try code(of: script, call, lua) {
                try run(code, script: script, call: call, host: host, lua: lua)
            }
        } catch { failure = error }
        ticksAtStart = start
        conclude(&call, failure)
    }

    /// SCRIPT and FUNCTION, which compile sources and run library code under a script's time limits.
    mutating func manageScripts(_ call: inout Invocation) {
        guard let (host, lua) = openLua() else { return invoke(&call) }
        call.scriptState = .passUnretained(lua)
        ticksAtStart = locking.ticks()
        var failure: CommandError?
        beginLua(call.command.pointee.flags.contains(.managesFunctions) ? .function : .script, call, host)
        do { try call.command.handler(&call) } catch { failure = error }
        endLua(host)
        conclude(&call, failure)
    }

    /// Lets EVALSHA on this node find a script that EVAL sends to a strong keyspace.
    public mutating func rememberIfValid(_ text: ByteView, _ hash: ScriptHash) {
        guard let lua = openLua()?.lua, let script = try? Script(text, hash) else { return }
        if (try? lua.compile(script, generation: node.scripts.generation)) != nil { node.scripts.remember(script) }
    }

    /// This thread's Lua state and its host, which the first call opens. Nil if scripts are turned off.
    private mutating func openLua() -> (host: ScriptRun, lua: ScriptState)? {
        guard let memoryBytesMax = node.scripts.memoryBytesMax else { return nil }
        if scripts == nil {
            let host = ScriptRun(node, locking)
            scripts = ScriptState(host, node, memoryBytesMax: memoryBytesMax).map { (host, $0) }
        }
        guard let (host, lua) = scripts else { return nil }
        lua.limitMemory(toBytes: memoryBytesMax)
        return (host, lua)
    }

    private mutating func beginLua(_ kind: ScriptKind, _ call: borrowing Invocation, _ host: ScriptRun) {
        if case .inKeyspace(let id, _) = longScripts { longScripts = .inKeyspace(id, kind) }
        host.beginCommand(ticksAtStart: ticksAtStart, longScripts)
        guard longScripts == .runHere else { return }
        let long = LongScript(kind, call.arguments, by: call.session.user, startMilliseconds: call.nowMilliseconds)
        node.scripts.long.withLock { $0 = long }
    }

    private mutating func endLua(_ host: ScriptRun) {
        if let reason = host.endCommand() { interruption = reason }
        if longScripts == .runHere { node.scripts.long.withLock { $0 = nil } }
        if case .inKeyspace(let id, _) = longScripts { node.scripts.strong.withLock { $0[id] = nil } }
    }

    /// Replies with `failure`, if there is one, and counts the command. A command that will be rerun is not counted.
    /// One that an interruption has failed is counted, but `runHolding` writes its error.
    private mutating func conclude(_ call: inout Invocation, _ failure: CommandError?) {
        switch interruption {
        case .missing, .takesLong, .redirected: return
        case .failed: statistics.countFailure(call.command.pointee.index)
        case nil: if let failure { fail(&call, failure) }
        }
        count(&call)
    }

    /// The compiled script or function of a call. Nil if the stored sources are needed and another thread holds their
    /// partition.
    private mutating func code(
        of script: ScriptCall, _ call: borrowing Invocation, _ lua: ScriptState
    ) throws(CommandError) -> CompiledCode? {
        let generation = node.scripts.generation
        switch script.source {
        case .function:
            repeat {
                if let code = try lua.libraries.function(named: call.arguments[1]) { return code }
            } while borrowStoredCode({ lua.libraries.follow(generation: call.readLibraries()) })
            return nil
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

    /// Locks the partition of the stored sources only during `read`, so that a long script does not block it. If the
    /// partition is busy, interrupts the run and returns false.
    private mutating func borrowStoredCode(_ read: () -> Void) -> Bool {
        let isBorrowed =
            !held.contains(StoredCode.partition) && locking.tryAcquire(StoredCode.partition)
        guard isBorrowed || take(PartitionSet(StoredCode.partition)) else { return false }
        read()
        if isBorrowed { locking.release(StoredCode.partition) }
        return true
    }

    private mutating func run(
        _ code: CompiledCode, script: ScriptCall, call: borrowing Invocation, host: ScriptRun, lua: ScriptState
    ) throws(CommandError) {
        let isHosted = call.session.strong.isHosted
        let isShort =
            (isHosted ? call.session.strong.isShortOfMemory : node.memory.isExhausted)
            && !code.rules.contains(.allowOutOfMemory)
        if code.rules.contains(.isDeclared), !code.rules.contains(.noWrites) {
            if !isHosted, !node.admitsPlainly(.write), let gate = node.shutGate { throw .built(gate.text) }
            if script.isReadOnly { throw .fixed("ERR Can not execute a script with write flag using *_ro command.") }
            if isShort { throw .outOfMemory }
        }
        let database = call.session.database
        call.session.scriptReads = .nothing
        let seed = context.pointee.random.next()
        let start = ticksAtStart
        let (outcome, answer) = withUnsafeMutablePointer(to: &self) { executor in
            host.caller = ScriptCaller(
                executor: executor, session: call.sessionPointer,
                isReadOnly: script.isReadOnly || code.rules.contains(.noWrites), isShortOfMemory: isShort,
                ticksAtStart: start)
            return lua.run(code, script, call.arguments, protocolVersion: call.reply.protocolVersion, seed: seed)
        }
        host.caller = nil
        call.session.database = database
        call.session.scriptReads = nil
        if outcome == .ended { return }
        if outcome != .replied { statistics.countFailure(call.command.pointee.index) }
        if outcome == .failed {
            statistics.countError(answer.dropFirst(1), of: .init(call.command, call.sessionPointer))
        }
        call.reply.append(encoded: answer)
        // A failed script may have run out of memory.
        if outcome == .failed { lua.libraries.unloadIfCrowded() }
    }

    /// The flags that a script or function declares. Nil if they cannot be known without running Lua or waiting for a
    /// long script. The caller must hold no partition.
    func declaredRules(of script: ScriptCall, _ arguments: Arguments) -> ScriptRules? {
        if case .text(let hash) = script.source { return (try? Script(arguments[1], hash))?.rules }
        if case .hash(let hash) = script.source, let known = node.scripts.find(hash) { return known.rules }
        if reserved.contains(StoredCode.partition) { return nil }
        var rules: ScriptRules?
        locking.acquire(StoredCode.partition)
        withStoredCode { call in
            if case .hash(let hash) = script.source {
                rules = call.loadedScript(hash).flatMap { try? Script($0, hash) }?.rules
            } else {
                rules = node.scripts.libraries.rules(ofFunction: arguments[1], generation: call.readLibraries())
            }
        }
        locking.release(StoredCode.partition)
        return rules
    }

    /// Calls `read` with an invocation that can read the stored sources. The caller must hold their partition.
    public func withStoredCode(_ read: (borrowing Invocation) -> Void) {
        Transaction.placeholder.forEach { command, arguments in
            read(
                Invocation(
                    arguments: arguments, command: command, reply: scratch.reply, session: scratch.session,
                    context: context, partitions: partitions, node: node))
        }
    }

    /// Called once a tick on one loop, so that libraries from peers and from the log appear in INFO before the first
    /// FCALL. Runs no Lua code. Returns whether there is work for `examineLibrary`.
    public func refreshLibraries(monotonicTime: MonotonicTime) -> Bool {
        if node.scripts.libraries.generation != node.scripts.generation, locking.tryAcquire(StoredCode.partition) {
            withStoredCode { $0.readLibraries() }
            locking.release(StoredCode.partition)
        }
        guard let memoryBytesMax = node.scripts.memoryBytesMax else { return false }
        node.scripts.libraries.scheduleRetries(now: monotonicTime, memoryBytesMax: memoryBytesMax)
        return node.scripts.libraries.hasDue
    }

    /// Examines one stored library, on the script thread. Takes up to half a second, and holds no partition. Returns
    /// whether there was a library to examine.
    public mutating func examineLibrary() -> Bool {
        node.scripts.libraries.hasDue && openLua()?.lua.libraries.examineNext() == true
    }

    /// Returns and clears `ScriptHost.awaitsLibraries`, which is set if the command just passed to the script thread
    /// was interrupted while examining stored libraries. That thread examines them first, so the command holds no
    /// partitions meanwhile.
    public func takeAwaitsLibraries() -> Bool {
        guard let host = scripts?.run else { return false }
        return exchange(&host.awaitsLibraries, with: false)
    }

    /// Once a tick: frees this thread's copies of deleted libraries and its garbage, and reports its memory.
    public mutating func maintainScripts() {
        guard let (host, lua) = scripts else { return }
        if lua.libraries.isBehind, locking.tryAcquire(StoredCode.partition) {
            withStoredCode { lua.libraries.follow(generation: $0.readLibraries()) }
            locking.release(StoredCode.partition)
        }
        host.shrinkReply()
        if lua.memoryBytes > host.reportedBytes { lua.collectGarbage() }
        node.scripts.memoryBytes.add(lua.memoryBytes - host.reportedBytes, ordering: .relaxed)
        host.reportedBytes = lua.memoryBytes
    }
}
