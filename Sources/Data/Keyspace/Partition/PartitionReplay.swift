/// Crash recovery of a partition: loads its snapshot state, then replays the log's frames in their original order.
///
/// Peers' frames and local frames are merged by the same rules, except on a standalone node, where local frames are
/// applied as when they were written and are stable at once. No frame is held for its cut: it was applied at this point
/// before, so everything up to its cut is present.
import A2Base
import A2CRDT

extension Partition {
    /// Loads a state that this node wrote. The partition must be empty.
    public mutating func reload(_ state: ByteView, _ context: inout ExecutionContext) -> StateJoinOutcome {
        precondition(keyCount == 0 && versions.stamps.isEmpty, "a snapshot loaded over keys")
        let outcome = joinState(state, &context)
        guard case .joined = outcome else { return outcome }
        causal.resumeOwnWrites()
        // A join skips a state without writes. Restore its cuts anyway, because the node resumes only from cuts that
        // all its partitions have reached.
        if versions.stamps.isEmpty, let head = try? StateReader(state).head {
            causal.replay(cut: head.cut, settleCut: min(head.context.settleCut, head.cut), fences: head.context.fences)
        }
        return outcome
    }

    /// Replays a frame of the log. `gap` and `fork` mean that the log does not continue the loaded state.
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
        if isStandalone { return withMerger(of: frame, records, &context) { $0.replayStandalone($1) } }
        let outcome = withMerger(of: frame, records, &context) { $0.merge($1) }
        guard outcome == .applied else { return outcome }
        causal.latestOwnStamp = stamp
        // `hasAllOwnWrites` is true although later frames are still to be replayed. The node had all its earlier writes
        // when it wrote this frame, so no later frame continues a run of increments whose reset is spent here.
        dropSpentResets(hasAllOwnWrites: true, &context)
        return outcome
    }

    /// Restores the cuts logged at this point, with their fences. Without the fences, the node would report a settle
    /// cut that its version vector does not reach, and peers would conclude that it has lost data.
    public mutating func replayCuts(
        cut: Stamp, settleCut: Stamp, fences: VersionVector, _ context: inout ExecutionContext
    ) {
        guard !isStandalone, phase.isComplete else { return }
        causal.replay(cut: cut, settleCut: settleCut, fences: fences)
        settleWhatIsStable(&context)
    }

    /// Ends the replay. Later local writes have ticks above `tick`.
    public mutating func finishReplay(tick: UInt64, _ context: inout ExecutionContext) {
        causal.finishReplay(tick: tick)
        // The log may be older than the prefixes of `deletion-wins`, and all members have judged what has settled.
        deletions.overruled.removeAll { [settleCut] in $0.deletion <= settleCut }
        while !unsettled.isEmpty || !waitingCounters.isEmpty {
            let before = (unsettled.count, waitingCounters.count)
            settleWhatIsStable(&context)
            if before == (unsettled.count, waitingCounters.count) { break }
        }
        digestCache.invalidate()
    }

    /// An empty partition of the same node.
    func blankCopy() -> Partition {
        var blank = Partition(
            index: index, replica: replica, databases: databaseCount, hashSeed: hashSeed, pages: pages)
        blank.causal = CausalState(replica, isStandalone: isStandalone)
        blank.phase = phase
        blank.quarantine = quarantine
        blank.deletions.policy = deletions.policy
        blank.collections.packing = collections.packing
        return blank
    }
}

extension UnsafeMutablePointer<Partition> {
    /// Resets the partition to empty, for the same replica.
    public func startOver() {
        let fresh = pointee.blankCopy()
        deinitialize(count: 1)
        initialize(to: fresh)
    }

    /// Resets the partition to empty, with the replica id, standalone state and phase that it had before a replay.
    public func startOver(as replica: Replica, isStandalone: Bool, phase: HoldingPhase) {
        pointee.causal = CausalState(replica, isStandalone: isStandalone)
        pointee.phase = phase
        startOver()
    }
}
