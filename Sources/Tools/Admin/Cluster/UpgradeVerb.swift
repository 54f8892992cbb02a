/// `a2 cluster upgrade`: raises the format level, after the last member has been restarted with a new release.
import A2Base
import A2Console
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

enum UpgradeVerb {
    private struct Row {
        let member: SurveyedMember
        let level: Int64
        let levelMax: Int64
    }

    private static let waitMillisecondsMax: Int64 = 60_000

    static func run(_ tool: Tool) throws -> Int32 {
        let endpoint = try NodeAccess.endpoint(NodeAccess.onlyNode(tool.arguments), tool.arguments)
        let connection = try NodeAccess.connect(endpoint, tool: "cluster")
        var rows = try self.rows(connection)
        let level = rows.map(\.level).max() ?? 1
        let target = rows.map(\.levelMax).max() ?? 1
        let older = rows.filter { $0.levelMax < target }.map(\.member.name).joined(separator: ", ")
        var verdict = "The format level is \(level), the highest that the members read."
        if !older.isEmpty {
            verdict =
                "The format level is \(level). Not every member reads level \(target): upgrade or remove \(older)."
        } else if level < target, tool.has("check") {
            verdict = "The format level is \(level), and can be raised to \(target)."
        } else if level < target {
            try tool.confirm(
                "At format level \(target), no node can return to a release that reads only level \(level).",
                question: "Raise the level?")
            rows = try raise(to: target, connection)
            verdict = "The format level was raised from \(level) to \(target)."
        }
        report(rows, verdict, tool)
        return older.isEmpty ? ExitStatus.success : ExitStatus.negative
    }

    /// Each member's format levels. A member's own answer is preferred, since it may be newer than what it has
    /// announced.
    private static func rows(_ connection: Connection) throws -> [Row] {
        let announced = try connection.ask("A2.FORMAT").elements ?? []
        return try MemberSurvey(connection.endpoint).members.map { member in
            let entry = announced.last { $0["id"]?.integer == Int64(member.id) }
            return Row(
                member: member, level: member.reading?.number("a2_format_level") ?? entry?["level"]?.integer ?? 1,
                levelMax: member.reading?.number("a2_format_level_max") ?? entry?["level-max"]?.integer ?? 1)
        }
    }

    /// Raises the format level, and waits until the members that have a link use it. The others adopt it when they
    /// return.
    private static func raise(to target: Int64, _ connection: Connection) throws -> [Row] {
        let deadline = SystemClock.monotonicTime + waitMillisecondsMax
        while true {
            // An ERR reply is retried, because a member's announcement of its new release may still be on its way to
            // this node.
            let refusal = try connection.call("A2.UPGRADE", "\(target)").errorText
            if let refusal, !refusal.hasPrefix("ERR") { throw ToolFailure.refused(refusal) }
            let rows = try rows(connection)
            let awaited = rows.filter { row in
                let isLinked = rows.contains { $0.member.peers.contains { $0.id == row.member.id && $0.isUp } }
                return row.level < target && (isLinked || row.member.endpoint == connection.endpoint)
            }
            guard let first = awaited.first else { return rows }
            guard SystemClock.monotonicTime < deadline else {
                throw ToolFailure.refused(
                    refusal
                        ?? "\(first.member.name) still writes level \(first.level): check its log, then run this again")
            }
            MachineFacts.pause(milliseconds: 100)
        }
    }

    private static func report(_ rows: [Row], _ verdict: String, _ tool: Tool) {
        guard tool.isJSON else {
            let cells = rows.map {
                [
                    $0.member.name, "\($0.member.id)", $0.member.reading?.information["a2_version"] ?? "-",
                    "\($0.level)",
                    "\($0.levelMax)",
                ]
            }
            tool.print(table: [["NAME", "ID", "RELEASE", "WRITES", "READS UP TO"]] + cells)
            return tool.print("\n" + verdict)
        }
        let members = rows.map { row -> JSONValue in
            [
                "name": .text(row.member.name), "id": .number(row.member.id),
                "version": .text(row.member.reading?.information["a2_version"]), "level": .integer(row.level),
                "level-max": .integer(row.levelMax),
            ]
        }
        tool.printJSON { json in
            json.field("level", JSONValue.integer(rows.map(\.level).max() ?? 1))
            json.field("members", JSONValue.list(members))
        }
    }
}
