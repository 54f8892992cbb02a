/// The state that a cluster's nodes reported at one moment, which is the input of the views.
///
/// These are plain values: `ClusterPoll` builds them from replies, and tests build them by hand.
import A2Health

enum NodeCondition: Equatable {
    /// A node of a2.
    case answering
    /// Another kind of server: "Redis 7.2.4".
    case foreign(String)
    /// No answer, with the reason.
    case silent(String)

    var isSilent: Bool { if case .silent = self { true } else { false } }
    var isForeign: Bool { if case .foreign = self { true } else { false } }
}

/// A peer as one node sees it: a map of A2.PEERS.
struct PeerReading: Equatable {
    var id = 0
    var replica = 0
    var name = ""
    var region = ""
    var address = ""
    var clientAddress = ""
    var membership = "member"
    var health = "alive"
    /// The links, from the node to the peer and from the peer to the node.
    var outgoing = "up"
    var incoming = "up"
    /// Why the node has no link to the peer.
    var reason: String?
    /// The node's replication lag behind the peer; nil before the first heartbeat or without a link.
    var lagMilliseconds: Int64?
    var roundTripMilliseconds: Int64?
    var silentMilliseconds: Int64?
    /// The node's own writes that the peer has not acknowledged.
    var pendingFrames: Int64 = 0
    var pendingBytes: Int64 = 0
    var framesSent: Int64 = 0
    var framesReceived: Int64 = 0
    var bytesSent: Int64 = 0
    var bytesReceived: Int64 = 0
    var keysRepaired: Int64 = 0
    var partitionsMissing: Int64 = 0

    /// Neither gone nor replaced.
    var isPresent: Bool { membership == "member" || membership == "joining" }
}

struct NodeReading: Equatable {
    struct Relay: Equatable {
        /// The label of the peer through which the node is asked.
        let gateway: String
        /// Why it is not asked directly.
        let reason: String
    }

    /// The node's name, or else its address.
    var label: String
    /// Where the console reached it, or tried to.
    var address: String
    var condition = NodeCondition.answering
    /// The node answers the console, and most of the other nodes have no link with it.
    var isCutOff = false
    /// The node does not answer the console, but may be running.
    var isOutOfReach = false
    var relay: Relay?
    var id: Int?
    var replica = ""
    var region = ""
    var cluster = ""
    /// "a2 0.9.0", "Redis 7.2.4".
    var version = ""
    var roundTripMilliseconds: Double?
    /// How far its clock is ahead of the console's.
    var clockOffsetMilliseconds: Double?
    var uptimeSeconds: Int64 = 0
    var operationsPerSecond: Int64 = 0
    var commandsTotal: Int64 = 0
    var clients: Int64 = 0
    var usedBytes: Int64 = 0
    var keys: Int64 = 0
    var framesTotal: Int64 = 0
    var windowCapacityBytes: Int64 = 0
    /// The age of the stable cut: every member has all older writes.
    var stableMilliseconds: Int64 = 0
    /// Why it rejects writes; empty if it accepts them.
    var writeGate = ""
    /// Its own report, and then those of its peers.
    var healthReports: [NodeHealth] = []
    var keysRepaired: Int64 = 0
    var keysDiverged: Int64 = 0
    /// Negative until anti-entropy has compared every partition.
    var oldestComparisonMilliseconds: Int64?
    var comparisons: Int64 = 0
    /// At most one for each node id.
    var peers: [PeerReading] = []
    /// All INFO fields.
    var information: [String: String] = [:]
    /// The node belongs to a Redis Cluster, where each primary has other keys.
    var isShard = false
    /// For a shard: the nodes in CLUSTER NODES, itself first.
    var shardAddresses: [String] = []

    init(label: String, address: String) {
        self.label = label
        self.address = address
    }

    var isAnswering: Bool { if case .answering = condition { true } else { false } }

    /// The Redis version that it reports.
    var majorVersion: Int? { information["redis_version"].flatMap { Int($0.prefix { $0 != "." }) } }

    /// How far back `a2 snapshot restore --until` can go; nil where it cannot.
    var undoReachSeconds: Int64? {
        information["a2_undo_reach_seconds"].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 }
    }

    /// Nil for a node without a data directory, and for other servers.
    var disk: (freeBytes: Int64, totalBytes: Int64, isLow: Bool)? {
        let total = number("a2_disk_total_bytes")
        return total > 0 ? (min(max(number("a2_disk_free_bytes"), 0), total), total, number("a2_disk_low") == 1) : nil
    }

    var findings: [Finding] { healthReports.first?.findings ?? [] }

    var rejectsWrites: Bool { !writeGate.isEmpty || findings.contains(where: \.code.stopsWrites) }

    var isMemoryNearlyFull: Bool { findings.contains { $0.code == .memoryLow || $0.code == .memoryFull } }

    var hasTier: Bool { number("a2_tier_enabled") == 1 }

    var isTierLow: Bool { findings.contains { $0.code == "tier-low" } }

    var isReplica: Bool { information["role"] == "slave" }

    /// A field of INFO; 0 where it is missing.
    func number(_ name: String) -> Int64 { information[name].flatMap { Int64($0) } ?? 0 }

    /// The position of a peer in `peers`.
    func place(ofPeer id: Int) -> Int? {
        var place = 0
        while place < peers.count, peers[place].id != id { place += 1 }
        return place < peers.count ? place : nil
    }

    /// Whether `name` is this node's label, address or id.
    func isCalled(_ name: String) -> Bool {
        label == name || fullName == name || address == name || id.map { "\($0)" } == name
    }
}

/// One direction of replication, from writer to reader.
struct LinkReading: Equatable {
    enum State: Equatable {
        case up
        /// "syncing", "connecting" or "down": the worse of both ends' reports.
        case impaired(String)
        /// Neither end answers, or neither knows the other.
        case unknown
    }

    var state: State
    /// The reader's lag behind the writer; nil if unknown, as when nothing arrives.
    var lagMilliseconds: Int64?
    /// While the link is down or connecting: the time since the reader last heard from the writer.
    var silentMilliseconds: Int64?
    /// Unacknowledged writes as counted by the writer; nil if it does not answer.
    var pendingFrames: Int64?
    var pendingBytes: Int64?

    static let unknown = LinkReading(state: .unknown)

    /// Nothing arrives.
    var isCut: Bool { if case .impaired(let word) = state { word != "syncing" } else { false } }
}

struct ClusterReading: Equatable {
    var nodes: [NodeReading] = []
    /// Members that the console could not query, because peers do not know their client address.
    var unaddressed: [PeerReading] = []

    /// The link from `writer` to `reader`.
    func link(reader: Int, writer: Int) -> LinkReading {
        guard reader != writer, let nearID = nodes[reader].id, let farID = nodes[writer].id else { return .unknown }
        let seen = nodes[reader].isAnswering ? nodes[reader].place(ofPeer: farID).map { nodes[reader].peers[$0] } : nil
        let told = nodes[writer].isAnswering ? nodes[writer].place(ofPeer: nearID).map { nodes[writer].peers[$0] } : nil
        if case (.none, .none) = (seen, told) { return .unknown }
        let incoming = seen?.incoming ?? "up"
        let outgoing = told?.outgoing ?? "up"
        let worst =
            incoming == "up" && outgoing == "up"
            ? nil : ["down", "connecting", "syncing"].first { $0 == incoming || $0 == outgoing }
        var link = LinkReading(
            state: worst.map { .impaired($0) } ?? .up, lagMilliseconds: worst == nil ? seen?.lagMilliseconds : nil,
            pendingFrames: told?.pendingFrames, pendingBytes: told?.pendingBytes)
        if link.isCut { link.silentMilliseconds = seen?.silentMilliseconds ?? told?.silentMilliseconds }
        return link
    }

    /// Every direction between two different nodes of a2.
    var directions: [(reader: Int, writer: Int)] {
        let ours = nodes.indices.filter { nodes[$0].id != nil }
        return ours.flatMap { reader in ours.filter { $0 != reader }.map { (reader, $0) } }
    }

    /// The largest lag that any node has measured.
    var lagMaxMilliseconds: Int64? {
        directions.compactMap { link(reader: $0.reader, writer: $0.writer).lagMilliseconds }.max()
    }

    var areAllLinksUp: Bool {
        directions.allSatisfy { link(reader: $0.reader, writer: $0.writer).state == .up }
    }

    /// Every node answers, and every link between nodes of a2 is up.
    var isWhole: Bool { !nodes.contains { $0.condition.isSilent } && areAllLinksUp && unaddressed.isEmpty }

    var health: ClusterHealth { ClusterHealth(answers: nodes.filter { !$0.condition.isSilent }.map(\.healthReports)) }

    var isHealthy: Bool { isWhole && health.isHealthy }
}

extension PeerReading {
    /// One entry for each node id. A2.PEERS also lists the earlier replica ids of a node, whose links are down for ever.
    static func current(among peers: [PeerReading]) -> [PeerReading] {
        func rank(_ peer: PeerReading) -> (Int, Int, Int) {
            (peer.isPresent ? 1 : 0, [peer.outgoing, peer.incoming].count { $0 != "down" }, peer.replica)
        }
        return Dictionary(peers.map { ($0.id, $0) }) { rank($0) < rank($1) ? $1 : $0 }.values.sorted { $0.id < $1.id }
    }

    init?(_ entry: ClusterReply) {
        let reply = ClusterFields(entry)
        guard let id = reply.number("id"), 1...255 ~= id else { return nil }
        self.id = Int(id)
        replica = Int(reply.number("replica") ?? 0)
        name = reply.text("name")
        region = reply.text("region")
        address = reply.text("address")
        clientAddress = reply.text("client-address")
        membership = reply.text("membership")
        health = reply.text("health")
        reason = reply["reason"]?.text
        outgoing = reply.text("outgoing")
        incoming = reply.text("incoming")
        lagMilliseconds = reply.number("lag-ms")
        roundTripMilliseconds = reply.number("rtt-ms")
        silentMilliseconds = reply.number("silent-ms")
        pendingFrames = reply.number("pending-frames") ?? 0
        pendingBytes = reply.number("pending-bytes") ?? 0
        framesSent = reply.number("frames-sent") ?? 0
        framesReceived = reply.number("frames-received") ?? 0
        bytesSent = reply.number("bytes-sent") ?? 0
        bytesReceived = reply.number("bytes-received") ?? 0
        keysRepaired = reply.number("keys-repaired") ?? 0
        partitionsMissing = reply.number("partitions-missing") ?? 0
    }
}

extension NodeReading {
    /// Parses the INFO fields of a2 or any other RESP server.
    mutating func take(information fields: [String: String]) {
        information = fields
        isShard = fields["a2_version"] == nil && fields["cluster_enabled"] == "1"
        if let version = fields["a2_version"] {
            condition = .answering
            self.version = "a2 \(version)"
            id = fields["a2_node_id"].flatMap { Int($0) }
            replica = fields["a2_replica"] ?? ""
            region = fields["a2_region"] ?? ""
            cluster = fields["a2_cluster"] ?? ""
            if let name = fields["a2_name"], !name.isEmpty { label = name }
        } else {
            let isValkey = fields["valkey_version"] != nil
            let number = fields["valkey_version"] ?? fields["redis_version"]
            version = number.map { "\(isValkey ? "Valkey" : "Redis") \($0)" } ?? "unknown"
            condition = .foreign(version)
        }
        uptimeSeconds = number("uptime_in_seconds")
        operationsPerSecond = number("instantaneous_ops_per_sec")
        commandsTotal = number("total_commands_processed")
        clients = number("connected_clients")
        usedBytes = number("used_memory")
        framesTotal = number("a2_frames_total")
        windowCapacityBytes = number("a2_window_capacity_bytes")
        stableMilliseconds = number("a2_stable_ms")
        writeGate = fields["a2_write_gate"] ?? ""
        if condition.isForeign { healthReports = [foreignHealth] }
        keysRepaired = number("a2_keys_repaired")
        keysDiverged = number("a2_keys_diverged")
        oldestComparisonMilliseconds = information["a2_oldest_comparison_ms"].flatMap { Int64($0) }
        comparisons = number("a2_digest_rounds")
        keys = (0..<16).reduce(0) { sum, database in
            guard let parts = fields["db\(database)"]?.split(separator: ",") else { return sum }
            return sum + (parts.first.flatMap { Int64($0.dropFirst("keys=".count)) } ?? 0)
        }
    }
}
