/// Prints a plan as one table, with a note for each row that needs one.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient
import A2ToolSupport

struct PlanTable {
    let plan: Plan
    /// Empty without a cluster whose round trips could be measured.
    let regions: [String]
    /// For the commands in the notes.
    var connectionFlags = ""
    let latencies: (Plan.Row) -> [RegionDistances.Latency]

    private var rows: [Plan.Row] {
        let rest = plan.databasesWithOtherKeys.map {
            Plan.Row(
                place: KeyspaceDefinition(database: $0, prefix: []), home: .crdt, users: [], faults: [], isInPlace: true
            )
        }
        return (plan.rows + rest).sorted { $0.place.database < $1.place.database }
    }

    func print(_ tool: Tool) {
        guard !rows.isEmpty else { return tool.print("No keys were seen, so there is nothing to plan.") }
        let titles =
            ["DB", "KEYS", "USED BY", "TODAY", "BELONGS IN"]
            + regions.map { $0.isEmpty ? "READ/WRITE" : $0.uppercased() } + ["ISOLATED"]
        func text(_ milliseconds: Int64) -> String { milliseconds == 0 ? "<1" : "\(milliseconds)" }
        let cells = rows.map { row in
            let mark = !row.obstacles.isEmpty ? " (blocked)" : row.question != nil && !row.isInPlace ? "?" : ""
            return [
                "\(row.place.database)", row.keysText, row.users.isEmpty ? "-" : row.users.joined(separator: ", "),
                row.faultText, row.home.rawValue + mark,
            ] + latencies(row).map { "\(text($0.readMilliseconds))/\(text($0.writeMilliseconds))" } + [
                row.home.isolatedText
            ]
        }
        tool.print(table: [titles] + cells)
        tool.print(
            regions.isEmpty
                ? "\nIn a keyspace each write, and each strong read, waits for a round trip to the owner and one to a quorum."
                : "\nUnder each region are the milliseconds of a read and of a write afterwards, without the disk's sync."
        )
        tool.print("ISOLATED is what a region can still do while it is cut off from the others.")
        for row in plan.rows { for note in row.notes(connectionFlags) { tool.print("\n\(row.title): \(note)") } }
    }

    var json: JSONValue {
        .list(
            rows.map { row in
                let regions = latencies(row).map {
                    JSONValue.Member(
                        $0.region,
                        ["read_ms": .integer($0.readMilliseconds), "write_ms": .integer($0.writeMilliseconds)])
                }
                return [
                    "db": .number(row.place.database), "prefix": .bytes(row.place.prefix), "keys": .text(row.keysText),
                    "used_by": .list(row.users.map { .text($0) }), "today": .text(row.faultText),
                    "belongs_in": .text(row.home.rawValue), "in_place": .boolean(row.isInPlace),
                    "blocked": .boolean(!row.obstacles.isEmpty), "question": .text(row.isInPlace ? nil : row.question),
                    "latency": .object(regions), "isolated": .text(row.home.isolatedText),
                    "notes": .list(row.notes(connectionFlags).map { .text($0) }),
                ]
            })
    }
}

extension KeyHome {
    fileprivate var isolatedText: String {
        switch self {
        case .crdt, .deletionWins: "reads, writes"
        case .cache: "old reads"
        case .strong: "nothing"
        }
    }
}

extension Plan.Row {
    fileprivate var keysText: String {
        place.prefix.isEmpty ? home.isKeyspace ? "all" : "the rest" : Quoting.word(place.prefix + "*".utf8)
    }

    var title: String {
        place.prefix.isEmpty ? "Database \(place.database)" : "\(keysText) in database \(place.database)"
    }

    fileprivate var faultText: String {
        isInPlace && obstacles.isEmpty || faults.isEmpty ? "nothing" : faults.joined(separator: ", ")
    }

    fileprivate func notes(_ connectionFlags: String) -> [String] {
        var notes = obstacles.map(\.text)
        if !stemsWithoutCommonPrefix.isEmpty {
            let names = stemsWithoutCommonPrefix.prefix(4).map { Quoting.word($0 + "*".utf8) }.joined(separator: ", ")
            notes.append(
                "no narrower prefix covers \(names), which have to stay together. To move fewer keys, give these a "
                    + "common prefix that ends with a colon.")
        }
        if let question, obstacles.isEmpty, !isInPlace {
            notes.append(
                "the evidence is weak. \(question) If so, answer yes to a2 plan --apply, or run: "
                    + command(connectionFlags))
        }
        if hasHarmlessConflicts {
            notes.append(
                "its counted conflicts do this library no harm. If your own code takes locks there, such as with "
                    + "cache.add(), give those a prefix of their own.")
        }
        return notes
    }

    /// The command that carries out this row alone.
    private func command(_ connectionFlags: String) -> String {
        guard home.isKeyspace else { return "a2 cluster config set deletion-wins, with '\(place.prefix.text)' added" }
        return "a2 console\(connectionFlags) "
            + adoption.map { $0.text == place.prefix.text ? "'\($0.text)'" : $0.text }.joined(separator: " ")
    }

    var adoption: [[UInt8]] {
        ["A2.KEYSPACE", "ADOPT", place.name, "DB", "\(place.database)"].map { Array($0.utf8) }
            + (place.prefix.isEmpty ? [] : [Array("PREFIX".utf8), place.prefix])
            + (home == .cache ? [Array("CACHE".utf8)] : [])
    }
}

extension Plan.Obstacle {
    var text: String {
        switch self {
        case .mixes(let libraries, let settings):
            "nothing is changed, because one keyspace would also have to take \(libraries.joined(separator: " and ")). "
                + "Give them separate prefixes or databases: \(settings.joined(separator: "; ")). Then forget the old "
                + "evidence with A2.CONFLICTS RESET on each node, and plan again."
        case .covers(let keyspaces):
            "nothing is changed, because this covers the keyspaces \(keyspaces.joined(separator: ", ")). Stop their "
                + "clients, RELEASE each of them, ADOPT the whole, and only then start those clients again."
        case .lockInCache:
            "this cache keyspace has locks or queues, which can be evicted or read stale there. Give them a prefix outside it."
        }
    }
}
