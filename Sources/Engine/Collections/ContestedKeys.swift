/// Keys that two regions have written as different types at the same time.
///
/// Readers see the type with the latest write that is still there. The next write of a client removes the other types.
///
/// Settling gives a cell the stamp of its last record, which may be an EXPIRE or a remove, and nodes settle at different
/// moments. So such a cell stays unsettled while its key has another type. A cell that settled before the other type came is
/// older than that type by either stamp.
import Base
import CRDT

extension Partition {
    /// Of several values under one key, the one that readers see at a time.
    func winner(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64) -> Entry? {
        var living: [Entry] = []
        _ = tables[database].find(hash) {
            if $0.matches(key), !$0.isExpired(at: unixMilliseconds) { living.append($0) }
            return false
        }
        if living.count < 2 { return living.first }
        return living.max { rank($0, unixMilliseconds) < rank($1, unixMilliseconds) }
    }

    private func rank(_ entry: Entry, _ unixMilliseconds: Int64) -> (Stamp, UInt8) {
        guard entry.kind == .collection else { return ValueType.string.rank(written: entry.written) }
        return entry.collection.pointee.type.rank(written: latestWrite(in: entry.collection, at: unixMilliseconds))
    }

    /// A key may have got a second value: this marks each of its collections.
    mutating func noteNeighbours(_ database: Int, _ key: ByteView, _ hash: UInt64) {
        var entries = 0
        _ = tables[database].find(hash) {
            if $0.matches(key) { entries += 1 }
            return false
        }
        if entries < 2 { return }
        collections.mayBeContested = true
        for type in ValueType.allCases where type != .string {
            guard let found = findCollection(type, database, key, hash) else { continue }
            found.entry.collection.pointee.isContested = true
            touch(found.entry.collection)
        }
    }

    /// Of several values under one key readers see one, and the table counts one.
    mutating func showWinner(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64 = .min) {
        let table = changeableTable(database)
        var entries: [Entry] = []
        _ = table.pointee.find(hash) {
            if $0.matches(key) { entries.append($0) }
            return false
        }
        let winner = winner(database, key, hash, at: unixMilliseconds)
        for entry in entries {
            if entry.kind == .collection { entry.collection.pointee.isContested = entries.count > 1 }
            if !entry.isDrafted { table.pointee.setGone(entry, entry.address != winner?.address) }
        }
    }

    /// Now and then the cells that a contest keeps unsettled get in line again: the contest may have ended.
    mutating func retryContestedCells() {
        guard !collections.contestedCells.isEmpty, settleCut > unsettled.cut,
            settleCut.unixMilliseconds > collections.contestedCells.cut.unixMilliseconds + Self.contestRetryMilliseconds
        else { return }
        for key in collections.contestedCells.take(at: settleCut) { unsettled.insert(key) }
    }

    private static let contestRetryMilliseconds: Int64 = 60_000
}

extension KeyHandle {
    /// Whether the key of this cell holds a value of another type too, expired or not.
    @inline(__always)
    var hasRival: Bool { partition.pointee.collections.mayBeContested && findsRival() }

    @inline(never)
    private func findsRival() -> Bool {
        let key = place.key
        let rival = partition.pointee.tables[database].find(partition.pointee.hash(of: key)) { entry in
            guard entry.matches(key) else { return false }
            guard entry.kind == .collection else { return collection != nil && entry.holdsValue }
            return entry.collection != collection && entry.collection.hasAnythingToRemove
        }
        return rival != nil
    }

    /// Whether settling this state could change which type of the key shows.
    func decidesContest(_ state: KeyState) -> Bool {
        hasRival && state.cell.exists && state.cell.writtenByClient != state.modified
            && !partition.pointee.receiver.faults.contains(.settlesContested)
    }

    /// Before a client changes a string that readers see: the collections behind it go.
    @inline(__always)
    func deleteLosers() {
        if hasRival, !isCollection, !partition.pointee.receiver.faults.contains(.keepsOtherTypes) {
            deleteCollections()
        }
    }

    /// Removes what another region wrote under the key's name as another type.
    @inline(never)
    func deleteOthers(_ winner: UnsafeMutablePointer<Collection>) {
        if partition.pointee.receiver.faults.contains(.keepsOtherTypes) { return }
        for type in ValueType.allCases where type != .string && type != winner.pointee.type {
            guard let other = partition.pointee.findCollection(type, database, name, hash) else { continue }
            if other.entry.collection.hasAnythingToRemove {
                partition.pointee.flush(other.entry.collection, &context.pointee)
            }
        }
        guard let position = slot, !position.entry.isDeletedByDraft,
            partition.pointee.state(of: position.entry).exists(at: context.pointee.nowMilliseconds)
        else { return }
        context.pointee.drafts = true
        draftDelete(position)
    }
}

extension Entry {
    /// The stamp of the latest write that is still part of the cell.
    var written: Stamp { isDrafted ? .distantFuture : unsettledState?.cell.writtenByClient ?? stamp }
}
