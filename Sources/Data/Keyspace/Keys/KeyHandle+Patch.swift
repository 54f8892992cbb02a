/// Partial updates of a string: APPEND, SETRANGE, SETBIT, BITFIELD, PFADD.
///
/// Each is a patch, so concurrent changes of disjoint parts in two regions both survive.
import A2Base
import A2CIntrinsics
import A2CRDT

extension KeyHandle {
    /// The string's length, where `peek` would first have to build the value again; see `LatePatches`.
    public var lengthUnderLateAppends: Int? {
        guard !drafts, let entry = slotOrStub?.entry, entry.kind == .general, !hasRival else { return nil }
        return entry.general.takeUnretainedValue().lengthUnderLateAppends
    }

    /// APPEND. Returns the new length; the caller has checked the limit.
    public func append(_ suffix: ByteView) -> Int {
        deleteLosers()
        if drafts, !suffix.isEmpty { return draftPatch(.append, at: 0, suffix) }
        guard let position = liveEntry() else {
            if !canUseFastPath(nil), !suffix.isEmpty { return generalPatch(.append(suffix.array)) }
            set(.bytes(suffix))
            return suffix.count
        }
        let length = position.entry.valueLength(at: nowMilliseconds)
        if suffix.isEmpty {
            // The value does not change, but Redis counts a write and converts it to the raw encoding.
            if drafts { draftCopy(position) } else { announce() }
            takeOutOfCompactEncoding(position, length)
            return length
        }
        guard canUseFastPath(position) else { return generalPatch(.append(suffix.array)) }
        recordPatch(.append, on: position, at: length, suffix)
        let value = extend(position, to: length + suffix.count)
        a2_memory_copy(value + length, suffix.start, suffix.count)
        return length + suffix.count
    }

    /// An estimate of the bytes that a patch allocates for copies of a large string, whose new length is `length`; 0 if
    /// it needs no large copy.
    ///
    /// With peers, the string is kept as a base and as its visible value until it has settled, which copies it again.
    public func copiedBytes(ofPatchTo length: Int) -> Int {
        guard let entry = slotOrStub?.entry else { return 0 }
        guard entry.kind == .shared else {
            return entry.kind == .general && (drafts || length > entry.valueLength(at: nowMilliseconds))
                ? 2 * length : 0
        }
        if !isStandalone { return 4 * length }
        return entry.block.isUnique && length <= entry.block.capacity ? 0 : length + length / 4
    }

    private func takeOutOfCompactEncoding(_ position: SlotPosition, _ length: Int) {
        if position.entry.kind == .bytes { position.entry.isRaw = true }
        guard position.entry.kind == .integer else { return }
        let old = position.entry
        var digits = ByteBuffer(capacity: 24)
        digits.append(decimal: old.integer)
        let entry = shape(
            position, kind: .bytes, valueLength: length, deadline: old.effectiveDeadline,
            stamp: old.stamp)
        a2_memory_copy(entry.valueAddress, digits.view.start, length)
        entry.isRaw = true
    }

    /// SETRANGE: overwrites from `offset`, zeroes in between. Returns the new length.
    public func overwrite(at offset: Int, _ bytes: ByteView) -> Int {
        deleteLosers()
        if drafts { return draftPatch(.overwrite, at: offset, bytes) }
        guard let position = liveEntry() else {
            if !canUseFastPath(nil) { return generalPatch(.overwrite(offset: offset, bytes: bytes.array)) }
            let block = CountedBlock.zeroed(offset + bytes.count)
            a2_memory_copy(block.bytes + offset, bytes.start, bytes.count)
            return setRaw(block)
        }
        guard canUseFastPath(position) else {
            return generalPatch(.overwrite(offset: offset, bytes: bytes.array))
        }
        recordPatch(.overwrite, on: position, at: offset, bytes)
        let length = max(position.entry.valueLength(at: nowMilliseconds), offset + bytes.count)
        let value = extend(position, to: length)
        a2_memory_copy(value + offset, bytes.start, bytes.count)
        return length
    }

    /// SETBIT. It does not return the old bit, so the caller must read that first.
    public func setBit(at offset: Int, to bit: Bool) {
        deleteLosers()
        if drafts {
            _ = draftPatch(bit ? .setBit : .clearBit, at: offset, .empty)
            return
        }
        let byteOffset = offset >> 3
        let mask = UInt8(0x80) >> UInt8(offset & 7)
        guard let position = liveEntry() else {
            if !canUseFastPath(nil) {
                _ = generalPatch(.setBit(offset: offset, bit: bit))
                return
            }
            let block = CountedBlock.zeroed(byteOffset + 1)
            if bit { block.bytes[byteOffset] |= mask }
            setRaw(block)
            return
        }
        guard canUseFastPath(position) else {
            _ = generalPatch(.setBit(offset: offset, bit: bit))
            return
        }
        // Record the write even if the bit is unchanged, but do not notify watching clients then.
        let isChange = position.entry.changesBit(byteOffset, mask, bit)
        recordPatch(bit ? .setBit : .clearBit, on: position, at: offset, .empty, isAnnounced: isChange)
        let value = extend(position, to: max(position.entry.valueLength(at: nowMilliseconds), byteOffset + 1))
        value[byteOffset] = bit ? value[byteOffset] | mask : value[byteOffset] & ~mask
    }

    /// Overwrites several ranges with one record, because a frame has at most one per key.
    public func overwrite(_ parts: [(offset: Int, bytes: [UInt8])]) {
        openDraft()
        for part in parts { _ = part.bytes.withView { overwrite(at: part.offset, $0) } }
    }

    /// PFADD and PFMERGE: raises registers, creating the HyperLogLog if needed. `registers` has three bytes for each,
    /// as `HyperLogLog.raise` takes them.
    public func raise(_ registers: ByteView) {
        deleteLosers()
        if drafts { return draftRaise(registers) }
        let operation = PatchOperation.raise(registers.array)
        let position = liveEntry()
        guard canUseFastPath(position), position == nil || position?.entry.kind == .bytes else {
            _ = generalPatch(operation)
            return
        }
        var value = position?.entry.inlineBytes.array ?? []
        operation.apply(to: &value)
        value.withView { value in
            if let position {
                recordPatch(.raise, on: position, at: 0, registers)
                let entry = shape(
                    position, kind: .bytes, valueLength: value.count, deadline: deadline(of: position),
                    stamp: partition.pointee.stampForWrite(&context.pointee))
                a2_memory_copy(entry.valueAddress, value.start, value.count)
            } else {
                set(.bytes(value))
            }
        }
        markRaw()
    }

    private func recordPatch(
        _ kind: PatchKind, on position: SlotPosition, at offset: Int, _ bytes: ByteView, isAnnounced: Bool = true
    ) {
        if isAnnounced { announce() }
        if omitsRecord(valueBytes: bytes.count) { return }
        RecordCodec.appendPatch(
            place, target: .settled(position.entry.stamp), kind, at: offset, bytes,
            to: &context.pointee.records)
    }

    /// SET of a value put together byte by byte, inline when it is small. The block passes to the key.
    /// Returns the value's length.
    @discardableResult
    public func setRaw(_ block: CountedBlock) -> Int {
        let count = block.count
        if count >= Limits.sharedValueBytesMin {
            set(.block(block))
        } else {
            set(.bytes(block.view))
            block.release()
        }
        markRaw()
        return count
    }

    private func markRaw() {
        liveEntry()?.entry.isRaw = true
    }

    /// Makes the value uniquely owned and `length` bytes long, zero-filled, under a new stamp. Returns a pointer to its
    /// bytes.
    func extend(_ position: SlotPosition, to length: Int) -> UnsafeMutablePointer<UInt8> {
        let entry = position.entry
        let stamp = entry.isDrafted ? entry.stamp : partition.pointee.stampForWrite(&context.pointee)
        if entry.kind == .shared {
            entry.stamp = stamp
            noteAccess(entry)
            return entry.extendBlock(to: length, &partition.pointee.ownedBytes)
        }
        var digits = ByteBuffer(capacity: 24)
        if entry.kind == .integer { digits.append(decimal: entry.integer) }
        let deadline = entry.effectiveDeadline
        let present = entry.kind == .integer ? digits.count : entry.inlineBytes.count
        if length >= Limits.sharedValueBytesMin {
            let block = CountedBlock.allocate(capacity: length + length / 2)
            let source = entry.kind == .integer ? digits.view : entry.inlineBytes
            a2_memory_copy(block.bytes, source.start, present)
            a2_memory_zero(block.bytes + present, length - present)
            block.count = length
            let grown = shape(position, kind: .shared, valueLength: 8, deadline: deadline, stamp: stamp)
            grown.block = block
            partition.pointee.ownedBytes += block.footprintBytes
            grown.isRaw = true
            return block.bytes
        }
        // Save the old bytes, because `shape` may overwrite or free them.
        if entry.kind == .bytes { digits.append(entry.inlineBytes) }
        let grown = shape(position, kind: .bytes, valueLength: length, deadline: deadline, stamp: stamp)
        let value = grown.valueAddress.assumingMemoryBound(to: UInt8.self)
        a2_memory_copy(value, digits.view.start, present)
        a2_memory_zero(value + present, length - present)
        grown.isRaw = true
        return value
    }
}

extension Entry {
    /// Extends the entry's shared block to `length` bytes with zeros, and returns its bytes for writing. The block is
    /// first copied if it lacks room or has another reference, as from a connection that is sending it.
    fileprivate func extendBlock(to length: Int, _ ownedBytes: inout Int) -> UnsafeMutablePointer<UInt8> {
        isRaw = true
        var block = self.block
        if !block.isUnique || block.capacity < length {
            let larger = CountedBlock.copying(
                block.view, capacity: length > block.capacity ? length + length / 4 : length)
            ownedBytes += larger.footprintBytes - block.footprintBytes
            block.release()
            self.block = larger
            block = larger
        }
        if block.count < length {
            a2_memory_zero(block.bytes + block.count, length - block.count)
            block.count = length
        }
        return block.bytes
    }

    func valueLength(at unixMilliseconds: Int64) -> Int {
        switch kind {
        case .bytes: inlineBytes.count
        case .marked: markedText.count
        case .integer: decimalLength(integer)
        case .shared: block.count
        case .counter: decimalLength(counterShown)
        case .general: general.takeUnretainedValue().length(at: unixMilliseconds)
        case .collection: 0
        case .cold: preconditionFailure("a value is read that has not been loaded")
        }
    }

    fileprivate func changesBit(_ byteOffset: Int, _ mask: UInt8, _ bit: Bool) -> Bool {
        let value: ByteView
        var digits = ByteBuffer()
        switch kind {
        case .bytes: value = inlineBytes
        case .shared: value = block.view
        case .integer:
            digits.append(decimal: integer)
            value = digits.view
        case .cold, .general, .counter, .marked, .collection: return true
        }
        return byteOffset >= value.count || (value[byteOffset] & mask != 0) != bit
    }
}

extension CountedBlock {
    fileprivate static func zeroed(_ count: Int) -> CountedBlock {
        let block = CountedBlock.allocate(capacity: count)
        a2_memory_zero(block.bytes, count)
        block.count = count
        return block
    }
}
