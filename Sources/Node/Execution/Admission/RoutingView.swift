/// The facts from which a node chooses the home of each partition.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

public struct RoutingView: Equatable {
    public struct Holder: Equatable {
        public var node: UInt8
        public var held: PartitionSet
        public var takingClients: PartitionSet
        /// The partitions whose copy on this holder is not confirmed yet. Such a copy admits nothing under a quota, so
        /// a confirmed one is a better home.
        public var unconfirmed: PartitionSet
        /// The holder has sent a heartbeat lately.
        public var isResponsive = true
        /// See `PeerCondition.stalled`.
        public var isStalled = false
        public var takesWrites = true
        /// See `FreshnessCheck`.
        public var isBehind = false
        public var hasSlowClock = false
        /// 0 in this region; elsewhere it rises with the round trip to the region.
        public var distance = 0

        public init(node: UInt8, _ holding: Holding) {
            self.node = node
            held = holding.held
            takingClients = holding.takingClients
            unconfirmed = holding.unconfirmed
            takesWrites = holding.takesWrites
            isBehind = holding.isBehind
            hasSlowClock = holding.hasSlowClock
        }

        /// The holder is silent or stalled, so requests to it may never be answered.
        public var isFailing: Bool { !isResponsive || isStalled }

        /// Orders holders by their fitness to be a home; 0 is best. Stale answers are worse than rejected writes.
        var trouble: Int {
            (isResponsive ? 0 : 16) + (isBehind ? 8 : 0) + (isStalled ? 4 : 0) + (takesWrites ? 0 : 2)
                + (hasSlowClock ? 1 : 0)
        }
    }

    public var own: UInt8
    public var isSpread: Bool
    /// The holders, including this node, ascending by node id.
    public var holders: [Holder]
    public var plan: Placement?
    /// The other members that the failure detector takes to be running, with or without a link.
    public var aliveNodes: [UInt8] = []

    /// Round trips count in steps, so that jitter does not move homes between distant regions.
    private static let distanceStepMilliseconds: Int64 = 20

    public init(own: UInt8, isSpread: Bool, holders: [Holder], plan: Placement?) {
        self.own = own
        self.isSpread = isSpread
        self.holders = holders
        self.plan = plan
    }

    /// `now` is in monotonic milliseconds.
    public init(_ node: Node, region: String, now: MonotonicTime) {
        let holdings = node.cluster.holdings.view
        let report = node.cluster.withLock { $0 }
        let peers = report.peers.filter(\.isPresent)
        var roundTrips: [String: Int64] = [:]
        for peer in peers {
            guard let milliseconds = peer.roundTripMilliseconds else { continue }
            roundTrips[peer.region] = min(roundTrips[peer.region] ?? .max, milliseconds)
        }
        var holders = [Holder(node: node.id, holdings.own)]
        // After the process was paused, a loop may run before the peer thread has noticed the pause, so check the
        // report's expiry too.
        holders[0].isBehind = report.freshness != .current || now >= report.expiry
        holders[0].isStalled = report.stall != nil
        for peer in peers {
            let id = peer.node
            guard let holding = holdings.peers[id], !holders.contains(where: { $0.node == id }) else { continue }
            var holder = Holder(node: id, holding)
            holder.isResponsive = (peer.silentMilliseconds ?? .max) < ClusterReport.Peer.silentMillisecondsMax
            holder.isStalled = peer.isStalled
            if peer.region != region {
                holder.distance = 1 + Int((roundTrips[peer.region] ?? 1 << 30) / Self.distanceStepMilliseconds)
            }
            holders.append(holder)
        }
        self.init(
            own: node.id, isSpread: node.cluster.holdings.isSpread,
            holders: holders.sorted { $0.node < $1.node }, plan: node.cluster.plans.current)
        aliveNodes = peers.filter { $0.health.isEmpty || $0.health == PeerCondition.alive.name }.map(\.node)
    }

    public subscript(node: UInt8) -> Holder? { holders.first { $0.node == node } }

    /// The other nodes of this region, with the partitions that they hold.
    public var neighbours: [UInt8: PartitionSet] {
        Dictionary(
            uniqueKeysWithValues: holders.filter { $0.distance == 0 && $0.node != own }.map { ($0.node, $0.held) })
    }

    /// Chooses the home of each partition among the linked holders that take clients; 0 if there is none. The nearest
    /// holder comes first, then one with a confirmed copy, then the first in the plan. A holder that is silent, behind
    /// or stalled, rejects writes or has a slow clock comes after all others. A holder that is behind is not chosen
    /// while the link to a better holder may be about to open.
    func homes(isLinked: (UInt8) -> Bool) -> [UInt8] {
        guard isSpread else { return Array(repeating: own, count: Slots.partitionCount) }
        let reachable = holders.filter { $0.node == own || isLinked($0.node) }
        let expected = aliveNodes.reduce(PartitionSet()) { expected, node in
            guard let holder = self[node] else { return .all }
            let isUsable = isLinked(node) && holder.isResponsive
            return isUsable || holder.isBehind ? expected : expected.union(holder.takingClients)
        }
        return (0..<Slots.partitionCount).map { partition in
            let planned = plan?.homes(of: partition) ?? []
            func rank(_ holder: Holder) -> (Int, Int, Int, Int) {
                (
                    holder.trouble, holder.distance, holder.unconfirmed.contains(partition) ? 1 : 0,
                    planned.firstIndex(of: holder.node) ?? planned.count
                )
            }
            let best = reachable.filter { $0.takingClients.contains(partition) }.min { rank($0) < rank($1) }
            guard let best, !best.isBehind || !expected.contains(partition) else { return 0 }
            return best.node
        }
    }
}
