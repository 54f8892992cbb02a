/// `a2 backup list`, `verify` and `restore`: the verbs that read the store.
import A2Backup
import A2Base
import A2OS
import A2Options
import A2ToolSupport

public enum BackupVerbs {
    public static func list(_ tool: Tool) throws -> Int32 {
        let catalog = try BackupCatalog(tool.backupLocation().open())
        let backups = BackupTimeline(catalog.backups).backups
        let periods = Dictionary(grouping: backups, by: \.clusterID).flatMap { cluster, backups in
            BackupTimeline(backups).completePeriods.map {
                (cluster: cluster, from: $0.lowerBound, until: $0.upperBound)
            }
        }.sorted { $0.from < $1.from }
        for reason in catalog.damage.values.sorted() { tool.warn(reason) }
        if tool.isJSON {
            let spans: [JSONValue] = periods.map {
                ["cluster-id": .text($0.cluster), "from-ms": .integer($0.from), "until-ms": .integer($0.until)]
            }
            tool.printJSON(document: ["backups": .list(backups.map(\.json)), "restorable": .list(spans)])
        } else {
            if !backups.isEmpty {
                tool.print(table: [["NODE", "FROM", "UNTIL", "SIZE", "KEY", "BACKUP"]] + backups.map(\.row))
            }
            for (cluster, from, until) in periods {
                let end = TimeText.utc(until, now: SystemClock.wallMilliseconds)
                tool.print("Cluster \(cluster) can be restored from \(TimeText.utc(from)) to \(end).")
            }
            if periods.isEmpty { tool.print("There is no complete backup.") }
        }
        if !catalog.damage.isEmpty { return ExitStatus.corruptData }
        return periods.isEmpty ? ExitStatus.negative : ExitStatus.success
    }

    public static func verify(_ tool: Tool) throws -> Int32 {
        let choice = try BackupChoice(tool)
        for backup in choice.timeline.backups where tool.has("all") {
            try choice.unpack(backup, untilUnixMilliseconds: .max, into: nil, tool)
        }
        let snapshot = try BackupSnapshot(choice, acceptsDoubt: false, tool)
        let keyCount = try save(snapshot, to: snapshot.past.history.temporaryPath())
        return report("The backup is intact", keyCount: keyCount, choice, tool)
    }

    public static func restore(_ tool: Tool) throws -> Int32 {
        guard tool.has("into") != tool.has("output"), tool.value("output") != "-" else {
            throw UsageError("restore needs either --into NODE or --output FILE")
        }
        let target = try tool.value("into").map { try RestoreTarget($0, tool) }
        let choice = try BackupChoice(tool)
        let snapshot = try BackupSnapshot(choice, acceptsDoubt: tool.has("force"), tool)
        let path = try tool.value("output") ?? snapshot.past.history.temporaryPath()
        let keyCount = try save(snapshot, to: path)
        try target?.fill(from: BinarySnapshot(path), keyspaces: snapshot.keyspaces)
        return report(target == nil ? "Wrote \(path)" : "Restored", keyCount: keyCount, choice, tool)
    }

    private static func save(_ snapshot: BackupSnapshot, to path: String) throws -> Int {
        let counter = KeyCounter(passingTo: try BinaryTarget(path, snapshot.description.header))
        _ = try snapshot.copy(to: counter)
        return counter.keyCount
    }

    private static func report(_ result: String, keyCount: Int, _ choice: BackupChoice, _ tool: Tool) -> Int32 {
        let time = choice.unixMilliseconds
        if tool.isJSON {
            let used = choice.timeline.sources(at: time).map(\.json)
            tool.printJSON(document: ["keys": .number(keyCount), "until-ms": .integer(time), "backups": .list(used)])
        } else {
            tool.print("\(result): \(keyCount) keys as of \(TimeText.utc(time, now: SystemClock.wallMilliseconds)).")
        }
        return ExitStatus.success
    }
}

extension BackupIndex {
    fileprivate var row: [String] {
        [
            nodeName, TimeText.utc(fromUnixMilliseconds), TimeText.utc(untilUnixMilliseconds),
            String(humanBytes: bytes),
            keyID.isEmpty ? "none" : String(keyID.prefix(8)), id,
        ]
    }

    fileprivate var json: JSONValue {
        [
            "id": .text(id), "cluster-id": .text(clusterID), "node": .text(nodeName),
            "from-ms": .integer(fromUnixMilliseconds), "until-ms": .integer(untilUnixMilliseconds),
            "bytes": .number(bytes), "encrypted": .boolean(!keyID.isEmpty),
        ]
    }
}
