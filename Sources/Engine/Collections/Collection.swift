/// A hash, a set, a list or a sorted set: a table of its own under the name of a key.
///
/// Its entries are cells as keys are, so a field is set, counted and removed by the functions that do it to a key, and
/// merges, settles and is taken back by the same. What groups them has no history. An entry of kind `collection` stands in the
/// database's table under the key's name and owns the collection; it comes with the first element and goes with the last.
///
/// For its deadline see `CollectionLifetime`.
import Base
import CIntrinsics
import CRDT

struct Collection: ~Copyable {
    /// Must be the first field: see `Partition.collection(of:)`.
    var storage: CollectionStorage
    let type: ValueType
    let database: Int
    /// Its name is the key's. Its deadline follows that of the collection when a frame ends.
    var owner: Entry
    /// No cell here has been written later.
    var latest = Stamp.zero
    /// `Entry.earliestStamp`, or zero if that has not been worked out since the last change.
    var earliest = Stamp.zero
    /// The deadline of the current frame's EXPIRE, or `Lifetime.never` for a PERSIST; zero for neither.
    var draftedDeadline: Int64 = 0
    /// The elements that this horizon hides are flagged as gone; zero for none.
    var flaggedHorizon: Int64 = 0
    /// This node has written here.
    var isWrittenHere = false
    /// The frame under way has put the first element in without a clear.
    var isRefilled = false
    /// There may be a cell with lifetime marks.
    var mayHaveMarks = false
    /// A cell here has had increments that had not settled.
    var mayHaveHistories = false
    /// There is something else under the key's name: two regions have written different types at the same time.
    var isContested = false
    /// Stands in the partition's list of those that the frame under way has changed.
    var isTouched = false
    /// What clients have done to the elements in the frame under way.
    var writes = Writes.none
    /// The draft has set the table aside.
    var isFlushed = false
    /// What the draft has written here.
    var draftedCells = Chain()
    /// Of a list or a sorted set.
    var order: UnsafeMutablePointer<ElementOrder>?
    /// Nil until the key holds another type too.
    var latestWrites: UnsafeMutablePointer<LatestWrites>?
    /// Nil until a peer's clear has left many cells.
    var clearIndex: UnsafeMutablePointer<ClearIndex>?

    enum Writes {
        case none
        /// Members were written as they are, so that they outlive a concurrent remove. Listeners hear nothing of that.
        case renewals
        case changes
    }

    static let bytes = MemoryLayout<Collection>.stride
}

extension Entry {
    var collection: UnsafeMutablePointer<Collection> {
        get {
            valueAddress.loadUnaligned(as: UnsafeMutableRawPointer.self).assumingMemoryBound(to: Collection.self)
        }
        nonmutating set {
            valueAddress.storeBytes(of: UnsafeMutableRawPointer(newValue), as: UnsafeMutableRawPointer.self)
        }
    }

    /// Whether a string is there, its deadline and other values of the key left aside.
    var holdsValue: Bool {
        if let state = unsettledState { return state.cell.exists }
        return !isDeletedByDraft
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Elements that readers see.
    @inline(__always)
    var count: Int {
        let entries = pointee.storage.count - pointee.storage.goneCount
        return entries > 0 && marksCell?.entry.isGone == false ? entries - 1 : entries
    }

    /// Must be called before an element is written, so that the order and the indexes follow.
    @inline(__always)
    func willChange(_ name: ByteView, _ hash: UInt64, _ ownedBytes: inout Int) {
        leaveOrder(name, hash, &ownedBytes)
        noteWritten(hash)
    }

    /// Where a cell of this table stands.
    @inline(__always)
    func place(of slot: SlotPosition) -> CellPlace {
        let entry = slot.entry
        return CellPlace(
            database: pointee.database, key: pointee.owner.key, type: pointee.type,
            part: pointee.storage.isMarks(slot) ? .deadline : .element, element: entry.key)
    }

    /// What it takes in memory, elements included, from what a few of them take.
    var footprintBytes: Int {
        Collection.bytes + pointee.storage.footprintBytes + (pointee.order?.pointee.footprintBytes ?? 0)
    }
}

extension Table {
    /// Of some of the entries, on average.
    var bytesPerEntry: Int {
        var (seen, bytes) = (0, 0)
        var position: UInt64? = 0
        while let at = position, seen < 64 {
            position = visit(at) { slot in
                seen += 1
                bytes += slot.entry.footprintBytes
            }
        }
        return seen > 0 ? bytes / seen : 0
    }
}
