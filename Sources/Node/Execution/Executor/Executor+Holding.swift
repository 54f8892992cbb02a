/// Runs commands that may need more partitions than they declare, and avoids those that another thread has reserved.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

/// Why a run must be rolled back.
enum Interruption {
    /// The run needs these partitions, which another thread holds.
    case missing(PartitionSet)
    case takesLong
    case failed(CommandError)
    /// A script without KEYS belongs to a strong keyspace; see `StrongSession.Redirect`.
    case redirected
}

/// Work deferred until a partition is no longer reserved.
enum Errand {
    case unwatch(client: UInt64)
    case removeWaiter(WaitedKey)
}

extension Executor {
    /// Locks partitions while `body` writes into a draft, then commits. If `body` needs others that are locked, it is
    /// rolled back and retried with them. Returns nil when done, or the partitions with which the script thread must
    /// run the work instead.
    ///
    /// `isOneCommand` says that `body` runs one command with one key. That is atomic without a draft, which would copy
    /// the value and write it a second time. A draft is then used only if clients are blocked on keys of these
    /// partitions.
    mutating func runHolding(
        _ named: PartitionSet, isOneCommand: Bool = false, reply: UnsafeMutablePointer<ReplyWriter>,
        session: UnsafeMutablePointer<Session>,
        body: (inout Self) -> Void
    ) -> PartitionSet? {
        let mark = reply.pointee.mark
        let database = session.pointee.database
        let version = reply.pointee.protocolVersion
        // Save the user for a rollback, because EXEC may run an AUTH.
        let user = session.pointee.user
        held = partitions.holding(named)
        for round in 1... {
            if held.intersects(reserved) { return held }
            held.forEach { locking.acquire($0) }
            context.pointee.drafts = !isOneCommand
            if isOneCommand { held.forEach { if partitions[$0].pointee.hasWaiters { context.pointee.drafts = true } } }
            if parksPartitions { parkHeld() }
            if context.pointee.drafts { rehearse(session, reply, body) } else { body(&self) }
            if parksPartitions { node.parked.remove(held) }
            guard var interruption = interruption.take() else { break }
            if !context.pointee.drafts, case .failed(let error) = interruption {
                reply.pointee.truncate(to: mark)
                if requestsRoom(after: error) {
                    commitHeld()
                    return held
                }
                refuse(error, reply, of: .init(nil, session))
                break
            }
            assert(context.pointee.drafts, "a command without a draft cannot be repeated")
            undo(held, reply, to: mark)
            endGrant()
            session.pointee.database = database
            session.pointee.user = user
            reply.pointee.protocolVersion = version
            held.forEach { locking.release($0) }
            if case .failed(let error) = interruption, requestsRoom(after: error) { interruption = .takesLong }
            switch interruption {
            case .missing(let missing): held = round < Self.roundsMax ? held.union(missing) : .all
            case .takesLong: return held
            case .redirected: return nil
            case .failed(let error):
                refuse(error, reply, of: .init(nil, session))
                return nil
            }
        }
        session.pointee.tokens.written.formUnion(held)
        commitHeld()
        return nil
    }

    /// After this many attempts, `runHolding` locks all partitions, so that the next attempt lacks none.
    private static var roundsMax: Int { 3 }

    /// Tries to lock the partition. It never waits, so lock order does not matter.
    @inline(__always)
    mutating func tryToHold(_ partition: Int) -> Bool {
        if held.contains(partition) { return true }
        guard !reserved.contains(partition), locking.tryAcquire(partition) else { return false }
        held.insert(partition)
        if parksPartitions { node.parked.insert(partitions[partition]) }
        return true
    }

    /// Tries to lock several partitions. If one is busy, sets `interruption` and returns false.
    mutating func take(_ named: PartitionSet) -> Bool {
        var holdsAll = true
        partitions.holding(named).forEach { holdsAll = holdsAll && tryToHold($0) }
        if !holdsAll { interruption = .missing(named) }
        return holdsAll
    }

    /// The most elements that a command may copy on an event loop. Copying them takes about 20 ms.
    private static var copiedElementsMax: Int { 16_384 }

    /// Whether a command that `copiesElements` would stall this loop's other clients. Its partitions must be locked.
    func takesTooLong(_ call: borrowing Invocation) -> Bool {
        longScripts == .handOver && StorePlan.elements(of: call) > Self.copiedElementsMax
    }

    // MARK: partitions held by a long script or a long merge

    /// Also fails for a partition that this executor keeps out of.
    @inline(__always)
    public func acquireUnlessParked(_ partition: Int) -> Bool {
        !reserved.contains(partition) && acquireToRead(partition)
    }

    /// Locks a partition unless it is parked. The caller may do no more than a client could between two slices of a merge.
    @inline(__always)
    func acquireToRead(_ partition: Int) -> Bool {
        locking.acquire(partition) { node.parked.contains(partition) }
    }

    @inline(never)
    func parkHeld() {
        held.forEach { node.parked.insert(partitions[$0]) }
        probe("a long command has parked its partitions")
    }

    /// Runs `merge` with the partition parked, if this executor parks partitions. The partition must be locked.
    @inline(__always)
    func parking<Result>(_ partition: Int, _ merge: () -> Result) -> Result {
        guard parksPartitions else { return merge() }
        node.parked.insert(partitions[partition])
        probe("a long merge has parked its partition")
        let result = merge()
        node.parked.remove(PartitionSet(partition))
        return result
    }

    /// The partitions that are parked, or that this executor keeps out of.
    public var busyPartitions: PartitionSet { reserved.union(node.parked.partitions) }

    public func isBusy(_ partition: Int) -> Bool { reserved.contains(partition) || node.parked.contains(partition) }

    /// Like `slice`, but returns nil for a busy partition.
    public func sliceUnlessParked<Result>(of partition: Int, _ body: () -> Result) -> Result? {
        guard acquireUnlessParked(partition) else { return nil }
        defer { locking.handOver(partition) }
        return body()
    }

    /// Returns `locked()` with the partition locked, or `parked` of its summary if the partition is parked.
    @inline(__always)
    func read<Fact>(_ partition: Int, parked: (ParkedPartitions.Summary) -> Fact, locked: () -> Fact) -> Fact {
        while !acquireToRead(partition) {
            if let summary = node.parked[partition] { return parked(summary) }
        }
        // A `defer` is not specialized here, and would look up type metadata in each call.
        let fact = locked()
        locking.release(partition)
        return fact
    }

    /// Sets the partitions that this executor must not lock, and retries the work that was deferred for the former set.
    public mutating func keepOut(of partitions: PartitionSet) {
        reserved = partitions
        for (partition, errand) in exchange(&errands, with: []) { run(errand, in: partition) }
    }

    mutating func run(_ errand: Errand, in partition: Int) {
        if reserved.contains(partition) { return errands.append((partition, errand)) }
        locking.acquire(partition)
        switch errand {
        case .unwatch(let client): partitions[partition].pointee.unwatch(client: client)
        case .removeWaiter(let key): listeners(partition).removeWaiter(from: key)
        }
        locking.release(partition)
    }
}
