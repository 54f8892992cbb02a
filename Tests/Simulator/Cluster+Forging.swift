/// Messages that a faulty peer might send after the handshake, for the fuzzer.
import A2Base
import A2Membership
import A2PeerWire
import A2Replication

extension Cluster {
    /// Two linked members, each with a write.
    public static func linkedPair() -> Cluster {
        var plan = ClusterPlan(.calm, nodes: 2)
        plan.faults = []
        plan.placeCount = 2
        plan.hasAllDatabases = true
        let cluster = Cluster(seed: 1, plan: plan)
        cluster.delays = [[0, 0], [0, 0]]
        for index in 0..<2 { cluster.start(index, seeds: index == 0 ? [] : [0]) }
        while cluster.slots.contains(where: { $0.node?.takesWrites != true }) { cluster.advance(to: cluster.now + 20) }
        for index in 0..<2 {
            guard let node = cluster.slots[index].node else { continue }
            node.core.setClock(cluster.moment(index).unixMilliseconds)
            _ = node.core.run(["INCR", "{a}n"].map { Array($0.utf8) })
            cluster.readOwnFrames(index, node)
            cluster.planTurn(index, in: 1)
        }
        cluster.advance(to: cluster.now + 20)
        return cluster
    }

    /// The contents of one message of each kind, about the nodes of `linkedPair`.
    public static var sampleMessages: [[UInt8]] {
        var maker = MessageMaker(random: SeededRandom(seed: 1))
        let now = linkedPair().now
        maker.nodes = 1...3
        maker.unixMilliseconds = now
        maker.latestTick = UInt64(now - Stamp.epochMilliseconds) << Stamp.counterBits
        return (MessageKind.allCases + MessageKind.allCases).compactMap { kind in
            try? maker.make(kind) { message in
                var bytes = ByteBuffer()
                bytes.append(message)
                return bytes.view.dropFirst(MessageMaker.envelope([]).count).array
            }
        }
    }

    /// Passes each forged message to the first node, on the link that its flags choose. Returns the first violated
    /// invariant, or nil if there is none.
    public func receive(forged messages: [(flags: UInt8, bytes: [UInt8])]) -> String? {
        guard let node = slots[0].node else { return nil }
        for (flags, content) in messages {
            let links = node.links.filter { !$0.isClosing }
            guard !links.isEmpty else { break }
            var input = ByteBuffer()
            input.append(MessageMaker.envelope(content))
            Invariants.observe(fail) {
                node.network.receive(link: links[Int(flags & 1) % links.count].number, &input, moment(0))
            }
            obey(0)
            planTurn(0, in: 0)
            advance(to: now + 2)
        }
        advance(to: now + 150)
        // The simulator's own checks assume honest peers.
        return failures.first { $0.contains("violated invariant") }
    }
}
