/// `a2 snapshot diff` with a Redis server or an RDB file as one side. Keeps a fingerprint of each left key in memory.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RDB
import A2RESPClient
import A2RedisLink
import A2Storage
import A2ToolSupport

public enum ComparedSide {
    case snapshot(any SnapshotSource)
    case server(LiveRedis)
    case dump(RDBFile)

    init(_ text: String, _ tool: Tool) throws {
        if NodeAccess.isNode(text) {
            let connection = try NodeAccess.connect(text, tool.arguments)
            self =
                try connection.info()["a2_version"] == nil
                ? .server(try LiveRedis(connection, ImportRules(tool), tool))
                : .snapshot(try NodeSnapshot(connection, tool, readsCluster: tool.readsCluster))
            return
        }
        let isFile = text != "-" && !SnapshotOpening.isDirectory(text)
        let magic = isFile ? String(decoding: try ByteSource(path: text).peek(6), as: UTF8.self) : ""
        self =
            magic.hasPrefix("REDIS") || magic == "VALKEY"
            ? .dump(RDBFile(text, ImportRules(tool), tool)) : .snapshot(try SnapshotOpening.anything(text, tool))
    }

    fileprivate var hasExactDeadlines: Bool {
        if case .server(let server) = self { server.hasExactDeadlines } else { true }
    }

    /// A running node is read like Redis, so that its keys can be read again.
    fileprivate func readByKey(_ tool: Tool) throws -> ComparedSide {
        guard case .snapshot(let node as NodeSnapshot) = self, !node.isSpread else { return self }
        return .server(try LiveRedis(node.connection, ImportRules(tool), tool))
    }

    fileprivate func forEachKey(_ report: inout ImportReport, _ tool: Tool, _ body: (VisibleKey) -> Void) throws {
        switch self {
        case .server(let server): try server.forEachKey(&report) { body($0.visible) }
        case .dump(let file): try file.forEachKey(&report) { body($0.visible) }
        case .snapshot(let source):
            let rules = ImportRules(tool)
            _ = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
                try LoadedState(state, partition: partition, at: rules.now).forEachKey { key in
                    if rules.wants(key.name), !key.isOfSystem || !key.records(carriedBy: .redis).isEmpty { body(key) }
                }
            }
        }
    }
}

public struct ValueDiff {
    public typealias Values = (left: ComparedValue?, right: ComparedValue?)

    public private(set) var differences: [WaitedKey: Values] = [:]
    public private(set) var comparedCount = 0
    /// Keys that a2 cannot read, and which therefore differ.
    public private(set) var report = ImportReport()
    private let isShown: Bool

    public init(_ left: ComparedSide, _ right: ComparedSide, _ tool: Tool) throws {
        let isShown = tool.arguments.invoked.name == "diff" && tool.has("values")
        let now = SystemClock.wallMilliseconds
        self.isShown = isShown
        var unmatched = [WaitedKey: ComparedValue]()
        var found = [WaitedKey: Values]()
        var report = ImportReport()
        let isExact = left.hasExactDeadlines && right.hasExactDeadlines
        try left.forEachKey(&report, tool) { key in
            var value = ComparedValue(key, at: now, isShown: isShown)
            value?.hasExactDeadline = isExact
            unmatched[key.identity] = value
        }
        comparedCount = unmatched.keys.count { $0.database < Limits.databasesMax }
        try right.forEachKey(&report, tool) { key in
            let values: Values = (
                unmatched.removeValue(forKey: key.identity), ComparedValue(key, at: now, isShown: isShown)
            )
            if values.left != values.right { found[key.identity] = values }
        }
        for (key, value) in unmatched { found[key] = (value, nil) }
        differences = found
        self.report = report
    }

    /// Reads the differing keys again, calling `catchUp` between the reads of the two sides, and forgets those that
    /// have become equal. Returns the keys that still differ but changed on the left side meanwhile, so that the
    /// comparison proves nothing.
    @discardableResult
    public mutating func recheck(_ left: LiveRedis, _ right: LiveRedis, catchUp: () throws -> Void) throws -> Set<
        WaitedKey
    > {
        let keys = Array(differences.keys)
        let before = try values(of: keys, left)
        try catchUp()
        let copies = try values(of: keys, right)
        let after = try values(of: keys, left)
        for key in keys {
            differences[key] = copies[key] == before[key] || copies[key] == after[key] ? nil : (after[key], copies[key])
        }
        return Set(differences.keys.filter { before[$0] != after[$0] })
    }

    private func values(of keys: [WaitedKey], _ server: LiveRedis) throws -> [WaitedKey: ComparedValue] {
        var values: [WaitedKey: ComparedValue] = [:]
        try server.read(keys) { key in
            let visible = key.visible
            values[visible.identity] = ComparedValue(visible, at: SystemClock.wallMilliseconds, isShown: isShown)
            values[visible.identity]?.hasExactDeadline = server.hasExactDeadlines
        }
        return values
    }

    public var sorted: [(key: WaitedKey, value: Values)] {
        differences.sorted {
            $0.key.database == $1.key.database
                ? $0.key.name.lexicographicallyPrecedes($1.key.name) : $0.key.database < $1.key.database
        }
    }

    public static func line(_ key: WaitedKey, _ values: Values) -> String {
        let name = DatabaseKey(database: key.database, key: key.name).shownName
        return "\(values.left == nil ? "+" : values.right == nil ? "-" : "~") \(name)"
    }

    static func run(_ first: ComparedSide, _ second: ComparedSide, _ tool: Tool) throws -> Int32 {
        if tool.has("meta") { throw UsageError("--meta compares timestamps, which Redis does not have") }
        let limit = try tool.arguments.integer("limit", in: 1...Int.max) ?? .max
        let left = try first.readByKey(tool)
        let right = try second.readByKey(tool)
        var diff = try ValueDiff(left, right, tool)
        if case .server(let left) = left, case .server(let right) = right {
            for pause in [10, 100, 300] where !diff.differences.isEmpty {
                try diff.recheck(left, right) { MachineFacts.pause(milliseconds: UInt32(clamping: pause)) }
            }
        }
        for (type, count) in diff.report.skipped where !type.hasPrefix("empty ") {
            tool.warn("not compared, \(count): \(type)")
        }
        for key in diff.report.skippedKeys { tool.warn("not compared: the key \(key)") }
        let isSame = diff.differences.isEmpty && diff.report.isComplete
        if tool.isJSON {
            diff.printJSON(isSame: isSame, limit: limit, tool)
        } else {
            diff.printText(limit: limit, tool)
        }
        return isSame ? ExitStatus.success : ExitStatus.negative
    }

    private func printText(limit: Int, _ tool: Tool) {
        for (key, values) in sorted.prefix(limit) {
            tool.print(Self.line(key, values))
            if isShown, let left = values.left { tool.print("    < \(left.shown(against: values.right))") }
            if isShown, let right = values.right { tool.print("    > \(right.shown(against: values.left))") }
        }
        if differences.count > limit { tool.note("\(differences.count - limit) more differences are not shown") }
        if differences.isEmpty { tool.note("no difference in \(comparedCount) keys") }
    }

    private func printJSON(isSame: Bool, limit: Int, _ tool: Tool) {
        tool.printJSON { json in
            json.field("same", isSame)
            json.field("compared", comparedCount)
            json.field("differences", differences.count)
            json.array("keys") { json in
                for (key, values) in sorted.prefix(limit) {
                    json.object { json in
                        json.reportedPlace(.init(database: key.database, key: key.name))
                        json.field(
                            "difference",
                            values.left == nil ? "only-right" : values.right == nil ? "only-left" : "value")
                        if isShown, let left = values.left { json.field("left", left.shown(against: values.right)) }
                        if isShown, let right = values.right { json.field("right", right.shown(against: values.left)) }
                    }
                }
            }
        }
    }
}

extension VisibleKey {
    fileprivate var identity: WaitedKey { WaitedKey(database: database, name: name.array) }
}

extension ComparedValue {
    /// The elements that the other side lacks, or of a list those from the first difference on.
    fileprivate func shown(against other: ComparedValue?) -> String {
        let others = other?.type == type ? other?.elements ?? [] : []
        let known = Set(others)
        let own =
            type == .list || type == .string
            ? Array(elements.dropFirst(type == .list ? zip(elements, others).prefix { $0 == $1 }.count : 0))
            : elements.filter { !known.contains($0) }
        var words = ["\(type.name)"] + own.prefix(16).joined().map { $0.withView(\.quoted) }
        if own.count < elements.count || own.count > 16 { words.append("(\(elements.count) elements in all)") }
        return (words + (deadline.map { ["until \(TimeText.utc($0))"] } ?? [])).joined(separator: " ")
    }
}
