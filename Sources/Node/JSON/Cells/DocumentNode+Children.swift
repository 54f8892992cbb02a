/// The children of a container: its packed ones that are not gone, merged with those that edits have added.
import A2Base
import A2CRDT
import A2Keyspace

extension DocumentNode {
    /// Whether this is a container within the depth limit. The limit only guards against malformed cells: no valid
    /// write nests deeper.
    private var mayHaveChildren: Bool { packed.kind.isContainer && depth < PackedValue.depthMax }

    private var isCleared: Bool { place(of: .cleared) != nil }

    private func isGone(_ index: Int) -> Bool { NodeName.withIndex(index) { place(of: .gone, $0) } != nil }

    /// The number of a container's children.
    public var count: Int {
        guard mayHaveChildren else { return 0 }
        let left = isCleared ? 0 : max(packed.count - places(of: .gone).count, 0)
        guard packed.kind == .object else { return left + places(of: .element).count }
        let written = places(of: .member)
        if left == 0 || written.isEmpty { return left + written.count }
        guard min(written.count, packed.count) >= Self.keptCountMin, case .stored(let cells) = cells else {
            return left + written.count - coveringCount(among: written)
        }
        return left + written.count - cells.count(ofNode: name.name(of: .member)) { coveringCount(among: written) }
    }

    /// The count of covering members is cached from this many members on; with fewer, each command recounts them.
    private static var keptCountMin: Int { 32 }

    /// How many written members replace a packed member of the same name, and so must not be counted twice. Each member
    /// of the smaller group is looked up in the other.
    private func coveringCount(among written: CellPlaces) -> Int {
        if written.count <= packed.count { return written.count { cells.withRest(at: $0, packedMember) != nil } }
        var count = 0
        forEachPacked { _, name, _ in if place(of: .member, name) != nil { count += 1 } }
        return count
    }

    /// How many of the packed children before this index have not been removed.
    private func packedCount(before index: Int) -> Int {
        if isCleared { return 0 }
        let goneCount = hasEdits ? NodeName.withIndex(index) { cells.places(of: .gone, in: name, before: $0).count } : 0
        return max(index - goneCount, 0)
    }

    /// Visits the children in order. An object's added members follow the packed ones, in the order in which they were
    /// first written.
    public func forEachChild<Failure: Error>(_ body: (DocumentNode) throws(Failure) -> Void) throws(Failure) {
        guard mayHaveChildren else { return }
        if packed.kind == .object { try forEachMember(body) } else { try forEachElement(body) }
    }

    private func forEachPacked<Failure: Error>(_ body: (Int, ByteView, PackedValue) throws(Failure) -> Void)
        throws(Failure)
    {
        if isCleared { return }
        let hasGone = !places(of: .gone).isEmpty
        for (index, child) in packed.children.enumerated() where !hasGone || !isGone(index) {
            try body(index, child.name, child.value)
        }
    }

    private var lookup: (lookup: ChildLookup, seed: UInt64)? {
        guard ChildLookup.isWorthwhile(for: packed), case .stored(let cells) = cells else { return nil }
        let cellName = holder.map(self.cells.name(at:)) ?? ValueType.rootCellName.array
        let words = cellName.withView {
            cells.lookup(inCell: $0, at: name.offset) { ChildLookup.words(of: packed, seed: cells.hashSeed) }
        }
        return (ChildLookup(words: words), cells.hashSeed)
    }

    private func packedChild(at index: Int) -> (name: ByteView, value: PackedValue)? {
        if index >= 16, let (lookup, _) = lookup { return lookup.child(at: index, of: packed) }
        var children = packed.children
        for _ in 0..<min(index, packed.count) { _ = children.next() }
        return children.next()
    }

    // MARK: objects

    /// The packed member with this name, and its index; nil if there is none or an edit has removed it.
    private func packedMember(_ name: ByteView) -> (offset: Int, element: (name: ByteView, value: PackedValue))? {
        if isCleared { return nil }
        guard let (lookup, seed) = lookup else {
            return packed.children.enumerated().first { $0.element.name == name }.flatMap {
                isGone($0.offset) ? nil : $0
            }
        }
        guard let index = lookup.index(ofMember: name, in: packed, seed: seed), !isGone(index) else { return nil }
        return lookup.child(at: index, of: packed).map { (index, $0) }
    }

    /// The member with this name; nil if there is none, or if this node is not an object.
    public func member(named name: ByteView) -> DocumentNode? {
        guard packed.kind == .object, mayHaveChildren else { return nil }
        let original = packedMember(name)
        if let cell = place(of: .member, name) {
            return DocumentNode(cell: cell, of: self, packedIndex: original?.offset)
        }
        return original.map { DocumentNode($0.element.value, of: self, name: $0.element.name, packedIndex: $0.offset) }
    }

    private func forEachMember<Failure: Error>(_ body: (DocumentNode) throws(Failure) -> Void) throws(Failure) {
        let written = places(of: .member)
        var covering = Set<Int>()
        try forEachPacked { (index, name, value) throws(Failure) in
            guard !written.isEmpty, let cell = place(of: .member, name) else {
                return try body(DocumentNode(value, of: self, name: name, packedIndex: index))
            }
            covering.insert(cell)
            try body(DocumentNode(cell: cell, of: self, packedIndex: index))
        }
        let added = written.filter { !covering.contains($0) }.map { (ValueCell(cells.content(at: $0)).order, $0) }
        // Break ties by name, because a cell's place depends on which cells this node has packed.
        let ordered = added.sorted { left, right in
            left.0 == right.0
                ? cells.name(at: left.1).lexicographicallyPrecedes(cells.name(at: right.1)) : left.0 < right.0
        }
        for (_, cell) in ordered {
            try body(DocumentNode(cell: cell, of: self, packedIndex: nil))
        }
    }

    // MARK: arrays

    static func position(ofPacked index: Int) -> [UInt8] {
        var name = ByteBuffer(capacity: 32)
        ListName.write(to: &name, number: UInt64(index))
        return name.array
    }

    /// The `ListName` of an element.
    var position: [UInt8] { place.packedIndex.map(Self.position(ofPacked:)) ?? withMemberName(\.array) }

    /// The index of the first packed element, gone or not, that does not precede the position.
    private func packedIndex(from position: ByteView) -> Int {
        func follows(_ index: Int) -> Bool { Self.position(ofPacked: index).withView { $0 >= position } }
        // Test the last element before searching, because most elements are appended.
        return packed.count > 0 && follows(packed.count - 1)
            ? (0..<packed.count).firstSorted(where: follows) : packed.count
    }

    /// The highest element position below `limit`, or of all elements if that is nil. Packed elements count even if
    /// they are gone.
    func position(before limit: [UInt8]?) -> [UInt8]? {
        let added = limit?.withView { cells.places(of: .element, in: name, before: $0) } ?? places(of: .element)
        let packedEnd = limit?.withView(packedIndex(from:)) ?? packed.count
        let candidates = [
            lastRest(among: added),
            packedEnd > 0 ? Self.position(ofPacked: packedEnd - 1) : nil,
        ]
        return candidates.compactMap(\.self).max { $0.lexicographicallyPrecedes($1) }
    }

    func lastRest(among places: CellPlaces) -> [UInt8]? {
        places.isEmpty ? nil : cells.withRest(at: cells.place(at: places.count - 1, among: places), \.array)
    }

    /// The element at an index; nil if out of range, or if this node is not an array. Searches the edits in logarithmic
    /// time.
    public func element(at index: Int) -> DocumentNode? {
        guard packed.kind == .array, mayHaveChildren, index >= 0 else { return nil }
        let added = places(of: .element)
        func rank(ofAdded number: Int) -> Int {
            if packed.count == 0 { return number }
            return number + packedCount(before: cells.withRest(at: cells.place(at: number, among: added), packedIndex))
        }
        // The index of an added element exceeds its number among the added ones by at most the count of packed
        // elements.
        let candidates = min(max(index - packed.count, 0), added.count)..<min(index, added.count)
        let number = candidates.firstSorted { rank(ofAdded: $0) >= index }
        if number < added.count, rank(ofAdded: number) == index {
            return element(addedBy: cells.place(at: number, among: added), mayBeReplaced: true)
        }
        let packedRank = index - number
        let found = hasEdits ? (0..<packed.count).firstSorted { packedCount(before: $0 + 1) > packedRank } : index
        return packedChild(at: found).map { element($0.value, packedIndex: found, mayBeReplaced: hasEdits) }
    }

    private func element(addedBy cell: Int, mayBeReplaced: Bool) -> DocumentNode {
        let replacement = mayBeReplaced ? cells.withRest(at: cell) { place(of: .replacement, $0) } : nil
        return DocumentNode(cell: replacement ?? cell, of: self, packedIndex: nil)
    }

    private func element(_ value: PackedValue, packedIndex index: Int, mayBeReplaced: Bool) -> DocumentNode {
        guard mayBeReplaced, let cell = Self.position(ofPacked: index).withView({ place(of: .replacement, $0) }) else {
            return DocumentNode(value, of: self, name: .empty, packedIndex: index)
        }
        return DocumentNode(cell: cell, of: self, packedIndex: index)
    }

    private func forEachElement<Failure: Error>(_ body: (DocumentNode) throws(Failure) -> Void) throws(Failure) {
        var added = places(of: .element)
        let mayBeReplaced = !places(of: .replacement).isEmpty
        var next = cells.removeFirst(of: &added)
        // The packed element that the next added one precedes.
        var boundary = next.map { cells.withRest(at: $0, packedIndex) }
        try forEachPacked { (index, _, value) throws(Failure) in
            while let cell = next, (boundary ?? .max) <= index {
                try body(element(addedBy: cell, mayBeReplaced: mayBeReplaced))
                next = cells.removeFirst(of: &added)
                boundary = next.map { cells.withRest(at: $0, packedIndex) }
            }
            try body(element(value, packedIndex: index, mayBeReplaced: mayBeReplaced))
        }
        while let cell = next {
            try body(element(addedBy: cell, mayBeReplaced: mayBeReplaced))
            next = cells.removeFirst(of: &added)
        }
    }
}
