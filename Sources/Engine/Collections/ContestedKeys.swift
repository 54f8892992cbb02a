/// Keys that two regions have written as different types at the same time.
///
/// Readers see the type with the latest write that is still there. The next write of a client removes the other types.
///
/// A winner that has expired still hides the other types. Nodes forget expired values at different moments, so no node forgets
/// one that has a rival: the sweep first has the losers removed by a frame.
///
/// Settling gives a cell the stamp of its last record, which may be an EXPIRE or a remove, and nodes settle at different
/// moments. So such a cell stays unsettled while its key has another type. A cell that settled before the other type came is
/// older than that type by either stamp.
import Base
import CRDT

extension Partition {
    /// Of several values under one key, the one that hides the others. It may have expired.
    func winner(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64) -> Entry? {
        let values = entries(database, key, hash).filter(\.hasAnythingToRemove)
        if values.count < 2 { return values.first }
        let contenders = values.map {
            Contender(type: $0.valueType, written: latestWrite(of: $0), isExpired: $0.isExpired(at: unixMilliseconds))
        }
        return contenders.winnerIndex.map { values[$0] }
    }

    /// The same where readers see it.
    func shownValue(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64) -> Entry? {
        winner(database, key, hash, at: unixMilliseconds).flatMap { $0.isExpired(at: unixMilliseconds) ? nil : $0 }
    }

    private func latestWrite(of entry: Entry) -> Stamp {
        entry.kind == .collection ? latestWrite(in: entry.collection) : entry.written
    }

    func entries(_ database: Int, _ key: ByteView, _ hash: UInt64) -> [Entry] {
        var entries: [Entry] = []
        _ = tables[database].find(hash) {
            if $0.matches(key) { entries.append($0) }
            return false
        }
        return entries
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
        let entries = entries(database, key, hash)
        let winner = shownValue(database, key, hash, at: unixMilliseconds)
        for entry in entries {
            if entry.kind == .collection { entry.collection.pointee.isContested = entries.count > 1 }
            // Listeners have heard that it has expired.
            if entry.isGone, entry.isExpired(at: sweep.lookedMilliseconds) { continue }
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

    // MARK: expiry

    /// Whether what has expired of a key's value has to stay. A rival that the draft has removed counts: an undo brings it back.
    func keepsExpired(of value: Entry, _ database: Int) -> Bool {
        guard collections.mayBeContested, !receiver.faults.contains(.reclaimsContested) else { return false }
        let rival = tables[database].find(hash(of: value.key)) { other in
            guard other.address != value.address, other.matches(value.key) else { return false }
            return other.hasAnythingToRemove || other.isDrafted
                || other.kind == .collection && other.collection.pointee.isFlushed
        }
        return rival != nil
    }

    /// Removes the losers of the keys that the sweep has noted. It passes over a key that has not settled: a frame may
    /// still change which type wins there.
    mutating func removeLosersOfExpired(_ context: inout ExecutionContext) {
        let keys = collections.expiredContests.sorted()
        collections.expiredContests = []
        let time = isStandalone ? context.nowMilliseconds : settleCut.unixMilliseconds
        let cut = isStandalone ? .distantFuture : settleCut
        for key in keys {
            withHandle(key, &context) { key in
                guard key.partition.pointee.entries(key.database, key.name, key.hash).allSatisfy({ $0.stamp <= cut }),
                    let winner = key.partition.pointee.winner(key.database, key.name, key.hash, at: time)
                else { return }
                key.deleteValues(otherThan: winner.valueType)
            }
        }
    }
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
            return (entry.kind == .collection ? entry.collection : nil) != collection && entry.hasAnythingToRemove
        }
        return rival != nil
    }

    /// Whether settling this state could change which type of the key shows.
    func decidesContest(_ state: KeyState) -> Bool {
        guard hasRival, state.cell.exists, !partition.pointee.receiver.faults.contains(.settlesContested) else {
            return false
        }
        return state.cell.writtenByClient != state.modified
            || state.effectiveDeadline ?? .max <= partition.pointee.settleCut.unixMilliseconds
    }

    /// Whether a collection hides the key's string. The collection may have expired.
    var isBehindCollection: Bool {
        if isCollection { return true }
        guard collection == nil, hasRival else { return false }
        return partition.pointee.winner(database, name, hash, at: context.pointee.nowMilliseconds)?.kind == .collection
    }

    /// Before a client changes or creates a string: what readers do not see of the key goes.
    @inline(__always)
    func deleteLosers() {
        if hasRival, !isCollection, !partition.pointee.receiver.faults.contains(.keepsOtherTypes) {
            deleteCollections()
        }
    }

    /// Removes what another region wrote under the key's name as another type.
    @inline(never)
    func deleteValues(otherThan winner: ValueType) {
        if partition.pointee.receiver.faults.contains(.keepsOtherTypes) { return }
        for type in ValueType.allCases where type != .string && type != winner {
            guard let other = partition.pointee.findCollection(type, database, name, hash) else { continue }
            if other.entry.collection.hasAnythingToRemove {
                partition.pointee.flush(other.entry.collection, &context.pointee)
            }
        }
        if winner != .string { deleteHiddenString() }
    }

    func deleteHiddenString() {
        if slot?.entry.hasAnythingToRemove == true { deleteHiddenCell() }
    }

    /// Removes a cell that readers do not see. No client has asked for that, so it begins no epoch of a HyperLogLog.
    func deleteHiddenCell() {
        guard let position = slot else { return }
        context.pointee.drafts = true
        draftDelete(position)
        context.pointee.draft.keys[position.entry.draftNumber].pointee.keepsEpoch = true
    }
}

extension Entry {
    /// Of a key's entry.
    var valueType: ValueType { kind == .collection ? collection.pointee.type : .string }

    /// A remove would find something here, shown or expired.
    var hasAnythingToRemove: Bool {
        kind == .collection ? collection.hasAnythingToRemove : !isDeletedByDraft && holdsValue
    }

    /// The stamp of the latest write that is still part of the cell.
    var written: Stamp { isDrafted ? .distantFuture : unsettledState?.cell.writtenByClient ?? stamp }
}
