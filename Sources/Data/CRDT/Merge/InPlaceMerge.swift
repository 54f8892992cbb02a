/// Merges a record into a patched value in time independent of the value's size and of its earlier patches.
///
/// The ordinary `merge` changes the state. This file identifies the records for which that is cheap, and updates a
/// cached copy of the visible value.
import A2Base

extension KeyState {
    /// Whether merging the record leaves the bases, the increments and the earlier patches as they are.
    public func mergesInPlace(_ delta: Delta) -> Bool {
        guard !cell.patches.isEmpty, !delta.isEmpty, !delta.clears, delta.base == nil, delta.increment == nil,
            delta.horizon == 0, delta.resets.isEmpty, delta.packs.isEmpty,
            delta.patches?.operations.replacesValue != true
        else { return false }
        guard case .settled(let stamp)? = delta.patches?.target else { return true }
        return cell.bases.contains { $0.isSettled && $0.dot >= stamp }
    }

    /// Whether the key exists and no part of it has expired at the given time.
    public func isWhole(at unixMilliseconds: Int64) -> Bool { cell.exists && living(at: unixMilliseconds) == self }

    /// Runs `merge` for a record that `mergesInPlace`, and returns the patch that it added, or nil if it added none.
    /// `shown` caches the cell's visible value. It is updated, or set to nil if it must be recomputed.
    public mutating func mergeInPlace(stamp: Stamp, shown: inout [UInt8]?, _ merge: (inout KeyState) -> Void) -> Patch?
    {
        let winner = cell.winnerIndex()
        let count = cell.patches.count
        merge(&self)
        guard cell.patches.count > count else { return nil }
        let index = cell.patches.position(from: stamp)
        // Taken out of the optional, so that the bytes have one owner and are not copied.
        if var value = shown.take(), cell.winnerIndex() == winner,
            cell.apply(patchAt: index, winner: winner, to: &value)
        {
            shown = value
        }
        return cell.patches[index]
    }
}

extension Cell {
    /// The most later patches that are reapplied in place; beyond it, the value is recomputed. A reconnecting member
    /// sends patches that precede thousands of others, and one recomputation serves many of them.
    private static var repeatedPatchesMax: Int { workLimit(1024, small: 32) }

    /// Whether too many patches follow this one to apply them again.
    func isLate(patchAt index: Int) -> Bool {
        patches.count - index > Self.repeatedPatchesMax && patchFacts.firstCommuting > patches[index].stamp
    }

    /// Adds one patch to a value that includes all the others. A peer's patch usually precedes a few local ones, which
    /// are then reapplied. Returns false if the result would differ from applying them in stamp order.
    func apply(patchAt index: Int, winner: Int?, to value: inout [UInt8]) -> Bool {
        let patch = patches[index]
        guard isShown(patch, winner) else { return true }
        guard runs.allSatisfy({ $0.start <= patch.stamp }) else { return false }
        if patchFacts.firstCommuting <= patch.stamp {
            for operation in patch.operations { operation.apply(to: &value) }
            return true
        }
        if isLate(patchAt: index) { return false }
        if patch.operations.family == .overwrites { return applyOverwrite(at: index, winner: winner, to: &value) }
        var later: [PatchOperation] = []
        for other in patches[(index + 1)...] where isShown(other, winner) {
            countVisit()
            later += other.operations
        }
        if later.family == .appends {
            // Near the size limit an APPEND may have had no effect.
            guard Limits.admitsValue(bytes: value.count + later.appendedBytes) else { return false }
            value.removeLast(later.appendedBytes)
        } else if !later.isEmpty {
            guard let family = later.family, family == patch.operations.family else { return false }
            if family == .raises { later = [] }
        }
        for operation in patch.operations { operation.apply(to: &value) }
        for operation in later { operation.apply(to: &value) }
        return true
    }

    /// Applies the overwrite patch at `index` to `value`, and then reapplies the later operations that overlap the
    /// bytes changed so far. Returns false if a visible patch from `index` on is not an overwrite; `value` must then be
    /// recomputed.
    private func applyOverwrite(at index: Int, winner: Int?, to value: inout [UInt8]) -> Bool {
        var first = Int.max
        var end = Int.min
        for position in index..<patches.count {
            if position > index { countVisit() }
            for number in patches[position].operations.indices {
                guard let bytes = patches[position].operations[number].overwrittenBytes else {
                    if isShown(patches[position], winner) { return false }
                    continue
                }
                guard position == index || bytes.lowerBound < end && first < bytes.upperBound,
                    isShown(patches[position], winner)
                else { continue }
                patches[position].operations[number].apply(to: &value)
                first = min(first, bytes.lowerBound)
                end = max(end, bytes.upperBound)
            }
        }
        return true
    }
}
