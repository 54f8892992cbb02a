/// Fields of a hash that can expire in several steps.
///
/// A write from a node that had not seen a field's deadline outlives that deadline, and may have a later one. The hash's order
/// has each field at its first deadline only, so these fields are tracked here. They are rare, and leave when they settle.
import A2Base
import A2CRDT

struct SurvivingFields {
    private var hashes: Set<UInt64> = []
    /// The earliest remaining deadline of these fields. Before this time none of them changes its visibility.
    private var nextEndMilliseconds = Int64.max

    /// To be called for each field that enters the order.
    mutating func note(_ field: Entry, hash: UInt64, at unixMilliseconds: Int64) {
        guard field.mayOutliveDeadline else { return }
        hashes.insert(hash)
        if let end = field.unsettledState?.deadline(at: unixMilliseconds) {
            nextEndMilliseconds = min(nextEndMilliseconds, end)
        }
    }

    mutating func remove(hash: UInt64) {
        if !hashes.isEmpty { hashes.remove(hash) }
    }

    /// Removes and returns the hashes of all tracked fields if the visibility of any may have changed between the two
    /// times; otherwise nil. The caller reinserts them into the hash's order.
    mutating func takeDue(from former: Int64, to unixMilliseconds: Int64) -> Set<UInt64>? {
        guard !hashes.isEmpty, unixMilliseconds >= nextEndMilliseconds || unixMilliseconds < former else { return nil }
        defer { self = SurvivingFields() }
        return hashes
    }
}

extension Entry {
    fileprivate var mayOutliveDeadline: Bool { !isDrafted && deadlineMilliseconds <= stamp.unixMilliseconds }
}
