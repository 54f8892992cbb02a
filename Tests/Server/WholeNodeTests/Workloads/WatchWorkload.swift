/// Clients that increment one strong key with WATCH, so that no two transactions may write the same value.
import A2RESP
import A2RESPClient

final class WatchWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private let key = Layout.strongPrefix + "watched"
    private var written: Set<Int64> = []

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(.strong, at: node)
        return [{ self.increment(client) }]
    }

    private func increment(_ client: JudgedClient) {
        guard let replies = client.run([["UNWATCH"], ["WATCH", key], ["GET", key]]).replies else { return }
        let value = (replies[2].integer ?? 0) + 1
        cluster.pass(milliseconds: cluster.random(below: 30))
        guard client.run([["MULTI"], ["SET", key, "\(value)"], ["EXEC"]]).replies?.last?.isNull == false else { return }
        cluster.expect(written.insert(value).inserted, "two transactions have written \(value)")
    }

    func audit() {
        let value = cluster.ask(cluster.members[0], "GET \(key)").integer ?? 0
        cluster.expect(value >= (written.max() ?? .max), "the watched key ends at \(value)")
    }
}
