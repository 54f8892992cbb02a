/// A node's replication settings: its identity, the peers to dial, and timeouts.
import A2Base
import A2PeerWire

public struct ReplicationSettings: Sendable {
    public var nodeNumber: UInt8
    /// False without --node-id: the number is a placeholder until the cluster assigns one.
    public var isNodeNumberGiven = true
    public var name: String
    public var region: String
    public var cluster: String
    /// Identifies the node's data, so that peers notice when it was lost. It is created with the data directory, or at
    /// each start of an ephemeral node.
    public var incarnation: UInt128
    /// Where peers reach this node.
    public var advertise: PeerAddress
    /// The client port on the same host; 0 if not advertised to peers.
    public var clientPort: UInt16 = 0
    public var entrance: Entrance?
    /// The configured peers, which are dialled at startup. The rest of the cluster is learned from them.
    public var seeds: [PeerAddress]
    public var demandsEncryption = false
    /// Whether the links to other regions are compressed.
    public var compressesLinks = true
    public var trust: LinkTrust

    /// The highest format level that this process reads.
    public var readableLevel = FormatLevel.released
    public var placement = PlacementOptions()
    public var timing = ReplicationTiming()
    public var bounds = ReplicationBounds()

    public init(
        nodeNumber: UInt8, name: String, region: String, cluster: String, incarnation: UInt128,
        advertise: PeerAddress, seeds: [PeerAddress] = [], linkKey: [UInt8] = []
    ) {
        self.nodeNumber = nodeNumber
        self.name = name
        self.region = region
        self.cluster = cluster
        self.incarnation = incarnation
        self.advertise = advertise
        self.seeds = seeds
        trust = LinkTrust(secretKeys: [linkKey])
    }

    public var replica: Replica { Replica(node: nodeNumber) }

    public var identity: PeerIdentity {
        PeerIdentity(
            cluster: cluster, replica: replica, incarnation: incarnation, name: name, region: region,
            address: advertise, clientPort: clientPort)
    }
}

public struct ReplicationTiming: Equatable, Sendable {
    /// The handshake timeout.
    public var handshakeMilliseconds: Int64 = 5000
    public var dialMillisecondsMin: Int64 = 100
    public var dialMillisecondsMax: Int64 = 5000
    /// The heartbeat intervals while frames flow, and while idle. A key's increments merge into one run until the
    /// stable cut passes them, so longer intervals make frequent increments cheaper, at the cost of keeping history a
    /// little longer.
    public var heartbeatBusyMilliseconds: Int64 = 250
    public var heartbeatIdleMilliseconds: Int64 = 500
    public var detector = DetectorTiming()
    /// How long a peer's version vector may be ahead before this node requests the missing frames.
    public var gapMilliseconds: Int64 = 1000
    public var antiEntropyMilliseconds: Int64 = 30_000
    /// How long a node asks peers for its own lost writes before it continues under another replica id.
    public var recoveryMilliseconds: Int64 = 5000
    /// How long a node admits requests under strict rates without hearing from a majority.
    public var quotaIsolationMilliseconds: Int64 = 600_000
    /// The limit of `ClusterClock`.
    public var clockLeadMilliseconds = ClusterClock.usualLimitMilliseconds
    /// A link that is silent for this long is closed.
    public var linkSilenceMilliseconds: Int64 = 5000
    /// A link is tunnelled once it has been broken for this long while another member hears its peer; 0: never.
    public var tunnelMilliseconds: Int64 = 1000
    /// How long a stopping process waits for its peers' acknowledgements, like Redis' shutdown-timeout.
    public var handOverMilliseconds: Int64 = 10_000
    /// A member that has been dead for this long is expelled; 0: never.
    public var stabilityMilliseconds: Int64 = 0
    /// A holder that has been dead for this long gets substitutes; 0: never.
    public var replaceAfterMilliseconds: Int64 = 900_000
    /// A changed plan is followed after this long without another change, so that nodes added together cause one move.
    public var planDelayMilliseconds: Int64 = 10_000

    public init() {}
}

public struct ReplicationBounds: Equatable, Sendable {
    /// The limit on the unsent bytes of one link. Further frames wait in the backlog, and a peer that falls out of that
    /// must catch up.
    public var linkOutputBytesMax = 16 * 1024 * 1024
    /// The size limit of one message of a state transfer.
    public var stateMessageBytesMax = workLimit(256 * 1024, small: 512)
    /// The least work that a parallel merge gives to one thread, in small frames. Less is not worth waking a thread for.
    public var framesPerLaneMin = workLimit(48, small: 2)
    /// A frame of at least this size that replaces a collection is staged in slices. A smaller one is merged in one step
    /// of a few milliseconds at most.
    public var stagedFrameBytesMin = workLimit(32 * 1024, small: 256)
    /// A merge that may read more than this runs on another thread.
    public var briefMergeBytesMax = workLimit(256 * 1024, small: 512)
    /// How long one turn of the peer thread may wait for such merges of frames.
    public var mergePatienceMilliseconds = workLimit(100, small: 1)

    public init() {}
}

public struct DetectorTiming: Equatable, Sendable {
    /// Silence after which others are asked whether they hear the peer.
    public var probeMilliseconds: Int64 = 1000
    /// A peer that no node has heard for this long becomes suspect.
    public var suspectMilliseconds: Int64 = 3000
    /// A suspect that is not refuted within this further time is dead.
    public var deadMilliseconds: Int64 = 5000
    /// How many other nodes are asked at a time whether they hear a silent peer.
    public var helperCount = 3

    public init() {}
}
