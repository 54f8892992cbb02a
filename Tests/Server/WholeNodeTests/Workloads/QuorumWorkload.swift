/// Quorum writes at each node, which every later quorum read in the region must see.
import A2RESP
import A2RESPClient

final class QuorumWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private var lastElement = 0
    /// The elements whose writes were acknowledged, by the writer's region.
    private var acknowledged: [Int: [Int]] = [:]
    private var readCount = 0

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(.quorum, at: node)
        let reader = judgedClient(.quorum, at: node)
        var lastRead: Int?
        return [
            { [self] in
                lastElement += 1
                let element = lastElement
                if client.call("SADD \(arguments(element))") != nil {
                    acknowledged[node.region, default: []].append(element)
                }
                guard let known = acknowledged[node.region] else { return }
                read(cluster.pick(Array(known.suffix(cluster.pick([3, 100])))), client)
            },
            // A missing copy shows only until the write has arrived after all, so this client reads each at once.
            { [self] in
                for _ in 0..<100 where acknowledged[node.region]?.last == lastRead { cluster.pass(milliseconds: 2) }
                lastRead = acknowledged[node.region]?.last
                read(lastRead, reader)
            },
        ]
    }

    private func arguments(_ element: Int) -> String { "quorum:\(element % 16) \(element)" }

    private func read(_ element: Int?, _ client: JudgedClient) {
        guard let reply = client.call("SISMEMBER \(arguments(element ?? 0))"), let element else { return }
        readCount += 1
        cluster.expect(reply == .integer(1), "a quorum read misses \(arguments(element))")
    }

    func audit() {
        cluster.expect(readCount > 0, "no quorum read got a reply")
        let reads = acknowledged.values.joined().sorted().map { "SISMEMBER \(arguments($0))".words }
        cluster.expect(!cluster.ask(cluster.members[0], reads).contains(.integer(0)), "a quorum write is lost")
    }
}
