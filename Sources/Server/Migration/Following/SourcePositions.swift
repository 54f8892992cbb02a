/// How far each shard's replication stream has been applied. Every batch stores the positions in its own transaction,
/// so after a restart the log has a batch and its position, or neither.
///
/// That guarantee does not hold for data that has come from peers, as after the loss of a disk, because a peer applies
/// a transaction one partition at a time. So the text includes the sum of the follower's latest stamps in all other
/// partitions. If the partitions give another sum, the positions are void and a full transfer follows.
///
///     replica, sum of stamps; then for each shard: name, order, replication id or "-", offset, database
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState

struct StreamPosition: Sendable {
    let replicationID: String
    var offset: Int64
    var database: Int

    /// Nil for invalid input. The offset must be far below the limit of its type, so that adding to it cannot overflow.
    init?(replicationID: Substring, offset: Substring, database: Int = 0) {
        guard replicationID.utf8.count == 40, replicationID.allSatisfy(\.isHexDigit), let offset = Int64(offset),
            0..<1 << 62 ~= offset, 0..<1 << 31 ~= database
        else { return nil }
        self.replicationID = String(replicationID)
        self.offset = offset
        self.database = database
    }
}

final class SourcePositions: Sendable {
    struct Shard: Sendable {
        /// The `SourceOrder.id` under which the latest full transfer was completed; 0 for none.
        var loadedUnder: UInt64 = 0
        /// Nil if a full transfer is needed.
        var stream: StreamPosition?
        var isLoading = false
    }

    private let names: [String]
    private let shards: Guarded<[Shard]>

    init(_ run: FollowRun, _ sourceShards: [SourceShard]) {
        let names = sourceShards.map(\.name)
        let client = run.host.client(replaysPrimary: false)
        client.begin()
        let lines = (client.held(StoredSource.partition).storedSource.position ?? "").split(separator: "\n")
        let rows = lines.map { $0.split(separator: " ") }
        var isExact = false
        if let head = rows.first, head.count == 2, let number = UInt16(head[0]), number < Replica.countMax {
            let replica = Replica(rawValue: number)
            let author = run.host.node.cluster.withLock { $0.pooledReplicas[replica] } ?? replica.impliedNode
            isExact = author == run.order.node && UInt64(head[1]) == Self.stampSum(of: replica, client)
        }
        client.commit()
        isExact = isExact && rows.dropFirst().map { String($0.first ?? "") } == names
        var shards = names.map { _ in Shard() }
        for row in rows.dropFirst() where row.count == 5 {
            guard let index = names.firstIndex(of: String(row[0])) else { continue }
            shards[index].loadedUnder = UInt64(row[1]) ?? 0
            guard isExact, !run.order.isForced || shards[index].loadedUnder == run.order.id else { continue }
            shards[index].stream = StreamPosition(replicationID: row[2], offset: row[3], database: Int(row[4]) ?? -1)
        }
        self.names = names
        self.shards = Guarded(shards)
    }

    subscript(index: Int) -> Shard { shards.withLock { $0[index] } }

    var isIncomplete: Bool { shards.withLock { $0.contains(where: \.isLoading) } }

    /// Updates the position of the shard at `index`, and writes the positions of all shards. It must be the last step
    /// of a transaction, because it records the transaction's stamps.
    func store(_ shard: Shard, at index: Int, as replica: Replica, _ client: DirectClient) {
        let rows = shards.withLock { shards in
            shards[index] = shard
            return zip(names, shards).map { name, shard in
                let stream = shard.stream.map { "\($0.replicationID) \($0.offset) \($0.database)" } ?? "- 0 0"
                return "\n\(name) \(shard.loadedUnder) \(stream)"
            }
        }
        let head = "\(replica.rawValue) \(Self.stampSum(of: replica, client))"
        client.held(StoredSource.partition).storedSource.store(position: head + rows.joined())
    }

    /// The sum of the replica's latest stamps, including those of the open transaction. The partition that stores the
    /// position is left out, because storing the position changes it, and so do ACL commands.
    private static func stampSum(of replica: Replica, _ client: DirectClient) -> UInt64 {
        var sum: UInt64 = 0
        for index in 0..<Slots.partitionCount where index != StoredSource.partition {
            let partition = client.held(index).partition
            let drafted = partition.pointee.draftStamp
            sum &+= (drafted.isZero ? partition.pointee.causal.latestStamp(of: replica) : drafted).rawValue
        }
        return sum
    }
}
