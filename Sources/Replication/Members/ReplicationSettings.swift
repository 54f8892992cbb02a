/// What a node's replication is told at start: its identity, which peers to dial, and how long to wait for what.
import Base

public struct ReplicationSettings: Sendable {
    public var nodeNumber: UInt8
    /// False without --node-id: the number is a placeholder until the cluster assigns one.
    public var isNodeNumberGiven = true
    public var generation: UInt8
    public var name: String
    public var region: String
    public var cluster: String
    /// Made with the data directory, or at the start of an ephemeral node.
    public var incarnation: UInt128
    /// Where peers reach this node.
    public var advertise: PeerAddress
    /// Where clients reach this node, on the same host; 0: peers are not told.
    public var clientPort: UInt16 = 0
    public var entrance: Entrance?
    /// Dialled without being asked; the rest of the cluster is learned from them.
    public var seeds: [PeerAddress]
    /// Keys that a node which dials may prove in place of `linkKey`.
    public var otherLinkKeys: [[UInt8]] = []
    public var demandsEncryption = false
    /// What the cluster's secret was made into, see `PeerSecret`; empty: there is none.
    public var linkKey: [UInt8]

    public var timing = ReplicationTiming()
    public var bounds = ReplicationBounds()

    public init(
        nodeNumber: UInt8, generation: UInt8 = 0, name: String, region: String, cluster: String, incarnation: UInt128,
        advertise: PeerAddress, seeds: [PeerAddress] = [], linkKey: [UInt8] = []
    ) {
        self.nodeNumber = nodeNumber
        self.generation = generation
        self.name = name
        self.region = region
        self.cluster = cluster
        self.incarnation = incarnation
        self.advertise = advertise
        self.seeds = seeds
        self.linkKey = linkKey
    }

    public var replica: Replica { Replica(node: nodeNumber, generation: generation) }

    public var identity: PeerIdentity {
        PeerIdentity(
            cluster: cluster, replica: replica, incarnation: incarnation, name: name, region: region,
            address: advertise, clientPort: clientPort)
    }
}

public struct ReplicationTiming: Equatable, Sendable {
    /// A handshake that takes longer is given up.
    public var handshakeMilliseconds: Int64 = 5000
    public var dialMillisecondsMin: Int64 = 100
    public var dialMillisecondsMax: Int64 = 5000
    /// Between heartbeats while frames flow, and while nothing does. A key's increments are one run until the cut has
    /// passed them: what is incremented more often than that is cheap, and history is kept a little longer for it.
    public var heartbeatBusyMilliseconds: Int64 = 250
    public var heartbeatIdleMilliseconds: Int64 = 500
    public var detector = DetectorTiming()
    /// Another peer's versions may lead ours this long before we ask for what is missing.
    public var gapMilliseconds: Int64 = 1000
    public var antiEntropyMilliseconds: Int64 = 30_000
    /// How long a node asks for its own past before it goes on as its next generation.
    public var recoveryMilliseconds: Int64 = 5000
    /// How long a node admits strict rates without an answer of a majority.
    public var quotaIsolationMilliseconds: Int64 = 600_000
    /// How far ahead of our clock a frame may be, and we ahead of our peers.
    public var clockLeadMilliseconds: Int64 = 60_000
    /// A link on which nothing came for this long is given up.
    public var linkSilenceMilliseconds: Int64 = 5000
    /// How long a process that ends waits for its peers' acknowledgements, as Redis' shutdown-timeout does.
    public var handOverMilliseconds: Int64 = 10_000
    /// A member that has been dead for this long is expelled; 0: never.
    public var stabilityMilliseconds: Int64 = 0

    public init() {}
}

public struct ReplicationBounds: Equatable, Sendable {
    /// Frames waiting for a gap to be filled, in all partitions together.
    public var heldFrameBytesMax = 64 * 1024 * 1024
    /// Unsent bytes of one link; a slower peer falls out of the backlog and repairs.
    public var linkOutputBytesMax = 16 * 1024 * 1024
    /// So much of a partition's state is written at a time.
    public var stateMessageBytesMax = 256 * 1024

    public init() {}
}

public struct DetectorTiming: Equatable, Sendable {
    /// Silence after which others are asked whether they hear the peer.
    public var probeMilliseconds: Int64 = 1000
    /// No node has heard it for this long: suspect.
    public var suspectMilliseconds: Int64 = 3000
    /// A suspect that no peer vouches for is dead after so much more.
    public var deadMilliseconds: Int64 = 5000
    /// How many others are asked at a time.
    public var helperCount = 3

    public init() {}
}
