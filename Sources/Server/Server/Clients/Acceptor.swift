/// Accepts or refuses connections on the first loop, and hands the accepted ones to the loop with the fewest clients.
///
/// Only one loop at a time can be in a sync of the log. If the first hangs there, the second accepts in its place.
import A2Base
import A2Commands
import A2GRPC
import A2NodeState
import A2OS
import Synchronization

struct Acceptor {
    private let shared: ProcessState
    private let loopIndex: Int
    private var listeners: [Int32]
    /// Whether the listeners are out of the poller until the next tick, as when the system had no descriptor for a
    /// connection.
    private var isPaused = false
    private let sockets: ClientSockets
    private var failures = LogLimiter(intervalMilliseconds: 10_000)

    /// Poller tokens from here on are those of the listeners.
    static var firstToken: UInt64 { .max - 64 }
    /// Limited, so that a flood of connections does not stall the turn.
    private static let acceptsPerTurnMax = 128
    /// How many HTTP connections are allowed beyond maxclients and the reserved places, so that a liveness probe does
    /// not restart a node for being full.
    private static let probesMax = 8

    init(_ sockets: ClientSockets, listeners: [Int32]) {
        self.sockets = sockets
        shared = sockets.shared
        loopIndex = sockets.index
        self.listeners = listeners
        if loopIndex == 0 { shared.listeners.withLock { $0 = listeners } }
    }

    /// Adds the listeners to the poller. They are level-triggered, so pending connections are reported until they are
    /// accepted.
    func watch(_ poller: borrowing Poller) throws(SystemError) {
        for (position, listener) in listeners.enumerated() {
            try poller.addLevelTriggered(listener, token: Self.firstToken + UInt64(position))
        }
    }

    /// Stops accepting until the next tick, because a resource that the system lacks now will also be lacking in the next
    /// turn.
    mutating func pause(_ poller: borrowing Poller) {
        for listener in listeners { poller.remove(listener) }
        isPaused = true
    }

    mutating func replace(_ former: [Int32], with new: [Int32], _ poller: borrowing Poller) {
        pause(poller)
        listeners = new + listeners.filter { !former.contains($0) }
        shared.listeners.withLock { [listeners] in $0 = listeners }
        for listener in former { Socket.close(listener) }
        resume(poller)
    }

    private mutating func resume(_ poller: borrowing Poller) {
        guard exchange(&isPaused, with: false) else { return }
        do throws(SystemError) { try watch(poller) } catch { pause(poller) }
    }

    mutating func tick(_ poller: borrowing Poller, now: MonotonicTime) {
        resume(poller)
        let failed = failures.due(now: now)
        if failed > 0 {
            shared.logger.error(
                "more connections not accepted",
                ["count": .number(failed), "hint": "check free memory and the limit of open files"])
        }
    }

    /// Accepts the pending connections of the listener with this token. For each one that stays on this loop, `adopt`
    /// gets its descriptor, its client id, and whether it has a `ReservedPlace`.
    mutating func accept(_ token: UInt64, _ poller: borrowing Poller, adopt: (Int32, UInt64, Bool) -> Void) {
        // The event may belong to a listener that `replace` has removed since.
        guard token - Self.firstToken < listeners.count else { return }
        accept(from: listeners[Int(token - Self.firstToken)], poller, adopt: adopt)
    }

    /// Whether this is the second loop, and has to accept because the first one hangs at the disk.
    var isStandingIn: Bool { loopIndex == 1 && shared.counters[0].hangsAtDisk }

    /// Accepts on the first loop's listeners. Call at each tick while `isStandingIn`. The lock keeps the first loop
    /// from closing a listener meanwhile.
    mutating func standIn(_ poller: borrowing Poller, adopt: (Int32, UInt64, Bool) -> Void) {
        let shared = shared
        shared.listeners.withLock { for listener in $0 { accept(from: listener, poller, adopt: adopt) } }
    }

    private mutating func accept(from listener: Int32, _ poller: borrowing Poller, adopt: (Int32, UInt64, Bool) -> Void)
    {
        let counters = shared.counters[loopIndex]
        let descriptorEnd = shared.descriptors.clientDescriptorEnd
        for _ in 0..<Self.acceptsPerTurnMax {
            let descriptor = Socket.accept(listener)
            if descriptor < 0 {
                // EINVAL: CONFIG SET has shut the listener down, and its replacement is in the mailbox.
                let isOrdinary = [Errno.wouldBlock, Errno.connectionAborted, -22].contains(Int(descriptor))
                if !isOrdinary {
                    reportFailure(descriptor)
                    pause(poller)
                }
                return
            }
            LoopCounters.bump(counters.connectionsReceived, 1)
            // Read the shared limits. The loop's own copy may be older than a CONFIG SET that was answered before this
            // client connected.
            let limits = shared.limits
            if let refusal = refusal(descriptor, limits, descriptorEnd: descriptorEnd) {
                // Count and answer the refusal only if the client is still connected. One that has disconnected has no
                // address, and would look like a remote one.
                if !Socket.peerAddress(descriptor).isEmpty {
                    LoopCounters.bump(counters.connectionsRejected, 1)
                    let speaksGRPC = limits.grpcPort != 0 && Socket.localPort(descriptor) == limits.grpcPort
                    let reply =
                        speaksGRPC
                        ? HTTP2Session.refusal(reason: ByteView(refusal.reason)) : ByteView(refusal.reply).array
                    _ = reply.withView { Socket.send(descriptor, $0) }
                    sockets.warnings.noteRefused(
                        refusal.reason, address: Socket.peerAddress(descriptor), clientsMax: limits.clientsMax,
                        isFinding: !shared.isDraining.load(ordering: .relaxed))
                }
                Socket.close(descriptor)
                continue
            }
            let clientCount = shared.clientCount.add(1, ordering: .relaxed).newValue
            let isBeyondLimit = clientCount > limits.clientsMax || descriptor >= descriptorEnd
            let isInReserve = isBeyondLimit && hasReserve(descriptor, limits)
            if isInReserve { shared.reservedCount.add(1, ordering: .relaxed) }
            let client = shared.nextClient.add(1, ordering: .relaxed).oldValue
            let target = leastLoadedLoop()
            if target == loopIndex {
                adopt(descriptor, client, isInReserve)
            } else {
                shared.counters[target].clients.add(1, ordering: .relaxed)
                shared.mailboxes[target].post(.adopt(descriptor: descriptor, client: client, isInReserve: isInReserve))
            }
        }
    }

    private func refusal(_ descriptor: Int32, _ limits: ConnectionLimits, descriptorEnd: Int) -> (
        reply: StaticString, reason: StaticString
    )? {
        if limits.httpPort != 0, Socket.localPort(descriptor) == limits.httpPort {
            let extraCount = ReservedPlace.countMax + Self.probesMax
            let hasRoom =
                shared.clientCount.load(ordering: .relaxed) < limits.clientsMax + extraCount
                && Int(descriptor) - extraCount < descriptorEnd
            if hasRoom, !shared.isDraining.load(ordering: .relaxed) { return nil }
            return (
                "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n",
                "maxclients or the limit of open files is reached, or the server is shutting down"
            )
        }
        if shared.isDraining.load(ordering: .relaxed) {
            return ("-ERR Server is shutting down\r\n", "the server is shutting down")
        }
        let isFull = shared.clientCount.load(ordering: .relaxed) >= limits.clientsMax
        if isFull || descriptor >= descriptorEnd,
            shared.reservedCount.load(ordering: .relaxed) >= ReservedPlace.countMax || !hasReserve(descriptor, limits)
        {
            return ("-ERR max number of clients reached\r\n", ReservedPlace.reason(isFull: isFull))
        }
        if limits.isProtected, shared.node.users.standard.admitsAll, !Socket.peerIsLoopback(descriptor) {
            return (protectedText, "protected mode is on and no password is set: set password-file")
        }
        return nil
    }

    /// Whether clients of this port may get a `ReservedPlace`. The HTTP, gRPC and Sentinel ports have none.
    private func hasReserve(_ descriptor: Int32, _ limits: ConnectionLimits) -> Bool {
        let port = Int(Socket.localPort(descriptor))
        return port <= 0 || ![limits.httpPort, limits.grpcPort, limits.sentinelPort].contains(port)
    }

    private func leastLoadedLoop() -> Int {
        func load(_ loop: Int) -> Int { shared.counters[loop].clients.load(ordering: .relaxed) }
        var best = loopIndex
        for candidate in shared.counters.indices
        where load(candidate) < load(best) && !shared.counters[candidate].hangsAtDisk {
            best = candidate
        }
        return best
    }

    private mutating func reportFailure(_ result: Int32) {
        guard let suppressed = failures.note(now: SystemClock.monotonicTime) else { return }
        shared.logger.error(
            "connection not accepted: new clients cannot connect; check free memory and the limit of open files",
            [
                "reason": .text(SystemError(operation: "accept", errno: -result).reason),
                "failed-before": .number(suppressed),
            ])
    }
}

private let protectedText: StaticString =
    "-DENIED Redis is running in protected mode because protected mode is enabled and no password is set for the default user. In this mode connections are only accepted from the loopback interface. If you want to connect from external computers to Redis you may adopt one of the following solutions: 1) Just disable protected mode sending the command 'CONFIG SET protected-mode no' from the loopback interface by connecting to Redis from the same host the server is running, however MAKE SURE Redis is not publicly accessible from internet if you do so. Use CONFIG REWRITE to make this change permanent. 2) Alternatively you can just disable the protected mode by editing the Redis configuration file, and setting the protected mode option to 'no', and then restarting the server. 3) If you started the server manually just for testing, restart it with the '--protected-mode no' option. 4) Setup a an authentication password for the default user. NOTE: You only need to do one of the above things in order for the server to start accepting connections from the outside.\r\n"
