/// An operator adopts and releases one prefix again and again, while each node has a client that adds numbers to a
/// list, a set and a counter of its own. No acknowledged number is lost, and none is added twice.
import A2RESP
import A2RESPClient
import A2Simulator

final class ConversionWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    /// The acknowledged numbers with their requests, by the id of the client's node.
    private var acknowledged: [Int: [(number: Int, request: Request)]] = [:]
    private var nextNumber = 0
    private var isConverting = false

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        cluster.hasConversions = true
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let writer = judgedClient(.converted, at: node)
        let administrator = cluster.client(node.id)
        return [{ self.write(writer, node: node.id) }, { self.convertSometimes(administrator) }]
    }

    private func write(_ client: JudgedClient, node: Int) {
        nextNumber += 1
        let number = nextNumber
        let lines = [
            "MULTI", "RPUSH v:{\(node)}list \(number)", "SADD v:{\(node)}set \(number)", "INCR v:{\(node)}count",
            "EXEC",
        ]
        guard let reply = client.run(lines.map(\.words)).replies?.last else { return }
        cluster.expect(reply.elements?.count { !$0.isError } == 3, "a conversion causes \(reply.leaves)")
        acknowledged[node, default: []].append((number, client.lastRequest))
    }

    private func convertSometimes(_ client: SimulatedClient) {
        guard !isConverting, cluster.random(below: 8) == 0 else { return }
        isConverting = true
        _ = convert(client)
        // A released keyspace stays in memory for ten seconds, so the conversions become rarer as the keys grow.
        cluster.pass(milliseconds: nextNumber / 10)
        isConverting = false
    }

    /// Runs the next conversion. Returns its error, or nil if it succeeds.
    private func convert(_ client: SimulatedClient) -> String? {
        let line =
            client.call("A2.KEYSPACE OF v:").isNull ? "A2.KEYSPACE ADOPT v PREFIX v: FORCE" : "A2.KEYSPACE RELEASE v"
        let reply = cluster.switching(.converted) { client.call(line) }
        cluster.note("\(line): \(reply.leaves)")
        return reply.errorText.map { "\(line) gives \($0)" }
    }

    /// Checks that a conversion succeeds in each direction. With an eviction policy it may be refused, because a full
    /// cache has no room for the second copy of the keys.
    func finish() {
        for _ in 0..<2 {
            cluster.awaitInQuietEnd {
                let error = convert(cluster.client(cluster.pick(cluster.members).id))
                return cluster.layout.evictionPolicy != nil && error?.contains("no room") == true ? nil : error
            }
        }
    }

    func audit() {
        for (node, writes) in acknowledged.sorted(by: { $0.key < $1.key }) {
            let lines = ["LRANGE v:{\(node)}list 0 -1", "SMEMBERS v:{\(node)}set", "GET v:{\(node)}count"]
            let replies = cluster.ask(cluster.pick(cluster.members), lines.map(\.words))
            let present = Set(replies[1].leaves)
            cluster.expect(
                replies[0].leaves.sorted() == present.sorted() && (replies[2].integer ?? 0) == Int64(present.count),
                "the keys of node \(node) disagree after conversions: \(replies.map(\.leaves))")
            for (number, write) in writes where !present.contains("\(number)") {
                requireExcuse(forLossOf: write, "number \(number) of node \(node) is lost in a conversion")
            }
        }
    }
}
