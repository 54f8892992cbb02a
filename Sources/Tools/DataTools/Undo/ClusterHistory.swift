/// The logs and snapshots that undo, history and the restore of a backup replay: those of one directory, or copies of
/// the directories of several nodes.
import A2Backup
import A2Base
import A2Consensus
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

final class ClusterHistory {
    /// The time up to which the log of a backup is replayed. The replay includes the whole log up to the last batch
    /// that is dated before that time, even earlier batches that have a later date because the clock was set back.
    struct BackupCut {
        let unixMilliseconds: Int64
        let listing: BackupListing
        let isAfterSnapshots: Bool
        /// The files end before the requested time. They can add writes to a partition, but cannot be its only source.
        let endsEarly: Bool
        /// Some member's backup ends early, so its writes count by their stamps even if this node logged them after the
        /// cut.
        let takesLateWrites: Bool
    }

    struct Source {
        let directory: String
        let archive: LogArchive
        let cut: BackupCut?
    }

    private(set) var sources: [Source] = []
    private var scratch: ScratchDirectory?
    private var copyCount = 0

    private static let attemptsMax = 10

    init() {}

    init(directory: String) throws { try add(directory, named: directory) }

    /// Uses the history of the connected node. Also fetches those of the other members if the cluster is spread, or if
    /// that node has no log or does not vote in every strong keyspace.
    init(fetchingFrom connection: Connection, sinceUnixMilliseconds since: Int64, _ tool: Tool) throws {
        let session = try ClusterSession(connection)
        let info = try connection.info()
        let keyspaces = try connection.call("A2.KEYSPACE", "LIST").elements ?? []
        let votesInAll = keyspaces.allSatisfy { keyspace in
            keyspace["voters"]?.elements?.contains { $0["node"]?.integer == session.members[0].id } == true
        }
        let skipped = Self.skippedWrites(in: session)
        for member in session.members where sources.isEmpty || info["a2_spread"] == "1" || !votesInAll {
            guard let persistence = try session.ask(member, "INFO", "persistence")?.text else {
                tool.warn("\(member.name) does not answer, so its history is left out")
                continue
            }
            guard InfoText(persistence)["aof_enabled"] == "1" else { continue }
            if member == session.members[0], let setting = try connection.setting("data-dir"),
                let path = LocalNode.directory(setting: setting, processID: info["process_id"] ?? "")
            {
                try add(path, named: path, skipping: skipped)
                continue
            }
            let copy = try fetch(member, session, since: since, tool)
            try add(copy.path, named: "the history of \(member.name)", skipping: skipped)
        }
        guard sources.isEmpty else { return }
        throw ToolFailure.refused(
            "\(connection.endpoint) keeps no history (--ephemeral): give the data directory of a node that does")
    }

    /// Collects the skip-write lines of all members' `Quarantine` files, for the replay of every history. A node that
    /// has applied such a write adopts the line only after the repair, so its own files could bring the write back.
    ///
    /// The first line for a write decides, so the "opaque" lines, which forbid decoding the frame, come first.
    private static func skippedWrites(in session: ClusterSession) -> [String] {
        let lines = session.members.flatMap { member in
            // Most nodes have no such file.
            let reply = try? session.ask(member, "A2.FILES", "quarantine", "0", "\(1 << 20)")
            return (reply?.text ?? "").split(separator: "\n").map(String.init).filter { $0.hasPrefix("skip-write ") }
        }
        return lines.filter { $0.hasSuffix(" opaque") } + lines.filter { !$0.hasSuffix(" opaque") }
    }

    deinit { scratch?.remove() }

    var archives: [LogArchive] { sources.map(\.archive) }
    var hasCopies: Bool { copyCount > 0 }

    /// A new name in a directory that is removed with this history.
    func temporaryPath() throws -> String {
        let directory = try scratch ?? ScratchDirectory(prefix: "a2-history")
        scratch = directory
        copyCount += 1
        return "\(directory.path)/\(copyCount)"
    }

    func newCopy() throws -> DirectoryCopy { try DirectoryCopy(at: temporaryPath(), prepare: ScratchDirectory.conceal) }

    func add(_ directory: String, named name: String, cut: BackupCut? = nil, skipping lines: [String] = []) throws {
        var archive = try LogArchive(directory, on: SystemDisk())
        archive.quarantine += lines.flatMap { Array(($0 + "\n").utf8) }
        archive.path = name
        sources.append(Source(directory: directory, archive: archive, cut: cut))
    }

    /// All copies of the selected keyspaces, the most advanced first.
    func keyspaces(_ isSelected: (KeyspaceDefinition) -> Bool) throws -> [KeyspaceHistory] {
        let copies = try sources.flatMap { source in
            let isCopy = scratch.map { source.directory.hasPrefix($0.path) } ?? false
            return try KeyspaceHistory.all(
                in: source.directory, kind: source.cut != nil ? .backup : isCopy ? .copy : .live, isSelected)
        }
        guard sources.count > 1 else { return copies }
        // Backups are ranked as in an election, because the log that would win has every acknowledged write.
        if sources[0].cut != nil { return copies.sorted { $0.last > $1.last } }
        return try copies.map { (copy: $0, progress: try $0.progress()) }.sorted { $0.progress > $1.progress }.map(
            \.copy)
    }

    /// Copies a member's history into a temporary directory. The member may delete its oldest files, or the folder of a
    /// keyspace, while they are read. Only the folders that are incomplete are then listed and read again, so a
    /// keyspace that has been dropped meanwhile is left out.
    private func fetch(_ member: ClusterSession.Member, _ session: ClusterSession, since: Int64, _ tool: Tool) throws
        -> DirectoryCopy
    {
        let remote = RemoteDirectory(member: member, session: session, sinceUnixMilliseconds: since)
        let progress = Progress(tool, "fetching the history of \(member.name)")
        defer { progress.end() }
        var copy = try newCopy()
        // The folders of the first listing. Later attempts fetch only these: a keyspace that was missing from it is
        // newer than the time to restore.
        var wanted: Set<String>?
        var failureCount = 0
        while true {
            var current: String?
            do {
                let folders = try remote.list().filter { wanted?.contains($0.key) ?? true }
                wanted = Set(folders.keys)
                for (folder, files) in folders.sorted(by: { $0.key < $1.key }) {
                    current = folder
                    try remote.copy(files, to: copy, progress)
                    wanted?.remove(folder)
                }
                return copy
            } catch {
                failureCount += 1
                guard failureCount < Self.attemptsMax else { throw error }
                guard let current else { continue }
                if current.isEmpty {
                    copy = try newCopy()
                } else {
                    try SystemDisk().rename("\(copy.path)/\(current)", to: temporaryPath())
                }
            }
        }
    }
}

/// The data directory of a member, as A2.FILES shows it.
private struct RemoteDirectory {
    /// A file of the listing. `contents` is the file's length as an integer, or its bytes if the listing included them.
    typealias File = (path: String, contents: ReplyValue)

    let member: ClusterSession.Member
    let session: ClusterSession
    let sinceUnixMilliseconds: Int64

    private static let partBytes = 1 << 20

    private var interruption: ToolFailure {
        .unreachable("\(member.name) has stopped sending its history: run this again")
    }

    /// The files by the folder of their keyspace. The node's own have the empty name.
    func list() throws -> [String: [File]] {
        guard let listing = try session.ask(member, "A2.FILES", "\(sinceUnixMilliseconds)")?.elements else {
            throw interruption
        }
        let files = listing.compactMap(\.elements).filter { $0.count == 2 }.map { File($0[0].text ?? "", $0[1]) }
        guard files.allSatisfy({ LiveDirectory.isListable($0.path) }) else {
            throw ToolFailure.refused("\(member.name) lists a file that no data directory has")
        }
        return Dictionary(grouping: files) { file in
            let parts = file.path.split(separator: "/")
            return parts.count > 2 ? parts.prefix(2).joined(separator: "/") : ""
        }
    }

    func copy(_ files: [File], to copy: DirectoryCopy, _ progress: Progress) throws {
        for (number, (path, contents)) in files.enumerated() {
            guard case .integer(let length) = contents else {
                try (contents.bytes ?? []).withView { try copy.write($0, to: path, at: 0) }
                continue
            }
            for offset in stride(from: 0, to: Int(length), by: Self.partBytes) {
                let count = min(Int(length) - offset, Self.partBytes)
                guard let bytes = try session.ask(member, "A2.FILES", path, "\(offset)", "\(count)")?.bytes,
                    bytes.count == count
                else { throw interruption }
                try bytes.withView { try copy.write($0, to: path, at: offset) }
                progress.show("file \(number + 1) of \(files.count), \(String(humanBytes: offset))")
            }
        }
    }
}
