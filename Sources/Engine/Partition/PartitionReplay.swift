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
        if case .joined = outcome { resumeOwnPast() }
        return outcome
    }

    /// This replica's own writes are the latest of its state, and its next frame in the log builds on the last.
    private mutating func resumeOwnPast() {
        latestOwnStamp = max(latestOwnStamp, ownPast)
        clock.observe(latestOwnStamp)
        receiver.advance(to: latestOwnStamp)
        dependencyChain.resume(told: ownTold)
    }

    /// A frame of the log. `gap` and `fork` mean that the log does not follow from what was loaded before.
    @inline(__always)
    public mutating func replay(
        stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: borrowing FewStamps, hasAllDependencies: Bool,
        records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        let place = place(stamp, after: prev)
        guard place == .next else { return refusal(place, of: stamp.replica) }
        if stamp.replica == replica {
            let whole = dependencyChain.retell(dependencies, isAll: hasAllDependencies)
            let frame = FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut)
            return isStandalone ? replayAlone(frame, records, &context) : replayOwn(frame, records, &context)
        }
        guard let index = dependencyChain.last(of: stamp.replica) else {
            guard hasAllDependencies else { return .gap(after: prev) }
            let frame = FrameContext(
                stamp: stamp, dependencies: VersionVector(dependencies.array), prev: prev, cut: cut)
            let outcome = mergeNext(frame, records, &context)
            if outcome == .applied { dependencyChain.remember(frame.dependencies, of: frame.origin) }
            return outcome
        }
        let whole = dependencyChain.whole(dependencies, isAll: hasAllDependencies, at: index)
        return mergeNext(FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut), records, &context)
    }

    private mutating func replayOwn(
        _ frame: borrowing FrameContext, _ records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        let outcome = mergeNext(frame, records, &context)
        guard outcome == .applied else { return outcome }
        latestOwnStamp = frame.stamp
        // The node had its whole past when it wrote this frame.
        dropSpentResets(hasOwnPast: true, &context)
        return outcome
    }

    // MARK: a node that was alone

    @inline(__always)
    private mutating func replayAlone(
        _ frame: borrowing FrameContext, _ records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        var reader = ByteReader(records)
        if let record = PlainRecord(&reader), reader.isAtEnd, record.place.database < databaseCount,
            rewrite(record, frame.stamp, &context)
        {
            clock.observe(frame.stamp)
            latestOwnStamp = frame.stamp
            settleTouched(frame.stamp)
            return .applied
        }
        return replayAloneInGeneral(copy frame, records, &context)
    }

    @inline(never)
    private mutating func replayAloneInGeneral(
        _ frame: FrameContext, _ records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        guard let decoded = decode(records, of: frame) else { return .malformed }
        for record in decoded {
            switch record {
            case .key(let key, let delta):
                if key.part == .whole || !has(frame.stamp, of: key, &context) { merge(delta, key, frame, &context) }
            case .clearDatabase(let database): mergeClear(database, frame, &context)
            }
        }
        clock.observe(frame.stamp)
        latestOwnStamp = frame.stamp
        if !unsettled.isEmpty { settleWhatIsStable(&context) }
        settleTouched(frame.stamp)
        return .applied
    }

    /// Whether a key was taken into the snapshot after this was written: then its value has it, settled and nameless.
    private mutating func has(_ stamp: Stamp, of key: DatabaseKey, _ context: inout ExecutionContext) -> Bool {
        var isThere = false
        withHandle(key, &context) { isThere = ($0.slot?.entry.stamp ?? .zero) >= stamp }
        return isThere
    }

    /// Does again what this node did while it was alone. False, and nothing changed, where the general rules are needed.
    @inline(__always)
    private mutating func rewrite(
        _ record: PlainRecord, _ stamp: Stamp, _ context: inout ExecutionContext
    ) -> Bool {
        if record.place.part == .whole { return false }
        return withHandle(of: record, &context) { key in
            let position = key.slot
            // Taken into the snapshot after this was written.
            if let position, position.entry.stamp >= stamp { return true }
            return key.apply(record, stamp, SeenAll(), position)
        }
    }

    // MARK: in between, and at the end

    /// What every member had applied when the log came to this place, and the fences that go with it: a node that says
    /// that it has settled up to a cut and not that it has everything up to there is taken for one that lost its
    /// memory.
    public mutating func replayCuts(
        cut: Stamp, settleCut: Stamp, fences: VersionVector, _ context: inout ExecutionContext
    ) {
        guard !isStandalone else { return }
        self.fences.formUnion(fences)
        self.cut = max(self.cut, cut)
        announcedByAll = max(announcedByAll, settleCut)
        settleWhatIsStable(&context)
    }

    /// The log is at its end: from here on this replica writes, nothing at or below `tick` any more.
    public mutating func finishReplay(tick: UInt64, _ context: inout ExecutionContext) {
        dependencyChain.startOver()
        dependencyChain.noteNews()
        raiseFence(tick: tick)
        formerOwnPast = latestOwnStamp
        while !unsettled.isEmpty || !waitingCounters.isEmpty {
            let before = (unsettled.count, waitingCounters.count)
            settleWhatIsStable(&context)
            if before == (unsettled.count, waitingCounters.count) { break }
        }
        digestCache.invalidate()
    }

    /// The highest cut here, and the highest settle cut: what was stable before.
    public var recoveredCuts: (cut: Stamp, settleCut: Stamp) { (cut, announcedByAll) }
}

extension Partition {
    /// A snapshot writes this partition out, slice by slice. Nothing more settles until it is done: writes in between
    /// keep their stamps in the snapshot, and the log repeats them.
    public mutating func beginWalk() { walkers += 1 }

    var isWalked: Bool { walkers > 0 && !receiver.faults.contains(.settlesWhileWalked) }

    public mutating func endWalk() {
        precondition(walkers > 0, "a walk that ends twice")
        walkers -= 1
    }
}

extension UnsafeMutablePointer<Partition> {
    /// As it was before anything was written, for the same replica.
    public func startOver() {
        let isStandalone = pointee.isStandalone
        var fresh = Partition(
            index: pointee.index, replica: pointee.replica, databases: pointee.databaseCount,
            hashSeed: pointee.hashSeed, pages: pointee.pages)
        fresh.isStandalone = isStandalone
        deinitialize(count: 1)
        initialize(to: fresh)
    }
}
