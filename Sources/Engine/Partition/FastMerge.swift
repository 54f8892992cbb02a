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
            let start = reader.offset
            guard let record = PlainRecord(&reader) else { return false }
            if !take(record, frame, &context) {
                _ = applyAny(records.slice(start, reader.offset - start), copy frame, &context)
            }
        }
        return true
    }

    /// Nothing is remembered of removes that came early, and this frame's remove nothing that is still to come.
    @inline(__always)
    private func admitsFastMerge(_ frame: borrowing FrameContext) -> Bool {
        !isSole && receiver.pendingClears.isEmpty && receiver.deferred.isEmpty && receiver.faults.isEmpty
            && frame.stamp > settleCut && frame.isCovered(by: receiver.versions)
    }

    @inline(__always)
    private mutating func take(
        _ record: PlainRecord, _ frame: borrowing FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        if record.place.part == .whole || record.place.groupName != nil { return false }
        return withHandle(of: record, &context) { key in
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
