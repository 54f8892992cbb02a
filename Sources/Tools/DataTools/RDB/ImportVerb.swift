/// `a2 snapshot import-rdb`: imports a Redis dump file or a running server into a snapshot or a node.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RDB
import A2RESPClient
import A2RedisLink
import A2Storage
import A2ToolSupport

/// A key being imported.
struct ImportedKey {
    let database: Int
    let name: ByteView
    let type: ValueType
    /// For a collection, its parts in `NameList` format.
    let value: ByteView
    /// The number of parts in each element; three for a hash whose fields come with deadlines.
    let partsPerElement: Int
    let deadline: Int64?

    /// The item that the reader has just read; nil if a2 skips it.
    init?(_ item: RDBItem, _ reader: RDBReader, database: Int, name: ByteView, deadline: Int64?) {
        switch item {
        case .empty, .unsupported: return nil
        case .string:
            type = .string
            partsPerElement = 1
        case .collection(let found, let count):
            type = found
            partsPerElement = count
        }
        value = reader.value
        self.database = database
        self.name = name
        self.deadline = deadline
    }

    private init(libraries parts: ByteView) {
        database = StoredCode.database
        name = StoredCode.libraries.key
        type = .hash
        value = parts
        partsPerElement = 2
        deadline = nil
    }

    /// Passes `body` the key that stores function libraries, if there are any.
    static func show(_ libraries: [LibraryText], _ body: (ImportedKey) throws(ToolFailure) -> Void) throws(ToolFailure)
    {
        var parts = NameList()
        for library in libraries {
            library.field.withBytes { parts.append($0) }
            library.text.withView { parts.append($0) }
        }
        if parts.count > 0 { try body(ImportedKey(libraries: parts.view)) }
    }

    /// Stands for the database and the name, in a set that finds duplicates.
    var fingerprint: UInt128 {
        var fingerprint = Fingerprint(key: (0, 0))
        fingerprint.combine(UInt64(database))
        fingerprint.combine(name)
        return fingerprint.finish()
    }

    /// The failure for the second occurrence of this key. Redis refuses such a dump too.
    var duplicateFailure: ToolFailure { .corrupt("\(DiffVerb.quoted(name.array)) appears twice in the dump") }

    /// The key as clients see it.
    var visible: VisibleKey {
        VisibleKey(
            database: database, name: name, type: type, read: value, partsPerElement: partsPerElement,
            deadline: deadline)
    }
}

/// The outcome of an import.
public struct ImportReport {
    var keys = 0
    var counters = 0
    var expired = 0
    /// The number of skipped keys, by type or other reason.
    private(set) var skipped: [String: Int] = [:]
    /// The first few keys of the skipped ones, for the operator to find them.
    public private(set) var skippedKeys: [String] = []
    var facts: [(name: String, value: String)] = []

    /// Whether nothing was skipped except empty collections, which Redis also drops when it loads a dump.
    public var isComplete: Bool { skipped.keys.allSatisfy { $0.hasPrefix("empty ") } }

    mutating func skip(_ type: String, count: Int = 1) {
        if count > 0 { skipped[type, default: 0] += count }
    }

    mutating func skip(_ type: String, named name: ByteView, database: Int) {
        skip(type)
        if skippedKeys.count < 10 { skippedKeys.append("\(name.quoted) in database \(database): \(type)") }
    }

    /// Counts the item that the reader has just read. Returns it unless it has expired or a2 cannot store it.
    mutating func admit(
        _ item: RDBItem, _ reader: RDBReader, database: Int, deadline given: Int64?, _ rules: ImportRules
    ) -> ImportedKey? {
        if case .empty(let type) = item { skip("empty \(type.name)") }
        var problem = database < Limits.databasesMax ? nil : "key in a database above \(Limits.databasesMax - 1)"
        if case .unsupported(let type) = item.checkingDocument(reader.value) { problem = type }
        if let problem {
            skip(problem, named: reader.name, database: database)
            return nil
        }
        let (isPast, deadline) = rules.deadline(given)
        guard let key = ImportedKey(item, reader, database: database, name: reader.name, deadline: deadline) else {
            return nil
        }
        if isPast { expired += 1 } else { keys += 1 }
        return isPast ? nil : key
    }
}

/// A sequence of keys, which can be read again if `isRepeatable`.
protocol ImportSource {
    var isRepeatable: Bool { get }
    func forEachKey(
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure)
}

/// Which keys to import, and which to treat as counters.
public struct ImportRules {
    let glob: [UInt8]
    let counterGlobs: [[UInt8]]
    let now: Int64

    public init(_ tool: Tool) {
        glob = Array((tool.value("key") ?? "*").utf8)
        counterGlobs = tool.arguments.values("counter-keys").map { Array($0.utf8) }
        now = SystemClock.wallMilliseconds
    }

    func wants(_ name: ByteView) -> Bool { glob.withView { GlobPattern($0).matchesName(name) } }

    /// The value, if the key is to be a counter and holds an integer.
    func counter(_ key: ImportedKey) -> Int64? {
        guard key.type == .string,
            counterGlobs.contains(where: { $0.withView { GlobPattern($0).matchesName(key.name) } })
        else { return nil }
        return key.value.canonicalInteger
    }

    /// Whether a key's deadline has passed, and the deadline to store. That is kept below the largest integer, which
    /// means "never" in a state.
    func deadline(_ given: Int64?) -> (isPast: Bool, deadline: Int64?) {
        guard let given else { return (false, nil) }
        return (given <= now, min(given, .max - 1))
    }
}

public enum ImportVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let from = try tool.operand(0, "FILE")
        let rules = ImportRules(tool)
        if tool.has("force") { throw UsageError("--force needs --follow") }
        if tool.has("check") { return try SourceCheck.run(from, tool) }
        let source: any ImportSource =
            NodeAccess.isNode(from)
            ? try LiveRedis(try NodeAccess.connect(from, tool.arguments), rules, tool)
            : try RDBFile(from, rules, tool).madeRepeatable(if: tool.value("into") != nil)
        let output = tool.value("output")
        guard output != nil || tool.value("into") != nil else {
            throw UsageError("import-rdb needs --output FILE, --into URI or both")
        }
        if output != nil, tool.value("into") != nil, !source.isRepeatable {
            throw UsageError("\(from) can be read only once: give --output or --into, not both")
        }
        var status = ExitStatus.success
        var report = ImportReport()
        var writer: NodeWriter?
        if let node = tool.value("into") {
            let connection = try NodeAccess.connect(node, tool.arguments)
            if source.isRepeatable { try verify(source) }
            let made = try NodeWriter(connection)
            report = try write(source, into: made, rules, replaces: !tool.has("keep-existing"))
            if made.check.evictingNodes.isEmpty {
                try made.check.finish(tool)
            } else {
                tool.warn(
                    "\(connection.endpoint) has evicted keys, or is about to: raise its maxmemory, and import again")
                status = ExitStatus.negative
            }
            if let error = made.firstError {
                tool.warn("\(made.failed) commands failed; the first: \(error)")
                status = ExitStatus.negative
            }
            writer = made
        }
        if output != nil {
            report = try ImportedSnapshot(source, rules, tool).write(to: try tool.output(isText: false))
        }
        if let server = source as? LiveRedis {
            if server.shards.count > 1 { tool.note("read \(server.shards.count) shards of a Redis Cluster") }
            tool.note(
                "not copied: writes made during the import, ACL users and cached scripts; a2 migrate misses no writes")
        }
        print(report, writer: writer, output: output, tool: tool)
        return report.isComplete || tool.has("skip-unsupported") ? status : ExitStatus.negative
    }

    /// `a2 inspect` of an RDB file: its keys by type, and those that an import would skip.
    public static func describe(_ path: String, _ tool: Tool) throws -> Int32 {
        var report = ImportReport()
        var counts: [ValueType: Int] = [:]
        try RDBFile(path, ImportRules(tool), tool).forEachKey(&report) { key in
            if key.database < Limits.databasesMax { counts[key.type, default: 0] += 1 }
        }
        let types = ValueType.allCases.compactMap { type in counts[type].map { ("\(type.rules.pluralName)", $0) } }
        let skipped = report.skipped.sorted(by: <)
        if tool.isJSON {
            tool.printJSON { json in
                json.field("file", path)
                json.field("keys", report.keys)
                for (name, count) in types { json.field(name, count) }
                json.field("expired", report.expired)
                json.field("skipped", skipped.reduce(0) { $0 + $1.value })
            }
            return ExitStatus.success
        }
        var rows = [("file", path), ("format", "RDB of Redis or Valkey"), ("keys", "\(report.keys)")]
        rows += types.map { ("  " + $0, "\($1)") } + [("expired", "\(report.expired)")]
        tool.print(rows + skipped.map { ("not supported", "\($1): \($0)") })
        tool.note("to import it, see: a2 help snapshot import-rdb")
        return ExitStatus.success
    }

    /// Reads the whole dump once, so that a bad one changes nothing. Its checksum is at the end, and a damaged value
    /// must not replace a good one.
    private static func verify(_ source: any ImportSource) throws(ToolFailure) {
        var report = ImportReport()
        var seen: Set<UInt128> = []
        try source.forEachKey(&report) { (key) throws(ToolFailure) in
            guard seen.insert(key.fingerprint).inserted else { throw key.duplicateFailure }
        }
    }

    private static func write(
        _ source: any ImportSource, into writer: NodeWriter, _ rules: ImportRules, replaces: Bool
    ) throws(ToolFailure) -> ImportReport {
        var report = ImportReport()
        var counters = 0
        try source.forEachKey(&report) { (key) throws(ToolFailure) in
            if let amount = rules.counter(key) {
                counters += 1
                return try writer.add(key.name, amount, database: key.database, deadline: key.deadline)
            }
            try writer.write(key.visible, replaces: replaces)
        }
        try writer.finish()
        report.counters = counters
        return report
    }

    private static func print(_ report: ImportReport, writer: NodeWriter?, output: String?, tool: Tool) {
        for (type, count) in report.skipped.sorted(by: { $0.key < $1.key }) { tool.warn("skipped \(count): \(type)") }
        for key in report.skippedKeys { tool.warn("skipped the key \(key)") }
        if !report.isComplete {
            tool.warn(
                "the import is incomplete: a2 cannot read or store the skipped items; copy them another way before retiring the source"
            )
        }
        if report.expired > 0 { tool.note("\(report.expired) keys skipped: they have expired") }
        if output == "-" { return tool.note("\(report.keys) keys") }
        if tool.isJSON {
            return tool.printJSON { json in
                json.field("keys", report.keys)
                json.field("counters", report.counters)
                json.field("expired", report.expired)
                json.object("skipped") { json in
                    for (type, count) in report.skipped.sorted(by: { $0.key < $1.key }) {
                        json.key(type)
                        json.value(Int64(count))
                    }
                }
                if let output { json.field("file", output) }
                if let writer {
                    json.field("written", writer.written)
                    json.field("kept", writer.kept)
                    json.field("failed", writer.failed)
                }
            }
        }
        if let output { tool.print("\(output): \(report.keys) keys, \(report.counters) of them counters") }
        if let writer {
            tool.print("\(writer.written) keys written" + (writer.kept > 0 ? ", \(writer.kept) left as they were" : ""))
        }
    }
}

/// A dump file.
public struct RDBFile: ImportSource {
    private let path: String
    private let rules: ImportRules
    private let tool: Tool
    /// The copy of a pipe. The first pass fills it, and later passes read it.
    private var spool: SpoolFile?

    init(_ path: String, _ rules: ImportRules, _ tool: Tool) {
        self.path = path
        self.rules = rules
        self.tool = tool
    }

    var isRepeatable: Bool { spool != nil || path != "-" && !Files.isPipe(path) }

    /// Gives a pipe a temporary file in TMPDIR or /var/tmp; not in /tmp, which is often in memory.
    fileprivate func madeRepeatable(if isWanted: Bool) throws(ToolFailure) -> RDBFile {
        guard isWanted, !isRepeatable else { return self }
        var file = self
        do { file.spool = try SpoolFile(in: Environment.all["TMPDIR"] ?? "/var/tmp") } catch { throw .system(error) }
        return file
    }

    private func open() throws(ToolFailure) -> ByteSource {
        if let spool, spool.count > 0 { return ByteSource(replaying: spool, name: path) }
        return try ByteSource(path: path, copyingTo: spool)
    }

    func forEachKey(
        _ report: inout ImportReport, _ body: (ImportedKey) throws(ToolFailure) -> Void
    ) throws(ToolFailure) {
        let source = try open()
        var readFailure: ToolFailure?
        let input = RDBInput(name: source.name) { (bytes, count) throws(RDBFailure) in
            do throws(ToolFailure) { return try source.read(into: bytes, count: count) } catch {
                readFailure = error
                throw RDBFailure(.unreadable, error.description)
            }
        }
        func reading<Value>(_ step: () throws(RDBFailure) -> Value) throws(ToolFailure) -> Value {
            do { return try step() } catch { throw readFailure ?? .corrupt(error.description) }
        }
        let reader = try reading { () throws(RDBFailure) in try RDBReader(input) }
        let progress = Progress(tool, "reading \(path)")
        while let item = try reading(reader.next) {
            guard rules.wants(reader.name),
                let key = report.admit(item, reader, database: reader.database, deadline: reader.deadline, rules)
            else { continue }
            try body(key)
            progress.show("\(report.keys) keys, \(String(humanBytes: input.offset))")
        }
        progress.end()
        let libraries = reader.libraries.compactMap { $0.withView { try? LibraryText($0) } }
        report.skip("function library", count: reader.libraries.count - libraries.count)
        report.skip("deadline of EXPIREMEMBER", count: reader.expiringMemberCount)
        report.skip("module data", count: reader.moduleRecords)
        if rules.wants(StoredCode.libraries.key) { try ImportedKey.show(libraries, body) }
        report.facts = reader.facts
    }
}
