/// The figures of strong keyspaces, for INFO and the metrics.
import A2Commands
import A2Consensus
import A2NodeState
import Synchronization

extension KeyspaceReport {
    var state: String {
        if let conversion { return conversion.isAdoption ? "adopting" : "releasing" }
        return !keyspace.isOpen ? "creating" : status == nil ? "loading" : "open"
    }

    var isDiskFull: Bool { status?.isDiskFull == true }
    var role: String { (status?.role ?? .forwarder).rawValue }
    var ownerNode: Int { Int(status?.owner ?? 0) }
    var voters: [KeyspaceStatus.VoterStatus] { (status?.voters ?? []).sorted { $0.voter.node < $1.voter.node } }
    var hasQuorum: Bool { ownerNode != 0 && status?.canCommit == true }
    /// How many more voters may fail; -1 if the remaining voters cannot elect an owner.
    var spareNodes: Int { status.map { $0.remainingTolerance?.nodes ?? -1 } ?? 0 }

    subscript(figure: KeyPath<KeyspaceStatus, Int>) -> Int { status?[keyPath: figure] ?? 0 }

    fileprivate var infoLine: String {
        let figures: KeyValuePairs<String, Int> = [
            "owner": ownerNode, "ballot": self[\.ballot.number], "commit": self[\.commit], "applied": self[\.applied],
            "keys": summary.keys, "voters": voters.count, "voters_up": voters.count(where: \.isResponsive),
            "max_lag": voters.map(\.lagEntries).max() ?? 0, "survives_nodes": self[\.tolerance.nodes],
            "survives_regions": self[\.tolerance.regions], "spare_nodes": spareNodes, "reloads": self[\.reloads],
            "takeovers": self[\.takeovers], "handovers": self[\.handOvers], "quorum": hasQuorum ? 1 : 0,
        ]
        return "name=\(keyspace.definition.name),db=\(keyspace.definition.database),state=\(state),role=\(role),"
            + figures.map { "\($0.key)=\($0.value)" }.joined(separator: ",")
    }
}

extension InfoReport {
    var strong: Fields {
        let reports = KeyspaceReport.all(on: node)
        let fullCount = reports.count(where: \.isDiskFull)
        return [("strong_keyspaces", "\(reports.count)"), ("strong_keyspaces_disk_full", "\(fullCount)")]
            + StrongMetrics.counters(of: node).map { ("strong_" + $0.name, "\($0.value)") }
            + reports.enumerated().map { ("keyspace\($0)", $1.infoLine) }
    }
}

struct StrongMetrics {
    typealias Sample = (labels: [(String, String)], value: Int)

    private(set) var families: [(name: String, help: String, samples: [Sample])] = []
    private let reports: [KeyspaceReport]

    fileprivate static func counters(of node: Node) -> [(name: String, help: String, value: Int)] {
        let noQuorum = node.cluster.keyspaces.noQuorumErrors.load(ordering: .relaxed)
        let uncertain = node.cluster.keyspaces.uncertainErrors.load(ordering: .relaxed)
        return [
            ("noquorum_errors", "Requests that got NOQUORUM.", noQuorum),
            ("uncertain_errors", "Requests that got UNCERTAIN.", uncertain),
            ("retries", "Requests that were sent again.", node.cluster.keyspaces.retries.load(ordering: .relaxed)),
        ]
    }

    init(_ node: Node) {
        reports = KeyspaceReport.all(on: node)
        families = [("a2_strong_keyspaces", "Strong keyspaces.", [([], reports.count)])]
        for counter in Self.counters(of: node) {
            families.append(("a2_strong_\(counter.name)_total", counter.help, [([], counter.value)]))
        }
        add("has_owner", "1 if this node knows an owner of the keyspace.") { $0.ownerNode == 0 ? 0 : 1 }
        add("is_owner", "1 if this node owns the keyspace.") { $0.status?.role == .owner ? 1 : 0 }
        add("owner_node", "The owner's node id, or 0.") { $0.ownerNode }
        add("ballot", "The counter of the latest ballot.") { $0[\.ballot.number] }
        add("commit_index", "Committed entries.") { $0[\.commit] }
        add("keys", "Keys.") { $0.summary.keys }
        add("memory_bytes", "Memory of the keys on each voter.") { $0.summary.memoryBytes }
        add("log_bytes", "Size of this node's log since its snapshot.") { $0[\.logBytes] }
        add("voters", "Voters.") { $0.voters.count }
        add("survives_nodes", "Node failures that the voters survive when all are up.") { $0[\.tolerance.nodes] }
        add("survives_regions", "Region failures that they survive.") { $0[\.tolerance.regions] }
        add("spare_nodes", "Further node failures that they survive now; -1 without a quorum.") { $0.spareNodes }
        add("disk_full", "1 while this node cannot vote because its disk is full.") { $0.isDiskFull ? 1 : 0 }
        add("reloads_total", "Times that this node rebuilt its state from the log.") { $0[\.reloads] }
        add("takeovers_total", "Times that this node became the owner.") { $0[\.takeovers] }
        add("handovers_total", "Times that this node handed the keyspace over.") { $0[\.handOvers] }
        addVoters("voter_up", "1 if the voter answers the owner.") { $0.isResponsive ? 1 : 0 }
        addVoters("voter_lag_entries", "Committed entries that the voter lacks.") { $0.lagEntries }
    }

    private mutating func add(_ name: String, _ help: String, _ value: (KeyspaceReport) -> Int) {
        let samples: [Sample] = reports.map { ([("keyspace", $0.keyspace.definition.name)], value($0)) }
        families.append(("a2_strong_" + name, help, samples))
    }

    private mutating func addVoters(_ name: String, _ help: String, _ value: (KeyspaceStatus.VoterStatus) -> Int) {
        var samples: [Sample] = []
        for report in reports {
            // Report each node once: while a wiped node replaces its former voter id, it is listed twice.
            var seen: Set<UInt8> = []
            for each in report.voters where seen.insert(each.voter.node).inserted {
                let labels = [("keyspace", report.keyspace.definition.name), ("voter", "\(each.voter.node)")]
                samples.append((labels, value(each)))
            }
        }
        families.append(("a2_strong_" + name, help, samples))
    }
}
