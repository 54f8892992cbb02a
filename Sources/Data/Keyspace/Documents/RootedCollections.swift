/// Collections that consist of a root cell and edits to it: JSON documents. The module JSON knows what the cells mean.
///
/// Only the root cell is ever packed, so a document without edits is a `ClosedCollection`, and the edits are in the order of
/// the loose cells. Without its root cell a document does not exist, whatever edits are left or have arrived early.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Collection> {
    fileprivate var looseRoot: Entry? {
        pointee.storage.find(ValueType.rootCellName, pointee.storage.hash(of: ValueType.rootCellName))?.entry
    }

    /// Whether readers see the root cell.
    var showsRoot: Bool {
        @inline(never) get { pointee.storage.packed.count > 0 || looseRoot?.isGone == false }
    }

    /// Whether there is a root cell, expired or not.
    var holdsRoot: Bool { pointee.storage.packed.count > 0 || looseRoot?.hasAnythingToRemove == true }

    var hasEdits: Bool { cellCount > (showsRoot ? 1 : 0) }
}

extension Entry {
    /// For a key's entry. Edits without a root cell take no part in a type conflict.
    var lacksRoot: Bool { valueType.hasRootCell && !isClosed && !collection.holdsRoot }
}

/// The loose cells of a document in the order of their names. The root cell may be among them. Valid until the next write.
public struct OrderedCells {
    private let key: KeyHandle
    private let ranks: ElementRanks
    private let collection: UnsafeMutablePointer<Collection>

    public init(_ collection: CollectionHandle) {
        self.collection = collection.collection
        key = collection.key
        ranks = collection.ranks
    }

    public var count: Int { ranks.looseCount }

    public func count(before name: ByteView) -> Int { ranks.looseCountBefore(name) }

    public subscript(place: Int) -> CollectionElement {
        let entry = ranks.loose(place).entry
        return CollectionElement(entry, key.value(of: entry))
    }

    public var hashSeed: UInt64 { key.partition.pointee.hashSeed }

    /// What `derive` gives for the bytes at an offset of a loose cell. It is kept until that cell changes.
    public func directory(inCell name: ByteView, at offset: Int, derive: () -> [UInt32]) -> [UInt32] {
        let hash = collection.pointee.storage.hash(of: name)
        guard let order = collection.pointee.order, collection.pointee.storage.find(name, hash)?.entry.isOrdered == true
        else { return derive() }
        return order.pointee.directories.words(
            cell: hash, at: offset, &key.partition.pointee.ownedBytes, derive: derive)
    }
}

/// The directories of the large containers in a document's cells, by the hash of the cell's name and their offset.
struct CellDirectories {
    private var words: [UInt64: [Int: [UInt32]]] = [:]
    private(set) var footprintBytes = 0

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

    @inline(never)
    mutating func forget(cell: UInt64, _ ownedBytes: inout Int) {
        let bytes = words.removeValue(forKey: cell)?.values.reduce(0) { $0 + Self.bytes(of: $1) } ?? 0
        footprintBytes -= bytes
        ownedBytes -= bytes
    }
}

extension CollectionHandle {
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
