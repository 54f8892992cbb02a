/// Protocol-independent accessors for replies.
import A2Base
import A2RESP

extension ReplyValue {
    /// Without the attributes around it.
    public var plain: ReplyValue {
        if case .attributed(_, let value) = self { return value.plain }
        return self
    }

    /// The bytes of any string or error, or a number as text; nil for aggregates and nulls.
    public var bytes: [UInt8]? {
        switch self {
        case .simple(let bytes), .error(let bytes), .bulk(let bytes), .bigNumber(let bytes): bytes
        case .verbatim(_, let text): text
        case .integer(let number): Array(String(number).utf8)
        case .double(let number): doubleText(number)
        case .boolean(let value): Array((value ? "true" : "false").utf8)
        case .attributed(_, let value): value.bytes
        case .null, .nullArray, .array, .map, .set, .push: nil
        }
    }

    /// The result of `bytes` as text, with invalid UTF-8 replaced.
    public var text: String? { bytes.map { String(decoding: $0, as: UTF8.self) } }

    /// An integer, or a string or double that is one.
    public var integer: Int64? {
        switch self {
        case .integer(let number): number
        case .double(let number): Int64(exactly: number)
        case .simple(let bytes), .bulk(let bytes), .bigNumber(let bytes): bytes.withView { $0.canonicalInteger }
        case .verbatim(_, let text): text.withView { $0.canonicalInteger }
        case .attributed(_, let value): value.integer
        default: nil
        }
    }

    /// A double, or any value that parses as one.
    public var double: Double? {
        if case .double(let number) = plain { return number }
        return text.flatMap { Double($0) }
    }

    public var isError: Bool {
        if case .error = plain { return true }
        return false
    }

    /// "WRONGTYPE Operation against…"
    public var errorText: String? {
        if case .error(let bytes) = plain { return String(decoding: bytes, as: UTF8.self) }
        return nil
    }

    public var isNull: Bool {
        switch plain {
        case .null, .nullArray: true
        default: false
        }
    }

    /// The elements of an array, set or push; nil for anything else.
    public var elements: [ReplyValue]? {
        switch plain {
        case .array(let elements), .set(let elements), .push(let elements): elements
        default: nil
        }
    }

    /// The pairs of a RESP3 map, or of a flat array as RESP2 has it; nil for anything else.
    public var entries: [ReplyPair]? {
        switch plain {
        case .map(let pairs): return pairs
        case .array(let elements) where elements.count.isMultiple(of: 2):
            return stride(from: 0, to: elements.count, by: 2).map {
                ReplyPair(key: elements[$0], value: elements[$0 + 1])
            }
        default: return nil
        }
    }

    /// The value of a key of a map, in either shape.
    public subscript(key: String) -> ReplyValue? {
        entries?.first { $0.key.text == key }?.value
    }

    /// All values of a map by their keys; empty for anything else.
    public var fields: [String: ReplyValue] {
        let entries = entries ?? []
        var fields = [String: ReplyValue](minimumCapacity: entries.count)
        for entry in entries.reversed() { fields[entry.key.text ?? ""] = entry.value }
        return fields
    }
}

public func doubleText(_ number: Double) -> [UInt8] {
    var buffer = ByteBuffer(capacity: 32)
    buffer.append(double: number)
    return buffer.array
}
