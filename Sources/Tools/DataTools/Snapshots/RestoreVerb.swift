/// `a2 snapshot restore`: restores a snapshot into a data directory or a running node.
///
/// A node restored from an old snapshot as the same replica would reuse stamps, and its peers would silently drop those
/// writes. So it gets a new incarnation and another replica id, and its identity records an unclean shutdown, which
/// makes it first recover its own writes from peers.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESPClient
import A2RedisLink
import A2Storage
import A2ToolSupport

public enum RestoreVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        if let until = tool.value("until") { return try UndoVerb.run(until: until, tool) }
        if let flag = ["overwrite", "db", "limit"].first(where: tool.has) {
            throw UsageError("--\(flag) needs --until TIME")
        }
        let file = try tool.operand(0, "FILE, or DIR and --until TIME")
        if SnapshotOpening.isDirectory(file) {
            throw UsageError("\(file) is a directory: give the time to restore with --until")
        }
        let source = try SnapshotOpening.file(file)
        guard tool.value("into") == nil, let path = tool.value("data-dir") else {
            let node = try tool.value("into") ?? NodeAccess.nodes(tool.arguments)[0]
            try confirmWrites(of: file, into: node, tool)
            return try restore(source.restricted(to: try source.partitions(tool)), into: node, tool)
        }
        // Validate everything before creating anything.
        let survey = try SnapshotSurvey(source, tool)
        guard survey.digest.sum == survey.footer.digest else {
            throw ToolFailure.corrupt(
                "\(source.name): the digest is \(survey.digest.text), and was \(Fingerprint.hexadecimal(survey.footer.digest)) "
                    + "when it was written: the snapshot is damaged, use another one")
        }
        if tool.has("as-new-writes"), tool.has("keep-identity") {
            throw UsageError("--as-new-writes and --keep-identity cannot be combined")
        }
        // Separates the strong keys first, so that they keep their stamps even with --as-new-writes: a key's version
        // must never fall.
        let separated = try SeparatedSnapshot(source)
        var rest: any SnapshotSource = separated ?? source
        let held = survey.footer.holding.withData
        if tool.has("as-new-writes") {
            try tool.accept(held, of: source.name)
            rest = try RenewedSnapshot(
                rest.restricted(to: held), keyspaces: separated?.keyspaces ?? [],
                node: try tool.arguments.integer("node-id", in: 1...255), nowMilliseconds: SystemClock.wallMilliseconds)
        } else if held != .all {
            tool.warn(
                "\(source.name) has \(held.count) partitions of a spread cluster: its other nodes must have the rest")
        }
        let isChanged = separated != nil || tool.has("as-new-writes")
        return try restore(
            rest, survey: isChanged ? try SnapshotSurvey(rest, tool) : survey, path: path, tool: tool, strong: separated
        )
    }

    static func restore(
        _ source: any SnapshotSource, survey: SnapshotSurvey, path: String, tool: Tool,
        strong: SeparatedSnapshot? = nil
    ) throws -> Int32 {
        let plan = try RestorePlan(survey, tool)
        try checkTarget(path, tool)
        try checkRoom(in: path, neededBytes: survey.stateBytes + (strong?.strongByteCount ?? 0))
        if !tool.has("dry-run") {
            try DataDirectory.replaceState(in: path, on: SystemDisk(), processIdentifier: Int(ProcessFacts.id)) {
                try plan.write(source, strong: strong, into: $0)
            }
            _ = RawFile.remove(path + "/" + SourceLogin.fileName)
        }
        if tool.isJSON || tool.has("dry-run") || !tool.isQuiet {
            plan.report(path, strongKeyCount: strong?.strongKeyCount ?? 0, tool)
        }
        // Warns only if the node keeps the id of its old cluster. In a new cluster it recovers its keyspaces by itself.
        for name in strong?.keyspaces.map(\.definition.name) ?? []
        where SnapshotDescription.origin(survey.footer)?.clusterID != nil {
            tool.warn(
                "strong keyspace \(name): unless its old voters still run, start the node and send it A2.KEYSPACE RECOVER \(name) FORCE"
            )
        }
        return ExitStatus.success
    }

    /// Rejects a directory that is not empty, unless it is a data directory and --force is given.
    private static func checkTarget(_ path: String, _ tool: Tool) throws {
        var error: Int32 = 0
        guard let names = RawFile.list(path, error: &error) else {
            guard error == -StorageError.noEntry || error == StorageError.noEntry else {
                throw StorageError.system("list", path, errno: error.magnitude == 0 ? 5 : Int32(error.magnitude))
            }
            return
        }
        let left = names.filter { $0 != "." && $0 != ".." && $0 != "lost+found" }
        if left.isEmpty { return }
        guard left.contains("identity") || left.contains("LOCK") else {
            throw ToolFailure.refused("\(path) is neither empty nor an a2 data directory: choose another --data-dir")
        }
        // The directory counts as unused if it has only the leftovers of a failed restore: a lock and, after a crash,
        // unfinished files.
        let isUnused =
            !left.contains("identity")
            && left.allSatisfy {
                DataDirectory.isUnfinishedReplacement($0, in: path, on: SystemDisk())
                    || (try? SystemDisk().list(path + "/" + $0))?.isEmpty ?? true
            }
        if tool.has("until"), !isUnused {
            throw ToolFailure.refused(
                "\(path) already contains a node's data and history: --until needs a new --data-dir")
        }
        guard tool.has("force") || isUnused else {
            throw ToolFailure.refused("\(path) already contains a node's data; --force replaces it")
        }
    }

    private static func checkRoom(in path: String, neededBytes: Int) throws(ToolFailure) {
        guard let space = MachineFacts.diskSpace(path) ?? MachineFacts.diskSpace(Files.directory(of: path)),
            space.freeBytes < neededBytes
        else { return }
        throw .refused(
            "\(path) has \(String(humanBytes: space.freeBytes)) free, and the restored data needs about "
                + "\(String(humanBytes: neededBytes)) beside what is there now. Nothing was changed. Make room, or "
                + "choose another --data-dir")
    }

    // MARK: into a running node

    private static func warnOfMissingKeyspaces(of source: any SnapshotSource, on node: String, _ tool: Tool) throws {
        for definition in try OpenKeyspace.all(in: try source.state(OpenKeyspace.catalogPartition)).map(\.definition) {
            let connection = try NodeAccess.connect(node, tool.arguments)
            _ = try connection.ask("SELECT", "\(definition.database)")
            let reply = try connection.call([Array("A2.KEYSPACE".utf8), Array("OF".utf8), definition.prefix])
            guard reply.isNull || reply.isError else { continue }
            tool.warn("\(node) lacks the strong keyspace \(definition.name), so its keys become ordinary keys there")
        }
    }

    /// A script has to name both the node and the effect, so that a forgotten --data-dir overwrites no cluster.
    private static func confirmWrites(of file: String, into node: String, _ tool: Tool) throws {
        guard tool.value("data-dir") == nil else { throw UsageError("--into and --data-dir cannot be combined") }
        if tool.has("dry-run") || tool.has("into") && tool.has("as-new-writes") { return }
        let target = try NodeAccess.endpoint(node, tool.arguments)
        let effect = tool.has("keep-existing") ? "adds the missing keys to" : "overwrites the keys of"
        guard Terminal.isTerminal(0), file != "-" else {
            // A URI may contain a password.
            let flags = (tool.has("into") ? "" : "--into \(node) ") + "--as-new-writes"
            throw UsageError(
                "this \(effect) the cluster at \(target): confirm by adding \(flags)"
                    + (tool.has("into") ? "" : ". To create a data directory instead, give --data-dir DIR"))
        }
        try tool.confirm(
            "Restoring \(file) \(effect) the cluster at \(target), in all regions.", question: "Restore it?")
    }

    private static func restore(_ source: any SnapshotSource, into node: String, _ tool: Tool) throws -> Int32 {
        let isDry = tool.has("dry-run")
        let writer = isDry ? nil : try NodeWriter(try NodeAccess.connect(node, tool.arguments))
        try warnOfMissingKeyspaces(of: source, on: node, tool)
        let (keys, losses) = try send(
            source, matching: tool.value("key") ?? "*", to: writer, replaces: !tool.has("keep-existing"),
            Progress(tool, "restoring into \(node)"))
        do throws(ToolFailure) { try writer?.check.finish(tool) } catch {
            throw ToolFailure.refused("the restore is incomplete: \(error). Fix the cause, and run it again")
        }
        return WriteReport.print(tool, keys: keys, writer, losses, isDry: isDry)
    }

    /// Without a writer, the keys are only counted.
    static func send(
        _ source: any SnapshotSource, matching pattern: String, to writer: NodeWriter?, replaces: Bool,
        _ progress: Progress
    ) throws -> (keys: Int, losses: Losses) {
        let glob = Array(pattern.utf8)
        let now = SystemClock.wallMilliseconds
        var losses = Losses()
        var keys = 0
        _ = try source.forEachSection { (partition, _, state) throws(ToolFailure) in
            try LoadedState(state, partition: partition, at: now, &losses).forEachKey { (key) throws(ToolFailure) in
                guard glob.withView({ GlobPattern($0).matchesName(key.name) }) else { return }
                if !key.isOfSystem { keys += 1 }
                try writer?.write(key, replaces: replaces)
            }
            progress.show("\(keys) keys")
        }
        try writer?.finish()
        progress.end()
        return (keys, losses)
    }
}

/// Reports the result of writing keys to a node.
enum WriteReport {
    static func print(_ tool: Tool, keys: Int, _ writer: NodeWriter?, _ losses: Losses, isDry: Bool) -> Int32 {
        let written = writer?.written ?? 0
        let kept = writer?.kept ?? 0
        let failed = writer?.failed ?? 0
        for line in losses.lines { tool.note(line) }
        if let error = writer?.firstError { tool.warn("\(failed) commands failed; the first: \(error)") }
        if tool.isJSON {
            tool.printJSON {
                $0.field("keys", keys)
                $0.field("written", written)
                $0.field("kept", kept)
                $0.field("failed", failed)
                $0.field("dry-run", isDry)
            }
        } else if isDry {
            tool.print("\(keys) keys would be written")
        } else {
            tool.print("\(written) keys written" + (kept > 0 ? ", \(kept) left as they were" : ""))
        }
        return failed == 0 ? ExitStatus.success : ExitStatus.negative
    }
}

/// Chooses the identity of a restored node, and writes its data directory.
struct RestorePlan {
    private let survey: SnapshotSurvey
    private let owner: LogOwner
    private let origin: SnapshotOrigin
    private let keepsIdentity: Bool

    init(_ survey: SnapshotSurvey, _ tool: Tool) throws {
        self.survey = survey
        keepsIdentity = tool.has("keep-identity")
        let old = survey.header.owner
        guard let written = SnapshotDescription.origin(survey.footer) else {
            throw ToolFailure.corrupt("\(survey.name) does not identify its source replica")
        }
        let given = try tool.arguments.integer("node-id", in: 1...255)
        if keepsIdentity {
            guard tool.has("force") else {
                throw UsageError(
                    "--keep-identity can reuse timestamps if the node wrote anything after the snapshot, and its peers "
                        + "would ignore those new writes; omit it, or confirm with --force")
            }
            guard given == nil else { throw UsageError("--keep-identity and --node-id cannot be combined") }
            owner = old
            origin = written
            return
        }
        let incarnation = Entropy.bytes(16).reduce(UInt128(0)) { $0 << 8 | UInt128($1) }
        let node = given.map { UInt8($0) } ?? max(UInt8(truncatingIfNeeded: old.node), 1)
        // Of the node's two replica ids, chooses the one that was used longer ago, because the snapshot's source is
        // less likely to have written under it since.
        func lastUse(_ replica: Replica) -> Stamp {
            replica == written.replica ? .distantFuture : survey.versions[replica]
        }
        let choices = [Replica(node: node), Replica(restoredNode: node)]
        let replica = (node == old.node ? choices.reversed() : choices).min { lastUse($0) < lastUse($1) } ?? choices[0]
        owner = LogOwner(node: UInt32(node), replica: UInt32(replica.rawValue), incarnation: incarnation)
        // Under a different node id, the node writes as a new replica and has no earlier writes of its own.
        origin = SnapshotOrigin(
            replica: node == old.node ? written.replica : replica,
            countsOthers: written.countsOthers, clusterID: written.clusterID, holding: written.holding)
    }

    private var identity: Identity {
        var identity = Identity(owner: owner, clusterName: survey.header.clusterName)
        identity.members = KeptReplication(cluster: KeptCluster(id: origin.clusterID)).encoded
        // A node can read a snapshot of the oldest format level, but runs at `.base` or above.
        identity.formatLevel = max(survey.header.formatLevel, .base)
        // The lease covers every stamp in the snapshot, so none is reused.
        let newest = max(survey.newest.unixMilliseconds, survey.header.createdUnixMilliseconds)
        identity.leaseUnixMilliseconds = UInt64(max(newest, 0))
        return identity
    }

    /// Writes the snapshot into the data directory. The identity is written last, because it marks the directory as
    /// complete.
    func write(_ source: any SnapshotSource, strong: SeparatedSnapshot?, into directory: borrowing DataDirectory) throws
    {
        let path = directory.path
        var manifest = try Manifest.read(from: directory)
        let header = SnapshotHeader(
            createdUnixMilliseconds: survey.header.createdUnixMilliseconds, owner: owner,
            clusterName: survey.header.clusterName, databaseCount: survey.header.databaseCount, start: 0,
            formatLevel: survey.header.formatLevel)
        let number = manifest.nextNumber
        let target = DirectoryTarget(try SnapshotWriter(number: number, in: directory, header))
        var footer = survey.footer
        footer.end = 0
        footer.versions = origin.encoded
        _ = try source.forEachSection { (partition, pieces, state) throws(ToolFailure) in
            try target.section(partition, pieces: pieces, state)
        }
        try target.finish(footer)
        let facts = SnapshotFacts(
            number: number, start: 0, end: 0, createdUnixMilliseconds: SystemClock.wallMilliseconds,
            bytes: UInt64(target.byteCount), keys: UInt64(survey.digest.keys))
        try directory.keep(facts, in: &manifest, keeping: 1, durablePosition: 0)
        try strong?.writeKeyspaces(into: path)
        if origin.clusterID != nil {
            let records = try source.state(SystemDefinition.partition).readingRecords {
                ClusterRecords(reading: $0.key(ClusterRecords.key, database: StoredUsers.database))
            }
            try BackupState.held(request: records.fields[ClusterRecords.backupRequestField] ?? "").write(in: path)
        }
        _ = try IdentityFile(creating: identity, in: directory)
    }

    func report(_ path: String, strongKeyCount: Int, _ tool: Tool) {
        let keyCount = survey.digest.keys + strongKeyCount
        let isDry = tool.has("dry-run")
        if tool.isJSON {
            return tool.printJSON { json in
                json.field("data-dir", path)
                json.field("keys", keyCount)
                json.field("digest", survey.digest.text)
                json.field("node", Int(owner.node))
                json.field("replica", Int(owner.replica))
                json.field("incarnation", String(owner.incarnation, radix: 16))
                json.field("cluster", survey.header.clusterName)
                json.field("dry-run", isDry)
            }
        }
        tool.print(
            "\(path): \(isDry ? "would hold" : "holds") \(keyCount) keys of \(survey.name), for node "
                + "\(owner.node), replica \(owner.replica), of cluster '\(survey.header.clusterName)'"
                + (keepsIdentity ? ", under its old identity" : ""))
    }
}

/// Writes a snapshot into a data directory.
private final class DirectoryTarget: SnapshotTarget {
    private var writer: SnapshotWriter
    private(set) var byteCount = 0

    init(_ writer: consuming SnapshotWriter) { self.writer = writer }

    func section(_ partition: Int, pieces: [Int], _ state: ByteView) throws(ToolFailure) {
        do throws(StorageError) {
            var at = 0
            for piece in pieces {
                try writer.append(partition: partition, state.slice(at, piece))
                at += piece
            }
            try writer.end(partition: partition)
        } catch { throw .storage(error) }
    }

    func finish(_ footer: SnapshotFooter) throws(ToolFailure) {
        do throws(StorageError) { byteCount = try writer.finish(footer) } catch { throw .storage(error) }
    }
}
