/// `:status` and `a2 status`: a line for each node, and each incident with its next step.
import A2Base
import A2Health
import A2OS
import A2RESPClient

struct ViewStatus: ClusterView {
    let reading: ClusterReading
    /// Whether the exit status decides if a rolling restart may continue. If so, findings that are an application's
    /// fault do not make it negative.
    var isGate = false
    /// The name of the saved connection that leads to the node that was asked.
    var savedConnection: String?

    var asked: [NodeReading] { reading.nodes }

    var isNegative: Bool {
        !reading.isFullyReported || !reading.cuts.isEmpty
            || reading.health.findings.contains { $0.isProblem && !(isGate && $0.code.isOfApplication) }
    }

    private var findings: [Finding] { reading.findings }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        func number(_ title: String, rank: Int) -> ViewColumn { ViewColumn(title: title, isRight: true, rank: rank) }
        var table = ViewTable([
            ViewColumn(title: "NAME"), number("ID", rank: 5), ViewColumn(title: "REGION", rank: 6),
            ViewColumn(title: "ADDRESS", rank: 1), ViewColumn(title: "STATE", isWhole: true),
            ViewColumn(title: "PEERS", rank: 2), number("LAG", rank: 3), number("KEYS", rank: 4),
            number("CLIENTS", rank: 8), number("PARTITIONS", rank: 7), ViewColumn(title: "ZONE", rank: 9),
            number("MEMORY", rank: 10), ViewColumn(title: "VERSION", rank: 11),
        ])
        table.hidesEmptyColumns = true
        table.rows = reading.nodes.map(row)
        let name = reading.nodes.first(where: \.isAnswering).map { "Cluster '\($0.cluster)'" } ?? "The server"
        let verdict = reading.isHealthy ? [ViewLine(name + " is healthy.", .good)] : []
        // A link that has just broken has no finding yet.
        let cuts = findings.contains(where: \.code.isAboutLinks) ? [] : reading.cuts.map { $0.line(reading) }
        let remarks =
            cuts + reading.nodes.filter(\.condition.isSilent).compactMap(\.remark) + reading.relayRemarks
            + reading.unaddressedRemarks
        var hint = findings.first.map { [ViewLine("a2 help \($0.code) explains the first finding.", .dim)] } ?? []
        if reading.nodes.allSatisfy(\.condition.isSilent), let name = savedConnection {
            hint = [ViewLine("To ask another member with the same login: a2 status \(name) -h HOST -p PORT")]
        }
        return table.lines(style) + [.empty] + verdict.wrapped(style)
            + Incident.all(in: findings).flatMap { lines(of: $0, style) }
            + reading.loadRemarks.map { ViewLine("remark: " + $0) }.wrapped(style)
            + (remarks + hint).wrapped(style)
    }

    private func lines(of incident: Incident, _ style: ViewStyle) -> [ViewLine] {
        func indented(_ text: String, mark: String = "") -> [ViewLine] {
            var narrow = style
            narrow.width -= 2 + mark.count
            return [ViewLine(text)].wrapped(narrow).enumerated().map { place, line in
                ViewLine(
                    [ViewCell("  " + (place == 0 ? mark : String(repeating: " ", count: mark.count)))] + line.cells)
            }
        }
        let (head, effects) = incident.lines(nowUnixMilliseconds: SystemClock.wallMilliseconds)
        let (advice, command) = incident.cause.remedy
        let lines =
            [ViewLine(head, incident.tone)].wrapped(style) + effects.flatMap { indented($0, mark: "- ") }
            + indented("Next: " + advice + (command == nil ? "" : ":"))
        guard let command else { return lines }
        var line = ViewLine("    " + command, .strong)
        line.isCommand = true
        return lines + [line]
    }

    /// The node's client address as its peers know it, or else the address that was asked, which may be a less useful
    /// loopback address.
    private func address(of node: NodeReading) -> String {
        // A node that waits to join may have the id of a member.
        let isMember = !node.clusterID.isEmpty
        let known = reading.nodes.lazy.flatMap(\.peers).first { $0.id == node.id && !$0.clientAddress.isEmpty }
        return (isMember || node.condition.isSilent ? known?.clientAddress : nil) ?? node.address
    }

    private func row(_ node: NodeReading) -> [ViewCell] {
        let head = [node.id.map { "\($0)" } ?? "", node.region, address(of: node)]
        let cells = [ViewCell(node.label, .strong)] + head.map { ViewCell($0) } + [node.stateCell]
        guard !node.condition.isSilent else { return cells }
        let peers = node.peers.filter(\.isPresent)
        let figures = [
            peers.isEmpty ? "" : "\(peers.count(where: \.isUp)) of \(peers.count)",
            peers.compactMap(\.lagMilliseconds).max().map { ViewNumber.duration(milliseconds: max($0, 0)) } ?? "",
            ViewNumber.count(node.keys), ViewNumber.count(node.clients),
            node.isSpread ? "\(node.partitions.count)" : "",
            node.information["a2_zone"] ?? "", ViewNumber.bytes(node.usedBytes), node.version,
        ]
        return cells + figures.map { ViewCell($0) }
    }

    var json: JSONValue {
        let first = reading.nodes.first(where: \.isAnswering)
        return .view(
            "status",
            [
                "cluster": .text(first?.cluster), "cluster_id": .text(first?.clusterID),
                "healthy": .boolean(reading.isHealthy), "nodes": .list(reading.nodes.map(document)),
                "findings": .list(findings.map(\.json)), "remarks": .list(reading.health.remarks.map(\.json)),
            ])
    }

    private func document(_ node: NodeReading) -> JSONValue {
        let isKnown = !node.condition.isSilent
        func number(_ value: Int64) -> JSONValue { isKnown ? .integer(value) : .null }
        return .node(
            node,
            [
                "version": .text(isKnown ? node.version : nil), "region": .text(node.region),
                "linked_peers": .list(node.peers.filter(\.isUp).map { .text($0.name) }),
                "lag_ms": .number(node.peers.compactMap(\.lagMilliseconds).max()), "keys": number(node.keys),
                "partitions": number(Int64(node.partitions.count)), "clients": number(node.clients),
                "used_bytes": number(node.usedBytes), "uptime_seconds": number(node.uptimeSeconds),
            ])
    }
}
