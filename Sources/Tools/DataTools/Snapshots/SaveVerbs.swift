/// `a2 snapshot save`, `convert` and `export-rdb`: the verbs that copy a snapshot to a file.
import A2Base
import A2CRDT
import A2Keyspace
import A2OS
import A2Options
import A2RedisLink
import A2Storage
import A2ToolSupport

extension Tool {
    /// The output path. Binary output never goes to a terminal.
    func output(isText: Bool) throws -> String {
        guard let path = value("output") else {
            throw UsageError("\(verb) needs --output FILE, or - for standard output")
        }
        if path == "-", !isText, Terminal.isTerminal(1) {
            throw UsageError("standard output is a terminal; give --output a file, or use a pipe")
        }
        return path
    }

    func format(of path: String) throws -> SnapshotFormat {
        if let word = try arguments.choice("format"), let format = SnapshotFormat(rawValue: word) { return format }
        if path.hasSuffix(".rdb") {
            throw UsageError(
                "\(path) would not be a file that Redis can read: use a2 snapshot export-rdb, or another name")
        }
        return SnapshotFormat.named(path) ?? .binary
    }

    public func operand(_ index: Int, _ name: String) throws -> String {
        guard index < arguments.operands.count else { throw UsageError("\(verb) needs a \(name)") }
        return arguments.operands[index]
    }
}

public enum SaveVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let format = try tool.format(of: tool.value("output") ?? "")
        let path = try tool.output(isText: format != .binary)
        var source: any SnapshotSource
        if let directory = tool.value("data-dir") {
            guard !NodeAccess.namesNode(tool.arguments) else {
                throw UsageError("--node and --data-dir cannot be combined")
            }
            if tool.has("cluster") { throw UsageError("--cluster reads running nodes, and not --data-dir") }
            source = try SnapshotOpening.directory(directory, tool)
        } else {
            let nodes = try NodeAccess.nodes(tool.arguments)
            guard nodes.count == 1 else { throw UsageError("save takes one --node") }
            source = try NodeSnapshot(
                try NodeAccess.connect(nodes[0], tool.arguments), tool, readsCluster: tool.readsCluster)
        }
        let partitions = try source.partitions(tool)
        if format == .resp { source = source.restricted(to: partitions) }
        let header = try source.description.header
        let target = try SnapshotOpening.target(path, format: format, header: header, now: SystemClock.wallMilliseconds)
        let counter = KeyCounter(passingTo: target)
        let footer = try source.copy(to: counter)
        report(tool, path: path, header: header, footer: footer, keyCount: counter.keyCount)
        return ExitStatus.success
    }

    /// Uses standard error if the snapshot is on standard output.
    static func report(_ tool: Tool, path: String, header: SnapshotHeader, footer: SnapshotFooter, keyCount: Int) {
        let digest = Fingerprint.hexadecimal(footer.digest)
        if path == "-" { return tool.note("\(keyCount) keys, digest \(digest)") }
        if tool.isJSON {
            return tool.printJSON { json in
                json.field("file", path)
                json.field("keys", keyCount)
                json.field("digest", digest)
                json.field("created-ms", header.createdUnixMilliseconds)
                json.field("cluster", header.clusterName)
                json.field("partitions-held", footer.holding.withData.count)
            }
        }
        tool.print("\(path): \(keyCount) keys, digest \(digest)")
    }
}

/// Counts the clients' keys in a snapshot on its way to a target. It subtracts the system records from the footer's
/// count, which saves a second fingerprint of every key.
final class KeyCounter: SnapshotTarget {
    /// Known after `finish`.
    private(set) var keyCount = 0
    private let target: (any SnapshotTarget)?
    private var systemDigest = StateDigest(beforeMilliseconds: .min, key: (0, 0))

    init(passingTo target: (any SnapshotTarget)?) { self.target = target }

    func section(_ partition: Int, pieces: [Int], _ state: ByteView) throws(ToolFailure) {
        try target?.section(partition, pieces: pieces, state)
        if state.isEmpty { return }
        _ = try CollectionHorizons.forEachEntry(in: state, partition: partition) { entry in
            if let place = entry.place, place.database >= Limits.databasesMax { systemDigest.add(entry) }
        }
    }

    func finish(_ footer: SnapshotFooter) throws(ToolFailure) {
        keyCount = Int(clamping: footer.keyCount) - systemDigest.keysAndSystemRecords
        try target?.finish(footer)
    }
}

public enum ConvertVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let format = try tool.format(of: tool.value("output") ?? "")
        let path = try tool.output(isText: format != .binary)
        var source = try SnapshotOpening.file(try tool.operand(0, "FILE"))
        // Only RESP output needs --partial for a part of the data. The other formats record which partitions they have.
        if format == .resp { source = source.restricted(to: try source.partitions(tool)) }
        let header = try source.description.header
        let target = try SnapshotOpening.target(path, format: format, header: header, now: SystemClock.wallMilliseconds)
        let counter = KeyCounter(passingTo: target)
        let footer = try copy(source, to: counter, tool)
        if let target = target as? RESPTarget {
            for line in target.losses.lines { tool.note(line) }
        } else {
            SaveVerb.report(tool, path: path, header: header, footer: footer, keyCount: counter.keyCount)
        }
        return ExitStatus.success
    }
}

extension ConvertVerb {
    /// A text has no checksums, so its digest is recomputed and must match, unless it was edited.
    private static func copy(
        _ source: any SnapshotSource, to target: any SnapshotTarget, _ tool: Tool
    ) throws(ToolFailure) -> SnapshotFooter {
        guard source is TextSnapshot else { return try source.copy(to: target) }
        var digest = StateDigest(beforeMilliseconds: .min, key: try source.description.clusterKey)
        var footer = try source.forEachSection { (partition, pieces, state) throws(ToolFailure) in
            do throws(StateFailure) { try digest.add(state: state) } catch {
                throw .state(error, partition: partition)
            }
            try target.section(partition, pieces: pieces, state)
        }
        if footer.digest != digest.sum || footer.keyCount != UInt64(digest.keysAndSystemRecords) {
            guard tool.has("edited") else {
                throw .corrupt(
                    "\(source.name): the digest is \(digest.text) over \(digest.keysAndSystemRecords) records, but the footer has "
                        + "\(Fingerprint.hexadecimal(footer.digest)) over \(footer.keyCount); if the file was edited on purpose, add --edited"
                )
            }
            footer.digest = digest.sum
            footer.keyCount = UInt64(digest.keysAndSystemRecords)
        }
        try target.finish(footer)
        return footer
    }
}

public enum ExportVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let path = try tool.output(isText: false)
        let version = Int(try tool.arguments.choice("rdb-version") ?? "10") ?? 10
        let opened = try SnapshotOpening.anything(try tool.operand(0, "FILE"), tool)
        let source = opened.restricted(to: try opened.partitions(tool))
        let now = SystemClock.wallMilliseconds
        let writer = try RDBWriter(
            try ByteTarget(path: path, keepsChecksum: true), version: version, nowMilliseconds: now)
        var losses = Losses()
        let progress = Progress(tool, "writing \(path)")
        _ = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            try LoadedState(state, partition: partition, at: now, &losses).forEachKey { (key) throws(ToolFailure) in
                switch key.value {
                case .string(let value):
                    try value.withView { (view) throws(ToolFailure) in
                        try writer.string(key.name, view, database: key.database, deadline: key.deadline)
                    }
                case .collection(let type, let parts):
                    if key.hasGaps { losses.streamsWithGaps += 1 }
                    try writer.collection(key, type, parts)
                }
            }
            progress.show("\(writer.keys) keys")
        }
        progress.end()
        try writer.finish()
        losses.fieldDeadlines = writer.hashesWithoutDeadlines
        if writer.librariesLeftOut > 0 {
            tool.warn("\(writer.librariesLeftOut) function libraries left out: they need --rdb-version 10")
        }
        for line in losses.lines { tool.note(line) }
        let isComplete = writer.librariesLeftOut == 0 && losses.fieldDeadlines == 0
        if !isComplete {
            tool.warn(
                "the dump is incomplete: --rdb-version 12 holds functions and the TTLs of fields, as does 80 for Valkey"
            )
        }
        tool.note("an RDB file contains no replication metadata (timestamps and version vectors)")
        if path != "-" {
            if tool.isJSON {
                tool.printJSON {
                    $0.field("file", path)
                    $0.field("keys", writer.keys)
                    $0.field("expired", losses.expired)
                    $0.field("histories-lost", losses.unsettled)
                    $0.field("concurrent-values-lost", losses.concurrentValues)
                }
            } else {
                tool.print("\(path): \(writer.keys) keys")
            }
        }
        return isComplete ? ExitStatus.success : ExitStatus.negative
    }
}
