/// `a2 inspect digest`: one node's digests, or where those of several differ, by partition, slot and key.
import A2Base
import A2CRDT
import A2DataTools
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

enum DigestVerb {
    private static let depths = ["root", "partition", "bucket", "key"]

    static func run(_ tool: Tool) throws -> Int32 {
        let names = try NodeAccess.nodes(tool.arguments)
        let given = try tool.arguments.choice("depth")
        let depth = depths.firstIndex(of: given ?? (names.count > 1 ? "key" : "root")) ?? 0
        let nodes = try names.map { try NodeAccess.connect($0, tool.arguments) }
        var tree = DigestTree(nodes: nodes, depth: nodes.count > 1 ? depth : min(depth, 1))
        try tree.walk(tool)
        if tool.isJSON { printJSON(tree, names, tool) } else { printText(tree, names, tool) }
        if tree.uncomparedCount > 0 {
            tool.warn(
                "the cluster is spread, and \(tree.uncomparedCount) partitions are not covered: name all nodes, or run "
                    + ":digest in a2 console")
        }
        return tree.isEqual ? ExitStatus.success : ExitStatus.negative
    }

    private static func printText(_ tree: DigestTree, _ names: [String], _ tool: Tool) {
        let width = names.map(\.count).max() ?? 0
        for (index, name) in names.enumerated() {
            let share = tree.isSpread ? "\(tree.heldCounts[index]) of \(Slots.partitionCount) partitions" : nil
            let facts = [tree.showsRoots ? tree.roots[index] : nil, share].compactMap { $0 }
            tool.print("\(name.padded(to: width))  \(facts.joined(separator: "  "))")
        }
        for line in tree.lines {
            tool.print(line.place)
            for (name, digest) in zip(names, line.digests) {
                tool.print("    \(name.padded(to: width))  \(digest ?? "-")")
            }
        }
        guard names.count > 1 else { return }
        if tree.omitsKeyspaces { tool.print("strong keyspaces were not compared: use A2.DIGEST KEYSPACE on each node") }
        let shared = Slots.partitionCount - tree.uncomparedCount
        let scope =
            tree.isSpread ? " where several of them hold a partition (\(shared) of \(Slots.partitionCount))" : ""
        if let age = tree.oldestComparisonMilliseconds {
            tool.note("anti-entropy has compared every partition within the last \(age / 1000 + 1) s")
        }
        let exception = tree.busyKeyCount > 0 ? ", apart from \(tree.busyKeyCount) keys that were being written" : ""
        tool.note(tree.isEqual ? "equal" + scope + exception : "the nodes differ")
    }

    private static func printJSON(_ tree: DigestTree, _ names: [String], _ tool: Tool) {
        tool.printJSON { json in
            json.field("equal", tree.isEqual)
            if tree.busyKeyCount > 0 { json.field("keys-being-written", tree.busyKeyCount) }
            if let age = tree.oldestComparisonMilliseconds { json.field("oldest-comparison-ms", age) }
            json.field("strong-keyspaces-omitted", tree.omitsKeyspaces)
            if tree.isSpread { json.field("partitions-not-covered", tree.uncomparedCount) }
            json.array("nodes") { json in
                for (index, name) in names.enumerated() {
                    json.object { json in
                        json.field("node", name)
                        if tree.showsRoots { json.field("digest", tree.roots[index]) }
                        if tree.isSpread { json.field("partitions", tree.heldCounts[index]) }
                    }
                }
            }
            json.array("parts") { json in
                for line in tree.lines {
                    json.object { json in
                        json.field("partition", line.partition)
                        if let bucket = line.bucket { json.field("bucket", bucket) }
                        if let key = line.key { json.reportedPlace(key) }
                        json.array("digests") { json in
                            for digest in line.digests {
                                if let digest { json.value(digest) } else { json.value(.null) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Descends the digest tree where nodes differ.
private struct DigestTree {
    struct Line {
        var partition: Int
        var bucket: Int?
        var key: DatabaseKey?
        /// By node; nil where it does not have the key.
        var digests: [String?]

        var place: String {
            if let key { return "        \(key.database < Limits.databasesMax ? "key" : "record") \(key.shownName)" }
            return bucket.map { "    bucket \($0) (slot \(partition * Slots.perPartition + $0))" }
                ?? "partition \(partition)"
        }
    }

    private let nodes: [Connection]
    private let depth: Int
    private(set) var roots: [String] = []
    private(set) var lines: [Line] = []
    private(set) var isSpread = false
    /// The partitions of which fewer than two of the nodes have a copy.
    private(set) var uncomparedCount = 0
    /// By node, on spread data.
    private(set) var heldCounts: [Int] = []
    /// Nil until each node has compared all its partitions with a peer.
    private(set) var oldestComparisonMilliseconds: Int?
    /// The keys whose difference has not lasted.
    private(set) var busyKeyCount = 0
    /// Only the roots include the strong keyspaces, and those of spread or busy data cannot be compared.
    private(set) var omitsKeyspaces = false
    private var hasDifference = false

    /// With a longer lag, nodes that differ are reported as such.
    private static let lagMillisecondsMax = 10_000

    private static let empty = String(repeating: "0", count: 32)

    init(nodes: [Connection], depth: Int) {
        self.nodes = nodes
        self.depth = depth
    }

    var isEqual: Bool { !hasDifference }
    var showsRoots: Bool { !isSpread || nodes.count == 1 }

    private func ask(_ words: String...) throws -> [ReplyValue] {
        try nodes.map { node in
            try node.ask((["A2.DIGEST"] + words).map { Array($0.utf8) }, timeoutMilliseconds: 600_000)
        }
    }

    /// For each part, every node's digest; nil where it has no copy.
    private func parts(_ count: Int, of replies: [ReplyValue]) -> [[String?]] {
        let lists = replies.map { ($0.elements ?? []).map(\.text) }
        return (0..<count).map { index in lists.map { index < $0.count ? $0[index] : nil } }
    }

    /// For one node, non-empty parts; for several, parts that differ.
    private func isWorthShowing(_ digests: [String?]) -> Bool {
        let held = digests.compactMap { $0 }
        return nodes.count > 1 ? Set(held).count > 1 : held.contains { $0 != Self.empty }
    }

    mutating func walk(_ tool: Tool) throws {
        roots = try ask().map { $0.text ?? "" }
        isSpread = try nodes.contains { try $0.info("placement")["a2_spread"] == "1" }
        oldestComparisonMilliseconds = try highest("a2_oldest_comparison_ms")
        // In a spread cluster the roots differ anyway, and only the copies of a partition can be compared.
        hasDifference = !isSpread && Set(roots).count > 1
        if !showsRoots { omitsKeyspaces = try hasKeyspaces() }
        guard isSpread || hasDifference || depth > 0 && nodes.count == 1 else { return }
        let partitions = parts(Slots.partitionCount, of: try ask("PARTITIONS"))
        uncomparedCount = partitions.count { $0.compactMap { $0 }.count < min(nodes.count, 2) }
        heldCounts = nodes.indices.map { node in partitions.count { $0[node] != nil } }
        if isSpread { hasDifference = nodes.count > 1 && partitions.contains(where: isWorthShowing) }
        if hasDifference, let lag = try highest("a2_stable_ms"), lag < Self.lagMillisecondsMax,
            try parts(Slots.partitionCount, of: ask("PARTITIONS")) != partitions
        {
            return try walkBusy(partitions, lagMilliseconds: lag, tool)
        }
        let progress = Progress(tool, "comparing")
        for (partition, digests) in partitions.enumerated() where depth > 0 && isWorthShowing(digests) {
            progress.show("partition \(partition + 1) of \(Slots.partitionCount)")
            lines.append(Line(partition: partition, digests: digests))
            if depth > 1 { try walkBuckets(partition) }
        }
        progress.end()
    }

    private func hasKeyspaces() throws -> Bool {
        try nodes.contains { try ($0.info("strong").integer("strong_keyspaces") ?? 0) > 0 }
    }

    /// Nil unless every node knows the figure.
    private func highest(_ field: String) throws -> Int? {
        let values = try nodes.map { try $0.info("a2")[field].flatMap { Int($0) } ?? -1 }
        return values.allSatisfy { $0 >= 0 } ? values.max() : nil
    }

    /// Under writes, the sums always differ. So this compares keys, and reports those that differ in the same way after
    /// all writes that were in flight have arrived.
    private mutating func walkBusy(_ partitions: [[String?]], lagMilliseconds: Int, _ tool: Tool) throws {
        tool.note("the data is being written: comparing key by key")
        omitsKeyspaces = try hasKeyspaces()
        var suspects = try partitions.indices.map {
            isWorthShowing(partitions[$0]) ? try differingKeys(["\($0)"]) : [:]
        }
        // Twice, because a key can return to a former value.
        for _ in 0..<2 where suspects.contains(where: { !$0.isEmpty }) {
            MachineFacts.pause(milliseconds: UInt32(lagMilliseconds))
            for (partition, former) in suspects.enumerated() where !former.isEmpty {
                suspects[partition] = try differingKeys(["\(partition)"]).filter { former[$0.key] == $0.value }
                busyKeyCount += former.count - suspects[partition].count
            }
        }
        hasDifference = suspects.contains { !$0.isEmpty }
        for (partition, keys) in suspects.enumerated() where depth > 0 && !keys.isEmpty {
            lines.append(Line(partition: partition, digests: partitions[partition]))
            if depth > 2 { list(keys, in: partition) }
        }
    }

    private mutating func walkBuckets(_ partition: Int) throws {
        for (bucket, digests) in parts(Slots.perPartition, of: try ask("\(partition)", "BUCKETS")).enumerated()
        where isWorthShowing(digests) {
            lines.append(Line(partition: partition, bucket: bucket, digests: digests))
            if depth > 2 { list(try differingKeys(["\(partition)", "\(bucket)"]), in: partition) }
        }
    }

    /// `scope` names a partition or one of its buckets.
    private func differingKeys(_ scope: [String]) throws -> [DatabaseKey: [String?]] {
        var found: [DatabaseKey: [String?]] = [:]
        var holders: [Int] = []
        for (index, node) in nodes.enumerated() {
            let reply = try node.ask(
                (["A2.DIGEST"] + scope + ["KEYS"]).map { Array($0.utf8) }, timeoutMilliseconds: 600_000)
            if !reply.isNull { holders.append(index) }
            for row in reply["keys"]?.elements ?? [] {
                guard let parts = row.elements, parts.count == 3, let database = parts[0].integer,
                    let name = parts[1].bytes
                else { continue }
                let key = DatabaseKey(database: Int(database), key: name)
                found[key, default: Array(repeating: nil, count: nodes.count)][index] = parts[2].text
            }
        }
        return found.filter { _, digests in Set(holders.map { digests[$0] }).count > 1 }
    }

    private mutating func list(_ keys: [DatabaseKey: [String?]], in partition: Int) {
        for (key, digests) in keys.sorted(by: { $0.key < $1.key }) {
            let bucket = key.key.withView { Slots.slot(of: $0) } % Slots.perPartition
            lines.append(Line(partition: partition, bucket: bucket, key: key, digests: digests))
        }
    }
}
