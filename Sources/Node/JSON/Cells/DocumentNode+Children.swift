/// The children of a container: its packed ones that are not gone, merged with those that edits have added.
import A2Base
import A2Keyspace

extension DocumentNode {
    /// Only cells that no author can have written lie deeper than the limit.
    private var mayHaveChildren: Bool { packed.kind.isContainer && depth < PackedValue.depthMax }

    private var isCleared: Bool { place(of: .cleared) != nil }

    private func isGone(_ index: Int) -> Bool { NodeName.withIndex(index) { place(of: .gone, $0) } != nil }

    /// The number of a container's children.
    public var count: Int {
        guard mayHaveChildren else { return 0 }
        let left = packedCount(before: packed.count)
        guard packed.kind == .object else { return left + places(of: .element).count }
        let written = places(of: .member)
        if left == 0 || written.isEmpty { return left + written.count }
        // A member that covers a packed one must count once. Each of the smaller group is looked up in the other.
        var coveringCount =
            written.count <= packed.count ? written.count { packedMember(cells.rest(at: $0)) != nil } : 0
        if written.count > packed.count {
            forEachPacked { _, name, _ in if place(of: .member, name) != nil { coveringCount += 1 } }
        }
        return left + written.count - coveringCount
    }

    /// How many of the packed children before this index are left.
    private func packedCount(before index: Int) -> Int {
        if isCleared { return 0 }
        let gone = places(of: .gone)
        return max(index - (gone.firstSorted { goneIndex(at: $0) >= index } - gone.lowerBound), 0)
    }

    private func goneIndex(at place: Int) -> Int {
        let rest = cells.rest(at: place)
        return rest.count == 4 ? Int(rest.word32(at: 0).bigEndian) : 0
    }

    /// Added members follow the packed ones, in the order in which they were first written.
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

    private var directory: (directory: ChildDirectory, seed: UInt64)? {
        guard ChildDirectory.isWorthwhile(for: packed), case .stored(let cells) = cells else { return nil }
        let words = cells.directory(inCell: cellName, at: name.offset) {
            ChildDirectory.words(of: packed, seed: cells.hashSeed)
        }
        return (ChildDirectory(words: words), cells.hashSeed)
    }

    private func packedChild(at index: Int) -> (name: ByteView, value: PackedValue)? {
        if index >= 16, let (directory, _) = directory { return directory.child(at: index, of: packed) }
        var children = packed.children
        for _ in 0..<min(index, packed.count) { _ = children.next() }
        return children.next()
    }

    // MARK: objects

    /// Nil if it is gone.
    private func packedMember(_ name: ByteView) -> (offset: Int, element: (name: ByteView, value: PackedValue))? {
        if isCleared { return nil }
        guard let (directory, seed) = directory else {
            return packed.children.enumerated().first { $0.element.name == name }.flatMap {
                isGone($0.offset) ? nil : $0
            }
        }
        guard let index = directory.index(ofMember: name, in: packed, seed: seed), !isGone(index) else { return nil }
        return directory.child(at: index, of: packed).map { (index, $0) }
    }

    /// Nil also if this is no object.
    public func member(named name: ByteView) -> DocumentNode? {
        guard packed.kind == .object, mayHaveChildren else { return nil }
        let original = packedMember(name)
        if let cell = place(of: .member, name) {
            return DocumentNode(cell: cell, of: self, name: cells.rest(at: cell), packedIndex: original?.offset)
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
            try body(DocumentNode(cell: cell, of: self, name: name, packedIndex: index))
        }
        let added = written.filter { !covering.contains($0) }.map { (ValueCell(cells.content(at: $0)).order, $0) }
        for (_, cell) in added.sorted(by: <) {
            try body(DocumentNode(cell: cell, of: self, name: cells.rest(at: cell), packedIndex: nil))
        }
    }

    // MARK: arrays

    static func position(ofPacked index: Int) -> [UInt8] {
        var name = ByteBuffer(capacity: 32)
        ListName.write(to: &name, number: UInt64(index))
        return name.array
    }

    /// The `ListName` of an element.
    var position: [UInt8] { place.packedIndex.map(Self.position(ofPacked:)) ?? place.name.array }

    /// The index of the first packed element, gone or not, that does not precede the position.
    private func packedIndex(from position: ByteView) -> Int {
        (0..<packed.count).firstSorted { index in Self.position(ofPacked: index).withView { $0 >= position } }
    }

    /// The highest position below this one, or of all. Packed elements count even if they are gone.
    func position(before limit: [UInt8]?) -> [UInt8]? {
        let added = places(of: .element)
        let addedEnd =
            limit?.withView { limit in added.firstSorted { cells.rest(at: $0) >= limit } } ?? added.upperBound
        let packedEnd = limit?.withView(packedIndex(from:)) ?? packed.count
        let candidates = [
            addedEnd > added.lowerBound ? cells.rest(at: addedEnd - 1).array : nil,
            packedEnd > 0 ? Self.position(ofPacked: packedEnd - 1) : nil,
        ]
        return candidates.compactMap(\.self).max { $0.lexicographicallyPrecedes($1) }
    }

    /// Nil also if this is no array. Searches the edits in logarithmic time.
    public func element(at index: Int) -> DocumentNode? {
        guard packed.kind == .array, mayHaveChildren, index >= 0 else { return nil }
        let added = places(of: .element)
        func rank(of cell: Int) -> Int {
            cell - added.lowerBound + packedCount(before: packedIndex(from: cells.rest(at: cell)))
        }
        let cell = added.firstSorted { rank(of: $0) >= index }
        if cell < added.upperBound, rank(of: cell) == index { return element(addedBy: cell, mayBeReplaced: true) }
        let packedRank = index - (cell - added.lowerBound)
        let found = hasEdits ? (0..<packed.count).firstSorted { packedCount(before: $0 + 1) > packedRank } : index
        return packedChild(at: found).map { element($0.value, packedIndex: found, mayBeReplaced: hasEdits) }
    }

    private func element(addedBy cell: Int, mayBeReplaced: Bool) -> DocumentNode {
        let position = cells.rest(at: cell)
        let replacement = mayBeReplaced ? place(of: .replacement, position) : nil
        return DocumentNode(cell: replacement ?? cell, of: self, name: position, packedIndex: nil)
    }

    private func element(_ value: PackedValue, packedIndex index: Int, mayBeReplaced: Bool) -> DocumentNode {
        guard mayBeReplaced, let cell = Self.position(ofPacked: index).withView({ place(of: .replacement, $0) }) else {
            return DocumentNode(value, of: self, name: .empty, packedIndex: index)
        }
        return DocumentNode(cell: cell, of: self, name: .empty, packedIndex: index)
    }

    private func forEachElement<Failure: Error>(_ body: (DocumentNode) throws(Failure) -> Void) throws(Failure) {
        var added = places(of: .element)
        let mayBeReplaced = !places(of: .replacement).isEmpty
        // The packed element that the next added one precedes.
        var boundary = added.first.map { packedIndex(from: cells.rest(at: $0)) }
        try forEachPacked { (index, _, value) throws(Failure) in
            while (boundary ?? .max) <= index {
                try body(element(addedBy: added.removeFirst(), mayBeReplaced: mayBeReplaced))
                boundary = added.first.map { packedIndex(from: cells.rest(at: $0)) }
            }
            try body(element(value, packedIndex: index, mayBeReplaced: mayBeReplaced))
        }
        for cell in added { try body(element(addedBy: cell, mayBeReplaced: mayBeReplaced)) }
    }
}
