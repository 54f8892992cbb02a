/// `a2 cluster status`: one line per member, and each finding with its next step.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

enum ClusterStatusVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        let nodes = try NodeAccess.operandOrNodes(tool.arguments)
        guard nodes.count == 1 else { throw tool.arguments.usage("cluster status takes one --node") }
        let endpoint = try NodeAccess.endpoint(nodes[0], tool.arguments)
        let deadline = SystemClock.monotonicMilliseconds + Int64(try tool.arguments.duration("wait")?.milliseconds ?? 0)
        while SystemClock.monotonicMilliseconds < deadline {
            do {
                let survey = try MemberSurvey(endpoint)
                if survey.health.isHealthy { return report(survey, tool) }
            } catch let error as ClientError where error.exitStatus == ExitStatus.network {
                // The node may be restarting.
            }
            MachineFacts.pause(milliseconds: 250)
        }
        return report(try MemberSurvey(endpoint), tool)
    }

    private static func report(_ survey: MemberSurvey, _ tool: Tool) -> Int32 {
        if tool.isJSON { printJSON(survey, tool) } else { printText(survey, tool) }
        return survey.health.isHealthy ? ExitStatus.success : ExitStatus.negative
    }

    private static func printText(_ survey: MemberSurvey, _ tool: Tool) {
        let health = survey.health
        func cell(_ number: Int?, _ unit: String = "") -> String { number.map { "\($0)\(unit)" } ?? "-" }
        let rows = survey.members.map { member -> [String] in
            let lag: Int64? = member.peers.compactMap(\.lagMilliseconds).max()
            let region = member.region.isEmpty ? "-" : member.region
            let links = member.info == nil ? "-" : "\(member.peers.count(where: \.isUp)) of \(member.peers.count)"
            let address = survey.address(of: member) ?? "-"
            let figures = [cell(lag.map { Int($0) }, " ms"), cell(member.keyCount), cell(member.clientCount)]
            return [member.name, cell(member.id), region, address, survey.state(of: member, health), links] + figures
                + (survey.first.isSpread ? [cell(member.partitionCount), member.info?["a2_zone"] ?? "-"] : [])
        }
        let heading =
            ["NAME", "ID", "REGION", "ADDRESS", "STATE", "PEERS", "LAG", "KEYS", "CLIENTS"]
            + (survey.first.isSpread ? ["PARTITIONS", "ZONE"] : [])
        tool.print(table: [heading] + rows)
        tool.print("")
        if health.isHealthy { tool.print("Cluster '\(survey.clusterName)' is healthy.") }
        for finding in health.findings { tool.print(finding.paragraph) }
    }

    private static func write(
        _ member: SurveyedMember, of survey: MemberSurvey, health: ClusterHealth, to json: inout JSONWriter
    ) {
        let lag: Int64? = member.peers.compactMap(\.lagMilliseconds).max()
        json.object { json in
            json.field("name", member.name)
            json.field("id", member.id)
            json.field("region", member.region)
            json.field("address", JSONValue.text(survey.address(of: member)))
            json.field("state", survey.state(of: member, health))
            json.field("answers", member.info != nil)
            json.field("version", JSONValue.text(member.info?["a2_version"]))
            json.array("linked-peers") { json in for peer in member.peers where peer.isUp { json.value(peer.name) } }
            json.field("lag-ms", JSONValue.number(lag))
            json.field("keys", member.keyCount.map { JSONValue.integer(Int64($0)) } ?? JSONValue.null)
            json.field("partitions", JSONValue.number(member.partitionCount.map { Int64($0) }))
            json.field("clients", member.clientCount.map { JSONValue.integer(Int64($0)) } ?? JSONValue.null)
        }
    }

    private static func printJSON(_ survey: MemberSurvey, _ tool: Tool) {
        let health = survey.health
        tool.printJSON { json in
            json.field("cluster", survey.clusterName)
            json.field("cluster-id", survey.clusterID)
            json.field("healthy", health.isHealthy)
            json.array("nodes") { json in
                for member in survey.members { write(member, of: survey, health: health, to: &json) }
            }
            json.field("findings", JSONValue.list(health.findings.map(\.json)))
        }
    }
}

extension MemberSurvey {
    /// The findings on a member, in one word.
    fileprivate func state(of member: SurveyedMember, _ health: ClusterHealth) -> String {
        guard let report = health.node(named: member.name) else { return hasLink(member) ? "unknown" : "unreachable" }
        if report.findings.contains(where: \.code.stopsWrites) { return "read-only" }
        if report.has(.notReady) { return "loading" }
        if report.has(.connectionsRefused) { return "refusing" }
        if report.has(.isolated) { return "isolated" }
        if health.findings.contains(where: { $0.code == .memberJoining && $0.subject == member.name }) {
            return "joining"
        }
        return report.findings.contains { $0.severity == .critical } ? "failing" : "up"
    }
}

extension Finding {
    /// Two lines.
    var paragraph: String {
        "\(severity.rawValue): \(summary(nowUnixMilliseconds: SystemClock.wallMilliseconds))\n  Next: \(nextStep)"
    }
}
