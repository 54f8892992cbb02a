/// A peer's DEL of a collection: of each cell goes what the author had seen.
///
/// The table is unhooked as a whole. Cells that the author had not seen, and cells with a history, move to a new table first:
/// a removed counter has to remember how much of it was removed, because its run may go on in a third region.
/// A collection that has a `ClearIndex` keeps its table and loses single cells.
import Base
import CRDT

extension Partition {
    mutating func mergeClear(
        of key: DatabaseKey, _ delta: Delta, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        resurrectedKeys.hasRemoval = true
        causal.receiver.rememberUnseen(delta, of: key, in: frame)
        guard let found = key.key.withView({ findCollection(key.type, key.database, $0, hash(of: $0)) }) else { return }
        mergeClear(found.entry.collection, frame.knowing(delta.seenAhead), &context)
    }

    mutating func mergeClear(
        _ collection: UnsafeMutablePointer<Collection>, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        touch(collection)
        let (affected, earliestKept) =
            indexedCells(of: collection, clearedBy: frame) ?? replaceTable(of: collection, frame, &context)
        for cell in affected { mergeClear(cell, frame, &context) }
        assert(!hasCells(in: collection, clearedBy: frame), "a clear has missed a cell")
        // Plain cells that stay are not rewritten. The clear may still cover concurrent values of them that have not arrived.
        guard let earliestKept else { return }
        resurrectedKeys.noteRemoval(frame.stamp)
        resurrectedKeys.noteKept(from: earliestKept)
        // For WATCH a peer's DEL is a write, even where it removes nothing.
        announce(collection.pointee.database, collection.pointee.owner.key, removing: collection.pointee.type, &context)
    }

    /// Walks the collection and drops the plain cells that a clear covers. Returns what `indexedCells` does.
    private mutating func replaceTable(
        of collection: UnsafeMutablePointer<Collection>, _ frame: FrameContext, _ context: inout ExecutionContext
    ) -> (affected: [DatabaseKey], earliestKept: Stamp?) {
        var kept: [(entry: Entry, hash: UInt64)] = []
        var affected: [DatabaseKey] = []
        var (index, names) = (ClearIndex(), SharedKeyNames())
        if hasHistories(collection) || !hasSeenAll(of: collection, frame) {
            visitCells(of: collection) { place, slot in
                let (entry, hash) = (slot.entry, collection.pointee.table.hash(of: slot))
                if entry.isPlain(coveredBy: frame) { return }
                kept.append((entry, hash))
                if !entry.isUnsettled, place.part == .element { return index.plain.insert(hash, awaiting: entry.stamp) }
                if entry.isRemoveAlone { return }
                affected.append(names.key(of: place))
                index.unsorted.append(hash)
            }
        }
        if kept.count < collection.pointee.table.count {
            if collection.pointee.type == .stream, !kept.isEmpty { noteOvertaken(nil, in: collection, by: frame) }
            for (entry, hash) in kept {
                guard let slot = collection.table.pointee.find(hash, where: { $0.address == entry.address }) else {
                    continue
                }
                collection.table.pointee.remove(slot, hash, &arena)
            }
            removeAll(from: collection, &context)
            for (entry, hash) in kept { keep(entry, hash, in: collection) }
        }
        // A stream is not cleared when it runs empty, and its groups need the step above.
        let cellsMin = receiver.faults.contains(.takesLargePaths) ? 1 : ClearIndex.cellsMin
        if kept.count >= cellsMin, collection.pointee.type != .stream { collection.keepClearIndex(index) }
        return (affected, index.plain.earliest)
    }

    /// For assertions. Large collections are not checked, so that a debug build has the complexity of a release build.
    private func hasCells(in collection: UnsafeMutablePointer<Collection>, clearedBy frame: FrameContext) -> Bool {
        guard collection.pointee.clearIndex != nil, collection.pointee.table.count <= 2 * ClearIndex.cellsMin else {
            return false
        }
        var isFound = false
        visitCells(of: collection) { isFound = isFound || $1.entry.isPlain(coveredBy: frame) }
        return isFound
    }

    private func hasSeenAll(of collection: UnsafeMutablePointer<Collection>, _ frame: FrameContext) -> Bool {
        if collection.pointee.latest >= frame.stamp || holdsAhead && causal.showsMore || !receiver.faults.isEmpty {
            return false
        }
        return collection.pointee.latest <= frame.cut || versions.stamps.allSatisfy { frame.covers($0) }
    }

    /// Whether a frame that is still to come may need the history of a cell.
    func hasHistories(_ collection: UnsafeMutablePointer<Collection>) -> Bool {
        collection.pointee.mayHaveHistories && collection.pointee.latest > settleCut
    }

    /// Hangs an entry of the collection's former table into its new one, unchanged.
    mutating func keep(_ entry: Entry, _ hash: UInt64, in collection: UnsafeMutablePointer<Collection>) {
        entry.isOrdered = false
        hang(entry, collection.table, hash)
        if entry.isGone { collection.table.pointee.countGone(entry, 1) }
        leaveOrder(of: collection, entry, hash)
    }
}

extension Entry {
    fileprivate func isPlain(coveredBy clear: FrameContext) -> Bool {
        guard stamp < clear.stamp else { return false }
        return kind == .marked ? MarkedValue(self).isRemoved(by: clear.covers) : !isUnsettled && clear.covers(stamp)
    }

    /// The entry only remembers increments that were removed: another remove changes nothing of it.
    var isRemoveAlone: Bool {
        if kind == .counter { return !counterExists && CompactCounter(self).marks.isBlank }
        return kind == .general
            && unsettledState.map { !$0.cell.exists && $0.cell.patches.isEmpty && $0.lifetime.isBlank } == true
    }
}

extension UnsafeMutablePointer<Collection> {
    /// A remove would find something here, shown or expired, and not only what earlier removes remember.
    var hasAnythingToRemove: Bool {
        let (count, gone) = (pointee.table.count, pointee.table.goneCount)
        return count > gone || pointee.table.volatileCount > 0
    }

    /// Removed counters wait here to settle, and no deadline hides anything. Then the last element goes, and the first
    /// comes, without a clear of the whole, which would look at all of them.
    var emptiesCellByCell: Bool {
        pointee.mayHaveHistories && pointee.table.goneCount > 0 && pointee.table.volatileCount == 0
            && !pointee.owner.hasDeadline && pointee.draftedDeadline == 0 && !pointee.isContested
            && pointee.isWrittenHere
    }
}
