/// One key, or one loose cell of a collection, with its value in one allocation.
///
///     0  stamp        u64   the latest write; for a plain string also its dot
///     8  access       u32   LRU seconds or LFU counter and minutes
///    12  kind         u8
///    13  flags        u8
///    14  key length   u16   65535: the real length precedes the key
///    16  value length u32
///    20  [deadline i64] [key length u32] key, value
///
/// A value is inline bytes, an inline integer, a `CountedBlock` (large), a `CompactCounter` (unsettled increments), a
/// `MarkedValue` (unsettled EXPIRE or concurrent SETs), a `GeneralState` (other unsettled history), a collection that the entry owns, or
/// the `Stub` of a value on disk. Guarded by the partition lock.
import A2Base
import A2CIntrinsics

public struct Entry {
    public let address: UnsafeMutableRawPointer

    public enum Kind: UInt8 {
        case bytes, integer, shared, collection, cold, general, counter, marked
    }

    static let headerBytes = 20
    private static let flagDeadline: UInt8 = 1
    private static let flagWideKey: UInt8 = 2
    private static let flagRaw: UInt8 = 4
    private static let flagWaits: UInt8 = 8
    private static let flagDrafted: UInt8 = 16
    private static let flagGone: UInt8 = 32
    private static let flagOrdered: UInt8 = 64
    private static let flagClosed: UInt8 = 128
    private static let keyLengthWide = 65535

    @inline(__always)
    init(address: UnsafeMutableRawPointer) { self.address = address }

    @inline(__always)
    public var stamp: Stamp {
        get { Stamp(rawValue: address.load(as: UInt64.self)) }
        nonmutating set { address.storeBytes(of: newValue.rawValue, as: UInt64.self) }
    }

    @inline(__always)
    public var access: UInt32 {
        get { address.load(fromByteOffset: 8, as: UInt32.self) }
        nonmutating set { address.storeBytes(of: newValue, toByteOffset: 8, as: UInt32.self) }
    }

    @inline(__always)
    public var kind: Kind {
        address.load(fromByteOffset: 12, as: Kind.self)
    }

    @inline(__always)
    private var flags: UInt8 {
        get { address.load(fromByteOffset: 13, as: UInt8.self) }
        nonmutating set { address.storeBytes(of: newValue, toByteOffset: 13, as: UInt8.self) }
    }

    @inline(__always)
    private var isWide: Bool { flags & Self.flagWideKey != 0 }

    @inline(__always)
    public var hasDeadline: Bool { flags & Self.flagDeadline != 0 }

    /// Written by APPEND, SETRANGE or SETBIT, so OBJECT ENCODING reports raw at any length.
    @inline(__always)
    public var isRaw: Bool {
        get { flags & Self.flagRaw != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagRaw : flags & ~Self.flagRaw }
    }

    /// The entry is queued in the partition's `WaitingCounters`. The entry may have become plain since it was queued.
    @inline(__always)
    var waits: Bool {
        get { flags & Self.flagWaits != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagWaits : flags & ~Self.flagWaits }
    }

    /// The entry belongs to a draft, and its `stamp` field holds the key's number in the draft.
    @inline(__always)
    var isDrafted: Bool {
        get { flags & Self.flagDrafted != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagDrafted : flags & ~Self.flagDrafted }
    }

    @inline(__always)
    var draftNumber: UInt32 {
        get { UInt32(truncatingIfNeeded: stamp.rawValue) }
        nonmutating set { stamp = Stamp(rawValue: UInt64(newValue)) }
    }

    /// The entry is invisible to readers and excluded from the key count.
    @inline(__always)
    var isGone: Bool {
        get { flags & Self.flagGone != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagGone : flags & ~Self.flagGone }
    }

    /// The entry is in its collection's `ElementOrder`.
    @inline(__always)
    var isOrdered: Bool {
        get { flags & Self.flagOrdered != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagOrdered : flags & ~Self.flagOrdered }
    }

    /// The entry is a collection's, and holds its cells instead of a pointer: see `ClosedCollection`.
    @inline(__always)
    var isClosed: Bool {
        get { flags & Self.flagClosed != 0 }
        nonmutating set { flags = newValue ? flags | Self.flagClosed : flags & ~Self.flagClosed }
    }

    /// Whether the current draft has deleted the key. The entry still has its value, for a rollback, whereas the state
    /// of other gone entries shows that they are gone.
    @inline(__always)
    var isDeletedByDraft: Bool { isDrafted && isGone }

    /// Whether a reader must check the entry's visibility, or load its value.
    @inline(__always)
    var mayBeHidden: Bool { flags & (Self.flagDeadline | Self.flagGone) != 0 || kind.rawValue >= Kind.cold.rawValue }

    /// The entry has unsettled history, in any form.
    @inline(__always)
    var isUnsettled: Bool { kind.rawValue >= Kind.general.rawValue }

    @inline(__always)
    public var keyLength: Int {
        let short = Int(address.load(fromByteOffset: 14, as: UInt16.self))
        if short != Self.keyLengthWide { return short }
        return Int(address.loadUnaligned(fromByteOffset: Self.headerBytes + (hasDeadline ? 8 : 0), as: UInt32.self))
    }

    @inline(__always)
    private var keyOffset: Int {
        Self.headerBytes + (hasDeadline ? 8 : 0) + (isWide ? 4 : 0)
    }

    @inline(__always)
    public var key: ByteView {
        ByteView(start: (address + keyOffset).assumingMemoryBound(to: UInt8.self), count: keyLength)
    }

    /// Bytes the value takes inside the entry.
    @inline(__always)
    var storedValueLength: Int { valueLength }

    @inline(__always)
    private var valueLength: Int { Int(address.load(fromByteOffset: 16, as: UInt32.self)) }

    @inline(__always)
    var valueAddress: UnsafeMutableRawPointer { address + keyOffset + keyLength }

    /// The value's bytes; only of kind `.bytes`.
    @inline(__always)
    public var inlineBytes: ByteView {
        assert(!isCold, "the value of a stub is read")
        return ByteView(start: valueAddress.assumingMemoryBound(to: UInt8.self), count: valueLength)
    }

    @inline(__always)
    public var integer: Int64 {
        get { valueAddress.loadUnaligned(as: Int64.self) }
        nonmutating set { valueAddress.storeBytes(of: newValue, as: Int64.self) }
    }

    @inline(__always)
    public var block: CountedBlock {
        get { CountedBlock(address: valueAddress.loadUnaligned(as: UnsafeMutableRawPointer.self)) }
        nonmutating set { valueAddress.storeBytes(of: newValue.address, as: UnsafeMutableRawPointer.self) }
    }

    @inline(__always)
    var general: Unmanaged<GeneralState> {
        .fromOpaque(valueAddress.loadUnaligned(as: UnsafeRawPointer.self))
    }

    func setGeneral(_ state: Unmanaged<GeneralState>) {
        valueAddress.storeBytes(of: UnsafeRawPointer(state.toOpaque()), as: UnsafeRawPointer.self)
    }

    /// The deadline in Unix milliseconds. Valid only if `hasDeadline`.
    @inline(__always)
    public var deadlineMilliseconds: Int64 {
        get { address.loadUnaligned(fromByteOffset: Self.headerBytes, as: Int64.self) }
        nonmutating set { address.storeBytes(of: newValue, toByteOffset: Self.headerBytes, as: Int64.self) }
    }

    @inline(__always)
    var allocatedBytes: Int { keyOffset + keyLength + valueLength }

    /// Memory used by the entry and everything that it owns.
    public var footprintBytes: Int { footprintBytes(samplesMax: Table.samplesDefault) }

    /// Like `footprintBytes`, but estimates a collection from `samplesMax` of its loose cells, or from the default
    /// number if that is higher.
    public func footprintBytes(samplesMax: Int) -> Int {
        if kind == .collection {
            // A collection that was opened only to be read is closed again after the command.
            if isClosed
                || collection.pointee.isOpened && !collection.pointee.isTouched && collection.pointee.loan == .none
            {
                return Arena.roundedUp(ownerBytes)
            }
            return Arena.roundedUp(ownerBytes)
                + collection.footprintBytes(samplesMax: max(samplesMax, Table.samplesDefault))
        }
        return Arena.roundedUp(allocatedBytes) + (kind == .shared ? block.footprintBytes : 0)
            + (kind == .general ? general.takeUnretainedValue().footprintBytes : 0)
    }

    @inline(__always)
    public func matches(_ other: ByteView) -> Bool {
        keyLength == other.count && a2_memory_compare(address + keyOffset, other.start, other.count) == 0
    }

    static func bytesNeeded(key: Int, value: Int, deadline: Bool) -> Int {
        headerBytes + (deadline ? 8 : 0) + (key >= keyLengthWide ? 4 : 0) + key + value
    }

    /// Lays out header and key; the caller writes the value's bytes.
    @inline(__always)
    func initialize(kind: Kind, key: ByteView, valueLength: Int, deadline: Int64?, stamp: Stamp, access: UInt32) {
        let wide = key.count >= Self.keyLengthWide
        self.stamp = stamp
        self.access = access
        address.storeBytes(of: kind.rawValue, toByteOffset: 12, as: UInt8.self)
        flags = (deadline != nil ? Self.flagDeadline : 0) | (wide ? Self.flagWideKey : 0)
        address.storeBytes(
            of: UInt16(truncatingIfNeeded: min(key.count, Self.keyLengthWide)), toByteOffset: 14, as: UInt16.self)
        address.storeBytes(of: UInt32(truncatingIfNeeded: valueLength), toByteOffset: 16, as: UInt32.self)
        if let deadline { deadlineMilliseconds = deadline }
        if wide {
            address.storeBytes(
                of: UInt32(truncatingIfNeeded: key.count),
                toByteOffset: Self.headerBytes + (deadline != nil ? 8 : 0), as: UInt32.self)
        }
        a2_memory_copy(address + keyOffset, key.start, key.count)
    }

    /// Changes an inline value in place when its block has room for the new length.
    @inline(__always)
    func reshape(kind: Kind, valueLength: Int) {
        address.storeBytes(of: kind.rawValue, toByteOffset: 12, as: UInt8.self)
        address.storeBytes(of: UInt32(truncatingIfNeeded: valueLength), toByteOffset: 16, as: UInt32.self)
        flags &= ~Self.flagRaw
    }
}
