/// The replicator's latest status report, which any thread may read, as for INFO, A2.PEERS, readiness and health.
import A2Base
import A2Health
import A2Membership
import A2PeerWire

public struct ClusterReport: Sendable {
    /// The figures of `ClusterClock`.
    public struct Clock: Sendable {
        public let errorMilliseconds: Int64
        public let spreadMilliseconds: Int64
        /// How far the stable cut is ahead of this node's time, as it is after all clocks were set back.
        public let stampLeadMilliseconds: Int64

        public init(errorMilliseconds: Int64 = 0, spreadMilliseconds: Int64 = 0, stampLeadMilliseconds: Int64 = 0) {
            self.errorMilliseconds = errorMilliseconds
            self.spreadMilliseconds = spreadMilliseconds
            self.stampLeadMilliseconds = stampLeadMilliseconds
        }
    }

    public struct Peer: Sendable {
        public var node: UInt8
        public var replica: Replica
        public var name = ""
        public var region = ""
        public var placement = PlacementOptions()
        public var formats = MemberFormats()
        public var address = ""
        /// The peer's client address; empty if it has announced none.
        public var clientAddress = ""
        /// The address that clients are given for the peer; nil while there is no link with the peer.
        public var entrance: Entrance?
        /// "member", "joining", "left" or "expelled".
        public var membership = ""
        /// "alive", "stalled", "stopped", "unreachable from here", "suspect" or "dead".
        public var health = ""
        /// The peer is stalled, and is making no progress at this moment.
        public var isStuck = false
        public var outgoing = LinkState.down
        public var incoming = LinkState.down
        /// The member through which the outgoing link is tunnelled.
        public var helper: UInt8?
        /// Why this node has no link to it; nil while there is one, and until the first attempt has failed.
        public var reason: String?
        /// The age of the oldest write of this peer that the node may lack. Nil if that is unknown, or the incoming link
        /// is down.
        public var lagMilliseconds: Int64?
        /// The data from which this node's lag behind the peer can be computed for any time, also while there is no
        /// link.
        public var lag: StreamLag?
        public var fitness: FitnessReport?
        /// The peer is heard again after a silence, and its writes have not had time to arrive.
        public var hasJustReturned = false
        public var roundTripMilliseconds: Int64?
        /// Time since anything was received from it; nil if nothing ever was.
        public var silentMilliseconds: Int64?
        /// The part of this node's backlog that the peer has not acknowledged, in bytes and in frames.
        public var pendingBytes: UInt64 = 0
        public var pendingFrames: UInt64 = 0
        /// The position of this node's backlog at which this node's run began. Positions do not start at 0.
        public var backlogStart: UInt64 = 0
        public var framesSent: UInt64 = 0
        public var framesReceived: UInt64 = 0
        public var bytesSent: UInt64 = 0
        public var bytesReceived: UInt64 = 0
        public var keysRepaired: UInt64 = 0
        /// Partitions whose state is still to be received from it.
        public var partitionsMissing = 0

        public init(replica: Replica) {
            self.replica = replica
            node = replica.impliedNode
        }

        /// Neither departed nor superseded: a replica that may still write.
        public var isPresent: Bool { membership == "member" || membership == "joining" }

        /// The bytes of this node's backlog from `acknowledged` to `end`. If `acknowledged` is 0, they are counted from
        /// `backlogStart`.
        public func bytes(after acknowledged: UInt64, backlogEnd end: UInt64) -> UInt64 {
            end - min(acknowledged == 0 ? backlogStart : acknowledged, end)
        }

        /// Clients are no longer sent to a peer that has been silent for this long.
        public static let silentMillisecondsMax: Int64 = 3000

        /// The peer's client address, while it answers. A stalled peer counts only if it knows of its fault and is
        /// ready all the same, because no other node is better off.
        public var reachableEntrance: Entrance? {
            guard isPresent, outgoing == .up, (silentMilliseconds ?? .max) < Self.silentMillisecondsMax else {
                return nil
            }
            return !isStalled || isUnsteady && entrance?.readyUnixMilliseconds != 0 ? entrance : nil
        }

        public var isUnsteady: Bool { fitness?.own.impairment == .unsteady }

        public var isStalled: Bool { health == "stalled" }

        public var hasAnyLink: Bool { outgoing == .up || incoming != .down }

        /// Both links are up.
        public var isLinked: Bool { outgoing == .up && incoming == .up }
    }

    /// Whether the node has the writes that the other holders accepted while it was away.
    public enum Freshness: Sendable {
        case behindSinceStart
        /// The node was paused, or its disk was full or stuck.
        case behindSinceOutage
        /// The node was cut off and has spread data, or it has to repair a skipped write.
        case behindSinceSeparation
        case current
    }

    /// When the report was made.
    public var monotonicTime: MonotonicTime = .zero
    /// Why this node has declared itself stalled and leaves its work to its peers; nil if it has not.
    public var stall: StallCause?
    public var freshness = Freshness.current
    public var clock = Clock()
    /// After a start or a pause, the monotonic time until which the node waits for its links to report the state of the
    /// peers.
    public var peersExpectedAt = MonotonicTime.distantPast
    /// If there is no newer report by this monotonic time, the process is assumed to have been paused, and peers may
    /// have taken its clients.
    public var expiry = MonotonicTime.distantFuture
    /// The name that peers know the node by.
    public var name = ""
    /// Nil while the node waits for a cluster.
    public var clusterID: ClusterID?
    /// Whether the node has its cluster's data. If not, `obstacle` says what it is waiting for.
    public var isMember = true
    public var obstacle = ""
    /// This node knows of a member through which it can join.
    public var reachesMember = false
    /// Handshakes with nodes that have another cluster id.
    public var clusterConflicts: UInt64 = 0
    /// The highest format level that this process reads.
    public var readableLevel = FormatLevel.released
    /// The placement options in this node's row of the member table.
    public var placement = PlacementOptions()
    /// The node has served all its planned partitions at some time since it started. A later plan does not undo that,
    /// or the removal of one node would fail the readiness probes of all others at once.
    public var hasServedPlan = false
    /// The member table has changed, and the node does not follow its plan yet.
    public var isPlanPending = false
    /// A2.LEAVE is waiting until other nodes have taken this node's partitions.
    public var isDraining = false
    /// The members refuse this process, because it runs on a clone or an outdated copy of a data directory.
    public var isExcluded = false
    /// Sorted by replica id.
    public var peers: [Peer] = []
    /// The node of each replica id that was taken from the pool.
    public var pooledReplicas: [Replica: UInt8] = [:]
    /// This node's client endpoint; nil if it has no peers.
    public var entrance: Entrance?
    /// The replicas that the stable cut waits for, including this one.
    public var counted: [Replica] = []
    public var stableUnixMilliseconds: Int64 = 0
    /// The member that holds the stable cut back.
    public var slowest: UInt8?
    public var framesReceived: UInt64 = 0
    public var framesApplied: UInt64 = 0
    public var duplicates: UInt64 = 0
    public var gaps: UInt64 = 0
    public var forks: UInt64 = 0
    /// Handshakes of a process that is a clone of a member, or runs on an outdated directory, and has not written.
    public var supersededContacts: UInt64 = 0
    /// Describes the last process that was counted in `supersededContacts` or `forks`; empty for none.
    public var excludedProcess = ""
    /// Handshakes of nodes that only an expelled one has admitted. `outsider` describes the last of them.
    public var outsiderContacts: UInt64 = 0
    public var outsider = ""
    public var framesHeldBytes = 0
    public var framesAhead: UInt64 = 0
    public var statesJoined: UInt64 = 0
    public var statesServed: UInt64 = 0
    /// Peers that have fallen out of the backlog and are catching up from the log, and the totals served that way.
    public var peersOnLog = 0
    public var framesServedFromLog: UInt64 = 0
    public var bytesServedFromLog: UInt64 = 0
    public var keysRepaired: UInt64 = 0
    public var divergedKeys: UInt64 = 0
    public var disputes = DisputeReport()
    public var digestRounds: UInt64 = 0
    /// The longest time for which a partition has not been compared with a peer; nil until each has been.
    public var oldestComparisonMilliseconds: Int64?
    /// Like `oldestComparisonMilliseconds`, but a partition that was never compared counts from its first round.
    public var uncomparedMilliseconds: Int64 = 0
    public var framesMergedInParallel: UInt64 = 0
    /// Bytes of frames that a relay has spared this node from sending, and those that it had to send after all.
    public var bytesRelayed: UInt64 = 0
    public var bytesResent: UInt64 = 0
    public var throttledMilliseconds: Int64 = 0
    public var spareReplicaCount = 0
    /// The names of retired members. A2.ADMIT accepts only these.
    public var retiredNames: [String] = []
    /// The partitions in which this node is earning its vote, or releasing the claim of a lost copy.
    public var claimsPending = 0
    public var refusals: UInt64 = 0
    /// The rounds in which this node asked other holders for their version vectors before commands with the consistency
    /// `quorum`. `quorumRepairs` counts the state transfers that the answers caused.
    public var quorumRounds: UInt64 = 0
    public var quorumRepairs: UInt64 = 0
    /// The commands with the consistency `quorum` that got NOQUORUM. The next counter is for those that got UNCERTAIN.
    public var quorumRefusals: UInt64 = 0
    public var quorumUncertainWrites: UInt64 = 0
    /// A warning about this node's evictions; empty if there is none.
    public var evictionWarning = ""

    public init() {}
}
