/// Record decoding. The input comes from disk or network and is untrusted: decoding always terminates, allocates at
/// most a small multiple of the input size, and returns only records that can be merged.
import A2Base

extension RecordCodec {
    /// Decodes the next record. Invalid input returns nil and fails the reader.
    public static func decode(_ reader: inout ByteReader) -> Record? {
        var names = SharedKeyNames()
        return decode(&reader, sharing: &names)
    }

    /// Like `decode(_:)`, but records of the same key share one copy of its name through `names`. This saves memory for
    /// callers that retain a frame's records.
    public static func decode(_ reader: inout ByteReader, sharing names: inout SharedKeyNames) -> Record? {
        let flags = Flags(rawValue: reader.byte())
        if flags == .database {
            let database = reader.byte()
            guard reader.isValid, database < Limits.storedDatabases else { return failed(&reader) }
            return .clearDatabase(Int(database))
        }
        let place = reader.cellPlace()
        guard reader.isValid, let delta = decodeDelta(flags.subtracting(.database), &reader), reader.isValid,
            !delta.isEmpty,
            delta.suits(place)
        else { return failed(&reader) }
        return .key(names.key(of: place), delta)
    }

    /// Decodes a record that only adds patches or an increment. Any other record gives nil and leaves the reader
    /// unusable.
    public static func decodeAddition(_ reader: inout ByteReader) -> (place: CellPlace, addition: Addition)? {
        let flags = Flags(rawValue: reader.byte())
        guard flags == .patches || flags == .increment else { return nil }
        let place = reader.cellPlace()
        let addition: Addition? =
            flags == .patches
            ? decodePatches(&reader).map { .patches($0) } : decodeIncrement(&reader).map { .increment($0) }
        guard let addition, reader.isValid, place.part == .element else { return nil }
        if case .patches(let patches) = addition, patches.operations.replacesValue { return nil }
        return (place, addition)
    }

    private static func failed(_ reader: inout ByteReader) -> Record? {
        reader.fail()
        return nil
    }

    /// Whether no cell has two records, for assertions. Records of more than 2,048 bytes in total pass unchecked, so
    /// that a debug build has the cost of a release build.
    public static func namesEachCellOnce(_ records: ByteView) -> Bool {
        var reader = ByteReader(records)
        if records.count > 2048 || PlainRecord(&reader) != nil && reader.isAtEnd { return true }
        reader = ByteReader(records)
        var cells: Set<DatabaseKey> = []
        while !reader.isAtEnd, let record = decode(&reader) {
            if case .key(let cell, _) = record, !cells.insert(cell).inserted { return false }
        }
        return true
    }

    private static func decodeDelta(_ flags: Flags, _ reader: inout ByteReader) -> Delta? {
        var delta = Delta()
        var extra: Extra = []
        if flags.contains(.extra) {
            let byte = reader.byte()
            guard byte != 0 else { return nil }
            extra = Extra(rawValue: byte)
        }
        if extra.contains(.packs) { return flags == .extra && extra == .packs ? decodePacks(&reader) : nil }
        let marks = extra.intersection([.yields, .highestScore, .lowestScore])
        if marks.rawValue.nonzeroBitCount > 1 { return nil }
        if flags.contains(.baseDeadline) || !marks.isEmpty, !flags.contains(.base) { return nil }
        delta.clears = flags.contains(.clear)
        delta.beginsEpoch = extra.contains(.beginsEpoch)
        if delta.beginsEpoch, !delta.clears { return nil }
        if extra.contains(.seenAhead) {
            let stamps = decodeStamps(reader.count(), &reader)
            delta.seenAhead = VersionVector(stamps)
            guard !stamps.isEmpty, delta.seenAhead.stamps == stamps else { return nil }
        }
        if extra.contains(.resets) {
            guard let resets = decodeResets(&reader) else { return nil }
            delta.resets = resets
        }
        if flags.contains(.base) {
            let value = reader.boundedString().array
            let deadline = flags.contains(.baseDeadline) ? decodeDeadline(&reader) : nil
            if deadline == Lifetime.never { return nil }
            delta.base = Delta.NewBase(value: value, deadline: deadline)
            delta.base?.yields = extra.contains(.yields)
            delta.base?.scoreMark = marks == .highestScore ? .highest : marks == .lowestScore ? .lowest : nil
        }
        if flags.contains(.increment) {
            guard let increment = decodeIncrement(&reader) else { return nil }
            delta.increment = increment
        }
        if flags.contains(.lifetime), !decodeLifetime(&reader, into: &delta) { return nil }
        // `seenAhead` is valid only in a record that removes something, by a clear or by an expiry horizon.
        if extra.contains(.seenAhead), !delta.clears, delta.horizon == 0 { return nil }
        if flags.contains(.patches) {
            guard let patches = decodePatches(&reader) else { return nil }
            delta.patches = patches
        }
        if extra.contains(.namesEpoch) {
            delta.patches?.epoch = reader.stamp()
            guard delta.patches?.epoch.isZero == false else { return nil }
        }
        return delta
    }

    private static func decodeLifetime(_ reader: inout ByteReader, into delta: inout Delta) -> Bool {
        guard let (change, removalCount, hasHorizon) = decodeChange(&reader) else { return false }
        delta.lifetime = change
        for _ in 0..<removalCount {
            guard let removal = decodeRemoval(&reader) else { return false }
            delta.removedMarks.append(removal)
        }
        guard hasHorizon else { return true }
        delta.horizon = Int64(truncatingIfNeeded: reader.varint())
        return delta.horizon > 0 && !delta.clears
    }

    static func decodeChange(_ reader: inout ByteReader) -> (LifetimeChange, removalCount: Int, hasHorizon: Bool)? {
        let head = reader.byte()
        var change = LifetimeChange(flags: LifetimeMark.Flags(rawValue: head).intersection(.all))
        if !change.flags.isDisjoint(with: .deadlines) { change.deadline = decodeDeadline(&reader) }
        if head & LifetimeField.life != 0 { change.life = reader.stamp() }
        let removalCount = head & LifetimeField.removals != 0 ? reader.count() : 0
        guard reader.isValid, (head & LifetimeField.life == 0) == change.life.isZero,
            (head & LifetimeField.removals == 0) == (removalCount == 0)
        else { return nil }
        return (change, removalCount, head & LifetimeField.horizon != 0)
    }

    public static func decodeRemoval(_ reader: inout ByteReader) -> MarkRemoval? {
        let removal = MarkRemoval(dot: reader.stamp(), roles: LifetimeMark.Flags(rawValue: reader.byte()))
        let isKnown = removal.roles == .expire || removal.roles == .deadlines
        return reader.isValid && isKnown && !removal.dot.isZero ? removal : nil
    }

    private static func decodeStamps(_ count: Int, _ reader: inout ByteReader) -> [Stamp] {
        guard count <= reader.remaining / 8 else {
            reader.fail()
            return []
        }
        return (0..<count).map { _ in reader.stamp() }
    }

    private static func decodeDeadline(_ reader: inout ByteReader) -> Int64 {
        let value = reader.varint()
        if value == 0 { return Lifetime.never }
        guard value <= UInt64(Int64.max) else {
            reader.fail()
            return 0
        }
        return Int64(value - 1)
    }

    static func decodeAmount(_ reader: inout ByteReader) -> Amount? {
        switch reader.byte() {
        case 0: return Amount(reader.zigzag())
        case 1:
            let amount = Amount(units: decodeUnits(&reader))
            return amount.integer == nil ? amount : nil
        default: return nil
        }
    }

    private static func decodeResets(_ reader: inout ByteReader) -> [Reset]? {
        var resets: [Reset] = []
        let count = reader.count()
        guard count > 0, count <= Replica.countMax else { return nil }
        for _ in 0..<count {
            let dot = reader.stamp()
            guard let sum = decodeAmount(&reader), reader.isValid, !dot.isZero else { return nil }
            resets.append(Reset(dot: dot, sum: sum))
        }
        return resets
    }

    private static func decodeIncrement(_ reader: inout ByteReader) -> Delta.Increment? {
        let kind = reader.byte()
        guard kind < 4 else { return nil }
        let start = kind & 1 == 0 ? nil : reader.stamp()
        let isExact = kind & 2 != 0
        let amount = isExact ? Amount(units: decodeUnits(&reader)) : Amount(reader.zigzag())
        guard start != nil else {
            if isExact, amount.integer != nil { return nil }
            return Delta.Increment(start: nil, sum: amount, amount: amount)
        }
        let sum = isExact ? Amount(units: decodeUnits(&reader)) : Amount(reader.zigzag())
        if isExact, amount.integer != nil, sum.integer != nil { return nil }
        return Delta.Increment(start: start, sum: sum, amount: amount)
    }

    private static func decodeUnits(_ reader: inout ByteReader) -> Int128 {
        let low = reader.littleEndian(UInt64.self)
        return Int128(reader.littleEndian(Int64.self)) << 64 | Int128(low)
    }

    private static func decodePatches(_ reader: inout ByteReader) -> Delta.NewPatches? {
        let target: PatchTarget
        switch reader.byte() {
        case 0: target = .empty
        case 1: target = .base(reader.stamp())
        case 2: target = .settled(reader.stamp())
        default: return nil
        }
        if target != .empty, target.stamp.isZero { return nil }
        guard let operations = decodeOperations(&reader) else { return nil }
        return Delta.NewPatches(target: target, operations: operations)
    }

    private static func decodePacks(_ reader: inout ByteReader) -> Delta? {
        var delta = Delta()
        for _ in 0..<reader.count() {
            let first = reader.stamp()
            let last = reader.stamp()
            guard let operations = decodeOperations(&reader), operations.family != nil,
                first < last && first > (delta.packs.last?.last ?? .zero), first.replica == last.replica,
                first.replica == (delta.packs.first?.first ?? first).replica
            else { return nil }
            delta.packs.append(PatchPack(first: first, last: last, operations: operations))
        }
        return delta
    }

    static func decodeOperations(_ reader: inout ByteReader) -> [PatchOperation]? {
        let count = reader.count()
        guard count > 0 else { return nil }
        var operations: [PatchOperation] = []
        for _ in 0..<count {
            guard let operation = decodeOperation(&reader), reader.isValid, operation.isWithinLimits else { return nil }
            if case .replace = operation, count > 1 { return nil }
            operations.append(operation)
        }
        return operations
    }

    private static func decodeOperation(_ reader: inout ByteReader) -> PatchOperation? {
        guard let kind = PatchKind(rawValue: reader.byte()) else { return nil }
        let offset = kind.hasOffset ? reader.varint() : 0
        guard offset <= UInt64(UInt32.max) else { return nil }
        return PatchOperation(kind, offset: Int(offset), bytes: kind.hasBytes ? reader.lengthPrefixed().array : [])
    }
}

extension Delta {
    /// Whether a command could have written this record for such a cell.
    fileprivate func suits(_ place: CellPlace) -> Bool {
        if place.part == .whole { return isClear }
        if !packs.isEmpty { return !place.isInCollection }
        if let patches, patches.operations.replacesValue {
            return place.type.rules.order == .position && place.part == .element && patches.target != .empty && !clears
                && base == nil
        }
        if base?.scoreMark != nil { return place.type.rules.order == .score && place.part == .element }
        return true
    }
}

extension RecordCodec {
    /// Whether any of a frame's records removes something and writes nothing in its place.
    public static func containsRemoval(_ records: ByteView) -> Bool {
        var reader = ByteReader(records.withoutDeletions)
        var names = SharedKeyNames()
        while !reader.isAtEnd {
            var next = reader
            if let plain = PlainRecord(&next), plain.setsBase || plain.increments || plain.lifetime != nil {
                reader = next
                continue
            }
            guard let record = decode(&reader, sharing: &names) else { break }
            guard case .key(_, let delta) = record else { return true }
            if delta.clears, delta.base == nil, delta.increment == nil, delta.patches == nil, delta.lifetime == nil {
                return true
            }
        }
        return false
    }
}
