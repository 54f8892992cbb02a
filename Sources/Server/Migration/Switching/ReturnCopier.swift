/// Copies the moved databases back to the source while clients keep writing to them in this cluster.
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
    private let client: DirectClient
    private let feed: ChangeFeed
    private let encoder: KeyEncoder
    private let keys: NodeFeed
    /// Each primary's counter of evicted keys, as read right after the primary was emptied.
    private var evictionCounts: [Int64?] = []
    /// The definitions last sent to the source, by kind. A kind has no entry until it has been sent.
    private var sentRecords: [SystemDefinition: [SystemDefinition.Entry]] = [:]
    private var unflushedBytes = 0
    private var keyCount = 0
    private let acceptsLosses: Bool
    /// For each stream that the source cannot hold exactly, its number of entries in gaps; see
    /// `GroupHandle.gapEntryCount`.
    private var gapEntryCounts: [WaitedKey: Int] = [:]
    private var streamsWithIdempotentAdds: Set<WaitedKey> = []
    private var quotas: Set<WaitedKey> = []
    private var fewestGaps = (count: Int.max, since: MonotonicTime.zero)
    private var refusedDefinitions: [String] = []
    /// A primary that cannot hold the deadlines of hash fields; nil if all can.
    private let withoutFieldDeadlines: Endpoint?
    /// The first few hashes that have such deadlines. Collected only if a primary cannot hold them.
    private var expiringHashes: Set<WaitedKey> = []

    private static let chunkBytes = 256 << 10
    private static let stepsPerPause = 4096
    private static let namedHashesMax = 5
    private static let gapPatienceMilliseconds: Int64 = 5000
    private static let replyMilliseconds = 60_000
    /// A primary expires keys by its own clock, so a key that is this close to its deadline may be gone there.
    private static let expiryMarginMilliseconds: Int64 = 120_000

    init(_ host: MigrationHost, databases map: DatabaseMap, source: SourceControl, acceptsLosses: Bool) throws {
        self.acceptsLosses = acceptsLosses
        let databases = map.targets(below: host.node.clientDatabaseCount)
        self.host = host
        self.databases = databases
        shards = source.shards
        connections = source.primaries.map(\.connection)
        // The probe has no arguments, so a server that has the command complains about their number.
        withoutFieldDeadlines = try source.primaries.map(\.connection).first {
            try $0.call("HPEXPIREAT").errorText?.hasPrefix("ERR unknown command") == true
        }?.endpoint
        client = host.client(replaysPrimary: false)
        feed = ChangeFeed { databases.contains($0.database) || $0.database == QuotaLedger.database }
        encoder = KeyEncoder(host.node)
        encoder.commands.databases = map
        encoder.expiryMarginMilliseconds = Self.expiryMarginMilliseconds
        keys = try NodeFeed(host, changes: feed, databases: map, tracksChanges: false)
        host.node.listeners.replicas.add(feed)
    }

    deinit { host.node.listeners.replicas.remove(feed) }

    /// Empties the moved databases at the source, and then copies the definitions and all keys to it.
    func copyAll(progress: (_ keyCount: Int) throws -> Void) throws {
        try searchFieldDeadlines { try progress(0) }
        for connection in connections { try empty(connection) }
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

    /// Throws if a hash has deadlines that the source cannot hold. This is a separate walk over all keys before the
    /// source is emptied, so that the source still has its data if the way back is refused.
    private func searchFieldDeadlines(pause: () throws -> Void) throws {
        guard withoutFieldDeadlines != nil else { return }
        let walk = try NodeFeed(
            host, changes: ChangeFeed(), databases: encoder.commands.databases, tracksChanges: false)
        var stepCount = 0
        try walk.forEachKey(noteFieldDeadlines) { () throws(ReplicaFailure) in
            stepCount += 1
            if stepCount % Self.stepsPerPause == 0 { try ReplicaFailure.wrapping { try pause() } }
        }
        try requireNoFieldDeadlines()
    }

    private func noteFieldDeadlines(of fed: FedKey) {
        guard withoutFieldDeadlines != nil, fed.handle.peekCollection()?.hasFieldDeadlines == true else { return }
        if expiringHashes.count < Self.namedHashesMax { expiringHashes.insert(fed.key) }
    }

    private func requireNoFieldDeadlines() throws(FollowFailure) {
        guard let endpoint = withoutFieldDeadlines, !expiringHashes.isEmpty else { return }
        throw .stop(
            "\(endpoint) cannot hold the TTLs of hash fields, as in \(names(of: expiringHashes)): upgrade it to "
                + "Redis 7.4 or Valkey 9, or remove these TTLs with HPERSIST")
    }

    /// Deletes the source's keys in the moved databases. Hosted services often disable the flush commands, so there the
    /// keys are deleted one by one.
    private func empty(_ connection: Connection) throws {
        func ask(_ words: [[UInt8]]) throws -> ReplyValue {
            let reply = try connection.call(words, timeoutMilliseconds: Self.replyMilliseconds)
            guard let error = reply.errorText else { return reply }
            throw FollowFailure.stop("\(connection.endpoint) cannot be emptied: \(error)")
        }
        let map = encoder.commands.databases
        if map.isWhole, (try? ask(.init(words: "FLUSHALL", "SYNC"))) != nil { return }
        let fetcher = try KeyFetcher(connection)
        let filled = try fetcher.keyCounts().map(\.database)
        for database in Set(filled + [0]).sorted() where map.target(of: database) != nil {
            _ = try ask(.init(words: "SELECT", "\(database)"))
            if (try? ask(.init(words: "FLUSHDB", "ASYNC"))) != nil { continue }
            for index in try connection.call("FT._LIST").elements?.compactMap(\.bytes) ?? [] where database == 0 {
                _ = try ask([Array("FT.DROPINDEX".utf8), index])
            }
            var cursor: String? = "0"
            while cursor != nil {
                let deletions = try fetcher.scan(database, &cursor).map { [Array("DEL".utf8), $0] }
                let replies = try connection.pipeline(deletions, timeoutMilliseconds: Self.replyMilliseconds)
                if let error = replies.lazy.compactMap(\.errorText).first {
                    throw FollowFailure.stop("\(connection.endpoint) cannot be emptied: \(error)")
                }
            }
        }
        _ = try ask(.init(words: "SELECT", "0"))
    }

    /// Brings the source's libraries, search indexes and aliases up to date. The indexes that the source had before
    /// were dropped when it was flushed.
    private func copyRecords() throws {
        let records = SystemDefinition.carried(by: .wayBack).filter {
            $0.row.moduleDatabase.map(databases.contains) ?? true
        }
        let present = client.visit(SystemDefinition.partition) { visit in records.map { ($0, $0.entries(in: visit)) } }
        guard present.contains(where: { sentRecords[$0] != $1 }) else { return }
        if let database = records.compactMap(\.row.moduleDatabase).first { encoder.commands.select(database) }
        queue(for: connections[...])
        try flush()
        for (record, entries) in present.reversed() where sentRecords[record] != entries {
            // Remove no libraries when only some databases move, because the source's other applications have libraries
            // there too.
            guard encoder.commands.databases.isWhole || record.row.moduleDatabase != nil else { continue }
            // Errors are ignored, because a server without functions or search refuses these commands.
            for command in record.removals(from: sentRecords[record], keeping: entries) { _ = try errors(of: command) }
        }
        for (record, entries) in present {
            // "Already exists" is no failure, because the shards of a Redis Cluster may pass a definition on to each
            // other.
            for error in try entries.map(record.overwriting).flatMap(errors) where !error.hasSuffix("already exists") {
                guard record.row.moduleDatabase != nil else { throw FollowFailure.stop(error) }
                if !refusedDefinitions.contains(error) { refusedDefinitions.append(error) }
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

    /// The reason to wait for consumers to read the entries in their groups' gaps; nil once no group has gaps, or they
    /// have stopped closing. One node delivers all entries meanwhile, the gaps first.
    func obstacleOfGaps() -> String? {
        let count = gapEntryCounts.values.reduce(0, +)
        let now = SystemClock.monotonicTime
        if count < fewestGaps.count { fewestGaps = (count, now) }
        guard count > 0, now - fewestGaps.since < Self.gapPatienceMilliseconds else { return nil }
        return "the consumers of \(names(of: gapEntryCounts.keys)) have \(count) older entries to read"
    }

    /// Describes what the source cannot hold and would lose. Throws if there are any losses, unless the operator has
    /// accepted them.
    @discardableResult
    func requireAcceptedLosses() throws -> [String] {
        var losses = refusedDefinitions.map { "a search index or its part is left behind, because \($0)" }
        if !gapEntryCounts.isEmpty {
            losses.append(
                "the groups of \(names(of: gapEntryCounts.keys)) get delivered entries again, because their consumers "
                    + "have not read some older ones")
        }
        if !streamsWithIdempotentAdds.isEmpty {
            losses.append("a repeated XADD with IDMP adds a second entry to \(names(of: streamsWithIdempotentAdds))")
        }
        if !quotas.isEmpty { losses.append("the quotas \(names(of: quotas)) become plain numbers, and limit nothing") }
        guard losses.isEmpty || acceptsLosses else {
            throw FollowFailure.stop("at the source, \(losses.joined(separator: "; ")). --accept-losses accepts that")
        }
        return losses
    }

    private func names(of keys: some Sequence<WaitedKey>) -> String {
        let names = keys.map { Quoting.word($0.name) }.sorted()
        return names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
    }

    private func noteLosses(of fed: FedKey) {
        if fed.handle.peekCollection()?.type == .quota { quotas.insert(fed.key) } else { quotas.remove(fed.key) }
        var stream: StreamHandle?
        if case .found(let cells) = fed.handle.peekCollection(.stream) { stream = StreamHandle(cells) }
        let count = stream?.gapEntryCount ?? 0
        gapEntryCounts[fed.key] = count > 0 ? count : nil
        if stream?.hasIdempotentAdds == true {
            streamsWithIdempotentAdds.insert(fed.key)
        } else {
            streamsWithIdempotentAdds.remove(fed.key)
        }
    }

    private func readEvictionCounts() throws -> [Int64?] {
        try connections.map { try SourceServer($0).info("stats").integer("evicted_keys") }
    }

    /// Copies the last changes, and throws if the source's copy may be incomplete. Call while no client writes.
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
        noteLosses(of: fed)
        noteFieldDeadlines(of: fed)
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
        // A hash field may have got a deadline since `searchFieldDeadlines` ran.
        try requireNoFieldDeadlines()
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
