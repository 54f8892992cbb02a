/// The input of a plan: an application's key names, its uses of keys, and the conflicts that nodes have counted.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient
import A2ToolSupport

struct PlanEvidence {
    /// A library whose keys have been seen, with the prefix that has all of them.
    struct Sighting {
        let library: KnownLibrary
        let place: KeyspaceDefinition

        /// Whether keys that begin with these bytes are the library's. Some libraries pass their prefix as a key.
        func owns(_ start: [UInt8], database: Int) -> Bool {
            database == place.database && start.starts(with: place.prefix)
                && (start == place.prefix || library.ownKeys.contains { start.starts(with: place.prefix + $0.utf8) })
        }

        func tolerates(_ use: WorkloadSummary.Use) -> Bool {
            library.toleratedUses.contains(use.kind) && use.prefixes.allSatisfy { owns($0, database: use.database) }
        }
    }

    var workload = WorkloadSummary()
    /// Each row of A2.CONFLICTS as the use that has caused it.
    private(set) var conflicts: [(use: WorkloadSummary.Use, count: Int)] = []
    private(set) var sightings: [Sighting] = []
    /// For each stem that was seen, how often the clients of each watched server have used it.
    private(set) var calls: [WaitedKey: [Int: Int]] = [:]

    private static let stemsMax = 10_000
    private static let sightingsMax = 64
    private static let scannedKeysPerDatabaseMax = 10_000

    var stems: [WaitedKey] { calls.keys.sorted() }

    /// `server` is nil for a key that was only listed.
    mutating func note(_ key: [UInt8], database: Int, usedAt server: Int? = nil) {
        let stem = WaitedKey(database: database, name: WorkloadSummary.stem(of: key))
        if calls[stem] == nil, calls.count < Self.stemsMax { calls[stem] = [:] }
        if let server { calls[stem]?[server, default: 0] += 1 }
        for library in KnownLibrary.all where sightings.count < Self.sightingsMax {
            guard let prefix = library.prefix(revealedBy: key) else { continue }
            let place = KeyspaceDefinition(database: database, prefix: prefix)
            if !sightings.contains(where: { $0.place == place && $0.library.name == library.name }) {
                sightings.append(Sighting(library: library, place: place))
            }
            return
        }
    }

    /// Adds a node's reply to A2.CONFLICTS.
    mutating func add(conflicts reply: ReplyValue) {
        let kinds: [String: WorkloadSummary.Kind] = [
            "granted": .lock, "taken": .queue, "lost": .conditionalUpdate, "limit": .dependentWrite,
        ]
        for row in reply.elements ?? [] {
            let keys = (row["samples"]?.elements ?? []).compactMap { $0["key"]?.bytes }
            guard let kind = kinds[row["kind"]?.text ?? ""], let database = row["db"]?.integer.map(Int.init(clamping:)),
                0..<Limits.databasesMax ~= database
            else { continue }
            // The samples of one row have one stem, unless the node has run out of rows.
            let groups = Dictionary(grouping: keys, by: WorkloadSummary.stem).values.sorted {
                $0[0].lexicographicallyPrecedes($1[0])
            }
            for group in groups {
                let count = groups.count == 1 ? Int(Int32(clamping: row["count"]?.integer ?? 0)) : group.count
                let common = WorkloadSummary.commonPrefix(group)
                conflicts.append((WorkloadSummary.Use(kind, database: database, example: "", keys: [common]), count))
                note(group[0], database: database)
            }
        }
    }

    /// Notes a sample of the server's key names, which shows the libraries that are idle now.
    mutating func scan(_ connection: Connection, databases: DatabaseMap) throws {
        let info = try connection.info("keyspace")
        for source in 0..<Limits.databasesMax where info["db\(source)"] != nil {
            guard let database = databases.target(of: source),
                try !connection.call("SELECT", "\(source)").isError || source == 0
            else { continue }
            var cursor = "0"
            for _ in 0..<Self.scannedKeysPerDatabaseMax / 1000 {
                let reply = try connection.call("SCAN", cursor, "COUNT", "1000", timeoutMilliseconds: 30_000).elements
                for key in reply?.last?.elements ?? [] { note(key.bytes ?? [], database: database) }
                cursor = reply?.first?.text ?? "0"
                if cursor == "0" { break }
            }
        }
    }
}
