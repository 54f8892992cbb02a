/// Copies the moved databases back to the source while clients write them.
///
/// It sends `KeyEncoder`'s commands as an ordinary client. Unlike replication, that works for single databases, for a
/// Redis Cluster, and under a Sentinel, which would promote another server if the primary became a replica.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient
import A2Strong

final class ReturnCopier {
    private let host: MigrationHost
    private let databases: [Int]
    private let shards: [SourceShard]
    private let connections: [Connection]
    private let client: DirectClient<HostLocking>
    private let feed: ChangeFeed
    private let encoder: KeyEncoder
    private let keys: NodeFeed
    /// Each primary's count of evicted keys, since it was emptied.
    private var evictionCounts: [Int64?] = []
    /// A kind is missing while the source has its own.
    private var sentRecords: [SystemRecord: [SystemRecord.Entry]] = [:]
    private var unflushedBytes = 0
    private var keyCount = 0

    private static let chunkBytes = 256 << 10
    private static let replyMilliseconds = 60_000
    /// A primary expires keys by its own clock, so a key that is this close to its deadline may be gone there.
    private static let expiryMarginMilliseconds: Int64 = 120_000

    init(_ host: MigrationHost, databases map: DatabaseMap, source: SourceControl) throws {
        let databases = map.targets(below: host.node.clientDatabaseCount)
        self.host = host
        self.databases = databases
        shards = source.shards
        connections = source.primaries.map(\.connection)
        client = host.client(replaysPrimary: false)
        feed = ChangeFeed { databases.contains($0.database) || $0.database == QuotaLedger.database }
        encoder = KeyEncoder(host.node)
        encoder.commands.databases = map
        encoder.expiryMarginMilliseconds = Self.expiryMarginMilliseconds
        keys = try NodeFeed(host, changes: feed, databases: map, tracksChanges: false)
        host.node.listeners.replicas.add(feed)
    }

    deinit { host.node.listeners.replicas.remove(feed) }

    /// Replaces the source's keys.
    func copyAll(progress: (_ keyCount: Int) throws -> Void) throws {
        if encoder.commands.databases.isWhole {
            encoder.commands.append("FLUSHALL", then: ["SYNC"])
        } else {
            for database in databases {
                encoder.commands.select(database)
                encoder.commands.append("FLUSHDB", then: ["ASYNC"])
            }
        }
        queue(for: connections[...])
        try flush()
        try copyRecords()
        evictionCounts = try readEvictionCounts()
        try keys.forEachKey(send) { () throws(ReplicaFailure) in
            guard unflushedBytes >= Self.chunkBytes else { return }
            try ReplicaFailure.wrapping {
                try flush()
                try progress(keyCount)
            }
        }
        try progress(keyCount)
    }

    /// Brings the source's libraries, search indexes and aliases up to date. The flush has dropped its own indexes.
    private func copyRecords() throws {
        let records = SystemRecord.carried(by: .wayBack).filter {
            $0.row.moduleDatabase.map(databases.contains) ?? true
        }
        let present = client.visit(SystemRecord.partition) { visit in records.map { ($0, $0.entries(in: visit)) } }
        guard present.contains(where: { sentRecords[$0] != $1 }) else { return }
        if let database = records.compactMap(\.row.moduleDatabase).first { encoder.commands.select(database) }
        queue(for: connections[...])
        try flush()
        for (record, entries) in present.reversed() where sentRecords[record] != entries {
            // With single databases, the source's other applications have libraries there too.
            guard encoder.commands.databases.isWhole || record.row.moduleDatabase != nil else { continue }
            // A server without functions or search refuses these.
            for command in record.removals(from: sentRecords[record], keeping: entries) { _ = try errors(of: command) }
        }
        for (record, entries) in present {
            // The shards of a Redis Cluster may pass a definition on to each other.
            for error in try entries.map(record.overwriting).flatMap(errors) where !error.hasSuffix("already exists") {
                guard record.row.moduleDatabase != nil else { throw FollowFailure.stop(error) }
                host.warn("define a search index by hand, because \(error)")
            }
            sentRecords[record] = entries
        }
    }

    private func errors(of command: [[UInt8]]) throws -> [String] {
        try connections.compactMap { connection in
            let error = try connection.call(command, timeoutMilliseconds: Self.replyMilliseconds).errorText
            return error.map { "\(connection.endpoint) refuses a definition: \($0)" }
        }
    }

    /// Returns when the source has every write that this node had applied, or a keyspace had confirmed, at the call.
    func copyChanges() throws {
        try copyRecords()
        keys.strong.expectChanges()
        repeat {
            try keys.forEachChanged(send) { () throws(ReplicaFailure) in
                if unflushedBytes >= Self.chunkBytes { try ReplicaFailure.wrapping { try flush() } }
            }
            try flush()
        } while keys.strong.hasChanges
    }

    private func readEvictionCounts() throws -> [Int64?] {
        try connections.map { try SourceServer($0).info("stats").integer("evicted_keys") }
    }

    /// Call while no client writes.
    func finish() throws {
        try copyChanges()
        guard try readEvictionCounts() == evictionCounts else {
            throw FollowFailure.stop("the source has evicted keys during the copy: raise its maxmemory")
        }
        guard try host.holdsAllPartitions(), !host.node.isLoading else {
            throw FollowFailure.stop("this node has lost partitions")
        }
    }

    private func send(_ fed: FedKey) {
        encoder.send(fed)
        let slot = Slots.slot(of: fed.handle.name)
        let shard = shards.firstIndex { $0.slots.contains { $0 ~= slot } } ?? 0
        keyCount += 1
        queue(for: connections[shard...shard])
    }

    private func queue(for receivers: ArraySlice<Connection>) {
        let (bytes, count) = encoder.commands.take()
        for connection in receivers { connection.append(raw: bytes, expecting: count) }
        unflushedBytes += bytes.count
    }

    private func flush() throws {
        unflushedBytes = 0
        for connection in connections {
            let replies = try connection.pipeline([], timeoutMilliseconds: Self.replyMilliseconds)
            guard let error = replies.lazy.compactMap(\.errorText).first else { continue }
            throw FollowFailure.stop("\(connection.endpoint) refuses a part of the data: \(error)")
        }
        if let reason = feed.breakReason { throw FollowFailure.stop("the copy is incomplete, because \(reason)") }
        try keys.strong.check()
    }
}
