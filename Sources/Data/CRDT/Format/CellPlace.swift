/// The identifier of a cell. A cell has its own value and history: it is the value of a key, an element of a
/// collection, or the marks that determine a collection's deadline.
///
///     place = database + short · 32 (1), key (length, bytes) [[tag(1)] part]
///           | 31 + short · 32 (1), [tag(1)] part     in the same database and under the same key as the last place in a collection
///     short = a `ValueType` tag below 6 (0 for the key's own value) · 6: the tag follows in a byte of its own
///     part  = varint: 0 all of the collection · 1 its deadline · an element's length + 2, and its name
///
/// Records, states and deferred removes all use this encoding. The short form refers to the `bookmark` of the buffer or
/// reader. The first place of a frame, of a state's head and of each slice has the long form.
import A2Base

public struct CellPlace {
    public enum Part: UInt8, Sendable {
        /// The entire collection. Only removes use it.
        case whole
        case deadline
        case element
    }

    public var database: Int
    public var key: ByteView
    /// The collection's type, or `.string` for the key's own value.
    public var type = ValueType.string
    public var part = Part.element
    public var element = ByteView.empty

    /// The value of a key.
    @inline(__always)
    public init(database: Int, key: ByteView) {
        self.database = database
        self.key = key
    }

    @inline(__always)
    public init(database: Int, key: ByteView, type: ValueType, part: Part, element: ByteView = .empty) {
        self.database = database
        self.key = key
        self.type = type
        self.part = part
        self.element = element
    }

    @inline(__always)
    public var isInCollection: Bool { type != .string }

    /// Whether a value in this cell suffices for its key to exist.
    @inline(__always)
    public var makesValueExist: Bool { part == .element && type.exists(through: element) }

    public var isOfConsumerGroup: Bool {
        guard type == .stream, part == .element, !element.isEmpty else { return false }
        switch StreamName(rawValue: element[0]) {
        case .group, .progress, .consumer, .pending, .reclaimed: return true
        default: return false
        }
    }

    @inline(always)
    var encodedBytesMax: Int { key.count &+ element.count &+ 22 }

    /// Whether the cell can expire by itself. Readers of frames and states refuse a deadline on any other.
    @inline(__always)
    public var admitsDeadline: Bool { type == .string || part == .element && type.rules.admitsElementDeadlines }

    /// Whether this state is valid for a cell at this place.
    public func admits(_ state: KeyState) -> Bool {
        if part == .deadline { return state.cell.isBlank }
        return admitsDeadline || !state.lifetime.hasDeadlines && state.cell.bases.allSatisfy { $0.deadline == nil }
    }

    /// Whether this delta is valid for a cell at this place.
    public func admits(_ delta: Delta) -> Bool {
        if part == .deadline { return !delta.changesValue }
        return admitsDeadline
            || delta.base?.deadline == nil && delta.lifetime?.flags.isDisjoint(with: .deadlines) != false
    }
}

private let sameKey: UInt8 = 31
private let wideTagMin: UInt8 = 6

extension CellPlace {
    /// The first byte of an encoded place that is a field of the same hash as the preceding place.
    @inline(__always)
    public static var sameHashHead: UInt8 { sameKey | ValueType.hash.headBits }
}

extension ValueType {
    @inline(__always)
    fileprivate var headBits: UInt8 { min(rawValue, wideTagMin) << 5 }
}

extension ByteBuffer {
    public mutating func append(_ place: CellPlace) {
        reserve(place.encodedBytesMax)
        commit(upTo: write(place, at: writable))
    }

    /// The next place will have the long form, so that a reader can begin there.
    public mutating func forgetLastPlace() { bookmark = -1 }

    /// Encodes the place at `start`, which must point into reserved capacity. Returns the address after the last byte
    /// written; the caller commits the bytes.
    @inline(always)
    mutating func write(_ place: CellPlace, at start: UnsafeMutablePointer<UInt8>) -> UnsafeMutablePointer<UInt8> {
        var out = start
        if place.isInCollection, bookmark >= 0, view.key(at: bookmark) == (place.database, place.key) {
            out.write(sameKey | place.type.headBits)
        } else {
            if place.isInCollection { bookmark = count &+ (start - writable) }
            out.write(UInt8(truncatingIfNeeded: place.database) | place.type.headBits)
            out.write(lengthPrefixed: place.key)
            if !place.isInCollection { return out }
        }
        if place.type.rawValue >= wideTagMin { out.write(place.type.rawValue) }
        switch place.part {
        case .whole: out.write(varint: 0)
        case .deadline: out.write(varint: 1)
        case .element:
            out.write(varint: UInt64(truncatingIfNeeded: place.element.count &+ 2))
            out.write(place.element)
        }
        return out
    }
}

extension ByteView {
    /// Decodes the key of a long-form place.
    fileprivate func key(at offset: Int) -> (database: Int, name: ByteView) {
        var reader = ByteReader(dropFirst(offset))
        return (Int(reader.byte() & 31), reader.lengthPrefixed())
    }
}

extension ByteReader {
    /// Decodes the next place. Invalid input fails the reader.
    @inline(__always)
    public mutating func cellPlace() -> CellPlace {
        let head = byte()
        if head >= 32 { return placeInCollection(head) }
        return longForm(head)
    }

    /// The counterpart of `ByteBuffer.forgetLastPlace`.
    public mutating func forgetLastPlace() { bookmark = -1 }

    @inline(__always)
    private mutating func longForm(_ head: UInt8) -> CellPlace {
        let place = CellPlace(database: Int(head & 31), key: boundedString())
        if place.database >= Limits.storedDatabases { fail() }
        return place
    }

    private mutating func placeInCollection(_ head: UInt8) -> CellPlace {
        var place: CellPlace
        if head & 31 == sameKey, bookmark >= 0 {
            let (database, name) = bytes.key(at: bookmark)
            place = CellPlace(database: database, key: name)
        } else {
            bookmark = offset - 1
            place = longForm(head)
        }
        readPart(of: &place, shortTag: head >> 5)
        return place
    }

    private mutating func readPart(of place: inout CellPlace, shortTag: UInt8) {
        let tag = shortTag == wideTagMin ? byte() : shortTag
        guard min(tag, wideTagMin) == shortTag, let type = ValueType(rawValue: tag) else { return fail() }
        place.type = type
        let part = varint()
        switch part {
        case 0: place.part = .whole
        case 1: place.part = .deadline
        default:
            guard part - 2 <= UInt64(remaining), Limits.admitsValue(bytes: Int(part - 2)) else { return fail() }
            place.element = view(Int(part - 2))
        }
    }
}

/// A `CellPlace` that owns its key and element bytes.
public struct DatabaseKey: Hashable, Comparable, Sendable {
    public var database: Int
    public var key: [UInt8]
    public var type = ValueType.string
    public var part = CellPlace.Part.element
    public var element: [UInt8] = []

    /// The place of the string value under `key`.
    public init(database: Int, key: [UInt8]) {
        self.database = database
        self.key = key
    }

    public init(_ place: CellPlace) { self.init(place, key: place.key.array) }

    init(_ place: CellPlace, key: [UInt8]) {
        database = place.database
        self.key = key
        type = place.type
        part = place.part
        element = place.element.array
    }

    public func withPlace<Result>(_ body: (CellPlace) -> Result) -> Result {
        key.withView { key in
            element.withView { element in
                body(CellPlace(database: database, key: key, type: type, part: part, element: element))
            }
        }
    }

    /// The place of the whole collection that this place belongs to; nil for the place of a string.
    public var collection: DatabaseKey? {
        if type == .string { return nil }
        var whole = self
        whole.part = .whole
        whole.element = []
        return whole
    }

    /// The synthesized method would feed the hasher one byte at a time.
    public func hash(into hasher: inout Hasher) {
        hasher.combine(key.count &<< 32 ^ database &<< 16 ^ Int(type.rawValue) &<< 8 ^ Int(part.rawValue))
        key.withUnsafeBytes { hasher.combine(bytes: $0) }
        element.withUnsafeBytes { hasher.combine(bytes: $0) }
    }

    public static func < (left: DatabaseKey, right: DatabaseKey) -> Bool {
        if left.database != right.database { return left.database < right.database }
        if left.key != right.key { return left.key.lexicographicallyPrecedes(right.key) }
        if left.type != right.type { return left.type.rawValue < right.type.rawValue }
        if left.part != right.part { return left.part.rawValue < right.part.rawValue }
        return left.element.lexicographicallyPrecedes(right.element)
    }
}
