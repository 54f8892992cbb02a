/// The direct links of simulated nodes. Every message passes through the real codec.
///
/// A link is FIFO, as TCP is. Unlike TCP, it may silently drop messages of the consensus protocol. Dropping a forwarded
/// request or its reply ends the connection, because the requesting node relies on that to notice the loss.
import A2Base
import A2Consensus
import A2Replication

final class VotingNetwork {
    private final class Connection {
        let number: Int
        /// When the last message sent so far arrives: index 0 for those from the lower node id, and 1 for those from
        /// the higher.
        var arrivals: [Int64] = [0, 0]
        var hasLostMessage = false
        var isOpen = true

        init(number: Int) { self.number = number }
    }

    private unowned let world: VotingWorld
    private var connections: [Int: Connection] = [:]
    private var connectionCount = 0
    /// The directions in which all messages are lost, each as `key(from, to)`.
    var blocked: Set<Int> = []
    private var buffer = ByteBuffer()
    private var receiver = MessageReceiver()

    init(_ world: VotingWorld) { self.world = world }

    static func key(_ from: UInt8, _ to: UInt8) -> Int { Int(from) << 8 | Int(to) }

    private func pair(_ one: UInt8, _ other: UInt8) -> Int { Self.key(min(one, other), max(one, other)) }

    private func latency(_ from: VotingMachine, _ to: VotingMachine) -> Int64 {
        world.plan.roundTripMicroseconds.map { Int64($0[from.region][to.region] / 2) } ?? 1000 + world.delay(2000)
    }

    /// Runs `body` at the receiver, after everything sent before on this connection.
    private func transmit(
        _ connection: Connection, from: VotingMachine, to: VotingMachine, body: @escaping () -> Void
    ) {
        let direction = from.node < to.node ? 0 : 1
        connection.arrivals[direction] = max(connection.arrivals[direction], world.now + latency(from, to))
        to.after(connection.arrivals[direction] - world.now, body)
    }

    /// The connection that each end currently uses, by `key(node, peer)`.
    private var adopted: [Int: Connection] = [:]

    func connect(_ machine: VotingMachine) {
        for other in world.machines where other !== machine { connect(machine, other) }
    }

    private func connect(_ one: VotingMachine, _ other: VotingMachine) {
        guard one.isUp, other.isUp, connections[pair(one.node, other.node)] == nil else { return }
        connectionCount += 1
        let connection = Connection(number: connectionCount)
        connections[pair(one.node, other.node)] = connection
        for (from, to) in [(one, other), (other, one)] {
            transmit(connection, from: from, to: to) { [unowned self] in
                guard connection.isOpen else { return }
                adopted[Self.key(to.node, from.node)] = connection
                to.drive { $0.linkOpened(LinkEnd(node: from.node, link: connection.number)) }
            }
        }
    }

    func disconnect(_ machine: VotingMachine) {
        for other in world.machines where other !== machine {
            adopted[Self.key(machine.node, other.node)] = nil
            reset(machine, other)
        }
    }

    /// Breaks the connection between two nodes. Each end learns of that separately, and messages in transit arrive up
    /// to a random point. The next connection opens even while messages are lost, unless `needsHandshake` is set.
    func reset(_ one: VotingMachine, _ other: VotingMachine, needsHandshake: Bool = false) {
        guard let connection = connections.removeValue(forKey: pair(one.node, other.node)) else { return }
        connection.isOpen = false
        for (from, to) in [(one, other), (other, one)] {
            to.after(latency(from, to)) { [unowned self] in
                guard adopted[Self.key(to.node, from.node)] === connection else { return }
                adopted[Self.key(to.node, from.node)] = nil
                to.drive { $0.linkClosed(from.node) }
            }
        }
        reconnect(one, other, needsHandshake: needsHandshake)
    }

    private func reconnect(_ one: VotingMachine, _ other: VotingMachine, needsHandshake: Bool) {
        world.after(1000 + world.delay(20_000)) { [unowned self] in
            let isBlocked = !blocked.isDisjoint(with: [Self.key(one.node, other.node), Self.key(other.node, one.node)])
            if needsHandshake, isBlocked { reconnect(one, other, needsHandshake: true) } else { connect(one, other) }
        }
    }

    func send(_ message: DirectMessage, from: VotingMachine, to node: UInt8) {
        guard let connection = adopted[Self.key(from.node, node)], connection.isOpen else { return }
        let to = world.machine(node)
        let isBlocked = blocked.contains(Self.key(from.node, node))
        if case .addressed = message {
            if isBlocked, !exchange(&connection.hasLostMessage, with: true) {
                world.after(world.delay(200_000)) { [unowned self] in if connection.isOpen { reset(from, to) } }
            }
            if connection.hasLostMessage { return }
        } else if isBlocked || world.hasFaults && world.random.below(100) < world.plan.lossPercent {
            return
        }
        buffer.removeAll()
        message.encode(into: &buffer)
        guard let decoded = try? receiver.next(from: &buffer) else {
            return world.fail("unreadable: \(message)")
        }
        let isSplit = world.random.below(50) == 0
        transmit(connection, from: from, to: to) { [unowned self] in
            guard adopted[Self.key(node, from.node)] === connection else { return }
            world.trace("\(from.node) → \(node): \(decoded)", level: 2)
            to.drive {
                if isSplit { $0.noteProgress(from: from.node) }
                $0.receive(decoded, from: from.node)
            }
        }
    }
}
