/// Writes in a draft: the frame's own entry is changed in place, and the draft tracks the net effect.
import A2Base
import A2CIntrinsics
import A2CRDT

extension KeyHandle {
    /// Whether writes go into the draft instead of producing a record immediately.
    @inline(__always)
    var drafts: Bool {
        context.pointee.drafts && !partition.pointee.faults.contains(.severalRecords)
    }

    @inline(__always)
    var partitionDraft: PartitionDraft { PartitionDraft(partition: partition, context: context) }

    /// Sends the remaining writes of the frame into the draft. An operation that may write a cell twice calls this first.
    @inline(__always)
    public func openDraft() { context.pointee.drafts = true }

    /// Makes the values that this frame writes lose against concurrent writes of other nodes: see `CellBase.yields`.
    public func yieldToConcurrentWrites() {
        openDraft()
        context.pointee.draftYields = !isStandalone
    }

    /// The cell's slot, whether visible or not; nil if it has no entry. A cold string is loaded from the tier first.
    @inline(__always)
    var slot: SlotPosition? {
        guard let position = slotOrStub else { return nil }
        return loaded(position)
    }

    /// Like `slot`, but a cold string stays a stub. For callers that only replace or remove the value.
    @inline(__always)
    var slotOrStub: SlotPosition? { table.pointee.find(name, hash) }

    /// The slot to apply a peer's record to. A SET or DEL needs only the stamp of a cold string, unless its author may
    /// have missed an EXPIRE.
    @inline(__always)
    func slot(toMerge record: PlainRecord) -> SlotPosition? {
        guard let position = slotOrStub else { return nil }
        guard position.entry.kind == .cold else { return position }
        let isPlain = position.entry.isColdAndPlain || position.entry.stamp <= partition.pointee.settleCut
        return record.isSetOrDelete && isPlain ? position : loaded(position)
    }

    // MARK: the frame's entry

    /// Puts a drafted entry of this shape into the key's slot, and returns the key's number in the draft. The caller
    /// writes the value's bytes. The entry from before the frame is kept.
    func draft(_ position: SlotPosition?, _ kind: Entry.Kind, valueLength: Int, deadline: Int64?) -> UInt32 {
        _ = partition.pointee.stampForWrite(&context.pointee)
        guard let position else {
            let entry = newEntry(
                kind: kind, valueLength: valueLength, deadline: deadline, access: context.pointee.access.initialWord)
            partition.pointee.hang(entry, table, hash)
            return note(entry, old: nil)
        }
        let present = position.entry
        if present.isDrafted { return redraft(at: position, kind: kind, valueLength: valueLength, deadline: deadline) }
        let entry = newEntry(
            kind: kind, valueLength: valueLength, deadline: deadline, access: accessWord(after: present))
        if present.isGone { table.pointee.countGone(present, -1) }
        partition.pointee.countDeadline(table, hash, from: present.hasDeadline, to: deadline)
        position.point(at: entry)
        return note(entry, old: present)
    }

    private func redraft(
        at position: SlotPosition, kind: Entry.Kind, valueLength: Int, deadline: Int64?
    ) -> UInt32 {
        let present = position.entry
        let number = present.draftNumber
        let key = context.pointee.draft.keys[number]
        table.pointee.setGone(present, false)
        if key.pointee.old?.address == present.address {
            present.isDrafted = false
            present.stamp = key.pointee.oldStamp
            let entry = newEntry(
                kind: kind, valueLength: valueLength, deadline: deadline, access: accessWord(after: present))
            partition.pointee.countDeadline(table, hash, from: present.hasDeadline, to: deadline)
            position.point(at: entry)
            entry.isDrafted = true
            entry.draftNumber = number
            key.pointee.entry = entry
        } else {
            // `shape` updates the draft if it moves the entry.
            _ = shape(position, kind: kind, valueLength: valueLength, deadline: deadline, stamp: present.stamp)
        }
        return number
    }

    private func newEntry(kind: Entry.Kind, valueLength: Int, deadline: Int64?, access: UInt32) -> Entry {
        partition.pointee.allocate(
            kind: kind, key: name, valueLength: valueLength, deadline: deadline, stamp: .zero, access: access)
    }

    private func accessWord(after entry: Entry) -> UInt32 {
        if context.pointee.leavesAccessAlone { return entry.access }
        return context.pointee.access.touched(entry.access, &context.pointee.random)
    }

    private func note(_ entry: Entry, old: Entry?) -> UInt32 {
        let key = DraftedKey(hash: hash, table: table, database: database, entry: entry, old: old)
        let number = partitionDraft.append(key, in: collection)
        entry.isDrafted = true
        entry.draftNumber = number
        return number
    }

    func draftedEntry(_ number: UInt32) -> Entry { context.pointee.draft.keys[number].pointee.entry }

    /// Drafts a copy of the current value, for modification.
    private func draftCopy(_ position: SlotPosition, deadline: Int64?) -> UInt32 {
        let present = position.entry
        if present.isDrafted { return present.draftNumber }
        let number: UInt32
        // The old entry is not moved, so views of its value stay valid.
        switch value(of: present) {
        case .integer(let integer):
            number = draft(position, .integer, valueLength: 8, deadline: deadline)
            draftedEntry(number).integer = integer
        case .shared(let block):
            block.retain()
            number = draft(position, block, deadline: deadline)
        case .bytes(let view) where view.count >= Limits.sharedValueBytesMin:
            number = draft(position, InPlaceString(self)?.takeDraftBlock() ?? .copying(view), deadline: deadline)
        case .bytes(let view):
            number = draft(position, .bytes, valueLength: view.count, deadline: deadline)
            a2_memory_copy(draftedEntry(number).valueAddress, view.start, view.count)
        case .missing, .wrongType: preconditionFailure("a copy of a string that is none")
        }
        draftedEntry(number).isRaw = present.isRaw
        return number
    }

    /// Drafts an entry that holds `block`, and returns the key's number in the draft. The caller's reference to the
    /// block passes to the entry.
    private func draft(_ position: SlotPosition?, _ block: CountedBlock, deadline: Int64?) -> UInt32 {
        let number = draft(position, .shared, valueLength: 8, deadline: deadline)
        draftedEntry(number).block = block
        partition.pointee.ownedBytes += block.footprintBytes
        return number
    }

    // MARK: SET and DEL

    func draftSet(_ value: NewValue, _ change: DeadlineChange) {
        let deadline: Int64? =
            switch change {
            case .none: nil
            case .keep: deadlineMilliseconds
            case .at(let milliseconds): milliseconds
            }
        let view = value.view
        let number: UInt32
        if let block = value.block {
            number = draft(slotOrStub, block, deadline: deadline)
        } else if view.count >= Limits.sharedValueBytesMin {
            number = draft(slotOrStub, .copying(view), deadline: deadline)
        } else {
            number = draft(slotOrStub, .bytes, valueLength: view.count, deadline: deadline)
            a2_memory_copy(draftedEntry(number).valueAddress, view.start, view.count)
        }
        context.pointee.draft.keys[number].pointee.set()
    }

    /// Sets an element with a merge rule other than SET's. Plain records cannot express that, so this opens a draft.
    func draftSet(_ value: NewValue, merging rule: DraftedKey.MergeRule) {
        openDraft()
        draftSet(value, .none)
        guard let entry = slot?.entry else { preconditionFailure("a drafted key without a slot") }
        context.pointee.draft.keys[entry.draftNumber].pointee.mergeRule = rule
    }

    /// Deletes an existing key. Its entry stays in the slot, flagged as gone.
    func draftDelete(_ position: SlotPosition) {
        _ = partition.pointee.stampForWrite(&context.pointee)
        let entry = position.entry
        let number: UInt32
        if entry.isDrafted {
            number = entry.draftNumber
        } else {
            let stamp = entry.stamp
            number = note(entry, old: entry)
            context.pointee.draft.keys[number].pointee.oldStamp = stamp
        }
        table.pointee.setGone(entry, true)
        context.pointee.draft.keys[number].pointee.clear()
    }

    // MARK: INCR

    func draftIncrement(by amount: Int64) throws(IncrementFailure) -> Int64 {
        let live = liveEntry()
        let (sum, overflow) = try integer(of: live).addingReportingOverflow(amount)
        if overflow { throw .overflow }
        let number: UInt32
        if let entry = live?.entry, entry.isDrafted, entry.kind == .integer {
            number = entry.draftNumber
            noteAccess(entry)
        } else {
            number = draft(live ?? slot, .integer, valueLength: 8, deadline: deadline(of: live))
        }
        draftedEntry(number).integer = sum
        context.pointee.draft.add(amount, to: number, creates: live == nil)
        return sum
    }

    /// INCRBYFLOAT; `text` is the sum as Redis writes it.
    func draftIncrementFloat(to text: [UInt8]) {
        let live = liveEntry()
        let present = live.flatMap { bytes(of: value(of: $0.entry)) } ?? ByteView("0")
        // The new value is computed as in Redis; the exact difference from the old one is replicated.
        let old = Amount(rounding: present)
        let new = text.withView { Amount(decimal: $0) }
        let number = draft(live ?? slot, .bytes, valueLength: text.count, deadline: deadline(of: live))
        text.withView { a2_memory_copy(draftedEntry(number).valueAddress, $0.start, $0.count) }
        // As an increment, an integer beyond Int64 would read as the Int64 limit.
        if let old, let new, new.integer != nil || !new.isWhole {
            context.pointee.draft.add(new - old, to: number, creates: live == nil)
        } else {
            context.pointee.draft.keys[number].pointee.set()
            claimOverwrite()
        }
    }

    // MARK: APPEND, SETRANGE, SETBIT

    /// Changes `bytes.count` bytes, or a bit, of the value. Returns the value's length.
    func draftPatch(_ kind: PatchKind, at offset: Int, _ bytes: ByteView) -> Int {
        let live = liveEntry()
        let present = live.map { $0.entry.valueLength(at: nowMilliseconds) } ?? 0
        let number: UInt32
        if let live {
            number = draftCopy(live, deadline: deadline(of: live))
        } else {
            number = draft(slot, .bytes, valueLength: 0, deadline: nil)
        }
        let end =
            switch kind {
            case .append: present + bytes.count
            case .overwrite: offset + bytes.count
            case .clearBit, .setBit: offset >> 3 + 1
            case .raise, .replace, .overwriteBits: preconditionFailure("\(kind) is not drafted by its place")
            }
        guard let position = live ?? slot else { preconditionFailure("a drafted key without a slot") }
        let changed = end - (kind == .setBit || kind == .clearBit ? 1 : bytes.count)..<end
        // With peers, the commit needs the old value as the base of the patch.
        let inPlace = isStandalone ? context.pointee.draft.patchInPlace(changed, of: number) : nil
        let value = inPlace ?? extend(position, to: max(present, end))
        let mask = UInt8(0x80) >> UInt8(offset & 7)
        switch kind {
        case .append: a2_memory_copy(value + present, bytes.start, bytes.count)
        case .overwrite: a2_memory_copy(value + offset, bytes.start, bytes.count)
        case .clearBit: value[offset >> 3] &= ~mask
        case .setBit: value[offset >> 3] |= mask
        case .raise, .replace, .overwriteBits: break
        }
        // APPEND to a missing key stores the value as SET would.
        if live == nil, kind == .append { draftedEntry(number).isRaw = false }
        context.pointee.draft.patch(number, kind, at: offset, bytes, creates: live == nil)
        return max(present, end)
    }

    /// PFADD.
    func draftRaise(_ registers: ByteView) {
        let live = liveEntry()
        var value = live.flatMap { bytes(of: self.value(of: $0.entry)) }?.array ?? []
        PatchOperation.raise(registers.array).apply(to: &value)
        let number = draft(live ?? slot, .bytes, valueLength: value.count, deadline: deadline(of: live))
        value.withView { a2_memory_copy(draftedEntry(number).valueAddress, $0.start, $0.count) }
        draftedEntry(number).isRaw = true
        context.pointee.draft.patch(number, .raise, at: 0, registers, creates: live == nil)
    }

    /// Drafts an unchanged copy of the entry.
    func draftCopy(_ position: SlotPosition) { _ = draftCopy(position, deadline: deadline(of: position)) }

    // MARK: EXPIRE and PERSIST

    /// Drafts a new deadline, or its removal for nil. The key must exist.
    func draftDeadline(_ milliseconds: Int64?, _ position: SlotPosition) {
        let number: UInt32
        if position.entry.isDrafted {
            number = position.entry.draftNumber
            if let milliseconds, position.entry.hasDeadline {
                setDeadline(position.entry, milliseconds)
            } else if milliseconds != nil || position.entry.hasDeadline {
                relocate(position, deadline: milliseconds, stamp: position.entry.stamp)
            }
        } else {
            number = draftCopy(position, deadline: milliseconds)
        }
        context.pointee.draft.keys[number].pointee.setDeadline()
    }
}
