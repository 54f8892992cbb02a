/// `:clients`: the connections of all nodes, and why the blocked ones are waiting.
import A2Base
import A2OS

/// A line of CLIENT LIST.
struct ClientReading {
    let fields: [(name: String, value: String)]
    var commandsPerSecond: Int64?

    static func list(_ text: [UInt8]) -> [ClientReading] {
        text.split(separator: 0x0A).map { line in
            ClientReading(
                fields: line.split(separator: 0x20).map { field in
                    let name = field.prefix { $0 != UInt8(ascii: "=") }
                    let texts = [name, field.dropFirst(name.count + 1)].map {
                        ViewText.plain(String(decoding: $0, as: UTF8.self))
                    }
                    return (texts[0], texts[1])
                })
        }
    }

    subscript(name: String) -> String { fields.first { $0.name == name }?.value ?? "" }

    /// A numeric field, clamped so that converting seconds to milliseconds cannot overflow.
    func number(_ name: String) -> Int64 { min(max(Int64(self[name]) ?? 0, 0), 1 << 50) }

    /// Whether this client is a session in which a peer runs the relayed requests of a tool.
    var isRelayOfTool: Bool {
        self["lib-name"] == "a2-forwarded" && (self["cmd"] == "client|list" || self["cmd"].hasPrefix("a2."))
    }

    var isBlocked: Bool { self["flags"].contains("b") }

    private var doing: ViewCell {
        let command = self["cmd"] == "NULL" ? "" : self["cmd"]
        if isBlocked { return ViewCell("waits: \(command) \(self["waits-for"])".trimmingBlanks, .keyword) }
        let topics = number("sub") + number("psub") + number("ssub")
        if topics > 0 { return ViewCell("hears " + ViewNumber.count(topics, "channel")) }
        return ViewCell(self["flags"].contains("x") ? "multi, \(self["multi"]) queued" : command)
    }

    static let columns = [
        ViewColumn(title: "ID", isRight: true), ViewColumn(title: "ADDRESS", rank: 4),
        ViewColumn(title: "NAME", rank: 2, sufficientWidth: 12),
        ViewColumn(title: "DOING", sufficientWidth: 20), ViewColumn(title: "CMDS/S", isRight: true, rank: 3),
        ViewColumn(title: "IDLE", isRight: true, rank: 1), ViewColumn(title: "MEMORY", isRight: true, rank: 5),
        ViewColumn(title: "AGE", isRight: true, rank: 6), ViewColumn(title: "USER", rank: 7),
        ViewColumn(title: "DB", isRight: true, rank: 8),
        ViewColumn(title: "FLAGS", rank: 9), ViewColumn(title: "LIBRARY", rank: 10),
    ]

    var cells: [ViewCell] {
        let rest = [
            commandsPerSecond.map { ViewNumber.count($0) } ?? "", ViewNumber.duration(seconds: number("idle")),
            ViewNumber.bytes(number("tot-mem")), ViewNumber.duration(seconds: number("age")), self["user"], self["db"],
            self["flags"],
            "\(self["lib-name"]) \(self["lib-ver"])".trimmingBlanks,
        ]
        return [ViewCell(self["id"]), ViewCell(self["addr"]), ViewCell(self["name"], .name), doing]
            + rest.map { ViewCell($0) }
    }

    static func table(_ clients: [ClientReading]) -> ViewTable {
        var table = ViewTable(columns)
        table.rows = clients.map(\.cells)
        table.hidesEmptyColumns = true
        return table
    }
}

final class ClientSurvey: Survey {
    enum Order: String {
        case memory, rate, idle

        var next: Order { self == .memory ? .rate : self == .rate ? .idle : .memory }

        fileprivate var title: String { self == .rate ? "CMDS/S" : rawValue.uppercased() }

        fileprivate func measure(_ client: ClientReading) -> Int64 {
            self == .rate ? client.commandsPerSecond ?? 0 : client.number(self == .idle ? "idle" : "tot-mem")
        }
    }

    var order = Order.memory
    var showsBlockedOnly = false
    private var found: [String: (clients: [ClientReading], time: MonotonicTime)] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { [request("CLIENT LIST")] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        var clients = ClientReading.list(try replies[0].checked().bytes ?? []).filter {
            $0["name"] != ClusterLink.clientName && !$0.isRelayOfTool
        }
        let now = SystemClock.monotonicTime
        defer { found[node.address] = (clients, now) }
        guard clients.first?["tot-cmds"].isEmpty == false else { return nil }
        // A rate needs a second sample.
        guard let former = found[node.address] else { return 250 }
        let counts = Dictionary(former.clients.map { ($0["id"], $0.number("tot-cmds")) }) { first, _ in first }
        for (index, client) in clients.enumerated() {
            clients[index].commandsPerSecond =
                max(client.number("tot-cmds") - (counts[client["id"]] ?? 0), 0) * 1000
                / max(now - former.time, 1)
        }
        return nil
    }

    /// A note on the host and client name that have the most connections; nil if that is fewer than 20. It reveals a
    /// connection leak, which no single row shows.
    private static func largestOrigin(among clients: [ClientReading]) -> String? {
        let origins = Dictionary(grouping: clients) { client in
            let host = client["addr"].split(separator: ":", omittingEmptySubsequences: false).dropLast().joined(
                separator: ":")
            return host + (client["name"].isEmpty ? "" : " (\(client["name"]))")
        }
        guard let (origin, pool) = origins.max(by: { ($0.value.count, $0.key) < ($1.value.count, $1.key) }),
            pool.count >= 20
        else { return nil }
        return "\(pool.count) are from \(origin), and \(pool.count { $0.number("idle") >= 5 }) of those are idle"
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let all = reading.paired(with: found).flatMap { node, found in
            found.clients.map { (node: node, client: $0, measure: order.measure($0)) }
        }
        let blocked = all.filter(\.client.isBlocked)
        let rows = (showsBlockedOnly ? blocked : all).sorted { $0.measure > $1.measure }.map { node, client, _ in
            let own: JSONValue = [
                "node": .text(node.label), "blocked": .boolean(client.isBlocked),
                "commands_per_second": .number(client.commandsPerSecond),
            ]
            let fields = client.fields.map { name, value in
                let number = ["name", "user", "lib-name", "lib-ver", "waits-for"].contains(name) ? nil : Int64(value)
                return JSONValue.Member(
                    String(name.map { $0 == "-" ? "_" : $0 }), number.map { .integer($0) } ?? .text(value))
            }
            return ViewList.Row(
                cells: [reading.nameCell(node)] + client.cells, json: .object(own.members + fields),
                removal: NodeOrder(nodes: [node.label], command: "CLIENT KILL ID \(client["id"])"))
        }
        var list = ViewList(
            name: "clients",
            summary: "\(ViewNumber.count(all.count, "client")), \(blocked.count) blocked; by \(order.rawValue)",
            columns: [ViewColumn(title: "NODE", isWhole: true)] + ClientReading.columns, rows: rows,
            facts: ["clients": .number(all.count), "blocked": .number(blocked.count)])
        for index in list.columns.indices where list.columns[index].title == order.title {
            list.columns[index].rank = 0
        }
        // A note sums up the blocked clients, whose rows sort last because they use little memory and send nothing.
        let waits = Dictionary(grouping: blocked) { "\($0.client["cmd"]) \($0.client["waits-for"])".trimmingBlanks }
        let most = waits.sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.prefix(3)
        if !most.isEmpty {
            list.notes.append("waiting: " + most.map { "\($0.value.count) in \($0.key)" }.joined(separator: ", "))
        }
        if let note = Self.largestOrigin(among: all.map(\.client)) { list.notes.append(note) }
        if order == .rate, all.contains(where: { $0.client["tot-cmds"].isEmpty }) {
            list.notes.append("this version of Redis does not count a client's commands")
        }
        return list
    }
}
