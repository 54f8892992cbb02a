/// Writes the records of a dump file, which `RDBReader` describes. The caller adds the end marker and the checksum.
import A2Base

public struct RDBLayout {
    private var database = -1

    public static let endMarker: UInt8 = 0xFF
    /// The RDB versions that can be written. Version 9 has no libraries and no counters in streams. Versions from 12 on
    /// have deadlines of fields.
    public static let versions = [9, 10, 11, 12, 14, Int(DumpPayload.versionOfValkey)]

    public init() {}

    public static func appendHeader(
        version: Int, writtenBy release: String, nowMilliseconds: Int64, to output: inout ByteBuffer
    ) {
        precondition(versions.contains(version), "dump version \(version)")
        let isValkey = version == DumpPayload.versionOfValkey
        output.append((isValkey ? "VALKEY0" : version < 10 ? "REDIS000" : "REDIS00") + "\(version)")
        // The dump names the first Redis or Valkey release that wrote this RDB version as its author.
        let first = [9: "5.0.0", 10: "7.0.0", 11: "7.2.0", 12: "7.4.0", 14: "8.8.0"][version] ?? "9.0.0"
        let facts = [
            isValkey ? "valkey-ver" : "redis-ver", first, "redis-bits", "64", "ctime", "\(nowMilliseconds / 1000)",
            "a2-ver", release,
        ]
        for (index, text) in facts.enumerated() {
            if index % 2 == 0 { output.append(0xFA as UInt8) }
            text.withBytes { RDBString.append($0, to: &output) }
        }
    }

    public static func append(library text: ByteView, to output: inout ByteBuffer) {
        output.append(0xF5 as UInt8)
        RDBString.append(text, to: &output)
    }

    /// `value` begins with its type byte, as in a DUMP payload.
    public mutating func append(
        key name: ByteView, _ value: ByteView, database: Int, deadline: Int64?, to output: inout ByteBuffer
    ) {
        if database != self.database {
            output.append(0xFE as UInt8)
            RDBString.append(length: database, to: &output)
            self.database = database
        }
        if let deadline {
            output.append(0xFC as UInt8)
            output.append(littleEndian: deadline)
        }
        output.append(value[0])
        RDBString.append(name, to: &output)
        output.append(value.dropFirst(1))
    }
}
