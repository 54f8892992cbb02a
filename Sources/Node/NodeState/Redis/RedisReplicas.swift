/// The Redis replicas that follow this node, and for each replica the keys that have changed since they were last sent
/// to it.
///
/// A change is noted under the lock of its partition, and taken under that lock when the key is read. So a note always
/// describes the difference between the key and its last reading, whichever node made the write.
import A2Base
import A2CRDT
import A2Keyspace

public struct KeyChange: Sendable {
    /// The type of the collection if only its `elements`, and perhaps its deadline, have changed. Nil if the whole key
    /// has to be sent.
    public private(set) var type: ValueType?
    public private(set) var elements: Set<[UInt8]> = []
    fileprivate private(set) var bytes = 0

    fileprivate init(_ type: ValueType?) { self.type = type }

    /// Adds a changed element. A nil or different type marks the whole key as changed. Returns the change in `bytes`.
    fileprivate mutating func add(_ changed: ValueType?, _ element: [UInt8]?) -> Int {
        let before = bytes
        if changed != type || type == nil {
            self = KeyChange(nil)
        } else if let element, elements.insert(element).inserted {
            bytes += element.count + ChangeFeed.overheadBytes
        }
        return bytes - before
    }
}

public struct ReplicaReport: Sendable {
    public var host = ""
    public var port: UInt16 = 0
    public var isOnline = false
    public var sentOffset: Int64 = 0
    public var acknowledgedOffset: Int64 = 0
    public var silentSeconds: Int64 = 0
    /// Changed keys that have not been sent yet.
    public var pendingKeys = 0
}

public final class ChangeFeed: Sendable {
    private struct State {
        var changes = [[WaitedKey: KeyChange]](repeating: [:], count: Slots.partitionCount)
        var bytes = 0
        var report = ReplicaReport()
        var breakReason: String?
    }

    private let state = Guarded(State())
    public let isWanted: @Sendable (WaitedKey) -> Bool

    private let bytesMax: Int

    public init(bytesMax: Int = 256 << 20, of isWanted: @escaping @Sendable (WaitedKey) -> Bool = { _ in true }) {
        self.bytesMax = bytesMax
        self.isWanted = isWanted
    }

    fileprivate static let overheadBytes = 80

    /// Why the changes are no longer complete, so that the replica needs a new dump.
    public var breakReason: String? { state.withLock { $0.breakReason } }

    public var report: ReplicaReport { state.withLock { $0.report } }

    public func update(_ change: (inout ReplicaReport) -> Void) { state.withLock { change(&$0.report) } }

    public func note(_ key: WaitedKey, type: ValueType? = nil, element: [UInt8]? = nil) {
        guard isWanted(key) else { return }
        let partition = key.partition
        state.withLock { state in
            guard state.breakReason == nil else { return }
            let count = state.changes[partition].count
            let grownBytes = state.changes[partition][key, default: KeyChange(type)].add(type, element)
            state.bytes += grownBytes
            if state.changes[partition].count > count {
                state.bytes += key.name.count + Self.overheadBytes
                state.report.pendingKeys += 1
            }
            if state.bytes > bytesMax { Self.breakOff(&state, "it has fallen too far behind") }
        }
    }

    /// Removes and returns the pending change of the key; nil if it has none. The key's partition must be locked.
    public func take(_ key: WaitedKey, in partition: Int) -> KeyChange? {
        state.withLock { state in
            guard let change = state.changes[partition].removeValue(forKey: key) else { return nil }
            state.bytes -= key.name.count + Self.overheadBytes + change.bytes
            state.report.pendingKeys -= 1
            // Listing the keys of an emptied dictionary would take as long as when it was largest.
            if state.changes[partition].isEmpty { state.changes[partition] = [:] }
            return change
        }
    }

    public func changedKeys(in partition: Int) -> [WaitedKey] {
        state.withLock { Array($0.changes[partition].keys) }.sorted()
    }

    public func noteFlush() { state.withLock { Self.breakOff(&$0, "a database was flushed") } }

    private static func breakOff(_ state: inout State, _ reason: String) {
        if state.breakReason != nil { return }
        state.breakReason = reason
        state.changes = state.changes.map { _ in [:] }
    }
}

public final class RedisReplicas: Sendable {
    private let audience: Audience
    private let feeds = Guarded<[(feed: ChangeFeed, isOfReplica: Bool)]>([])

    /// The most Redis replicas at a time. Each needs a thread, a temporary file and its own list of changed keys.
    public static let countMax = 8

    init(_ audience: Audience) { self.audience = audience }

    public var reports: [ReplicaReport] { feeds.withLock { $0 }.filter(\.isOfReplica).map(\.feed.report) }

    /// Adds the feed of a new Redis replica, which breaks off when its pending changes exceed `bytesMax`. Nil if there
    /// are already `countMax` replicas.
    public func add(bytesMax: Int = 256 << 20) -> ChangeFeed? {
        feeds.withLock { feeds in
            guard feeds.count(where: \.isOfReplica) < Self.countMax else { return nil }
            let feed = ChangeFeed(bytesMax: bytesMax)
            feeds.append((feed, true))
            audience[.changeFeeds] = true
            return feed
        }
    }

    /// Adds a feed that is not a Redis replica's, such as that of a conversion. It does not count towards `countMax`.
    public func add(_ feed: ChangeFeed) {
        feeds.withLock { feeds in
            feeds.append((feed, false))
            audience[.changeFeeds] = true
        }
    }

    public func remove(_ feed: ChangeFeed) {
        feeds.withLock { feeds in
            feeds.removeAll { $0.feed === feed }
            audience[.changeFeeds] = !feeds.isEmpty
        }
    }

    public func note(_ key: WaitedKey, type: ValueType?, element: [UInt8]?) {
        if key.database == StoredUsers.database { return }
        for (feed, _) in feeds.withLock({ $0 }) { feed.note(key, type: type, element: element) }
    }

    /// Reports a local flush to all feeds. It needs its own call, because it does not name the keys that it removes.
    public func noteFlush() { for (feed, _) in feeds.withLock({ $0 }) { feed.noteFlush() } }
}
