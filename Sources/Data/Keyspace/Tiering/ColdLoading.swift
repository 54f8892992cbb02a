/// Loads values from the tier. A load is not a write: it changes no stamp and announces nothing.
///
/// A load first *borrows* the value, and keeps the stub and the record. At the end of the command or frame the value
/// either stays in memory, or the stub replaces it again. It stays if it may have been written, or if this is at least
/// its second read since the `SpillHand` last passed it. So a scan displaces no hot key and writes nothing to the disk.
import A2Base
import A2CRDT

/// A partition's part of the tier.
struct ColdKeys {
    struct BorrowedString {
        /// The stub that the loaded string has replaced in its table. It stays allocated, so that views of the key's
        /// name stay valid.
        let stub: Entry
        let database: Int
        let hash: UInt64
        var wasReadBefore: Bool
    }

    var borrowed: [BorrowedString] = []
    var hand = SpillHand()
    /// The total bytes of the partition's records in the tier.
    var recordBytes = 0

    /// The memory that the tier needs for each record's place in its file.
    static var addressBytes: Int { 8 }
}

/// Whether an open collection is borrowed from the tier, and whether it has been read before since the `SpillHand`
/// passed it.
enum Loan: UInt8 {
    case none
    case firstRead
    case repeatedRead
}

extension Partition {
    /// The bytes of the values that are on disk.
    public var coldBytes: Int { mutating get { cold.recordBytes } }

    mutating func releaseRecord(of stub: Stub) {
        cold.recordBytes -= stub.recordBytes
        ownedBytes -= ColdKeys.addressBytes
        pages.coldStore?.operations.release(stub.id)
    }

    /// Replaces the stub of a string by its value. This waits for the disk unless the record has been fetched.
    @inline(never)
    mutating func loadString(at position: SlotPosition, database: Int, hash: UInt64) {
        let stub = position.entry
        // A draft has deleted the key, and nothing reads its value.
        if stub.isDrafted { return }
        cold.borrowed.append(.init(stub: stub, database: database, hash: hash, wasReadBefore: !position.isPassedOver))
        collections.notePending()
        let store = pages.coldStore
        Stub(stub).forEachImage(in: store) { image in
            precondition(image.matches(stub.key) && image.stamp == stub.stamp, "a stub with the record of another key")
            let entry = image.allocateCopy(in: &self)
            entry.access = stub.access
            entry.isGone = stub.isGone
            position.point(at: entry)
        }
    }

    /// Ends the loan of each string loaded from the tier. With `isUnchanged`, which means that no frame or state has
    /// been applied since the load, a string that was read for the first time becomes a stub again. All others stay in
    /// memory.
    mutating func endBorrowingStrings(isUnchanged: Bool) {
        while let borrowed = cold.borrowed.popLast() {
            let stub = borrowed.stub
            let values = values(borrowed.database, stub.key, borrowed.hash)
            guard let position = values.table.pointee.find(stub.key, borrowed.hash), !position.entry.isDrafted else {
                free(stub)
                continue
            }
            let entry = position.entry
            if isUnchanged, !borrowed.wasReadBefore, entry.stamp == stub.stamp, entry.isRaw == stub.isRaw,
                values.anyCollection == nil
            {
                stub.access = entry.access
                stub.isGone = entry.isGone
                position.point(at: stub)
                free(entry)
                continue
            }
            awaitSettling(of: entry, at: CellPlace(database: borrowed.database, key: stub.key), hash: borrowed.hash)
            free(stub)
        }
    }

    /// Queues a loaded cell for settling if it has history. Histories do not settle while they are on disk, so that the
    /// cut of a returning member causes no reads. Settling changes no visible value, so the fingerprint in the stub
    /// stays equal to that of the other nodes.
    fileprivate mutating func awaitSettling(of entry: Entry, at place: CellPlace, hash cellHash: UInt64) {
        if entry.kind == .general { return unsettled.insert(DatabaseKey(place)) }
        guard entry.isUnsettled, !entry.waits, !isStandalone else { return }
        entry.waits = true
        waitingCounters.append(
            WaitingCounters.Place(
                hash: cellHash, tick: entry.stamp.tick, database: UInt8(place.database), type: place.type,
                keyHash: place.isInCollection ? hash(of: place.key) : 0))
    }

    /// Opens a cold collection. Its entry stays the stub. This waits for the disk unless the record has been fetched.
    @inline(never)
    mutating func openCold(_ owner: Entry, database: Int) -> UnsafeMutablePointer<Collection> {
        var opened: UnsafeMutablePointer<Collection>?
        let store = pages.coldStore
        Stub(owner).forEachImage(in: store) { image in
            if image.isClosed {
                precondition(image.matches(owner.key), "a stub with the record of another key")
                opened = ClosedCollection(owner: image).open(under: owner, database: database, &self)
            } else {
                let collection = opened ?? ClosedCollection(owner: owner).openEmpty(under: owner, database, &self)
                collection.add(image: image, &self)
                opened = collection
            }
        }
        guard let collection = opened else { preconditionFailure("a cold collection without cells") }
        collection.packLooseCells(&self)
        collection.updateOrder(&ownedBytes)
        collection.pointee.awaitsSharing = false
        // The position is nil during a flush, which opens collections that are no longer in any database.
        let position = tables[database].find(hash(of: owner.key)) { $0.address == owner.address }
        collection.pointee.loan = position?.isPassedOver == false ? .repeatedRead : .firstRead
        position?.point(at: owner)
        return collection
    }

    func hasColdHistories(_ entry: Entry) -> Bool {
        entry.isClosed && ClosedCollection(owner: entry).hasColdHistories(after: settleCut)
    }

    /// Removes a cold key without reading it, if the clear covers all its writes. Returns whether the key was removed.
    mutating func clearCold(
        at position: SlotPosition, database: Int, by frame: FrameContext, _ context: inout ExecutionContext
    ) -> Bool {
        let entry = position.entry
        guard entry.isCold, !hasColdHistories(entry),
            entry.isColdAndPlain && frame.clears(entry.stamp) || frame.hasSeenAll(upTo: entry.stamp, in: &self)
        else { return false }
        announce(database, entry.key, removing: entry.valueType, &context)
        discard(position, changeableTable(database), hash(of: entry.key))
        return true
    }

    /// Deletes a cold collection without reading it, in a frame that will not be rolled back. Returns false, and
    /// changes nothing, if the key holds something else or its cells are needed.
    mutating func deleteColdCollection(_ key: ByteView, database: Int, _ context: inout ExecutionContext) -> Bool {
        let hash = hash(of: key)
        guard let position = values(database, key, hash).anyCollection, position.entry.isCold,
            !hasColdHistories(position.entry), causal.dependenciesBehind() == nil
        else { return false }
        _ = stampForWrite(&context)
        let type = position.entry.valueType
        var record = PlainRecord(CellPlace(database: database, key: key, type: type, part: .whole))
        record.clears = true
        record.append(to: &context.records)
        announce(database, key, removing: type, &context)
        discard(position, changeableTable(database), hash)
        return true
    }

    /// Frees the cold keys from a position to the end of its bucket, without writing a record to the frame.
    mutating func forgetColdKeys(database: Int, from position: UInt64) {
        var stubs: [Entry] = []
        _ = tables[database].visit(position) { if $0.entry.isCold { stubs.append($0.entry) } }
        for stub in stubs {
            let hash = hash(of: stub.key)
            guard let slot = tables[database].find(hash, where: { $0.address == stub.address }) else { continue }
            forget(slot, changeableTable(database), hash)
        }
    }
}

extension UnsafeMutablePointer<Collection> {
    fileprivate func add(image: Entry, _ partition: inout Partition) {
        guard !image.isImageOfMarks else {
            pointee.mayHaveMarks = true
            return insert(image.allocateCopy(in: &partition), pointee.storage.marksHash, &partition)
        }
        let hash = pointee.storage.hash(of: image.key)
        if pointee.storage.packed.layout != .none, let cell = PackedCell(image),
            case let spot = pointee.storage.packed.locate(image.key, hash),
            changePacked(&partition.ownedBytes, { $0.put(cell, at: spot) })
        {
            return
        }
        willChange(image.key, hash, &partition)
        let entry = image.allocateCopy(in: &partition)
        insert(entry, hash, &partition)
        if image.isGone { pointee.storage.setGone(entry, true) }
        guard entry.isUnsettled else { return }
        probe("an unsettled element returns from the tier")
        partition.awaitSettling(of: entry, at: place(ofElement: entry.key), hash: hash)
        partition.requeueSpentResets(of: entry, at: place(ofElement: entry.key), hash: hash)
    }

    /// Ends the loan of a collection that stays in memory: releases its record in the tier, and resumes its settling.
    /// Call before its entry changes.
    @inline(never)
    func keepBorrowed(_ partition: inout Partition) {
        partition.releaseRecord(of: Stub(pointee.owner))
        pointee.loan = .none
        // Stray edits are not removed while a document is on disk, so schedule a search for them now.
        if pointee.type.hasRootCell, !partition.isStandalone {
            partition.collections.strayEdits.noteFrame(in: self, isOwn: false)
        }
        guard let marks = marksCell?.entry else { return }
        let place = CellPlace(database: pointee.database, key: pointee.owner.key, type: pointee.type, part: .deadline)
        partition.awaitSettling(of: marks, at: place, hash: pointee.storage.marksHash)
    }

    /// Ends the loan of a collection that nothing has touched.
    @inline(never)
    func endUnchangedLoan(_ partition: inout Partition) {
        let owner = pointee.owner
        if pointee.loan == .repeatedRead, !owner.isGone, pointee.flaggedHorizon == 0 {
            keepBorrowed(&partition)
            return closeIfSmall(&partition)
        }
        owner.valueAddress.storeBytes(of: pointee.closedWord, as: UInt64.self)
        owner.isClosed = true
        releaseCells(&partition)
    }
}
