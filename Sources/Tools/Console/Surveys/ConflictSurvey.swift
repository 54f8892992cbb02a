/// `:conflicts`: the sum of all nodes' conflicts by key prefix, and the latest of each.
import A2Base

final class ConflictSurvey: Survey {
    private struct Row {
        let reply: ClusterReply
        /// The address and name of each client of the samples that is still connected, by id.
        var clients: [Int64: String] = [:]

        var samples: [ClusterReply] { reply["samples"]?.elements ?? [] }
        /// A node of release 0.12 names a cure instead.
        var isHarmful: Bool { reply.amount("harmful") > 0 || !reply.text("cure").isEmpty }
        var identity: String { "\(reply.amount("db")) \(reply.text("prefix")) \(reply.text("kind"))" }
    }

    private var found: [String: [Row]] = [:]
    /// The clients that each node is asked about next.
    private var wantedClients: [String: [Int64]] = [:]

    private static let examplesMax = 8
    private static let advice = "a2 plan says which keys belong in a strong keyspace, and what that costs."

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        guard node.isAnswering else { return [] }
        guard let ids = wantedClients[node.address] else { return [request("A2.CONFLICTS")] }
        return [request("CLIENT LIST ID " + ids.map { "\($0)" }.joined(separator: " "))]
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        guard wantedClients.removeValue(forKey: node.address) != nil else {
            let rows = (try replies[0].checked().elements ?? []).map { Row(reply: $0) }
            let ids = Set(rows.flatMap(\.samples).map { $0.amount("client") }).subtracting([0])
            found[node.address] = rows
            wantedClients[node.address] = ids.isEmpty ? nil : ids.sorted()
            return ids.isEmpty ? nil : 0
        }
        var clients: [Int64: String] = [:]
        for line in String(decoding: replies[0].bytes ?? [], as: UTF8.self).split(separator: "\n") {
            func field(_ name: String) -> Substring {
                line.split(separator: " ").first { $0.hasPrefix(name) }?.dropFirst(name.count) ?? ""
            }
            guard let id = Int64(field("id=")) else { continue }
            clients[id] = ViewText.plain(
                [field("addr="), field("name=")].filter { !$0.isEmpty }.joined(separator: " "))
        }
        found[node.address] = found[node.address]?.map { Row(reply: $0.reply, clients: clients) }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        func rank(_ rows: [Row]) -> (Int, Int64, String) {
            (
                ["overwritten", "limit"].contains(rows[0].reply.text("kind")) ? 1 : 0, -sum("count", of: rows),
                rows[0].identity
            )
        }
        let answers = reading.paired(with: found)
        let all = answers.flatMap(\.found)
        let groups = Dictionary(grouping: all, by: \.identity).values.sorted { rank($0) < rank($1) }
        let unchecked = reading.nodes.reduce(0) {
            $0 + Int(clamping: $1.number("a2_conflicts_unchecked") & 0xFFFF_FFFF)
        }
        let doubt = unchecked > 0 ? "; \(ViewNumber.count(unchecked, "claim")) could not be checked" : ""
        let total = ViewNumber.count(Int(sum("count", of: all)), "conflict")
        return ViewList(
            name: "conflicts",
            summary: answers.isEmpty
                ? "no a2 node has answered"
                : (all.isEmpty ? "no conflicts" : "\(total), \(sum("last-hour", of: all)) in the last hour") + doubt,
            columns: [
                ViewColumn(title: "PREFIX", sufficientWidth: 24), ViewColumn(title: "DB", isRight: true),
                ViewColumn(title: "KIND"),
                ViewColumn(title: "COUNT", isRight: true), ViewColumn(title: "LAST HOUR", isRight: true),
            ], rows: groups.map(row),
            notes: groups.prefix(Self.examplesMax).flatMap { example(of: $0, reading) }
                + (all.contains(where: \.isHarmful) ? [Self.advice] : []),
            isMissing: answers.isEmpty)
    }

    private func sum(_ name: String, of rows: [Row]) -> Int64 { rows.reduce(0) { $0 + $1.reply.amount(name) } }

    private func row(_ rows: [Row]) -> ViewList.Row {
        let reply = rows[0].reply
        let prefix = reply["prefix"]?.bytes ?? []
        let meanings = [
            "granted": "granted twice", "taken": "taken twice", "lost": "lost update",
            "limit": "may have passed a limit",
        ]
        let samples: [JSONValue] = rows.flatMap { row in
            row.samples.map { sample in
                func bytes(_ name: String) -> JSONValue { sample[name]?.bytes.map { .bytes($0) } ?? .null }
                return [
                    "key": bytes("key"), "element": bytes("element"), "value": bytes("value"),
                    "rival_value": bytes("rival-value"),
                    "node": .integer(sample.amount("node")), "rival_node": .integer(sample.amount("rival-node")),
                    "time_ms": .number(sample.number("time-ms")),
                    "rival_time_ms": .number(sample.number("rival-time-ms")),
                    "client": row.clients[sample.amount("client")].map { .text($0) } ?? .null,
                ]
            }
        }
        return ViewList.Row(
            cells: [
                ViewCell(ViewText.key(prefix), .name), ViewCell("\(reply.amount("db"))"),
                ViewCell(
                    meanings[reply.text("kind")] ?? reply.text("kind"),
                    rows.contains(where: \.isHarmful) ? .warning : .dim),
                ViewCell("\(sum("count", of: rows))"), ViewCell("\(sum("last-hour", of: rows))"),
            ],
            json: [
                "prefix": .bytes(prefix), "db": .integer(reply.amount("db")), "kind": .text(reply.text("kind")),
                "count": .integer(sum("count", of: rows)), "last_hour": .integer(sum("last-hour", of: rows)),
                "harmful": .boolean(rows.contains(where: \.isHarmful)), "samples": .list(samples),
            ])
    }

    private func example(of rows: [Row], _ reading: ClusterReading) -> [String] {
        guard
            let row = rows.max(by: {
                ($0.samples.first?.amount("time-ms") ?? 0) < ($1.samples.first?.amount("time-ms") ?? 0)
            }),
            let sample = row.samples.first
        else { return [] }
        func side(_ prefix: String) -> String {
            (sample[prefix + "value"]?.bytes.map { "\"\(ViewText.key($0))\" " } ?? "")
                + "on " + reading.label(ofReplica: "\(sample.amount(prefix + "node"))")
        }
        let name = ["key", "element"].compactMap { sample[$0]?.bytes.map { ViewText.key(Array($0.prefix(60))) } }
            .joined(separator: " ")
        let gap = ViewNumber.duration(milliseconds: sample.amount("time-ms") - sample.amount("rival-time-ms"))
        let client = row.clients[sample.amount("client")].map { " by " + $0 } ?? ""
        return ["\(name): \(side("rival-")), and \(gap) later \(side(""))\(client)"]
    }
}
