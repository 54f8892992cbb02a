/// Rates and budgets in several partitions, which must never admit more than their limits.
import A2RESP
import A2RESPClient

final class QuotaWorkload: ClientWorkload {
    /// By key.
    private(set) var admissions: [[ClosedRange<Int64>]]
    private let cluster: SimulatedCluster

    /// A window that is not booked, one that a drop waits for, one that it does not wait for, and a budget.
    private static let windowSeconds: [Int64] = [2, 12, 3600, 0, 2, 12, 3600, 0]
    private static func limit(_ key: Int) -> Int { windowSeconds[key] == 2 ? 6 : windowSeconds[key] == 12 ? 20 : 150 }

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        admissions = Self.windowSeconds.map { _ in [] }
        for (key, seconds) in Self.windowSeconds.enumerated() {
            cluster.ask(cluster[1], "QUOTASET quota\(key) \(Self.limit(key)) \(seconds)")
        }
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = cluster.client(node.id)
        return [{ self.take(from: self.cluster.random(below: self.admissions.count), client) }]
    }

    private func take(from key: Int, _ client: SimulatedClient) {
        let start = cluster.nowMilliseconds
        guard client.call("QUOTATAKE 1 quota\(key)").elements?.first?.integer == 0 else { return }
        admissions[key].append(start...cluster.nowMilliseconds)
        let since = Self.windowSeconds[key] == 0 ? 0 : cluster.nowMilliseconds - 1000 * Self.windowSeconds[key]
        let count = admissions[key].count { $0.lowerBound > since }
        let isExcused =
            Self.windowSeconds[key] > 0 && cluster.guarantees.misdatedCrashMilliseconds.contains { $0 > since }
        cluster.expect(count <= Self.limit(key) || isExcused, "quota\(key) admits \(count) tokens")
    }

    func audit() { cluster.expect(!admissions.joined().isEmpty, "no quota has admitted anything") }
}
