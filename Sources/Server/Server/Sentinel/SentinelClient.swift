/// A connection to the Sentinel port. It answers the commands that clients use to find a master, and nothing else.
///
/// The client's session never counts as authenticated, whatever password it gives. It therefore cannot run any command
/// of the table or hear any channel of the data port, and the size limits for unauthenticated clients always apply to
/// it.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2Options
import A2RESP

final class SentinelClient {
    private let node: Node
    private let session: UnsafeMutablePointer<Session>
    private let reply: UnsafeMutablePointer<ReplyWriter>
    private var hasGivenPassword = false
    /// The row of the current command in the table, for ACL LOG.
    private var row: Command.Reference?
    private var channels: [[UInt8]] = []
    private var patterns: [[UInt8]] = []

    private static let subscriptionsMax = 64
    private static let topicBytesMax = 256
    private static let switchChannel = Array("+switch-master".utf8)

    init(_ node: Node, _ connection: UnsafeMutablePointer<ClientConnection>) {
        self.node = node
        session = connection.session
        reply = connection.reply
    }

    /// Returns whether the connection stays open.
    func answer(_ row: Command.Reference?, _ arguments: Arguments, nowMilliseconds: Int64) -> Bool {
        self.row = row
        let name = arguments[0].string.lowercased()
        if name == "post" || name == "host:" { return false }
        do { try run(name, arguments, nowMilliseconds) } catch { error.text.withView { reply.pointee.error($0) } }
        return name != "quit"
    }

    /// Without sentinel-password the port is public, and its clients never time out, so that they can wait for
    /// +switch-master.
    var loginState: LoginState {
        if hasGivenPassword { return .complete }
        guard isAdmitted else { return .awaited }
        if node.users.standard.admitsAll { return .complete }
        return .usedPublicService(at: SystemClock.monotonicTime)
    }

    private var isAdmitted: Bool { hasGivenPassword || node.settings.text(.sentinelPassword).isEmpty }
    private var isInSubscriberMode: Bool { session.pointee.isSubscribed && reply.pointee.protocolVersion == 2 }

    private func run(_ name: String, _ arguments: Arguments, _ now: Int64) throws(CommandError) {
        if !isAdmitted, !["auth", "hello", "quit"].contains(name) { throw .authenticationRequired }
        if isInSubscriberMode, !name.hasSuffix("subscribe"), name != "ping", name != "quit" {
            throw .notForSubscriber(name)
        }
        switch (name, arguments.count) {
        case ("quit", _): reply.pointee.ok()
        case ("ping", 1...2): ping(arguments.count == 2 ? arguments[1] : nil)
        case ("auth", 2...3):
            let user = arguments.count == 3 ? arguments[1] : ByteView("default")
            try logIn(user, password: arguments[arguments.count - 1], now)
            reply.pointee.ok()
        case ("hello", _): try hello(arguments, now)
        case ("client", 2...): try client(arguments)
        case ("sentinel", 2...): try SentinelReport(node, session.pointee).answer(arguments, &reply.pointee)
        case ("info", _): SentinelReport(node, session.pointee).writeInfo(&reply.pointee)
        case ("role", 1): SentinelReport(node, session.pointee).writeRole(&reply.pointee)
        case ("subscribe", 2...), ("psubscribe", 2...), ("unsubscribe", _), ("punsubscribe", _):
            try subscribe(name, arguments.dropFirst(1).words)
        case ("ping", _), ("auth", _), ("client", _), ("sentinel", _), ("role", _), ("subscribe", _), ("psubscribe", _):
            throw .wrongArity(name)
        default: throw .unknownCommand(arguments)
        }
    }

    private func ping(_ message: ByteView?) {
        if isInSubscriberMode {
            reply.pointee.array(2)
            reply.pointee.bulk("pong")
            return reply.pointee.bulk(message ?? .empty)
        }
        if let message { reply.pointee.bulk(message) } else { reply.pointee.pong() }
    }

    /// Checks a login against sentinel-password. If that is not set, any password is accepted, because many clients
    /// send the data port's password to both ports.
    private func logIn(_ user: ByteView, password: ByteView, _ now: Int64) throws(CommandError) {
        let wanted = node.settings.text(.sentinelPassword)
        if wanted.isEmpty { return }
        let isBraked = node.users.log.withLock { $0.hasGuessedEnough(session.pointee, nowMilliseconds: now) }
        let isRight = HMAC.areEqual(wanted.withBytes(SHA256.digest), SHA256.digest(password))
        if !isBraked, isRight, user == ByteView("default") {
            hasGivenPassword = true
            return
        }
        let event = AccessLog.Event(wrongPasswordOf: Array("(sentinel)".utf8), place: .topLevel)
        if let row {
            node.users.log.withLock { $0.add(event, session.pointee, row, nowMilliseconds: now) }
        }
        node.users.audit.addFailedLogin(user: "(sentinel)", session.pointee, nowMilliseconds: now)
        throw .wrongPassword
    }

    private func hello(_ arguments: Arguments, _ now: Int64) throws(CommandError) {
        let request = try HelloRequest(arguments)
        if let credentials = request.credentials { try logIn(credentials.user, password: credentials.password, now) }
        guard isAdmitted else { throw HelloRequest.notAuthenticated }
        request.apply(to: &session.pointee, &reply.pointee, mode: "sentinel", role: nil)
    }

    private func client(_ arguments: Arguments) throws(CommandError) {
        switch (arguments[1].string.lowercased(), arguments.count) {
        case ("id", 2): return reply.pointee.integer(Int64(session.pointee.id))
        case ("getname", 2): return reply.pointee.bulk(bytes: session.pointee.name.isEmpty ? nil : session.pointee.name)
        case ("setname", 3): session.pointee.name = try printable(arguments[2])
        case ("setinfo", 4) where arguments.isWord(2, "lib-name"):
            session.pointee.libraryName = try printable(arguments[3])
        case ("setinfo", 4) where arguments.isWord(2, "lib-ver"):
            session.pointee.libraryVersion = try printable(arguments[3])
        default: throw .quoting("ERR unknown subcommand or wrong number of arguments for '", arguments[1])
        }
        reply.pointee.ok()
    }

    private func printable(_ name: ByteView) throws(CommandError) -> [UInt8] {
        guard isPrintable(name) else { throw .badClientName }
        return name.array
    }

    // MARK: Events

    private func subscribe(_ command: String, _ given: [[UInt8]]) throws(CommandError) {
        let isPattern = command.hasPrefix("p")
        let begins = !command.hasSuffix("unsubscribe")
        let isTooMuch =
            channels.count + patterns.count + given.count > Self.subscriptionsMax
            || given.contains { $0.count > Self.topicBytesMax }
        if begins, isTooMuch { throw .fixed("ERR too many or too long subscriptions for the Sentinel port") }
        let names = given.isEmpty ? (isPattern ? patterns : channels) : given
        for name in names.isEmpty ? [nil] : names.map(Optional.some) {
            var list = (isPattern ? patterns : channels).filter { $0 != name }
            if begins, let name { list.append(name) }
            if isPattern { patterns = list } else { channels = list }
            reply.pointee.push(3)
            reply.pointee.bulk(command)
            reply.pointee.bulk(bytes: name)
            reply.pointee.integer(channels.count + patterns.count)
        }
        session.pointee.isSubscribed = !channels.isEmpty || !patterns.isEmpty
    }

    /// The messages of +switch-master for this client's subscriptions.
    func writeSwitch(from former: SentinelView.Member, to named: SentinelView.Member, _ reply: inout ReplyWriter) {
        let text = SentinelReport(node, session.pointee).describeSwitch(from: former, to: named)
        let matching = patterns.filter { pattern in
            pattern.withView { glob in Self.switchChannel.withView { GlobPattern(glob).matches($0) } }
        }
        for pattern in (channels.contains(Self.switchChannel) ? [nil] : []) + matching.map(Optional.some) {
            reply.push(pattern == nil ? 3 : 4)
            reply.bulk(pattern == nil ? "message" : "pmessage")
            if let pattern { reply.bulk(bytes: pattern) }
            reply.bulk(bytes: Self.switchChannel)
            reply.bulk(text)
        }
    }
}
