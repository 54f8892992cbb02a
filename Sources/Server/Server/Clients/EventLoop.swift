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
import A2NodeState
import A2OS
import A2RESP
import Synchronization

final class EventLoop {
    let index: Int
    let shared: ProcessState
    /// Nil where nothing is kept on disk.
    let pump: LogPump?
    let node: Node
    let poller: Poller
    var executor: Executor<PartitionLocks>
    /// The monotonic clock, read once per turn, for all timeouts. Stamps and expiry use the executor's wall clock.
    private(set) var steadyMilliseconds: Int64 = 0
    var connections = ConnectionTable()
    let batch = Batch()
    let counters: LoopCounters
    var limits: ConnectionLimits
    var parserLimits: ParserLimits

    /// Only the first loop has listeners.
    var acceptor: Acceptor
    let spread: SpreadClients
    let strong: StrongClients
    /// Slots with input to execute, and slots with output to send, in this turn.
    var ready: [Int] = []
    var scheduled: [Int] = []
    /// Slots whose socket may hold more than this turn's share.
    var unread: [Int] = []
    /// Slots with requests that waited until the replies before them were sent.
    var rested: [Int] = []
    /// Slots with output that the socket would take.
    var unsent: [Int] = []
    /// Slots with a scan in progress, and slots suspended for another reason that the tick checks.
    var walking: [Int] = []
    /// All scans in progress need to write, and writes are currently held.
    var walksWait = false
    var suspended: [Int] = []
    /// The earliest deadline of the suspended connections. It may be stale if that connection has gone.
    var nextDeadlineMilliseconds = Int64.max
    var monitors: MonitorFeed
    var blocked = BlockedClients()
    var subscribers: Subscribers
    /// Slots with push messages that have not been written to their socket yet.
    var pushed: [Int] = []
    var hasClientOverSoftLimit = false
    /// Slots with replies that wait for the disk.
    var awaitingSync: [Int] = []
    /// Replies are sent only once everything that they may reveal is durable. Updated once per turn.
    var syncsBeforeReply = false
    /// The log cannot accept this turn's writes.
    var holdsWrites = false
    var reservations = Reservations()
    /// Slots to close at the end of the turn.
    var closing: [Int] = []
    var isStopping = false
    var upkeep: Upkeep
    var census = ClientCensus()
    var eviction = ClientEviction()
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
        strong = StrongClients(shared, loopIndex: index)
        spread = SpreadClients(shared, loopIndex: index)
        subscribers = Subscribers(shared.node.listeners.channels, loopIndex: index)
        upkeep = Upkeep(loopIndex: index, loopCount: shared.mailboxes.count)
        logins = LoginPool(loopCount: shared.mailboxes.count)
        warnings = ClientWarnings(shared.logger)
        node = shared.node
        counters = shared.counters[index]
        limits = shared.limits
        parserLimits = ParserLimits(bulkBytesMax: limits.bulkBytesMax)
        poller = try Poller(capacity: 512)
        executor = Executor(
            node: node, locking: shared.locks, statistics: node.statistics.loops[index],
            random: SeededRandom(seed: Entropy.seed))
        executor.longScripts = .handOver
        executor.context.pointee.quotas.attempt = .first
        try poller.add(shared.mailboxes[index].wakeUp.descriptor, token: Self.mailboxToken, for: .read)
        try acceptor.watch(poller)
    }

    /// Runs until a stop is requested and all pending replies have been sent.
    func run() {
        readClock()
        if index == 0 { executor.loadUsers() }
        while true {
            let count = awaitEvents()
            readClock()
            lookAtLog()
            spread.followPlacement(self)
            // Send the replies that another thread's sync has made durable, before this turn writes more.
            if !awaitingSync.isEmpty { sendSyncedReplies() }
            LoopCounters.bump(counters.turns, 1)
            // Clear this after incrementing the turn count, because the watchdog reads them in the opposite order.
            if counters.isAtDisk.load(ordering: .relaxed) { counters.isAtDisk.store(false, ordering: .releasing) }
            for position in 0..<count { take(poller[position]) }
            if !rested.isEmpty { runRested() }
            if !unread.isEmpty { receiveRest() }
            if !unsent.isEmpty { scheduleUnsent() }
            if steadyMilliseconds >= nextDeadlineMilliseconds { checkSuspended() }
            if steadyMilliseconds >= blocked.nextDeadlineMilliseconds { timeOutBlocked() }
            deliverClientEvents()
            if limits.clientBytesMax > 0 { ClientEviction.enforce(self, changed: ready) }
            executeReady()
            if !walking.isEmpty { stepWalks() }
            spread.step(self)
            strong.step(self)
            if node.clientEvents.hasEvents(for: index) {
                deliverClientEvents()
                executeReady()
            }
            ringForListeners()
            if !pushed.isEmpty { schedulePushed() }
            if limits.clientBytesMax > 0 { ClientEviction.flush(self) } else { flushScheduled() }
            shared.peers.notifier.notifyIfAsleep(node.backlog)
            if awaitingSync.isEmpty { shared.log?.notifyIfAsleep(node.backlog) } else { syncForReplies() }
            if !closing.isEmpty { finishClosing() }
            if !dueHandshakes.isEmpty { shakeHands() }
            if !logins.isEmpty { closeExcessLogins() }
            if steadyMilliseconds >= upkeep.nextTickMilliseconds { tick() }
            if upkeep.isBehind { upkeep.runSlice(&executor, mayEvict: takesWrites) }
            ringForListeners()
            if isStopping, connections.count == 0, blocked.count == 0, blocked.unreached.isEmpty, strong.isIdle,
                spread.isIdle
            {
                return
            }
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
        if awaitingSync.isEmpty || !syncsBeforeReply || pause == 0 || node.diskGate != nil {
            return poller.wait(timeoutMilliseconds: pause)
        }
        shared.mailboxes[index].wakeUp.wait(timeoutMilliseconds: min(pause, Self.disregardMillisecondsMax))
        return poller.wait(timeoutMilliseconds: 0)
    }

    /// Determines whether this turn may write, and whether its replies wait for the disk.
    @inline(__always)
    func lookAtLog() {
        guard let log = shared.log else { return }
        syncsBeforeReply = log.buffer.isSynchronous.load(ordering: .relaxed)
        holdsWrites = log.mustHold(node.backlog, nowMilliseconds: executor.context.pointee.nowMilliseconds)
    }

    /// The poll timeout: zero while there is work, which the tick may have left; else until the next tick or deadline.
    private var waitMilliseconds: Int {
        let hasWork =
            !ready.isEmpty || !rested.isEmpty || !unread.isEmpty || !unsent.isEmpty || !walking.isEmpty && !walksWait
            || upkeep.isBehind || !pushed.isEmpty || !dueHandshakes.isEmpty || node.clientEvents.hasEvents(for: index)
        if hasWork { return 0 }
        let next = min(upkeep.nextTickMilliseconds, nextDeadlineMilliseconds, blocked.nextDeadlineMilliseconds)
        let remote = min(strong.nextDeadlineMilliseconds, spread.nextDeadlineMilliseconds(now: steadyMilliseconds))
        return max(Int(min(next, remote) - steadyMilliseconds), 0)
    }

    @inline(__always)
    func readClock() {
        let now = SystemClock.wallMilliseconds
        let context = executor.context
        context.pointee.nowMilliseconds = now
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: now / 1000)
        steadyMilliseconds = SystemClock.monotonicMilliseconds
    }

    @inline(__always)
    private func take(_ event: PollEvent) {
        if event.token >= Acceptor.firstToken {
            if event.token == Self.mailboxToken { return readMailbox() }
            return acceptor.accept(event.token, poller) { adopt($0, $1) }
        }
        guard let slot = connections.slot(of: event.token), let connection = connections[slot] else { return }
        if event.isClosed {
            connection.pointee.peerHasClosed = true
            abandonWait(slot, connection)
        }
        if connection.pointee.handshake != nil { return dueHandshakes.append(connection.session.pointee.place) }
        if event.isReadable { receive(slot, connection) }
        if event.isWritable, connection.output.pointee.hasOutput { schedule(slot, connection) }
    }

    @inline(__always)
    func schedule(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        if connection.pointee.isScheduled { return }
        connection.pointee.isScheduled = true
        scheduled.append(slot)
    }

    @inline(__always)
    func makeReady(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        if connection.pointee.isReady { return }
        connection.pointee.isReady = true
        ready.append(slot)
    }

    /// Executes the complete requests on every ready connection.
    @inline(__always)
    func executeReady() {
        var position = 0
        while position < ready.count {
            let slot = ready[position]
            position += 1
            guard let connection = connections[slot] else { continue }
            connection.pointee.isReady = false
            if connection.pointee.isAwaitingSync {
                connection.pointee.runsOnceSent = true
            } else {
                execute(slot, connection)
            }
        }
        ready.removeAll(keepingCapacity: true)
    }

    @inline(__always)
    func execute(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>) {
        let framesBefore = executor.context.pointee.framesWritten
        if connection.pointee.clientProtocol == nil {
            batch.execute(slot, connection, self)
            if connection.session.pointee.strong.openKeyspace != nil { strong.send(slot, connection, self) }
            if connection.session.pointee.spread.isBatchOpen { spread.send(slot, connection, self) }
        } else {
            connection.pointee.clientProtocol?.serve(slot, connection, on: self)
        }
        connection.pointee.quorum?.endRun(connection, self)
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
            schedule(slot, connection)
        }
        if connection.pointee.isInLoginPool { logins.update(connection) }
        connection.pointee.countMemory(on: node)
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
        let slot = connections.insert(
            Connection(
                descriptor: descriptor, session: session, address: address,
                localAddress: localAddress,
                nowMilliseconds: steadyMilliseconds))
        let place = ClientAddress(loop: index, slot: slot, client: client)
        connections[slot]?.session.pointee.place = place
        if let connection = connections[slot] { limitReplies(of: connection) }
        if isSentinel, let connection = connections[slot] {
            connection.pointee.sentinel = SentinelClient(node, connection)
        }
        let speaksHTTP = isOn(limits.httpPort)
        if speaksHTTP, let connection = connections[slot] {
            connection.pointee.speak(
                HTTPProtocol(connection.session, shared, servesCommands: limits.servesHTTPCommands))
            timedClients.append(place)
        }
        let speaksGRPC = isOn(limits.grpcPort)
        if speaksGRPC, let connection = connections[slot] {
            connection.pointee.speak(GRPCConnection(slot, connection, on: self))
            timedClients.append(place)
        }
        if speaksHTTP && limits.encryptsHTTP || speaksGRPC && limits.encryptsGRPC
            || isSentinel && limits.encryptsSentinel || isOn(limits.tlsPort)
        {
            connections[slot]?.pointee.handshake = .awaitsFirstBytes
        }
        if let connection = connections[slot] { logins.add(connection) }
        node.listeners.tracking.addresses.withLock { $0[client] = place }
        counters.clients.store(connections.socketCount, ordering: .relaxed)
        do {
            try poller.add(descriptor, token: ConnectionTable.token(slot: slot, client: client))
        } catch {
            close(slot)
        }
    }

    /// Closes a connection, and removes its watches and its entries in the loop's lists.
    func close(_ slot: Int) {
        guard let connection = connections[slot] else { return }
        connection.pointee.clientProtocol?.close()
        if connection.pointee.isInLoginPool { logins.remove(connection) }
        stopListening(slot, connection)
        if case .blocked(let waiter) = connection.pointee.suspension { withdraw(waiter) }
        strong.forget(connection, self)
        spread.forget(connection)
        let client = connection.session.pointee.id
        node.listeners.tracking.addresses.withLock { $0[client] = nil }
        node.memory.clientBytes.subtract(connection.pointee.countedBytes, ordering: .relaxed)
        if connection.pointee.isSuspended {
            forgetWaiting(connection)
            walking.removeAll { $0 == slot }
            suspended.removeAll { $0 == slot }
        }
        rested.removeAll { $0 == slot }
        unread.removeAll { $0 == slot }
        unsent.removeAll { $0 == slot }
        ready.removeAll { $0 == slot }
        scheduled.removeAll { $0 == slot }
        awaitingSync.removeAll { $0 == slot }
        counters.repliesAwaitingSync.store(awaitingSync.count, ordering: .sequentiallyConsistent)
        if connection.pointee.hasSocket {
            poller.remove(connection.pointee.descriptor)
            shared.clientCount.subtract(1, ordering: .relaxed)
        }
        connections.remove(slot)
        counters.clients.store(connections.socketCount, ordering: .relaxed)
    }
}
