/// What the replication of a node last said of itself: read by INFO, ROLE and A2.PEERS on any loop.
import Base
import Replication

public struct ClusterReport: Sendable {
    public struct Peer: Sendable {
        public var replica: Replica
        public var name = ""
        public var region = ""
        public var address = ""
        /// Where clients reach it; empty where it has not said.
        public var clientAddress = ""
        /// Nil while there is no link from it.
        public var entrance: Entrance?
        /// "member", "joining", "left" or "expelled".
        public var membership = ""
        /// "alive", "unreachable from here", "suspect" or "dead".
        public var health = ""
        /// The links, ours to it and its to us: "up", "connecting", "syncing", "down".
        public var outgoing = "down"
        public var incoming = "down"
        /// Why this node has no link to it; nil while there is one, and until the first attempt has failed.
        public var reason: String?
        /// How old what comes from it is, by heartbeats; nil where that is unknown: before the first heartbeat, and while
        /// the link from it is not up.
        public var lagMilliseconds: Int64?
        public var roundTripMilliseconds: Int64?
        /// Since anything came from it; nil where nothing ever has.
        public var silentMilliseconds: Int64?
        /// Of our backlog, what it has not acknowledged.
        public var pendingBytes: UInt64 = 0
        public var pendingFrames: UInt64 = 0
        public var framesSent: UInt64 = 0
        public var framesReceived: UInt64 = 0
        public var bytesSent: UInt64 = 0
        public var bytesReceived: UInt64 = 0
        public var keysRepaired: UInt64 = 0
        /// Partitions whose state is still to come from it.
        public var partitionsMissing = 0

        public init(replica: Replica) { self.replica = replica }

        /// Neither gone nor replaced: a name whose writes are to come.
        public var isPresent: Bool { membership == "member" || membership == "joining" }

        /// Both links: what is written on either side reaches the other.
        public var isLinked: Bool { outgoing == "up" && incoming == "up" }
    }

    /// The name that peers know the node by.
    public var name = ""
    /// Nil while the node waits for a cluster.
    public var clusterID: ClusterID?
    /// The node has its cluster's data. Otherwise `obstacle` says what it waits for.
    public var isMember = true
    public var obstacle = ""
    /// It knows of a member through which it can join.
    public var reachesMember = false
    /// Meetings with nodes of another cluster id.
    public var clusterConflicts: UInt64 = 0
    /// In order of replica.
    public var peers: [Peer] = []
    /// This node's own; nil where it links with no other.
    public var entrance: Entrance?
    /// Replicas the cut waits for, this node among them.
    public var counted: [Replica] = []
    public var stableUnixMilliseconds: Int64 = 0
    /// The member that holds the cut back.
    public var slowest: Replica?
    public var framesReceived: UInt64 = 0
    public var framesApplied: UInt64 = 0
    public var duplicates: UInt64 = 0
    public var gaps: UInt64 = 0
    public var forks: UInt64 = 0
    public var framesHeldBytes = 0
    public var framesAhead: UInt64 = 0
    public var statesJoined: UInt64 = 0
    public var statesServed: UInt64 = 0
    /// Peers that are behind the backlog now and get what they lack from the log, and what all such have got.
    public var peersOnLog = 0
    public var framesServedFromLog: UInt64 = 0
    public var bytesServedFromLog: UInt64 = 0
    public var keysRepaired: UInt64 = 0
    public var divergedKeys: UInt64 = 0
    public var digestRounds: UInt64 = 0
    public var refusals: UInt64 = 0
    /// Why the evictions of this node are to be looked at; empty where there is no reason.
    public var evictionWarning = ""

    public init() {}
}
