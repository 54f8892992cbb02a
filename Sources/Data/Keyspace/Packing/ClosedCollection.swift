/// A small collection inside its key's entry: one allocation and no `Collection`.
///
///     value = type(3 bits) and flags, [marks], cells as `PackedCells` encodes them
///     marks = length(7 bits) and whether a stamp follows, [stamp(8)], the value of the `MarkedValue`, with its unused bytes
///
/// A closed collection has elements, all of them packed; it is the only value of its key; and it expires whole, at its
/// entry's deadline, like a plain string. Walks read it as it is, and so does `ClosedHash`. Other commands and frames *open* it, which copies the block and
/// unpacks no cell, and the partition closes it again when they end. A cold collection of any size is closed too, and
/// has a `Stub` in place of its marks and cells.
///
/// The entry of every collection counts as owned memory, and moves only between frames.
import A2Base
import A2CIntrinsics
import A2CRDT

struct ClosedCollection {
    let owner: Entry

    private static var flagMarks: UInt8 { 8 }
    private static var flagWrittenHere: UInt8 { 16 }
    private static var flagHistories: UInt8 { 32 }
    private static var flagAwaitsSharing: UInt8 { 64 }
    static var marksBytesMax: Int { 127 }

    @inline(__always) private var flags: UInt8 { owner.valueAddress.load(as: UInt8.self) }
    @inline(__always) var type: ValueType { ValueType(rawValue: flags & 7) ?? .string }
    @inline(__always) var isHashInMemory: Bool { flags & (7 | Stub.flagCold) == ValueType.hash.rawValue }

    /// Whether the collection is cold, and may have counters that a frame in flight still needs. Only a cold collection
    /// can be closed with such counters.
    func hasColdHistories(after settleCut: Stamp) -> Bool {
        flags & Stub.flagCold != 0 && flags & Self.flagHistories != 0 && owner.stamp > settleCut
    }

    /// The flags of an open or a closed collection's entry, without `flagMarks` and `flagAwaitsSharing`.
    static func flagsWithoutCells(of owner: Entry) -> UInt8 {
        let flags = owner.isClosed ? ClosedCollection(owner: owner).flags : flags(of: owner.collection)
        return flags & ~(flagMarks | flagAwaitsSharing)
    }

    @inline(__always)
    private static func flags(of collection: UnsafeMutablePointer<Collection>) -> UInt8 {
        var flags = collection.pointee.type.rawValue
        if collection.pointee.isWrittenHere { flags |= flagWrittenHere }
        if collection.pointee.mayHaveHistories { flags |= flagHistories }
        if collection.pointee.awaitsSharing { flags |= flagAwaitsSharing }
        return flags
    }

    @inline(always)
    var parts: (marks: (stamp: Stamp, value: ByteView)?, cells: ByteView) {
        let rest = owner.inlineBytes.dropFirst(1)
        guard flags & Self.flagMarks != 0 else { return (nil, rest) }
        let start = rest[0] < 128 ? 1 : 9
        let length = Int(rest[0] & 127)
        let stamp = start == 1 ? owner.stamp : Stamp(rawValue: rest.word64(at: 1))
        let value = rest.slice(start, MarkedValue.headBytes(at: rest.start + start))
        return ((stamp, value), rest.dropFirst(start + length))
    }

    /// Visits each cell as a temporary entry, which is valid only in `body`.
    func forEachCell(database: Int, _ body: (CellPlace, Entry) -> Void) {
        let bytes = parts.cells
        var place = CellPlace(database: database, key: owner.key, type: type, part: .deadline)
        withMarks { body(place, $0) }
        var cells = PackedCells(type, .standard, hashSeed: 0, memory: .heap)
        cells.decodeClosed(bytes, entryStamp: owner.stamp, hasValues: type != .set)
        place.part = .element
        cells.forEach { cell in
            cell.withEntry {
                place.element = $0.key
                body(place, $0)
            }
        }
        _ = cells.free()
    }

    /// Opens the collection, reading it from the tier if it is cold. The caller must arrange for it to be closed or
    /// freed.
    @inline(__always)
    func open(database: Int, _ partition: inout Partition) -> UnsafeMutablePointer<Collection> {
        flags & Stub.flagCold == 0
            ? open(under: owner, database: database, &partition) : partition.openCold(owner, database: database)
    }

    /// A collection with these flags and no cells, to which `entry` then points.
    func openEmpty(under entry: Entry, _ database: Int, _ partition: inout Partition)
        -> UnsafeMutablePointer<Collection>
    {
        let collection = allocate(under: entry, database, &partition)
        entry.collection = collection
        return collection
    }

    @inline(__always)
    private func allocate(under entry: Entry, _ database: Int, _ partition: inout Partition)
        -> UnsafeMutablePointer<Collection>
    {
        let flags = flags
        let collection = UnsafeMutablePointer<Collection>.allocate(
            type, database: database, owner: entry, partition: &partition)
        collection.pointee.latest = owner.stamp
        collection.pointee.isWrittenHere = flags & Self.flagWrittenHere != 0
        collection.pointee.mayHaveHistories = flags & Self.flagHistories != 0
        collection.pointee.awaitsSharing = flags & Self.flagAwaitsSharing != 0
        collection.pointee.closedWord = entry.valueAddress.loadUnaligned(as: UInt64.self)
        return collection
    }

    /// Opens the collection and points `keyEntry` at it. `keyEntry` is this collection's own entry, or the key's stub
    /// if this collection is an image read from the tier.
    @inline(never)
    func open(under keyEntry: Entry, database: Int, _ partition: inout Partition) -> UnsafeMutablePointer<Collection> {
        let type = type
        let (marks, cells) = parts
        let collection = allocate(under: keyEntry, database, &partition)
        collection.changePacked(&partition.ownedBytes) {
            $0.decodeClosed(cells, entryStamp: owner.stamp, hasValues: type != .set)
        }
        if let marks {
            let entry = partition.allocate(
                kind: .marked, key: .empty, valueLength: marks.value.count, deadline: nil, stamp: marks.stamp, access: 0
            )
            a2_memory_copy(entry.valueAddress, marks.value.start, marks.value.count)
            entry.waits = owner.waits
            collection.insert(entry, collection.pointee.storage.marksHash, &partition)
            collection.pointee.mayHaveMarks = true
        }
        keyEntry.collection = collection
        return collection
    }

    /// Writes everything that precedes the cells.
    fileprivate static func encodeHead(
        of collection: UnsafeMutablePointer<Collection>, marks: Entry?, to out: inout UnsafeMutablePointer<UInt8>
    ) {
        out[0] = flags(of: collection) | (marks == nil ? 0 : flagMarks)
        out += 1
        guard let marks else { return }
        encodeMarks(marks.stamp, marks.markedHead, entryStamp: collection.pointee.owner.stamp, to: &out)
    }

    /// Encodes the head after a write, which gives the entry a new stamp. Marks that wait to settle are padded until
    /// the head has `headBytes`, so that the cells can stay where they are.
    @inline(always)
    func encodeHead(
        writtenAt entryStamp: Stamp, isOwn: Bool, marks: (stamp: Stamp, value: ByteView)?, filling headBytes: Int,
        to out: inout UnsafeMutablePointer<UInt8>
    ) {
        let start = out
        out.write(flags | (isOwn ? Self.flagWrittenHere : 0))
        guard let marks else { return }
        Self.encodeMarks(marks.stamp, marks.value, entryStamp: entryStamp, to: &out)
        let unusedBytes = headBytes &- (out - start)
        guard owner.waits, unusedBytes > 0, marks.value.count &+ unusedBytes <= Self.marksBytesMax else { return }
        start[1] &+= UInt8(truncatingIfNeeded: unusedBytes)
        a2_memory_zero(out, unusedBytes)
        out += unusedBytes
    }

    /// Drops the unused bytes after the marks. `slot` points to the entry.
    func trimMarks(at slot: SlotPosition, _ partition: inout Partition) {
        guard case let (marks?, cells) = parts, case let end = marks.value.start + marks.value.count, end < cells.start
        else { return }
        let head = owner.inlineBytes.slice(0, end - owner.inlineBytes.start)
        let trimmed = Entry.allocateOwner(
            key: owner.key, valueLength: head.count + cells.count, deadline: owner.effectiveDeadline,
            stamp: owner.stamp, access: owner.access, &partition)
        trimmed.isClosed = true
        trimmed.isGone = owner.isGone
        trimmed.waits = owner.waits
        let start = trimmed.valueAddress.assumingMemoryBound(to: UInt8.self)
        var out = start
        out.write(head)
        out.write(cells)
        start[1] -= UInt8(cells.start - end)
        slot.point(at: trimmed)
        owner.freeOwner(&partition)
    }

    /// Calls `body` with a temporary entry for the lifetime marks, if there are any.
    @inline(__always)
    func withMarks(_ body: (Entry) -> Void) {
        guard let marks = parts.marks else { return }
        PackedCell(name: .empty, stamp: marks.stamp, text: marks.value).withEntry { entry in
            entry.reshape(kind: .marked, valueLength: marks.value.count)
            entry.waits = owner.waits
            body(entry)
        }
    }

    private static func encodeMarks(
        _ stamp: Stamp, _ value: ByteView, entryStamp: Stamp, to out: inout UnsafeMutablePointer<UInt8>
    ) {
        out.write(UInt8(value.count) | (stamp == entryStamp ? 0 : 128))
        UnsafeMutableRawPointer(out).storeBytes(of: stamp.rawValue, as: UInt64.self)
        if stamp != entryStamp { out += 8 }
        out.write(value)
    }
}

extension Entry {
    /// The allocated size of a collection's entry. Its value always has room for the 8-byte pointer to the open
    /// collection.
    var ownerBytes: Int { allocatedBytes + max(8 - storedValueLength, 0) }

    /// Whether an entry with a value of this length would take the same memory.
    @inline(always)
    func ownerSuits(valueLength: Int) -> Bool {
        let headBytes = allocatedBytes &- storedValueLength
        return Arena.roundedUp(headBytes &+ max(valueLength, 8))
            == Arena.roundedUp(headBytes &+ max(storedValueLength, 8))
    }

    static func allocateOwner(
        key: ByteView, valueLength: Int, deadline: Int64?, stamp: Stamp, access: UInt32, _ partition: inout Partition
    ) -> Entry {
        let bytes = bytesNeeded(key: key.count, value: max(valueLength, 8), deadline: deadline != nil)
        let owner = Entry(address: partition.arena.blocks.allocate(bytes))
        owner.initialize(
            kind: .collection, key: key, valueLength: valueLength, deadline: deadline, stamp: stamp, access: access)
        partition.ownedBytes += Arena.roundedUp(bytes)
        partition.owningEntries += 1
        return owner
    }

    /// Frees the entry, but not an open collection that it points to.
    func freeOwner(_ partition: inout Partition) {
        partition.ownedBytes -= Arena.roundedUp(ownerBytes)
        partition.owningEntries -= 1
        partition.arena.blocks.free(address, ownerBytes)
    }

    /// Returns the collection that this entry owns, after opening it if it is closed. It then stays open until the
    /// partition's next `settleTouched`.
    @inline(__always)
    func openCollection(database: Int, _ partition: inout Partition) -> UnsafeMutablePointer<Collection> {
        guard isClosed else { return collection }
        let collection = ClosedCollection(owner: self).open(database: database, &partition)
        partition.collections.noteOpened(collection)
        return collection
    }

    /// Visits the cells of this entry's collection in their order, with a temporary entry for each packed one. The
    /// collection must not be cold.
    func forEachCell(database: Int, _ body: (CellPlace, Entry) -> Void) {
        if isClosed {
            ClosedCollection(owner: self).forEachCell(database: database, body)
        } else {
            collection.forEachCell(body)
        }
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Closes a collection that was opened and has not been touched. Its entry still has the cells.
    func closeUnchanged(_ partition: inout Partition) {
        if pointee.loan != .none { return endUnchangedLoan(&partition) }
        let owner = pointee.owner
        owner.valueAddress.storeBytes(of: pointee.closedWord, as: UInt64.self)
        owner.isClosed = true
        freeShell(marks: marksCell?.entry, &partition)
    }

    /// The last step of a frame that has touched the collection: closes it if it qualifies.
    @inline(__always)
    func closeIfSmall(_ partition: inout Partition) {
        if pointee.storage.packed.isClosable, close(&partition) { return }
        if pointee.owner.storedValueLength > 8 { resizeOwner(valueLength: 8, &partition).collection = self }
    }

    @inline(never)
    private func close(_ partition: inout Partition) -> Bool {
        let marks = marksCell?.entry
        guard pointee.storage.looseCount == (marks == nil ? 0 : 1), pointee.storage.packed.count > 0,
            !pointee.isContested,
            (pointee.owner.effectiveDeadline ?? .max) > pointee.latest.unixMilliseconds,
            marks.map({ $0.kind == .marked && !$0.isGone && $0.markedHead.count <= ClosedCollection.marksBytesMax })
                ?? true
        else { return false }
        removeUnusedPlaceholders(&partition.ownedBytes)
        PackedCell.withScratch { head in
            var out = head
            ClosedCollection.encodeHead(of: self, marks: marks, to: &out)
            let cells = pointee.storage.packed.encodeClosed(entryStamp: pointee.owner.stamp, to: &out)
            let owner = resizeOwner(valueLength: out - head + cells.count, &partition)
            a2_memory_copy(owner.valueAddress, head, out - head)
            a2_memory_copy(owner.valueAddress + (out - head), cells.start, cells.count)
            owner.isClosed = true
            owner.waits = marks?.waits ?? false
        }
        freeShell(marks: marks, &partition)
        return true
    }

    /// Resizes the key's entry for a value of this length, and returns it; it may be a new entry. The caller writes the
    /// value.
    private func resizeOwner(valueLength: Int, _ partition: inout Partition) -> Entry {
        let old = pointee.owner
        if old.ownerSuits(valueLength: valueLength) {
            old.reshape(kind: .collection, valueLength: valueLength)
            return old
        }
        let owner = Entry.allocateOwner(
            key: old.key, valueLength: valueLength, deadline: old.effectiveDeadline, stamp: old.stamp,
            access: old.access, &partition)
        owner.isGone = old.isGone
        ownerSlot(in: partition.changeableTable(pointee.database)).point(at: owner)
        pointee.owner = owner
        old.freeOwner(&partition)
        return owner
    }

    /// Frees the open form. The marks must be its only loose cell.
    private func freeShell(marks: Entry?, _ partition: inout Partition) {
        if let marks { partition.free(marks) }
        releaseOrder(&partition)
        pointee.storage.freeBlocksAndBuckets(&partition)
        forgetLatestWrites()
        forgetClearIndex()
        partition.arena.free(deinitialize(count: 1), Collection.bytes)
    }
}
