import A2Base
import A2Membership
/// The members among which this node forms quorums: those of its region.
import A2NodeState
import A2PeerWire

/// The quorums from before a departure. Silent and departed nodes may have formed one, and may still do so.
struct FormerQuorum {
    let copies: Int
    /// The silent and the departed nodes.
    let absentCount: Int

    /// The absent holders may have acknowledged a write that no other node has.
    var mayHideWrite: Bool { absentCount >= QuorumTally(copies: copies).majority }
}

struct QuorumRegion {
    /// The other members. A node that is changing its generation has two.
    private(set) var peers: [Replica] = []
    private(set) var nodes: [UInt8] = []
    /// Another directory or an ephemeral process has run under this node's id.
    private(set) var hasFormerRun = false
    /// Nodes that run on a new directory while the cut has not passed the end of their former one.
    private var replacements: Set<UInt8> = []
    /// Replicas of the region that have departed without a successor, and are not closed yet.
    private var departed: [Replica] = []
    /// The nodes of the region that some member does not count yet.
    private var joinerCount = 0
    /// The highest `copies` of the region; nil if none is set.
    private var statedCopies: UInt8?
    private var tableVersion: UInt64?

    mutating func update(_ network: PeerNetwork) {
        let table = network.members
        let own = network.node.id
        guard tableVersion != table.version else { return }
        tableVersion = table.version
        let present = table.present.filter { $0.region == network.settings.region && $0.node != own }
        peers = present.map(\.replica)
        nodes = Set(peers.map(\.node)).sorted()
        statedCopies = table.present.filter { $0.region == network.settings.region }.compactMap(\.placement.copies)
            .max()
        joinerCount = table.present.count { $0.region == network.settings.region && $0.status == .joining }
        hasFormerRun = table.entries.contains { $0.node == own && $0.incarnation != network.incarnation }
        let unsettled = table.currents.filter { $0.status.isGone && !$0.isClosed }
        departed = unsettled.filter {
            $0.region == network.settings.region && !table.isForcedOut($0.replica) && $0.node != own
                && !nodes.contains($0.node)
        }.map(\.replica)
        replacements = Set(
            present.filter { row in
                unsettled.contains {
                    $0.node == row.node
                        && !Incarnation.isOfOneDirectory($0.incarnation, row.incarnation)
                }
            }.map(\.node))
    }

    /// A region with fewer nodes than `copies` plans fewer, and the nodes follow a change of that at different times.
    /// Another holder may already, or still, rely on the higher number.
    func copies(of partition: Int, _ network: PeerNetwork) -> Int {
        guard let plan = network.plan, partition != Placement.sharedPartition else { return nodes.count + 1 }
        let wanted = statedCopies.map(Int.init) ?? nodes.count + 1
        guard plan.copies < wanted else { return plan.copies }
        func stays(_ holding: Holding?) -> Bool {
            holding.map { $0[partition].isHeld && $0[partition] != .leaving } == true
        }
        let others = nodes.count { node in peers.contains { $0.node == node && stays(network.holdings[$0]) } }
        return max(plan.copies, min(wanted, others + (stays(network.holdings.own) ? 1 : 0)))
    }

    /// Nil unless a silent node has not been compared with since a departure.
    ///
    /// The former quorum matters where every node has a copy, because the departure has then made the quorums smaller.
    /// Elsewhere another node takes the copy, and is not confirmed while a member is silent.
    func formerQuorum(
        of partition: Int, copies: Int, silent: @autoclosure () -> [UInt8], _ departures: Departures
    ) -> FormerQuorum? {
        guard !departed.isEmpty, copies > nodes.count else { return nil }
        let silent = silent()
        let uncompared = departed.filter { departures.awaited(after: $0).contains { silent.contains($0.node) } }
        let departedCount = Set(uncompared.map(\.node)).count
        guard departedCount > 0 else { return nil }
        probe("a quorum from before a departure still counts")
        let copiesMax = partition == Placement.sharedPartition ? nil : statedCopies.map(Int.init)
        return FormerQuorum(
            copies: min(nodes.count + 1 - joinerCount + departedCount, copiesMax ?? .max),
            absentCount: silent.count + departedCount)
    }

    /// Every other node that may have acknowledged a write to the partition: in any phase, or with an unknown holding.
    func holders(of partition: Int, _ network: PeerNetwork) -> [QuorumRound.Holder] {
        nodes.compactMap { node in
            let isReplacement = replacements.contains(node) && network.plan?.isPlanned(partition, on: node) == true
            let mayHold = peers.contains { $0.node == node && network.holdings[$0]?[partition] != .absent }
            return mayHold || isReplacement ? QuorumRound.Holder(node: node, isReplacement: isReplacement) : nil
        }
    }
}
