/// All nodes write the same keys of every type, and the values must account for each write exactly once.
///
/// A transaction or a script adds one number to all keys of a hash tag, and to a set. Whichever of them a fault has lost or
/// left uncertain, the set then says what every other key must be. Single commands take another path through the server,
/// so they have keys of their own, which are checked against the replies.
import A2RESP
import A2RESPClient
import A2Simulator

final class AccountWorkload: ClientWorkload {
    private struct Account {
        let tag: String
        var attempted: Set<Int> = []
        var acknowledged: [(number: Int, request: Request)] = []
        /// For each of `singleIncrements`, the acknowledged requests, and the number of further ones that may have run.
        var singles = [(acknowledged: [Request], uncertainCount: Int)](repeating: ([], 0), count: 4)
        /// The requests that have received each entry of the stream, by the number in that entry.
        var deliveries: [Int: [Request]] = [:]
    }

    private let service: Service
    let cluster: SimulatedCluster
    private var accounts: [Account]
    private var lastNumber = 0

    private static let singleIncrements = [
        ("INCR @single", "GET @single"), ("HINCRBY @hash single 1", "HGET @hash single"),
        ("ZINCRBY @scores 1 single", "ZSCORE @scores single"),
        ("JSON.NUMINCRBY @document .single 1", "JSON.GET @document .single"),
    ]

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        accounts = (0..<cluster.pick([1, 4, 24])).map { Account(tag: "\(service.prefix){account\($0)}") }
        let setup = [#"JSON.SET @document $ {"sum":0,"single":0,"numbers":[]}"#, "XGROUP CREATE @stream g 0 MKSTREAM"]
        _ = cluster.ask(cluster[1], accounts.flatMap { Self.commands(setup, $0) })
        // Waits until the setup is synced, so that no fault can lose it.
        cluster.pass(milliseconds: Int(Guarantees.unsyncedMillisecondsMax))
    }

    private static func commands(_ lines: [String], _ account: Account) -> [[String]] {
        lines.map { $0.words.map { $0.hasPrefix("@") ? account.tag + $0.dropFirst() : $0 } }
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(service, at: node)
        return [
            { [self] in
                let index = cluster.random(below: accounts.count)
                switch cluster.random(below: 6) {
                case 0: consume(from: index, as: "node\(node.id)", client)
                case 1, 2: addNumber(to: index, client)
                default: increment(index, client)
                }
            }
        ]
    }

    private func addNumber(to index: Int, _ client: JudgedClient) {
        lastNumber += 1
        let number = lastNumber
        let lines = [
            "SADD @numbers \(number)", "INCRBY @count \(number)", "INCRBYFLOAT @float \(number)",
            "HINCRBY @hash sum \(number)", "ZINCRBY @scores \(number) sum", "JSON.NUMINCRBY @document .sum \(number)",
            "JSON.ARRAPPEND @document .numbers \(number)", "RPUSH @list \(number)", "APPEND @text \(number),",
            "XADD @stream * number \(number)",
        ]
        let writes = Self.commands(lines, accounts[index])
        cluster.accountCellCount += writes.count
        let script = writes.map { "redis.call('\($0.joined(separator: "','"))')" }.joined(separator: " ")
        let keys = writes.map { $0[1] }
        accounts[index].attempted.insert(number)
        let isScript = cluster.random(below: 4) == 0
        let result = client.run(
            isScript ? [["EVAL", script, "\(keys.count)"] + keys] : [["MULTI"]] + writes + [["EXEC"]])
        if case .refused = result { accounts[index].attempted.remove(number) }
        guard let reply = result.replies?.last else { return }
        cluster.expect(
            !([reply] + (reply.elements ?? [])).contains(where: \.isError), "a transaction gives \(reply.leaves)")
        accounts[index].acknowledged.append((number, client.lastRequest))
    }

    private func increment(_ index: Int, _ client: JudgedClient) {
        let kind = cluster.random(below: Self.singleIncrements.count)
        switch client.run(Self.commands([Self.singleIncrements[kind].0], accounts[index])) {
        case .replied(let replies):
            cluster.expect(!replies[0].isError, "an increment gives \(replies[0].leaves)")
            accounts[index].singles[kind].acknowledged.append(client.lastRequest)
        case .uncertain: accounts[index].singles[kind].uncertainCount += 1
        case .refused: break
        }
    }

    private static func numbers(inEntries reply: ReplyValue?) -> [Int] {
        (reply?.elements ?? []).compactMap { $0.leaves.last.flatMap { Int($0) } }
    }

    private func consume(from index: Int, as consumer: String, _ client: JudgedClient) {
        let line = "XREADGROUP GROUP g \(consumer) COUNT 3 STREAMS @stream >"
        let entries = client.run(Self.commands([line], accounts[index])).replies?[0].elements?.first?.elements?.last
        for number in Self.numbers(inEntries: entries) {
            for first in accounts[index].deliveries[number] ?? [] {
                cluster.require(
                    cluster.guarantees.excuse(forRepetitionOf: first, by: client.lastRequest),
                    for: "entry \(number) goes to \(consumer), and went to node \(first.node) at \(first.time)")
            }
            accounts[index].deliveries[number, default: []].append(client.lastRequest)
        }
        guard let ids = entries?.elements?.map({ $0.leaves[0] }), !ids.isEmpty else { return }
        _ = client.run(Self.commands(["XACK @stream g " + ids.joined(separator: " ")], accounts[index]))
    }

    func audit() {
        cluster.expect(accounts.contains { !$0.acknowledged.isEmpty }, "no account was written")
        for account in accounts {
            let node = cluster.pick(cluster.members)
            let numbers = auditTransactions(of: account, at: node)
            auditSingles(of: account, at: node)
            auditGroup(of: account, numbers: numbers, at: node)
        }
    }

    private func auditTransactions(of account: Account, at node: SimulatedNode) -> [Int] {
        func numbers(_ line: String) -> [Int] {
            let text = cluster.ask(node, Self.commands([line], account))[0].leaves.joined(separator: " ")
            return text.split { !$0.isNumber }.compactMap { Int($0) }.sorted()
        }
        let present = numbers("SMEMBERS @numbers")
        let name = "\(account.tag) on node \(node.id)"
        cluster.expect(account.attempted.isSuperset(of: present), "\(name) has a write that was refused")
        for (number, write) in account.acknowledged where !present.contains(number) {
            requireExcuse(forLossOf: write, "\(name) has lost \(number)")
        }
        for line in ["GET @count", "GET @float", "HGET @hash sum", "ZSCORE @scores sum", "JSON.GET @document .sum"] {
            let found = numbers(line).first ?? 0
            cluster.expect(found == present.reduce(0, +), "\(line) of \(name) is \(found), not \(present.reduce(0, +))")
        }
        let entries = Self.numbers(inEntries: cluster.ask(node, Self.commands(["XRANGE @stream - +"], account))[0])
        let lists = ["LRANGE @list 0 -1", "GET @text", "JSON.GET @document .numbers"].map { ($0, numbers($0)) }
        for (line, found) in lists + [("XRANGE", entries.sorted())] {
            let wrong = Set(found).symmetricDifference(present).sorted()
            cluster.expect(
                found == present, "\(line) of \(name) has \(found.count) of \(present.count), wrong \(wrong)")
        }
        return present
    }

    private func auditSingles(of account: Account, at node: SimulatedNode) {
        for ((_, line), writes) in zip(Self.singleIncrements, account.singles) {
            let found = Int(cluster.ask(node, Self.commands([line], account))[0].leaves.first ?? "") ?? 0
            judge(
                count: found, of: "\(line) of \(account.tag)", acknowledged: writes.acknowledged,
                uncertainCount: writes.uncertainCount)
        }
    }

    /// Checks that the consumer group has skipped no entry: each of `numbers` that no client has received must be
    /// pending or unread.
    private func auditGroup(of account: Account, numbers: [Int], at node: SimulatedNode) {
        let lines = ["XREADGROUP GROUP g auditor STREAMS @stream >", "XAUTOCLAIM @stream g auditor 0 0 COUNT 100000"]
        // A node that shares the group with others hands out entries only in its turn.
        cluster.wait(milliseconds: 10_000) {
            let pending = Self.numbers(inEntries: cluster.ask(node, Self.commands(lines, account))[1].elements?[1])
            let skipped = Set(numbers).subtracting(account.deliveries.keys + pending).sorted()
            return skipped.isEmpty ? nil : "the group of \(account.tag) has skipped \(skipped)"
        }
    }
}
