/// Reads the keys of strong keyspaces for a Redis replica.
///
/// This node may have no copy of a keyspace, and an owner's copy has uncommitted writes. So the reader gets the batches of a
/// `KeyCopier` from each owner. The reader also connects to its own node as a client, to learn from CLIENT TRACKING
/// when a keyspace has changed.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient
import A2Strong

final class StrongKeyReader {
    private final class Feed {
        let keyspace: Keyspace
        let mirror: KeyspaceMirror
        var request = FeedRequest(reader: Entropy.seed | 1)
        var hasChanges = true
        var repeatedNames: [[UInt8]] = []

        init(_ keyspace: Keyspace, _ executor: RequestExecutor) {
            self.keyspace = keyspace
            mirror = KeyspaceMirror(keyspace, executor)
        }
    }

    typealias Visitor = (FedKey) -> Void

    private let host: MigrationHost
    private let map: KeyspaceMap
    private var generation: UInt64
    private var feeds: [Feed] = []
    /// The connection that receives the invalidations of CLIENT TRACKING; nil if changes are not wanted.
    private var tracking: Connection?
    private var nextPing: MonotonicTime = .zero
    private var nextRenewal: MonotonicTime = .zero

    /// How often the feeds are renewed, because an owner forgets a feed that is not used.
    private static let renewalMilliseconds: Int64 = 15_000

    init(_ host: MigrationHost, tracksChanges: Bool, databases: DatabaseMap = .whole) throws(ReplicaFailure) {
        self.host = host
        let contents = host.node.cluster.keyspaces.contents
        map = contents.map
        generation = contents.generation
        if map.keyspaces.isEmpty { return }
        guard map.keyspaces.allSatisfy(\.isOpen) else { throw ReplicaFailure("a strong keyspace is being created") }
        let executor = RequestExecutor(
            node: host.node, locking: host.locking.ofKeyspaceRunner,
            statistics: LoopStatistics(rowCount: CommandTable.shared.rowCount), random: SeededRandom(seed: Entropy.seed)
        )
        feeds = map.keyspaces.filter { databases.source(of: $0.definition.database) != nil }.map { Feed($0, executor) }
        guard tracksChanges else { return }
        let (own, other) = try ReplicaFailure.wrapping { try Socket.pair() }
        host.adoptReader(other)
        let connection = Connection(socket: own, name: "reading strong keys")
        // CLIENT TRACKING refuses overlapping prefixes, which keyspaces in different databases may have. Keep the
        // shortest.
        let all = Set(map.keyspaces.map(\.definition.prefix))
        let shortest = all.filter { prefix in !all.contains { $0 != prefix && prefix.starts(with: $0) } }
        let prefixes: [[UInt8]] = shortest.flatMap { [Array("PREFIX".utf8), $0] }
        for command in [.init(words: "HELLO", "3"), [[UInt8]](words: "CLIENT", "TRACKING", "ON", "BCAST") + prefixes] {
            _ = try ReplicaFailure.wrapping { try connection.reply(to: command) }
        }
        tracking = connection
    }

    var hasChanges: Bool { feeds.contains(where: \.hasChanges) }

    /// Makes `forEachChanged` show the key again. Returns false if it is not a strong key.
    func repeatLater(_ key: WaitedKey) -> Bool {
        let keyspace = key.name.withView { map.keyspace(of: $0, database: key.database) }
        return feeds.first { $0.keyspace === keyspace }?.repeatedNames.append(key.name) != nil
    }

    /// Makes `forEachChanged` ask every keyspace.
    func expectChanges() { for feed in feeds { feed.hasChanges = true } }

    /// Keeps the feeds alive, and marks those for which CLIENT TRACKING has reported a change. Throws if a strong
    /// keyspace was created or dropped. Call often.
    func check() throws(ReplicaFailure) {
        if host.node.cluster.keyspaces.generation != generation {
            let contents = host.node.cluster.keyspaces.contents
            guard contents.map.epoch == map.epoch,
                contents.map.keyspaces.map(\.definition) == map.keyspaces.map(\.definition)
            else {
                throw ReplicaFailure("a strong keyspace was created or dropped; it needs a new dump")
            }
            generation = contents.generation
        }
        let now = SystemClock.monotonicTime
        if now >= nextRenewal {
            nextRenewal = now + Self.renewalMilliseconds
            for feed in feeds where feed.request.sequence > 0 {
                // Renew the feed with a request that is out of sequence, which does not advance it.
                var renewal = feed.request
                renewal.sequence += 1
                _ = try ask(renewal, of: feed)
            }
        }
        guard let tracking else { return }
        // Keep the connection busy, because the option `timeout` closes idle clients. CLIENT ID is used, because PING
        // would fail while this node rejects writes.
        if now >= nextPing {
            nextPing = now + 500
            _ = try ReplicaFailure.wrapping { try tracking.reply(to: .init(words: "CLIENT", "ID")) }
        }
        _ = try ReplicaFailure.wrapping { try tracking.receive() }
        for case .push(let parts) in tracking.takePushes() {
            let names = parts.last?.elements?.compactMap(\.bytes) ?? []
            for feed in feeds where !feed.hasChanges {
                feed.hasChanges = names.isEmpty || names.contains { $0.starts(with: feed.keyspace.definition.prefix) }
            }
        }
    }

    /// Visits each key once. Changes are held back meanwhile, because Redis refuses a dump that has a key twice.
    func forEachKey(_ visit: Visitor, afterBatch: () throws(ReplicaFailure) -> Void) throws(ReplicaFailure) {
        for feed in feeds {
            feed.request.includesChanges = false
            while try !read(feed, visit) { try afterBatch() }
            feed.request.includesChanges = true
        }
    }

    /// Visits one batch of changed keys from each keyspace that has changes.
    func forEachChanged(_ visit: Visitor) throws(ReplicaFailure) {
        for feed in feeds where feed.hasChanges {
            feed.hasChanges = try !read(feed, visit) || !feed.request.missing.isEmpty
        }
    }

    /// Reads one batch of the feed. Returns whether the feed is drained.
    private func read(_ feed: Feed, _ visit: Visitor) throws(ReplicaFailure) -> Bool {
        let batch = try ask(feed.request, of: feed)
        feed.request.sequence += 1
        feed.request.missing = feed.mirror.apply(batch, unixMilliseconds: SystemClock.wallMilliseconds, show: visit)
        feed.request.missing += exchange(&feed.repeatedNames, with: [])
        return batch.isDrained
    }

    private func ask(_ request: FeedRequest, of feed: Feed) throws(ReplicaFailure) -> CopyBatch {
        let name = feed.keyspace.definition.name
        let bytes = host.keyspaces.callOwner(request.call(to: feed.keyspace.id))
        guard let batch = bytes?.withView(OwnerAnswer.init(decoding:))?.batch else {
            throw ReplicaFailure("strong keyspace \(name) has no quorum, or is being converted")
        }
        guard batch.failure.isEmpty else {
            throw ReplicaFailure("strong keyspace \(name): \(batch.failure); it needs a new dump")
        }
        return batch
    }
}
