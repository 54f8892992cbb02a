/// Merges a peer's frame into a partition.
///
/// A frame applies if it directly follows the last one from its origin and everything up to its cut has arrived. All
/// records are decoded before the first is applied, so a malformed frame changes nothing.
import A2Base
import A2CRDT

/// The result of receiving a frame.
public enum MergeOutcome: Equatable, Sendable {
    case applied
    /// Seen before.
    case duplicate
    /// An earlier frame of the same origin is missing. `after` is the latest frame of that origin applied here, or the
    /// frame's predecessor if only its dependency vector is unknown.
    case gap(after: Stamp)
    /// This node has not applied all writes up to the frame's stable cut. The frame must be held until it has.
    case waitsForCut
    /// The frame overlaps the applied frames without continuing them: two nodes share a replica id, or history was
    /// lost.
    case fork
    case malformed
    /// The frame could be applied, but the caller has asked to leave a long merge to another thread.
    case takesLong
}

extension Partition {
    /// Merges a frame whose dependencies are given as a difference from those of its predecessor. A merge that may have
    /// to read more than `workBytesMax` is declined.
    @inline(__always)
    public mutating func receive(
        stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: borrowing FewStamps, hasAllDependencies: Bool,
        records: ByteView, waitsForCut: Bool = true, workBytesMax: Int = .max, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        if let refusal = causal.refusal(of: stamp, after: prev) { return refusal }
        guard let index = causal.dependencyChain.last(of: stamp.replica) else {
            guard hasAllDependencies else { return .gap(after: prev) }
            let frame = FrameContext(
                stamp: stamp, dependencies: VersionVector(dependencies.array), prev: prev, cut: cut)
            return merge(frame, records: records, waitsForCut: waitsForCut, workBytesMax: workBytesMax, &context)
        }
        // A frame that is held back must leave no trace.
        if waitsForCut, !causal.holdsEverything(upTo: cut, dependencies, isAll: hasAllDependencies, at: index) {
            return .waitsForCut
        }
        if takesLong(records, workBytesMax: workBytesMax) { return .takesLong }
        let whole = causal.dependencyChain.whole(dependencies, isAll: hasAllDependencies, at: index)
        let frame = FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut)
        return withMerger(of: frame, records, &context) { $0.merge($1) }
    }

    /// Merges a frame with its complete dependency vector.
    public mutating func merge(
        _ frame: FrameContext, records: ByteView, waitsForCut: Bool = true, workBytesMax: Int = .max,
        _ context: inout ExecutionContext
    ) -> MergeOutcome {
        if let refusal = causal.refusal(of: frame.stamp, after: frame.prev) { return refusal }
        if waitsForCut, !faults.contains(.ignoresCut), !causal.holdsEverything(upTo: frame.cut, of: frame.dependencies)
        {
            return .waitsForCut
        }
        if takesLong(records, workBytesMax: workBytesMax) { return .takesLong }
        let outcome = withMerger(of: frame, records, &context) { $0.merge($1) }
        if outcome == .applied { causal.dependencyChain.remember(frame.dependencies, of: frame.origin) }
        return outcome
    }

    /// Whether the frame is large, or clears much: the size of a clear says nothing about its work.
    @inline(__always)
    private mutating func takesLong(_ records: ByteView, workBytesMax: Int) -> Bool {
        if records.count > workBytesMax {
            // One value is only copied, which is many times faster than merging cells.
            var reader = ByteReader(records)
            return PlainRecord(&reader) == nil || !reader.isAtEnd || records.count / 64 > workBytesMax
        }
        return !RecordCodec.beginsWithWrite(records) && clearsMuch(records, workBytesMax: workBytesMax)
    }

    /// The clears of databases and collections precede a frame's other records.
    @inline(never)
    private mutating func clearsMuch(_ records: ByteView, workBytesMax: Int) -> Bool {
        guard arena.liveBytes + ownedBytes + coldBytes > workBytesMax else { return false }
        if RecordCodec.beginsWithFlush(records) { return true }
        var reader = ByteReader(records.withoutDeletions)
        while let place = PlainRecord(&reader)?.place, place.part == .whole, place.database < databaseCount {
            guard let owner = owner(of: place), !owner.isClosed, owner.collection.pointee.clearIndex == nil
            else { continue }
            if owner.collection.pointee.storage.count > workBytesMax / 8 { return true }
        }
        return false
    }

    /// Calls `body` with a `FrameMerger` for the frame, and with those of its records that the quarantine does not
    /// filter out. Then judges the result against the deletions of this frame and of earlier ones.
    @inline(__always)
    mutating func withMerger(
        of frame: FrameContext, _ records: ByteView, _ context: inout ExecutionContext,
        _ body: (FrameMerger, ByteView) -> MergeOutcome
    ) -> MergeOutcome {
        Activity.beginFrame(partition: index, stamp: frame.stamp, records: records)
        defer { Activity.endFrame() }
        var records = records
        let declared = FrameDeletions(takingFrom: &records)
        guard declared.isEmpty || declared.isValid(upTo: frame.stamp) else { return .malformed }
        let filtered = quarantine == nil ? nil : filter(records, of: frame)
        defer { filtered?.release() }
        records = filtered?.view ?? records
        trapOnPoison(in: records, .frame)
        return withUnsafeMutablePointer(to: &self) { partition in
            let outcome = withUnsafeMutablePointer(to: &context) {
                body(FrameMerger(frame: frame, partition: partition, context: $0), records)
            }
            if !declared.isEmpty || !partition.pointee.deletions.isEmpty, outcome == .applied,
                !partition.pointee.isStandalone
            {
                let deletions = filtered == nil ? declared : FrameDeletions(encoded: .empty)
                DeletionJudge(partition).judge(frame, deletions: deletions, records: records)
            }
            return outcome
        }
    }

    @inline(never)
    private mutating func filter(_ records: ByteView, of frame: FrameContext) -> CountedBlock? {
        quarantine?.filter(records, of: frame, in: index)?.withView { CountedBlock.copying($0) }
    }

    mutating func mergeClear(_ key: DatabaseKey, _ frame: FrameContext, _ context: inout ExecutionContext) {
        withHandle(key, &context) { handle in
            var state = handle.state
            state.mergeClear(in: frame)
            handle.become(state)
        }
    }
}
