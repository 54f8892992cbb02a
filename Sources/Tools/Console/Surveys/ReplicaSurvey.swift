/// `:digest` of a Redis or Valkey primary and its replicas. These servers have no digests, so the console reads every key.
import A2Base

final class ReplicaSurvey: Survey {
    private enum Step {
        case scan
        case types([[UInt8]])
        case values([(key: [UInt8], type: String)])
    }

    private final class Walk {
        var step = Step.scan
        var cursor: [UInt8] = [48]
        var fingerprints: [[UInt8]: UInt64] = [:]
        var isWhole = false
        var expectedKeyCount: Int64 = 0
    }

    /// The state of the scan on each server, by address.
    private var walks: [String: Walk] = [:]
    /// For the second pass: the keys that differed in the first.
    private let suspects: [[UInt8]]?

    init(suspects: [[UInt8]]? = nil) { self.suspects = suspects }

    /// Whether this survey applies: there are several Redis or Valkey servers, no shards, which hold different keys,
    /// and no a2 nodes, which have digests.
    static func suits(_ reading: ClusterReading) -> Bool {
        reading.answering.isEmpty && reading.nodes.count { $0.condition.isForeign } > 1
            && !reading.nodes.contains(where: \.isShard)
    }

    var progress: ScanProgress? {
        ScanProgress(
            activity: "reading keys", done: walks.values.reduce(0) { $0 + Int64($1.fingerprints.count) },
            total: walks.values.reduce(0) { $0 + $1.expectedKeyCount })
    }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        let walk = walks[node.address] ?? Walk()
        walk.expectedKeyCount = suspects.map { Int64($0.count) } ?? node.keys
        if walks.updateValue(walk, forKey: node.address) == nil, let suspects { walk.step = .types(suspects) }
        switch walk.step {
        case .scan: return [request("SCAN", walk.cursor) + request("COUNT 200")]
        case .types(let keys): return keys.map { request("TYPE", $0) }
        case .values(let keys): return keys.map(Self.reading)
        }
    }

    /// The command that reads a whole value. DUMP is not used, because it varies with the encoding and the hash order.
    private static func reading(_ key: [UInt8], _ type: String) -> [[UInt8]] {
        switch type {
        case "string", "none": request("GET", key)
        case "hash": request("HGETALL", key)
        case "set": request("SMEMBERS", key)
        case "list": request("LRANGE", key) + request("0 -1")
        case "zset": request("ZRANGE", key) + request("0 -1 WITHSCORES")
        case "stream": request("XRANGE", key) + request("- +")
        case "ReJSON-RL": request("JSON.GET", key)
        default: request("DUMP", key)
        }
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        guard let walk = walks[node.address] else { return nil }
        for reply in replies where reply.error?.hasPrefix("WRONGTYPE") == false { try reply.checked() }
        switch walk.step {
        case .scan:
            let keys = replies[0].elements?.last?.elements?.compactMap(\.bytes) ?? []
            walk.cursor = replies[0].elements?.first?.bytes ?? [48]
            if !keys.isEmpty { walk.step = .types(keys) }
        case .types(let keys): walk.step = .values(zip(keys, replies).map { ($0, $1.text ?? "") })
        case .values(let keys):
            for ((key, type), reply) in zip(keys, replies) where !reply.isNull {
                walk.fingerprints[key] = Self.fingerprint(reply, type)
            }
            walk.step = .scan
        }
        if case .scan = walk.step, walk.cursor == [48] { walk.isWhole = true }
        return walk.isWhole ? nil : 0
    }

    private static func fingerprint(_ reply: ClusterReply, _ type: String) -> UInt64 {
        let seed = Array(type.utf8).withView { keyHash($0, seed: 0) }
        switch type {
        case "set": return (reply.elements ?? []).reduce(0) { $0 &+ hash($1, seed) }
        case "hash": return (reply.members ?? []).reduce(0) { $0 &+ hash($1.value, hash($1.name, seed)) }
        default: return hash(reply, seed)
        }
    }

    private static func hash(_ reply: ClusterReply, _ seed: UInt64) -> UInt64 {
        if let elements = reply.elements { return elements.reduce(seed) { hash($1, $0) } }
        return (reply.bytes ?? Array("\(reply.value)".utf8)).withView { keyHash($0, seed: seed) }
    }

    /// The keys that differ among the servers that have been read to the end, sorted.
    var differingKeys: [[UInt8]] {
        let whole = walks.values.filter(\.isWhole)
        let keys = whole.flatMap { walk in
            walk.fingerprints.filter { key, print in whole.contains { $0.fingerprints[key] != print } }.keys
        }
        return Set(keys).sorted { $0.lexicographicallyPrecedes($1) }
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let whole = reading.paired(with: walks).filter(\.found.isWhole)
        let reference = whole.first { $0.node.information["role"] == "master" } ?? whole.first
        let rows = differingKeys.map { key in
            let others = whole.filter { $0.found.fingerprints[key] != reference?.found.fingerprints[key] }.map(
                \.node.label)
            return ViewList.Row(
                cells: [ViewCell(ViewText.key(key)), ViewCell(others.joined(separator: ", "), .bad)],
                json: ["key": .bytes(key), "differs_on": .list(others.map { .text($0) })])
        }
        let agreement = whole.count < reading.nodes.count ? "INCOMPLETE: not all servers were read;" : "equal:"
        let verdict =
            rows.isEmpty
            ? "\(agreement) \(whole.count) servers have the same values in this database"
            : "DIFFERENT from \(reference?.node.label ?? ""): \(ViewNumber.count(rows.count, "key"))"
        return ViewList(
            name: "digest", summary: whole.count < 2 ? "fewer than two servers were read to the end" : verdict,
            columns: [ViewColumn(title: "KEY"), ViewColumn(title: "DIFFERS ON")], rows: rows,
            notes: reading.nodes.flatMap(Self.causes)
                + ["Deadlines are not compared. A key that clients write all the time may seem to differ."],
            isMissing: whole.count < 2 || !rows.isEmpty)
    }

    private static func causes(_ node: NodeReading) -> [String] {
        let causes = [
            ("master_link_status", "down", "has no link with its primary: see its log, masterauth and masteruser"),
            ("slave_read_only", "0", "is a replica that takes writes: replica-read-only is no"),
        ]
        return causes.filter { node.information[$0.0] == $0.1 }.map { "\(node.label) \($0.2)" }
    }
}
