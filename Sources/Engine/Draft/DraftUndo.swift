/// Taking a draft back: everything is as it was before the frame's first write.
///
/// Only the clock stays where it is, because no stamp is used twice, and tables and blocks stay as large as they have
/// become. Watchers, records and versions hear of a frame when it is committed, so of this one never.
import Base
import CRDT

extension PartitionDraft {
    func undo() {
        undoCollections { _ in true }
        undoKeys(partition.pointee.draftedKeys) { _ in true }
        undoFlushes()
        partition.pointee.draftedKeys = Chain()
        partition.pointee.draftedFlushes = Chain()
        partition.pointee.draftStamp = .zero
        partition.pointee.settleTouched(.zero)
    }

    /// Puts back what stood in the slots of those keys.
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
