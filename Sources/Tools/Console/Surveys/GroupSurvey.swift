/// `:groups KEY`: a stream's consumer groups and each consumer's pending entries. Nodes that agree share a row, so a
/// region with unreplicated deliveries gets its own.
import A2Base
import A2OS

final class GroupSurvey: Survey {
    private struct Position: Hashable {
        let group: [UInt8]
        /// Nil: the group as a whole.
        let consumer: [UInt8]?
        let pending: Int64
        let undelivered: Int64?
        let oldest: String?
        let deliveredMilliseconds: Int64?
        let deliveries: Int64?

        init(_ reply: ClusterReply, in group: ClusterReply?) {
            self.group = (group ?? reply)["name"]?.bytes ?? []
            consumer = group == nil ? nil : reply["name"]?.bytes
            pending = reply.amount("pel-count")
            undelivered = reply.number("lag")
            let first = reply["pending"]?.elements?.first?.elements ?? []
            oldest = first.first?.text
            deliveredMilliseconds = first.dropLast().last?.amount
            deliveries = first.last?.amount
        }

        var order: [UInt8] { group + [0] + (consumer.map { [0] + $0 } ?? []) }
    }

    private let key: [UInt8]
    private var found: [String: ClusterReply] = [:]

    init(key: [UInt8]) { self.key = key }

    func requests(to node: NodeReading) -> [[[UInt8]]] { [request("XINFO STREAM", key) + request("FULL COUNT 1")] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        if Redirection(replies[0].value) == nil { found[node.address] = try replies[0].checked() }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        var knowing: [Position: [String]] = [:]
        for (node, stream) in reading.paired(with: found) {
            for group in stream["groups"]?.elements ?? [] {
                let consumers = (group["consumers"]?.elements ?? []).map { Position($0, in: group) }
                for position in [Position(group, in: nil)] + consumers {
                    knowing[position, default: []].append(node.label)
                }
            }
        }
        let sorted = knowing.sorted {
            $0.key.order == $1.key.order
                ? $0.value[0] < $1.value[0] : $0.key.order.lexicographicallyPrecedes($1.key.order)
        }
        let length = found.values.map { $0.amount("length") }.max() ?? 0
        return ViewList(
            name: "groups",
            summary: found.isEmpty
                ? "no node shows such a stream"
                : "\(ViewNumber.count(Set(knowing.keys.map(\.group)).count, "group")) on a stream of length \(length)",
            columns: [
                ViewColumn(title: "GROUP/CONSUMER", sufficientWidth: 16),
                ViewColumn(title: "UNREAD", isRight: true, rank: 2), ViewColumn(title: "PENDING", isRight: true),
                ViewColumn(title: "OLDEST", rank: 4), ViewColumn(title: "HELD FOR", isRight: true, rank: 1),
                ViewColumn(title: "TRIES", isRight: true, rank: 3), ViewColumn(title: "ONLY ON"),
            ], rows: sorted.map { row($0.key, $0.value) }, facts: ["key": .bytes(key), "length": .integer(length)],
            isMissing: found.isEmpty)
    }

    private func row(_ position: Position, _ nodes: [String]) -> ViewList.Row {
        let held = position.deliveredMilliseconds.map { max(SystemClock.wallMilliseconds - $0, 0) }
        let texts: [String?] = [
            position.undelivered.map { "\($0)" }, "\(position.pending)", position.oldest,
            held.map(ViewNumber.duration(milliseconds:)),
            position.deliveries.map { "\($0)" },
        ]
        let name =
            position.consumer.map { ViewCell("  " + ViewText.key($0), .name) }
            ?? ViewCell(ViewText.key(position.group), .strong)
        return ViewList.Row(
            cells: [name] + texts.map { ViewCell($0 ?? "") } + [
                ViewCell(nodes.count < found.count ? nodes.joined(separator: " ") : "", .warning)
            ],
            json: [
                "group": .bytes(position.group), "consumer": position.consumer.map(JSONValue.bytes) ?? .null,
                "unread": .number(position.undelivered),
                "pending": .integer(position.pending), "oldest_id": .text(position.oldest), "held_ms": .number(held),
                "deliveries": .number(position.deliveries), "nodes": .list(nodes.map { .text($0) }),
            ])
    }
}
