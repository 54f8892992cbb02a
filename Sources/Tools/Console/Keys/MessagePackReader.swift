/// Reads a MessagePack document as JSON. The bytes are untrusted.
import A2Base

struct MessagePackReader {
    private struct Malformed: Error {}

    private var rest: ArraySlice<UInt8>

    private static let depthMax = 32

    /// Nil unless the bytes are exactly one map or array, because almost any short value is a valid MessagePack scalar.
    static func document(_ bytes: [UInt8]) -> JSONValue? {
        guard let first = bytes.first, bytes.count > 1, 0x80...0x9F ~= first || 0xDC...0xDF ~= first else { return nil }
        var reader = MessagePackReader(rest: bytes[...])
        let value = try? reader.value(depth: 0)
        return reader.rest.isEmpty ? value : nil
    }

    private mutating func value(depth: Int) throws -> JSONValue {
        guard depth < Self.depthMax, let tag = rest.popFirst() else { throw Malformed() }
        switch tag {
        case 0x00...0x7F, 0xE0...0xFF: return .integer(Int64(Int8(bitPattern: tag)))
        case 0x80...0x8F: return try map(count: UInt64(tag & 0x0F), depth: depth)
        case 0x90...0x9F: return try list(count: UInt64(tag & 0x0F), depth: depth)
        case 0xA0...0xBF: return .bytes(try take(UInt64(tag & 0x1F)))
        case 0xC0: return .null
        case 0xC2, 0xC3: return .boolean(tag == 0xC3)
        case 0xC4...0xC6: return .bytes(try take(number(bytes: 1 << (tag - 0xC4))))
        case 0xC7...0xC9: return try extensionValue(bytes: number(bytes: 1 << (tag - 0xC7)))
        case 0xCA: return Self.real(Double(Float(bitPattern: UInt32(try number(bytes: 4)))))
        case 0xCB: return Self.real(Double(bitPattern: try number(bytes: 8)))
        case 0xCC...0xCF:
            let unsigned = try number(bytes: 1 << (tag - 0xCC))
            return Int64(exactly: unsigned).map { .integer($0) } ?? .text("\(unsigned)")
        case 0xD0...0xD3:
            let bytes: UInt64 = 1 << (tag - 0xD0)
            let unusedBits = 64 - 8 * bytes
            return .integer(Int64(bitPattern: try number(bytes: bytes) << unusedBits) >> unusedBits)
        case 0xD4...0xD8: return try extensionValue(bytes: 1 << (tag - 0xD4))
        case 0xD9...0xDB: return .bytes(try take(number(bytes: 1 << (tag - 0xD9))))
        case 0xDC, 0xDD: return try list(count: number(bytes: 2 << (tag - 0xDC)), depth: depth)
        case 0xDE, 0xDF: return try map(count: number(bytes: 2 << (tag - 0xDE)), depth: depth)
        default: throw Malformed()
        }
    }

    private static func real(_ number: Double) -> JSONValue { number.isFinite ? .number(number) : .text("\(number)") }

    private mutating func take(_ count: UInt64) throws -> [UInt8] {
        guard count <= rest.count else { throw Malformed() }
        defer { rest = rest.dropFirst(Int(count)) }
        return Array(rest.prefix(Int(count)))
    }

    private mutating func number(bytes: UInt64) throws -> UInt64 { try take(bytes).reduce(0) { $0 << 8 | UInt64($1) } }

    private mutating func extensionValue(bytes: UInt64) throws -> JSONValue {
        let type = Int8(truncatingIfNeeded: try number(bytes: 1))
        return ["extension": .integer(Int64(type)), "hex": .text(try take(bytes).hexadecimal)]
    }

    private mutating func list(count: UInt64, depth: Int) throws -> JSONValue {
        var elements: [JSONValue] = []
        for _ in 0..<count { elements.append(try value(depth: depth + 1)) }
        return .list(elements)
    }

    private mutating func map(count: UInt64, depth: Int) throws -> JSONValue {
        var members: [JSONValue.Member] = []
        for _ in 0..<count {
            // The depth allows only a scalar as a name, because the text of nested names would double its escapes at
            // each level.
            let name = try value(depth: Self.depthMax - 1)
            members.append(JSONValue.Member(name.string ?? name.text, try value(depth: depth + 1)))
        }
        return .object(members)
    }
}
