/// One thread, one epoll, and the connections it owns.
///
/// A turn (one iteration) reads every ready socket, executes what arrived, and only then sends the replies. A turn's
/// work thus shares warm caches, and no client waits for another client's send. Between turns the loop runs slices of
/// scans and of its partitions' background work. The loop waits for the disk only in a log sync that its clients are
/// waiting for (see `LogPump`), and when a command needs a value from the tier that was not fetched in advance.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2Remote
import A2Strong
import A2Uring
import Synchronization

final class EventLoop {
    let index: Int
    let shared: ProcessState
    let node: Node
    let poller: Poller
    var executor: Executor
    let scheduler: Scheduler
    let connections: ConnectionTable
    let sockets: ClientSockets
    let routing: LoopRouting
    let batch = Batch()
    let counters: LoopCounters
    var limits: ConnectionLimits
    var parserLimits: ParserLimits

    /// Only the first loop has listeners.
    var acceptor: Acceptor
    var monitors: MonitorFeed
    var blocked = BlockedClients()
    var subscribers: Subscribers
    var caches: ClientCaches
    /// Client writes wait in this turn, because of the log, the tier, `WriteThrottle` or memory pressure.
    var holdsWrites = false
    /// Whether memory pressure is the only reason for `holdsWrites`. Eviction then continues.
    private var awaitsOnlyMemory = false
    let hasTier: Bool
    /// The end of the `WriteThrottle` pause that this loop last saw; `.distantFuture` if there is none.
    private var throttledUntil = MonotonicTime.distantFuture
    var reservations = Reservations()
    var upkeep: Upkeep
    var eviction: ClientEviction
    var sentinels = SentinelWatch()
    /// The generation of the users when the loop last updated its sessions' permissions.
    var usersGeneration: UInt64 = 0

    /// The longest time for which sockets are not polled while replies wait for the disk; see `awaitEvents`.
    private static let disregardMillisecondsMax = 2
    static let mailboxToken = UInt64.max

    init(index: Int, shared: ProcessState, pump: LogPump? = nil, listeners: [Int32])
        throws(SystemError)
    {
        self.index = index
        self.shared = shared
        sockets = ClientSockets(loopIndex: index, shared: shared, pump: pump)
        connections = sockets.connections
        scheduler = sockets.scheduler
        routing = LoopRouting(sockets)
        caches = ClientCaches(sockets, routing)
        acceptor = Acceptor(sockets, listeners: listeners)
        monitors = MonitorFeed(shared)
        eviction = ClientEviction(shared, loopIndex: index)
        subscribers = Subscribers(shared.node.listeners.channels, loopIndex: index)
        upkeep = Upkeep(loopIndex: index, loopCount: shared.mailboxes.count)
        node = shared.node
        hasTier = shared.node.memory.hasTier
        counters = shared.counters[index]
        limits = shared.limits
        parserLimits = ParserLimits(bulkBytesMax: limits.bulkBytesMax)
        poller = try Poller(capacity: 512)
        executor = Executor(
            node: node, locking: shared.locks, statistics: node.statistics.loops[index],
            random: SeededRandom(seed: Entropy.seed))
        executor.longScripts = .handOver
        executor.roomRequest = .available
        executor.context.pointee.quotas.attempt = .first
        try poller.add(shared.mailboxes[index].wakeUp.descriptor, token: Self.mailboxToken, for: .read)
        try acceptor.watch(poller)
    }

    @inline(__always)
    var monotonicTime: MonotonicTime { scheduler.now }
    @inline(__always)
    var spread: PlacementFollower { routing.spread }

    /// Runs until a stop is requested and all pending replies have been sent.
    func run() {
        readClock()
        if index == 0 { executor.loadUsers() }
        while true {
            let count = awaitEvents()
            readClock()
            scheduler.waits.beginTurn()
            lookAtLog()
            if throttledUntil <= monotonicTime { endThrottling() }
            if spread.beginTurn() { adoptPlacement() }
            // Send the replies that another thread's sync has made durable, before this turn writes more.
            if !scheduler.awaitingSync.isEmpty { sockets.sendSyncedReplies() }
            LoopCounters.bump(counters.turns, 1)
            // Clear this after incrementing the turn count, because the watchdog reads them in the opposite order.
            if counters.isAtDisk.load(ordering: .relaxed) { counters.isAtDisk.store(false, ordering: .releasing) }
            if count > 1, let transfers = sockets.transfers {
                takeEvents(count: count, in: transfers)
            } else {
                for position in 0..<count { take(poller[position]) }
            }
            if routing.isInUse { receiveFromLinks() }
            if scheduler.hasLeftovers { continueLeftovers() }
            while let connection = scheduler.takeOverdue() { review(connection, isOverdue: true) }
            deliverClientEvents()
            if limits.clientBytesMax > 0 { evictClients(changed: scheduler.ready) }
            executeReady()
            if !sockets.strangers.isEmpty { serveStrangers() }
            if scheduler.isAwaited(.turn) { stepWalks() }
            if routing.isInUse || node.cluster.keyspaces.generation != 0 { stepRemote() }
            if node.clientEvents.hasEvents(for: index) {
                deliverClientEvents()
                executeReady()
            }
            ringForListeners()
            if !scheduler.pushed.isEmpty { sockets.schedulePushed() }
            if limits.clientBytesMax > 0 { flushAndEvict() } else { sockets.flushScheduled() }
            shared.peers.notifier.notifyIfAsleep(node.backlog)
            if scheduler.awaitingSync.isEmpty {
                shared.log?.notifyIfAsleep(node.backlog)
            } else {
                sockets.syncForReplies()
            }
            scheduler.waits.endTurn()
            if !scheduler.closing.isEmpty { finishClosing() }
            if !sockets.logins.isEmpty { sockets.closeExcessLogins() }
            if !scheduler.closing.isEmpty { finishClosing() }
            if monotonicTime >= upkeep.nextTick { tick() }
            if !sockets.uploads.isEmpty { sockets.continueUploads() }
            if upkeep.isBehind { upkeep.runSlice(&executor, mayEvict: mayEvict) }
            ringForListeners()
            guard scheduler.isStopping else { continue }
            announceEndOfForwarding()
            if connections.count == 0, blocked.count == 0, blocked.unreached.isEmpty, routing.isIdle { return }
        }
    }

    @inline(__always)
    private func ringForListeners() {
        shared.wakeForClientEvents(except: index)
        if node.listeners.interest.hasNews || node.quotas.hasCalls { shared.peers.wakeUp.signal() }
    }

    /// Waits for events, and returns their number. While replies wait for the disk, nothing that arrives can be
    /// answered before them. So input is left to accumulate for one turn and one sync (group commit), unless that takes
    /// long or a client must learn that the disk is full.
    private func awaitEvents() -> Int {
        let pause = waitMilliseconds
        scheduler.waits.beginSleep(milliseconds: pause)
        if scheduler.awaitingSync.isEmpty || !sockets.syncsBeforeReply || pause == 0 || node.diskGate != nil {
            let count = poller.wait(timeoutMilliseconds: pause)
            // A process that was stopped returns without its events, whose delay belongs to this turn.
            return count == 0 && scheduler.waits.hasOverslept ? poller.wait(timeoutMilliseconds: 0) : count
        }
        shared.mailboxes[index].wakeUp.wait(timeoutMilliseconds: min(pause, Self.disregardMillisecondsMax))
        return poller.wait(timeoutMilliseconds: 0)
    }

    /// Determines whether this turn may write, and whether its replies wait for the disk.
    @inline(__always)
    func lookAtLog() {
        let until = MonotonicTime(milliseconds: node.cluster.throttledUntilMilliseconds.load(ordering: .relaxed))
        holdsWrites = until > monotonicTime
        if holdsWrites { throttledUntil = until }
        if let log = shared.log {
            if hasTier, node.memory.awaitsTier || node.memory.awaitsSettling { holdsWrites = true }
            sockets.syncsBeforeReply = log.buffer.isSynchronous.load(ordering: .relaxed)
            if log.mustHold(node.backlog, nowMilliseconds: executor.context.pointee.nowMilliseconds) {
                holdsWrites = true
            }
        }
        awaitsOnlyMemory = !holdsWrites && node.memory.pressure == .holding
        if awaitsOnlyMemory { holdsWrites = true }
    }

    private var mayEvict: Bool { takesWrites || awaitsOnlyMemory && shared.pause(monotonicTime) == .off }

    /// Why a command was not admitted at once.
    var causeOfHold: WaitCause {
        if shared.pause(monotonicTime) != .off { return .pause }
        if holdsWrites { return throttledUntil == .distantFuture && !awaitsOnlyMemory ? .disk : .throttle }
        return reservations.isEmpty ? .held : .script
    }

    private func endThrottling() {
        throttledUntil = .distantFuture
        resumePaused()
    }

    /// The poll timeout: zero while there is work, which the tick may have left; else until the next tick or deadline.
    private var waitMilliseconds: Int {
        if scheduler.hasWork || upkeep.isBehind || node.clientEvents.hasEvents(for: index) { return 0 }
        var next = min(upkeep.nextTick, scheduler.nextDeadline, throttledUntil)
        if !sockets.strangers.isEmpty { next = min(next, sockets.strangers.due) }
        return max(Int((routing.isInUse ? min(next, routing.nextDue) : next) - monotonicTime), 0)
    }

    @inline(__always)
    func readClock() {
        let monotonic = SystemClock.monotonicTime
        let now = SystemClock.wallMilliseconds(after: monotonic)
        let context = executor.context
        context.pointee.nowMilliseconds = now
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: now / 1000)
        scheduler.now = monotonic
    }

    private func takeEvents(count: Int, in transfers: TransferBatch) {
        for position in 0..<count where !sockets.addReceive(for: poller[position], to: transfers) {
            // Finish the batched reads first, because the event may close one of their connections, or move its buffer.
            finishReceives(transfers)
            take(poller[position])
        }
        finishReceives(transfers)
    }

    private func finishReceives(_ transfers: TransferBatch) {
        transfers.run { slot, result in
            if let connection = connections[slot] { receive(connection, firstResult: result) }
        }
    }

    @inline(__always)
    func receive(_ connection: UnsafeMutablePointer<ClientConnection>, firstResult: Int? = nil) {
        // A blocked client whose input has ended stops waiting: its event may never happen, and it would not read the
        // reply.
        if !sockets.receive(connection, firstResult: firstResult) { abandonWait(connection) }
    }

    @inline(__always)
    private func take(_ event: PollEvent) {
        if event.token >= DirectLinkTable.firstToken {
            if event.token < SourceDestination.firstToken { return routing.links.note(event) }
            if event.token < Acceptor.firstToken { return routing.source.note(event) }
            if event.token == Self.mailboxToken { return readMailbox() }
            return acceptor.accept(event.token, poller) { sockets.adopt($0, $1, isInReserve: $2, poller) }
        }
        guard let slot = connections.slot(of: event.token), let connection = connections[slot] else { return }
        if event.isClosed {
            connection.pointee.peerHasClosed = true
            abandonWait(connection)
        }
        if connection.pointee.handshake != nil { return sockets.postpone(connection) }
        if event.isReadable { receive(connection) }
        if event.isWritable, connection.output.pointee.hasOutput { scheduler.schedule(connection) }
    }

    /// Continues the connections whose work did not fit into an earlier turn.
    private func continueLeftovers() {
        let (drained, unread, unsent) = scheduler.takeLeftovers()
        for connection in drained.compactMap({ connections[$0] }) {
            if routing.remote.resume(connection.session.pointee.id, now: monotonicTime) {
                scheduler.makeReady(connection)
            } else {
                scheduler.closeLater(connection)
            }
        }
        for connection in unread.compactMap({ connections[$0] }) {
            if connection.pointee.hasYielded { scheduler.makeReady(connection) }
            if connection.pointee.mayHaveInput { receive(connection) }
        }
        for connection in unsent.compactMap({ connections[$0] }) { scheduler.schedule(connection) }
    }

    /// Executes the complete requests of the ready connections, but postpones a connection that awaits a sync or is in
    /// the login pool. It stops early if the clients use too much memory, so that replies are sent before the remaining
    /// connections run.
    @inline(__always)
    func executeReady() {
        scheduler.takeReady { slot in
            guard let connection = connections[slot] else { return true }
            connection.pointee.isReady = false
            if connection.pointee.isAwaitingSync {
                connection.pointee.runsOnceSent = true
            } else if connection.pointee.isInLoginPool {
                sockets.postpone(connection)
            } else {
                execute(connection)
            }
            return connection.pointee.countedBytes == 0 || !node.memory.areClientsOverLimit
        }
    }

    /// Gives the clients that have not logged in their slice of the turn.
    @inline(never)
    private func serveStrangers() {
        guard let start = sockets.strangers.beginSlice() else { return }
        while let client = sockets.strangers.next(inSliceFrom: start) {
            guard let connection = connections[client] else { continue }
            connection.pointee.isPostponed = false
            if scheduler.isClosing(connection) { continue }
            if connection.pointee.handshake != nil {
                sockets.shakeHands(connection)
            } else if case .walk(let walk, let command) = connection.pointee.suspension {
                continueWalk(walk, of: command, connection, inSliceOfStrangers: true)
            } else if connection.pointee.isAwaitingSync {
                connection.pointee.runsOnceSent = true
            } else {
                connection.pointee.strangerStage = .answered
                execute(connection)
                scheduler.continueReading(connection)
            }
        }
    }

    @inline(__always)
    func execute(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let framesBefore = executor.context.pointee.framesWritten
        if connection.pointee.clientProtocol == nil {
            batch.execute(connection, self)
            if routing.remote.isBatchOpen { routing.sendBatch(of: connection) }
        } else if let work = connection.pointee.clientProtocol?.work {
            execute(work, connection)
        }
        connection.pointee.quorum?.endRun()
        if hasTier { updateColdReads(of: connection) }
        noteSpending(connection)
        // One of the commands may have set the fsync policy to `always`.
        if let log = shared.log { sockets.syncsBeforeReply = log.buffer.isSynchronous.load(ordering: .relaxed) }
        if executor.context.pointee.framesWritten != framesBefore || sockets.readsAwaitDisk(connection) {
            connection.pointee.replyPosition = node.backlog.end
        }
        if connection.output.pointee.hasOutput || connection.pointee.closesAfterReply
            || connection.pointee.hasEnded
        {
            scheduler.schedule(connection)
        }
        if connection.pointee.isInLoginPool { sockets.logins.update(connection) }
        connection.pointee.countMemory(on: node)
    }

    /// Closes this loop's clients as `maxmemory-clients` demands. `changed` are the slots whose memory may have grown.
    func evictClients(changed: some Sequence<Int>) {
        for slot in changed { eviction.charge(slot, connections[slot]) }
        while let (slot, bytes) = eviction.nextVictim(among: connections, bytesMax: limits.clientBytesMax),
            let connection = connections[slot]
        {
            sockets.warnings.noteClosed(connection, "it uses the most memory", bytes: bytes, limit: .maxmemoryClients)
            LoopCounters.bump(counters.clientsEvicted, 1)
            close(slot)
            eviction.charge(slot, nil)
        }
    }

    /// Sends the turn's replies before it evicts clients, because output that a socket has accepted no longer counts.
    func flushAndEvict() {
        let sending = scheduler.scheduled
        sockets.flushScheduled()
        evictClients(changed: sending)
    }

    /// Closes the connections that were marked for it in this turn.
    func finishClosing() {
        for slot in scheduler.takeClosing() { close(slot) }
    }

    /// Closes a connection, and removes its watches and its entries in the loop's lists.
    func close(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        if let client = connection.pointee.hosted { routing.hosted.noteClosed(client) }
        connection.pointee.clientProtocol?.close()
        stopListening(connection)
        if case .keys(let waiter) = connection.pointee.suspension { withdraw(waiter) }
        routing.remote.forget(connection.session.pointee.id, now: monotonicTime)
        sockets.remove(connection, poller)
    }
}
