/// Whether a node should have clients. PING, A2.READY, the Sentinel port, systemd and the findings all follow this verdict.
///
/// Some causes always take the node out. A full disk, a disk that stalls now and then, a wrong clock, packet loss and a
/// lag can strike all nodes, so for these it steps back only while it reaches a peer that is better off; see `Fitness`.
import A2Base
import A2Membership
import A2Options
import A2PeerWire

public struct ServiceVerdict: Sendable {
    public enum Cause: Sendable {
        /// The node loads, joins or catches up after its start. This ends by itself.
        case starting
        case rejectsWrites
        /// The cluster is a replica of a Redis server.
        case following
        /// The node serves, but its peers are more up to date or quicker.
        case behind
        /// The node leaves, has a stuck disk, or lacks a keyspace of its options.
        case other
    }

    public struct Obstacle: Equatable, Sendable {
        public let cause: Cause
        /// The error reply, code first.
        public let text: String

        fileprivate init(_ cause: Cause, _ text: String) {
            self.cause = cause
            self.text = text
        }
    }

    /// Nil if the node is ready.
    public private(set) var obstacle: Obstacle?
    public private(set) var fitness = Fitness.worst
    /// The error for PING; nil for PONG.
    public private(set) var pingError: String?

    /// The peers learn of a lag only when it has changed by this much.
    private static let lagStepMilliseconds: Int64 = 100

    /// Whether Sentinel clients may be sent to this node. Following a Redis is no obstacle, because then all nodes
    /// reject writes, and their clients can still read.
    public var takesSentinelClients: Bool { obstacle == nil || obstacle?.cause == .following }

    /// `lagMillisecondsMax` is a further limit of the node's lag, which applies in addition to ready-lag-seconds.
    public init(_ node: Node, _ report: ClusterReport, now: MonotonicTime, lagMillisecondsMax: Int64 = .max) {
        let sharedGate = node[gate: .clock] ?? node.diskGate
        obstacle = Self.ownObstacle(node, report, now)
        if obstacle == nil {
            let (lag, peer) = Self.largestLag(in: report)
            fitness = Fitness(
                sharedGate == nil ? Self.impairment(report) : .rejectsWrites,
                lagMilliseconds: lag - lag % Self.lagStepMilliseconds)
            let seconds = Int64(node.settings.integer(.readyLagSeconds))
            let limits = [seconds > 0 ? seconds * 1000 : .max, lagMillisecondsMax]
            if limits.contains(where: { limit in report.peers.contains { $0.isBetterOff(than: fitness, limit) } }) {
                obstacle = sharedGate.map { Obstacle(.rejectsWrites, $0.text) } ?? Self.behind(fitness, report, peer)
            }
        }
        let isOnlyMember = !report.peers.contains(where: \.isPresent)
        pingError = (node.ownGate ?? (obstacle != nil || isOnlyMember ? sharedGate : nil))?.text
        obstacle = obstacle ?? node[gate: .following].map { Obstacle(.following, $0.text) }
    }

    /// The obstacle that takes the node out of service whatever the state of its peers; nil if there is none.
    private static func ownObstacle(_ node: Node, _ report: ClusterReport, _ now: MonotonicTime) -> Obstacle? {
        if !node.isLoading, let gate = node.ownGate, gate != .recovering { return Obstacle(.rejectsWrites, gate.text) }
        if let text = node.loadingObstacle(report) { return Obstacle(.starting, text) }
        // An expired report shows that the process was paused: a loop may run before the peer thread has noticed the
        // pause.
        let hasPaused =
            now >= report.expiry && report.peers.contains { $0.isLinked && $0.health == "alive" }
        // The failure detector calls a disk stuck only beside a peer that works, and the node then often hears no
        // report of fitness. The report also expires if the peer thread is waiting for the disk.
        if report.stall == .stuckDisk || hasPaused && node.persistence.withLock({ $0.diskIsSlow }) {
            return Obstacle(.other, "ERR The disk of this node is stuck")
        }
        if hasPaused
            || impairment(report) == .catchingUp && now < report.peersExpectedAt && !report.peers.isEmpty
        {
            return catchingUp(report)
        }
        if let text = node.keyspaceObstacle(hasCatalog: report.freshness != .behindSinceStart || report.peers.isEmpty) {
            return Obstacle(.starting, text)
        }
        if report.isDraining { return Obstacle(.other, "ERR This node is leaving the cluster") }
        let strong = node.cluster.keyspaces.contents
        let missing = strong.declared.first { declared in
            !strong.map.keyspaces.contains { $0.isOpen && $0.definition.covers(declared) }
        }
        return missing.map { Obstacle(.other, "TRYAGAIN The strong keyspace \($0.name) is not created yet") }
    }

    private static func impairment(_ report: ClusterReport) -> Fitness.Impairment {
        if [.behindSinceStart, .behindSinceOutage].contains(report.freshness) { return .catchingUp }
        return report.stall == nil ? .none : .unsteady
    }

    /// The largest lag behind a peer. It counts only up to the peer's last message, so silence is not lag. A peer that
    /// is out of service is left out: it has no clients, and so no writes.
    private static func largestLag(in report: ClusterReport) -> (milliseconds: Int64, node: UInt8) {
        let lags = report.peers.compactMap { peer -> (milliseconds: Int64, node: UInt8)? in
            guard peer.isServing, !peer.hasJustReturned, let lag = peer.lag, let silence = peer.silentMilliseconds
            else { return nil }
            return (lag.milliseconds(at: report.monotonicTime - silence), peer.node)
        }
        return lags.max { $0.milliseconds < $1.milliseconds } ?? (0, 0)
    }

    private static func catchingUp(_ report: ClusterReport) -> Obstacle {
        Obstacle(
            report.freshness == .behindSinceStart ? .starting : .behind,
            "LOADING This node is catching up with the writes that it has missed; see A2.PEERS")
    }

    private static func behind(_ fitness: Fitness, _ report: ClusterReport, _ peer: UInt8) -> Obstacle {
        switch fitness.impairment {
        case .catchingUp: catchingUp(report)
        case .unsteady where report.stall?.isOfDisk == true:
            Obstacle(.other, "ERR The disk of this node was stuck a moment ago")
        case .unsteady: Obstacle(.behind, "ERR This node loses packets on the links to its peers")
        default:
            Obstacle(
                .behind, "ERR This node lags behind node \(peer) by \(fitness.lagMilliseconds) ms, which is too much")
        }
    }
}

extension ClusterReport.Peer {
    fileprivate var isServing: Bool {
        isPresent && health != "stopped" && (!isStuck || isUnsteady)
            && (silentMilliseconds ?? .max) < Self.silentMillisecondsMax
            && (fitness?.own.impairment ?? .outOfService) < .outOfService
    }

    fileprivate func isBetterOff(than own: Fitness, _ lagMillisecondsMax: Int64) -> Bool {
        guard isServing, let fitness else { return false }
        return [own, fitness.echo].allSatisfy { fitness.own.isBetter(than: $0, lagMillisecondsMax: lagMillisecondsMax) }
    }
}

extension Node {
    /// The status of replication at this moment.
    public var clusterReport: ClusterReport { cluster.report(at: process.monotonicTime()) }

    public func serviceVerdict(lagMillisecondsMax: Int64 = .max) -> ServiceVerdict {
        ServiceVerdict(
            self, cluster.withLock { $0 }, now: process.monotonicTime(),
            lagMillisecondsMax: lagMillisecondsMax)
    }

    /// Whether the node has yet to load, join and catch up for the first time. It may be ready all the same, if no peer
    /// is better off.
    public var isStarting: Bool {
        let report = cluster.withLock { $0 }
        return loadingObstacle(report) != nil || report.freshness == .behindSinceStart && !report.peers.isEmpty
            || keyspaceObstacle(hasCatalog: true) != nil
    }

    fileprivate func loadingObstacle(_ report: ClusterReport) -> String? {
        if isLoading { return waitingText ?? CommandError.loading.text.text }
        if let gate = self[gate: .recovery] ?? self[gate: .starting] { return gate.text }
        if cluster.keyspaces.contents.catalog.entries.contains(where: { $0.isOpen && $0.isRestored }),
            memberNodes == [id]
        {
            return "LOADING This node is recovering the strong keyspaces of its snapshot; see A2.KEYSPACE LIST"
        }
        guard cluster.holdings.isSpread, !report.hasServedPlan, !report.isDraining else { return nil }
        if cluster.holdings.view.waits.contains(where: { $0.reason == .memory }) {
            return "LOADING This node has no memory for some of its partitions; raise its maxmemory, give it a larger "
                + "tier, or lower its weight"
        }
        return "LOADING This node is taking its partitions; see A2.PLACEMENT"
    }
}
