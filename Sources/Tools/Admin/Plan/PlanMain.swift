/// `a2 plan`: collects the evidence, prints the plan, and hands it to `PlanSteps`.
import A2Base
import A2Console
import A2Migration
import A2NodeState
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

public enum PlanMain {
    private static let watchSecondsDefault = 10

    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            var tool = tool
            tool.printsTextAsError = tool.isJSON
            let source = arguments.operands.first
            if source != nil, tool.has("apply") {
                throw arguments.usage("--apply changes a running a2 cluster: move the data with a2 migrate first")
            }
            let cluster = source == nil || NodeAccess.namesNode(arguments) ? try PlannedCluster(tool) : nil
            var sample = MonitorSample(
                .whole, keyspaces: source == nil ? cluster?.keyspaces.map(\.definition) ?? [] : [])
            if let source {
                let named = try NodeAccess.connect(source, arguments)
                let servers = try SourceShard.all(of: named).map(\.endpoint)
                try watch(servers, scanning: servers, &sample, tool)
            } else if let cluster {
                try watch(cluster, &sample, tool)
            }
            let plan = Plan(
                sample.evidence, keyspaces: cluster?.keyspaces.map(\.definition) ?? [],
                deletionWins: cluster?.deletionWins.map { Array($0.utf8) } ?? [],
                isSpread: cluster?.survey.first.isSpread == true)
            let calls = source == nil ? sample.evidence.calls : [:]
            let table = PlanTable(
                plan: plan, regions: cluster?.distances.regions ?? [], connectionFlags: cluster?.connectionFlags ?? ""
            ) {
                cluster?.latencies(of: $0, calls: calls) ?? []
            }
            table.print(tool)
            var status = ExitStatus.success
            if let cluster, source == nil {
                let steps = PlanSteps(plan, cluster, calls: calls, tool)
                if tool.has("apply") { status = try steps.carryOut() } else { steps.printAdvice() }
            }
            if tool.isJSON { tool.printJSON(document: ["rows": table.json]) }
            return status
        }
    }

    private static func watch(_ cluster: PlannedCluster, _ sample: inout MonitorSample, _ tool: Tool) throws {
        for member in cluster.survey.members where !member.isDirect {
            tool.warn("\(member.name) cannot be watched from here, so the plan may miss what only its clients do")
        }
        for member in cluster.survey.members where member.peers.contains(where: { $0.isPresent && !$0.isUp }) {
            tool.warn("\(member.name) lacks a link to a peer, so the latencies may be wrong: see a2 status")
        }
        try watch(
            cluster.watched.compactMap(\.endpoint), scanning: [cluster.session.connection.endpoint], &sample, tool)
        for member in cluster.session.members {
            if let conflicts = try cluster.session.ask(member, "A2.CONFLICTS") {
                sample.evidence.add(conflicts: conflicts)
            }
            // A node of release 0.12 refuses GROUPS.
            let groups = try? cluster.session.ask(member, "A2.CONFLICTS", "GROUPS")?.bytes
            groups?.withView { sample.evidence.workload.add(encoded: $0) }
        }
    }

    private static func watch(
        _ servers: [Endpoint], scanning scanned: [Endpoint], _ sample: inout MonitorSample, _ tool: Tool
    ) throws {
        let seconds = try tool.arguments.integer("watch", in: 0...86_400) ?? watchSecondsDefault
        if seconds > 0 {
            tool.note("watching the commands for \(seconds) s")
            if try !sample.read(servers, seconds: seconds) {
                tool.warn("MONITOR is refused, so the plan rests on key names and counted conflicts alone")
            } else if sample.evidence.calls.values.allSatisfy(\.isEmpty) {
                tool.warn("no client has used a key, so the plan may miss much: run it while the application is busy")
            }
        }
        for endpoint in scanned {
            try sample.evidence.scan(NodeAccess.connect(endpoint, tool: "plan"), databases: .whole)
        }
    }
}

/// The cluster for which a plan is made, as it is now.
struct PlannedCluster {
    let session: ClusterSession
    let survey: MemberSurvey
    let distances: RegionDistances
    /// The open keyspaces, each with its row of A2.KEYSPACE LIST. One that is still being adopted is planned again.
    let keyspaces: [(definition: KeyspaceDefinition, report: ReplyValue)]
    let deletionWins: [String]
    let ignoredConflicts: [String]
    /// The flags with which a pasted command reaches this cluster.
    let connectionFlags: String

    init(_ tool: Tool) throws {
        session = try ClusterSession(tool)
        survey = try MemberSurvey(session.connection.endpoint)
        distances = RegionDistances(survey.members)
        let connection = session.connection
        connectionFlags = connection.endpoint.connectionFlags(tool.arguments)
        keyspaces = (try connection.ask("A2.KEYSPACE", "LIST").elements ?? [])
            .filter { !["adopting", "creating"].contains($0["state"]?.text) }
            .map { report in
                var definition = KeyspaceDefinition(
                    name: report["name"]?.text ?? "", database: Int(clamping: report["db"]?.integer ?? 0),
                    prefix: report["prefix"]?.bytes ?? [])
                definition.isCache = report["cache"]?.integer == 1
                return (definition, report)
            }
        func words(of option: Option) throws -> [String] {
            try connection.setting(option.name)?.split(separator: " ").map(String.init) ?? []
        }
        deletionWins = try words(of: .deletionWins)
        ignoredConflicts = try words(of: .conflictsIgnore)
    }

    /// The members whose commands are read. `PlanEvidence.calls` counts by their indices.
    var watched: [SurveyedMember] { survey.members.filter { $0.isDirect && $0.endpoint != nil } }

    private func report(of row: Plan.Row) -> ReplyValue? { keyspaces.first { $0.definition == row.place }?.report }

    /// Where the keyspace's owner is, or else where it should be.
    func ownerRegion(of row: Plan.Row, calls: [WaitedKey: [Int: Int]]) -> String {
        if let owner = survey.members.first(where: { Int64($0.id) == report(of: row)?["owner"]?.integer }) {
            return owner.region
        }
        let regions = watched.map(\.region)
        var byRegion: [String: Int] = [:]
        for (stem, counts) in calls where row.place.covers(KeyspaceDefinition(stem)) {
            for (server, count) in counts { byRegion[regions[server], default: 0] += count }
        }
        return distances.bestOwnerRegion(callsByRegion: byRegion)
    }

    func latencies(of row: Plan.Row, calls: [WaitedKey: [Int: Int]]) -> [RegionDistances.Latency] {
        distances.latencies(
            of: row.home, ownerRegion: ownerRegion(of: row, calls: calls),
            commitsAcrossRegions: report(of: row).map { $0["commit-scope"]?.text == "global" })
    }
}
