/// `a2 plan --apply`. Each step is skipped if it is in place, so a run continues an interrupted one.
import A2Base
import A2Console
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

struct PlanSteps {
    private let plan: Plan
    private let cluster: PlannedCluster
    private let calls: [WaitedKey: [Int: Int]]
    private let tool: Tool

    private static let adoptionMillisecondsMax = 3_600_000
    private static let handOverMillisecondsMax: Int64 = 10_000

    init(_ plan: Plan, _ cluster: PlannedCluster, calls: [WaitedKey: [Int: Int]], _ tool: Tool) {
        self.plan = plan
        self.cluster = cluster
        self.calls = calls
        self.tool = tool
    }

    private var openRows: [Plan.Row] { plan.rows.filter { !$0.isInPlace && $0.obstacles.isEmpty } }

    /// The prefixes whose conflicts should cause no finding.
    private var harmlessPrefixes: [String] {
        plan.rows.filter(\.hasHarmlessConflicts).map(\.place.prefix.text).distinct
            .filter { prefix in
                Self.isSettingWord(prefix) && !cluster.ignoredConflicts.contains(where: prefix.hasPrefix)
            }
    }

    /// A client has chosen the prefix, which must not become several words of a setting, or break out of quotes.
    private static func isSettingWord(_ prefix: String) -> Bool {
        prefix.utf8.allSatisfy { 33..<127 ~= $0 && !",*'\"\\".utf8.contains($0) }
    }

    func printAdvice() {
        if openRows.contains(where: \.home.isKeyspace), cluster.survey.members.count < 3 {
            tool.print("\nWith fewer than three nodes, a keyspace can be unavailable while one node is down.")
        }
        let hasSteps = !openRows.isEmpty || !harmlessPrefixes.isEmpty
        if !hasSteps, plan.rows.contains(where: { !$0.obstacles.isEmpty }) { return }
        tool.print(
            hasSteps
                ? "\nTo carry this out while the application runs: a2 plan --apply\(cluster.connectionFlags)"
                : "\nThere is nothing to apply.")
    }

    func carryOut() throws -> Int32 {
        let rows = openRows.filter { $0.question == nil || isAccepted($0) }
        let sessions = rows.filter { $0.home == .deletionWins }.map(\.place.prefix.text).distinct.filter(
            Self.isSettingWord)
        let adopted = rows.filter(\.home.isKeyspace)
        let isBlocked = plan.rows.contains { !$0.obstacles.isEmpty }
        var settings: [(option: Option, former: [String], added: [String])] = [
            (.deletionWins, cluster.deletionWins, sessions),
            (.conflictsIgnore, cluster.ignoredConflicts, harmlessPrefixes),
        ]
        settings.removeAll(where: \.added.isEmpty)
        if rows.count < openRows.count {
            tool.warn("a row with a question is skipped unless you answer yes at a terminal")
        }
        guard !settings.isEmpty || !adopted.isEmpty else {
            tool.print(isBlocked || !openRows.isEmpty ? "\nNothing was changed." : "\nThere is nothing to apply.")
            return isBlocked ? ExitStatus.negative : ExitStatus.success
        }
        try checkCluster(needsLevel: !sessions.isEmpty || adopted.contains { $0.home == .cache })
        let changes =
            settings.map { "adds \($0.added.joined(separator: " ")) to \($0.option.name)" }
            + adopted.map { "creates the keyspace \($0.place.name)" }
        try tool.confirm("\nThis \(changes.joined(separator: ", ")).", question: "Apply the plan?")
        tool.print("\nTo go back:")
        for (option, former, _) in settings {
            tool.print(
                "  a2 cluster config set\(cluster.connectionFlags) \(option.name) '\(former.joined(separator: " "))'")
        }
        for row in adopted {
            tool.print("  a2 console\(cluster.connectionFlags) A2.KEYSPACE RELEASE \(row.place.name)")
        }
        tool.print("")
        var hasFailed = false
        for (option, former, added) in settings {
            let records = try ConfigVerb.records(setting: [option: (former + added).joined(separator: " ")])
            let isSet = try ClusterRecordChange(records, cluster.session, tool).hasSucceeded
            if isSet {
                tool.print("\(option.name) is set.")
            } else {
                tool.warn("\(option.name) is not in effect on all nodes: see a2 cluster config diff")
            }
            hasFailed = hasFailed || !isSet
        }
        for row in adopted where try !adopt(row) { hasFailed = true }
        if hasFailed { tool.warn("the plan is not complete: run a2 plan --apply again") }
        return hasFailed || isBlocked ? ExitStatus.negative : ExitStatus.success
    }

    /// Only a person can answer the question, so --yes leaves the row alone.
    private func isAccepted(_ row: Plan.Row) -> Bool {
        !tool.has("yes") && (try? tool.confirm("\n\(row.title):", question: row.question ?? "")) != nil
    }

    private func checkCluster(needsLevel: Bool) throws(ToolFailure) {
        if let absent = cluster.survey.members.first(where: { $0.reading == nil }) {
            throw .refused("\(absent.name) does not answer, and all members must be up. Nothing was changed")
        }
        if needsLevel, (cluster.survey.first.reading?.number("a2_format_level") ?? 0) < 4 {
            throw .refused("the plan needs format level 4: run a2 cluster upgrade first. Nothing was changed")
        }
    }

    /// Returns whether the keyspace exists now.
    private func adopt(_ row: Plan.Row) throws -> Bool {
        let region = cluster.ownerRegion(of: row, calls: calls)
        // With two regions, the one that creates a keyspace commits it.
        let creator = cluster.watched.first { $0.region == region }?.endpoint ?? cluster.session.connection.endpoint
        let connection = try NodeAccess.connect(creator, tool: "plan")
        if let error = try connection.call(row.adoption, timeoutMilliseconds: Self.adoptionMillisecondsMax).errorText {
            tool.warn("\(row.place.name): \(error)")
            return false
        }
        let isPinned = try cluster.distances.regions.count > 1 && pinOwner(of: row.place.name, in: region, connection)
        tool.print(
            "\(row.place.name) is a \(row.home == .cache ? "cache" : "strong") keyspace now"
                + (isPinned ? ", with its owner pinned in \(region)." : "."))
        return true
    }

    /// The latencies of the plan hold only while the owner is in that region.
    private func pinOwner(of name: String, in region: String, _ connection: Connection) throws -> Bool {
        let deadline = SystemClock.monotonicTime + Self.handOverMillisecondsMax
        repeat {
            let report = try connection.call("A2.KEYSPACE", "INFO", name)
            let near = (report["voters"]?.elements ?? []).filter { $0["region"]?.text == region }.compactMap {
                $0["node"]?.integer
            }
            if let node = near.first(where: { $0 == report["owner"]?.integer }) ?? near.first,
                try !connection.call("A2.KEYSPACE", "OWNER", name, "\(node)", timeoutMilliseconds: 60_000).isError
            {
                return true
            }
            MachineFacts.pause(milliseconds: 250)
        } while SystemClock.monotonicTime < deadline
        tool.warn(
            "\(name): its owner could not move to \(region), so its latencies differ from the plan; see :keyspaces")
        return false
    }
}
