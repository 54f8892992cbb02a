/// Connection and handshake commands: PING, ECHO, AUTH, HELLO, RESET, QUIT, SELECT.
import A2Base
import A2Commands
import A2NodeState
import A2Options
import A2RESP

private let handshakeFlags: CommandFlags = [.noScript, .loading, .stale, .fast, .noAuth, .allowBusy, .stateful]

let connectionCommands: [Command] = [
    Command(
        name: "AUTH", arity: -2, impact: .reads, flags: handshakeFlags, secrets: .all(from: 1),
        arguments: "[username] password",
        summary: "Logs this connection in as an ACL user, or as the default user if only a password is given.",
        since: "1.0.0", group: "connection",
        complexity: "O(N) for a user with N passwords.", handler: authenticate),
    Command(
        name: "ECHO", arity: 2, flags: [.loading, .stale, .fast, .informative], reach: .anyNode, arguments: "message",
        summary: "Replies with its argument, unchanged.", since: "1.0.0", group: "connection", handler: echo),
    Command(
        name: "HELLO", arity: -1, impact: .reads, flags: handshakeFlags, secrets: .options([("auth", 2)], from: 2),
        arguments: "[protover [AUTH username password] [SETNAME clientname]]",
        summary: "Selects RESP2 or RESP3 and describes the server. Can also log in and name the connection.",
        since: "6.0.0", group: "connection", handler: hello),
    Command(
        name: "PING", arity: -1, flags: [.fast, .allowSubscriber, .checksHealth, .informative], reach: .anyNode,
        arguments: "[message]",
        summary:
            "Replies PONG, or with its argument. A node that clients should leave replies with the error of a write.",
        since: "1.0.0",
        group: "connection",
        tips: "request_policy:all_shards response_policy:all_succeeded", handler: ping),
    Command(
        name: "QUIT", arity: -1, impact: .reads, flags: handshakeFlags.union([.notQueued, .allowSubscriber]),
        summary: "Replies OK, then disconnects the client.",
        since: "1.0.0", group: "connection", handler: quit),
    Command(
        name: "RESET", arity: 1, impact: .reads, flags: handshakeFlags.union([.notQueued, .allowSubscriber]),
        summary:
            "Puts this connection back in its initial state: RESP2, database 0, the default user, and no transaction, subscription or tracking.",
        since: "6.2.0", group: "connection", handler: reset),
    Command(
        name: "SELECT", arity: 2, impact: .reads, flags: [.loading, .stale, .fast, .stateful], reach: .select,
        arguments: "index",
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
                wrongPasswordOf: Array(name.raw.prefix(AccessLog.textBytesMax)),
                place: isInTransaction ? .exec : .topLevel)
            node.users.log.withLock { $0.add(event, session, command, nowMilliseconds: nowMilliseconds) }
            // An unknown name may be a password in the wrong place.
            let shown = node.users[name.array] == nil ? "(unknown)" : name.string
            node.users.audit.addFailedLogin(user: shown, session, nowMilliseconds: nowMilliseconds)
            let failure = ConnectionFailure(reason: shown, address: session.address.text)
            node.health.activity.withLock { $0.open.failedLogins.add(failure) }
            // Reply LOADING while the users are still arriving with the data, so that the client retries. The attempt
            // still counts as a guess.
            throw node.users.areProvisional && name.string != "default" ? CommandError.loading : .wrongPassword
        }
        session.logIn(as: user, password: password)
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
    let request = try HelloRequest(call.arguments)
    if let credentials = request.credentials { try call.logIn(credentials.user, password: credentials.password) }
    guard call.session.isAuthenticated else { throw HelloRequest.notAuthenticated }
    let session = call.sessionPointer
    let reply = call.replyPointer
    request.apply(to: &session.pointee, &reply.pointee, mode: "standalone", role: "master")
}

@Sendable
private func reset(_ call: inout Invocation) throws(CommandError) {
    call.session.transaction = nil
    call.session.database = 0
    call.session.name = []
    call.session.replyMode = .on
    call.session.isNoEvict = false
    call.session.isNoTouch = false
    call.session.strong.readMode = .unchosen
    call.session.spread.readsAtAnyHolder = false
    call.session.spread.seesWholeKeyspace = false
    call.session.consistency = nil
    call.sessionPointer.pointee.begin(on: call.node)
    call.reply.protocolVersion = 2
    call.effect = call.session.isMonitor || call.session.isSubscribed ? .host(.stopListening) : .unwatch
    call.node.listeners.tracking.set(nil, of: call.sessionPointer)
    call.session.refreshNeedsSlowPath()
    call.reply.simple("RESET")
}
