/// The message that two nodes exchange instead of a handshake when they do not share a cluster.
///
/// Each sends one, and then the connection closes. No data and no member table is exchanged.
///
///     protocols(2) identity phase(1) cluster(16) ticket(8) node(1) wanted(1) peers holders
import A2Base

/// Generated at random by the founder. Nodes with different ids never link.
public struct ClusterID: Comparable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: UInt128

    /// Zero means no cluster in every format.
    public init?(rawValue: UInt128) {
        if rawValue == 0 { return nil }
        self.rawValue = rawValue
    }

    public init(_ random: inout SeededRandom) {
        rawValue = max(UInt128(random.next()) << 64 | UInt128(random.next()), 1)
    }

    /// The id of a new cluster. It includes the founder's ticket, by which the nodes that have waited with the founder
    /// recognise the cluster.
    public init(founderTicket: UInt64, _ random: inout SeededRandom) {
        rawValue = UInt128(max(random.next(), 1)) << 64 | UInt128(founderTicket)
    }

    public var founderTicket: UInt64 { UInt64(truncatingIfNeeded: rawValue) }

    public static func < (left: ClusterID, right: ClusterID) -> Bool { left.rawValue < right.rawValue }

    public var description: String {
        let digits = String(rawValue, radix: 16)
        return String(repeating: "0", count: 32 - digits.count) + digits
    }
}

public struct Introduction: Equatable, Sendable {
    public enum Phase: UInt8, Sendable {
        /// The node has no cluster and no data.
        case waiting
        /// The node has chosen a cluster, and is loading its data.
        case joining
        case member
        /// The only member of a cluster that has never had a write.
        case unused
        /// The node has left, was expelled, or is listed by another cluster. No node may join through it.
        case refused
        /// The node is a member, and the receiver's name was removed from its cluster.
        case excluding

        public var admitsJoiners: Bool { self == .member || self == .unused }
    }

    public static let peersMax = 512

    public var protocols = Handshake.lowestProtocol...Handshake.highestProtocol
    public var identity: PeerIdentity
    public var phase: Phase
    public var clusterID: ClusterID?
    /// Decides which waiting node founds the cluster: the lowest wins. It is random, and new for each process and each
    /// wait, because incarnations would tie between copies of an empty directory.
    public var ticket: UInt64
    /// Nil while the node waits for an id. The replica in `identity` is then meaningless.
    public var nodeID: UInt8?
    /// The id that the receiver is asked to promise to the sender's name.
    public var wantedNodeID: UInt8?
    /// If the sender is waiting: its configured peers, and the nodes that have dialled it.
    public var peers: [PeerAddress] = []
    public var holders: [NodeIDHolder] = []

    public init(_ identity: PeerIdentity, _ phase: Phase, clusterID: ClusterID?, ticket: UInt64, nodeID: UInt8?) {
        self.identity = identity
        self.phase = phase
        self.clusterID = clusterID
        self.ticket = ticket
        self.nodeID = nodeID
    }
}

public struct NodeIDHolder: Equatable, Sendable {
    public enum Status: Equatable, Sendable {
        case promised
        case member(PeerAddress)
        /// The node has left or was expelled. Its id stays reserved for its name until its removal is complete.
        case former
    }

    public var nodeID: UInt8
    public var name: String
    public var status: Status

    public init(_ nodeID: UInt8, name: String, _ status: Status) {
        self.nodeID = nodeID
        self.name = name
        self.status = status
    }

    public var address: PeerAddress? { if case .member(let address) = status { address } else { nil } }
}
