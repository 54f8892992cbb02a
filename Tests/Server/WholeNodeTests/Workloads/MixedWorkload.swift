/// Pipelines that mix every kind of key in the cluster, with transactions, scripts, documents and a query over all of them.
///
/// Each client has keys of its own, so it knows every reply. It takes new keys once a fault has left it unsure.
import A2RESP
import A2RESPClient
import A2Simulator

final class MixedWorkload: ClientWorkload {
    private struct Keys {
        let owner: Int
        let sinceMilliseconds: Int64
        /// By the name of a hash.
        var counts: [String: Int] = [:]
    }

    private typealias Step = (commands: [[String]], lastReply: [String])

    private let cluster: SimulatedCluster
    private let services: [Service]
    private var ownerCount = 0
    private var replyCount = 0

    /// A fault excuses stale answers for all keys that existed then, so keys must not live for ever.
    private static let keysMillisecondsMax: Int64 = 10_000

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        services =
            [cluster.layout.crdtService] + (cluster.layout.hasKeyspace ? [.strong] : [])
            + (cluster.hasConversions ? [.converted] : [])
        let prefixes = services.map { $0.prefix + "mixed:" }
        cluster.ask(
            cluster[1], "FT.CREATE mixed PREFIX \(prefixes.count) \(prefixes.joined(separator: " ")) SCHEMA owner TAG")
        // No fault may lose the definition.
        cluster.pass(milliseconds: Int(Guarantees.lossMillisecondsMax))
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = JudgedClient(services, at: node, on: cluster)
        var keys = newKeys()
        return [
            { [self] in
                let isKnown = call(client, &keys, node: node.id)
                if !isKnown || cluster.nowMilliseconds > keys.sinceMilliseconds + Self.keysMillisecondsMax {
                    keys = newKeys()
                }
            }
        ]
    }

    func audit() { cluster.expect(replyCount > 0, "no mixed pipeline got its replies") }

    private func newKeys() -> Keys {
        ownerCount += 1
        return Keys(owner: ownerCount, sinceMilliseconds: cluster.nowMilliseconds)
    }

    private func step(_ keys: inout Keys) -> Step {
        let key = "\(cluster.pick(services).prefix)mixed:{\(keys.owner).\(cluster.random(below: 3))}"
        guard let count = keys.counts[key] else {
            keys.counts[key] = 0
            return ([["HSET", key, "owner", "\(keys.owner)", "n", "0"]], ["2"])
        }
        let increment = ["HINCRBY", key, "n", "1"]
        let next = ["\(count + 1)"]
        let writes: [Step] = [
            ([increment], next), ([["MULTI"], increment, ["HLEN", key], ["EXEC"]], next + ["2"]),
            ([["EVAL", "return redis.call('HINCRBY', KEYS[1], 'n', 1)", "1", key]], next),
        ]
        let known = keys.counts.keys.sorted()
        let others: [Step] = [
            ([["EXISTS"] + known], ["\(known.count)"]),
            (
                known.map { ["SET", $0 + "t", "\(count)"] } + [["MGET"] + known.map { $0 + "t" }],
                known.map { _ in "\(count)" }
            ),
            (known.map { ["SET", $0 + "t", "x"] } + [["UNLINK"] + known.map { $0 + "t" }], ["\(known.count)"]),
            ([["HGET", key, "n"]], ["\(count)"]),
            ([["JSON.SET", key + "d", "$", "[\(count)]"], ["JSON.GET", key + "d"]], ["[\(count)]"]),
            (["FT.SEARCH mixed @owner:{\(keys.owner)} LIMIT 0 0".words], ["\(keys.counts.count)"]),
        ]
        guard cluster.random(below: 2) == 0 else { return cluster.pick(others) }
        keys.counts[key] = count + 1
        return cluster.pick(writes)
    }

    /// Returns whether the client still knows its keys.
    private func call(_ client: JudgedClient, _ keys: inout Keys, node: Int) -> Bool {
        let steps = (0...cluster.random(below: 6)).map { _ in step(&keys) }
        guard var replies = client.run(steps.flatMap(\.commands)).replies?[...] else { return false }
        for step in steps {
            let reply = replies[replies.startIndex + step.commands.count - 1]
            replies = replies.dropFirst(step.commands.count)
            if reply.leaves == step.lastReply { continue }
            let time = keys.sinceMilliseconds...cluster.nowMilliseconds
            cluster.expect(
                !reply.isError && services.contains { cluster.guarantees.allowsStaleAnswer(of: $0, during: time) },
                "node \(node) answers \(step.commands) with \(reply.leaves), not \(step.lastReply), in \(steps.map(\.commands))"
            )
            return false
        }
        replyCount += 1
        return true
    }
}
