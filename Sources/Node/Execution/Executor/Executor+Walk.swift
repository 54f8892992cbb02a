/// Commands that scan every partition, and a partition's background work. Both run in slices between other commands.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

extension Executor {
    /// A slice of this many buckets takes about 100 µs.
    public static var walkBucketsMax: Int { 256 }

    /// Visits the walk's next partition once. Returns whether the walk is done.
    public mutating func stepWalk(_ walk: Walk, bucketsMax: Int) -> Bool {
        guard let index = walk.partition else { return true }
        if reserved.contains(index) { return walk.passParked() && walk.partition == nil }
        let start = locking.ticks()
        locking.acquire(index)
        var visit = PartitionVisit(partition: partitions[index], context: context, bucketsMax: bucketsMax)
        walk.visit(&visit)
        commitOne(index)
        locking.release(index)
        if keyspaces.scope == nil { spillIfPressed() }
        walk.uncountedTicks? &+= locking.ticks() &- start
        return walk.partition == nil
    }

    /// Writes the reply of a walk that is done.
    public mutating func finishWalk(
        _ walk: Walk, _ command: Command.Reference, _ arguments: Arguments,
        reply: UnsafeMutablePointer<ReplyWriter>, session: UnsafeMutablePointer<Session>
    ) {
        var call = Invocation(
            arguments: arguments, command: command, reply: reply, session: session, context: context,
            partitions: partitions, node: node)
        if command.pointee.flags.mayWrite { session.pointee.tokens.written = .all }
        startTiming()
        finish(walk, &call)
    }

    /// Writes the walk's reply, and counts its command if that was deferred. The time since the last command, or since
    /// `startTiming`, is charged to the walk too.
    mutating func finish(_ walk: Walk, _ call: inout Invocation) {
        walk.finish(&call)
        let start = ticksAtStart
        startTiming()
        if let ticks = walk.uncountedTicks.take() { count(&call, ticks: ticks &+ (ticksAtStart &- start)) }
    }

    /// One slice of a partition's background work: frees expired keys, settles stable history, resizes tables,
    /// refreshes search indexes, and compacts memory. Returns whether more is ready.
    public mutating func maintain(_ index: Int, bucketsMax: Int) -> Bool {
        if reserved.contains(index) { return false }
        locking.acquire(index)
        removeOverruledValues(index)
        writeAmendments(index)
        removeStrayEdits(index)
        let writes = !partitions[index].pointee.isStandalone && !node.isLoading && mayWrite(in: index)
        // DEBUG SET-ACTIVE-EXPIRE 0 leaves expired keys where they are; no reader sees them either way.
        // A node that is still loading does not know whether its cluster follows a Redis, and must keep them.
        let sweeps =
            node.memory.sweepsExpired.load(ordering: .relaxed) && !node.isLoading
            && partitions[index].pointee.sweepExpired(bucketsMax: bucketsMax, mayWrite: writes, &context.pointee)
        removeSelected(index)
        partitions[index].pointee.settleWhatIsStable(&context.pointee)
        let drops = partitions[index].pointee.dropSpentResets(hasAllOwnWrites: writes, &context.pointee)
        let moves = partitions[index].pointee.moveTables(bucketsMax: bucketsMax)
        let frees = partitions[index].pointee.freeAbandoned(bucketsMax: bucketsMax)
        let indexes = maintainIndexes(index, bucketsMax: bucketsMax)
        let compacts = !sweeps && partitions[index].pointee.compact(stepsMax: bucketsMax)
        node.memory.report(partitions[index])
        if node.memory.hasTier, !node.memory.isAbove(.upkeep) {
            SpillSampler.measure(partitions[index], context.pointee)
        }
        node.memory.reportArena(partitions[index])
        if case let count = exchange(&partitions[index].pointee.claims.uncheckedCount, with: 0), count > 0 {
            node.health.conflicts.noteUnchecked(count, now: node.process.monotonicTime())
        }
        partitions[index].pointee.sampleDeadlines(nowMilliseconds: context.pointee.nowMilliseconds)
        let hasMore = sweeps || drops || moves || frees || indexes || compacts
        if !hasMore {
            node.health.bigKeys.step(
                in: partitions[index], databaseCount: node.clientDatabaseCount, dataBytes: node.memory.dataBytes)
        }
        if !node.isLoading, node.memory.sweepsExpired.load(ordering: .relaxed) {
            node.health.queues.look(in: partitions[index], context: context) { [node] in
                node.process.monotonicTime()
            }
        }
        notifyListeners()
        node.listeners[index].tick(nowMilliseconds: context.pointee.nowMilliseconds, node)
        locking.release(index)
        return hasMore
    }

    /// The Unix time at which the partition next needs `maintain` if nothing changes it; `.min` if it needs it now.
    public func urgentMaintenanceMilliseconds(_ index: Int) -> Int64 {
        if reserved.contains(index) { return .min }
        return sliceUnlessParked(of: index) {
            node.listeners[index].stalled.isEmpty
                ? partitions[index].pointee.nextSweepMilliseconds(&context.pointee) : .min
        } ?? .min
    }

    private func maintainIndexes(_ index: Int, bucketsMax: Int) -> Bool {
        let visit = PartitionVisit(partition: partitions[index], context: context, bucketsMax: bucketsMax)
        defer { partitions[index].pointee.closeEmptyDraft() }
        return visit.maintainIndexes(on: node)
    }

    private mutating func removeStrayEdits(_ index: Int) {
        guard partitions[index].pointee.hasStrayEditsDue(context.pointee), !node.isLoading, mayWrite(in: index) else {
            return
        }
        partitions[index].pointee.removeStrayEdits(&context.pointee, find: strayEdits(ofDocument:))
        commitOne(index)
    }

    public var takesWrites: Bool { node.shutGate == nil && !node.isLoading }

    /// Writes the frames that remove the selected expired cells, and returns the number of cells. The partition must be
    /// locked.
    @discardableResult
    mutating func removeSelected(_ index: Int) -> Int {
        var removed = 0
        let removal = partitions[index].pointee.removal
        while case let count = removal.removeSelected(from: &partitions[index].pointee, &context.pointee), count > 0 {
            commitOne(index)
            removed += count
        }
        return removed
    }
}
