/// The Redis server that a cluster follows. It is stored as strings in a system database, so that every node knows of
/// it, and so that the position in its replication stream is logged together with the writes up to there.
import A2Base
import A2CIntrinsics
import A2Keyspace
import Synchronization

/// Access to the strings in the system database that describe the source. `partition` must be locked. The `SourceOrder`
/// and the `MigrationState` share one string, separated by a line break, so that no node sees one without the other.
public struct StoredSource {
    private let partition: UnsafeMutablePointer<Partition>
    private let context: UnsafeMutablePointer<ExecutionContext>

    public static let partition = StoredUsers.partition
    private static var orderName: ByteView { ByteView("{a2}source") }
    private static var positionName: ByteView { ByteView("{a2}position") }
    private static let switchedCountMax = 64

    public static func hasKey(_ name: ByteView) -> Bool { name.raw.starts(with: orderName.raw) || name == positionName }

    /// Whether the name of the position's key occurs anywhere in these encoded frames or this state. If not, the node
    /// that wrote them was not following a Redis server. A true result may be a chance match.
    public static func hasPosition(in bytes: ByteView) -> Bool {
        a2_memory_search(bytes.start, bytes.count, positionName.start, positionName.count) != nil
    }

    public init(_ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>) {
        self.partition = partition
        self.context = context
    }

    private func key(_ name: ByteView) -> KeyHandle {
        KeyHandle(
            partition: partition, context: context, database: StoredUsers.database,
            hash: partition.pointee.hash(of: name), name: name)
    }

    private var orderKey: KeyHandle { key(Self.orderName) }
    private var positionKey: KeyHandle { key(Self.positionName) }
    private var switchedKey: KeyHandle { key(ByteView("{a2}source-switched")) }
    private var closedKey: KeyHandle { key(ByteView("{a2}source-closed")) }

    private func value(of key: KeyHandle) -> ByteView? { key.bytes(of: key.peek()) }

    public var order: SourceOrder? {
        value(of: orderKey).flatMap { SourceOrder(text: $0.slice(0, $0.firstIndex(of: 10) ?? $0.count).string) }
    }

    public var migration: MigrationState? {
        guard let bytes = value(of: orderKey), let end = bytes.firstIndex(of: 10) else { return nil }
        return MigrationState(decoding: bytes.dropFirst(end + 1))
    }

    /// The `SourceOrder.subject` of each migration whose data lives in this cluster now.
    public var switched: [String] { (value(of: switchedKey)?.string ?? "").split(separator: "\n").map(String.init) }

    public func note(_ order: SourceOrder, isSwitched: Bool) {
        let subjects = switched.filter { $0 != order.subject } + (isSwitched ? [order.subject] : [])
        subjects.suffix(Self.switchedCountMax).joined(separator: "\n").withBytes { switchedKey.set(.bytes($0)) }
    }

    /// A bit for each database that holds the stale copy of a cancelled move, and rejects the writes of clients.
    public var closedDatabases: UInt32 { value(of: closedKey).flatMap { UInt32($0.string) } ?? 0 }

    public func setClosed(_ isClosed: Bool, _ databases: DatabaseMap) {
        let mask = isClosed ? closedDatabases | databases.targetMask : closedDatabases & ~databases.targetMask
        guard mask != closedDatabases else { return }
        if mask == 0 { closedKey.delete() } else { "\(mask)".withBytes { closedKey.set(.bytes($0)) } }
    }

    public func vote(of node: UInt8) -> MigrationVote? {
        "{a2}source-vote-\(node)".withBytes { value(of: key($0)).flatMap(MigrationVote.init(decoding:)) }
    }

    public func store(_ vote: MigrationVote, of node: UInt8) {
        "{a2}source-vote-\(node)".withBytes { name in vote.encoded.withView { key(name).set(.bytes($0)) } }
    }

    public var hasPosition: Bool { positionKey.exists }

    /// The position reached in the source's replication stream; nil if none is stored. Only the node that follows the
    /// source writes and reads it.
    public var position: String? { value(of: positionKey)?.string }

    public func store(position: String) { position.withBytes { positionKey.set(.bytes($0)) } }

    /// Stores the order, or deletes it if `new` is nil. The position is kept when one order replaces another, because a
    /// promoted replica continues its primary's stream.
    public func store(_ new: SourceOrder?, migration: MigrationState? = nil) {
        if new == nil || order == nil { positionKey.delete() }
        guard let new else {
            orderKey.delete()
            return
        }
        let bytes = Array(new.text.utf8) + (migration.map { [10] + $0.encoded } ?? [])
        bytes.withView { orderKey.set(.bytes($0)) }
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
            "this cluster has a strong keyspace, which cannot follow a Redis server: use a2 migrate"
        default: nil
        }
    }
}

extension Node {
    /// Whether this node coordinates a switch from Redis, or back, that is requested or under way. The members hold
    /// their clients until this node has decided it.
    public var runsSwitch: Bool {
        let report = cluster.source.report
        guard report.order?.node == id, let migration = report.migration else { return false }
        return migration.phase != .forwarding || report.progress.request != nil
    }
}
