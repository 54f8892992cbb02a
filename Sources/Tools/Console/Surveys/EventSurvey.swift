/// `:events` and `:slow`: the merged event logs and slow logs of all nodes.
import A2Base
import A2OS
import A2RESPClient

/// An entry of SLOWLOG GET.
private struct SlowCommand {
    let unixMilliseconds: Int64
    let microseconds: Int64
    let words: String
    let client: String

    init?(_ reply: ClusterReply) {
        guard let parts = reply.elements, parts.count >= 4 else { return nil }
        unixMilliseconds = parts[1].amount * 1000
        microseconds = parts[2].amount
        words = (parts[3].elements ?? []).map { ViewText.key($0.bytes ?? []) }.joined(separator: " ")
        client = parts[4...].prefix(2).compactMap(\.text).joined(separator: " ").trimmingBlanks
    }

    /// Whether a console has issued this command itself, for its views or its command catalog.
    var isOfConsole: Bool {
        client.hasSuffix(ClusterLink.clientName)
            || client.hasSuffix(ConsoleSession.clientName) && words.hasPrefix("COMMAND")
    }

    var took: String {
        microseconds < 1000 ? "\(microseconds) us" : ViewNumber.duration(milliseconds: microseconds / 1000)
    }
}

final class SlowSurvey: Survey {
    fileprivate let sinceMilliseconds: Int64
    fileprivate var found: [String: [SlowCommand]] = [:]

    init(sinceMilliseconds: Int64 = 0) { self.sinceMilliseconds = sinceMilliseconds }

    func requests(to node: NodeReading) -> [[[UInt8]]] { [request("SLOWLOG GET 128")] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        // The slow log has one-second resolution, so an entry is kept if any part of its second is in the range.
        found[node.address] = (try replies[0].checked().elements ?? []).compactMap(SlowCommand.init).filter {
            $0.unixMilliseconds + 999 >= sinceMilliseconds
        }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let all = reading.paired(with: found).flatMap { node, found in found.map { (node: node, slow: $0) } }
        let rows = all.sorted { $0.slow.microseconds > $1.slow.microseconds }.map { node, slow in
            ViewList.Row(
                cells: [
                    ViewCell(slow.took),
                    ViewCell(
                        ViewNumber.time(unixMilliseconds: slow.unixMilliseconds, now: SystemClock.wallMilliseconds),
                        .dim),
                    reading.nameCell(node), ViewCell(slow.words), ViewCell(slow.client),
                ],
                json: [
                    "node": .text(node.label), "unix_ms": .integer(slow.unixMilliseconds),
                    "microseconds": .integer(slow.microseconds),
                    "command": .text(slow.words), "client": .text(slow.client),
                ])
        }
        return ViewList(
            name: "slow", summary: ViewNumber.count(rows.count, "command") + " beyond slowlog-log-slower-than",
            columns: [
                ViewColumn(title: "TOOK", isRight: true), ViewColumn(title: "UTC", isWhole: true),
                ViewColumn(title: "NODE", isWhole: true),
                ViewColumn(title: "COMMAND", sufficientWidth: 24),
                ViewColumn(title: "CLIENT", rank: 1, sufficientWidth: 21),
            ], rows: rows)
    }
}

/// The recent log lines of all nodes. They stay when their node goes down or starts again.
final class NodeLogs {
    private let sinceMilliseconds: Int64
    /// Each node's events by its address, oldest first.
    private(set) var found: [String: [NodeEvent]] = [:]
    /// Changes whenever `found` does.
    private(set) var revision = 0

    private static let eventsMax = 1000

    init(sinceMilliseconds: Int64 = 0) { self.sinceMilliseconds = sinceMilliseconds }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        node.isAnswering
            ? [request("A2.EVENTS \(found[node.address]?.last?.unixMilliseconds ?? sinceMilliseconds)")] : []
    }

    func take(_ reply: ClusterReply, from node: NodeReading) throws(SurveyFailure) {
        let entries = try reply.checked().elements ?? []
        let known = found[node.address] ?? []
        // The reply repeats the events of the last millisecond that is already known.
        let first = entries.map { $0.amount("unix-ms") }.min() ?? .max
        let repeated = known.reversed().prefix { $0.unixMilliseconds >= first }.count
        guard entries.count != repeated else { return }
        let new = entries.map {
            NodeEvent(
                unixMilliseconds: $0.amount("unix-ms"), level: $0.text("level"), text: $0.text("text"),
                shortText: Self.shortened($0.text("text"), node.peers))
        }
        found[node.address] = Array((known.dropLast(repeated) + new).suffix(Self.eventsMax))
        revision += 1
    }

    /// In time order.
    func merged(_ reading: ClusterReading) -> [(node: NodeReading, event: NodeEvent)] {
        let all = reading.nodes.indices.flatMap { place in
            (found[reading.nodes[place].address] ?? []).map { (place, $0) }
        }
        return all.sorted { $0.1.unixMilliseconds < $1.1.unixMilliseconds }.map { (reading.nodes[$0], $1) }
    }

    /// Replaces each peer's full description, such as "node 2 (node-2 in us, 10.0.0.2:7379)", by its name. The
    /// description would fill half of a row.
    private static func shortened(_ text: String, _ peers: [PeerReading]) -> String {
        peers.filter { !$0.name.isEmpty }.reduce(text) { text, peer in
            guard let name = text.firstRange(of: "node \(peer.id) (\(peer.name)"),
                let end = text[name.upperBound...].firstIndex(of: ")")
            else { return text }
            return text[..<name.lowerBound] + peer.name + text[end...].dropFirst()
        }
    }
}

final class EventSurvey: Survey {
    private let slow: SlowSurvey
    private let logs: NodeLogs

    init(sinceMilliseconds: Int64 = 0) {
        slow = SlowSurvey(sinceMilliseconds: sinceMilliseconds)
        logs = NodeLogs(sinceMilliseconds: sinceMilliseconds)
    }

    func requests(to node: NodeReading) -> [[[UInt8]]] { slow.requests(to: node) + logs.requests(to: node) }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        _ = try slow.take(replies, from: node)
        if replies.count > 1 { try logs.take(replies[1], from: node) }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let all = reading.nodes.flatMap { node in
            let slow = (slow.found[node.address] ?? []).reversed().filter { !$0.isOfConsole }.map {
                let words = ViewText.cut($0.words, to: 60, isUnicode: style.isUnicode)
                return NodeEvent(
                    unixMilliseconds: $0.unixMilliseconds, level: "slow",
                    text: "slow: \(words), \($0.took), \($0.client)")
            }
            return ((logs.found[node.address] ?? []) + slow).map { (node: node.label, event: $0) }
        }
        let now = SystemClock.wallMilliseconds
        let rows = all.sorted { $0.event.unixMilliseconds < $1.event.unixMilliseconds }.reversed().map { node, event in
            ViewList.Row(
                cells: [
                    ViewCell(
                        ViewNumber.time(unixMilliseconds: event.unixMilliseconds, now: now),
                        event.level == "warning" ? .warning : .dim),
                    ViewCell(reading.nodes.count > 1 ? node : ""),
                    ViewCell(event.shortText ?? event.text, event.level == "error" ? .bad : .plain),
                ],
                json: [
                    "node": .text(node), "unix_ms": .integer(event.unixMilliseconds), "level": .text(event.level),
                    "text": .text(event.text),
                ])
        }
        return ViewList(
            name: "events", summary: ViewNumber.count(rows.count, "event"),
            columns: [
                ViewColumn(title: "UTC", isWhole: true), ViewColumn(title: "NODE", isWhole: true),
                ViewColumn(title: "EVENT"),
            ],
            rows: rows, notes: reading.foreignVersion.map { ["\($0) reports only slow commands"] } ?? [], isLog: true)
    }
}

extension ClusterReading {
    /// The version of a server other than a2.
    var foreignVersion: String? { nodes.first(where: \.condition.isForeign)?.version }
}
