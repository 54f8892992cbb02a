/// Many counters that all nodes increment, each only now and then.
///
/// Between two increments a counter settles. A node that then applies writes in a wrong order keeps a wrong sum, which
/// the next increment of a busy counter would repair.
import A2RESP
import A2RESPClient
import A2Simulator

final class CounterWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private var counters = [(acknowledged: [Request], uncertainCount: Int)](repeating: ([], 0), count: 100)

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [{ [self] in for _ in 0..<3 { increment(cluster.random(below: counters.count), client) } }]
    }

    private func increment(_ number: Int, _ client: JudgedClient) {
        switch client.run([["INCR", "counter:\(number)"]]) {
        case .replied(let replies):
            cluster.expect(!replies[0].isError, "an increment gives \(replies[0].leaves)")
            counters[number].acknowledged.append(client.lastRequest)
        case .uncertain: counters[number].uncertainCount += 1
        case .refused: break
        }
    }

    func audit() {
        let counts = cluster.ask(cluster.pick(cluster.members), counters.indices.map { ["GET", "counter:\($0)"] })
        for (number, counter) in counters.enumerated() {
            judge(
                count: Int(counts[number].integer ?? 0), of: "counter:\(number)", acknowledged: counter.acknowledged,
                uncertainCount: counter.uncertainCount)
        }
    }
}
