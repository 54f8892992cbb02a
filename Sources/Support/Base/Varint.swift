/// Unsigned integers in as few bytes as they need: seven bits a byte, low bits first, the top bit set on all
/// but the last.
import A2CIntrinsics

/// For an encoder that reserves room once and then writes several parts. Each function moves past what it has written.
extension UnsafeMutablePointer<UInt8> {
    @inline(always)
    public mutating func write(_ byte: UInt8) {
        pointee = byte
        self += 1
    }

    @inline(always)
    public mutating func write(_ bytes: ByteView) {
        a2_memory_copy(self, bytes.start, bytes.count)
        self += bytes.count
    }

    @inline(always)
    public mutating func write(littleEndian word: UInt64) {
        UnsafeMutableRawPointer(self).storeBytes(of: word.littleEndian, as: UInt64.self)
        self += 8
    }

    /// At most ten bytes.
    @inline(always)
    public mutating func write(varint value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            write(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        write(UInt8(truncatingIfNeeded: rest))
    }

    /// The counterpart of `ByteReader.lengthPrefixed`.
    @inline(always)
    public mutating func write(lengthPrefixed bytes: ByteView) {
        write(varint: UInt64(truncatingIfNeeded: bytes.count))
        write(bytes)
    }
}

extension ByteBuffer {
    @inline(__always)
    public mutating func append(varint value: UInt64) {
        reserve(10)
        var out = writable
        out.write(varint: value)
        commit(upTo: out)
    }

    @inline(__always)
    public mutating func append(varint value: Int) { append(varint: UInt64(value)) }

    /// A signed number, encoded so that small magnitudes are short.
    @inline(__always)
    public mutating func append(zigzag value: Int64) {
        append(varint: UInt64(bitPattern: value << 1 ^ value >> 63))
    }
}

/// Reads the encodings that `ByteBuffer` writes. A read past the end or a malformed number invalidates the reader for
/// good, so check `isValid` once at the end.
public struct ByteReader {
    public let bytes: ByteView
    public private(set) var offset = 0
    public private(set) var isValid = true
    /// The highest stamp read so far, to check how far the input is ahead of the clock.
    public private(set) var latestStamp = Stamp.zero
    /// The offset of earlier bytes to which later ones may refer back, as with `ByteBuffer.bookmark`; negative if
    /// unset.
    public var bookmark = -1

    public init(_ bytes: ByteView) { self.bytes = bytes }

    /// Resumes at the position of another reader of the same bytes.
    public init(_ bytes: ByteView, offset: Int, bookmark: Int) {
        assert(bookmark < offset && offset <= bytes.count, "a reader outside its bytes")
        self.bytes = bytes
        self.offset = offset
        self.bookmark = bookmark
    }

    public var remaining: Int { bytes.count - offset }
    public var isAtEnd: Bool { offset == bytes.count }

    public mutating func fail() {
        isValid = false
        offset = bytes.count
    }

    public mutating func byte() -> UInt8 {
        guard offset < bytes.count else {
            fail()
            return 0
        }
        defer { offset += 1 }
        return bytes.start[offset]
    }

    @inline(__always)
    public mutating func varint() -> UInt64 {
        guard offset < bytes.count, case let first = bytes.start[offset], first < 0x80 else { return longVarint() }
        offset &+= 1
        return UInt64(first)
    }

    @inline(never)
    private mutating func longVarint() -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        var at = offset
        while at < bytes.count {
            let next = bytes.start[at]
            at &+= 1
            // The tenth byte may carry only one bit, and the encoding must be canonical: no trailing zero byte.
            if shift == 63 && next != 1 || shift > 0 && next == 0 { break }
            value |= UInt64(next & 0x7F) &<< shift
            if next < 0x80 {
                offset = at
                return value
            }
            shift &+= 7
        }
        fail()
        return 0
    }

    public mutating func zigzag() -> Int64 {
        let value = varint()
        return Int64(bitPattern: value >> 1) ^ -Int64(bitPattern: value & 1)
    }

    /// A varint count of items in the input, so it cannot exceed the remaining bytes.
    public mutating func count() -> Int {
        let value = varint()
        guard value <= UInt64(remaining) else {
            fail()
            return 0
        }
        return Int(value)
    }

    public mutating func littleEndian<Word: FixedWidthInteger>(_ type: Word.Type) -> Word {
        guard remaining >= MemoryLayout<Word>.size else {
            fail()
            return 0
        }
        defer { offset += MemoryLayout<Word>.size }
        return Word(littleEndian: UnsafeRawPointer(bytes.start + offset).loadUnaligned(as: Word.self))
    }

    @inline(__always)
    public mutating func stamp() -> Stamp {
        let stamp = Stamp(rawValue: littleEndian(UInt64.self))
        latestStamp = max(latestStamp, stamp)
        return stamp
    }

    /// A fence, encoded as a tick: a stamp without its replica.
    public mutating func tick() -> UInt64 {
        let tick = varint()
        guard tick <= Stamp.tickMax else {
            fail()
            return 0
        }
        latestStamp = max(latestStamp, Stamp(tick: tick, replica: Replica(rawValue: 0)))
        return tick
    }

    public mutating func view(_ length: Int) -> ByteView {
        guard length >= 0, length <= remaining else {
            fail()
            return .empty
        }
        defer { offset &+= length }
        return ByteView(start: bytes.start + offset, count: length)
    }

    /// A varint length and that many bytes.
    public mutating func lengthPrefixed() -> ByteView { view(count()) }

    /// Like `lengthPrefixed`, for a key, value or element. One above the size limit invalidates the reader.
    @inline(__always)
    public mutating func boundedString() -> ByteView {
        let string = lengthPrefixed()
        if Limits.admitsValue(bytes: string.count) { return string }
        fail()
        return .empty
    }
}
