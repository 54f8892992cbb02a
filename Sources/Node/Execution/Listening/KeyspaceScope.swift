/// The events of commands on a strong keyspace, which wait for their commit.
import A2Base
import A2Keyspace
import A2NodeState
import A2PeerWire

/// Takes the place of the node's listeners while an executor runs on a keyspace. Nothing that it collects may leave
/// before the commit.
public final class KeyspaceScope {
    public let keyspace: Keyspace
    /// A keyspace map that contains only `keyspace`.
    let map: KeyspaceMap
    let listeners: PartitionListeners
    public var publications: [Publication] = []
    /// Keys that may have become ready for their waiters, other than by a push that has served them.
    public var changedKeys: [WaitedKey] = []
    public let writes = TrackedWrites()
    public var feeds: [ChangeFeed] = []
    /// The keys that the running request has read for a tracking client.
    public var readKeys: Set<[UInt8]> = []

    public init(_ keyspace: Keyspace, _ partition: UnsafeMutablePointer<Partition>) {
        self.keyspace = keyspace
        map = KeyspaceMap([keyspace])
        listeners = PartitionListeners(partition)
    }

    func collect(_ context: UnsafeMutablePointer<ExecutionContext>, hasServed: Bool) {
        for announcement in context.pointee.announcements {
            switch announcement {
            case .written(let database, let name):
                let key = WaitedKey(database: database, name: name)
                if !hasServed, listeners.queues[key] != nil { changedKeys.append(key) }
                writes.noteWritten(name)
            case .changed(let database, let name, let type, let element):
                for feed in feeds { feed.note(WaitedKey(database: database, name: name), type: type, element: element) }
            case .conflict: break
            case .flushed:
                for feed in feeds { feed.noteFlush() }
                writes.noteFlush()
                changedKeys += listeners.queues.keys.sorted()
            case .event(let name, _, let database, let key):
                let events = context.pointee.audience.events
                Publication.forEachNotification(name, database: database, key: key, events: events, position: 0) {
                    publications.append($0)
                }
            case .message(let channel, let payload, let isSharded):
                publications.append(
                    Publication(Topic(isSharded ? .shardChannel : .channel, channel), payload, position: 0))
            }
        }
        context.pointee.announcements.removeAll(keepingCapacity: context.pointee.announcements.count < 1024)
    }
}

/// The keys that a batch has written, for the clients that cache them.
public final class TrackedWrites {
    public typealias Writer = (node: UInt8, client: UInt64)

    /// Some node has tracking clients.
    public var isWanted = false
    /// The NOLOOP client whose request is running.
    public var writer: Writer?
    public private(set) var keys: [(key: [UInt8], writer: Writer?)] = []
    public private(set) var hasFlushed = false

    func noteWritten(_ key: [UInt8]) { if isWanted { keys.append((key, writer)) } }

    func noteFlush() { hasFlushed = isWanted }

    public func removeAll() {
        keys = []
        hasFlushed = false
    }
}
