/// A command's handle to a collection. Valid until the command returns.
///
/// Elements are cells, and have the same handles as keys. A frame has one record per cell, so every operation that may write
/// several elements opens a draft. A single write goes straight into the frame.
import A2Base
import A2CRDT

public enum CollectionAccess {
    case missing
    case wrongType
    case found(CollectionHandle)
}

/// An element returned by a scan. Valid until the next write to the partition, except for the parts that a block does not
/// hold as bytes: the name of a list element, an edit or an integer in a set, and a stream entry. These last until the closure
/// returns, or until the next call of `CollectionHandle.element(at:)` or `CollectionHandle.randomElement`.
public struct CollectionElement {
    public let name: ByteView
    public let value: StringValue
    /// Unique among the elements of one scan.
    public let id: UInt
    /// The deadline of a hash field, in Unix milliseconds; nil if it has none, and for other types.
    public let deadlineMilliseconds: Int64?
    /// The stamp of the latest write. Nil for the current frame's.
    let stamp: Stamp?

    /// The value as a number, which is the score of a member of a sorted set; 0 if it is not a number.
    public var score: Double {
        switch value {
        case .missing, .wrongType: 0
        case .integer(let number): Double(number)
        case .bytes(let view): Double(text: view) ?? 0
        case .shared(let block): Double(text: block.view) ?? 0
        }
    }

    /// The bytes of the value, whatever its form.
    public func withBytes(_ body: (ByteView) -> Void) {
        switch value {
        case .missing, .wrongType: body(.empty)
        case .bytes(let view): body(view)
        case .shared(let block): body(block.view)
        case .integer(let number):
            PackedCell.withScratch { body(ByteView(start: $0, count: writeDecimal(number, to: $0))) }
        }
    }
}

extension CollectionElement {
    @inline(__always)
    init(_ cell: PackedCell) {
        self.init(name: cell.name, value: cell.value, id: cell.id, deadlineMilliseconds: nil, stamp: cell.stamp)
    }

    @inline(__always)
    init(_ entry: Entry, _ value: StringValue, deadlineMilliseconds: Int64? = nil) {
        self.init(
            name: entry.key, value: value, id: UInt(bitPattern: entry.address),
            deadlineMilliseconds: deadlineMilliseconds,
            stamp: entry.isDrafted ? nil : entry.stamp)
    }
}

extension CollectionHandle {
    @inline(__always)
    private func shown(_ cell: SlotPosition) -> CollectionElement {
        let entry = cell.entry
        let now = key.nowMilliseconds
        if entry.kind == .counter, entry.hasDeadline, entry.deadlineMilliseconds <= now {
            // Only increments made after the deadline, by a region that had not received it, are left.
            let left = CompactCounter(entry).state.visible(at: now)?.withView { $0.canonicalInteger }
            return CollectionElement(entry, .integer(left ?? 0))
        }
        return CollectionElement(
            entry, key.value(of: entry),
            deadlineMilliseconds: entry.hasDeadline ? key.deadline(of: cell) : nil)
    }
}

public struct CollectionHandle {
    public let key: KeyHandle
    let collection: UnsafeMutablePointer<Collection>

    public var count: Int { collection.count }

    public var type: ValueType { collection.pointee.type }
    /// Whether the key has an entry of another type too.
    public var isContested: Bool { collection.pointee.isContested }

    /// The handle of an element, for reading only. A write needs `elementToChange`.
    @inline(__always)
    public func element(_ name: ByteView) -> KeyHandle {
        KeyHandle(
            partition: key.partition, context: key.context, database: key.database, collection: collection,
            hash: key.partition.pointee.hash(of: name), name: name)
    }

    /// The stamp of the element's latest write, which is the draft's stamp if the current frame wrote it.
    public func stamp(of element: CollectionElement) -> Stamp {
        element.stamp ?? key.partition.pointee.draftStamp
    }

    /// Returns `steps` for a loop that writes up to one element per step. It opens a draft if there are several steps,
    /// because two of them may name the same element.
    @inline(__always)
    public func batch(_ steps: Range<Int>) -> Range<Int> {
        if steps.count > 1 { key.openDraft() }
        return steps
    }

    /// The handle of a hash field whose value and deadline may both change. Opens a draft, so that they share one
    /// record.
    public func expiringField(_ name: ByteView) -> KeyHandle {
        key.openDraft()
        return elementToChange(name)
    }

    var visible: VisibleValue {
        var elements: [(name: [UInt8], value: [UInt8])] = []
        forEach { elements.append(($0.name.array, key.bytes(of: $0.value)?.array ?? [])) }
        return VisibleValue(type, cells: elements)
    }

    public func randomNumber(below bound: Int) -> Int { key.context.pointee.random.below(bound) }

    /// Adds a member to a set. Returns whether it is new.
    public func add(_ name: ByteView) -> Bool {
        let packed = key.drafts ? nil : PackedElement(name, in: collection, key.partition)
        let isNew = packed.map { $0.stamp == nil } ?? !element(name).exists
        // With peers an existing member is written again, so that the add wins over a concurrent remove.
        if !isNew, key.isStandalone { return false }
        noteWrite(isNews: isNew)
        if packed?.write(.empty, key.context) != true { elementToChange(name, isNews: isNew).set(.bytes(.empty)) }
        return isNew
    }

    @inline(__always)
    func noteWrite(isNews: Bool) {
        if collection.pointee.writes != .changes { collection.pointee.writes = isNews ? .changes : .renewals }
    }

    /// Returns whether the element existed. Removing the last element removes the whole key.
    public func remove(_ name: ByteView) -> Bool {
        if key.mayBeClaimed { noteTake(named: name) }
        return removeCell(name)
    }

    func removeCell(_ name: ByteView) -> Bool {
        noteWrite(isNews: true)
        if !key.drafts, collection.count > 1, let packed = PackedElement(name, in: collection, key.partition) {
            if packed.stamp == nil { return false }
            if packed.write(nil, key.context) { return true }
        }
        let element = element(name)
        if collection.pointee.storage.packed.layout == .none, removePlainEntry(element) { return true }
        guard element.exists else { return false }
        if collection.count == 1, !collection.emptiesCellByCell {
            key.partitionDraft.flush(collection)
        } else {
            collection.willChange(name, element.hash, &key.partition.pointee)
            element.delete()
        }
        return true
    }

    /// The fast path for removing a member of a sorted set, with one search of its table. Returns false, and changes no
    /// cell, unless the member is loose and plainly visible, is not the last one, and no draft is open.
    private func removePlainEntry(_ element: KeyHandle) -> Bool {
        guard type == .sortedSet, !key.drafts, collection.pointee.flaggedHorizon == 0, count > 1,
            let slot = element.slot, !slot.entry.mayBeHidden
        else { return false }
        // If the write fails, the caller's `willChange` lists the cell to be ordered again.
        collection.unorder(slot.entry, &key.partition.pointee.ownedBytes)
        collection.noteWritten(element.hash)
        var record = PlainRecord(collection.place(ofElement: element.name))
        record.clears = true
        return element.write(record, slot)
    }

    /// Removes an element that a read has just returned.
    public func remove(_ element: CollectionElement) { _ = remove(detached(element.name)) }

    /// Copies a name into scratch memory, because a write frees or moves its bytes. The copy lasts until the next call.
    func detached(_ name: ByteView) -> ByteView {
        key.context.pointee.elementText.removeAll()
        key.context.pointee.elementText.append(name)
        return key.context.pointee.elementText.view
    }

    /// Visits all elements. The fields of a small hash are in the order of their arrival at this node.
    public func forEach(_ body: (CollectionElement) -> Void) {
        var position: UInt64? = 0
        while let at = position { position = visit(from: at, body) }
    }

    /// Visits the element of this name, if there is one.
    public func visit(named name: ByteView, _ body: (CollectionElement) -> Void) {
        let element = element(name)
        if let slot = element.slot {
            if !slot.entry.isGone { body(shown(slot)) }
        } else if let cell = element.packedCell() {
            body(CollectionElement(cell))
        }
    }

    /// Visits some elements from `position` on; a scan starts at 0. Returns the next position, or nil after the last.
    ///
    /// In a hash, set or sorted set a position is a hash, and stays valid across writes. In other types it does not.
    public func visit(from position: UInt64, _ body: (CollectionElement) -> Void) -> UInt64? {
        guard collection.pointee.storage.packed.layout == .sequence else {
            return collection.pointee.storage.visitByHash(
                position,
                loose: { if !$0.entry.isGone, !collection.pointee.storage.isMarks($0) { body(shown($0)) } },
                packed: { body(CollectionElement($0)) })
        }
        let count = collection.cellCount
        let start = min(Int(clamping: position), count)
        let end = min(start + collection.pointee.storage.packed.packing.blockCellsMax, count)
        visit(start..<end) {
            body($0)
            return true
        }
        return end == count ? nil : UInt64(end)
    }

    /// The position at which `visit(from:_:)` finds the element. Valid only for a hash, set or sorted set.
    public func position(of element: CollectionElement) -> UInt64 { collection.pointee.storage.hash(of: element.name) }

    /// A random element, or nil if the collection is empty.
    public func randomElement() -> CollectionElement? {
        if collection.count == 0 { return nil }
        let packedCount = collection.pointee.storage.packed.count
        if packedCount > 0, case let place = randomNumber(below: count), place < packedCount {
            let scratch = key.context.pointee.placedScratch
            return CollectionElement(
                collection.pointee.storage.packed.layout == .sequence
                    ? collection.pointee.storage.packed.sequence.cell(at: place, scratch)
                    : collection.pointee.storage.packed.named.randomCell(&key.context.pointee.random, scratch))
        }
        var chosen: CollectionElement?
        var seen = 0
        var buckets = 0
        var position: UInt64? = key.context.pointee.random.next()
        // Buckets are unevenly filled, so sample from several.
        while seen < Self.sampleMin && buckets < Self.sampleBucketsMax || chosen == nil {
            buckets += 1
            position = collection.pointee.storage.visitBucket(with: position ?? 0) { slot in
                let entry = slot.entry
                if entry.isGone || collection.pointee.storage.isMarks(slot) { return }
                seen += 1
                if randomNumber(below: seen) != 0 { return }
                chosen = shown(slot)
            }
        }
        return chosen
    }

    private static let sampleMin = 12
    private static let sampleBucketsMax = 8
}
