/// The state that a cluster's nodes reported at one moment, which is the input of the views.
///
/// These are plain values: `ClusterGatherer` builds them from replies, and tests build them by hand.
import A2Health
import A2RESPClient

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

public struct NodeReading: Equatable {
    struct Relay: Equatable {
        /// The label of the peer through which the node is asked.
        let gateway: String
        /// Why it is not asked directly.
        let reason: String
    }

    /// The node's name, or else its address.
    public var label: String
    /// Where the console reached it, or tried to.
    var address: String
    var condition = NodeCondition.answering
    /// The node answers the console, and most of the other nodes have no link with it.
    var isCutOff = false
    /// The node does not answer the console, but may be running.
    var isOutOfReach = false
    var relay: Relay?
    public var id: Int?
    var replica = ""
    public var region = ""
    public var cluster = ""
    /// "a2 0.9.0", "Redis 7.2.4".
    var version = ""
    var roundTripMilliseconds: Double?
    /// How far its clock is ahead of the console's.
    var clockOffsetMilliseconds: Double?
    var uptimeSeconds: Int64 = 0
    var operationsPerSecond: Int64 = 0
    public var clients: Int64 = 0
    var usedBytes: Int64 = 0
    var keys: Int64 = 0
    var windowCapacityBytes: Int64 = 0
    /// The age of the stable cut: every member has all older writes.
    var stableMilliseconds: Int64 = 0
    /// Why it rejects writes; empty if it accepts them.
    var writeGate = ""
    /// The node's own health report, followed by those of its peers.
    var healthReports: [NodeHealth] = []
    var keysRepaired: Int64 = 0
    var keysDiverged: Int64 = 0
    /// The age of the oldest anti-entropy comparison among the node's partitions. Negative until every partition has
    /// been compared; nil if INFO lacks the field.
    var oldestComparisonMilliseconds: Int64?
    var comparisons: Int64 = 0
    /// At most one for each node id.
    public var peers: [PeerReading] = []
    /// All INFO fields.
    public var information: [String: String] = [:]
    /// The node belongs to a Redis Cluster, where each primary has other keys.
    var isShard = false
    /// For a shard: the nodes in CLUSTER NODES, itself first.
    var shardAddresses: [String] = []

    init(label: String, address: String) {
        self.label = label
        self.address = address
    }

    public var isAnswering: Bool { if case .answering = condition { true } else { false } }

    /// The Redis version that it reports.
    var majorVersion: Int? { information["redis_version"].flatMap { Int($0.prefix { $0 != "." }) } }

    /// How far back `a2 undo` can go; nil where it cannot.
    var undoReachSeconds: Int64? {
        information["a2_undo_reach_seconds"].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 }
    }

    /// Nil for a node without a data directory, and for other servers.
    var disk: (freeBytes: Int64, totalBytes: Int64, isLow: Bool)? {
        let total = number("a2_disk_total_bytes")
        return total > 0 ? (min(max(number("a2_disk_free_bytes"), 0), total), total, number("a2_disk_low") == 1) : nil
    }

    /// Why the node does not answer; nil if it does.
    public var silence: String? { if case .silent(let reason) = condition { reason } else { nil } }
    /// The node accepts connections, so its process exists, but it does not answer.
    var isUnresponsive: Bool { silence?.contains(ClusterLink.noAnswer) == true }
    /// The node answers at its client address.
    public var isDirect: Bool { !condition.isSilent && relay == nil }

    /// `clockOffsetMilliseconds` as an integer that cannot make a time overflow; 0 if it is unknown.
    var clockLeadMilliseconds: Int64 { Int64(min(max(clockOffsetMilliseconds ?? 0, -1e13), 1e13)) }

    var findings: [Finding] { healthReports.first?.findings ?? [] }

    var rejectsWrites: Bool { !writeGate.isEmpty || findings.contains(where: \.stopsWrites) }

    var isMemoryNearlyFull: Bool { isRunningOut(of: "memory") || findings.contains { $0.code == .memoryFull } }

    var hasTier: Bool { number("a2_tier_enabled") == 1 }

    var isTierLow: Bool { isRunningOut(of: "tier") }

    private func isRunningOut(of resource: String) -> Bool {
        findings.contains { $0.code == .runningOut && $0.subject == resource && $0.isProblem }
    }

    var isReplica: Bool { information["role"] == "slave" }

    /// A field of INFO; 0 where it is missing.
    public func number(_ name: String) -> Int64 { information[name].flatMap { Int64($0) } ?? 0 }

    /// The position of a peer in `peers`.
    func place(ofPeer id: Int) -> Int? {
        var place = 0
        while place < peers.count, peers[place].id != id { place += 1 }
        return place < peers.count ? place : nil
    }

    /// Whether `name` is this node's label, `fullName`, address or id.
    func isCalled(_ name: String) -> Bool {
        label == name || fullName == name || address == name || id.map { "\($0)" } == name
    }
}

/// One direction of replication, from writer to reader.
struct LinkReading: Equatable {
    enum State: Equatable {
        case up
        /// The link is not up. The state is the worse of the two that its ends report.
        case impaired(LinkState)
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

    /// Whether the link is known to be closed, so that nothing arrives on it.
    var isCut: Bool { if case .impaired(let link) = state { !link.isOpen } else { false } }
}

public struct ClusterReading: Equatable {
    public var nodes: [NodeReading] = []
    /// Members that the console could not query, because peers do not know their client address.
    var unaddressed: [PeerReading] = []
    /// The connection flags of the tool's command line. They are inserted into suggested commands, so that these reach
    /// the same node.
    var connectionFlags = ""

    /// The link from `writer` to `reader`.
    func link(reader: Int, writer: Int) -> LinkReading {
        guard reader != writer, let nearID = nodes[reader].id, let farID = nodes[writer].id else { return .unknown }
        let seen = nodes[reader].isAnswering ? nodes[reader].place(ofPeer: farID).map { nodes[reader].peers[$0] } : nil
        let told = nodes[writer].isAnswering ? nodes[writer].place(ofPeer: nearID).map { nodes[writer].peers[$0] } : nil
        if case (.none, .none) = (seen, told) { return .unknown }
        let worst = LinkState.allCases.first { $0 != .up && ($0 == seen?.incoming || $0 == told?.outgoing) }
        var link = LinkReading(
            state: worst.map { .impaired($0) } ?? .up,
            lagMilliseconds: worst == nil || worst == .syncing ? seen?.lagMilliseconds : nil,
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

    public var health: ClusterHealth {
        ClusterHealth(answers: nodes.filter { !$0.condition.isSilent }.map(\.healthReports))
    }

    /// The subcommands that accept the flags of a connection.
    private static let connectingCommands = [
        "console", "undo", "report", "snapshot save", "cluster config", "cluster remove", "cluster rotate",
        "backup run", "plan",
    ]

    /// The findings of `health`, with commands that reach the same node when they are pasted.
    var findings: [Finding] {
        health.findings.map { finding in
            var finding = finding
            if finding.code == .nodeUnreachable,
                nodes.contains(where: { $0.label == finding.subject && $0.isUnresponsive })
            {
                finding.nextStep = Self.unresponsiveAdvice
            }
            for name in Self.connectingCommands where finding.remedy.command?.hasPrefix("a2 " + name) == true {
                finding.nextStep.replace(": a2 " + name, with: ": a2 " + name + connectionFlags, maxReplacements: 1)
            }
            return finding
        }
    }

    static let unresponsiveAdvice =
        "its process accepts connections, so do not replace the node: check whether it is stopped, swapping or short of CPU"

    /// "eu: the hit rate fell from 98% to 12%, mostly by GET for one prefix: page:*".
    var loadRemarks: [String] {
        health.remarks.map { "\($0.place): \($0.evidence)" + ($0.key.map { ": " + ViewText.key($0) } ?? "") }
    }

    /// Whether the findings of every node are known. A silent node's report may come through its peers, but they keep
    /// it for a while after a failure. So it is accepted only if the node is merely out of this tool's reach, or denies
    /// it access.
    var isFullyReported: Bool {
        let reported = Set(health.nodes.map(\.name))
        return nodes.allSatisfy {
            !$0.condition.isSilent || reported.contains($0.label) && ($0.isOutOfReach || $0.isRefusing)
        }
    }

    var isHealthy: Bool { isFullyReported && cuts.isEmpty && health.isHealthy }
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
        clients = number("connected_clients")
        usedBytes = number("used_memory")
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
