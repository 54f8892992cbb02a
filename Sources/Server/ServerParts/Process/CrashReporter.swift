/// Explains a crash in the log, keeps its note for the next start, and names the remedy if the same data crashes twice.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2OS
import A2Options

public final class CrashReporter {
    /// The crash that has ended the previous process.
    public let previous: CrashNote?
    /// The same as `previous`, or else the note of an earlier crash.
    private let latest: CrashNote?
    private let handler: CrashHandler
    private var recentUntil = MonotonicTime.distantFuture

    /// After serving this long, the node no longer counts a new crash as a repetition, nor reports the last one as a
    /// finding.
    private static let recentMilliseconds: Int64 = 600_000

    /// Call once the data directory is locked, and before any data is read. A node without a directory keeps no note.
    public init(directory: String?, _ logger: Logger) {
        let path = directory.map { $0 + "/crash" }
        func read(_ path: String) -> CrashNote? {
            (try? Files.read(path)).map { CrashNote(String(decoding: $0, as: UTF8.self)) }
        }
        previous = path.flatMap(read)
        latest = previous ?? path.flatMap { read($0 + ".old") }
        if let path, let previous {
            _ = RawFile.rename(path, to: path + ".old")
            logger.warning("the previous process " + previous.summary(namesKeys: true), ["note": .text(path + ".old")])
        }
        let rows = CommandTable.shared.allRows.sorted { $0.pointee.index < $1.pointee.index }
        handler = CrashHandler(
            path: path, previousCulprit: previous?["culprit"] ?? "", repeatedStatus: ExitStatus.corruptData,
            commandNames: rows.map { $0.pointee.fullName.uppercased() }
        ) { Self.explain(CrashNote($0), backtrace: $1, path: path, logger) }
    }

    /// Runs in the signal handler, on the thread that has crashed.
    private static func explain(_ facts: CrashNote, backtrace: [String], path: String?, _ logger: Logger) {
        var note = facts
        note.add("release", Version.number)
        if let key = Activity.records.flatMap(RecordCodec.firstKey) {
            note.add("key", "\(key.database) \(Array(key.key.prefix(1024)).hexadecimal)")
        }
        for line in backtrace { note.add("at", line) }
        if let path { try? Files.replace(path, with: Array(note.text.utf8), permissions: 0o600) }
        let summary = "this node " + note.summary(namesKeys: true)
        logger.sayLast([summary] + backtrace.map { "  at " + $0 } + [note.advice].compactMap(\.self))
    }

    /// Gives the last crash to the node's health report, and starts the period in which it counts as recent. Call when
    /// the node begins to serve.
    public func publish(to node: Node) {
        recentUntil = SystemClock.monotonicTime + Self.recentMilliseconds
        let summary = previous.map { note in
            let time = note["time"].flatMap { Int64($0) }.map { " at " + String(unixMilliseconds: $0) } ?? ""
            return "its previous process ended\(time): it " + note.summary(namesKeys: false)
        }
        node.health.crash.withLock { $0 = (latest?.text ?? "", summary) }
    }

    /// Makes the next crash count as a first one, after which the service manager starts the node again.
    public func forgetPreviousCulprit() { handler.forgetPreviousCulprit() }

    public func age(on node: Node) {
        guard SystemClock.monotonicTime >= recentUntil else { return }
        recentUntil = .distantFuture
        forgetPreviousCulprit()
        node.health.crash.withLock { $0.summary = nil }
    }
}
