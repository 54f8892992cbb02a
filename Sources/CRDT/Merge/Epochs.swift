/// The DEL of a HyperLogLog wins over every PFADD that had not seen it, also when a client creates the key anew.
///
/// Such a DEL begins an epoch, named by its stamp. A PFADD names the latest epoch that its author knew. The cell keeps the
/// highest epoch and drops the PFADDs of lower ones.
///
/// The cell forgets its epoch at the settle cut, and nodes settle at different moments. So a PFADD may name no epoch
/// although its author had seen the DEL. The context of its frame or state says so then.
import Base

extension Cell {
    /// Whether a DEL of the cell begins an epoch.
    var holdsHyperLogLog: Bool {
        patches.contains { $0.operations.areRaises }
            || bases.contains { base in base.value.withView { HyperLogLog.form(of: $0) != nil } }
    }

    /// Takes in a DEL that this node has not seen before.
    mutating func begin(epoch new: Stamp) {
        guard new > epoch else { return }
        epoch = new
        patches.removeAll { $0.epoch < new && $0.operations.areRaises }
    }

    /// Takes in the epoch of a peer's cell. `context` is what the holder of this cell has applied.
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
