/// Each node reads what the others have written a moment ago.
///
/// The other workloads read only their own writes, or wait for the end. This one judges how soon the nodes agree again
/// after a fault.
import A2RESP
import A2RESPClient

final class VisibilityWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private var lastElement = 0
    /// In the order of their acknowledgements.
    private var writes: [(element: Int, request: Request)] = []
    private var readCount = 0

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [
            { [self] in
                lastElement += 1
                let element = lastElement
                if client.call("SADD \(arguments(element))") != nil { writes.append((element, client.lastRequest)) }
                read(client)
            }
        ]
    }

    private func arguments(_ element: Int) -> String { "seen:\(element % 32) \(element)" }

    private func read(_ client: JudgedClient) {
        let latest = cluster.nowMilliseconds - Guarantees.replicationMillisecondsMax
        guard let last = writes.lastIndex(where: { $0.request.time.upperBound < latest }) else { return }
        let (element, write) = writes[max(last - cluster.random(below: cluster.pick([3, 1000])), 0)]
        guard let reply = client.call("SISMEMBER \(arguments(element))") else { return }
        readCount += 1
        guard reply != .integer(1) else { return }
        cluster.tally.replies[name]?.excusedCount += 1
        cluster.require(
            reply == .integer(0) ? cluster.guarantees.excuse(forMissing: write, in: client.lastRequest) : nil,
            for: "node \(client.node.id) misses \(arguments(element)), which node \(write.node) wrote at \(write.time)")
    }

    func audit() { cluster.expect(readCount > 0, "no node has read the write of another") }
}
