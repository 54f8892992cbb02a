/// One thread, one epoll, and the connections it owns.
///
/// A turn (one iteration) reads every ready socket, executes what arrived, and only then sends the replies. A turn's
/// work thus shares warm caches, and no client waits for another client's send. Between turns the loop runs slices of
/// scans and of its partitions' background work. Nothing here may block, except for the log sync that its clients are
/// waiting for; see `LogPump`.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2PeerWire
import A2RESP
import A2Remote
import A2Strong
import A2Uring
import Synchronization

final class EventLoop {
    let index: Int
    let shared: ProcessState
    /// Nil where nothing is kept on disk.
    let pump: LogPump?
    let node: Node
    let poller: Poller
    var executor: Executor<PartitionLocks>
    let scheduler: Scheduler
    var connections = ConnectionTable()
    let batch = Batch()
    /// A client's reply waits for the others of its batch, so a batch is small.
    let transfers = TransferBatch(capacity: 64)
    let counters: LoopCounters
    var limits: ConnectionLimits
    var parserLimits: ParserLimits

    /// Only the first loop has listeners.
    var acceptor: Acceptor
    let remote: RemoteSession
    let homes: HomeDestination
    let keyspaces: KeyspaceDestination
    let source: SourceDestination
    let spread: PlacementFollower
    let links: DirectLinkTable
    let hosted: HostedClients
    /// Only the first loop has it.
    let catalog: CatalogDriver?
    /// Until then, a turn skips all of the above.
    var usesOtherNodes = false
    var monitors: MonitorFeed
    var blocked = BlockedClients()
    var subscribers: Subscribers
    var hasClientOverSoftLimit = false
    /// Replies are sent only once everything that they may reveal is durable. Updated once per turn.
    var syncsBeforeReply = false
    /// The log or the tier cannot accept this turn's writes, or they are throttled.
    var holdsWrites = false
    let hasTier: Bool
    /// The end of the pause of `WriteThrottle` that this loop has seen.
    private var throttledUntilMilliseconds = Int64.max
    var reservations = Reservations()
    var isStopping = false
    var upkeep: Upkeep
    var census = ClientCensus()
    var eviction: ClientEviction
    var sentinels = SentinelWatch()
    var warnings: ClientWarnings
    /// Clients in a TLS handshake whose sockets have new events.
    var dueHandshakes: [ClientAddress] = []
    var logins: LoginPool
    /// Clients whose protocol has timeouts of its own. Closed ones are removed at the next tick.
    var timedClients: [ClientAddress] = []
    /// The generation of the users when the loop last updated its sessions' permissions.
    var usersGeneration: UInt64 = 0
    /// The node's loading state at the last tick.
    var wasLoading = true

    /// The longest time for which sockets are not polled.
    private static let disregardMillisecondsMax = 2
    static let mailboxToken = UInt64.max

    init(index: Int, shared: ProcessState, pump: LogPump? = nil, listeners: [Int32])
        throws(SystemError)
    {
        self.index = index
        self.shared = shared
        self.pump = pump
        acceptor = Acceptor(shared, loopIndex: index, listeners: listeners)
        monitors = MonitorFeed(shared)
        eviction = ClientEviction(shared, loopIndex: index)
        subscribers = Subscribers(shared.node.listeners.channels, loopIndex: index)
        upkeep = Upkeep(loopIndex: index, loopCount: shared.mailboxes.count)
        logins = LoginPool(loopCount: shared.mailboxes.count)
        warnings = ClientWarnings(shared.logger)
        node = shared.node
        hasTier = shared.node.memory.hasTier
        counters = shared.counters[index]
        limits = shared.limits
        parserLimits = ParserLimits(bulkBytesMax: limits.bulkBytesMax)
        scheduler = Scheduler(counters)
        let lease = node.backlog.log.map(\.leaseMilliseconds).flatMap { $0 < .max ? $0 : nil }
        keyspaces = KeyspaceDestination(
            node: node, loop: index, leaseMilliseconds: lease ?? SystemClock.wallMilliseconds)
        homes = HomeDestination(node: node)
        source = SourceDestination(node: node)
        remote = RemoteSession(
            node: node, destinations: [homes, keyspaces, source], statistics: node.statistics.loops[index],
            random: SeededRandom(seed: Entropy.seed))
        remote.defaultConsistency = limits.consistency
        spread = PlacementFollower(node, homes: homes, loopIndex: index)
        links = DirectLinkTable(for: .commands(loop: index), peerThread: shared.peers, logger: shared.logger)
        hosted = HostedClients(node)
        catalog = index == 0 ? CatalogDriver(shared) : nil
        poller = try Poller(capacity: 512)
        executor = Executor(
            node: node, locking: shared.locks, statistics: node.statistics.loops[index],
            random: SeededRandom(seed: Entropy.seed))
        executor.longScripts = .handOver
        executor.context.pointee.quotas.attempt = .first
        try poller.add(shared.mailboxes[index].wakeUp.descriptor, token: Self.mailboxToken, for: .read)
        try acceptor.watch(poller)
    }

    @inline(__always)
    var steadyMilliseconds: Int64 { scheduler.nowMilliseconds }

    /// Runs until a stop is requested and all pending replies have been sent.
    func run() {
        readClock()
        if index == 0 { executor.loadUsers() }
        while true {
            let count = awaitEvents()
            readClock()
            lookAtLog()
            if throttledUntilMilliseconds <= steadyMilliseconds { endThrottling() }
            if spread.beginTurn() { adoptPlacement() }
            // Send the replies that another thread's sync has made durable, before this turn writes more.
            if !scheduler.awaitingSync.isEmpty { sendSyncedReplies() }
            LoopCounters.bump(counters.turns, 1)
            // Clear this after incrementing the turn count, because the watchdog reads them in the opposite order.
            if counters.isAtDisk.load(ordering: .relaxed) { counters.isAtDisk.store(false, ordering: .releasing) }
            if count > 1, let transfers {
                takeEvents(count: count, in: transfers)
            } else {
                for position in 0..<count { take(poller[position]) }
            }
            if usesOtherNodes { receiveFromLinks() }
            if scheduler.hasLeftovers { continueLeftovers() }
            while let connection = scheduler.takeOverdue() { review(connection, isOverdue: true) }
            deliverClientEvents()
            if limits.clientBytesMax > 0 { evictClients(changed: scheduler.ready) }
            executeReady()
            if scheduler.isAwaited(.turn) { stepWalks() }
            if usesOtherNodes || node.cluster.keyspaces.generation != 0 { stepRemote() }
            if node.clientEvents.hasEvents(for: index) {
                deliverClientEvents()
                executeReady()
            }
            ringForListeners()
            if !scheduler.pushed.isEmpty { schedulePushed() }
            if limits.clientBytesMax > 0 { flushAndEvict() } else { flushScheduled() }
            shared.peers.notifier.notifyIfAsleep(node.backlog)
            if scheduler.awaitingSync.isEmpty { shared.log?.notifyIfAsleep(node.backlog) } else { syncForReplies() }
            if !scheduler.closing.isEmpty { finishClosing() }
            if !dueHandshakes.isEmpty { shakeHands() }
            if !logins.isEmpty { closeExcessLogins() }
            if steadyMilliseconds >= upkeep.nextTickMilliseconds { tick() }
            if upkeep.isBehind { upkeep.runSlice(&executor, mayEvict: takesWrites) }
            ringForListeners()
            guard isStopping else { continue }
            announceEndOfForwarding()
            if connections.count == 0, blocked.count == 0, blocked.unreached.isEmpty, isRemoteIdle { return }
        }
    }

    @inline(__always)
    private func ringForListeners() {
        shared.wakeForClientEvents(except: index)
        if node.listeners.interest.hasNews || node.quotas.hasCalls { shared.peers.wakeUp.signal() }
    }

    /// While replies wait for the disk, nothing that arrives can be answered before them. So input is left to
    /// accumulate for one turn and one sync (group commit), unless that takes long or a client must learn that the
    /// disk is full.
    private func awaitEvents() -> Int {
        let pause = waitMilliseconds
        if scheduler.awaitingSync.isEmpty || !syncsBeforeReply || pause == 0 || node.diskGate != nil {
            return poller.wait(timeoutMilliseconds: pause)
        }
        shared.mailboxes[index].wakeUp.wait(timeoutMilliseconds: min(pause, Self.disregardMillisecondsMax))
        return poller.wait(timeoutMilliseconds: 0)
    }

    /// Determines whether this turn may write, and whether its replies wait for the disk.
    @inline(__always)
    func lookAtLog() {
        let until = node.cluster.throttledUntilMilliseconds.load(ordering: .relaxed)
        holdsWrites = until > steadyMilliseconds
        if holdsWrites { throttledUntilMilliseconds = until }
        guard let log = shared.log else { return }
        if hasTier, node.memory.awaitsTier || node.memory.awaitsSettling { holdsWrites = true }
        syncsBeforeReply = log.buffer.isSynchronous.load(ordering: .relaxed)
        if log.mustHold(node.backlog, nowMilliseconds: executor.context.pointee.nowMilliseconds) { holdsWrites = true }
    }

    private func endThrottling() {
        throttledUntilMilliseconds = .max
        resumePaused()
    }

    /// The poll timeout: zero while there is work, which the tick may have left; else until the next tick or deadline.
    private var waitMilliseconds: Int {
        if scheduler.hasWork || upkeep.isBehind || !dueHandshakes.isEmpty || node.clientEvents.hasEvents(for: index) {
            return 0
        }
        let next = min(upkeep.nextTickMilliseconds, scheduler.nextDeadlineMilliseconds, throttledUntilMilliseconds)
        return max(Int((usesOtherNodes ? min(next, nextRemoteMilliseconds) : next) - steadyMilliseconds), 0)
    }

    @inline(__always)
    func readClock() {
        let now = SystemClock.wallMilliseconds
        let context = executor.context
        context.pointee.nowMilliseconds = now
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: now / 1000)
        scheduler.nowMilliseconds = SystemClock.monotonicMilliseconds
    }

    private func takeEvents(count: Int, in transfers: TransferBatch) {
        for position in 0..<count where !addReceive(for: poller[position], to: transfers) {
            // The event may close a connection of the batch, or move its buffer.
            finishReceives(transfers)
            take(poller[position])
        }
        finishReceives(transfers)
    }

    @inline(__always)
    private func take(_ event: PollEvent) {
        if event.token >= DirectLinkTable.firstToken {
            if event.token < SourceDestination.firstToken { return links.note(event) }
            if event.token < Acceptor.firstToken { return source.note(event) }
            if event.token == Self.mailboxToken { return readMailbox() }
            return acceptor.accept(event.token, poller) { adopt($0, $1) }
        }
        guard let slot = connections.slot(of: event.token), let connection = connections[slot] else { return }
        if event.isClosed {
            connection.pointee.peerHasClosed = true
            abandonWait(connection)
        }
        if connection.pointee.handshake != nil { return dueHandshakes.append(connection.session.pointee.place) }
        if event.isReadable { receive(connection) }
        if event.isWritable, connection.output.pointee.hasOutput { scheduler.schedule(connection) }
    }

    /// Continues the connections whose work did not fit into an earlier turn.
    private func continueLeftovers() {
        let (drained, unread, unsent) = scheduler.takeLeftovers()
        for connection in drained.compactMap({ connections[$0] }) {
            if remote.resume(connection.session.pointee.id, now: steadyMilliseconds) {
                scheduler.makeReady(connection)
            } else {
                scheduler.closeLater(connection)
            }
        }
        for connection in unread.compactMap({ connections[$0] }) where connection.pointee.mayHaveInput {
            receive(connection)
        }
        for connection in unsent.compactMap({ connections[$0] }) { scheduler.schedule(connection) }
    }

    /// Executes the complete requests on every ready connection.
    @inline(__always)
    func executeReady() {
        scheduler.takeReady { slot in
            guard let connection = connections[slot] else { return }
            connection.pointee.isReady = false
            if connection.pointee.isAwaitingSync {
                connection.pointee.runsOnceSent = true
            } else {
                execute(connection)
            }
        }
    }

    @inline(__always)
    func execute(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let framesBefore = executor.context.pointee.framesWritten
        if connection.pointee.clientProtocol == nil {
            batch.execute(connection, self)
            if remote.isBatchOpen { sendBatch(of: connection) }
        } else if let work = connection.pointee.clientProtocol?.work {
            execute(work, connection)
        }
        connection.pointee.quorum?.endRun()
        if hasTier { updateColdReads(of: connection) }
        noteSpending(connection)
        // One of the commands may have set the fsync policy to `always`.
        if let log = shared.log { syncsBeforeReply = log.buffer.isSynchronous.load(ordering: .relaxed) }
        // On a full disk there are no local writes, and readers must not wait for peers' frames to become durable.
        if executor.context.pointee.framesWritten != framesBefore || syncsBeforeReply && node.diskGate == nil {
            connection.pointee.replyPosition = node.backlog.end
        }
        if connection.output.pointee.hasOutput || connection.pointee.closesAfterReply
            || connection.pointee.hasEnded
        {
            scheduler.schedule(connection)
        }
        if connection.pointee.isInLoginPool { logins.update(connection) }
        connection.pointee.countMemory(on: node)
    }

    func attach(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connections.insert(connection)
        connection.session.pointee.place = ClientAddress(
            loop: index, slot: connection.slot, client: connection.session.pointee.id)
        limitReplies(of: connection)
    }

    func adopt(_ descriptor: Int32, _ client: UInt64, as user: User? = nil) {
        Socket.setNoDelay(descriptor)
        if Socket.peerIsLoopback(descriptor) { Socket.expectNoCongestion(descriptor) }
        if limits.keepAliveSeconds > 0 { Socket.setKeepAlive(descriptor, seconds: limits.keepAliveSeconds) }
        let address = Socket.peerAddress(descriptor)
        var session = Session(id: client, isAuthenticated: false)
        let localAddress = Socket.localAddress(descriptor)
        // A Unix socket has port 0, as every port that is not configured has.
        func isOn(_ port: Int) -> Bool { port != 0 && localAddress.hasSuffix(":\(port)") }
        let isSentinel = isOn(limits.sentinelPort)
        if isSentinel { session.user = node.users.observer } else { session.begin(on: node) }
        if let user { session.logIn(as: user, on: node) }
        session.address = Array(address.utf8)
        session.localAddress = localAddress
        let connection = UnsafeMutablePointer(
            allocating: ClientConnection(
                descriptor: descriptor, session: session, address: address,
                localAddress: localAddress,
                nowMilliseconds: steadyMilliseconds))
        attach(connection)
        let place = connection.session.pointee.place
        if isSentinel {
            connection.pointee.sentinel = SentinelClient(node, connection)
        }
        let speaksHTTP = isOn(limits.httpPort)
        if speaksHTTP {
            connection.pointee.speak(
                HTTPProtocol(connection.session, shared, servesCommands: limits.servesHTTPCommands))
            timedClients.append(place)
        }
        let speaksGRPC = isOn(limits.grpcPort)
        if speaksGRPC {
            connection.pointee.speak(GRPCConnection(connection, shared: shared, scheduler: scheduler))
            timedClients.append(place)
        }
        if speaksHTTP && limits.encryptsHTTP || speaksGRPC && limits.encryptsGRPC
            || isSentinel && limits.encryptsSentinel || isOn(limits.tlsPort)
        {
            connection.pointee.handshake = .awaitsFirstBytes
        }
        logins.add(connection)
        node.listeners.tracking.addresses.withLock { $0[client] = place }
        counters.clients.store(connections.socketCount, ordering: .relaxed)
        do {
            try poller.add(descriptor, token: ConnectionTable.token(slot: place.slot, client: client))
        } catch {
            close(place.slot)
        }
    }

    /// Closes a connection, and removes its watches and its entries in the loop's lists.
    func close(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        if let client = connection.pointee.hosted { hosted.noteClosed(client) }
        connection.pointee.clientProtocol?.close()
        if connection.pointee.isInLoginPool { logins.remove(connection) }
        stopListening(connection)
        if case .keys(let waiter) = connection.pointee.suspension { withdraw(waiter) }
        let client = connection.session.pointee.id
        remote.forget(client, now: steadyMilliseconds)
        node.listeners.tracking.addresses.withLock { $0[client] = nil }
        node.memory.clientBytes.subtract(connection.pointee.countedBytes, ordering: .relaxed)
        scheduler.remove(connection)
        if connection.pointee.hasSocket {
            poller.remove(connection.pointee.descriptor)
            shared.clientCount.subtract(1, ordering: .relaxed)
        }
        connections.remove(slot)
        counters.clients.store(connections.socketCount, ordering: .relaxed)
    }
}
