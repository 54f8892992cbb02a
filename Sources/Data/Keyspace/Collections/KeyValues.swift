/// The values stored under one key name: at most a string and one collection of each type.
///
/// There is usually one. Concurrent writes of different types leave several: see `ContestedKeys`.
import A2Base
import A2CRDT

struct KeyValues {
    /// The table of the key's database.
    let table: UnsafeMutablePointer<Table>
    let key: ByteView
    let hash: UInt64

    var all: [Entry] {
        var entries: [Entry] = []
        _ = first {
            entries.append($0)
            return false
        }
        return entries
    }

    @inline(__always)
    func first(where accepts: (Entry) -> Bool) -> SlotPosition? {
        table.pointee.find(hash) { $0.matches(key) && accepts($0) }
    }

    @inline(__always)
    var anyCollection: SlotPosition? { table.pointee.find(hash) { $0.kind == .collection && $0.matches(key) } }

    /// The entry of the collection of this type.
    @inline(__always)
    func owner(of type: ValueType) -> Entry? {
        table.pointee.find(hash) { $0.kind == .collection && $0.matches(key) && $0.valueType == type }?.entry
    }

    /// The key's collection of this type, or nil. It must be open: see `Partition.openValues`.
    func collection(_ type: ValueType) -> UnsafeMutablePointer<Collection>? { owner(of: type)?.collection }

    /// In the order of their types.
    func forEachCollection(_ body: (UnsafeMutablePointer<Collection>) -> Void) {
        for type in ValueType.allCases where type != .string {
            if let collection = collection(type) { body(collection) }
        }
    }

    /// The entry of the collection that readers see at a time.
    func shownCollection(at unixMilliseconds: Int64) -> Entry? {
        anyCollection.flatMap { shownOwner($0.entry, at: unixMilliseconds) }
    }

    /// Returns the entry of the collection that readers see at a time, given the entry of any of the key's collections.
    @inline(__always)
    func shownOwner(_ owner: Entry, at unixMilliseconds: Int64) -> Entry? {
        if owner.isClosed { return owner.isExpired(at: unixMilliseconds) ? nil : owner }
        let collection = owner.collection
        if !collection.pointee.isContested {
            return collection.count > 0 && !collection.isExpired(at: unixMilliseconds) ? owner : nil
        }
        return shownValue(at: unixMilliseconds).flatMap { $0.kind == .collection ? $0 : nil }
    }

    /// The value that hides the others. It may have expired.
    func winner(at unixMilliseconds: Int64) -> Entry? {
        let values = all.filter { $0.hasAnythingToRemove && !$0.lacksRoot }
        if values.count < 2 { return values.first }
        let contenders = values.map {
            Contender(
                type: $0.valueType, written: $0.kind == .collection ? $0.collection.latestWrite : $0.written,
                isExpired: $0.isExpired(at: unixMilliseconds))
        }
        return contenders.winnerIndex.map { values[$0] }
    }

    /// The winner, unless it has expired.
    func shownValue(at unixMilliseconds: Int64) -> Entry? {
        winner(at: unixMilliseconds).flatMap { $0.isExpired(at: unixMilliseconds) ? nil : $0 }
    }

    /// Flags all values but the winner as gone, so that the table counts one key. A value stays flagged if it had expired at
    /// `announcedMilliseconds`, because listeners have been notified.
    func showWinner(at unixMilliseconds: Int64, announcedMilliseconds: Int64) {
        let entries = all
        let winner = shownValue(at: unixMilliseconds)
        for entry in entries {
            if entry.kind == .collection, !entry.isClosed { entry.collection.pointee.isContested = entries.count > 1 }
            if entry.isGone, entry.isExpired(at: announcedMilliseconds) { continue }
            if !entry.isDrafted { table.pointee.setGone(entry, entry.address != winner?.address) }
        }
    }

    /// Whether the key has a value besides this one. One that the draft has removed counts, because an undo restores it.
    func hasRival(of value: Entry) -> Bool {
        let rival = first { other in
            guard other.address != value.address else { return false }
            return other.hasAnythingToRemove || other.isDrafted
                || other.kind == .collection && other.collection.pointee.isFlushed
        }
        return rival != nil
    }
}
