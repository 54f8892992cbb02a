/// Commits a draft: writes one record, the net effect, for each key that the frame has written.
///
/// If the drafted entry is already the key's final state, it stays and gets the frame's stamp. Otherwise the old entry
/// is restored and the net effect is applied to it as a single write.
import A2Base
import A2CIntrinsics
import A2CRDT

extension PartitionDraft {
    /// Writes the records that wait for the end of a frame: this partition's part of the draft, then the lifetime marks of
    /// collections.
    @inline(__always)
    func finishRecords() {
        if context.pointee.drafts { commit() }
        for index in partition.pointee.collections.touched.indices {
            let collection = partition.pointee.collections.touched[index]
            if partition.pointee.isStandalone, !collection.pointee.mayHaveMarks, collection.pointee.draftedDeadline == 0
            {
                continue
            }
            if collection.pointee.writes == .none { continue }
            collection.withLifetime(partition, context) { $0.writeRecord() }
        }
        partition.pointee.noteWrittenKeys(context.pointee.records.view)
    }

    @inline(never)
    private func commit() {
        if context.pointee.draft.isEmpty { return }
        let leavesAccessAlone = context.pointee.leavesAccessAlone
        // These writes are final, and do not count as an access of a key.
        context.pointee.drafts = false
        context.pointee.leavesAccessAlone = true
        commitFlushes()
        if !partition.pointee.collections.isEmpty { noteNeighboursOfDrafted() }
        commitKeys(partition.pointee.draftedKeys.first)
        for collection in partition.pointee.collections.touched {
            commitKeys(collection.pointee.draftedCells.first)
            collection.pointee.draftedCells = Chain()
        }
        partition.pointee.draftedKeys = Chain()
        context.pointee.drafts = true
        context.pointee.leavesAccessAlone = leavesAccessAlone
    }

    /// Updates the type conflicts of the keys that the frame has written, because such a key may also hold a
    /// collection.
    private func noteNeighboursOfDrafted() {
        var number = partition.pointee.draftedKeys.first
        while number != Chain.end {
            let key = keys[number].pointee
            number = keys.next(number)
            if key.isDropped { continue }
            partition.pointee.noteNeighbours(Int(key.database), key.entry.key, key.hash)
        }
    }

    private func commitKeys(_ first: UInt32) {
        var number = first
        // Prefetch upcoming keys in two stages: first their `DraftedKey`, then their entries.
        var near = number
        for _ in 0..<2 { advance(&near) }
        var far = near
        for _ in 0..<4 { advance(&far) }
        while number != Chain.end {
            if far != Chain.end { a2_prefetch_write(keys[far]) }
            if near != Chain.end { prefetchEntries(keys[near]) }
            advance(&far)
            advance(&near)
            let next = keys.next(number)
            commit(number)
            number = next
        }
    }

    @inline(__always)
    private func advance(_ number: inout UInt32) {
        if number != Chain.end { number = keys.next(number) }
    }

    @inline(__always)
    private func prefetchEntries(_ key: UnsafeMutablePointer<DraftedKey>) {
        a2_prefetch_write(key.pointee.entry.address)
        if let old = key.pointee.old { a2_prefetch_write(old.address) }
    }

    private func commit(_ number: UInt32) {
        let key = keys[number]
        if key.pointee.isDropped { return }
        if key.pointee.entry.isGone { return commitDelete(key) }
        if !context.pointee.draftYields, key.pointee.mergeRule.isLatest, isFinal(key.pointee) {
            append(key)
            keep(key)
            return
        }
        let entry = key.pointee.entry
        let position = putBack(key)
        position?.entry.access = entry.access
        // The name points into the drafted entry, which is freed last.
        let handle = makeHandle(key, entry.key)
        key.pointee.write(to: handle, position)
        if entry.isRaw, let written = handle.slot?.entry, written.kind == .bytes || written.kind == .marked {
            written.isRaw = true
        }
        if entry.kind == .shared, key.pointee.effect.isSubset(of: [.patches, .deadline]) {
            InPlaceString(handle)?.keepForNextDraft(entry.block)
        }
        partition.pointee.free(entry)
    }

    private func makeHandle(
        _ key: UnsafeMutablePointer<DraftedKey>, _ name: ByteView
    ) -> KeyHandle {
        KeyHandle(
            partition: partition, context: context, database: Int(key.pointee.database),
            collection: partition.pointee.collection(of: key.pointee.table), hash: key.pointee.hash, name: name)
    }

    /// Whether the drafted entry is the key's final state. That holds on a standalone node, and with peers if a value
    /// replaces one without history.
    @inline(__always)
    private func isFinal(_ key: DraftedKey) -> Bool {
        if partition.pointee.holdsAhead || partition.pointee.faults.contains(.composesAll) { return false }
        if let old = key.old, old.isUnsettled {
            guard old.kind == .counter, old.stamp <= partition.pointee.settleCut else { return false }
            return key.effect.contains(.sets)
        }
        if key.effect.contains(.sets) || key.effect.isEmpty { return true }
        guard partition.pointee.isStandalone else { return false }
        // The drafted entry is not final if the frame's stamp is past the old deadline; see `KeyHandle.isOvertaken`.
        guard let old = key.old, old.hasDeadline, !key.effect.contains(.clears) else { return true }
        return old.deadlineMilliseconds > partition.pointee.draftStamp.unixMilliseconds
    }

    /// Keeps the drafted entry under the frame's stamp, and frees the old one.
    @inline(__always)
    private func keep(_ key: UnsafeMutablePointer<DraftedKey>) {
        let entry = key.pointee.entry
        entry.isDrafted = false
        entry.stamp = partition.pointee.draftStamp
        guard let old = key.pointee.old else {
            return partition.pointee.resurrectedKeys.noteInsert(partition.pointee.draftStamp)
        }
        // Without an effect there is no record, so the key keeps its stamp.
        if key.pointee.effect.isEmpty { entry.stamp = old.stamp }
        entry.waits = old.waits
        partition.pointee.free(old)
    }

    /// Restores the entry from before the frame, and returns its slot; nil if there was no such entry.
    func putBack(_ key: UnsafeMutablePointer<DraftedKey>) -> SlotPosition? {
        let entry = key.pointee.entry
        let table = key.pointee.table
        guard let position = table.pointee.find(key.pointee.hash, where: { $0.address == entry.address }) else {
            preconditionFailure("a drafted key without a slot")
        }
        if let collection = partition.pointee.collection(of: table) {
            collection.leaveOrder(entry, key.pointee.hash, &partition.pointee.ownedBytes)
        }
        table.pointee.setGone(entry, false)
        guard let old = key.pointee.old else {
            if entry.hasDeadline { table.pointee.volatileCount -= 1 }
            table.pointee.remove(position, key.pointee.hash, &partition.pointee.arena)
            return nil
        }
        if old.address == entry.address {
            old.isDrafted = false
            old.stamp = key.pointee.oldStamp
            return position
        }
        if entry.hasDeadline != old.hasDeadline { table.pointee.volatileCount += old.hasDeadline ? 1 : -1 }
        if old.isGone { table.pointee.countGone(old, 1) }
        if old.kind == .shared { context.pointee.draft.restoreBlock(of: old) }
        position.point(at: old)
        return position
    }

    private func commitDelete(
        _ key: UnsafeMutablePointer<DraftedKey>
    ) {
        let entry = key.pointee.entry
        let hasElements = partition.pointee.collection(of: key.pointee.table).map { $0.count > 0 } ?? false
        let position = putBack(key)
        let wasMadeHere = key.pointee.old?.address != entry.address
        defer { if wasMadeHere { partition.pointee.free(entry) } }
        // A key that the frame created and removed matters only to watching clients.
        if wasMadeHere { makeHandle(key, entry.key).announce() }
        guard let position else { return }
        // Copy the name, because its entry is about to be freed.
        context.pointee.name.removeAll()
        context.pointee.name.append(position.entry.key)
        let handle = makeHandle(key, context.pointee.name.view)
        if hasElements, handle.name.isEmpty, handle.place.part == .deadline, let collection = handle.collection {
            return collection.withLifetime(partition, context) { $0.replaceMarks() }
        }
        key.pointee.write(to: handle, position)
    }

    // MARK: records of the final state

    @inline(__always)
    private func append(_ key: UnsafeMutablePointer<DraftedKey>) {
        let entry = key.pointee.entry
        let handle = makeHandle(key, entry.key)
        let key = key.pointee
        handle.announce()
        if key.effect.isEmpty { return }
        if key.effect == [.clears, .sets], entry.kind == .bytes {
            var record = PlainRecord(handle.place)
            record.set(entry.inlineBytes, deadline: entry.effectiveDeadline)
            record.append(to: &context.pointee.records)
            return
        }
        key.appendRecord(for: handle)
    }
}

extension DraftedKey {
    /// Appends the record for a key whose drafted entry is kept as its final state.
    @inline(never)
    fileprivate func appendRecord(for handle: KeyHandle) {
        let deadline = entry.effectiveDeadline
        var record = PlainRecord(handle.place)
        if effect.contains(.sets) {
            record.set(handle.bytes(of: handle.value(of: entry)) ?? .empty, deadline: deadline)
            return handle.append(record)
        }
        let target = effect.contains(.clears) ? PatchTarget.empty : old.map { .settled($0.stamp) } ?? .empty
        if effect.contains(.adds), hasExactSum {
            var delta = Delta()
            let amount = handle.context.pointee.draft.amount(of: self)
            delta.clears = effect.contains(.clears)
            delta.increment = Delta.Increment(start: nil, sum: amount, amount: amount)
            delta.lifetime = newDeadline.map { LifetimeChange(expireAt: $0) }
            if effect.contains(.patches) {
                delta.patches = Delta.NewPatches(
                    target: target, operations: handle.context.pointee.draft.patchOperations(of: self))
            }
            RecordCodec.append(delta, handle.place, to: &handle.context.pointee.records)
            return
        }
        record.clears = effect.contains(.clears)
        if effect.contains(.adds) { record.increment(by: sum) }
        record.lifetime = newDeadline.map { LifetimeChange(expireAt: $0) }
        guard effect.contains(.patches) else { return handle.append(record) }
        record.append(to: &handle.context.pointee.records, hasPatches: true)
        RecordCodec.beginPatches(
            on: target, count: handle.context.pointee.draft.patchCount(of: self), to: &handle.context.pointee.records)
        handle.context.pointee.draft.forEachPatch(of: self) { patch, bytes in
            RecordCodec.append(patch.kind, at: Int(patch.offset), bytes, to: &handle.context.pointee.records)
        }
    }

    /// Applies the net effect, as a single write, to the entry from before the frame.
    @inline(__always)
    fileprivate func write(to handle: KeyHandle, _ position: SlotPosition?) {
        if let position, !effect.isSubset(of: [.clears, .sets]) { _ = handle.loaded(position) }
        if !writePlainly(to: handle, position) { writeInGeneral(to: handle) }
    }

    /// Applies the net effect to the old entry as a plain record. Returns false, and changes nothing, if the general
    /// path is needed.
    private func writePlainly(to handle: KeyHandle, _ position: SlotPosition?) -> Bool {
        guard effect.isSubset(of: [.clears, .sets, .adds, .deadline]), !hasExactSum, !effect.isEmpty,
            !handle.context.pointee.draftYields, mergeRule.isLatest,
            !handle.partition.pointee.faults.contains(.composesAll)
        else { return false }
        var record = PlainRecord(handle.place)
        guard effect.contains(.clears) else {
            if let old = position?.entry, handle.isOvertaken(old) { return false }
            let fits =
                effect.contains(.adds)
                ? record.addIncrement(sum, setting: newDeadline, position?.entry, handle.partition)
                : record.addLifetime(setting: newDeadline, position?.entry, handle.partition)
            return fits && handle.write(record, position)
        }
        if let old = position?.entry, !effect.contains(.sets), handle.beginsEpoch(deleting: old) { return false }
        if let old = position?.entry, !handle.clearsPlainly(old, &record) { return false }
        record.clears = true
        if effect.contains(.adds) { record.increment(by: sum) }
        record.lifetime = newDeadline.map { LifetimeChange(expireAt: $0) }
        guard effect.contains(.sets) else { return handle.write(record, position) }
        record.set(
            handle.bytes(of: handle.value(of: entry)) ?? .empty, deadline: entry.effectiveDeadline)
        guard entry.kind == .shared else { return handle.write(record, position) }
        entry.block.retain()
        if handle.write(record, position, block: entry.block) { return true }
        entry.block.release()
        return false
    }

    private func writeInGeneral(to handle: KeyHandle) {
        if effect.isEmpty { return handle.announce() }
        if handle.compose(handle.context.pointee.draft.operations(of: self), keepsEpoch: keepsEpoch) { return }
        // The general path cannot increment this number, so write the result as a SET.
        let deadline = entry.effectiveDeadline
        handle.compose([.set(entry.text, deadline.map { .at($0) } ?? .none)])
    }
}
