/// The wire format of Protocol Buffers, as far as the services need it, and gRPC's length prefix.
import A2Base

/// Iterates over the fields of a message. Each accessor checks the wire type.
public struct ProtobufReader {
    public struct Field {
        fileprivate enum Value {
            case varint(UInt64)
            case delimited(ByteView)
            /// Fixed-width numbers and groups, which no message here has.
            case other
        }

        public let number: Int
        fileprivate let value: Value

        public func unsigned() throws(CallStatus) -> UInt64 {
            guard case .varint(let number) = value else { throw .malformedMessage }
            return number
        }

        public func signed() throws(CallStatus) -> Int64 { Int64(bitPattern: try unsigned()) }

        public func bytes() throws(CallStatus) -> ByteView {
            guard case .delimited(let bytes) = value else { throw .malformedMessage }
            return bytes
        }
    }

    private var input: ByteReader

    public init(_ message: ByteView) { input = ByteReader(message) }

    /// Nil at the end of the message.
    public mutating func next() throws(CallStatus) -> Field? {
        if input.isAtEnd { return nil }
        let (number, type) = try tag()
        return Field(number: number, value: try value(of: type, number, depth: 0))
    }

    private mutating func tag() throws(CallStatus) -> (number: Int, type: UInt64) {
        let tag = try varint()
        guard 1..<1 << 29 ~= tag >> 3 else { throw .malformedMessage }
        return (Int(tag >> 3), tag & 7)
    }

    private mutating func value(of type: UInt64, _ number: Int, depth: Int) throws(CallStatus) -> Field.Value {
        switch type {
        case 0: return .varint(try varint())
        case 1: _ = try take(8)
        case 2: return .delimited(try take(try varint()))
        case 3 where depth < 32:
            while case let inner = try tag(), inner != (number, 4) {
                _ = try value(of: inner.type, inner.number, depth: depth + 1)
            }
        case 5: _ = try take(4)
        default: throw .malformedMessage
        }
        return .other
    }

    private mutating func take(_ count: UInt64) throws(CallStatus) -> ByteView {
        guard count <= UInt64(input.remaining) else { throw .malformedMessage }
        return input.view(Int(count))
    }

    /// Unlike `ByteReader.varint`, this accepts padding, which some encoders use to fill in lengths afterwards.
    private mutating func varint() throws(CallStatus) -> UInt64 {
        var value = UInt64(0)
        var shift = UInt64(0)
        while shift < 64, !input.isAtEnd {
            let byte = input.byte()
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw .malformedMessage
    }
}

extension ByteBuffer {
    /// Omits zero, the default of proto3, unless the field belongs to a oneof.
    public mutating func append(field number: Int, integer: Int64, keepsDefault: Bool = false) {
        guard integer != 0 || keepsDefault else { return }
        append(varint: number << 3)
        append(varint: UInt64(bitPattern: integer))
    }

    public mutating func append(field number: Int, flag: Bool) { append(field: number, integer: flag ? 1 : 0) }

    public mutating func append(field number: Int, bytes: ByteView) {
        append(varint: number << 3 | 2)
        append(varint: bytes.count)
        append(bytes)
    }

    public mutating func append(field number: Int, bytes: [UInt8]) {
        bytes.withView { append(field: number, bytes: $0) }
    }

    public mutating func append(field number: Int, text: String) { text.withBytes { append(field: number, bytes: $0) } }

    /// A nested message, or packed numbers.
    public mutating func append(field number: Int, _ body: (inout ByteBuffer) -> Void) {
        append(varint: number << 3 | 2)
        let start = count
        append(UInt8(0))
        body(&self)
        let length = count - start - 1
        let extra = Swift.max(Int.bitWidth - length.leadingZeroBitCount - 1, 0) / 7
        reserve(extra)
        let place = base + head + start
        if extra > 0 { (place + 1 + extra).update(from: place + 1, count: length) }
        commit(extra)
        for index in 0...extra { place[index] = UInt8(length >> (7 * index) & 0x7F) | (index < extra ? 0x80 : 0) }
    }

    /// One message of a call: a byte that says "not compressed", the length, and the fields.
    public mutating func appendMessage(_ body: (inout ByteBuffer) -> Void) {
        let start = count
        append(UInt8(0))
        append(littleEndian: UInt32(0))
        body(&self)
        patch(littleEndian: UInt32(count - start - CallMessage.prefixBytes).byteSwapped, at: start + 1)
    }
}

public enum CallMessage {
    public static let prefixBytes = 5

    /// The first message of a call's data, without its prefix; nil while it is incomplete.
    public static func first(in data: ByteView, bytesMax: Int) throws(CallStatus) -> ByteView? {
        guard data.count >= prefixBytes else { return nil }
        guard data[0] <= 1 else { throw .malformedMessage }
        guard data[0] == 0 else { throw CallStatus(.unimplemented, "compression is not supported") }
        let length = Int(UInt32(bigEndian: data.word32(at: 1)))
        guard length <= bytesMax else {
            throw CallStatus(.resourceExhausted, "a message of \(length) bytes exceeds the limit of \(bytesMax)")
        }
        return data.count - prefixBytes >= length ? data.slice(prefixBytes, length) : nil
    }
}
