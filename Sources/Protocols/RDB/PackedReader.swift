/// Decodes Redis' compact collection encodings: listpack, ziplist, intset and zipmap.
///
/// The input comes from a dump, RESTORE or another server and is untrusted: every length is checked against the
/// available bytes. Header counts are ignored, because Redis leaves them wrong for long lists.
///
///     listpack   total bytes u32, count u16, then (encoding, data, length backwards)…, 0xFF
///     ziplist    total bytes u32, tail u32, count u16, then (length before, encoding, data)…, 0xFF
///     intset     bytes of each u32, count u32, then the integers in order
///     zipmap     count u8, then (length, field, length, free u8, value, free bytes)…, 0xFF
import A2Base

public struct PackedReader {
    public enum Format: Sendable {
        case listpack, ziplist, integerSet, zipmap
    }

    public enum Step {
        case element, end, damaged
    }

    private let format: Format
    private var reader: ByteReader
    /// The integer width of an intset.
    private var integerBytes = 0
    /// In a zipmap: whether a value comes next.
    private var isValueNext = false

    /// Nil if the header does not match the blob.
    public init?(_ blob: ByteView, _ format: Format) {
        self.format = format
        reader = ByteReader(blob)
        switch format {
        case .listpack:
            guard reader.littleEndian(UInt32.self) == blob.count else { return nil }
            _ = reader.littleEndian(UInt16.self)
        case .ziplist:
            guard reader.littleEndian(UInt32.self) == blob.count else { return nil }
            _ = reader.littleEndian(UInt32.self)
            _ = reader.littleEndian(UInt16.self)
        case .integerSet:
            integerBytes = Int(reader.littleEndian(UInt32.self))
            let count = Int(reader.littleEndian(UInt32.self))
            guard [2, 4, 8].contains(integerBytes), blob.count - 8 == count * integerBytes else { return nil }
        case .zipmap: _ = reader.byte()
        }
        guard reader.isValid else { return nil }
    }

    /// Appends the next element to `output`, an integer as its decimal text.
    public mutating func next(into output: inout ByteBuffer) -> Step {
        switch format {
        case .listpack: return nextOfListpack(&output)
        case .ziplist: return nextOfZiplist(&output)
        case .integerSet:
            if reader.isAtEnd { return .end }
            switch integerBytes {
            case 2: output.append(decimal: Int64(reader.littleEndian(Int16.self)))
            case 4: output.append(decimal: Int64(reader.littleEndian(Int32.self)))
            default: output.append(decimal: reader.littleEndian(Int64.self))
            }
            return reader.isValid ? .element : .damaged
        case .zipmap: return nextOfZipmap(&output)
        }
    }

    private mutating func bytes(_ count: Int, _ output: inout ByteBuffer) -> Step {
        guard reader.isValid, count <= reader.remaining else { return .damaged }
        output.append(reader.view(count))
        return .element
    }

    /// Reads a signed little-endian integer of the given width.
    private mutating func integer(_ bytes: Int) -> Int64 {
        var bits: UInt64 = 0
        for index in 0..<bytes { bits |= UInt64(reader.byte()) << UInt64(8 * index) }
        let unused = UInt64(64 - 8 * bytes)
        return Int64(bitPattern: bits << unused) >> Int64(unused)
    }

    private mutating func integer(_ bytes: Int, _ output: inout ByteBuffer) -> Step {
        let number = integer(bytes)
        guard reader.isValid else { return .damaged }
        output.append(decimal: number)
        return .element
    }

    // MARK: listpack

    /// The size of the back-length that follows an element.
    static func backwardBytes(_ length: Int) -> Int {
        length < 128 ? 1 : length < 16383 ? 2 : length < 2_097_151 ? 3 : length < 268_435_455 ? 4 : 5
    }

    private mutating func nextOfListpack(_ output: inout ByteBuffer) -> Step {
        let before = reader.remaining
        let first = reader.byte()
        guard reader.isValid else { return .damaged }
        var step = Step.element
        switch first {
        case 0..<0x80: output.append(decimal: Int64(first))
        case 0x80..<0xC0: step = bytes(Int(first & 0x3F), &output)
        case 0xC0..<0xE0:
            let bits = UInt16(first & 0x1F) << 8 | UInt16(reader.byte())
            output.append(decimal: Int64(Int16(bitPattern: bits << 3) >> 3))
        case 0xE0..<0xF0: step = bytes(Int(first & 0x0F) << 8 | Int(reader.byte()), &output)
        case 0xF0: step = bytes(Int(reader.littleEndian(UInt32.self)), &output)
        case 0xF1: step = integer(2, &output)
        case 0xF2: step = integer(3, &output)
        case 0xF3: step = integer(4, &output)
        case 0xF4: step = integer(8, &output)
        case 0xFF: return reader.isAtEnd ? .end : .damaged
        default: return .damaged
        }
        let backwards = Self.backwardBytes(before - reader.remaining)
        guard backwards <= reader.remaining else { return .damaged }
        _ = reader.view(backwards)
        return reader.isValid ? step : .damaged
    }

    // MARK: ziplist

    private mutating func nextOfZiplist(_ output: inout ByteBuffer) -> Step {
        let lengthBefore = reader.byte()
        guard reader.isValid else { return .damaged }
        if lengthBefore == 0xFF { return reader.isAtEnd ? .end : .damaged }
        if lengthBefore == 0xFE { _ = reader.littleEndian(UInt32.self) }
        let first = reader.byte()
        guard reader.isValid else { return .damaged }
        switch first {
        case 0..<0x40: return bytes(Int(first), &output)
        case 0x40..<0x80: return bytes(Int(first & 0x3F) << 8 | Int(reader.byte()), &output)
        case 0x80: return bytes(Int(reader.littleEndian(UInt32.self).byteSwapped), &output)
        case 0xC0: return integer(2, &output)
        case 0xD0: return integer(4, &output)
        case 0xE0: return integer(8, &output)
        case 0xF0: return integer(3, &output)
        case 0xFE: return integer(1, &output)
        case 0xF1...0xFD:
            output.append(decimal: Int64(first & 0x0F) - 1)
            return .element
        default: return .damaged
        }
    }

    // MARK: zipmap

    private mutating func nextOfZipmap(_ output: inout ByteBuffer) -> Step {
        let first = reader.byte()
        guard reader.isValid else { return .damaged }
        if first == 0xFF { return reader.isAtEnd && !isValueNext ? .end : .damaged }
        let length = first == 0xFE ? Int(reader.littleEndian(UInt32.self)) : Int(first)
        let free = isValueNext ? Int(reader.byte()) : 0
        guard bytes(length, &output) == .element, free <= reader.remaining else { return .damaged }
        _ = reader.view(free)
        isValueNext.toggle()
        return .element
    }
}
