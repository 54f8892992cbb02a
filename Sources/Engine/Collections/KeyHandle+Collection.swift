/// What a key's name means where there are collections. Which of several values a reader sees: see ContestedKeys.
import Base
import CRDT

extension KeyHandle {
    /// Of a key, not of an element.
    @inline(__always)
    var values: KeyValues { partition.pointee.values(self.database, name, hash) }

    /// The slot of the collection that readers see under the key's name.
    @inline(__always)
    func shownCollection() -> SlotPosition? {
        collection != nil || partition.pointee.collections.isEmpty ? nil : findShownCollection()
    }

    @inline(never)
    private func findShownCollection() -> SlotPosition? {
        if partition.pointee.collections.expiringHashes > 0 {
            values.hideExpiredFields(at: nowMilliseconds, &partition.pointee.ownedBytes)
        }
        if let shown = values.shownCollection(at: nowMilliseconds) {
            let owner = shown.entry
            // Elements can be flagged before the deadline, if the clock has been set back.
            if owner.hasDeadline,
                owner.deadlineMilliseconds <= nowMilliseconds || owner.collection.pointee.flaggedHorizon != 0
            {
                return flagExpiredElements(of: owner.collection) ? shown : nil
            }
            return shown
        }
        // One that has expired is no longer counted from here on; the sweep frees it.
        if let any = values.anyCollection?.entry, !any.collection.pointee.isTouched,
            any.collection.isExpired(at: nowMilliseconds)
        {
            if !any.isGone { partition.pointee.announceExpiry(database, name, &context.pointee) }
            table.pointee.setGone(any, true)
            // The end of the next frame keeps the flag only if the collection had expired by this time.
            partition.pointee.sweep.lookedMilliseconds = nowMilliseconds
            // So that the next reader need not search for a survivor again.
            _ = flagExpiredElements(of: any.collection)
        }
        return nil
    }

    /// Returns whether an element is left.
    private func flagExpiredElements(of collection: UnsafeMutablePointer<Collection>) -> Bool {
        collection.withLifetime(partition, context) { $0.flagExpiredElements() }
        return collection.count > 0
    }

    /// Whether settling this cell could change what readers see, now or after a frame that is still to come.
    @inline(__always)
    var isKeptUnsettled: Bool { hasRival || isBehindHorizon }

    /// Whether the horizon of the element's collection lies in the past that settles. Folding could move a write across it.
    @inline(__always)
    var isBehindHorizon: Bool {
        guard let owner = collection?.pointee.owner, owner.hasDeadline, collection?.pointee.isFlushed == false else {
            return false
        }
        return partition.pointee.hasSettledPast(owner)
    }

    @inline(__always)
    var isCollection: Bool { shownCollection() != nil }

    /// Removes the key's collections, those that readers no longer see as well. Returns whether they saw one.
    @discardableResult
    func deleteCollections() -> Bool {
        guard collection == nil, values.anyCollection != nil else { return false }
        let wasShown = isCollection
        if !wasShown, slot != nil, isBehindCollection { deleteHiddenString() }
        values.forEachCollection { if $0.hasAnythingToRemove { partitionDraft.flush($0) } }
        return wasShown
    }

    /// For a SET. Returns what becomes of the deadline once they are gone.
    @inline(never)
    func replaceCollections(_ change: DeadlineChange) -> DeadlineChange {
        var change = change
        // A string behind it has a deadline of its own, which no client has seen.
        if case .keep = change, let shown = shownCollection()?.entry.collection {
            change = shown.deadline.map { .at(milliseconds: $0) } ?? .none
        }
        deleteCollections()
        return change
    }

    /// The key's string has another entry than before: which of the key's values readers see is to be found out anew.
    @inline(__always)
    func noteNeighbours() {
        if !partition.pointee.collections.isEmpty, collection == nil {
            partition.pointee.collections.noteNeighbours(values)
        }
    }

    /// EXPIRE, and PERSIST with `Lifetime.never`.
    func setCollectionDeadline(_ milliseconds: Int64) {
        guard let collection = shownCollection()?.entry.collection else { return }
        _ = partition.pointee.stampForWrite(&context.pointee)
        partition.pointee.touch(collection)
        if collection.pointee.isContested { deleteValues(otherThan: collection.pointee.type) }
        collection.pointee.writes = .changes
        collection.pointee.draftedDeadline = max(milliseconds, Lifetime.longAgo)
    }

    // MARK: getting hold of one

    /// For a command that reads: counted as a hit or a miss, and as a use of the key.
    public func readCollection(_ type: ValueType) -> CollectionAccess {
        let found = peekCollection(type)
        switch found {
        case .missing: context.pointee.keyspaceMisses &+= 1
        case .wrongType: context.pointee.keyspaceHits &+= 1
        case .found(let handle):
            context.pointee.keyspaceHits &+= 1
            noteAccess(handle.collection.pointee.owner)
        }
        return found
    }

    /// Whatever its type.
    public func peekCollection() -> CollectionHandle? {
        shownCollection().map { CollectionHandle(key: self, collection: $0.entry.collection) }
    }

    public func peekCollection(_ type: ValueType) -> CollectionAccess {
        if let collection = shownCollection()?.entry.collection {
            return collection.pointee.type == type
                ? .found(CollectionHandle(key: self, collection: collection)) : .wrongType
        }
        return liveEntry() == nil ? .missing : .wrongType
    }

    /// For a command that changes what is there.
    public func changeCollection(_ type: ValueType) -> CollectionAccess {
        let found = peekCollection(type)
        if case .found(let handle) = found {
            noteAccess(handle.collection.pointee.owner)
            partition.pointee.touch(handle.collection)
            // Only a draft builds on what readers see of an element, and not on its entry.
            if handle.collection.pointee.flaggedHorizon != 0 { openDraft() }
            if handle.collection.pointee.isContested { deleteValues(otherThan: type) }
        }
        return found
    }

    /// For a command that puts something in. Nil where the key holds another type.
    public func makeCollection(_ type: ValueType) -> CollectionHandle? {
        switch changeCollection(type) {
        case .found(let handle): return handle
        case .wrongType: return nil
        case .missing: break
        }
        if let emptied = values.collection(type),
            emptied.emptiesCellByCell
        {
            partition.pointee.touch(emptied)
            emptied.pointee.isRefilled = true
            return CollectionHandle(key: self, collection: emptied)
        }
        // Other nodes may have elements and a deadline that this one has forgotten with the expired key.
        deleteCollections()
        let collection = partition.pointee.makeCollection(
            type, database, name, hash, access: context.pointee.access.initialWord)
        partition.pointee.touch(collection)
        partitionDraft.flush(collection)
        return CollectionHandle(key: self, collection: collection)
    }

    /// Deletes the key's value and returns an empty collection to be filled in the same frame.
    public func replace(withEmpty type: ValueType) -> CollectionHandle? {
        openDraft()
        delete()
        return makeCollection(type)
    }
}

extension UnsafeMutablePointer<Partition> {
    /// The handle of a cell, wherever it stands. A collection that is not there is made.
    @inline(__always)
    func handle(_ place: CellPlace, _ context: UnsafeMutablePointer<ExecutionContext>) -> KeyHandle {
        if place.isInCollection { return handleInCollection(place, context) }
        return KeyHandle(
            partition: self, context: context, database: place.database, hash: pointee.hash(of: place.key),
            name: place.key)
    }

    @inline(never)
    private func handleInCollection(
        _ place: CellPlace, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> KeyHandle {
        let collection = pointee.makeCollection(
            place.type, place.database, place.key, pointee.hash(of: place.key),
            access: context.pointee.access.initialWord)
        pointee.touch(collection)
        if place.part == .deadline { collection.pointee.mayHaveMarks = true }
        let hash = collection.pointee.storage.hash(of: place)
        if place.part == .element { collection.willChange(place.element, hash, &pointee.ownedBytes) }
        return KeyHandle(
            partition: self, context: context, database: place.database, collection: collection, hash: hash,
            name: place.element)
    }
}
