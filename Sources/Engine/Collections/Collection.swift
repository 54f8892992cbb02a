/// A hash, a set, a list or a sorted set: a table of its own under the name of a key.
///
/// Its entries are cells as keys are, so a field is set, counted and removed by the functions that do it to a key, and
/// merges, settles and is taken back by the same. What groups them has no history. An entry of kind `collection` stands in the
/// database's table under the key's name and owns the collection; it comes with the first element and goes with the last.
///
/// The deadline is one more cell: its value is the time as text, and "0" after a PERSIST. Of concurrent values
/// the longest counts.
import Base
import CIntrinsics
import CRDT

struct Collection: ~Copyable {
    /// First, so that a pointer to it is a pointer to the collection: see `Partition.collection(of:)`.
    var table: Table
    let type: ValueType
    let database: Int
    /// Its name is the key's. Its deadline follows that of the collection when a frame ends.
    var owner: Entry
    /// No cell here has been written later.
    var latest = Stamp.zero
    /// When this node last wrote here, by its clock.
    var writtenMilliseconds = Int64.min
    /// There may be a cell for the deadline.
    var mayHaveDeadline = false
    /// A cell here has been a counter or has had the general form.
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
}

extension Entry {
    /// What the cell of a collection's deadline says; nil for never.
    var collectionDeadline: Int64? {
        let text = unsettledState.map { $0.withLongestDeadline.cell.visible ?? [] } ?? text
        guard let milliseconds = text.withView({ $0.canonicalInteger }), milliseconds > 0 else { return nil }
        return milliseconds
    }

    /// Whether a string is there, its deadline and other values of the key left aside.
    var holdsValue: Bool {
        if let state = unsettledState { return state.cell.exists }
        return !isDeletedByDraft
    }
}

extension UnsafeMutablePointer<Collection> {
    @inline(__always)
    var table: UnsafeMutablePointer<Table> { UnsafeMutableRawPointer(self).assumingMemoryBound(to: Table.self) }

    /// Elements that readers see.
    var count: Int {
        let entries = pointee.table.count - pointee.table.goneCount
        return pointee.mayHaveDeadline && entries > 0 && hasDeadlineCell ? entries - 1 : entries
    }

    private var hasDeadlineCell: Bool { deadlineCell.map { !$0.entry.isGone } ?? false }

    var deadlineCell: SlotPosition? { pointee.table.find(.empty, pointee.table.deadlineHash) }

    /// When the collection ends, Unix milliseconds; nil for never.
    var deadline: Int64? {
        guard pointee.mayHaveDeadline, let entry = deadlineCell?.entry, !entry.isGone else { return nil }
        return entry.collectionDeadline
    }

    /// Whether readers see nothing here any more at a time.
    func isExpired(at unixMilliseconds: Int64) -> Bool {
        guard pointee.owner.hasDeadline, pointee.owner.deadlineMilliseconds <= unixMilliseconds else { return false }
        // The draft may have begun it anew.
        return deadline.map { $0 <= unixMilliseconds } ?? false
    }

    /// Where a cell of this table stands.
    @inline(__always)
    func place(of slot: SlotPosition) -> CellPlace {
        let entry = slot.entry
        return CellPlace(
            database: pointee.database, key: pointee.owner.key, type: pointee.type,
            part: pointee.table.isNameless(slot) ? .deadline : .element, element: entry.key)
    }

    /// What it takes in memory, elements included, from what a few of them take.
    var footprintBytes: Int {
        Collection.bytes + pointee.table.bucketBytes + pointee.table.bytesPerEntry * pointee.table.count
            + (pointee.order?.pointee.footprintBytes ?? 0)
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
