/// A running Redis or Valkey, read with SCAN, DUMP and PEXPIRETIME (PTTL before 7.0). The result is not a point-in-time
/// snapshot. In a Redis Cluster, every primary is read.
import Base
import CRDT
import Client
import Commands
import Engine
import NodeState
import OS
import Options
import RDB
import RESP

struct LiveRedis: ImportSource {
    private let connections: [Connection]
    private let rules: ImportRules
    private let tool: Tool

    private static let footerBytes = 10

    /// Connects to all shards first, so that an unreachable one fails the import before it has written anything.
    init(_ named: Connection, _ rules: ImportRules, _ tool: Tool) throws {
        connections = try Self.shards(of: named)
        self.rules = rules
        self.tool = tool
    }

    private static func shards(of named: Connection) throws -> [Connection] {
        let info = try named.info()
        // Every a2 node has all keys, also with cluster-enabled.
        guard info["cluster_enabled"] == "1", info["a2_version"] == nil else { return [named] }
        let slots = InfoText(try named.ask("CLUSTER", "INFO").text ?? "").integer("cluster_slots_ok") ?? 0
        guard slots == Slots.partitionCount * Slots.perPartition else {
            throw ToolFailure.refused(
                "\(named.endpoint) is in a Redis Cluster that serves only \(slots) of its slots: repair it first")
        }
        return try ShardNode.all(in: try named.ask("CLUSTER", "NODES")).filter(\.hasSlots).map { shard in
            if shard.isMyself { return named }
            guard let endpoint = named.endpoint.sibling(shard.address) else {
                throw ToolFailure.refused("\(named.endpoint) names a shard by the invalid address \(shard.address)")
            }
            return try NodeAccess.connect(endpoint, tool: "snapshot")
        }
    }

    var isRepeatable: Bool { false }

    func forEachKey(
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        do {
            var libraries: [LibraryText] = []
            for connection in connections {
                try read(connection, &report, body)
                guard rules.wants(StoredCode.libraries.key) else { continue }
                for library in try self.libraries(of: connection, &report) {
                    if let known = libraries.first(where: { $0.field == library.field }) {
                        if known.text != library.text { report.skip("function library that differs between shards") }
                    } else {
                        libraries.append(library)
                    }
                }
            }
            try ImportedKey.show(libraries, body)
            if connections.count > 1 { tool.note("read \(connections.count) shards of a Redis Cluster") }
            tool.note("not copied: writes made during the import, ACL users and cached scripts")
        } catch let failure as ToolFailure {
            throw failure
        } catch let failure as ClientError {
            throw ToolFailure(failure.exitStatus, failure.description)
        } catch { preconditionFailure("\(error)") }
    }

    private func read(
        _ connection: Connection, _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws {
        let info = try connection.info("server")
        let isValkey = info["valkey_version"] != nil || info["server_name"] == "valkey"
        let keyspace = InfoText(try connection.ask("INFO", "keyspace").text ?? "")
        let progress = Progress(tool, "reading \(connection.endpoint)")
        for field in keyspace.sections.flatMap(\.fields) {
            guard field.name.hasPrefix("db"), let database = Int(field.name.dropFirst(2)) else { continue }
            try read(connection, database, isValkey: isValkey, &report, progress, body)
        }
        progress.end()
    }

    private func libraries(of connection: Connection, _ report: inout ImportReport) throws -> [LibraryText] {
        let reply = try connection.call("FUNCTION", "DUMP")
        // Redis has functions since 7.0.
        if reply.errorText?.hasPrefix("ERR unknown command") == true { return [] }
        if !reply.isError, let libraries = (reply.bytes ?? []).withView({ try? LibraryText.all(inPayload: $0) }) {
            return libraries
        }
        tool.warn("\(connection.endpoint): FUNCTION DUMP: \(reply.errorText ?? "a2 cannot read its payload")")
        report.skip("dump of functions")
        return []
    }

    private func read(
        _ connection: Connection, _ database: Int, isValkey: Bool, _ report: inout ImportReport, _ progress: Progress,
        _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws {
        _ = try connection.ask("SELECT", "\(database)")
        var cursor = "0"
        // Probes for the command. A shard that has it may answer MOVED.
        let asksForDeadline = try connection.call("PEXPIRETIME", "").errorText?.hasPrefix("MOVED") ?? true
        // SCAN may return a key twice during rehashing.
        var seen: Set<UInt128> = []
        repeat {
            let reply = try connection.ask("SCAN", cursor, "COUNT", "256")
            guard let parts = reply.elements, parts.count == 2, let next = parts[0].text,
                let names = parts[1].elements?.compactMap(\.bytes)
            else { throw ToolFailure.refused("\(connection.endpoint): unexpected reply to SCAN") }
            cursor = next
            let wanted = names.filter { name in
                name.withView { rules.wants($0) && seen.insert(Fingerprint.of($0)).inserted }
            }
            guard database < Limits.databasesMax else {
                report.skip("key in a database above \(Limits.databasesMax - 1)", count: wanted.count)
                continue
            }
            let now = SystemClock.wallMilliseconds
            let question = Array((asksForDeadline ? "PEXPIRETIME" : "PTTL").utf8)
            let commands = wanted.flatMap { [[Array("DUMP".utf8), $0], [question, $0]] }
            let replies = try connection.pipeline(commands, timeoutMilliseconds: 120_000)
            let base = asksForDeadline ? 0 : now
            for (index, name) in wanted.enumerated() {
                if let error = replies[2 * index].errorText ?? replies[2 * index + 1].errorText {
                    throw ToolFailure.refused("\(connection.endpoint): DUMP or its deadline: \(error)")
                }
                try take(
                    name, replies[2 * index], replies[2 * index + 1], base, database, isValkey: isValkey, &report, body)
            }
            progress.show("\(report.keys) keys")
        } while cursor != "0"
    }

    private func take(
        _ name: [UInt8], _ dump: ReplyValue, _ lifetime: ReplyValue, _ base: Int64, _ database: Int, isValkey: Bool,
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws {
        // Deleted since SCAN returned it.
        if dump.isNull { return }
        guard case .bulk(let payload) = dump, let left = lifetime.integer else {
            throw ToolFailure.corrupt(
                "\(DiffVerb.quoted(name)): unexpected reply to DUMP or to the TTL query")
        }
        let given: Int64? = left >= 0 ? base + left : nil
        try payload.withView { (view) throws(ToolFailure) in
            guard view.count > Self.footerBytes else { throw .corrupt("a dumped value of \(view.count) bytes") }
            let bodyBytes = view.count - Self.footerBytes
            var footer = ByteReader(view.dropFirst(bodyBytes))
            _ = footer.littleEndian(UInt16.self)
            let stored = footer.littleEndian(UInt64.self)
            guard stored == 0 || stored == crc64(view.slice(0, bodyBytes + 2)) else {
                throw .corrupt("\(DiffVerb.quoted(name)): checksum mismatch in the reply to DUMP")
            }
            let reader = RDBReader(payload: view.slice(0, bodyBytes), isValkey: isValkey)
            let item = try reader.nextOfPayload()
            if case .skipped(let name) = item { return report.skip(name) }
            let (isPast, deadline) = rules.deadline(given)
            if isPast {
                report.expired += 1
                return
            }
            report.keys += 1
            try name.withView { (name) throws(ToolFailure) in
                guard
                    let key = ImportedKey(item, reader, database: database, name: name, deadline: deadline)
                else { return }
                try body(key)
            }
        }
    }
}

extension Fingerprint {
    static func of(_ bytes: ByteView) -> UInt128 {
        var fingerprint = Fingerprint(key: (0, 0))
        fingerprint.combine(bytes)
        return fingerprint.finish()
    }
}
