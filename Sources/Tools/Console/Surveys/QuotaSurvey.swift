/// `:quota KEY`: each node's share of a quota, and how much of it is free, which only that node knows.
import A2Base

final class QuotaSurvey: Survey {
    private let key: [UInt8]
    private var found: [String: ClusterReply] = [:]

    init(key: [UInt8]) { self.key = key }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        node.condition.isForeign ? [] : [request("QUOTAGET", key) + request("DETAILS")]
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        if try replies[0].checked()["kind"] != nil { found[node.address] = replies[0] }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let nodes = reading.paired(with: found)
        // On spread data every node relays the reply of the key's home, so only the ledger tells the holders apart.
        let direct = reading.isSpread ? [] : nodes
        let others = (nodes.first?.found["owners"]?.elements ?? []).filter { owner in
            !direct.contains { $0.node.id.map { Int64($0) } == owner.number("node") }
        }
        return ViewList(
            name: "quota", summary: nodes.first.map { summary($0.found) } ?? "no node shows such a quota",
            columns: [ViewColumn(title: "NODE")]
                + ["HOLDS", "FREE", "RESTING"].map { ViewColumn(title: $0, isRight: true) }
                + [ViewColumn(title: "NEXT IN", isRight: true, rank: 1), ViewColumn(title: "STATE")],
            rows: direct.map { row($0.node, $0.found) } + others.map { row(ofOwner: $0, reading) },
            facts: ["key": .bytes(key), "remaining": .number(nodes.first?.found.number("remaining"))],
            isMissing: nodes.isEmpty)
    }

    private func summary(_ quota: ClusterReply) -> String {
        let kind = quota["kind"]?.text ?? ""
        let state = quota.text("state")
        let lost = quota.amount("written-off")
        let window = kind == "budget" ? "" : " in " + ViewNumber.duration(milliseconds: quota.amount("window-ms"))
        return
            "\(quota.amount("remaining")) left of \(quota.amount("limit"))\(window); \(kind), \(quota["mode"]?.text ?? "")"
            + (lost > 0 ? "; \(lost) written off" : "") + (state == "ok" ? "" : "; \(state)")
    }

    private func row(_ node: NodeReading, _ quota: ClusterReply) -> ViewList.Row {
        row(
            node.label, held: quota.amount("holds"), free: quota.amount("here"), resting: quota.amount("resting"),
            retryMilliseconds: quota.amount("retry-ms"), state: quota.text("state"))
    }

    /// The row of a node that has not given its own figures, from another node's ledger.
    private func row(ofOwner owner: ClusterReply, _ reading: ClusterReading) -> ViewList.Row {
        let held = Int64(owner.text("tokens").prefix { $0 != "." }).map { min(max($0, 0), 1 << 44) } ?? 0
        let isUp = reading.nodes.contains { $0.isAnswering && $0.id.map { Int64($0) } == owner.number("node") }
        return row(
            reading.label(ofReplica: owner.text("node")), held: held,
            free: isUp ? max(held - owner.amount("resting"), 0) : 0, resting: owner.amount("resting"),
            retryMilliseconds: 0, state: isUp ? "up" : "unreachable")
    }

    private func row(
        _ label: String, held: Int64, free: Int64, resting: Int64, retryMilliseconds retry: Int64, state: String
    ) -> ViewList.Row {
        ViewList.Row(
            cells: [ViewCell(label, .name)] + [held, free, resting].map { ViewCell("\($0)") }
                + [
                    ViewCell(retry > 0 ? ViewNumber.duration(milliseconds: retry) : ""),
                    ViewCell(state, ["ok", "up"].contains(state) ? .dim : .warning),
                ],
            json: [
                "node": .text(label), "holds": .integer(held), "free": .integer(free),
                "resting": .integer(resting), "state": .text(state),
            ])
    }
}
