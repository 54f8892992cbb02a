/// One loop's side of strong keyspaces: it turns its clients' commands into requests, and outcomes into replies.
///
/// A client has one request under way, so a retry cannot reorder its pipeline. All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

public enum RemoteSessionEvent {
    /// The client's command waits at the owner.
    case blocked(ClientAddress)
    case completed(ClientAddress, Completion)
}

/// The end of a client's request.
public struct Completion {
    /// The bytes for the client; nil if they need too much memory.
    public fileprivate(set) var output: [UInt8]? = []
    /// Keys whose cached values the client has to drop: no later write would invalidate them.
    public fileprivate(set) var uncachedKeys: [[UInt8]] = []
    /// For MONITOR: the commands that the request's scripts have called.
    public fileprivate(set) var scriptCalls: [[[UInt8]]] = []
    /// More commands of the request have not run yet. Call `RemoteSession.resume` once the client has read enough.
    public fileprivate(set) var isPartial = false
    fileprivate var watch: (keyspace: KeyspaceID, token: WatchToken)?
    fileprivate var gathered: [[UInt8]]?

    public func update(_ session: inout Session) {
        if let watch { session.strong.watch = watch }
        session.strong.gathered = gathered
    }
}

public final class RemoteSession {
    private final class Client {
        /// Nil once it has disconnected.
        var address: ClientAddress?
        var requestSlot: Int
        var task = Task.none
        /// For each keyspace, the entries in the latest state that it has seen.
        var seenIndexes: [KeyspaceID: Int] = [:]
        /// Keyspaces whose owner may have a watch of it.
        var watched: [KeyspaceID] = []
        var user: (user: User, rules: [UInt8])?
        /// For the restitution of a blocked pop.
        var database = 0
        /// The commands of `task`, for the case that only the first ones run.
        var unfinished: (request: StrongRequest, mode: ReadMode, scripts: [Script], scriptMilliseconds: Int64?)?

        init(_ address: ClientAddress?, requestSlot: Int) {
            self.address = address
            self.requestSlot = requestSlot
        }
    }

    private enum Task {
        case none
        /// `unblocked` is the reply if the wait is cancelled; nil for that of a timeout.
        case commands(ReplyPlan, protocolVersion: UInt8, unblocked: CommandError? = nil)
        /// One command, for one keyspace after the other.
        case gathering(StrongRequest, ReadMode, rest: ArraySlice<KeyspaceID>, replies: [[UInt8]], watch: KeyspaceID?)
        /// The reply of CLIENT TRACKING waits until the owners send their writes to this node.
        case subscribing(
            rest: ArraySlice<KeyspaceID>, watch: (keyspace: KeyspaceID, token: WatchToken)?, reply: [UInt8])
        /// No client waits for it.
        case cleanup
    }

    private let node: Node
    private let loop: Int
    private let statistics: LoopStatistics
    private let tracker: RequestTracker
    private let builder = RequestBuilder()
    private var subscriptions = CacheSubscriptions()
    /// By client id, and by request slot.
    private var clients: [UInt64: Client] = [:]
    private var clientsBySlot: [Client?] = []
    private var freeSlots: [Int] = []
    private var events: [RemoteSessionEvent] = []

    /// `leaseMilliseconds` is later than any time at which an earlier process of this node ran.
    public init(node: Node, loop: Int, statistics: LoopStatistics, leaseMilliseconds: Int64) {
        self.node = node
        self.loop = loop
        self.statistics = statistics
        tracker = RequestTracker(node, firstNumber: UInt64(max(leaseMilliseconds, 0)) << 20)
    }

    public var faults: StrongFaults {
        get { tracker.faults }
        set { tracker.faults = newValue }
    }

    public var isIdle: Bool { tracker.pendingCount == 0 }
    public var hasOutputs: Bool { !tracker.messages.isEmpty || !events.isEmpty }
    public var nextTickMilliseconds: Int64 { tracker.nextTickMilliseconds }

    public func takeMessages() -> [AddressedMessage] { exchange(&tracker.messages, with: []) }
    public func takeEvents() -> [RemoteSessionEvent] { exchange(&events, with: []) }

    // MARK: Commands

    /// Appends a command that `Admission` has routed to a keyspace. Returns whether `send` has to follow at once.
    public func append(
        _ command: Command.Reference, _ arguments: Arguments, for keyspace: Keyspace,
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>, isAnswered: Bool = true,
        _ executor: inout Executor<some PartitionLocking>
    ) -> Bool {
        if session.pointee.strong.openKeyspace == nil {
            builder.begin(makeRequest(for: keyspace.id, session, reply), at: reply)
            session.pointee.strong.openKeyspace = keyspace.id
            session.pointee.refreshNeedsSlowPath()
        }
        builder.append(
            command, arguments: arguments, session: session, reply: reply, isAnswered: isAnswered, executor: &executor)
        return builder.isComplete
    }

    /// Sends the session's open request. The client runs nothing more until it has completed, which with `maySplit` can
    /// take several partial completions.
    public func send(
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>, maySplit: Bool = false,
        now: Int64
    ) {
        session.pointee.strong.openKeyspace = nil
        session.pointee.refreshNeedsSlowPath()
        guard var request = builder.finish(reply) else { preconditionFailure("no request is open") }
        let client = client(of: session)
        let mode = session.pointee.strong.readMode
        request.allowsStaleState = mode != .consistent && !request.mayWrite && !builder.needsOwner
        if builder.needsUser { request.user = rules(of: session.pointee.user, client) }
        if builder.plan.endsWithWatch, !client.watched.contains(request.keyspace) {
            client.watched.append(request.keyspace)
        }
        client.task = .commands(builder.plan, protocolVersion: request.protocolVersion)
        client.database = request.database
        guard request.body.count <= BodyReader.bytesMax else {
            let error = Array("ERR the request is too large for a strong keyspace".utf8)
            return complete(client, id: request.keyspace, outcome: .refused(error))
        }
        request.maySplit = maySplit && builder.plan.items.count > 1
        client.unfinished = (request, mode, builder.scripts, builder.scriptMilliseconds)
        startUnfinished(client, now: now)
    }

    /// Sends the commands that remain after a partial completion.
    public func resume(_ id: UInt64, now: Int64) { if let client = clients[id] { startUnfinished(client, now: now) } }

    private func startUnfinished(_ client: Client, now: Int64) {
        guard let (unfinished, mode, scripts, scriptMilliseconds) = client.unfinished else { return }
        var request = unfinished
        request.minimumIndex = client.seenIndexes[request.keyspace] ?? 0
        tracker.start(request, mode, scripts: scripts, now: now)
        if let scriptMilliseconds {
            tracker.watchScript(requestSlot: client.requestSlot, unixMilliseconds: scriptMilliseconds, now: now)
        }
    }

    /// Shortens `plan` to the items that have a reply, and makes the others the client's task.
    private func keepRest(of plan: inout ReplyPlan, after replies: [UInt8], _ watch: WatchToken?, _ client: Client)
        -> Bool
    {
        guard let request = client.unfinished?.request, request.maySplit else { return false }
        let count = replies.withView { bytes in
            var reader = ByteReader(bytes)
            var count = 0
            while !reader.isAtEnd {
                _ = reader.lengthPrefixed()
                count += 1
            }
            return count
        }
        guard count > 0, count < plan.items.count else { return false }
        client.unfinished?.request.body = Array(request.body[plan.items[count - 1].bodyEnd...])
        client.unfinished?.request.watch = watch
        client.task = .commands(plan.split(after: count), protocolVersion: request.protocolVersion)
        return true
    }

    /// For a client that has turned on BCAST. Its completion has `reply`, whether or not the owners answer.
    public func subscribe(session: UnsafeMutablePointer<Session>, reply: [UInt8], now: Int64) {
        let client = client(of: session)
        client.task = .subscribing(
            rest: subscriptions.reachable[...], watch: session.pointee.strong.watch, reply: reply)
        continueSubscribing(client, now: now)
    }

    private func continueSubscribing(_ client: Client, now: Int64) {
        guard case .subscribing(var rest, let watch, let reply) = exchange(&client.task, with: .none),
            let address = client.address
        else { return }
        guard let id = rest.popFirst() else { return events.append(.completed(address, Completion(output: reply))) }
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: client.requestSlot))
        request.intent = .subscribe
        request.trackingGeneration = node.listeners.tracking.generation
        if id == watch?.keyspace { request.watch = watch?.token }
        client.task = .subscribing(rest: rest, watch: watch, reply: reply)
        tracker.start(request, now: now)
    }

    /// Runs a command in each keyspace. The completion leaves their replies in the session, for the command's own run.
    public func gather(
        _ command: Command.Reference, _ arguments: Arguments, from keyspaces: [Keyspace],
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>, now: Int64
    ) {
        let client = client(of: session)
        let reach = command.pointee.reach
        let watch = session.pointee.strong.watch?.keyspace
        var request = makeRequest(for: watch ?? keyspaces[0].id, session, reply)
        var body = ByteBuffer()
        body.append(ItemFlags().rawValue)
        body.append(command: arguments)
        request.body = body.array
        request.user = rules(of: session.pointee.user, client)
        request.migration = session.pointee.migration.take()
        request.mayWrite = command.pointee.flags.mayWrite
        request.intent = reach == .drop ? .close : .run
        // A digest compares copies, so each node asks for its own.
        let mode = reach == .digest ? .nearest : session.pointee.strong.readMode
        if reach == .kill {
            request.intent = command.pointee.flags.contains(.managesFunctions) ? .killFunction : .killScript
        }
        request.allowsStaleState = mode != .consistent && !request.mayWrite && request.intent == .run
        client.task = .gathering(request, mode, rest: keyspaces.map(\.id)[...], replies: [], watch: watch)
        continueGathering(client, after: nil, now: now)
    }

    private func makeRequest(
        for id: KeyspaceID, _ session: UnsafeMutablePointer<Session>, _ reply: UnsafeMutablePointer<ReplyWriter>
    ) -> StrongRequest {
        let client = client(of: session)
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: client.requestSlot))
        request.database = session.pointee.database
        request.protocolVersion = reply.pointee.protocolVersion
        request.isNoTouch = session.pointee.isNoTouch
        request.events = node.listeners.audience.events
        request.minimumIndex = client.seenIndexes[id] ?? 0
        request.isOriginFull = node.memory.isFullForStrongKeys
        request.trackingGeneration = node.listeners.tracking.generation
        if let watch = session.pointee.strong.watch, watch.keyspace == id { request.watch = watch.token }
        return request
    }

    private func rules(of user: User, _ client: Client) -> [UInt8] {
        if user.access == nil { return [] }
        if client.user?.user !== user { client.user = (user, node.users.portableRules(of: user)) }
        return client.user?.rules ?? []
    }

    // MARK: Clients and request slots

    private func client(of session: UnsafeMutablePointer<Session>) -> Client {
        if let known = clients[session.pointee.id] { return known }
        let client = Client(session.pointee.place, requestSlot: 0)
        assignSlot(to: client)
        clients[session.pointee.id] = client
        return client
    }

    private func assignSlot(to client: Client) {
        client.requestSlot = freeSlots.popLast() ?? clientsBySlot.count
        if client.requestSlot == clientsBySlot.count {
            clientsBySlot.append(client)
        } else {
            clientsBySlot[client.requestSlot] = client
        }
    }

    /// The command that the client is blocked in.
    public func blockingCommand(of client: UInt64) -> Transaction? {
        guard case .commands(let plan, _, _) = clients[client]?.task else { return nil }
        return plan.blockingCommand
    }

    /// CLIENT UNBLOCK. If the owner has served the client meanwhile, it gets that reply instead.
    public func unblock(_ id: UInt64, with error: CommandError?, now: Int64) {
        guard let client = clients[id], case .commands(let plan, let version, _) = client.task else { return }
        client.task = .commands(plan, protocolVersion: version, unblocked: error)
        tracker.cancel(requestSlot: client.requestSlot, now: now)
    }

    /// The client has disconnected. Its request still runs, unless it may block.
    public func forget(_ id: UInt64, now: Int64) {
        guard !clients.isEmpty, let client = clients.removeValue(forKey: id) else { return }
        client.address = nil
        if case .commands(let plan, _, _) = client.task, plan.blockingCommand != nil {
            tracker.cancel(requestSlot: client.requestSlot, now: now)
        }
        if !tracker.isPending(requestSlot: client.requestSlot) { retire(client, now: now) }
    }

    /// Releases the watches of a client that has gone, one after the other, and then its request slot.
    private func retire(_ client: Client, now: Int64) {
        guard let id = client.watched.popLast() else {
            clientsBySlot[client.requestSlot] = nil
            return freeSlots.append(client.requestSlot)
        }
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: client.requestSlot))
        request.intent = .release
        client.task = .cleanup
        tracker.start(request, now: now)
    }

    // MARK: Outcomes

    public func handle(_ event: ConsensusEvent, now: Int64) {
        switch event {
        case .route(let id, let route):
            tracker.messages += subscriptions.setRoute(route, of: id, isInCharge: loop == 0, node)
            tracker.setRoute(route, of: id, now: now)
        case .received(let bytes, let sender):
            bytes.withView { receive($0, from: sender.node, now: now) }
        default: return
        }
        followProgress(now: now)
    }

    private func receive(_ bytes: ByteView, from sender: UInt8, now: Int64) {
        switch bytes.raw.first.flatMap(StrongMessageKind.init(rawValue:)) {
        case .reply: if let reply = StrongReply(decoding: bytes) { tracker.receive(reply, from: sender, now: now) }
        case .publications: HeldPublications.publish(bytes, on: node)
        case .invalidations: CacheInvalidations.deliver(bytes, on: node)
        case .kill:
            guard let request = StrongRequest(decoding: bytes) else { return }
            let id = RequestID(node: sender, requestSlot: request.requestSlot, number: request.number)
            var outcome = Outcome.busy(node.scripts.strong.withLock { $0?.kind })
            if let kind = request.intent.killedKind {
                let reply = Array((node.scripts.killStrong(kind) ? "+OK\r\n" : ":0\r\n").utf8)
                outcome = .done(replies: [UInt8(reply.count)] + reply)
            }
            tracker.messages.append(StrongReply.message(id, index: 0, keyCount: 0, outcome: outcome.encoded))
        case .request, nil: break
        }
    }

    public func tick(now: Int64) {
        if loop == 0 { tracker.messages += subscriptions.tick(node) }
        tracker.tick(now: now)
        followProgress(now: now)
    }

    private func followProgress(now: Int64) {
        for (requestSlot, id, progress) in exchange(&tracker.progress, with: []) {
            guard let client = clientsBySlot[requestSlot] else { preconditionFailure("a request without a client") }
            switch progress {
            case .blocked: if let address = client.address { events.append(.blocked(address)) }
            case .answered(let reply):
                client.seenIndexes[id] = max(client.seenIndexes[id] ?? 0, reply.index)
                if reply.index > 0 { node.cluster.keyspaces.noteKeyCount(reply.keyCount, of: id, atIndex: reply.index) }
                follow(reply.outcome, reply.details, of: client, id, now: now)
            case .unanswered(let sent): giveUp(client, id, sent: sent, now: now)
            }
            if client.address == nil, clientsBySlot[client.requestSlot] === client,
                !tracker.isPending(requestSlot: client.requestSlot)
            {
                retire(client, now: now)
            }
        }
    }

    private func follow(_ outcome: Outcome, _ details: RunDetails, of client: Client, _ id: KeyspaceID, now: Int64) {
        if case .subscribing = client.task { return continueSubscribing(client, now: now) }
        if case .gathering = client.task { return continueGathering(client, after: outcome, now: now) }
        guard client.address == nil, case .done(_, _, let restitution) = outcome, !restitution.isEmpty else {
            return complete(client, id: id, outcome: outcome, details: details)
        }
        var request = StrongRequest(keyspace: id, requestSlot: RequestSlot(loop: loop, index: client.requestSlot))
        var body = ByteBuffer()
        body.append(ItemFlags().rawValue)
        body.append(words: restitution)
        request.body = body.array
        request.database = client.database
        request.mayWrite = true
        client.task = .cleanup
        tracker.start(request, now: now)
    }

    private func giveUp(_ client: Client, _ id: KeyspaceID, sent: StrongRequest?, now: Int64) {
        if case .cleanup = client.task { return client.task = .none }
        if case .subscribing = client.task {
            tracker.messages += subscriptions.resubscriptions(to: [id], node)
            return continueSubscribing(client, now: now)
        }
        let isUncertain = sent?.mayWrite == true
        if isUncertain {
            node.cluster.keyspaces.uncertainErrors.add(1, ordering: .relaxed)
        } else {
            node.cluster.keyspaces.noQuorumErrors.add(1, ordering: .relaxed)
        }
        let error = (isUncertain ? CommandError.uncertain : .noQuorum).text
        if case .gathering = client.task { return continueGathering(client, after: .refused(error), now: now) }
        if let sent, case .commands(let plan, _, _) = client.task, plan.blockingCommand != nil {
            let orphan = Client(nil, requestSlot: client.requestSlot)
            orphan.task = .cleanup
            orphan.database = client.database
            orphan.watched = client.watched
            clientsBySlot[client.requestSlot] = orphan
            assignSlot(to: client)
            tracker.keepCancelling(sent, now: now)
        }
        complete(client, id: id, outcome: .refused(error), readError: CommandError.noQuorum.text)
    }

    /// `readError` replaces the error of a refusal for the items that only read.
    private func complete(
        _ client: Client, id: KeyspaceID, outcome: Outcome, details: RunDetails = RunDetails(),
        readError: [UInt8]? = nil
    ) {
        guard case .commands(var plan, let version, let unblocked) = exchange(&client.task, with: .none),
            let address = client.address
        else { return }
        var completion = Completion()
        var token = WatchToken.unknown
        if case .done(let replies, let watch, _) = outcome {
            completion.isPartial = keepRest(of: &plan, after: replies, watch, client)
        }
        if !completion.isPartial { client.unfinished = nil }
        // The optimizer of Swift 6.3 crashes on a closure that captures two constant views.
        @_optimize(none)
        func repeating(_ write: [UInt8], _ read: [UInt8]) -> [UInt8] {
            (write + read).withView { both in
                plan.output { $0.mayWrite ? both.slice(0, write.count) : both.dropFirst(write.count) }
            }
        }
        switch outcome {
        case .done(let replies, let watch, _):
            token = watch ?? .unknown
            completion.scriptCalls = details.calls
            completion.uncachedKeys = plan.uncachedKeys + details.readKeys
            completion.output = replies.withView { bytes in
                var reader = ByteReader(bytes)
                let output = plan.output { _ in reader.lengthPrefixed() }
                return reader.isValid ? output : nil
            }
        case .cancelled:
            if unblocked != nil {
                plan.blockingCommand?.forEach { command, _ in statistics.countFailure(command.pointee.index) }
            }
            let reply = unblocked.map { errorReply($0.text) } ?? Array((version == 3 ? "_\r\n" : "*-1\r\n").utf8)
            completion.output = repeating(reply, reply)
        case .refused(let error):
            let reply = errorReply(error)
            completion.output = repeating(reply, readError.map { Self.line(of: $0) } ?? reply)
        default: completion.output = nil
        }
        if plan.endsWithWatch { completion.watch = (id, token) }
        events.append(.completed(address, completion))
    }

    private func errorReply(_ text: [UInt8]) -> [UInt8] {
        text.withView(statistics.countError)
        return Self.line(of: text)
    }

    private static func line(of error: [UInt8]) -> [UInt8] { [UInt8(ascii: "-")] + error + [13, 10] }

    private func continueGathering(_ client: Client, after outcome: Outcome?, now: Int64) {
        guard case .gathering(let template, let mode, var rest, var replies, let watch) = client.task else { return }
        client.task = .none
        switch outcome {
        case nil: break
        case .done(let counted, _, _):
            replies.append(
                counted.withView { bytes in
                    var reader = ByteReader(bytes)
                    return reader.lengthPrefixed().array
                })
        case .refused(let error): replies.append(Self.line(of: error))
        default: replies.append(Self.line(of: RequestMemory(node).refusal.text))
        }
        guard let address = client.address else { return }
        guard replies.last?.first != UInt8(ascii: "-"), let id = rest.popFirst() else {
            var completion = Completion()
            completion.gathered = replies
            return events.append(.completed(address, completion))
        }
        var request = template
        request.keyspace = id
        request.minimumIndex = client.seenIndexes[id] ?? 0
        if id != watch { request.watch = nil }
        client.task = .gathering(template, mode, rest: rest, replies: replies, watch: watch)
        tracker.start(request, mode, now: now)
    }
}
