/// Pushes and pops of a list whose elements are all packed. They write the same records as `PackedElement`, without searching
/// for a name between two neighbours, or for the cell of a name.
import A2Base
import A2CRDT

struct PackedEnds {
    private let collection: UnsafeMutablePointer<Collection>
    private let partition: UnsafeMutablePointer<Partition>
    private let context: UnsafeMutablePointer<ExecutionContext>

    /// Nil unless the collection is a nonempty list whose elements are all packed, and plain records can be written
    /// without a draft. The list must have been marked as changed with `touch`.
    @inline(__always)
    init?(_ list: CollectionHandle) {
        collection = list.collection
        partition = list.key.partition
        context = list.key.context
        let looseCount = collection.pointee.storage.looseCount
        guard collection.pointee.type == .list, collection.pointee.storage.packed.count > 0, !list.key.drafts,
            collection.pointee.flaggedHorizon == 0, partition.writesPlainRecords,
            looseCount == 0 || looseCount == 1 && collection.marksCell != nil
        else { return nil }
    }

    /// Returns false, and changes nothing, if the element must be loose, or its name needs more than one step.
    @inline(__always)
    func push(_ value: ByteView, _ end: ListEnd) -> Bool {
        let stamp = partition.pointee.stampForWrite(&context.pointee)
        let scratch = context.pointee.placedScratch
        let step = ListName.Step(toward: end, stamp, number: collection.pointee.elementsNamed)
        let cell = PackedCell(
            name: ByteView(start: scratch, count: ListName.write(step, to: scratch)), stamp: stamp, text: value)
        guard collection.changePacked(&partition.pointee.ownedBytes, { $0.push(cell, end) }) else { return false }
        collection.pointee.elementsNamed += 1
        partition.pointee.resurrectedKeys.noteInsert(stamp)
        var record = PlainRecord(collection.place(ofElement: cell.name))
        record.set(value, deadline: nil)
        finish(record)
        return true
    }

    /// Returns false, and changes nothing, if the element's name has more than one step. The list must have another element.
    @inline(__always)
    func pop(_ end: ListEnd) -> Bool {
        let head = collection.pointee.storage.packed.sequence.cursor(at: end).head
        guard head.prefix != 0 else { return false }
        let old = Stamp(rawValue: head.stamp)
        let scratch = context.pointee.placedScratch
        var record = PlainRecord(collection.place(ofElement: head.name(body: scratch, scratch)))
        record.clears = true
        guard
            record.replaces(
                old, stamp: partition.pointee.stampForWrite(&context.pointee), author: SeenAll(), partition: partition)
        else {
            return false
        }
        partition.pointee.resurrectedKeys.noteVanishing(old)
        collection.changePacked(&partition.pointee.ownedBytes) { $0.pop(end) }
        finish(record)
        return true
    }

    @inline(__always)
    private func finish(_ record: PlainRecord) {
        collection.pointee.writes = .changes
        collection.announceElement(record.place.element, isThere: record.setsBase, partition, context)
        record.append(to: &context.pointee.records)
    }
}

extension CollectionHandle {
    /// Pushes one element as the command's only write, and returns the list. Nil if the key holds another type;
    /// `value` is then not called, since it may pass on the reference to a block.
    ///
    /// A queue is created again each time it has run empty. If the key has no entry, there is nothing to set aside, so the
    /// clear that begins every new collection needs no draft.
    public init?(pushing value: () -> NewValue, _ end: ListEnd, to key: KeyHandle) {
        switch key.changeCollection(.list) {
        case .wrongType: return nil
        case .found(let list): self = list
        case .missing where key.context.pointee.drafts || key.values.first(where: { _ in true }) != nil:
            guard let list = key.makeCollection(.list) else { return nil }
            self = list
        case .missing:
            let partition = key.partition
            let context = key.context
            let place = CellPlace(database: key.database, key: key.name, type: .list, part: .whole)
            self = CollectionHandle(key: key, collection: partition.collectionToChange(of: place, context))
            collection.pointee.isRefilled = true
            partition.pointee.resurrectedKeys.hasRemoval = true
            var clear = PlainRecord(place)
            clear.clears = true
            clear.append(to: &context.pointee.records)
        }
        push(value(), end)
    }
}
