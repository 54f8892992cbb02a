/// The Redis server that a cluster follows, stored as two strings in a system database, so that every node knows of it
/// and the position is logged together with the writes that it counts.
import A2Base
import A2Keyspace
import Synchronization

/// The result of REPLICAOF.
public struct SourceOrder: Equatable, Sendable {
    /// Random, so that repeating the command is a new order. Never zero.
    public let id: UInt64
    /// The node that connects to the source.
    public let node: UInt8
    /// The operator has allowed a full transfer to replace the cluster's keys, even by none.
    public let isForced: Bool
    public let host: String
    public let port: UInt16

    public init(id: UInt64, node: UInt8, isForced: Bool, host: String, port: UInt16) {
        self.id = max(id, 1)
        self.node = node
        self.isForced = isForced
        self.host = host
        self.port = port
    }

    fileprivate init?(text: String) {
        let words = text.split(separator: " ")
        guard words.count == 5, let id = UInt64(words[0]), let node = UInt8(words[1]), let port = UInt16(words[4]),
            Self.isHost(words[3].utf8)
        else { return nil }
        self.init(id: id, node: node, isForced: words[2] == "1", host: String(words[3]), port: port)
    }

    fileprivate var text: String { "\(id) \(node) \(isForced ? 1 : 0) \(host) \(port)" }

    public var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// A name or an IP address. This excludes a URI, whose password would be stored and logged.
    public static func isHost(_ text: some Collection<UInt8>) -> Bool {
        1...255 ~= text.count
            && text.allSatisfy { asciiLowercased($0) &- 97 < 26 || $0 &- 48 < 10 || ".-_:%".utf8.contains($0) }
    }
}

/// Access to the two strings. `partition` must be locked.
public struct StoredSource {
    private let orderKey: KeyHandle
    private let positionKey: KeyHandle

    public static let partition = StoredUsers.partition
    private static var orderName: ByteView { ByteView("{a2}source") }
    private static var positionName: ByteView { ByteView("{a2}position") }

    public static func hasKey(_ name: ByteView) -> Bool { name == orderName || name == positionName }

    public init(_ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>) {
        func key(_ name: ByteView) -> KeyHandle {
            KeyHandle(
                partition: partition, context: context, database: StoredUsers.database,
                hash: partition.pointee.hash(of: name), name: name)
        }
        orderKey = key(Self.orderName)
        positionKey = key(Self.positionName)
    }

    public var order: SourceOrder? { orderKey.bytes(of: orderKey.peek()).flatMap { SourceOrder(text: $0.string) } }

    public var hasPosition: Bool { positionKey.exists }

    /// Written and read only by the follower.
    public var position: String? { positionKey.bytes(of: positionKey.peek())?.string }

    public func store(position: String) { position.withBytes { positionKey.set(.bytes($0)) } }

    /// The position survives a change of address, because a promoted replica continues its primary's stream.
    public func store(_ new: SourceOrder?) {
        if new == nil || order == nil { positionKey.delete() }
        if let new { new.text.withBytes { orderKey.set(.bytes($0)) } } else { orderKey.delete() }
    }
}

/// The follower's progress with one shard of the source.
public struct ShardProgress: Sendable {
    public enum Phase: String, Sendable {
        case connecting
        /// For the other members to reject their clients' writes, and on spread data for this node to hold all partitions.
        case waiting
        case receiving, loading, following
    }

    public var address: String
    public var phase = Phase.connecting
    /// The source refuses PSYNC, so its keys are copied when it reports them as changed. `offset` then counts rounds.
    public var isScanning = false
    /// The bytes of the source's replication stream that have been applied.
    public var offset: Int64 = 0
    public var dumpBytes = 0
    public var loadedBytes = 0
    public var loadedKeys = 0
    public var fullTransfers = 0
    public var resumptions = 0
    public var lastInputMilliseconds: Int64 = 0
    /// Why the latest connection ended; empty while it is up.
    public var linkError = ""

    public init(address: String) { self.address = address }
}

public struct SourceReport: Sendable {
    public fileprivate(set) var order: SourceOrder?
    /// Empty except on the node that follows.
    public var shards: [ShardProgress] = []
    /// Why the follower has stopped for good; empty if it has not.
    public var failure = ""

    public var isFollowing: Bool { failure.isEmpty && !shards.isEmpty && shards.allSatisfy { $0.phase == .following } }
}

public final class SourceStatus: Sendable {
    private let current = Guarded(SourceReport())
    private let orderID = Atomic<UInt64>(0)

    public var report: SourceReport { current.withLock { $0 } }

    public func isCurrent(_ order: SourceOrder) -> Bool { orderID.load(ordering: .acquiring) == order.id }

    /// Does nothing if the order has been replaced.
    public func update(_ order: SourceOrder, _ change: (inout SourceReport) -> Void) {
        current.withLock { if $0.order == order { change(&$0) } }
    }

    /// Returns whether the order has changed.
    func adopt(_ order: SourceOrder?) -> Bool {
        current.withLock { report in
            if report.order == order { return false }
            report = SourceReport()
            report.order = order
            orderID.store(order?.id ?? 0, ordering: .releasing)
            return true
        }
    }
}

public enum RedisRole { case primary, replica }

extension Node {
    /// Why this cluster cannot have that role toward a Redis server; nil if it can.
    public func obstacleToRedisReplication(as role: RedisRole) -> String? {
        switch role {
        case .primary where cluster.holdings.isSpread:
            "this cluster spreads its data (copies is set), and a Redis replica needs a node with all keys"
        case .replica where cluster.keyspaces.isInUse:
            "this cluster has a strong keyspace, which cannot follow a Redis server"
        default: nil
        }
    }
}
