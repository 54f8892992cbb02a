/// The expiry sweep. Expiry is a function of state and time, so the sweep only reclaims memory and notifies listeners.
///
/// A read never returns a key past its deadline, reclaimed or not. The sweep scans partitions in slices and frees keys
/// that are expired and causally stable. It visits only the ranges that the `DeadlineIndex` shows as due, and rests
/// longer after a sweep that found little. While a member is unreachable nothing becomes stable, and the sweep selects
/// keys for `ExpiredRemoval`.
import A2Base
import A2CRDT

final class ExpirySweep {
    /// The sweep's cursor: a range of hashes, which is nil between sweeps, and a database and a position in that range.
    private var range: ClosedRange<UInt64>?
    private var database = 0
    private var position: UInt64 = 0
    /// When the sweep last ran a slice, or a reader last found an expired key. A key that had expired by then stays
    /// flagged as gone, because listeners may have been notified.
    var lookedMilliseconds = Int64.min
    var hasForgotten = false
    /// The number of keys visited since the sweep began.
    private var visited = 0
    /// The number of keys and fields that this sweep has freed, selected for `ExpiredRemoval`, or only flagged as gone
    /// because they cannot be freed yet.
    private var reclaimed = 0
    /// The earliest time for the next sweep. `restMilliseconds` is the pause between sweeps, which doubles after one
    /// that found little.
    private var nextMilliseconds = Int64.min
    private var restMilliseconds: Int64 = 100

    private static let restMillisecondsMin: Int64 = 100
    private static let restMillisecondsMax: Int64 = 10_000
    /// The maximum pause while tracking clients or subscribers need expiry notifications.
    private static let heardRestMillisecondsMax: Int64 = 1000

    var isUnderWay: Bool { range != nil }

    /// When the next sweep begins, unless the partition is written or clients begin to listen for expiries.
    func startMilliseconds(_ partition: inout Partition, _ context: inout ExecutionContext) -> Int64 {
        let due = partition.earliestDeadlineMilliseconds
        guard due < nextMilliseconds else { return due }
        let haste = isExpiryHeard(&partition, &context) ? max(restMilliseconds - Self.heardRestMillisecondsMax, 0) : 0
        return max(due, nextMilliseconds - haste)
    }

    func endPause() { nextMilliseconds = .min }

    /// One slice of the sweep: at most `bucketsMax` buckets. Returns whether there is more to do now.
    /// With `mayWrite` the caller has to follow with `removeSelected`.
    func step(
        _ partition: inout Partition, bucketsMax: Int, mayWrite: Bool = false, _ context: inout ExecutionContext
    ) -> Bool {
        let now = context.nowMilliseconds
        if context.audience.followedDatabases == .max { return false }
        if mayWrite, partition.removal.hasOrphans { selectOrphans(&partition, at: now) }
        if !isUnderWay {
            guard startMilliseconds(&partition, &context) <= now else { return false }
            visited = 0
            reclaimed = 0
            partition.resizeDeadlineIndex()
            beginRange(from: 0, partition.deadlines, now)
        }
        lookedMilliseconds = now
        let selects = mayWrite && partition.causal.mayHaveYoungKeys(at: now)
        var left = bucketsMax
        // A hash with expired fields may fill a slice alone.
        while left > 0, partition.removal.selected.count < ExpiredRemoval.fieldsMax {
            guard let range else {
                finish(now)
                return false
            }
            while database < partition.databaseCount, partition.tables[database].volatileCount == 0,
                partition.collections.expiringHashes == 0 || partition.tables[database].count == 0
            {
                database += 1
                position = range.lowerBound
            }
            if database == partition.databaseCount {
                self.range = nil
                if range.upperBound < .max { beginRange(from: range.upperBound + 1, partition.deadlines, now) }
                if isUnderWay { left -= 1 }
                continue
            }
            let sweptDatabase = database
            let start = position
            let selected = partition.removal.selected.count
            sweepBucket(of: range, &partition, now, &context)
            if selects {
                _ = partition.removal.selectExpired(
                    in: &partition, selection: .overdue, database: sweptDatabase, from: start,
                    through: range.upperBound, context: &context)
            }
            reclaimed += partition.removal.selected.count - selected
            left -= 1
        }
        return true
    }

    /// Not inlined, because the call copies the partition.
    @inline(never)
    private func selectOrphans(_ partition: inout Partition, at now: Int64) {
        partition.removal.selectOrphans(partition, at: now)
    }

    private func beginRange(from start: UInt64, _ deadlines: borrowing DeadlineIndex, _ now: Int64) {
        range = deadlines.firstDue(from: start, at: now)
        guard let range else { return }
        deadlines.clear(range)
        database = 0
        position = range.lowerBound
    }

    private func isExpiryHeard(_ partition: inout Partition, _ context: inout ExecutionContext) -> Bool {
        partition.collectsWrites(0, &context) || context.audience.events.contains(.expired)
    }

    private func sweepBucket(
        of range: ClosedRange<UInt64>, _ partition: inout Partition, _ now: Int64, _ context: inout ExecutionContext
    ) {
        if context.audience.isFollowed(database) {
            // No key is freed while the database follows a Redis server. Keep the bucket due, for when that has ended.
            partition.deadlines.note(now, hash: position)
            return advance(
                to: partition.tables[database].visit(position, through: range.upperBound) { _ in }, in: range)
        }
        var expired = InlineArray<16, UInt>(repeating: 0)
        var count = 0
        var earliest = Int64.max
        var visited = 0
        var newlyGone = 0
        var ended: [Entry] = []
        let mayBeContested = partition.collections.mayBeContested
        var lingering: [Entry] = []
        let isHeard = isExpiryHeard(&partition, &context)
        let hasExpiringHashes = partition.collections.expiringHashes > 0
        var hashes: [UnsafeMutablePointer<Collection>] = []
        let next = partition.tables[database].visit(self.position, through: range.upperBound) { position in
            if hasExpiringHashes, !position.entry.isClosed, position.entry.valueType.rules.hasExpiringFields,
                !position.entry.hasDeadline || position.entry.deadlineMilliseconds > now
            {
                hashes.append(position.entry.collection)
            }
            guard position.hasDeadline else { return }
            visited += 1
            let entry = position.entry
            let deadline = entry.deadlineMilliseconds
            if isHeard, deadline <= now, !entry.isGone, entry.isExpired(at: now) { ended.append(entry) }
            if deadline <= now, count < 16, partition.causal.mayReclaim(entry, now),
                !partition.keepsExpired(of: entry, database)
            {
                expired[count] = UInt(bitPattern: entry.address)
                count += 1
                return
            }
            earliest = min(earliest, deadline)
            if deadline <= now, mayBeContested || entry.kind == .collection { lingering.append(entry) }
            // An entry that is already flagged as gone keeps its flag.
            if deadline <= now, !entry.isGone, entry.isExpired(at: now) {
                entry.isGone = true
                newlyGone += 1
            }
        }
        partition.changeableTable(database).pointee.goneCount += newlyGone
        partition.changeableTable(database).pointee.goneVolatileCount += newlyGone
        for entry in ended { partition.announceExpiry(database, entry.key, &context) }
        for entry in lingering { sweepLingering(&partition, entry, now) }
        for index in 0..<count { reclaim(expired[index], &partition, &context) }
        for collection in hashes {
            let fields = collection.reclaimFields(at: now, &partition)
            if fields.count > 0 {
                hasForgotten = true
                partition.announceExpiry(database, collection.pointee.owner.key, ofFields: true, &context)
            }
            earliest = min(earliest, fields.earliestMilliseconds)
            visited += fields.count
            count += fields.count
        }
        partition.settleTouched(.zero)
        self.visited += visited
        reclaimed += count + newlyGone
        partition.deadlines.note(earliest, hash: position)
        advance(to: next, in: range)
    }

    private func advance(to next: UInt64?, in range: ClosedRange<UInt64>) {
        if let next, next <= range.upperBound {
            position = next
        } else {
            database += 1
            position = range.lowerBound
        }
    }

    private func reclaim(_ entryAddress: UInt, _ partition: inout Partition, _ context: inout ExecutionContext) {
        guard let address = UnsafeMutableRawPointer(bitPattern: entryAddress) else { return }
        let hash = partition.hash(of: Entry(address: address).key)
        guard let position = partition.tables[database].find(hash, where: { $0.address == address }) else { return }
        context.expiredKeys &+= 1
        hasForgotten = true
        // No notification is needed: WATCH detects by itself that a watched key has expired.
        partition.forget(position, partition.changeableTable(database), hash)
    }

    /// Handles an entry that outlasts its deadline: a partly expired collection, or a key with another type.
    private func sweepLingering(_ partition: inout Partition, _ entry: Entry, _ now: Int64) {
        if entry.kind == .collection, !entry.isGone, entry.stamp <= partition.settleCut,
            partition.collections.partlyExpired.count < 1024
        {
            let type = entry.valueType
            partition.collections.partlyExpired.append(
                DatabaseKey(CellPlace(database: database, key: entry.key, type: type, part: .whole)))
        }
        guard partition.collections.mayBeContested else { return }
        partition.showWinner(database, entry.key, partition.hash(of: entry.key), at: now)
        if partition.causal.mayReclaim(entry, now), partition.keepsExpired(of: entry, database) {
            partition.collections.expiredContests.insert(DatabaseKey(database: database, key: entry.key.array))
        }
    }

    private func finish(_ now: Int64) {
        // Sweep again sooner if this one freed at least a tenth of the keys that it visited.
        let paid = reclaimed * 10 >= visited
        let rest = paid ? restMilliseconds / 2 : restMilliseconds * 2
        restMilliseconds = min(
            max(rest, Self.restMillisecondsMin), Self.restMillisecondsMax)
        nextMilliseconds = now + restMilliseconds
    }
}

extension CausalState {
    /// Whether an expired key can be freed: its deadline is causally stable, so no member can hold a write that extends
    /// it. A key with history is freed only as a whole, after it has settled.
    func mayReclaim(_ entry: Entry, _ nowMilliseconds: Int64) -> Bool {
        // Freeing is not logged, so it must wait while a snapshot is written. If the snapshot missed this key,
        // replaying a write from before its expiry would create it again, without a deadline. With peers, no test is
        // needed, because the settle cut does not advance during a snapshot.
        if isStandalone, isWalked { return false }
        if entry.kind == .collection {
            let time = isStandalone ? nowMilliseconds : settleCut.unixMilliseconds
            return (isStandalone || entry.stamp <= settleCut)
                && (entry.isClosed ? entry.isExpired(at: time) : entry.collection.isExpired(at: time))
        }
        if entry.isUnsettled, !isStandalone, entry.stamp > settleCut { return false }
        guard let state = entry.unsettledState else {
            return isStandalone || faults.contains(.reclaimsByClock)
                || entry.stamp <= settleCut && settleCut.unixMilliseconds >= entry.deadlineMilliseconds
        }
        if isStandalone { return !state.exists(at: nowMilliseconds) }
        return state.modified <= settleCut && !state.exists(at: settleCut.unixMilliseconds)
    }
}
