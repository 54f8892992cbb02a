/// Applies the records of one frame to a partition, from a peer or from the log. A malformed frame changes nothing.
///
/// Nearly all records are plain. Without a conflict these are applied straight from their bytes, by the rule that their
/// author used (`ApplyRecord`). All others are decoded and merged in general form. Both paths leave the same state.
import A2Base
import A2CRDT

struct FrameMerger {
    let frame: FrameContext
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>

    /// Merges the frame's records, and announces their conflicts. The frame must be the next one of its origin, and all
    /// writes up to its cut must have been applied.
    @inline(__always)
    func merge(_ records: ByteView) -> MergeOutcome {
        precondition(partition.pointee.draftStamp.isZero, "a frame arrived while one is being drafted")
        partition.pointee.causal.receiver.versions.advance(to: partition.pointee.latestOwnStamp)
        if frame.stamp < partition.pointee.claims.latestStamp
            || partition.pointee.faults.contains(.countsConflictsOnBothSides)
        {
            conflicts.compareWithClaims(records)
        }
        let notifies = context.pointee.audience.events.contains(.fromPeers)
        guard notifies ? applyAndNotify(records) : apply(records) else { return .malformed }
        partition.pointee.noteWrittenKeys(records)
        partition.pointee.resurrectedKeys.noteWrite(frame.stamp)
        partition.pointee.settleTouched(frame.stamp)
        partition.pointee.causal.noteMerged(frame.stamp)
        return .applied
    }

    private var conflicts: ConflictSearch { ConflictSearch(frame: frame, partition: partition, context: context) }

    @inline(never)
    private func applyAndNotify(_ records: ByteView) -> Bool {
        guard let decoded = decode(records) else { return false }
        let events = PeerEvents(of: decoded, in: partition, at: context.pointee.nowMilliseconds)
        guard apply(records) else { return false }
        events.notify(&context.pointee)
        return true
    }

    // MARK: Plain records

    /// Applies a frame's records. Returns false, and changes nothing, if they are malformed.
    @inline(__always)
    private func apply(_ records: ByteView) -> Bool {
        guard admitsFastMerge else { return applyAny(records) }
        var reader = ByteReader(records)
        guard let first = PlainRecord(&reader), first.place.database < partition.pointee.databaseCount else {
            return records.isEmpty || applyOnlyAddition(records)
                || applySeveral(records, validUpTo: ByteReader(records))
        }
        if reader.isAtEnd {
            guard reader.latestStamp <= frame.stamp else { return false }
            return take(first) || applyAny(records)
        }
        return applySeveral(records, validUpTo: reader)
    }

    private func applySeveral(_ records: ByteView, validUpTo rest: ByteReader) -> Bool {
        if let staged = context.pointee.stagedFrame, apply(records, staged: staged) { return true }
        // Validate all records before changing anything.
        var reader = rest
        while !reader.isAtEnd {
            let start = reader
            var place = PlainRecord(&reader)?.place
            if place == nil {
                reader = start
                place = RecordCodec.decodeAddition(&reader)?.place
            }
            guard let place, place.database < partition.pointee.databaseCount else { return applyAny(records) }
        }
        guard reader.latestStamp <= frame.stamp else { return false }
        applyValidated(ByteReader(records))
        return true
    }

    private func applyValidated(_ records: ByteReader) {
        var reader = records
        while !reader.isAtEnd {
            var again = reader
            if let record = PlainRecord(&reader), take(record) { continue }
            reader = again
            if let (place, addition) = RecordCodec.decodeAddition(&reader), take(addition, at: place) { continue }
            guard let general = RecordCodec.decode(&again) else { return }
            merge(general)
            reader = again
        }
    }

    /// Applies a frame by swapping in its staged cells. Returns false, and changes nothing, if they cannot be used, as
    /// when less than half of the frame is staged or a pending clear may affect the key.
    @inline(never)
    private func apply(_ records: ByteView, staged: StagedFrame) -> Bool {
        var elements = ByteReader(records)
        guard let rest = staged.rest(of: records), rest.remaining < rest.offset, decode(rest) != nil,
            !partition.pointee.causal.receiver.pendingClears.concern(staged.key),
            let clear = RecordCodec.decode(&elements)
        else { return false }
        // If the clear depends on a third node's writes that have not arrived, it stays pending for all elements.
        merge(clear)
        applyValidated(staged.install(context) ? rest : elements)
        return true
    }

    @inline(__always)
    private var admitsFastMerge: Bool {
        !partition.pointee.isStandalone && partition.pointee.faults.isEmpty && frame.stamp > partition.pointee.settleCut
    }

    @inline(__always)
    private func take(_ record: PlainRecord) -> Bool {
        if record.place.part == .whole { return takeClear(of: record.place) }
        if record.place.groupName != nil { return false }
        if record.place.type.rules.hasStreamCells, record.setsBase {
            context.pointee.streamReceipts?.note(record.place)
        }
        // The general rules remember a removal that comes before its mark, and apply it when the mark comes.
        if record.lifetime != nil,
            !partition.pointee.causal.receiver.deferred.isEmpty
                || !partition.pointee.causal.receiver.versions.covers(record.replacedExpire)
        {
            return false
        }
        guard partition.pointee.causal.receiver.pendingClears.isEmpty,
            frame.isCovered(by: partition.pointee.causal.receiver.versions)
        else {
            return takeOutOfOrder(record)
        }
        return applyToCell(record)
    }

    /// A fast path for the clear of a collection; returns false if its dependencies have not all arrived. A queue that
    /// runs empty is cleared by its last pop and by the next push, so most of its frames have a clear.
    @inline(never)
    private func takeClear(of place: CellPlace) -> Bool {
        guard frame.isCovered(by: partition.pointee.causal.receiver.versions) else { return false }
        partition.pointee.clearCollection(at: place, frame, &context.pointee)
        return true
    }

    /// Applies a plain record when it, or an earlier remove, has arrived before a third node's write. That is common
    /// when link latencies differ, so it has a fast path too. Returns false if the general path is needed.
    @inline(never)
    private func takeOutOfOrder(_ record: PlainRecord) -> Bool {
        let key = DatabaseKey(record.place)
        var record = record
        let adds = record.setsBase || record.increments || record.lifetime != nil
        if adds, partition.pointee.causal.receiver.pendingClears.covers(frame.stamp, of: key) {
            guard record.clears, !record.increments, record.lifetime == nil, record.resetCount == 0 else {
                return false
            }
            // A pending clear has already removed the value that this record sets. The record still removes the values
            // that it replaced.
            record = PlainRecord(record.place)
            record.clears = true
        }
        let onlyRemoves = record.clears && !record.setsBase && !record.increments && record.lifetime == nil
        let findsNothing =
            onlyRemoves && record.resetCount == 0 && record.place.isInCollection
            && partition.pointee.owner(of: record.place) == nil
        guard findsNothing || applyToCell(record) else { return false }
        if onlyRemoves { partition.pointee.resurrectedKeys.hasRemoval = true }
        if record.clears, !frame.isCovered(by: partition.pointee.causal.receiver.versions) {
            partition.pointee.causal.receiver.pendingClears.insert(frame, of: key)
        }
        return true
    }

    @inline(__always)
    private func applyToCell(_ record: PlainRecord) -> Bool {
        record.place.isInCollection
            ? applyToElement(record) : apply(record, to: partition.handle(record.place, context))
    }

    @inline(never)
    private func applyToElement(_ record: PlainRecord) -> Bool {
        if record.place.type == .hash, partition.pointee.collections.touched.isEmpty,
            case let key = partition.handle(CellPlace(database: record.place.database, key: record.place.key), context),
            ClosedHash.merge(record, of: frame, into: key)
        {
            return true
        }
        let collection = partition.collectionToChange(of: record.place, context)
        if record.place.part == .element, let element = PackedElement(record.place.element, in: collection, partition),
            element.apply(record, frame.stamp, frame)
        {
            element.announce(isThere: record.setsBase, context)
            return true
        }
        return apply(record, to: partition.handle(record.place, in: collection, context))
    }

    @inline(__always)
    private func apply(_ record: PlainRecord, to key: KeyHandle) -> Bool {
        guard
            key.apply(record, stamp: frame.stamp, author: frame, position: key.slot(toMerge: record))
                || applyConcurrent(record, to: key)
        else { return false }
        key.announceChange()
        return true
    }

    @inline(never)
    private func applyConcurrent(_ record: PlainRecord, to key: KeyHandle) -> Bool {
        ConcurrentValues.merge(record, of: frame, into: key) { conflicts.compare(record.value, with: key) }
    }

    // MARK: Additions

    @inline(never)
    private func applyOnlyAddition(_ records: ByteView) -> Bool {
        var reader = ByteReader(records)
        guard let (place, addition) = RecordCodec.decodeAddition(&reader), reader.isAtEnd,
            reader.latestStamp <= frame.stamp, place.database < partition.pointee.databaseCount
        else { return false }
        if !take(addition, at: place) { merge(addition.delta, DatabaseKey(place)) }
        return true
    }

    private func take(_ addition: Addition, at place: CellPlace) -> Bool {
        (place.type == .string || place.type == .hash) && partition.pointee.causal.receiver.pendingClears.isEmpty
            && GeneralState.add(to: partition.handle(place, context), stamp: frame.stamp) { _ in addition }
    }

    // MARK: General records

    /// The general path. Returns false, and changes nothing, if the records are malformed.
    private func applyAny(_ records: ByteView) -> Bool {
        guard let decoded = decode(records) else { return false }
        for record in decoded { merge(record) }
        return true
    }

    private func merge(_ record: Record) {
        switch record {
        case .key(let key, let delta): merge(delta, key)
        case .clearDatabase(let database): clear(database: database)
        }
    }

    private func decode(_ records: ByteView) -> [Record]? { decode(ByteReader(records)) }

    private func decode(_ records: ByteReader) -> [Record]? {
        var reader = records
        var decoded: [Record] = []
        var names = SharedKeyNames()
        while !reader.isAtEnd {
            guard let record = RecordCodec.decode(&reader, sharing: &names) else { return nil }
            let database =
                switch record {
                case .key(let key, _): key.database
                case .clearDatabase(let database): database
                }
            guard database < partition.pointee.databaseCount else { return nil }
            if case .key(let key, let delta) = record, !key.withPlace({ $0.admits(delta) }) { return nil }
            // A replica packs only its own patches.
            if case .key(_, let delta) = record, let pack = delta.packs.first, pack.last.replica != frame.origin {
                return nil
            }
            decoded.append(record)
        }
        // A frame cannot refer to writes later than itself.
        return reader.latestStamp <= frame.stamp ? decoded : nil
    }

    private func merge(_ delta: Delta, _ key: DatabaseKey) {
        if key.part == .whole { return partition.pointee.mergeClear(of: key, delta, frame, &context.pointee) }
        key.withPlace { place in
            if place.type.rules.hasStreamCells, delta.base != nil { context.pointee.streamReceipts?.note(place) }
            let handle = partition.handle(place, context)
            if let base = delta.base, !base.yields, base.scoreMark == nil {
                base.value.withView { conflicts.compare($0, with: handle) }
            }
            if delta.base == nil, let group = handle.place.groupName, let stream = handle.collection {
                partition.pointee.noteOvertaken(group.array, in: stream, by: frame)
            }
            func merge(into state: inout KeyState) {
                state.merge(delta, of: key, in: frame, receiver: &partition.pointee.causal.receiver)
            }
            if let string = InPlaceString(handle) {
                if !delta.packs.isEmpty { return string.repack(merge) }
                if string.merge(delta, stamp: frame.stamp, merge) { return }
            }
            var state = handle.state
            merge(into: &state)
            handle.become(state)
        }
    }

    private func clear(database: Int) {
        partition.pointee.indexes.noteFlush(of: database)
        partition.pointee.resurrectedKeys.hasRemoval = true
        if !frame.isCovered(by: partition.pointee.causal.receiver.versions) {
            partition.pointee.causal.receiver.pendingClears.insert(frame, ofDatabase: database)
        }
        DatabaseClear(database: database, frame: frame, partition: partition, context: context).apply()
    }

    // MARK: The log of a standalone node

    /// Replays a frame that was written without peers, by a standalone node or the owner of a strong keyspace. Every
    /// such write is stable at once.
    @inline(__always)
    func replayStandalone(_ records: ByteView) -> MergeOutcome {
        var reader = ByteReader(records)
        guard let record = PlainRecord(&reader), reader.isAtEnd,
            record.place.database < partition.pointee.databaseCount, rewrite(record)
        else { return replayInGeneralForm(records) }
        // The follower of a strong keyspace has no listeners, but must keep its search indexes up to date.
        if !partition.pointee.indexes.isEmpty {
            partition.pointee.indexes.noteWrite(record.place.database, record.place.key)
        }
        partition.pointee.causal.noteReplayed(frame.stamp)
        partition.pointee.settleTouched(frame.stamp)
        return .applied
    }

    @inline(never)
    private func replayInGeneralForm(_ records: ByteView) -> MergeOutcome {
        guard let decoded = decode(records) else { return .malformed }
        for record in decoded {
            if case .key(let key, _) = record, key.part != .whole,
                key.withPlace({ isInSnapshot(partition.handle($0, context).slot?.entry.stamp) })
            {
                continue
            }
            merge(record)
        }
        partition.pointee.causal.noteReplayed(frame.stamp)
        if !partition.pointee.unsettled.isEmpty { partition.pointee.settleWhatIsStable(&context.pointee) }
        partition.pointee.settleTouched(frame.stamp)
        return .applied
    }

    /// Whether a cell with the stamp `written` already includes this frame, because the snapshot copied it after the
    /// frame was applied. False for nil, a missing cell.
    @inline(__always)
    private func isInSnapshot(_ written: Stamp?) -> Bool { (written ?? .zero) >= frame.stamp }

    /// Replays a plain record of a standalone node. Returns false, with nothing changed, if the record needs the
    /// general rules.
    @inline(__always)
    private func rewrite(_ record: PlainRecord) -> Bool {
        if record.place.part == .whole { return false }
        if record.place.isInCollection, record.place.part == .element, rewritePacked(record) { return true }
        let key = partition.handle(record.place, context)
        let position = key.slot(toMerge: record)
        return isInSnapshot(position?.entry.stamp)
            || key.apply(record, stamp: frame.stamp, author: SeenAll(), position: position)
    }

    @inline(never)
    private func rewritePacked(_ record: PlainRecord) -> Bool {
        let collection = partition.collectionToChange(of: record.place, context)
        guard let element = PackedElement(record.place.element, in: collection, partition) else { return false }
        return isInSnapshot(element.stamp) || element.apply(record, frame.stamp, SeenAll())
    }
}
