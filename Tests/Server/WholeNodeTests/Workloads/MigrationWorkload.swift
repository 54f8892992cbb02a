/// One database comes from a Redis server. An operator switches it over and back at any time, while each node has a client
/// that counts in it. No increment is lost or doubled.
import A2RESP
import A2RESPClient
import A2Simulator

final class MigrationWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private let redis: SimulatedRedis
    private var counters: [(acknowledged: [Request], uncertainCount: Int)] = []

    private var start: String { "A2.MIGRATION START \(redis.machine.host) 6379 DATABASES 0:5" }

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        redis = SimulatedRedis(cluster.network)
        cluster.hasMigration = true
        cluster.readPlacement()
        cluster.ask(cluster[1], start)
        // Waits until every node knows of the move, as `a2 migrate` does before it lets clients come.
        for node in cluster.members {
            cluster.wait { cluster.ask(node, "A2.MIGRATION STATUS")["phase"]?.text == nil ? "no move begins" : nil }
        }
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let administrator = cluster.client(node.id)
        func operate() {
            cluster.pass(milliseconds: cluster.random(below: 3000))
            guard node === cluster.members.first else { return }
            _ = takeOverIfOrphaned(administrator) ?? turn(administrator)
        }
        return [counter(at: node), operate]
    }

    /// Takes the move over if the node that ran it has been removed, as `a2 migrate --force` does. Returns the error, or
    /// nil if it succeeds or is not needed.
    private func takeOverIfOrphaned(_ client: SimulatedClient) -> String? {
        guard let runner = client.call("A2.MIGRATION STATUS")["node"]?.integer, !cluster[Int(runner)].isMember else {
            return nil
        }
        let isListed = client.call("A2.PEERS").elements?.contains {
            $0["id"]?.integer == runner && $0["membership"]?.text == "member"
        }
        guard isListed == false else { return "node \(runner) runs the move, and has not been removed yet" }
        return cluster.switching(.migrated) { awaitEnd(of: start + " FORCE", client) }.errorText
    }

    private func awaitEnd(of line: String, _ client: SimulatedClient) -> ReplyValue {
        let reply = client.call(line)
        let end = cluster.nowMilliseconds + 20_000
        while !reply.isError, status(client).isBusy, cluster.nowMilliseconds < end { cluster.pass(milliseconds: 100) }
        cluster.note("\(line): \(reply.leaves)")
        return reply
    }

    private func status(_ client: SimulatedClient) -> (isSwitched: Bool, isBusy: Bool) {
        let status = client.call("A2.MIGRATION STATUS")
        let phase = status["phase"]?.text
        return (
            phase == nil && !status.isError, phase.map { $0 != "forwarding" || status["busy"]?.integer == 1 } ?? false
        )
    }

    /// Switches to a2, or back to Redis if already switched. Returns the error, or nil if it succeeds.
    private func turn(_ client: SimulatedClient) -> String? {
        let wasSwitched = status(client).isSwitched
        let line = wasSwitched ? "A2.MIGRATION BACK \(redis.machine.host) 6379 DATABASES 0:5" : "A2.MIGRATION SWITCH"
        let reply = cluster.switching(.migrated) { awaitEnd(of: line, client) }
        let outcome = status(client)
        return outcome.isSwitched != wasSwitched && !outcome.isBusy
            ? nil : "\(line) gives \(reply.leaves), and then \(client.call("A2.MIGRATION STATUS").leaves)"
    }

    private func counter(at node: SimulatedNode) -> () -> Void {
        let client = judgedClient(.migrated, at: node)
        client.connection.setup = [["SELECT", "5"]]
        var current: (number: Int, sinceMilliseconds: Int64)?
        return { [self] in
            if current == nil { counters.append(([], 0)) }
            let (number, since) = current ?? (counters.count - 1, cluster.nowMilliseconds)
            current = cluster.nowMilliseconds < since + 10_000 ? (number, since) : nil
            let commands = [["INCR", "moved:\(number)"]]
            switch client.run(commands) {
            case .refused: break
            case .uncertain:
                counters[number].uncertainCount += 1
                // The client moves to a new counter, because the uncertain write may still run after its next one.
                current = nil
            case .replied(let replies):
                counters[number].acknowledged.append(client.lastRequest)
                let expected = Int64(counters[number].acknowledged.count)
                guard replies[0].integer != expected else { return }
                let text = "moved:\(number) on node \(node.id) is \(replies[0].leaves), not \(expected)"
                client.requireExcuse(forStaleAnswerTo: client.request(commands, since: since), text)
                cluster.expect(
                    (1..<expected).contains(replies[0].integer ?? 0), "no earlier state explains it: \(text)")
            }
        }
    }

    /// Checks that the way back succeeds if the data is switched, and then the switch itself. Skipped for a cache,
    /// which may have no room for the source's data.
    func finish() {
        let client = cluster.client(cluster.members[0].id)
        guard cluster.layout.evictionPolicy == nil else { return }
        repeat {
            cluster.awaitInQuietEnd { takeOverIfOrphaned(client) ?? turn(client) }
        } while !status(client).isSwitched
    }

    func audit() {
        let reads = [["SELECT", "5"]] + counters.indices.map { ["GET", "moved:\($0)"] }
        for ((number, counter), reply) in zip(counters.enumerated(), cluster.ask(cluster.members[0], reads).dropFirst())
        {
            judge(
                count: Int(reply.integer ?? 0), of: "moved:\(number)", acknowledged: counter.acknowledged,
                uncertainCount: counter.uncertainCount)
        }
        redis.kill()
    }
}
