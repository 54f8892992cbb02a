/// The network runs a protocol that it does not know, without replication.
import A2Base
import A2Commands
import A2Membership
import A2NodeState
import A2PeerWire
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

/// Answers each message once. It borrows the kind of PUBLISH, which has no other owner here.
private final class Echo: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.publish]
    let followsStream = true
    private(set) var openLinks: Set<Int> = []
    private(set) var received: [[UInt8]] = []
    private var outbox: [(channel: Topic, payload: [UInt8])] = []

    init(_ network: PeerNetwork) {
        self.network = network
        network.register(self)
    }

    func ask(_ payload: [UInt8]) { outbox.append((Topic(.channel, Array("echo".utf8)), payload)) }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .publish(let channel, let payload) = message else { return }
        received.append(payload.array)
        if !link.isUpstream { outbox.append((channel, payload.array)) }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        if case .linkEstablished(let link, _) = event { openLinks.insert(link.number) }
        if case .linkClosed(let link, _) = event { openLinks.remove(link.number) }
    }

    func send(on link: PeerLink, _ now: Moment) -> Bool {
        guard let (channel, payload) = outbox.popLast() else { return false }
        payload.withView { link.send(.publish(channel: channel, payload: $0)) }
        return true
    }
}

@Suite struct PeerNetworkTests {
    private let now = Moment(unixMilliseconds: 1_750_000_000_000, monotonicMilliseconds: 1000)
    private let cores = (1...2).map { (number: UInt8) in
        let replica = Replica(node: number)
        return SimNode(replica: replica, counted: [replica], seed: 7, backlogBytes: 1 << 16)
    }

    private func member(_ number: UInt8, seeds: [PeerAddress]) throws -> Echo {
        let settings = ReplicationSettings(
            nodeNumber: number, name: "n\(number)", region: "", cluster: "c", incarnation: UInt128(number) << 64,
            advertise: try PeerAddress("n\(number):1"), seeds: seeds)
        let network = PeerNetwork(
            node: cores[Int(number) - 1].node, settings: settings, random: SeededRandom(seed: UInt64(number)),
            recovered: RecoveredState())
        network.resume(RecoveredState(), in: try #require(ClusterID(rawValue: 1)), hasLostData: false)
        network.start(now)
        network.enterCluster(now)
        return Echo(network)
    }

    /// Two members, of which the first has dialled the second.
    private func linkedPair() throws -> (Echo, Echo) {
        let one = try member(1, seeds: [try PeerAddress("n2:1")])
        let two = try member(2, seeds: [])
        one.network.dialled(target: 0, link: 1, now)
        two.network.accepted(link: 1, from: "n1", now)
        exchange(one, two)
        return (one, two)
    }

    /// Moves bytes until neither end has any.
    private func exchange(_ one: Echo, _ two: Echo) {
        var hasMoved = true
        while hasMoved {
            hasMoved = false
            for (from, to) in [(one.network, two.network), (two.network, one.network)] {
                _ = from.tick(now)
                guard let output = from.output(link: 1), !output.pointee.isEmpty else { continue }
                to.receive(link: 1, &output.pointee, now)
                hasMoved = true
            }
        }
    }

    @Test("A new protocol gets links, membership and messages of any size", arguments: [5, 300_000])
    func echo(byteCount: Int) throws {
        let (one, two) = try linkedPair()
        #expect(one.openLinks == [1] && two.openLinks == [1])
        #expect(one.network.members.present.count == 2 && two.network.members.present.count == 2)
        let payload = (0..<byteCount).map { UInt8(truncatingIfNeeded: $0 % 251) }
        one.ask(payload)
        exchange(one, two)
        #expect(two.received == [payload] && one.received == [payload])
    }

    @Test("A nonce does not follow from the seed")
    func nonces() throws {
        let nonces = try [1, 2].map { (entropy: UInt8) in
            var process = ProcessInterface()
            process.secretBytes = { [UInt8](repeating: entropy, count: $0) }
            let settings = ReplicationSettings(
                nodeNumber: 1, name: "n1", region: "", cluster: "c", incarnation: 1, advertise: try PeerAddress("n1:1"))
            let core = cores[0].node
            let node = Node(
                replica: core.replica, commands: .shared, databaseCount: core.databaseCount,
                partitions: core.partitions,
                backlog: core.backlog, statistics: [], process: process)
            return PeerNetwork(
                node: node, settings: settings, random: SeededRandom(seed: 1), recovered: RecoveredState()
            )
            .newNonce()
        }
        #expect(nonces[0] != nonces[1])
    }

    @Test("A message that no protocol owns closes the link")
    func unowned() throws {
        let (one, two) = try linkedPair()
        one.network.link(1)?.send(.versionsRequest)
        exchange(one, two)
        #expect(one.openLinks.isEmpty && two.openLinks.isEmpty)
    }
}
