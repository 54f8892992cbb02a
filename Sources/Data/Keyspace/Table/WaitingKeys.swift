/// A duplicate-free FIFO queue of keys in general form that wait for the cut.
import A2Base
import A2CRDT

struct WaitingKeys {
    /// A pass takes a key only if its cut has reached the stamp.
    private var order: [(key: DatabaseKey, awaited: Stamp)] = []
    /// Looked up, never iterated.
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

    mutating func insert(_ key: DatabaseKey, waitingFor awaited: Stamp = .zero) {
        if members.contains(key) { return }
        let key = names.share(key)
        members.insert(key)
        order.append((key, awaited))
    }

    /// Drops the cells that no longer have the general form.
    mutating func prune(in partition: borrowing Partition) {
        guard pruning.isDue(count: count, liveMax: partition.owningEntries) else { return }
        let kept = order.filter { $0.key.withPlace { partition.looseEntry(at: $0)?.kind == .general } }
        order = []
        members = []
        names = SharedKeyNames()
        for (key, awaited) in kept { insert(key, waitingFor: awaited) }
        pruning.note(kept: count)
    }

    mutating func take(at cut: Stamp) -> [DatabaseKey] {
        self.cut = cut
        var due: [DatabaseKey] = []
        names = SharedKeyNames()
        for (key, awaited) in exchange(&order, with: []) {
            if awaited <= cut { due.append(key) } else { order.append((names.share(key), awaited)) }
        }
        if order.isEmpty { members.removeAll(keepingCapacity: true) } else { members.subtract(due) }
        return due
    }
}
