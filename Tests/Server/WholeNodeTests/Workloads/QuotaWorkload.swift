/// Rates and budgets in several partitions, which must never admit more than their limits.
import A2RESP
import A2RESPClient

final class QuotaWorkload: ClientWorkload {
    /// The period of each admitted call, by the index of the key.
    private(set) var admissions: [[ClosedRange<Int64>]]
    let cluster: SimulatedCluster

    /// The window of each quota. The usage of a 2-second window is not persisted. The drop of a partition waits for a
    /// 12-second window to pass, but not for one of an hour. 0 means a budget.
    private static let windowSeconds: [Int64] = [2, 12, 3600, 0, 2, 12, 3600, 0]
    private static func limit(_ key: Int) -> Int { windowSeconds[key] == 2 ? 6 : windowSeconds[key] == 12 ? 20 : 150 }

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        admissions = Self.windowSeconds.map { _ in [] }
        for (key, seconds) in Self.windowSeconds.enumerated() {
            cluster.ask(cluster[1], "QUOTASET quota\(key) \(Self.limit(key)) \(seconds)")
        }
        // Waits until the quotas' definitions are synced, so that no fault can lose them.
        cluster.pass(milliseconds: Int(Guarantees.unsyncedMillisecondsMax))
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(cluster.layout.crdtService, at: node)
        return [{ self.take(from: self.cluster.random(below: self.admissions.count), client) }]
    }

    private func take(from key: Int, _ client: JudgedClient) {
        let start = cluster.nowMilliseconds
        guard client.call("QUOTATAKE 1 quota\(key)")?.elements?.first?.integer == 0 else { return }
        admissions[key].append(start...cluster.nowMilliseconds)
        let since = Self.windowSeconds[key] == 0 ? 0 : cluster.nowMilliseconds - 1000 * Self.windowSeconds[key]
        let count = admissions[key].count { $0.lowerBound > since }
        cluster.expect(count <= Self.limit(key), "quota\(key) admits \(count) tokens")
    }

    /// Checks that each rate with a window of at most 12 seconds admits a call at every member, within the recovery
    /// time plus that window. If a stopped node holds the tokens, a finding must name it within the recovery
    /// time after the first denial, and the time begins again after the cure.
    func finish() {
        var start = cluster.nowMilliseconds
        for node in cluster.members {
            let client = JudgedClient([cluster.layout.crdtService], at: node, of: name, on: cluster)
            for key in admissions.indices where (1...12).contains(Self.windowSeconds[key]) {
                let firstDenial = cluster.nowMilliseconds
                if admits(key, client, recoveringSince: start) { continue }
                // Only denials raise the finding, and the keys before this one may have used most of the time.
                while cluster.nowMilliseconds < firstDenial + Guarantees.recoveryMilliseconds {
                    take(from: key, client)
                    cluster.pass(milliseconds: 500)
                }
                guard cluster.cureDeniedQuotas() else {
                    return cluster.expect(
                        false, "quota\(key) admits nothing on node \(node.id), and no finding says why")
                }
                start = cluster.nowMilliseconds
                cluster.expect(
                    admits(key, client, recoveringSince: start),
                    "quota\(key) admits nothing on node \(node.id) after the cure")
            }
        }
    }

    private func admits(_ key: Int, _ client: JudgedClient, recoveringSince start: Int64) -> Bool {
        let count = admissions[key].count
        let end = max(start + Guarantees.recoveryMilliseconds, cluster.nowMilliseconds) + 1000 * Self.windowSeconds[key]
        repeat {
            take(from: key, client)
            if admissions[key].count > count { return true }
            cluster.pass(milliseconds: 500)
        } while cluster.nowMilliseconds < end
        return false
    }

    func audit() { cluster.expect(!admissions.joined().isEmpty, "no quota has admitted anything") }
}
