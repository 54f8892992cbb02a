/// A peer's DEL of a collection: of each cell goes what the author had seen.
///
/// The table is unhooked as a whole. Cells that the author had not seen, and cells with a history, move to a new table first:
/// a removed counter has to remember how much of it was removed, because its run may go on in a third region.
import Base
import CRDT

extension Partition {
    mutating func mergeClear(
        of key: DatabaseKey, _ delta: Delta, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        returns.hasRemoval = true
        receiver.rememberUnseen(delta, of: key, in: frame)
        guard let found = key.key.withView({ findCollection(key.type, key.database, $0, hash(of: $0)) }) else { return }
        mergeClear(found.entry.collection, frame.knowing(delta.seenAhead), &context)
    }

    mutating func mergeClear(
        _ collection: UnsafeMutablePointer<Collection>, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        touch(collection)
        var kept: [(entry: Entry, hash: UInt64)] = []
        var doubtful: [DatabaseKey] = []
        if hasHistories(collection) || !hasSeenAll(of: collection, frame) {
            visitCells(of: collection) { place, slot in
                let entry = slot.entry
                if !entry.isUnsettled, entry.stamp < frame.stamp, frame.covers(entry.stamp) { return }
                kept.append((entry, collection.pointee.table.hash(of: slot)))
                if !entry.isRemoveAlone { doubtful.append(DatabaseKey(place)) }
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
        for cell in doubtful { mergeClear(cell, frame, &context) }
    }

    private func hasSeenAll(of collection: UnsafeMutablePointer<Collection>, _ frame: FrameContext) -> Bool {
        if collection.pointee.latest >= frame.stamp || holdsAhead && showsMore || !receiver.faults.isEmpty {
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
    /// The entry only remembers increments that were removed: another remove changes nothing of it.
    var isRemoveAlone: Bool {
        if kind == .counter { return !counterExists && !hasDeadline }
        return unsettledState.map { !$0.cell.exists && $0.deadline.isBlank } ?? false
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
            && !pointee.mayHaveDeadline && !pointee.isContested && pointee.writtenMilliseconds != .min
    }
}
