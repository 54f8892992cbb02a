/// `:memory`: memory use by key prefix, with SCAN and MEMORY USAGE, which every server supports.
///
/// SCAN goes in hash order, so the keys measured so far are a random sample. Only a full scan finds a rare huge key.
import A2Base
import A2RESPClient

final class MemorySurvey: Survey {
    private struct Walk {
        /// The cursor of the next step, which begins as "0". Nil after the last key.
        var cursor: [UInt8]? = [0x30]
        /// Found, and to be measured with the next step.
        var keys: [[UInt8]] = []
        var keyCount: Int64 = 0

        var isOver: Bool { cursor == nil && keys.isEmpty }
    }

    private let address: String
    private let database: Int
    private var walks: [String: Walk] = [:]
    private let tree = PrefixTree()
    private var refusedCount = 0
    private var budget: [String] = []

    init(address: String, database: Int = 0) {
        self.address = address
        self.database = database
    }

    var hasEstimate: Bool { tree.tally.keys > 0 }

    var progress: ScanProgress? {
        ScanProgress(activity: "measuring keys", done: tree.tally.keys, total: expectedKeyCount)
    }

    private var expectedKeyCount: Int64 { walks.values.reduce(0) { $0 + $1.keyCount } }

    private func concerns(_ node: NodeReading) -> Bool { node.holdsKeys(forConsoleAt: address) }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        guard concerns(node) else { return [] }
        let walk = walks[node.address] ?? Walk()
        let usage = request("MEMORY USAGE")
        let scan = walk.cursor.map { [request("SCAN", $0) + request("COUNT 1000")] } ?? []
        return
            (walks[node.address] == nil ? [request("DBSIZE"), request("INFO memory")] : walk.keys.map { usage + [$0] })
            + scan
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        var walk = walks[node.address] ?? Walk()
        if walks[node.address] == nil {
            walk.keyCount = try replies[0].checked().amount
            budget = Self.budget(InfoText(replies[1].value.text ?? ""))
        }
        for (key, reply) in zip(walk.keys, replies) where !reply.isNull {
            guard let error = reply.error else {
                tree.add(key, bytes: reply.amount)
                continue
            }
            // One key may have moved or be denied by ACL; any other error would affect every key.
            guard Redirection(reply.value) != nil || error.hasPrefix("NOPERM") && error.contains("key") else {
                throw SurveyFailure(reason: error)
            }
            refusedCount += 1
        }
        let parts = walk.cursor == nil ? [] : try replies[replies.count - 1].checked().elements ?? []
        walk.cursor = parts.first?.bytes.flatMap { $0 == [0x30] ? nil : $0 }
        walk.keys = (parts.last?.elements ?? []).compactMap(\.bytes)
        walks[node.address] = walk
        return walk.isOver ? nil : 0
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let nodes = reading.nodes.filter { concerns($0) && (!$0.condition.isSilent || walks[$0.address] != nil) }
        let isExact = !nodes.isEmpty && nodes.allSatisfy { walks[$0.address]?.isOver == true }
        let measured = tree.tally.keys
        let keyCount = isExact ? measured : max(expectedKeyCount, measured)
        let found = tree.patterns().map {
            (
                pattern: $0.tally.keys == 1 ? $0.tally.largest.key : $0.pattern,
                tally: $0.tally.scaled(by: Double(keyCount) / Double(max(measured, 1)))
            )
        }
        .sorted {
            $0.tally.bytes == $1.tally.bytes
                ? $0.pattern.lexicographicallyPrecedes($1.pattern) : $0.tally.bytes > $1.tally.bytes
        }
        let bytes = found.reduce(0) { $0 + $1.tally.bytes }
        let rows = found.map { pattern, tally in
            ViewList.Row(
                cells: [
                    ViewCell(ViewText.key(pattern), .name), ViewCell(ViewNumber.count(tally.keys)),
                    ViewCell(ViewNumber.bytes(tally.bytes)),
                    ViewCell(ViewNumber.share(tally.bytes, of: bytes)),
                    ViewBars.bar(tally.bytes, of: found[0].tally.bytes, style),
                    ViewCell(ViewNumber.bytes(tally.bytes / tally.keys)),
                    ViewCell(
                        ViewText.padded(ViewNumber.bytes(tally.largest.bytes), to: 8, isRight: true) + " "
                            + ViewText.key(tally.largest.key)),
                ],
                json: [
                    "prefix": .bytes(pattern), "keys": .integer(tally.keys), "bytes": .integer(tally.bytes),
                    "largest_key": .bytes(tally.largest.key), "largest_bytes": .integer(tally.largest.bytes),
                ],
                opens: tally.keys == 1
                    ? .value(NamedKey(name: pattern, database: database))
                    : .keys(pattern: pattern, largest: tally.largest.key))
        }
        let holders = nodes.count == 1 ? nodes[0].label : ViewNumber.count(nodes.count, "shard")
        let place = reading.isSpread ? "all homes, without the other copies" : holders
        let state = isExact ? "all measured" : "a guess from \(ViewNumber.share(measured, of: keyCount)) of them"
        return ViewList(
            name: "memory",
            summary: isExact || hasEstimate
                ? "\(place): \(ViewNumber.bytes(bytes)) in \(ViewNumber.count(keyCount, "key")), \(state)"
                : "no key is measured yet",
            columns: Self.columns, rows: rows,
            facts: [
                "exact": .boolean(isExact), "keys": .integer(keyCount), "keys_measured": .integer(measured),
                "bytes": .integer(bytes),
            ],
            notes: budget
                + (refusedCount > 0
                    ? ["left out: \(ViewNumber.count(refusedCount, "key")) that the server refused to measure"] : []))
    }

    /// A line on the process's memory and its limit; empty for a server that is not a2.
    private static func budget(_ info: InfoText) -> [String] {
        guard info["a2_memory_limit"] != nil else { return [] }
        func size(_ field: String) -> String { ViewNumber.bytes(info.integer(field) ?? 0) }
        return [
            "process: \(size("used_memory_rss")) of \(size("a2_memory_limit")), of which \(size("a2_memory_unaccounted")) is code and buffers"
        ]
    }

    private static let columns = [
        ViewColumn(title: "PREFIX", sufficientWidth: 20), ViewColumn(title: "KEYS", isRight: true),
        ViewColumn(title: "MEMORY", isRight: true),
        ViewColumn(title: "SHARE", isRight: true, rank: 4), ViewColumn(title: "", isWhole: true, rank: 1),
        ViewColumn(title: "EACH", isRight: true, rank: 3), ViewColumn(title: " LARGEST", rank: 2, sufficientWidth: 26),
    ]
}

extension NodeReading {
    /// Whether this node is asked for keys. Every a2 node answers for all keys, so the one at the address `named` is
    /// enough. In a Redis Cluster, every primary is asked.
    func holdsKeys(forConsoleAt named: String) -> Bool { isShard ? !isReplica : address == named }
}

extension PrefixTree.Tally {
    /// Extrapolates a sample by `factor`. The largest key is not extrapolated, because one outlier would distort a
    /// small sample.
    func scaled(by factor: Double) -> Self {
        Self(
            keys: 1 + Int64(Double(keys - 1) * factor),
            bytes: largest.bytes + Int64(min(Double(bytes - largest.bytes) * factor, 0x1p50)),
            largest: largest)
    }
}
