/// Copies the bytes of the links that other members tunnel through this node.
///
/// These links carry votes and commands, so they must not wait for the peer thread. The tunnel thread starts with the
/// first tunnel.
import A2Base
import A2OS
import A2Replication

/// The two connections of one tunnelled link. The peer thread does not touch it after posting it to the `TunnelThread`.
final class Tunnel: @unchecked Sendable {
    let nodes: [UInt8]
    /// The connection from the member that asked, and then that to its destination.
    var sockets: [PeerSocket]

    init(between nodes: [UInt8], from socket: PeerSocket) {
        self.nodes = nodes
        sockets = [socket]
    }

    private var directions: [(from: PeerSocket, to: PeerSocket)] {
        [(sockets[0], sockets[1]), (sockets[1], sockets[0])]
    }

    fileprivate var hasWork: Bool {
        directions.contains { $0.from.input.isEmpty ? $0.from.mayHaveInput : $0.to.hasRoom }
    }

    fileprivate var hasEnded: Bool {
        directions.contains { $0.from.endReason != nil && ($0.from.input.isEmpty || $0.to.endReason != nil) }
    }

    /// A side is read only when its last bytes are passed on, so a slow receiver slows the sender down.
    fileprivate func copy() {
        for (source, target) in directions {
            if source.input.isEmpty { _ = source.receive(delayMilliseconds: 0, now: .zero) }
            _ = target.send(&source.input)
        }
    }
}

enum TunnelThread {
    enum Message: Sendable {
        case tunnel(Tunnel)
        case peers(DirectPeers)
    }

    /// The thread lives as long as the process.
    static func start() throws(SystemError) -> Mailbox<Message> {
        let copier = try Copier()
        _ = try Thread.start(name: "a2-tunnels") { while true { copier.turn() } }
        return copier.mailbox
    }
}

/// Used only by its thread, apart from the mailbox.
private final class Copier: @unchecked Sendable {
    let mailbox: Mailbox<TunnelThread.Message>
    private let poller: Poller
    private var tunnels: [Tunnel] = []

    init() throws(SystemError) {
        let wakeUp = try WakeUp()
        mailbox = Mailbox(wakeUp)
        poller = try Poller(capacity: 64)
        try poller.add(wakeUp.descriptor, token: .max, for: .read)
    }

    func turn() {
        for position in 0..<poller.wait(timeoutMilliseconds: tunnels.contains(where: \.hasWork) ? 0 : -1) {
            let event = poller[position]
            if event.token == .max { mailbox.takeAll().forEach(take) }
            tunnels.lazy.flatMap(\.sockets).first { $0.link == event.token }?.note(event)
        }
        for tunnel in tunnels { tunnel.copy() }
        tunnels.removeAll(where: \.hasEnded)
    }

    private func take(_ message: TunnelThread.Message) {
        switch message {
        case .peers(let peers): tunnels.removeAll { !$0.nodes.allSatisfy { peers.allows($0, helper: nil) } }
        case .tunnel(let tunnel):
            for socket in tunnel.sockets {
                guard (try? poller.add(socket.descriptor, token: UInt64(socket.link))) != nil else { return }
                socket.isPaused = false
                socket.mayHaveInput = true
            }
            tunnels.append(tunnel)
        }
    }
}
