/// A fake node that only exchanges messages. It dials a node's peer port or accepts a dial, proves the cluster's secret
/// if it has one, and then sends the messages that a test chooses.
import A2Base
import A2PeerWire
import A2TestSupport
import Glibc

final class PeerSpeaker {
    private let connection: RESPClient
    private let role: HandshakeRole
    private var opening: LinkOpening?
    private var seal: LinkSeal?
    private var arrived = ByteBuffer()
    private var messages = ByteBuffer()

    private init(_ connection: RESPClient, _ role: HandshakeRole, port: Int, key: [UInt8]) {
        self.connection = connection
        self.role = role
        let place = LinkPlace(name: "127.0.0.1:\(port)", socket: "127.0.0.1:\(port)")
        if !key.isEmpty {
            opening = LinkOpening(
                role, trust: LinkTrust(secretKeys: [key]), nonce: UInt128(connection.localPort), place: place)
        }
    }

    convenience init(dialling port: Int, key: [UInt8] = []) throws {
        self.init(try RESPClient(port: port), .dialler, port: port, key: key)
    }

    /// Nil if no node dials within the time.
    convenience init?(accepting listener: LoopbackSocket, key: [UInt8] = [], seconds: Double) {
        var waiting = pollfd(fd: listener.descriptor, events: Int16(POLLIN), revents: 0)
        guard Glibc.poll(&waiting, 1, Int32(seconds * 1000)) > 0 else { return nil }
        let accepted = accept(listener.descriptor, nil, nil)
        guard accepted >= 0 else { return nil }
        self.init(RESPClient(accepted: accepted), .acceptor, port: listener.port, key: key)
    }

    /// Sends the bytes unchanged. Returns false once the other end accepts nothing more.
    @discardableResult
    func say(raw bytes: [UInt8]) -> Bool { connection.sendWithoutReading(raw: bytes) == bytes.count }

    /// Sends a message that is already in its envelope, and seals it if the link is sealed. Returns false once the
    /// other end accepts nothing more.
    @discardableResult
    func say(enveloped bytes: [UInt8]) -> Bool {
        guard seal != nil else { return say(raw: bytes) }
        var plain = ByteBuffer()
        var sealed = ByteBuffer()
        plain.append(bytes)
        seal?.seal(&plain, into: &sealed)
        return say(raw: sealed.array)
    }

    @discardableResult
    func say(_ message: LinkMessage) -> Bool {
        var bytes = ByteBuffer()
        bytes.append(message)
        return say(enveloped: bytes.array)
    }

    /// Reads the bytes that have arrived, without waiting. Returns false once the other end has closed.
    private func take() throws -> Bool {
        var poller = pollfd(fd: connection.descriptor, events: Int16(POLLIN), revents: 0)
        guard Glibc.poll(&poller, 1, 0) > 0 else { return true }
        let bytes = connection.takeAvailable()
        arrived.append(bytes)
        if opening == nil {
            if seal != nil { try seal?.open(&arrived, into: &messages) } else { move() }
        }
        return !bytes.isEmpty
    }

    private func move() {
        messages.append(arrived.view)
        arrived.removeAll()
    }

    /// Returns the first non-nil result of `look` for the messages that arrive within `seconds`; nil if there is none.
    func hear<Found>(seconds: Double = 5, _ look: (LinkMessage) -> Found?) throws -> Found? {
        let deadline = Deadline(seconds: seconds)
        while true {
            let isOpen = try take()
            while let (message, count, _) = try LinkMessage.decode(messages.view, bytesMax: MessageEnvelope.bytesMax) {
                let found = look(message)
                messages.consume(count)
                if let found { return found }
            }
            if !isOpen || deadline.hasPassed { return nil }
            usleep(200)
        }
    }

    /// Reads and discards the messages that have arrived.
    func listen() throws { _ = try hear(seconds: 0) { _ -> Bool? in nil } }

    /// Runs the opening handshake. Returns whether both ends have proved that they know the secret.
    private func open() throws -> Bool {
        if let greeting = opening?.start() { say(greeting) }
        let deadline = Deadline(seconds: 5)
        while opening != nil {
            let isOpen = try take()
            guard let (message, count, _) = try LinkMessage.decode(arrived.view, bytesMax: MessageEnvelope.bytesMax)
            else {
                if !isOpen || deadline.hasPassed { return false }
                usleep(200)
                continue
            }
            let step = opening?.receive(message)
            arrived.consume(count)
            switch step {
            case .send(let answer): say(answer)
            case .opened(let seal, let answer):
                if let answer { say(answer) }
                opening = nil
                self.seal = seal
                try self.seal?.open(&arrived, into: &messages)
            case .refused, nil: return false
            }
        }
        return true
    }

    /// Runs the handshakes as the node `identity`. Returns the identity of the other end, or nil if no link is
    /// established.
    func link(as identity: PeerIdentity, of cluster: ClusterID?) throws -> PeerIdentity? {
        guard try open() else { return nil }
        var handshake = Handshake(
            role, identity: identity, nonce: UInt128(connection.localPort),
            profile: HandshakeProfile(clusterID: cluster))
        if let hello = handshake.start() { say(hello) }
        while true {
            let step = try hear { handshake.receive($0, HandshakeFacts()) }
            switch step {
            case .send(let answer): say(answer)
            case .established(let peer, let welcome):
                if let welcome { say(welcome) }
                return peer.identity
            case .refused, .unrelated, .introduced, nil: return nil
            }
        }
    }
}
