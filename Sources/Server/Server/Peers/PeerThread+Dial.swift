/// Establishes links: dials a peer's addresses in turn, and accepts on the peer port.
import A2Base
import A2Membership
import A2NodeState
import A2OS
import A2PeerWire
import A2Replication
import A2TLS
import Synchronization

extension PeerThread where Machine: ~Copyable {
    private static var dialMillisecondsMax: Int64 { 5000 }
    /// A name server that does not answer takes the system five seconds, and there may be several.
    private static var resolveMillisecondsMax: Int64 { 30_000 }
    private static var deafMilliseconds: Int64 { 100 }
    private static var keepAliveSeconds: Int { 15 }
    /// If sent data stays unacknowledged by TCP for this long, the other host is considered gone.
    private static var userTimeoutMilliseconds: Int { 15_000 }
    /// Limits the kernel's unsent bytes, because small messages queue after them on a slow link.
    private static var unsentBytesMax: Int { 128 * 1024 }
    /// The most connections accepted per turn, so that they are read before newer ones can evict them.
    private static var acceptsMax: Int { 32 }

    private func newLink() -> Int {
        defer { nextLink += 1 }
        return nextLink
    }

    /// Whether clients need a password while peers need no secret. Any local process could then pose as a peer.
    private var isUnguarded: Bool { options.secret.isEmpty && !shared.node.users.standard.admitsAll }

    // MARK: Dialling

    func dial(_ address: PeerAddress, for purpose: PeerSocket.Dial.Purpose) {
        let link = newLink()
        var dial = PeerSocket.Dial(
            purpose: purpose, address: address, until: now.monotonic + Self.dialMillisecondsMax)
        // A numeric address needs no resolver.
        let port = UInt16(truncatingIfNeeded: address.port)
        let numbers = try? SocketAddress.resolve(address.host, port: port, numbersOnly: true)
        dial.candidates = numbers ?? []
        dial.failure = "\(address.host) is still being resolved"
        let socket = PeerSocket(link: link, descriptor: -1, state: .dialling(dial), address: address.description)
        add(socket)
        if numbers != nil { return connectNext(socket, dial) }
        dial.until += Self.resolveMillisecondsMax
        socket.state = .dialling(dial)
        resolver.ask(link: link, address)
    }

    func resolved(_ link: Int, _ addresses: [SocketAddress], _ failure: String?) {
        guard let socket = sockets[link], case .dialling(var dial) = socket.state else { return }
        dial.candidates = addresses
        dial.until = now.monotonic + Self.dialMillisecondsMax
        dial.failure = "\(dial.address.host) has no address"
        if let failure { dial.failure = failure }
        connectNext(socket, dial)
    }

    /// Starts connecting to the next address that may be dialled.
    private func connectNext(_ socket: PeerSocket, _ dial: PeerSocket.Dial) {
        var dial = dial
        socket.closeDescriptor()
        while !dial.candidates.isEmpty {
            let candidate = dial.candidates.removeFirst()
            // A name may resolve differently than when the settings were checked, and members supply further addresses.
            guard options.allowsOutside || candidate.isLoopback else {
                dial.failure = "\(candidate) is another machine: add --peer-secret-file FILE"
                continue
            }
            guard !isUnguarded else {
                dial.failure = "clients need a password, so peers need --peer-secret-file"
                continue
            }
            do throws(SystemError) {
                socket.descriptor = try candidate.beginConnecting()
                dial.failure = "no answer from \(candidate)"
                socket.state = .dialling(dial)
                try poller.add(socket.descriptor, token: UInt64(socket.link))
                return
            } catch {
                socket.closeDescriptor()
                dial.failure = error.reason
            }
        }
        failDial(socket, dial)
    }

    func failDial(_ socket: PeerSocket, _ dial: PeerSocket.Dial) {
        remove(socket)
        socket.closeDescriptor()
        if case .link(let target) = dial.purpose { machine.dialFailed(target: target, reason: dial.failure, now) }
        needsTurn = true
    }

    /// Call when the poller reports a connecting socket. Starts its link or tunnel, or tries the next address on
    /// failure.
    func concludeConnecting(_ socket: PeerSocket) {
        guard case .dialling(var dial) = socket.state, socket.descriptor >= 0 else { return }
        let error = Socket.pendingError(socket.descriptor)
        let address = Socket.peerAddress(socket.descriptor)
        if error == 0, address.isEmpty { return }
        if error != 0 {
            dial.failure = SystemError(operation: "connect to \(dial.address)", errno: -error).reason
            return connectNext(socket, dial)
        }
        // A socket may connect to itself if nothing listens on a port in the ephemeral range.
        if address == Socket.localAddress(socket.descriptor) {
            dial.failure = "no process is listening"
            return connectNext(socket, dial)
        }
        socket.address = address
        open(socket)
        switch dial.purpose {
        case .link(let target): beginLink(on: socket, target: target, address: address)
        case .tunnel(let tunnel): complete(tunnel, with: socket)
        }
    }

    private func complete(_ tunnel: Tunnel, with socket: PeerSocket) {
        detach(socket)
        tunnel.sockets.append(socket)
        tunnels = tunnels ?? (try? TunnelThread.start())
        tunnels?.post(.tunnel(tunnel))
    }

    private func beginLink(on socket: PeerSocket, target: Int, address: String) {
        if options.encrypts { encrypt(socket, as: .dialler(name: nil)) }
        machine.dialled(target: target, link: socket.link, socket: address, now)
    }

    /// Restarts the link inside a tunnel. The TLS session with the helper node is dropped without a close_notify, and a
    /// new one with the destination takes its place.
    func enterTunnel(_ link: Int, target: Int) {
        needsTurn = true
        guard let socket = sockets[link], socket.isOpen else { return }
        socket.tls = nil
        socket.mayHaveInput = true
        beginLink(on: socket, target: target, address: "")
    }

    func serveTunnel(_ link: Int, unsent: [UInt8], to end: TunnelEnd, between nodes: [UInt8]) {
        var answer = ByteBuffer()
        answer.append(unsent)
        // The answer is so short that any new connection accepts it whole, so a partial send counts as a failure.
        guard let socket = sockets[link], socket.isOpen, socket.send(&answer) == unsent.count else {
            if case .link(let other) = end { close(other) }
            return close(link)
        }
        socket.tls = nil
        switch end {
        case .address(let address):
            detach(socket)
            dial(address, for: .tunnel(Tunnel(between: nodes, from: socket)))
        case .link(let number):
            detach(socket)
            guard let other = sockets[number], other.isOpen else { return }
            other.tls = nil
            other.mayHaveInput = true
            complete(Tunnel(between: nodes, from: socket), with: other)
        case .thisNode:
            socket.handshake = .awaitsFirstBytes
            machine.accepted(link: link, from: socket.address, socket: Socket.localAddress(socket.descriptor), now)
        }
    }

    private func open(_ socket: PeerSocket) {
        Socket.setNoDelay(socket.descriptor)
        Socket.setKeepAlive(socket.descriptor, seconds: Self.keepAliveSeconds)
        Socket.setUserTimeout(socket.descriptor, milliseconds: Self.userTimeoutMilliseconds)
        Socket.setUnsentLimit(socket.descriptor, bytes: Self.unsentBytesMax)
        socket.state = .open
        socket.hasRoom = true
        socket.mayHaveInput = true
        control.linkCount.add(1, ordering: .relaxed)
        needsTurn = true
    }

    // MARK: TLS

    private func encrypt(_ socket: PeerSocket, as role: TLSStream.Role) {
        socket.handshake = .underWay
        do {
            let context = if let tlsContext { tlsContext } else { try TLSContext.withThrowawayKey() }
            tlsContext = context
            socket.tls = try TLSStream(socket.descriptor, context, role)
        } catch { socket.endReason = error.description }
    }

    /// Advances the TLS handshake. The first bytes show whether a dialling node uses TLS. Plaintext is passed on to the
    /// machine, which rejects it in a way that lets both nodes log the reason.
    func shakeHands(_ socket: PeerSocket) {
        if socket.handshake == .awaitsFirstBytes {
            guard Readiness.wait(socket.descriptor, writing: false, timeoutMilliseconds: 0) == .ready else { return }
            // Fetch the socket's pending error first, because peeking at the bytes would clear it.
            let error = Socket.pendingError(socket.descriptor)
            if error < 0 { socket.endReason = SystemError(operation: "receive", errno: -error).reason }
            guard error == 0, let speaksTLS = TLSStream.beginsHandshake(socket.descriptor) else { return }
            if speaksTLS { encrypt(socket, as: .acceptor) } else { socket.handshake = nil }
        }
        guard let tls = socket.tls, case let result = tls.shakeHands(), result != Errno.wouldBlock else { return }
        guard result > 0, let binding = tls.binding else {
            socket.endReason =
                "no TLS handshake (\(tls.failure ?? "closed by the peer")): check that the address is the peer port "
                + "of an a2 node"
            return
        }
        machine.encrypted(link: socket.link, binding: binding)
        socket.handshake = nil
    }

    // MARK: Accepting

    func listen() throws(SystemError) {
        for (position, listener) in listeners.enumerated() {
            try poller.addLevelTriggered(listener, token: Self.listenerTokenFirst + UInt64(position))
        }
    }

    func accept(_ listener: Int32) {
        for _ in 0..<Self.acceptsMax {
            let descriptor = Socket.accept(listener)
            if descriptor < 0 {
                let isOrdinary = [Errno.wouldBlock, Errno.connectionAborted].contains(Int(descriptor))
                if !isOrdinary { rest(SystemError(operation: "accept", errno: -descriptor)) }
                return
            }
            if shared.node.cluster.refusesPeers.load(ordering: .relaxed) {
                Socket.close(descriptor)
                continue
            }
            if isUnguarded {
                refuse(Socket.peerAddress(descriptor), PeerOptions.Access.unguarded.text)
                Socket.close(descriptor)
                continue
            }
            let link = newLink()
            let socket = PeerSocket(
                link: link, descriptor: descriptor, state: .open, address: Socket.peerAddress(descriptor))
            do throws(SystemError) { try poller.add(descriptor, token: UInt64(link)) } catch {
                refuse(socket.address, error.description)
                continue
            }
            makeRoomForConnection()
            add(socket)
            socket.isUnauthenticated = true
            socket.handshake = .awaitsFirstBytes
            unauthenticated.add(link, from: socket.address)
            open(socket)
            machine.accepted(
                link: link, from: socket.address, socket: Socket.localAddress(descriptor), now)
        }
    }

    private func makeRoomForConnection() {
        while unauthenticated.count >= options.unauthenticatedMax, let link = unauthenticated.oldestOfMost,
            let socket = sockets[link]
        {
            let reason = "more than \(options.unauthenticatedMax) connections are waiting to authenticate"
            refuse(socket.address, reason)
            // Close the socket without lingering, because its place among the unauthenticated connections is needed.
            socket.endReason = reason
            if socket.isLink { finish(socket, reason) } else { forget(socket) }
        }
    }

    private func refuse(_ address: String, _ reason: String) {
        guard let suppressed = refusals.note(now: now.monotonic) else { return }
        shared.logger.warning(
            "peer connection refused",
            [
                "address": .text(address), "reason": .text(reason), "refused-before": .number(suppressed),
                "hint": "if the address is not a node of this cluster, restrict access to the peer port",
            ])
    }

    /// Stops accepting for a moment after a failure. Otherwise the poller would report the listener again at once, and
    /// the thread would spin.
    private func rest(_ failure: SystemError) {
        refuse("unknown", failure.description)
        for listener in listeners { poller.remove(listener) }
        deafUntil = now.monotonic + Self.deafMilliseconds
    }

    func listenAgain() {
        deafUntil = nil
        do throws(SystemError) { try listen() } catch { rest(error) }
    }

    func closeListeners() {
        deafUntil = nil
        for listener in listeners { poller.remove(listener) }
    }
}
