/// Indexes a collection's cells by write stamp, so that a peer's clear finds the cells that it covers without a scan.
///
/// A queue is cleared each time it runs empty. A node holding many jobs that the clearing node had not seen would
/// otherwise scan them all for every job. The first clear that leaves many cells builds the index.
import A2Base
import A2CRDT

struct ClearIndex {
    /// Hashes of cells with one plain value. An item is stale if its cell's stamp has changed.
    var plain = StampQueue<UInt64>()
    /// Hashes of cells that the next clear must examine: those written since the last clear, and those with history.
    var unsorted: [UInt64] = []

    /// For fewer cells a scan is cheaper than the index.
    static let cellsMin = 32
}

extension UnsafeMutablePointer<Collection> {
    @inline(never)
    func addToClearIndex(_ hash: UInt64) {
        guard let index = pointee.clearIndex else { return }
        // After this many writes, scanning the collection again costs less than keeping the index.
        if index.pointee.unsorted.count + index.pointee.plain.count > 3 * pointee.storage.count {
            return forgetClearIndex()
        }
        index.pointee.unsorted.append(hash)
    }

    func keepClearIndex(_ index: ClearIndex) {
        forgetClearIndex()
        pointee.clearIndex = .allocate(capacity: 1)
        pointee.clearIndex?.initialize(to: index)
    }

    func forgetClearIndex() {
        pointee.clearIndex?.deinitialize(count: 1)
        pointee.clearIndex?.deallocate()
        pointee.clearIndex = nil
    }

    /// Adds the cells that were packed since the last clear to the index, by unpacking them: it holds only loose cells.
    /// If they outnumber the loose cells, the index is dropped instead, because their writes have amortized another
    /// scan.
    func completeClearIndex(_ partition: inout Partition) {
        guard pointee.clearIndex != nil else { return }
        if pointee.storage.packed.count > pointee.storage.looseCount { return forgetClearIndex() }
        unpackAll(where: { _ in true }, &partition)
    }

    /// The cells that a clear may change, and the earliest stamp of the others. Nil if a scan is needed or cheaper.
    func indexedCells(clearedBy frame: FrameContext) -> (affected: [DatabaseKey], earliestKept: Stamp?)? {
        guard let index = pointee.clearIndex else { return nil }
        var affected: [DatabaseKey] = []
        var names = SharedKeyNames()
        var withHistory: [UInt64] = []
        for hash in Set(index.pointee.unsorted).sortedInline(by: <) {
            forEachElement(hash) { slot in
                guard slot.entry.isUnsettled else {
                    return index.pointee.plain.insert(hash, awaiting: slot.entry.stamp)
                }
                if slot.entry.isRemoveAlone { return }
                withHistory.append(hash)
                affected.append(names.key(of: place(of: slot)))
            }
        }
        index.pointee.unsorted = withHistory
        // Replacing the whole table is cheaper than removing most of its cells one by one.
        let affectedMax = affected.count + pointee.storage.count / 4 + ClearIndex.cellsMin
        while let (stamp, hash) = index.pointee.plain.pop(where: { $0 < frame.stamp && frame.covers($0) }) {
            forEachElement(hash) { slot in
                if slot.entry.stamp == stamp { affected.append(names.key(of: place(of: slot))) }
            }
            guard affected.count <= affectedMax else {
                forgetClearIndex()
                return nil
            }
        }
        if let marks = marksCell { affected.append(DatabaseKey(place(of: marks))) }
        return (affected, index.pointee.plain.earliest)
    }

    private func forEachElement(_ hash: UInt64, _ body: (SlotPosition) -> Void) {
        var seen: [UnsafeMutableRawPointer] = []
        while let slot = pointee.storage.find(
            hash, where: { pointee.storage.hash(of: $0.key) == hash && !seen.contains($0.address) })
        {
            seen.append(slot.entry.address)
            body(slot)
        }
    }
}
