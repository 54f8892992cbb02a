/// The key names of one database in byte order, for range scans.
///
/// The index holds every name of the table, and possibly names that have left it: a rollback can bring any of them
/// back.
/// Readers look each name up, and `prune` removes the absent ones between transactions. It is a B+tree of two levels.
import A2Base

public final class OrderedNames {
    public typealias Name = [UInt8]

    let database: Int
    /// In ascending order. No leaf is empty.
    private var leaves: [[Name]] = []
    private(set) var count = 0
    private var nameBytes = 0
    private var nextLeafToPrune = 0
    /// The table position from which names have yet to be added; nil once the index is complete.
    fileprivate var unreadPosition: UInt64? = 0

    private static let leafNamesMax = 256
    /// The overhead of a name: its array's header, the allocator's overhead, and its slot in a leaf.
    private static let bytesPerName = 60

    fileprivate var footprintBytes: Int { nameBytes + count * Self.bytesPerName }

    fileprivate init(database: Int) { self.database = database }

    private static func countBefore(_ count: Int, _ isBefore: (Int) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle = (low + high) / 2
            if isBefore(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The place of the first name that is not below `name`. The index may be the end of its leaf.
    private func place(of name: ByteView) -> (leaf: Int, index: Int) {
        let leaf = max(Self.countBefore(leaves.count) { leaves[$0][0].withView { $0 <= name } } - 1, 0)
        return (leaf, Self.countBefore(leaves[leaf].count) { leaves[leaf][$0].withView { $0 < name } })
    }

    func insert(_ name: ByteView) {
        if leaves.isEmpty {
            leaves = [[name.array]]
            count = 1
            nameBytes = name.count
            return
        }
        let (leaf, index) = place(of: name)
        if index < leaves[leaf].count, leaves[leaf][index].withView({ $0 == name }) { return }
        leaves[leaf].insert(name.array, at: index)
        count += 1
        nameBytes += name.count
        guard leaves[leaf].count > Self.leafNamesMax else { return }
        leaves.insert(leaves[leaf].suffix(Self.leafNamesMax / 2), at: leaf + 1)
        leaves[leaf].removeLast(Self.leafNamesMax / 2)
    }

    /// Visits the names from `start` on, until `body` returns false.
    public func ascend(from start: ByteView, _ body: (ByteView) -> Bool) {
        if leaves.isEmpty { return }
        let first = place(of: start)
        for leaf in first.leaf..<leaves.count {
            for name in leaves[leaf][(leaf == first.leaf ? first.index : 0)...] where !name.withView(body) { return }
        }
    }

    /// Visits the names below `end`, or all, in descending order, until `body` returns false.
    public func descend(below end: ByteView?, _ body: (ByteView) -> Bool) {
        guard let lastLeaf = leaves.last else { return }
        let last = end.map(place) ?? (leaf: leaves.count - 1, index: lastLeaf.count)
        for leaf in (0...last.leaf).reversed() {
            let names = leaves[leaf].prefix(leaf == last.leaf ? last.index : .max)
            for name in names.reversed() where !name.withView(body) { return }
        }
    }

    /// Removes the absent names of the next leaf.
    fileprivate func prune(keeping isPresent: (ByteView) -> Bool) {
        if leaves.isEmpty { return }
        let leaf = nextLeafToPrune % leaves.count
        var removedCount = 0
        var removedBytes = 0
        leaves[leaf].removeAll { name in
            if name.withView(isPresent) { return false }
            removedCount += 1
            removedBytes += name.count
            return true
        }
        count -= removedCount
        nameBytes -= removedBytes
        nextLeafToPrune = leaf + 1
        guard leaves[leaf].isEmpty || leaf > 0 && leaves[leaf - 1].count + leaves[leaf].count < Self.leafNamesMax / 2
        else { return }
        let rest = leaves.remove(at: leaf)
        if leaf > 0 { leaves[leaf - 1] += rest }
        nextLeafToPrune = leaf
    }
}

extension Partition {
    /// The memory of the ordered name index. It is not part of `usedBytes`, which every write under maxmemory computes.
    public var orderedNamesBytes: Int { mutating get { names?.footprintBytes ?? 0 } }

    public var hasOrderedNames: Bool { mutating get { names.map { $0.unreadPosition == nil } ?? false } }

    /// The database's key names in order. The index is built on demand, so that only a partition with range scans pays
    /// for it. With `bucketsMax` this is one slice of that work, and the result may be incomplete.
    public mutating func orderedNames(database: Int, bucketsMax: Int = .max) -> OrderedNames {
        if let names, names.database == database, names.unreadPosition == nil { return names }
        // An index built after a drafted FLUSHDB is not kept, because a rollback would restore keys that it lacks.
        let isKept = draftedFlushes.first == Chain.end
        let built = names.flatMap { isKept && $0.database == database ? $0 : nil } ?? OrderedNames(database: database)
        for _ in 0..<bucketsMax {
            guard let position = built.unreadPosition else { break }
            built.unreadPosition = tables[database].visit(position) { built.insert($0.entry.key) }
        }
        if isKept { names = built }
        return built
    }

    @inline(never)
    func noteName(of entry: Entry, in table: UnsafeMutablePointer<Table>) {
        if let names, table == tables + names.database { names.insert(entry.key) }
    }

    /// Removes the absent names of one leaf if more than about a fifth of the index is stale. Returns whether it did,
    /// so that more may remain. Call outside any draft.
    public mutating func pruneOrderedNames() -> Bool {
        guard let names, names.count > tables[names.database].count * 5 / 4 + 64 else { return false }
        names.prune { name in tables[names.database].find(hash(of: name)) { $0.key == name } != nil }
        return true
    }
}
