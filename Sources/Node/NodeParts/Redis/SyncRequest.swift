/// A Redis replica's request to this node.
import A2Base

/// The transfer that a client has asked for with REPLCONF and SYNC or PSYNC.
public struct SyncRequest: Sendable {
    public enum Scope: Sendable { case stream, dump, functions }

    public var scope = Scope.stream
    public var listeningPort: UInt16 = 0
    /// PSYNC: the replica expects a replication id, and acknowledges offsets.
    public var hasOffsets = false

    public init() {}
}
