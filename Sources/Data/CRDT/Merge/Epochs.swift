/// The DEL of a HyperLogLog wins over every concurrent PFADD, even if a client creates the key again.
///
/// Such a DEL begins an epoch, identified by its stamp. A PFADD carries the latest epoch that its author knew. The cell
/// keeps the highest epoch and drops the PFADDs of lower ones.
///
/// The cell drops its epoch at the settle cut, and nodes settle at different times. A PFADD may therefore carry no
/// epoch although its author had seen the DEL; the causal context of its frame or state identifies that case.
import A2Base

extension Cell {
    /// Whether a DEL of the cell begins an epoch.
    public var holdsHyperLogLog: Bool {
        patches.contains { $0.operations.areRaises }
            || bases.contains { base in base.value.withView { HyperLogLog.form(of: $0) != nil } }
    }

    /// Merges a DEL with the stamp `new`, which this node has not seen before. If that raises the cell's epoch, the
    /// PFADDs of lower epochs are dropped.
    mutating func begin(epoch new: Stamp) {
        guard new > epoch else { return }
        epoch = new
        patches.removeAll { $0.epoch < new && $0.operations.areRaises }
    }

    /// Merges the epoch of a peer's copy of the cell. `context` is the causal context of the local copy.
    mutating func join(epoch theirs: Stamp, in context: StateContext) {
        if theirs > epoch, !context.covers(theirs) { begin(epoch: theirs) }
    }

    /// Whether the cell has seen a DEL that wins over these patches.
    func hasEnded(_ patches: Delta.NewPatches, in frame: FrameContext, faults: Faults) -> Bool {
        guard patches.epoch < epoch, patches.operations.areRaises else { return false }
        return !frame.covers(epoch) || faults.contains(.comparesForgottenEpochs)
    }
}

extension [PatchOperation] {
    var areRaises: Bool { allSatisfy { if case .raise = $0 { true } else { false } } }
}
