/// The cells of a hash, set or sorted set as bytes, in a `NamedBlock` or in the entry of a `ClosedCollection`.
///
///     cell  = head(1) [length of the name(1)] name [stamp] [value]
///     head  = stamp(3 bits)  0 to 3: one of the block's · 4, 5: 3 or 5 bytes of distance from its first · 6: 8 bytes
///                            7: none, and no value: a placeholder, which keeps the place of a loose cell
///             name(5 bits)   0 to 22: its length · 23 to 30: an integer of 1 to 8 bytes · 31: the length follows
///     value = 0 to 223: its length · 224 to 231: digits as an integer of 1 to 8 bytes · 232 to 239: the same for a counter
///             240 and up: the high bits of a length of two bytes
import A2Base
import A2CIntrinsics
import A2CRDT

struct NamedBytes {
    /// The address of the first stamp, from which offsets count. That stamp is read from `firstStamp` instead, because
    /// a closed collection's entry may omit it.
    let bytes: UnsafeMutablePointer<UInt8>
    let length: Int
    /// The number of cells, including placeholders.
    let count: Int
    let stampCount: Int
    let hasValues: Bool
    let firstStamp: Stamp

    private static var placeholder: UInt8 { 7 }

    @inline(always) var firstOffset: Int { stampCount &* 8 }

    @inline(__always)
    private func sharedStamp(_ index: Int) -> Stamp {
        index == 0 ? firstStamp : Stamp(rawValue: UnsafeRawPointer(bytes + index &* 8).loadUnaligned(as: UInt64.self))
    }

    // MARK: reading

    @inline(always)
    func isPlaceholder(at offset: Int) -> Bool { bytes[offset] >> 5 == Self.placeholder }

    @inline(always)
    private func endOfName(at offset: Int) -> Int {
        let code = Int(bytes[offset] & 31)
        return offset &+ 1 &+ (code <= 22 ? code : code < 31 ? code &- 22 : 1 &+ Int(bytes[offset &+ 1]))
    }

    /// The bytes that the cell spends on a stamp of its own.
    @inline(always)
    func stampBytes(at offset: Int) -> Int { 0x0853_0000 &>> (Int(bytes[offset] >> 5) &* 4) & 15 }

    /// The offset of the next cell.
    @inline(always)
    func end(ofCellAt offset: Int) -> Int {
        let value = endOfName(at: offset) &+ stampBytes(at: offset)
        if !hasValues || isPlaceholder(at: offset) { return value }
        let tag = Int(bytes[value])
        if tag < 224 { return value &+ 1 &+ tag }
        return value &+ 2 &+ (tag < 240 ? tag & 7 : (tag & 15) << 8 | Int(bytes[value &+ 1]))
    }

    @inline(__always)
    func forEachOffset(_ body: (Int) -> Void) {
        var offset = firstOffset
        while offset < length {
            body(offset)
            offset = end(ofCellAt: offset)
        }
    }

    /// The offset of the cell or placeholder of that name.
    func find(_ name: ByteView) -> Int? {
        countVisit()
        if name.count > NamedBlock.nameBytesMax { return nil }
        if !hasValues, let number = name.canonicalInteger {
            let width = Self.width(of: number)
            return withUnsafePointer(to: number.littleEndian) {
                find(
                    code: 22 + width,
                    ByteView(start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: width))
            }
        }
        return find(code: name.count <= 22 ? name.count : 31, name)
    }

    private func find(code: Int, _ name: ByteView) -> Int? {
        let skipped = code == 31 ? 2 : 1
        // Names often share a prefix, so the last byte decides most comparisons.
        let last = name.isEmpty ? 0 : name.start[name.count &- 1]
        var offset = firstOffset
        while offset < length {
            if Int(bytes[offset] & 31) == code, code != 31 || Int(bytes[offset &+ 1]) == name.count {
                let start = bytes + offset + skipped
                if name.isEmpty || start[name.count &- 1] == last && ByteView(start: start, count: name.count) == name {
                    return offset
                }
            }
            offset = end(ofCellAt: offset)
        }
        return nil
    }

    /// The name of the cell at `offset`. A name that is stored as an integer is formatted in `scratch`.
    @inline(always)
    func name(at offset: Int, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView {
        let code = Int(bytes[offset] & 31)
        if code <= 22 { return ByteView(start: bytes + offset + 1, count: code) }
        if code == 31 { return ByteView(start: bytes + offset + 2, count: Int(bytes[offset &+ 1])) }
        return ByteView(start: scratch, count: writeDecimal(integer(at: offset &+ 1, width: code &- 22), to: scratch))
    }

    /// The stamp of the cell at `offset`, which must not be a placeholder.
    @inline(__always)
    func stamp(at offset: Int) -> Stamp {
        let selector = Int(bytes[offset] >> 5)
        if selector < NamedBlock.stampsMax { return sharedStamp(selector) }
        let stored = integer(at: endOfName(at: offset), width: stampBytes(at: offset))
        if selector == 6 { return Stamp(rawValue: UInt64(bitPattern: stored)) }
        let base = firstStamp.rawValue
        let counterBits = selector == 4 ? 6 as Int64 : 8
        let milliseconds = base >> 22 &+ UInt64(bitPattern: stored &>> counterBits)
        let counter = UInt64(bitPattern: stored & (1 &<< counterBits &- 1))
        return Stamp(rawValue: milliseconds << 22 | counter << 10 | base & 1023)
    }

    /// Decodes the cell at `offset`, which must not be a placeholder.
    @inline(always)
    func cell(at offset: Int, _ scratch: UnsafeMutablePointer<UInt8>) -> PackedCell {
        var cell = PackedCell(name: name(at: offset, scratch), stamp: stamp(at: offset))
        cell.id = UInt(bitPattern: bytes + offset)
        guard hasValues else { return cell }
        let value = endOfName(at: offset) &+ stampBytes(at: offset)
        let tag = Int(bytes[value])
        if tag < 224 {
            cell.text = ByteView(start: bytes + value + 1, count: tag)
        } else if tag < 240 {
            cell.kind = tag < 232 ? .digits : .integer
            cell.number = integer(at: value &+ 1, width: tag & 7 + 1)
        } else {
            cell.text = ByteView(start: bytes + value + 2, count: (tag & 15) << 8 | Int(bytes[value &+ 1]))
        }
        return cell
    }

    @inline(__always)
    private func integer(at offset: Int, width: Int) -> Int64 {
        // Loads the eight bytes that end with the integer. A stamp or an entry's header precedes every cell.
        let word = UnsafeRawPointer(bytes + offset + width - 8).loadUnaligned(as: Int64.self)
        return Int64(littleEndian: word) &>> Int64(truncatingIfNeeded: 64 &- 8 &* width)
    }

    // MARK: writing

    @inline(__always)
    private static func width(of number: Int64) -> Int { (72 &- (number ^ number >> 63).leadingZeroBitCount) / 8 }

    /// Writes eight bytes, of which the caller keeps the significant ones.
    @inline(__always)
    private static func write(_ number: Int64, to out: UnsafeMutablePointer<UInt8>) {
        UnsafeMutableRawPointer(out).storeBytes(of: number.littleEndian, as: Int64.self)
    }

    /// Writes a placeholder, which is also the beginning of a cell. Returns its length.
    func encodePlaceholder(_ name: ByteView, to out: UnsafeMutablePointer<UInt8>) -> Int {
        if !hasValues, let number = name.canonicalInteger {
            out[0] = Self.placeholder << 5 | UInt8(22 + Self.width(of: number))
            Self.write(number, to: out + 1)
            return 1 + Self.width(of: number)
        }
        let start = name.count <= 22 ? 1 : 2
        out[0] = Self.placeholder << 5 | UInt8(start == 1 ? name.count : 31)
        out[1] = UInt8(name.count)
        a2_memory_copy(out + start, name.start, name.count)
        return start + name.count
    }

    /// Encodes the cell at `out`, and returns the number of bytes.
    func encode(_ cell: PackedCell, to out: UnsafeMutablePointer<UInt8>) -> Int {
        var end = encodePlaceholder(cell.name, to: out)
        let (selector, stored, width) = encoding(of: cell.stamp)
        out[0] = out[0] & 31 | UInt8(truncatingIfNeeded: selector) << 5
        Self.write(stored, to: out + end)
        end += width
        guard hasValues else { return end }
        if let number = cell.kind == .text ? cell.text.canonicalInteger : cell.number {
            out[end] = UInt8((cell.kind == .integer ? 231 : 223) + Self.width(of: number))
            Self.write(number, to: out + end + 1)
            return end + 1 + Self.width(of: number)
        }
        if cell.text.count >= 224 {
            out[end] = UInt8(240 + cell.text.count >> 8)
            end += 1
        }
        out[end] = UInt8(truncatingIfNeeded: cell.text.count)
        a2_memory_copy(out + end + 1, cell.text.start, cell.text.count)
        return end + 1 + cell.text.count
    }

    @inline(__always)
    private func encoding(of stamp: Stamp) -> (selector: Int, stored: Int64, width: Int) {
        for index in 0..<stampCount where sharedStamp(index) == stamp { return (index, 0, 0) }
        let base = firstStamp
        if (stamp.rawValue ^ base.rawValue) & 1023 == 0 {
            let distance = stamp.unixMilliseconds &- base.unixMilliseconds
            let counter = Int64(stamp.counter)
            if counter < 1 << 6, distance.magnitude < 1 << 17 { return (4, distance << 6 | counter, 3) }
            if counter < 1 << 8, distance.magnitude < 1 << 31 { return (5, distance << 8 | counter, 5) }
        }
        return (6, Int64(bitPattern: stamp.rawValue), 8)
    }
}

// MARK: inside a key's entry
//
//     named = count · 8 + (4: the first stamp is the entry's, and left out) + stamps − 1, then stamps and cells

extension NamedBytes {
    @inline(always)
    init(closed: ByteView, entryStamp: Stamp, hasValues: Bool) {
        var at = UnsafeMutablePointer(mutating: closed.start)
        let word = at.readClosedCount()
        let isOmitted = word & 4 != 0
        let bytes = isOmitted ? at - 8 : at
        self.init(
            bytes: bytes, length: closed.start + closed.count - UnsafePointer(bytes), count: word >> 3,
            stampCount: word & 3 &+ 1, hasValues: hasValues,
            firstStamp: isOmitted ? entryStamp : Stamp(rawValue: UnsafeRawPointer(at).loadUnaligned(as: UInt64.self)))
    }

    /// The bytes after the first stamp.
    @inline(always) var closedRest: ByteView { ByteView(start: bytes + 8, count: length &- 8) }

    /// Writes the part of the closed form that precedes `closedRest`.
    @inline(__always)
    func writeClosedHead(count: Int, entryStamp: Stamp, to out: inout UnsafeMutablePointer<UInt8>) {
        out.write(closedCount: count << 3 | (firstStamp == entryStamp ? 4 : 0) | (stampCount &- 1))
        if firstStamp == entryStamp { return }
        UnsafeMutableRawPointer(out).storeBytes(of: firstStamp.rawValue, as: UInt64.self)
        out += 8
    }
}

/// Encodes the counts of a closed collection: one byte for a count below 128, otherwise two.
extension UnsafeMutablePointer<UInt8> {
    @inline(always)
    mutating func write(closedCount count: Int) {
        write(UInt8(truncatingIfNeeded: count < 128 ? count : count | 128))
        if count >= 128 { write(UInt8(count >> 7)) }
    }

    @inline(always)
    mutating func readClosedCount() -> Int {
        defer { self += self[0] < 128 ? 1 : 2 }
        return self[0] < 128 ? Int(self[0]) : Int(self[0] & 127) | Int(self[1]) << 7
    }
}
