/// The frame: one partition, one origin, `prev → stamp`, the records one command wrote there.
///
///     length        u24   bytes after the checksum
///     version       u8    5 at the first format level
///     crc32c        u32   of those bytes
///     flags         u8    below; its top two bits count the dependencies, 3 for a varint count in front of them
///     partition     u16
///     stamp         u64   its low bits name the origin
///     prev          varint (stamp − prev) >> 10, absent with flag `first`; both have the origin's low bits
///     cut           absent with flag `cutIsPrev`; with `cutIsFence` varint 0 for none, else 1 + milliseconds
///                   from it to the stamp; else varint stamp − S
///     dependencies  varint stamp − dependency each: entries of the version vector that changed since the
///                   origin's previous frame here, or all of them with flag `absolute`
///     records       to the end; with flag `large` a u64 in their place, and that many bytes of records after the end
///
/// The records of a large frame are covered only by the checksum of the link message or log batch that carries them, so the
/// writer does not read them again while it holds the partition.
///
/// A cut is nearly always a fence: the highest stamp that has the first tick of a millisecond. No stamp in a frame, its
/// records included, is later than the frame's own stamp, so a clock that has passed that stamp has passed them all.
///
/// A reader refuses a frame of another version by its number.
import A2Base
import A2CRDT

public struct FrameHeader: Equatable, Sendable {
    public var partition: Int
    public var stamp: Stamp
    public var prev: Stamp
    public var cut: Stamp
    public var dependencies: FewStamps
    public var hasAllDependencies: Bool
    /// The frame is part of a transaction, script or multi-key command that wrote other partitions too.
    public var isGrouped: Bool

    public init(
        partition: Int, stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: FewStamps = FewStamps(),
        hasAllDependencies: Bool = false, isGrouped: Bool = false
    ) {
        self.partition = partition
        self.stamp = stamp
        self.prev = prev
        self.cut = cut
        self.dependencies = dependencies
        self.hasAllDependencies = hasAllDependencies
        self.isGrouped = isGrouped
    }

    public var origin: Replica { stamp.replica }
}

public enum FrameCodec {
    public static let version: UInt8 = 5
    public static let prefixBytes = 8
    private static let stampOffset = prefixBytes + 3

    private static let flagFirst: UInt8 = 1
    private static let flagCutIsPrev: UInt8 = 2
    private static let flagAbsolute: UInt8 = 4
    private static let flagLarge: UInt8 = 8
    private static let flagGrouped: UInt8 = 16
    private static let flagCutIsFence: UInt8 = 32

    /// The limit of the three-byte length field.
    public static let contentBytesMax = 1 << 24 - 1
    private static let millisecondShift = Stamp.counterBits + Stamp.replicaBits
    private static let fenceMask: UInt64 = 1 << millisecondShift - 1

    @inline(__always)
    private static func version(at level: FormatLevel) -> UInt8 {
        #if DEBUG
            if level >= .trial { return version + 1 }
        #endif
        return version
    }

    /// The checksum as a frame of this version stores it.
    @inline(__always)
    private static func stored(_ crc: UInt32, version: UInt8) -> UInt32 {
        #if DEBUG
            if version == Self.version(at: .trial) { return ~crc }
        #endif
        return crc
    }

    /// Replaces the contents of `buffer` with everything that precedes the records, including the checksum.
    @inline(__always)
    public static func encodeHeader(
        partition: Int, stamp: Stamp, prev: Stamp, cut: Stamp, dependencies: borrowing FewStamps,
        hasAllDependencies: Bool,
        isLarge: Bool = false, isGrouped: Bool, level: FormatLevel = .base, records: ByteView,
        into buffer: inout ByteBuffer
    ) {
        buffer.removeAll()
        buffer.reserve(64 &+ 10 &* dependencies.count)
        let start = buffer.writable + prefixBytes
        var flags: UInt8 = prev.isZero ? flagFirst : 0
        let isFence = cut.isZero || cut.rawValue & fenceMask == 1023 && cut < stamp
        if cut == prev { flags |= flagCutIsPrev } else if isFence { flags |= flagCutIsFence }
        if hasAllDependencies { flags |= flagAbsolute }
        if isLarge { flags |= flagLarge }
        if isGrouped { flags |= flagGrouped }
        flags |= UInt8(truncatingIfNeeded: min(dependencies.count, 3)) << 6
        var out = start
        // This writes eight bytes. The stamp, written next, overwrites the unused high ones.
        out.write(littleEndian: UInt64(flags) | UInt64(UInt16(truncatingIfNeeded: partition)) << 8)
        out = start + (stampOffset - prefixBytes)
        out.write(littleEndian: stamp.rawValue)
        if !prev.isZero { out.write(varint: (stamp.rawValue - prev.rawValue) >> Stamp.replicaBits) }
        if cut != prev {
            if isFence {
                let milliseconds = stamp.rawValue >> millisecondShift &- cut.rawValue >> millisecondShift
                out.write(varint: cut.isZero ? 0 : 1 + milliseconds)
            } else {
                out.write(varint: stamp.rawValue - cut.rawValue)
            }
        }
        if dependencies.count > 2 { out.write(varint: UInt64(dependencies.count)) }
        for index in 0..<dependencies.count {
            assert(dependencies[index] < stamp, "a frame \(stamp) that depends on \(dependencies[index])")
            out.write(varint: stamp.rawValue &- dependencies[index].rawValue)
        }
        if isLarge { out.write(littleEndian: UInt64(records.count)) }
        let records = isLarge ? ByteView.empty : records
        let version = version(at: level)
        let crc = stored(
            crc32c(records, continuing: crc32c(ByteView(start: start, count: out - start))), version: version)
        let length = out - start &+ records.count
        assert(length <= contentBytesMax, "a frame of \(length) bytes")
        var prefix = buffer.writable
        prefix.write(
            littleEndian: UInt64(UInt32(truncatingIfNeeded: length) | UInt32(version) << 24) | UInt64(crc) << 32)
        buffer.commit(upTo: out)
    }

    /// The offsets at which the checksummed part of the first frame in `bytes` ends, and at which the whole frame ends.
    @inline(__always)
    private static func lengths(of bytes: ByteView, upTo level: FormatLevel = .newest) throws(Failure) -> (
        checked: Int, whole: Int
    ) {
        guard bytes.count >= prefixBytes else { throw .incomplete }
        let front = bytes.word32(at: 0).littleEndian
        let found = UInt8(truncatingIfNeeded: front >> 24)
        guard found >= version, found <= version(at: level) else { throw .version(found) }
        let checked = prefixBytes + Int(front & 0xFF_FFFF)
        guard bytes.count >= checked else { throw .incomplete }
        guard checked >= stampOffset + 8 else { throw .malformed }
        guard bytes[prefixBytes] & flagLarge != 0 else { return (checked, checked) }
        let recordBytes = bytes.word64(at: checked - 8).littleEndian
        guard recordBytes <= UInt64(bytes.count - checked) else { throw .incomplete }
        return (checked, checked + Int(recordBytes))
    }

    /// The partition and the whole length of the first frame in `bytes`. The checksum is not verified.
    @inline(__always)
    public static func place(of bytes: ByteView) throws(Failure) -> (partition: Int, byteCount: Int) {
        let byteCount = try lengths(of: bytes).whole
        var reader = ByteReader(bytes.dropFirst(prefixBytes + 1))
        let partition = reader.partitionNumber()
        guard reader.isValid else { throw .malformed }
        return (partition, byteCount)
    }

    /// The partition of a frame that this node wrote. Only the header is read, so `bytes` need not include the records.
    public static func partition(ofOwn bytes: ByteView) -> Int {
        var reader = ByteReader(bytes.dropFirst(prefixBytes + 1))
        return reader.partitionNumber()
    }

    /// The partition, records and length of the frame at the front of `bytes`. It checks only enough to stay within
    /// `bytes`, so use it only for prefetching.
    public static func peek(_ bytes: ByteView) -> (partition: Int, records: ByteView, byteCount: Int)? {
        guard let (checked, whole) = try? lengths(of: bytes) else { return nil }
        let flags = bytes.start[prefixBytes]
        let partition = Int(bytes.word32(at: prefixBytes).littleEndian >> 8 & 0xFFFF)
        guard partition < Slots.partitionCount else { return nil }
        guard flags & flagLarge == 0, flags >> 6 < 3 else { return (partition, .empty, whole) }
        var varints = Int(flags >> 6) &+ (flags & flagFirst == 0 ? 1 : 0) &+ (flags & flagCutIsPrev == 0 ? 1 : 0)
        var offset = stampOffset + 8
        while varints > 0, offset < checked {
            if bytes.start[offset] < 0x80 { varints &-= 1 }
            offset &+= 1
        }
        return (partition, ByteView(start: bytes.start + offset, count: checked &- offset), whole)
    }

    /// The partition, the stamp and the records so far of a large frame that has not arrived whole. The checksum is not
    /// verified. Nil if the frame is not large, or its header is incomplete or invalid.
    public static func peekLarge(_ bytes: ByteView) -> (partition: Int, stamp: Stamp, records: ByteView)? {
        guard bytes.count >= stampOffset + 8, bytes[prefixBytes] & flagLarge != 0 else { return nil }
        let headerBytes = prefixBytes + Int(bytes.word32(at: 0).littleEndian & 0xFF_FFFF)
        let partition = partition(ofOwn: bytes)
        guard headerBytes < bytes.count, partition < Slots.partitionCount else { return nil }
        return (partition, Stamp(rawValue: bytes.word64(at: stampOffset).littleEndian), bytes.dropFirst(headerBytes))
    }

    /// The replica that wrote the frame at the front of `bytes`, which need not be whole.
    @inline(__always)
    public static func origin(of bytes: ByteView) throws(Failure) -> Replica {
        guard bytes.count >= stampOffset + 8 else { throw .incomplete }
        return Stamp(rawValue: bytes.word64(at: stampOffset).littleEndian).replica
    }

    /// Counts the consecutive frames in `bytes` by their lengths, including an incomplete one at the end.
    public static func count(_ bytes: ByteView) -> Int {
        var count = 0
        var rest = bytes
        while !rest.isEmpty {
            count += 1
            guard let length = try? lengths(of: rest).whole else { break }
            rest = rest.dropFirst(length)
        }
        return count
    }

    public enum Failure: Error, Equatable {
        /// More bytes are needed.
        case incomplete
        case checksum
        /// The format version is not supported by this build.
        case version(UInt8)
        case malformed
    }

    /// Reads one frame from the front of `bytes`: its header, where its records lie, and its whole length.
    public static func decode(
        _ bytes: ByteView, upTo level: FormatLevel = .newest
    ) throws(Failure) -> (header: FrameHeader, records: ByteView, byteCount: Int) {
        let (checked, whole) = try lengths(of: bytes, upTo: level)
        let content = bytes.slice(prefixBytes, checked - prefixBytes)
        guard stored(crc32c(content), version: bytes[3]) == bytes.word32(at: 4).littleEndian else { throw .checksum }
        var reader = ByteReader(content)
        let flags = reader.byte()
        let partition = reader.partitionNumber()
        let stamp = reader.littleEndian(UInt64.self)
        var prev: UInt64 = 0
        if flags & flagFirst == 0 {
            let (distance, overflow) = reader.varint().multipliedReportingOverflow(by: 1 << Stamp.replicaBits)
            guard !overflow, distance <= stamp else { throw .malformed }
            prev = stamp - distance
        }
        var cut = prev
        if flags & flagCutIsPrev == 0 {
            guard let told = readCut(flags, stamp, &reader) else { throw .malformed }
            cut = told
        } else if flags & flagCutIsFence != 0 {
            throw .malformed
        }
        let dependencyCount = flags >> 6 == 3 ? reader.count() : Int(flags >> 6)
        guard flags >> 6 < 3 || dependencyCount > 2 else { throw .malformed }
        var dependencies = FewStamps()
        for _ in 0..<dependencyCount where reader.isValid {
            let distance = reader.varint()
            guard distance > 0, distance <= stamp else { throw .malformed }
            dependencies.append(Stamp(rawValue: stamp - distance))
        }
        let isLarge = flags & flagLarge != 0
        guard reader.isValid, !isLarge || reader.remaining == 8 else { throw .malformed }
        let header = FrameHeader(
            partition: partition, stamp: Stamp(rawValue: stamp), prev: Stamp(rawValue: prev),
            cut: Stamp(rawValue: cut), dependencies: dependencies, hasAllDependencies: flags & flagAbsolute != 0,
            isGrouped: flags & flagGrouped != 0)
        return (header, isLarge ? bytes.slice(checked, whole - checked) : reader.view(reader.remaining), whole)
    }

    private static func readCut(_ flags: UInt8, _ stamp: UInt64, _ reader: inout ByteReader) -> UInt64? {
        let distance = reader.varint()
        guard flags & flagCutIsFence != 0 else { return distance <= stamp ? stamp - distance : nil }
        if distance == 0 { return 0 }
        let millisecond = stamp >> millisecondShift
        guard distance - 1 <= millisecond else { return nil }
        let cut = (millisecond - (distance - 1)) << millisecondShift | 1023
        return cut < stamp ? cut : nil
    }
}

extension ByteBuffer {
    /// Appends a partition number as frames and log entries encode it. Its two bytes would allow one partition per hash
    /// slot.
    @inline(__always)
    public mutating func append(partition: Int) { append(littleEndian: UInt16(truncatingIfNeeded: partition)) }
}

extension ByteReader {
    /// An out-of-range partition fails the reader.
    @inline(__always)
    public mutating func partitionNumber() -> Int {
        let partition = Int(littleEndian(UInt16.self))
        if partition >= Slots.partitionCount { fail() }
        return partition
    }
}
