/// The entry that stays in memory for a cold value, and the record that has the value itself.
///
///     stub's value = flags(1) cell count(3) record(4) | earliest write(42 bits) record's words(22 bits) | fingerprint(16)
///     record       = image …      an image is an entry with its value inline, padded to eight bytes
///
/// The stub of a string has the kind `cold`, and that of a collection is a `ClosedCollection` with the cold flag.
/// Either keeps the key's stamp, deadline and access word. A cold value is the only value of its key, and expires
/// whole.
///
/// The record of a string or a closed collection is the image of its entry. That of an open collection has an image for
/// each cell. The image of a `GeneralState` has the bytes of `StateCodec`. Records never outlive the process, so their
/// layout can change without a `FormatLevel`.
import A2Base
import A2CIntrinsics
import A2CRDT

struct Stub {
    /// The low bits are those of a closed collection, or `flagUnsettled` and `flagHyperLogLog`.
    var flags: UInt8
    var cellCount = 0
    var id = ColdID(rawValue: 0)
    var recordBytes = 0
    /// A lower bound on `Entry.earliestStamp`, exact to the millisecond.
    var earliest = Stamp.distantFuture
    /// The sum of the cells' fingerprints, which is valid until the key's deadline.
    var fingerprint: UInt128 = 0

    static var bytes: Int { 32 }
    @inline(always) static var flagCold: UInt8 { 128 }
    /// The string had more than one write, or a mark, when it left memory.
    static var flagUnsettled: UInt8 { 1 }
    static var flagHyperLogLog: UInt8 { 2 }
    private static var wordCountMask: UInt64 { 1 << 22 - 1 }

    init(flags: UInt8) { self.flags = flags | Self.flagCold }

    /// Decodes the stub in this entry. While a collection is open, the pointer to it replaces the stub's first word,
    /// which is then read from `closedWord`.
    init(_ entry: Entry) {
        let start = entry.valueAddress
        let isOpen = entry.kind == .collection && !entry.isClosed
        let head = isOpen ? entry.collection.pointee.closedWord : start.loadUnaligned(as: UInt64.self)
        let second = start.loadUnaligned(fromByteOffset: 8, as: UInt64.self)
        flags = UInt8(truncatingIfNeeded: head)
        precondition(flags & Self.flagCold != 0 && entry.storedValueLength == Self.bytes, "an entry that is no stub")
        cellCount = Int(head >> 8 & 0xFF_FFFF)
        id = ColdID(rawValue: UInt32(truncatingIfNeeded: head >> 32))
        recordBytes = Int(second & Self.wordCountMask) * 8
        earliest = Stamp(rawValue: second & ~Self.wordCountMask)
        fingerprint = start.loadUnaligned(fromByteOffset: 16, as: UInt128.self)
    }

    func write(to entry: Entry) {
        let start = entry.valueAddress
        start.storeBytes(of: UInt64(flags) | UInt64(cellCount) << 8 | UInt64(id.rawValue) << 32, as: UInt64.self)
        start.storeBytes(
            of: earliest.rawValue & ~Self.wordCountMask | UInt64(recordBytes / 8), toByteOffset: 8, as: UInt64.self)
        start.storeBytes(of: fingerprint, toByteOffset: 16, as: UInt128.self)
    }

    /// Reads the record, and visits each of its entry images. An image is valid only in `body`.
    func forEachImage(in store: ColdStore?, _ body: (Entry) -> Void) {
        guard let words = store?.operations.read(id), words.count * 8 == recordBytes else {
            preconditionFailure("a stub whose record has another length")
        }
        words.withUnsafeBytes { record in
            var offset = 0
            while offset < record.count, let start = record.baseAddress {
                let image = Entry(address: UnsafeMutableRawPointer(mutating: start + offset))
                if image.kind == .general { image.withDecodedState(body) } else { body(image) }
                offset += (image.allocatedBytes + 7) & ~7
            }
        }
    }
}

extension Entry {
    /// Whether this is a stub. A collection that has been opened is not.
    @inline(__always)
    var isCold: Bool { kind == .cold || isClosed && valueAddress.load(as: UInt8.self) & Stub.flagCold != 0 }

    /// For the entry of a collection: whether it is cold, or borrowed.
    var hasRecord: Bool { isClosed ? isCold : collection.pointee.loan != .none }

    /// The stub of a string with a single write. Its stamp and deadline say all that a merge needs to replace it.
    var isColdAndPlain: Bool { kind == .cold && valueAddress.load(as: UInt8.self) & Stub.flagUnsettled == 0 }

    /// Whether this entry image holds a collection's lifetime marks instead of an element. An image has no other use
    /// for its access word, so that word stores the distinction.
    var isImageOfMarks: Bool { access == 1 }

    /// Appends the entry's image to a tier record. The entry must not be a stub or an open collection.
    func appendImage(isMarks: Bool = false, to record: inout ByteBuffer) {
        guard kind == .general else {
            return appendImage(of: kind == .shared ? block.view : inlineBytes, isMarks: isMarks, to: &record)
        }
        var encoded = ByteBuffer(capacity: 256)
        general.takeUnretainedValue().state.encode(to: &encoded)
        appendImage(of: encoded.view, isMarks: isMarks, to: &record)
    }

    private func appendImage(of value: ByteView, isMarks: Bool, to record: inout ByteBuffer) {
        let bytes = (Entry.bytesNeeded(key: keyLength, value: value.count, deadline: hasDeadline) + 7) & ~7
        record.reserve(bytes)
        let image = Entry(address: UnsafeMutableRawPointer(record.writable))
        image.address.storeBytes(of: 0, toByteOffset: bytes - 8, as: UInt64.self)
        image.initialize(
            kind: kind == .shared ? .bytes : kind, key: key, valueLength: value.count, deadline: effectiveDeadline,
            stamp: stamp, access: isMarks ? 1 : 0)
        image.isRaw = isRaw
        image.isGone = isGone
        image.isClosed = isClosed
        a2_memory_copy(image.valueAddress, value.start, value.count)
        record.commit(bytes)
    }

    /// For the image of a general state: lends an entry that has the state as an object, as all readers expect.
    fileprivate func withDecodedState(_ body: (Entry) -> Void) {
        var reader = ByteReader(inlineBytes)
        guard let state = KeyState.decode(&reader) else { preconditionFailure("a record with an invalid state") }
        let general = Unmanaged.passRetained(GeneralState(state))
        let bytes = Entry.bytesNeeded(key: keyLength, value: 8, deadline: hasDeadline)
        let entry = Entry(address: .allocate(byteCount: bytes, alignment: 8))
        entry.initialize(
            kind: .general, key: key, valueLength: 8, deadline: effectiveDeadline, stamp: stamp, access: access)
        entry.isRaw = isRaw
        entry.isGone = isGone
        entry.setGeneral(general)
        body(entry)
        entry.address.deallocate()
        general.release()
    }

    /// For the image of a string or a cell: a copy that is in no table yet.
    func allocateCopy(in partition: inout Partition) -> Entry {
        let isLarge = kind == .bytes && storedValueLength >= Limits.sharedValueBytesMin
        let entry = partition.allocate(
            kind: isLarge ? .shared : kind, key: key, valueLength: isLarge ? 8 : storedValueLength,
            deadline: effectiveDeadline, stamp: stamp, access: 0)
        entry.isRaw = isRaw
        if isLarge {
            entry.block = .copying(inlineBytes)
            partition.ownedBytes += entry.block.footprintBytes
        } else if kind == .general {
            partition.give(general.takeUnretainedValue().state, to: entry)
        } else {
            a2_memory_copy(entry.valueAddress, valueAddress, storedValueLength)
        }
        return entry
    }

    /// Reads a stub's value from the tier and visits its cells as temporary entries. The key stays cold.
    @inline(never)
    func forEachColdCell(database: Int, in store: ColdStore?, _ body: (CellPlace, Entry) -> Void) {
        var place = CellPlace(database: database, key: key, type: valueType, part: .element)
        Stub(self).forEachImage(in: store) { image in
            if image.isClosed { return image.forEachCell(database: database, body) }
            guard kind == .collection else { return body(CellPlace(database: database, key: key), image) }
            place.part = image.isImageOfMarks ? .deadline : .element
            place.element = image.key
            body(place, image)
        }
    }
}
