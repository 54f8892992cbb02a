/// Gone entries: those that occupy a slot but are invisible to readers.
///
/// A draft leaves a deleted key in its slot. The history of a deleted or expired key stays until every member has the
/// remove, which can take days if one is unreachable. Tables count both, so that DBSIZE, INFO and RANDOMKEY exclude
/// them.
import A2Base
import A2CRDT

extension Partition {
    /// Visible keys, plus expired ones that have not been flagged yet.
    public func count(database: Int) -> Int {
        tables[database].count - tables[database].goneCount
            + (collections.touched.isEmpty ? 0 : collections.uncountedChange(database))
    }

    /// The number of keys with a deadline among those that `count(database:)` counts.
    public func volatileCount(database: Int) -> Int {
        tables[database].volatileCount - tables[database].goneVolatileCount
    }
}

extension Table {
    /// Sets the gone flag of an entry in this table, and updates the counts.
    mutating func setGone(_ entry: Entry, _ isGone: Bool) {
        if entry.isGone == isGone { return }
        entry.isGone = isGone
        countGone(entry, isGone ? 1 : -1)
    }

    /// Updates the counts when an entry flagged as gone enters or leaves a slot.
    mutating func countGone(_ entry: Entry, _ change: Int) {
        goneCount += change
        if entry.hasDeadline { goneVolatileCount += change }
    }
}

extension Entry {
    /// Whether the key is invisible at that time. An entry with history may outlive its deadline, or record only a DEL.
    func isExpired(at unixMilliseconds: Int64) -> Bool {
        if isDeletedByDraft { return true }
        if kind == .collection, !isClosed { return collection.count == 0 || collection.isExpired(at: unixMilliseconds) }
        if kind == .general { return !general.takeUnretainedValue().exists(at: unixMilliseconds) }
        let hasEnded = hasDeadline && deadlineMilliseconds <= unixMilliseconds
        guard kind == .counter else { return hasEnded }
        guard hasEnded, stamp.unixMilliseconds >= deadlineMilliseconds else { return hasEnded || !counterExists }
        return !CompactCounter(self).state.exists(at: unixMilliseconds)
    }
}
