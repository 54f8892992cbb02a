/// Writes one element straight to its block, without an entry. This is the path of single-element commands outside a draft, of
/// peers' frames, of log replay and of state transfer.
///
/// This path has no merge rule of its own: it asks `PlainRecord.replaces`, as `KeyHandle.apply` does. In every other
/// case the caller unpacks the cell and uses a `KeyHandle`.
import A2Base
import A2CRDT

struct PackedElement {
    private let collection: UnsafeMutablePointer<Collection>
    private let partition: UnsafeMutablePointer<Partition>
    private let name: ByteView
    private let spot: PackedCells.Spot

    /// Looks up the element for one write, after which this value is invalid. Nil if the cell is loose, or must be. The
    /// collection must have been marked as changed with `touch`.
    @inline(__always)
    init?(
        _ name: ByteView, in collection: UnsafeMutablePointer<Collection>, _ partition: UnsafeMutablePointer<Partition>
    ) {
        guard collection.pointee.storage.packed.layout != .none, collection.pointee.flaggedHorizon == 0,
            collection.pointee.storage.looseCount == 0
                || collection.pointee.storage.find(name, collection.pointee.storage.hash(of: name)) == nil
        else { return nil }
        spot = collection.pointee.storage.packed.locate(name, collection.pointee.storage.hash(of: name))
        if case .named(let spot) = spot, spot.isPlaceholder { return nil }
        self.collection = collection
        self.partition = partition
        self.name = name
    }

    /// The stamp that the cell had at the lookup; nil if there was no such cell.
    @inline(__always) var stamp: Stamp? { spot.stamp }

    /// Returns false, and changes nothing, if the cell must be loose.
    @inline(__always)
    func put(_ cell: PackedCell) -> Bool {
        guard collection.changePacked(&partition.pointee.ownedBytes, { $0.put(cell, at: spot) }) else { return false }
        if stamp == nil { partition.pointee.resurrectedKeys.noteInsert(cell.stamp) }
        return true
    }

    /// Applies a record written at `written`. Returns false, and changes nothing, if that needs an entry.
    @inline(__always)
    func apply<Author: ObservedWrites>(_ record: PlainRecord, _ written: Stamp, _ author: borrowing Author) -> Bool {
        guard record.isSetOrDelete, record.deadline == nil,
            record.replaces(stamp, stamp: written, author: author, partition: partition)
        else {
            return false
        }
        if record.setsBase { return put(PackedCell(name: name, stamp: written, text: record.value)) }
        guard let stamp else { return true }
        partition.pointee.resurrectedKeys.noteVanishing(stamp)
        collection.changePacked(&partition.pointee.ownedBytes) { $0.remove(at: spot) }
        return true
    }

    @inline(__always)
    func announce(isThere: Bool, _ context: UnsafeMutablePointer<ExecutionContext>) {
        collection.announceElement(name, isThere: isThere, partition, context)
    }

    /// A client's SET of the cell, or its DEL for nil. Returns false, and changes nothing, if that needs an entry.
    @inline(__always)
    func write(_ value: ByteView?, _ context: UnsafeMutablePointer<ExecutionContext>) -> Bool {
        var record = PlainRecord(collection.place(ofElement: name))
        if let value { record.set(value, deadline: nil) } else { record.clears = true }
        guard partition.writesPlainRecords, apply(record, partition.pointee.stampForWrite(&context.pointee), SeenAll())
        else { return false }
        announce(isThere: value != nil, context)
        record.append(to: &context.pointee.records)
        return true
    }

    /// A client's increment on a standalone node, where the sum is plain at once. Returns the sum; nil, with nothing
    /// changed, if the increment needs an entry or fails.
    func increment(by amount: Int64, _ context: UnsafeMutablePointer<ExecutionContext>) -> Int64? {
        guard partition.pointee.isStandalone, partition.writesPlainRecords else { return nil }
        let present = collection.pointee.storage.packed.cell(at: spot, context.pointee.namedScratch)
        let (sum, overflow) = (present?.number ?? 0).addingReportingOverflow(amount)
        guard present?.kind != .text, !overflow else { return nil }
        let written = partition.pointee.stampForWrite(&context.pointee)
        guard put(PackedCell(name: name, stamp: written, kind: .integer, number: sum)) else { return nil }
        var record = PlainRecord(collection.place(ofElement: name))
        record.clears = present == nil
        record.increment(by: amount)
        announce(isThere: true, context)
        record.append(to: &context.pointee.records)
        return sum
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Like `KeyHandle.announceChange`, for an element without a handle.
    @inline(__always)
    func announceElement(
        _ name: ByteView, isThere: Bool, _ partition: UnsafeMutablePointer<Partition>,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        guard partition.pointee.isListenedTo(pointee.database, pointee.owner.key, &context.pointee),
            !isThere || pointee.writes != .renewals
        else { return }
        partition.pointee.announce(
            pointee.database, pointee.owner.key, removing: isThere ? nil : pointee.type, cell: place(ofElement: name),
            &context.pointee)
    }
}

extension CollectionHandle {
    /// Sets the value of an element, and clears its deadline. Returns whether the element is new.
    @discardableResult
    public func set(_ name: ByteView, to value: NewValue, isNews: Bool = true) -> Bool {
        noteWrite(isNews: isNews)
        if !key.drafts, case .bytes(let text) = value, let packed = PackedElement(name, in: collection, key.partition),
            packed.write(text, key.context)
        {
            return packed.stamp == nil
        }
        let element = elementToChange(name, isNews: isNews)
        let isNew = element.liveEntry() == nil
        element.set(value)
        return isNew
    }

    /// HSETNX. Returns whether the field was missing; `value` is called only then, since it may pass on the reference to a
    /// block.
    public func setIfMissing(_ name: ByteView, to value: () -> NewValue) -> Bool {
        let packed = key.drafts ? nil : PackedElement(name, in: collection, key.partition)
        guard packed.map({ $0.stamp == nil }) ?? !element(name).exists else { return false }
        noteWrite(isNews: true)
        let value = value()
        if case .bytes(let text) = value, packed?.write(text, key.context) == true { return true }
        elementToChange(name).set(value)
        return true
    }

    /// HINCRBY.
    public func increment(_ name: ByteView, by amount: Int64) throws(IncrementFailure) -> Int64 {
        noteWrite(isNews: true)
        if key.isStandalone, !key.drafts,
            let sum = PackedElement(name, in: collection, key.partition)?.increment(by: amount, key.context)
        {
            return sum
        }
        return try elementToChange(name).increment(by: amount)
    }
}

extension KeyHandle {
    /// The element if it is packed, otherwise nil. Parts that are decoded into scratch memory are valid until the next
    /// such call.
    @inline(never)
    func packedCell() -> PackedCell? {
        guard let collection, collection.pointee.storage.packed.count > 0,
            !name.isEmpty || hash != collection.pointee.storage.marksHash
        else { return nil }
        let spot = collection.pointee.storage.packed.locate(name, hash)
        return collection.pointee.storage.packed.cell(at: spot, context.pointee.namedScratch)
    }
}
