/// A duplicate-free FIFO queue of cells in general form that wait for a cut, usually the settle cut, to advance.
import A2Base
import A2CRDT

struct WaitingKeys {
    /// A cell need not be looked at before the cut has reached `due`.
    private var order: [(key: DatabaseKey, due: Stamp)] = []
    /// The keys in `order`, for detecting duplicates. Never iterated, so the set's order does not matter.
    private var members: Set<DatabaseKey> = []
    /// The cut at the last complete pass. There is nothing to do until it advances.
    private(set) var cut = Stamp.zero
    private var names = SharedKeyNames()
    /// An estimate, because it is unknown which of the cells that leave have shared their names.
    private var nameBytes = 0
    private var pruning = PruningPace()
    /// A key takes an array of its own, and a place in the order and in the set.
    private static let placeBytes = 48 + 3 * MemoryLayout<DatabaseKey>.stride

    var isEmpty: Bool { order.isEmpty }
    var count: Int { order.count }
    var footprintBytes: Int { order.count * Self.placeBytes + nameBytes }

    func contains(_ key: DatabaseKey) -> Bool { members.contains(key) }

    mutating func insert(_ key: DatabaseKey, due: Stamp = .zero) {
        if members.contains(key) { return }
        let formerBytes = names.unsharedBytes
        let key = names.share(key)
        nameBytes += names.unsharedBytes - formerBytes
        members.insert(key)
        order.append((key, due))
    }

    /// Drops the cells that no longer have the general form.
    mutating func prune(in partition: borrowing Partition) {
        guard pruning.isDue(count: count, liveMax: partition.owningEntries) else { return }
        var dropped: [DatabaseKey] = []
        order.removeAll { key, _ in
            if key.withPlace({ partition.looseEntry(at: $0)?.kind == .general }) { return false }
            dropped.append(key)
            return true
        }
        forget(dropped)
        pruning.note(kept: count)
    }

    mutating func take(at cut: Stamp) -> [DatabaseKey] {
        self.cut = cut
        names = SharedKeyNames()
        nameBytes = 0
        members.removeAll(keepingCapacity: true)
        return exchange(&order, with: []).map(\.key)
    }

    /// Takes all of a short queue. Of a long one it takes only cells that are due, and few enough for a brief step. The
    /// slice grows with the queue, so that it keeps up with any rate of writes.
    mutating func takeSlice(at cut: Stamp) -> [DatabaseKey] {
        let countMax = max(workLimit(64, small: 4), count / 64)
        guard count > countMax else { return take(at: cut) }
        let keys = order.prefix(countMax).prefix { $0.due <= cut }.map(\.key)
        if keys.count < countMax { self.cut = cut }
        order.removeFirst(keys.count)
        forget(keys)
        return keys
    }

    /// Call for the keys that have just left `order`.
    private mutating func forget(_ keys: [DatabaseKey]) {
        if keys.isEmpty { return }
        for key in keys { members.remove(key) }
        nameBytes -= nameBytes * keys.count / (count + keys.count)
    }
}
