/// The local state that a handshake checks a peer against, and the rules for refusing it.
import A2Base

public struct HandshakeFacts: Sendable {
    /// How far the backlog of an incarnation has been applied here.
    public struct ResumePoint: Equatable, Sendable {
        public var replica: Replica
        public var incarnation: UInt128
        public var position: UInt64

        public init(_ replica: Replica, incarnation: UInt128, position: UInt64) {
            self.replica = replica
            self.incarnation = incarnation
            self.position = position
        }
    }

    public var table: MemberTable
    /// Every peer that has an established link with this node now, in either direction.
    public var connected: [PeerIdentity]
    public var resumePoints: [ResumePoint]
    public var holders: [NodeIDHolder] = []
    /// False while the node waits for a cluster, and if it left one in an earlier run.
    public var linksWithPeers = true
    /// The node has never met a peer. It may be a member of an older cluster that has restarted empty and founded its
    /// own, so it compares clusters with nodes of any level.
    public var isAlone = false
    /// This node's holding, if its cluster is spread.
    public var holding: Holding?
    /// By node id, the number of partitions of which that member may have the only copy.
    public var soleCopyCounts: [UInt8: Int] = [:]

    public init(
        table: MemberTable = MemberTable(), connected: [PeerIdentity] = [], resumePoints: [ResumePoint] = []
    ) {
        self.table = table
        self.connected = connected
        self.resumePoints = resumePoints
    }

    /// How far this node has applied the peer's backlog; nil if that is unknown. A position is valid only for the same
    /// incarnation, because another one has another backlog.
    public func resumePoint(of identity: PeerIdentity) -> UInt64? {
        resumePoints.first { $0.replica == identity.replica && $0.incarnation == identity.incarnation }?.position
    }

    /// The checks that run once the peer has proved that it belongs to the cluster.
    func check(_ theirs: PeerIdentity, _ profile: HandshakeProfile) throws(Refusal) {
        try checkGone(theirs)
        if profile.isJoining, table.isRetired(name: theirs.name) {
            throw Refusal(.idTaken, "\(theirs.label) was removed from the cluster: 'a2 cluster add' lets it join again")
        }
        if profile.isJoining, profile.hasAssignedID { try checkHolder(theirs) }
        for other in connected { try Self.checkDuplicate(theirs, other) }
        if profile.isJoining, profile.isDurable { try checkSoleCopies(theirs) }
        try checkPast(theirs, isUnsure: profile.isUnsure)
        try checkCompanions(profile.companions, of: theirs)
    }

    /// Whether the peer is missing from the member table, and `check` would let it in apart from its companions.
    public func admitsAsNew(_ theirs: PeerIdentity, _ profile: HandshakeProfile) -> Bool {
        var profile = profile
        profile.companions = []
        return !knows(theirs) && (try? check(theirs, profile)) != nil
    }

    /// Refuses a joiner whose node id belongs to another name. The members that promised it the id may all have
    /// forgotten that promise since.
    private func checkHolder(_ theirs: PeerIdentity) throws(Refusal) {
        guard !knows(theirs), let holder = holders.first(where: { $0.nodeID == theirs.node }),
            holder.name != theirs.name, holder.status != .former
        else { return }
        throw Refusal(
            .idTaken, "the node id of \(theirs.label) belongs to \(holder.name): the node will request another id")
    }

    /// Refuses a new data directory while the former one may have the only copy of a partition. The new one would
    /// replace the member for good, although the former one may merely not be mounted.
    private func checkSoleCopies(_ theirs: PeerIdentity) throws(Refusal) {
        let node = theirs.node
        guard !knows(theirs), let count = soleCopyCounts[node] else { return }
        throw Refusal(
            .busy,
            "node \(node) has started with an empty data directory, and its former one may have the only copy of "
                + "\(count) partitions: start it with that one, or give up their keys with A2.EXPEL \(node) FORCE")
    }

    /// Refuses an unknown node that has linked with an expelled one. If only that node admitted it, it holds writes
    /// below this node's stable cut that the cut never covered. If a member has admitted it too, that member's table
    /// will list it soon.
    private func checkCompanions(_ companions: [UInt128], of theirs: PeerIdentity) throws(Refusal) {
        if knows(theirs) { return }
        for entry in table.entries where entry.status == .expelled {
            guard companions.contains(where: { Incarnation.isOfOneDirectory($0, entry.incarnation) }) else { continue }
            throw Refusal(
                .expelled,
                "\(theirs.label) has joined \(entry.label), which was expelled, and no member has reported it: if this "
                    + "lasts, stop the expelled node, then start the new one with an empty data directory")
        }
    }

    /// Refuses a node that has written under another incarnation's replica id, because their stamps could collide.
    private func checkPast(_ theirs: PeerIdentity, isUnsure: Bool) throws(Refusal) {
        guard isUnsure,
            table.entries.contains(where: {
                $0.replica == theirs.replica && $0.incarnation != theirs.incarnation && !$0.isClosed
            })
        else { return }
        throw Refusal(
            .nameUsed,
            "\(theirs.label) accepted writes under a replica id that it had used before it lost its data: "
                + "restart it with an empty data directory while all members are reachable")
    }

    /// Whether the member table lists the peer's data directory, under any replica id: it may have changed its id
    /// unnoticed.
    public func knows(_ theirs: PeerIdentity) -> Bool {
        table.entries.contains {
            $0.node == theirs.node
                && Incarnation.isOfOneDirectory($0.incarnation, theirs.incarnation)
        }
    }

    /// Two groups that were restored from one backup have the same cluster id. Once each has settled writes without the
    /// other, they cannot merge.
    func checkHistory(_ theirs: PeerIdentity, _ profile: HandshakeProfile, _ own: PeerIdentity) throws(Refusal) {
        guard !profile.isJoining, !profile.companions.isEmpty, !knows(theirs),
            table.hasNode(besides: own.node),
            !table.entries.contains(where: { entry in
                profile.companions.contains { Incarnation.isOfOneDirectory($0, entry.incarnation) }
            })
        else { return }
        throw Refusal(
            .otherHistory,
            "\(theirs.label) and \(own.label) have one cluster id and no member in common, as after two restores of one "
                + "backup: keep one group, and restart the nodes of the other with empty data directories")
    }

    private func checkGone(_ theirs: PeerIdentity) throws(Refusal) {
        // The expulsion applies to the data directory, whatever replica id it continues under.
        let expelled = table.entries.first {
            $0.node == theirs.node && $0.status == .expelled
                && Incarnation.isOfOneDirectory($0.incarnation, theirs.incarnation)
        }
        guard let entry = expelled ?? table.entry(of: theirs.replica, incarnation: theirs.incarnation),
            entry.status.isGone
        else { return }
        let remedy = Refusal.rejoinAdvice
        switch entry.status {
        case .expelled: throw Refusal(.expelled, "\(theirs.label) was expelled from the cluster: \(remedy)")
        case .left: throw Refusal(.expelled, "\(theirs.label) has left the cluster: \(remedy)")
        default:
            throw Refusal(
                .expelled,
                "\(theirs.label) was replaced by another node of this id: give it another --node-id, or \(remedy) once "
                    + "the other one is stopped")
        }
    }

    static func checkCluster(_ theirs: PeerIdentity, _ own: PeerIdentity) throws(Refusal) {
        guard theirs.cluster != own.cluster else { return }
        throw Refusal(
            .otherCluster,
            "\(theirs.label) belongs to cluster '\(theirs.cluster)', \(own.label) to '\(own.cluster)': give both the "
                + "same --cluster, or take the address out of --peer")
    }

    static func checkOneself(_ theirs: PeerIdentity, _ own: PeerIdentity) throws(Refusal) {
        if theirs.incarnation == own.incarnation, theirs.replica == own.replica, theirs.address == own.address {
            throw Refusal(.oneself, "\(own.label) has dialled itself")
        }
    }

    /// Refuses `theirs` if it has the node id of the running process `other`, or a copy of its data directory, unless
    /// it is that same process.
    static func checkDuplicate(_ theirs: PeerIdentity, _ other: PeerIdentity) throws(Refusal) {
        let isSameNode = theirs.node == other.node
        if Incarnation.isOfOneDirectory(theirs.incarnation, other.incarnation) {
            if isSameNode, theirs.address == other.address { return }
            throw Refusal(
                .duplicateNode,
                "\(theirs.label) runs on a copy of the data directory of \(other.label), which is connected: start one "
                    + "of them with an empty data directory and a --node-id of its own")
        }
        guard isSameNode else { return }
        throw Refusal(
            .duplicateNode,
            "\(theirs.label) has the node id of \(other.label), which is connected: give one of them another --node-id or "
                + "--name, or stop the old one first")
    }
}

extension Refusal {
    /// The advice for a removed node. It begins with saving the data, because the node may have the only copy of its
    /// last writes.
    public static let rejoinAdvice =
        "save its data with 'a2 snapshot save' (with strong keys, stop it and add --data-dir), then restart it with an "
        + "empty data directory to rejoin"
}
