/// The first 16 bytes of each versioned file, in every version: its type, its format version, and their checksum.
///
///     magic(8) version(4) crc(4)
///
/// This distinguishes a later version from corruption, whatever else that version changes.
///
/// The version of an identity file and of a snapshot rises with the format level, so an older binary refuses a whole
/// data directory before it interprets anything else.
import A2Base
import A2PeerWire

enum Preamble {
    static let byteCount = 16

    static func append(_ magic: StaticString, version: UInt32, to out: inout ByteBuffer) {
        precondition(magic.utf8CodeUnitCount == 8, "a magic of \(magic.utf8CodeUnitCount) bytes")
        let start = out.count
        out.append(magic)
        out.append(littleEndian: version)
        out.append(littleEndian: checksum(out.view.slice(start, 12)))
    }

    /// `version` is the file's version at format level 1. Each later level adds one.
    static func append(_ magic: StaticString, version: UInt32, at level: FormatLevel, to out: inout ByteBuffer) {
        append(magic, version: version + UInt32(level.rawValue) - 1, to: &out)
    }

    /// Returns the file's format level. `version` is the file's version at format level 1.
    static func level(
        _ bytes: ByteView, _ magic: StaticString, version: UInt32, upTo readable: FormatLevel, what: StaticString,
        path: String, advice: [String]
    ) throws(StorageError) -> FormatLevel {
        let found = try self.version(bytes, magic, what: what, path: path, advice: advice)
        let known = version + UInt32(readable.rawValue) - 1
        guard let level = FormatLevel(rawValue: Int(found) - Int(version) + 1) else {
            throw StorageError.unknownVersion(path, found: found, known: known)
        }
        guard level <= readable else {
            throw StorageError(
                .unknownVersion(found: found, known: known), path,
                "written by a newer a2 at format level \(level) (file version \(found)); this a2 reads up to format "
                    + "level \(readable) (file version \(known)), so use the newer release")
        }
        return level
    }

    /// Throws unless `bytes` begins with a preamble of this type and version. `what` names the type in error messages,
    /// as a noun with its article: "a log segment".
    static func check(
        _ bytes: ByteView, _ magic: StaticString, version: UInt32, what: StaticString, path: String, advice: [String]
    ) throws(StorageError) {
        let found = try self.version(bytes, magic, what: what, path: path, advice: advice)
        guard found == version else { throw StorageError.unknownVersion(path, found: found, known: version) }
    }

    private static func version(
        _ bytes: ByteView, _ magic: StaticString, what: StaticString, path: String, advice: [String]
    ) throws(StorageError) -> UInt32 {
        guard bytes.count >= byteCount else {
            throw StorageError(
                .damaged, path, at: 0, "\(bytes.count) bytes are too short for \(what)", advice: advice)
        }
        let found = bytes.word32(at: 12).littleEndian
        let crc = checksum(bytes.slice(0, 12))
        guard bytes.slice(0, 8) == ByteView(magic) else {
            let isOther = crc == found
            throw StorageError(
                isOther ? .foreign : .damaged, path, at: 0,
                isOther
                    ? "a different kind of a2 file, not \(what)" : "not \(what) of a2, or its first bytes are damaged",
                advice: advice)
        }
        guard crc == found else {
            throw StorageError(
                .damaged, path, at: 0,
                "checksum mismatch in the first bytes: computed \(hexadecimal(crc)), stored \(hexadecimal(found))",
                advice: advice)
        }
        return bytes.word32(at: 8).littleEndian
    }
}
