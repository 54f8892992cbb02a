/// The callbacks from Lua into the executor: runs a script's commands, and decides whether it may continue.
import A2Base
import A2CLua
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

/// How a long-running script is handled.
public enum LongScriptPolicy: Equatable {
    /// A loop rolls the script back and hands it to the script thread.
    case handOver
    /// The script runs until it ends, is killed or reaches `script-time-limit`.
    case runHere
    /// Like `runHere`, but on a strong keyspace's runner, while the script thread may be running another script.
    case inKeyspace(KeyspaceID, ScriptKind)

    /// Why a script that has run for `ticks` must stop; nil if it may continue.
    @inline(__always)
    func interruption(afterTicks ticks: UInt64, on node: Node) -> Interruption? {
        if ticks > node.scripts.ticksMax.load(ordering: .relaxed) {
            return .failed(.fixed("ERR The script took longer than script-time-limit allows, and was rolled back"))
        }
        if self == .handOver { return ticks > node.scripts.loopTicksMax.load(ordering: .relaxed) ? .takesLong : nil }
        return isKilled(afterTicks: ticks, node.scripts)
            ? .failed(.fixed("ERR Script killed by user with SCRIPT KILL...")) : nil
    }

    private func isKilled(afterTicks ticks: UInt64, _ scripts: ScriptStore) -> Bool {
        let isClosed = scripts.isClosed.load(ordering: .relaxed)
        guard case .inKeyspace(let id, let kind) = self else {
            return isClosed || scripts.isKilled.load(ordering: .relaxed)
        }
        guard ticks > scripts.loopTicksMax.load(ordering: .relaxed) else { return false }
        return scripts.strong.withLock { running in
            running[id] = running[id] ?? (kind, false)
            return isClosed || running[id]?.isKilled == true
        }
    }
}

/// The context of the running script.
struct ScriptCaller {
    let executor: UnsafeMutableRawPointer
    let session: UnsafeMutablePointer<Session>
    let isReadOnly: Bool
    /// Memory was short when the script began, and it has written nothing yet.
    var isShortOfMemory: Bool
    let ticksAtStart: UInt64

    /// The interruption for a call that leaves the slot of the script's KEYS, or nil. On spread data, this node may
    /// hold no other slot.
    @inline(__always)
    fileprivate func leavesSlot(_ command: Command.Reference, _ arguments: Arguments, on node: Node) -> Interruption? {
        let confinement = session.pointee.spread.confinement
        guard confinement != .anyKey, node.cluster.holdings.isSpread else { return nil }
        return Router.refusal(of: command, arguments, inScript: confinement).map(Interruption.failed)
    }
}

final class ScriptRun: ScriptHost {
    /// Nil while no script runs.
    var caller: ScriptCaller?
    /// This thread's Lua memory, as last added to the node's total.
    var reportedBytes = 0
    private let node: Node
    /// The reply buffer for the commands that a script calls.
    private let reply = UnsafeMutablePointer<ReplyWriter>.allocate(capacity: 1)
    private let noBlocks = UnsafeMutablePointer<CountedBlock>.allocate(capacity: 1)
    /// Closures, because the compiler specializes them for the executor's type, unlike the methods of a generic class.
    private let ticks: () -> UInt64
    private let runCommand: (Arguments, inout ScriptCaller, UnsafeMutablePointer<ReplyWriter>) -> Bool
    /// The command that uses Lua. Nil between commands, and while a library is examined in the background.
    private var command: (ticksAtStart: UInt64, policy: LongScriptPolicy)?
    private var interruption: Interruption?
    /// When the library that is being loaded began to load; nil while none loads.
    private var ticksAtLoad: UInt64?

    private static var loadMicrosecondsMax: Int { 500_000 }
    /// The most bytes that one call of `redis.log` writes. A library's code runs on every node, and must not fill their
    /// logs with one call.
    private static var loggedBytesMax: Int { 4096 }

    init(_ node: Node, _ locking: PartitionLocks) {
        self.node = node
        ticks = { locking.ticks() }
        runCommand = { arguments, caller, reply in
            let executor = caller.executor.assumingMemoryBound(to: Executor.self)
            return executor.pointee.callFromScript(arguments, &caller, reply)
        }
        reply.initialize(to: ReplyWriter())
        // Limit a reply by its full size, including shared values, because Lua gets a copy of all of it.
        reply.pointee.admits = {
            $0.outputBytes <= min(RequestMemory(node).temporaryBytesMax, node.scripts.memoryBytesMax ?? 0)
        }
    }

    deinit {
        reply.deinitialize(count: 1)
        reply.deallocate()
        noBlocks.deallocate()
    }

    override func run(_ call: a2_script_call) -> ByteView? {
        guard var caller else { preconditionFailure("a command from Lua while no script runs") }
        let reply = reply
        reply.pointee.buffer.removeAll()
        reply.pointee.protocolVersion = UInt8(call.protocol)
        let arguments = arguments(of: call)
        guard runCommand(arguments, &caller, reply) else { return nil }
        self.caller = caller
        if !reply.pointee.isContiguous {
            let whole = reply.pointee.takeAll()
            reply.pointee.buffer.append(whole)
        }
        return reply.pointee.buffer.view
    }

    override func permits(_ call: a2_script_call) -> a2_script_permission {
        let arguments = arguments(of: call)
        guard let command = CommandTable.shared.row(of: arguments) else { return .unknown }
        guard command.pointee.accepts(argumentCount: arguments.count) else { return .malformed }
        return caller?.session.pointee.access?.denial(command, arguments) == nil ? .allowed : .denied
    }

    @inline(__always)
    private func arguments(of call: a2_script_call) -> Arguments {
        // The two types have the same layout; see CLua.h.
        let ranges = UnsafeRawPointer(call.arguments).assumingMemoryBound(to: ArgumentRange.self)
        return Arguments(ranges: ranges, count: call.count, buffer: call.bytes, side: call.bytes, blocks: noBlocks)
    }

    func shrinkReply() {
        reply.pointee.buffer.removeAll()
        reply.pointee.buffer.shrink(to: 1 << 16)
    }

    /// The time limits of a script apply from here to `endCommand`, also to compiling and to loading libraries.
    func beginCommand(ticksAtStart: UInt64, _ policy: LongScriptPolicy) { command = (ticksAtStart, policy) }

    /// Returns the reason if the command must be rolled back.
    func endCommand() -> Interruption? {
        command = nil
        return interruption.take()
    }

    override var isInterrupted: Bool { interruption != nil }

    override func handOver() -> Bool {
        if command?.policy == .handOver { interruption = .takesLong }
        return isInterrupted
    }

    override func setLoading(_ isLoading: Bool) { ticksAtLoad = isLoading ? ticks() : nil }

    override func goesOn() -> Bool {
        let now = ticks()
        if let command, !isInterrupted {
            interruption = command.policy.interruption(afterTicks: now &- command.ticksAtStart, on: node)
        }
        guard let ticksAtLoad, !isInterrupted else { return !isInterrupted }
        return now &- ticksAtLoad < node.statistics.tickRate.ticks(microseconds: Self.loadMicrosecondsMax)
    }

    override func clockSeconds() -> Double { Double(ticks()) * node.process.nanosecondsPerTick / 1e9 }

    override func log(_ level: Int32, _ text: ByteView) {
        node.process.log(
            Int(level), RecentEvents.scriptPrefix + text.slice(0, min(text.count, Self.loggedBytesMax)).string)
    }
}

extension Executor {
    /// Runs one command for a script. Returns false, and sets `interruption`, if the script must stop: it was killed,
    /// lacks a partition, time or memory, or uses a key of another keyspace or slot.
    fileprivate mutating func callFromScript(
        _ arguments: Arguments, _ caller: inout ScriptCaller, _ reply: UnsafeMutablePointer<ReplyWriter>
    ) -> Bool {
        if let reason = longScripts.interruption(afterTicks: ticksAtStart &- caller.ticksAtStart, on: node) {
            interruption = reason
        }
        guard interruption == nil else { return false }
        let command = CommandTable.shared.row(of: arguments)
        let script = Caller.script(isReadOnly: caller.isReadOnly, isShortOfMemory: caller.isShortOfMemory)
        if case .reject(let error) = route(command, arguments, caller.session, from: script) {
            if let command { statistics.countRejected(command.pointee.index) }
            refuse(error, reply, of: .init(command, caller.session, unknownName: arguments[0]))
            return true
        }
        guard let command else { preconditionFailure("an unknown command was admitted") }
        interruption = keyspaces.interruption(command, arguments, caller.session, hasKeys: !held.isEmpty, on: node)
        if interruption == nil { interruption = caller.leavesSlot(command, arguments, on: node) }
        if interruption != nil { return false }
        // Once a script has written, it runs to its end however full memory is.
        if caller.isShortOfMemory, command.pointee.flags.contains(.write) { caller.isShortOfMemory = false }
        guard take(command.pointee.flags.contains(.walks) ? .all : partitions(of: command, arguments)) else {
            return false
        }
        monitoredCalls?.append((caller.session.pointee.database, arguments.words))
        if call(command, arguments, reply: reply, session: caller.session, scriptTicksAtStart: caller.ticksAtStart)
            != nil
        {
            reply.pointee.truncate(to: reply.pointee.start)
            refuse(Admission.notFromScript, reply, of: .init(command, caller.session))
        }
        if reply.pointee.hasOverflowed {
            reply.pointee.removeAll(release: ReplyWriter.release)
            interruption = .failed(
                .fixed("OOM A command's reply is too large for a script. The script was rolled back"))
        }
        return interruption == nil
    }
}
