/// A peer's frame that replaces a large collection, as a COPY, a RENAME or a STORE writes it.
///
/// Such a frame begins with a clear of the collection, followed by its new elements. These are staged in slices while the
/// frame arrives, and `FrameMerger` swaps them in if the clear has left nothing. Staging changes nothing visible, so the
/// frame can always be merged record by record instead. `stage` and `discard` need the partition locked.
import A2Base
import A2CRDT

public final class StagedFrame {
    public let stamp: Stamp
    public let partitionIndex: Int
    let key: DatabaseKey
    private let partition: UnsafeMutablePointer<Partition>
    private var cells: StagedCollection?
    /// The position after the last staged record.
    private var offset: Int
    private var bookmark: Int

    /// Nil unless the records, which may be incomplete, begin with the clear of a collection that is neither a quota
    /// nor in a system database.
    public init?(_ records: ByteView, stamp: Stamp, partition index: Int, of partitions: PartitionArray) {
        var reader = ByteReader(records)
        guard let place = PlainRecord(&reader)?.place, place.part == .whole, place.isInCollection,
            place.type != .quota, place.database < Limits.databasesMax
        else { return nil }
        self.stamp = stamp
        partitionIndex = index
        partition = partitions[index]
        key = DatabaseKey(place)
        offset = reader.offset
        bookmark = reader.bookmark
    }

    /// Stages up to `cellsMax` further records. Returns true if it stopped only at that limit, and false at the end of
    /// `records` or at a record that cannot be staged.
    public func stage(_ records: ByteView, cellsMax: Int, _ context: UnsafeMutablePointer<ExecutionContext>) -> Bool {
        guard key.database < partition.pointee.databaseCount, var reader = rest(of: records) else { return false }
        let cells = cells ?? StagedCollection(key.type, database: key.database, in: partition)
        self.cells = cells
        for _ in 0..<cellsMax {
            guard let record = PlainRecord(&reader), record.isSetOrDelete, record.setsBase, isElement(record.place)
            else { return false }
            var plain = PlainEntry()
            plain.place = record.place
            plain.stamp = stamp
            plain.value = record.value
            plain.deadline = record.deadline
            guard cells.add(plain, context) else { return false }
            offset = reader.offset
            bookmark = reader.bookmark
        }
        return true
    }

    private func isElement(_ place: CellPlace) -> Bool {
        place.part == .element && place.type == key.type && place.database == key.database
            && key.key.withView { $0 == place.key }
    }

    /// Frees the staged cells. Call once, whether or not `install` has succeeded.
    public func discard() { cells.take()?.discard() }

    /// A reader of the records that are not staged yet; nil if `records` is shorter than the staged part.
    func rest(of records: ByteView) -> ByteReader? {
        offset <= records.count ? ByteReader(records, offset: offset, bookmark: bookmark) : nil
    }

    /// Swaps the staged cells into the key's collection. Call after merging the clear. Returns false, and changes
    /// nothing, if an element has survived the clear.
    func install(_ context: UnsafeMutablePointer<ExecutionContext>) -> Bool {
        let collection = key.withPlace { partition.collectionToChange(of: $0, context) }
        guard let cells, collection.pointee.storage.count == (collection.marksCell == nil ? 0 : 1) else { return false }
        probe("a staged frame is swapped in")
        cells.exchangeCells(with: collection)
        partition.pointee.resurrectedKeys.noteInsert(stamp)
        key.key.withView { partition.pointee.announce(key.database, $0, &context.pointee) }
        return true
    }
}
