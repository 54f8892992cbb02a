/// An operator adopts and releases one prefix again and again, while each node has a client that adds numbers to a
/// list, a set and a counter of its own. No acknowledged number is lost, and none is added twice.
import A2RESP
import A2RESPClient
import A2Simulator

final class ConversionWorkload: ClientWorkload {
    private let cluster: SimulatedCluster
    /// By node.
    private var acknowledged: [Int: [(number: Int, milliseconds: Int64)]] = [:]
    private var nextNumber = 0
    private var isConverting = false

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        cluster.hasConversions = true
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let writer = cluster.client(node.id)
        let administrator = cluster.client(node.id)
        return [{ self.write(writer, node: node.id) }, { self.convert(administrator) }]
    }

    private func write(_ client: SimulatedClient, node: Int) {
        nextNumber += 1
        let number = nextNumber
        let start = cluster.nowMilliseconds
        let lines = [
            "MULTI", "RPUSH v:{\(node)}list \(number)", "SADD v:{\(node)}set \(number)", "INCR v:{\(node)}count",
            "EXEC",
        ]
        let reply = client.run(lines.map(\.words))[4]
        if reply.elements?.count == 3 { acknowledged[node, default: []].append((number, start)) }
        cluster.expect(
            !reply.isError || cluster.layout.evictionPolicy != nil || !cluster.guarantees.disturbances.isEmpty,
            "a conversion causes \(reply.leaves)")
    }

    private func convert(_ client: SimulatedClient) {
        guard !isConverting, cluster.random(below: 8) == 0 else { return }
        isConverting = true
        let line =
            client.call("A2.KEYSPACE OF v:").isNull ? "A2.KEYSPACE ADOPT v PREFIX v: FORCE" : "A2.KEYSPACE RELEASE v"
        let reply = client.call(line)
        cluster.note("\(line): \(reply.leaves)")
        isConverting = false
    }

    func audit() {
        for (node, writes) in acknowledged.sorted(by: { $0.key < $1.key }) {
            let lines = ["LRANGE v:{\(node)}list 0 -1", "SMEMBERS v:{\(node)}set", "GET v:{\(node)}count"]
            let replies = cluster.ask(cluster.pick(cluster.members), lines.map(\.words))
            let present = Set(replies[1].leaves)
            cluster.expect(
                replies[0].leaves.sorted() == present.sorted() && (replies[2].integer ?? 0) == Int64(present.count),
                "the keys of node \(node) disagree after conversions: \(replies.map(\.leaves))")
            for (number, time) in writes where !present.contains("\(number)") {
                cluster.expect(
                    cluster.guarantees.allowsLoss(of: .converted, writtenAt: time),
                    "number \(number) of node \(node) is lost in a conversion")
            }
        }
    }
}
