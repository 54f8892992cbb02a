/// An entry's earliest write and its expiry, in any form. Its latest write is `Entry.stamp`.
import A2Base
import A2CRDT

extension Entry {
    /// The deadline in force, Unix milliseconds. Writes that had not seen it may outlive it: see `isExpired`.
    @inline(__always)
    var effectiveDeadline: Int64? { hasDeadline ? deadlineMilliseconds : nil }

    /// When the last expired part of the entry expired, as of the given time; its deadline if nothing has expired, and
    /// nil if it has none. Writes may outlive the first deadline and expire later.
    func lastEnd(at unixMilliseconds: Int64) -> Int64? {
        guard let first = effectiveDeadline, first <= unixMilliseconds, first <= stamp.unixMilliseconds else {
            return effectiveDeadline
        }
        if kind == .collection { return max(first, collection.horizon(at: unixMilliseconds)) }
        return max(first, unsettledState?.expiring(at: unixMilliseconds).horizon ?? 0)
    }

    /// The oldest write still in the entry, or in any cell of a collection. Zero if settling has left no stamp, and
    /// `distantFuture` if only resets are left.
    var earliestStamp: Stamp {
        if isCold { return Stub(self).earliest }
        guard isClosed else {
            return kind == .collection ? collection.earliestStamp : unsettledState?.earliestStamp ?? stamp
        }
        var earliest = Stamp.distantFuture
        forEachCell(database: 0) { earliest = min(earliest, $1.earliestStamp) }
        return earliest
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Cached until the next change, because every sweep needs it for an expired collection that waits for a member.
    fileprivate var earliestStamp: Stamp {
        if !pointee.earliest.isZero, !pointee.isTouched { return pointee.earliest }
        var earliest = pointee.storage.packed.earliestStamp ?? .distantFuture
        var position: UInt64? = 0
        while let at = position, !earliest.isZero {
            position = pointee.storage.visitLoose(at) { earliest = Swift.min(earliest, $0.entry.earliestStamp) }
        }
        pointee.earliest = Swift.max(earliest, Stamp(rawValue: 1))
        return earliest
    }
}
