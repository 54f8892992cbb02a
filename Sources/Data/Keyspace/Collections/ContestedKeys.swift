/// Type conflicts: keys that two regions have concurrently written as different types.
///
/// Readers see the type with the latest surviving write. The next client write removes the other types.
///
/// An expired winner still hides the other types. Nodes reclaim expired values at different times, so none reclaims a
/// value that has a rival: the sweep first removes the losers with a frame.
///
/// Settling gives a cell the stamp of its last record, which may be an EXPIRE or a remove, and nodes settle at
/// different times. Such a cell therefore stays unsettled while its key has another type. A cell that settled before
/// the other type arrived is older than that type by either stamp.
import A2Base
import A2CRDT

extension CollectionList {
    /// Once a minute, requeues `contestedCells` for settling, since the type conflict or other cause may have ended.
    mutating func retryContestedCells(at settleCut: Stamp, in unsettled: inout WaitingKeys) {
        guard !contestedCells.isEmpty, settleCut > unsettled.cut,
            settleCut.unixMilliseconds > contestedCells.cut.unixMilliseconds + 60_000
        else { return }
        for key in contestedCells.take(at: settleCut) { unsettled.insert(key) }
    }
}

extension Partition {
    /// Marks the collections of a key as contested if the key has got a second value.
    mutating func noteNeighbours(_ database: Int, _ key: ByteView, _ hash: UInt64) {
        var entries = 0
        _ = values(database, key, hash).first { _ in
            entries += 1
            return false
        }
        if entries < 2 { return }
        collections.mayBeContested = true
        if let string = tables[database].find(key, hash), string.entry.kind == .cold {
            loadString(at: string, database: database, hash: hash)
        }
        openValues(database, key, hash).forEachCollection {
            $0.pointee.isContested = true
            touch($0)
        }
    }
    mutating func showWinner(_ database: Int, _ key: ByteView, _ hash: UInt64, at unixMilliseconds: Int64 = .min) {
        values(database, key, hash).showWinner(at: unixMilliseconds, announcedMilliseconds: sweep.lookedMilliseconds)
    }

    /// Whether the expired parts of a value must stay because the key has another value.
    func keepsExpired(of value: Entry, _ database: Int) -> Bool {
        collections.mayBeContested && !faults.contains(.reclaimsContested)
            && values(database, value.key, hash(of: value.key)).hasRival(of: value)
    }
}

extension KeyHandle {
    /// Whether the key of this cell holds a value of another type too, expired or not.
    @inline(__always)
    var hasRival: Bool { partition.pointee.collections.mayBeContested && findsRival() }

    @inline(never)
    private func findsRival() -> Bool {
        let key = place.key
        let rival = partition.pointee.values(database, key, partition.pointee.hash(of: key)).first { entry in
            entry.valueType != (collection?.pointee.type ?? .string) && entry.hasAnythingToRemove
        }
        return rival != nil
    }

    /// Whether settling this state could change which type wins.
    func decidesContest(_ state: KeyState) -> Bool {
        guard hasRival, state.cell.exists, !partition.pointee.faults.contains(.settlesContested) else {
            return false
        }
        return state.cell.writtenByClient != state.modified
            || (state.effectiveDeadline ?? .max) <= partition.pointee.settleCut.unixMilliseconds
    }

    /// Whether a collection hides the key's string. The collection may have expired.
    var isBehindCollection: Bool {
        if isCollection { return true }
        guard collection == nil, hasRival else { return false }
        return values.winner(at: nowMilliseconds)?.kind == .collection
    }

    /// Removes the key's hidden types before a client changes or creates a string.
    @inline(__always)
    func deleteLosers() {
        if hasRival, !isCollection, !partition.pointee.faults.contains(.keepsOtherTypes) {
            deleteCollections()
        }
    }

    /// Removes the key's values of other types.
    @inline(never)
    func deleteValues(otherThan winner: ValueType) {
        if partition.pointee.faults.contains(.keepsOtherTypes) { return }
        values.forEachCollection { if $0.pointee.type != winner, $0.hasAnythingToRemove { partitionDraft.flush($0) } }
        if winner != .string { deleteHiddenString() }
    }

    /// Removes the values that the winning type hides, after the sweep has found expired data under the key. Skips a
    /// key that has not settled, because a frame may still change which type wins.
    func deleteLosersOfExpired() {
        let cut = isStandalone ? .distantFuture : partition.pointee.settleCut
        guard values.all.allSatisfy({ $0.stamp <= cut }),
            let winner = values.winner(at: isStandalone ? nowMilliseconds : cut.unixMilliseconds)
        else { return }
        deleteValues(otherThan: winner.valueType)
    }

    func deleteHiddenString() {
        if slot?.entry.hasAnythingToRemove == true { deleteHiddenCell() }
    }

    /// Removes a hidden cell. No client requested this, so it begins no HyperLogLog epoch.
    func deleteHiddenCell() {
        guard let position = slotOrStub else { return }
        openDraft()
        draftDelete(position)
        context.pointee.draft.keys[position.entry.draftNumber].pointee.keepsEpoch = true
    }
}

extension Entry {
    /// The type of the key's value. Valid only for the entry of a key, not of an element.
    var valueType: ValueType {
        kind != .collection ? .string : isClosed ? ClosedCollection(owner: self).type : collection.pointee.type
    }

    /// Whether there is data to remove, visible or expired.
    var hasAnythingToRemove: Bool {
        kind == .collection ? isClosed || collection.hasAnythingToRemove : !isDeletedByDraft && holdsValue
    }

    /// The stamp of the latest client write that is still part of the cell; `distantFuture` if the current frame has
    /// drafted the cell.
    var written: Stamp { isDrafted ? .distantFuture : unsettledState?.cell.writtenByClient ?? stamp }
}
