/// Merges a peer's DEL of a collection, which removes from each cell the writes that its author had observed.
///
/// The whole table is replaced. Unobserved cells and cells with history move to the new table first: a removed counter
/// must remember how much was removed, because its run may continue in a third region. A collection with a `ClearIndex`
/// keeps its table and loses individual cells.
import A2Base
import A2CRDT

extension Partition {
    mutating func mergeClear(
        of key: DatabaseKey, _ delta: Delta, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        causal.receiver.rememberUnseen(delta, of: key, in: frame)
        key.withPlace { clearCollection(at: $0, frame.knowing(delta.seenAhead), &context) }
    }

    mutating func clearCollection(at place: CellPlace, _ frame: FrameContext, _ context: inout ExecutionContext) {
        resurrectedKeys.hasRemoval = true
        if cold.recordBytes > 0, let position = values(place.database, place.key, hash(of: place.key)).anyCollection,
            position.entry.valueType == place.type,
            clearCold(at: position, database: place.database, by: frame, &context)
        {
            return
        }
        guard let collection = findCollection(of: place) else { return }
        CollectionClear(collection: collection, frame: frame).apply(&self, &context)
    }
}

struct CollectionClear {
    let collection: UnsafeMutablePointer<Collection>
    let frame: FrameContext

    func apply(_ partition: inout Partition, _ context: inout ExecutionContext) {
        partition.touch(collection)
        collection.completeClearIndex(&partition)
        let (affected, earliestKept) =
            collection.indexedCells(clearedBy: frame) ?? replaceTable(&partition, &context)
        for cell in affected { partition.mergeClear(cell, frame, &context) }
        assert(!hasCoveredCells, "a clear has missed a cell")
        // Cells that stay whole are not rewritten. The clear may still cover concurrent values of them that have not arrived.
        guard let earliestKept else { return }
        partition.resurrectedKeys.noteRemoval(frame.stamp)
        partition.resurrectedKeys.noteKept(from: earliestKept)
        // For WATCH a peer's DEL is a write, even where it removes nothing.
        partition.announce(
            collection.pointee.database, collection.pointee.owner.key, removing: collection.pointee.type, &context)
    }

    /// Scans the collection and drops the plain cells that the clear covers. Returns, as `indexedCells` does, the
    /// remaining cells that the clear may change and the earliest stamp of the others.
    private func replaceTable(
        _ partition: inout Partition, _ context: inout ExecutionContext
    ) -> (affected: [DatabaseKey], earliestKept: Stamp?) {
        var kept: [(entry: Entry, hash: UInt64)] = []
        var affected: [DatabaseKey] = []
        var index = ClearIndex()
        var names = SharedKeyNames()
        var earliestUnseen: Stamp?
        let formerCount = collection.pointee.storage.count
        let scans =
            collection.hasHistories(after: partition.settleCut)
            || !frame.hasSeenAll(upTo: collection.pointee.latest, in: &partition)
        if scans {
            clearPacked(&partition)
            collection.forEachLooseCell { place, slot in
                let entry = slot.entry
                let hash = collection.pointee.storage.hash(of: slot)
                if entry.isPlain(coveredBy: frame) { return }
                kept.append((entry, hash))
                if !entry.isUnsettled, place.part == .element { return index.plain.insert(hash, awaiting: entry.stamp) }
                if entry.isRemoveAlone { return }
                index.unsorted.append(hash)
                if place.part == .element, entry.isUnseen(by: frame) {
                    earliestUnseen = min(earliestUnseen ?? .distantFuture, entry.stamp)
                } else {
                    affected.append(names.key(of: place))
                }
            }
        }
        let keptCount = scans ? kept.count + collection.pointee.storage.packed.count : 0
        if keptCount < formerCount {
            if collection.pointee.type.rules.hasStreamCells, keptCount > 0 {
                partition.noteOvertaken(nil, in: collection, by: frame)
            }
            for (entry, hash) in kept { collection.pointee.storage.detach(entry, hash, &partition.arena) }
            partition.resurrectedKeys.noteVanishing(collection.pointee.latest)
            let cleared = collection.detachCells(&partition.ownedBytes)
            partition.announceClear(of: collection, &context)
            if keptCount > 0 { swap(&collection.pointee.storage.packed, &cleared.pointee.packed) }
            partition.abandon(cleared)
            for (entry, hash) in kept { collection.reinsert(entry, hash, &partition) }
        }
        // Streams get no index: they are not cleared when they run empty, and their groups need `noteOvertaken` above.
        if kept.count >= cellsMin(&partition), !collection.pointee.type.rules.hasStreamCells {
            collection.keepClearIndex(index)
        }
        let earliest = [index.plain.earliest, collection.pointee.storage.packed.earliestStamp, earliestUnseen]
        return (affected, earliest.compactMap(\.self).min())
    }

    private func cellsMin(_ partition: inout Partition) -> Int {
        partition.faults.contains(.takesLargePaths) ? 1 : ClearIndex.cellsMin
    }

    /// Removes the packed cells that the clear covers. The survivors stay packed, unless two clears in a row leave many
    /// of them; they are then unpacked for the `ClearIndex`.
    private func clearPacked(_ partition: inout Partition) {
        collection.changePacked(&partition.ownedBytes) { $0.removeAll(where: frame.clears) { _ in } }
        guard collection.pointee.storage.packed.count >= cellsMin(&partition),
            !collection.pointee.storage.packed.isSmall,
            !collection.pointee.type.rules.hasStreamCells
        else {
            collection.pointee.hasSurvivedClear = false
            return
        }
        guard collection.pointee.hasSurvivedClear else {
            collection.pointee.hasSurvivedClear = true
            return
        }
        collection.unpackAll(where: { _ in true }, &partition)
    }

    /// Whether a plain cell that the clear covers is left, for assertions. False for a large collection or one without
    /// a `ClearIndex`, so that a debug build has the complexity of a release build.
    private var hasCoveredCells: Bool {
        guard collection.pointee.clearIndex != nil, collection.pointee.storage.count <= 2 * ClearIndex.cellsMin else {
            return false
        }
        var isFound = false
        collection.forEachCell { isFound = isFound || $1.isPlain(coveredBy: frame) }
        return isFound
    }
}

extension FrameContext {
    /// Whether a clear in this frame removes a plain value with the stamp `written`.
    func clears(_ written: Stamp) -> Bool { written < stamp && covers(written) }

    /// Whether the frame's author is certain to have seen every write to a value whose latest write is at or below
    /// `latest`. False in case of doubt.
    func hasSeenAll(upTo latest: Stamp, in partition: inout Partition) -> Bool {
        if latest >= stamp || partition.holdsAhead && partition.causal.showsMore || !partition.faults.isEmpty {
            return false
        }
        return latest <= cut || partition.versions.stamps.allSatisfy { covers($0) }
    }
}

extension Entry {
    func isPlain(coveredBy clear: FrameContext) -> Bool {
        guard kind == .marked else { return !isUnsettled && clear.clears(stamp) }
        return stamp < clear.stamp && MarkedValue(self).isRemoved(by: clear.covers)
    }

    /// Whether the clear removes nothing from this compact entry. That is true of all elements if both sides of a network
    /// partition have created the same collection.
    func isUnseen(by clear: FrameContext) -> Bool {
        switch kind {
        case .counter:
            let counter = CompactCounter(self)
            var cleared = counter
            cleared.clear(clear.covers)
            return cleared.count == counter.count && cleared.baseDot == counter.baseDot && counter.settledSum == nil
                && !counter.marks.contains { clear.covers($0.dot) }
        case .marked:
            let value = MarkedValue(self)
            return value.losers.isEmpty && !value.isSetSettled && value.winner.map { !clear.covers($0.dot) } == true
                && !value.marks.contains { clear.covers($0.dot) }
        default: return false
        }
    }

    /// The entry only records removed increments, so another remove does not change it.
    var isRemoveAlone: Bool {
        if kind == .counter { return !counterExists && CompactCounter(self).marks.isBlank }
        return kind == .general
            && unsettledState.map { !$0.cell.exists && $0.cell.patches.isEmpty && $0.lifetime.isBlank } == true
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Whether a frame still in flight may need the history of a cell.
    func hasHistories(after settleCut: Stamp) -> Bool { pointee.mayHaveHistories && pointee.latest > settleCut }

    /// Whether there is data to remove, visible or expired, as opposed to only the history of earlier removes.
    var hasAnythingToRemove: Bool {
        let count = pointee.storage.count
        let gone = pointee.storage.goneCount
        return count > gone || pointee.storage.volatileCount > 0 || pointee.flaggedHorizon != 0 && hasHiddenElement()
    }

    /// Elements that a reader has flagged as expired count as gone, but still have to be removed.
    @inline(never)
    private func hasHiddenElement() -> Bool {
        var position: UInt64? = 0
        var isFound = false
        while let at = position, !isFound {
            position = pointee.storage.visitLoose(at) { slot in
                if !pointee.storage.isMarks(slot), slot.entry.hasAnythingToRemove { isFound = true }
            }
        }
        return isFound
    }

    /// True if removed counters are waiting to settle and no deadline applies. The collection is then emptied and
    /// refilled without a whole-collection clear, which would scan all of those counters.
    var emptiesCellByCell: Bool {
        pointee.mayHaveHistories && pointee.storage.goneCount > 0 && pointee.storage.volatileCount == 0
            && !pointee.owner.hasDeadline && pointee.draftedDeadline == 0 && !pointee.isContested
            && pointee.isWrittenHere
    }
}
