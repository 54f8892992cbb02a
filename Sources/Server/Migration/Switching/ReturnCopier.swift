/// Copies the moved databases back to the source while clients write them.
///
/// It sends `KeyEncoder`'s commands as an ordinary client. Unlike replication, that works for single databases, for a
/// Redis Cluster, and under a Sentinel, which would promote another server if the primary became a replica.
import A2Base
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
    private let strongKeys: StrongKeyReader
    /// Each primary's count of evicted keys, since it was emptied.
    private var evictionCounts: [Int64?] = []
    /// Nil while the source has its own.
    private var sentLibraries: [[UInt8]]?
    private var sentIndexCommands: [[[UInt8]]] = []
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
        feed = ChangeFeed { databases.contains($0.database) }
        encoder = KeyEncoder(host.node, feed)
        encoder.commands.databases = map
        encoder.expiryMarginMilliseconds = Self.expiryMarginMilliseconds
        strongKeys = try StrongKeyReader(host, tracksChanges: false, databases: map)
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
        try defineIndexes()
        evictionCounts = try readEvictionCounts()
        for partition in 0..<Slots.partitionCount {
            for database in databases { try copy(database, of: partition) }
            try progress(keyCount)
        }
        try strongKeys.forEachKey(send) { () throws(ReplicaFailure) in
            try ReplicaFailure.wrapping {
                try flush()
                try progress(keyCount)
            }
        }
    }

    /// Brings the source's search indexes up to date; the flush has dropped its own. A refusal only warns, because the
    /// source may lack search.
    private func defineIndexes() throws {
        let commands = host.node.indexes.contents.commands
        guard commands != sentIndexCommands, databases.contains(DerivedIndex.database) else { return }
        var removals: [[[UInt8]]] = []
        for command in sentIndexCommands.reversed() where !commands.contains(command) {
            let verb = command[0].elementsEqual("FT.CREATE".utf8) ? "FT.DROPINDEX" : "FT.ALIASDEL"
            removals.append([Array(verb.utf8), command[1]])
        }
        sentIndexCommands = commands
        encoder.commands.select(DerivedIndex.database)
        queue(for: connections[...])
        try flush()
        for connection in connections {
            for command in removals { _ = try connection.call(command, timeoutMilliseconds: Self.replyMilliseconds) }
        }
        for connection in connections {
            for command in commands {
                let reply = try connection.call(command, timeoutMilliseconds: Self.replyMilliseconds)
                // The shards of a Redis Cluster may pass a definition on to each other.
                guard let reason = reply.errorText, !reason.hasSuffix("already exists") else { continue }
                host.warn("\(connection.endpoint) refuses a search index, so define it there by hand: \(reason)")
            }
        }
    }

    private func copy(_ database: Int, of partition: Int) throws {
        var cursor: UInt64? = 0
        while let start = cursor {
            var keys: [WaitedKey] = []
            cursor = client.visit(partition) { visit in
                visit.visitKeys(database, from: start) {
                    keys.append(WaitedKey(database: database, name: $0.name.array))
                }
            }
            for key in keys {
                feed.note(key)
                try send(key)
            }
        }
    }

    /// Returns when the source has every write that this node had applied, or a keyspace had confirmed, at the call.
    func copyChanges() throws {
        try defineIndexes()
        encoder.noteDueKeys(at: SystemClock.wallMilliseconds)
        for partition in 0..<Slots.partitionCount {
            for key in feed.changedKeys(in: partition) { try send(key) }
        }
        let libraries = client.visit(StoredCode.partition, encoder.libraries)
        // With single databases, the source's other applications have libraries there too.
        if encoder.commands.databases.isWhole, sentLibraries != libraries {
            try flush()
            // A server without functions refuses this.
            for connection in connections {
                _ = try connection.call("FUNCTION", "FLUSH", timeoutMilliseconds: Self.replyMilliseconds)
            }
            sentLibraries = []
        }
        for text in libraries where sentLibraries?.contains(text) != true {
            encoder.commands.append("FUNCTION", Array("LOAD".utf8), Array("REPLACE".utf8), text)
        }
        sentLibraries = libraries
        queue(for: connections[...])
        strongKeys.expectChanges()
        repeat {
            try strongKeys.forEachChanged(send)
            try flush()
        } while strongKeys.hasChanges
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

    private func send(_ key: WaitedKey) throws {
        client.visit(key.partition) { visit in
            // Read under the lock, so that it is no earlier than an expiry that was announced.
            client.setClock(SystemClock.wallMilliseconds)
            encoder.send(key, visit)
        }
        queue(forKey: key.name)
        if unflushedBytes >= Self.chunkBytes { try flush() }
    }

    private func send(_ copy: KeyCopy, strongKey handle: KeyHandle) {
        encoder.send(copy, strongKey: handle)
        queue(forKey: copy.key.name)
    }

    private func queue(forKey name: [UInt8]) {
        let slot = name.withView(Slots.slot)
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
        try strongKeys.check()
    }
}
