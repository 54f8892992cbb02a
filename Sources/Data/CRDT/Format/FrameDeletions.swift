/// The deletions that a frame declares, ahead of its records. They exist from format level 4 on.
///
/// A record cannot say that a client has asked for a removal, and the deletion of a missing key has no record at all.
/// The declarations take no part in the merge. `DeletionJudge` reads them.
///
///     deletions = 128 255 length(varint) deletion …
///     deletion  = 0 database(1) length key | 1 databases(varint, a bit each) | 2 stamp(8)
import A2Base

public enum Deletion {
    /// DEL or UNLINK.
    case key(database: Int, name: ByteView)
    /// FLUSHDB or FLUSHALL, with one bit for each database.
    case databases(UInt32)
    /// The frame removes what the deletion with this stamp has overruled. Only an undo reads it.
    case enforces(Stamp)

    /// Invalid input gives nil and fails the reader.
    @inline(__always)
    public init?(_ reader: inout ByteReader) {
        var isValid = true
        switch reader.byte() {
        case 0:
            let database = Int(reader.byte())
            self = .key(database: database, name: reader.lengthPrefixed())
            isValid = database < Limits.databasesMax
        case 1:
            let bits = reader.varint()
            self = .databases(UInt32(truncatingIfNeeded: bits))
            isValid = bits >> UInt64(Limits.databasesMax) == 0
        case let kind:
            self = .enforces(reader.stamp())
            isValid = kind == 2
        }
        if !isValid { reader.fail() }
        guard reader.isValid else { return nil }
    }

    @inline(__always)
    public func append(to out: inout ByteBuffer) {
        switch self {
        case .key(let database, let name):
            out.append(littleEndian: UInt16(truncatingIfNeeded: database) << 8)
            out.append(varint: name.count)
            out.append(name)
        case .databases(let bits):
            out.append(1 as UInt8)
            out.append(varint: UInt64(bits))
        case .enforces(let stamp):
            out.append(2 as UInt8)
            out.append(littleEndian: stamp.rawValue)
        }
    }
}

public struct FrameDeletions {
    private let encoded: ByteView

    /// These two bytes would be the FLUSHDB of a database that cannot exist, so earlier levels never wrote them.
    private static var opening: UInt16 { 0xFF80 }

    /// `encoded` is a sequence of `Deletion`s.
    public init(encoded: ByteView) { self.encoded = encoded }

    /// Takes the deletions from the front of a frame's content, and leaves the records. If the deletions are incomplete,
    /// they stay, so that the records fail to decode.
    @inline(__always)
    public init(takingFrom content: inout ByteView) {
        var reader = ByteReader(content)
        guard reader.littleEndian(UInt16.self) == Self.opening, case let encoded = reader.lengthPrefixed(),
            reader.isValid
        else {
            self.encoded = .empty
            return
        }
        self.encoded = encoded
        content = content.dropFirst(reader.offset)
    }

    /// The deletions of a frame with this content.
    public init(of content: ByteView) {
        var content = content
        self.init(takingFrom: &content)
    }

    @inline(__always) public var isEmpty: Bool { encoded.isEmpty }

    /// Whether all deletions can be decoded, and none refers to a write after the frame with this stamp.
    public func isValid(upTo stamp: Stamp) -> Bool {
        var reader = ByteReader(encoded)
        while !reader.isAtEnd, Deletion(&reader) != nil {}
        return reader.isValid && reader.latestStamp <= stamp
    }

    /// Stops at invalid input.
    @inline(__always)
    public func forEach(_ body: (Deletion) -> Void) {
        var reader = ByteReader(encoded)
        while !reader.isAtEnd, let deletion = Deletion(&reader) { body(deletion) }
    }

    public var hasFlush: Bool {
        var found = false
        forEach { if case .databases = $0 { found = true } }
        return found
    }

    /// The deletion that the frame enforces; nil for the frame of a client.
    public var enforced: Stamp? {
        var found: Stamp?
        forEach { if case .enforces(let stamp) = $0 { found = stamp } }
        return found
    }

    /// Puts the deletions ahead of a frame's records.
    public func prepend(to records: inout ByteBuffer) {
        let recordBytes = records.count
        let lengthBytes = max((Int.bitWidth - encoded.count.leadingZeroBitCount + 6) / 7, 1)
        let addedBytes = 2 + lengthBytes + encoded.count
        records.reserve(addedBytes)
        var out = records.writable - recordBytes
        (out + addedBytes).update(from: out, count: recordBytes)
        out.write(UInt8(truncatingIfNeeded: Self.opening))
        out.write(UInt8(truncatingIfNeeded: Self.opening >> 8))
        out.write(lengthPrefixed: encoded)
        records.commit(addedBytes)
    }
}

extension ByteView {
    /// The records of a frame with this content.
    @inline(__always)
    public var withoutDeletions: ByteView {
        var records = self
        _ = FrameDeletions(takingFrom: &records)
        return records
    }
}
