/// When an entry was first written and when it ends, whatever its form. Its latest write is `Entry.stamp`.
import Base
import CRDT

extension Entry {
    /// The deadline in force, Unix milliseconds. Writes that had not seen it may outlive it: see `isExpired`.
    @inline(__always)
    var effectiveDeadline: Int64? { hasDeadline ? deadlineMilliseconds : nil }

    /// The same, or the latest horizon that a time has passed: writes may have outlived the first deadline and expired later.
    func lastEnd(at unixMilliseconds: Int64) -> Int64? {
        guard let first = effectiveDeadline, first <= unixMilliseconds, first <= stamp.unixMilliseconds else {
            return effectiveDeadline
        }
        if kind == .collection { return max(first, collection.horizon(at: unixMilliseconds)) }
        return max(first, unsettledState?.expiring(at: unixMilliseconds).horizon ?? 0)
    }

    /// The oldest write that is still part of the entry, of a collection in any cell. Zero where settling has left no stamp,
    /// and `distantFuture` where only resets are left.
    var earliestStamp: Stamp {
        kind == .collection ? collection.earliestStamp : unsettledState?.earliestStamp ?? stamp
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Every sweep asks this of an expired collection that waits for a member, so the answer is kept until the next change.
    fileprivate var earliestStamp: Stamp {
        if !pointee.earliest.isZero, !pointee.isTouched { return pointee.earliest }
        var earliest = Stamp.distantFuture
        var position: UInt64? = 0
        while let at = position, !earliest.isZero {
            position = pointee.storage.visit(at) { earliest = Swift.min(earliest, $0.entry.earliestStamp) }
        }
        pointee.earliest = Swift.max(earliest, Stamp(rawValue: 1))
        return earliest
    }
}
