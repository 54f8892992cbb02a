/// One partition's part of the draft: the keys, cells and flushes that the current frame has written there.
///
/// `DraftCommit`, `DraftUndo` and `DraftFlush` have its operations.
import A2Base
import A2CRDT

/// Whether a draft writes cells of a partition, removes cells, or does both.
public enum DraftKind {
    case writes, writesAndRemoves, removes
}

struct PartitionDraft {
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>

    @inline(__always)
    var keys: ChainedBuffer<DraftedKey> { _read { yield context.pointee.draft.keys } }

    /// Returns the key's number in the draft.
    @inline(always)
    func append(_ key: DraftedKey, in collection: UnsafeMutablePointer<Collection>?) -> UInt32 {
        if let collection { return context.pointee.draft.keys.append(key, to: &collection.pointee.draftedCells) }
        return context.pointee.draft.keys.append(key, to: &partition.pointee.draftedKeys)
    }

    fileprivate var kind: DraftKind {
        var writes = false
        var removes = false
        func add(_ drafted: Chain) {
            var number = drafted.first
            while number != Chain.end, !writes || !removes {
                let key = keys[number]
                number = keys.next(number)
                if key.pointee.isDropped { continue }
                if key.pointee.effect == .clears { removes = true } else { writes = true }
            }
        }
        add(partition.pointee.draftedKeys)
        for collection in partition.pointee.collections.touched {
            add(collection.pointee.draftedCells)
            if collection.pointee.draftedDeadline != 0 { writes = true }
            guard collection.pointee.isFlushed else { continue }
            if collection.count == 0 { removes = true } else { writes = true }
        }
        return !removes ? .writes : writes ? .writesAndRemoves : .removes
    }
}

extension Partition {
    @inline(__always)
    mutating func withDraft<Result>(_ context: inout ExecutionContext, _ body: (PartitionDraft) -> Result) -> Result {
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { body(PartitionDraft(partition: partition, context: $0)) }
        }
    }

    public mutating func draftKind(_ context: inout ExecutionContext) -> DraftKind { withDraft(&context) { $0.kind } }

    @inline(__always)
    public mutating func finishRecords(_ context: inout ExecutionContext) { withDraft(&context) { $0.finishRecords() } }

    public mutating func undoDraft(_ context: inout ExecutionContext) { withDraft(&context) { $0.undo() } }

    @discardableResult
    public mutating func flush(database: Int, _ context: inout ExecutionContext) -> Bool {
        withDraft(&context) { $0.flush(database: database) }
    }
}
