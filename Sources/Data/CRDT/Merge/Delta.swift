/// The net effect of one frame on one cell, relative to the state before the frame, and how a replica merges it.
///
/// The author and its peers apply a delta with the same `merge`.
import A2Base

public struct Delta: Equatable, Sendable {
    public struct NewBase: Equatable, Sendable {
        public var value: [UInt8]
        /// Unix milliseconds.
        public var deadline: Int64?
        /// See `CellBase.yields`.
        public var yields = false
        public var scoreMark: ScoreMark?

        public init(value: [UInt8], deadline: Int64?) {
            self.value = value
            self.deadline = deadline
        }
    }

    public struct NewPatches: Equatable, Sendable {
        public var target: PatchTarget
        public var operations: [PatchOperation]
        /// For PFADD: the latest HyperLogLog epoch that the author knew; see `Cell.epoch`.
        public var epoch = Stamp.zero

        public init(target: PatchTarget, operations: [PatchOperation]) {
            self.target = target
            self.operations = operations
        }

        public func stamped(_ stamp: Stamp) -> Patch {
            Patch(stamp: stamp, target: target.stamp, operations: operations, epoch: epoch)
        }
    }

    public struct Increment: Equatable, Sendable {
        /// The first stamp of the author's run of increments that this increment continues; nil if a run starts with
        /// this frame.
        public var start: Stamp?
        /// The run's whole sum, this frame included.
        public var sum: Amount
        /// The amount added by this frame.
        public var amount: Amount

        public init(start: Stamp?, sum: Amount, amount: Amount) {
            self.start = start
            self.sum = sum
            self.amount = amount
        }
    }

    /// The record removes all writes to the cell that its author had observed.
    public var clears = false
    /// The clear is a DEL of a HyperLogLog; see `Cell.epoch`.
    public var beginsEpoch = false
    /// Per replica, the latest write to the key that the author had seen beyond the frame's dependencies. State
    /// transfer can deliver writes ahead of their frames, and only the frames advance the version vector.
    public var seenAhead = VersionVector()
    /// The observed part of each replica's live increments that the clear removes. Explicit until folded, because a run
    /// may continue while the clear is in flight.
    public var resets: [Reset] = []
    public var base: NewBase?
    public var patches: NewPatches?
    /// Replacements for ranges of the author's earlier patches; see `PatchPack`. A record with packs changes nothing
    /// else.
    public var packs: [PatchPack] = []
    public var increment: Increment?
    public var lifetime: LifetimeChange?
    /// Marks above the frame's cut that `lifetime` replaces.
    public var removedMarks: [MarkRemoval] = []
    /// With `lifetime`: removes the writes that the author saw expire, that is, everything observed before this Unix
    /// millisecond. Zero for none. Other nodes may have folded values up to the frame's cut, so a horizon at or below
    /// the cut removes only marks.
    public var horizon: Int64 = 0

    public init() {}

    /// Whether the delta only removes. No other delta is valid for a whole collection.
    public var isClear: Bool {
        var rest = self
        rest.clears = false
        rest.seenAhead = VersionVector()
        return clears && rest.isEmpty
    }

    /// An empty delta needs no record.
    public var isEmpty: Bool { !clears && !changesValue && lifetime == nil }

    /// The deadline of an EXPIRE, or `Lifetime.never` for a PERSIST; nil for neither.
    public var newDeadline: Int64? { lifetime.flatMap { $0.flags.contains(.expire) ? $0.deadline : nil } }

    var changesValue: Bool { !resets.isEmpty || !packs.isEmpty || base != nil || patches != nil || increment != nil }

    /// Whether the record creates the key by an increment or a patch, and so needs a birth mark. A SET needs none,
    /// because its base counts as the birth.
    var isBirth: Bool { clears && base == nil && (increment != nil || patches != nil) }
}

extension KeyState {
    /// Merges one record. The receiver must have applied everything up to the frame's cut and all earlier frames of its
    /// origin. It calls `receiver.advance` after the frame's last record.
    public mutating func merge(
        _ delta: Delta, of key: DatabaseKey, in frame: FrameContext, receiver: inout MergeContext
    ) {
        if hasSettled(frame.stamp), !receiver.faults.contains(.repeatsSettled) { return }
        let frame = frame.knowing(delta.seenAhead)
        modified = max(modified, frame.stamp)
        if !delta.packs.isEmpty { return cell.merge(delta.packs, faults: receiver.faults) }
        foldForPatch(delta, of: key, in: frame, receiver: receiver)
        removeObserved(delta, of: key, in: frame, receiver: &receiver)
        mergeCell(delta, of: key, in: frame, receiver: receiver)
        mergeLifetime(delta, of: key, in: frame, receiver: receiver)
        if receiver.faults.contains(.earlyLoserDrop), let winner = cell.winnerIndex() {
            cell.bases = [cell.bases[winner]]
        }
    }

    /// Applies a FLUSHDB to this key.
    public mutating func mergeClear(in frame: FrameContext) {
        if hasSettled(frame.stamp) { return }
        modified = max(modified, frame.stamp)
        clear { frame.covers($0) }
    }

    /// Whether a write is already part of the settled value. Its frame can still be replayed: if a peer's patch folded
    /// the key during a snapshot, the snapshot has the value and the log has the frame too.
    private func hasSettled(_ stamp: Stamp) -> Bool { cell.bases.contains { $0.isSettled && stamp <= $0.dot } }

    mutating func clear(_ covers: (Stamp) -> Bool) {
        cell.clear(covers)
        lifetime.clear(covers)
    }

    /// A patch on a settled value implies folding up to that value's stamp. Call before the record removes anything.
    private mutating func foldForPatch(
        _ delta: Delta, of key: DatabaseKey, in frame: FrameContext, receiver: MergeContext
    ) {
        guard case .settled(let stamp)? = delta.patches?.target, receiver.admits(frame.stamp, of: key),
            !receiver.faults.contains(.noFoldForPatch),
            !cell.bases.contains(where: { $0.isSettled && $0.dot >= stamp })
        else { return }
        fold(upTo: stamp, unixMilliseconds: stamp.unixMilliseconds)
    }

    private mutating func removeObserved(
        _ delta: Delta, of key: DatabaseKey, in frame: FrameContext, receiver: inout MergeContext
    ) {
        if delta.clears {
            var context = frame
            if receiver.faults.contains(.clearCoversOwnFrame) { context.prev = frame.stamp }
            clear { context.covers($0) }
        }
        if delta.horizon > frame.cut.unixMilliseconds {
            clear(frame.ending(at: delta.horizon).covers)
        } else if delta.horizon != 0 {
            lifetime.hide(before: delta.horizon)
        }
        if delta.beginsEpoch, !receiver.faults.contains(.noEpoch) { cell.begin(epoch: frame.stamp) }
        receiver.rememberUnseen(delta, of: key, in: frame)
        for reset in delta.resets { cell.raise(reset) }
    }

    private mutating func mergeLifetime(
        _ delta: Delta, of key: DatabaseKey, in frame: FrameContext, receiver: MergeContext
    ) {
        #if DEBUG
            lifetime.faults = receiver.faults
        #endif
        var change = LifetimeChange()
        if let recorded = delta.lifetime {
            change = recorded
            let cut = receiver.faults.contains(.noCutCover) ? .zero : frame.cut
            lifetime.removeReplaced(by: change, stamp: frame.stamp, cut: cut)
            for removal in delta.removedMarks { lifetime.remove(removal) }
        }
        if delta.isBirth { change.flags.insert(.birth) }
        if receiver.faults.contains(.noKeptDeadline) { change.flags.remove(.kept) }
        if !change.flags.isEmpty, receiver.admits(frame.stamp, of: key) {
            let removed = receiver.deferred.roles(removedFrom: frame.stamp, of: key)
            _ = lifetime.add(change, stamp: frame.stamp, cut: frame.cut, without: removed)
        }
        if receiver.faults.contains(.dropsOrphanDeadlines), key.part == .element, !cell.exists { lifetime = Lifetime() }
    }

    private mutating func mergeCell(
        _ delta: Delta, of key: DatabaseKey, in frame: FrameContext, receiver: MergeContext
    ) {
        guard delta.base != nil || delta.patches != nil || delta.increment != nil else { return }
        let admitted = receiver.admits(frame.stamp, of: key)
        if admitted, let base = delta.base {
            var new = CellBase(dot: frame.stamp, value: base.value, deadline: base.deadline)
            new.yields = base.yields
            new.scoreMark = base.scoreMark
            cell.insert(new)
        }
        if admitted, let patches = delta.patches, !cell.hasEnded(patches, in: frame, faults: receiver.faults) {
            cell.insert(patches.stamped(frame.stamp))
        }
        // An increment is merged with the whole sum of its run. If the run continues past a clear, the clear's resets
        // determine how much of that sum was removed.
        if admitted, let increment = delta.increment {
            let start = receiver.faults.contains(.noRunStart) ? .zero : increment.start ?? frame.stamp
            cell.insert(Run(start: start, last: frame.stamp, sum: increment.sum))
        }
    }
}

extension MergeContext {
    /// Whether no pending clear removes the write `dot`.
    func admits(_ dot: Stamp, of key: DatabaseKey) -> Bool { !pendingClears.covers(dot, of: key) }

    /// Remembers the removal of writes not yet received, also on an author that saw them only by state transfer.
    public mutating func rememberUnseen(_ delta: Delta, of key: DatabaseKey, in frame: FrameContext) {
        // A write that the author had seen may still be in flight, and would otherwise outlive the clear here.
        if delta.clears, !frame.isCovered(by: versions), !faults.contains(.noPendingClear) {
            var context = frame
            if faults.contains(.clearCoversOwnFrame) { context.prev = frame.stamp }
            pendingClears.insert(context, of: key)
        }
        if delta.horizon != 0, !frame.isCovered(by: versions) {
            pendingClears.insert(frame.ending(at: delta.horizon), of: key)
        }
        if faults.contains(.noDeferred) { return }
        for removal in delta.removedMarks where !versions.covers(removal.dot) { deferred.insert(removal, of: key) }
    }
}
