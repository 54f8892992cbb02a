/// The versions of a key: the deepest level that Enter opens in `:top`.
///
/// Only the write-ahead log has them, and replaying it would cost a node too much, so `a2 inspect history` reads the
/// files if a node runs on this machine. Elsewhere the key's metadata shows the writes that its value consists of.
import A2Base
import A2Health
import A2OS
import A2RESPClient

final class HistorySurvey: Survey {
    private let key: NamedKey
    private var metadata: [String: ClusterReply] = [:]
    /// By address: the setting data-dir; empty if it is unknown.
    private var directories: [String: String] = [:]
    private var replay: (node: String, process: ToolProcess)?

    init(_ key: NamedKey) { self.key = key }

    private func keepsLog(_ node: NodeReading) -> Bool { node.information["aof_enabled"] == "1" }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        guard node.isAnswering else { return [] }
        let asksDirectory = directories[node.address] == nil && node.relay == nil && keepsLog(node)
        return [request("A2.META", key.name)] + (asksDirectory ? [request("CONFIG GET data-dir")] : [])
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        metadata[node.address] = try replies[0].checked()
        guard replies.count > 1 else { return nil }
        let setting = replies[1].text("data-dir")
        directories[node.address] = setting
        guard replay == nil, !setting.isEmpty, !key.name.contains(0),
            let name = String(validating: key.name, as: UTF8.self),
            let path = LocalNode.directory(setting: setting, processID: "\(node.number("process_id"))")
        else { return nil }
        let arguments = ["inspect", "history", "--quiet", "--data-dir", path, "--db", "\(key.database)", "--", name]
        replay = ToolProcess(arguments).map { (node.label, $0) }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        guard let replay else { return latestWrites(reading) }
        guard let lines = replay.process.lines else {
            return ViewList(name: "history", summary: "reading the log of \(replay.node)", columns: [], rows: [])
        }
        let rows = lines.reversed().compactMap { line -> ViewList.Row? in
            // Time, node, timestamp, change and value. A snapshot or a repair has no node and no timestamp.
            var parts = line.split(separator: "  ").map(String.init)
            guard parts.count > 2, parts[0].first?.isNumber == true else { return nil }
            let author = parts[1].hasPrefix("node ") && parts.count > 4 ? String(parts[1].dropFirst(5)) : nil
            if author != nil { parts.removeSubrange(1...2) }
            return Self.row(
                time: parts[0], author: author.map(reading.label(ofReplica:)) ?? "", change: parts[1],
                value: parts[2...].joined(separator: "  "))
        }
        return ViewList(
            name: "history",
            summary: rows.isEmpty
                ? lines.last ?? "the log of \(replay.node) has no version of this key"
                : "\(ViewNumber.count(rows.count, "version")) from the log of \(replay.node), the latest first",
            columns: Self.columns, rows: rows)
    }

    private static let columns = [
        ViewColumn(title: "TIME", isWhole: true), ViewColumn(title: "WRITTEN BY", isWhole: true),
        ViewColumn(title: "CHANGE"), ViewColumn(title: "VALUE AFTERWARDS"),
    ]

    private static func row(time: String, author: String, change: String, value: String) -> ViewList.Row {
        ViewList.Row(
            cells: [ViewCell(time, .dim), ViewCell(author), ViewCell(change, .keyword), ViewCell(value)],
            json: ["time": .text(time), "node": .text(author), "change": .text(change), "value": .text(value)])
    }

    private func latestWrites(_ reading: ClusterReading) -> ViewList {
        var changes: [Stamp: String] = [:]
        for (_, meta) in reading.paired(with: metadata) {
            func note(_ part: ClusterReply, _ text: String) {
                guard let stamp = Stamp(spelled: part.text("stamp")), !stamp.isZero, changes[stamp] == nil else {
                    return
                }
                changes[stamp] = text
            }
            for run in meta["increments"]?.elements ?? [] { note(run, "increments that add up to " + run.text("sum")) }
            for base in meta["bases"]?.elements ?? [] {
                note(base, "set a value of " + ViewNumber.count(base.amount("value-bytes"), "byte"))
            }
            if meta.text("replica") != "0" { note(meta, "write") }
        }
        let rows = changes.sorted { $0.key > $1.key }.map { stamp, change in
            Self.row(
                time: ViewNumber.moment(unixMilliseconds: stamp.unixMilliseconds),
                author: reading.label(ofReplica: "\(stamp.replica)"), change: change, value: "")
        }
        let address = reading.nodes.first { $0.isAnswering && $0.relay == nil }?.address ?? "NODE"
        let command = Self.command(for: key.name, database: key.database, at: address)
        let note =
            reading.nodes.contains { $0.isAnswering && keepsLog($0) }
            ? "For all versions, run: \(command)"
            : "Earlier versions are unknown: only an a2 node with a data directory keeps them."
        return ViewList(
            name: "history", summary: "the latest writes that the nodes know of", columns: Self.columns, rows: rows,
            notes: [note])
    }

    /// The shell command that prints a key's history. The name is quoted and sanitized, because a client has chosen it
    /// and the operator pastes the command into a shell.
    static func command(for name: [UInt8], database: Int, at address: String) -> String {
        "a2 inspect history --node \(address.shellWord)" + (database == 0 ? "" : " --db \(database)") + " "
            + ViewText.plain(String(decoding: name, as: UTF8.self).shellWord)
    }
}

/// Another subcommand of this program, run in the background. Only the end of its output is kept.
private final class ToolProcess {
    private final class Output: Sendable { let lines = Guarded<[String]?>(nil) }

    private static let keptBytes = 64 << 10

    private let process: Subprocess
    private let output = Output()

    init?(_ arguments: [String]) {
        guard let (source, sink) = try? StreamFile.pipe() else { return nil }
        defer { RawFile.close(sink) }
        do { process = try Subprocess(ProcessFacts.executablePath, arguments, output: sink) } catch {
            RawFile.close(source)
            return nil
        }
        do { _ = try Thread.start(name: "a2-history") { [output] in Self.collect(source, into: output) } } catch {
            process.kill()
            Self.collect(source, into: output)
        }
    }

    deinit { process.kill() }

    /// Nil until the process has closed its output.
    var lines: [String]? { output.lines.withLock { $0 } }

    private static func collect(_ source: Int32, into output: Output) {
        var kept = [UInt8]()
        var chunk = [UInt8](repeating: 0, count: keptBytes)
        var isCut = false
        while let count = try? StreamFile.read(source, into: &chunk, count: keptBytes, named: "a pipe"), count > 0 {
            kept += chunk.prefix(count)
            if kept.count > 2 * keptBytes {
                kept = Array(kept.suffix(keptBytes))
                isCut = true
            }
        }
        RawFile.close(source)
        let lines = kept.split(separator: 0x0A).dropFirst(isCut ? 1 : 0).map {
            ViewText.plain(String(decoding: $0, as: UTF8.self))
        }
        output.lines.withLock { $0 = lines }
    }
}
