/// Forwarding between four nodes whose homes change, driven by one seed.
///
/// Admission, `Forwarder`, `HostedSession` and the handovers are the shipping code. Moves are a model: every node gets
/// every frame, far later than a request takes, and each node learns at its own time which nodes take clients.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP
import A2Remote
import A2Replication

public final class ForwardingWorld {
    public struct Counts: Sendable {
        public var replies = 0
        public var uncertain = 0
        public var moves = 0
        public var refusals = 0
    }

    private final class Peer {
        let sim: SimNode
        let forwarder: Forwarder
        var hosted: [[Int]: (session: HostedSession, client: ScratchClient)] = [:]
        var handovers = HandoverService()
        /// By node index: the link that this end takes for open, and how far that node's frames have been sent here.
        var links: [Int: Int] = [:]
        var readPositions: [UInt64]

        init(_ sim: SimNode, seed: UInt64, nodeCount: Int) {
            self.sim = sim
            forwarder = Forwarder(
                node: sim.node, loop: 0, statistics: sim.executor.statistics, random: SeededRandom(seed: seed))
            readPositions = Array(repeating: 0, count: nodeCount)
        }
    }

    private struct Host: CommandHost {
        let world: ForwardingWorld
        let peer: Peer
        let client: ScratchClient

        var isSuspended: Bool { false }
        var served: PartitionSet { peer.forwarder.routes.served }
        func unwatch() { peer.sim.executor.unwatch(client.session) }
        func versions(of partition: Int) -> VersionVector? { peer.sim.executor.versions(partition) }

        func run(_ command: Command.Reference?, _ arguments: Arguments) -> Bool {
            world.noteRun(arguments, on: peer)
            _ = peer.sim.executor.dispatch(command, arguments, reply: client.reply, session: client.session)
            return true
        }
    }

    /// A user alone writes its keys, so each reply is known in advance, up to the writes that were uncertain.
    private final class User {
        let node: Int
        let client: ScratchClient
        var unsent: [[String]] = []
        var unanswered: [[String]] = []
        var isSuspended = false
        var values: [String: String] = [:]
        var counters: [String: Int64] = [:]

        init(node: Int, id: UInt64) {
            self.node = node
            client = ScratchClient(client: id)
        }
    }

    public private(set) var failures: [String] = []
    public private(set) var counts = Counts()
    private var random: SeededRandom
    private let breaksLinks: Bool
    private var peers: [Peer] = []
    private var users: [User] = []
    private var now: Int64 = 1
    private var events: [Int64: [() -> Void]] = [:]
    /// By sender and receiver: when the last message, or the last frame, arrives.
    private var arrivals: [[Int]: Int64] = [:]
    private var lastLink = 0
    /// The nodes that take clients for each of `tags`.
    private var serving: [[Int]]
    /// Each written value is unique. This counts how often it was written.
    private var runs: [String: Int] = [:]
    private var lastValue = 0
    /// The node that gets no frames before this time. Nothing moves at random in such a run.
    private var lagging: (index: Int, untilMilliseconds: Int64)?

    private static let nodeCount = 4
    private static let tags = ["{a}", "{b}", "{c}"]

    public init(seed: UInt64, breaksLinks: Bool, faults: RoutingFaults = []) {
        random = SeededRandom(seed: seed)
        self.breaksLinks = breaksLinks
        serving = Self.tags.indices.map { [$0] }
        let replicas = (1...Self.nodeCount).map { Replica(node: UInt8($0), generation: 0) }
        for (index, replica) in replicas.enumerated() {
            let sim = SimNode(replica: replica, counted: replicas, seed: seed &+ UInt64(index))
            peers.append(Peer(sim, seed: seed, nodeCount: Self.nodeCount))
            peers[index].forwarder.routes.faults = faults
            users += [User(node: index, id: UInt64(2 * index + 1)), User(node: index, id: UInt64(2 * index + 2))]
        }
        for first in peers.indices {
            for second in 0..<first { link(first, second) }
        }
        for index in peers.indices { peers[index].forwarder.update(view(of: index), now: now) }
    }

    public func run(milliseconds: Int64) {
        while now < milliseconds + 10_000, now < milliseconds || users.contains(where: { !$0.unanswered.isEmpty }) {
            now += 1
            for peer in peers { peer.sim.setClock(1_700_000_000_000 + now) }
            for event in events.removeValue(forKey: now) ?? [] { event() }
            if now < milliseconds { act() }
            for user in users { runCommands(of: user) }
            for index in peers.indices { step(index) }
        }
        if users.contains(where: { !$0.unanswered.isEmpty }) { failures.append("a client is never answered") }
        events = [:]
    }

    private func after(_ milliseconds: Int, on path: [Int]? = nil, _ event: @escaping () -> Void) {
        let time = max(now + 1 + Int64(milliseconds), path.flatMap { arrivals[$0] } ?? 0)
        if let path { arrivals[path] = time }
        events[time, default: []].append(event)
    }

    // MARK: Moves and faults

    /// The node rejects writes as it does after a restart, and no other node hears of that. Call before `run`.
    public func recover(_ index: Int, milliseconds: Int) {
        peers[index].sim.node[gate: .recovery] = .recovering
        after(milliseconds) { self.peers[index].sim.node[gate: .recovery] = nil }
    }

    /// The first node, which all others prefer, begins to take clients long before it has their writes. Call before `run`.
    public func returnLaggingHolder(atMilliseconds start: Int, catchesUpAtMilliseconds end: Int64) {
        lagging = (0, end)
        after(start) { [self] in
            for tag in serving.indices.dropFirst() { serving[tag].append(0) }
            for index in peers.indices { peers[index].forwarder.update(view(of: index), now: now) }
        }
    }

    public func isHomeOfAllKeys(_ index: Int) -> Bool {
        Self.tags.allSatisfy { peers[index].forwarder.routes.atHome.contains($0.withBytes { Slots.partition(of: $0) }) }
    }

    private func act() {
        let user = users[random.below(users.count)]
        if user.unanswered.isEmpty, peers[user.node].sim.node.shutGate == nil, random.below(3) == 0 {
            user.unsent = (0...random.below(6)).flatMap { _ in commands(for: user) }
            user.unanswered = user.unsent
        }
        if now % 150 == 0, lagging == nil { move(random.below(Self.tags.count)) }
        guard breaksLinks, random.below(60) == 0 else { return }
        let first = random.below(peers.count)
        let second = random.below(peers.count)
        guard let number = peers[first].links[second], peers[second].links[first] == number else { return }
        for (own, other) in [(first, second), (second, first)] {
            peers[own].links[other] = nil
            peers[own].hosted = peers[own].hosted.filter { $0.key[0] != number }
            peers[own].forwarder.linkClosed(LinkEnd(node: UInt8(other + 1), link: number), now: now)
        }
        after(random.below(100)) { self.link(first, second) }
    }

    /// Another node begins to take clients, or one of two ceases to. It knows that before the others do.
    private func move(_ tag: Int) {
        var changed = random.below(peers.count)
        if serving[tag].count > 1 {
            changed = serving[tag].remove(at: random.below(2))
        } else if !serving[tag].contains(changed) {
            serving[tag].append(changed)
        }
        counts.moves += 1
        for index in peers.indices {
            let view = view(of: index)
            after(index == changed ? 0 : 1 + random.below(100)) {
                self.peers[index].forwarder.update(view, now: self.now)
            }
        }
    }

    private func view(of own: Int) -> RoutingView {
        let holders = peers.indices.map { index in
            var holding = Holding.everything
            for (tag, nodes) in zip(Self.tags, serving) where !nodes.contains(index) {
                holding[tag.withBytes { Slots.partition(of: $0) }] = .leaving
            }
            return RoutingView.Holder(node: UInt8(index + 1), holding)
        }
        return RoutingView(own: UInt8(own + 1), isSpread: true, holders: holders, plan: nil)
    }

    private func link(_ first: Int, _ second: Int) {
        lastLink += 1
        for (own, other) in [(first, second), (second, first)] {
            peers[own].links[other] = lastLink
            peers[own].forwarder.linkOpened(LinkEnd(node: UInt8(other + 1), link: lastLink), now: now)
        }
    }

    // MARK: Nodes

    private func step(_ index: Int) {
        let peer = peers[index]
        peer.forwarder.tick(now: now, isBusyHere: false)
        let answers = peer.handovers.answers(now: now) { peer.sim.executor.versions($0) }
        for (link, bytes) in answers + peer.forwarder.takeMessages() { send(bytes, on: link, from: index) }
        for case .completed(let address, let output, _) in peer.forwarder.takeEvents() {
            let user = users[Int(address.client) - 1]
            (output ?? []).withView { user.client.reply.pointee.append(encoded: $0) }
            user.isSuspended = false
        }
        for other in peers.indices where other != index {
            if let lagging, lagging.index == other, now < lagging.untilMilliseconds { continue }
            while let (frames, next) = peer.sim.readFrames(at: peers[other].readPositions[index]) {
                peers[other].readPositions[index] = next
                after(20 + random.below(200), on: [index, other, 0]) {
                    for (header, records) in frames where self.peers[other].sim.receive(header, records) != .applied {
                        self.failures.append("node \(other + 1) does not apply a frame")
                    }
                }
            }
        }
    }

    private func send(_ bytes: [UInt8], on link: LinkEnd, from sender: Int) {
        let receiver = link == .loopback ? sender : Int(link.node) - 1
        after(link == .loopback ? 0 : random.below(8), on: [sender, receiver]) {
            guard link == .loopback || self.peers[receiver].links[sender] == link.link else { return }
            self.receive(
                bytes, on: link == .loopback ? link : LinkEnd(node: UInt8(sender + 1), link: link.link), at: receiver)
        }
    }

    private func receive(_ bytes: [UInt8], on link: LinkEnd, at index: Int) {
        let peer = peers[index]
        guard let message = ForwardedMessage(decoding: bytes) else { return failures.append("a malformed message") }
        switch message.content {
        case .request(let request):
            let key = [link.link, Int(message.id)]
            let fresh = ScratchClient(client: 100 + message.id)
            let (session, client) =
                peer.hosted[key] ?? (HostedSession(fresh.session, fresh.reply, on: peer.sim.node), fresh)
            peer.hosted[key] = (session, client)
            let host = Host(world: self, peer: peer, client: client)
            session.begin(request, host)
            if !session.run(host) { failures.append("a request waits for nothing") }
            if session.partition != nil { counts.refusals += 1 }
            send(ForwardedMessage(loop: 0, id: message.id, .reply(session.finish())).encoded, on: link, from: index)
        case .askVersions, .awaitVersions: peer.handovers.add(message, from: link, now: now)
        default: peer.forwarder.receive(message, on: link, now: now)
        }
    }

    private func noteRun(_ arguments: Arguments, on peer: Peer) {
        for word in arguments.words.map({ String(decoding: $0, as: UTF8.self) }) {
            if word.hasPrefix("{"), !peer.forwarder.routes.served.contains(word.withBytes { Slots.partition(of: $0) }) {
                failures.append("a command for \(word) runs on a node that does not serve it")
            }
            guard word.hasPrefix("value") else { continue }
            runs[word, default: 0] += 1
            if runs[word] == 2 { failures.append("the write of \(word) has run twice") }
        }
    }

    // MARK: Clients

    private func commands(for user: User) -> [[String]] {
        func key(_ kind: String) -> String {
            "\(Self.tags[random.below(Self.tags.count)])\(kind)\(user.client.session.pointee.id)"
        }
        func value() -> String {
            lastValue += 1
            return "value\(lastValue)"
        }
        return switch random.below(7) {
        case 0: [["SET", key("text"), value()]]
        case 1: [["MSET", key("text"), value(), key("text"), value()]]
        case 2: [["DEL", key("text"), key("text")]]
        case 3: [["MGET", key("text"), key("text"), key("text")]]
        case 4: [["GET", key("text")]]
        default: [["INCR", key("counter")]]
        }
    }

    /// The steps of an event loop.
    private func runCommands(of user: User) {
        let peer = peers[user.node]
        let session = user.client.session
        let reply = user.client.reply
        while !user.isSuspended, let words = user.unsent.first {
            Transaction(words: words.map { Array($0.utf8) }).forEach { command, arguments in
                var conditions = LoopConditions()
                conditions.routes = peer.forwarder.routes
                let route = peer.sim.executor.route(
                    command, arguments, session, from: .client(protocolVersion: 2, conditions))
                switch route {
                case .wait: return user.isSuspended = true
                case .forward(let slotRoute):
                    user.isSuspended = peer.forwarder.append(
                        slotRoute, command: command, arguments: arguments, session: session, reply: reply,
                        consistency: .local, executor: &peer.sim.executor)
                default:
                    if case .run = route { noteRun(arguments, on: peer) }
                    _ = peer.sim.executor.follow(route, command, arguments, reply: reply, session: session)
                }
                user.unsent.removeFirst()
            }
        }
        if session.pointee.spread.isBatchOpen {
            user.isSuspended = true
            peer.forwarder.send(session: session, reply: reply, now: now)
        }
        var output = ByteBuffer()
        var parser = ReplyParser()
        output.append(reply.pointee.takeAll())
        while !output.isEmpty, case .reply(let value) = parser.next(&output) {
            judge(value, to: user.unanswered.removeFirst(), user)
        }
    }

    private func judge(_ reply: ReplyValue, to words: [String], _ user: User) {
        counts.replies += 1
        let values = words.filter { $0.hasPrefix("value") }
        if case .error(let text) = reply {
            let isUncertain = text.starts(with: "UNCERTAIN".utf8)
            if isUncertain { counts.uncertain += 1 }
            if !breaksLinks { failures.append("\(words) fails with \(String(decoding: text, as: UTF8.self))") }
            if !isUncertain, values.contains(where: { runs[$0] != nil }) {
                failures.append("\(words) has run and failed")
            }
            return
        }
        if values.contains(where: { runs[$0] == nil }) { failures.append("\(words) is acknowledged and has not run") }
        // When a link breaks, the next home cannot ask the former one for its writes.
        guard !breaksLinks else { return }
        func value(_ key: String) -> ReplyValue { user.values[key].map { .bulk(Array($0.utf8)) } ?? .null }
        var expected = ReplyValue.simple(Array("OK".utf8))
        switch words[0] {
        case "GET": expected = value(words[1])
        case "MGET": expected = .array(words[1...].map(value))
        case "DEL": expected = .integer(Int64(words[1...].count { user.values.removeValue(forKey: $0) != nil }))
        case "INCR":
            user.counters[words[1], default: 0] += 1
            expected = .integer(user.counters[words[1]] ?? 0)
        default: for index in stride(from: 1, to: words.count, by: 2) { user.values[words[index]] = words[index + 1] }
        }
        if reply != expected { failures.append("\(words) misses an earlier write: \(reply) instead of \(expected)") }
    }
}
