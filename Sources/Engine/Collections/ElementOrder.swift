/// The order of a list's or a sorted set's elements, and how it follows the cells. A hash has one of those fields that have a
/// deadline, the next to expire first, as long as there are any (`FieldDeadlines`).
///
/// The order is derived from the cells: no record and no state speaks of it. An element leaves it before its cell changes. It
/// comes in again when the frame ends, or earlier when a command asks for the order. So the order never points at an entry
/// that has been freed, whatever changes the cell: a client, a peer's frame, a settling counter, or a draft taken back.
import Base
import CRDT

struct ElementOrder: ~Copyable {
    var tree = OrderedTree()
    /// Hashes of the names whose cells may have changed since.
    var changed: [UInt64] = []
    /// False after a DEL was taken back: the next reader orders all elements anew.
    var isKnown = true
    /// What the frame under way has put into the list; tells the names of its elements apart.
    var elementsNamed: UInt64 = 0
    /// Of a hash: no reader sees the fields whose deadline is this or earlier.
    var hiddenUpToMilliseconds = Int64.min
    var survivors = SurvivingFields()
    /// Where names and scores are spelled.
    var text = ByteBuffer(capacity: 32)

    var footprintBytes: Int { MemoryLayout<ElementOrder>.stride + tree.footprintBytes }

    fileprivate mutating func removeAll(isKnown: Bool, _ ownedBytes: inout Int) {
        ownedBytes -= tree.footprintBytes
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

    /// After all cells were removed.
    func emptyOrder(_ ownedBytes: inout Int) { pointee.order?.pointee.removeAll(isKnown: true, &ownedBytes) }

    /// After a change of many cells. The next reader rebuilds the order.
    func forgetOrder(_ ownedBytes: inout Int) { pointee.order?.pointee.removeAll(isKnown: false, &ownedBytes) }

    // MARK: before a cell changes

    /// To be called before the cell of a name changes, whether there is one or not.
    @inline(__always)
    func leaveOrder(_ name: ByteView, _ hash: UInt64, _ ownedBytes: inout Int) {
        guard let order = pointee.order else { return }
        guard let entry = pointee.storage.find(name, hash)?.entry else { return order.pointee.changed.append(hash) }
        leaveOrder(entry, hash, &ownedBytes)
    }

    /// The same of an entry that is known.
    func leaveOrder(_ entry: Entry, _ hash: UInt64, _ ownedBytes: inout Int) {
        guard let order = pointee.order else { return }
        order.pointee.changed.append(hash)
        guard entry.isOrdered else { return }
        if order.pointee.isKnown {
            let before = order.pointee.tree.footprintBytes
            let isFound = order.pointee.tree.remove(item(entry))
            ownedBytes += order.pointee.tree.footprintBytes - before
            precondition(isFound, "an element of a \(pointee.type) that is not where its order has it")
        }
        entry.isOrdered = false
    }

    // MARK: before the order is looked at, and when a frame ends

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
        order.pointee.changed.removeAll(keepingCapacity: order.pointee.changed.capacity <= 1024)
        ownedBytes += order.pointee.tree.footprintBytes - before
        assert(
            pointee.type.rules.hasExpiringFields || order.pointee.tree.count == count,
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
        forEachCell { place, slot in
            slot.entry.isOrdered = place.part == .element && orders(slot.entry)
            guard slot.entry.isOrdered else { return }
            order.pointee.tree.insert(item(slot.entry))
            guard pointee.type == .hash else { return }
            order.pointee.survivors.note(
                slot.entry, hash: pointee.storage.hash(of: slot.entry.key), at: order.pointee.hiddenUpToMilliseconds)
        }
    }

    /// Whether the element of this entry has a place in the order.
    @inline(__always)
    func orders(_ entry: Entry) -> Bool {
        pointee.type.rules.hasExpiringFields ? entry.hasDeadline && !entry.isDeletedByDraft : !entry.isGone
    }

    /// As the order has the element of this entry.
    @inline(__always)
    func item(_ entry: Entry) -> OrderedItem {
        let rank =
            switch pointee.type.rules.order {
            case .position: ListName.rank(entry.key)
            case .streamID: StreamName.rank(entry.key)
            case .score: entry.score.orderedBits
            // Expiring fields.
            case nil: UInt64(clamping: entry.deadlineMilliseconds)
            }
        return OrderedItem(rank: rank, entry: entry)
    }
}

extension Entry {
    /// Of a member of a sorted set.
    var score: Double {
        switch kind {
        case .integer: Double(integer)
        case .counter: Double(counterShown)
        case .bytes: Double(text: inlineBytes) ?? 0
        case .marked: Double(text: markedText) ?? 0
        case .shared: Double(text: block.view) ?? 0
        case .general: general.takeUnretainedValue().unhidden.cell.visible?.withView { Double(text: $0) } ?? 0
        case .collection: 0
        }
    }
}
