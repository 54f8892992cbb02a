/// `a2 undo` restores the keys of a point in time from a running cluster's own history. `a2 snapshot restore --until` takes
/// them from one data directory, into any node or a new directory. All checks run before the first write.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Health
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2RESPClient
import A2RedisLink
import A2Storage
import A2ToolSupport

public enum UndoVerb {
    /// `a2 undo`.
    public static func undo(_ tool: Tool) throws -> Int32 {
        try checkSelection(tool)
        let keys = try KeySelection(tool)
        let request = try tool.arguments.operands.first.map { try UndoMoment.Request($0, keys) }
        let target = try UndoTarget(NodeAccess.onlyNode(tool.arguments), tool)
        try target.waitForLog()
        guard let request else { return try list(keys, target, tool) }
        return try restore(
            locate(request, in: nil, keys: keys, target: target, tool: tool), keys: keys, into: target, tool)
    }

    static func run(until: String, _ tool: Tool) throws -> Int32 {
        guard let directory = tool.arguments.operands.first else {
            throw UsageError("--until needs a data directory. For a running cluster, use: a2 undo \(until.shellWord)")
        }
        try checkFlags(tool)
        let keys = try KeySelection(tool)
        let request = try UndoMoment.Request(until, keys)
        let target = try tool.value("into").map { try UndoTarget($0, tool) }
        try target?.waitForLog()
        let found = try locate(request, in: directory, keys: keys, target: target, tool: tool)
        return try restore(found, keys: keys, into: target, tool)
    }

    private static func list(_ keys: KeySelection, _ target: UndoTarget, _ tool: Tool) throws -> Int32 {
        let now = SystemClock.wallMilliseconds
        let history = try ClusterHistory(fetchingFrom: target.connection, sinceUnixMilliseconds: now - 3_600_000, tool)
        let keyspaces = try history.keyspaces(keys.overlaps)
        let flushes = try UndoMoment.flushes(atLeast: 5, in: history.archives, keyspaces, tool).prefix(5)
        let reach = target.reachMilliseconds.map { now - $0 }
        if tool.isJSON {
            let times = flushes.map { JSONValue.integer($0.end.unixMilliseconds) }
            tool.printJSON(document: ["earliest-ms": .number(reach), "flushes-ms": .list(times)])
            return ExitStatus.success
        }
        if let reach { tool.print("Any write since \(TimeText.utc(reach, now: now)) can be undone with a2 undo TIME.") }
        guard let last = flushes.first else {
            tool.print("There was no FLUSHALL or FLUSHDB in the last hour. a2 undo flush looks further back.")
            return ExitStatus.success
        }
        let rows = flushes.enumerated().map { index, flush in
            [
                index == 0 ? "flush" : "flush:\(index + 1)", TimeText.utc(flush.end.unixMilliseconds, now: now),
                flush.event ?? "",
            ]
        }
        tool.print(table: [["TIME", "WHEN", "WHAT"]] + rows)
        tool.print("\nTo undo the last one, add the word flush to this command. It would do this:")
        return try restore((history, keyspaces, last), keys: keys, into: target, tool)
    }

    private static func restore(
        _ found: (ClusterHistory, [KeyspaceHistory], moment: UndoMoment), keys: KeySelection, into target: UndoTarget?,
        _ tool: Tool
    ) throws -> Int32 {
        let (history, keyspaces, moment) = found
        var keys = keys
        let path = history.sources.count > 1 ? "the cluster" : history.archives[0].path
        if let flushed = moment.databases {
            keys.databases.formIntersection(flushed)
            if keys.databases.isEmpty {
                throw refusal("that flush removed keys only from the databases \(flushed.sorted())")
            }
        }
        let past = try PastSnapshot(history, keyspaces: keyspaces, moment: moment, keys: keys, tool: tool)
        for keyspace in try target?.present.keyspaces()
            ?? OpenKeyspace.all(in: past.state(OpenKeyspace.catalogPartition))
        where keys.overlaps(keyspace.definition) && !past.strong.covers(keyspace.definition) {
            tool.warn(
                "the strong keyspace \(keyspace.definition.name) is skipped, because \(path) has no history of it at that time: "
                    + "use the directory of one of its voters, or a backup"
            )
        }
        guard let target else { return try makeDirectory(tool.dataDirectory, of: past, tool) }
        let ended = try endedKeyspaces(of: past, target, tool)
        for name in ended {
            tool.warn(
                "the strong keyspace \(name) has been dropped or released since, and its history with it, so its keys are "
                    + "not restored: use a backup")
        }
        let status = try undo(past, target, tool)
        return ended.isEmpty ? status : ExitStatus.negative
    }

    /// The names of the keyspaces that had some of the selected keys at the moment, and of which nothing is left.
    private static func endedKeyspaces(of past: PastSnapshot, _ target: UndoTarget, _ tool: Tool) throws -> [String] {
        let catalog = try PastSnapshot(
            past.history, keyspaces: [], moment: past.moment, keys: KeySelection(pattern: KeyspaceCatalog.key.array),
            tool: tool)
        let present = try target.present.keyspaces().map(\.id)
        return try OpenKeyspace.all(in: catalog.state(OpenKeyspace.catalogPartition)).filter {
            past.keys.overlaps($0.definition) && !past.strong.covers($0.definition) && !present.contains($0.id)
        }.map(\.definition.name)
    }

    private static func locate(
        _ request: UndoMoment.Request, in path: String?, keys: KeySelection, target: UndoTarget?, tool: Tool
    )
        throws
        -> (ClusterHistory, [KeyspaceHistory], moment: UndoMoment)
    {
        if let fullDisk = target?.fullDisk { throw refusal(fullDisk) }
        func search(_ history: ClusterHistory) throws -> (ClusterHistory, [KeyspaceHistory], moment: UndoMoment) {
            let keyspaces = try history.keyspaces(keys.overlaps)
            return (history, keyspaces, try UndoMoment.find(request, in: history.archives, keyspaces, tool))
        }
        if let path {
            if !SnapshotOpening.isDirectory(path), NodeAccess.isNode(path) || (try? SnapshotOpening.file(path)) != nil {
                throw UsageError("--until reads the log, and \(path) is not a data directory; " + usage)
            }
            return try search(ClusterHistory(directory: path))
        }
        guard let connection = target?.connection else { throw UsageError(usage) }
        if case .time(let time) = request {
            return try search(ClusterHistory(fetchingFrom: connection, sinceUnixMilliseconds: time, tool))
        }
        // Searches the last hour first, because most mistakes are recent, and the whole history is many times larger.
        let hourAgo = SystemClock.wallMilliseconds - 3_600_000
        let recent = try ClusterHistory(fetchingFrom: connection, sinceUnixMilliseconds: hourAgo, tool)
        guard recent.hasCopies else { return try search(recent) }
        if let found = try? search(recent), found.moment.end.unixMilliseconds > hourAgo { return found }
        return try search(ClusterHistory(fetchingFrom: connection, sinceUnixMilliseconds: 0, tool))
    }

    private static let usage =
        "use restore DIR --until TIME --into URI, or restore DIR --until TIME --data-dir NEW-DIR"

    private static func checkFlags(_ tool: Tool) throws(UsageError) {
        guard tool.has("into") != tool.has("data-dir") else { throw UsageError(usage) }
        if tool.has("keep-identity") { throw UsageError("--until and --keep-identity cannot be combined") }
        let (place, foreign) =
            tool.has("into")
            ? ("into", ["node-id"]) : ("data-dir", ["key", "db", "overwrite", "keep-existing", "limit"])
        if let flag = foreign.first(where: tool.has) { throw UsageError("--\(flag) and --\(place) cannot be combined") }
        try checkSelection(tool)
    }

    private static func checkSelection(_ tool: Tool) throws(UsageError) {
        if tool.arguments.values("key").count > 1 { throw UsageError("--key takes one pattern: run once for each") }
        guard tool.has("overwrite") else { return }
        if tool.has("keep-existing") { throw UsageError("--overwrite and --keep-existing cannot be combined") }
        guard tool.has("key") else {
            throw UsageError("--overwrite discards newer writes: name the keys with --key, all of them with --key '*'")
        }
    }

    private static func refusal(_ reason: String) -> ToolFailure { .refused(reason + ". Nothing was changed") }

    /// Why the result may be inaccurate. Call after reading all partitions.
    private static func doubt(about past: PastSnapshot, _ tool: Tool) -> String? {
        let nodes = Set(past.doubted.map(\.label)).sorted().joined(separator: " and ")
        let identity = past.archive.identity
        let doubt: String
        if !nodes.isEmpty {
            doubt =
                "writes of \(nodes) around that time arrived by state transfer, merged with later ones: keys may be missing or older. "
                + "Use the directory of \(nodes), or a2 undo with that node"
        } else if past.isTimeRepeated {
            doubt =
                "a clock was set back, so that time has occurred twice, and the keys would be those of its first occurrence. "
                + "Choose an earlier or later time, name the write of one key by its timestamp"
        } else if identity.leaseUnixMilliseconds < past.moment.end.unixMilliseconds,
            KeptReplication(identity.members)?.members.contains(where: { $0.node != identity.owner.node })
                == true
        {
            doubt =
                "this node has not run since about \(TimeText.utc(Int64(identity.leaseUnixMilliseconds))), and lacks its "
                + "peers' later writes. Use the directory of a peer"
        } else {
            return nil
        }
        guard tool.has("force") else { return doubt + ", or say --force" }
        tool.warn(doubt)
        return nil
    }

    /// Writes the past state into a new data directory. The keys get new stamps, or else the old cluster would
    /// replicate the mistake to it again.
    private static func makeDirectory(_ path: String, of past: PastSnapshot, _ tool: Tool) throws -> Int32 {
        let strong = try SeparatedSnapshot(past, converted: past.strong.keys.hiding)
        let rest: any SnapshotSource = strong ?? past
        let renewed = try RenewedSnapshot(
            rest, keyspaces: strong?.keyspaces ?? [], lostShares: past.lostShares,
            nowMilliseconds: SystemClock.wallMilliseconds)
        let survey = try SnapshotSurvey(renewed, tool)
        if let doubt = doubt(about: past, tool) { throw refusal(doubt) }
        try tool.accept(past.absent.complement, of: past.name)
        let status = try RestoreVerb.restore(renewed, survey: survey, path: path, tool: tool, strong: strong)
        tool.note("\(path) starts a new cluster: start it without the old peers, and not on an old peer port")
        return status
    }

    private static func undo(_ past: PastSnapshot, _ target: UndoTarget, _ tool: Tool) throws -> Int32 {
        let plan = try UndoPlan(past, target, tool)
        var report = UndoReport(plan: plan, into: target.title, tool: tool)
        report.printPlan()
        defer { report.printJSON() }
        if let doubt = doubt(about: past, tool) { throw refusal(doubt) }
        if !past.absent.isEmpty {
            tool.warn(
                "the nodes whose history was read did not hold \(past.absent.count) of the partitions at that time (\(past.absent.brief)), so their "
                    + "keys are not restored. Run a2 undo while all nodes are up, or use a backup")
        }
        if plan.tallies.isEmpty {
            let place =
                past.keys.databases.count < Limits.databasesMax
                ? " in the databases \(past.keys.databases.sorted())" : ""
            throw refusal("no key matched \(DiffVerb.quoted(past.keys.pattern))\(place) at that time")
        }
        if plan.writeCount > 0, let obstacle = try target.obstacle(to: plan, isForced: tool.has("force")) {
            throw refusal(obstacle)
        }
        if tool.isUndo, !tool.isPreview, plan.writeCount > 0 {
            try tool.confirm("\(plan.writeCount) keys will be written.", question: "Undo?")
        }
        try restoreRecords(of: past, target, &report)
        if tool.isPreview {
            report.say("dry run: \(plan.writeCount) keys would be written")
        } else if plan.writeCount == 0 {
            report.say("nothing to write")
        } else {
            try write(plan, target, &report)
        }
        if !tool.isPreview, past.keys.pattern == Array("*".utf8) { try target.noteUndoOfAllKeys() }
        let isComplete = plan.tallies[.tooLarge] == nil && (past.absent.isEmpty || tool.has("partial"))
        return isComplete ? ExitStatus.success : ExitStatus.negative
    }

    /// Recreates the missing search indexes, which a flush removes with the keys. An undo that selects only some keys
    /// leaves the indexes as they are.
    private static func restoreRecords(of past: PastSnapshot, _ target: UndoTarget, _ report: inout UndoReport) throws {
        let records = SystemDefinition.carried(by: .undo).filter {
            $0.row.moduleDatabase.map(past.keys.databases.contains) ?? true
        }
        guard past.keys.pattern == Array("*".utf8), !records.isEmpty else { return }
        func entries(in state: [UInt8]) throws -> [[SystemDefinition.Entry]] {
            try state.readingRecords { visit in records.map { $0.entries(in: visit) } }
        }
        let tool = report.tool
        func entries(before unixMilliseconds: Int64) throws -> [[SystemDefinition.Entry]] {
            let earlier = try PastSnapshot(
                past.history, keyspaces: [], moment: UndoMoment(end: PastEnd(unixMilliseconds: unixMilliseconds)),
                keys: KeySelection(pattern: records[0].row.key.name), tool: tool)
            return try entries(in: earlier.state(SystemDefinition.partition))
        }
        var former = try entries(in: past.state(SystemDefinition.partition))
        if past.moment.databases != nil, past.archive.isSpread, let place = records.firstIndex(of: .indexes),
            former[place].isEmpty
        {
            // In a spread cluster, every node that is a home removes the indexes, possibly before the flush has reached
            // the partition that stores them. A home without keys can even do so before any frame of the flush, and the
            // log cannot tell that from FT.DROPINDEX.
            let start = past.moment.end.unixMilliseconds
            former = try entries(before: start)
            if former[place].isEmpty, let earlier = try? entries(before: start - 1000) {
                for index in earlier[place] {
                    let command = index.creation.map { String(decoding: $0, as: UTF8.self).shellWord }
                    tool.warn(
                        "the search index \(DiffVerb.quoted(index.name)) was removed within a second before the flush, "
                            + "and is not restored. If you did not drop it, run: \(command.joined(separator: " "))")
                }
            }
        }
        if former.joined().isEmpty { return }
        let present = try entries(in: target.present.crdtState(SystemDefinition.partition))
        let writer = report.tool.isPreview ? nil : try NodeWriter(target.connection)
        for (record, (former, present)) in zip(records, zip(former, present)) {
            let missing = former.filter { entry in !present.contains { $0.name == entry.name } }
            if missing.isEmpty { continue }
            if record == .indexes { report.missingIndexCount = missing.count }
            report.say("search \(record) missing, to be restored: \(missing.count)")
            // Asks only if no keys are written, because otherwise the user has already confirmed the undo.
            if writer != nil, report.plan.writeCount == 0 {
                try report.tool.confirm("\(missing.count) search \(record) will be created.", question: "Undo?")
            }
            try writer?.create(missing, of: record)
        }
        try writer?.finish()
        if let error = writer?.firstError { throw ToolFailure.refused("a search index was not restored: \(error)") }
    }

    private static func write(_ plan: UndoPlan, _ target: UndoTarget, _ report: inout UndoReport) throws {
        try target.noteUndo(isUnderWay: true)
        let writer = try NodeWriter(target.connection, style: .yielding)
        let now = SystemClock.wallMilliseconds
        report.writing = (writer, now)
        report.say("writing \(plan.writeCount) keys from \(TimeText.utc(now)) on")
        let progress = Progress(report.tool, "writing")
        do throws(ToolFailure) {
            defer { progress.end() }
            try plan.carryOut(writer, progress)
        } catch {
            throw ToolFailure(
                error.status,
                "stopped after \(writer.written) of \(plan.writeCount) keys: \(error). Run it again with the same time to write the rest"
            )
        }
        let (confirmed, peers) = try target.confirmations()
        report.peersConfirmed = confirmed
        // With spread data, the mark of an undo under way stays while a copy is missing, because the mark's removal is
        // not ordered with the keys, and could reach a holder before them.
        if confirmed >= peers || !target.present.isSpread { try target.noteUndo(isUnderWay: false) }
        do throws(ToolFailure) { try writer.check.finish(report.tool) } catch {
            throw ToolFailure.refused(
                "the undo is incomplete: \(error). Fix the cause, and run it again with the same time")
        }
        report.say(
            "\(writer.written) keys written"
                + (writer.kept > 0 ? ", \(writer.kept) left to clients that wrote them meanwhile" : "")
                + (peers > 0 ? "; \(confirmed) of \(peers) peers have confirmed them" : ""))
        if confirmed < peers {
            report.tool.note(
                "some of the keys lack a copy until every member has caught up: a2 status names those that have not")
        }
    }
}

extension Tool {
    fileprivate var isUndo: Bool { arguments.subcommand.name == "undo" }
    fileprivate var isPreview: Bool { has("dry-run") || isUndo && arguments.operands.isEmpty }
}
