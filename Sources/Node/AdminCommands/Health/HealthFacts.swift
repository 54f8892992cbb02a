/// Everything that the rules of health read, collected at one moment and without locking a partition.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire

struct HealthFacts {
    let node: Node
    let name: String
    let unixMilliseconds: Int64
    let settings: Settings
    let readings: ProcessReadings
    let cluster: ClusterReport
    let disk: PersistenceReport
    let recent: RecentActivity.Period
    /// The symptoms that have become sharply worse.
    var changes: [Symptom.Measure: Symptom.Change]
    let keyspaces: [KeyspaceReport]
    /// Nil unless the data is spread and the node has joined.
    let placement: PlacementReport?
    /// The other members, each once.
    let peers: [ClusterReport.Peer]
    let peerReports: [Replica: HealthMonitor.PeerReport]

    /// Options whose difference makes the nodes treat the same client differently, or weakens what the others promise.
    private static let comparedOptions: [Option] = [
        .ephemeral, .fsync, .maxmemoryPolicy, .databases, .consistency, .notifyKeyspaceEvents, .scripts,
        .protoMaxBulkLen, .stabilityTimeout, .replaceAfter, .deletionWins,
    ]

    init(_ node: Node, unixMilliseconds: Int64) {
        self.node = node
        self.unixMilliseconds = unixMilliseconds
        name = node.name
        settings = node.settings
        readings = node.process.readings()
        cluster = node.clusterReport
        disk = node.persistence.withLock { $0 }
        recent = node.health.activity.withLock { $0 }.sum
        changes = node.health.symptoms.withLock { $0.compactMapValues(\.change) }
        keyspaces = KeyspaceReport.all(on: node).filter(\.keyspace.isOpen)
        placement = node.cluster.holdings.isSpread && !node.isLoading ? PlacementReport(node) : nil
        peerReports = node.health.peerReports(now: node.process.monotonicTime())
        // A peer that is changing its replica id is listed under both ids. Keep one entry, preferably one with a link.
        let present = cluster.peers.filter { $0.isPresent && $0.node != node.id }
        peers = Dictionary(present.map { ($0.node, $0) }) { $0.hasAnyLink ? $0 : $1 }.values
            .sorted { $0.replica < $1.replica }
    }

    var comparedSettings: [String: String] {
        let options = Self.comparedOptions + (node.cluster.holdings.isSpread ? [] : [.maxmemory])
        let pairs = options.map { ($0.name, settings[$0].text) } + [("version", Version.number)]
        return Dictionary(uniqueKeysWithValues: pairs)
    }

    /// The health reports of the peers, dated by this node's clock. A silent peer's last report is left out, because it
    /// would look like a sign of life.
    var peerHealth: [NodeHealth] {
        peers.compactMap { peer in
            guard !peer.isSilent, let report = peerReports[peer.replica] else { return nil }
            // A report that has waited behind the peer's writes shows an old time, not a slow clock.
            let lead = report.clockLeadMilliseconds
            return report.health.redated(
                clockLeadMilliseconds: lead > 0 ? lead : min(lead + (peer.lagMilliseconds ?? 0), 0))
        }
    }

    var backup: BackupReport { node.cluster.records.backup.withLock { $0 } }
    var monotonicTime: MonotonicTime { node.process.monotonicTime() }

    var recentText: String { "in \(max((recent.milliseconds + 500) / 1000, 1)) s" }

    /// The shell command that runs a command on this node.
    func console(_ command: String) -> String { "a2 console \(("@" + name).shellWord) \(command)" }

    private var figures: [String: Int64] {
        func rate(_ count: Int) -> Int64 { Int64(count) * 1000 / max(recent.milliseconds, 1000) }
        var figures: [String: Int64] = [
            "commands-per-second": rate(recent[.commands]), "errors-per-second": rate(recent.failures.total),
            "clients": Int64(readings.connectedClients), "memory-mb": Int64(node.memory.dataBytes >> 20),
            "maxmemory-mb": Int64(node.memory.limitBytes >> 20),
        ]
        if case let waits = recent.waitSum(), waits.calls > 0 {
            figures["p99-us"] = Int64(node.statistics.percentile(99, waits).rounded(.up))
        }
        figures[HealthMonitor.startFigure] = node.identity.startMilliseconds
        if node.memory.limitBytes > 0, !node.memory.makesRoomForPeers {
            figures[HealthMonitor.roomFigure] = Int64(node.memory.roomForPeersBytes >> 20)
        }
        figures["protected"] = node.refusesRemoteClients ? 1 : 0
        figures["lag-ms"] = peers.compactMap(\.lagMilliseconds).max()
        figures["disk-free-mb"] = disk.diskSpace.map { Int64($0.freeBytes >> 20) }
        figures[BackupReport.ageFigure] = backup.shipped.map { (monotonicTime - $0.monotonicTime) / 1000 }
        figures["partitions"] = placement?.own.holding.map { Int64($0.held.count) }
        return figures.merging(node.quarantine.figures) { own, _ in own }
    }

    /// Checks all rules, updates the history of findings, and returns this node's health report.
    func judge() -> NodeHealth {
        // A process that the cluster has excluded reports only writes-refused. It also lacks peers and quorums, but the
        // advice for those findings would do harm.
        let rules = FindingRule.all.filter { !cluster.isExcluded || $0.code == .writesRefused }
        let observed = rules.flatMap { $0.findings(self) }
        let now = node.process.monotonicTime()
        var health = NodeHealth(name: name)
        health.region = settings.text(.region)
        health.unixMilliseconds = unixMilliseconds
        health.findings = node.health.history.withLock {
            $0.update(observed, now: now, unixMilliseconds: unixMilliseconds)
        }
        health.settings = comparedSettings
        health.figures = figures
        return health
    }
}

/// One instance of the problem that a rule detects, such as one peer that lags. The rule makes a `Finding` of it.
struct Observation {
    let evidence: String
    var subject = ""
    /// If they are set, the next four replace those of the rule.
    var nextStep: String?
    var severity: Finding.Severity?
    var timing: FindingHistory.Timing?
    var isShared: Bool?
    var key: [UInt8]?
    /// How long the condition had held before it was noticed.
    var ageMilliseconds: Int64 = 0
}

extension [Observation] {
    static func when(_ condition: Bool, _ evidence: @autoclosure () -> String) -> [Observation] {
        condition ? [Observation(evidence: evidence())] : []
    }

    /// Makes these observations one of the cases of a rule that has several.
    func about(
        _ subject: String, _ severity: Finding.Severity? = nil, timing: FindingHistory.Timing? = nil,
        isShared: Bool? = nil, nextStep: String? = nil
    ) -> [Observation] {
        map { seen in
            var seen = seen
            seen.subject = subject
            seen.severity = seen.severity ?? severity
            seen.timing = timing
            seen.isShared = isShared
            seen.nextStep = seen.nextStep ?? nextStep
            return seen
        }
    }
}

func percentText(_ part: Int, of whole: Int) -> String { "\(Int(Double(part) * 100 / Double(max(whole, part, 1))))%" }

func countText(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
