/// Watches for queues from which nothing is taken: lists, sorted sets and the consumer groups of streams.
///
/// Sampled commands only name the keys. Upkeep then looks at each key once a second, so that it also notices the workers
/// and the producers of other nodes.
import A2Base
import A2CRDT
import A2Health
import A2Keyspace
import Synchronization

public final class QueueWatch: Sendable {
    public struct StoppedQueue: Sendable {
        public let database: Int
        public let key: [UInt8]
        public let isStream: Bool
        public let depth: Int
        public let idleMilliseconds: Int64
        /// Jobs have arrived within the last minute.
        public let isGrowing: Bool
    }

    private struct Queue {
        /// The address of the partition, which may belong to a strong keyspace.
        let owner: UInt
        let ownerBit: UInt64
        let database: Int
        let key: [UInt8]
        var namedCount = 0
        var namedAt: MonotonicTime
        var lookedAt: MonotonicTime
        /// A worker has asked for a job since the last look.
        var hasWorker = false
        /// A list or a sorted set has one, and a stream one for each group.
        var backlogs: [JobBacklog] = []
    }

    private let queues = Guarded<[Queue]>([])
    /// Has the bits of the partitions with a queue, so that the upkeep of the others takes no lock.
    private let ownerBits = Atomic<UInt64>(0)

    private static let countMax = 128
    private static let groupsMax = 64
    private static let keyBytesMax = 200
    private static let lookMilliseconds: Int64 = 900
    /// Upkeep has stopped looking for this long if the partition has moved away, or its keyspace is gone.
    private static let unseenMillisecondsMax: Int64 = 60_000

    private static func bit(of partition: UnsafeMutablePointer<Partition>) -> UInt64 {
        1 << UInt64(partition.pointee.index & 63)
    }

    /// Takes a sampled command, and watches its keys if it treats them as queues.
    public func sample(
        _ command: CommandSpec.Reference, _ arguments: Arguments, database: Int, partitions: PartitionArray,
        clock: () -> MonotonicTime
    ) {
        guard command.pointee.flags.contains(.write), case let group = ByteView(command.pointee.group),
            group == ByteView("list" as StaticString) || group == ByteView("sorted-set" as StaticString)
        else { return }
        var source: Int?
        command.pointee.forEachKey(arguments) { index, spec in
            // The later keys of a move are its destination.
            source = source ?? spec.first
            let key = arguments[index]
            guard spec.first == source, key.count <= Self.keyBytesMax else { return }
            let isWorker =
                switch command.pointee.claims {
                case .takes: true
                case .removesElements: QueueName(key.raw).isLikely
                default: false
                }
            guard isWorker || QueueName(key.raw).isCertain else { return }
            watch(
                key, database: database, in: partitions[partitions.index(of: key)], byWorker: isWorker,
                now: clock())
        }
    }

    /// Call about once a second for a stream that grows.
    @inline(never)
    public func watch(_ stream: StreamHandle, in partitions: PartitionArray, now: MonotonicTime) {
        let key = stream.cells.key
        guard key.name.count <= Self.keyBytesMax, !stream.groups.isEmpty else { return }
        watch(
            key.name, database: key.database, in: partitions[partitions.index(of: key.name)], byWorker: false,
            now: now)
    }

    private func watch(
        _ key: ByteView, database: Int, in partition: UnsafeMutablePointer<Partition>, byWorker: Bool,
        now: MonotonicTime
    ) {
        let owner = UInt(bitPattern: partition)
        let bit = Self.bit(of: partition)
        queues.withLock { queues in
            var index = queues.firstIndex {
                $0.owner == owner && $0.database == database && $0.key.elementsEqual(key.raw)
            }
            if index == nil {
                // A list for each reply must not displace the queues that are named again and again.
                let rarest = queues.indices.min { queues[$0].namedCount < queues[$1].namedCount }
                if queues.count == Self.countMax, let rarest { queues.remove(at: rarest) }
                index = queues.count
                queues.append(
                    Queue(
                        owner: owner, ownerBit: bit, database: database, key: key.array, namedAt: now,
                        lookedAt: now - Self.lookMilliseconds))
                ownerBits.bitwiseOr(bit, ordering: .relaxed)
            }
            guard let index else { return }
            queues[index].namedCount += 1
            queues[index].namedAt = now
            if byWorker { queues[index].hasWorker = true }
        }
    }

    /// Looks at the partition's queues if that is due. Part of upkeep. The caller holds the partition, and must be
    /// allowed to sweep it, because a look can find that a key has expired.
    public func look(
        in partition: UnsafeMutablePointer<Partition>, context: UnsafeMutablePointer<ExecutionContext>,
        clock: () -> MonotonicTime
    ) {
        guard ownerBits.load(ordering: .relaxed) & Self.bit(of: partition) != 0 else { return }
        let owner = UInt(bitPattern: partition)
        let now = clock()
        queues.withLock { queues in
            for index in queues.indices
            where queues[index].owner == owner && now - queues[index].lookedAt >= Self.lookMilliseconds {
                let queue = queues[index]
                queues[index].lookedAt = now
                queues[index].hasWorker = false
                queues[index].backlogs = queue.key.withView { name in
                    let key = KeyHandle(
                        partition: partition, context: context, database: queue.database,
                        hash: partition.pointee.hash(of: name), name: name)
                    return Self.backlogs(
                        of: queue, at: key, unixMilliseconds: context.pointee.nowMilliseconds, now: now)
                }
                partition.pointee.closeEmptyDraft()
            }
        }
    }

    private static func backlogs(
        of queue: Queue, at key: KeyHandle, unixMilliseconds: Int64, now: MonotonicTime
    ) -> [JobBacklog] {
        // A value in the tier has not changed, and must stay there.
        if key.isCold { return queue.backlogs }
        func backlog(of group: [UInt8]?) -> JobBacklog {
            queue.backlogs.first { $0.group == group } ?? JobBacklog(group: group, now: now)
        }
        let jobs = key.peekCollection()
        if let jobs, jobs.type == .stream {
            return StreamHandle(jobs).groups.prefix(groupsMax).filter { $0.consumerCount > 0 }.map { group in
                var backlog = backlog(of: Array(group.name.prefix(keyBytesMax)))
                backlog.note(group, now: now)
                return backlog
            }
        }
        var backlog = backlog(of: nil)
        backlog.note(jobs, hasWorker: queue.hasWorker, unixMilliseconds: unixMilliseconds, now: now)
        return [backlog]
    }

    /// The queues whose workers have stopped, the deepest first. Also forgets the keys that are no longer used as queues.
    public func stopped(now: MonotonicTime) -> [StoppedQueue] {
        let found = queues.withLock { queues in
            queues.removeAll { queue in
                let usedAt = queue.backlogs.reduce(queue.namedAt) { max($0, $1.grownAt) }
                return now - queue.lookedAt > Self.unseenMillisecondsMax
                    || now - usedAt > (queue.namedCount > 1 ? 86_400_000 : 600_000)
            }
            ownerBits.store(queues.reduce(0) { $0 | $1.ownerBit }, ordering: .relaxed)
            return queues.flatMap { queue in
                queue.backlogs.filter { $0.isStopped(key: queue.key, now: queue.lookedAt) }.map {
                    backlog in
                    StoppedQueue(
                        database: queue.database, key: queue.key, isStream: backlog.group != nil, depth: backlog.depth,
                        idleMilliseconds: now - backlog.takenAt,
                        isGrowing: backlog.grownAt > now - 60_000)
                }
            }
        }
        return found.sorted { $0.depth > $1.depth }
    }
}
