/// A small hash that a command reads, or sets one field of, inside its key's entry.
///
/// Opening and closing it would cost more than the command itself. Like `PackedElement`, it has no merge rule of its own, and
/// it leaves the same bytes as the way through a `Collection`. Valid until the next write to the partition.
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
            case let closed = ClosedCollection(owner: owner), closed.type == .hash
        else { return nil }
        self.key = key
        self.slot = slot
        cells = NamedBytes(closed: closed.parts.cells, entryStamp: owner.stamp, hasValues: true)
    }

    /// Counts a hit and an access. For nil it counts nothing, and the caller uses `KeyHandle.readCollection`.
    public init?(reading key: KeyHandle) {
        self.init(key)
        key.context.pointee.keyspaceHits &+= 1
        key.noteRead(slot.entry)
    }

    public var count: Int { cells.count }

    public func value(of name: ByteView) -> StringValue {
        // Only the names of a set need scratch memory.
        cells.find(name).map { cells.cell(at: $0, cells.bytes).value } ?? .missing
    }

    /// Visits the names and values in their order.
    public func forEach(_ body: (ByteView, StringValue) -> Void) {
        cells.forEachOffset {
            let cell = cells.cell(at: $0, cells.bytes)
            body(cell.name, cell.value)
        }
    }

    /// HSET of one field as the command's only write. Returns whether the field is new; nil, with nothing changed, if the
    /// caller must use a `CollectionHandle`.
    public static func set(_ name: ByteView, to text: ByteView, in key: KeyHandle) -> Bool? {
        guard !key.context.pointee.drafts, let hash = ClosedHash(key) else { return nil }
        return hash.set(name, to: text)
    }

    @inline(always)
    private func set(_ name: ByteView, to text: ByteView) -> Bool? {
        let partition = key.partition
        let context = key.context
        let owner = slot.entry
        let packing = partition.pointee.collections.packing
        // With peers, a write under lifetime marks may have to record the deadline that it has seen.
        guard partition.writesPlainRecords, key.isStandalone || ClosedCollection(owner: owner).parts.marks == nil,
            name.count <= NamedBlock.nameBytesMax, name.count &+ text.count <= packing.cellBytesMax
        else { return nil }
        let offset = cells.find(name)
        let stamp = partition.pointee.stampForWrite(&context.pointee)
        var record = PlainRecord(
            CellPlace(database: key.database, key: key.name, type: .hash, part: .element, element: name))
        record.set(text, deadline: nil)
        guard offset != nil || cells.count < packing.smallFieldsMax,
            !owner.hasDeadline || owner.deadlineMilliseconds > stamp.unixMilliseconds,
            record.replaces(offset.map { cells.stamp(at: $0) }, stamp: stamp, author: SeenAll(), partition: partition),
            put(PackedCell(name: name, stamp: stamp, text: text), over: offset, bytesMax: packing.closedBytesMax)
        else { return nil }
        if offset == nil { partition.pointee.resurrectedKeys.noteInsert(stamp) }
        key.noteAccess(slot.entry)
        if partition.pointee.isListenedTo(key.database, &context.pointee) {
            partition.pointee.announce(key.database, key.name, cell: record.place, &context.pointee)
        }
        record.append(to: &context.pointee.records)
        return offset == nil
    }

    /// Returns false, and changes nothing, if the cells would take more than `bytesMax`.
    @inline(always)
    private func put(_ cell: PackedCell, over former: Int?, bytesMax: Int) -> Bool {
        let start = former ?? cells.length
        let end = former.map { cells.end(ofCellAt: $0) } ?? cells.length
        let stamp = max(slot.entry.stamp, cell.stamp)
        return PackedCell.withScratch { encoded in
            let new = ByteView(start: encoded, count: cells.encode(cell, to: encoded))
            guard cells.length &- (end &- start) &+ new.count <= bytesMax else { return false }
            PackedCell.withScratch { head in
                var out = head
                ClosedCollection(owner: slot.entry).encodeHead(writtenAt: stamp, to: &out)
                cells.writeClosedHead(count: cells.count &+ (former == nil ? 1 : 0), entryStamp: stamp, to: &out)
                replace(start, end, with: new, head: ByteView(start: head, count: out - head)).stamp = stamp
            }
            return true
        }
    }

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
