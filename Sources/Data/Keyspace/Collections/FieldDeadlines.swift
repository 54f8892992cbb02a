/// Expiry of hash fields.
///
/// A field is a cell and expires like a key. But readers count a hash's fields, so expired ones must be flagged first.
/// The hash keeps its fields ordered by deadline for that.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Collection> {
    /// Creates the deadline order when the first field, the one with this hash, gets a deadline.
    @inline(never)
    func orderFieldDeadlines(first hash: UInt64, _ partition: inout Partition) {
        makeOrder(&partition.ownedBytes)
        pointee.order?.pointee.changed.append(hash)
        partition.collections.expiringHashes += 1
    }

    /// Marks the fields that have expired at a time, so that nothing counts or shows them.
    func hideExpiredFields(at unixMilliseconds: Int64, _ ownedBytes: inout Int) {
        guard pointee.type.rules.hasExpiringFields, let order = pointee.order else { return }
        updateOrder(&ownedBytes)
        let former = order.pointee.hiddenUpToMilliseconds
        let hidden = order.pointee.tree.countBefore(upTo: former)
        let expired = order.pointee.tree.countBefore(upTo: unixMilliseconds)
        order.pointee.hiddenUpToMilliseconds = unixMilliseconds
        // If the clock was set back, expired fields become visible again.
        order.pointee.tree.visit(min(hidden, expired)..<max(hidden, expired)) { item in
            if !item.entry.isDrafted {
                pointee.storage.setGone(
                    item.entry, item.entry.isExpired(at: unixMilliseconds) || hides(item.entry))
            }
            return true
        }
        order.pointee.survivors.takeDue(from: former, to: unixMilliseconds)?.forEach { takeInFields($0, order) }
    }

    /// Reinserts the changed fields with this hash. One whose deadline was extended or removed may be visible again.
    func takeInFields(_ hash: UInt64, _ order: UnsafeMutablePointer<ElementOrder>) {
        let now = order.pointee.hiddenUpToMilliseconds
        order.pointee.survivors.remove(hash: hash)
        _ = pointee.storage.find(hash) { entry in
            if entry.isDeletedByDraft || pointee.storage.hash(of: entry.key) != hash { return false }
            if !entry.isDrafted {
                pointee.storage.setGone(entry, entry.isExpired(at: now) || hides(entry))
            }
            guard entry.hasDeadline else { return false }
            order.pointee.survivors.note(entry, hash: hash, at: now)
            if entry.isOrdered { return false }
            entry.isOrdered = true
            order.pointee.tree.insert(item(entry))
            return false
        }
    }

    // MARK: reclaiming memory

    /// Frees expired fields whose deadline is causally stable, up to `fieldsReclaimedMax`. Returns their count and the
    /// earliest remaining deadline, which is `.max` if there is none.
    func reclaimFields(
        at unixMilliseconds: Int64, _ partition: inout Partition
    ) -> (count: Int, earliestMilliseconds: Int64) {
        hideExpiredFields(at: unixMilliseconds, &partition.ownedBytes)
        var count = 0
        while let order = pointee.order, order.pointee.tree.count > 0 {
            let entry = order.pointee.tree[0].entry
            guard entry.deadlineMilliseconds <= unixMilliseconds, count < Self.fieldsReclaimedMax,
                partition.causal.mayReclaim(entry, unixMilliseconds)
            else { return (count, entry.deadlineMilliseconds) }
            let owner = pointee.owner
            let database = pointee.database
            if partition.keepsExpired(of: owner, database) {
                partition.collections.expiredContests.insert(DatabaseKey(database: database, key: owner.key.array))
                return (count, entry.deadlineMilliseconds)
            }
            remove(entry, &partition)
            count += 1
        }
        return (count, .max)
    }

    /// The most fields of one hash that one slice of the sweep frees.
    private static var fieldsReclaimedMax: Int { 4096 }
}

extension CollectionHandle {
    public var hasFieldDeadlines: Bool { type.rules.hasExpiringFields && collection.pointee.storage.volatileCount > 0 }
}

extension OrderedTree {
    func countBefore(upTo deadlineMilliseconds: Int64) -> Int {
        let rank = UInt64(clamping: deadlineMilliseconds)
        return count == 0 ? 0 : countBefore { $0.rank <= rank }
    }
}

extension KeyValues {
    /// Flags the expired fields of the key's hash as gone, and the key too if no field is left. Call before looking up
    /// the key's collections.
    func hideExpiredFields(at unixMilliseconds: Int64, _ ownedBytes: inout Int) {
        guard let collection = collection(.hash) else { return }
        collection.hideExpiredFields(at: unixMilliseconds, &ownedBytes)
        if collection.pointee.isTouched { return }
        // The key expires with its last field.
        let isGone = collection.count == 0
        // If the hash's own deadline has passed, the reader flags it and notifies listeners.
        if !isGone, collection.isExpired(at: unixMilliseconds) { return }
        if isGone || !collection.pointee.isContested { table.pointee.setGone(collection.pointee.owner, isGone) }
    }
}
