/// FLUSHDB and DEL of a collection in a draft: the whole table is set aside and an empty one takes its place.
///
/// What stood there is freed when the frame is committed. Cells whose history has not settled get a record of their own
/// then: a clear of the whole does not say how much of a running counter it had seen, theirs does.
import Base
import CRDT

struct DraftedFlush {
    let database: Int
    /// The database's, or that of a collection in it.
    let table: UnsafeMutablePointer<Table>
    /// As it was before the frame.
    let aside: UnsafeMutablePointer<Table>
    /// Taken back by a FLUSHDB that followed.
    var isDropped = false
}

extension Partition {
    /// FLUSHDB here: all that has been observed of the database goes, with one record. Returns whether there
    /// was anything.
    @discardableResult
    public mutating func flush(database: Int, _ context: inout ExecutionContext) -> Bool {
        let table = changeableTable(database)
        guard table.pointee.count > 0 else { return false }
        _ = stampForWrite(&context)
        context.drafts = true
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                partition.undoCollections(context) { $0 == database }
                partition.undoKeys(partition.pointee.draftedKeys, context) { $0.table == table }
            }
        }
        // A second flush finds no more than collections that the frame has made, empty again: they go at its end.
        if table.pointee.count == 0 || isFlushed(table, context.draft) { return true }
        setAside(table, database, &context)
        recountTableBytes()
        return true
    }

    private func isFlushed(_ table: UnsafeMutablePointer<Table>, _ draft: borrowing Draft) -> Bool {
        var number = draftedFlushes.first
        while number != Chain.end {
            let flush = draft.flushes[number].pointee
            if flush.table == table, !flush.isDropped { return true }
            number = draft.flushes.next(number)
        }
        return false
    }

    /// DEL of a collection. What comes into it afterwards is not cleared by the record, so a new one begins with this too.
    mutating func flush(_ collection: UnsafeMutablePointer<Collection>, _ context: inout ExecutionContext) {
        _ = stampForWrite(&context)
        context.drafts = true
        touch(collection)
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                partition.undoKeys(collection.pointee.draftedCells, context) { _ in true }
            }
        }
        collection.pointee.draftedCells = Chain()
        collection.pointee.draftedDeadline = 0
        // What the frame has written since is gone already, and the record says the rest.
        if collection.pointee.isFlushed { return }
        collection.pointee.isFlushed = true
        setAside(collection.table, collection.pointee.database, &context)
        emptyOrder(of: collection)
        collection.forgetClearIndex()
    }

    private mutating func setAside(
        _ table: UnsafeMutablePointer<Table>, _ database: Int, _ context: inout ExecutionContext
    ) {
        let aside = UnsafeMutablePointer<Table>.allocate(capacity: 1)
        aside.moveInitialize(from: table, count: 1)
        table.initialize(to: Table(hashSeed: hashSeed))
        context.draft.flushes.append(
            DraftedFlush(database: database, table: table, aside: aside), to: &draftedFlushes)
    }
}

extension UnsafeMutablePointer<Partition> {
    /// Puts the tables back.
    func undoFlushes(
        _ context: UnsafeMutablePointer<ExecutionContext>, where isMeant: (DraftedFlush) -> Bool = { _ in true }
    ) {
        var number = pointee.draftedFlushes.first
        if number == Chain.end { return }
        while number != Chain.end {
            let flush = context.pointee.draft.flushes[number]
            number = context.pointee.draft.flushes.next(number)
            if flush.pointee.isDropped || !isMeant(flush.pointee) { continue }
            flush.pointee.isDropped = true
            let table = flush.pointee.table
            if let collection = pointee.collection(of: table) {
                collection.pointee.isFlushed = false
                pointee.forgetOrder(of: collection)
                pointee.ownedBytes -= table.pointee.bucketBytes
            } else {
                // Collections that the frame has made since: there is nothing in them any more.
                var position: UInt64? = table.pointee.count == 0 ? nil : 0
                while let at = position { position = table.pointee.visit(at) { pointee.free($0.entry) } }
            }
            table.pointee.removeBuckets(&pointee.arena, pointee.pages)
            table.deinitialize(count: 1)
            table.moveInitialize(from: flush.pointee.aside, count: 1)
            flush.pointee.aside.deallocate()
        }
        pointee.recountTableBytes()
    }

    /// Takes back what the frame has done to the collections of some databases.
    func undoCollections(_ context: UnsafeMutablePointer<ExecutionContext>, inDatabase isMeant: (Int) -> Bool) {
        for collection in pointee.collections.touched where isMeant(collection.pointee.database) {
            undoKeys(collection.pointee.draftedCells, context) { _ in true }
            collection.pointee.draftedCells = Chain()
            collection.pointee.draftedDeadline = 0
            collection.pointee.isRefilled = false
            collection.pointee.writes = .none
        }
        undoFlushes(context) { pointee.collection(of: $0.table) != nil && isMeant($0.database) }
    }

    /// Writes the records of the flushes, which go before those of keys, and frees what stood there.
    func commitFlushes(_ context: UnsafeMutablePointer<ExecutionContext>) {
        var number = pointee.draftedFlushes.first
        if number == Chain.end { return }
        while number != Chain.end {
            let flush = context.pointee.draft.flushes[number].pointee
            number = context.pointee.draft.flushes.next(number)
            if flush.isDropped { continue }
            pointee.resurrectedKeys.hasRemoval = true
            if let collection = pointee.collection(of: flush.table) {
                commitFlush(of: collection, flush, context)
                continue
            }
            RecordCodec.appendClearDatabase(database: flush.database, to: &context.pointee.records)
            markWatches(of: flush, context.pointee.nowMilliseconds)
            takeHistories(flush, context)
            release(flush.aside, isLast: number == Chain.end)
        }
        pointee.draftedFlushes = Chain()
        pointee.recountTableBytes()
    }

    private func commitFlush(
        of collection: UnsafeMutablePointer<Collection>, _ flush: DraftedFlush,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let key = collection.pointee.owner.key
        var record = PlainRecord(
            CellPlace(database: flush.database, key: key, type: collection.pointee.type, part: .whole))
        record.clears = true
        if let prepared = context.pointee.preparedStore, prepared.taker == collection {
            prepared.giveRecords(to: &context.pointee.records)
        } else {
            record.append(to: &context.pointee.records)
        }
        pointee.announceClear(of: collection, &context.pointee)
        let dependencies = pointee.causal.dependenciesBehind()
        if pointee.hasHistories(collection) || dependencies != nil {
            takeHistories(from: flush.aside, into: flush.table, dependencies, context)
        }
        pointee.abandon(flush.aside)
    }

    private func markWatches(of flush: DraftedFlush, _ nowMilliseconds: Int64) {
        guard !pointee.watches.isEmpty else { return }
        let seed = pointee.hashSeed
        pointee.watches.markAllWritten(database: flush.database) { name in
            let found = flush.aside.pointee.find(keyHash(name, seed: seed)) {
                $0.matches(name) && !$0.isExpired(at: nowMilliseconds)
            }
            return found != nil
        }
    }

    private func takeHistories(_ flush: DraftedFlush, _ context: UnsafeMutablePointer<ExecutionContext>) {
        let dependencies = pointee.causal.dependenciesBehind()
        guard pointee.owningEntries > 0 || dependencies != nil else { return }
        takeHistories(from: flush.aside, into: flush.table, dependencies, context)
        var position: UInt64? = pointee.collections.isEmpty ? nil : 0
        while let at = position {
            position = flush.aside.pointee.visit(at) { slot in
                guard slot.entry.kind == .collection else { return }
                let old = slot.entry.collection
                guard pointee.hasHistories(old) || dependencies != nil else { return }
                let new = pointee.makeCollection(
                    old.pointee.type, flush.database, slot.entry.key, pointee.hash(of: slot.entry.key),
                    access: slot.entry.access)
                pointee.touch(new)
                new.pointee.mayHaveHistories = true
                if old.pointee.mayHaveMarks { new.pointee.mayHaveMarks = true }
                takeHistories(from: old.table, into: new.table, dependencies, context)
            }
        }
    }

    /// Gives the cells that have a history, or show more than the frame's versions cover, back to the draft, deleted: the
    /// record of each names what its author had seen.
    private func takeHistories(
        from aside: UnsafeMutablePointer<Table>, into table: UnsafeMutablePointer<Table>,
        _ dependencies: VersionVector?,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        var histories: [(entry: Entry, hash: UInt64)] = []
        var position: UInt64? = 0
        while let at = position {
            position = aside.pointee.visit(at) { slot in
                if slot.entry.kind == .collection { return }
                // The clear of the whole says all about a marked value, unless its marks came ahead of their frames.
                let hasHistory = slot.entry.isUnsettled && (slot.entry.kind != .marked || dependencies != nil)
                let isSeenAhead = dependencies.map { !$0.covers(slot.entry.stamp) } ?? false
                if hasHistory || isSeenAhead {
                    histories.append((slot.entry, aside.pointee.hash(of: slot)))
                }
            }
        }
        let collection = pointee.collection(of: table)
        let database = collection?.pointee.database ?? table - pointee.tables
        for (entry, hash) in histories {
            guard let place = aside.pointee.find(hash, where: { $0.address == entry.address }) else { continue }
            aside.pointee.remove(place, hash, &pointee.arena)
            // The order went with the table.
            entry.isOrdered = false
            if let made = table.pointee.find(entry.key, hash)?.entry {
                // The frame has made the cell anew, which clears what had been there.
                context.pointee.draft.keys[made.draftNumber].pointee.old = entry
                context.pointee.draft.keys[made.draftNumber].pointee.keepsEpoch = true
                continue
            }
            if let collection, dependencies == nil, entry.isRemoveAlone {
                pointee.keep(entry, hash, in: collection)
                continue
            }
            var key = DraftedKey(hash: hash, table: table, database: database, entry: entry, old: entry)
            key.oldStamp = entry.stamp
            key.keepsEpoch = true
            key.clear()
            entry.isGone = false
            pointee.hang(entry, table, hash)
            entry.isDrafted = true
            if let collection {
                entry.draftNumber = context.pointee.draft.keys.append(key, to: &collection.pointee.draftedCells)
            } else {
                entry.draftNumber = context.pointee.draft.keys.append(key, to: &pointee.draftedKeys)
            }
            table.pointee.setGone(entry, true)
        }
    }

    private func release(_ table: UnsafeMutablePointer<Table>, isLast: Bool) {
        // Where nothing else lives here the arena forgets all blocks at once; only what is outside it is freed.
        let isAlone =
            isLast && pointee.keyCount == 0 && pointee.collections.isEmpty && pointee.collections.abandoned.isEmpty
        var position: UInt64? = isAlone && pointee.owningEntries == 0 ? nil : 0
        while let at = position {
            position = table.pointee.visit(at) { slot in
                if !isAlone || Partition.ownsMemory(slot.entry) { pointee.free(slot.entry) }
            }
        }
        table.pointee.removeBuckets(&pointee.arena, pointee.pages)
        table.deinitialize(count: 1)
        table.deallocate()
        guard isAlone else { return }
        // Tables without keys may still hold on to overflow buckets.
        for other in 0..<pointee.databaseCount {
            pointee.changeableTable(other).pointee.removeBuckets(&pointee.arena, pointee.pages)
        }
        pointee.arena.removeAll()
    }
}
