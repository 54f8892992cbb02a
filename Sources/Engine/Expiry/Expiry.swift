/// Deadlines: expiry is a function of state and time; this file only gives memory back.
///
/// A read never shows a key past its deadline, whether or not it was reclaimed. A sweep walks the partitions in slices
/// and frees what has expired and is stable. Each partition knows the earliest deadline in it, and how well the last
/// sweep paid, so idle partitions cost nothing and a million keys expiring at once are freed in slices that no client
/// notices. While a member is away nothing becomes stable, and the sweep selects keys for `ExpiredRemoval`.
import Base
import CRDT

struct ExpirySweep {
    /// Where in the hash space of which database the sweep goes on.
    var database = 0
    var position: UInt64 = 0
    var isUnderWay = false
    /// When a slice or a reader last looked at an expired key.
    var lookedMilliseconds = Int64.min
    var hasForgotten = false
    /// Seen since the sweep began.
    var earliestSeenMilliseconds = Int64.max
    var visited = 0
    /// Freed, or no longer counted where a member may still lack the deadline.
    var reclaimed = 0
    /// No new sweep before this, and how long the partition rests after one that found little.
    var nextMilliseconds = Int64.min
    var restMilliseconds: Int64 = 100

    static let restMillisecondsMin: Int64 = 100
    static let restMillisecondsMax: Int64 = 10_000
    /// While caches or subscribers wait to hear of expired keys.
    static let heardRestMillisecondsMax: Int64 = 1000
}

extension Partition {
    @inline(__always)
    mutating func insert(_ entry: Entry, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        resurrectedKeys.noteInsert(entry.stamp)
        hang(entry, table, hash)
        if !collections.isEmpty, table >= tables, table < tables + databaseCount {
            noteNeighbours(table - tables, entry.key, hash)
        }
    }

    /// Puts an entry into its table, which has none of that name.
    @inline(__always)
    mutating func hang(_ entry: Entry, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        let before = table.pointee.bucketBytes
        table.pointee.insert(entry, hash, &arena, pages)
        let change = table.pointee.bucketBytes - before
        if change != 0 { countBuckets(change, of: table) }
        if entry.hasDeadline { countDeadline(table, hash, from: false, to: entry.deadlineMilliseconds) }
    }

    mutating func countBuckets(_ bytes: Int, of table: UnsafeMutablePointer<Table>) {
        if collection(of: table) == nil { tableBytes += bytes } else { ownedBytes += bytes }
    }

    mutating func countDeadline(
        _ table: UnsafeMutablePointer<Table>, _ hash: UInt64, from hadDeadline: Bool, to deadline: Int64?
    ) {
        if hadDeadline { table.pointee.volatileCount -= 1 }
        guard let deadline else { return }
        table.pointee.volatileCount += 1
        earliestDeadlineMilliseconds = min(earliestDeadlineMilliseconds, deadline)
        if let collection = collection(of: table), collection.pointee.order == nil, collection.pointee.type == .hash {
            orderFieldDeadlines(of: collection, first: hash)
        }
    }

    /// Frees an entry whose owned memory has passed to another.
    mutating func freeShell(_ entry: Entry) {
        if Self.ownsMemory(entry) { owningEntries -= 1 }
        arena.free(entry.address, entry.allocatedBytes)
    }

    /// Whether this run has freed expired values, which the log still holds.
    public var hasForgottenExpired: Bool { sweep.hasForgotten && !receiver.faults.contains(.replaysFreedValues) }

    /// Forgets an expired key, where every member has it: nothing is sent, every node does the same.
    @inline(never)
    mutating func reclaimExpired(
        _ position: SlotPosition, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64,
        _ context: inout ExecutionContext
    ) {
        if position.entry.kind == .collection, position.entry.collection.pointee.isTouched { return }
        // A command that only reads a hash leaves it as it is.
        let collection = collection(of: table)
        if let collection, !collection.pointee.isTouched { return }
        guard !position.entry.isDrafted, mayReclaim(position.entry, context.nowMilliseconds),
            !keepsExpired(
                of: collection?.pointee.owner ?? position.entry, collection?.pointee.database ?? table - tables)
        else { return }
        context.expiredKeys &+= 1
        sweep.hasForgotten = true
        forget(position, table, hash)
    }

    /// Whether a key that does not exist any more can be forgotten: its past deadline is stable, so no member can
    /// still hold a write that would have moved it. A history goes only as a whole, and once it has settled.
    func mayReclaim(_ entry: Entry, _ nowMilliseconds: Int64) -> Bool {
        if entry.kind == .collection {
            if isStandalone { return entry.collection.isExpired(at: nowMilliseconds) }
            return entry.stamp <= settleCut && entry.collection.isExpired(at: settleCut.unixMilliseconds)
        }
        if entry.isUnsettled, !isStandalone, entry.stamp > settleCut { return false }
        guard let state = entry.unsettledState else {
            return isStandalone || receiver.faults.contains(.reclaimsByClock)
                || entry.stamp <= settleCut && settleCut.unixMilliseconds >= entry.deadlineMilliseconds
        }
        if isStandalone { return !state.exists(at: nowMilliseconds) }
        return state.modified <= settleCut && !state.exists(at: settleCut.unixMilliseconds)
    }

    /// One slice of the sweep: at most `bucketsMax` buckets. Returns whether there is more to do now.
    /// With `mayWrite` the caller has to follow with `removeSelected`.
    public mutating func sweepExpired(
        bucketsMax: Int, mayWrite: Bool = false, _ context: inout ExecutionContext
    ) -> Bool {
        let now = context.nowMilliseconds
        if mayWrite { selectOrphans(at: now) }
        if !sweep.isUnderWay {
            guard earliestDeadlineMilliseconds <= now else { return false }
            let haste =
                isExpiryHeard(&context) ? max(sweep.restMilliseconds - ExpirySweep.heardRestMillisecondsMax, 0) : 0
            guard sweep.nextMilliseconds <= now + haste else { return false }
            sweep.isUnderWay = true
            sweep.database = 0
            sweep.position = 0
            sweep.earliestSeenMilliseconds = .max
            sweep.visited = 0
            sweep.reclaimed = 0
            // Deadlines set from here on lower this again.
            earliestDeadlineMilliseconds = .max
        }
        sweep.lookedMilliseconds = now
        let selects = mayWrite && mayHaveYoungKeys(at: now)
        var left = bucketsMax
        // A hash with expired fields may fill a slice alone.
        while left > 0, removal.selected.count < ExpiredRemoval.fieldsMax {
            while sweep.database < databaseCount, tables[sweep.database].volatileCount == 0,
                collections.expiringHashes == 0 || tables[sweep.database].count == 0
            {
                sweep.database += 1
                sweep.position = 0
            }
            if sweep.database == databaseCount {
                finishSweep(now)
                return false
            }
            let (database, position, selected) = (sweep.database, sweep.position, removal.selected.count)
            sweepBucket(now, &context)
            if selects { _ = selectExpired(.overdue, database, from: position, &context) }
            sweep.reclaimed += removal.selected.count - selected
            left -= 1
        }
        return true
    }

    private mutating func isExpiryHeard(_ context: inout ExecutionContext) -> Bool {
        collectsWrites(0, &context) || context.audience.events.contains(.expired)
    }

    private mutating func sweepBucket(_ now: Int64, _ context: inout ExecutionContext) {
        var expired = InlineArray<16, UInt>(repeating: 0)
        var count = 0
        var earliest = Int64.max
        var visited = 0
        var newlyGone = 0
        var ended: [Entry] = []
        let mayBeContested = collections.mayBeContested
        var lingering: [Entry] = []
        let isHeard = isExpiryHeard(&context)
        let hasExpiringHashes = collections.expiringHashes > 0
        var hashes: [UnsafeMutablePointer<Collection>] = []
        let next = tables[sweep.database].visit(sweep.position) { position in
            if hasExpiringHashes, position.entry.kind == .collection, position.entry.collection.pointee.type == .hash,
                !position.entry.hasDeadline || position.entry.deadlineMilliseconds > now
            {
                hashes.append(position.entry.collection)
            }
            guard position.hasDeadline else { return }
            visited += 1
            let entry = position.entry
            let deadline = entry.deadlineMilliseconds
            if isHeard, deadline <= now, !entry.isGone, entry.isExpired(at: now) { ended.append(entry) }
            if deadline <= now, count < 16, mayReclaim(entry, now), !keepsExpired(of: entry, sweep.database) {
                expired[count] = UInt(bitPattern: entry.address)
                count += 1
                return
            }
            earliest = min(earliest, deadline)
            if deadline <= now, mayBeContested || entry.kind == .collection { lingering.append(entry) }
            // What is gone for another reason stays so.
            if deadline <= now, !entry.isGone, entry.isExpired(at: now) {
                entry.isGone = true
                newlyGone += 1
            }
        }
        changeableTable(sweep.database).pointee.goneCount += newlyGone
        changeableTable(sweep.database).pointee.goneVolatileCount += newlyGone
        for entry in ended { announceExpiry(sweep.database, entry.key, &context) }
        for entry in lingering { sweepLingering(entry, now) }
        for index in 0..<count {
            guard let address = UnsafeMutableRawPointer(bitPattern: expired[index]) else { continue }
            let hash = hash(of: Entry(address: address).key)
            guard let position = tables[sweep.database].find(hash, where: { $0.address == address }) else { continue }
            context.expiredKeys &+= 1
            sweep.hasForgotten = true
            // A client that watched it alive sees that it is gone; one that watched it expired has missed nothing.
            forget(position, changeableTable(sweep.database), hash)
        }
        for collection in hashes {
            let fields = reclaimFields(of: collection, at: now)
            if fields.count > 0 {
                sweep.hasForgotten = true
                announceExpiry(sweep.database, collection.pointee.owner.key, ofFields: true, &context)
            }
            earliest = min(earliest, fields.earliestMilliseconds)
            visited += fields.count
            count += fields.count
        }
        settleTouched(.zero)
        sweep.visited += visited
        sweep.reclaimed += count + newlyGone
        sweep.earliestSeenMilliseconds = min(sweep.earliestSeenMilliseconds, earliest)
        if let next {
            sweep.position = next
        } else {
            sweep.database += 1
            sweep.position = 0
        }
    }

    /// The entry stays past its deadline: a part of a collection may outlive it, or its key may have another type.
    private mutating func sweepLingering(_ entry: Entry, _ now: Int64) {
        if entry.kind == .collection, !entry.isGone, entry.stamp <= settleCut, collections.partlyExpired.count < 1024 {
            let type = entry.collection.pointee.type
            collections.partlyExpired.append(
                DatabaseKey(CellPlace(database: sweep.database, key: entry.key, type: type, part: .whole)))
        }
        guard collections.mayBeContested else { return }
        showWinner(sweep.database, entry.key, hash(of: entry.key), at: now)
        if mayReclaim(entry, now), keepsExpired(of: entry, sweep.database) {
            collections.expiredContests.insert(DatabaseKey(database: sweep.database, key: entry.key.array))
        }
    }

    private mutating func finishSweep(_ now: Int64) {
        sweep.isUnderWay = false
        earliestDeadlineMilliseconds = min(earliestDeadlineMilliseconds, sweep.earliestSeenMilliseconds)
        // A sweep that freed a tenth of what it looked at was worth repeating soon.
        let paid = sweep.reclaimed * 10 >= sweep.visited
        let rest = paid ? sweep.restMilliseconds / 2 : sweep.restMilliseconds * 2
        sweep.restMilliseconds = min(
            max(rest, ExpirySweep.restMillisecondsMin), ExpirySweep.restMillisecondsMax)
        sweep.nextMilliseconds = now + sweep.restMilliseconds
        for database in 0..<databaseCount { changeableTable(database).pointee.shrinkIfSparse(&arena, pages) }
        recountTableBytes()
    }

    /// Goes on moving tables to their new size. Returns whether there is more to do.
    public mutating func moveTables(bucketsMax: Int) -> Bool {
        var isMoving = false
        for database in 0..<databaseCount where tables[database].isMoving {
            changeableTable(database).pointee.move(bucketsMax: bucketsMax, &arena, pages)
            isMoving = isMoving || tables[database].isMoving
            recountTableBytes()
        }
        return isMoving
    }
}
