/// Turns a JSON document of Redis 8.8 into text. It is CBOR (RFC 8949), with the typed arrays of RFC 8746 for numbers.
import A2Base

struct BinaryDocument: ~Copyable {
    private enum Number {
        case unsigned, signed, float, brainFloat
    }

    private var reader: ByteReader
    private var text = ByteBuffer()

    private static var depthMax: Int { 128 }
    /// The little-endian arrays by their tags. That of bfloat16 is Redis' own.
    private static let arrays: [UInt64: (Number, bytes: Int)] = [
        64: (.unsigned, 1), 69: (.unsigned, 2), 70: (.unsigned, 4), 71: (.unsigned, 8),
        72: (.signed, 1), 77: (.signed, 2), 78: (.signed, 4), 79: (.signed, 8),
        84: (.float, 2), 85: (.float, 4), 86: (.float, 8), 0x10000: (.brainFloat, 2),
    ]

    /// Nil unless the bytes are exactly one value that JSON can hold.
    static func text(of bytes: ByteView) -> ByteBuffer? {
        var document = BinaryDocument(reader: ByteReader(bytes))
        document.readValue(depth: 0)
        guard document.reader.isValid, document.reader.isAtEnd else { return nil }
        return document.text
    }

    /// Reads the head of a CBOR item: its major type, its numeric argument, and the number of further bytes that the
    /// argument took.
    private mutating func readHead() -> (type: UInt8, number: UInt64, bytes: Int) {
        let first = reader.byte()
        if first & 31 < 24 { return (first >> 5, UInt64(first & 31), 0) }
        if first & 31 > 27 { reader.fail() }
        let bytes = 1 << Int(first & 3)
        return (first >> 5, reader.view(bytes).raw.reduce(0) { $0 << 8 | UInt64($1) }, bytes)
    }

    private mutating func readString(type: UInt8) -> ByteView {
        let head = readHead()
        if head.type != type { reader.fail() }
        return reader.view(Int(min(head.number, UInt64(reader.remaining + 1))))
    }

    private mutating func readValue(depth: Int) {
        let start = reader
        let (type, number, bytes) = readHead()
        switch type {
        case 0: text.append(decimal: number)
        case 1 where number <= UInt64(Int64.max): text.append(decimal: -1 - Int64(number))
        case 3:
            reader = start
            append(string: readString(type: 3))
        case 4 where depth < Self.depthMax, 5 where depth < Self.depthMax:
            text.append(UInt8(ascii: type == 4 ? "[" : "{"))
            for index in 0..<number {
                guard reader.isValid else { return }
                if index > 0 { text.append(UInt8(ascii: ",")) }
                if type == 5 {
                    append(string: readString(type: 3))
                    text.append(UInt8(ascii: ":"))
                }
                readValue(depth: depth + 1)
            }
            text.append(UInt8(ascii: type == 4 ? "]" : "}"))
        case 6: readArray(tag: number)
        case 7 where bytes > 1: append(float: Self.float(number, bytes: bytes))
        case 7 where 20...22 ~= number:
            text.append(number == 20 ? "false" : number == 21 ? "true" : "null" as StaticString)
        default: reader.fail()
        }
    }

    private mutating func readArray(tag: UInt64) {
        let content = readString(type: 2)
        guard let (kind, bytes) = Self.arrays[tag], content.count % bytes == 0 else { return reader.fail() }
        text.append(UInt8(ascii: "["))
        for start in stride(from: 0, to: content.count, by: bytes) {
            if start > 0 { text.append(UInt8(ascii: ",")) }
            let bits = content.slice(start, bytes).raw.reversed().reduce(0) { $0 << 8 | UInt64($1) }
            switch kind {
            case .unsigned: text.append(decimal: bits)
            case .signed: text.append(decimal: Int64(bitPattern: bits << (64 - 8 * bytes)) >> (64 - 8 * bytes))
            case .float: append(float: Self.shortened(Self.float(bits, bytes: bytes), bytes: bytes))
            case .brainFloat: append(float: Self.shortened(Self.float(bits << 16, bytes: 4), bytes: 4))
            }
        }
        text.append(UInt8(ascii: "]"))
    }

    private static func float(_ bits: UInt64, bytes: Int) -> Double {
        switch bytes {
        case 2: Double(Float16(bitPattern: UInt16(truncatingIfNeeded: bits)))
        case 4: Double(Float(bitPattern: UInt32(truncatingIfNeeded: bits)))
        default: Double(bitPattern: bits)
        }
    }

    /// Redis prints the elements of a narrow array with the digits of their own precision, so that 0.1 stays 0.1.
    private static func shortened(_ value: Double, bytes: Int) -> Double {
        bytes == 8 ? value : Double(bytes == 2 ? Float16(value).description : Float(value).description) ?? value
    }

    private mutating func append(float value: Double) {
        if value.isFinite { text.append(jsonDouble: value) } else { text.append("null" as StaticString) }
    }

    private mutating func append(string: ByteView) {
        text.append(UInt8(ascii: "\""))
        for byte in string.raw {
            guard byte < 32 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") else {
                text.append(byte)
                continue
            }
            text.append(Array(("\\u00" + [byte].hexadecimal).utf8))
        }
        text.append(UInt8(ascii: "\""))
    }
}
