/// The partition's part in expiry: it counts the deadlines of the entries in its tables, and runs the sweep.
import A2Base
import A2CRDT

extension Partition {
    @inline(__always)
    mutating func insert(_ entry: Entry, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        resurrectedKeys.noteInsert(entry.stamp)
        hang(entry, table, hash)
        if !collections.isEmpty, table >= tables, table < tables + databaseCount {
            noteNeighbours(table - tables, entry.key, hash)
        }
    }

    /// Inserts an entry. The table must not have one of that name.
    @inline(__always)
    mutating func hang(_ entry: Entry, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        let before = table.pointee.bucketBytes
        table.pointee.insert(entry, hash: hash, arena: &arena, pages: pages)
        let change = table.pointee.bucketBytes - before
        if change != 0 { countBuckets(change, of: table) }
        if names != nil { noteName(of: entry, in: table) }
        if entry.hasDeadline { countDeadline(table, hash, from: false, to: entry.deadlineMilliseconds) }
    }

    mutating func countBuckets(_ bytes: Int, of table: UnsafeMutablePointer<Table>) {
        guard collection(of: table) == nil else {
            ownedBytes += bytes
            return
        }
        tableBytes += bytes
        mayResizeTables = true
    }

    mutating func countDeadline(
        _ table: UnsafeMutablePointer<Table>, _ hash: UInt64, from hadDeadline: Bool, to deadline: Int64?
    ) {
        if hadDeadline { table.pointee.volatileCount -= 1 }
        guard let deadline else { return }
        table.pointee.volatileCount += 1
        noteDeadline(deadline, hash: hash, in: collection(of: table))
        if let collection = collection(of: table), collection.pointee.order == nil,
            collection.pointee.type.rules.hasExpiringFields
        {
            collection.orderFieldDeadlines(first: hash, &self)
        }
    }

    @inline(__always)
    mutating func noteDeadline(_ deadline: Int64, hash: UInt64, in collection: UnsafeMutablePointer<Collection>?) {
        deadlines.note(deadline, hash: collection.map { $0.pointee.storage.hash(of: $0.pointee.owner.key) } ?? hash)
    }

    /// A lower bound on the deadlines in the partition. It is not valid while a sweep is under way.
    public var earliestDeadlineMilliseconds: Int64 { mutating get { deadlines.earliestMilliseconds } }

    /// The sweep has nothing to do before this time, unless the partition is written.
    public mutating func nextSweepMilliseconds(_ context: inout ExecutionContext) -> Int64 {
        let sweep = sweep
        return sweep.isUnderWay ? .min : sweep.startMilliseconds(&self, &context)
    }

    /// A lower bound on the deadlines of the partition's keys and fields that is always valid; 0 while a sweep is under
    /// way.
    public var nextExpiryMilliseconds: Int64 { mutating get { sweep.isUnderWay ? 0 : deadlines.earliestMilliseconds } }

    /// Adapts the deadline index to the number of keys; a partition without deadlines gets the smallest index. Call
    /// only while no sweep is under way.
    mutating func resizeDeadlineIndex() {
        let count = deadlines.earliestMilliseconds == .max ? 0 : keyCount
        deadlines.resize(keyCount: count)
    }

    /// Frees an entry without its owned memory, such as a shared block, which has passed to another entry.
    mutating func freeShell(_ entry: Entry) {
        if Self.ownsMemory(entry) { owningEntries -= 1 }
        arena.free(entry.address, entry.allocatedBytes)
    }

    /// Whether this process has freed expired values that the log still holds.
    public var hasForgottenExpired: Bool { sweep.hasForgotten && !faults.contains(.replaysFreedValues) }

    /// Frees an expired key if it is causally stable. Nothing is replicated, because every node does the same.
    @inline(never)
    mutating func reclaimExpired(
        at position: SlotPosition, table: UnsafeMutablePointer<Table>, hash: UInt64, context: inout ExecutionContext
    ) {
        if position.entry.kind == .collection, !position.entry.isClosed, position.entry.collection.pointee.isTouched {
            return
        }
        // An expired field is freed only if the frame changes its hash anyway; a command that only reads leaves the
        // hash as it is.
        let collection = collection(of: table)
        if let collection, !collection.pointee.isTouched { return }
        let database = collection?.pointee.database ?? table - tables
        guard !position.entry.isDrafted, !context.audience.isFollowed(database),
            causal.mayReclaim(position.entry, context.nowMilliseconds),
            !keepsExpired(of: collection?.pointee.owner ?? position.entry, database)
        else { return }
        context.expiredKeys &+= 1
        sweep.hasForgotten = true
        forget(position, table, hash)
    }

    func noteOrphan(_ place: CellPlace, modified: Stamp) { removal.noteOrphan(place, modified: modified, causal) }

    /// See `ExpirySweep.step`.
    public mutating func sweepExpired(bucketsMax: Int, mayWrite: Bool = false, _ context: inout ExecutionContext)
        -> Bool
    {
        let sweep = sweep
        return sweep.step(&self, bucketsMax: bucketsMax, mayWrite: mayWrite, &context)
    }

    /// Lets the next slice begin a sweep, however recent the last one is.
    public func endSweepPause() { sweep.endPause() }

    /// The mean deadline of a database's keys that have one, nil while none is known.
    public func meanDeadlineMilliseconds(database: Int) -> Int64? {
        let mean = tables[database].meanDeadlineMilliseconds
        return mean == 0 || volatileCount(database: database) == 0 ? nil : mean
    }

    public mutating func sampleDeadlines(nowMilliseconds: Int64) {
        sample.step(UnsafeMutableBufferPointer(start: tables, count: databaseCount), nowMilliseconds)
    }

    /// Shrinks sparse tables, and continues resizing. Returns whether work remains.
    public mutating func moveTables(bucketsMax: Int) -> Bool {
        guard mayResizeTables else { return false }
        mayResizeTables = false
        for database in 0..<databaseCount {
            changeableTable(database).pointee.move(bucketsMax: bucketsMax, &arena, pages)
            changeableTable(database).pointee.shrinkIfSparse(&arena, pages)
            if tables[database].isMoving { mayResizeTables = true }
        }
        recountTableBytes()
        if !sweep.isUnderWay { resizeDeadlineIndex() }
        return mayResizeTables
    }
}
