/// The conditions for which a handler asks the server to keep its client waiting.
import A2Backlog
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP
import Synchronization

public struct VisibilityWait: Sendable {
    public let token: SessionToken
    public let timeoutMilliseconds: Int64
    /// The partitions in which this node may still lack one of the token's writes.
    public var unconfirmed: PartitionSet

    public static let timedOut = CommandError.fixed("TRYAGAIN The writes of the token have not reached this node yet")

    public init(_ arguments: Arguments, on node: Node) throws(CommandError) {
        token = try SessionToken(text: arguments[1], cluster: node.tokenCluster)
        timeoutMilliseconds = try arguments.integer(2)
        guard 0...60_000 ~= timeoutMilliseconds else {
            throw .fixed("ERR the timeout is between 0 and 60000 milliseconds")
        }
        unconfirmed = token.partitions
    }
}

extension Node {
    public var tokenCluster: UInt64 { UInt64(truncatingIfNeeded: cluster.withLock { $0.clusterID }?.rawValue ?? 0) }
}

/// The client waits until `QuotaCoordinator.changeCount` changes or the timeout passes.
public struct TokenWait: Sendable {
    public let changeCount: UInt64
    public let milliseconds: Int64

    public init(changeCount: UInt64, milliseconds: Int64) {
        self.changeCount = changeCount
        self.milliseconds = milliseconds
    }
}

extension ReplyWriter {
    /// Writes the reply of WAIT or WAITAOF.
    public mutating func acknowledged(_ kind: PeerAcknowledgements.Kind, peers: Int, isOnDisk: Bool) {
        if kind == .durable {
            array(2)
            integer(isOnDisk ? 1 : 0)
        }
        integer(peers)
    }
}
