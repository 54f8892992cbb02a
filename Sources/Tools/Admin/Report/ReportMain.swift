/// `a2 report`: the state of all members in one archive, without secrets or values.
import A2Base
import A2DataTools
import A2Gzip
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

public enum ReportMain {
    /// INFO errorstats is left out, because a script can use a stored value as its error code, which would leak the
    /// value.
    private static let questions: KeyValuePairs<String, String> = [
        "report": "A2.REPORT", "peers": PeerReading.command, "history": "A2.HISTORY", "keyspaces": "A2.KEYSPACE LIST",
        "placement": "A2.PLACEMENT", "metrics": "A2.METRICS", "info-crdt": "INFO crdt",
        "info":
            "INFO server clients memory persistence stats replication a2 quotas strong placement tier cpu commandstats latencystats keyspace",
    ]
    private static let timeoutMilliseconds = 10_000

    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            guard let path = tool.value("output") else { throw arguments.usage("report needs -o FILE") }
            let survey = try survey(tool)
            var archive = TarArchive(unixSeconds: Int(SystemClock.wallMilliseconds / 1000))
            let gaps = survey.members.flatMap { collect(from: $0, survey, into: &archive) }
            var findings = survey.health.findings
            // The name of a key may be a session token.
            for index in findings.indices { findings[index].key = nil }
            let title =
                "Cluster '\(survey.clusterName)' at \(String(unixMilliseconds: SystemClock.wallMilliseconds)), "
                + "collected by a2 \(Version.number): \(survey.members.count) members, \(findings.count) findings"
            let paragraphs = findings.map { finding in
                let summary = finding.summary(nowUnixMilliseconds: SystemClock.wallMilliseconds)
                return finding.cause == nil
                    ? "\(finding.severity.rawValue): \(summary)\n  Next: \(finding.nextStep)" : "  - " + summary
            }
            archive.add(
                "a2-report/summary.txt", ([title] + paragraphs + gaps).map { $0 + "\n" }.joined())
            archive.add("a2-report/findings.json", JSONValue.list(findings.map(\.json)).indentedText)
            let isCompressed = path.hasSuffix(".gz") || path.hasSuffix(".tgz")
            guard let bytes = isCompressed ? Gzip.compressed(archive.bytes) : archive.bytes else {
                throw ToolFailure.refused("no memory to compress the report: choose a file name that ends in .tar")
            }
            try Files.replace(path, with: bytes, permissions: 0o600, isSecret: true)
            for gap in gaps { tool.warn(gap) }
            tool.note("wrote \(path). It has addresses and user names, and log lines may name keys")
            return ExitStatus.success
        }
    }

    /// From the first of the named nodes that answers.
    private static func survey(_ tool: Tool) throws -> MemberSurvey {
        let endpoints = try NodeAccess.operandOrNodes(tool.arguments).map {
            try NodeAccess.endpoint($0, tool.arguments)
        }
        for endpoint in endpoints.dropLast() {
            do { return try MemberSurvey(endpoint) } catch { tool.warn("\(error)") }
        }
        return try MemberSurvey(endpoints[endpoints.count - 1])
    }

    /// Adds the member's reports to the archive, and returns a line for each part that could not be collected.
    private static func collect(from member: SurveyedMember, _ survey: MemberSurvey, into archive: inout TarArchive)
        -> [String]
    {
        let safeName = member.name.prefix(40).map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "-" }
        let folder = "a2-report/\(member.id)-\(String(safeName))/"
        var gaps: [String] = []
        do {
            let ask = try route(to: member, survey)
            for (name, command) in questions {
                let reply = try ask(command.split(separator: " ").map(String.init))
                if let error = reply.errorText {
                    gaps.append("missing from \(member.name): \(name): \(error)")
                } else if name == "report" {
                    for part in ["settings", "log", "slowlog", "crash"] {
                        archive.add(folder + part + ".txt", reply[part]?.text ?? "")
                    }
                } else if let text = reply.text {
                    archive.add(folder + name + ".txt", text)
                } else {
                    var json = JSONWriter()
                    json.reply(reply)
                    archive.add(folder + name + ".json", json.bytes.view.string + "\n")
                }
            }
        } catch { gaps.append("missing from \(member.name): \(error)") }
        return gaps
    }

    /// Returns a function that runs a command on the member: directly, or by A2.RELAY through a peer if the tool cannot
    /// connect to it.
    private static func route(to member: SurveyedMember, _ survey: MemberSurvey) throws -> ([String]) throws ->
        ReplyValue
    {
        let gateway = survey.members.first { $0.isDirect && $0.peers.contains { $0.id == member.id && $0.isConnected } }
        guard let endpoint = (member.isDirect ? member : gateway)?.endpoint else {
            throw ToolFailure.unreachable("everything, because it answers neither clients nor peers")
        }
        let connection = try NodeAccess.connect(endpoint, tool: "report")
        return { words in
            let prefix = member.isDirect ? [] : ["A2.RELAY", "\(member.id)", "\(words.count)"]
            let reply = try connection.call(
                (prefix + words).map { Array($0.utf8) }, timeoutMilliseconds: timeoutMilliseconds)
            return prefix.isEmpty ? reply : reply.elements?.first ?? reply
        }
    }
}
