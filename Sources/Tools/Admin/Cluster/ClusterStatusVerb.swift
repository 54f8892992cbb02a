/// `a2 cluster status`: one line per member, and each problem with its next step.
import A2Base
import A2OS
import A2Options
import A2RESPClient
import A2ToolSupport

enum ClusterStatusVerb {
    static func run(_ tool: Tool) throws -> Int32 {
        let endpoint = try NodeAccess.endpoint(NodeAccess.onlyNode(tool.arguments), tool.arguments)
        let deadline = SystemClock.monotonicMilliseconds + Int64(try tool.arguments.duration("wait")?.milliseconds ?? 0)
        while SystemClock.monotonicMilliseconds < deadline {
            do {
                let health = ClusterHealth(try MemberSurvey(endpoint))
                if health.problems.isEmpty { return report(health, tool) }
            } catch let error as ClientError where error.exitStatus == ExitStatus.network {
                // The node may be restarting.
            }
            MachineFacts.pause(milliseconds: 250)
        }
        return report(ClusterHealth(try MemberSurvey(endpoint)), tool)
    }

    private static func report(_ health: ClusterHealth, _ tool: Tool) -> Int32 {
        let problems = health.problems
        if tool.isJSON { printJSON(health, tool) } else { printText(health, tool) }
        return problems.isEmpty ? ExitStatus.success : ExitStatus.negative
    }

    private static func printText(_ health: ClusterHealth, _ tool: Tool) {
        let survey = health.survey
        let problems = health.problems
        func cell(_ number: Int?, _ unit: String = "") -> String { number.map { "\($0)\(unit)" } ?? "-" }
        let rows = survey.members.map { member -> [String] in
            let lag: Int64? = member.peers.compactMap(\.lagMilliseconds).max()
            let region = member.region.isEmpty ? "-" : member.region
            let links = member.info == nil ? "-" : "\(member.peers.count(where: \.isUp)) of \(member.peers.count)"
            let address = survey.address(of: member) ?? "-"
            let figures = [cell(lag.map { Int($0) }, " ms"), cell(member.keyCount), cell(member.clientCount)]
            return [member.name, cell(member.id), region, address, health.state(of: member).rawValue, links] + figures
                + (survey.first.isSpread ? [cell(member.partitionCount), member.info?["a2_zone"] ?? "-"] : [])
        }
        let heading =
            ["NAME", "ID", "REGION", "ADDRESS", "STATE", "PEERS", "LAG", "KEYS", "CLIENTS"]
            + (survey.first.isSpread ? ["PARTITIONS", "ZONE"] : [])
        for line in PeersVerb.aligned([heading] + rows) { tool.print(line) }
        tool.print("")
        if problems.isEmpty { tool.print("Cluster '\(survey.clusterName)' is healthy.") }
        for problem in problems { tool.print(problem.text + (problem.next.map { "\n  Next: \($0)" } ?? "")) }
    }

    private static func write(_ member: SurveyedMember, _ health: ClusterHealth, _ json: inout JSONWriter) {
        let lag: Int64? = member.peers.compactMap(\.lagMilliseconds).max()
        json.object { json in
            json.field("name", member.name)
            json.field("id", member.id)
            json.field("region", member.region)
            json.field("address", JSONValue.text(health.survey.address(of: member)))
            json.field("state", health.state(of: member).rawValue)
            json.field("answers", member.info != nil)
            json.field("version", JSONValue.text(member.info?["a2_version"]))
            json.array("linked-peers") { json in for peer in member.peers where peer.isUp { json.value(peer.name) } }
            json.field("lag-ms", JSONValue.number(lag))
            json.field("keys", member.keyCount.map { JSONValue.integer(Int64($0)) } ?? JSONValue.null)
            json.field("partitions", JSONValue.number(member.partitionCount.map { Int64($0) }))
            json.field("clients", member.clientCount.map { JSONValue.integer(Int64($0)) } ?? JSONValue.null)
        }
    }

    private static func printJSON(_ health: ClusterHealth, _ tool: Tool) {
        let problems = health.problems.map { problem -> JSONValue in
            ["node": .text(problem.node), "text": .text(problem.text), "next": .text(problem.next)]
        }
        tool.printJSON { json in
            json.field("cluster", health.survey.clusterName)
            json.field("cluster-id", health.survey.clusterID)
            json.field("healthy", problems.isEmpty)
            json.array("nodes") { json in for member in health.survey.members { write(member, health, &json) } }
            json.field("problems", JSONValue.list(problems))
        }
    }
}

/// Judges a survey.
struct ClusterHealth {
    enum State: String {
        case up, joining, loading, isolated, unreachable
        case readOnly = "read-only"
    }

    struct Problem {
        let node: String
        let text: String
        var next: String?
    }

    let survey: MemberSurvey

    init(_ survey: MemberSurvey) { self.survey = survey }

    func state(of member: SurveyedMember) -> State {
        let isJoining = survey.reports(on: member).contains(where: \.isJoining)
        guard let info = member.info else { return !survey.hasLink(member) ? .unreachable : isJoining ? .joining : .up }
        if let gate = info["a2_write_gate"], !gate.isEmpty { return gate.hasPrefix("LOADING") ? .loading : .readOnly }
        // With every other member down, the fault is theirs.
        if !survey.hasLink(member), survey.unreachable.count < survey.members.count - 1 { return .isolated }
        return isJoining ? .joining : .up
    }

    var problems: [Problem] { survey.members.flatMap { problems(of: $0) + linkProblems(of: $0) } }

    private func problems(of member: SurveyedMember) -> [Problem] {
        let name = member.name
        let earlier = survey.members.filter { $0.id < member.id && $0.region == member.region }.compactMap(\.info)
        let reported = earlier.flatMap { NodePage($0, []).regionAlarms }
        let alarms = member.info.map { NodePage($0, []).alarms.filter { !reported.contains($0) } } ?? []
        var found = alarms.map { Problem(node: name, text: "\(name): \($0)") }
        if let moves = member.info?.integer("a2_moves"), moves > 0 {
            let purpose = member.info?["a2_draining"] == "1" ? " before it leaves" : ""
            found.append(Problem(node: name, text: "\(name) has \(moves) partitions to take or drop\(purpose)."))
        } else if member.info?["a2_plan_pending"] == "1" {
            found.append(Problem(node: name, text: "\(name) is about to follow a new plan for the partitions."))
        }
        if member.info?["a2_catching_up"] == "1" {
            found.append(
                Problem(node: name, text: "\(name) is fetching the writes that it missed, and is no home yet."))
        }
        found += member.keyspacesWithoutQuorum.map {
            Problem(
                node: name, text: "\(name) reaches no quorum of the strong keyspace \($0).",
                next: "bring its voters back. A2.KEYSPACE INFO \($0) lists them")
        }
        switch state(of: member) {
        case .unreachable:
            found.append(
                Problem(
                    node: name, text: "\(name) has answered neither peers nor clients\(survey.silence(of: member)).",
                    next: "start it. If its machine or disk is lost: a2 cluster replace \(name)"))
        case .isolated:
            let reason = member.peers.compactMap(\.reason).first.map { " A link has failed: \($0)." } ?? ""
            found.append(
                Problem(
                    node: name,
                    text: "\(name) is running but reaches no peer. It has \(survey.exposure(of: member)).\(reason)",
                    next: "repair the network, and do not remove the node. See: a2 help partition"))
        case .joining: found.append(Problem(node: name, text: "\(name) is joining: not every member counts it yet."))
        case .up, .loading, .readOnly: break
        }
        return found
    }

    /// Links that the state of neither end explains. Each pair is reported once.
    private func linkProblems(of member: SurveyedMember) -> [Problem] {
        guard survey.hasLink(member) else { return [] }
        return member.peers.compactMap { peer in
            guard let other = survey.members.first(where: { $0.id == peer.id }), survey.hasLink(other) else {
                return nil
            }
            if peer.isUp, peer.isSyncing {
                return Problem(node: member.name, text: "\(member.name) is catching up with \(other.name).")
            }
            let isReportedThere = other.id < member.id && other.peers.contains { $0.id == member.id && !$0.isUp }
            guard !peer.isUp, !isReportedThere else { return nil }
            let reason = peer.reason ?? other.peers.last { $0.id == member.id }?.reason
            return Problem(
                node: member.name,
                text: "The link between \(member.name) and \(other.name) is down" + (reason.map { ": \($0)" } ?? "")
                    + ".",
                next: "check the network between their peer ports. See: a2 help partition")
        }
    }
}
