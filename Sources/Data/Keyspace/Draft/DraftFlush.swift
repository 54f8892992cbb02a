/// FLUSHDB and DEL of a collection in a draft: the whole table is set aside and replaced by an empty one.
///
/// The old table is freed at commit. Cells with unsettled history then get their own records, because a clear of the
/// whole does not say how much of a counter's run it had seen.
import A2Base
import A2CRDT

struct DraftedFlush {
    let database: Int
    /// The flushed table: that of the database, or of a collection in it.
    let table: UnsafeMutablePointer<Table>
    /// The table as it was before the frame.
    let aside: UnsafeMutablePointer<Table>
    /// A later FLUSHDB in the same frame has rolled back this flush, so the commit skips it.
    var isDropped = false
}

extension PartitionDraft {
    /// FLUSHDB: removes everything that this node has seen of the database, with one record. Returns whether there was anything.
    func flush(database: Int) -> Bool {
        let table = partition.pointee.changeableTable(database)
        guard table.pointee.count > 0 else { return false }
        partition.pointee.indexes.noteFlush(of: database)
        _ = partition.pointee.stampForWrite(&context.pointee)
        context.pointee.drafts = true
        undoCollections { $0 == database }
        undoKeys(partition.pointee.draftedKeys) { $0.table == table }
        // A second flush finds only collections that the frame has made and emptied. They are freed at its end.
        if table.pointee.count == 0 || isFlushed(table) { return true }
        note(DraftedFlush(database: database, table: table, aside: table.detach()))
        partition.pointee.recountTableBytes()
        return true
    }

    private func isFlushed(_ table: UnsafeMutablePointer<Table>) -> Bool {
        var number = partition.pointee.draftedFlushes.first
        while number != Chain.end {
            let flush = context.pointee.draft.flushes[number].pointee
            if flush.table == table, !flush.isDropped { return true }
            number = context.pointee.draft.flushes.next(number)
        }
        return false
    }

    /// DEL of a collection. Its record does not clear later writes of the same frame, so a frame that creates a
    /// collection also begins with this call.
    func flush(_ collection: UnsafeMutablePointer<Collection>) {
        _ = partition.pointee.stampForWrite(&context.pointee)
        context.pointee.drafts = true
        partition.pointee.touch(collection)
        undoKeys(collection.pointee.draftedCells) { _ in true }
        collection.pointee.draftedCells = Chain()
        collection.pointee.draftedDeadline = 0
        // The writes since the first flush have just been rolled back, and its record covers the rest.
        if collection.pointee.isFlushed { return }
        collection.pointee.isFlushed = true
        let aside = collection.detachCells(&partition.pointee.ownedBytes)
        note(DraftedFlush(database: collection.pointee.database, table: collection.looseCells, aside: aside.looseCells))
    }

    private func note(_ flush: DraftedFlush) {
        context.pointee.draft.flushes.append(flush, to: &partition.pointee.draftedFlushes)
    }

    /// Restores the tables that were set aside.
    func undoFlushes(
        where isMeant: (DraftedFlush) -> Bool = { _ in true }
    ) {
        var number = partition.pointee.draftedFlushes.first
        if number == Chain.end { return }
        while number != Chain.end {
            let flush = context.pointee.draft.flushes[number]
            number = context.pointee.draft.flushes.next(number)
            if flush.pointee.isDropped || !isMeant(flush.pointee) { continue }
            flush.pointee.isDropped = true
            let table = flush.pointee.table
            if let collection = partition.pointee.collection(of: table) {
                collection.pointee.isFlushed = false
                collection.restoreCells(.init(owning: flush.pointee.aside), &partition.pointee)
                continue
            }
            partition.pointee.indexes.noteFlush(of: flush.pointee.database)
            // Free the collections that the frame has created since; they are empty now.
            var position: UInt64? = table.pointee.count == 0 ? nil : 0
            while let at = position { position = table.pointee.visit(at) { partition.pointee.free($0.entry) } }
            table.pointee.removeBuckets(&partition.pointee.arena, partition.pointee.pages)
            table.deinitialize(count: 1)
            table.moveInitialize(from: flush.pointee.aside, count: 1)
            flush.pointee.aside.deallocate()
        }
        partition.pointee.recountTableBytes()
    }

    /// Rolls back the frame's changes to the collections of the selected databases.
    func undoCollections(inDatabase isMeant: (Int) -> Bool) {
        for collection in partition.pointee.collections.touched where isMeant(collection.pointee.database) {
            undoKeys(collection.pointee.draftedCells) { _ in true }
            collection.pointee.draftedCells = Chain()
            collection.pointee.draftedDeadline = 0
            collection.pointee.isRefilled = false
            collection.pointee.writes = .none
        }
        undoFlushes() { partition.pointee.collection(of: $0.table) != nil && isMeant($0.database) }
    }

    /// Writes the records of the flushes, which precede those of keys, and frees the old tables.
    func commitFlushes() {
        var number = partition.pointee.draftedFlushes.first
        if number == Chain.end { return }
        while number != Chain.end {
            let flush = context.pointee.draft.flushes[number].pointee
            number = context.pointee.draft.flushes.next(number)
            if flush.isDropped { continue }
            partition.pointee.resurrectedKeys.hasRemoval = true
            if let collection = partition.pointee.collection(of: flush.table) {
                commitFlush(of: collection, flush)
                continue
            }
            RecordCodec.appendClearDatabase(database: flush.database, to: &context.pointee.records)
            markWatches(of: flush, context.pointee.nowMilliseconds)
            takeHistories(flush)
            release(flush.aside, isLast: number == Chain.end)
        }
        partition.pointee.draftedFlushes = Chain()
        partition.pointee.recountTableBytes()
    }

    private func commitFlush(
        of collection: UnsafeMutablePointer<Collection>, _ flush: DraftedFlush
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
        partition.pointee.announceClear(of: collection, &context.pointee)
        let dependencies = partition.pointee.causal.dependenciesBehind()
        if collection.hasHistories(after: partition.pointee.settleCut) || dependencies != nil {
            takeHistories(of: .init(owning: flush.aside), into: flush.table, dependencies)
        }
        partition.pointee.abandon(.init(owning: flush.aside))
    }

    private func markWatches(of flush: DraftedFlush, _ nowMilliseconds: Int64) {
        guard !partition.pointee.watches.isEmpty else { return }
        let seed = partition.pointee.hashSeed
        partition.pointee.watches.markAllWritten(database: flush.database) { name in
            let found = flush.aside.pointee.find(keyHash(name, seed: seed)) {
                $0.matches(name) && !$0.isExpired(at: nowMilliseconds)
            }
            return found != nil
        }
    }

    private func takeHistories(_ flush: DraftedFlush) {
        let dependencies = partition.pointee.causal.dependenciesBehind()
        guard partition.pointee.owningEntries > 0 || dependencies != nil else { return }
        takeHistories(from: flush.aside, into: flush.table, dependencies)
        var position: UInt64? = partition.pointee.collections.isEmpty ? nil : 0
        while let at = position {
            position = flush.aside.pointee.visit(at) { slot in
                guard slot.entry.kind == .collection,
                    !slot.entry.isClosed || dependencies != nil || partition.pointee.hasColdHistories(slot.entry)
                else { return }
                if slot.entry.isCold, slot.entry.stamp <= partition.pointee.settleCut { return }
                // A collection that is opened here is freed with the table.
                let old =
                    slot.entry.isClosed
                    ? ClosedCollection(owner: slot.entry).open(database: flush.database, &partition.pointee)
                    : slot.entry.collection
                guard old.hasHistories(after: partition.pointee.settleCut) || dependencies != nil else { return }
                let new = partition.pointee.makeCollection(
                    old.pointee.type, database: flush.database, key: slot.entry.key,
                    hash: partition.pointee.hash(of: slot.entry.key), access: slot.entry.access)
                partition.pointee.touch(new)
                new.pointee.mayHaveHistories = true
                if old.pointee.mayHaveMarks { new.pointee.mayHaveMarks = true }
                takeHistories(of: .init(owning: old.looseCells), into: new.looseCells, dependencies)
            }
        }
    }

    private func takeHistories(
        of cells: UnsafeMutablePointer<CollectionStorage>, into table: UnsafeMutablePointer<Table>,
        _ dependencies: VersionVector?
    ) {
        if let dependencies { _ = cells.pointee.unpackAll(where: { !dependencies.covers($0) }, &partition.pointee) }
        takeHistories(from: cells.looseCells, into: table, dependencies)
    }

    /// Adds cells to the draft as deleted if they have history, or writes beyond the frame's dependencies. Each then
    /// gets a record that lists what the author had seen.
    private func takeHistories(
        from aside: UnsafeMutablePointer<Table>, into table: UnsafeMutablePointer<Table>,
        _ dependencies: VersionVector?
    ) {
        var histories: [(entry: Entry, hash: UInt64)] = []
        var position: UInt64? = 0
        while let at = position {
            position = aside.pointee.visit(at) { slot in
                if slot.entry.kind == .collection { return }
                // The whole-table clear suffices for a marked value, unless its marks arrived ahead of their frames.
                let hasHistory = slot.entry.isUnsettled && (slot.entry.kind != .marked || dependencies != nil)
                let isSeenAhead = dependencies.map { !$0.covers(slot.entry.stamp) } ?? false
                let mayHaveMarksAhead = dependencies != nil && slot.entry.kind == .cold && !slot.entry.isColdAndPlain
                if hasHistory || isSeenAhead || mayHaveMarksAhead {
                    histories.append((slot.entry, aside.pointee.hash(of: slot)))
                }
            }
        }
        let collection = partition.pointee.collection(of: table)
        let database = collection?.pointee.database ?? table - partition.pointee.tables
        for (entry, hash) in histories {
            guard let place = aside.pointee.find(hash, where: { $0.address == entry.address }) else { continue }
            aside.pointee.remove(place, hash, &partition.pointee.arena)
            // The order was discarded with the table.
            entry.isOrdered = false
            if let made = table.pointee.find(entry.key, hash)?.entry {
                // The frame has recreated the cell, which clears its previous state.
                keys[made.draftNumber].pointee.old = entry
                keys[made.draftNumber].pointee.keepsEpoch = true
                continue
            }
            if let collection, dependencies == nil, entry.isRemoveAlone {
                collection.reinsert(entry, hash, &partition.pointee)
                continue
            }
            var key = DraftedKey(hash: hash, table: table, database: database, entry: entry, old: entry)
            key.oldStamp = entry.stamp
            key.keepsEpoch = true
            key.clear()
            entry.isGone = false
            partition.pointee.hang(entry, table, hash)
            entry.isDrafted = true
            entry.draftNumber = append(key, in: collection)
            table.pointee.setGone(entry, true)
        }
    }

    private func release(_ table: UnsafeMutablePointer<Table>, isLast: Bool) {
        // If the partition is otherwise empty, the arena drops all blocks at once; only outside memory is freed here.
        let isAlone =
            isLast && partition.pointee.keyCount == 0 && partition.pointee.collections.isEmpty
            && partition.pointee.collections.abandoned.isEmpty && partition.pointee.cold.borrowed.isEmpty
        var position: UInt64? = isAlone && partition.pointee.owningEntries == 0 ? nil : 0
        while let at = position {
            position = table.pointee.visit(at) { slot in
                if !isAlone || Partition.ownsMemory(slot.entry) { partition.pointee.free(slot.entry) }
            }
        }
        table.pointee.removeBuckets(&partition.pointee.arena, partition.pointee.pages)
        table.deinitialize(count: 1)
        table.deallocate()
        guard isAlone else { return }
        // Tables without keys may still hold on to overflow buckets.
        for other in 0..<partition.pointee.databaseCount {
            partition.pointee.changeableTable(other).pointee.removeBuckets(
                &partition.pointee.arena, partition.pointee.pages)
        }
        partition.pointee.deadlines = DeadlineIndex()
        partition.pointee.arena.removeAll()
    }
}
