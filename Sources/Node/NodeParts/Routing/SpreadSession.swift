/// The part of a client's session that concerns data which is spread over several nodes.
import A2Base
import A2Consensus

public struct SpreadSession: Sendable {
    /// The keys that the running script or transaction may use.
    public enum Confinement: Equatable, Sendable {
        case anyKey, noKey
        case slot(Int)
    }

    /// READONLY: any holder of a partition may answer reads.
    public var readsAtAnyHolder = false
    /// The client is not cluster-aware: it never gets MOVED, and SCAN, KEYS and DBSIZE cover all slots.
    public var seesWholeKeyspace = false
    /// The partitions that the client's commands have written on this node, without being forwarded. WAIT uses them.
    public var written = PartitionSet()
    public var confinement = Confinement.anyKey
    /// The session represents a client of another node, which has routed its commands.
    public var isHosted = false
    /// For a hosted session: the keys of its commands have left a strong keyspace, so the commands are routed again
    /// like those of a local client.
    public var isRoutedAgain = false
    /// For a hosted session: the partitions that a command without keys, such as KEYS or WAIT, has to cover.
    public var scope: PartitionSet?
    /// With a `scope`: the converted keyspaces whose keys the forwarding node treats as strong. During a conversion
    /// this node may not agree, and all parts of a KEYS need the same view.
    public var strongAtOrigin: [KeyspaceID] = []
    /// With a `scope`: the node that forwarded a DBSIZE counts the strong keys itself. A node of release 0.11 does not.
    public var originCountsStrongKeys = false
    /// For a hosted session: the id of the client that it represents, if that client is connected to this same node.
    public var loopbackClient: UInt64?

    public init() {}
}

extension PeerAcknowledgements {
    /// The count that WAIT reports. `scope` is nil unless the data is spread.
    public func count(_ kind: Kind, upTo position: UInt64, within scope: PartitionSet?) -> Int {
        scope.map { count(kind, upTo: position, in: $0) } ?? count(kind, upTo: position)
    }
}
