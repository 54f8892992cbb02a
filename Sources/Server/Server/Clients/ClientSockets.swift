/// Moves bytes between the sockets of one loop's clients and their buffers, within the limits for a client.
///
/// It runs no command and closes no connection: it hands both to the loop through the `Scheduler`.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import A2RESP
import A2Uring
import Synchronization

final class ClientSockets {
    let index: Int
    let shared: ProcessState
    let node: Node
    /// Nil where nothing is kept on disk.
    let pump: LogPump?
    let connections = ConnectionTable()
    let scheduler: Scheduler
    let counters: LoopCounters
    /// Batches the socket calls of a turn. A client's reply waits for the others of its batch, so a batch is small.
    let transfers = TransferBatch(capacity: 64)
    var limits: ConnectionLimits
    /// Replies are sent only once everything that they may reveal is durable. Updated once per turn.
    var syncsBeforeReply = false
    var hasClientOverSoftLimit = false
    var uploads = UploadQueue()
    /// An empty buffer above this size is shrunk. The size is lower while there are too many clients for the memory.
    private(set) var keptBytesMax = ClientConnection.uncountedBytes
    /// The bytes of messages that subscribers have got since their sockets were last written.
    var pushedBytes = 0
    var census = ClientCensus()
    var warnings: ClientWarnings
    /// The clients that have not logged in, and wait for the loop to run their requests or a step of their TLS
    /// handshake.
    var strangers = StrangerQueue<ClientAddress>()
    var logins: LoginPool
    /// The clients with a `ReservedPlace`. The tick removes those that no longer have one.
    var reservedClients: [ClientAddress] = []
    /// Clients whose protocol has timeouts of its own. Closed ones are removed at the next tick.
    private var timedClients: [ClientAddress] = []

    init(loopIndex: Int, shared: ProcessState, pump: LogPump?) {
        index = loopIndex
        self.shared = shared
        self.pump = pump
        node = shared.node
        counters = shared.counters[loopIndex]
        scheduler = Scheduler(
            counters, waits: WaitMeter(node.statistics.loops[loopIndex], node.statistics.tickRate))
        limits = shared.limits
        warnings = ClientWarnings(shared.logger, shared.node.health)
        logins = LoginPool(loopCount: shared.mailboxes.count)
    }

    var hasManyClientsForMemory: Bool { keptBytesMax < ClientConnection.uncountedBytes }

    @inline(__always)
    var monotonicTime: MonotonicTime { scheduler.now }

    func attach(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connections.insert(connection)
        connection.session.pointee.place = ClientAddress(
            loop: index, slot: connection.slot, client: connection.session.pointee.id)
        limitReplies(of: connection)
    }

    func adopt(
        _ descriptor: Int32, _ client: UInt64, as user: User? = nil, isInReserve: Bool = false,
        _ poller: borrowing Poller
    ) {
        Socket.setNoDelay(descriptor)
        if Socket.peerIsLoopback(descriptor) { Socket.expectNoCongestion(descriptor) }
        if limits.keepAliveSeconds > 0 { Socket.setKeepAlive(descriptor, seconds: limits.keepAliveSeconds) }
        let address = Socket.peerAddress(descriptor)
        var session = Session(id: client, isAuthenticated: false)
        let localAddress = Socket.localAddress(descriptor)
        // A port that is not configured is 0, and must not match a Unix socket, whose address also has the port 0.
        func isOn(_ port: Int) -> Bool { port != 0 && localAddress.hasSuffix(":\(port)") }
        let isSentinel = isOn(limits.sentinelPort)
        if isSentinel { session.user = node.users.observer } else { session.begin(on: node) }
        if let user { session.logIn(as: user) }
        session.address = Array(address.utf8)
        session.localAddress = localAddress
        let connection = UnsafeMutablePointer(
            allocating: ClientConnection(
                descriptor: descriptor, session: session, address: address,
                localAddress: localAddress,
                now: monotonicTime))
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
        if isInReserve {
            connection.pointee.reservedPlace = .onTrial
            reservedClients.append(place)
        }
        logins.add(connection)
        node.listeners.tracking.addresses.withLock { $0[client] = place }
        counters.clients.store(connections.socketCount, ordering: .relaxed)
        do {
            try poller.add(descriptor, token: ConnectionTable.token(slot: place.slot, client: client))
        } catch {
            scheduler.closeLater(connection)
        }
    }

    /// Removes a connection from the poller, the scheduler and the counts, and frees it. `EventLoop.close` has already
    /// ended its subscriptions and waits.
    func remove(_ connection: UnsafeMutablePointer<ClientConnection>, _ poller: borrowing Poller) {
        if connection.pointee.isInLoginPool { logins.remove(connection) }
        let client = connection.session.pointee.id
        node.listeners.tracking.addresses.withLock { $0[client] = nil }
        node.memory.clientBytes.subtract(connection.pointee.countedBytes, ordering: .relaxed)
        scheduler.remove(connection)
        releaseReservedPlace(of: connection)
        if connection.pointee.hasSocket {
            poller.remove(connection.pointee.descriptor)
            shared.clientCount.subtract(1, ordering: .relaxed)
        }
        connections.remove(connection.slot)
        counters.clients.store(connections.socketCount, ordering: .relaxed)
    }

    /// Applies the timeouts, and measures the buffers.
    func tick() {
        let now = monotonicTime
        if limits.idleSecondsMax > 0 { closeIdle(now: now) }
        closeUnread()
        closeStalledUploads()
        sizeBuffers()
        timedClients.removeAll { connections[$0] == nil }
        for client in timedClients {
            guard let connection = connections[client], let driver = connection.pointee.clientProtocol else { continue }
            driver.tick(at: now)
            // A response that waits for fsync is not the client's delay.
            if driver.hasTimedOut(at: now), !connection.pointee.isAwaitingSync { scheduler.closeLater(connection) }
        }
        closeOverdueLogins()
        reviewReservedPlaces()
        warnings.tick(now: now)
        let isCrowded = shared.clientCount.load(ordering: .relaxed) >= limits.clientsMax - limits.clientsMax / 10
        census.step(connections, counters, scheduler.waits, isCrowded: isCrowded, now: now)
    }

    private func sizeBuffers() {
        let usualBytes = ClientConnection.uncountedBytes
        let spareBytes = max(node.memory.spareBytes, RequestMemory.bytesMin)
        let isShort = shared.clientCount.load(ordering: .relaxed) * usualBytes > spareBytes / 2
        guard case let bytes = isShort ? 4096 : usualBytes, exchange(&keptBytesMax, with: bytes) != bytes else {
            return
        }
        // The factor of three allows for an idle client's two buffers and its other state.
        node.memory.uncountedClientBytes.store(min(3 * bytes, usualBytes), ordering: .relaxed)
    }

    private func closeIdle(now: MonotonicTime) {
        let oldest = now - Int64(limits.idleSecondsMax) * 1000
        for case let connection? in connections.slots {
            guard !connection.pointee.isSuspended, !connection.pointee.isAwaitingSync,
                !connection.session.pointee.spread.isHosted,
                !connection.session.pointee.isMonitor, !connection.session.pointee.isSubscribed,
                connection.pointee.lastActive < oldest
            else { continue }
            scheduler.closeLater(connection)
        }
    }
}
