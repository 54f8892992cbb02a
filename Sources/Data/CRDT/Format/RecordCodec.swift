/// Records as bytes: the same in the log, on the wire, in a snapshot and in repair.
///
///     record   = flags(1) place fields, or 128 database(1)     place: see `CellPlace`
///     flags    = 1 clear · 2 base · 4 base has a deadline · 8 increment · 16 lifetime · 32 patches
///                · 64 an extra byte follows the place · 128 alone: a FLUSHDB; with other flags: a claim mark
///     extra    = 1 resets · 2 seen ahead · 4 the base yields · 8 the clear begins an epoch · 16 the patches name one
///                · 32 the base is a score of ZADD GT · 64 of ZADD LT · 128 packs, and nothing else
///     fields, in this order and only when flagged:
///       seen ahead count, stamps(8 each), one of a replica, in the order of replicas
///       resets     count, then dot(8) amount
///       base       length bytes [deadline]
///       increment  kind(1: 1 continued, 2 exact) [start(8)] amount [sum], each a zigzag integer, or sixteen
///                  bytes of 10⁻¹⁷ units with `exact`, which not all of them fit without
///       lifetime   flags(1: 31 as `LifetimeMark` · 32 a life · 64 removals · 128 a horizon) [deadline] [life(8)]
///                  [count, then dot(8) roles(1)] [horizon(varint)]
///       patches    target(1: 0 empty, 1 base, 2 settled) [stamp(8)] count, then operation(1) …
///       epoch      stamp(8)
///       packs      count, then first(8) last(8) count operation(1) …; of one replica, ascending and disjoint
///     deadline = varint, 0 for none, else Unix milliseconds + 1
///     amount   = 0 and a zigzag integer, or 1 and sixteen bytes of 10⁻¹⁷ units
///
/// Most records are a `PlainRecord`, or of a few other shapes that the keyspace writes without building a `Delta`.
/// In a frame, `FrameDeletions` may precede the records.
import A2Base

public enum Record: Equatable, Sendable {
    case key(DatabaseKey, Delta)
    /// FLUSHDB. Each key with live increments also gets its own clear, which carries the resets.
    case clearDatabase(Int)
}

public enum RecordCodec {
    struct Flags: OptionSet {
        let rawValue: UInt8
        static let clear = Flags(rawValue: 1)
        static let base = Flags(rawValue: 2)
        static let baseDeadline = Flags(rawValue: 4)
        static let increment = Flags(rawValue: 8)
        static let lifetime = Flags(rawValue: 16)
        static let patches = Flags(rawValue: 32)
        static let extra = Flags(rawValue: 64)
        /// Alone, this bit marks a FLUSHDB. With other flags, it says that the author has claimed the cell; see
        /// `RecordSummary`.
        static let database = Flags(rawValue: 128)
    }

    struct Extra: OptionSet {
        let rawValue: UInt8
        static let resets = Extra(rawValue: 1)
        static let seenAhead = Extra(rawValue: 2)
        static let yields = Extra(rawValue: 4)
        static let beginsEpoch = Extra(rawValue: 8)
        static let namesEpoch = Extra(rawValue: 16)
        static let highestScore = Extra(rawValue: 32)
        static let lowestScore = Extra(rawValue: 64)
        static let packs = Extra(rawValue: 128)
    }

    /// Flags for the optional parts of a record's lifetime field. They share the field's first byte with
    /// `LifetimeMark.Flags`.
    enum LifetimeField {
        static let life: UInt8 = 32
        static let removals: UInt8 = 64
        static let horizon: UInt8 = 128
    }

    // MARK: records built without a `Delta`

    /// APPEND, SETRANGE or SETBIT on `target`: `.settled` or `.base` with the entry's stamp, or `.empty` when the key was
    /// absent.
    @inline(__always)
    public static func appendPatch(
        _ place: CellPlace, target: PatchTarget, _ kind: PatchKind, at offset: Int, _ bytes: ByteView,
        to out: inout ByteBuffer
    ) {
        appendHeader(target == .empty ? [.clear, .patches] : .patches, place, to: &out)
        beginPatches(on: target, count: 1, to: &out)
        append(kind, at: offset, bytes, to: &out)
    }

    /// Follows a header with the patches flag. The caller then appends `count` patches.
    @inline(__always)
    public static func beginPatches(on target: PatchTarget, count: Int, to out: inout ByteBuffer) {
        append(target, to: &out)
        out.append(varint: count)
    }

    @inline(__always)
    public static func append(_ kind: PatchKind, at offset: Int, _ bytes: ByteView, to out: inout ByteBuffer) {
        out.append(kind.rawValue)
        if kind.hasOffset { out.append(varint: offset) }
        guard kind.hasBytes else { return }
        out.append(varint: bytes.count)
        out.append(bytes)
    }

    /// FLUSHDB.
    public static func appendClearDatabase(database: Int, to out: inout ByteBuffer) {
        out.append(Flags.database.rawValue)
        out.append(UInt8(truncatingIfNeeded: database))
    }

    /// Whether a frame declares a FLUSHDB, or its first record is one. FLUSHDB records precede the records of keys.
    @inline(__always)
    public static func beginsWithFlush(_ content: ByteView) -> Bool {
        guard !content.isEmpty, content[0] == Flags.database.rawValue else { return false }
        var records = content
        return FrameDeletions(takingFrom: &records).hasFlush || records.raw.first == Flags.database.rawValue
    }

    /// Whether a frame declares no deletion, and its first record writes a value. It then clears no collection.
    @inline(__always)
    public static func beginsWithWrite(_ content: ByteView) -> Bool {
        !content.isEmpty && !Flags(rawValue: content[0]).isDisjoint(with: [.base, .increment, .patches])
    }

    /// The key of a frame's first record, even if the rest of that cannot be decoded.
    public static func firstKey(of content: ByteView) -> DatabaseKey? {
        let records = content.withoutDeletions
        guard !records.isEmpty, !beginsWithFlush(records) else { return nil }
        var reader = ByteReader(records.dropFirst(1))
        let place = reader.cellPlace()
        return reader.isValid ? DatabaseKey(database: place.database, key: place.key.array) : nil
    }

    // MARK: general deltas

    public static func append(_ record: Record, to out: inout ByteBuffer) {
        switch record {
        case .clearDatabase(let database): appendClearDatabase(database: database, to: &out)
        case .key(let key, let delta): key.withPlace { append(delta, $0, to: &out) }
        }
    }

    public static func append(_ delta: Delta, _ place: CellPlace, to out: inout ByteBuffer) {
        var flags: Flags = []
        var extra: Extra = []
        if delta.clears { flags.insert(.clear) }
        if !delta.resets.isEmpty { extra.insert(.resets) }
        if !delta.seenAhead.stamps.isEmpty { extra.insert(.seenAhead) }
        if delta.base?.yields == true { extra.insert(.yields) }
        if let mark = delta.base?.scoreMark { extra.insert(mark == .highest ? .highestScore : .lowestScore) }
        if delta.beginsEpoch { extra.insert(.beginsEpoch) }
        if delta.patches?.epoch.isZero == false { extra.insert(.namesEpoch) }
        if !delta.packs.isEmpty { extra.insert(.packs) }
        if !extra.isEmpty { flags.insert(.extra) }
        if delta.base != nil { flags.insert(.base) }
        if delta.base?.deadline != nil { flags.insert(.baseDeadline) }
        if delta.increment != nil { flags.insert(.increment) }
        if delta.lifetime != nil { flags.insert(.lifetime) }
        if delta.patches != nil { flags.insert(.patches) }
        appendHeader(flags, place, to: &out)
        if !extra.isEmpty { out.append(extra.rawValue) }
        appendFields(delta, to: &out)
        if !delta.packs.isEmpty { append(packs: delta.packs, to: &out) }
    }

    private static func append(packs: [PatchPack], to out: inout ByteBuffer) {
        out.append(varint: packs.count)
        for pack in packs {
            out.append(littleEndian: pack.first.rawValue)
            out.append(littleEndian: pack.last.rawValue)
            append(operations: pack.operations, to: &out)
        }
    }

    private static func appendFields(_ delta: Delta, to out: inout ByteBuffer) {
        if !delta.seenAhead.stamps.isEmpty { append(stamps: delta.seenAhead.stamps, to: &out) }
        if !delta.resets.isEmpty {
            out.append(varint: delta.resets.count)
            for reset in delta.resets {
                out.append(littleEndian: reset.dot.rawValue)
                append(reset.sum, to: &out)
            }
        }
        if let base = delta.base {
            append(bytes: base.value, to: &out)
            if let deadline = base.deadline { append(deadline: deadline, to: &out) }
        }
        if let increment = delta.increment {
            append(increment, to: &out)
        }
        if let change = delta.lifetime {
            append(change, removalCount: delta.removedMarks.count, hasHorizon: delta.horizon != 0, to: &out)
            for removal in delta.removedMarks { append(removal, to: &out) }
            if delta.horizon != 0 { out.append(varint: UInt64(delta.horizon)) }
        }
        if let patches = delta.patches {
            append(patches.target, to: &out)
            append(operations: patches.operations, to: &out)
            if !patches.epoch.isZero { out.append(littleEndian: patches.epoch.rawValue) }
        }
    }

    // MARK: fields

    @inline(__always)
    static func appendHeader(_ flags: Flags, _ place: CellPlace, to out: inout ByteBuffer) {
        out.append(flags.rawValue)
        out.append(place)
    }

    @inline(__always)
    static func append(deadline: Int64, to out: inout ByteBuffer) {
        out.append(varint: deadline == Lifetime.never ? 0 : UInt64(max(deadline, 0)) + 1)
    }

    /// Encodes the start of a record's lifetime field. The caller must append the removals and the horizon next.
    static func append(_ change: LifetimeChange, removalCount: Int, hasHorizon: Bool, to out: inout ByteBuffer) {
        out.append(
            change.flags.rawValue | (change.life.isZero ? 0 : LifetimeField.life)
                | (removalCount > 0 ? LifetimeField.removals : 0) | (hasHorizon ? LifetimeField.horizon : 0))
        if !change.flags.isDisjoint(with: .deadlines) { append(deadline: change.deadline, to: &out) }
        if !change.life.isZero { out.append(littleEndian: change.life.rawValue) }
        if removalCount > 0 { out.append(varint: removalCount) }
    }

    public static func append(_ removal: MarkRemoval, to out: inout ByteBuffer) {
        out.append(littleEndian: removal.dot.rawValue)
        out.append(removal.roles.rawValue)
    }

    @inline(__always)
    private static func append(_ target: PatchTarget, to out: inout ByteBuffer) {
        switch target {
        case .empty: out.append(0 as UInt8)
        case .base(let stamp):
            out.append(1 as UInt8)
            out.append(littleEndian: stamp.rawValue)
        case .settled(let stamp):
            out.append(2 as UInt8)
            out.append(littleEndian: stamp.rawValue)
        }
    }

    static func append(operations: [PatchOperation], to out: inout ByteBuffer) {
        out.append(varint: operations.count)
        for operation in operations { append(operation, to: &out) }
    }

    private static func append(_ operation: PatchOperation, to out: inout ByteBuffer) {
        switch operation {
        case .append(let bytes): bytes.withView { append(.append, at: 0, $0, to: &out) }
        case .overwrite(let offset, let bytes): bytes.withView { append(.overwrite, at: offset, $0, to: &out) }
        case .setBit(let offset, let bit): append(bit ? .setBit : .clearBit, at: offset, .empty, to: &out)
        case .raise(let registers): registers.withView { append(.raise, at: 0, $0, to: &out) }
        case .replace(let bytes): bytes.withView { append(.replace, at: 0, $0, to: &out) }
        case .overwriteBits(let offset, let pairs): pairs.withView { append(.overwriteBits, at: offset, $0, to: &out) }
        }
    }

    private static func append(_ increment: Delta.Increment, to out: inout ByteBuffer) {
        let sum = increment.start == nil ? .zero : increment.sum
        let isExact = increment.amount.integer == nil || sum.integer == nil
        out.append((increment.start == nil ? 0 : 1) | (isExact ? 2 : 0) as UInt8)
        if let start = increment.start { out.append(littleEndian: start.rawValue) }
        for amount in [increment.amount, sum].prefix(increment.start == nil ? 1 : 2) {
            if isExact { append(units: amount.units, to: &out) } else { out.append(zigzag: amount.integer ?? 0) }
        }
    }

    private static func append(units: Int128, to out: inout ByteBuffer) {
        out.append(littleEndian: UInt64(truncatingIfNeeded: units))
        out.append(littleEndian: Int64(truncatingIfNeeded: units >> 64))
    }

    static func append(_ amount: Amount, to out: inout ByteBuffer) {
        if let integer = amount.integer {
            out.append(0 as UInt8)
            out.append(zigzag: integer)
        } else {
            out.append(1 as UInt8)
            append(units: amount.units, to: &out)
        }
    }

    private static func append(stamps: [Stamp], to out: inout ByteBuffer) {
        out.append(varint: stamps.count)
        for stamp in stamps { out.append(littleEndian: stamp.rawValue) }
    }

    static func append(bytes: [UInt8], to out: inout ByteBuffer) {
        out.append(varint: bytes.count)
        out.append(bytes)
    }
}
