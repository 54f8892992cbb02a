/// A duplicate-free FIFO queue of cells in general form that wait for a cut, usually the settle cut, to advance.
import A2Base
import A2CRDT

struct WaitingKeys {
    private var order: [DatabaseKey] = []
    /// The keys in `order`, for detecting duplicates. Never iterated, so the set's order does not matter.
    private var members: Set<DatabaseKey> = []
    /// The cut at the last pass. There is nothing to do until it advances.
    private(set) var cut = Stamp.zero
    private var names = SharedKeyNames()
    private var pruning = PruningPace()
    /// A key takes an array of its own, and a place in the order and in the set.
    private static let placeBytes = 40 + 3 * MemoryLayout<DatabaseKey>.stride

    var isEmpty: Bool { order.isEmpty }
    var count: Int { order.count }
    var footprintBytes: Int { order.count * Self.placeBytes + names.unsharedBytes }

    func contains(_ key: DatabaseKey) -> Bool { members.contains(key) }

    mutating func insert(_ key: DatabaseKey) {
        if members.contains(key) { return }
        let key = names.share(key)
        members.insert(key)
        order.append(key)
    }

    /// Drops the cells that no longer have the general form.
    mutating func prune(in partition: borrowing Partition) {
        guard pruning.isDue(count: count, liveMax: partition.owningEntries) else { return }
        let kept = order.filter { $0.withPlace { partition.looseEntry(at: $0)?.kind == .general } }
        order = []
        members = []
        names = SharedKeyNames()
        for key in kept { insert(key) }
        pruning.note(kept: count)
    }

    mutating func take(at cut: Stamp) -> [DatabaseKey] {
        self.cut = cut
        names = SharedKeyNames()
        members.removeAll(keepingCapacity: true)
        return exchange(&order, with: [])
    }
}
