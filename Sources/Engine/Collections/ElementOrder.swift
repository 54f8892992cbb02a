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
}

extension Partition {
    mutating func makeOrder(of collection: UnsafeMutablePointer<Collection>) {
        let order = UnsafeMutablePointer<ElementOrder>.allocate(capacity: 1)
        order.initialize(to: ElementOrder())
        collection.pointee.order = order
        ownedBytes += order.pointee.footprintBytes
    }

    mutating func releaseOrder(of collection: UnsafeMutablePointer<Collection>) {
        guard let order = collection.pointee.order else { return }
        ownedBytes -= order.pointee.footprintBytes
        if collection.pointee.type == .hash { collections.expiringHashes -= 1 }
        order.deinitialize(count: 1)
        order.deallocate()
        collection.pointee.order = nil
    }

    /// The collection has a new table, with nothing in it.
    mutating func emptyOrder(of collection: UnsafeMutablePointer<Collection>) {
        guard let order = collection.pointee.order else { return }
        removeAll(from: order)
        order.pointee.isKnown = true
    }

    /// The collection has its former table back.
    mutating func forgetOrder(of collection: UnsafeMutablePointer<Collection>) {
        guard let order = collection.pointee.order else { return }
        removeAll(from: order)
        order.pointee.isKnown = false
    }

    private mutating func removeAll(from order: UnsafeMutablePointer<ElementOrder>) {
        ownedBytes -= order.pointee.tree.footprintBytes
        order.pointee.tree = OrderedTree()
        order.pointee.changed.removeAll()
    }

    // MARK: before a cell changes

    /// To be called before the cell of a name changes, whether there is one or not.
    @inline(__always)
    mutating func leaveOrder(of collection: UnsafeMutablePointer<Collection>, _ name: ByteView, _ hash: UInt64) {
        if collection.pointee.order == nil { return }
        guard let entry = collection.table.pointee.find(name, hash)?.entry else {
            return noteChange(of: collection, hash)
        }
        leaveOrder(of: collection, entry, hash)
    }

    /// The same of an entry that is known.
    mutating func leaveOrder(of collection: UnsafeMutablePointer<Collection>, _ entry: Entry, _ hash: UInt64) {
        guard let order = collection.pointee.order else { return }
        noteChange(of: collection, hash)
        guard entry.isOrdered else { return }
        if order.pointee.isKnown {
            let before = order.pointee.tree.footprintBytes
            let isFound = order.pointee.tree.remove(collection.item(entry))
            ownedBytes += order.pointee.tree.footprintBytes - before
            precondition(isFound, "an element of a \(collection.pointee.type) that is not where its order has it")
        }
        entry.isOrdered = false
    }

    private func noteChange(of collection: UnsafeMutablePointer<Collection>, _ hash: UInt64) {
        collection.pointee.order?.pointee.changed.append(hash)
    }

    // MARK: before the order is looked at, and when a frame ends

    mutating func bringOrderUpToDate(of collection: UnsafeMutablePointer<Collection>) {
        guard let order = collection.pointee.order else { return }
        if order.pointee.isKnown, order.pointee.changed.isEmpty { return }
        let before = order.pointee.tree.footprintBytes
        if order.pointee.isKnown {
            if collection.pointee.type == .hash {
                for hash in order.pointee.changed { takeInFields(hash, collection, order) }
            } else {
                for hash in order.pointee.changed { takeIn(hash, collection, order) }
            }
        } else {
            orderAnew(collection, order)
        }
        order.pointee.changed.removeAll(keepingCapacity: order.pointee.changed.capacity <= 1024)
        ownedBytes += order.pointee.tree.footprintBytes - before
        assert(
            collection.pointee.type == .hash || order.pointee.tree.count == collection.count,
            "an order that misses an element")
    }

    private func takeIn(
        _ hash: UInt64, _ collection: UnsafeMutablePointer<Collection>, _ order: UnsafeMutablePointer<ElementOrder>
    ) {
        while let entry = collection.table.pointee.find(
            hash, where: { !$0.isOrdered && !$0.isGone && self.hash(of: $0.key) == hash })?.entry
        {
            entry.isOrdered = true
            order.pointee.tree.insert(collection.item(entry))
        }
    }

    private func orderAnew(
        _ collection: UnsafeMutablePointer<Collection>, _ order: UnsafeMutablePointer<ElementOrder>
    ) {
        order.pointee.isKnown = true
        visitCells(of: collection) { place, slot in
            slot.entry.isOrdered = place.part == .element && collection.orders(slot.entry)
            guard slot.entry.isOrdered else { return }
            order.pointee.tree.insert(collection.item(slot.entry))
            guard collection.pointee.type == .hash else { return }
            order.pointee.survivors.note(
                slot.entry, hash: hash(of: slot.entry.key), at: order.pointee.hiddenUpToMilliseconds)
        }
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Whether the element of this entry has a place in the order.
    @inline(__always)
    func orders(_ entry: Entry) -> Bool {
        pointee.type == .hash ? entry.hasDeadline && !entry.isDeletedByDraft : !entry.isGone
    }

    /// As the order has the element of this entry.
    @inline(__always)
    func item(_ entry: Entry) -> OrderedItem {
        let rank =
            switch pointee.type {
            case .list: ListName.rank(entry.key)
            case .stream: StreamName.rank(entry.key)
            case .hash: UInt64(clamping: entry.deadlineMilliseconds)
            default: entry.score.orderedBits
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
