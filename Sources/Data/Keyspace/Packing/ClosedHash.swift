/// A small hash whose fields are read and set, and whose deadline is moved, inside its key's entry.
///
/// Opening and closing it would cost more than the command itself. Like `PackedElement`, it has no merge rule of its own, and
/// it leaves the same cells and marks as the way through a `Collection`. Valid until the next write to the partition.
import A2Base
import A2CIntrinsics
import A2CRDT

public struct ClosedHash {
    private let key: KeyHandle
    private let slot: SlotPosition
    private let cells: NamedBytes

    /// Nil unless the key holds a closed hash that has not expired.
    @inline(always)
    private init?(_ key: KeyHandle) {
        guard !key.partition.pointee.collections.isEmpty,
            let slot = KeyValues(table: key.table, key: key.name, hash: key.hash).anyCollection,
            case let owner = slot.entry, owner.isClosed, !owner.isGone,
            !owner.hasDeadline || owner.deadlineMilliseconds > key.nowMilliseconds,
            case let closed = ClosedCollection(owner: owner), closed.isHashInMemory
        else { return nil }
        self.key = key
        self.slot = slot
        cells = NamedBytes(closed: closed.parts.cells, entryStamp: owner.stamp, hasValues: true)
    }

    /// Reloads the view of `former`'s hash after a write, which may have moved its entry.
    @inline(always)
    private init(after former: ClosedHash) {
        key = former.key
        slot = former.slot
        cells = NamedBytes(
            closed: ClosedCollection(owner: slot.entry).parts.cells, entryStamp: slot.entry.stamp, hasValues: true)
    }

    /// The key's closed hash for a read, counted as a hit and an access. If the result is nil, nothing is counted, and
    /// the caller must use `KeyHandle.readCollection`.
    public init?(reading key: KeyHandle) {
        self.init(key)
        key.context.pointee.keyspaceHits &+= 1
        key.noteRead(slot.entry)
    }

    public var count: Int { cells.count }

    public func value(of name: ByteView) -> StringValue {
        // `cells.bytes` is a dummy for the scratch memory, which only the names of a set need.
        cells.find(name).map { cells.cell(at: $0, cells.bytes).value } ?? .missing
    }

    /// Visits the names and values in their order.
    public func forEach(_ body: (ByteView, StringValue) -> Void) {
        cells.forEachOffset {
            let cell = cells.cell(at: $0, cells.bytes)
            body(cell.name, cell.value)
        }
    }

    // MARK: Writing

    /// The most fields that one HSET may set on this path. The limit is low because the search for a repeated name is
    /// quadratic.
    private static var fieldsPerCommandMax: Int { 8 }
    /// The most bytes that a cell takes besides its name and its value.
    private static var cellOverheadBytes: Int { 12 }

    /// HSET as the command's only write. Returns the number of new fields; nil, with nothing changed, if the caller must
    /// use a `CollectionHandle`.
    public static func set(_ indices: Range<Int>, in key: KeyHandle, field: (Int) -> (name: ByteView, text: ByteView))
        -> Int?
    {
        guard !key.context.pointee.drafts, indices.count <= fieldsPerCommandMax, key.partition.writesPlainRecords,
            var hash = ClosedHash(key)
        else { return nil }
        var bytes = 0
        for index in indices {
            let (name, text) = field(index)
            guard hash.admits(name, text), !(indices.lowerBound..<index).contains(where: { field($0).name == name })
            else { return nil }
            bytes &+= name.count &+ text.count
        }
        let stamp = key.partition.pointee.stampForWrite(&key.context.pointee)
        var marks: PlainRecord?
        guard hash.outlives(stamp), hash.slot.entry.stamp < stamp,
            hash.hasRoom(cells: indices.count, bytes: bytes)
                || indices.count == 1 && hash.fits(field(indices.lowerBound), stamp),
            key.isStandalone || hash.writeMarks(setting: nil, at: stamp, &marks)
        else { return nil }
        var created = 0
        for index in indices {
            if index > indices.lowerBound || !key.isStandalone { hash = ClosedHash(after: hash) }
            let (name, text) = field(index)
            var record = PlainRecord(
                CellPlace(database: key.database, key: key.name, type: .hash, part: .element, element: name))
            record.set(text, deadline: nil)
            let offset = hash.cells.find(name)
            hash.put(record, stamp: stamp, over: offset, isOwn: true)
            record.append(to: &key.context.pointee.records)
            if offset == nil { created &+= 1 }
        }
        marks?.append(to: &key.context.pointee.records)
        key.noteAccess(hash.slot.entry)
        return created
    }

    /// EXPIRE as the command's only write, on a node with peers. Returns false, and changes nothing, if the caller must
    /// use the `KeyHandle`.
    public static func moveDeadline(of key: KeyHandle, to milliseconds: Int64) -> Bool {
        guard !key.context.pointee.drafts, !key.isStandalone, key.partition.writesPlainRecords,
            let hash = ClosedHash(key), hash.slot.entry.hasDeadline
        else { return false }
        let stamp = key.partition.pointee.stampForWrite(&key.context.pointee)
        var marks: PlainRecord?
        guard hash.outlives(stamp), hash.slot.entry.stamp < stamp,
            hash.writeMarks(setting: milliseconds, at: stamp, &marks), let marks
        else { return false }
        marks.append(to: &key.context.pointee.records)
        return true
    }

    /// Applies a peer's record. Returns false, and changes nothing, if the hash must be opened.
    static func merge(_ record: PlainRecord, of frame: FrameContext, into key: KeyHandle) -> Bool {
        guard let hash = ClosedHash(key) else { return false }
        if record.place.part == .deadline { return hash.mark(record, stamp: frame.stamp, cut: frame.cut, isOwn: false) }
        let name = record.place.element
        guard record.isSetOrDelete, record.setsBase, record.deadline == nil, hash.admits(name, record.value),
            hash.outlives(frame.stamp),
            hash.hasRoom(cells: 1, bytes: name.count &+ record.value.count)
                || hash.fits((name, record.value), frame.stamp),
            case let offset = hash.cells.find(name),
            record.replaces(
                offset.map { hash.cells.stamp(at: $0) }, stamp: frame.stamp, author: frame, partition: key.partition)
        else { return false }
        hash.put(record, stamp: frame.stamp, over: offset, isOwn: false)
        return true
    }

    @inline(always)
    private func admits(_ name: ByteView, _ text: ByteView) -> Bool {
        name.count <= NamedBlock.nameBytesMax
            && name.count &+ text.count <= key.partition.pointee.collections.packing.cellBytesMax
    }

    /// Whether the hash can stay closed after `added` new cells whose names and values total `bytes`. It assumes the
    /// worst encoding.
    @inline(always)
    private func hasRoom(cells added: Int, bytes: Int) -> Bool {
        let packing = key.partition.pointee.collections.packing
        return cells.count &+ added <= packing.smallFieldsMax
            && cells.length &+ bytes &+ added &* Self.cellOverheadBytes <= packing.closedBytesMax
    }

    /// Whether the hash stays closed after setting this one field. Unlike `hasRoom`, this uses exact sizes.
    @inline(never)
    private func fits(_ field: (name: ByteView, text: ByteView), _ stamp: Stamp) -> Bool {
        let packing = key.partition.pointee.collections.packing
        let former = cells.find(field.name)
        let cell = PackedCell(name: field.name, stamp: stamp, text: field.text)
        let growth =
            PackedCell.withScratch { cells.encode(cell, to: $0) } - (former.map { cells.end(ofCellAt: $0) - $0 } ?? 0)
        return (former != nil || cells.count < packing.smallFieldsMax)
            && cells.length + growth <= packing.closedBytesMax
    }

    @inline(always)
    private func outlives(_ stamp: Stamp) -> Bool { (slot.entry.effectiveDeadline ?? .max) > stamp.unixMilliseconds }

    @inline(always)
    private func put(_ record: PlainRecord, stamp: Stamp, over former: Int?, isOwn: Bool) {
        let partition = key.partition
        let cell = PackedCell(name: record.place.element, stamp: stamp, text: record.value)
        let start = former ?? cells.length
        let end = former.map { cells.end(ofCellAt: $0) } ?? cells.length
        let closed = ClosedCollection(owner: slot.entry)
        let latest = max(slot.entry.stamp, stamp)
        PackedCell.withScratch { encoded in
            let new = ByteView(start: encoded, count: cells.encode(cell, to: encoded))
            PackedCell.withScratch { head in
                var out = head
                closed.encodeHead(
                    writtenAt: latest, isOwn: isOwn, marks: closed.parts.marks, filling: headBytes, to: &out)
                cells.writeClosedHead(count: cells.count &+ (former == nil ? 1 : 0), entryStamp: latest, to: &out)
                replace(start, end, with: new, head: ByteView(start: head, count: out - head)).stamp = latest
            }
        }
        if former == nil { partition.pointee.resurrectedKeys.noteInsert(stamp) }
        if partition.pointee.isListenedTo(key.database, key.name, &key.context.pointee) {
            partition.pointee.announce(key.database, key.name, cell: record.place, &key.context.pointee)
        }
    }

    /// Applies the lifetime change of a local write, which with peers must record the deadline that it sets or has
    /// seen. `applied` receives the record, if one is needed. Returns false, and changes nothing, if the hash must be
    /// opened.
    @inline(never)
    private func writeMarks(setting deadline: Int64?, at stamp: Stamp, _ applied: inout PlainRecord?) -> Bool {
        var record = PlainRecord(CellPlace(database: key.database, key: key.name, type: .hash, part: .deadline))
        var fits = true
        ClosedCollection(owner: slot.entry).withMarks {
            fits = record.addLifetime(setting: deadline, $0, key.partition)
        }
        guard fits, record.lifetime != nil else { return fits }
        applied = record
        return mark(record, stamp: stamp, cut: key.partition.pointee.announcedCut, isOwn: true)
    }

    /// Applies a record to the hash's lifetime marks. Returns false, and changes nothing, if the hash must be opened,
    /// as when the record leaves no deadline in the future.
    private func mark(_ record: PlainRecord, stamp: Stamp, cut: Stamp, isOwn: Bool) -> Bool {
        let partition = key.partition
        let closed = ClosedCollection(owner: slot.entry)
        let latest = max(slot.entry.stamp, stamp)
        var value = MarkedValue(closed: closed.parts.marks)
        guard slot.entry.hasDeadline, !value.marks.isBlank, !record.clears, stamp > partition.pointee.settleCut,
            !partition.pointee.isListenedTo(key.database, key.name, &key.context.pointee),
            record.apply(to: &value.marks, stamp: stamp, cut: cut), let deadline = value.marks.firstEnd(of: nil),
            deadline > max(latest.unixMilliseconds, key.nowMilliseconds),
            case let length = value.headBytes, length <= ClosedCollection.marksBytesMax
        else { return false }
        let modified = max(value.modified, stamp)
        PackedCell.withScratch { marks in
            value.writeHead(to: marks, bytes: length)
            let head = marks + length
            var out = head
            closed.encodeHead(
                writtenAt: latest, isOwn: isOwn, marks: (modified, ByteView(start: marks, count: length)),
                filling: headBytes, to: &out)
            cells.writeClosedHead(count: cells.count, entryStamp: latest, to: &out)
            replace(cells.length, cells.length, with: .empty, head: ByteView(start: head, count: out - head)).stamp =
                latest
        }
        key.setDeadline(slot.entry, deadline)
        if slot.entry.waits { return true }
        slot.entry.waits = true
        partition.pointee.waitingCounters.append(
            WaitingCounters.Place(
                hash: key.table.pointee.deadlineHash, tick: modified.tick, database: UInt8(key.database), type: .hash,
                keyHash: key.hash))
        return true
    }

    /// The present length of the flags and the marks.
    @inline(always)
    private var headBytes: Int { ClosedCollection(owner: slot.entry).parts.cells.start - slot.entry.inlineBytes.start }

    /// Replaces the cells' bytes from `start` to `end`, and everything before `NamedBytes.closedRest`. Returns the key's entry.
    @inline(always)
    private func replace(_ start: Int, _ end: Int, with new: ByteView, head: ByteView) -> Entry {
        let old = slot.entry
        let before = ByteView(start: cells.closedRest.start, count: start &- 8)
        let after = ByteView(start: cells.bytes + end, count: cells.length &- end)
        let length = head.count &+ before.count &+ new.count &+ after.count
        var out = old.valueAddress.assumingMemoryBound(to: UInt8.self)
        if UnsafePointer(out + head.count) == before.start, old.ownerSuits(valueLength: length) {
            out.write(head)
            out += before.count
            if new.count != end &- start { a2_memory_move(out + new.count, after.start, after.count) }
            out.write(new)
            old.reshape(kind: .collection, valueLength: length)
            return old
        }
        let owner = Entry.allocateOwner(
            key: key.name, valueLength: length, deadline: old.effectiveDeadline, stamp: old.stamp, access: old.access,
            &key.partition.pointee)
        owner.isClosed = true
        owner.waits = old.waits
        out = owner.valueAddress.assumingMemoryBound(to: UInt8.self)
        out.write(head)
        out.write(before)
        out.write(new)
        out.write(after)
        slot.point(at: owner)
        old.freeOwner(&key.partition.pointee)
        return owner
    }
}
