/// Settling, which folds causally stable history: processes the queues of unsettled cells as the settle cut advances.
import A2Base
import A2CRDT

extension Partition {
    /// Settles the cells that the settle cut has passed, and drops spent resets. Each call handles only a slice of
    /// each queue. While the settle cut stalls, the call also prunes the queues.
    public mutating func settleWhatIsStable(_ context: inout ExecutionContext) {
        collections.retryContestedCells(at: settleCut, in: &unsettled)
        settleHistories(&context)
        settleCounters(&context)
        if !collections.sharing.isEmpty { StampSharing.step(&self) }
        settleTouched(.zero)
        dropSpentResets(hasAllOwnWrites: false, &context)
        guard !isStandalone, momentMilliseconds > settleCut.unixMilliseconds + PruningPace.stallMilliseconds else {
            return
        }
        if !waitingCounters.isEmpty || !unsettled.isEmpty { pruneQueues() }
    }

    /// Removes the stale items from the queues of unsettled cells. Each queue is moved out while it is pruned, because
    /// pruning reads the partition. Not inlined, because it copies the partition.
    @inline(never)
    private mutating func pruneQueues() {
        var counters = exchange(&waitingCounters, with: .init())
        var keys = exchange(&unsettled, with: .init())
        counters.prune(in: self)
        keys.prune(in: self)
        waitingCounters = counters
        unsettled = keys
    }

    private mutating func settleHistories(_ context: inout ExecutionContext) {
        guard !unsettled.isEmpty, isStandalone || settleCut > unsettled.cut else { return }
        for key in isStandalone ? unsettled.take(at: settleCut) : unsettled.takeSlice(at: settleCut) {
            // Skip a cell that is in the tier, because a handle would load it. The next load queues the cell again.
            guard key.withPlace({ looseEntry(at: $0)?.kind == .general }) else { continue }
            withHandle(key, &context) { handle in
                guard let entry = handle.slot?.entry, entry.kind == .general else { return }
                Activity.beginKey(handle.place.key, database: key.database)
                defer { Activity.endKey() }
                // `store` settles the state, and requeues the key if history remains.
                entry.general.takeUnretainedValue().state.store(for: handle)
                handle.noteNeighbours()
            }
        }
    }

    /// Settles one slice of the queued counters.
    private mutating func settleCounters(_ context: inout ExecutionContext) {
        if waitingCounters.isEmpty { return }
        let cut = isStandalone ? Stamp.distantFuture : settleCut
        // Settling does not count as a use of a key.
        let leavesAccessAlone = exchange(&context.leavesAccessAlone, with: true)
        defer { context.leavesAccessAlone = leavesAccessAlone }
        for step in 0..<waitingCounters.slice {
            if step % 8 == 0 { waitingCounters.prefetch(upTo: cut, isFirst: step == 0, tables) }
            guard let place = waitingCounters.next(cut) else { return }
            place.settle(upTo: cut, &self, &context)
        }
    }

    /// Drops one slice of the counter resets that are no longer needed. Returns whether more may be ready.
    ///
    /// `hasAllOwnWrites`: every frame that this replica ever wrote is here. Otherwise a peer may still send back a lost
    /// frame that continues a run of increments, which needs its reset.
    @discardableResult
    public mutating func dropSpentResets(hasAllOwnWrites: Bool, _ context: inout ExecutionContext) -> Bool {
        if spentResets.isEmpty { return false }
        let ready = spentResets.takeReady(hasAllOwnWrites: hasAllOwnWrites, causal)
        let leavesAccessAlone = exchange(&context.leavesAccessAlone, with: true)
        for reset in ready { reset.drop(hasAllOwnWrites: hasAllOwnWrites, &self, &context) }
        context.leavesAccessAlone = leavesAccessAlone
        settleTouched(.zero)
        return ready.count == SpentResets.sliceMax
    }
}
