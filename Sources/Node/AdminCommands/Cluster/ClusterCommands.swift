/// CLUSTER, READONLY, READWRITE and ASKING, which let Redis Cluster clients spread their load over a region.
///
/// Nodes reply MOVED only with the option `redirect`.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let clusterCommands: [Command] = [
    Command(
        name: "CLUSTER", arity: -2,
        summary:
            "Groups the subcommands that let Redis Cluster clients spread their load over a region. Every node accepts every key.",
        since: "3.0.0",
        group: "cluster", complexity: "See each subcommand.",
        subcommands: [
            row(
                "COUNTKEYSINSLOT", flags: .walks, spread: .slotScan, arity: 3, impact: .reads, arguments: "slot",
                summary: "Counts the keys of the selected database that hash to a slot.",
                complexity: "O(N) for N keys in the slot's partition, which has 64 slots.", handler: keysInSlot),
            row(
                "GETKEYSINSLOT", flags: .walks, spread: .slotScan, arity: 4, impact: .reads, arguments: "slot count",
                summary: "Lists up to count keys of the selected database that hash to a slot.",
                complexity: "O(N) for N keys in the slot's partition, which has 64 slots.", handler: keysInSlot),
            row(
                "HELP", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Lists the subcommands with their arguments."
            ) {
                $0.replyHelpFromRows()
            },
            row(
                "INFO", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Reports the reachable nodes in this region, and whether every slot has one.",
                handler: information),
            row(
                "KEYSLOT", flags: [], arity: 3, impact: .reads, arguments: "key",
                summary: "Computes which of the 16,384 slots a key belongs to, honoring {hash tags}."
            ) {
                $0.reply.integer(Slots.slot(of: $0.arguments[2]))
            },
            row(
                "LINKS", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Always fails. Use A2.PEERS to see the links.",
                handler: refuse),
            row(
                "MEET", flags: .admin, arity: -4, impact: .administers, arguments: "ip port [cluster-bus-port]",
                summary: "Always fails. Start a node with --peer to join it to a cluster.", handler: refuse),
            row(
                "MYID", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Replies with the 40 hexadecimal digits that identify this node in CLUSTER NODES.",
                handler: ownID),
            row(
                "MYSHARDID", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Replies like MYID, because each node is a shard of its own.", handler: ownID),
            row(
                "NODES", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Describes each reachable node in this region on one line, with its address and slots.",
                handler: nodes),
            Command(
                name: "PEERS", arity: 2, impact: .reads, flags: [.admin, .loading, .stale, .servesJoin],
                summary: "Lists the other members as name|address|state, as a2db does. A2.PEERS shows more.",
                since: "0.10.0", group: "cluster", complexity: "O(N) for N peers.", handler: listPeers),
            row(
                "REPLICAS", flags: .admin, arity: 3, impact: .reads, arguments: "node-id",
                summary: "Always replies with an empty list, because every node is a master."
            ) { $0.reply.array(0) },
            row(
                "RESET", flags: [.admin, .noScript], arity: -2,
                impact: .endangers("makes a Redis Cluster node forget the others"), arguments: "[HARD | SOFT]",
                summary: "Always fails. Use A2.LEAVE to remove this node from its cluster.", handler: refuse),
            row(
                "SHARDS", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Describes each reachable node in this region as a shard, with its address and slots.",
                handler: shards),
            row(
                "SLOTS", flags: [], arity: 2, impact: .reads, arguments: "",
                summary: "Lists slot ranges, each with the node in this region that clients should prefer for it.",
                handler: slots),
            row(
                "SLOT-STATS", flags: .walks, arity: -4, impact: .reads,
                arguments: "<SLOTSRANGE start end | ORDERBY metric [LIMIT count] [ASC | DESC]>",
                summary:
                    "Counts the keys in each of the slots that CLUSTER SLOTS gives to this node. The only metric is KEY-COUNT.",
                complexity: "O(N) for N keys in those slots.", handler: slotStatistics),
        ]),
    mode(
        "READONLY", readsAtAnyHolder: true,
        "While copies is set, lets this node answer reads from its own copy of a key, which may lag behind the key's home."
    ),
    mode("READWRITE", readsAtAnyHolder: false, "Ends READONLY: reads go to the home of their key again."),
    mode("ASKING", readsAtAnyHolder: nil, "Has no effect, because a slot moves as a whole and no node replies ASK."),
]

private func row(
    _ name: StaticString, flags: CommandFlags, spread: SpreadRule? = nil, arity: Int, impact: CommandImpact,
    arguments: StaticString,
    summary: StaticString,
    complexity: StaticString = "O(1)", handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: flags.union(.stale), spread: spread, arguments: arguments,
        summary: summary,
        since: "3.0.0",
        group: "cluster", complexity: complexity, handler: handler)
}

private func mode(_ name: StaticString, readsAtAnyHolder: Bool?, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: 1, impact: .reads,
        flags: [.loading, .stale, .fast, readsAtAnyHolder == nil ? [] : .stateful],
        summary: summary,
        since: "3.0.0", group: "cluster", categories: "@connection"
    ) { call in
        if let readsAtAnyHolder { call.session.spread.readsAtAnyHolder = readsAtAnyHolder }
        call.reply.ok()
    }
}

@Sendable
private func refuse(_ call: inout Invocation) throws(CommandError) {
    throw .fixed("ERR There is no cluster bus: nodes join with --peer, leave with A2.LEAVE and are shown by A2.PEERS")
}

@Sendable
private func ownID(_ call: inout Invocation) throws(CommandError) {
    call.reply.bulk(call.node.settings.publicID(ofNode: call.node.id))
}

@Sendable
private func information(_ call: inout Invocation) throws(CommandError) {
    let map = SlotMap(call.node, for: call.session)
    let count = map.homes.count
    let failed = Slots.count - map.slotCount
    let fields = [
        "state:\(failed == 0 ? "ok" : "fail")", "slots_assigned:\(Slots.count)", "slots_ok:\(Slots.count - failed)",
        "slots_pfail:0", "slots_fail:\(failed)",
        "known_nodes:\(count)", "size:\(count)", "current_epoch:255", "my_epoch:\(call.node.id)",
    ]
    fields.map { "cluster_\($0)\r\n" }.joined().withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func nodes(_ call: inout Invocation) throws(CommandError) {
    let own = call.node.id
    let now = call.nowMilliseconds
    let lines = SlotMap(call.node, for: call.session).homes.map { home in
        "\(home.id) \(home.host):\(home.port)@0 \(home.number == own ? "myself," : "")master - 0 \(now) \(home.number) connected"
            + home.slots.map { " \($0.lowerBound)-\($0.upperBound)" }.joined() + "\n"
    }
    lines.joined().withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func listPeers(_ call: inout Invocation) throws(CommandError) {
    let members = call.node.cluster.withLock { $0.peers }.filter(\.isPresent)
    call.reply.array(members.count)
    for member in members {
        let state = ["alive": "Alive", "dead": "Dead"][member.health] ?? "Suspect"
        let line = "\(member.name)|\(member.address)|\(state)"
        call.reply.bulk(line)
    }
}

@Sendable
private func slots(_ call: inout Invocation) throws(CommandError) {
    let ranges = SlotMap(call.node, for: call.session).homes.flatMap { home in
        home.slots.map { (slots: $0, home: home) }
    }
    call.reply.array(ranges.count)
    for (slots, home) in ranges.sorted(by: { $0.slots.lowerBound < $1.slots.lowerBound }) {
        call.reply.array(3)
        call.reply.integer(slots.lowerBound)
        call.reply.integer(slots.upperBound)
        call.reply.array(4)
        call.reply.bulk(home.host)
        call.reply.integer(home.port)
        call.reply.bulk(home.id)
        call.reply.map(0)
    }
}

@Sendable
private func shards(_ call: inout Invocation) throws(CommandError) {
    let homes = SlotMap(call.node, for: call.session).homes
    call.reply.array(homes.count)
    for home in homes {
        call.reply.map(2)
        call.reply.bulk("slots")
        call.reply.array(2 * home.slots.count)
        for bound in home.slots.flatMap({ [$0.lowerBound, $0.upperBound] }) { call.reply.integer(bound) }
        call.reply.bulk("nodes")
        call.reply.array(1)
        call.reply.map(7)
        for word in ["id", home.id, call.session.isEncrypted ? "tls-port" : "port"] { call.reply.bulk(word) }
        call.reply.integer(home.port)
        for word in ["ip", home.host, "endpoint", home.host, "role", "master", "replication-offset"] {
            call.reply.bulk(word)
        }
        call.reply.integer(0)
        for word in ["health", "online"] { call.reply.bulk(word) }
    }
}

@Sendable
private func keysInSlot(_ call: inout Invocation) throws(CommandError) {
    let slot = Int(try call.arguments.integer(2))
    let limit = call.arguments.count > 3 ? Int(try call.arguments.integer(3)) : nil
    guard 0..<Slots.count ~= slot, (limit ?? 0) >= 0 else {
        throw .fixed(limit == nil ? "ERR Invalid slot" : "ERR Invalid slot or number of keys")
    }
    call.effect = .walk(SlotWalk(slot, database: call.session.database, limit: limit, listable: call.listableKeys))
}

private final class SlotWalk: Walk {
    private let slot: Int
    private let database: Int
    /// Nil if the keys are only counted.
    private let limit: Int?
    private let listable: ListableKeys?
    private var position: UInt64 = 0
    private var count = 0
    private let found = BulkList()

    init(_ slot: Int, database: Int, limit: Int?, listable: ListableKeys?) {
        self.slot = slot
        self.database = database
        self.limit = limit
        self.listable = listable
        super.init()
        partition = slot / Slots.perPartition
    }

    override func visit(_ visit: inout PartitionVisit) {
        for _ in 0..<visit.bucketsMax {
            let next = visit.listKeys(database, from: position, among: listable) { key in
                guard Slots.slot(of: key.name) == slot else { return }
                if count < (limit ?? 0) { found.append(key.name) }
                count += 1
            }
            guard let next, count < (limit ?? .max) else {
                partition = nil
                return
            }
            position = next
        }
    }

    override func finish(_ call: inout Invocation) {
        if limit == nil { call.reply.integer(count) } else { found.write(to: &call.reply) }
    }
}
