/// A JSON value in the form in which it is stored and replicated. The form belongs to the `FormatLevel`.
///
///     value  = varint(length · 8 + kind), that many bytes
///     scalar = a string without its escapes, or a number as it is printed; nothing for null, false and true
///     array  = varint(count), values
///     object = varint(count), then for each member: varint(length), name, value
///
/// Packed bytes may come from a peer or a file, and are never validated. So every read is bounded: a malformed value is
/// null, and a malformed container ends early.
import A2Base

public struct PackedValue {
    public enum Kind: UInt8, Sendable {
        case null, `false`, `true`, integer, double, string, array, object

        public var isContainer: Bool { self == .array || self == .object }
        public var isNumber: Bool { self == .integer || self == .double }

        /// The type's name in the reply of JSON.TYPE.
        public var name: StaticString {
            switch self {
            case .null: "null"
            case .false, .true: "boolean"
            case .integer: "integer"
            case .double: "number"
            case .string: "string"
            case .array: "array"
            case .object: "object"
            }
        }
    }

    /// How many containers may be nested. Redis reads no deeper text.
    public static var depthMax: Int { 127 }

    public let kind: Kind
    /// The whole encoding.
    public let bytes: ByteView
    /// The text of a scalar, or the children of a container.
    public let body: ByteView
    /// The number of a container's children.
    public let count: Int

    /// The value at the start of these bytes.
    public init(_ bytes: ByteView) { self = Self(startOf: bytes) ?? Self(scalar: .null, ByteView("\0")) }

    private init(scalar kind: Kind, _ bytes: ByteView) {
        self.kind = kind
        self.bytes = bytes
        body = .empty
        count = 0
    }

    @inline(__always)
    fileprivate init?(startOf input: ByteView) {
        var rest = input
        guard let head = rest.takeNumber(), head >> 3 <= rest.count,
            let kind = Kind(rawValue: UInt8(truncatingIfNeeded: head & 7))
        else { return nil }
        var body = rest.slice(0, head >> 3)
        self.kind = kind
        bytes = input.slice(0, input.count - rest.count + body.count)
        let stated = kind.isContainer ? body.takeNumber() ?? 0 : 0
        count = min(stated, body.count)
        self.body = body
    }

    public var children: Children { Children(rest: body, hasNames: kind == .object, left: count) }

    /// The children from `index` on. `offset` is where that child begins in `body`.
    func children(from index: Int, at offset: Int) -> Children {
        Children(rest: body.dropFirst(min(offset, body.count)), hasNames: kind == .object, left: count - index)
    }

    /// Iterates over a container's children. The elements of an array have empty names.
    public struct Children: Sequence, IteratorProtocol {
        fileprivate(set) var rest: ByteView
        fileprivate let hasNames: Bool
        fileprivate var left: Int

        public mutating func next() -> (name: ByteView, value: PackedValue)? {
            guard left > 0 else { return nil }
            var name = ByteView.empty
            if hasNames {
                guard let length = rest.takeNumber(), length <= rest.count else { return nil }
                name = rest.slice(0, length)
                rest = rest.dropFirst(length)
            }
            guard let value = PackedValue(startOf: rest) else { return nil }
            rest = rest.dropFirst(value.bytes.count)
            left -= 1
            return (name, value)
        }
    }

    /// The value of a number; nil for other kinds. An integer beyond 64 signed bits is returned as a double, although
    /// `body` keeps its digits.
    public var number: DocumentNumber? {
        guard kind.isNumber else { return nil }
        if kind == .integer, let integer = body.canonicalInteger { return .integer(integer) }
        return .double((PlainDecimal(body)?.double ?? Double(body.string)).flatMap { $0.isFinite ? $0 : nil } ?? 0)
    }

    /// Equality that ignores the order of members. An integer never equals a double.
    public func equals(_ other: PackedValue) -> Bool {
        guard kind == other.kind, bytes.count == other.bytes.count, count == other.count else { return false }
        return bytes == other.bytes || kind.isContainer && withSortedMembers == other.withSortedMembers
    }

    /// The packed value with the members of every object in the order of their names.
    public var withSortedMembers: [UInt8] {
        var builder = PackedBuilder(capacity: bytes.count + 16)
        builder.appendSorted(self, depth: 0)
        return builder.array
    }
}

extension ByteView {
    /// Reads a varint of up to five bytes, which may be padded.
    @inline(__always)
    fileprivate mutating func takeNumber() -> Int? {
        var number = 0
        for index in 0..<min(count, PackedBuilder.paddedBytes) {
            number |= Int(start[index] & 127) &<< (7 &* index)
            guard start[index] < 128 else { continue }
            self = dropFirst(index &+ 1)
            return number
        }
        return nil
    }
}

extension PackedBuilder {
    fileprivate mutating func appendSorted(_ value: PackedValue, depth: Int) {
        guard value.kind.isContainer, depth < PackedValue.depthMax else { return append(value) }
        var children = Array(value.children)
        if value.kind == .object { children.sort { $0.name < $1.name } }
        let start = beginContainer()
        for child in children {
            if value.kind == .object { append(name: child.name) }
            appendSorted(child.value, depth: depth + 1)
        }
        endContainer(value.kind, at: start, count: children.count)
    }
}

/// Integers and doubles are kept apart, because 1 and 1.0 print differently. A double is finite.
public enum DocumentNumber: Equatable, Sendable {
    case integer(Int64)
    case double(Double)

    public var asDouble: Double {
        switch self {
        case .integer(let integer): Double(integer)
        case .double(let double): double
        }
    }

    public var packed: [UInt8] {
        var builder = PackedBuilder(capacity: 32)
        builder.append(self)
        return builder.array
    }
}
