/// The thread that serves one Redis replica, or `redis-cli --rdb`: a dump, then the keys that change in any region.
///
/// The dump is not a point-in-time snapshot, so an operation sent after it could be applied twice. `KeyEncoder`
/// therefore sends current values instead of operations. A replica may miss intermediate values, and sees a transaction
/// key by key.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RDB
import A2RESPClient
import A2TLS

public final class ReplicaServer {
    private let host: MigrationHost
    private let link: ReplicaLink
    private let request: SyncRequest
    private let feed: ChangeFeed
    private let client: DirectClient
    private let encoder: KeyEncoder
    /// Nil if only functions are wanted.
    private let keys: NodeFeed?
    private var nextCheck: MonotonicTime = .zero
    private var nextPing: MonotonicTime = .zero
    private var isPreparingDump = true

    private static let chunkBytes = 256 << 10

    /// Starts the thread that serves the replica. It takes ownership of the socket.
    public static func start(
        _ host: MigrationHost, socket: Int32, tls: TLSStream?, request: SyncRequest, client: ReplicationClient
    ) {
        let link = ReplicaLink(socket, tls, client)
        let address = client.address
        guard let feed = host.node.listeners.replicas.add(bytesMax: host.node.memory.share(of: .changedKeys)) else {
            return
        }
        let hostName = address.prefix(upTo: address.lastIndex(of: ":") ?? address.endIndex)
        feed.update {
            $0.host = hostName.filter { !"[]".contains($0) }
            $0.port = request.listeningPort
        }
        host.clients.add(client)
        do throws(SystemError) {
            _ = try Thread.start(name: "a2-replica") {
                host.notice("sending a dump to the Redis replica \(address)")
                do throws(ReplicaFailure) {
                    try ReplicaServer(host: host, link: link, request: request, feed: feed).serve()
                } catch {
                    host.notice("closed the link to the Redis replica \(address): \(error.reason)")
                }
                host.node.listeners.replicas.remove(feed)
                host.clients.remove(client)
            }
        } catch {
            host.node.listeners.replicas.remove(feed)
            host.clients.remove(client)
            host.warn("cannot serve the Redis replica \(address): \(error)")
        }
    }

    private init(host: MigrationHost, link: ReplicaLink, request: SyncRequest, feed: ChangeFeed)
        throws(ReplicaFailure)
    {
        self.host = host
        self.link = link
        self.request = request
        self.feed = feed
        client = host.client(replaysPrimary: false)
        encoder = KeyEncoder(host.node)
        keys =
            request.scope == .functions
            ? nil : try NodeFeed(host, changes: feed, tracksChanges: request.scope == .stream)
    }

    private func serve() throws(ReplicaFailure) {
        // Each link gets a new replication id, because offsets count only the bytes of this link.
        let id = Entropy.bytes(20).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        if request.hasOffsets { try link.send("+FULLRESYNC \(id) 0\r\n") }
        try send(try prepareDump())
        guard request.scope == .stream else { return link.awaitClose() }
        feed.update { $0.isOnline = true }
        try flush()
        while true {
            let start = SystemClock.monotonicTime
            let hasSent = try sendChanges()
            try check()
            // Pause four times as long as sending took if it included a large key: that is read under its partition's
            // lock, and may have changed again already.
            let pause =
                encoder.takeHasReadLargeKey() ? 4 * (SystemClock.monotonicTime - start) : hasSent ? 1 : 5
            MigrationHost.sleep(milliseconds: Int(min(pause, 5000)))
        }
    }

    /// Reads the replica's acknowledgements and keeps the link alive. Throws if the replica can no longer be served, as
    /// when it needs a new dump or its user's rights have been revoked. Call often.
    private func check() throws(ReplicaFailure) {
        let node = host.node
        let now = SystemClock.monotonicTime
        if request.scope == .stream, let reason = feed.breakReason {
            throw ReplicaFailure("\(reason); it needs a new dump")
        }
        if let obstacle = node.obstacleToRedisReplication(as: .primary) { throw ReplicaFailure(obstacle) }
        if node.isLoading { throw ReplicaFailure("this node is loading its data") }
        try keys?.strong.check()
        try link.receive(expectsOffsets: request.hasOffsets && !isPreparingDump)
        feed.update {
            $0.acknowledgedOffset = link.acknowledgedOffset
            $0.silentSeconds = link.silentSeconds
        }
        guard now >= nextCheck else { return }
        nextCheck = now + 1000
        var isAllowed = false
        if let current = node.users[link.client.user.name], current.continues(link.client.user) {
            let command: [[UInt8]] = request.hasOffsets ? .init(words: "PSYNC", "?", "-1") : .init(words: "SYNC")
            Transaction(words: command).forEach { isAllowed = current.access?.denial($0, $1) == nil }
        }
        guard isAllowed else { throw ReplicaFailure("its user may no longer replicate") }
        if isPreparingDump { return try link.send("\n") }
        guard now >= nextPing else { return }
        nextPing = now + 5000
        encoder.commands.append("PING")
        try flush()
    }

    // MARK: The dump

    /// Writes the dump, without its header and checksum, to a temporary file. The header depends on the keys,
    /// and with a file a slow replica does not stretch the time in which changes accumulate.
    private func prepareDump() throws(ReplicaFailure) -> SpoolFile {
        let file = try ReplicaFailure.wrapping { try SpoolFile(in: host.spoolDirectory) }
        var output = ByteBuffer(capacity: Self.chunkBytes)
        func spoolIfFull() throws(ReplicaFailure) {
            guard output.count >= Self.chunkBytes else { return }
            try ReplicaFailure.wrapping { try file.append(output.view) }
            output.removeAll()
            try check()
        }
        for entry in client.visit(SystemDefinition.partition, { SystemDefinition.libraries.entries(in: $0) }) {
            entry.creation.last?.withView { RDBLayout.append(library: $0, to: &output) }
        }
        let isFinal = request.scope != .stream
        try keys?.forEachKey(
            { fed in
                encoder.dump(fed, isFinal: isFinal, to: &output)
                if !isFinal, fed.handle.peekCollection()?.hasFieldDeadlines == true { keys?.repeatLater(fed.key) }
            }, pause: spoolIfFull)
        output.append(RDBLayout.endMarker)
        try ReplicaFailure.wrapping { try file.append(output.view) }
        return file
    }

    private func send(_ file: SpoolFile) throws(ReplicaFailure) {
        var chunk = ByteBuffer(capacity: Self.chunkBytes)
        let version = encoder.hasDumpedFieldDeadlines ? DumpPayload.versionOfFieldDeadlines : DumpPayload.versionWritten
        RDBLayout.appendHeader(
            version: Int(version), writtenBy: Version.number, nowMilliseconds: SystemClock.wallMilliseconds, to: &chunk)
        try link.send("$\(chunk.count + file.count + 8)\r\n")
        var offset = 0
        var checksum = UInt64(0)
        while offset < file.count {
            offset += try ReplicaFailure.wrapping { try file.read(at: offset, into: &chunk, count: Self.chunkBytes) }
            checksum = crc64(chunk.view, continuing: checksum)
            if offset == file.count { chunk.append(littleEndian: checksum) }
            try link.send(chunk.view)
            chunk.removeAll()
            if request.scope == .stream { try keys?.strong.check() }
        }
        isPreparingDump = false
        link.client.noteInput()
    }

    // MARK: Changes

    private func sendChanges() throws(ReplicaFailure) -> Bool {
        var hasSent = false
        try keys?.forEachChanged(
            { fed in
                hasSent = true
                if fed.key.database < Limits.databasesMax { encoder.send(fed) } else { sendRecords(in: fed) }
            }, pause: flushIfFull)
        guard hasSent else { return false }
        try flush()
        host.announceWrites()
        return true
    }

    private func sendRecords(in fed: FedKey) {
        for record in SystemDefinition.stored(in: fed.key) where record.row.exports.contains(.redis) {
            let entries = record.entries(in: fed.handle.visible)
            encoder.commands.append("MULTI")
            (record.removals(from: nil, keeping: entries) + entries.map(\.creation)).forEach(
                encoder.commands.append(words:))
            encoder.commands.append("EXEC")
        }
    }

    private func flushIfFull() throws(ReplicaFailure) {
        guard encoder.commands.bytes.count >= Self.chunkBytes else { return }
        try flush()
        try check()
    }

    private func flush() throws(ReplicaFailure) {
        feed.update { $0.sentOffset += Int64(encoder.commands.bytes.count) }
        try link.send(encoder.commands.bytes.view)
        encoder.commands.bytes.removeAll()
        encoder.commands.bytes.shrink(to: 4 * Self.chunkBytes)
    }
}
