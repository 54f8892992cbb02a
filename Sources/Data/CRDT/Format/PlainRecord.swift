/// The common record shapes: SET, DEL, integer INCR and EXPIRE, with counter resets.
///
/// A plain record is decoded without allocating, encoded, and applied to a key by `KeyHandle.apply`. Decoding must give
/// the same result as `RecordCodec.decode`, which handles all other shapes and invalid input.
import A2Base

public struct PlainRecord {
    public struct Reset {
        public let dot: Stamp
        public let sum: Int64
    }

    /// The most counter resets that a plain record can hold, one per replica. It is enough for all but the largest
    /// clusters.
    public static let resetsMax = 4

    public private(set) var place: CellPlace
    /// Removes everything that the author had observed of the key.
    public var clears = false
    public private(set) var setsBase = false
    public private(set) var value = ByteView.empty
    /// The deadline set with the value.
    public private(set) var deadline: Int64?
    public private(set) var increments = false
    /// The amount added by this frame.
    public private(set) var amount: Int64 = 0
    /// The run's first stamp; zero if it starts with this frame.
    public private(set) var runStart = Stamp.zero
    /// The run's whole sum, this frame included.
    public private(set) var runSum: Int64 = 0
    public var lifetime: LifetimeChange?
    /// The stamp of another replica's EXPIRE that this record replaces; zero for none.
    public private(set) var replacedExpire = Stamp.zero
    public private(set) var resetCount = 0
    private var resets = InlineArray<4, Reset>(repeating: Reset(dot: .zero, sum: 0))

    @inline(__always)
    public init(_ place: CellPlace) { self.place = place }

    public func reset(_ index: Int) -> Reset { resets[index] }

    /// SET: removes everything observed and writes this value.
    @inline(__always)
    public mutating func set(_ value: ByteView, deadline: Int64?) {
        clears = true
        setsBase = true
        self.value = value
        self.deadline = deadline
    }

    /// An INCR that starts a run. Valid if the author has no live run on the key that extends past its announced cut.
    @inline(__always)
    public mutating func increment(by amount: Int64) {
        increments = true
        self.amount = amount
        runSum = amount
    }

    /// INCR that continues the run which began at `start` and sums to `sum` with this `amount`.
    @inline(__always)
    public mutating func increment(by amount: Int64, runStart start: Stamp, sum: Int64) {
        increments = true
        self.amount = amount
        runStart = start
        runSum = sum
    }

    /// Records the observed part of a replica's increments, which the clear removes. Returns false if there is no room.
    public mutating func reset(_ dot: Stamp, sum: Int64) -> Bool {
        guard resetCount < Self.resetsMax else { return false }
        resets[resetCount] = Reset(dot: dot, sum: sum)
        resetCount += 1
        return true
    }

    /// Records the removal of a lifetime mark. Returns false unless it is the first removal and removes only an EXPIRE.
    public mutating func remove(_ removal: MarkRemoval) -> Bool {
        guard replacedExpire.isZero, removal.roles == .expire else { return false }
        replacedExpire = removal.dot
        return true
    }

    /// Applies the record's lifetime change to `marks`, and adds a birth mark if the record creates the key by an
    /// increment. Call after applying the record's clear. Returns false if `marks` has no room for the new mark.
    public func apply(to marks: inout CompactLifetime, stamp: Stamp, cut: Stamp) -> Bool {
        var change = LifetimeChange()
        if let lifetime {
            change = lifetime
            marks.removeReplaced(by: change, stamp: stamp, cut: cut)
            if !replacedExpire.isZero { marks.remove(MarkRemoval(dot: replacedExpire, roles: .expire)) }
        }
        if clears, increments, !setsBase { change.flags.insert(.birth) }
        return change.flags.isEmpty || marks.add(change, stamp: stamp, cut: cut)
    }
}

// MARK: encoding

extension PlainRecord {
    /// Decodes the next record. Returns nil if it is not a plain record; the reader is then at an undefined position
    /// and must not be used further.
    @inline(__always)
    public init?(_ reader: inout ByteReader) {
        let flags = RecordCodec.Flags(rawValue: reader.byte()).subtracting(.database)
        let known: RecordCodec.Flags = [.clear, .base, .baseDeadline, .increment, .lifetime, .extra]
        guard flags.isSubset(of: known), !flags.isEmpty, flags != .extra, flags != .baseDeadline else { return nil }
        clears = flags.contains(.clear)
        setsBase = flags.contains(.base)
        increments = flags.contains(.increment)
        place = reader.cellPlace()
        if place.part != .element, !flags.isSubset(of: place.part == .whole ? .clear : [.clear, .lifetime]) {
            return nil
        }
        if flags.contains(.extra) {
            guard reader.byte() == RecordCodec.Extra.resets.rawValue, takeResets(&reader) else { return nil }
        }
        if setsBase {
            value = reader.boundedString()
            if flags.contains(.baseDeadline) {
                let encoded = reader.varint()
                guard encoded > 0, encoded <= UInt64(Int64.max), place.admitsDeadline else { return nil }
                deadline = Int64(encoded - 1)
            }
        } else if flags.contains(.baseDeadline) {
            return nil
        }
        if increments {
            guard takeIncrement(&reader) else { return nil }
        }
        if flags.contains(.lifetime), !takeLifetime(&reader) { return nil }
        guard reader.isValid else { return nil }
    }

    /// The place of the first record, if that record is plain. For any other record the result is nil or an arbitrary
    /// place.
    public static func firstPlace(in records: ByteView) -> CellPlace? {
        var reader = ByteReader(records.withoutDeletions)
        _ = reader.byte()
        let place = reader.cellPlace()
        return reader.isValid ? place : nil
    }

    private mutating func takeLifetime(_ reader: inout ByteReader) -> Bool {
        guard place.admitsDeadline || place.part == .deadline,
            let (change, removalCount, hasHorizon) = RecordCodec.decodeChange(&reader), removalCount < 2, !hasHorizon
        else { return false }
        lifetime = change
        return removalCount == 0 || RecordCodec.decodeRemoval(&reader).map { remove($0) } == true
    }

    private mutating func takeResets(_ reader: inout ByteReader) -> Bool {
        let count = reader.count()
        guard count > 0, count <= Self.resetsMax else { return false }
        for index in 0..<count {
            let dot = reader.stamp()
            guard reader.byte() == 0 else { return false }
            let sum = reader.zigzag()
            guard reader.isValid, !dot.isZero else { return false }
            resets[index] = Reset(dot: dot, sum: sum)
        }
        resetCount = count
        return true
    }

    @inline(__always)
    private mutating func takeIncrement(_ reader: inout ByteReader) -> Bool {
        let kind = reader.byte()
        guard kind < 2 else { return false }
        if kind == 1 { runStart = reader.stamp() }
        amount = reader.zigzag()
        runSum = kind == 1 ? reader.zigzag() : amount
        return true
    }

    /// Encodes the record into `out`. With `hasPatches` the patches flag is set, and the caller must append the patches
    /// next.
    @inline(__always)
    public func append(to out: inout ByteBuffer, hasPatches: Bool = false) {
        var flags: RecordCodec.Flags = []
        if clears { flags.insert(.clear) }
        if setsBase { flags.insert(.base) }
        if deadline != nil { flags.insert(.baseDeadline) }
        if increments { flags.insert(.increment) }
        if lifetime != nil { flags.insert(.lifetime) }
        if hasPatches { flags.insert(.patches) }
        if resetCount > 0 { flags.insert(.extra) }
        // Most records end with the value, and need no second test for room.
        out.reserve(place.encodedBytesMax &+ value.count &+ 11)
        out.writable.pointee = flags.rawValue
        var end = out.write(place, at: out.writable + 1)
        if resetCount > 0 {
            out.commit(upTo: end)
            appendResets(to: &out)
            out.reserve(value.count &+ 10)
            end = out.writable
        }
        if setsBase { end.write(lengthPrefixed: value) }
        out.commit(upTo: end)
        if let deadline { RecordCodec.append(deadline: deadline, to: &out) }
        if increments { appendIncrement(to: &out) }
        if let lifetime {
            RecordCodec.append(lifetime, removalCount: replacedExpire.isZero ? 0 : 1, hasHorizon: false, to: &out)
            if !replacedExpire.isZero { RecordCodec.append(MarkRemoval(dot: replacedExpire, roles: .expire), to: &out) }
        }
    }

    @inline(__always)
    private func appendIncrement(to out: inout ByteBuffer) {
        let continues = !runStart.isZero
        out.append(continues ? 1 : 0 as UInt8)
        if continues { out.append(littleEndian: runStart.rawValue) }
        out.append(zigzag: amount)
        if continues { out.append(zigzag: runSum) }
    }

    @inline(never)
    private func appendResets(to out: inout ByteBuffer) {
        out.append(RecordCodec.Extra.resets.rawValue)
        out.append(varint: resetCount)
        for index in 0..<resetCount {
            out.append(littleEndian: resets[index].dot.rawValue)
            out.append(0 as UInt8)
            out.append(zigzag: resets[index].sum)
        }
    }
}
