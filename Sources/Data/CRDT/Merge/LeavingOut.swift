/// The value of a cell without one of its writes. The repair of a skipped write stores it as a new value.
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
