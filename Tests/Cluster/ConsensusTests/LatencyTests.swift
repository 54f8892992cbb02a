/// The five regions of the W-Paxos paper, with three nodes each: latencies must be those that the quorums imply.
import A2Consensus
import A2Simulator
import A2TestSupport
import Glibc
import Testing

@Suite(.longRunning) struct LatencyTests {
    /// Tokyo, California, Ohio, Virginia and Ireland.
    private static let roundTripMilliseconds: [[Double]] = [
        [0.5, 111.7, 155.5, 152.4, 204.4], [111.7, 0.5, 50.6, 59.9, 141.1], [155.5, 50.6, 0.5, 10.5, 84.8],
        [152.4, 59.9, 10.5, 0.5, 70.5], [204.4, 141.1, 84.8, 70.5, 0.5],
    ]
    /// From a client to the node of its region.
    private static let clientMilliseconds = 0.5

    private func cluster(_ scope: CommitScope, founders: [UInt8]) throws -> ToyCluster {
        var plan = ToyCluster.plan([3, 3, 3, 3, 3])
        plan.roundTripMicroseconds = Self.roundTripMilliseconds.map { $0.map { Int($0 * 1000) } }
        plan.scope = scope
        return try ToyCluster(plan, founders: founders)
    }

    /// The share of a region's keys that are `distance` keyspaces of 200 keys further on, in a ring of five.
    private func share(distance: Int, sigma: Double) -> Double {
        func below(_ key: Double) -> Double { (1 + erf(key / sigma / 2.0.squareRoot())) / 2 }
        func around(_ middle: Double) -> Double { below(middle + 100) - below(middle - 100) }
        return around(Double(distance) * 200) + around(Double(distance - 5) * 200)
    }

    @Test(
        "The mean latency of each region is within 5% or 1 ms of the table",
        arguments: [
            (CommitScope.local, [100.0: [51.0, 27, 11, 14, 45], 61: [17, 9, 4, 5, 15]]),
            (.automatic, [100: [146, 80, 28, 34, 112], 50: [117, 55, 13, 14, 76]]),
        ])
    func table(scope: CommitScope, rows: [Double: [Double]]) throws {
        let owners: [UInt8] = [1, 4, 7, 10, 13]
        let cluster = try cluster(scope, founders: owners)
        #expect(cluster.application.keyspaces.map(cluster.application.owner) == owners)
        for region in 0..<5 {
            let latencies = try cluster.application.keyspaces.map { try cluster.write(at: owners[region], to: $0) }
            for (sigma, expected) in rows {
                let mean = (0..<5).reduce(Self.clientMilliseconds) {
                    $0 + share(distance: $1, sigma: sigma) * latencies[(region + $1) % 5]
                }
                #expect(
                    abs(mean - expected[region]) <= max(expected[region] * 0.05, 1),
                    "σ \(sigma), region \(region): \(mean)")
            }
        }
    }

    @Test(
        "At Virginia, failures raise the latency by the paper's steps, without an election",
        arguments: [(CommitScope.local, [UInt8(11), 12], 1.0, 11.0), (.automatic, [7, 8, 9], 11, 60)])
    func steps(scope: CommitScope, down: [UInt8], before: Double, after: Double) throws {
        let cluster = try cluster(scope, founders: [10])
        #expect(abs(try cluster.write(at: 10) + Self.clientMilliseconds - before) <= 2)
        for node in down { cluster.world.machine(node).stop(.kill) }
        #expect(abs(try cluster.write(at: 10) + Self.clientMilliseconds - after) <= 2)
    }
}
