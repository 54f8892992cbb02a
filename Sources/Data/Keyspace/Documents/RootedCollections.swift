/// Collections that consist of a root cell and edits to it: JSON documents. The module JSON knows what the cells mean.
///
/// The cells are packed in the order of their names, as those of a list are. Only a document without edits becomes a
/// `ClosedCollection`. Without its root cell a document does not exist, whatever edits are left or have arrived early.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Collection> {
    fileprivate var looseRoot: Entry? {
        pointee.storage.find(ValueType.rootCellName, pointee.storage.hash(of: ValueType.rootCellName))?.entry
    }

    /// Whether readers see the root cell.
    var showsRoot: Bool {
        @inline(never) get { pointee.storage.packed.sequence.hasRoot || looseRoot?.isGone == false }
    }

    /// Whether there is a root cell, expired or not.
    var holdsRoot: Bool { pointee.storage.packed.sequence.hasRoot || looseRoot?.hasAnythingToRemove == true }

    var hasEdits: Bool { cellCount > (showsRoot ? 1 : 0) }
}

extension Entry {
    /// Whether this entry of a key holds a document without a root cell. The edits of such a document take no part in a
    /// type conflict.
    var lacksRoot: Bool { valueType.hasRootCell && !isClosed && !collection.holdsRoot }
}

extension KeyHandle {
    /// For a missing key: the cells of its document, if one of them may be an edit that has arrived before the root.
    public var earlyEdits: CollectionHandle? {
        guard let collection = values.collection(.json), !collection.showsRoot,
            !collection.isExpired(at: nowMilliseconds)
        else { return nil }
        let document = CollectionHandle(key: self, collection: collection)
        let cells = OrderedCells(document)
        return (0..<cells.count).contains(where: cells.mayBeEarly) ? document : nil
    }
}

/// The cells of a document, numbered: first the loose ones and then the packed ones, each in the order of their names.
/// One order of all cells would need a search among the packed cells for each loose cell. Valid until the next write.
public struct OrderedCells {
    private let key: KeyHandle
    private let ranks: ElementRanks
    private let collection: UnsafeMutablePointer<Collection>

    public init(_ collection: CollectionHandle) {
        self.collection = collection.collection
        key = collection.key
        ranks = collection.ranks
    }

    public var count: Int { ranks.count }

    /// The numbers of the first loose cell and of the first packed cell that do not sort before the name.
    public func numbers(from name: ByteView) -> (loose: Int, packed: Int) {
        let packedCount = ranks.packedCount == 0 ? 0 : collection.pointee.storage.packed.sequence.countBefore(name)
        return (ranks.looseCountBefore(name), ranks.looseCount + packedCount)
    }

    public var looseCount: Int { ranks.looseCount }

    /// Calls `body` with the cell of this number. The element's name is valid only during the call.
    public func withCell<Result>(_ number: Int, _ body: (CollectionElement) -> Result) -> Result {
        guard number >= ranks.looseCount else {
            let entry = ranks.loose(number).entry
            return body(CollectionElement(entry, key.value(of: entry)))
        }
        return PackedCell.withScratch { scratch in
            body(CollectionElement(packedCell(number, scratch)))
        }
    }

    private func packedCell(_ number: Int, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell {
        collection.pointee.storage.packed.sequence.cell(at: number - ranks.looseCount, scratch)
    }

    /// Whether the cell may be an edit that has arrived before the value that it edits.
    public func mayBeEarly(_ number: Int) -> Bool {
        withCell(number) { $0.stamp.map { key.partition.pointee.causal.mayHaveOvertaken($0) } ?? false }
    }

    public var hashSeed: UInt64 { key.partition.pointee.hashSeed }

    /// The lookup table that `derive` computes for the bytes at an offset of a loose cell, cached until that cell
    /// changes.
    public func lookup(inCell name: ByteView, at offset: Int, derive: () -> [UInt32]) -> [UInt32] {
        let hash = collection.pointee.storage.hash(of: name)
        guard let order = collection.pointee.order, collection.pointee.storage.find(name, hash)?.entry.isOrdered == true
        else { return derive() }
        return order.pointee.lookups.words(
            cell: hash, at: offset, &key.partition.pointee.ownedBytes, derive: derive)
    }

    /// The count that `derive` computes for the named JSON node, cached until any cell of the document changes.
    public func count(ofNode name: [UInt8], derive: () -> Int) -> Int {
        guard let order = collection.pointee.order, !collection.pointee.isTouched,
            collection.pointee.flaggedHorizon == 0
        else { return derive() }
        if let known = order.pointee.lookups.counts[name] { return known }
        let count = derive()
        order.pointee.lookups.keep(count, ofNode: name, &key.partition.pointee.ownedBytes)
        return count
    }
}

/// The lookups of the large containers in a document's cells, by the hash of the cell's name and their offset.
struct CellLookups {
    private var words: [UInt64: [Int: [UInt32]]] = [:]
    /// The sizes of large objects that have many edits, by the names of their JSON nodes.
    fileprivate private(set) var counts: [[UInt8]: Int] = [:]
    private(set) var footprintBytes = 0

    private static var bytesPerCount: Int { 96 }

    private static func bytes(of words: [UInt32]) -> Int { 4 * words.count + 128 }

    fileprivate mutating func words(cell: UInt64, at offset: Int, _ ownedBytes: inout Int, derive: () -> [UInt32])
        -> [UInt32]
    {
        if let known = words[cell]?[offset] { return known }
        let derived = derive()
        words[cell, default: [:]][offset] = derived
        footprintBytes += Self.bytes(of: derived)
        ownedBytes += Self.bytes(of: derived)
        return derived
    }

    fileprivate mutating func keep(_ count: Int, ofNode name: [UInt8], _ ownedBytes: inout Int) {
        counts[name] = count
        footprintBytes += Self.bytesPerCount
        ownedBytes += Self.bytesPerCount
    }

    @inline(never)
    mutating func forgetCounts(_ ownedBytes: inout Int) {
        let bytes = exchange(&counts, with: [:]).count * Self.bytesPerCount
        footprintBytes -= bytes
        ownedBytes -= bytes
    }

    @inline(never)
    mutating func forget(cell: UInt64, _ ownedBytes: inout Int) {
        let bytes = words.removeValue(forKey: cell)?.values.reduce(0) { $0 + Self.bytes(of: $1) } ?? 0
        footprintBytes -= bytes
        ownedBytes -= bytes
    }
}

extension CollectionHandle {
    /// Creates the key around its `earlyEdits`, without the clear that would remove them. The frame of the awaited root
    /// has a clear, which removes what other nodes may keep of an expired key.
    ///
    /// Returns false, and changes nothing, if the key has a deadline or another type, which only a clear removes.
    public func refill() -> Bool {
        guard !isContested, !collection.pointee.owner.hasDeadline, collection.pointee.draftedDeadline == 0 else {
            return false
        }
        key.openDraft()
        key.partition.pointee.touch(collection)
        collection.pointee.isRefilled = true
        return true
    }

    /// The stamp of the frame that is being written.
    public func stampForWrite() -> Stamp { key.partition.pointee.stampForWrite(&key.context.pointee) }

    /// A new `ListName` between two others, either of which may be missing.
    public func newPosition(after left: ByteView?, before right: ByteView?) -> [UInt8] {
        var name = ByteBuffer(capacity: 32)
        ListName.write(to: &name, left: left, right: right, stampForWrite(), number: collection.pointee.elementsNamed)
        collection.pointee.elementsNamed += 1
        return name.array
    }

    /// Brings a counter to this decimal by an increment, so that concurrent increments add up.
    public func increment(_ name: ByteView, to sum: Amount) {
        key.openDraft()
        elementToChange(name).draftIncrementFloat(to: sum.text)
    }
}
