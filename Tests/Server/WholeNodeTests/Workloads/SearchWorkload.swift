/// Clients that each write documents of their own in many partitions, and expect a query to find exactly those.
import A2Base
import A2RESP
import A2RESPClient
import A2Simulator

final class SearchWorkload: ClientWorkload {
    private struct Documents {
        let owner: Int
        let sinceMilliseconds: Int64
        var numbers: [String: Int] = [:]
        /// By key, the numbers that the document may have if only some of its writes were applied.
        var earlier: [String: Set<Int>] = [:]
    }

    private let service: Service
    let cluster: SimulatedCluster
    private let isJSON: Bool
    private var ownerCount = 0
    private var answerCount = 0

    /// A fault excuses stale answers for all documents that existed then, so they must not be used for ever.
    private static let documentsMillisecondsMax: Int64 = 10_000

    private var prefix: String { service.prefix + "document:" }

    init(_ service: Service, on cluster: SimulatedCluster) {
        self.service = service
        self.cluster = cluster
        isJSON = cluster.pick([false, true])
        let path = isJSON ? "$." : ""
        let schema = "SCHEMA \(path)owner AS owner TAG \(path)n AS n NUMERIC"
        cluster.ask(cluster.members[0], "FT.CREATE i ON \(isJSON ? "JSON" : "HASH") PREFIX 1 \(prefix) \(schema)")
        // Waits until the index definition is synced, so that no fault can lose it.
        cluster.pass(milliseconds: Int(Guarantees.unsyncedMillisecondsMax))
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = judgedClient(service, at: node)
        var documents = newDocuments()
        return [
            { [self] in
                let isKnown = cluster.random(below: 4) == 0 ? query(client, documents) : write(client, &documents)
                if !isKnown || cluster.nowMilliseconds > documents.sinceMilliseconds + Self.documentsMillisecondsMax {
                    documents = newDocuments()
                }
            }
        ]
    }

    /// Every member's index equals a plain scan of the keys, whatever the faults have left of them.
    func audit() {
        cluster.expect(answerCount > 0, "no query got an answer")
        for node in cluster.members {
            let keys = cluster.ask(node, "KEYS \(prefix)*").elements?.compactMap(\.text).sorted() ?? []
            let numbers = cluster.ask(node, keys.map { [isJSON ? "JSON.GET" : "HGET", $0, "n"] })
            let scanned = zip(keys, numbers).flatMap { ["__key", $0, "n", $1.text ?? ""] }
            let found = rows(cluster.ask(node, "FT.AGGREGATE i * LOAD 2 __key n SORTBY 1 @__key MAX 100000"))
            cluster.expect(found == scanned, "the index of node \(node.id) has \(found), not \(scanned)")
        }
    }

    private func rows(_ reply: ReplyValue) -> [String] {
        reply.elements?.dropFirst().flatMap { ($0.elements ?? [$0]).compactMap(\.text) } ?? [reply.errorText ?? ""]
    }

    private func newDocuments() -> Documents {
        ownerCount += 1
        return Documents(owner: ownerCount, sinceMilliseconds: cluster.nowMilliseconds)
    }

    /// Returns false, as `query` does, if a fault has left the client unsure of the state of its documents.
    private func write(_ client: JudgedClient, _ documents: inout Documents) -> Bool {
        let key = "\(prefix)\(documents.owner):\(cluster.random(below: 4))"
        var number: Int?
        var line = "DEL \(key)"
        if let former = documents.numbers[key], cluster.random(below: 2) == 0 {
            number = former + 1
            line = "\(isJSON ? "JSON.NUMINCRBY" : "HINCRBY") \(key) n 1"
        } else if case let new = cluster.random(below: 4), new > 0 {
            number = new
            line =
                isJSON
                ? #"JSON.SET \#(key) $ {"owner":"\#(documents.owner)","n":\#(new)}"#
                : "HSET \(key) owner \(documents.owner) n \(new)"
        }
        let earlier = documents.earlier[key] ?? []
        documents.earlier[key] = earlier.union(
            line.contains("INCR") ? earlier.map { $0 + 1 } : number.map { [$0] } ?? [])
        switch client.run([line.words]) {
        case .refused: break
        case .uncertain: return false
        case .replied(let replies) where replies[0].errorText?.contains("exist") == true:
            client.requireExcuse(
                forStaleAnswerTo: client.request([line.words], since: documents.sinceMilliseconds), "\(key) is missing")
            return false
        case .replied(let replies):
            cluster.expect(!replies[0].isError, "\(line) gives \(replies[0].leaves)")
            documents.numbers[key] = number
        }
        return true
    }

    private func query(_ client: JudgedClient, _ documents: Documents) -> Bool {
        guard let reply = client.call("FT.SEARCH i @owner:{\(documents.owner)} RETURN 1 n") else { return true }
        let expected = documents.numbers.sorted { $0.key < $1.key }.flatMap { [$0.key, "n", "\($0.value)"] }
        if rows(reply) == expected {
            answerCount += 1
            return true
        }
        let found = rows(reply)
        let text = "a query finds \(found), not \(expected)"
        var numbers: [String: Int] = [:]
        for row in stride(from: 0, to: found.count - 2, by: 3) { numbers[found[row]] = Int(found[row + 2]) }
        cluster.expect(3 * numbers.count == found.count, text)
        for key in Set(numbers.keys).union(documents.numbers.keys).sorted() where numbers[key] != documents.numbers[key]
        {
            client.requireExcuse(
                forStaleAnswerTo: client.request([["GET", key]], since: documents.sinceMilliseconds), text)
            cluster.expect(
                numbers[key].map(documents.earlier[key, default: []].contains) ?? true,
                "no earlier state explains it: \(text)")
        }
        return false
    }
}
