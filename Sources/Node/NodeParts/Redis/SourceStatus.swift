/// The Redis server that a cluster follows, and how far this node has followed it.
import A2Base
import Synchronization

/// The operator's order to follow a Redis server. It comes from REPLICAOF, or is the part of an A2.MIGRATION that never
/// changes.
public struct SourceOrder: Equatable, Sendable {
    /// Random, so that repeating the command is a new order. Never zero.
    public let id: UInt64
    /// The node that connects to the source.
    public let node: UInt8
    /// The operator has allowed a full transfer to replace the cluster's keys, even if the source is empty.
    public let isForced: Bool
    public let host: String
    public let port: UInt16
    public var databases = DatabaseMap.whole
    /// If it is set, the address is that of a Sentinel, which knows the source by this name.
    public var sentinelName: String?

    public init(id: UInt64, node: UInt8, isForced: Bool, host: String, port: UInt16) {
        self.id = max(id, 1)
        self.node = node
        self.isForced = isForced
        self.host = host
        self.port = port
    }

    public init?(text: String) {
        let words = text.split(separator: " ")
        guard words.count >= 5, let id = UInt64(words[0]), let node = UInt8(words[1]), let port = UInt16(words[4]),
            Self.isHost(words[3].utf8)
        else { return nil }
        self.init(id: id, node: node, isForced: words[2] == "1", host: String(words[3]), port: port)
        guard let map = words.count > 5 ? DatabaseMap(text: words[5]) : .whole else { return nil }
        databases = map
        sentinelName = words.count > 6 ? String(words[6]) : nil
    }

    public var text: String {
        "\(id) \(node) \(isForced ? 1 : 0) \(host) \(port) \(databases.text) \(sentinelName ?? "")"
    }

    public var address: String {
        (host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)") + (sentinelName.map { "/" + $0 } ?? "")
    }

    /// Identifies the data that the order moves, by the source's address and the databases.
    public var subject: String { "\(address) \(databases.text)" }

    /// Whether the text may be a host name or an IP address. This excludes a URI, whose password would be stored and
    /// logged.
    public static func isHost(_ text: some Collection<UInt8>) -> Bool {
        1...255 ~= text.count
            && text.allSatisfy { asciiLowercased($0) &- 97 < 26 || $0 &- 48 < 10 || ".-_:%".utf8.contains($0) }
    }
}

/// The follower's progress with one shard of the source.
public struct ShardProgress: Sendable {
    public enum Phase: String, Sendable {
        case connecting
        /// Waiting for the other members to reject their clients' writes, and on spread data for this node to hold all
        /// partitions.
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
    /// The state of the migration; nil under a plain REPLICAOF.
    public fileprivate(set) var migration: MigrationState?
    public var progress = MigrationProgress()
    /// The progress with each shard of the source. Empty except on the node that follows the source.
    public var shards: [ShardProgress] = []
    /// Why the follower has stopped for good; empty if it has not.
    public var failure = ""

    public var isFollowing: Bool { failure.isEmpty && !shards.isEmpty && shards.allSatisfy { $0.phase == .following } }
}

public final class SourceStatus: Sendable {
    private let current = Guarded(SourceReport())
    private let orderID = Atomic<UInt64>(0)

    private let changes = Atomic<UInt64>(0)
    private let migrating = Atomic<Bool>(false)
    private let closed = Atomic<UInt32>(0)
    /// The traffic that this node has forwarded.
    public let workload = Guarded(WorkloadSummary())
    public let forwardingClients = Atomic<Int>(0)
    /// The result of the latest switch. It is not part of `SourceReport`, because a switch removes the order, which
    /// resets the report.
    public let outcome = Guarded(MigrationOutcome())
    /// Whether the latest A2.MIGRATION BACK on this node allows the loss of features that Redis lacks. It is not
    /// stored, because a restart ends that attempt.
    public let acceptsLosses = Guarded(false)

    public var report: SourceReport { current.withLock { $0 } }
    /// Rises when the order, the state of its move or the source's primaries have changed.
    public var generation: UInt64 { changes.load(ordering: .acquiring) }
    public var isMigrating: Bool { migrating.load(ordering: .acquiring) }

    /// `StoredSource.closedDatabases`, without those that a new order fills.
    public var closedDatabases: UInt32 {
        get { closed.load(ordering: .acquiring) }
        set { closed.store(newValue, ordering: .releasing) }
    }

    public func isClosed(_ database: Int) -> Bool { closedDatabases >> database & 1 == 1 }

    /// Nil unless the database is being moved.
    public func phase(of database: Int) -> MigrationState.Phase? {
        guard isMigrating else { return nil }
        return current.withLock { $0.order?.databases.source(of: database) == nil ? nil : $0.migration?.phase }
    }

    public func publish(_ primaries: [SourcePrimary], of order: SourceOrder) {
        update(order) { report in
            if exchange(&report.progress.primaries, with: primaries) != primaries {
                changes.add(1, ordering: .releasing)
            }
        }
    }

    public func isCurrent(_ order: SourceOrder) -> Bool { orderID.load(ordering: .acquiring) == order.id }

    /// Applies `change` to the report, unless `order` is no longer the current order.
    public func update(_ order: SourceOrder, _ change: (inout SourceReport) -> Void) {
        current.withLock { if $0.order == order { change(&$0) } }
    }

    /// Returns whether anything has changed.
    public func adopt(_ order: SourceOrder?, _ migration: MigrationState?) -> Bool {
        current.withLock { report in
            if report.order == order, report.migration == migration { return false }
            if report.order != order { report = SourceReport() }
            if migration == nil { workload.withLock { $0 = WorkloadSummary() } }
            report.order = order
            report.migration = migration
            changes.add(1, ordering: .releasing)
            migrating.store(migration != nil, ordering: .releasing)
            orderID.store(order?.id ?? 0, ordering: .releasing)
            return true
        }
    }
}
