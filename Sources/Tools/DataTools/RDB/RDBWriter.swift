/// Writing a dump that Redis loads: keys of all types with their deadlines, and libraries of functions.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2Options
import A2RDB
import A2RedisLink
import A2ToolSupport

final class RDBWriter {
    private let target: ByteTarget
    private var layout = RDBLayout()
    private var scratch = ByteBuffer(capacity: 4096)
    private(set) var keys = 0
    /// The number of hashes whose field deadlines were dropped, because this RDB version cannot store them.
    private(set) var hashesWithoutDeadlines = 0
    private(set) var librariesLeftOut = 0
    private let version: Int

    init(_ target: ByteTarget, version: Int, nowMilliseconds: Int64) throws(ToolFailure) {
        self.target = target
        self.version = version
        RDBLayout.appendHeader(
            version: version, writtenBy: Version.number, nowMilliseconds: nowMilliseconds, to: &scratch)
        try flush()
    }

    private func flush() throws(ToolFailure) {
        try target.write(scratch.view)
        scratch.removeAll()
        scratch.shrink(to: 1 << 20)
    }

    func string(_ name: ByteView, _ text: ByteView, database: Int, deadline: Int64?) throws(ToolFailure) {
        if database >= Limits.databasesMax { return }
        var value = ByteBuffer(capacity: text.count + 16)
        value.append(DumpPayload.typeString)
        RDBString.append(text, to: &value)
        keys += 1
        layout.append(key: name, value.view, database: database, deadline: deadline, to: &scratch)
        try flush()
    }

    /// `parts`: members, or alternating fields and values.
    func collection(_ key: VisibleKey, _ type: ValueType, _ parts: [[UInt8]]) throws(ToolFailure) {
        if key.isOfSystem {
            let entries = key.records(carriedBy: .redis).flatMap { $0.entries(in: key.value) }
            return try libraries(entries.compactMap(\.creation.last))
        }
        if type == .quota, let left = parts.last {
            // Redis has no quotas, so export the remaining amount.
            return try left.withView { (left) throws(ToolFailure) in
                try string(key.name, left, database: key.database, deadline: key.deadline)
            }
        }
        keys += 1
        let keepsDeadlines = version >= Int(DumpPayload.versionOfFieldDeadlines) && !key.fieldDeadlines.isEmpty
        var value = ByteBuffer(capacity: 1024)
        if keepsDeadlines, version == DumpPayload.versionOfValkey {
            RDBCollectionForm.append(valkeyFields: parts, key.fieldDeadlines, to: &value)
        } else if keepsDeadlines {
            RDBCollectionForm.append(fields: parts, key.fieldDeadlines, to: &value)
        } else {
            RDBCollectionForm.append(type, parts: parts.count, version: version, to: &value) { show in
                for part in parts { part.withView(show) }
            }
        }
        layout.append(key: key.name, value.view, database: key.database, deadline: key.deadline, to: &scratch)
        try flush()
        if !keepsDeadlines, !key.fieldDeadlines.isEmpty { hashesWithoutDeadlines += 1 }
    }

    private func libraries(_ texts: [[UInt8]]) throws(ToolFailure) {
        guard version >= 10 else {
            librariesLeftOut += texts.count
            return
        }
        for text in texts { text.withView { RDBLayout.append(library: $0, to: &scratch) } }
        try flush()
    }

    func finish() throws(ToolFailure) {
        scratch.append(RDBLayout.endMarker)
        try flush()
        scratch.append(littleEndian: target.checksum)
        try flush()
        try target.finish()
    }
}
