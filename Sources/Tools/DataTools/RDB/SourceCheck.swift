/// `import-rdb --check`: what a running Redis uses that a2 lacks, and how much memory a2 needs for its keys. It writes
/// nothing. Commands come from the server's statistics, and types from a sample of its keys.
import A2Base
import A2Commands
import A2NodeState
import A2Options
import A2RESP
import A2RESPClient
import A2RedisLink
import A2ToolSupport

public struct SourceCheck {
    private(set) var version = ""
    private(set) var shardCount = 0
    public private(set) var keyCount = 0
    private(set) var sourceBytes = 0
    public private(set) var estimatedBytes = 0
    /// Data or commands that would not work on a2.
    public private(set) var obstacles: [String] = []
    /// Remarks that are no obstacles, mostly about what the operator has to carry over to a2 by hand.
    private(set) var notes: [String] = []
    /// How often the source has run each command, by its name in INFO.
    public private(set) var calls: [String: Int] = [:]
    private var unknownSettings: Set<String> = []

    private static let sampleKeys = 20_000
    /// Commands that operate Redis' own replication and cluster, and which no application needs from a2.
    private static let operatingCommands = [
        "cluster", "failover", "sentinel", "debug", "pfselftest", "trimslots", "rreplay", "replping",
        "keydb.mvccrestore",
    ]
    /// Settings that clients notice. Their defaults are the same in a2.
    private static let carriedOptions: [Option] = [
        .maxmemory, .maxmemoryPolicy, .notifyKeyspaceEvents, .timeout, .maxclients, .protoMaxBulkLen,
    ]

    public init(_ source: LiveRedis, _ tool: Tool) throws {
        for (_, fetcher) in source.shards {
            let info = try fetcher.connection.info("all")
            version =
                info["valkey_version"].map { "Valkey \($0)" }
                ?? "\(info["mvcc_depth"] == nil ? "Redis" : "KeyDB") \(info["redis_version"] ?? "")"
            shardCount += 1
            sourceBytes += Int(clamping: min(info.integer("used_memory") ?? 0, 1 << 50))
            for field in info.section("commandstats")?.fields ?? [] where field.name.hasPrefix("cmdstat_") {
                let count = InfoText.parts(of: field.value).first { $0.name == "calls" }.flatMap { UInt32($0.value) }
                calls[String(field.name.dropFirst(8)), default: 0] += Int(count ?? .max)
            }
            for (database, keys) in try fetcher.keyCounts() {
                guard let target = source.databases.target(of: database) else { continue }
                keyCount += keys
                if target >= Limits.databasesMax {
                    obstacles.append("database \(database) has keys, but a2 ends at 15")
                }
            }
            if (info.integer("number_of_cached_scripts") ?? 0) > 0 {
                note("cached scripts are not copied: clients must load them again after NOSCRIPT")
            }
            try checkServer(fetcher.connection)
        }
        for (name, count) in calls.sorted(by: { $0.key < $1.key }) where count > 0 && !Self.hasCommand(name) {
            obstacles.append(
                "a2 lacks the command \(name.uppercased().replacing("|", with: " ")), called \(count) times")
        }
        try sample(source, tool)
    }

    private mutating func note(_ text: String) { if !notes.contains(text) { notes.append(text) } }

    private static func hasCommand(_ name: String) -> Bool {
        let words = name.split(separator: "|").map(String.init)
        guard let first = words.first, !operatingCommands.contains(first.lowercased()) else { return true }
        // Commands with the prefix _FT. are no obstacle, because only the search module itself calls them.
        if first.lowercased().hasPrefix("_ft.") { return true }
        // The row of SWAPDB exists only to refuse it.
        guard first != "swapdb", let row = first.withBytes(CommandTable.shared.find) else { return false }
        return words.count < 2 || !row.pointee.isContainer || words[1].withBytes(row.pointee.subcommand) != nil
    }

    /// Checks the server's modules, users and other setup. Error replies are tolerated, because hosted services refuse
    /// some of these commands.
    private mutating func checkServer(_ connection: Connection) throws {
        for module in try connection.call("MODULE", "LIST").elements ?? [] {
            // a2 has JSON and search. Valkey and Redis 8 always list lua and vectorset; the commands and keys show if
            // they are used.
            guard let name = module["name"]?.text, !["ReJSON", "json", "search", "lua", "vectorset"].contains(name)
            else {
                continue
            }
            note("a2 lacks the module \(name); that matters only if its commands or keys are listed")
        }
        let users = (try connection.call("ACL", "USERS").elements ?? []).compactMap(\.text).filter { $0 != "default" }
        if !users.isEmpty { note("ACL users are not copied: create \(users.joined(separator: ", ")) with ACL SETUSER") }
        let reply = try connection.call("CONFIG", "GET", "*")
        guard !reply.isError else { return note("the source refuses CONFIG GET, so its settings were not checked") }
        let defaults = Settings()
        let known = Set(Settings().parameters { _ in true }.map(\.name))
        for option in Self.carriedOptions {
            guard let value = reply[option.name]?.text, (try? option.row.parse(value)) != defaults[option] else {
                continue
            }
            note("set \(option.name) on every node: the source has '\(value)'")
        }
        if reply["requirepass"]?.text?.isEmpty == false { note("set requirepass or password-file on every node") }
        if let count = reply["min-replicas-to-write"]?.text, count != "0", try !SourceServer(connection).isClosed() {
            note("a2 lacks the setting min-replicas-to-write (\(count)): let clients use WAIT")
        }
        unknownSettings.formUnion((reply.entries ?? []).compactMap(\.key.text).filter { !known.contains($0) })
    }

    private mutating func sample(_ source: LiveRedis, _ tool: Tool) throws {
        var sample = source
        sample.keysMax = Self.sampleKeys / source.shards.count
        let snapshot = ImportedSnapshot(
            sample, ImportRules(tool), replica: Replica(node: 1), cluster: "")
        var report = ImportReport()
        let bytes = try snapshot.usedBytes(&report)
        estimatedBytes = bytes / max(report.keys, 1) * max(keyCount, report.keys)
        obstacles += report.skippedKeys.map { "a2 cannot store the key \($0)" }
        if !report.isComplete, report.skippedKeys.isEmpty {
            obstacles += report.skipped.keys.sorted().map { "a2 cannot copy a \($0)" }
        }
    }

    public func print(_ tool: Tool) {
        let shards = shardCount > 1 ? " in \(shardCount) shards" : ""
        tool.print("\(version): \(keyCount) keys\(shards), \(String(humanBytes: sourceBytes)) of memory")
        tool.print("every a2 node needs about \(String(humanBytes: estimatedBytes)) for these keys")
        for text in obstacles { tool.print("obstacle: \(text)") }
        for text in notes { tool.print("note: \(text)") }
        if obstacles.isEmpty { tool.print("a2 has every command and type that was seen") }
    }

    static func run(_ text: String, _ tool: Tool) throws -> Int32 {
        guard NodeAccess.isNode(text) else { throw UsageError("--check needs a running server, as HOST:PORT or a URI") }
        let check = try SourceCheck(
            try LiveRedis(try NodeAccess.connect(text, tool.arguments), ImportRules(tool), tool), tool)
        if tool.isJSON {
            tool.printJSON { json in
                json.field("version", check.version)
                json.field("shards", check.shardCount)
                json.field("keys", check.keyCount)
                json.field("source-bytes", check.sourceBytes)
                json.field("estimated-bytes", check.estimatedBytes)
                let lists = [
                    "obstacles": check.obstacles, "notes": check.notes,
                    "unknown-settings": check.unknownSettings.sorted(),
                ]
                for (name, texts) in lists.sorted(by: { $0.key < $1.key }) {
                    json.key(name)
                    json.array { json in for text in texts { json.value(text) } }
                }
            }
        } else {
            check.print(tool)
            tool.note("\(check.unknownSettings.count) settings tune parts of Redis that a2 lacks; --json lists them")
        }
        return check.obstacles.isEmpty ? ExitStatus.success : ExitStatus.negative
    }
}

/// An estimate of how much of some keys' memory a tier can take. The name and a stub of each key stay in memory.
public func spillableBytes(of bytes: Int, keyCount: Int) -> Int {
    let keptBytesPerKey = 128
    return keyCount > bytes / keptBytesPerKey ? 0 : bytes - keyCount * keptBytesPerKey
}
