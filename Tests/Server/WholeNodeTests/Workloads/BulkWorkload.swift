/// A cache of large values with TTLs. It turns the backlog and the log, fills the tier, and exceeds a maxmemory.
///
/// Any key may be missing, but a value is never another key's, and never a mixture of two.
import A2RESP
import A2RESPClient

final class BulkWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private let keyCount: Int
    private var readCount = 0
    private var hitCount = 0

    private static let repetitions = 1000

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        keyCount = cluster.layout.evictionPolicy == nil ? 60 : 1000
        guard cluster.layout.evictionPolicy != nil else { return }
        let client = cluster.client(1)
        let start = cluster.nowMilliseconds
        for number in 0..<250 { client.run([write(number)]) }
        if cluster.layout.hasSmallLimits { cluster.guarantees.bursts.append((1, start...cluster.nowMilliseconds)) }
        // The links between regions may need seconds for these values. Waits for that, so that the writes of other
        // workloads do not queue behind them.
        if cluster.layout.regions.count > 1 { cluster.pass(milliseconds: 6000) }
    }

    private func write(_ number: Int) -> [String] {
        let word = "\(1000 + number):\(1000 + cluster.random(below: 9000)),"
        return ["SET", "bulk:\(number)", String(repeating: word, count: Self.repetitions), "EX", "600"]
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [
            { [self] in
                let number = cluster.random(below: keyCount)
                let commands = [write(cluster.random(below: keyCount)), ["GET", "bulk:\(number)"]]
                guard let replies = client.run(commands).replies else { return }
                cluster.expect(!replies.contains(where: \.isError), "the cache answers \(replies.map(\.errorText))")
                readCount += 1
                guard let value = replies[1].bytes else { return }
                hitCount += 1
                let word = String(decoding: value.prefix(10), as: UTF8.self)
                let isWhole = value == Array(String(repeating: word, count: Self.repetitions).utf8)
                cluster.expect(isWhole && word.hasPrefix("\(1000 + number):"), "bulk:\(number) has a wrong value")
            }
        ]
    }

    /// A run of a few seconds may miss each time by chance.
    func audit() { cluster.expect(hitCount > 0 || readCount < 60, "the cache had no hit") }
}
