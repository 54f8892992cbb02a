/// Where the partitions are and should be, as this node knows it: the source of A2.PLACEMENT, INFO and the metrics.
import A2Base
import A2Commands
import A2Health
import A2Membership
import A2NodeState
import A2Options
import A2PeerWire
import Synchronization

struct PlacementReport {
    struct Member {
        let id: UInt8
        let name: String
        let region: String
        let options: PlacementOptions
        let isUp: Bool
        /// The report on this member as a peer; nil for this node itself.
        let peer: ClusterReport.Peer?
        /// The partitions that the member holds; nil while that is unknown.
        let holding: Holding?

        func hasData(of partition: Int) -> Bool { holding?[partition].hasData == true }
    }

    let isSpread: Bool
    let own: Member
    /// The members of all regions, with this node, ascending by id.
    let members: [Member]
    let waits: [MoveWait]
    let cluster: ClusterReport
    private let plan: Placement?
    let region: [Member]
    private let homes: [UInt8]

    init(_ node: Node) {
        let view = node.cluster.holdings.view
        let isSpread = node.cluster.holdings.isSpread
        let cluster = node.cluster.withLock { $0 }
        let regionName = node.settings.text(.region)
        own = Member(
            id: node.id, name: node.name, region: regionName, options: cluster.placement, isUp: true,
            peer: nil,
            holding: view.own)
        var byID: [UInt8: Member] = [:]
        for peer in cluster.peers where peer.isPresent && byID[peer.node]?.isUp != true {
            byID[peer.node] = Member(
                id: peer.node, name: peer.name, region: peer.region, options: peer.placement,
                isUp: peer.isUp, peer: peer,
                holding: isSpread ? view.peers[peer.node] : .everything)
        }
        byID[own.id] = own
        members = byID.values.sorted { $0.id < $1.id }
        region = members.filter { $0.region == regionName }
        self.isSpread = isSpread
        self.cluster = cluster
        waits = view.waits
        homes = node.cluster.routing.homes
        plan = isSpread ? node.cluster.plans.current : nil
    }

    var copies: Int { plan?.copies ?? region.count }

    func planned(_ partition: Int) -> [UInt8] { plan?.holders(of: partition) ?? region.map(\.id) }

    func substitutes(_ partition: Int) -> [UInt8] { plan?.substitutes(of: partition) ?? [] }

    /// The id of the node that runs the partition's commands. Nil if every node serves the partition, or if none can.
    func home(_ partition: Int) -> UInt8? { homes.isEmpty || homes[partition] == 0 ? nil : homes[partition] }

    /// The copies in this region whose nodes are up.
    func liveCopies(_ partition: Int) -> Int { region.count { $0.isUp && $0.hasData(of: partition) } }

    /// Whether no node in any region can serve the partition.
    func isUnavailable(_ partition: Int) -> Bool {
        !members.contains { $0.isUp && $0.holding?[partition].takesClients == true }
    }

    var unavailableCount: Int { (0..<Slots.partitionCount).count(where: isUnavailable) }

    var shortCount: Int { isSpread ? (0..<Slots.partitionCount).count { liveCopies($0) < copies } : 0 }

    /// The partitions that this node has to take or to drop.
    var misplacedCount: Int {
        let holding = own.holding ?? .everything
        return (0..<Slots.partitionCount).count {
            planned($0).contains(own.id) ? holding[$0] != .confirmed : holding[$0].isHeld
        }
    }

    var fields: InfoReport.Fields {
        let partitions = 0..<Slots.partitionCount
        let holding = own.holding ?? .everything
        let phases = [HoldingPhase.filling, .serving, .confirmed, .leaving].map {
            ("a2_partitions_\($0.name)", "\(holding.partitions(in: $0).count)")
        }
        let counts: KeyValuePairs<String, Int> = [
            "a2_spread": isSpread ? 1 : 0, "a2_copies": copies, "a2_weight": Int(own.options.weight),
            "a2_draining": cluster.isDraining ? 1 : 0, "a2_plan_pending": isSpread && cluster.isPlanPending ? 1 : 0,
            "a2_catching_up": isSpread && cluster.freshness != .current ? 1 : 0,
            "a2_partitions_planned": partitions.count { planned($0).contains(own.id) },
            "a2_partitions_home": partitions.count { home($0) == own.id },
            "a2_partitions_short": shortCount,
            "a2_partitions_unavailable": unavailableCount, "a2_moves": misplacedCount,
            "a2_votes_pending": cluster.claimsPending, "a2_spare_replica_ids": cluster.spareReplicaCount,
            "a2_moves_without_memory": waits.count { $0.reason == .memory },
            "a2_drops_waiting": partitions.count { holding[$0].isHeld && !planned($0).contains(own.id) },
        ]
        return counts.map { ($0.key, "\($0.value)") } + phases
    }
}

extension ClusterReport.Peer {
    /// Whether the peer's process seems to run. A peer that counts as alive also needs a link, because the links of a
    /// killed node end at once, seconds before it is suspected.
    fileprivate var isUp: Bool {
        health == PeerCondition.unreachable.name
            || health == PeerCondition.alive.name && hasAnyLink
    }
}

extension Holding {
    /// One letter for each partition: the first of its phase, or a dash if it is absent.
    var letters: String {
        (0..<Slots.partitionCount).map { self[$0].isHeld ? self[$0].name.prefix(1) : "-" }.joined()
    }
}

extension InfoReport {
    /// The fields that are counted up, and so end in _total as metrics.
    var placementCounters: Fields {
        let routing = node.cluster.routing
        return [
            ("a2_forwarded_requests", "\(routing.forwardedRequests.load(ordering: .relaxed))"),
            ("a2_hosted_requests", "\(routing.hostedRequests.load(ordering: .relaxed))"),
            ("a2_redirections", "\(routing.redirections.load(ordering: .relaxed))"),
            ("a2_forwarded_uncertain_errors", "\(routing.uncertainErrors.load(ordering: .relaxed))"),
            ("a2_clusterdown_errors", "\(routing.clusterDownErrors.load(ordering: .relaxed))"),
            ("a2_quorum_rounds", "\(cluster.quorumRounds)"), ("a2_quorum_repairs", "\(cluster.quorumRepairs)"),
            ("a2_quorum_refusals", "\(cluster.quorumRefusals)"),
            ("a2_quorum_uncertain_writes", "\(cluster.quorumUncertainWrites)"),
        ]
    }

    var placement: Fields {
        let report = PlacementReport(node)
        return report.fields + placementCounters + [
            ("a2_zone", report.own.options.zone), ("a2_consistency", settings.text(.consistency)),
            ("a2_redirect", settings.flag(.redirect) ? "1" : "0"),
            ("a2_partition_phases", (report.own.holding ?? .everything).letters),
        ]
    }
}
