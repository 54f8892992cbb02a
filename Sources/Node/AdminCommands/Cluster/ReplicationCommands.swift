/// Redis' own replication, in both directions: REPLICAOF follows a Redis server, and SYNC and PSYNC serve a replica.
/// The handlers only record the request; the threads of the module Migration transfer the data.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

let replicationCommands: [Command] = [
    followRow(
        "REPLICAOF", since: "5.0.0",
        "Makes the cluster a read-only copy of a Redis server or Redis Cluster, or with NO ONE writable again, also after a cancelled move. FORCE replaces existing keys, starts a new full transfer, or overrides the node that follows."
    ),
    followRow("SLAVEOF", since: "1.0.0", "The former name of REPLICAOF."),
    Command(
        name: "SYNC", arity: 1, impact: .administers, flags: syncFlags,
        summary: "Sends a dump of all keys in the RDB format, and then the changes made in every region.",
        since: "1.0.0", group: "server", complexity: "O(N) for N keys.", handler: synchronize),
    Command(
        name: "PSYNC", arity: -3, impact: .administers, flags: syncFlags, arguments: "replicationid offset [FAILOVER]",
        summary: "Serves a Redis replica like SYNC. Always starts with a full dump, whatever the offset.",
        since: "2.8.0", group: "server", complexity: "O(N) for N keys.", handler: synchronize),
    Command(
        name: "REPLCONF", arity: -1, impact: .writes,
        flags: [.admin, .noScript, .loading, .stale, .allowBusy, .stateful],
        arguments: "[option value [option value ...]]",
        summary: "Describes a Redis replica before its SYNC or PSYNC.", since: "3.0.0", group: "server",
        handler: configureReplica),
]

private let syncFlags: CommandFlags = [.admin, .noScript, .noMulti, .noAsyncLoading, .stateful, .readsAllKeys]

private func followRow(_ name: StaticString, since: StaticString, _ summary: StaticString) -> Command {
    Command(
        name: name, arity: -3, impact: .endangers("changes which server is the master"),
        flags: [.admin, .noScript, .stale, .noAsyncLoading, .walks],
        arguments: "<host port | NO ONE> [FORCE]", summary: summary, since: since, group: "server",
        conflict: "one node follows for the whole cluster; of two concurrent commands the later wins", handler: follow)
}

// MARK: REPLICAOF

@Sendable
private func follow(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    let node = call.node
    let isForced = arguments.count == 4 && arguments.isWord(3, "force")
    guard arguments.count == 3 || isForced else { throw .syntax }
    if let gate = node.systemGate { throw .built(gate.text) }
    var order: SourceOrder?
    if !arguments.isWord(1, "no") || !arguments.isWord(2, "one") {
        order = try call.sourceOrder(hostAt: 1, isForced: isForced)
        if let obstacle = node.obstacleToRedisReplication(as: .replica) { throw .built("ERR \(obstacle)") }
    }
    call.effect = .walk(OrderWalk(order, isForced: isForced, node))
}

extension Invocation {
    /// Parses the Redis server to follow: its host at argument `index`, and its port in the next argument.
    mutating func sourceOrder(hostAt index: Int, isForced: Bool) throws(CommandError) -> SourceOrder {
        guard let port = arguments[index + 1].canonicalInteger.flatMap({ UInt16(exactly: $0) }) else {
            throw .fixed("ERR Invalid master port")
        }
        guard SourceOrder.isHost(arguments[index].raw) else {
            throw .fixed("ERR Invalid master host: give a name or an IP address, and a password as masterauth")
        }
        if node.cluster.withLock({ $0.isDraining }) {
            throw .fixed("ERR This node is leaving the cluster: send the command to another node")
        }
        return SourceOrder(
            id: randomWord(), node: node.id, isForced: isForced, host: arguments[index].string, port: port)
    }
}

/// Counts the keys that following a Redis server would replace, then stores or refuses the order to follow it.
final class OrderWalk: Walk {
    private let order: SourceOrder?
    /// The state of the requested migration; nil for REPLICAOF.
    private let migration: MigrationState?
    private let isForced: Bool
    private let node: Node
    private var keyCount: Int
    private var hasCounted = false
    private var refusal: String?
    private var isUnchanged = false

    init(_ order: SourceOrder?, migration: MigrationState? = nil, isForced: Bool, _ node: Node) {
        let strong = KeyspaceReport.all(on: node).filter {
            order?.databases.source(of: $0.keyspace.definition.database) != nil
        }
        keyCount = strong.reduce(0) { $0 + $1.summary.keys }
        self.order = order
        self.migration = migration
        self.isForced = isForced
        self.node = node
    }

    override func visit(_ visit: inout PartitionVisit) {
        if hasCounted {
            partition = nil
            return store(in: visit.storedSource)
        }
        for database in order?.databases.targets(below: node.clientDatabaseCount) ?? [] {
            keyCount += visit.keyCount(database: database)
        }
        advance()
        if partition == nil {
            partition = StoredSource.partition
            hasCounted = true
        }
    }

    private func store(in stored: StoredSource) {
        let former = stored.order
        if !isForced, let former, former.node != node.id {
            refusal =
                "ERR Node \(former.node) follows \(former.address) for this cluster. Send the command to that node, "
                + "or add FORCE if it is lost"
        } else if let order, let migration, former != nil || migration.phase == .returning {
            refusal = stored.begin(migration, of: order, on: node)
        } else if stored.migration != nil, !isForced || order != nil {
            refusal = "ERR A move from Redis is under way: finish or cancel it with a2 migrate"
        } else if !isForced, former == nil, order != nil, keyCount > 0 {
            refusal =
                "ERR This cluster has \(keyCount) keys, which the source's keys would replace. Add FORCE to allow that"
        } else if !isForced, let former, former.address == order?.address, node.cluster.source.report.failure.isEmpty {
            isUnchanged = true
        } else if former != nil || order != nil {
            stored.store(order, migration: migration)
        }
        if order == nil, refusal == nil { stored.setClosed(false, .whole) }
    }

    override func finish(_ call: inout Invocation) {
        if let refusal { return call.reply.error(refusal) }
        if isUnchanged { call.reply.simple("OK Already connected to specified master") } else { call.reply.ok() }
    }
}

// MARK: Serving replicas

@Sendable
private func synchronize(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count > 3 { throw .fixed("ERR PSYNC FAILOVER is not supported: every node is a primary") }
    if call.arguments.count == 3 { _ = try call.arguments.integer(2) }
    if let obstacle = call.node.obstacleToRedisReplication(as: .primary) { throw .built("ERR \(obstacle)") }
    guard call.node.listeners.replicas.reports.count < RedisReplicas.countMax else {
        throw .built("ERR This node already serves \(RedisReplicas.countMax) Redis replicas")
    }
    call.session.syncRequest.hasOffsets = call.arguments.count == 3
    call.effect = .host(.serveReplica)
}

@Sendable
private func configureReplica(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    guard arguments.count % 2 == 1 else { throw .syntax }
    var request = call.session.syncRequest
    for index in stride(from: 1, to: arguments.count, by: 2) {
        if arguments.isWord(index, "listening-port") {
            request.listeningPort = UInt16(clamping: try arguments.integer(index + 1))
        } else if arguments.isWord(index, "rdb-only") {
            let isDumpOnly = try arguments.integer(index + 1) != 0
            if request.scope != .functions { request.scope = isDumpOnly ? .dump : .stream }
        } else if arguments.isWord(index, "rdb-filter-only") {
            guard arguments.isWord(index + 1, "functions") else {
                throw .quoting("ERR Unsupported rdb-filter-only option: ", arguments[index + 1], "")
            }
            request.scope = .functions
        } else if arguments.isWord(index, "ack") || arguments.isWord(index, "getack") {
            // Redis never replies to REPLCONF ACK or GETACK.
            return
        } else if !["capa", "ip-address", "version"].contains(where: { arguments.isWord(index, $0) }) {
            throw .quoting("ERR Unrecognized REPLCONF option: ", arguments[index], "")
        }
    }
    call.session.syncRequest = request
    call.reply.ok()
}

// MARK: ROLE and INFO

extension SourceReport {
    fileprivate var offset: Int64 { shards.reduce(0) { $0 &+ $1.offset } }
    fileprivate var isTransferring: Bool { shards.contains { $0.phase == .receiving || $0.phase == .loading } }
}

extension ReplicaReport {
    /// The replica's offset in terms of this node's backlog, because monitoring tools subtract it from
    /// master_repl_offset. The offset that the replica itself reports counts the bytes of its link instead.
    func offset(in node: Node) -> UInt64 {
        let end = node.backlog.end
        let missing = max(sentOffset - acknowledgedOffset, 0) + Int64(pendingKeys)
        return isOnline ? end - min(UInt64(missing), end) : 0
    }
}

extension Invocation {
    /// Writes ROLE's reply for a replica and returns true if this node follows a Redis server outside a migration.
    /// Otherwise it writes nothing.
    func replyRoleOfFollower() -> Bool {
        let report = node.cluster.source.report
        guard let order = report.order, order.node == node.id, report.migration == nil else { return false }
        reply.array(5)
        reply.bulk("slave")
        reply.bulk(order.host)
        reply.integer(Int(order.port))
        reply.bulk(report.isFollowing ? "connected" : report.isTransferring ? "sync" : "connect" as String)
        reply.integer(report.isFollowing ? report.offset : -1)
        return true
    }
}

extension InfoReport {
    var role: Fields {
        let report = node.cluster.source.report
        guard let order = report.order else { return [("role", "master")] }
        let source: Fields = [("a2_source", order.address), ("a2_source_follower", "\(order.node)")]
        guard order.node == node.id else { return [("role", "master")] + source }
        let silence = report.shards.map { max(nowMilliseconds - $0.lastInputMilliseconds, 0) / 1000 }.max() ?? 0
        let ofRedis: Fields = [
            ("role", "slave"), ("master_host", order.host), ("master_port", "\(order.port)"),
            ("master_link_status", report.isFollowing ? "up" : "down"),
            ("master_last_io_seconds_ago", "\(report.isFollowing ? silence : -1)"),
            ("master_sync_in_progress", report.isTransferring ? "1" : "0"),
            ("slave_repl_offset", "\(report.offset)"),
            // The source's Sentinels never promote a replica of priority 0.
            ("slave_priority", "0"), ("slave_read_only", "1"), ("replica_announced", "1"),
        ]
        let linkError = report.shards.lazy.map(\.linkError).first { !$0.isEmpty } ?? ""
        let errors: Fields = [("a2_source_failure", line(report.failure)), ("a2_source_link_error", line(linkError))]
        // During a migration the node accepts writes, and clients check that by its role, so report "master".
        let role: Fields = report.migration == nil ? ofRedis : [("role", "master")]
        return role + source + errors
            + report.shards.enumerated().map { number, shard in
                (
                    "a2_source_shard\(number)",
                    "address=\(word(shard.address)),state=\(shard.phase.rawValue),"
                        + "method=\(shard.isScanning ? "scan" : "psync"),offset=\(shard.offset),"
                        + "dump_bytes=\(shard.dumpBytes),loaded_bytes=\(shard.loadedBytes),"
                        + "loaded_keys=\(shard.loadedKeys),full_transfers=\(shard.fullTransfers),"
                        + "resumptions=\(shard.resumptions)"
                )
            }
    }

    /// Replaces control characters with spaces, because parts of an error text come from the Redis server being
    /// followed.
    private func line(_ text: String) -> String {
        String(decoding: text.utf8.map { $0 < 32 ? 32 : $0 }, as: UTF8.self)
    }

    /// Redis replicas are listed after the peers.
    func lines(of replicas: [ReplicaReport], firstNumber: Int) -> Fields {
        replicas.enumerated().flatMap { number, replica -> Fields in
            let address =
                "ip=\(word(replica.host)),port=\(replica.port),state=\(replica.isOnline ? "online" : "send_bulk")"
            return [
                (
                    "slave\(firstNumber + number)",
                    "\(address),offset=\(replica.offset(in: node)),lag=\(replica.silentSeconds)"
                ),
                (
                    "a2_redis_replica\(number)",
                    "\(address),pending_keys=\(replica.pendingKeys),"
                        + "unacknowledged_bytes=\(max(replica.sentOffset - replica.acknowledgedOffset, 0))"
                ),
            ]
        }
    }
}
