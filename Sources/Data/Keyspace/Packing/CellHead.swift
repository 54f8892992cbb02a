/// The head of a cell of a list, stream or document: its name and stamp as numbers, and the length of its body.
///
/// A block stores only the *link* between neighbours, which is the difference of their heads and can be read from either side.
///
///     link   = short | tag difference… tag       each a number
///     short  = step of `minor`(2 bits: 0, 1, 1024) is a later millisecond(1) length differs(1)
///              [difference of lengths(8)] difference of counters, or that(5) and the difference of milliseconds
///     tag    = 3(2 bits), then a bit for each field that differs
///     number = 7 bits a byte; of several bytes, the first and the last have the high bit
import A2Base
import A2CIntrinsics
import A2CRDT

struct CellHead {
    var stamp: UInt64 = 0
    /// The stamp or millisecond in the name, minus the cell's own. It is constant among pushed elements and generated ids.
    var drift: UInt64 = 0
    /// A list element's number in its frame, or the sequence part of a stream id. For an irregular name, its length.
    var minor: UInt64 = 0
    /// A stream entry's number in its lane. In a document, the number of the name's beginning in `NamePrefixes`.
    var serial: UInt64 = 0
    /// The low half is `prefix`; the high half numbers a stream entry's field template, from 1.
    var shape: UInt32 = 0
    var bodyBytes: UInt32 = 0

    /// See `SequenceName.prefix`. An irregular name is the beginning of the body.
    @inline(__always) var prefix: UInt32 { shape & 0xFFFF }
    @inline(__always) var isOfStream: Bool { shape & 0x8000 != 0 }
    /// The sign of the usual stamp difference to the next cell: stamps descend among elements that were pushed to the
    /// left.
    @inline(__always) private var direction: Int64 { prefix == SequenceName.leftPrefix ? -1 : 1 }

    @inline(__always)
    var major: UInt64 {
        isOfStream ? stamp >> 22 &+ drift : prefix == SequenceName.leftPrefix ? ~(stamp &+ drift) : stamp &+ drift
    }

    /// Changes the stamp, which must be zero, and keeps the name.
    mutating func setStamp(_ new: Stamp) {
        stamp = new.rawValue
        drift &-= isOfStream ? stamp >> 22 : stamp
    }

    // MARK: writing links

    @inline(__always)
    private static func zigzag(_ value: Int64) -> UInt64 { UInt64(bitPattern: value &<< 1 ^ value >> 63) }

    @inline(__always)
    private static func signed(_ zigzag: UInt64) -> Int64 { Int64(bitPattern: zigzag >> 1 ^ (0 &- zigzag & 1)) }

    @inline(__always)
    private static func write(_ number: UInt64, to out: inout UnsafeMutablePointer<UInt8>) {
        out[0] = UInt8(truncatingIfNeeded: number)
        out += 1
        if number < 128 { return }
        out[-1] |= 128
        var rest = number >> 7
        while rest >= 128 {
            out[0] = UInt8(truncatingIfNeeded: rest & 127)
            out += 1
            rest >>= 7
        }
        out[0] = UInt8(truncatingIfNeeded: rest | 128)
        out += 1
    }

    func writeLink(to next: CellHead, _ out: inout UnsafeMutablePointer<UInt8>) {
        let milliseconds = Int64(next.stamp >> 22) &- Int64(stamp >> 22)
        let counter = Int64(next.stamp >> 10 & 4095) &- Int64(stamp >> 10 & 4095)
        let replica = Int64(next.stamp & 1023) &- Int64(stamp & 1023)
        let step = next.minor &- minor
        let length = Int64(next.bodyBytes) &- Int64(bodyBytes)
        let skipped = next.serial &- serial &- (isOfStream ? 1 : 0)
        if replica == 0, skipped == 0, next.shape == shape, next.drift == drift, step <= 1 || step == 1024,
            Self.zigzag(length) < 256,
            milliseconds == 0 ? counter &* direction >= 0 : milliseconds &* direction > 0 && Self.zigzag(counter) < 32
        {
            var rest = UInt64(truncatingIfNeeded: (milliseconds == 0 ? counter : milliseconds) &* direction)
            if milliseconds != 0 { rest = rest << 5 | Self.zigzag(counter) }
            if length != 0 { rest = rest << 8 | Self.zigzag(length) }
            return Self.write(rest << 4 | (length == 0 ? 0 : 8) | (milliseconds == 0 ? 0 : 4) | min(step, 2), to: &out)
        }
        Self.writeLongLink(
            [
                milliseconds, counter, Int64(bitPattern: step), length, replica, Int64(bitPattern: next.drift &- drift),
                Int64(bitPattern: skipped), Int64(next.shape) &- Int64(shape),
            ], &out)
    }

    @inline(never)
    private static func writeLongLink(_ fields: InlineArray<8, Int64>, _ out: inout UnsafeMutablePointer<UInt8>) {
        var tag: UInt64 = 3
        for field in 0..<8 where fields[field] != 0 { tag |= 4 &<< UInt64(field) }
        write(tag, to: &out)
        for field in 0..<8 where fields[field] != 0 { write(zigzag(fields[field]), to: &out) }
        write(tag, to: &out)
    }

    // MARK: following links

    @inline(always)
    private static func read(_ at: inout UnsafeMutablePointer<UInt8>, backwards: Bool) -> UInt64 {
        let stride = backwards ? -1 : 1
        var byte = UInt64(at[backwards ? -1 : 0])
        at += stride
        if byte < 128 { return byte }
        var number = byte & 127
        var shift: UInt64 = 7
        repeat {
            byte = UInt64(at[backwards ? -1 : 0])
            at += stride
            number = backwards ? number << 7 | byte & 127 : number | (byte & 127) &<< shift
            shift &+= 7
        } while byte < 128
        return number
    }

    /// Changes this head to that of the next cell, or of the previous one if `backwards`. `at` must point to the start
    /// of the link between them, or to its end if `backwards`, and is moved across it.
    @inline(always)
    mutating func follow(_ at: inout UnsafeMutablePointer<UInt8>, backwards: Bool) {
        let link = Self.read(&at, backwards: backwards)
        let sign = backwards ? -1 as Int64 : 1
        if isOfStream { serial &+= UInt64(bitPattern: sign) }
        if link & 3 == 3 {
            (self, at) = followLongLink(link >> 2, at, backwards: backwards)
            return
        }
        minor &+= UInt64(bitPattern: (link & 2 == 0 ? Int64(link & 1) : 1024) &* sign)
        var rest = link >> 4
        if link & 8 != 0 {
            bodyBytes &+= UInt32(truncatingIfNeeded: Self.signed(rest & 255) &* sign)
            rest >>= 8
        }
        let ticks =
            link & 4 == 0 ? Int64(rest) &* direction : (Int64(rest >> 5) &* direction) &<< 12 &+ Self.signed(rest & 31)
        stamp &+= UInt64(bitPattern: (ticks &* sign) &<< 10)
    }

    @inline(never)
    private func followLongLink(_ fields: UInt64, _ start: UnsafeMutablePointer<UInt8>, backwards: Bool)
        -> (CellHead, UnsafeMutablePointer<UInt8>)
    {
        var head = self
        var at = start
        var left = fields
        while left != 0 {
            let field = backwards ? 63 - left.leadingZeroBitCount : left.trailingZeroBitCount
            left ^= 1 &<< UInt64(field)
            let difference = UInt64(
                bitPattern: Self.signed(Self.read(&at, backwards: backwards)) &* (backwards ? -1 : 1))
            switch field {
            case 0: head.stamp &+= difference << 22
            case 1: head.stamp &+= difference << 10
            case 2: head.minor &+= difference
            case 3: head.bodyBytes &+= UInt32(truncatingIfNeeded: difference)
            case 4: head.stamp &+= difference
            case 5: head.drift &+= difference
            case 6: head.serial &+= difference
            default: head.shape &+= UInt32(truncatingIfNeeded: difference)
            }
        }
        _ = Self.read(&at, backwards: backwards)
        return (head, at)
    }

    // MARK: names

    /// The cell's name. An irregular name is a view of `body`; a regular one is decoded into `scratch`, which needs
    /// `SequenceName.bytesMax` bytes.
    @inline(__always)
    func name(body: UnsafeMutablePointer<UInt8>, _ scratch: UnsafeMutablePointer<UInt8>) -> ByteView {
        if prefix == 0 { return ByteView(start: body, count: Int(truncatingIfNeeded: minor)) }
        let out = UnsafeMutableRawPointer(scratch)
        if isOfStream {
            out.storeBytes(of: UInt16(truncatingIfNeeded: prefix).bigEndian, as: UInt16.self)
            out.storeBytes(of: major.bigEndian, toByteOffset: 2, as: UInt64.self)
            out.storeBytes(of: minor.bigEndian, toByteOffset: 10, as: UInt64.self)
            return ByteView(start: scratch, count: 2 + StreamID.byteCount)
        }
        let side = UInt8(truncatingIfNeeded: prefix >> 8)
        return ByteView(start: scratch, count: ListName.write(ListName.Step(side, major, minor), to: scratch))
    }

    /// Negative if this cell sorts before the name, and zero if it has that name.
    @inline(__always)
    func compare(body: UnsafeMutablePointer<UInt8>, to other: SequenceName) -> Int {
        if prefix == 0 || other.prefix == 0 { return compareSpelled(body, other.bytes, other.shared) }
        if prefix != other.prefix { return prefix < other.prefix ? -1 : 1 }
        if major != other.major { return major < other.major ? -1 : 1 }
        return minor < other.minor ? -1 : minor == other.minor ? 0 : 1
    }

    @inline(never)
    private func compareSpelled(_ body: UnsafeMutablePointer<UInt8>, _ name: ByteView, _ shared: NamePrefixes) -> Int {
        let start = shared[serial]
        let otherStart = name.slice(0, min(start.count, name.count))
        if start != otherStart { return start < otherStart ? -1 : 1 }
        let other = name.dropFirst(start.count)
        return PackedCell.withScratch { scratch in
            let own = self.name(body: body, scratch)
            return own < other ? -1 : own == other ? 0 : 1
        }
    }
}

/// The name of a cell of a list, stream or document. A *regular* name, which is a single step of `ListName` or the name
/// of a stream entry, sorts by `prefix`, `major` and `minor`. Any other is *irregular*, and is compared as bytes.
struct SequenceName {
    let bytes: ByteView
    /// A list element's side in the high byte, or the first two bytes of a stream entry's name. Zero if irregular.
    private(set) var prefix: UInt32 = 0
    private(set) var major: UInt64 = 0
    private(set) var minor: UInt64 = 0
    /// The name prefixes of the document with whose cells this name is compared.
    private(set) var shared = NamePrefixes()

    static var leftPrefix: UInt32 { 0x100 }
    static var bytesMax: Int { 24 }

    @inline(__always)
    init(_ bytes: ByteView, isOfStream: Bool) {
        self.bytes = bytes
        if isOfStream {
            guard bytes.count == 2 + StreamID.byteCount, StreamName.isOfEntry(bytes) else { return }
            let id = StreamID(endOf: bytes)
            prefix = UInt32(bytes[0]) << 8 | UInt32(bytes[1])
            major = id.milliseconds
            minor = id.sequence
        } else if let step = ListName.onlyStep(of: bytes) {
            prefix = UInt32(step.side) << 8
            major = step.stamp
            minor = step.number
        }
    }

    /// A whole name in a document.
    init(_ bytes: ByteView, among shared: NamePrefixes) {
        self.bytes = bytes
        self.shared = shared
    }

    /// The head of a cell with this name, without the fields that describe its body.
    @inline(__always)
    func head(stamp: Stamp) -> CellHead {
        var head = CellHead(stamp: stamp.rawValue, minor: prefix == 0 ? UInt64(bytes.count) : minor, shape: prefix)
        if prefix == 0 { return head }
        head.drift = (prefix == Self.leftPrefix ? ~major : major) &- (head.isOfStream ? head.stamp >> 22 : head.stamp)
        return head
    }
}
