/// Removes expired keys with a frame, like DEL, when they cannot wait for the settle cut.
///
/// Normally each node frees an expired key locally once the settle cut has passed its deadline, but the cut stalls
/// while a member is unreachable. That member may have extended the keys that it knew, so those must wait. A key is
/// *young* if it was written too late for any unreachable member to have seen it, and the sweep removes those. At
/// maxmemory any expired key may be removed.
///
/// Removal takes two steps under one partition lock: a scan selects cells, then `removeSelected` drafts their frames.
import A2Base
import A2CRDT

public enum ExpiredSelection: Sendable {
    /// Young keys whose grace period has ended. The sweep removes these.
    case overdue
    case young
    case all
}

public final class ExpiredRemoval {
    /// The cells selected for removal: strings, fields and whole collections. The values of a key with several types
    /// are consecutive.
    private(set) var selected: [DatabaseKey] = []
    /// Cells in which a concurrent DEL has left only an EXPIRE, by their latest stamp. No scan finds them, because
    /// their entries have no deadline.
    private var orphans = StampQueue<DatabaseKey>()
    /// The cursor of `search`.
    private var database = 0
    private var position: UInt64 = 0

    /// A member is assumed to have seen all writes until this long after it was last heard from.
    static let hearingMilliseconds: Int64 = 10_000
    /// How long after a key's deadline its last writer removes it. Other nodes wait twice as long, so usually only one
    /// frame is sent.
    static let graceMilliseconds: Int64 = 10_000
    /// The size limit of a removal frame. It bounds how long a peer holds its partition lock to merge the frame.
    static let frameBytesMax = 2048
    /// The most fields that one step of a scan selects from one hash.
    static let fieldsMax = 4096

    /// Adds the expired keys and fields of one bucket to `selected`. Returns the next bucket's position, or nil after
    /// the last.
    func selectExpired(
        in partition: inout Partition, selection: ExpiredSelection, database: Int, from position: UInt64,
        through last: UInt64 = .max,
        context: inout ExecutionContext
    ) -> UInt64? {
        if context.audience.isFollowed(database) { return nil }
        let now = context.nowMilliseconds
        let hasExpiringHashes = partition.collections.expiringHashes > 0
        var keys: [(entry: Entry, end: Int64)] = []
        var hashes: [UnsafeMutablePointer<Collection>] = []
        let next = partition.tables[database].visit(position, through: last) { slot in
            let entry = slot.entry
            if slot.hasDeadline, let end = entry.lastEnd(at: now),
                partition.causal.mayRemove(entry, end: end, selection, now),
                entry.isExpired(at: now)
            {
                keys.append((entry, end))
            } else if hasExpiringHashes, !entry.isClosed, entry.valueType.rules.hasExpiringFields {
                hashes.append(entry.collection)
            }
        }
        for (entry, end) in keys {
            selectKey(
                in: &partition, entry: entry, end: end, database: database, selection: selection, context: &context)
        }
        for hash in hashes { selectFields(&partition, of: hash, selection, &context) }
        return next
    }

    /// Adds the expired key to `selected`, and announces its expiry. If its value hides other types, it is selected
    /// only together with them.
    private func selectKey(
        in partition: inout Partition, entry: Entry, end: Int64, database: Int, selection: ExpiredSelection,
        context: inout ExecutionContext
    ) {
        let now = context.nowMilliseconds
        var values = [entry]
        if partition.keepsExpired(of: entry, database) {
            let hash = partition.hash(of: entry.key)
            values = partition.values(database, entry.key, hash).all.filter(\.hasAnythingToRemove)
            guard partition.values(database, entry.key, hash).shownValue(at: now) == nil,
                selection == .all || values.allSatisfy({ partition.causal.isYoung($0, untilMilliseconds: end) })
            else { return }
        }
        if !entry.isGone { partition.announceExpiry(database, entry.key, &context) }
        context.expiredKeys &+= 1
        for value in values {
            var place = CellPlace(database: database, key: value.key)
            if value.kind == .collection {
                place.type = value.valueType
                place.part = .whole
            }
            selected.append(DatabaseKey(place))
        }
    }

    private func selectFields(
        _ partition: inout Partition, of collection: UnsafeMutablePointer<Collection>, _ selection: ExpiredSelection,
        _ context: inout ExecutionContext
    ) {
        let now = context.nowMilliseconds
        guard let order = collection.pointee.order else { return }
        collection.hideExpiredFields(at: now, &partition.ownedBytes)
        let due = order.pointee.tree.countBefore(
            upTo: now - (selection == .overdue ? Self.graceMilliseconds : 0))
        if due == 0 { return }
        let owner = collection.pointee.owner
        let database = collection.pointee.database
        // Without its latest field the hash could lose against another type.
        if partition.keepsExpired(of: owner, database) {
            guard collection.count == 0,
                let end = order.pointee.tree[order.pointee.tree.count - 1].entry.effectiveDeadline,
                partition.causal.mayRemove(owner, end: end, selection, now)
            else { return }
            return selectKey(
                in: &partition, entry: owner, end: end, database: database, selection: selection, context: &context)
        }
        var fields: [DatabaseKey] = []
        // Take the latest ones, because fields that wait for an unreachable member accumulate at the front.
        order.pointee.tree.visit(max(due - Self.fieldsMax, 0)..<due) { item in
            let field = item.entry
            if let end = field.lastEnd(at: now), partition.causal.mayRemove(field, end: end, selection, now),
                field.isExpired(at: now)
            {
                let place = CellPlace(
                    database: database, key: owner.key, type: collection.pointee.type, part: .element,
                    element: field.key)
                fields.append(DatabaseKey(place))
            }
            return true
        }
        if !fields.isEmpty { partition.announceExpiry(database, owner.key, ofFields: true, &context) }
        selected += fields
    }

    var hasOrphans: Bool { orphans.count > 0 }

    func exchangeOrphans(with other: ExpiredRemoval) { swap(&orphans, &other.orphans) }

    /// Call when storing a cell that has lifetime marks but no value, or the marks of an empty collection.
    func noteOrphan(_ place: CellPlace, modified: Stamp, _ causal: borrowing CausalState) {
        guard !causal.isStandalone, modified.unixMilliseconds > causal.cut.unixMilliseconds + Self.hearingMilliseconds
        else {
            return
        }
        orphans.insert(DatabaseKey(place), awaiting: modified)
    }

    /// Adds the `orphans` whose grace period has ended to `selected`, if they are unchanged and young. The others that
    /// are due are forgotten.
    func selectOrphans(_ partition: borrowing Partition, at now: Int64) {
        while let (stamp, cell) = orphans.pop(where: {
            $0.unixMilliseconds <= now - partition.causal.waitMilliseconds(after: $0)
        }) {
            guard partition.causal.mayHaveYoungKeys(at: now),
                let entry = cell.withPlace({ partition.looseEntry(at: $0) }),
                entry.stamp == stamp,
                !entry.holdsValue,
                cell.part == .element || cell.withPlace({ partition.owner(of: $0) })?.collection.count == 0,
                partition.causal.isYoung(entry, untilMilliseconds: stamp.unixMilliseconds)
            else { continue }
            selected.append(cell)
        }
    }

    /// Selects expired keys for a node at maxmemory. Resumes the previous search, and returns the number of buckets
    /// examined.
    public func search(
        _ partition: inout Partition, for selection: ExpiredSelection, bucketsMax: Int,
        _ context: inout ExecutionContext
    ) -> Int {
        let now = context.nowMilliseconds
        guard partition.sweep.isUnderWay || partition.earliestDeadlineMilliseconds <= now,
            selection == .all || partition.causal.mayHaveYoungKeys(at: now)
        else { return 0 }
        var buckets = 0
        while buckets < bucketsMax, database < partition.databaseCount {
            var next: UInt64?
            if partition.tables[database].volatileCount > 0
                || partition.collections.expiringHashes > 0 && partition.tables[database].count > 0
            {
                // During a sweep the deadline index lacks the range being swept, so every position counts as due.
                let due =
                    partition.sweep.isUnderWay
                    ? position : partition.deadlines.firstDue(from: position, at: now)?.lowerBound
                if let due {
                    buckets += 1
                    next = selectExpired(
                        in: &partition, selection: selection, database: database, from: max(position, due),
                        context: &context)
                }
            }
            position = next ?? 0
            if next == nil { database += 1 }
        }
        if database == partition.databaseCount { database = 0 }
        return buckets
    }

    /// Drafts the removal of some of the selected cells; the caller commits the frame. Returns how many, 0 when none is left.
    public func removeSelected(from partition: inout Partition, _ context: inout ExecutionContext) -> Int {
        var count = 0
        var bytes = 0
        while let cell = selected.popLast() {
            context.drafts = true
            remove(cell, &partition, &context)
            count += 1
            bytes += 32 + cell.key.count + cell.element.count
            // If the key were split over two frames, a peer would briefly show the hidden type.
            let keyGoesOn = (cell.type == .string || cell.part == .whole) && selected.last?.key == cell.key
            if bytes >= Self.frameBytesMax, !keyGoesOn { break }
        }
        if count > 0, selected.isEmpty { selected = [] }
        return count
    }

    private func remove(_ cell: DatabaseKey, _ partition: inout Partition, _ context: inout ExecutionContext) {
        guard cell.part == .whole else { return partition.withHandle(cell, &context) { $0.deleteHiddenCell() } }
        if cell.key.withView({ partition.deleteColdCollection($0, database: cell.database, &context) }) { return }
        guard let collection = cell.withPlace({ partition.findCollection(of: $0) }), collection.hasAnythingToRemove
        else {
            return
        }
        partition.withDraft(&context) { $0.flush(collection) }
    }
}

extension CausalState {
    /// Whether the stable cut has stalled long enough that a key may be young.
    func mayHaveYoungKeys(at nowMilliseconds: Int64) -> Bool {
        if isStandalone || members.isEmpty || faults.contains(.keepsYoungExpired) { return false }
        return nowMilliseconds > cut.unixMilliseconds + ExpiredRemoval.hearingMilliseconds
    }

    /// Whether no member can have changed the entry before `untilMilliseconds` without this node's knowledge: each
    /// member's fence has passed that time, or the member went silent well before the entry's first write.
    ///
    /// The stable cut is not enough. It stalls when the first member becomes unreachable, and says nothing about a
    /// second one that failed later, or about members with which this node is still catching up.
    func isYoung(_ entry: Entry, untilMilliseconds: Int64) -> Bool {
        if faults.contains(.removesOldExpired) { return true }
        var known = cut
        members.forEachMember { member in
            guard member != replica, fences[member].unixMilliseconds < untilMilliseconds,
                !faults.contains(.judgesYouthByCut)
            else { return }
            let fence = max(fences[member], members.latestFence(of: member))
            // A member that has just joined may have seen everything before its first fence arrives.
            known = fence.isZero ? .distantFuture : max(known, fence, receiver.versions[member])
        }
        let limit = known.unixMilliseconds + ExpiredRemoval.hearingMilliseconds
        return entry.stamp.unixMilliseconds > limit && entry.earliestStamp.unixMilliseconds > limit
    }

    /// Whether the DEL of this entry may omit the HyperLogLog epoch, which would be kept until every member is back.
    func skipsEpoch(deleting entry: Entry, at nowMilliseconds: Int64) -> Bool {
        !cut.isZero && mayHaveYoungKeys(at: nowMilliseconds)
            && isYoung(entry, untilMilliseconds: nowMilliseconds - ExpiredRemoval.hearingMilliseconds)
    }

    fileprivate func waitMilliseconds(after stamp: Stamp) -> Int64 {
        ExpiredRemoval.graceMilliseconds * (stamp.replica == replica ? 1 : 2)
    }

    /// Whether `selection` permits removing the entry now. `end` is the time at which the entry expired.
    fileprivate func mayRemove(_ entry: Entry, end: Int64, _ selection: ExpiredSelection, _ now: Int64) -> Bool {
        let wait = selection == .overdue ? waitMilliseconds(after: entry.stamp) : 0
        guard end <= now - wait else { return false }
        return selection == .all || isYoung(entry, untilMilliseconds: end)
    }
}
