/// Local writes of one key: SET, DEL, INCR, EXPIRE and PERSIST.
///
/// SET, DEL and INCR build a `PlainRecord`, apply it with the same function that peers use, and append it to the frame.
/// Other cases take the general path, `compose`. If several writes share a frame, they go into the draft.
import A2Base
import A2CIntrinsics
import A2CRDT

/// The value for a SET.
public enum NewValue {
    case bytes(ByteView)
    /// A block whose reference passes to the key.
    case block(CountedBlock)

    @inline(__always)
    var view: ByteView {
        switch self {
        case .bytes(let view): view
        case .block(let block): block.view
        }
    }

    @inline(__always)
    var block: CountedBlock? {
        switch self {
        case .bytes: nil
        case .block(let block): block
        }
    }
}

/// How a key's deadline changes when its value is set.
public enum DeadlineChange {
    case none
    case keep
    case at(milliseconds: Int64)
}

public enum IncrementFailure: Error {
    case wrongType
    case notANumber
    case overflow
}

extension KeyHandle {
    @inline(__always)
    func canUseFastPath(_ position: SlotPosition?) -> Bool {
        guard isStandalone else { return false }
        guard let entry = position?.entry else { return true }
        return !entry.isUnsettled && !isOvertaken(entry)
    }

    /// The key's slot for a local write. It may hold a stub, or an expired entry, which a standalone node frees here if
    /// it can.
    @inline(__always)
    private func writtenPosition() -> SlotPosition? {
        guard let position = slotOrStub else { return nil }
        return isStandalone && position.entry.mayBeHidden ? visible(position, loads: false) ?? slotOrStub : position
    }

    /// Whether the write's stamp is past the key's deadline, because the key has expired or stamps run ahead of the
    /// clock. A receiver would let the change outlive the key, so the record must carry the whole value.
    @inline(__always)
    func isOvertaken(_ entry: Entry) -> Bool {
        entry.hasDeadline
            && entry.deadlineMilliseconds
                <= partition.pointee.causal.nextStamp(at: context.pointee.wallMilliseconds).unixMilliseconds
    }

    /// Applies a local write. Returns false if the general path is needed, which then uses the same stamp.
    @inline(__always)
    func write(_ record: PlainRecord, _ position: SlotPosition?, block: CountedBlock? = nil) -> Bool {
        let stamp = partition.pointee.stampForWrite(&context.pointee)
        guard partition.writesPlainRecords,
            apply(record, stamp: stamp, author: SeenAll(), position: position, block: block)
        else {
            return false
        }
        announceChange()
        append(record)
        return true
    }

    @inline(__always)
    func append(_ record: PlainRecord) {
        if omitsRecord(valueBytes: record.value.count) { return }
        record.append(to: &context.pointee.records)
    }

    /// Whether the record is left out of the frame, to avoid copying a large value that no log and no peer would read.
    /// Sets `hasOmittedRecord` if so.
    @inline(__always)
    func omitsRecord(valueBytes: Int) -> Bool {
        guard valueBytes > Limits.backlogFrameBytesMax, !context.pointee.keepsLargeRecords,
            isStandalone
        else { return false }
        context.pointee.hasOmittedRecord = true
        return true
    }

    /// Whether a local clear fits a plain record. Adds the required resets to `record`.
    @inline(always)
    func clearsPlainly(_ entry: Entry, _ record: inout PlainRecord) -> Bool {
        guard entry.isUnsettled, entry.kind != .marked else { return true }
        guard entry.kind == .counter, !isStandalone, !isOvertaken(entry) else { return false }
        return entry.stamp <= partition.pointee.settleCut || record.addResets(of: CompactCounter(entry))
    }

    /// Whether this plain value is a HyperLogLog to which a peer may be adding; see `Cell.epoch`.
    @inline(__always)
    func beginsEpoch(deleting entry: Entry) -> Bool {
        !isStandalone && collection == nil && entry.isHyperLogLog
    }

    /// SET: replaces everything observed with the new value.
    @inline(__always)
    public func set(_ value: NewValue, deadline change: DeadlineChange = .none) {
        let change = partition.pointee.collections.isEmpty ? change : replaceCollections(change)
        if drafts { return draftSet(value, change) }
        let deadline: Int64? =
            switch change {
            case .none: nil
            case .at(let milliseconds): milliseconds
            case .keep: deadlineMilliseconds
            }
        let position = writtenPosition()
        var record = PlainRecord(place)
        record.set(value.view, deadline: deadline)
        if let entry = position?.entry, !clearsPlainly(entry, &record) { return generalSet(value, deadline) }
        if !write(record, position, block: value.block) { generalSet(value, deadline) }
    }

    /// DEL: removes everything observed. Returns whether the key existed.
    @discardableResult
    public func delete() -> Bool {
        if mayBeClaimed { noteTakeOfKey() }
        let wasCollection = !partition.pointee.collections.isEmpty && deleteCollections()
        guard let position = liveEntryOrStub() else { return wasCollection }
        if drafts {
            draftDelete(position)
            return true
        }
        var record = PlainRecord(place)
        record.clears = true
        if beginsEpoch(deleting: position.entry) || !clearsPlainly(position.entry, &record) || !write(record, position)
        {
            compose([.clear])
        }
        return true
    }

    /// INCRBY. Concurrent increments on other nodes add up.
    @inline(__always)
    public func increment(by amount: Int64) throws(IncrementFailure) -> Int64 {
        if isCollection { throw .wrongType }
        deleteLosers()
        if drafts { return try draftIncrement(by: amount) }
        let position = writtenPosition()
        var record = PlainRecord(place)
        var present: Int64 = 0
        if let entry = position?.entry {
            if isOvertaken(entry) { return try generalIncrement(by: amount) }
            switch entry.kind {
            case .integer: present = entry.integer
            case .counter: present = entry.counterShown
            case .bytes:
                guard let number = entry.inlineBytes.canonicalInteger else { throw .notANumber }
                present = number
            case .shared: throw .notANumber
            case .cold: return try incrementCold(by: amount)
            case .general, .marked, .collection: return try generalIncrement(by: amount)
            }
        }
        let (sum, overflow) = present.addingReportingOverflow(amount)
        if overflow { throw .overflow }
        guard record.addIncrement(amount, position?.entry, partition), write(record, position) else {
            return try generalIncrement(by: amount)
        }
        return sum
    }

    @inline(never)
    private func incrementCold(by amount: Int64) throws(IncrementFailure) -> Int64 {
        if let position = slotOrStub { _ = loaded(position) }
        return try increment(by: amount)
    }

    /// Gives the key an entry of this shape and stamp, reusing the old one if it fits. The caller writes the value's
    /// bytes.
    @inline(__always)
    func shape(
        _ position: SlotPosition?, kind: Entry.Kind, valueLength: Int, deadline: Int64?, stamp: Stamp
    ) -> Entry {
        if let position {
            let entry = position.entry
            let needed = Entry.bytesNeeded(key: name.count, value: valueLength, deadline: deadline != nil)
            if entry.hasDeadline == (deadline != nil), !entry.isGone, !Partition.ownsMemory(entry), kind.rawValue < 2,
                Arena.roundedUp(needed) == Arena.roundedUp(entry.allocatedBytes)
            {
                entry.reshape(kind: kind, valueLength: valueLength)
                entry.stamp = stamp
                noteAccess(entry)
                if let deadline { setDeadline(entry, deadline) }
                return entry
            }
            return replace(at: position, kind: kind, valueLength: valueLength, deadline: deadline, stamp: stamp)
        }
        let entry = partition.pointee.allocate(
            kind: kind, key: name, valueLength: valueLength, deadline: deadline, stamp: stamp,
            access: context.pointee.access.initialWord)
        partition.pointee.insert(entry, table, hash)
        return entry
    }

    @inline(never)
    private func replace(
        at position: SlotPosition, kind: Entry.Kind, valueLength: Int, deadline: Int64?, stamp: Stamp
    ) -> Entry {
        let old = position.entry
        noteAccess(old)
        let entry = partition.pointee.allocate(
            kind: kind, key: name, valueLength: valueLength, deadline: deadline, stamp: stamp, access: old.access)
        take(entry, position, deadline)
        partition.pointee.free(old)
        return entry
    }

    /// Replaces the key's entry: `headBytes` for the caller to write, then `text`, which may point into the old one.
    func move(
        _ text: ByteView, to kind: Entry.Kind, after headBytes: Int, _ position: SlotPosition?, deadline: Int64?,
        stamp: Stamp
    ) -> Entry {
        let old = position?.entry
        let entry = partition.pointee.allocate(
            kind: kind, key: name, valueLength: headBytes + text.count, deadline: deadline, stamp: stamp,
            access: old?.access ?? context.pointee.access.initialWord)
        a2_memory_copy(entry.valueAddress + headBytes, text.start, text.count)
        guard let position, let old else {
            partition.pointee.insert(entry, table, hash)
            return entry
        }
        entry.isRaw = old.isRaw
        noteAccess(entry)
        take(entry, position, deadline)
        partition.pointee.free(old)
        return entry
    }

    /// Replaces the slot's entry and carries over its bookkeeping.
    private func take(_ entry: Entry, _ position: SlotPosition, _ deadline: Int64?) {
        let old = position.entry
        entry.waits = old.waits
        if old.isGone {
            table.pointee.countGone(old, -1)
            // The old entry may have been flagged as gone because a collection under the same key hid it.
            noteNeighbours()
        }
        partition.pointee.countDeadline(table, hash, from: old.hasDeadline, to: deadline)
        position.point(at: entry)
        guard old.isDrafted else { return }
        entry.isDrafted = true
        context.pointee.draft.keys[old.draftNumber].pointee.entry = entry
    }

    @inline(__always)
    func setDeadline(_ entry: Entry, _ deadline: Int64) {
        entry.deadlineMilliseconds = deadline
        partition.pointee.noteDeadline(deadline, hash: hash, in: collection)
    }

    /// EXPIREAT. The key must exist, and the time must be in the future.
    public func setDeadline(milliseconds: Int64) { changeDeadline(to: milliseconds) }

    /// PERSIST. Returns whether there was a deadline.
    public func persist() -> Bool {
        // Test the visible deadline. An entry with history stores its first deadline, which the surviving writes may
        // have outlived.
        guard deadlineMilliseconds != nil else { return false }
        changeDeadline(to: nil)
        return true
    }

    private func changeDeadline(to deadline: Int64?) {
        let recorded = deadline ?? Lifetime.never
        guard let position = liveEntry() else { return setCollectionDeadline(recorded) }
        deleteLosers()
        if drafts { return draftDeadline(deadline, position) }
        var record = PlainRecord(place)
        guard canUseFastPath(position) else {
            // With peers the lifetime mark stays until it settles.
            let isWritten =
                !isOvertaken(position.entry) && record.addLifetime(setting: recorded, position.entry, partition)
                && write(record, position)
            if !isWritten { generalDeadline(recorded == Lifetime.never ? nil : recorded) }
            return
        }
        announce()
        record.lifetime = LifetimeChange(expireAt: recorded)
        append(record)
        let stamp = partition.pointee.stampForWrite(&context.pointee)
        guard let deadline, position.entry.hasDeadline else {
            return relocate(position, deadline: deadline, stamp: stamp)
        }
        setDeadline(position.entry, deadline)
        position.entry.stamp = stamp
    }

    /// Moves the same value into an entry with or without room for a deadline.
    func relocate(_ position: SlotPosition, deadline: Int64?, stamp: Stamp) {
        let old = position.entry
        let length = old.storedValueLength
        let entry = partition.pointee.allocate(
            kind: old.kind, key: name, valueLength: length, deadline: deadline, stamp: stamp, access: old.access)
        entry.isRaw = old.isRaw
        a2_memory_copy(entry.valueAddress, old.valueAddress, length)
        take(entry, position, deadline)
        partition.pointee.freeShell(old)
    }
}

extension Entry {
    @inline(__always)
    var isHyperLogLog: Bool {
        switch kind {
        case .bytes: HyperLogLog.form(of: inlineBytes) != nil
        case .marked: HyperLogLog.form(of: markedText) != nil
        case .shared: HyperLogLog.form(of: block.view) != nil
        case .cold: Stub(self).flags & Stub.flagHyperLogLog != 0
        case .integer, .counter, .general, .collection: false
        }
    }
}
