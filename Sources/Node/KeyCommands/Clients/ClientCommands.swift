/// The CLIENT command. Subcommands that list or affect other connections become a `HostRequest` for the event loop.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

private let own: CommandFlags = [.noScript, .loading, .stale]
private let others: CommandFlags = [.admin, .noScript, .loading, .stale]

private func row(
    _ name: StaticString, arity: Int, impact: CommandImpact, flags: CommandFlags, arguments: StaticString = "",
    since: StaticString,
    complexity: StaticString = "O(1)", tips: StaticString = "", summary: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: flags, arguments: arguments, summary: summary, since: since,
        group: "connection", complexity: complexity, tips: tips, handler: handler)
}

let clientCommands: [Command] = [
    Command(
        name: "CLIENT", arity: -2, flags: [.stateful, .managesClients],
        summary: "Groups the subcommands that configure this connection and manage the others on this node.",
        since: "2.4.0",
        group: "connection", complexity: "See each subcommand.",
        subcommands: [
            row(
                "CACHING", arity: 3, impact: .reads, flags: own, arguments: "<YES | NO>", since: "6.0.0",
                summary:
                    "Includes the next command's keys in OPTIN tracking (YES), or excludes them from OPTOUT tracking (NO).",
                handler: clientCaching),
            row(
                "CAPA", arity: -3, impact: .reads, flags: own.union(.allowBusy),
                arguments: "capability [capability ...]",
                since: "8.0.0",
                summary:
                    "Declares what the client can handle. REDIRECT shows in CLIENT LIST, but no node redirects a client."
            ) { call in
                for index in 2..<call.arguments.count where call.arguments.isWord(index, "redirect") {
                    call.session.acceptsRedirects = true
                }
                call.reply.ok()
            },
            row(
                "GETNAME", arity: 2, impact: .reads, flags: own, since: "2.6.9",
                summary: "Replies with the label from CLIENT SETNAME, or null if there is none.", handler: clientGetName
            ),
            row(
                "GETREDIR", arity: 2, impact: .reads, flags: own, since: "6.0.0",
                summary:
                    "Reports which client receives this connection's invalidation messages: 0 for itself, -1 if tracking is off.",
                handler: clientGetRedir
            ),
            row(
                "HELP", arity: 2, impact: .reads, flags: [.loading, .stale], since: "5.0.0",
                summary: "Lists the subcommands with their arguments.", handler: clientHelp),
            row(
                "ID", arity: 2, impact: .reads, flags: own, since: "5.0.0",
                summary: "Reports the number that identifies this connection on this node.", handler: clientID),
            row(
                "INFO", arity: 2, impact: .reads, flags: own, since: "6.2.0",
                complexity: "O(N) for N connections to this node.",
                tips: "nondeterministic_output",
                summary: "Replies with this connection's line of CLIENT LIST.", handler: clientInfo),
            row(
                "KILL", arity: -3, impact: .administers, flags: others,
                arguments:
                    "<ip:port | <[ID client-id] | [TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | [ADDR ip:port] | [LADDR ip:port] | [SKIPME <YES | NO>] | [MAXAGE max-age] | [NAME name] | [IDLE idle-time] | [FLAGS flags] | [LIB-NAME lib-name] | [LIB-VER lib-ver] | [DB db] | [CAPA capa] | [IP ip] ...>>",
                since: "2.4.0", complexity: "O(N) for N connections to this node.",
                summary:
                    "Disconnects the clients of this node that match all of the given filters. The prefix NOT- inverts a filter.",
                handler: clientKill),
            row(
                "LIST", arity: -2, impact: .reads, flags: [others, .relayable, .servesJoin],
                arguments:
                    "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]] [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME <YES | NO>] [MAXAGE max-age] [NAME name] [IDLE idle-time] [FLAGS flags] [LIB-NAME lib-name] [LIB-VER lib-ver] [DB db] [CAPA capa] [IP ip]",
                since: "2.4.0", complexity: "O(N) for N connections to this node.",
                tips: "nondeterministic_output",
                summary: "Describes the clients of this node, one per line, optionally filtered as for CLIENT KILL.",
                handler: clientList),
            row(
                "NO-EVICT", arity: 3, impact: .reads, flags: others, arguments: "<ON | OFF>", since: "7.0.0",
                summary: "With ON, this connection is not disconnected when clients use more than maxmemory-clients.",
                handler: clientNoEvict),
            row(
                "NO-TOUCH", arity: 3, impact: .reads, flags: own, arguments: "<ON | OFF>", since: "7.2.0",
                summary: "With ON, this connection's commands no longer mark keys as recently used for eviction.",
                handler: clientNoTouch),
            row(
                "PAUSE", arity: -3, impact: .endangers("stops all clients for a while"), flags: others,
                arguments: "timeout [WRITE | ALL]", since: "2.9.50",
                summary: "Delays all client commands on this node, or only the writes, for timeout milliseconds.",
                handler: clientPause),
            row(
                "REPLY", arity: 3, impact: .reads, flags: own, arguments: "<ON | OFF | SKIP>", since: "3.2.0",
                summary: "Turns this connection's replies off or on, or suppresses the next one.", handler: clientReply),
            row(
                "SETINFO", arity: 4, impact: .reads, flags: own, arguments: "<LIB-NAME libname | LIB-VER libver>",
                since: "7.2.0",
                tips: "request_policy:all_nodes response_policy:all_succeeded",
                summary: "Records the name or version of the client library, for display in CLIENT LIST.",
                handler: clientSetInfo),
            row(
                "SETNAME", arity: 3, impact: .reads, flags: own, arguments: "connection-name", since: "2.6.9",
                tips: "request_policy:all_nodes response_policy:all_succeeded",
                summary: "Labels this connection in CLIENT LIST and the slow log. An empty name removes the label.",
                handler: clientSetName),
            row(
                "TRACKING", arity: -3, impact: .reads, flags: own,
                arguments:
                    "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]",
                since: "6.0.0",
                complexity: "O(1) without prefixes. Each PREFIX is compared with the connection's other prefixes.",
                summary: "Turns on or off the invalidation messages that keep a client's local cache current.",
                handler: clientTracking),
            row(
                "TRACKINGINFO", arity: 2, impact: .reads, flags: own, since: "6.2.0",
                complexity: "O(N) for N prefixes.",
                summary: "Shows this connection's tracking flags, redirect target and prefixes.",
                handler: clientTrackingInfo),
            row(
                "UNBLOCK", arity: -3, impact: .administers, flags: others, arguments: "client-id [TIMEOUT | ERROR]",
                since: "5.0.0",
                complexity: "O(N) for N connections to this node.",
                summary: "Ends another client's wait in a blocking command, as a timeout or with an error.",
                handler: clientUnblock),
            row(
                "UNPAUSE", arity: 2, impact: .administers, flags: others, since: "6.2.0",
                complexity: "O(N) for N delayed connections.",
                summary: "Ends a CLIENT PAUSE before its timeout.", handler: clientUnpause),
        ])
]

// MARK: This connection

@Sendable
private func clientID(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(Int64(call.session.id))
}

@Sendable
private func clientGetName(_ call: inout Invocation) throws(CommandError) {
    if call.session.name.isEmpty { return call.reply.null() }
    call.session.name.withView { call.reply.bulk($0) }
}

@Sendable
private func clientSetName(_ call: inout Invocation) throws(CommandError) {
    guard isPrintable(call.arguments[2]) else { throw .badClientName }
    call.session.name = call.arguments[2].array
    call.reply.ok()
}

@Sendable
private func clientSetInfo(_ call: inout Invocation) throws(CommandError) {
    let isName = call.arguments.isWord(2, "lib-name")
    guard isName || call.arguments.isWord(2, "lib-ver") else {
        throw .quoting("ERR Unrecognized option '", call.arguments[2])
    }
    guard isPrintable(call.arguments[3]) else {
        throw .quoting("ERR ", call.arguments[2], " cannot contain spaces, newlines or special characters.")
    }
    if isName {
        call.session.libraryName = call.arguments[3].array
    } else {
        call.session.libraryVersion = call.arguments[3].array
    }
    call.reply.ok()
}

@Sendable
private func clientReply(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.isWord(2, "on") {
        call.session.replyMode = .on
        call.reply.ok()
    } else if call.arguments.isWord(2, "off") {
        call.session.replyMode = .off
    } else if call.arguments.isWord(2, "skip") {
        if call.session.replyMode != .off { call.session.replyMode = .skipNext }
    } else {
        throw .syntax
    }
    call.session.refreshNeedsSlowPath()
}

/// ON or OFF at an argument index.
private func onOrOff(_ call: borrowing Invocation, _ index: Int) throws(CommandError) -> Bool {
    if call.arguments.isWord(index, "on") { return true }
    if call.arguments.isWord(index, "off") { return false }
    throw .syntax
}

@Sendable
private func clientNoEvict(_ call: inout Invocation) throws(CommandError) {
    call.session.isNoEvict = try onOrOff(call, 2)
    call.session.refreshNeedsSlowPath()
    call.reply.ok()
}

@Sendable
private func clientNoTouch(_ call: inout Invocation) throws(CommandError) {
    call.session.isNoTouch = try onOrOff(call, 2)
    call.session.refreshNeedsSlowPath()
    call.reply.ok()
}

// MARK: All connections

@Sendable
private func clientInfo(_ call: inout Invocation) throws(CommandError) {
    var filter = ClientFilter()
    filter.conditions = [.ids([call.session.id])]
    filter.protocolVersion = call.reply.protocolVersion
    call.effect = .host(.clientList(filter))
}

@Sendable
private func clientList(_ call: inout Invocation) throws(CommandError) {
    call.effect = .host(.clientList(try ClientFilter(call, isForKill: false)))
}

@Sendable
private func clientKill(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count == 3 else {
        call.effect = .host(.clientKill(try ClientFilter(call, isForKill: true), repliesCount: true))
        return
    }
    var filter = ClientFilter()
    filter.conditions = [.address(call.arguments[2].array)]
    call.effect = .host(.clientKill(filter, repliesCount: false))
}

@Sendable
private func clientPause(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 4 else { throw .badSubcommand(call) }
    var writesOnly = false
    if call.arguments.count == 4 {
        writesOnly = call.arguments.isWord(3, "write")
        guard writesOnly || call.arguments.isWord(3, "all") else {
            throw .fixed("ERR CLIENT PAUSE mode must be WRITE or ALL")
        }
    }
    let timeout = try call.timeoutMilliseconds(2)
    call.effect = .host(.clientPause(milliseconds: timeout, writesOnly: writesOnly))
}

@Sendable
private func clientUnpause(_ call: inout Invocation) throws(CommandError) {
    call.effect = .host(.clientUnpause)
}

@Sendable
private func clientUnblock(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 4 else { throw .badSubcommand(call) }
    var withError = false
    if call.arguments.count == 4 {
        withError = call.arguments.isWord(3, "error")
        guard withError || call.arguments.isWord(3, "timeout") else {
            throw .fixed("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        }
    }
    let id = try call.arguments.integer(2)
    guard id > 0 else { return call.reply.integer(0) }
    call.effect = .host(.clientUnblock(id: UInt64(id), withError: withError))
}

@Sendable
private func clientHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "CACHING <YES | NO>",
        "    Includes the next command's keys in OPTIN tracking, or excludes them from OPTOUT tracking.",
        "CAPA capability [capability ...]",
        "    Declares what the client can handle. REDIRECT shows in LIST; others are ignored.",
        "GETNAME",
        "    Replies with the label from SETNAME, or null if there is none.",
        "GETREDIR",
        "    Reports which client receives this connection's invalidation messages:",
        "    0 for itself, -1 if tracking is off.",
        "ID",
        "    Reports the number that identifies this connection on this node.",
        "INFO",
        "    Replies with this connection's line of LIST.",
        "KILL ip:port",
        "    Disconnects the client at that remote address.",
        "KILL filter value [filter value ...]",
        "    Disconnects the clients of this node that match all filters, and counts them:",
        "    ID client-id       has this ID",
        "    ADDR ip:port       connects from this address",
        "    LADDR ip:port      connects to this address of the node",
        "    USER username      is logged in as this user",
        "    TYPE type          is a subscriber (PUBSUB) or is not (NORMAL)",
        "    MAXAGE seconds     has been connected for at least this long",
        "    IDLE seconds       has been idle for at least this long",
        "    NAME, IP, DB, LIB-NAME, LIB-VER    has this value",
        "    FLAGS, CAPA        has all of these letters in LIST",
        "    The prefix NOT- inverts any filter but MAXAGE and IDLE.",
        "    The caller is spared unless SKIPME NO is given.",
        "LIST [filter value ...]",
        "    Describes the clients of this node, one per line. Links to peers are in A2.PEERS.",
        "NO-EVICT <ON | OFF>",
        "    With ON, this connection is not disconnected for maxmemory-clients.",
        "NO-TOUCH <ON | OFF>",
        "    With ON, this connection's commands no longer mark keys as recently used.",
        "PAUSE milliseconds [WRITE | ALL]",
        "    Delays all client commands on this node, or only the writes, for that long.",
        "REPLY <ON | OFF | SKIP>",
        "    Turns this connection's replies on or off. SKIP suppresses the next one.",
        "SETINFO <LIB-NAME name | LIB-VER version>",
        "    Records which client library this connection uses, for display in LIST.",
        "SETNAME name",
        "    Labels this connection in LIST and the slow log. An empty name removes the label.",
        "TRACKING <ON | OFF> [option ...]",
        "    Sends an invalidation message when a key that this connection has read changes:",
        "    REDIRECT client-id   sends the messages to another connection",
        "    BCAST                covers all keys, whether read or not",
        "    PREFIX prefix        limits BCAST to keys with this prefix; may be repeated",
        "    OPTIN                tracks only the command after CACHING YES",
        "    OPTOUT               tracks all but the command after CACHING NO",
        "    NOLOOP               omits this connection's own writes",
        "TRACKINGINFO",
        "    Shows this connection's tracking flags, redirect target and prefixes.",
        "UNBLOCK client-id [TIMEOUT | ERROR]",
        "    Ends another client's wait in a blocking command, by default as a timeout.",
        "UNPAUSE",
        "    Ends a PAUSE before its timeout.",
    ])
}
