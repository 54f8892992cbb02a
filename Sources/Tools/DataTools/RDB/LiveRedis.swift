/// A running Redis, Valkey or a2 node, read key by key. The result is not a point-in-time snapshot. In a Redis Cluster,
/// every primary is read.
import A2Base
import A2NodeState
import A2Options
import A2RDB
import A2RESPClient
import A2RedisLink
import A2ToolSupport

public struct LiveRedis: ImportSource {
    let shards: [(shard: SourceShard, fetcher: KeyFetcher)]
    private let rules: ImportRules
    private let tool: Tool
    /// For a sample: the number of keys to read from each database of each shard.
    var keysMax = Int.max
    /// The source's databases that are read, and the numbers that they get in the target.
    public var databases = DatabaseMap.whole

    /// Connects to all shards first, so that an unreachable one fails the import before it has written anything.
    /// `isFollower` means that the server is an a2 node that is following a Redis source; such a node holds all keys
    /// even in a spread cluster.
    public init(_ named: Connection, _ rules: ImportRules, _ tool: Tool, isFollower: Bool = false) throws {
        guard try isFollower || named.info()["a2_spread"] != "1" else {
            throw ToolFailure.refused("\(named.endpoint) is a node of a spread cluster: use a2 snapshot save --cluster")
        }
        // Refuses only a replica that has never had the data. One that has lost its link still has data, and importing
        // that may be the purpose.
        if !isFollower, let replication = try? named.info("replication"),
            replication["master_link_status"] == "down", replication["master_link_down_since_seconds"] == "-1",
            try KeyFetcher(named).keyCounts().isEmpty
        {
            throw ToolFailure.refused("\(named.endpoint) is a replica that has never had the data: use its primary")
        }
        shards = try SourceShard.all(of: named).map { shard in
            let connection =
                shard.endpoint == named.endpoint ? named : try NodeAccess.connect(shard.endpoint, tool: "snapshot")
            return (shard, try KeyFetcher(connection))
        }
        if shards.count == 1 { try named.requestWholeKeyspace() }
        // Refuses a user who may not read all keys. The SCAN of an a2 node would silently leave the others out.
        if !tool.has("key"),
            try named.call("DUMP", "\u{1}", timeoutMilliseconds: 60_000).errorText?.hasPrefix("NOPERM") == true
        {
            throw ToolFailure(
                ExitStatus.authentication,
                "\(named.endpoint): this user may not DUMP all keys: use another user, or --key")
        }
        self.rules = rules
        self.tool = tool
    }

    var hasExactDeadlines: Bool { shards.allSatisfy(\.fetcher.hasExpireTime) }
    var isRepeatable: Bool { false }
    public var connections: [Connection] { shards.map(\.fetcher.connection) }

    private func asking<Value>(_ body: () throws(ClientError) -> Value) throws(ToolFailure) -> Value {
        do { return try body() } catch { throw .client(error) }
    }

    func forEachKey(
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        for (_, fetcher) in shards {
            let progress = Progress(tool, "reading \(fetcher.connection.endpoint)")
            for (database, keyCount) in try asking(fetcher.keyCounts) where databases.target(of: database) != nil {
                var cursor: String? = "0"
                // SCAN may return a key twice during rehashing.
                var seen: Set<UInt128> = []
                var scannedCount = 0
                while cursor != nil, seen.count < keysMax {
                    let scanned = try asking { () throws(ClientError) in try fetcher.scan(database, &cursor) }
                    scannedCount += scanned.count
                    let names = scanned.filter {
                        $0.withView { rules.wants($0) && seen.insert(Fingerprint.of($0)).inserted }
                    }
                    try read(names, in: database, fetcher: fetcher, report: &report, body: body)
                    progress.show("\(report.keys) keys")
                }
                // With --key the scan need not be complete, because the user may lack permission for the other keys.
                guard cursor == nil, !tool.has("key") else { continue }
                try asking { () throws(ClientError) in
                    try fetcher.requireCompleteScan(of: database, countBefore: keyCount, scannedCount: scannedCount)
                }
            }
            progress.end()
        }
        if databases.isWhole, rules.wants(StoredCode.libraries.key) { try readLibraries(&report, body) }
    }

    /// Passes `body` those of the keys that exist.
    func read(_ keys: [WaitedKey], _ body: (ImportedKey) throws(ToolFailure) -> Void) throws(ToolFailure) {
        var report = ImportReport()
        for (database, keys) in Dictionary(grouping: keys, by: { databases.source(of: $0.database) ?? $0.database }) {
            if database == StoredCode.database {
                try readLibraries(&report, body)
                continue
            }
            for (shard, fetcher) in shards where database == 0 || shard.hasAllSlots {
                let names = keys.map(\.name).filter { name in
                    let slot = name.withView(Slots.slot)
                    return shard.slots.contains { $0 ~= slot }
                }
                for start in stride(from: 0, to: names.count, by: 256) {
                    try read(
                        Array(names[start..<min(start + 256, names.count)]), in: database, fetcher: fetcher,
                        report: &report, body: body)
                }
            }
        }
    }

    private func read(
        _ names: [[UInt8]], in database: Int, fetcher: KeyFetcher, report: inout ImportReport,
        body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        let dumps = try asking { () throws(ClientError) in try fetcher.dumps(of: names, in: database) }
        for case (let name, let dump?) in zip(names, dumps) {
            let (item, reader): (RDBItem, RDBReader)
            do throws(RDBFailure) {
                (item, reader) = try name.withView { (name) throws(RDBFailure) in
                    try dump.payload.withView { (payload) throws(RDBFailure) in
                        try RDBReader.read(payload: payload, of: name)
                    }
                }
            } catch {
                guard error.kind == .unsupported else { throw .corrupt(error.description) }
                let type = name.withView { (try? fetcher.connection.call([Array("TYPE".utf8), $0.array]))?.text }
                name.withView { report.skip("key of type \(type ?? "unknown")", named: $0, database: database) }
                continue
            }
            let target = databases.target(of: database) ?? database
            guard let key = report.admit(item, reader, database: target, deadline: dump.deadline, rules) else {
                continue
            }
            try body(key)
            withExtendedLifetime(reader) {}
        }
    }

    private func readLibraries(
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        var libraries: [LibraryText] = []
        for (_, fetcher) in shards {
            var found: [LibraryText] = []
            do { found = try fetcher.libraries() } catch {
                guard case .refused(let reason) = error else { throw .client(error) }
                tool.warn(reason)
                report.skip("dump of functions")
            }
            for library in found {
                if let known = libraries.first(where: { $0.field == library.field }) {
                    if known.text != library.text { report.skip("function library that differs between shards") }
                } else {
                    libraries.append(library)
                }
            }
        }
        try ImportedKey.show(libraries, body)
    }
}

extension Fingerprint {
    static func of(_ bytes: ByteView) -> UInt128 {
        var fingerprint = Fingerprint(key: (0, 0))
        fingerprint.combine(bytes)
        return fingerprint.finish()
    }
}
