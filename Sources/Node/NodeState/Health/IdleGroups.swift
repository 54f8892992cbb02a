/// Watches for consumer groups that deliver nothing while their stream grows.
import A2Base
import A2CRDT
import A2Keyspace

public final class IdleGroups: Sendable {
    public struct Group: Sendable {
        public let database: Int
        public let key: [UInt8]
        public let name: [UInt8]
        /// The monotonic time since which the group has delivered nothing.
        public let sinceMilliseconds: Int64
        public fileprivate(set) var unreadCount: Int
        fileprivate let firstUnreadCount: Int
        fileprivate let lastDelivered: StreamID
        fileprivate var seenMilliseconds: Int64
        /// The group is forgotten unless its stream grows again by this time, since its consumers may have resumed
        /// unnoticed.
        fileprivate var expiryMilliseconds: Int64
    }

    private let groups = Guarded<[Group]>([])

    private static let countMax = 64
    private static let idleMillisecondsMin: Int64 = 10_000

    /// Call about once a second for a stream that grows. The caller holds its partition.
    @inline(never)
    public func note(_ stream: StreamHandle, database: Int, key: ByteView, nowMilliseconds now: Int64) {
        for group in stream.groups.prefix(Self.countMax) where group.consumerCount > 0 {
            let unreadCount = group.lag
            let fresh = Group(
                database: database, key: Array(key.raw.prefix(200)), name: Array(group.name.prefix(64)),
                sinceMilliseconds: now, unreadCount: unreadCount, firstUnreadCount: unreadCount,
                lastDelivered: group.progress.lastDelivered(group.start), seenMilliseconds: now,
                expiryMilliseconds: now + 60_000)
            groups.withLock { groups in
                let index = groups.firstIndex {
                    ($0.database, $0.key, $0.name) == (fresh.database, fresh.key, fresh.name)
                }
                var known = index.map { groups.remove(at: $0) }
                if known?.lastDelivered != fresh.lastDelivered { known = nil }
                var next = known ?? fresh
                if known != nil {
                    next.expiryMilliseconds = now + min(max(3 * (now - next.seenMilliseconds), 5000), 30_000)
                }
                next.unreadCount = unreadCount
                next.seenMilliseconds = now
                groups.removeAll { $0.expiryMilliseconds < now }
                if unreadCount > 1, groups.count < Self.countMax { groups.append(next) }
            }
        }
    }

    /// The groups that have delivered nothing for at least ten seconds while their unread entries grew, those with the
    /// most unread entries first.
    public func stopped(nowMilliseconds now: Int64) -> [Group] {
        groups.withLock { $0 }.filter {
            $0.seenMilliseconds - $0.sinceMilliseconds >= Self.idleMillisecondsMin && now <= $0.expiryMilliseconds
                && $0.unreadCount > $0.firstUnreadCount
        }.sorted { $0.unreadCount > $1.unreadCount }
    }
}
