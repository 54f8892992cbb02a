/// The entry point of `a2 backup`, and the verbs that instruct the nodes.
import A2Backup
import A2Base
import A2DataTools
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

public enum BackupMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            do {
                return switch tool.verb {
                case "key": try key(tool)
                case "schedule": try schedule(tool)
                case "run": try runNow(ClusterSession(tool), tool)
                case "list": try BackupVerbs.list(tool)
                case "verify": try BackupVerbs.verify(tool)
                case "restore": try BackupVerbs.restore(tool)
                case "prune": try BackupVerbs.prune(tool)
                default: throw arguments.usage("backup needs a verb")
                }
            } catch let failure as BackupFailure {
                switch failure {
                case .unavailable(let text): throw ToolFailure.unreachable(text)
                case .damaged(let text): throw ToolFailure.corrupt(text)
                case .refused(let text): throw ToolFailure.refused(text)
                }
            }
        }
    }

    private static func key(_ tool: Tool) throws -> Int32 {
        let path = try tool.operand(0, "FILE")
        if Files.permissions(path) == nil {
            try Files.replace(path, with: Array((Entropy.bytes(32).hexadecimal + "\n").utf8), permissions: 0o600)
            tool.note("created \(path). Keep a copy outside the cluster: no backup can be read without it")
        }
        let text = try KeyPair(file: path).publicKey.text
        if tool.isJSON { tool.printJSON(document: ["public-key": .text(text)]) } else { tool.print(text) }
        return ExitStatus.success
    }

    private static func schedule(_ tool: Tool) throws -> Int32 {
        let store = tool.arguments.operands.first
        guard let store, store != "off" else {
            if let flag = ["every", "keep", "key-file", "unencrypted"].first(where: tool.has) {
                throw UsageError("--\(flag) needs a STORE")
            }
            let session = try ClusterSession(tool)
            if store == nil { return try showSchedule(session, tool) }
            return try ClusterRecordChange(ConfigVerb.records(setting: [.backupTo: ""]), session, tool).report(
                "Backups are off", tool)
        }
        _ = try tool.backupLocation()
        guard tool.has("key-file") != tool.has("unencrypted") else {
            throw UsageError("give either --key-file FILE, which 'a2 backup key FILE' creates, or --unencrypted")
        }
        let key = try tool.value("key-file").map { try KeyPair(file: $0).publicKey.text }
        var settings: [Option: String] = [.backupTo: store, .backupPublicKey: key ?? ""]
        for (flag, option) in [("every", Option.backupEverySeconds), ("keep", .backupKeepSeconds)] {
            settings[option] = try tool.arguments.duration(flag, in: .seconds(1) ... .seconds(3660 * 86_400)).map {
                "\($0.components.seconds)"
            }
        }
        let records = try ConfigVerb.records(setting: settings)
        let change = try requestBackup(with: records, ClusterSession(tool), tool)
        if !change.hasSucceeded {
            tool.warn("the schedule is set, and the nodes keep trying; 'a2 backup schedule off' ends it")
        }
        return change.report("A full backup is complete", tool)
    }

    private static func runNow(_ session: ClusterSession, _ tool: Tool) throws -> Int32 {
        for member in session.members where try session.status(of: member)?.option(.backupTo) == "" {
            throw ToolFailure.refused("\(member.name) has no store for backups: see a2 backup schedule")
        }
        return try requestBackup(with: ClusterRecords(), session, tool).report(
            "A full backup is complete", tool, needsAll: true)
    }

    private static func requestBackup(with settings: ClusterRecords, _ session: ClusterSession, _ tool: Tool) throws
        -> ClusterRecordChange
    {
        var records = settings
        records.fields[ClusterRecords.backupRequestField] = Entropy.bytes(8).hexadecimal
        let change = try ClusterRecordChange(records, session, tool, patienceMilliseconds: .max)
        if change.hasSucceeded { try awaitCommonTime(session, tool) }
        return change
    }

    /// Waits until every node's backup covers a common time. The nodes begin their backups at different moments, and
    /// only a time that all cover can be restored.
    private static func awaitCommonTime(_ session: ClusterSession, _ tool: Tool) throws {
        func statuses() throws -> [MemberRecordStatus] { try session.members.compactMap(session.status) }
        func shipped(_ status: MemberRecordStatus) -> Int64 { status.reply["backup-shipped-ms"]?.integer ?? 0 }
        let first = try statuses()
        let time = first.map(shipped).max() ?? 0
        let intervalSeconds = first.compactMap { Int32($0.option(.backupLogSeconds)) }.max() ?? 0
        let deadline = SystemClock.monotonicTime + 2000 * Int64(intervalSeconds) + 60_000
        let progress = Progress(tool, "waiting for the next shipment")
        defer { progress.end() }
        while try statuses().contains(where: { shipped($0) < time }) {
            guard SystemClock.monotonicTime < deadline else {
                throw ToolFailure.refused(
                    "the nodes have sent their backups, but no time is in all of them yet: see a2 backup list")
            }
            progress.show("")
            MachineFacts.pause(milliseconds: 100)
        }
    }

    private static func showSchedule(_ session: ClusterSession, _ tool: Tool) throws -> Int32 {
        var rows = [["NODE", "STORE", "EVERY", "KEEP", "ENCRYPTED", "SENT UNTIL"]]
        var nodes: [JSONValue] = []
        for member in session.members {
            guard let status = try session.status(of: member) else {
                rows.append([member.name, "(unreachable)", "", "", "", ""])
                nodes.append(["name": .text(member.name), "reachable": .boolean(false)])
                continue
            }
            let seconds = [Option.backupEverySeconds, .backupKeepSeconds].map { Int(Int32(status.option($0)) ?? 0) }
            let shipped = status.reply["backup-shipped-ms"]?.integer.flatMap { $0 > 0 ? $0 : nil }
            let store = status.option(.backupTo)
            let isEncrypted = !status.option(.backupPublicKey).isEmpty
            let sent = shipped.map { TimeText.utc($0, now: SystemClock.wallMilliseconds) } ?? "nothing"
            rows.append(
                [member.name, store.isEmpty ? "off" : store] + seconds.map { durationText(.seconds($0)) } + [
                    isEncrypted ? "yes" : "no", sent,
                ])
            nodes.append([
                "name": .text(member.name), "reachable": .boolean(true), "store": .text(store),
                "every-seconds": .number(seconds[0]),
                "keep-seconds": .number(seconds[1]), "encrypted": .boolean(isEncrypted),
                "sent-until-ms": .number(shipped),
            ])
        }
        if tool.isJSON { tool.printJSON(document: ["nodes": .list(nodes)]) } else { tool.print(table: rows) }
        return ExitStatus.success
    }
}
