/// The payload of DUMP, RESTORE and FUNCTION DUMP, in the format of Redis.
///
///     type u8, the value as in an RDB file, RDB version u16, CRC-64 of all that u64
import A2Base
import A2CRDT

public enum DumpPayload {
    public static let typeString: UInt8 = 0
    /// Readable by Redis 7.0 and later.
    public static let versionWritten: UInt16 = 10
    /// The version written for a hash with field deadlines.
    public static let versionOfFieldDeadlines: UInt16 = 12
    /// The version written for a stream with the state of XNACK or idempotent XADD. The next constant is the type byte
    /// of such a stream.
    public static let versionOfReleasedEntries: UInt16 = 14
    static let typeStreamOfRedis8: UInt8 = 27
    /// Versions from this one on are Valkey's, which numbers the types differently.
    public static let versionOfValkey: UInt16 = 80
    public static let footerBytes = 10

    public static func make(_ value: ByteView) -> ByteBuffer {
        var payload = ByteBuffer(capacity: min(value.count, 1 << 20) + 32)
        payload.append(typeString)
        RDBString.append(value, to: &payload)
        finish(&payload)
        return payload
    }

    /// The payload of a collection without field deadlines. It states `versionWritten`, unless it is a stream that
    /// needs `versionOfReleasedEntries`.
    public static func make(_ type: ValueType, parts count: Int, _ parts: ((ByteView) -> Void) -> Void) -> ByteBuffer {
        var payload = ByteBuffer(capacity: 256)
        RDBCollectionForm.append(type, parts: count, version: Int(versionOfReleasedEntries), to: &payload, parts)
        finish(&payload, version: payload.view[0] == typeStreamOfRedis8 ? versionOfReleasedEntries : versionWritten)
        return payload
    }

    /// Only a2 reads this type: the cells of a stream, as names and values. Redis' form has one position for a group,
    /// and so loses which entries after it were delivered already.
    public static let typeStreamCells: UInt8 = 0xA3

    public static func make(streamCells parts: some Swift.Collection<[UInt8]>) -> ByteBuffer {
        var payload = ByteBuffer(capacity: 256)
        payload.append(typeStreamCells)
        RDBString.append(length: parts.count / 2, to: &payload)
        for part in parts {
            RDBString.append(length: part.count, to: &payload)
            payload.append(part)
        }
        finish(&payload)
        return payload
    }

    /// The oldest RDB version to state for a payload of this type. Redis 6 and KeyDB read only up to version 9, which
    /// has the types up to 15.
    public static func oldestVersion(ofType type: UInt8) -> UInt16 { type <= 15 ? 9 : versionWritten }

    /// Appends the footer to a type byte and a value.
    public static func finish(_ payload: inout ByteBuffer, version: UInt16 = versionWritten) {
        payload.append(littleEndian: version)
        payload.append(littleEndian: crc64(payload.view))
    }

    /// Whether the payload's version is one of Valkey's. Call only after `body(of:)` has accepted the payload.
    public static func isOfValkey(_ payload: ByteView) -> Bool {
        var footer = ByteReader(payload.dropFirst(payload.count - footerBytes))
        return footer.littleEndian(UInt16.self) >= versionOfValkey
    }

    /// The payload without its footer; nil if the checksum is wrong. Any plausible version is tried, because a new one
    /// usually only adds types, and the reader refuses a type that it does not know.
    public static func body(of payload: ByteView) -> ByteView? {
        guard payload.count >= footerBytes else { return nil }
        let bodyBytes = payload.count - footerBytes
        var footer = ByteReader(payload.dropFirst(bodyBytes))
        guard footer.littleEndian(UInt16.self) < 256 else { return nil }
        return footer.littleEndian(UInt64.self) == crc64(payload.slice(0, bodyBytes + 2))
            ? payload.slice(0, bodyBytes) : nil
    }
}
