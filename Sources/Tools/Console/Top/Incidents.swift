/// Folds the log lines about failing and returning links into incidents: one network partition makes about twenty.
import A2Base
import A2OS
import A2RESPClient

/// A line of a node's log.
struct NodeEvent {
    let unixMilliseconds: Int64
    let level: String
    let text: String
    /// `text` with the peers named as in the views.
    var shortText: String?
}

struct LinkIncident: Equatable {
    /// The ids of the two nodes of a link, the lower first.
    struct Pair: Hashable {
        let low: Int
        let high: Int

        init(_ one: Int, _ other: Int) {
            low = min(one, other)
            high = max(one, other)
        }
    }

    let startMilliseconds: Int64
    /// The latest loss or return of a link.
    var changeMilliseconds: Int64
    var pairs: Set<Pair> = []
    /// The links that have not returned.
    var broken: Set<Pair> = []
    var eventCount = 0
    /// The most specific cause that the events have given so far.
    var cause = ""
    fileprivate var causeRank = -1

    /// The node at one end of all links, and the other ends. Nil if there is no such node.
    var sides: (node: Int, others: [Int])? {
        let ids = Set(pairs.flatMap { [$0.low, $0.high] }).sorted()
        let node = ids.first { id in pairs.allSatisfy { $0.low == id || $0.high == id } }
        return node.map { node in (node, ids.filter { $0 != node }) }
    }
}

struct IncidentLog {
    private(set) var incidents: [LinkIncident] = []
    /// The warnings and errors that are not about links.
    private(set) var others: [(node: String, event: NodeEvent)] = []

    private enum LinkChange {
        /// Of several causes, the one with the highest rank explains the others.
        case lost(cause: String, rank: Int)
        case returned
        /// A retry, a change of health or a resync, which belongs to the incident around it.
        case consequence

        init?(_ text: String, on node: String) {
            func part(after mark: String) -> String {
                let rest = text.firstRange(of: mark).map { text[$0.upperBound...] } ?? ""
                return String(rest[..<(rest.firstRange(of: ". If ")?.lowerBound ?? rest.endIndex)])
            }
            if text.hasPrefix("A2.LINK disabled") {
                self = .lost(cause: "A2.LINK BLOCK on \(node)", rank: 2)
            } else if text.hasPrefix("no data from") {
                self = .lost(cause: "no data arrived, because of the network or a stalled node", rank: 1)
            } else if text.hasPrefix("lost the link") {
                self = .lost(cause: part(after: "waiting to reconnect: "), rank: 0)
            } else if text.hasPrefix("linked ") {
                self = .returned
            } else if Self.consequences.contains(where: { text.contains($0) }) {
                self = .consequence
            } else {
                return nil
            }
        }

        private static let consequences = [
            "cannot reach the peer", " (was ", "a peer suspected", "A2.LINK", "is behind the backlog",
            "needs a full resync",
        ]
    }

    /// Events this close belong to one incident: nodes notice a failure, and its end, within the timeout of their
    /// links.
    private static let nearMilliseconds: Int64 = 10_000

    /// `events` is in time order.
    init(_ events: [(node: NodeReading, event: NodeEvent)]) {
        for (node, event) in events {
            guard let id = node.id, let change = LinkChange(event.text, on: node.label) else {
                if event.level != "notice" { others.append((node.label, event)) }
                continue
            }
            add(
                change, Self.peer(in: event.text, of: node).map { LinkIncident.Pair(id, $0) },
                at: event.unixMilliseconds)
        }
    }

    private static func peer(in text: String, of node: NodeReading) -> Int? {
        text.ranges(of: "node ").lazy.compactMap { Int(text[$0.upperBound...].prefix(while: \.isNumber)) }
            .first { $0 != node.id } ?? node.peers.first { !$0.address.isEmpty && text.contains($0.address) }?.id
    }

    private mutating func add(_ change: LinkChange, _ pair: LinkIncident.Pair?, at time: Int64) {
        var index = incidents.lastIndex { incident in
            let isActive = !incident.broken.isEmpty || time - incident.changeMilliseconds <= Self.nearMilliseconds
            return isActive && pair.map(incident.pairs.contains) != false
        }
        if case .lost = change, pair != nil, index == nil {
            if incidents.last.map({ $0.broken.isEmpty || time - $0.startMilliseconds > Self.nearMilliseconds }) != false
            {
                incidents.append(LinkIncident(startMilliseconds: time, changeMilliseconds: time))
            }
            index = incidents.count - 1
        }
        // Ignores an event outside any incident, because nodes also log retries and new links when they start.
        guard let index else { return }
        incidents[index].eventCount += 1
        guard let pair else { return }
        switch change {
        case .lost(let cause, let rank):
            incidents[index].pairs.insert(pair)
            incidents[index].broken.insert(pair)
            incidents[index].changeMilliseconds = time
            if rank > incidents[index].causeRank {
                incidents[index].cause = cause
                incidents[index].causeRank = rank
            }
        case .returned: if incidents[index].broken.remove(pair) != nil { incidents[index].changeMilliseconds = time }
        case .consequence: break
        }
    }
}

extension LinkIncident {
    /// "node-3 had no link with node-1 and node-2 for 43.0 s: it restarted (20 events)".
    func summary(_ reading: ClusterReading, unixMilliseconds now: Int64) -> (text: String, isOpen: Bool) {
        func node(_ id: Int) -> NodeReading? { reading.nodes.first { $0.id == id } }
        func label(_ id: Int) -> String { node(id)?.label ?? "node \(id)" }
        // The incident is open while a broken link is still down. Links of a removed node are ignored, because it never
        // links again.
        let isOpen = broken.contains { pair in
            guard let low = node(pair.low), let high = node(pair.high) else { return false }
            return !low.isLinked(with: high.id) && !high.isLinked(with: low.id)
        }
        let restarted = Set(pairs.flatMap { [$0.low, $0.high] }).sorted().compactMap(node).filter {
            let start = now - min(max($0.uptimeSeconds, 0), 1 << 40) * 1000
            return $0.isAnswering && start > startMilliseconds && start <= changeMilliseconds + 2000
        }
        let hasEnded = !isOpen && broken.isEmpty
        var text =
            sides.map {
                label($0.node) + (hasEnded ? " had no link with " : " lost its link with ")
                    + ViewNumber.list($0.others.map(label))
            }
            ?? "\(pairs.count) links " + (hasEnded ? "were down" : "went down")
        if hasEnded { text += " for " + ViewNumber.duration(milliseconds: changeMilliseconds - startMilliseconds) }
        let reason =
            restarted.isEmpty || causeRank == 2 ? cause : ViewNumber.list(restarted.map(\.label)) + " restarted"
        return ("\(text): \(reason) (\(ViewNumber.count(eventCount, "event")))", isOpen)
    }
}

/// The incidents and other warnings of all nodes, for the first pane of `:top`.
final class IncidentSurvey: Survey {
    private let logs = NodeLogs()
    private var folded: (revision: Int, log: IncidentLog)?

    private static let rowsMax = 12

    func requests(to node: NodeReading) -> [[[UInt8]]] { logs.requests(to: node) }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        try logs.take(replies[0], from: node)
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let log = folded.flatMap { $0.revision == logs.revision ? $0.log : nil } ?? IncidentLog(logs.merged(reading))
        folded = (logs.revision, log)
        let now = SystemClock.wallMilliseconds
        var entries = log.incidents.suffix(Self.rowsMax).map { incident in
            let (text, isOpen) = incident.summary(reading, unixMilliseconds: now)
            return (time: incident.startMilliseconds, cell: ViewCell(text, isOpen ? .warning : .plain))
        }
        entries += log.others.suffix(Self.rowsMax).map { node, event in
            (
                event.unixMilliseconds,
                ViewCell("\(node): \(event.shortText ?? event.text)", event.level == "error" ? .bad : .plain)
            )
        }
        let rows = entries.sorted { $0.time > $1.time }.prefix(Self.rowsMax).map { time, cell in
            ViewList.Row(
                cells: [ViewCell(ViewNumber.time(unixMilliseconds: time, now: now), .dim), cell],
                json: ["unix_ms": .integer(time), "text": .text(cell.text)])
        }
        return ViewList(
            name: "incidents", summary: ViewNumber.count(rows.count, "incident"),
            columns: [ViewColumn(title: "UTC", isWhole: true), ViewColumn(title: "INCIDENTS AND WARNINGS")], rows: rows)
    }
}
