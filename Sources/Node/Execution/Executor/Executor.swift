/// Runs commands against a node's partitions and turns their writes into frames.
///
/// Each loop has one. It locks the partitions of a command's keys in ascending order, runs the handler, writes a frame
/// for each changed partition, and unlocks. `Admission` has the checks before that; MULTI is in `Executor+Transaction`,
/// and scans of all partitions are in `Executor+Walk`.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

public struct Executor: ~Copyable {
    public let node: Node
    public let locking: PartitionLocks
    /// The node's partitions; on a strong keyspace's runner, those of `KeyspaceRouter.scope`.
    public var partitions: PartitionArray
    public var keyspaces = KeyspaceRouter()
    public let context: UnsafeMutablePointer<ExecutionContext>
    public let statistics: LoopStatistics
    private var frames: FrameWriter
    /// When the current command began.
    var ticksAtStart: UInt64 = 0
    var samplePace = SamplePace()
    private var loadSampler = LoadSampler()
    #if DEBUG
        /// For the simulator: whether every tenth draft is rolled back and run again.
        public var rehearsesRollback = false
        var draftsSeen = 0
    #endif
    public var compactionRehearsal = CompactionRehearsal()
    /// The partitions locked for the current command.
    var held = PartitionSet()
    var interruption: Interruption?
    var growth = DraftGrowth()
    /// The searches for expired keys. Young keys come first, because an unreachable member may have extended the TTLs
    /// of older ones.
    var expiredSearches = [ExpiredSearch(.young), ExpiredSearch(.all)]
    var evictions = EvictionChooser()
    var spiller = Spiller()
    private var keyGroup = KeyGroupRecorder()
    /// Under a memory limit: the partitions whose search indexes may lack writes of this executor.
    var unindexed = PartitionSet()
    let scratch: ScratchClient
    /// Blocked clients that the current draft has served.
    public var served: [(waiter: Waiter, reply: [UInt8])] = []
    /// The current command's client, if it tracks keys. With NOLOOP, it gets no invalidation for its own writes.
    var writer: UInt64?
    /// Tracking clients have not yet been notified of a flush.
    var hasFlushed = false
    /// Partitions that this executor must not lock. On a loop they are those that another thread has reserved, and on
    /// the script thread those that it has not reserved.
    public internal(set) var reserved = PartitionSet()
    /// Set on the script thread; see `ParkedPartitions`.
    public var parksPartitions = false
    /// Set when a replication step has found a partition with blocked clients.
    public var hasMetWaiters = false
    var errands: [(partition: Int, errand: Errand)] = []
    /// Opened by the thread's first script.
    var scripts: (run: ScriptRun, lua: ScriptState)?
    public var longScripts = LongScriptPolicy.runHere
    public var roomRequest = RoomRequest.unavailable
    /// Commands that scripts have called, while a client runs MONITOR; nil otherwise.
    public var monitoredCalls: [(database: Int, words: [[UInt8]])]?
    private let addressOnly = AddressOnly()

    /// With `batch`, the executor runs on strong keyspaces: its frames go into the batch, and nothing that it writes
    /// reaches the node's backlog or listeners.
    public init(
        node: Node, locking: PartitionLocks, statistics: LoopStatistics, random: SeededRandom, batch: FrameBatch? = nil
    ) {
        self.node = node
        self.locking = locking
        self.statistics = statistics
        partitions = node.partitions
        scratch = ScratchClient(limitedBy: node)
        context = .allocate(capacity: 1)
        context.initialize(
            to: ExecutionContext(random: random, audience: batch == nil ? node.listeners.audience : Audience()))
        context.pointee.keepsLargeRecords = node.backlog.log != nil || batch != nil
        context.pointee.reportsConflicts = batch == nil
        frames = FrameWriter(backlog: node.backlog, batch: batch)
    }

    deinit {
        var heldBytes = context.pointee.grantedBytes
        node.memory.endGrant(held: &heldBytes)
        context.deinitialize(count: 1)
        context.deallocate()
    }

    /// The fast path for a single-key command whose partition and hash are known, such as GET, SET and INCR.
    @inline(__always)
    public mutating func runSingleKey(
        _ command: Command.Reference, _ arguments: Arguments, partition: Int, hash: UInt64,
        reply: UnsafeMutablePointer<ReplyWriter>, session: UnsafeMutablePointer<Session>
    ) -> Effect {
        var call = Invocation(
            arguments: arguments, command: command, reply: reply, session: session, context: context,
            partitions: partitions, node: node, firstKeyHash: hash, firstKeyPartition: partition)
        locking.acquire(partition)
        if partitions[partition].pointee.hasWaiters, isAwaited(call, in: partition) {
            locking.release(partition)
            return runKeyed(command, arguments, reply: reply, session: session)
        }
        invoke(&call)
        if !partitions[partition].pointee.draftStamp.isZero { session.pointee.tokens.written.insert(partition) }
        commitOne(partition)
        compactionRehearsal.run(in: partitions[partition])
        locking.release(partition)
        return call.effect
    }

    /// Runs any other command: with no key, several keys, or a key not yet hashed.
    @inline(never)
    public mutating func runKeyed(
        _ command: Command.Reference, _ arguments: Arguments, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>
    ) -> Effect {
        var call = Invocation(
            arguments: arguments, command: command, reply: reply, session: session, context: context,
            partitions: partitions, node: node)
        guard command.pointee.hasKeys else {
            invoke(&call)
            endGrant()
            notifyListeners()
            return call.effect
        }
        held = partitions(of: command, arguments)
        // Prefetch first, because the cache misses of the locks' atomic operations would not overlap.
        held.forEach { partitions[$0].prefetchState() }
        held.forEach { locking.acquire($0) }
        if command.pointee.flags.contains(.copiesElements), takesTooLong(call) {
            commitHeld()
            return .handOver(held)
        }
        if !command.pointee.hasSingleKey, !command.pointee.spread.splitsAcrossKeyspaces { noteKeys(of: call) }
        context.pointee.drafts = !command.pointee.hasSingleKey && command.pointee.flags.contains(.write)
        if command.pointee.hasSingleKey {
            held.forEach { context.pointee.drafts = partitions[$0].pointee.hasWaiters && isAwaited(call, in: $0) }
        }
        if parksPartitions { parkHeld() }
        if context.pointee.drafts {
            rehearse(session, reply) { $0.invokeObserved(&call) }
        } else if context.pointee.quotas.isRepeated, command.pointee.group.isWord("string"), call.key(1).type != .quota
        {
            // The quota was removed while INCR or DECR waited, and a plain counter would admit the request.
            fail(&call, .fixed("ERR no such key"))
        } else {
            invokeObserved(&call)
        }
        if parksPartitions { node.parked.remove(held) }
        if command.pointee.flags.mayWrite { session.pointee.tokens.written.formUnion(held) }
        if case .block(let waiter) = call.effect { enqueue(waiter) }
        commitHeld()
        return call.effect
    }

    /// Adds the call's keys to those that are used together until the next `commitHeld`. A node without peers has no
    /// conflicts to plan for, and a strong keyspace has its keys together already.
    @inline(__always)
    mutating func noteKeys(of call: borrowing Invocation) {
        guard call.command.pointee.hasKeys, !partitions[0].pointee.isStandalone else { return }
        keyGroup.add(call.command, call.arguments, database: call.session.database)
    }

    /// The partitions of the keys a call names.
    public func partitions(of command: Command.Reference, _ arguments: Arguments) -> PartitionSet {
        command.pointee.hasSingleKey
            ? PartitionSet(partitions.index(of: arguments[command.pointee.firstKey]))
            : partitions.holding(command.pointee.partitions(of: arguments))
    }

    /// Serves the clients blocked on keys that the draft has changed, writes a frame for each written partition, ends
    /// the draft, notifies the listeners, and releases the held partitions.
    mutating func commitHeld() {
        let serves = context.pointee.drafts
        keyGroup.endGroup(on: node)
        if serves { serveWaiters() }
        let written = held
        var count = 0
        written.forEach { if !partitions[$0].pointee.draftStamp.isZero { count += 1 } }
        if count > 0 {
            let isLimited = node.memory.limitBytes > 0
            // A peer applies the frames one by one, so the destination of a RENAME must precede its source.
            var mixed = PartitionSet()
            var removing = PartitionSet()
            written.forEach {
                switch count > 1 ? partitions[$0].pointee.draftKind(&context.pointee) : .writes {
                case .writes: commit($0, isGrouped: count > 1, isLimited: isLimited)
                case .writesAndRemoves: mixed.insert($0)
                case .removes: removing.insert($0)
                }
            }
            if count > 1 {
                mixed.forEach { commit($0, isGrouped: true, isLimited: isLimited) }
                removing.forEach { commit($0, isGrouped: true, isLimited: isLimited) }
            }
            frames.endGroup()
        } else {
            written.forEach { partitions[$0].pointee.closeEmptyDraft() }
        }
        if context.pointee.drafts { context.pointee.endDraft() }
        endGrant()
        if !served.isEmpty, keyspaces.scope == nil { postServed() }
        notifyListeners(hasServed: serves)
        written.forEach {
            compactionRehearsal.run(in: partitions[$0])
            locking.release($0)
        }
    }

    @inline(__always)
    private mutating func commit(_ index: Int, isGrouped: Bool, isLimited: Bool) {
        frames.commit(partitions[index], context, isGrouped: isGrouped)
        if isLimited { reportMemory(of: index) }
    }

    @inline(__always)
    public mutating func commitOne(_ index: Int) {
        frames.commit(partitions[index], context, isGrouped: false)
        if context.pointee.drafts { context.pointee.endDraft() }
        endGrant()
        if node.memory.limitBytes > 0 { reportMemory(of: index) }
        notifyListeners()
    }

    @inline(__always)
    func endGrant() { if context.pointee.grantedBytes != 0 { returnGrantedMemory() } }

    /// Starts the clock for command statistics. Call before the first command of a batch.
    @inline(__always)
    public mutating func startTiming() { ticksAtStart = locking.ticks() }

    /// Claims the call's cells, runs its handler, counts it, and turns what the handler throws into the error reply.
    @inline(__always)
    mutating func invoke(_ call: inout Invocation) {
        let outer = Activity.beginCommand(row: call.command.pointee.index)
        defer { Activity.endCommand(outer) }
        call.claimCells()
        do {
            if call.arguments.count > Invocation.ungrantedArgumentsMax { try call.requireMemoryForArguments() }
            try call.command.handler(&call)
        } catch {
            if isHandedOver(&call, after: error) { return }
        }
        count(&call)
    }

    /// Handles a handler's error, and returns true if the command is left to the script thread. An event loop does that
    /// for `takesLong`, outside transactions and drafts; elsewhere such a command runs again at once. A cache does it
    /// for a lack of memory too. Other errors become the reply.
    @inline(never)
    mutating func isHandedOver(_ call: inout Invocation, after error: CommandError) -> Bool {
        if error.isLackOfMemory, isRepeatable(call), requestsRoom(after: error) {
            call.effect =
                call.isInTransaction ? .rollBack(error) : .handOver(partitions(of: call.command, call.arguments))
            return true
        }
        guard case .fixed(let text) = error, case .fixed(let long) = CommandError.takesLong,
            ByteView(text) == ByteView(long)
        else {
            fail(&call, error)
            return false
        }
        if longScripts == .handOver, !call.isInTransaction, !context.pointee.drafts {
            call.effect = .handOver(partitions(of: call.command, call.arguments))
            return true
        }
        call.mayTakeLong = true
        do { try call.command.handler(&call) } catch { fail(&call, error) }
        return false
    }

    /// Whether the script thread can run a command that has failed. It cannot block a client or run a scan in slices.
    private func isRepeatable(_ call: borrowing Invocation) -> Bool {
        if call.isInTransaction, context.pointee.drafts { return true }
        guard call.command.pointee.hasKeys, call.command.pointee.flags.isDisjoint(with: [.blocking, .walks]) else {
            return false
        }
        return partitions(of: call.command, call.arguments).array.allSatisfy {
            partitions[$0].pointee.draftStamp.isZero
        }
    }

    @inline(__always)
    mutating func count(_ call: inout Invocation) {
        // Read the clock once per command: one command's end is the next one's start.
        let now = locking.ticks()
        let elapsed = now &- ticksAtStart
        ticksAtStart = now
        if call.command.pointee.flags.contains(.walks), leavesCountToWalk(call, ticks: elapsed) { return }
        count(&call, ticks: elapsed)
    }

    /// Returns true if the command is counted when its walk ends, including the time of all slices. That applies only
    /// to applications' commands, because the walks of the tools would just fill the slow log.
    @inline(never)
    private func leavesCountToWalk(_ call: borrowing Invocation, ticks: UInt64) -> Bool {
        guard case .walk(let walk) = call.effect, call.command.pointee.flags.contains(.ofApplications) else {
            return false
        }
        walk.uncountedTicks = ticks
        return true
    }

    @inline(__always)
    mutating func count(_ call: inout Invocation, ticks elapsed: UInt64) {
        statistics.count(call.command.pointee.index, ticks: elapsed)
        if elapsed > node.statistics.slowTicks.load(ordering: .relaxed) { noteSlow(&call, elapsed) }
        if samplePace.isDue() { sample(call, ticks: elapsed) }
    }

    @inline(never)
    func fail(_ call: inout Invocation, _ error: CommandError) {
        statistics.countFailure(call.command.pointee.index)
        if call.command.pointee.flags.contains(.audited),
            !call.isInTransaction || call.command.pointee.flags.contains(.noScript)
        {
            call.session.hasUnauditedFailure = true
        }
        // The other commands of a transaction must not take effect without this one.
        if call.isInTransaction, error.isLackOfMemory { call.effect = .rollBack(error) }
        refuse(error, call.replyPointer, of: .init(call.command, call.sessionPointer))
    }

    /// Writes an error reply, and counts it by its code.
    public func refuse(
        _ error: CommandError, _ reply: UnsafeMutablePointer<ReplyWriter>,
        of request: LoopStatistics.FailedRequest = .init()
    ) {
        switch error {
        case .fixed(let text):
            reply.pointee.error(text)
            statistics.countError(ByteView(text), isConstant: true, of: request)
        case .built, .bytes, .lacksMemory:
            error.text.withView {
                reply.pointee.error($0)
                statistics.countError($0, of: request)
            }
        }
    }

    @inline(never)
    private func noteSlow(_ call: inout Invocation, _ ticks: UInt64) {
        node.statistics.noteSlow(
            call.command, call.arguments, call.session, ticks: ticks, nowMilliseconds: call.nowMilliseconds)
        guard call.command.pointee.flags.contains(.ofApplications) else { return }
        var sample = LoadSample(call.command, call.arguments, call.session, weight: 1, ticks: ticks)
        // The output may still have earlier replies of a pipeline, but the large one is usually that of the slow command.
        sample.replyBytes = call.replyPointer.pointee.outputBytes
        node.health.activity.withLock { [sample] in $0.add(sample) }
    }

    @inline(never)
    private mutating func sample(_ call: borrowing Invocation, ticks: UInt64) {
        let counters = LoadSampler.Counters(
            outputBytes: call.replyPointer.pointee.outputBytes, misses: context.pointee.keyspaceMisses,
            endTicks: ticksAtStart)
        // Slow commands are skipped here, because `noteSlow` records every one of them.
        if let load = loadSampler.take(weight: samplePace.weight, ticks: ticks, counters),
            call.command.pointee.flags.contains(.ofApplications),
            ticks <= node.statistics.slowTicks.load(ordering: .relaxed)
        {
            var sample = LoadSample(call.command, call.arguments, call.session, weight: load.weight, ticks: ticks)
            sample.replyBytes = load.replyBytes
            sample.misses = load.misses
            node.health.activity.withLock { [sample] in $0.add(sample) }
        }
        node.statistics.hotKeys.sample(
            call.command, arguments: call.arguments, database: call.session.database, pace: &samplePace,
            hash: { [node] in node.partitions[0].pointee.hash(of: $0) })
        node.health.queues.sample(
            call.command, call.arguments, database: call.session.database, partitions: partitions,
            clock: { [node] in node.process.monotonicTime() })
        if loadSampler.needsNext { samplePace.sampleNext() }
    }
}
