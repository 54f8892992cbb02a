/// TIME, ROLE, MONITOR, WAIT, WAITAOF, SHUTDOWN, LOLWUT and MODULE. a2 loads no modules, but has two built in.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP

let serverCommands: [Command] = [
    Command(
        name: "LOLWUT", arity: -1, flags: [.readOnly, .fast], arguments: "[VERSION version]",
        summary: "Replies with the Redis version that a2 is compatible with. It draws no picture.", since: "5.0.0",
        group: "server", handler: lolwut),
    Command(
        name: "MONITOR", arity: 1, impact: .observes, flags: [.admin, .noScript, .loading, .stale, .stateful],
        summary:
            "Streams the commands that clients run on this node to this connection. Replicated writes do not appear.",
        since: "1.0.0", group: "server",
        handler: monitor),
    Command(
        name: "ROLE", arity: 1, impact: .reads, flags: [.noScript, .loading, .stale, .fast],
        summary:
            "Replies master with this node's replication offset and its connected peers, or slave on a node that follows a Redis server.",
        since: "2.8.12", group: "server", complexity: "O(N) for N peers.",
        conflict: "every node is a master and accepts writes", categories: "@admin @dangerous", handler: role),
    Command(
        name: "SHUTDOWN", arity: -1, impact: .endangers("stops the server", unless: ["abort"]),
        flags: [.admin, .noScript, .loading, .stale, .noMulti, .allowBusy, .servesJoin],
        arguments: "[NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]",
        summary:
            "Stops this node after giving its peers time to receive its writes; NOW skips that wait. SAFE and FAILOVER refuse if the node has peers but none is ready for its clients, unless FORCE is given. SAVE and NOSAVE have no effect, because the write-ahead log holds the data.",
        since: "1.0.0",
        group: "server", conflict: "the other nodes keep serving, and this node remains a member",
        handler: shutdown),
    Command(
        name: "TIME", arity: 1, flags: [.loading, .stale, .fast, .informative], reach: .anyNode,
        summary: "Reads this node's wall clock, as Unix seconds and microseconds.",
        since: "2.6.0", group: "server", tips: "nondeterministic_output", handler: time),
    Command(
        name: "WAIT", arity: 3, impact: .reads, flags: [.stateful], spread: .wait, arguments: "numreplicas timeout",
        summary:
            "Waits until numreplicas peers have applied this node's earlier writes, or for timeout milliseconds. Replies with how many have.",
        since: "3.0.0", group: "generic", conflict: "counts peers that have applied this connection's writes",
        categories: "@connection", tips: "request_policy:all_shards response_policy:agg_min", handler: wait),
    Command(
        name: "WAITAOF", arity: 4, impact: .reads, flags: [.stateful], spread: .wait,
        arguments: "numlocal numreplicas timeout",
        summary:
            "Waits until this node's earlier writes are on its own disk (numlocal 1) and on the disks of numreplicas peers, or for timeout milliseconds. Replies with both counts.",
        since: "7.2.0", group: "generic", conflict: "counts peers that have this connection's writes on disk",
        categories: "@connection", tips: "request_policy:all_shards response_policy:agg_min", handler: waitDurably),
    Command(
        name: "MODULE", arity: -2, summary: "Exists for compatibility: a2 cannot load Redis modules.",
        since: "4.0.0", group: "server",
        complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "5.0.0", group: "server",
                handler: moduleHelp),
            Command(
                name: "LIST", arity: 2, impact: .reads, flags: [.admin, .noScript],
                summary: "Lists ReJSON and search, because libraries look here for these commands, which are built in.",
                since: "4.0.0", group: "server",
                tips: "nondeterministic_output_order", handler: moduleList),
            moduleRow(
                "LOAD", arity: -3, arguments: "path [arg [arg ...]]", since: "4.0.0",
                summary: "Always fails, because a2 cannot load modules."
            ),
            moduleRow(
                "LOADEX", arity: -3,
                arguments: "path [CONFIG name value [CONFIG name value ...]] [ARGS args [args ...]]",
                since: "7.0.0", summary: "Always fails, because a2 cannot load modules."),
            moduleRow(
                "UNLOAD", arity: 3, arguments: "name", since: "4.0.0",
                summary: "Always fails, because a2 cannot load modules."),
        ]),
]

private func moduleRow(
    _ name: StaticString, arity: Int, arguments: StaticString, since: StaticString, summary: StaticString
) -> Command {
    Command(
        name: name, arity: arity, impact: .administers, flags: [.admin, .noScript, .noAsyncLoading],
        arguments: arguments,
        summary: summary,
        since: since, group: "server", handler: moduleRefused)
}

extension Invocation {
    /// Unix microseconds, at the best available resolution.
    var nowMicroseconds: Int64 {
        let fine = node.process.wallMicroseconds()
        let coarse = (nowMilliseconds - timeOrigin(isRelative: false)) * 1000
        // If the keyspace's owner distrusts its clock, use the command's time: a script may compute a lease from TIME.
        return fine > 0 && !session.strong.distrustsClock ? fine : coarse
    }
}

@Sendable
private func time(_ call: inout Invocation) throws(CommandError) {
    let now = call.nowMicroseconds
    call.reply.array(2)
    call.reply.bulk(now / 1_000_000)
    call.reply.bulk(now % 1_000_000)
}

@Sendable
private func lolwut(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count > 2, call.arguments.isWord(1, "version") { _ = try call.arguments.integer(2) }
    "Redis ver. \(Version.redisLevel)\n".withBytes { call.reply.verbatim("txt", $0) }
}

@Sendable
private func role(_ call: inout Invocation) throws(CommandError) {
    if call.replyRoleOfFollower() { return }
    let report = call.node.cluster.withLock { $0 }
    let followers =
        call.node.followers(report).map { ($0.peer.hostAndPort, $0.offset) }
        + call.node.listeners.replicas.reports.filter(\.isOnline).map {
            ((host: $0.host, port: Int($0.port)), $0.offset(in: call.node))
        }
    call.reply.array(3)
    call.reply.bulk("master")
    call.reply.integer(Int64(call.node.backlog.end))
    call.reply.array(followers.count)
    for ((host, port), offset) in followers {
        call.reply.array(3)
        call.reply.bulk(host)
        call.reply.bulk(Int64(port))
        call.reply.bulk(Int64(clamping: offset))
    }
}

@Sendable
private func wait(_ call: inout Invocation) throws(CommandError) {
    let timeout = try call.timeoutMilliseconds(2)
    let count = try call.arguments.integer(1)
    call.wait(.applied, peers: count, timeout)
}

@Sendable
private func waitDurably(_ call: inout Invocation) throws(CommandError) {
    let local = try call.arguments.integer(1)
    guard 0...1 ~= local else { throw .fixed("ERR value is out of range, value must between 0 and 1") }
    let count = try call.arguments.integer(2)
    guard count >= 0 else { throw .fixed("ERR value is out of range, must be positive") }
    let timeout = try call.timeoutMilliseconds(3)
    if local > 0, call.node.backlog.log == nil {
        throw .fixed("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.")
    }
    call.wait(.durable, peers: count, timeout, waitsForDisk: local > 0)
}

extension Invocation {
    /// Makes the client wait until `peers` peers have acknowledged all writes so far, and with `waitsForDisk` until the
    /// local log has them on disk. Replies immediately if that is already so, or inside a transaction, which must not
    /// block.
    fileprivate mutating func wait(
        _ kind: PeerAcknowledgements.Kind, peers: Int64, _ timeoutMilliseconds: Int64, waitsForDisk: Bool = false
    ) {
        let end = node.backlog.end
        let count = node.cluster.acknowledgements.count(kind, upTo: end, within: session.spread.scope)
        let isOnDisk = node.isOnDisk(end)
        if count >= peers && (isOnDisk || !waitsForDisk) || isInTransaction {
            return reply.acknowledged(kind, peers: count, isOnDisk: isOnDisk)
        }
        effect = .host(
            .waitForPeers(
                PeerWaitRequest(
                    kind: kind, peerCount: Int(peers), timeoutMilliseconds: Int(min(timeoutMilliseconds, .max / 4)),
                    waitsForDisk: waitsForDisk, partitions: session.spread.scope)))
    }
}

@Sendable
private func monitor(_ call: inout Invocation) throws(CommandError) {
    if call.isInTransaction { throw .fixed("ERR MONITOR isn't allowed for DENY BLOCKING client") }
    call.effect = .host(.monitor)
}

@Sendable
private func shutdown(_ call: inout Invocation) throws(CommandError) {
    var mode = ShutdownMode()
    var saves = false
    var savesNot = false
    var isSafe = false
    var failsOver = false
    for index in 1..<max(call.arguments.count, 1) {
        if call.arguments.isWord(index, "nosave") {
            savesNot = true
        } else if call.arguments.isWord(index, "save") {
            saves = true
        } else if call.arguments.isWord(index, "now") {
            mode.isImmediate = true
        } else if call.arguments.isWord(index, "force") {
            mode.isForced = true
        } else if call.arguments.isWord(index, "safe") {
            isSafe = true
        } else if call.arguments.isWord(index, "failover") {
            failsOver = true
        } else if call.arguments.isWord(index, "abort") {
            mode.isAbort = true
        } else {
            throw .syntax
        }
    }
    if saves && savesNot || mode.isAbort && call.arguments.count > 2 { throw .syntax }
    let peers = call.node.cluster.withLock { $0.peers.filter(\.isPresent) }
    if failsOver, peers.isEmpty { throw .fixed("ERR SHUTDOWN FAILOVER is only supported in cluster mode.") }
    let hasSuccessor = peers.isEmpty || peers.contains { ($0.reachableEntrance?.readyUnixMilliseconds ?? 0) != 0 }
    if isSafe || failsOver, !hasSuccessor, !mode.isForced {
        throw .fixed("ERR Errors trying to SHUTDOWN. No other node is ready for clients: see A2.PEERS, or use FORCE.")
    }
    call.effect = .host(.shutdown(mode))
}

// MARK: Modules

/// A Redis module whose commands are built in, and the release whose replies they follow.
struct BuiltInModule {
    let name: StaticString
    let version: Int
    let group: String

    static let all = [
        BuiltInModule(name: "ReJSON", version: 20803, group: "json"),
        BuiltInModule(name: "search", version: 21005, group: "search"),
    ]
}

@Sendable
private func moduleList(_ call: inout Invocation) throws(CommandError) {
    call.reply.array(BuiltInModule.all.count)
    for module in BuiltInModule.all {
        call.reply.map(4)
        call.reply.bulk("name")
        call.reply.bulk(module.name)
        call.reply.bulk("ver")
        call.reply.integer(module.version)
        call.reply.bulk("path")
        call.reply.bulk(.empty)
        call.reply.bulk("args")
        call.reply.array(0)
    }
}

@Sendable
private func moduleRefused(_ call: inout Invocation) throws(CommandError) {
    throw .moduleNotAllowed
}

@Sendable
private func moduleHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "LIST",
        "    Lists ReJSON and search, which are built in. a2 cannot load modules,",
        "    so LOAD, LOADEX and UNLOAD always fail.",
    ])
}
