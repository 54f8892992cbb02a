/// A partition's collections: lookup, creation, and the bookkeeping after a frame has changed them.
import A2Base
import A2CRDT

/// Per-partition bookkeeping for collections.
struct CollectionList {
    var count = 0
    /// Changed by the current frame.
    var touched: [UnsafeMutablePointer<Collection>] = []
    /// Opened since the last frame ended. Those that stay untouched are closed as they were.
    fileprivate var opened: [UnsafeMutablePointer<Collection>] = []
    /// Whether `touched` or `opened` may be nonempty, or a string may be borrowed from the tier.
    fileprivate(set) var hasPending = false
    var packing = Packing.standard
    var sharing = StampSharing()
    /// Collections that the sweep found partly expired.
    var partlyExpired: [DatabaseKey] = []
    var overtaken: [OvertakenGroups] = []
    var strayEdits = StrayEdits()
    /// A key in this partition has held two types.
    var mayBeContested = false
    /// Cells that the settle cut has passed, but that must not settle yet: because of a type conflict, the deadline of
    /// their collection, or their own deadline in a database that follows a Redis server.
    var contestedCells = WaitingKeys()
    /// Keys with two types in which the sweep found expired data.
    var expiredContests: Set<DatabaseKey> = []
    /// The number of hashes that have fields with a deadline.
    var expiringHashes = 0
    var abandoned = AbandonedTables()
    /// The total size of the partition's `StagedCollection`s.
    var stagedBytes = 0

    var isEmpty: Bool { count == 0 }

    /// Call before changing a cell of the collection.
    @inline(__always)
    mutating func touch(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.isTouched { return }
        collection.pointee.isTouched = true
        touched.append(collection)
        hasPending = true
    }

    mutating func notePending() { hasPending = true }

    mutating func noteOpened(_ collection: UnsafeMutablePointer<Collection>) {
        collection.pointee.isOpened = true
        opened.append(collection)
        hasPending = true
    }

    /// The current frame's change to the database's key count that the table does not reflect yet.
    func uncountedChange(_ database: Int) -> Int {
        var change = 0
        for collection in touched where collection.pointee.database == database {
            let isGone = collection.count == 0
            if isGone != collection.pointee.owner.isGone { change += isGone ? -1 : 1 }
        }
        return change
    }

    mutating func remove(_ collection: UnsafeMutablePointer<Collection>) {
        if collection.pointee.isTouched { touched.removeAll { $0 == collection } }
        if collection.pointee.isOpened { opened.removeAll { $0 == collection } }
        count -= 1
    }
}

extension Partition {
    /// The collection that owns the table; nil for a database's table.
    @inline(__always)
    func collection(of table: UnsafeMutablePointer<Table>) -> UnsafeMutablePointer<Collection>? {
        if table >= tables, table < tables + databaseCount { return nil }
        return UnsafeMutableRawPointer(table).assumingMemoryBound(to: Collection.self)
    }

    @inline(__always)
    func values(_ database: Int, _ key: ByteView, _ hash: UInt64) -> KeyValues {
        KeyValues(table: changeableTable(database), key: key, hash: hash)
    }

    /// Returns the key's values, after opening its collection if that is closed.
    @inline(__always)
    mutating func openValues(_ database: Int, _ key: ByteView, _ hash: UInt64) -> KeyValues {
        let values = values(database, key, hash)
        _ = values.first { $0.isClosed }?.entry.openCollection(database: database, &self)
        return values
    }

    /// The key's collection of this type. A missing one is created, and dropped again if it stays empty.
    mutating func makeCollection(
        _ type: ValueType, database: Int, key: ByteView, hash: UInt64, access: UInt32
    ) -> UnsafeMutablePointer<Collection> {
        if let found = values(database, key, hash).owner(of: type) {
            return found.openCollection(database: database, &self)
        }
        let collection = allocateCollection(type, database, key, access: access)
        let table = changeableTable(database)
        hang(collection.pointee.owner, table, hash)
        table.pointee.setGone(collection.pointee.owner, true)
        noteNeighbours(database, key, hash)
        touch(collection)
        return collection
    }

    /// Allocates an empty collection whose entry is not in any table.
    mutating func allocateCollection(
        _ type: ValueType, _ database: Int, _ key: ByteView, access: UInt32
    ) -> UnsafeMutablePointer<Collection> {
        let owner = Entry.allocateOwner(key: key, valueLength: 8, deadline: nil, stamp: .zero, access: access, &self)
        let collection = UnsafeMutablePointer<Collection>.allocate(
            type, database: database, owner: owner, partition: &self)
        owner.collection = collection
        collections.count += 1
        if type == .quota { quotas.counts.keys += 1 }
        return collection
    }

    /// The collection that a cell belongs to.
    mutating func findCollection(of place: CellPlace) -> UnsafeMutablePointer<Collection>? {
        owner(of: place)?.openCollection(database: place.database, &self)
    }

    /// The key's entry that owns the collection to which this cell belongs; nil if there is none.
    func owner(of place: CellPlace) -> Entry? {
        values(place.database, place.key, hash(of: place.key)).owner(of: place.type)
    }

    @inline(__always)
    mutating func touch(_ collection: UnsafeMutablePointer<Collection>) { collections.touch(collection) }

    // MARK: after a frame

    /// Updates the entries of changed collections, frees the empty ones and closes the small ones. `stamp` is the frame's.
    @inline(__always)
    mutating func settleTouched(_ stamp: Stamp, isOwnFrame: Bool = false) {
        if collections.hasPending { updateTouched(stamp, isOwnFrame) }
    }

    /// Like `settleTouched`, but for use when no frame or state has been applied since the last call, so that strings
    /// borrowed from the tier are unchanged.
    @inline(never)
    mutating func settleAfterReading() {
        if !cold.borrowed.isEmpty { endBorrowingStrings(isUnchanged: true) }
        updateTouched(.zero, false)
    }

    /// Releases the values that reads have borrowed from the tier. Call between two commands of a draft. Once the draft
    /// has written to the partition, this does nothing, and the values stay until the commit.
    public mutating func returnBorrowedValues() {
        guard draftStamp.isZero, collections.hasPending else { return }
        // A script that is rolled back and restarted reads all its keys twice, which must not count as a repeated read.
        for index in cold.borrowed.indices { cold.borrowed[index].wasReadBefore = false }
        for collection in collections.opened where collection.pointee.loan == .repeatedRead {
            collection.pointee.loan = .firstRead
        }
        settleAfterReading()
    }

    @inline(never)
    private mutating func updateTouched(_ stamp: Stamp, _ isOwnFrame: Bool) {
        if !cold.borrowed.isEmpty { endBorrowingStrings(isUnchanged: false) }
        while let collection = collections.opened.popLast() {
            collection.pointee.isOpened = false
            if !collection.pointee.isTouched { collection.closeUnchanged(&self) }
        }
        while let collection = collections.touched.popLast() { collection.endFrame(stamp, isOwnFrame, &self) }
        collections.hasPending = false
    }

    /// Writes the amendments, which are queued removals that replicate as ordinary writes. The expiry sweep queues the
    /// types that an expired value hides, and the expired elements of partly expired collections. A peer's DEL of a
    /// stream or XGROUP DESTROY queues the consumer group cells that this node wrote concurrently.
    public mutating func writeAmendments(_ context: inout ExecutionContext) {
        for key in exchange(&collections.expiredContests, with: []).sorted() {
            withHandle(key, &context) { $0.deleteLosersOfExpired() }
        }
        for key in exchange(&collections.partlyExpired, with: []) {
            guard let collection = key.withPlace({ findCollection(of: $0) }) else { continue }
            withDraft(&context) { collection.withLifetime($0.partition, $0.context) { $0.removeExpiredPart() } }
        }
        for overtaken in exchange(&collections.overtaken, with: []) {
            withHandle(overtaken.stream, &context) { overtaken.remove(from: $0) }
        }
    }

    @inline(__always)
    public var hasAmendments: Bool {
        !collections.partlyExpired.isEmpty || !collections.overtaken.isEmpty || !collections.expiredContests.isEmpty
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Resets the state of the frame that has changed the collection, and updates the key's entry. Frees an empty collection.
    @inline(__always)
    fileprivate func endFrame(_ stamp: Stamp, _ isOwnFrame: Bool, _ partition: inout Partition) {
        pointee.isTouched = false
        if pointee.loan != .none { keepBorrowed(&partition) }
        if pointee.type == .quota || pointee.database == QuotaLedger.database {
            partition.quotas.noteChange(hash: pointee.storage.hash(of: pointee.owner.key))
        }
        pointee.draftedCells = Chain()
        pointee.isFlushed = false
        pointee.writes = .none
        pointee.earliest = .zero
        pointee.latest = max(pointee.latest, stamp)
        pointee.draftedDeadline = 0
        pointee.isRefilled = false
        if isOwnFrame { pointee.isWrittenHere = true }
        pointee.elementsNamed = 0
        if pointee.type.hasRootCell {
            partition.collections.strayEdits.noteFrame(in: self, isOwn: isOwnFrame)
            pointee.order?.pointee.lookups.forgetCounts(&partition.ownedBytes)
        }
        if pointee.storage.count == 0 { forget(&partition) } else { update(isWritten: !stamp.isZero, &partition) }
    }

    private func forget(_ partition: inout Partition) {
        let hash = pointee.storage.hash(of: pointee.owner.key)
        let table = partition.changeableTable(pointee.database)
        partition.forget(ownerSlot(in: table), table, hash)
    }

    func ownerSlot(in table: UnsafeMutablePointer<Table>) -> SlotPosition {
        let owner = pointee.owner
        let slot = table.pointee.find(pointee.storage.hash(of: owner.key)) { $0.address == owner.address }
        guard let slot else { preconditionFailure("a collection without a slot") }
        return slot
    }

    private func update(isWritten: Bool, _ partition: inout Partition) {
        if pointee.flaggedHorizon != 0 { flagElements(before: 0, &partition) }
        packLooseCells(&partition)
        if pointee.order != nil {
            updateOrder(&partition.ownedBytes)
            // A hash needs an order only for the deadlines of its fields.
            if pointee.type.rules.hasExpiringFields, pointee.storage.volatileCount == 0 { releaseOrder(&partition) }
        }
        let grownBytes = pointee.storage.tidy(&partition.arena, partition.pages)
        partition.ownedBytes += grownBytes
        if pointee.latest > pointee.owner.stamp {
            pointee.owner.stamp = pointee.latest
        }
        if pointee.mayHaveMarks { moveDeadline(&partition) }
        let owner = pointee.owner
        let database = pointee.database
        if pointee.isContested { return partition.showWinner(database, owner.key, pointee.storage.hash(of: owner.key)) }
        // An expired key stays flagged as gone, because listeners may already have been notified of its expiry.
        let isGone = count == 0 || owner.isGone && isExpired(at: partition.sweep.lookedMilliseconds)
        if isGone != owner.isGone { partition.changeableTable(database).pointee.setGone(owner, isGone) }
        if isWritten, pointee.type == .set {
            let collectionCount = partition.collections.count
            partition.collections.sharing.note(self, collectionCount: collectionCount)
        }
        closeIfSmall(&partition)
    }

    /// Gives the key's entry the deadline that the collection has.
    private func moveDeadline(_ partition: inout Partition) {
        let old = pointee.owner
        let marks = marksCell?.entry
        let deadline = marks?.firstEndOfMarks
        pointee.mayHaveMarks = marks != nil
        if let marks, deadline == nil, count == 0 {
            let place = CellPlace(
                database: pointee.database, key: old.key, type: pointee.type, part: .deadline)
            partition.noteOrphan(place, modified: marks.stamp)
        }
        if deadline == old.effectiveDeadline { return }
        let table = partition.changeableTable(pointee.database)
        // Update the deadline in place if possible: applications move the deadline of a session key with every request.
        if let deadline, old.hasDeadline {
            old.deadlineMilliseconds = deadline
            partition.noteDeadline(deadline, hash: 0, in: self)
            return table.pointee.setGone(old, count == 0)
        }
        let position = ownerSlot(in: table)
        let owner = Entry.allocateOwner(
            key: old.key, valueLength: 8, deadline: deadline, stamp: old.stamp, access: old.access, &partition)
        owner.collection = self
        pointee.owner = owner
        if old.isGone { table.pointee.setGone(old, false) }
        partition.countDeadline(table, pointee.storage.hash(of: old.key), from: old.hasDeadline, to: deadline)
        position.point(at: owner)
        table.pointee.setGone(owner, count == 0)
        old.freeOwner(&partition)
    }
}
