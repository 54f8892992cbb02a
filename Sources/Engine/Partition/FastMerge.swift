/// Taking in the records that nearly all frames consist of, straight from their bytes.
///
/// Where nothing is in conflict a plain record is applied by the rule its author applied it by (`ApplyRecord`).
/// Whatever does not fit goes the general way, record by record; both leave the same state.
import Base
import CRDT

extension Partition {
    /// Applies a frame's records. False, and nothing changed, where they are malformed.
    @inline(__always)
    mutating func apply(
        _ records: ByteView, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        guard admitsFastMerge(frame) else { return applyAny(records, copy frame, &context) }
        var reader = ByteReader(records)
        guard let first = PlainRecord(&reader), first.place.database < databaseCount else {
            return records.isEmpty || applyAny(records, copy frame, &context)
        }
        if reader.isAtEnd {
            guard reader.latestStamp <= frame.stamp else { return false }
            return take(first, frame, &context) || applyAny(records, copy frame, &context)
        }
        return applySeveral(records, frame, &context)
    }

    private mutating func applySeveral(
        _ records: ByteView, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        // All of it is looked at before anything is changed.
        var reader = ByteReader(records)
        while !reader.isAtEnd {
            guard let record = PlainRecord(&reader), record.place.database < databaseCount else {
                return applyAny(records, copy frame, &context)
            }
        }
        guard reader.latestStamp <= frame.stamp else { return false }
        reader = ByteReader(records)
        while !reader.isAtEnd {
            var again = reader
            guard let record = PlainRecord(&reader) else { return false }
            if !take(record, frame, &context), let general = RecordCodec.decode(&again) {
                merge(general, copy frame, &context)
            }
        }
        return true
    }

    @inline(__always)
    private func admitsFastMerge(_ frame: borrowing FrameContext) -> Bool {
        !isStandalone && receiver.faults.isEmpty && frame.stamp > settleCut
    }

    @inline(__always)
    private mutating func take(
        _ record: PlainRecord, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        if record.place.part == .whole || record.place.groupName != nil { return false }
        if record.place.type == .stream, record.setsBase { context.streamReceipts?.note(record.place) }
        // The general rules remember a removal that comes before its mark, and apply it when the mark comes.
        if record.lifetime != nil, !receiver.deferred.isEmpty || !receiver.versions.covers(record.replacedExpire) {
            return false
        }
        guard receiver.pendingClears.isEmpty, frame.isCovered(by: receiver.versions) else {
            return takeOutOfOrder(record, frame, &context)
        }
        return applyToCell(record, frame, &context)
    }

    /// The record, or an earlier remove, has overtaken a write of a third node. With links of unequal delay that is the
    /// usual case, so it does not go the general way either.
    @inline(never)
    private mutating func takeOutOfOrder(
        _ record: PlainRecord, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        let key = DatabaseKey(record.place)
        var record = record
        let adds = record.setsBase || record.increments || record.lifetime != nil
        if adds, receiver.pendingClears.covers(frame.stamp, of: key) {
            guard record.clears, !record.increments, record.lifetime == nil, record.resetCount == 0 else {
                return false
            }
            // The value has been removed already. The record still removes what it replaced.
            record = PlainRecord(record.place)
            record.clears = true
        }
        let onlyRemoves = record.clears && !record.setsBase && !record.increments && record.lifetime == nil
        let findsNothing =
            onlyRemoves && record.resetCount == 0 && record.place.isInCollection
            && findCollection(of: record.place) == nil
        guard findsNothing || applyToCell(record, frame, &context) else { return false }
        if onlyRemoves { resurrectedKeys.hasRemoval = true }
        if record.clears, !frame.isCovered(by: receiver.versions) { receiver.pendingClears.insert(copy frame, of: key) }
        return true
    }

    @inline(__always)
    private mutating func applyToCell(
        _ record: PlainRecord, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        withHandle(of: record, &context) { key in
            guard key.apply(record, frame.stamp, frame, key.slot) else { return false }
            key.announceChange()
            return true
        }
    }

    @inline(__always)
    mutating func withHandle(
        of record: PlainRecord, _ context: inout ExecutionContext, _ body: (KeyHandle) -> Bool
    ) -> Bool {
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in body(partition.handle(record.place, context)) }
        }
    }
}
