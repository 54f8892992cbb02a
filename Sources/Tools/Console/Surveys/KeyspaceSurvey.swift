/// `:keyspaces`: the owner and the voters of each strong keyspace, and the failures that it can still survive.
import A2Base

/// One entry of A2.KEYSPACE LIST.
struct KeyspaceReading {
    struct Voter {
        let node: Int64
        let region: String
        let lagEntries: Int64
        let isUp: Bool
    }

    let reply: ClusterReply
    let voters: [Voter]
    let learners: [Voter]

    init(_ reply: ClusterReply) {
        self.reply = reply
        voters = Self.voters(in: reply["voters"])
        learners = Self.voters(in: reply["learners"])
    }

    private static func voters(in list: ClusterReply?) -> [Voter] {
        (list?.elements ?? []).map {
            Voter(
                node: $0.amount("node"), region: $0.text("region"), lagEntries: $0.amount("lag"),
                isUp: $0.amount("up") > 0)
        }
    }

    var name: String { reply.text("name") }
    var owner: Int64? { reply.number("owner") }
    var isCreating: Bool { ["creating", "adopting"].contains(reply.text("state")) || isInFirstElection }
    /// CREATE replies before the voters have elected an owner, and a new owner counts them as down until they answer.
    private var isInFirstElection: Bool {
        reply.text("state") == "open" && !isAvailable && reply.number("commit") == 0
            && (spareNodes >= 0 || reply.text("role") == "owner")
    }
    /// Further node failures that leave a quorum; negative without one.
    var spareNodes: Int64 { reply.number("spare-nodes") ?? 0 }
    var isAvailable: Bool { reply.amount("quorum") > 0 }

    /// Ranks the nodes' reports, which can disagree for a moment: the highest ballot wins, and within it the owner.
    var authority: (Int64, Int) { (reply.amount("ballot"), reply.text("role") == "owner" ? 1 : 0) }

    var durability: String {
        switch (reply.text("commit-scope"), reply.text("commit-requested")) {
        case ("global", _): "commits in two regions"
        case ("local", "global"): "commits in one region, because too few remain for COMMIT GLOBAL"
        case ("local", _): "commits in one region"
        default: "is loading"
        }
    }

    var condition: ViewCell {
        if let copied = reply.number("copied-keys") {
            return ViewCell("\(reply.text("state")), \(ViewNumber.count(copied)) keys copied", .warning)
        }
        if isCreating { return ViewCell("being created", .warning) }
        if reply.text("state") == "loading" { return ViewCell("loading", .warning) }
        guard isAvailable else { return ViewCell("no quorum", .bad) }
        let down = voters.count { !$0.isUp }
        return down == 0 ? ViewCell("ok", .dim) : ViewCell("\(ViewNumber.count(down, "voter")) down", .warning)
    }
}

final class KeyspaceSurvey: Survey {
    private var found: [String: [KeyspaceReading]] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.KEYSPACE LIST")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        found[node.address] = (try replies[0].checked().elements ?? []).map(KeyspaceReading.init)
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let keyspaces = Dictionary(grouping: reading.paired(with: found).flatMap(\.found), by: \.name).values
            .compactMap { $0.max { $0.authority < $1.authority } }.sorted { $0.name < $1.name }
        let stopped = keyspaces.filter { !$0.isAvailable && !$0.isCreating }
        return ViewList(
            name: "keyspaces",
            summary: keyspaces.isEmpty
                ? reading.paired(with: found).isEmpty
                    ? "no a2 node has answered" : "no strong keyspaces; A2.KEYSPACE CREATE makes one"
                : ViewNumber.count(keyspaces.count, "strong keyspace")
                    + (stopped.isEmpty
                        ? ""
                        : ", \(stopped.count) without a quorum: bring its voters back, or see A2.KEYSPACE RECOVER"),
            columns: [
                ViewColumn(title: "KEYSPACE"), ViewColumn(title: "DB:PREFIX", rank: 2),
                ViewColumn(title: "KEYS", isRight: true, rank: 1), ViewColumn(title: "OWNER"),
                ViewColumn(title: "VOTERS"), ViewColumn(title: "LAG", isRight: true),
                ViewColumn(title: "CAN LOSE"), ViewColumn(title: "STATE"),
            ], rows: keyspaces.map { row($0, reading) },
            notes: keyspaces.filter { !$0.isCreating }.flatMap { notes($0, reading) }, isMissing: !stopped.isEmpty)
    }

    private func notes(_ keyspace: KeyspaceReading, _ reading: ClusterReading) -> [String] {
        let copies = keyspace.learners.map {
            "\(reading.label(ofReplica: "\($0.node)")) has a copy without a vote, with a lag of \($0.lagEntries)"
        }
        return [
            "\(keyspace.name) \(keyspace.reply.amount("cache") > 0 ? "is a cache, and " : "")\(keyspace.durability); with all voters up it survives \(keyspace.reply.text("survives"))"
        ]
            + (keyspace.reply.text("region-loss").split(separator: "; ").map(String.init) + copies).map { "  " + $0 }
    }

    private func row(_ keyspace: KeyspaceReading, _ reading: ClusterReading) -> ViewList.Row {
        let reply = keyspace.reply
        let isPinned = keyspace.reply.text("owner-mode") == "pinned"
        let lag = keyspace.voters.map(\.lagEntries).max() ?? 0
        let voters: [JSONValue] = keyspace.voters.map {
            [
                "node": .integer($0.node), "region": .text($0.region), "lag_entries": .integer($0.lagEntries),
                "is_up": .boolean($0.isUp),
            ]
        }
        return ViewList.Row(
            cells: [
                ViewCell(keyspace.name, .name), ViewCell("\(reply.amount("db")):\(reply.text("prefix"))"),
                ViewCell("\(reply.amount("keys"))"),
                ViewCell(
                    keyspace.owner.map { reading.label(ofReplica: "\($0)") + (isPinned ? ", pinned" : "") } ?? "none"),
                ViewCell(
                    keyspace.voters.map { reading.label(ofReplica: "\($0.node)") + ($0.isUp ? "" : " (down)") }.joined(
                        separator: ", ")),
                ViewCell("\(lag) " + (lag == 1 ? "entry" : "entries"), .dim),
                ViewCell(
                    keyspace.isAvailable ? ViewNumber.count(Int(clamping: max(keyspace.spareNodes, 0)), "node") : ""),
                keyspace.condition,
            ],
            json: [
                "name": .text(keyspace.name), "db": .integer(reply.amount("db")), "prefix": .text(reply.text("prefix")),
                "keys": .integer(reply.amount("keys")), "owner": .number(keyspace.owner),
                "is_pinned": .boolean(isPinned),
                "voters": .list(voters), "spare_nodes": .integer(keyspace.spareNodes),
                "learners": .list(keyspace.learners.map { .integer($0.node) }),
                "region_loss": .text(reply.text("region-loss")), "commit_scope": .text(reply.text("commit-scope")),
                "survives": .text(reply.text("survives")), "state": .text(keyspace.condition.text),
            ])
    }
}
