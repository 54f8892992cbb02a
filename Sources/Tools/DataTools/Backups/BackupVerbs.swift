/// `a2 backup list`, `verify`, `restore` and `prune`: the verbs that work on the stored backups.
import A2Backup
import A2Base
import A2Health
import A2OS
import A2Options
import A2ToolSupport

public enum BackupVerbs {
    public static func list(_ tool: Tool) throws -> Int32 {
        var catalog = try tool.backupCatalog()
        try catalog.findMissingObjects { _ in true }
        let timelines = catalog.clusterIDs.map { (cluster: $0, timeline: catalog.timeline(of: $0)) }
        let backups = timelines.flatMap(\.timeline.backups).sorted { $0.fromUnixMilliseconds < $1.fromUnixMilliseconds }
        let periods = timelines.flatMap { cluster, timeline in
            RestorableSpan.all(in: timeline).map { (cluster: cluster, span: $0) }
        }.sorted { $0.span.unixMilliseconds.lowerBound < $1.span.unixMilliseconds.lowerBound }
        let forks = timelines.flatMap(\.timeline.forks)
        for reason in catalog.damage.values.sorted() + forks.map(\.advice) { tool.warn(reason) }
        if tool.isJSON {
            tool.printJSON(document: [
                "backups": .list(backups.map(\.json)), "restorable": .list(periods.map { $1.json(cluster: $0) }),
            ])
        } else {
            if !backups.isEmpty {
                tool.print(table: [["NODE", "FROM", "UNTIL", "SIZE", "KEY", "BACKUP"]] + backups.map(\.row))
            }
            for line in periods.flatMap({ $1.lines(cluster: $0) }) { tool.print(line) }
            if periods.isEmpty { tool.print("There is no complete backup.") }
        }
        if !catalog.damage.isEmpty { return ExitStatus.corruptData }
        return periods.isEmpty || !forks.isEmpty ? ExitStatus.negative : ExitStatus.success
    }

    public static func verify(_ tool: Tool) throws -> Int32 {
        var choice = try BackupChoice(tool)
        let keyCount = try count(BackupSnapshot(&choice, tool), savingTo: nil)
        for backup in choice.catalog.timeline(of: choice.clusterID).backups
        where tool.has("all") && choice.catalog.damage[backup.id] == nil {
            if try choice.unpack(backup, for: nil, into: nil) == nil {
                tool.warn(choice.catalog.damage[backup.id] ?? "")
            }
        }
        let isIntact = choice.catalog.damage.isEmpty
        report(
            isIntact ? "The backup is intact" : "The store is damaged, but can restore", keyCount: keyCount,
            choice.point, tool)
        return isIntact ? ExitStatus.success : ExitStatus.corruptData
    }

    public static func restore(_ tool: Tool) throws -> Int32 {
        guard tool.has("into") != tool.has("output"), tool.value("output") != "-" else {
            throw UsageError("restore needs either --into NODE or --output FILE")
        }
        var choice = try BackupChoice(tool)
        let target = try tool.value("into").map { try RestoreTarget($0, for: choice, tool) }
        let snapshot = try BackupSnapshot(&choice, tool)
        let path = try tool.value("output") ?? snapshot.history.temporaryPath()
        if target != nil { ScratchDirectory.conceal(path + ByteTarget.unfinishedSuffix) }
        let keyCount = try count(snapshot, savingTo: path)
        try target?.fill(from: BinarySnapshot(path), keyspaces: snapshot.keyspaces)
        withExtendedLifetime(snapshot) {}
        report(target == nil ? "Wrote \(path)" : "Restored", keyCount: keyCount, choice.point, tool)
        return ExitStatus.success
    }

    private static func count(_ snapshot: BackupSnapshot, savingTo path: String?) throws -> Int {
        let counter = KeyCounter(passingTo: try path.map { try BinaryTarget($0, snapshot.description.header) })
        _ = try snapshot.copy(to: counter)
        return counter.keyCount
    }

    private static func report(_ result: String, keyCount: Int, _ point: RestorePoint, _ tool: Tool) {
        let time = point.unixMilliseconds
        let uncertainty = point.uncertaintyMilliseconds
        for lack in point.lacks { tool.warn(lack.text) }
        if tool.isJSON {
            return tool.printJSON(document: [
                "keys": .number(keyCount), "until-ms": .integer(time), "uncertainty-ms": .integer(uncertainty),
                "lacks": .list(point.lacks.map(\.json)), "backups": .list(point.sources.map(\.json)),
            ])
        }
        tool.print("\(result): \(keyCount) keys as of \(TimeText.utc(time, now: SystemClock.wallMilliseconds)).")
        if uncertainty > 0 {
            tool.print(
                "The nodes' clocks differed or were set then, so that time is uncertain by "
                    + (uncertainty < 2000 ? "\(uncertainty) ms." : String(roughMilliseconds: uncertainty) + ".")
            )
        }
    }

    // MARK: Deleting

    public static func prune(_ tool: Tool) throws -> Int32 {
        guard ["keep", "backup", "all"].count(where: tool.has) == 1, !tool.has("all") || tool.has("cluster-id") else {
            throw UsageError("prune needs either --keep TIME, --backup ID, or --all with --cluster-id")
        }
        let catalog = try tool.backupCatalog()
        let ids = try idsToPrune(in: catalog, tool).sorted()
        let bytes = catalog.backups.filter { ids.contains($0.id) }.reduce(0) { $0 + $1.bytes }
        let amount = "\(ids.count) backups with \(String(humanBytes: bytes))"
        if !tool.isJSON { for id in ids { tool.print(id) } }
        if !ids.isEmpty, !tool.has("dry-run") {
            try tool.confirm("This deletes \(amount) for good.", question: "Delete them?")
            for name in try ids.flatMap(catalog.beginDeletion) { try catalog.remove(object: name) }
        }
        if tool.isJSON {
            tool.printJSON(document: [
                "backups": .list(ids.map { .text($0) }), "bytes": .number(bytes),
                "dry-run": .boolean(tool.has("dry-run")),
            ])
        } else {
            tool.print("\(tool.has("dry-run") ? "Would delete" : "Deleted") \(amount).")
        }
        return ExitStatus.success
    }

    private static func idsToPrune(in catalog: BackupCatalog, _ tool: Tool) throws -> Set<String> {
        if tool.has("backup") {
            let ids = Set(try tool.arguments.values("backup").flatMap(catalog.existingIDs))
            var checked = catalog
            if !tool.has("force") { try checked.findMissingObjects { _ in true } }
            var rest = checked
            rest.ignore(ids)
            for cluster in catalog.clusterIDs where !tool.has("force") {
                let latest = [checked, rest].map { $0.timeline(of: cluster).latest?.unixMilliseconds ?? 0 }
                guard latest[1] < latest[0] else { continue }
                throw ToolFailure.refused(
                    "the latest time could no longer be restored. Nothing was changed. Add --force")
            }
            return ids
        }
        let onlyCluster = try catalog.onlyClusterID()
        guard let keep = try tool.arguments.duration("keep", in: .seconds(1) ... .seconds(3660 * 86_400)) else {
            // Goes by the prefixes of the backup ids here, because no index names the cluster if all indexes are
            // damaged, or if an interrupted prune has marked them as expired.
            guard Set(catalog.allIDs.map { $0.prefix(32) }).count <= 1 else {
                throw ToolFailure.refused("--cluster-id matches the backups of several clusters: give the whole id")
            }
            return catalog.allIDs
        }
        guard let cluster = onlyCluster else { return [] }
        let timeline = catalog.timeline(of: cluster)
        let milliseconds = Int64(keep.milliseconds)
        // As on the nodes, a backup expires only if it is old both by the wall clock and by the nodes' running time.
        let proven = Set(timeline.backups.map(\.node)).compactMap { timeline.time(runningFor: milliseconds, on: $0) }
        let time = min(proven.max() ?? 0, SystemClock.wallMilliseconds - milliseconds)
        return Set(try catalog.expired(of: cluster, beforeUnixMilliseconds: time, by: nil))
    }
}

/// Adjacent periods that can be restored.
private struct RestorableSpan {
    private(set) var unixMilliseconds: ClosedRange<Int64>
    private var lacks: [(lack: RestorePoint.Lack, unixMilliseconds: ClosedRange<Int64>)] = []

    private init(_ unixMilliseconds: ClosedRange<Int64>) { self.unixMilliseconds = unixMilliseconds }

    static func all(in timeline: BackupTimeline) -> [RestorableSpan] {
        var spans: [RestorableSpan] = []
        for period in timeline.periods {
            let times = period.unixMilliseconds
            var span =
                spans.last?.unixMilliseconds.upperBound == times.lowerBound - 1
                ? spans.removeLast() : RestorableSpan(times)
            span.unixMilliseconds = span.unixMilliseconds.lowerBound...times.upperBound
            for lack in period.lacks {
                let earlier = span.lacks.firstIndex {
                    $0.lack == lack && $0.unixMilliseconds.upperBound == times.lowerBound - 1
                }
                let start = earlier.map { span.lacks.remove(at: $0).unixMilliseconds.lowerBound } ?? times.lowerBound
                span.lacks.append((lack, start...times.upperBound))
            }
            spans.append(span)
        }
        return spans
    }

    func lines(cluster: String) -> [String] {
        let end = TimeText.utc(unixMilliseconds.upperBound, now: SystemClock.wallMilliseconds)
        return ["Cluster \(cluster) can be restored from \(TimeText.utc(unixMilliseconds.lowerBound)) to \(end)."]
            + lacks.map { "  From \(TimeText.utc($1.lowerBound)) to \(TimeText.utc($1.upperBound)), \($0.text)." }
    }

    func json(cluster: String) -> JSONValue {
        func fields(_ times: ClosedRange<Int64>) -> JSONValue {
            ["from-ms": .integer(times.lowerBound), "until-ms": .integer(times.upperBound)]
        }
        return fields(unixMilliseconds).adding([
            "cluster-id": .text(cluster), "lacks": .list(lacks.map { $0.json.adding(fields($1)) }),
        ])
    }
}

extension RestorePoint.Lack {
    fileprivate var json: JSONValue {
        ["node": .text(nodeName), "node-id": .integer(Int64(node)), "after-ms": .number(afterUnixMilliseconds)]
    }
}

extension BackupIndex {
    fileprivate var row: [String] {
        [
            nodeName, TimeText.utc(startUnixMilliseconds), TimeText.utc(untilUnixMilliseconds),
            String(humanBytes: bytes), keyID.isEmpty ? "none" : String(keyID.prefix(8)), id,
        ]
    }

    fileprivate var json: JSONValue {
        [
            "id": .text(id), "cluster-id": .text(clusterID), "node": .text(nodeName),
            "from-ms": .integer(startUnixMilliseconds), "until-ms": .integer(untilUnixMilliseconds),
            "bytes": .number(bytes), "encrypted": .boolean(!keyID.isEmpty), "signed": .boolean(signer != nil),
            "predecessor": predecessor.map { .text($0.id) } ?? .null,
        ]
    }
}
