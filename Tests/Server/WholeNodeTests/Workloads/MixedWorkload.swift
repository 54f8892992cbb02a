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
        /// The count that each hash must have, by its key.
        var counts: [String: Int] = [:]
    }

    private struct Step {
        let commands: [[String]]
        let lastReply: [String]
        /// Whether a home that lacks some of the client's writes could give this reply.
        let isEarlier: ([String]) -> Bool

        init(_ commands: [[String]], _ lastReply: [String], isEarlier: @escaping ([String]) -> Bool) {
            self.commands = commands
            self.lastReply = lastReply
            self.isEarlier = isEarlier
        }

        /// The reply consists of counts, which lost writes can only lower.
        init(_ commands: [[String]], counts: [Int], least: Int = 0) {
            self.init(commands, counts.map { "\($0)" }) { reply in
                reply.count == counts.count
                    && zip(reply, counts).allSatisfy { Int($0).map((least...$1).contains) == true }
            }
        }
    }

    let cluster: SimulatedCluster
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
        // Waits until the index definition is synced, so that no fault can lose it.
        cluster.pass(milliseconds: Int(Guarantees.unsyncedMillisecondsMax))
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(services, at: node)
        var keys = newKeys()
        return [
            { [self] in
                let isKnown = call(client, &keys)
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
            return Step([["HSET", key, "owner", "\(keys.owner)", "n", "0"]], counts: [2], least: 2)
        }
        let increment = ["HINCRBY", key, "n", "1"]
        let writes = [
            Step([increment], counts: [count + 1], least: 1),
            Step([["MULTI"], increment, ["HLEN", key], ["EXEC"]], counts: [count + 1, 2], least: 1),
            Step([["EVAL", "return redis.call('HINCRBY', KEYS[1], 'n', 1)", "1", key]], counts: [count + 1], least: 1),
        ]
        let known = keys.counts.keys.sorted()
        let twins = known.map { $0 + "t" }
        let greatest = keys.counts.values.max() ?? 0
        func isCount(_ text: String, upTo limit: Int) -> Bool { Int(text).map { $0 <= limit } ?? text.isEmpty }
        let others = [
            Step([["EXISTS"] + known], counts: [known.count]),
            Step(twins.map { ["SET", $0, "\(count)"] } + [["MGET"] + twins], twins.map { _ in "\(count)" }) {
                $0.allSatisfy { $0 == "x" || isCount($0, upTo: greatest) }
            },
            Step(twins.map { ["SET", $0, "x"] } + [["UNLINK"] + twins], counts: [known.count]),
            Step([["HGET", key, "n"]], ["\(count)"]) { $0.allSatisfy { isCount($0, upTo: count) } },
            Step([["JSON.SET", key + "d", "$", "[\(count)]"], ["JSON.GET", key + "d"]], ["[\(count)]"]) {
                $0.allSatisfy { isCount(String($0.dropFirst().dropLast()), upTo: count) }
            },
            Step(["FT.SEARCH mixed @owner:{\(keys.owner)} LIMIT 0 0".words], counts: [keys.counts.count]),
        ]
        guard cluster.random(below: 2) == 0 else { return cluster.pick(others) }
        keys.counts[key] = count + 1
        return cluster.pick(writes)
    }

    /// Makes one call. Returns false if a fault has left the client unsure of the state of its keys.
    private func call(_ client: JudgedClient, _ keys: inout Keys) -> Bool {
        let steps = (0...cluster.random(below: 6)).map { _ in step(&keys) }
        guard var replies = client.run(steps.flatMap(\.commands)).replies?[...] else { return false }
        for step in steps {
            let reply = replies[replies.startIndex + step.commands.count - 1]
            replies = replies.dropFirst(step.commands.count)
            if reply.leaves == step.lastReply { continue }
            let text =
                "node \(client.node.id) answers \(step.commands) with \(reply.leaves), not \(step.lastReply), in "
                + "\(steps.map(\.commands))"
            client.requireExcuse(forStaleAnswerTo: client.request(step.commands, since: keys.sinceMilliseconds), text)
            cluster.expect(!reply.isError && step.isEarlier(reply.leaves), "no earlier state explains it: \(text)")
            return false
        }
        replyCount += 1
        return true
    }
}
