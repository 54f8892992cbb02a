/// One database comes from a Redis server. An operator switches it over and back at any time, while each node has a client
/// that counts in it. No increment is lost or doubled.
import A2RESP
import A2RESPClient
import A2Simulator

final class MigrationWorkload: ClientWorkload {
    private let cluster: SimulatedCluster
    private let redis: SimulatedRedis
    private var keyCount = 0
    private var replyCount = 0

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        redis = SimulatedRedis(cluster.network)
        cluster.ask(cluster[1], "A2.MIGRATION START \(redis.machine.host) 6379 DATABASES 0:5")
        // As the tool does, before it lets clients come.
        for node in cluster.members {
            cluster.wait { cluster.ask(node, "A2.MIGRATION STATUS")["phase"]?.text == nil ? "no move begins" : nil }
        }
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let administrator = cluster.client(node.id)
        return [counter(at: node)] + (node.id == 1 ? [{ self.turn(administrator) }] : [])
    }

    private func turn(_ client: SimulatedClient) {
        cluster.pass(milliseconds: cluster.random(below: 3000))
        let isSwitched = client.call("A2.MIGRATION STATUS")["phase"]?.text == nil
        let line = isSwitched ? "A2.MIGRATION BACK \(redis.machine.host) 6379 DATABASES 0:5" : "A2.MIGRATION SWITCH"
        let reply = client.call(line)
        cluster.note("\(line): \(reply.leaves)")
    }

    private func counter(at node: SimulatedNode) -> () -> Void {
        let client = cluster.client(node.id)
        client.setup = [["SELECT", "5"]]
        var key: (name: String, sinceMilliseconds: Int64, next: Int64)?
        return { [self] in
            keyCount += 1
            let (name, since, next) = key ?? ("moved:\(keyCount)", cluster.nowMilliseconds, 1)
            let reply = client.call("INCR " + name)
            guard let value = reply.integer else {
                // An uncertain write may still run after the next one.
                key = reply.errorText?.hasPrefix("UNCERTAIN") == true ? nil : (name, since, next)
                return
            }
            replyCount += 1
            key = cluster.nowMilliseconds < since + 10_000 ? (name, since, value + 1) : nil
            let time = since...cluster.nowMilliseconds
            cluster.expect(
                value == next
                    || value < next
                        && cluster.guarantees.allowsStaleAnswer(of: cluster.layout.crdtService, during: time),
                "\(name) on node \(node.id) is \(value), not \(next)")
        }
    }

    func audit() {
        cluster.expect(replyCount > 0, "no increment has passed the move")
        redis.kill()
    }
}
