/// Fields of a hash that expire.
///
/// A field is a cell as a key is, and expires as one. What differs is how it is found: readers of the hash count its fields, so
/// those that have expired are marked before a reader counts. The hash keeps the order of their deadlines for that.
import Base
import CRDT

extension Partition {
    /// The field with this hash, the first here, has got a deadline: from now on the order says which is the next to expire.
    @inline(never)
    mutating func orderFieldDeadlines(of collection: UnsafeMutablePointer<Collection>, first hash: UInt64) {
        makeOrder(of: collection)
        collection.pointee.order?.pointee.changed.append(hash)
        collections.expiringHashes += 1
    }

    /// After a frame: without fields that have a deadline the hash needs no order of them.
    mutating func letGoOfFieldDeadlines(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.type == .hash, collection.pointee.table.volatileCount == 0 {
            releaseOrder(of: collection)
        }
    }

    /// Before a reader looks for the collections of a key.
    mutating func hideExpiredFields(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64) {
        guard let owner = findCollection(.hash, database, key, hash)?.entry else { return }
        let collection = owner.collection
        hideExpiredFields(collection, at: unixMilliseconds)
        // With its last field the key has expired.
        if collection.pointee.isTouched { return }
        let isGone = collection.count == 0
        // The reader flags a hash whose own deadline has passed, and tells listeners.
        if !isGone, collection.isExpired(at: unixMilliseconds) { return }
        if isGone || !collection.pointee.isContested { changeableTable(database).pointee.setGone(owner, isGone) }
    }

    /// Marks the fields that have expired at a time, so that nothing counts or shows them.
    mutating func hideExpiredFields(_ collection: UnsafeMutablePointer<Collection>, at unixMilliseconds: Int64) {
        guard collection.pointee.type == .hash, let order = collection.pointee.order else { return }
        bringOrderUpToDate(of: collection)
        let former = order.pointee.hiddenUpToMilliseconds
        let hidden = order.pointee.tree.countBefore(upTo: former)
        let expired = order.pointee.tree.countBefore(upTo: unixMilliseconds)
        order.pointee.hiddenUpToMilliseconds = unixMilliseconds
        // After a clock was set back there are fields again that had expired.
        order.pointee.tree.visit(min(hidden, expired)..<max(hidden, expired)) { item in
            if !item.entry.isDrafted {
                collection.table.pointee.setGone(
                    item.entry, item.entry.isExpired(at: unixMilliseconds) || collection.hides(item.entry))
            }
            return true
        }
        order.pointee.survivors.takeDue(from: former, to: unixMilliseconds)?.forEach {
            takeInFields($0, collection, order)
        }
    }

    /// The fields with this hash have changed: one may have a later deadline than before, or none, and be there again.
    func takeInFields(
        _ hash: UInt64, _ collection: UnsafeMutablePointer<Collection>, _ order: UnsafeMutablePointer<ElementOrder>
    ) {
        let now = order.pointee.hiddenUpToMilliseconds
        order.pointee.survivors.remove(hash: hash)
        _ = collection.table.pointee.find(hash) { entry in
            if entry.isDeletedByDraft || self.hash(of: entry.key) != hash { return false }
            if !entry.isDrafted {
                collection.table.pointee.setGone(entry, entry.isExpired(at: now) || collection.hides(entry))
            }
            guard entry.hasDeadline else { return false }
            order.pointee.survivors.note(entry, hash: hash, at: now)
            if entry.isOrdered { return false }
            entry.isOrdered = true
            order.pointee.tree.insert(collection.item(entry))
            return false
        }
    }

    // MARK: giving memory back

    /// Forgets expired fields where every member has their deadline. Returns how many, and the earliest deadline that is
    /// left.
    mutating func reclaimFields(
        of collection: UnsafeMutablePointer<Collection>, at unixMilliseconds: Int64
    ) -> (count: Int, earliestMilliseconds: Int64) {
        hideExpiredFields(collection, at: unixMilliseconds)
        var count = 0
        while let order = collection.pointee.order, order.pointee.tree.count > 0 {
            let entry = order.pointee.tree[0].entry
            guard entry.deadlineMilliseconds <= unixMilliseconds, count < Self.fieldsReclaimedMax,
                causal.mayReclaim(entry, unixMilliseconds)
            else { return (count, entry.deadlineMilliseconds) }
            let (owner, database) = (collection.pointee.owner, collection.pointee.database)
            if keepsExpired(of: owner, database) {
                collections.expiredContests.insert(DatabaseKey(database: database, key: owner.key.array))
                return (count, entry.deadlineMilliseconds)
            }
            let hash = hash(of: entry.key)
            guard let position = collection.table.pointee.find(hash, where: { $0.address == entry.address }) else {
                preconditionFailure("a field that is in the order and not in the hash")
            }
            forget(position, collection.table, hash)
            count += 1
        }
        return (count, .max)
    }

    /// In one slice of the sweep, of one hash.
    private static let fieldsReclaimedMax = 4096
}

extension CollectionHandle {
    /// Whether a field of this hash has one.
    public var hasFieldDeadlines: Bool { type == .hash && collection.pointee.table.volatileCount > 0 }
}

extension OrderedTree {
    func countBefore(upTo deadlineMilliseconds: Int64) -> Int {
        let rank = UInt64(clamping: deadlineMilliseconds)
        return count == 0 ? 0 : countBefore { $0.rank <= rank }
    }
}
