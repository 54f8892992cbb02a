/// Entries in which no reader sees a key.
///
/// A draft leaves a key that it has deleted in its slot. What a deleted or expired key leaves to remember stays until every
/// member has what removed the key: for days, while a member is away. The tables count both, so that DBSIZE, INFO and
/// RANDOMKEY leave them out.
import Base
import CRDT

extension Partition {
    /// Keys that readers see, and those whose deadline has just passed.
    public func count(database: Int) -> Int {
        tables[database].count - tables[database].goneCount
            + (collections.touched.isEmpty ? 0 : collections.uncountedChange(database))
    }

    /// Those of them that have a deadline.
    public func volatileCount(database: Int) -> Int {
        tables[database].volatileCount - tables[database].goneVolatileCount
    }
}

extension Table {
    /// Says of an entry in a slot of this table whether readers see a key in it.
    mutating func setGone(_ entry: Entry, _ isGone: Bool) {
        if entry.isGone == isGone { return }
        entry.isGone = isGone
        countGone(entry, isGone ? 1 : -1)
    }

    /// An entry that is gone takes a slot, or leaves it as it is.
    mutating func countGone(_ entry: Entry, _ change: Int) {
        goneCount += change
        if entry.hasDeadline { goneVolatileCount += change }
    }
}

extension Entry {
    /// Whether nothing is left of the key for readers: a history may outlive its deadline, or be that of a DEL.
    func isExpired(at unixMilliseconds: Int64) -> Bool {
        if isDeletedByDraft { return true }
        if kind == .collection { return collection.count == 0 || collection.isExpired(at: unixMilliseconds) }
        if kind == .general { return !general.takeUnretainedValue().unhidden.exists(at: unixMilliseconds) }
        let hasEnded = hasDeadline && deadlineMilliseconds <= unixMilliseconds
        guard kind == .counter else { return hasEnded }
        guard hasEnded, stamp.unixMilliseconds >= deadlineMilliseconds else { return hasEnded || !counterExists }
        return !CompactCounter(self).state.exists(at: unixMilliseconds)
    }
}
