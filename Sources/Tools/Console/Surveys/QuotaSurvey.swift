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
        return ViewList(
            name: "quota", summary: nodes.first.map { summary($0.found) } ?? "no node shows such a quota",
            columns: [ViewColumn(title: "NODE")]
                + ["HOLDS", "FREE", "RESTING"].map { ViewColumn(title: $0, isRight: true) }
                + [ViewColumn(title: "NEXT IN", isRight: true, rank: 1), ViewColumn(title: "STATE")],
            rows: nodes.map { row($0.node, $0.found) },
            facts: ["key": .bytes(key), "remaining": .number(nodes.first?.found.number("remaining"))],
            isMissing: nodes.isEmpty)
    }

    private func summary(_ quota: ClusterReply) -> String {
        let kind = quota["kind"]?.text ?? ""
        let lost = quota.amount("written-off")
        let window = kind == "budget" ? "" : " in " + ViewNumber.duration(milliseconds: quota.amount("window-ms"))
        return
            "\(quota.amount("remaining")) left of \(quota.amount("limit"))\(window); \(kind), \(quota["mode"]?.text ?? "")"
            + (lost > 0 ? "; \(lost) written off" : "")
    }

    private func row(_ node: NodeReading, _ quota: ClusterReply) -> ViewList.Row {
        let held = quota.amount("holds")
        let free = quota.amount("here")
        let resting = quota.amount("resting")
        let state = quota["state"]?.text ?? ""
        let retry = quota.amount("retry-ms")
        return ViewList.Row(
            cells: [ViewCell(node.label, .name)] + [held, free, resting].map { ViewCell("\($0)") }
                + [
                    ViewCell(retry > 0 ? ViewNumber.duration(milliseconds: retry) : ""),
                    ViewCell(state, state == "ok" ? .dim : .warning),
                ],
            json: [
                "node": .text(node.label), "holds": .integer(held), "free": .integer(free),
                "resting": .integer(resting), "state": .text(state),
            ])
    }
}
