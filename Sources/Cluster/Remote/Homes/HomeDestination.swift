/// Sends commands to the homes of spread data, or to the node that A2.RELAY names, over the loop's own links.
///
/// A round sends each pending piece to the home of its partition, and ends when all these homes have answered. So the
/// commands for one partition keep their order, also if a home refuses some and the next round sends them elsewhere. A
/// write whose reply is lost is never sent again, because no other node can know whether it has run. A reply that
/// misses its deadline counts as lost. A batch holds about
/// `ForwardedReply.bytesMax` of replies for each home. All times are monotonic milliseconds.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Health
import A2NodeState
import A2RESP
import Synchronization

public final class HomeDestination: RemoteDestination {
    public let routes = RouteTable()
    /// A lower bound on the time at which `tick` has work.
    public private(set) var nextTick = MonotonicTime.distantFuture
    private let node: Node
    /// By client id.
    private var clients: [UInt64: ForwardingClient] = [:]
    /// The clients whose next round waits for a home. `subscribers` are the clients that track with BCAST.
    private var waiting: [ForwardingClient] = []
    private var subscribers: [ForwardingClient] = []
    /// A lower bound on the deadlines of all parts.
    private var nextDeadline = MonotonicTime.distantFuture
    private var messages: [(link: LinkEnd, message: ForwardedMessage)] = []

    /// The interval at which a refused batch is sent again, and at which a handover checks the requests under way.
    private static let retryMilliseconds: Int64 = 5
    /// How long this node waits for a failing home to answer a cancelled request, once another home can take over.
    private static let withdrawalMillisecondsMax: Int64 = 1000

    public init(node: Node) { self.node = node }

    public var hasMessages: Bool { !messages.isEmpty }
    public func takeMessages() -> [(link: LinkEnd, message: ForwardedMessage)] { exchange(&messages, with: []) }

    private func post(_ content: ForwardedMessage.Content, id: UInt64, on link: LinkEnd) {
        messages.append((link, ForwardedMessage(id: id, content)))
    }

    // MARK: Clients

    private func client(for remote: RemoteClient) -> ForwardingClient {
        if let known = clients[remote.id] { return known }
        let client = ForwardingClient(remote)
        clients[remote.id] = client
        return client
    }

    public override func cancelWait(of remote: RemoteClient, now: MonotonicTime) {
        let client = client(for: remote)
        for place in client.parts.indices {
            cancel(place, of: client, deadline: now + node.remoteReplyMillisecondsMax)
        }
    }

    private func cancel(_ place: Int, of client: ForwardingClient, deadline: MonotonicTime) {
        limit(place, of: client, to: deadline)
        if !exchange(&client.parts[place].isCancelled, with: true) {
            post(.cancel, id: client.id, on: client.parts[place].link)
        }
    }

    private func limit(_ place: Int, of client: ForwardingClient, to deadline: MonotonicTime) {
        guard deadline < client.parts[place].deadline, client.parts[place].link != .loopback else { return }
        client.parts[place].deadline = deadline
        nextDeadline = min(nextDeadline, deadline)
        nextTick = min(nextTick, deadline)
    }

    public override func release(_ remote: RemoteClient, now: MonotonicTime) {
        guard let client = clients.removeValue(forKey: remote.id) else { return }
        for link in client.visited { post(.release, id: client.id, on: link) }
        if remote.broadcast != nil { subscribers.removeAll { $0 === client } }
    }

    // MARK: BCAST

    public override func subscribe(_ remote: RemoteClient, isAwaited: Bool) -> [RemoteBatch.Target] {
        let client = client(for: remote)
        let former = exchange(&client.subscribed, with: [])
        subscribers.removeAll { $0 === client }
        // A home keeps reporting the earlier prefixes until it has the new ones.
        let links = remote.broadcast == nil ? [] : linksToHomes
        for link in former where !links.contains(link) {
            post(.subscribe(nil, isAwaited: false), id: client.id, on: link)
        }
        if remote.broadcast != nil { subscribers.append(client) }
        guard isAwaited else {
            renewSubscriptions()
            return []
        }
        client.subscribed = links
        for link in links { client.noteVisit(on: link) }
        return links.map { .link($0, PartitionSet()) }
    }

    private var linksToHomes: [LinkEnd] {
        Set((0..<Slots.partitionCount).compactMap(routes.homeLink)).subtracting([.loopback]).sorted {
            $0.node < $1.node
        }
    }

    private func renewSubscriptions() {
        guard !subscribers.isEmpty else { return }
        for link in linksToHomes {
            for client in subscribers where !client.subscribed.contains(link) {
                client.subscribed.append(link)
                client.noteVisit(on: link)
                post(.subscribe(client.remote.broadcast, isAwaited: false), id: client.id, on: link)
            }
        }
    }

    /// Whether this loop reads the key from the node on `link`. Every holder sees a write, but a tracking client needs
    /// the invalidation only from the node that answers its reads.
    public func isRead(_ key: [UInt8], on link: LinkEnd) -> Bool {
        key.withView { key in
            let partition = Slots.partition(of: key)
            if partition == StoredCode.partition, link == .loopback { return true }
            return routes.homeLink(of: partition) == link && !key.isSharedKey
        }
    }

    // MARK: Rounds

    public override func serves(_ target: RemoteBatch.Target) -> Bool {
        switch target {
        case .routedAgain, .node, .slot, .shared, .partitions, .scan, .writtenHomes, .link: true
        case .keyspace, .source: false
        }
    }

    public override func startRound(of batch: RemoteBatch, for remote: RemoteClient, now: MonotonicTime) {
        let client = client(for: remote)
        precondition(client.parts.isEmpty, "a round begins before the last one has ended")
        if case .writtenHomes(let writtenHere) = batch.pieces[0].target {
            client.aimWait(batch, writtenHere: writtenHere)
        }
        var deadline = now + node.remoteReplyMillisecondsMax
        if let since = batch.refusedSince {
            deadline = client.roundDeadline ?? deadline
            if now >= min(deadline, since + RouteTable.patienceMilliseconds) { giveUp(batch) }
        }
        client.roundDeadline = deadline
        client.mustRepeatRound = false
        // Another destination may have answered the earlier pieces.
        var index = batch.firstPending ?? batch.pieces.count
        var isPending = false
        while index < batch.pieces.count, serves(batch.pieces[index].target) {
            if batch.pieces[index].state == .pending {
                if mayAssign(batch.pieces[index], of: batch) {
                    assign(index, of: batch, client)
                } else {
                    batch.refusedSince = batch.refusedSince ?? now
                }
            }
            // A relay that fails as a whole keeps only its first piece.
            guard index < batch.pieces.count else { break }
            if batch.pieces[index].state == .pending { isPending = true }
            if isPending, client.parts.isEmpty, batch.hasLargeReplies { break }
            index += 1
        }
        for place in client.parts.indices {
            limit(place, of: client, to: deadline)
            send(client.parts[place], of: batch, client)
        }
        guard client.parts.isEmpty else { return }
        if isPending, !client.overdue.isEmpty { batch.refusedSince = batch.refusedSince ?? now }
        if isPending { wait(client, now: now) } else { report(.roundEnded, of: remote) }
    }

    private func wait(_ client: ForwardingClient, now: MonotonicTime) {
        waiting.append(client)
        nextTick = min(nextTick, now + Self.retryMilliseconds)
    }

    /// Whether the piece may be sent; false if it has to be refused for now. A quorum command must not go to a home in
    /// another region, which forms its quorums there and could miss the quorum writes of this region.
    @inline(__always)
    private func mayAssign(_ piece: RemoteBatch.Piece, of batch: RemoteBatch) -> Bool {
        // The links of a loop open with its first relayed command.
        if case .node(let peer) = piece.target { return routes.link(to: peer) != nil || !canDial(peer) }
        guard batch.context.consistency == .quorum else { return true }
        switch piece.target {
        case .slot(let slot): return !routes.inOtherRegion.contains(slot / Slots.perPartition)
        case .scan(let partition): return !routes.inOtherRegion.contains(partition)
        case .partitions(let partitions): return !routes.inOtherRegion.intersects(partitions)
        default: return true
        }
    }

    private func canDial(_ peer: UInt8) -> Bool {
        node.cluster.withLock {
            $0.peers.contains { $0.node == peer && $0.outgoing.isOpen }
        }
    }

    private func assign(_ index: Int, of batch: RemoteBatch, _ client: ForwardingClient) {
        switch batch.pieces[index].target {
        case .keyspace, .source, .writtenHomes: preconditionFailure("a piece names no home")
        case .routedAgain: add(index, of: batch, to: .loopback, client)
        case .node(let peer):
            guard let link = routes.link(to: peer) else { return giveUp(batch) }
            add(index, of: batch, to: link, client)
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

    /// The link to the partition's home. Nil if there is none now: the piece at `index` then has to wait, or is
    /// answered with an error if the partition is down.
    private func link(for partition: Int, _ index: Int, of batch: RemoteBatch) -> LinkEnd? {
        if case .link(let link) = routes.destination(of: partition) { return link }
        if routes.down.contains(partition) { failAsDown(index, of: batch) }
        return nil
    }

    /// Sends the piece to the home of its first partition, and splits the partitions of the other homes off into a new
    /// piece.
    private func divide(_ index: Int, of batch: RemoteBatch, _ partitions: PartitionSet, _ client: ForwardingClient) {
        if partitions.intersects(routes.down) { return failAsDown(index, of: batch) }
        // Send nothing while any home is unreachable, so that FLUSHDB or FLUSHALL does not begin when it may be unable
        // to finish.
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

    /// Updates the client's watch, and returns whether the piece may be sent on `link`. Only the home that got the
    /// first WATCH has seen every write since, so a piece for another home is answered here, and the transaction fails.
    private func keepsWatch(_ index: Int, of batch: RemoteBatch, on link: LinkEnd, _ client: ForwardingClient)
        -> Bool
    {
        let role = batch.pieces[index].watchRole
        if role == .firstWatch { client.remote.watch = .link(link) }
        if batch.hasFailedWatch { client.remote.watch = nil }
        if role == .none || client.remote.watch == .link(link) { return true }
        client.remote.watch = nil
        batch.answer(index, with: role == .furtherWatch ? Array("+OK\r\n".utf8) : batch.nullArray)
        return false
    }

    private func add(
        _ index: Int, of batch: RemoteBatch, to link: LinkEnd, scope: PartitionSet? = nil, _ client: ForwardingClient
    ) {
        if let part = client.parts.firstIndex(where: { $0.link == link }) {
            // A request for a set of partitions has a single item, so this piece waits for the next round.
            if scope != nil { return }
            client.parts[part].pieces.append(index)
        } else {
            // While large replies are held, send only the first unfinished command: only its reply lets them be passed
            // to the client.
            if batch.hasLargeReplies && !client.parts.isEmpty || client.overdue.contains(link) { return }
            var extent: ForwardedRequest.Extent = scope.map { batch.mayBlock ? .written($0) : .served($0) } ?? .slots
            if case .relay = batch.purpose { extent = .wholeNode }
            var part = ForwardingClient.Part(link: link, pieces: [], extent: extent)
            part.pieces.reserveCapacity(RemoteBatch.usualCount)
            part.pieces.append(index)
            client.parts.append(part)
        }
        batch.pieces[index].state = .sent
    }

    private func send(_ part: ForwardingClient.Part, of batch: RemoteBatch, _ client: ForwardingClient) {
        if case .subscription = batch.purpose {
            return post(.subscribe(client.remote.broadcast, isAwaited: true), id: client.id, on: part.link)
        }
        var request = ForwardedRequest(
            context: batch.context, extent: part.extent, body: batch.requestBody(of: part.pieces))
        request.slots = part.pieces.map { index in
            switch batch.pieces[index].target {
            case .slot(let slot), .shared(let slot): UInt16(slot)
            default: 0
            }
        }
        if case .routedAgain = batch.pieces[part.pieces[0]].target { request.isRoutedAgain = true }
        if part.hasScriptTexts { request.context.scriptTexts = batch.scripts.map(\.text) }
        client.noteVisit(on: part.link)
        if part.link != .loopback, !request.isRelayed {
            node.cluster.routing.forwardedRequests.add(1, ordering: .relaxed)
        }
        post(.request(request), id: client.id, on: part.link)
    }

    private func failAsDown(_ index: Int, of batch: RemoteBatch) {
        node.cluster.routing.clusterDownErrors.add(1, ordering: .relaxed)
        batch.fail(index, with: .clusterDown)
    }

    private func giveUp(_ batch: RemoteBatch) {
        if case .relay(let peer) = batch.purpose {
            return batch.failWhole(with: .built("ERR this node has no link with node \(peer)"))
        }
        if batch.context.consistency == .quorum { return batch.failPending(with: .noQuorumInRegion) }
        while let index = batch.firstPending { failAsDown(index, of: batch) }
    }

    // MARK: Answers

    public func receive(_ message: ForwardedMessage, on link: LinkEnd, now: MonotonicTime) {
        guard routes.isOpen(link) else { return }
        switch message.content {
        case .versions(let versions):
            routes.receive(versions, ofHandover: message.id, now: now)
            adoptRoutes(now: now)
        case .caughtUp:
            routes.finishHandover(message.id, now: now)
            adoptRoutes(now: now)
        case .stillBehind:
            routes.timeOutHandover(message.id, now: now)
            adoptRoutes(now: now)
        case .invalidate(var keys):
            guard let remote = clients[message.id]?.remote else { return }
            if remote.broadcast != nil { keys?.removeAll { link == .loopback || !isRead($0, on: link) } }
            if keys?.isEmpty != true { report(.invalidated(keys: keys), of: remote) }
        case .trackingEnded:
            guard let client = clients[message.id] else { return }
            report(.invalidated(keys: nil), of: client.remote)
            client.subscribed.removeAll { $0 == link }
            renewSubscriptions()
        case .blocked(let timeoutMilliseconds, let body):
            guard let client = clients[message.id], let batch = client.batch, batch.mayBlock,
                let place = client.parts.firstIndex(where: { $0.link == link })
            else { return }
            if !client.parts[place].isCancelled { client.parts[place].deadline = .distantFuture }
            if !body.isEmpty { batch.replaceCommand(with: body) }
            batch.refusedSince = nil
            client.roundDeadline = nil
            report(.blocked(timeoutMilliseconds: timeoutMilliseconds), of: client.remote)
        case .reply(let reply):
            if let client = clients[message.id] {
                client.overdue.removeAll { $0 == link }
                follow(reply, on: link, client, now: now)
            }
            guard reply.ending == .stopping, link != .loopback else { return }
            routes.noteStopping(link.node, now: now)
            adoptRoutes(now: now)
        case .stopped:
            if routes.faults.contains(.omitsEndOfForwarding) { return }
            routes.noteStopping(link.node, now: now)
            for client in sortedClients(where: { $0.visited.contains(link) }) {
                follow(ForwardedReply(.stopping), on: link, client, now: now)
            }
            adoptRoutes(now: now)
        case .request, .cancel, .release, .subscribe, .askVersions, .awaitVersions: break
        }
    }

    private func follow(_ reply: ForwardedReply, on link: LinkEnd, _ client: ForwardingClient, now: MonotonicTime) {
        guard let batch = client.batch, let place = client.parts.firstIndex(where: { $0.link == link }) else { return }
        if reply.ending == .needsScripts, !exchange(&client.parts[place].hasScriptTexts, with: true) {
            return send(client.parts[place], of: batch, client)
        }
        let part = client.parts.remove(at: place)
        switch (reply.ending, batch.purpose) {
        case (_, .subscription): batch.answer(part.pieces[0], with: .empty)
        case (.lost, .relay):
            batch.failWhole(
                with: .built("ERR node \(link.node) did not answer, so the command may or may not have run"))
        case (_, .relay)
        where reply.ending == .overflowed || batch.replyBytes + reply.replies.count > HostedSession.relayedReplyBytesMax:
            batch.failWhole(with: .fixed("ERR the reply is too large to relay: connect to that node"))
        case (.lost, _): lose(part, of: batch, client, now: now)
        case (.overflowed, _): batch.noteOverflow(of: part.pieces)
        case (.finished, _), (.stopping, _), (.needsScripts, _):
            let count = takeReplies(reply, for: part, of: batch, client)
            if count > 0 { batch.refusedSince = client.mustRepeatRound ? now : nil }
            if count == 0, !part.isCancelled { repeatRound(of: batch, client, now: now) }
            // This node's own part has no deadline. If it has used up all the time, the other pieces start afresh.
            if link == .loopback, now >= client.roundDeadline ?? now {
                client.roundDeadline = nil
            }
        }
        guard client.parts.isEmpty else { return }
        // After a refusal, wait before the next round: the home knows of a change that this node has yet to learn.
        let isRefused = batch.refusedSince != nil && batch.interruption == nil
        if isRefused { wait(client, now: now) } else { report(.roundEnded, of: client.remote) }
    }

    /// Gives the home's replies to their pieces, and notes the partitions written. Returns the number of pieces that
    /// have run.
    private func takeReplies(
        _ reply: ForwardedReply, for part: ForwardingClient.Part, of batch: RemoteBatch, _ client: ForwardingClient
    ) -> Int {
        let count = batch.answer(part.pieces, withCounted: reply.replies, on: node)
        if batch.mayBlock { batch.restitution = reply.restitution }
        batch.scriptCalls += reply.scriptCalls
        var written = PartitionSet()
        for index in part.pieces[..<count] {
            let piece = batch.pieces[index]
            if piece.mayWrite {
                written.formUnion(piece.partition.map { PartitionSet($0) } ?? part.extent.scope ?? written)
            }
            if case .routedAgain = piece.target, piece.mayWrite { batch.tokens.written = .all }
            if case .link = piece.target, batch.mayBlock {
                client.noteConfirmed(ReplyMerge.integer(in: batch.reply(to: piece)) ?? 0, on: part.link)
            }
        }
        batch.tokens.written.formUnion(written)
        if !written.isEmpty { client.noteWrite(to: written, on: part.link) }
        if count > 0, reply.database != batch.context.database { batch.database = reply.database }
        return count
    }

    /// Handles a request whose reply is lost, so that any of its pieces may have run. Writes get UNCERTAIN. A read is
    /// sent again, unless it could then see a write that follows it in the batch; such a read gets CLUSTERDOWN.
    private func lose(
        _ part: ForwardingClient.Part, of batch: RemoteBatch, _ client: ForwardingClient, now: MonotonicTime
    ) {
        var written = PartitionSet()
        for index in part.pieces.reversed() {
            let piece = batch.pieces[index]
            if piece.watchRole != .none { client.remote.watch = nil }
            if piece.mayWrite, !routes.faults.contains(.repeatsLostWrites) {
                if let partition = piece.partition { written.insert(partition) }
                node.cluster.routing.uncertainErrors.add(1, ordering: .relaxed)
                batch.fail(index, with: .uncertainForward)
            } else if let partition = piece.partition, written.contains(partition) {
                failAsDown(index, of: batch)
            } else {
                batch.pieces[index].state = .pending
                repeatRound(of: batch, client, now: now)
            }
        }
    }

    private func repeatRound(of batch: RemoteBatch, _ client: ForwardingClient, now: MonotonicTime) {
        client.mustRepeatRound = true
        batch.refusedSince = batch.refusedSince ?? now
    }

    // MARK: Changes of the routes

    public func update(_ view: RoutingView, now: MonotonicTime) {
        routes.update(view, now: now)
        adoptRoutes(now: now)
    }

    public func linkOpened(_ link: LinkEnd, now: MonotonicTime) {
        routes.linkOpened(link, now: now)
        adoptRoutes(now: now)
    }

    public func linkClosed(_ link: LinkEnd, now: MonotonicTime) {
        routes.linkClosed(link, now: now)
        for client in sortedClients(where: { $0.visited.contains(link) }) {
            client.noteClosed(link, held: routes.lastHeld[link.node] ?? .all)
            follow(ForwardedReply(.lost), on: link, client, now: now)
        }
        adoptRoutes(now: now)
    }

    /// The matching clients, the one with the oldest batch first, so that blocked clients keep their places at the next
    /// home.
    private func sortedClients(where isIncluded: (ForwardingClient) -> Bool) -> [ForwardingClient] {
        clients.values.filter(isIncluded).sorted {
            ($0.batch?.startedAt ?? .zero, $0.id) < ($1.batch?.startedAt ?? .zero, $1.id)
        }
    }

    private func adoptRoutes(now: MonotonicTime) {
        for (link, id, question) in exchange(&routes.messages, with: []) {
            switch question {
            case .askVersions(let partitions): post(.askVersions(partitions), id: id, on: link)
            case .awaitVersions(let versions): post(.awaitVersions(versions), id: id, on: link)
            }
        }
        renewSubscriptions()
        if routes.isHandingOver || !waiting.isEmpty { nextTick = min(nextTick, now) }
    }

    /// Advances the handovers, expires overdue requests and retries the waiting clients. `isBusyHere` means that a
    /// script which this loop admitted without forwarding is still running; a handover away from this node waits for
    /// it.
    public func tick(now: MonotonicTime, isBusyHere: Bool) {
        guard now >= nextTick else { return }
        routes.advanceHandovers(now: now) { link, partitions in
            let users = sortedClients { $0.uses(link, for: partitions) }
            for client in users where client.batch?.mayBlock == true { cancelWait(of: client.remote, now: now) }
            if routes.view[link.node]?.isFailing == true { withdraw(users, from: link, now: now) }
            return !users.isEmpty || link == .loopback && isBusyHere
        }
        if now >= nextDeadline { expire(now: now) }
        for client in exchange(&waiting, with: []) { report(.roundEnded, of: client.remote) }
        adoptRoutes(now: now)
        nextTick = routes.isHandingOver ? now + Self.retryMilliseconds : nextDeadline
    }

    /// Cancels the clients' requests at a failing home. The commands that have not started there then run at the next
    /// home, without an error.
    private func withdraw(_ users: [ForwardingClient], from link: LinkEnd, now: MonotonicTime) {
        for client in users {
            guard let place = client.parts.firstIndex(where: { $0.link == link }) else { continue }
            probe("a request is withdrawn from a failing home")
            cancel(place, of: client, deadline: now + Self.withdrawalMillisecondsMax)
        }
    }

    private func expire(now: MonotonicTime) {
        nextDeadline = .distantFuture
        for client in sortedClients(where: { !$0.parts.isEmpty }) {
            while let place = client.parts.firstIndex(where: { $0.deadline <= now }) {
                probe("a home misses the deadline of a request")
                let link = client.parts[place].link
                cancel(place, of: client, deadline: .distantFuture)
                client.overdue.append(link)
                follow(ForwardedReply(.lost), on: link, client, now: now)
            }
            for part in client.parts {
                nextDeadline = min(nextDeadline, part.deadline)
            }
        }
    }
}

extension CommandError {
    fileprivate static let noQuorumInRegion = CommandError.fixed(
        "NOQUORUM No copy of the key in this region is in reach; nothing was changed. See A2.PEERS and A2.PLACEMENT")
}
