/// Becoming again what this replica was: its own state from a snapshot, then the frames of its log, one after the
/// other as they were applied the first time.
///
/// What others wrote is merged as when it arrived; what was written here is merged by the same rules, except on a
/// node that was its own only member, where it is applied as it was written: everything stable at once. Nothing is
/// held back for its cut: it was applied at this place before, so all that the cut promised was there.
import Base
import CRDT

extension Partition {
    /// Takes back a state of this partition that this node wrote out. Only for a partition that holds nothing.
    public mutating func reload(_ state: ByteView, _ context: inout ExecutionContext) -> StateJoinOutcome {
        precondition(keyCount == 0 && versions.stamps.isEmpty, "a snapshot loaded over keys")
        let outcome = joinState(state, &context)
        if case .joined = outcome { causal.resumeOwnPast() }
        return outcome
    }

    /// A frame of the log. `gap` and `fork` mean that the log does not follow from what was loaded before.
    @inline(__always)
    public mutating func replay(
        stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: borrowing FewStamps, hasAllDependencies: Bool,
        records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        guard stamp.replica == replica else {
            return receive(
                stamp: stamp, prev: prev, cut: cut, dependencies: dependencies, hasAllDependencies: hasAllDependencies,
                records: records, waitsForCut: false, &context)
        }
        if let refusal = causal.refusal(of: stamp, after: prev) { return refusal }
        let whole = causal.dependencyChain.retell(dependencies, isAll: hasAllDependencies)
        let frame = FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut)
        if isStandalone { return withMerger(of: frame, &context) { $0.replayStandalone(records) } }
        let outcome = withMerger(of: frame, &context) { $0.merge(records) }
        guard outcome == .applied else { return outcome }
        causal.latestOwnStamp = stamp
        // The node had all its earlier writes when it wrote this frame.
        dropSpentResets(hasOwnPast: true, &context)
        return outcome
    }

    /// What every member had applied when the log came to this place, and the fences that go with it: a node that says
    /// that it has settled up to a cut and not that it has everything up to there is taken for one that lost its
    /// memory.
    public mutating func replayCuts(
        cut: Stamp, settleCut: Stamp, fences: VersionVector, _ context: inout ExecutionContext
    ) {
        guard !isStandalone else { return }
        causal.replay(cut: cut, settleCut: settleCut, fences: fences)
        settleWhatIsStable(&context)
    }

    /// The log is at its end: from here on this replica writes, nothing at or below `tick` any more.
    public mutating func finishReplay(tick: UInt64, _ context: inout ExecutionContext) {
        causal.finishReplay(tick: tick)
        while !unsettled.isEmpty || !waitingCounters.isEmpty {
            let before = (unsettled.count, waitingCounters.count)
            settleWhatIsStable(&context)
            if before == (unsettled.count, waitingCounters.count) { break }
        }
        digestCache.invalidate()
    }

}

extension UnsafeMutablePointer<Partition> {
    /// As it was before anything was written, for the same replica.
    public func startOver() {
        var fresh = Partition(
            index: pointee.index, replica: pointee.replica, databases: pointee.databaseCount,
            hashSeed: pointee.hashSeed, pages: pointee.pages)
        fresh.causal = CausalState(pointee.replica, isStandalone: pointee.isStandalone)
        deinitialize(count: 1)
        initialize(to: fresh)
    }
}
