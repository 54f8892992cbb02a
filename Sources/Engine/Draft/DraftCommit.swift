/// The end of a draft: one record for each key that the frame has written, its net effect.
///
/// Where the frame's entry already is what the key becomes, it stays, under the frame's stamp. Otherwise the old entry
/// goes back into its slot, and the net effect is applied to it once, by the rules that any single write goes by.
import Base
import CIntrinsics
import CRDT

/// The net effect of a draft on one partition.
public enum DraftKind {
    case writes, writesAndRemoves, removes
}

extension Partition {
    public mutating func draftKind(_ context: inout ExecutionContext) -> DraftKind {
        var (writes, removes) = (false, false)
        func add(_ keys: Chain) {
            var number = keys.first
            while number != Chain.end, !writes || !removes {
                let key = context.draft.keys[number]
                number = context.draft.keys.next(number)
                if key.pointee.isDropped { continue }
                if key.pointee.effect == .clears { removes = true } else { writes = true }
            }
        }
        add(draftedKeys)
        for collection in collections.touched {
            add(collection.pointee.draftedCells)
            if collection.pointee.draftedDeadline != 0 { writes = true }
            guard collection.pointee.isFlushed else { continue }
            if collection.count == 0 { removes = true } else { writes = true }
        }
        return !removes ? .writes : writes ? .writesAndRemoves : .removes
    }

    /// Writes the records that wait for the end of a frame: this partition's part of the draft, and the lifetime marks of
    /// collections. What they say is final then.
    @inline(__always)
    public mutating func finishRecords(_ context: inout ExecutionContext) {
        if context.drafts { commitDraft(&context) }
        if !collections.touched.isEmpty { writeLifetimeRecords(&context) }
    }

    @inline(never)
    private mutating func commitDraft(_ context: inout ExecutionContext) {
        if context.draft.isEmpty { return }
        let (drafts, leavesAccessAlone) = (context.drafts, context.leavesAccessAlone)
        // What is written now is written for good, and counts as no use of a key.
        context.drafts = false
        context.leavesAccessAlone = true
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                partition.commitFlushes(context)
                if !partition.pointee.collections.isEmpty { partition.noteNeighboursOfDrafted(context) }
                partition.commitKeys(partition.pointee.draftedKeys.first, context)
                for collection in partition.pointee.collections.touched {
                    partition.commitKeys(collection.pointee.draftedCells.first, context)
                    collection.pointee.draftedCells = Chain()
                }
            }
        }
        draftedKeys = Chain()
        context.drafts = drafts
        context.leavesAccessAlone = leavesAccessAlone
    }
}

extension UnsafeMutablePointer<Partition> {
    /// A key that the frame has written may have a collection beside it.
    fileprivate func noteNeighboursOfDrafted(_ context: UnsafeMutablePointer<ExecutionContext>) {
        var number = pointee.draftedKeys.first
        while number != Chain.end {
            let key = context.pointee.draft.keys[number].pointee
            number = context.pointee.draft.keys.next(number)
            if !key.isDropped { pointee.noteNeighbours(Int(key.database), key.entry.key, key.hash) }
        }
    }

    fileprivate func commitKeys(_ first: UInt32, _ context: UnsafeMutablePointer<ExecutionContext>) {
        var number = first
        // Of the keys to come the draft's own lines are fetched first, and then their entries.
        var near = number
        for _ in 0..<2 { advance(&near, context) }
        var far = near
        for _ in 0..<4 { advance(&far, context) }
        while number != Chain.end {
            if far != Chain.end { a2_prefetch_write(context.pointee.draft.keys[far]) }
            if near != Chain.end { prefetchEntries(context.pointee.draft.keys[near]) }
            advance(&far, context)
            advance(&near, context)
            let next = context.pointee.draft.keys.next(number)
            commit(number, context)
            number = next
        }
    }

    @inline(__always)
    private func advance(_ number: inout UInt32, _ context: UnsafeMutablePointer<ExecutionContext>) {
        if number != Chain.end { number = context.pointee.draft.keys.next(number) }
    }

    @inline(__always)
    private func prefetchEntries(_ key: UnsafeMutablePointer<DraftedKey>) {
        a2_prefetch_write(key.pointee.entry.address)
        if let old = key.pointee.old { a2_prefetch_write(old.address) }
    }

    private func commit(_ number: UInt32, _ context: UnsafeMutablePointer<ExecutionContext>) {
        let key = context.pointee.draft.keys[number]
        if key.pointee.isDropped { return }
        if key.pointee.entry.isGone { return commitDelete(key, context) }
        if !context.pointee.draftYields, key.pointee.mergeRule.isLatest, isFinal(key.pointee) {
            append(key, context)
            keep(key)
            return
        }
        let entry = key.pointee.entry
        let position = putBack(key)
        position?.entry.access = entry.access
        // The name lies in the frame's entry, which lasts until the end.
        let handle = makeHandle(key, entry.key, context)
        if !handle.writePlainly(key.pointee, position) { handle.writeInGeneral(key.pointee) }
        if entry.isRaw, let written = handle.slot?.entry, written.kind == .bytes || written.kind == .marked {
            written.isRaw = true
        }
        pointee.free(entry)
    }

    private func makeHandle(
        _ key: UnsafeMutablePointer<DraftedKey>, _ name: ByteView, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> KeyHandle {
        KeyHandle(
            partition: self, context: context, database: Int(key.pointee.database),
            collection: pointee.collection(of: key.pointee.table), hash: key.pointee.hash, name: name)
    }

    /// Whether the frame's entry is what the key becomes: always where everything is settled at once, and with peers
    /// where a value replaces one that has no history.
    @inline(__always)
    private func isFinal(_ key: DraftedKey) -> Bool {
        if pointee.holdsAhead || pointee.receiver.faults.contains(.composesAll) { return false }
        if let old = key.old, old.isUnsettled {
            guard old.kind == .counter, old.stamp <= pointee.settleCut else { return false }
            return key.effect.contains(.sets)
        }
        if key.effect.contains(.sets) || key.effect.isEmpty { return true }
        guard pointee.isStandalone else { return false }
        // See `KeyHandle.isOvertaken`.
        guard let old = key.old, old.hasDeadline, !key.effect.contains(.clears) else { return true }
        return old.deadlineMilliseconds > pointee.draftStamp.unixMilliseconds
    }

    /// The frame's entry stays, under the frame's stamp; the old one goes.
    @inline(__always)
    private func keep(_ key: UnsafeMutablePointer<DraftedKey>) {
        let entry = key.pointee.entry
        entry.isDrafted = false
        entry.stamp = pointee.draftStamp
        guard let old = key.pointee.old else { return pointee.resurrectedKeys.noteInsert(pointee.draftStamp) }
        // Without an effect there is no record, and the key is as old as it was.
        if key.pointee.effect.isEmpty { entry.stamp = old.stamp }
        entry.waits = old.waits
        pointee.free(old)
    }

    /// Hangs the entry from before the frame back into its slot. Nil where there was none.
    func putBack(_ key: UnsafeMutablePointer<DraftedKey>) -> SlotPosition? {
        let (entry, table) = (key.pointee.entry, key.pointee.table)
        guard let position = table.pointee.find(key.pointee.hash, where: { $0.address == entry.address }) else {
            preconditionFailure("a drafted key without a slot")
        }
        if let collection = pointee.collection(of: table) {
            pointee.leaveOrder(of: collection, entry, key.pointee.hash)
        }
        table.pointee.setGone(entry, false)
        guard let old = key.pointee.old else {
            if entry.hasDeadline { table.pointee.volatileCount -= 1 }
            table.pointee.remove(position, key.pointee.hash, &pointee.arena)
            return nil
        }
        if old.address == entry.address {
            old.isDrafted = false
            old.stamp = key.pointee.oldStamp
            return position
        }
        if entry.hasDeadline != old.hasDeadline { table.pointee.volatileCount += old.hasDeadline ? 1 : -1 }
        if old.isGone { table.pointee.countGone(old, 1) }
        position.point(at: old)
        return position
    }

    private func commitDelete(
        _ key: UnsafeMutablePointer<DraftedKey>, _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let entry = key.pointee.entry
        let hasElements = pointee.collection(of: key.pointee.table).map { $0.count > 0 } ?? false
        let position = putBack(key)
        let wasMadeHere = key.pointee.old?.address != entry.address
        defer { if wasMadeHere { pointee.free(entry) } }
        // What the frame made and removed clients that watch must know of, others need not.
        if wasMadeHere { makeHandle(key, entry.key, context).announce() }
        guard let position else { return }
        // The name lies in what is about to go.
        context.pointee.name.removeAll()
        context.pointee.name.append(position.entry.key)
        let handle = makeHandle(key, context.pointee.name.view, context)
        if hasElements, handle.name.isEmpty, handle.place.part == .deadline, let collection = handle.collection {
            return pointee.withLifetime(of: collection, &context.pointee) { $0.replaceMarks() }
        }
        if !handle.writePlainly(key.pointee, position) { handle.writeInGeneral(key.pointee) }
    }

    // MARK: records of what is final

    @inline(__always)
    private func append(_ key: UnsafeMutablePointer<DraftedKey>, _ context: UnsafeMutablePointer<ExecutionContext>) {
        let entry = key.pointee.entry
        let handle = makeHandle(key, entry.key, context)
        let key = key.pointee
        handle.announce()
        if key.effect.isEmpty { return }
        if key.effect == [.clears, .sets], entry.kind == .bytes {
            var record = PlainRecord(handle.place)
            record.set(entry.inlineBytes, deadline: entry.hasDeadline ? entry.deadlineMilliseconds : nil)
            record.append(to: &context.pointee.records)
            return
        }
        handle.append(key)
    }
}

extension KeyHandle {
    /// The record of a draft whose entry stays.
    @inline(never)
    fileprivate func append(_ key: DraftedKey) {
        let deadline = key.entry.hasDeadline ? key.entry.deadlineMilliseconds : nil
        var record = PlainRecord(place)
        if key.effect.contains(.sets) {
            record.set(shownBytes(of: key.entry), deadline: deadline)
            return append(record)
        }
        let target = key.effect.contains(.clears) ? PatchTarget.empty : key.old.map { .settled($0.stamp) } ?? .empty
        if key.effect.contains(.adds), key.hasExactSum {
            var delta = Delta()
            let amount = context.pointee.draft.amount(of: key)
            delta.clears = key.effect.contains(.clears)
            delta.increment = Delta.Increment(start: nil, sum: amount, amount: amount)
            delta.lifetime = key.newDeadline.map { LifetimeChange(expireAt: $0) }
            if key.effect.contains(.patches) {
                delta.patches = Delta.NewPatches(
                    target: target, operations: context.pointee.draft.patchOperations(of: key))
            }
            RecordCodec.append(delta, place, to: &context.pointee.records)
            return
        }
        record.clears = key.effect.contains(.clears)
        if key.effect.contains(.adds) { record.increment(by: key.sum) }
        record.lifetime = key.newDeadline.map { LifetimeChange(expireAt: $0) }
        guard key.effect.contains(.patches) else { return append(record) }
        record.append(to: &context.pointee.records, hasPatches: true)
        RecordCodec.beginPatches(
            on: target, count: context.pointee.draft.patchCount(of: key), to: &context.pointee.records)
        context.pointee.draft.forEachPatch(of: key) { patch, bytes in
            RecordCodec.append(patch.kind, at: Int(patch.offset), bytes, to: &context.pointee.records)
        }
    }

    // MARK: the net effect as a single write

    /// The net effect on the entry that was there before, by the rule for plain records. False, and nothing changed, where
    /// the general rules are needed.
    fileprivate func writePlainly(_ key: DraftedKey, _ position: SlotPosition?) -> Bool {
        guard key.effect.isSubset(of: [.clears, .sets, .adds, .deadline]), !key.hasExactSum, !key.effect.isEmpty,
            !context.pointee.draftYields, key.mergeRule.isLatest,
            !partition.pointee.receiver.faults.contains(.composesAll)
        else { return false }
        var record = PlainRecord(place)
        guard key.effect.contains(.clears) else {
            if let entry = position?.entry, isOvertaken(entry) { return false }
            let fits =
                key.effect.contains(.adds)
                ? addIncrement(key.sum, setting: key.newDeadline, to: &record, position?.entry)
                : addLifetime(setting: key.newDeadline, to: &record, position?.entry)
            return fits && write(record, position)
        }
        if let entry = position?.entry, !key.effect.contains(.sets), beginsEpoch(deleting: entry) { return false }
        if let entry = position?.entry, !clearsPlainly(entry, &record) { return false }
        record.clears = true
        if key.effect.contains(.adds) { record.increment(by: key.sum) }
        record.lifetime = key.newDeadline.map { LifetimeChange(expireAt: $0) }
        guard key.effect.contains(.sets) else { return write(record, position) }
        record.set(
            shownBytes(of: key.entry), deadline: key.entry.hasDeadline ? key.entry.deadlineMilliseconds : nil)
        guard key.entry.kind == .shared else { return write(record, position) }
        key.entry.block.retain()
        if write(record, position, block: key.entry.block) { return true }
        key.entry.block.release()
        return false
    }

    fileprivate func writeInGeneral(_ key: DraftedKey) {
        if key.effect.isEmpty { return announce() }
        if compose(context.pointee.draft.operations(of: key), keepsEpoch: key.keepsEpoch) { return }
        // A number that the general rules cannot count with.
        let deadline = key.entry.hasDeadline ? key.entry.deadlineMilliseconds : nil
        compose([.set(key.entry.text, deadline.map { .at($0) } ?? .none)])
    }

    /// Of a plain value, valid until the context's text changes.
    private func shownBytes(of entry: Entry) -> ByteView {
        switch entry.kind {
        case .bytes, .general, .counter, .marked, .collection: return entry.inlineBytes
        case .shared: return entry.block.view
        case .integer:
            context.pointee.text.removeAll()
            context.pointee.text.append(decimal: entry.integer)
            return context.pointee.text.view
        }
    }
}
