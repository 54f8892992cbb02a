/// The replication state recovered from disk at startup. `KeptReplication` has its encoding.
import A2Base
import A2PeerWire

public struct RecoveredState: Sendable {
    /// The persisted member table; empty for a new node.
    public var members: [MemberEntry]
    /// Nothing ever sent to a peer can be missing: the node had all its own writes, and then either stopped cleanly or
    /// sent peers only durable data.
    public var isWhole: Bool
    /// How far each peer's backlog is durable here.
    public var resumePoints: [HandshakeFacts.ResumePoint]
    /// The node accepted writes before all peers had confirmed that its replica id was unused, and some still have not.
    public var isUnsure: Bool
    public var cluster: KeptCluster
    /// The incarnation by which peers know the node, if that is not its original one.
    public var incarnation: UInt128?
    /// The directory is a copy. The original may have been written since, under replica ids that the copy does not
    /// know.
    public var isCopy: Bool
    public var meters: Meters
    public var runs = KeptRuns()
    public var formatLevel = FormatLevel.base

    /// How much is known about the quota tokens that the previous process spent.
    public enum Meters: Equatable, Sendable {
        /// The previous process booked them all, or there was none.
        case known
        /// The meters are lost, but the bookings and the budgets' spending are intact.
        case lost
        /// The log has also lost entries that were durable.
        case lostWithLog
        /// The node has skipped a frame of its own that may have spent tokens.
        case spendingSkipped(unixMilliseconds: Int64)
    }

    public init(
        members: [MemberEntry] = [], isWhole: Bool = false,
        resumePoints: [HandshakeFacts.ResumePoint] = [], isUnsure: Bool = false, cluster: KeptCluster = KeptCluster(),
        incarnation: UInt128? = nil, isCopy: Bool = false, meters: Meters = .known
    ) {
        self.meters = meters
        self.members = members
        self.resumePoints = resumePoints
        self.isWhole = isWhole
        self.isUnsure = isUnsure
        self.cluster = cluster
        self.incarnation = incarnation
        self.isCopy = isCopy
    }
}
