/// Access to the collections under a key. If the key holds several types, `Contender` decides which is visible.
import A2Base
import A2CRDT

extension KeyHandle {
    /// All values stored under the key's name; a closed collection is opened. Valid only on a key's handle, not an
    /// element's.
    @inline(__always)
    var values: KeyValues { partition.pointee.openValues(self.database, name, hash) }

    /// The entry of the collection that readers see under the key's name, loaded from the tier if it is cold. Nil if
    /// there is none, and on an element's handle.
    @inline(__always)
    func shownCollection() -> Entry? {
        collection != nil || partition.pointee.collections.isEmpty ? nil : findShownCollection(loads: true)
    }

    /// Like `shownCollection`, but a cold collection stays a stub.
    @inline(__always)
    func shownCollectionOrStub() -> Entry? {
        collection != nil || partition.pointee.collections.isEmpty ? nil : findShownCollection(loads: false)
    }

    @inline(never)
    private func findShownCollection(loads: Bool) -> Entry? {
        let values = KeyValues(table: table, key: name, hash: hash)
        guard let any = values.anyCollection?.entry else { return nil }
        if !any.isClosed, !any.hasDeadline, partition.pointee.collections.expiringHashes == 0,
            case let collection = any.collection, !collection.pointee.isContested
        {
            return collection.count > 0 ? any : nil
        }
        if !loads, any.isCold, !any.isGone, !any.isExpired(at: nowMilliseconds) { return any }
        return shownCollection(among: values, any)
    }

    @inline(never)
    private func shownCollection(among values: KeyValues, _ any: Entry) -> Entry? {
        let collection = any.openCollection(database: database, &partition.pointee)
        if partition.pointee.collections.expiringHashes > 0 {
            values.hideExpiredFields(at: nowMilliseconds, &partition.pointee.ownedBytes)
        }
        if let owner = values.shownOwner(any, at: nowMilliseconds) {
            // Elements can be flagged before the deadline, if the clock has been set back.
            if owner.hasDeadline,
                owner.deadlineMilliseconds <= nowMilliseconds || owner.collection.pointee.flaggedHorizon != 0
            {
                return flagExpiredElements(of: owner.collection) ? owner : nil
            }
            return owner
        }
        // Stop counting an expired collection; the sweep frees it.
        if !collection.pointee.isTouched, collection.isExpired(at: nowMilliseconds) {
            if !any.isGone { partition.pointee.announceExpiry(database, name, &context.pointee) }
            table.pointee.setGone(any, true)
            // Record the time: the end of the next frame keeps the key flagged as gone only if the collection had
            // expired by then.
            partition.pointee.sweep.lookedMilliseconds = nowMilliseconds
            // Flags the expired elements, so that the next reader need not search for a survivor again.
            _ = flagExpiredElements(of: collection)
        }
        return nil
    }

    /// Flags the collection's expired elements as gone. Returns whether a visible element is left.
    private func flagExpiredElements(of collection: UnsafeMutablePointer<Collection>) -> Bool {
        collection.withLifetime(partition, context) { $0.flagExpiredElements() }
        return collection.count > 0
    }

    /// Whether settling this cell could change what readers see, now or after a frame that is still to come.
    @inline(__always)
    var isKeptUnsettled: Bool { hasRival || isBehindHorizon }

    /// Whether the settle cut has passed the deadline of this cell's collection. Folding could then move a write across
    /// the collection's expiry horizon.
    @inline(__always)
    var isBehindHorizon: Bool {
        guard let owner = collection?.pointee.owner, owner.hasDeadline, collection?.pointee.isFlushed == false else {
            return false
        }
        return partition.pointee.hasSettledPast(owner)
    }

    @inline(__always)
    var isCollection: Bool { shownCollectionOrStub() != nil }

    /// Removes the key's collections, including hidden ones, and a string that an expired collection hides. Returns
    /// whether a collection was visible.
    @discardableResult
    func deleteCollections() -> Bool {
        guard collection == nil, values.anyCollection != nil else { return false }
        let wasShown = isCollection
        if !wasShown, slot != nil, isBehindCollection { deleteHiddenString() }
        values.forEachCollection { if $0.hasAnythingToRemove { partitionDraft.flush($0) } }
        return wasShown
    }

    /// Removes the collections for a SET. Returns the deadline change that the SET must then apply.
    @inline(never)
    func replaceCollections(_ change: DeadlineChange) -> DeadlineChange {
        var change = change
        // KEEPTTL keeps the visible collection's deadline. A hidden string has its own, which no client has seen.
        if case .keep = change, let shown = shownCollection()?.collection {
            change = shown.deadline.map { .at(milliseconds: $0) } ?? .none
        }
        deleteCollections()
        return change
    }

    /// Call after the string's entry changes, so that the key's visible type is determined again.
    @inline(__always)
    func noteNeighbours() {
        if !partition.pointee.collections.isEmpty, collection == nil {
            partition.pointee.noteNeighbours(database, name, hash)
        }
    }

    /// Sets the deadline of the key's visible collection, in Unix milliseconds: EXPIRE, or PERSIST with
    /// `Lifetime.never`.
    func setCollectionDeadline(_ milliseconds: Int64) {
        guard let collection = shownCollection()?.collection else { return }
        _ = partition.pointee.stampForWrite(&context.pointee)
        partition.pointee.touch(collection)
        if collection.pointee.isContested { deleteValues(otherThan: collection.pointee.type) }
        collection.pointee.writes = .changes
        collection.pointee.draftedDeadline = max(milliseconds, Lifetime.longAgo)
    }

    // MARK: opening a collection

    /// For a command that reads: counted as a hit or a miss, and as a use of the key.
    public func readCollection(_ type: ValueType) -> CollectionAccess {
        let found = access(type)
        switch found {
        case .missing: context.pointee.keyspaceMisses &+= 1
        case .wrongType: context.pointee.keyspaceHits &+= 1
        case .found(let handle):
            context.pointee.keyspaceHits &+= 1
            noteRead(handle.collection.pointee.owner)
        }
        return found
    }

    /// The visible collection of any type.
    public func peekCollection() -> CollectionHandle? {
        shownCollection().map { CollectionHandle(key: self, collection: $0.collection) }
    }

    public func peekCollection(_ type: ValueType) -> CollectionAccess { access(type) }

    @inline(always)
    private func access(_ type: ValueType) -> CollectionAccess {
        if let collection = shownCollection()?.collection {
            return collection.pointee.type == type
                ? .found(CollectionHandle(key: self, collection: collection)) : .wrongType
        }
        return liveEntryOrStub() == nil ? .missing : .wrongType
    }

    /// The key's collection, for a command that modifies an existing one. If found, it counts as accessed and as
    /// changed by the frame, and any hidden values of other types are removed.
    public func changeCollection(_ type: ValueType) -> CollectionAccess {
        let found = access(type)
        if case .found(let handle) = found {
            noteAccess(handle.collection.pointee.owner)
            partition.pointee.touch(handle.collection)
            // Some elements are partly expired, so use a draft: only a drafted write builds on an element's visible
            // value instead of its raw entry.
            if handle.collection.pointee.flaggedHorizon != 0 { openDraft() }
            if handle.collection.pointee.isContested { deleteValues(otherThan: type) }
        }
        return found
    }

    /// The key's collection, created if it is missing, for a command that adds elements. Nil if the key holds another
    /// type.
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
        // Write a clear even for a missing key: other nodes may still have elements and a deadline that this node
        // reclaimed with the expired key.
        deleteCollections()
        let collection = partition.pointee.makeCollection(
            type, database: database, key: name, hash: hash, access: context.pointee.access.initialWord)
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
    /// The handle of any cell. Creates a missing collection.
    @inline(__always)
    func handle(_ place: CellPlace, _ context: UnsafeMutablePointer<ExecutionContext>) -> KeyHandle {
        if place.isInCollection { return handle(place, in: collectionToChange(of: place, context), context) }
        return KeyHandle(
            partition: self, context: context, database: place.database, hash: pointee.hash(of: place.key),
            name: place.key)
    }

    /// The collection that contains the cell, marked as changed by the current frame. A missing one is created.
    @inline(never)
    func collectionToChange(of place: CellPlace, _ context: UnsafeMutablePointer<ExecutionContext>)
        -> UnsafeMutablePointer<Collection>
    {
        let collection = pointee.makeCollection(
            place.type, database: place.database, key: place.key, hash: pointee.hash(of: place.key),
            access: context.pointee.access.initialWord)
        pointee.touch(collection)
        return collection
    }

    /// The handle of a cell in this collection. A packed cell is unpacked first.
    @inline(never)
    func handle(
        _ place: CellPlace, in collection: UnsafeMutablePointer<Collection>,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> KeyHandle {
        if place.part == .deadline { collection.pointee.mayHaveMarks = true }
        let hash = collection.pointee.storage.hash(of: place)
        if place.part == .element { collection.willChange(place.element, hash, &pointee) }
        return KeyHandle(
            partition: self, context: context, database: place.database, collection: collection, hash: hash,
            name: place.element)
    }
}
