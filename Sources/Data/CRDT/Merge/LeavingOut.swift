/// The value of a cell without one of its writes, for a node that has skipped that write.
import A2Base

extension KeyState {
    /// The state without the amount of the increment at `stamp`. Each increment states the sum of its whole run, so a
    /// later increment of the run still includes that amount.
    public func leavingOut(_ increment: Delta.Increment, at stamp: Stamp) -> KeyState {
        guard !hasReset(stamp),
            let index = cell.runs.firstIndex(where: { $0.start == (increment.start ?? stamp) && $0.last > stamp })
        else { return self }
        var state = self
        state.cell.runs[index].sum = cell.runs[index].sum - increment.amount
        return state
    }

    public func leavingOut(bases dots: [Stamp]) -> KeyState {
        var state = self
        state.cell.bases.removeAll { dots.contains($0.dot) }
        return state
    }

    /// Whether the increment at `stamp` is removed, even if its run continues.
    public func hasReset(_ stamp: Stamp) -> Bool { (cell.reset(of: stamp.replica)?.dot ?? .zero) >= stamp }
}

extension StateJoin {
    /// Like `join`, for a peer that has applied writes which this node has skipped. If the peer has seen all local
    /// writes, the plain join would copy its state, with the effect of the skipped writes. Otherwise it would drop both
    /// the skipped parts and the parts that they replaced, because each side has seen, and lacks, the parts that only
    /// the other has.
    public func join(_ mine: inout KeyState, _ theirs: KeyState, of key: DatabaseKey, without skipped: [Stamp]) {
        func isNew(_ stamp: Stamp) -> Bool { !here.refuses(stamp, of: key) }
        guard theirs.cell.bases.contains(where: { !here.covers($0.name) }) else {
            // No later SET explains the parts that the peer lacks, so they stay, and its resets are not taken.
            for patch in theirs.cell.patches where isNew(patch.stamp) { mine.cell.insert(patch) }
            for run in theirs.cell.runs where isNew(run.last) { mine.cell.insert(run) }
            for mark in theirs.lifetime.marks where isNew(mark.dot) { _ = mine.lifetime.insert(mark) }
            if theirs.hasPart(isNew) { mine.raiseModified(to: theirs.modified) }
            return
        }
        var rest = theirs.leavingOut(bases: skipped)
        rest.cell.patches.removeAll { skipped.contains($0.stamp) }
        rest.lifetime.clear(skipped.contains)
        for run in theirs.cell.runs where skipped.contains(run.last) {
            rest.cell.runs.removeAll { $0 == run }
            for earlier in mine.cell.runs where earlier.start == run.start { rest.cell.insert(earlier) }
        }
        if skipped.contains(rest.cell.epoch) { rest.cell.epoch = mine.cell.epoch }
        join(&mine, rest, of: key)
    }
}
