/// `:events --audit`: the merged audit logs of all nodes.
import A2Base
import A2OS

final class AuditSurvey: Survey {
    private let sinceMilliseconds: Int64
    private var found: [String: [ClusterReply]] = [:]

    init(sinceMilliseconds: Int64) { self.sinceMilliseconds = sinceMilliseconds }

    func requests(to node: NodeReading) -> [[[UInt8]]] { [request("A2.AUDIT \(sinceMilliseconds)")] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        found[node.address] = try replies[0].checked().elements ?? []
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let all = reading.paired(with: found).flatMap { node, entries in entries.map { (node: node, entry: $0) } }
        let now = SystemClock.wallMilliseconds
        let rows = all.sorted { $0.entry.amount("unix-ms") < $1.entry.amount("unix-ms") }.reversed().map {
            node, entry in
            let count = entry.amount("count")
            return ViewList.Row(
                cells: [
                    ViewCell(ViewNumber.time(unixMilliseconds: entry.amount("unix-ms"), now: now), .dim),
                    reading.nameCell(node), ViewCell(ControlCharacters.escaped(entry.text("user"))),
                    ViewCell(entry.text("address")),
                    ViewCell(entry.text("outcome"), entry.text("outcome") == "accepted" ? .plain : .warning),
                    ViewCell(ControlCharacters.escaped(entry.text("command")) + (count > 1 ? " (\(count) times)" : "")),
                ],
                json: [
                    "node": .text(node.label), "unix_ms": .integer(entry.amount("unix-ms")),
                    "user": .text(entry.text("user")), "address": .text(entry.text("address")),
                    "outcome": .text(entry.text("outcome")), "command": .text(entry.text("command")),
                    "count": .integer(count),
                ])
        }
        let columns = ["UTC", "NODE", "USER", "ADDRESS", "OUTCOME"].map { ViewColumn(title: $0, isWhole: true) }
        return ViewList(
            name: "audit", summary: ViewNumber.count(rows.count, "action"),
            columns: columns + [ViewColumn(title: "COMMAND")], rows: rows, isLog: true)
    }
}
