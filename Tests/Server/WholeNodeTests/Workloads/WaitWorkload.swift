/// Writes that WAIT or WAITAOF confirms. As many nodes as the reply counts must have the write at once, and it is lost only
/// if all of them lose it.
import A2RESP
import A2RESPClient
import A2Simulator

final class WaitWorkload: ClientWorkload {
    private struct Write {
        let element: Int
        let request: Request
        /// How many nodes have confirmed the write, its own included.
        let copyCount: Int
        let isOnDisks: Bool

        var arguments: String { "waited:\(element % 16) \(element)" }
    }

    let cluster: SimulatedCluster
    private var lastElement = 0
    private var writes: [Write] = []
    private var checkCount = 0

    private static let timeoutMilliseconds: Int64 = 1500

    init(on cluster: SimulatedCluster) { self.cluster = cluster }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(.local, at: node)
        return [
            { [self] in
                guard let write = write(client) else { return }
                writes.append(write)
                checkCopies(of: write)
            }
        ]
    }

    private func write(_ client: JudgedClient) -> Write? {
        lastElement += 1
        let element = lastElement
        let isOnDisks = cluster.random(below: 3) == 0
        let wait =
            "\(isOnDisks ? "WAITAOF 1" : "WAIT") \(cluster.random(below: cluster.members.count)) \(Self.timeoutMilliseconds)"
        let commands = ["SADD waited:\(element % 16) \(element)".words, wait.words]
        guard let reply = client.run(commands, blockMilliseconds: Self.timeoutMilliseconds).replies?.last else {
            return nil
        }
        let counts = reply.leaves.compactMap { Int($0) }
        cluster.expect(counts.count == (isOnDisks ? 2 : 1), "\(wait) answers \(reply)")
        let copyCount = counts.reduce(isOnDisks ? 0 : 1, +)
        return Write(element: element, request: client.lastRequest, copyCount: copyCount, isOnDisks: isOnDisks)
    }

    /// The nodes that may have lost a confirmed copy of the write since.
    private func losers(of write: Write, onlyOfDisks: Bool) -> Set<Int> {
        let since = write.request.time.lowerBound
        let losses = cluster.guarantees.losses.filter {
            $0.period.upperBound >= since && (!onlyOfDisks || $0.excuse == .unsentWrites)
        }
        return Set(losses.map(\.node))
    }

    /// Asks all other nodes at the same time, before the write can reach more of them. One that does not answer counts.
    private func checkCopies(of write: Write) {
        var lacking: Set<Int> = []
        let others = cluster.nodes.filter { $0.id != write.request.node }
        let readers = others.map { node in
            cluster.concurrently { [self] in
                guard node.isMember, node.process?.state == .running else { return }
                let reply = cluster.client(node.id).call("SISMEMBER \(write.arguments)")
                if reply == .integer(0) { lacking.insert(node.id) }
            }
        }
        for join in readers { join() }
        checkCount += 1
        lacking.subtract(losers(of: write, onlyOfDisks: write.isOnDisks))
        cluster.expect(
            1 + others.count - lacking.count >= write.copyCount,
            "\(write.copyCount) nodes have confirmed \(write.arguments), but the nodes \(lacking.sorted()) lack it")
    }

    func audit() {
        cluster.expect(checkCount > 0, "no WAIT got a reply")
        let replies = cluster.ask(cluster.pick(cluster.members), writes.map { "SISMEMBER \($0.arguments)".words })
        for (write, reply) in zip(writes, replies) where reply != .integer(1) {
            let losers = losers(of: write, onlyOfDisks: write.isOnDisks)
            cluster.expect(
                losers.count >= write.copyCount,
                "\(write.arguments) is lost with the nodes \(losers.sorted()), although \(write.copyCount) have confirmed it"
            )
        }
    }
}
