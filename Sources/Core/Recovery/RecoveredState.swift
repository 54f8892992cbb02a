/// What a node's disk remembers of its replication, for a start that goes on from there. How it is written there stands in
/// `KeptReplication`.
import Base
import Replication

public struct RecoveredState: Sendable {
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
