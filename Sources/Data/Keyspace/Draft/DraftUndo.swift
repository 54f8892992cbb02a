/// Rolls back a draft to the state before the frame's first write.
///
/// The clock is not rolled back, because stamps must stay unique, and tables and blocks do not shrink. Watches, records
/// and version vectors are updated only at commit, so they need no rollback.
import A2Base
import A2CRDT

extension PartitionDraft {
    func undo() {
        markKeysDirty()
        undoCollections { _ in true }
        undoKeys(partition.pointee.draftedKeys) { _ in true }
        undoFlushes()
        partition.pointee.draftedKeys = Chain()
        partition.pointee.draftedFlushes = Chain()
        partition.pointee.deletions.dropDrafted()
        partition.pointee.draftStamp = .zero
        partition.pointee.settleTouched(.zero)
    }

    /// Restores the old entries of the selected keys.
    func undoKeys(
        _ drafted: Chain, where isMeant: (DraftedKey) -> Bool
    ) {
        var number = drafted.first
        while number != Chain.end {
            let key = keys[number]
            number = keys.next(number)
            if key.pointee.isDropped || !isMeant(key.pointee) { continue }
            key.pointee.isDropped = true
            _ = putBack(key)
            if key.pointee.old?.address != key.pointee.entry.address { partition.pointee.free(key.pointee.entry) }
        }
    }
}
