/// One loop's side of spread data: it sends its clients' commands to the homes, and turns the answers into replies.
///
/// A client has one batch under way, which runs in rounds. A round sends each pending piece to the home of its partition,
/// and ends when all these homes have answered. So the commands for one partition keep their order, also if a home
/// refuses some and the next round sends them elsewhere. A write whose reply is lost is never sent again, because no
/// other node can know whether it has run. Large replies are passed on after each round, and the next round waits for
/// the client, so a batch holds about `ForwardedReply.bytesMax` for each home. All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2NodeState
import A2RESP
import A2Strong
import Synchronization

public enum ForwarderEvent {
    /// The client's command waits at a home.
    case blocked(ClientAddress)
    /// The replies to the first commands of the batch. The others run after `Forwarder.resume`.
    case progressed(ClientAddress, output: [UInt8])
    /// The output is nil if it needs too much memory.
    case completed(ClientAddress, output: [UInt8]?, database: Int)
    /// Nil means all keys.
    case invalidated(ClientAddress, keys: [[UInt8]]?)
    /// Every client has to drop its cache.
    case trackingLost
    /// The link's node sends no heartbeats, and other nodes are ready to take over its partitions.
    case silent(LinkEnd)
}

public final class Forwarder {
    public let routes = RouteTable()
    /// A lower bound on the time at which `tick` has work.
    public private(set) var nextTickMilliseconds = Int64.max
    private let node: Node
    private let loop: Int
    private let statistics: LoopStatistics
    private var random: SeededRandom
    private var code = CodeLookup()
    private var openBatch: ForwardedBatch?
    /// By client id.
    private var clients: [UInt64: ForwardingClient] = [:]
    private var batchCount = 0
    /// The clients whose next round waits for a home, and the earliest timeout of a blocked one.
    private var waiting: [ForwardingClient] = []
    private var nextTimeoutMilliseconds = Int64.max
    private var messages: [(link: LinkEnd, bytes: [UInt8])] = []
    private var events: [ForwarderEvent] = []

    /// How often a refused batch is sent again, and a handover looks at the requests under way.
    private static let retryMilliseconds: Int64 = 5

    public init(node: Node, loop: Int, statistics: LoopStatistics, random: SeededRandom) {
        self.node = node
        self.loop = loop
        self.statistics = statistics
        self.random = random
    }

    public var isIdle: Bool { batchCount == 0 }
    public var hasOutputs: Bool { !messages.isEmpty || !events.isEmpty }
    public func takeMessages() -> [(link: LinkEnd, bytes: [UInt8])] { exchange(&messages, with: []) }
    public func takeEvents() -> [ForwarderEvent] { exchange(&events, with: []) }

    // MARK: Commands

    /// Appends a command that `Admission` has forwarded. Returns whether `send` has to follow at once.
    public func append(
        _ slotRoute: SlotRoute, command: Command.Reference, arguments: Arguments,
        session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>, consistency: Consistency,
        executor: inout Executor<some PartitionLocking>
    ) -> Bool {
        precondition((openBatch != nil) == session.pointee.spread.isBatchOpen, "two batches are open")
        let batch = openBatch ?? ForwardedBatch(session.pointee, user: rules(of: session), consistency, reply)
        if openBatch == nil {
            openBatch = batch
            session.pointee.spread.isBatchOpen = true
            session.pointee.refreshNeedsSlowPath()
        }
        // The client began to watch before the data was spread.
        if session.pointee.isWatching { client(of: session).watchLink = nil }
        batch.append(
            slotRoute, command: command, arguments: arguments, session: session, reply: reply, code: &code,
            executor: &executor)
        if case .writtenHomes = slotRoute {
            client(of: session).aimWait(
                batch, writtenHere: exchange(&session.pointee.spread.written, with: PartitionSet()))
        }
        return batch.isComplete
    }

    /// The fast path for a valid command with one key: it joins the session's open batch only where `Admission` would
    /// forward it. Returns nil if it has not joined, and otherwise whether `send` has to follow at once.
    @inline(__always)
    public func appendPlainly(
        _ command: Command.Reference, _ arguments: Arguments, session: UnsafeMutablePointer<Session>,
        reply: UnsafeMutablePointer<ReplyWriter>, _ executor: inout Executor<some PartitionLocking>
    ) -> Bool? {
        guard let batch = openBatch, batch.isOfPlainSession, session.pointee.transaction == nil,
            !session.pointee.isWatching, !command.pointee.flags.contains(.blocking),
            !SpreadAdmission.hasOtherRoutes(session, node, routes),
            executor.admitsForPlainSession(command, arguments, session)
        else { return nil }
        batch.appendPlain(command, arguments, reply)
        return batch.isComplete
    }

    /// Sends the session's open batch. The client runs nothing more until that has completed.
    public func send(session: UnsafeMutablePointer<Session>, reply: UnsafeMutablePointer<ReplyWriter>, now: Int64) {
        guard let batch = openBatch.take() else { preconditionFailure("no batch is open") }
        session.pointee.spread.isBatchOpen = false
        session.pointee.refreshNeedsSlowPath()
        batch.close(reply)
        let client = client(of: session)
        client.begin(batch, now: now)
        batchCount += 1
        if batch.bodyBytes > BodyReader.bytesMax {
            answerPending(batch, with: .fixed("ERR the request is too large to be forwarded to another node"))
        }
        startRound(client, now: now)
    }

    private func client(of session: UnsafeMutablePointer<Session>) -> ForwardingClient {
        if let known = clients[session.pointee.id] { return known }
        let client = ForwardingClient(id: session.pointee.id, address: session.pointee.place)
        clients[client.id] = client
        return client
    }

    private func rules(of session: UnsafeMutablePointer<Session>) -> [UInt8] {
        let user = session.pointee.user
        if user.access == nil { return [] }
        let client = client(of: session)
        if client.user?.user !== user { client.user = (user, node.users.portableRules(of: user)) }
        return client.user?.rules ?? []
    }

    /// The command that the client is blocked in.
    public func blockingCommand(of id: UInt64) -> Transaction? { clients[id]?.batch?.plan.blockingCommand }

    /// CLIENT UNBLOCK. If the home has served the client meanwhile, it gets that reply instead.
    public func unblock(_ id: UInt64, with error: CommandError?) {
        if let client = clients[id] { interrupt(client, error.map { .error($0) } ?? .timeout) }
    }

    /// The client has read the replies of `ForwarderEvent.progressed`, or has disconnected.
    public func resume(_ id: UInt64, now: Int64) {
        guard let client = clients[id], exchange(&client.isBackpressured, with: false) else { return }
        client.refusedSinceMilliseconds = nil
        startRound(client, now: now)
    }

    /// The client has disconnected. Its batch still runs, unless it may block.
    public func forget(_ id: UInt64) {
        guard !clients.isEmpty, let client = clients[id] else { return }
        client.address = nil
        if client.batch == nil { retire(client) } else { interrupt(client, .timeout) }
    }

    private func interrupt(_ client: ForwardingClient, _ interruption: ForwardingClient.Interruption) {
        guard client.batch?.mayBlock == true else { return }
        client.interruption = client.interruption ?? interruption
        client.timeoutMilliseconds = .max
        cancelWait(of: client)
    }

    /// Only the home can say whether it has served the client meanwhile.
    private func cancelWait(of client: ForwardingClient) {
        for index in client.parts.indices where !exchange(&client.parts[index].isCancelled, with: true) {
            post(.cancel, id: client.id, on: client.parts[index].link)
        }
    }

    private func retire(_ client: ForwardingClient) {
        for link in client.visited { post(.release, id: client.id, on: link) }
        clients[client.id] = nil
    }

    private func post(_ content: ForwardedMessage.Content, id: UInt64, on link: LinkEnd) {
        messages.append((link, ForwardedMessage(loop: loop, id: id, content).encoded))
    }

    // MARK: Rounds

    private func startRound(_ client: ForwardingClient, now: Int64) {
        guard let batch = client.batch, client.parts.isEmpty, !client.isBackpressured else { return }
        if batch.hasLargeReplies, let output = batch.takeLeadingOutput(&random), let address = client.address {
            client.isBackpressured = true
            return events.append(.progressed(address, output: output))
        }
        if let since = client.refusedSinceMilliseconds, now - since >= RouteTable.patienceMilliseconds {
            answerPending(batch, with: batch.template.consistency == .quorum ? .noQuorumInRegion : .clusterDown)
        }
        var index = 0
        var isPending = false
        while index < batch.pieces.count {
            if batch.pieces[index].state == .pending {
                if client.interruption != nil || mayAssign(batch.pieces[index], of: batch) {
                    assign(index, of: batch, client)
                } else {
                    client.refusedSinceMilliseconds = client.refusedSinceMilliseconds ?? now
                }
            }
            if batch.pieces[index].state == .pending { isPending = true }
            if isPending, client.parts.isEmpty, batch.hasLargeReplies { break }
            index += 1
        }
        for part in client.parts { send(part, of: batch, client) }
        guard client.parts.isEmpty else { return }
        if isPending { wait(client, now: now) } else { complete(client, batch) }
    }

    private func wait(_ client: ForwardingClient, now: Int64) {
        waiting.append(client)
        nextTickMilliseconds = min(nextTickMilliseconds, now + Self.retryMilliseconds)
    }

    /// A home forms its quorums in its own region, so one elsewhere could miss the quorum writes of this region.
    @inline(__always)
    private func mayAssign(_ piece: ForwardedBatch.Piece, of batch: ForwardedBatch) -> Bool {
        guard batch.template.consistency == .quorum else { return true }
        switch piece.target {
        case .slot(let slot): return !routes.inOtherRegion.contains(slot / Slots.perPartition)
        case .scan(let partition): return !routes.inOtherRegion.contains(partition)
        case .partitions(let partitions): return !routes.inOtherRegion.intersects(partitions)
        case .shared, .link: return true
        }
    }

    private func assign(_ index: Int, of batch: ForwardedBatch, _ client: ForwardingClient) {
        switch client.interruption {
        case .error(let error): return fail(index, of: batch, with: error)
        case .timeout:
            return batch.answer(index, with: batch.plan.blockingCommand == nil ? Array(":0\r\n".utf8) : batch.nullArray)
        case nil: break
        }
        switch batch.pieces[index].target {
        case .slot(let slot):
            guard let link = link(for: slot / Slots.perPartition, index, of: batch) else { return }
            if keepsWatch(index, of: batch, on: link, client) { add(index, of: batch, to: link, client) }
        case .shared:
            if keepsWatch(index, of: batch, on: .loopback, client) { add(index, of: batch, to: .loopback, client) }
        case .scan(let first):
            guard let link = link(for: first, index, of: batch) else { return }
            let run = (first..<Slots.partitionCount).prefix { routes.destination(of: $0) == .link(link) }
            add(index, of: batch, to: link, scope: PartitionSet(run), client)
        case .partitions(let partitions): divide(index, of: batch, partitions, client)
        case .link(let link, let partitions):
            guard routes.isOpen(link) else { return batch.answer(index, with: Array(":0\r\n".utf8)) }
            add(index, of: batch, to: link, scope: partitions, client)
        }
    }

    /// Nil if the piece has to wait, or has failed.
    private func link(for partition: Int, _ index: Int, of batch: ForwardedBatch) -> LinkEnd? {
        if case .link(let link) = routes.destination(of: partition) { return link }
        if routes.down.contains(partition) { fail(index, of: batch, with: .clusterDown) }
        return nil
    }

    /// Sends the piece to the home of its first partition. A new piece has the partitions of the other homes.
    private func divide(_ index: Int, of batch: ForwardedBatch, _ partitions: PartitionSet, _ client: ForwardingClient)
    {
        if partitions.intersects(routes.down) { return fail(index, of: batch, with: .clusterDown) }
        // A flush must not begin while it may be unable to finish.
        let destinations = partitions.array.map(routes.destination)
        guard !destinations.contains(.unreachable), case .link(let link)? = destinations.first(where: { $0 != .later }),
            !client.parts.contains(where: { $0.link == link })
        else { return }
        let scope = PartitionSet(zip(partitions.array, destinations).filter { $1 == .link(link) }.map { $0.0 })
        if scope != partitions {
            var rest = batch.pieces[index]
            rest.target = .partitions(partitions.subtracting(scope))
            batch.pieces[index].target = .partitions(scope)
            batch.pieces.append(rest)
        }
        add(index, of: batch, to: link, scope: scope, client)
    }

    /// No home but the one that got the first WATCH has seen every write since. Elsewhere, the transaction fails.
    private func keepsWatch(_ index: Int, of batch: ForwardedBatch, on link: LinkEnd, _ client: ForwardingClient)
        -> Bool
    {
        let role = batch.pieces[index].watchRole
        if role == .firstWatch { client.watchLink = link }
        if batch.hasFailedWatch { client.watchLink = nil }
        if role == .none || client.watchLink == link { return true }
        client.watchLink = nil
        batch.answer(index, with: role == .furtherWatch ? Array("+OK\r\n".utf8) : batch.nullArray)
        return false
    }

    private func add(
        _ index: Int, of batch: ForwardedBatch, to link: LinkEnd, scope: PartitionSet? = nil, _ client: ForwardingClient
    ) {
        if let part = client.parts.firstIndex(where: { $0.link == link }) {
            // A request has one scope, so this piece waits for the next round.
            if scope != nil { return }
            client.parts[part].pieces.append(index)
        } else {
            // Only the home of the first unfinished command can bring the replies that are held closer to the client.
            if batch.hasLargeReplies, !client.parts.isEmpty { return }
            var part = ForwardingClient.Part(link: link, pieces: [], scope: scope)
            part.pieces.reserveCapacity(ForwardedBatch.usualCount)
            part.pieces.append(index)
            client.parts.append(part)
        }
        batch.pieces[index].state = .sent
    }

    private func send(_ part: ForwardingClient.Part, of batch: ForwardedBatch, _ client: ForwardingClient) {
        var request = batch.request(for: part.pieces, scope: part.scope)
        if part.hasScriptTexts { request.scriptTexts = batch.scripts.map(\.text) }
        if !client.visited.contains(part.link) { client.visited.append(part.link) }
        if part.link != .loopback { node.cluster.routing.forwardedRequests.add(1, ordering: .relaxed) }
        post(.request(request), id: client.id, on: part.link)
    }

    private func fail(_ index: Int, of batch: ForwardedBatch, with error: CommandError) {
        if batch.pieces[index].watchRole != .none { batch.hasFailedWatch = true }
        let text = error.text
        if text == CommandError.clusterDown.text { node.cluster.routing.clusterDownErrors.add(1, ordering: .relaxed) }
        text.withView(statistics.countError)
        batch.answer(index, with: error)
    }

    private func answerPending(_ batch: ForwardedBatch, with error: CommandError) {
        for index in batch.pieces.indices where batch.pieces[index].state == .pending {
            fail(index, of: batch, with: error)
        }
    }

    private func complete(_ client: ForwardingClient, _ batch: ForwardedBatch) {
        let interruption = client.interruption
        if batch.hasFailedWatch { client.watchLink = nil }
        client.begin(nil, now: 0)
        batchCount -= 1
        guard let address = client.address else { return retire(client) }
        var output = batch.output(&random)
        // An interrupted WAIT reports its count.
        if case .error(let error) = interruption, batch.plan.blockingCommand == nil, output?.isEmpty == false {
            output = ReplyMerge.line(of: error)
        }
        events.append(.completed(address, output: output, database: batch.database))
    }

    // MARK: Answers

    public func receive(_ message: ForwardedMessage, on link: LinkEnd, now: Int64) {
        guard routes.isOpen(link) else { return }
        switch message.content {
        case .versions(let versions):
            routes.receive(versions, ofHandover: message.id, now: now)
            followRoutes(now: now)
        case .caughtUp:
            routes.finishHandover(message.id, now: now)
            followRoutes(now: now)
        case .stillBehind:
            routes.timeOutHandover(message.id, now: now)
            followRoutes(now: now)
        case .invalidate(let keys):
            if let address = clients[message.id]?.address { events.append(.invalidated(address, keys: keys)) }
        case .blocked(let timeoutMilliseconds, let body):
            guard let client = clients[message.id], let batch = client.batch, batch.mayBlock else { return }
            if !body.isEmpty { batch.replaceCommand(with: body) }
            client.refusedSinceMilliseconds = nil
            if timeoutMilliseconds > 0, client.interruption == nil {
                // Add one, because the first millisecond was partly over.
                client.timeoutMilliseconds = client.startMilliseconds + timeoutMilliseconds + 1
                nextTimeoutMilliseconds = min(nextTimeoutMilliseconds, client.timeoutMilliseconds)
                nextTickMilliseconds = min(nextTickMilliseconds, nextTimeoutMilliseconds)
            }
            if let address = client.address { events.append(.blocked(address)) }
        case .reply(let reply):
            if let client = clients[message.id] { follow(reply, on: link, client, now: now) }
            guard reply.ending == .stopping, link != .loopback else { return }
            routes.noteStopping(link.node, now: now)
            followRoutes(now: now)
        case .stopped:
            routes.noteStopping(link.node, now: now)
            for client in sortedClients(where: { $0.visited.contains(link) }) {
                follow(ForwardedReply(.stopping), on: link, client, now: now)
            }
            followRoutes(now: now)
        case .request, .cancel, .release, .askVersions, .awaitVersions: break
        }
    }

    private func follow(_ reply: ForwardedReply, on link: LinkEnd, _ client: ForwardingClient, now: Int64) {
        guard let batch = client.batch, let place = client.parts.firstIndex(where: { $0.link == link }) else { return }
        if reply.ending == .needsScripts, !exchange(&client.parts[place].hasScriptTexts, with: true) {
            return send(client.parts[place], of: batch, client)
        }
        let part = client.parts.remove(at: place)
        switch reply.ending {
        case .lost: lose(part, of: batch, client, now: now)
        case .overflowed:
            batch.hasOverflowed = true
            for index in part.pieces { batch.answer(index, with: ByteView.empty) }
        case .finished, .stopping, .needsScripts:
            let count = takeReplies(reply, for: part, of: batch, client)
            for index in part.pieces[count...] { batch.pieces[index].state = .pending }
            if count > 0 { client.refusedSinceMilliseconds = nil }
            if count == 0, !part.isCancelled {
                client.refusedSinceMilliseconds = client.refusedSinceMilliseconds ?? now
            }
        }
        guard client.parts.isEmpty else { return }
        if client.address == nil, !reply.restitution.isEmpty {
            client.begin(ForwardedBatch(restitution: reply.restitution, after: batch), now: now)
        }
        // The home that has refused knows of a change that this node has yet to learn.
        let isRefused = client.refusedSinceMilliseconds != nil && client.interruption == nil
        if isRefused { wait(client, now: now) } else { startRound(client, now: now) }
    }

    /// Returns the number of pieces that have run.
    private func takeReplies(
        _ reply: ForwardedReply, for part: ForwardingClient.Part, of batch: ForwardedBatch, _ client: ForwardingClient
    ) -> Int {
        let bytes = batch.replyBytes + reply.replies.count
        if bytes > RequestMemory.bytesMin, bytes > RequestMemory(node).temporaryBytesMax { batch.hasOverflowed = true }
        var count = 0
        var written = PartitionSet()
        reply.replies.withView { bytes in
            var reader = ByteReader(bytes)
            while count < part.pieces.count, !reader.isAtEnd {
                let index = part.pieces[count]
                let answer = reader.lengthPrefixed()
                let piece = batch.pieces[index]
                batch.answer(index, with: batch.hasOverflowed ? .empty : answer)
                if piece.mayWrite {
                    written.formUnion(piece.partition.map { PartitionSet($0) } ?? part.scope ?? written)
                }
                if case .link = piece.target {
                    client.noteConfirmed(ReplyMerge.integer(in: answer) ?? 0, on: part.link)
                }
                count += 1
            }
        }
        if !written.isEmpty { client.noteWrite(to: written, on: part.link) }
        if count > 0, reply.database != batch.template.database { batch.database = reply.database }
        return count
    }

    /// Any of the pieces may have run. A read is sent again, unless it could then see a write that follows it.
    private func lose(_ part: ForwardingClient.Part, of batch: ForwardedBatch, _ client: ForwardingClient, now: Int64) {
        var written = PartitionSet()
        for index in part.pieces.reversed() {
            let piece = batch.pieces[index]
            if piece.watchRole != .none { client.watchLink = nil }
            if piece.mayWrite, !routes.faults.contains(.repeatsLostWrites) {
                if let partition = piece.partition { written.insert(partition) }
                node.cluster.routing.uncertainErrors.add(1, ordering: .relaxed)
                fail(index, of: batch, with: .uncertainForward)
            } else if let partition = piece.partition, written.contains(partition) {
                fail(index, of: batch, with: .clusterDown)
            } else {
                batch.pieces[index].state = .pending
                client.refusedSinceMilliseconds = client.refusedSinceMilliseconds ?? now
            }
        }
    }

    // MARK: Changes of the routes

    public func update(_ view: RoutingView, now: Int64) {
        routes.update(view, now: now)
        followRoutes(now: now)
    }

    public func linkOpened(_ link: LinkEnd, now: Int64) {
        routes.linkOpened(link, now: now)
        followRoutes(now: now)
    }

    public func linkClosed(_ link: LinkEnd, now: Int64) {
        routes.linkClosed(link, now: now)
        for client in sortedClients(where: { $0.visited.contains(link) }) {
            client.noteClosed(link, held: routes.lastHeld[link.node] ?? .all)
            follow(ForwardedReply(.lost), on: link, client, now: now)
        }
        followRoutes(now: now)
    }

    /// The oldest batch first, so that blocked clients keep their places at the next home.
    private func sortedClients(where isIncluded: (ForwardingClient) -> Bool) -> [ForwardingClient] {
        clients.values.filter(isIncluded).sorted { ($0.startMilliseconds, $0.id) < ($1.startMilliseconds, $1.id) }
    }

    private func followRoutes(now: Int64) {
        for (link, id, question) in exchange(&routes.messages, with: []) {
            switch question {
            case .askVersions(let partitions): post(.askVersions(partitions), id: id, on: link)
            case .awaitVersions(let versions): post(.awaitVersions(versions), id: id, on: link)
            }
        }
        for link in exchange(&routes.silentLinks, with: []) { events.append(.silent(link)) }
        if exchange(&routes.hasLostTracking, with: false) { events.append(.trackingLost) }
        if routes.isHandingOver || !waiting.isEmpty { nextTickMilliseconds = min(nextTickMilliseconds, now) }
    }

    /// `isBusyHere`: a command that this loop has admitted directly has not ended yet.
    public func tick(now: Int64, isBusyHere: Bool) {
        guard now >= nextTickMilliseconds else { return }
        nextTickMilliseconds = .max
        if now >= nextTimeoutMilliseconds {
            for client in sortedClients(where: { $0.timeoutMilliseconds <= now }) { interrupt(client, .timeout) }
            nextTimeoutMilliseconds = clients.values.lazy.map(\.timeoutMilliseconds).min() ?? .max
        }
        routes.advanceHandovers(now: now) { link, partitions in
            let users = sortedClients { $0.uses(link, for: partitions) }
            for client in users where client.batch?.mayBlock == true { cancelWait(of: client) }
            return !users.isEmpty || link == .loopback && isBusyHere
        }
        for client in exchange(&waiting, with: []) { startRound(client, now: now) }
        followRoutes(now: now)
        let isBusy = routes.isHandingOver || !waiting.isEmpty
        nextTickMilliseconds = max(min(isBusy ? now : .max, nextTimeoutMilliseconds), now + Self.retryMilliseconds)
    }
}

extension CommandError {
    fileprivate static let noQuorumInRegion = CommandError.fixed(
        "NOQUORUM No copy of the key in this region is in reach; nothing was changed. See A2.PEERS and A2.PLACEMENT")
}
