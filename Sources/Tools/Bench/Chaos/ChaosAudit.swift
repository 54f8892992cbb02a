/// The final checks of `a2 bench chaos`, once the faults have ended and the clients have stopped.
import A2Base
import A2LoadGenerator
import A2RESP
import A2RESPClient
import A2ToolSupport

struct ChaosAudit {
    /// The node ids in each region.
    let regions: [[Int]]
    let ledger: ChaosLedger
    let copies: Int
    /// Runs commands on a node until they succeed.
    let ask: (Int, [[String]]) throws(ToolFailure) -> [ReplyValue]

    /// Describes the first partition that lacks copies in a region, or whose copies differ; nil if there is none.
    func disagreement() throws(ToolFailure) -> String? {
        var holders = [[(member: Int, digest: String)]](repeating: [], count: Slots.partitionCount)
        for member in regions.joined() {
            let digests = try ask(member, [["A2.DIGEST", "PARTITIONS"]])[0].elements ?? []
            for (partition, digest) in zip(holders.indices, digests) {
                if let text = digest.text { holders[partition].append((member, text)) }
            }
        }
        for (partition, found) in holders.enumerated() {
            if let other = found.first(where: { $0.digest != found[0].digest }) {
                return "nodes \(found[0].member) and \(other.member) differ in partition \(partition)"
            }
            for (region, members) in regions.enumerated() {
                let count = found.count { members.contains($0.member) }
                if count < min(copies, members.count) {
                    return "region \(region + 1) has \(count) copies of partition \(partition)"
                }
            }
        }
        return nil
    }

    /// Reads every key in every region. Returns the discrepancies by kind.
    func accountForWrites() throws(ToolFailure) -> [WriteKind: [String]] {
        var found: [WriteKind: [String]] = [:]
        for (key, entries) in ledger.entries.sorted(by: { ($0.key.group, $0.key.name) < ($1.key.group, $1.key.name) }) {
            let expected = entries.filter { $0.value == .present }.keys.sorted()
            let reads = key.reads(attempted: entries.keys.sorted(), expected: expected)
            var seen: Set<String> = []
            for members in regions where !reads.isEmpty {
                // Each node answers from its own copy of the users.
                for member in key.kind == .user ? members : [members[key.group % members.count]] {
                    let reading = key.reading(of: try ask(member, reads), expected: expected)
                    for text in ChaosLedger.discrepancies(entries, reading) where seen.insert(text).inserted {
                        found[key.kind, default: []].append("\(text) (\(key.name) through node \(member))")
                    }
                }
            }
        }
        return found
    }

    func checkQuotas() throws(ToolFailure) -> [String] {
        var found: [String] = []
        if case let most = ledger.mostAdmittedInWindow, most > ChaosLedger.rateTokens {
            found.append("exceeded quota: a rate limit of \(ChaosLedger.rateTokens) admitted \(most) in one window")
        }
        for (number, granted) in ledger.budgetGrants.sorted(by: { $0.key < $1.key }) {
            let key = ChaosClient.budgetKey(number)
            guard let left = try ask(regions[0][0], [["GET", key]])[0].integer else {
                found.append("lost write: the budget \(key) is gone")
                continue
            }
            if Int64(granted) + max(left, 0) > Int64(ChaosLedger.budgetTokens) {
                found.append(
                    "exceeded quota: \(key) had \(ChaosLedger.budgetTokens) tokens, granted \(granted) and has \(left)")
            }
        }
        return found
    }
}
