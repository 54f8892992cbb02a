/// The steps that lock a partition to apply fences, cuts and peers' frames, or to write receipts and repairs.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire

extension Executor {
    /// Ensures that no later local write has a tick at or below this one.
    public mutating func raiseFence(_ partition: Int, tick: UInt64) {
        locking.acquire(partition)
        partitions[partition].pointee.causal.raiseFence(tick: tick)
        locking.release(partition)
    }

    /// `raiseFence` for all partitions. Returns false if one is parked, because its script may have an earlier stamp.
    public mutating func raiseFences(tick: UInt64) -> Bool {
        for partition in 0..<Slots.partitionCount {
            guard acquireToRead(partition) else { return false }
            partitions[partition].pointee.causal.raiseFence(tick: tick)
            if partitions[partition].pointee.hasWaiters { hasMetWaiters = true }
            locking.release(partition)
        }
        return true
    }

    /// Passes the node's cuts and fences to a partition and settles it. Patches with stamps up to `shared` are packed
    /// in the same step, because only now is the partition's stable cut known to be as high as the one that the node
    /// has announced. Returns false, and does nothing, if the partition is parked.
    @discardableResult
    public mutating func adopt(
        _ partition: Int, cut: Stamp, settleCut: Stamp, fences: VersionVector,
        members: MemberProgress = MemberProgress(),
        shared: Stamp = .zero
    ) -> Bool {
        guard acquireUnlessParked(partition) else { return false }
        partitions[partition].pointee.causal.members = members
        partitions[partition].pointee.adopt(cut: cut, settleCut: settleCut, fences: fences)
        partitions[partition].pointee.settleWhatIsStable(&context.pointee)
        for key in PatchPacker.takeDueKeys(in: partitions[partition], shared: mayWrite(in: partition) ? shared : .zero)
        {
            PatchPacker.pack(key, in: partitions[partition], shared: shared, context)
            commitOne(partition)
        }
        locking.release(partition)
        return true
    }

    /// Whether the node may write frames of its own accord in this partition, which must be locked.
    ///
    /// Like a client's write, such frames need the clock lease: the clock may have jumped before the write gate could
    /// close.
    func mayWrite(in partition: Int) -> Bool {
        partitions[partition].pointee.phase.takesClients && node.shutGate == nil
            && context.pointee.nowMilliseconds < (node.backlog.log?.leaseMilliseconds ?? .max)
    }

    /// Applies a peer's frame. `bytes` is the encoded frame, for the log.
    public mutating func receive(_ header: FrameHeader, records: ByteView, bytes: ByteView) -> MergeOutcome {
        node.backlog.log?.reserve(header.stamp)
        locking.acquire(header.partition)
        return mergeAndRelease(header, records: records, bytes: bytes, workBytesMax: .max)
    }

    /// Like `receive`, but returns nil without applying the frame if the partition is parked, or has blocked clients
    /// and `avoidsWaiters` is set. A merge that may read more than `workBytesMax` is left to `receiveLong`.
    @inline(__always)
    public mutating func receiveUnlessParked(
        _ header: FrameHeader, records: ByteView, bytes: ByteView, workBytesMax: Int, avoidsWaiters: Bool = false
    ) -> MergeOutcome? {
        node.backlog.log?.reserve(header.stamp)
        guard acquireUnlessParked(header.partition) else { return nil }
        if avoidsWaiters, partitions[header.partition].pointee.hasWaiters {
            locking.release(header.partition)
            return nil
        }
        return mergeAndRelease(header, records: records, bytes: bytes, workBytesMax: workBytesMax)
    }

    /// Applies a frame that takes long, while the loops and the peer thread keep out of its partition. With `staged`, it
    /// first stages the remaining cells, and discards them at the end.
    public mutating func receiveLong(_ frame: LargeBody, staged: StagedFrame?) -> MergeOutcome {
        defer { if let staged { slice(of: staged.partitionIndex, staged.discard) } }
        guard let (header, records, _) = try? FrameCodec.decode(frame.view) else { return .malformed }
        let fetch = node.memory.hasTier ? fetchColdValues(forFrames: frame.view) : nil
        defer { withExtendedLifetime((frame, fetch)) {} }
        if let staged { stage(staged, records: records) }
        let endReservation = node.process.reserveForMerge(header.partition)
        defer { endReservation() }
        context.pointee.stagedFrame = staged
        defer { context.pointee.stagedFrame = nil }
        locking.acquire(header.partition)
        let outcome = parking(header.partition) { merge(header, records: records, workBytesMax: .max) }
        return release(header, after: outcome, bytes: frame.view, copy: frame)
    }

    /// Stages those of a frame's records that have arrived, in slices.
    public func stage(_ frame: StagedFrame, records: ByteView) {
        func step() -> Bool { frame.stage(records.withoutDeletions, cellsMax: Self.sliceCellsMax, context) }
        while sliceUnlessParked(of: frame.partitionIndex, step) == true {}
    }

    private mutating func mergeAndRelease(
        _ header: FrameHeader, records: ByteView, bytes: ByteView, workBytesMax: Int
    ) -> MergeOutcome {
        release(header, after: merge(header, records: records, workBytesMax: workBytesMax), bytes: bytes)
    }

    @inline(__always)
    private func merge(_ header: FrameHeader, records: ByteView, workBytesMax: Int) -> MergeOutcome {
        partitions[header.partition].pointee.receive(
            stamp: header.stamp, prev: header.prev, cut: header.cut, dependencies: header.dependencies,
            hasAllDependencies: header.hasAllDependencies, records: records, workBytesMax: workBytesMax,
            &context.pointee)
    }

    /// Logs a merged frame, does what follows from it, and unlocks its partition.
    private mutating func release(
        _ header: FrameHeader, after outcome: MergeOutcome, bytes: ByteView, copy: LargeBody? = nil
    ) -> MergeOutcome {
        if outcome == .applied, node.backlog.log != nil { enter(.foreign, .empty, bytes, owned: copy) }
        // This comes before the listeners, so that no blocked client and no Redis replica gets an overruled value.
        removeOverruledValues(header.partition)
        if node.memory.limitBytes > 0 { node.memory.reportIfSignificant(partitions[header.partition]) }
        notifyListeners()
        if partitions[header.partition].pointee.hasWaiters {
            hasMetWaiters = true
            node.listeners[header.partition].wakeStalledReaders(node.clientEvents)
        }
        // Write the amendments before any peer learns that the deadline arrived here and can reclaim the collection.
        writeAmendments(header.partition)
        compactionRehearsal.run(in: partitions[header.partition])
        locking.release(header.partition)
        spillIfPressed()
        return outcome
    }

    /// Lets ordered readers on other nodes see the stream entries that have arrived here; see `StreamReceipts`.
    public mutating func writeStreamReceipts() {
        guard let streams = context.pointee.streamReceipts?.takeAll(), !streams.isEmpty, node.shutGate == nil else {
            return
        }
        for stream in streams {
            let partition = stream.key.withView { Slots.partition(of: $0) }
            guard acquireUnlessParked(partition) else { continue }
            if mayWrite(in: partition), partitions[partition].pointee.draftReceipt(for: stream, &context.pointee) {
                commitOne(partition)
            }
            notifyListeners()
            locking.release(partition)
        }
    }

    /// Rewrites the next slice of the quarantined keys in `targets`, and ends the repair after the last. Returns
    /// whether the repair has ended.
    public mutating func repair(_ culprit: Culprit, in index: Int, targets: [Quarantine.Target]) -> Bool {
        guard acquireUnlessParked(index) else { return false }
        defer { locking.release(index) }
        guard mayWrite(in: index) else { return false }
        let partition = partitions[index]
        let skipped: Stamp? = if case .write(_, let stamp) = culprit { stamp } else { nil }
        let slice = Array(targets.prefix(Self.repairedKeysPerSliceMax))
        var found: [Quarantine.Target] = []
        var first: Stamp?
        let repair = KeyRepair(partition, context)
        for target in slice {
            switch target {
            case .database(let database): found += repair.targets(database: database)
            case .key(let key):
                let records = node.quarantine.records(of: target, in: culprit)
                let rewrite = repair.rewrite(key, skipped: skipped, records: records) {
                    first = first ?? partition.pointee.draftStamp
                    commitOne(index)
                }
                if let rewrite, culprit.isWrite { node.quarantine.note(rewrite, of: target, for: culprit) }
            }
        }
        node.quarantine.remove(slice, adding: found, from: culprit)
        guard found.isEmpty, slice.count == targets.count else { return false }
        let stamp = culprit.isWrite ? partition.pointee.versions.stamps.max() : first
        node.quarantine.finishRepair(of: culprit, stamp: stamp ?? .zero, position: node.backlog.end)
        return true
    }

    /// Repeats the removals that were concurrent with a repair.
    public mutating func withdrawRepairs(in index: Int) {
        guard acquireUnlessParked(index) else { return }
        defer { locking.release(index) }
        guard mayWrite(in: index) else { return }
        let quarantine = node.quarantine
        quarantine.takeOvertaken(in: index) { removal in
            KeyRepair(partitions[index], context).draftWithdrawal(after: removal)
            defer { commitOne(index) }
            return partitions[index].pointee.draftStamp
        }
    }

    /// Empties the quota budgets of a partition. Returns those that had tokens, or nil if the partition cannot be
    /// written now.
    public mutating func emptyBudgets(in index: Int, rawMilliseconds: Int64) -> [DatabaseKey]? {
        guard acquireUnlessParked(index) else { return nil }
        defer { locking.release(index) }
        guard mayWrite(in: index) else { return nil }
        let quotas = node.quotas
        return KeyRepair(partitions[index], context).emptyBudgets(quotas, rawMilliseconds: rawMilliseconds) {
            commitOne(index)
        }
    }

    /// The most keys that one slice of a repair rewrites. The limit exceeds the number of types, so that a dropped key
    /// is deleted in one slice.
    private static var repairedKeysPerSliceMax: Int { 64 }

    /// Removes the values that deletions have overruled, each in a frame of its own. The partition must be locked.
    @inline(__always)
    mutating func removeOverruledValues(_ partition: Int) {
        guard partitions[partition].pointee.hasOverruledValues, mayWrite(in: partition) else { return }
        while partitions[partition].pointee.draftOverruling(&context.pointee) { commitOne(partition) }
    }

    /// Removes the expired parts of collections, the groups that a peer has removed, and the types that an expired
    /// value hides. The partition must be locked.
    @inline(__always)
    mutating func writeAmendments(_ partition: Int) {
        guard partitions[partition].pointee.hasAmendments, mayWrite(in: partition) else { return }
        partitions[partition].pointee.writeAmendments(&context.pointee)
        commitOne(partition)
    }
}
