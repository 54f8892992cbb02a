/// Runs the commands of a request on a keyspace's partition, with the same `Executor` that serves CRDT keys.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import A2Remote
import Synchronization

public final class RequestExecutor {
    enum Result {
        /// `kept`, if set, is the shorter outcome that is stored for a retry: it ends with the last item that may have
        /// written.
        case finished(Outcome, kept: Outcome? = nil)
        case blocked(Waiter)
    }

    let node: Node
    var executor: Executor
    /// The frames written since the last entry.
    let frames = FrameBatch()
    public var faults = StrongFaults.injected
    /// This node's wall clock is ahead of the cluster's time, by which the keyspace in use translates its deadlines.
    var distrustsClock = false
    /// See `RunnerOrder.noteFullVoter`.
    var fullVoter: UInt8?
    private let client: ScratchClient
    private var body = BodyReader()
    private var replies = ByteBuffer()
    private let restorer: SessionRestorer
    /// The version vector of the stored libraries, as last read.
    private var codeVersions = VersionVector()
    private var state: KeyspaceState?
    private let sliceTicks: UInt64

    /// A request is split once its replies reach this size. A few kilobytes of commands can ask for gigabytes, from a
    /// client that reads none of them.
    private static var splitBytes: Int { workLimit(4 << 20, small: 8) }
    /// The replies of reads before a write are logged with it. Beyond this, the write begins a new request.
    private static let keptReadBytesMax = 32 << 10
    private static let sliceMicroseconds = 20_000

    public init(node: Node, locking: PartitionLocks, statistics: LoopStatistics, random: SeededRandom) {
        self.node = node
        restorer = SessionRestorer(node)
        executor = Executor(node: node, locking: locking, statistics: statistics, random: random, batch: frames)
        sliceTicks = node.statistics.tickRate.ticks(microseconds: Self.sliceMicroseconds)
        client = ScratchClient(limitedBy: node)
    }

    var context: UnsafeMutablePointer<ExecutionContext> { executor.context }

    func enter(_ state: KeyspaceState, _ scope: KeyspaceScope) {
        executor.partitions = PartitionArray(first: state.partition, strideBytes: 0)
        executor.keyspaces.scope = scope
        executor.longScripts = .inKeyspace(scope.keyspace.id, .script)
        state.setClock(of: context)
        // Copy `audience` into a variable, because using it directly crashes the compiler under ThreadSanitizer.
        let audience = context.pointee.audience
        if audience[.changeFeeds] == scope.feeds.isEmpty { audience[.changeFeeds].toggle() }
        self.state = state
    }

    /// Commits what `body` writes to the keyspace in use as one frame.
    func visit<Value>(_ body: (PartitionVisit) -> Value) -> Value {
        let result = body(PartitionVisit(partition: executor.partitions[0], context: context, bucketsMax: .max))
        executor.commitOne(0)
        return result
    }

    /// Detaches the executor from the current keyspace, which another thread may use next.
    func leave() {
        invariant(frames.bytes.isEmpty, "frames of a keyspace are in no entry")
        executor.partitions = node.partitions
        executor.keyspaces.scope = nil
        state = nil
        distrustsClock = false
        fullVoter = nil
    }

    var ticks: UInt64 { executor.locking.ticks() }

    /// Whether the time slice is over. A request and a batch end then, so that their replies are sent and the rest can
    /// be cancelled.
    func hasUsedSlice(sinceTicks start: UInt64) -> Bool { ticks &- start > sliceTicks }

    /// Whether one of the request's commands scans a range of keys, and so needs the index of key names. Commands
    /// inside scripts are not seen.
    func scansRange(_ request: StrongRequest) -> Bool {
        var isFound = false
        request.body.withView { bytes in
            body.begin(bytes)
            while !isFound, let item = body.nextItem() {
                for _ in 0..<item.commandCount {
                    body.withNextCommand { command, _ in isFound = isFound || command?.pointee.reach == .range }
                }
            }
        }
        return isFound
    }

    /// Reads from the tier, in one request, the values of all keys that the requests name, and waits for them. Call
    /// after `enter`.
    func fetchColdValues(for requests: [QueuedRequest]) -> ColdFetch? {
        guard let state, state.partition.pointee.coldBytes > 0 else { return nil }
        var cold = ColdRequest(bytesMax: RequestMemory.bytesMin)
        for queued in requests where queued.request.intent == .run && !cold.isFull {
            queued.request.body.withView { bytes in
                body.begin(bytes)
                while let item = body.nextItem() {
                    for _ in 0..<item.commandCount {
                        body.withNextCommand { command, arguments in
                            guard let command else { return }
                            executor.addColdKeys(of: command, arguments, database: state.definition.database, to: &cold)
                        }
                    }
                }
            }
        }
        return node.memory.tier?.fetch(cold)
    }

    // MARK: Code

    func hasLibraries(for request: StrongRequest) -> Bool {
        if codeVersions.covers(request.context.codeVersions) { return true }
        executor.locking.acquire(StoredCode.partition)
        codeVersions = node.partitions[StoredCode.partition].pointee.versions
        executor.locking.release(StoredCode.partition)
        return codeVersions.covers(request.context.codeVersions)
    }

    // MARK: Running

    /// Runs the request's commands. `watch` is the token under which the request slot watches keys here, and is updated
    /// by WATCH and EXEC. `ballot` is the owner's, or nil for a stale read of a committed state.
    func run(_ request: StrongRequest, _ id: RequestID, watch: inout WatchToken?, ballot: Ballot?) -> Result {
        let session = client.session
        let reply = client.reply
        session.pointee = Session(id: id.slotKey, isAuthenticated: true)
        session.pointee.strong.isHosted = true
        session.pointee.strong.distrustsClock = distrustsClock
        session.pointee.keyMigration = request.keyMigration
        if request.reportsReads { session.pointee.tracking = Tracking() }
        executor.monitoredCalls = request.context.reportsCalls ? [] : nil
        session.pointee.strong.isShortOfMemory =
            request.isOriginFull || fullVoter != nil || node.memory.isFullForStrongKeys
        guard restorer.restore(request.context, to: session, reply: reply) else {
            return .finished(.refused(Array("NOPERM the keyspace's owner cannot read this user's rules".utf8)))
        }
        replies.removeAll()
        defer { reply.pointee.removeAll(release: ReplyWriter.release) }
        var run = ItemRun(token: request.watch, ballot: ballot, mayWrite: request.mayWrite)
        if request.mayWrite { run.diskRefusal = node.refusal(ofLoggedBytes: request.body.count, isStrong: true) }
        executor.startTiming()
        let kept = request.body.withView { runItems($0, maySplit: request.maySplit, run: &run, watch: &watch) }
        if let waiter = run.waiter { return .blocked(waiter) }
        defer { replies.removeAll() }
        if reply.pointee.hasOverflowed { return .finished(.overflowed) }
        let outcome = Outcome.done(replies: replies.array, watch: run.token)
        guard request.mayWrite, request.maySplit, kept.byteCount < replies.count else { return .finished(outcome) }
        return .finished(outcome, kept: .done(replies: replies.view.slice(0, kept.byteCount).array, watch: kept.token))
    }

    /// Runs the request's items, stopping early if `maySplit` allows. Returns the length of the replies and the watch
    /// token as they were after the last item that may have written, and so must not run again.
    private func runItems(_ bytes: ByteView, maySplit: Bool, run: inout ItemRun, watch: inout WatchToken?)
        -> (byteCount: Int, token: WatchToken?)
    {
        let start = maySplit ? ticks : 0
        var kept = (byteCount: 0, token: run.token)
        var readBytes = 0
        body.begin(bytes)
        while run.waiter == nil, let item = body.nextItem() {
            let stopsAtWrite = maySplit && run.mayWrite && readBytes > Self.keptReadBytesMax
            let before = replies.count
            var isWrite = item.isTransaction
            if isWrite, stopsAtWrite { break }
            body.read(
                item, session: client.session, reply: client.reply,
                holdsWatch: watch != nil && watch == run.token || faults.contains(.passesUnknownWatch),
                endWatch: { endWatch(&run, &watch) },
                refusal: { [mayWrite = run.mayWrite, disk = run.diskRefusal] in refusal(of: $0, mayWrite, disk: disk) },
                perform: { step, command, arguments in
                    isWrite = isWrite || command?.pointee.flags.mayWrite != false
                    if !isWrite || !stopsAtWrite { perform(step, command, arguments, run: &run, watch: &watch) }
                })
            if isWrite, stopsAtWrite { break }
            collectReply(after: before)
            if isWrite { kept = (replies.count, run.token) } else { readBytes += replies.count - before }
            if maySplit, replies.count >= Self.splitBytes || hasUsedSlice(sinceTicks: start) { break }
        }
        return kept
    }

    /// Returns the script calls and read keys of the last request.
    func takeDetails() -> RunDetails {
        var details = RunDetails(calls: executor.monitoredCalls.take() ?? [])
        if let scope = executor.keyspaces.scope, !scope.readKeys.isEmpty {
            details.readKeys = exchange(&scope.readKeys, with: []).sorted { $0.lexicographicallyPrecedes($1) }
        }
        return details
    }

    /// Publishes the counters, maintains the scripts, and frees the buffers that a large request has grown. Call ten
    /// times a second.
    public func tick() {
        executor.publishCounters()
        executor.maintainScripts()
        replies.shrink(to: 1 << 16)
        client.reply.pointee.buffer.shrink(to: 1 << 16)
        frames.bytes.shrink(to: 1 << 20)
    }

    private struct ItemRun {
        /// The client's watch as its origin knows it.
        var token: WatchToken?
        let ballot: Ballot?
        let mayWrite: Bool
        /// Set if the request is larger than the free space of the disk.
        var diskRefusal: CommandError?
        var waiter: Waiter?
    }

    private func collectReply(after start: Int) {
        let reply = client.reply
        if reply.pointee.hasOverflowed { return }
        if reply.pointee.isContiguous {
            replies.appendCounted(reply.pointee.buffer.view)
            reply.pointee.buffer.removeAll()
        } else {
            replies.appendCounted(reply.pointee.takeAll())
        }
        // The client would be disconnected for this reply, so no voter has to keep it.
        if case let limit = node.cluster.keyspaces.replyBytesMax, limit > 0, replies.count - start > limit,
            !client.session.pointee.address.isEmpty
        {
            reply.pointee.markOverflowed()
        }
        if replies.count > RequestMemory.bytesMin,
            replies.count > min(RequestMemory(node).temporaryBytesMax, BodyReader.bytesMax / 2)
        {
            reply.pointee.markOverflowed()
        }
    }

    private func refusal(of command: Command.Reference, _ mayWrite: Bool, disk: CommandError?) -> CommandError? {
        guard command.pointee.reach != .thisNode, command.pointee.reach != .crdtKeys,
            mayWrite || !command.pointee.flags.mayWrite
        else { return .unsupportedElsewhere }
        guard command.pointee.flags.contains(.denyOutOfMemory) else { return nil }
        guard fullVoter != nil || node.memory.isFullForStrongKeys else { return disk }
        node.memory.countRefusedWrite()
        guard let fullVoter else { return .outOfMemory }
        return .built(
            "OOM node \(fullVoter), a voter of this keyspace, is full, and too few others have room: delete keys, or "
                + "raise its memory-limit")
    }

    private func perform(
        _ step: BodyReader.Step, _ command: Command.Reference?, _ arguments: Arguments, run: inout ItemRun,
        watch: inout WatchToken?
    ) {
        let session = client.session
        switch step {
        case .refuse(let error): return executor.refuse(error, client.reply, of: .init(command, session))
        case .beginWatch:
            guard let ballot = run.ballot, let state else { return executor.refuse(.noQuorum, client.reply) }
            state.watchCount += 1
            watch = WatchToken(ballot: ballot, counter: state.watchCount)
            run.token = watch
        case .runGuarded: session.pointee.watchedPartitions = PartitionSet(0)
        case .run: break
        }
        if let command { run.waiter = execute(command, arguments) }
        // The watch belongs to the request slot, and outlives this session.
        session.pointee.watchedPartitions = PartitionSet()
        if case .runGuarded = step { endWatch(&run, &watch) }
        // Index only while the sweep is allowed, because indexing can also find that a key has expired.
        if run.mayWrite, node.memory.sweepsExpired.load(ordering: .relaxed) { executor.indexWrittenKeys() }
        serveChangedKeys()
    }

    /// Returns the waiter if the command has blocked.
    private func execute(_ command: Command.Reference, _ arguments: Arguments) -> Waiter? {
        let session = client.session
        let reply = client.reply
        context.pointee.leavesAccessAlone = session.pointee.isNoTouch && !command.pointee.flags.contains(.touches)
        defer { context.pointee.leavesAccessAlone = false }
        switch executor.run(command, arguments, reply: reply, session: session) {
        case .walk(let walk):
            walk.partitionCount = 1
            executor.partitions[0].pointee.exportOwnStamps()
            while !executor.stepWalk(walk, bucketsMax: .max) {
                if let request = walk.wantedValues.take() { walk.fetch = node.memory.tier?.fetch(request) }
            }
            executor.finishWalk(walk, command, arguments, reply: reply, session: session)
        case .block(let waiter): return waiter
        case .host(.migrate(let request)): reply.pointee.bulk(bytes: request.encodedRound)
        case .host(.exportKeyspace(let id, let piece)): export(piece: piece, of: id)
        case .none, .exec, .watch, .unwatch, .rollBack: break
        case .host, .hostList, .handOver, .awaitTokens, .close:
            // These commands need an event loop, so refuse them. Discard any partial reply, which would be read as the
            // reply of the next command.
            reply.pointee.removeAll(release: ReplyWriter.release)
            executor.refuse(.unsupportedElsewhere, reply)
        }
        // A2.SCAN names no key, so the executor has not closed the collections that it has read.
        if !command.pointee.hasKeys { executor.partitions[0].pointee.closeEmptyDraft() }
        return nil
    }

    private func export(piece: Int64, of id: Int64) {
        guard let state else { return executor.refuse(.noQuorum, client.reply) }
        let reply = client.reply
        let time = (state.time, state.offsetMilliseconds)
        do { try state.exports.write(piece: piece, of: id, time: time, on: node, to: &reply.pointee) } catch {
            executor.refuse(error, reply)
        }
    }

    private func endWatch(_ run: inout ItemRun, _ watch: inout WatchToken?) {
        unwatch(client.session.pointee.id, &watch)
        run.token = nil
    }

    func unwatch(_ slotKey: UInt64, _ watch: inout WatchToken?) {
        if watch.take() != nil { executor.partitions[0].pointee.unwatch(client: slotKey) }
    }

    /// Runs the blocked commands of keys that have changed without a push, as by a flush or an expiry.
    func serveChangedKeys() {
        while let scope = executor.keyspaces.scope, !scope.changedKeys.isEmpty {
            for key in exchange(&scope.changedKeys, with: []) { executor.look(at: key, with: PartitionSet()) }
        }
    }
}
