/// The visible cells of a list, stream, document or sorted set by position.
///
/// The loose cells are in the collection's `OrderedTree` and the packed ones in its blocks, each in order, so positions come
/// from merging the two. Usually one of them is empty.
import A2Base
import A2CIntrinsics
import A2CRDT

struct ElementRanks {
    private let collection: UnsafeMutablePointer<Collection>
    let looseCount: Int
    let packedCount: Int

    /// Brings the collection's order up to date. The ranks are valid until the next write.
    @inline(__always)
    init(_ collection: UnsafeMutablePointer<Collection>, _ ownedBytes: inout Int) {
        if collection.pointee.order != nil { collection.updateOrder(&ownedBytes) }
        self.collection = collection
        looseCount = collection.pointee.order?.pointee.tree.count ?? 0
        packedCount = collection.pointee.storage.packed.count
    }

    @inline(__always) var count: Int { looseCount &+ packedCount }

    // MARK: from names and scores to positions

    /// The number of leading cells that satisfy the condition, which is given for both forms. For a sorted set.
    @inline(__always)
    func countBefore(loose: (OrderedItem) -> Bool, packed: (PackedCell) -> Bool) -> Int {
        (collection.pointee.order?.pointee.tree.countBefore(loose) ?? 0)
            + (collection.pointee.storage.packed.named.small?.search(packed).count ?? 0)
    }

    /// The number of cells of a list or stream that sort before the name.
    func countBefore(_ name: ByteView) -> Int {
        looseCountBefore(name) + (packedCount == 0 ? 0 : collection.pointee.storage.packed.sequence.countBefore(name))
    }

    func looseCountBefore(_ name: ByteView) -> Int {
        guard looseCount > 0, let order = collection.pointee.order else { return 0 }
        let rank = collection.pointee.type.rules.hasStreamCells ? StreamName.rank(name) : ListName.rank(name)
        return order.pointee.tree.countBefore { $0.rank == rank ? $0.entry.key < name : $0.rank < rank }
    }

    // MARK: from positions to cells

    @inline(__always)
    func loose(_ index: Int) -> OrderedItem {
        guard let order = collection.pointee.order else { preconditionFailure("loose cells without an order") }
        return order.pointee.tree[index]
    }

    /// The position of the loose cell with this index among the loose ones.
    private func place(ofLoose index: Int) -> Int {
        let item = loose(index)
        guard let block = collection.pointee.storage.packed.named.small else {
            return index + collection.pointee.storage.packed.sequence.countBefore(item.entry.key)
        }
        return index + block.search { $0.precedes(rank: item.rank, name: item.entry.key) }.count
    }

    /// How many of the cells before this position are loose.
    @inline(never)
    private func looseCount(before place: Int) -> Int {
        var low = max(place - packedCount, 0)
        var high = min(looseCount, place)
        // The loose cells of a stream usually precede all its entries.
        var probe = high - 1
        while low < high {
            if self.place(ofLoose: probe) < place { low = probe + 1 } else { high = probe }
            probe = (low + high) / 2
        }
        return low
    }

    /// Calls one of the closures with the cell at this position. A packed cell is decoded into `scratch`.
    @inline(__always)
    func withCell<Result>(
        at place: Int, _ scratch: UnsafeMutablePointer<UInt8>, loose body: (Entry) -> Result,
        packed: (PackedCell) -> Result
    ) -> Result {
        if packedCount == 0 { return body(loose(place).entry) }
        let before = looseCount == 0 ? 0 : looseCount(before: place)
        if before < looseCount, self.place(ofLoose: before) == place { return body(loose(before).entry) }
        guard let block = collection.pointee.storage.packed.named.small else {
            return packed(collection.pointee.storage.packed.sequence.cell(at: place - before, scratch))
        }
        precondition(place >= 0 && place < count, "cell \(place) of \(count)")
        var offset = block.firstOffset
        for _ in 0..<place - before { offset = block.cells.end(ofCellAt: offset) }
        return packed(block.cells.cell(at: offset, scratch))
    }

    func name(at place: Int, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView {
        withCell(at: place, scratch, loose: { $0.key }, packed: { $0.name })
    }

    /// Visits the cells at these positions until a closure returns false.
    @inline(__always)
    func visit(_ places: Range<Int>, reversed: Bool, loose body: (Entry) -> Bool, packed: (PackedCell) -> Bool) {
        precondition(places.lowerBound >= 0 && places.upperBound <= count, "places \(places) of \(count)")
        if looseCount == 0 { return collection.pointee.storage.packed.visit(places, reversed: reversed, packed) }
        guard packedCount == 0 else { return visitBoth(places, reversed: reversed, body: body, packed: packed) }
        collection.pointee.order?.pointee.tree.visit(places, reversed: reversed) { body($0.entry) }
    }

    /// A pop of a large sorted set misses the cache twice: for the entry, and then for its bucket. Pops come in series, so
    /// this fetches the bucket of the next one, and the entry of the one after it.
    func prefetchPops(from end: ListEnd) {
        guard looseCount >= ElementPrefetcher.elementsMin else { return }
        let (next, following) = end == .left ? (loose(0), loose(1)) : (loose(looseCount - 1), loose(looseCount - 2))
        collection.pointee.storage.prefetchBucket(collection.pointee.storage.hash(of: next.entry.key))
        a2_prefetch_read(following.entry.address)
        a2_prefetch_read(following.entry.address + 48)
    }

    /// Visits only the loose cells, from the one with this index among them.
    @inline(__always)
    func visitLoose(from index: Int = 0, _ body: (Entry) -> Bool) {
        collection.pointee.order?.pointee.tree.visit(index..<looseCount, reversed: false) { body($0.entry) }
    }

    @inline(never)
    private func visitBoth(
        _ places: Range<Int>, reversed: Bool, body: (Entry) -> Bool, packed: (PackedCell) -> Bool
    ) {
        var looseLeft = looseCount(before: places.lowerBound)..<looseCount(before: places.upperBound)
        let packedPlaces = places.lowerBound - looseLeft.lowerBound..<places.upperBound - looseLeft.upperBound
        let isScored = collection.pointee.type.rules.order == .score
        var next = (reversed ? looseLeft.last : looseLeft.first).map(loose)
        var goesOn = true
        collection.pointee.storage.packed.visit(packedPlaces, reversed: reversed) { cell in
            while goesOn, let item = next,
                (isScored ? cell.precedes(rank: item.rank, name: item.entry.key) : cell.name < item.entry.key)
                    == reversed
            {
                goesOn = body(item.entry)
                looseLeft = reversed ? looseLeft.dropLast() : looseLeft.dropFirst()
                next = (reversed ? looseLeft.last : looseLeft.first).map(loose)
            }
            goesOn = goesOn && packed(cell)
            return goesOn
        }
        if goesOn { collection.pointee.order?.pointee.tree.visit(looseLeft, reversed: reversed) { body($0.entry) } }
    }
}
