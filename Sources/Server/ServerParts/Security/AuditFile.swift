/// Appends the `AuditLog` to its file, on a thread of its own so that no command waits for the disk.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2Storage

public final class AuditFile: Sendable {
    private let node: Node
    private let logger: Logger
    private let path: String
    private let wakeUp: WakeUp

    /// A larger file is renamed to FILE.1, so the log cannot fill the disk.
    private static let bytesMax = 64 << 20
    private static let rereadBytes = 256 << 10

    /// Nil if the settings name no file.
    public init?(_ node: Node, _ logger: Logger) throws(SystemError) {
        let settings = node.settings
        let name = settings.text(.auditFile)
        guard name.hasPrefix("/") || !name.isEmpty && !settings.flag(.ephemeral) else { return nil }
        self.node = node
        self.logger = logger
        path = name.hasPrefix("/") ? name : settings.text(.dataDir) + "/" + name
        wakeUp = try WakeUp()
        node.users.audit.attachWriter(earlier: [path + ".1", path].flatMap(Self.lastEntries)) { [wakeUp] in
            wakeUp.signal()
        }
        _ = try Thread.start(name: "a2-audit") { self.run() }
    }

    /// Gives the last entries, such as that of SHUTDOWN, two seconds to reach the file.
    public func finish() {
        let audit = node.users.audit
        wakeUp.signal()
        for _ in 0..<400 where audit.hasUnwritten && audit.failure.withLock({ $0 == nil }) {
            MachineFacts.pause(milliseconds: 5)
        }
    }

    private static func lastEntries(of path: String) -> [AuditEntry] {
        // Opening a named pipe would wait for a writer.
        guard !Files.isPipe(path), let contents = try? SystemDisk().contents(of: path) else { return [] }
        let tail = withExtendedLifetime(contents) { $0.view.dropFirst(max($0.view.count - rereadBytes, 0)).array }
        return tail.split(separator: 0x0A).compactMap { AuditEntry(line: String(decoding: $0, as: UTF8.self)) }
    }

    private func run() {
        let audit = node.users.audit
        var reportedLosses = 0
        while true {
            wakeUp.wait(timeoutMilliseconds: 1000)
            wakeUp.clear()
            let entries = audit.takeUnwritten()
            if entries.isEmpty { continue }
            do {
                try append(entries)
                audit.noteWritten()
                audit.failure.withLock { $0 = nil }
            } catch {
                audit.failure.withLock { $0 = error.description }
                MachineFacts.pause(milliseconds: 1000)
            }
            guard case let lost = audit.lostCount - reportedLosses, lost > 0 else { continue }
            reportedLosses += lost
            logger.error(
                "entries are missing from the audit log: check the disk of audit-file", ["entries": .number(lost)])
        }
    }

    /// Appends the entries and syncs them. The file is opened each time, so that another program may move it away.
    private func append(_ entries: [AuditEntry]) throws(SystemError) {
        let name = node.name
        let file = try Files.open(path, for: .append, permissions: 0o600)
        let length = RawFile.length(file.number)
        do {
            try Files.write(Array(entries.map { $0.line(node: name) }.joined().utf8), to: file.number, named: path)
        } catch {
            // The next attempt must not continue half a line.
            _ = RawFile.truncate(file.number, to: length)
            throw error
        }
        // A pipe or a terminal has no length, and cannot be synced.
        if RawFile.length(file.number) > 0 { try StreamFile.sync(file.number, named: path) }
        if length > Self.bytesMax { _ = RawFile.rename(path, to: path + ".1") }
    }
}
