/// `a2 inspect key` and `snapshot`: the full state of a key on disk or on a node, or of all keys in a snapshot.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

public enum KeyVerb {
    public static func database(_ tool: Tool) throws -> Int {
        try tool.arguments.integer("db", in: 0...Limits.storedDatabases - 1) ?? 0
    }

    /// Without a flag or a default connection, a node of this machine is asked unless there is a data directory here.
    public static func asksNodes(_ tool: Tool) throws -> Bool {
        if tool.has("data-dir") {
            if NodeAccess.namesNode(tool.arguments) { throw UsageError("--node and --data-dir cannot be combined") }
            return false
        }
        return try NodeAccess.namesNode(tool.arguments) || NamedNodes.load().find(NamedNodes.defaultName) != nil
            || Files.permissions(tool.dataDirectory) == nil
    }

    /// For running nodes this prints only JSON. The console's `KeyInspection` has their text.
    public static func run(_ tool: Tool) throws -> Int32 {
        let name = Array(try tool.operand(0, "KEY").utf8)
        let database = try database(tool)
        if try asksNodes(tool) { return try onNodes(name, database, tool) }
        let snapshot = try DirectorySnapshot(tool.dataDirectory, tool, only: (database, name))
        let state = snapshot.keyState(database: database, key: name)
        let elements = try elements(of: name, database, in: snapshot)
        guard state != nil || elements != nil else {
            try checkHeld(name, in: snapshot.holding().withData, by: snapshot.name)
            return absent(name, tool)
        }
        if tool.isJSON {
            tool.printJSON { json in
                json.field("db", database)
                json.field("key", name)
                if let elements { json.field("contains", elements) }
                if let state { json.state(state) }
            }
        } else {
            tool.print(KeyDescription.rows(name, state, elements: elements, isVerbose: tool.has("verbose")))
        }
        return ExitStatus.success
    }

    /// The first elements of a collection, on one line. Nil for a string.
    private static func elements(of name: [UInt8], _ database: Int, in snapshot: DirectorySnapshot) throws -> String? {
        let partition = name.withView { Slots.partition(of: $0) }
        let loaded = try snapshot.state(partition).loaded(partition: partition, at: SystemClock.wallMilliseconds)
        defer { extendLifetime(loaded) }
        guard
            case .collection(_, let parts)? = name.withView({ loaded.visit.key($0, database: database).exportedValue })
        else { return nil }
        return KeyDescription.line(parts)
    }

    /// The start of a key's value, on one line. Nil if the user may not read it.
    private static func value(of name: [UInt8], asking ask: ([[UInt8]]) throws -> ReplyValue) -> String? {
        guard let type = try? ask([Array("TYPE".utf8), name]).text, let read = ValueRequests.read(type: type, name)
        else { return nil }
        if ["hash", "set"].contains(type),
            let size = ValueRequests.size(type: type, name).flatMap({ try? ask($0) })?.integer,
            size > ValueRequests.elementsMax
        {
            return "\(size) elements: :show in a2 console reads the first of them"
        }
        func parts(of reply: ReplyValue) -> [[UInt8]] {
            if case .map(let pairs) = reply.plain { return pairs.flatMap { parts(of: $0.key) + parts(of: $0.value) } }
            return reply.elements?.flatMap(parts) ?? [reply.bytes ?? Array((reply.text ?? "").utf8)]
        }
        return (try? ask(read)).map { KeyDescription.line(parts(of: $0)) }
    }

    /// Throws unless the key's partition is among `partitions`, because a key that is not found may then exist
    /// elsewhere.
    static func checkHeld(_ name: [UInt8], in partitions: PartitionSet, by holder: String) throws(ToolFailure) {
        let partition = name.withView { Slots.partition(of: $0) }
        guard !partitions.contains(partition) else { return }
        throw .refused(
            "\(holder) has no copy of the key's partition: A2.PLACEMENT \(partition) names the nodes that do")
    }

    public static func absent(_ name: [UInt8], _ tool: Tool) -> Int32 {
        tool.warn("\(DiffVerb.quoted(name)) is not there")
        return ExitStatus.negative
    }

    private static func onNodes(_ name: [UInt8], _ database: Int, _ tool: Tool) throws -> Int32 {
        var status = ExitStatus.success
        for node in try NodeAccess.nodes(tool.arguments) {
            let connection = try NodeAccess.connect(node, tool.arguments)
            _ = try connection.ask("SELECT", "\(database)")
            let reply = try connection.ask([Array("A2.META".utf8), name])
            guard let entries = reply.entries, !entries.isEmpty else {
                let held = PartitionSet(phaseLetters: try connection.info("placement")["a2_partition_phases"])
                try checkHeld(name, in: held, by: node)
                status = absent(name, tool)
                continue
            }
            let value = value(of: name) { try connection.ask($0) }
            let label = try connection.info("a2")["a2_name"] ?? node
            tool.printJSON { json in
                json.field("node", node == NamedNodes.defaultName ? label : node)
                json.field("db", database)
                json.field("key", name)
                if let value { json.field("contains", value) }
                json.key("meta")
                json.reply(reply)
            }
        }
        return status
    }
}

enum KeyDescription {
    private static let shownElementsMax = 20

    static func line(_ parts: [[UInt8]]) -> String {
        parts.prefix(shownElementsMax).map { LogText.shown($0) }.joined(separator: " ")
            + (parts.count > shownElementsMax ? " …" : "")
    }

    /// The names are those of the console's `:show`.
    static func rows(_ name: [UInt8], _ state: KeyState?, elements: String?, isVerbose: Bool) -> [(String, String)] {
        var rows = [("key", DiffVerb.quoted(name))]
        if let elements { rows.append(("value", elements)) }
        if let state {
            if elements == nil {
                let value = state.visible(at: .min).map { LogText.shown($0) } ?? "absent"
                rows += [("value", value), ("expires", state.deadline(at: .min).map { TimeText.utc($0) } ?? "never")]
            }
            rows += [
                ("written by", state.modified.replica.label),
                ("written", TimeText.utc(state.modified.unixMilliseconds)),
            ]
            for run in state.cell.runs {
                let range = isVerbose ? " (\(run.start) to \(run.last))" : ""
                rows.append(("added by " + run.last.replica.label, StampText.amount(run.sum) + range))
            }
        }
        guard isVerbose else { return rows }
        rows += [
            ("slot", "\(name.withView { Slots.slot(of: $0) })"),
            ("partition", "\(name.withView { Slots.partition(of: $0) })"),
        ]
        guard let state else { return rows }
        rows.append(("stamp", state.modified.description))
        for base in state.cell.bases {
            rows.append(
                (
                    "value of \(base.dot)",
                    LogText.shown(base.value) + LogText.until(base.deadline)
                        + (base.isSettled ? ", settled" : "")
                ))
        }
        for patch in state.cell.patches {
            rows.append(
                ("patch", patch.operations.map { LogText.shown($0) }.joined(separator: ", ") + "  \(patch.stamp)"))
        }
        if !state.cell.epoch.isZero { rows.append(("epoch", "since the DEL at \(state.cell.epoch)")) }
        for reset in state.cell.resets { rows.append(("reset", "\(StampText.amount(reset.sum))  up to \(reset.dot)")) }
        for mark in state.lifetime.marks {
            rows.append(("lifetime", "\(mark.flags.shown(deadline: mark.deadline))  \(mark.dot)"))
        }
        return rows
    }
}

public enum ReplyText {
    /// A reply as text on one line.
    public static func short(_ reply: ReplyValue) -> String {
        if let entries = reply.entries, case .map = reply.plain {
            return "{" + entries.map { "\($0.key.text ?? ""): \(short($0.value))" }.joined(separator: ", ") + "}"
        }
        if let elements = reply.elements { return "[" + elements.map(short).joined(separator: ", ") + "]" }
        return reply.text ?? "-"
    }
}

extension JSONWriter {
    public mutating func reply(_ reply: ReplyValue) {
        switch reply.plain {
        case .integer(let number): value(number)
        case .null, .nullArray: value(.null)
        case .boolean(let flag): value(.boolean(flag))
        case .map(let pairs):
            object { json in
                for pair in pairs {
                    json.key(pair.key.text ?? "")
                    json.reply(pair.value)
                }
            }
        case .array(let elements), .set(let elements), .push(let elements):
            array { json in for element in elements { json.reply(element) } }
        case let other: (other.bytes ?? []).withView { value($0) }
        }
    }
}

public enum InspectSnapshotVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let path = try tool.operand(0, "FILE")
        let source =
            try SnapshotOpening.isDirectory(path) ? SnapshotOpening.directory(path, tool) : SnapshotOpening.file(path)
        let survey = try SnapshotSurvey(source, tool)
        guard tool.has("keys") else {
            if tool.isJSON {
                tool.printJSON { survey.write(to: &$0) }
            } else {
                tool.print(survey.rows(isVerbose: tool.has("verbose")))
            }
            return ExitStatus.success
        }
        _ = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            do throws(StateFailure) {
                var reader = try StateReader(state)
                while let item = try reader.next() {
                    guard case .entry(let entry) = item else { continue }
                    print(entry, partition, tool)
                }
            } catch { throw .state(error, partition: partition) }
        }
        return ExitStatus.success
    }

    private static func print(_ entry: StateEntry, _ partition: Int, _ tool: Tool) {
        if tool.isJSON {
            return tool.printJSON { json in
                json.field("partition", partition)
                json.entry(entry)
            }
        }
        func print(_ cell: DatabaseKey, _ stamp: Stamp, _ value: String, isVisible: Bool = true) {
            if tool.has("verbose") { return tool.print("\(partition)  \(cell.shown)  \(stamp)  \(value)") }
            if isVisible, cell.database < Limits.databasesMax { tool.print("\(cell.shown)  \(value)") }
        }
        switch entry {
        case .plain(let plain):
            let value = plain.integer.map { String($0) } ?? LogText.shown(plain.value.array)
            print(DatabaseKey(plain.place), plain.stamp, value + LogText.until(plain.deadline))
        case .general(let place, let state):
            print(
                DatabaseKey(place), state.modified, KeyedState(state: state, encoded: []).shown,
                isVisible: state.visible(at: .min) != nil)
        case .name(let hash):
            if tool.has("verbose") { tool.print("\(partition)  (a name of hash \(String(hash, radix: 16)))") }
        }
    }
}
