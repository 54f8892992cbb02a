/// Moves cells between their two forms. A cell is packed or loose, never both.
///
/// A write that needs a `KeyHandle` unpacks its cell first, so drafts, rollback, the general merge and settling see only
/// entries. The end of the frame packs the cells that are plain again. Counters, general states, fields with a deadline and
/// large values stay loose.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Collection> {
    @inline(__always)
    func changePacked<Result>(_ ownedBytes: inout Int, _ body: (inout PackedCells) -> Result) -> Result {
        let before = pointee.storage.packed.footprintBytes
        let result = body(&pointee.storage.packed)
        ownedBytes &+= pointee.storage.packed.footprintBytes &- before
        return result
    }

    // MARK: unpacking

    /// Moves the element into an entry if it is packed, and lists it for packing at the end of the frame. Call before
    /// writing through the handle of an element, whether or not it exists.
    @inline(never)
    func unpack(_ name: ByteView, _ hash: UInt64, _ partition: inout Partition) {
        if pointee.type.rules.hasStreamCells, !StreamName.isOfEntry(name) { return }
        let loose = pointee.storage.find(name, hash)?.entry
        if loose?.isDrafted != true { pointee.packable.append(hash) }
        // A field that is written after its removal moves to the end of its hash.
        if let loose, !loose.isGone || !pointee.storage.packed.named.keepsPlaces { return }
        let spot = pointee.storage.packed.locate(name, hash)
        let entry = PackedCell.withScratch { pointee.storage.packed.cell(at: spot, $0)?.allocate(&partition) }
        changePacked(&partition.ownedBytes) { $0.vacate(name, at: spot) }
        if let entry { insert(entry, hash, &partition) }
    }

    /// Unpacks cells for code that flags or indexes entries. They stay loose until they are next written.
    func unpackAll(where matches: (Stamp) -> Bool, _ partition: inout Partition) {
        for entry in pointee.storage.unpackAll(where: matches, &partition) {
            let hash = pointee.storage.hash(of: entry.key)
            leaveOrder(entry, hash, &partition.ownedBytes)
            noteWritten(hash)
        }
    }

    // MARK: packing

    /// Packs the loose cells that the frame has left plain. Call at the end of a frame, before the order is updated.
    @inline(__always)
    func packLooseCells(_ partition: inout Partition) {
        if pointee.storage.packed.isSmall, !pointee.storage.packed.named.fitsSmall(pointee.storage.count) {
            growIfFull(&partition)
        }
        if !pointee.packable.isEmpty { packListedCells(&partition) }
    }

    /// Converts a small collection that has too many cells to the large form; a sorted set stops packing. Loose cells
    /// count too, because a small collection is visited in one step.
    @inline(never)
    private func growIfFull(_ partition: inout Partition) {
        if pointee.storage.packed.named.fitsSmall(pointee.storage.count - (marksCell == nil ? 0 : 1)) { return }
        guard pointee.type == .sortedSet else { return changePacked(&partition.ownedBytes) { $0.named.becomeLarge() } }
        unpackAll(where: { _ in true }, &partition)
        pointee.storage.packed.stopPacking()
    }

    @inline(never)
    private func packListedCells(_ partition: inout Partition) {
        if pointee.storage.packed.layout != .none {
            for hash in pointee.packable { pack(hash, &partition) }
        }
        // Only a large collection keeps the memory for its next draft.
        let keepsMemory = pointee.storage.packed.footprintBytes > 64 << 10
        pointee.packable.removeAll(keepingCapacity: keepsMemory && pointee.packable.capacity <= 1024)
        if pointee.storage.packed.named.placeholderCount > pointee.storage.looseCount {
            removeUnusedPlaceholders(&partition.ownedBytes)
        }
        let marks = pointee.storage.looseCount == 1 ? marksCell?.entry : nil
        guard pointee.storage.looseCount == (marks == nil ? 0 : 1) else { return }
        if keepsMemory { emptyOrder(&partition.ownedBytes) } else { releaseOrder(&partition) }
        guard pointee.storage.bucketBytes > (keepsMemory ? 4096 : marks == nil ? 0 : Bucket.bytes),
            marks?.isGone != true
        else { return }
        pointee.storage.freeBuckets(&partition)
        if let marks { insert(marks, pointee.storage.marksHash, &partition) }
    }

    @inline(__always)
    private func pack(_ hash: UInt64, _ partition: inout Partition) {
        guard let slot = pointee.storage.find(hash, where: { pointee.storage.hash(of: $0.key) == hash }),
            let cell = PackedCell(slot.entry)
        else { return }
        let entry = slot.entry
        let spot = pointee.storage.packed.locate(cell.name, hash)
        assert(spot.stamp == nil, "a cell that is both packed and loose")
        guard changePacked(&partition.ownedBytes, { $0.put(cell, at: spot) }) else { return }
        if entry.isOrdered { leaveOrder(entry, hash, &partition.ownedBytes) }
        pointee.storage.detach(slot, hash, &partition.arena)
        partition.free(entry)
    }

    func removeUnusedPlaceholders(_ ownedBytes: inout Int) {
        guard pointee.storage.packed.named.placeholderCount > 0 else { return }
        var named = pointee.storage.packed.named
        named.removePlaceholders { pointee.storage.find($0, pointee.storage.hash(of: $0)) == nil }
        changePacked(&ownedBytes) { $0.named = named }
    }
}

extension PackedCell {
    /// An entry for the cell, which is in no table yet.
    func allocate(_ partition: inout Partition) -> Entry {
        let entry = partition.allocate(
            kind: entryKind, key: name, valueLength: valueLength, deadline: nil, stamp: stamp, access: 0)
        writeValue(to: entry)
        return entry
    }
}
