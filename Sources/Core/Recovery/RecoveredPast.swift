/// What a node's disk remembers of its replication, for a start that goes on from there. How it is written there stands in
/// `KeptReplication`.
import Base
import Commands
import NodeState
import Replication

public struct RecoveredPast: Sendable {
    /// The member table as it stood; empty for a node that is new.
    public var members: [MemberEntry]
    public var cut: Stamp
    public var settleCut: Stamp
    /// Nothing that was ever told to a peer can be missing: the node knew its own past, and then stopped in order, or
    /// told peers nothing that was not on its disk.
    public var isWhole: Bool
    /// How far of each peer's backlog everything is on this disk.
    public var resumePoints: [HandshakeFacts.ResumePoint]
    /// It took writes before all peers had said whether its name had been used before, and has not heard since.
    public var isUnsure: Bool
    public var cluster: KeptCluster
    /// As what the node is known where that is not what it began as.
    public var incarnation: UInt128?
    /// Its directory was copied from one that may have been written to since, under names of which it knows nothing.
    public var isCopy: Bool
    public var meters: Meters

    /// What is left of the tokens that the process before has spent.
    public enum Meters: Sendable {
        /// It booked them all, or there was none before.
        case known
        /// The bookings and sales are there.
        case lost
        /// The log lacks what had been durable.
        case lostWithLog
    }

    public init(
        members: [MemberEntry] = [], cut: Stamp = .zero, settleCut: Stamp = .zero, isWhole: Bool = false,
        resumePoints: [HandshakeFacts.ResumePoint] = [], isUnsure: Bool = false, cluster: KeptCluster = KeptCluster(),
        incarnation: UInt128? = nil, isCopy: Bool = false, meters: Meters = .known
    ) {
        self.meters = meters
        self.members = members
        self.resumePoints = resumePoints
        self.cut = cut
        self.settleCut = settleCut
        self.isWhole = isWhole
        self.isUnsure = isUnsure
        self.cluster = cluster
        self.incarnation = incarnation
        self.isCopy = isCopy
    }
}

extension Replicator {
    /// Runs first, so that the node dials the members it knew.
    func resume(_ recovered: RecoveredPast) {
        guard let id = recovered.cluster.id else { return loading.hasStaleData = recovered.cluster.isLoading }
        members.merge(recovered.members)
        onDisk.membersVersion = members.version
        // A crash during the first repair leaves partitions that have heard nothing beside those with a peer's cut.
        let reached = executor.lowestCut()
        stability.resume(cut: min(recovered.cut, reached), settleCut: min(recovered.settleCut, reached))
        past.hadPeers = hasEverMet
        let own = members.entry(of: replica, incarnation: incarnation)
        let hasLostAll = recovered.meters == .lostWithLog && !recovered.isCopy && hasEverMet && executor.isUnused
        var phase: ClusterFormation.Phase = recovered.cluster.isLoading || hasLostAll ? .joining(id) : .member(id)
        // A2.LEAVE has handed over all its writes, so the node may drop its data. The last member has no one to ask.
        if own?.status == .left, own?.shares.isOff == true, !members.present.isEmpty { phase = .departed(id) }
        formation = ClusterFormation(phase, settings, ticket: formation.ticket)
        if formation.isJoining { past.doubtDisk() }
        onDisk.resumePoints = recovered.resumePoints
    }

    /// How far of each peer's backlog everything is on the disk here, once a second where that has become more.
    func keepResumePoints(_ now: Moment) {
        guard node.backlog.log != nil, now.monotonicMilliseconds >= onDisk.nextResumePointsMilliseconds else { return }
        onDisk.nextResumePointsMilliseconds = now.monotonicMilliseconds + 1000
        let points = resumePoints { $0.resumeOnDisk }
        guard points != onDisk.resumePoints else { return }
        onDisk.resumePoints = points
        actions.append(.noteResumePoints(points, onceSynced: false))
    }

    /// The same for the last time: what has been applied is on the disk when the log has been written to its end.
    func keepLastResumePoints() {
        guard node.backlog.log != nil else { return }
        actions.append(.noteResumePoints(resumePoints { $0.resumePosition }, onceSynced: true))
    }

    private func resumePoints(_ position: (Peer) -> UInt64?) -> [HandshakeFacts.ResumePoint] {
        var points = onDisk.resumePoints
        for peer in peers {
            guard let position = position(peer) else { continue }
            points.removeAll { $0.replica == peer.identity.replica }
            points.append(
                HandshakeFacts.ResumePoint(
                    peer.identity.replica, incarnation: peer.identity.incarnation, position: position))
        }
        return points
    }

    /// The table is kept on the disk whenever it has changed.
    func keepMembers() {
        guard onDisk.membersVersion != members.version else { return }
        onDisk.membersVersion = members.version
        actions.append(.keepMembers(members.entries))
    }
}
