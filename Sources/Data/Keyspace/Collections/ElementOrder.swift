/// The ordered index of the loose cells of a list, stream, sorted set or document, or of a hash's expiring fields.
///
/// A hash has an order only while any of its fields has a deadline. The field that expires next comes first.
///
/// The order is derived from the cells and appears in no record or state. An element is removed from it before its cell
/// changes, and reinserted when the frame ends or a command needs the order. So the order never points at a freed
/// entry, whether a client, a peer's frame, settling or a rollback changes the cell.
import A2Base
import A2CRDT

struct ElementOrder: ~Copyable {
    var tree = OrderedTree()
    /// Hashes of the names whose cells may have changed since the last update.
    var changed: [UInt64] = []
    /// False after a change of many cells, such as the rollback of a DEL. The next reader then rebuilds the order.
    var isKnown = true
    /// For a hash: fields with a deadline up to this time are hidden.
    var hiddenUpToMilliseconds = Int64.min
    var survivors = SurvivingFields()
    /// Cached lookup tables for the cells of a JSON document; unused for other types.
    var lookups = CellLookups()
    var footprintBytes: Int { MemoryLayout<ElementOrder>.stride + tree.footprintBytes + lookups.footprintBytes }

    fileprivate mutating func removeAll(isKnown: Bool, _ ownedBytes: inout Int) {
        ownedBytes -= tree.footprintBytes + lookups.footprintBytes
        lookups = CellLookups()
        tree = OrderedTree()
        changed.removeAll()
        self.isKnown = isKnown
    }
}

extension UnsafeMutablePointer<Collection> {
    func makeOrder(_ ownedBytes: inout Int) {
        let order = UnsafeMutablePointer<ElementOrder>.allocate(capacity: 1)
        order.initialize(to: ElementOrder())
        pointee.order = order
        ownedBytes += order.pointee.footprintBytes
    }

    func releaseOrder(_ partition: inout Partition) {
        guard let order = pointee.order else { return }
        partition.ownedBytes -= order.pointee.footprintBytes
        if pointee.type.rules.hasExpiringFields { partition.collections.expiringHashes -= 1 }
        order.deinitialize(count: 1)
        order.deallocate()
        pointee.order = nil
    }

    /// Empties the order. Call after all cells were removed.
    func emptyOrder(_ ownedBytes: inout Int) { pointee.order?.pointee.removeAll(isKnown: true, &ownedBytes) }

    /// Discards the order, so that the next reader rebuilds it. Call after a change of many cells.
    func forgetOrder(_ ownedBytes: inout Int) { pointee.order?.pointee.removeAll(isKnown: false, &ownedBytes) }

    // MARK: before a cell changes

    /// Takes the named cell out of the order, and queues it for reinsertion. Call before the cell changes, whether or
    /// not it exists.
    @inline(__always)
    func leaveOrder(_ name: ByteView, _ hash: UInt64, _ ownedBytes: inout Int) {
        if pointee.order == nil, pointee.type.isOrdered { makeOrder(&ownedBytes) }
        guard let order = pointee.order else { return }
        guard let entry = pointee.storage.find(name, hash)?.entry else { return order.pointee.changed.append(hash) }
        leaveOrder(entry, hash, &ownedBytes)
    }

    /// Takes the entry out of the order, and queues it for reinsertion. Call before the entry changes.
    func leaveOrder(_ entry: Entry, _ hash: UInt64, _ ownedBytes: inout Int) {
        if pointee.order == nil, pointee.type.isOrdered { makeOrder(&ownedBytes) }
        pointee.order?.pointee.changed.append(hash)
        unorder(entry, &ownedBytes)
    }

    /// Takes the entry out of the order, without queueing it for reinsertion. Call before it changes or is freed.
    @inline(__always)
    func unorder(_ entry: Entry, _ ownedBytes: inout Int) {
        guard let order = pointee.order, entry.isOrdered else { return }
        if order.pointee.lookups.footprintBytes > 0 {
            order.pointee.lookups.forget(cell: pointee.storage.hash(of: entry.key), &ownedBytes)
        }
        if order.pointee.isKnown {
            let before = order.pointee.tree.footprintBytes
            let isFound = order.pointee.tree.remove(order.pointee.tree.firstItem(ifOf: entry) ?? item(entry))
            ownedBytes += order.pointee.tree.footprintBytes - before
            precondition(isFound, "an element of a \(pointee.type) that is not where its order has it")
        }
        entry.isOrdered = false
    }

    func replaceInOrder(_ entry: Entry, withCopy copy: Entry) {
        guard entry.isOrdered, let order = pointee.order, order.pointee.isKnown else { return }
        order.pointee.tree.replace(item(entry), withCopy: copy)
    }

    // MARK: updating the order before a read and at the end of a frame

    func updateOrder(_ ownedBytes: inout Int) {
        guard let order = pointee.order else { return }
        if order.pointee.isKnown, order.pointee.changed.isEmpty { return }
        let before = order.pointee.tree.footprintBytes
        if order.pointee.isKnown {
            if pointee.type.rules.hasExpiringFields {
                for hash in order.pointee.changed { takeInFields(hash, order) }
            } else {
                for hash in order.pointee.changed { takeIn(hash, order) }
            }
        } else {
            orderAnew(order)
        }
        // `removeAll` takes five times as long for the usual single hash.
        if order.pointee.changed.capacity > 1024 { order.pointee.changed = [] }
        while order.pointee.changed.popLast() != nil {}
        ownedBytes += order.pointee.tree.footprintBytes - before
        assert(
            pointee.type.rules.hasExpiringFields
                || order.pointee.tree.count + pointee.storage.packed.count == cellCount,
            "an order that misses an element")
    }

    private func takeIn(_ hash: UInt64, _ order: UnsafeMutablePointer<ElementOrder>) {
        while let entry = pointee.storage.find(
            hash, where: { !$0.isOrdered && !$0.isGone && pointee.storage.hash(of: $0.key) == hash })?.entry
        {
            entry.isOrdered = true
            order.pointee.tree.insert(item(entry))
        }
    }

    private func orderAnew(_ order: UnsafeMutablePointer<ElementOrder>) {
        order.pointee.isKnown = true
        forEachLooseCell { place, slot in
            slot.entry.isOrdered = place.part == .element && orders(slot.entry)
            guard slot.entry.isOrdered else { return }
            order.pointee.tree.insert(item(slot.entry))
            guard pointee.type == .hash else { return }
            order.pointee.survivors.note(
                slot.entry, hash: pointee.storage.hash(of: slot.entry.key), at: order.pointee.hiddenUpToMilliseconds)
        }
    }

    /// Whether the entry belongs in the order.
    @inline(__always)
    func orders(_ entry: Entry) -> Bool {
        pointee.type.rules.hasExpiringFields ? entry.hasDeadline && !entry.isDeletedByDraft : !entry.isGone
    }

    /// The entry's item in the order.
    @inline(__always)
    func item(_ entry: Entry) -> OrderedItem {
        let rank =
            switch pointee.type.rules.order {
            case .position, .name: ListName.rank(entry.key)
            case .streamID: StreamName.rank(entry.key)
            case .score: entry.score.orderedBits
            // A hash has no order of its own; its expiring fields are ordered by deadline.
            case nil: UInt64(clamping: entry.deadlineMilliseconds)
            }
        return OrderedItem(rank: rank, entry: entry)
    }
}

extension Entry {
    /// The entry's value as a number, which is the score of a member of a sorted set.
    var score: Double {
        switch kind {
        case .integer: Double(integer)
        case .counter: Double(counterShown)
        case .bytes: Double(text: inlineBytes) ?? 0
        case .marked: Double(text: markedText) ?? 0
        case .shared: Double(text: block.view) ?? 0
        case .general: general.takeUnretainedValue().unhidden.cell.visible?.withView { Double(text: $0) } ?? 0
        case .collection, .cold: 0
        }
    }
}
