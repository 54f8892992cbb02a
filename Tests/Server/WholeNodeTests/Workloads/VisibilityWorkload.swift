/// Each node reads what the others have written or deleted a moment ago.
///
/// The other workloads read only their own writes, or wait for the end. This one judges how soon the nodes agree again
/// after a fault. It never uses a name twice, so no later write hides a lost deletion.
import A2RESP
import A2RESPClient

final class VisibilityWorkload: ClientWorkload {
    /// A key, or an element of a set.
    private struct Item {
        let number: Int

        private var isKey: Bool { number % 4 == 0 }
        private var name: String { isKey ? "seen:key:\(number)" : "seen:\(number % 32) \(number)" }
        var addition: String { isKey ? "SET \(name) 1" : "SADD \(name)" }
        var deletion: String { (isKey ? "DEL " : "SREM ") + name }
        var test: String { (isKey ? "EXISTS " : "SISMEMBER ") + name }
    }

    private struct Write {
        let item: Item
        let isDeletion: Bool
        let request: Request

        var text: String { "\(isDeletion ? item.deletion : item.addition) of node \(request.node)" }
        var expectedReply: ReplyValue { .integer(isDeletion ? 0 : 1) }
    }

    let cluster: SimulatedCluster
    private var lastNumber = 0
    /// In the order of their acknowledgements.
    private var writes: [Write] = []
    /// The numbers of the items whose deletion has begun, whatever its outcome.
    private var doomed: Set<Int> = []
    private var readCount = 0

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [
            { [self] in
                if cluster.random(below: 3) == 0 { delete(client) } else { add(client) }
                read(client)
            }
        ]
    }

    private func add(_ client: JudgedClient) {
        lastNumber += 1
        let item = Item(number: lastNumber)
        guard client.call(item.addition) != nil else { return }
        writes.append(Write(item: item, isDeletion: false, request: client.lastRequest))
    }

    private func delete(_ client: JudgedClient) {
        guard let item = pickEarlierWrite()?.item, doomed.insert(item.number).inserted,
            client.call(item.deletion) == .integer(1)
        else { return }
        writes.append(Write(item: item, isDeletion: true, request: client.lastRequest))
    }

    private func pickEarlierWrite() -> Write? {
        let latest = cluster.nowMilliseconds - Guarantees.replicationMillisecondsMax
        guard let last = writes.lastIndex(where: { $0.request.time.upperBound < latest }) else { return nil }
        return writes[max(last - cluster.random(below: cluster.pick([3, 1000])), 0)]
    }

    private func isFinal(_ write: Write) -> Bool { write.isDeletion || !doomed.contains(write.item.number) }

    private func read(_ client: JudgedClient) {
        guard let write = pickEarlierWrite(), let reply = client.call(write.item.test), isFinal(write) else { return }
        readCount += 1
        guard reply != write.expectedReply else { return }
        cluster.tally.replies[name]?.excusedCount += 1
        cluster.require(
            reply.integer == nil ? nil : cluster.guarantees.excuse(forMissing: write.request, in: client.lastRequest),
            for: "node \(client.node.id) misses \(write.text), written at \(write.request.time)")
    }

    func audit() {
        cluster.expect(readCount > 0, "no node has read the write of another")
        let last = writes.filter(isFinal)
        let replies = cluster.ask(cluster.pick(cluster.members), last.map(\.item.test.words))
        for (write, reply) in zip(last, replies) where reply != write.expectedReply {
            requireExcuse(forLossOf: write.request, "\(write.text) is lost")
        }
    }
}
