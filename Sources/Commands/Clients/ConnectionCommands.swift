/// Connection and handshake commands: PING, ECHO, AUTH, HELLO, RESET, QUIT, SELECT.
import Base
import NodeState
import Options
import RESP

private let handshakeFlags: CommandFlags = [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy, .stateful]

let connectionCommands: [Command] = [
    Command(
        name: "AUTH", arity: -2, flags: handshakeFlags, arguments: "[username] password",
        summary: "Logs this connection in as an ACL user, or as the default user if only a password is given.",
        since: "1.0.0", group: "connection",
        complexity: "O(N) for a user with N passwords.", handler: authenticate),
    Command(
        name: "ECHO", arity: 2, flags: [.loading, .stale, .fast, .informative], arguments: "message",
        summary: "Replies with its argument, unchanged.", since: "1.0.0", group: "connection", handler: echo),
    Command(
        name: "HELLO", arity: -1, flags: handshakeFlags,
        arguments: "[protover [AUTH username password] [SETNAME clientname]]",
        summary: "Selects RESP2 or RESP3 and describes the server. Can also log in and name the connection.",
        since: "6.0.0", group: "connection", handler: hello),
    Command(
        name: "PING", arity: -1, flags: [.fast, .allowSubscriber, .reportsBusy, .informative], arguments: "[message]",
        summary: "Replies PONG, or with its argument, to show that the connection works.", since: "1.0.0",
        group: "connection",
        tips: "request_policy:all_shards response_policy:all_succeeded", handler: ping),
    Command(
        name: "QUIT", arity: -1, flags: handshakeFlags.union([.notQueued, .allowSubscriber]),
        summary: "Replies OK, then disconnects the client.",
        since: "1.0.0", group: "connection", handler: quit),
    Command(
        name: "RESET", arity: 1, flags: handshakeFlags.union([.notQueued, .allowSubscriber]),
        summary:
            "Puts this connection back in its initial state: RESP2, database 0, the default user, and no transaction, subscription or tracking.",
        since: "6.2.0", group: "connection", handler: reset),
    Command(
        name: "SELECT", arity: 2, flags: [.loading, .stale, .fast, .stateful], arguments: "index",
        summary: "Chooses the numbered database that this connection's later commands use.", since: "1.0.0",
        group: "connection", handler: select),
]

@Sendable
private func ping(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 2 else { throw .wrongArity("ping") }
    if call.session.isSubscribed, call.reply.protocolVersion == 2, !call.isInTransaction {
        call.reply.array(2)
        call.reply.bulk("pong")
        return call.reply.bulk(call.arguments.count == 1 ? .empty : call.arguments[1])
    }
    if call.arguments.count == 1 { call.reply.pong() } else { call.reply.bulk(call.arguments[1]) }
}

@Sendable
private func echo(_ call: inout Invocation) throws(CommandError) {
    call.reply.bulk(call.arguments[1])
}

@Sendable
private func quit(_ call: inout Invocation) throws(CommandError) {
    call.reply.ok()
    call.effect = .close
}

@Sendable
private func select(_ call: inout Invocation) throws(CommandError) {
    let database = try call.arguments.integer(1)
    guard Int64(Int32.min)...Int64(Int32.max) ~= database else { throw .outOfInt32 }
    guard 0..<Int64(call.node.configuration.selectableCount) ~= database else { throw .databaseOutOfRange }
    call.session.database = Int(database)
    call.reply.ok()
}

// MARK: Passwords

extension Invocation {
    fileprivate mutating func logIn(_ name: ByteView, password: ByteView) throws(CommandError) {
        // EXEC cannot be delayed to the next second, so a rate-limited attempt fails.
        let isBraked =
            isInTransaction
            && node.users.log.withLock { $0.hasGuessedEnough(session, nowMilliseconds: nowMilliseconds) }
        guard !isBraked, let user = node.users.user(name, password: password) else {
            let event = AccessLog.Event(
                reason: .auth, place: isInTransaction ? .exec : .topLevel, object: Array("AUTH".utf8),
                user: Array(name.raw.prefix(AccessLog.textBytesMax)))
            node.users.log.withLock { $0.add(event, session, command, nowMilliseconds: nowMilliseconds) }
            throw .wrongPassword
        }
        let node = node
        session.logIn(as: user, on: node)
    }
}

@Sendable
private func authenticate(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .syntax }
    if call.arguments.count == 2, call.node.users.standard.rules.takesEveryPassword {
        throw .fixed(
            "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
        )
    }
    let user = call.arguments.count == 2 ? ByteView("default") : call.arguments[1]
    try call.logIn(user, password: call.arguments[call.arguments.count - 1])
    call.reply.ok()
}

@Sendable
private func hello(_ call: inout Invocation) throws(CommandError) {
    var version: Int64?
    var credentials: (user: ByteView, password: ByteView)?
    var name: ByteView?
    if call.arguments.count > 1 {
        guard let asked = call.arguments[1].canonicalInteger else {
            throw .fixed("ERR Protocol version is not an integer or out of range")
        }
        guard asked == 2 || asked == 3 else { throw .fixed("NOPROTO unsupported protocol version") }
        version = asked
    }
    var index = 2
    while index < call.arguments.count {
        let left = call.arguments.count - index - 1
        if call.arguments.isWord(index, "auth"), left >= 2 {
            credentials = (call.arguments[index + 1], call.arguments[index + 2])
            index += 3
        } else if call.arguments.isWord(index, "setname"), left >= 1 {
            name = call.arguments[index + 1]
            guard isPrintable(call.arguments[index + 1]) else { throw .badClientName }
            index += 2
        } else {
            throw .quoting("ERR Syntax error in HELLO option '", call.arguments[index])
        }
    }
    if let credentials { try call.logIn(credentials.user, password: credentials.password) }
    guard call.session.isAuthenticated else {
        throw .fixed(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
        )
    }
    if let name { call.session.name = name.array }
    if let version { call.reply.protocolVersion = UInt8(version) }
    replyHello(&call)
}

private func replyHello(_ call: inout Invocation) {
    call.reply.map(7)
    call.reply.bulk("server")
    call.reply.bulk("redis")
    call.reply.bulk("version")
    call.reply.bulk(Version.redisLevel)
    call.reply.bulk("proto")
    call.reply.integer(Int(call.reply.protocolVersion))
    call.reply.bulk("id")
    call.reply.integer(Int64(call.session.id))
    call.reply.bulk("mode")
    call.reply.bulk("standalone")
    call.reply.bulk("role")
    call.reply.bulk("master")
    call.reply.bulk("modules")
    call.reply.array(0)
}

@Sendable
private func reset(_ call: inout Invocation) throws(CommandError) {
    call.session.transaction = nil
    call.session.database = 0
    call.session.name = []
    call.session.replyMode = .on
    call.session.isNoEvict = false
    call.session.isNoTouch = false
    call.session.strong.readMode = .consistent
    call.sessionPointer.pointee.begin(on: call.node)
    call.reply.protocolVersion = 2
    call.effect = call.session.isMonitor || call.session.isSubscribed ? .host(.stopListening) : .unwatch
    call.node.listeners.tracking.set(nil, of: call.sessionPointer)
    call.session.refreshNeedsSlowPath()
    call.reply.simple("RESET")
}

/// Whether all bytes can appear in a CLIENT LIST line without breaking it.
func isPrintable(_ bytes: ByteView) -> Bool {
    for index in 0..<bytes.count where bytes[index] < UInt8(ascii: "!") || bytes[index] > UInt8(ascii: "~") {
        return false
    }
    return true
}
