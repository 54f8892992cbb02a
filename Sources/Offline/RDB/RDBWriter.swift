/// Writing a dump that Redis loads: keys of all types with their deadlines, and libraries of functions.
///
/// Version 9 has no libraries and no counters in streams. Version 12 has deadlines of
/// fields.
import Base
import CRDT
import Commands
import NodeState
import Options
import RDB

final class RDBWriter {
    private let target: ByteTarget
    private var database = -1
    private var scratch = ByteBuffer(capacity: 4096)
    private(set) var keys = 0
    /// Hashes with field deadlines that this version cannot store.
    private(set) var hashesWithoutDeadlines = 0
    private(set) var librariesLeftOut = 0
    private let version: Int

    static let versions = 9...12

    init(_ target: ByteTarget, version: Int, nowMilliseconds: Int64) throws(ToolFailure) {
        self.target = target
        self.version = version
        precondition(Self.versions.contains(version), "dump version \(version)")
        let digits = String(version)
        scratch.append("REDIS" + String(repeating: "0", count: 4 - digits.count) + digits)
        Self.appendFact("redis-ver", Self.redisVersion(version), to: &scratch)
        Self.appendFact("redis-bits", "64", to: &scratch)
        Self.appendFact("ctime", "\(nowMilliseconds / 1000)", to: &scratch)
        Self.appendFact("a2-ver", Version.number, to: &scratch)
        try flush()
    }

    /// The first Redis to write this version.
    private static func redisVersion(_ version: Int) -> String {
        version == 9 ? "5.0.0" : version == 10 ? "7.0.0" : version == 11 ? "7.2.0" : "7.4.0"
    }

    private static func appendFact(_ name: String, _ value: String, to out: inout ByteBuffer) {
        out.append(0xFA as UInt8)
        name.withBytes { RDBString.append($0, to: &out) }
        value.withBytes { RDBString.append($0, to: &out) }
    }

    private func flush() throws(ToolFailure) {
        try target.write(scratch.view)
        scratch.removeAll()
        scratch.shrink(to: 1 << 20)
    }

    private func begin(_ database: Int, deadline: Int64?) {
        keys += 1
        if database != self.database {
            scratch.append(0xFE as UInt8)
            RDBString.append(length: database, to: &scratch)
            self.database = database
        }
        guard let deadline else { return }
        scratch.append(0xFC as UInt8)
        scratch.append(littleEndian: deadline)
    }

    func string(_ name: ByteView, _ value: ByteView, database: Int, deadline: Int64?) throws(ToolFailure) {
        begin(database, deadline: deadline)
        scratch.append(0 as UInt8)
        RDBString.append(name, to: &scratch)
        RDBString.append(value, to: &scratch)
        try flush()
    }

    /// `parts`: members, or alternating fields and values.
    func collection(_ key: VisibleKey, _ type: ValueType, _ parts: [[UInt8]]) throws(ToolFailure) {
        if key.isOfSystem { return try libraries(key.name == StoredCode.libraries.key ? key.storedTexts : []) }
        if type == .quota, let left = parts.last {
            // Redis has no quotas, so export the remaining amount.
            return try left.withView { (left) throws(ToolFailure) in
                try string(key.name, left, database: key.database, deadline: key.deadline)
            }
        }
        begin(key.database, deadline: key.deadline)
        let keepsDeadlines = version >= Int(DumpPayload.versionOfFieldDeadlines) && !key.fieldDeadlines.isEmpty
        // The name goes between the type and the value.
        var value = ByteBuffer(capacity: 1024)
        if keepsDeadlines {
            RDBCollectionForm.append(fields: parts, key.fieldDeadlines, to: &value)
        } else {
            RDBCollectionForm.append(type, parts: parts.count, version: version, to: &value) { show in
                for part in parts { part.withView(show) }
            }
        }
        scratch.append(value.view[0])
        RDBString.append(key.name, to: &scratch)
        scratch.append(value.view.dropFirst(1))
        try flush()
        if !keepsDeadlines, !key.fieldDeadlines.isEmpty { hashesWithoutDeadlines += 1 }
    }

    private func libraries(_ texts: [[UInt8]]) throws(ToolFailure) {
        guard version >= 10 else { return librariesLeftOut += texts.count }
        for text in texts {
            scratch.append(LibraryText.rdbCode)
            text.withView { RDBString.append($0, to: &scratch) }
        }
        try flush()
    }

    func finish() throws(ToolFailure) {
        scratch.append(0xFF as UInt8)
        try flush()
        scratch.append(littleEndian: target.checksum)
        try flush()
        try target.finish()
    }
}
