/// The cells of a key of any type but string. A small collection is usually a `ClosedCollection` instead.
///
/// Elements are cells, like keys, and use the same functions to write, merge, settle and roll back. The collection
/// itself has no history. An entry of kind `collection` in the database's table owns it; that entry is created with the
/// first element and removed with the last.
///
/// For its deadline see `CollectionLifetime`.
import A2Base
import A2CIntrinsics
import A2CRDT

struct Collection: ~Copyable {
    /// Must be the first field: see `Partition.collection(of:)`.
    var storage: CollectionStorage
    let type: ValueType
    let database: Int
    /// The entry of the collection's key in the database's table. Its deadline is updated from the collection's at the
    /// end of each frame.
    var owner: Entry
    /// An upper bound on the stamps of the cells.
    var latest = Stamp.zero
    /// Caches `Entry.earliestStamp`; zero if not computed since the last change.
    var earliest = Stamp.zero
    /// The deadline of the current frame's EXPIRE, or `Lifetime.never` for a PERSIST; zero if the frame has neither.
    var draftedDeadline: Int64 = 0
    /// The expiry horizon, in Unix milliseconds, for which expired elements are currently flagged as gone; zero for
    /// none.
    var flaggedHorizon: Int64 = 0
    /// This node has written to the collection.
    var isWrittenHere = false
    /// The current frame has added the first element to the empty collection without clearing it first (see
    /// `isFlushed`).
    var isRefilled = false
    /// There may be a cell with lifetime marks.
    var mayHaveMarks = false
    /// A cell of the collection has had unsettled increments or resets, so a clear may have to write records for single
    /// cells.
    var mayHaveHistories = false
    /// The key also holds another type, written concurrently by another region.
    var isContested = false
    /// In the partition's list of collections that the current frame has changed.
    var isTouched = false
    /// The kind of client writes to the elements in the current frame.
    var writes = Writes.none
    /// The draft has cleared the collection, and keeps its former table for a rollback.
    var isFlushed = false
    /// The cells that the draft has written.
    var draftedCells = Chain()
    /// In the partition's list of collections that were opened since the last frame ended.
    var isOpened = false
    var loan = Loan.none
    /// In the queue of `StampSharing`.
    var awaitsSharing = false
    /// The last clear from a peer scanned many packed cells without removing them. If the next one does too, they are
    /// unpacked for a `ClearIndex`.
    var hasSurvivedClear = false
    /// Counts the elements that the current frame has added to a list, to make their names unique.
    var elementsNamed: UInt64 = 0
    /// The first eight value bytes of the closed entry. The pointer to this collection overwrites them while it is
    /// open.
    var closedWord: UInt64 = 0
    /// Hashes of the loose cells that the current frame may have left without history, so that they can be packed.
    var packable: [UInt64] = []
    /// The ordered index of the loose cells of a list, stream, sorted set or document, or of a hash's expiring fields.
    /// Nil until it is first needed.
    var order: UnsafeMutablePointer<ElementOrder>?
    /// The elements by their latest write, for resolving a type conflict. Nil until the key holds another type too.
    var latestWrites: UnsafeMutablePointer<LatestWrites>?
    /// The cells by write stamp, for merging clears without a scan. Nil until a peer's clear has left many cells.
    var clearIndex: UnsafeMutablePointer<ClearIndex>?

    enum Writes {
        case none
        /// Members were rewritten unchanged, so that they survive a concurrent remove. Listeners are not notified.
        case renewals
        case changes
    }

    static let bytes = MemoryLayout<Collection>.stride
}

extension Entry {
    /// The collection that this entry owns. Reading requires it to be open; setting marks it as open.
    var collection: UnsafeMutablePointer<Collection> {
        @inline(always) get {
            precondition(!isClosed, "a closed collection is used without being opened")
            return valueAddress.loadUnaligned(as: UnsafeMutableRawPointer.self).assumingMemoryBound(to: Collection.self)
        }
        nonmutating set {
            isClosed = false
            valueAddress.storeBytes(of: UnsafeMutableRawPointer(newValue), as: UnsafeMutableRawPointer.self)
        }
    }

    /// Whether the entry has a string value, ignoring its deadline and other types under the key.
    var holdsValue: Bool {
        if let state = unsettledState { return state.cell.exists }
        return !isDeletedByDraft
    }
}

extension UnsafeMutablePointer<Collection> {
    /// An empty collection. The caller points the entry at it.
    @inline(__always)
    static func allocate(_ type: ValueType, database: Int, owner: Entry, partition: inout Partition) -> Self {
        // Readers of the system databases expect an entry for every cell.
        let packing = database < Limits.databasesMax ? partition.collections.packing : .off
        let collection = partition.arena.allocate(Collection.bytes).bindMemory(to: Collection.self, capacity: 1)
        collection.initialize(
            to: Collection(
                storage: CollectionStorage(type, packing, hashSeed: partition.hashSeed, memory: partition.arena.blocks),
                type: type, database: database,
                owner: owner))
        return collection
    }

    /// The number of visible elements. Edits without their root cell are not visible.
    @inline(__always)
    var count: Int { pointee.type.hasRootCell && !showsRoot ? 0 : cellCount }

    /// The cells that have a value and have not expired.
    @inline(__always)
    var cellCount: Int {
        let entries = pointee.storage.count - pointee.storage.goneCount
        return entries > 0 && marksCell?.entry.isGone == false ? entries - 1 : entries
    }

    /// Call before an element is written. Unpacks the element if it is packed, takes it out of the order, and notes the
    /// write in the collection's indexes.
    @inline(__always)
    func willChange(_ name: ByteView, _ hash: UInt64, _ partition: inout Partition) {
        if pointee.storage.packed.layout != .none { unpack(name, hash, &partition) }
        leaveOrder(name, hash, &partition.ownedBytes)
        noteWritten(hash)
    }

    @inline(__always)
    func place(of slot: SlotPosition) -> CellPlace {
        let entry = slot.entry
        return CellPlace(
            database: pointee.database, key: pointee.owner.key, type: pointee.type,
            part: pointee.storage.isMarks(slot) ? .deadline : .element, element: entry.key)
    }

    @inline(__always)
    func place(ofElement name: ByteView) -> CellPlace {
        CellPlace(database: pointee.database, key: pointee.owner.key, type: pointee.type, part: .element, element: name)
    }

    /// Memory usage including the elements, estimated from about `samplesMax` of the loose ones.
    func footprintBytes(samplesMax: Int) -> Int {
        Arena.roundedUp(Collection.bytes) + pointee.storage.footprintBytes(samplesMax: samplesMax)
            + (pointee.order?.pointee.footprintBytes ?? 0)
    }
}

extension Table {
    static var samplesDefault: Int { 64 }

    /// The memory of the entries and the overflow buckets, estimated from about `samplesMax` entries.
    func entryBytes(samplesMax: Int) -> Int {
        var seen = 0
        var bytes = 0
        var position: UInt64? = 0
        while let at = position, seen < samplesMax {
            bytes += overflowBytes(at: at)
            position = visit(at) { slot in
                seen += 1
                bytes += slot.entry.footprintBytes
            }
        }
        return seen > 0 ? bytes + bytes / seen * (count - seen) : 0
    }
}
