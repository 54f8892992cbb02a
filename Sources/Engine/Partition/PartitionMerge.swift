/// Taking in a peer's frame: the other side of a write.
///
/// A frame applies if it follows the last one of its origin here and everything its cut promises has
/// arrived. Its records are decoded before the first is applied, so a malformed frame changes nothing.
import Base
import CRDT

/// What becomes of a frame that arrives.
public enum MergeOutcome: Equatable, Sendable {
    case applied
    /// Seen before.
    case duplicate
    /// An earlier frame of its origin is missing; this is the last one here.
    case gap(after: Stamp)
    /// Its cut is ahead of what this node has applied: hold it until that has come.
    case waitsForCut
    /// It overlaps what is here without continuing it: two nodes write under one name, or history was lost.
    case fork
    case malformed
}

extension Partition {
    /// For each replica the highest stamp applied here, this one's own included.
    public var versions: VersionVector {
        var versions = receiver.versions
        versions.advance(to: latestOwnStamp)
        return versions
    }

    /// What a frame of this replica depends on: everything applied here from others.
    public var dependencies: VersionVector { receiver.versions }

    /// The highest stamp of `origin` applied here.
    @inline(__always)
    public func latestStamp(of origin: Replica) -> Stamp {
        let latest = receiver.versions[origin]
        return origin == replica ? max(latest, latestOwnStamp) : latest
    }

    /// Where a frame stands in its origin's chain, as far as that has been applied here.
    enum FramePlace: Equatable {
        case next, duplicate, gap, fork
    }

    @inline(__always)
    func place(_ stamp: Stamp, after prev: Stamp) -> FramePlace {
        let latest = latestStamp(of: stamp.replica)
        if stamp <= latest { return .duplicate }
        if prev == latest { return .next }
        return prev > latest ? .gap : .fork
    }

    /// What becomes of a frame that is not the next one.
    func refusal(_ place: FramePlace, of origin: Replica) -> MergeOutcome {
        switch place {
        case .duplicate: return .duplicate
        case .gap: return .gap(after: latestStamp(of: origin))
        case .fork: return .fork
        case .next: preconditionFailure("the next frame is refused")
        }
    }

    /// Takes in a frame as it arrives, its dependencies told as a difference from those of the one before it.
    @inline(__always)
    public mutating func receive(
        stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: borrowing FewStamps, hasAllDependencies: Bool,
        records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        let place = place(stamp, after: prev)
        guard place == .next else { return refusal(place, of: stamp.replica) }
        guard let index = dependencyChain.last(of: stamp.replica) else {
            guard hasAllDependencies else { return .gap(after: prev) }
            let whole = VersionVector(dependencies.array)
            return merge(
                FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut), records: records, &context)
        }
        // Nothing may show of a frame that is held.
        guard holdsEverything(upTo: cut, dependencies, isAll: hasAllDependencies, at: index) else {
            return .waitsForCut
        }
        let whole = dependencyChain.whole(dependencies, isAll: hasAllDependencies, at: index)
        return mergeNext(FrameContext(stamp: stamp, dependencies: whole, prev: prev, cut: cut), records, &context)
    }

    @inline(__always)
    private func holdsEverything(
        upTo cut: Stamp, _ dependencies: borrowing FewStamps, isAll: Bool, at index: Int
    ) -> Bool {
        if receiver.faults.contains(.ignoresCut) { return true }
        for place in 0..<dependencies.count where !holds(dependencies[place], upTo: cut) { return false }
        return isAll || holdsEverything(upTo: cut, of: dependencyChain.origins[index].versions)
    }

    /// Takes in a frame whose dependencies are known as a whole.
    public mutating func merge(
        _ frame: FrameContext, records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        let place = place(frame.stamp, after: frame.prev)
        guard place == .next else { return refusal(place, of: frame.origin) }
        if !receiver.faults.contains(.ignoresCut) {
            guard holdsEverything(upTo: frame.cut, of: frame.dependencies) else { return .waitsForCut }
        }
        let outcome = mergeNext(frame, records, &context)
        if outcome == .applied { dependencyChain.remember(frame.dependencies, of: frame.origin) }
        return outcome
    }

    /// A frame that follows the last one of its origin, and everything up to its cut is here.
    @inline(__always)
    mutating func mergeNext(
        _ frame: borrowing FrameContext, _ records: ByteView, _ context: inout ExecutionContext
    ) -> MergeOutcome {
        precondition(draftStamp.isZero, "a frame arrived while one is being drafted")
        receiver.versions.advance(to: latestOwnStamp)
        let notifies = context.audience.events.contains(.fromPeers)
        guard notifies ? applyAndNotify(records, copy frame, &context) : apply(records, frame, &context) else {
            return .malformed
        }
        resurrectedKeys.noteWrite(frame.stamp)
        settleTouched(frame.stamp)
        receiver.advance(to: frame.stamp)
        dependencyChain.noteNews()
        clock.observe(frame.stamp)
        return .applied
    }

    @inline(never)
    private mutating func applyAndNotify(_ records: ByteView, _ frame: FrameContext, _ context: inout ExecutionContext)
        -> Bool
    {
        guard let decoded = decode(records, of: frame) else { return false }
        return notifying(of: decoded, &context) { $0.apply(records, frame, &$1) }
    }

    /// The general way. False, and nothing changed, where the records are malformed.
    mutating func applyAny(
        _ records: ByteView, _ frame: FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        guard let decoded = decode(records, of: frame) else { return false }
        for record in decoded { merge(record, frame, &context) }
        return true
    }

    mutating func merge(_ record: Record, _ frame: FrameContext, _ context: inout ExecutionContext) {
        switch record {
        case .key(let key, let delta): merge(delta, key, frame, &context)
        case .clearDatabase(let database): mergeClear(database, frame, &context)
        }
    }

    mutating func decode(_ records: ByteView, of frame: borrowing FrameContext) -> [Record]? {
        var reader = ByteReader(records)
        var decoded: [Record] = []
        var names = SharedKeyNames()
        while !reader.isAtEnd {
            guard let record = RecordCodec.decode(&reader, sharing: &names) else { return nil }
            let database =
                switch record {
                case .key(let key, _): key.database
                case .clearDatabase(let database): database
                }
            guard database < databaseCount else { return nil }
            if case .key(let key, let delta) = record, !key.withPlace({ $0.admits(delta) }) { return nil }
            // A replica packs only its own patches.
            if case .key(_, let delta) = record, let pack = delta.packs.first, pack.last.replica != frame.origin {
                return nil
            }
            decoded.append(record)
        }
        // No frame removes, or builds on, what is still to be written.
        return reader.latestStamp <= frame.stamp ? decoded : nil
    }

    mutating func merge(
        _ delta: Delta, _ key: DatabaseKey, _ frame: FrameContext, _ context: inout ExecutionContext
    ) {
        if key.part == .whole { return mergeClear(of: key, delta, frame, &context) }
        if key.type == .stream, delta.base != nil { key.withPlace { context.streamReceipts?.note($0) } }
        withHandle(key, &context) { handle in
            if delta.base == nil, let group = handle.place.groupName, let stream = handle.collection {
                handle.partition.pointee.noteOvertaken(group.array, in: stream, by: frame)
            }
            func merge(into state: inout KeyState) {
                state.merge(delta, of: key, in: frame, receiver: &handle.partition.pointee.receiver)
            }
            if !delta.packs.isEmpty, handle.repack(merge) { return }
            if handle.mergeInPlace(delta, stamp: frame.stamp, merge) { return }
            var state = handle.partition.pointee.state(of: handle)
            merge(into: &state)
            handle.become(state)
        }
    }

    mutating func mergeClear(_ database: Int, _ frame: FrameContext, _ context: inout ExecutionContext) {
        resurrectedKeys.hasRemoval = true
        if !frame.isCovered(by: receiver.versions) {
            receiver.pendingClears.insert(frame, ofDatabase: database)
        }
        var keys: [DatabaseKey] = []
        var found: [UnsafeMutablePointer<Collection>] = []
        var position: UInt64? = 0
        while let at = position {
            position = tables[database].visit(at) { slot in
                if slot.entry.kind == .collection { return found.append(slot.entry.collection) }
                keys.append(DatabaseKey(database: database, key: slot.entry.key.array))
            }
        }
        for key in keys { mergeClear(key, frame, &context) }
        for collection in found { mergeClear(collection, frame, &context) }
    }

    mutating func mergeClear(_ key: DatabaseKey, _ frame: FrameContext, _ context: inout ExecutionContext) {
        withHandle(key, &context) { handle in
            var state = handle.partition.pointee.state(of: handle)
            state.mergeClear(in: frame)
            handle.become(state)
        }
    }

    /// Forgets the history that no frame still in flight can ask for; of compact counters a share of them.
    public mutating func settleWhatIsStable(_ context: inout ExecutionContext) {
        retryContestedCells()
        settleHistories(&context)
        settleCounters(&context)
        settleTouched(.zero)
        dropSpentResets(hasOwnPast: false, &context)
        guard !isStandalone, momentMilliseconds > settleCut.unixMilliseconds + PruningPace.stallMilliseconds else {
            return
        }
        pruneWaitingCounters()
        pruneUnsettled()
    }

    private mutating func pruneUnsettled() {
        guard unsettled.pruning.isDue(count: unsettled.count, liveMax: owningEntries) else { return }
        var waiting = WaitingKeys()
        swap(&waiting, &unsettled)
        waiting.removeAll { key in key.withPlace { entry(at: $0)?.kind != .general } }
        waiting.pruning.note(kept: waiting.count)
        swap(&waiting, &unsettled)
    }

    private mutating func settleHistories(_ context: inout ExecutionContext) {
        guard !unsettled.isEmpty, isStandalone || settleCut > unsettled.cut else { return }
        for key in unsettled.take(at: settleCut) {
            withHandle(key, &context) { handle in
                guard let entry = handle.slot?.entry, entry.kind == .general else { return }
                // Storing settles, and remembers the key again if something is left.
                handle.partition.pointee.store(entry.general.takeUnretainedValue().state, for: handle)
                handle.noteNeighbours()
            }
        }
    }
}

/// Keys in general form that the cut has not reached, each once, in the order in which they came to wait.
struct WaitingKeys {
    private var order: [DatabaseKey] = []
    /// Looked up, never iterated.
    private var members: Set<DatabaseKey> = []
    /// Where the cut stood when they were last looked through: before it moves there is nothing to do.
    private(set) var cut = Stamp.zero
    private var names = SharedKeyNames()
    var pruning = PruningPace()
    /// A key takes an array of its own, and a place in the order and in the set.
    private static let placeBytes = 32 + 3 * MemoryLayout<DatabaseKey>.stride

    var isEmpty: Bool { order.isEmpty }
    var count: Int { order.count }
    var footprintBytes: Int { order.count * Self.placeBytes + names.unsharedBytes }

    func contains(_ key: DatabaseKey) -> Bool { members.contains(key) }

    mutating func insert(_ key: DatabaseKey) {
        if members.contains(key) { return }
        let key = names.share(key)
        members.insert(key)
        order.append(key)
    }

    mutating func removeAll(where isStale: (DatabaseKey) -> Bool) {
        let kept = order.filter { !isStale($0) }
        (order, members, names) = ([], [], SharedKeyNames())
        for key in kept { insert(key) }
    }

    mutating func take(at cut: Stamp) -> [DatabaseKey] {
        self.cut = cut
        defer {
            order = []
            names = SharedKeyNames()
            members.removeAll(keepingCapacity: true)
        }
        return order
    }
}
