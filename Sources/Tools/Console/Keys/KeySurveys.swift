/// For `:keys` and the drill-down of `:top`: the keys of a pattern, and a key's value on one node or on each.
import A2Base
import A2OS
import A2RESPClient
import A2ToolSupport

final class KeyListSurvey: Survey {
    struct Facts {
        let type: String
        let bytes: Int64
        /// When the key expires, on the console's monotonic clock; nil without a TTL.
        let deadline: MonotonicTime?

        var millisecondsToLive: Int64? { deadline.map { max($0 - SystemClock.monotonicTime, 0) } }
    }

    private struct Walk {
        /// The next SCAN cursor; nil once the scan has ended.
        var cursor: [UInt8]? = [0x30]
        /// The keys that SCAN has returned and whose `Facts` have not been fetched yet.
        var keys: [[UInt8]]
        /// How many keys at the start of `keys` the pending requests describe. 0 means that the pending request is a
        /// SCAN.
        var askedCount = 0

        var isOver: Bool { cursor == nil && keys.isEmpty }
    }

    /// The scan pauses once it has this many keys, and continues when the limit is raised.
    var keysMax = 500
    private(set) var found: [[UInt8]: Facts] = [:]
    private let glob: [UInt8]
    private let address: String
    private let database: Int
    private var firstKeys: [[UInt8]] = []
    private var isWanted: ([UInt8]) -> Bool = { _ in true }
    private var walks: [String: Walk] = [:]

    private static let keysPerStep = 250

    init(glob: [UInt8], address: String, database: Int) {
        self.glob = glob
        self.address = address
        self.database = database
    }

    /// Lists the keys that `PrefixTree` counts for `pattern`. The key `largest` is listed even if the scan does not
    /// reach it.
    convenience init(pattern: [UInt8], largest: [UInt8], address: String, database: Int) {
        let glob = pattern.flatMap { $0 == UInt8(ascii: "*") ? [$0] : ConsoleSession.globEscaped([$0]) }
        self.init(glob: glob, address: address, database: database)
        firstKeys = [largest]
        isWanted = { PrefixTree.hasSegments(of: pattern, $0) }
    }

    var isComplete: Bool { !walks.isEmpty && walks.values.allSatisfy(\.isOver) }

    var summary: String {
        ViewNumber.count(found.count, "key")
            + (isComplete ? "" : found.count >= keysMax ? ", more keys may match" : " so far")
    }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        guard node.holdsKeys(forConsoleAt: address), found.count < keysMax else { return [] }
        var walk = walks[node.address] ?? Walk(keys: firstKeys)
        walk.askedCount = min(walk.keys.count, keysMax - found.count, Self.keysPerStep)
        walks[node.address] = walk
        if walk.askedCount == 0 {
            return walk.cursor.map { [request("SCAN", $0) + request("COUNT 1000 MATCH", glob)] } ?? []
        }
        return walk.keys.prefix(walk.askedCount).flatMap {
            [request("TYPE", $0), request("MEMORY USAGE", $0), request("PTTL", $0)]
        }
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        guard var walk = walks[node.address] else { return nil }
        for (index, key) in walk.keys.prefix(walk.askedCount).enumerated() {
            guard let type = replies[index * 3].text, type != "none" else { continue }
            let life = replies[index * 3 + 2]
            found[key] = Facts(
                type: type, bytes: replies[index * 3 + 1].amount,
                deadline: (life.number ?? -1) < 0 ? nil : SystemClock.monotonicTime + life.amount)
        }
        walk.keys.removeFirst(walk.askedCount)
        if walk.askedCount == 0 {
            let parts = try replies[0].checked().elements ?? []
            walk.keys = (parts.last?.elements ?? []).compactMap(\.bytes).filter { isWanted($0) && found[$0] == nil }
            walk.cursor = parts.first?.bytes.flatMap { $0 == [0x30] ? nil : $0 }
        }
        walks[node.address] = walk
        return walk.isOver ? nil : 0
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let sorted = found.sorted {
            $0.value.bytes == $1.value.bytes
                ? $0.key.lexicographicallyPrecedes($1.key) : $0.value.bytes > $1.value.bytes
        }
        let rows = sorted.map { key, facts in
            let ttl = facts.millisecondsToLive
            return ViewList.Row(
                cells: [
                    ViewCell(ViewText.key(key), .name), ViewCell(facts.type), ViewCell(ViewNumber.bytes(facts.bytes)),
                    ViewCell(ttl.map(ViewNumber.duration(milliseconds:)) ?? ""),
                ],
                json: [
                    "key": .bytes(key), "type": .text(facts.type), "bytes": .integer(facts.bytes),
                    "ttl_ms": .number(ttl),
                ],
                opens: .value(NamedKey(name: key, database: database)))
        }
        return ViewList(
            name: "keys", summary: summary + "; the largest first",
            columns: [
                ViewColumn(title: "KEY"), ViewColumn(title: "TYPE", isWhole: true),
                ViewColumn(title: "MEMORY", isRight: true), ViewColumn(title: "TTL", isRight: true),
            ], rows: rows)
    }
}

/// A key on one node. Only the start of a large value is read, so that a refresh never stalls the node.
private struct NodeCopy {
    var type = "none"
    var millisecondsToLive: Int64?
    var size: Int64?
    var memoryBytes: Int64 = 0
    var writer: String?
    var writtenMilliseconds: Int64?
    var value: ClusterReply?
    /// The value of a string.
    var decoded: DecodedValue?

    static let elementsMax: Int64 = 200
    static let bytesMax: Int64 = 256 << 10

    /// Whether the elements are too large to fetch, given that no command reads only part of an element.
    var hasHugeElements: Bool {
        type != "string" && memoryBytes / max((size ?? 0) / Self.elementsMax, 1) > 8 << 20
    }

    var isWhole: Bool { !hasHugeElements && (size ?? 0) <= (type == "string" ? Self.bytesMax : Self.elementsMax) }
    /// Only part of a hash or set was read. Each node returns a different part, so the parts cannot be compared.
    var isSample: Bool { !isWhole && (type == "hash" || type == "set") }

    func readRequest(_ key: [UInt8]) -> [[UInt8]]? {
        switch type {
        case "string": request("GETRANGE", key) + request("0 \(Self.bytesMax - 1)")
        case "list": request("LRANGE", key) + request("0 \(Self.elementsMax - 1)")
        case "zset": request("ZRANGE", key) + request("0 \(Self.elementsMax - 1) WITHSCORES")
        case "stream": request("XRANGE", key) + request("- + COUNT \(Self.elementsMax)")
        case "quota": request("QUOTAGET", key)
        case "hash" where isSample, "set" where isSample:
            request(type == "set" ? "SSCAN" : "HSCAN", key) + request("0 COUNT \(Self.elementsMax)")
        default: ValueRequests.read(type: type, key)
        }
    }

    var facts: String {
        let unit = KeyModes.sizes[type]?.unit ?? ""
        let ttl = millisecondsToLive.map { "TTL " + ViewNumber.duration(milliseconds: $0) } ?? "no TTL"
        let part = hasHugeElements ? ", too large to show" : isWhole ? "" : ", only some are shown"
        return ([type, size.map { "\($0) \(unit)" + part }, ttl].compactMap { $0 } + (decoded?.encodings ?? []))
            .joined(separator: ", ")
    }

    /// The titles of the columns, and a row for each element or line.
    func table(width: Int) -> (titles: [String], rows: [[String]]) {
        guard let value else { return ([], []) }
        func text(_ reply: ClusterReply) -> String {
            reply.bytes.map { DecodedValue($0, bytesMax: 16 << 10).line } ?? ClusterKey.flat(reply)
        }
        func pairs(_ reply: ClusterReply) -> [[String]] {
            let nested =
                reply.elements?.first?.elements == nil
                ? nil : reply.elements?.map { ($0.elements ?? []).map(text) }
            return nested ?? (reply.members ?? []).map { [text($0.name), text($0.value)] }
        }
        let elements = { (value.elements ?? []).map(text) }
        switch type {
        case "string", "ReJSON-RL": return (["VALUE"], (decoded?.lines(width: width) ?? []).map { [$0] })
        case "hash": return (["FIELD", "VALUE"], pairs(value).sorted { $0.lexicographicallyPrecedes($1) })
        case "set": return (["MEMBER"], elements().sorted().map { [$0] })
        case "list": return (["INDEX", "ELEMENT"], elements().enumerated().map { ["\($0)", $1] })
        case "zset": return (["MEMBER", "SCORE"], pairs(value))
        case "stream": return (["ID", "FIELDS"], pairs(value))
        default: return (["VALUE"], [[ClusterKey.flat(value)]])
        }
    }
}

final class ValueSurvey: Survey {
    private enum Step {
        case size(NodeCopy)
        case value(NodeCopy)
    }

    private let key: [UInt8]
    /// The named node; nil to compare all nodes.
    private let address: String?
    /// The next step of the query on each node, by address.
    private var steps: [String: Step] = [:]
    private var found: [String: NodeCopy] = [:]

    init(key: [UInt8], address: String?) {
        self.key = key
        self.address = address
    }

    func requests(to node: NodeReading) -> [[[UInt8]]] {
        if let address, !node.holdsKeys(forConsoleAt: address) { return [] }
        if address == nil, !node.partitions.contains(key.withView { Slots.partition(of: $0) }) { return [] }
        return (readsOwnCopy(node) ? [request("READONLY")] : []) + stepRequests(to: node)
    }

    /// Whether to ask for the node's own copy. On spread data every node would otherwise show the value at the key's
    /// home.
    private func readsOwnCopy(_ node: NodeReading) -> Bool { address == nil && node.isSpread && node.relay == nil }

    private func stepRequests(to node: NodeReading) -> [[[UInt8]]] {
        switch steps[node.address] {
        case nil:
            return [request("TYPE", key), request("PTTL", key)] + (node.isAnswering ? [request("A2.META", key)] : [])
        case .size(let copy):
            return [
                ValueRequests.size(type: copy.type, key) ?? request("TYPE", key),
                request("MEMORY USAGE", key) + request("SAMPLES \(NodeCopy.elementsMax)"),
            ]
        case .value(let copy): return [copy.readRequest(key) ?? request("TYPE", key)]
        }
    }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        let replies = Array(replies.dropFirst(readsOwnCopy(node) ? 1 : 0))
        let step = steps.removeValue(forKey: node.address)
        // Another shard has the key.
        if Redirection(replies[0].value) != nil { return nil }
        let reply = try replies[0].checked()
        switch step {
        case nil:
            // The replica id 0 means that the node has loaded this collection, so its writer is unknown.
            let meta = replies.count > 2 && replies[2].text("replica") != "0" ? replies[2] : nil
            let copy = NodeCopy(
                type: reply.text ?? "none", millisecondsToLive: replies[1].number.flatMap { $0 < 0 ? nil : $0 },
                writer: meta?["replica"]?.text, writtenMilliseconds: meta?["written-ms"]?.amount)
            if copy.type == "none" { found[node.address] = copy } else { steps[node.address] = .size(copy) }
        case .size(var copy):
            copy.size = reply.number
            copy.memoryBytes = replies[1].amount
            if copy.hasHugeElements { found[node.address] = copy } else { steps[node.address] = .value(copy) }
        case .value(var copy):
            copy.value = copy.isSample ? reply.elements?.last : reply
            if copy.type == "string" || copy.type == "ReJSON-RL" {
                copy.decoded = DecodedValue(reply.bytes ?? [], bytesMax: Int(NodeCopy.bytesMax))
            }
            found[node.address] = copy
        }
        return steps[node.address] == nil ? nil : 0
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let copies = reading.paired(with: found)
        guard let (node, copy) = copies.first else {
            return ViewList(name: "value", summary: "reading", columns: [], rows: [])
        }
        guard address != nil else { return comparison(copies, reading, style) }
        let (titles, rows) = copy.table(width: max(style.width - 2, 1))
        return ViewList(
            name: "value", summary: "\(node.label): " + (copy.type == "none" ? "the key does not exist" : copy.facts),
            columns: titles.map { ViewColumn(title: $0) },
            rows: rows.map { texts in
                ViewList.Row(
                    cells: texts.enumerated().map { ViewCell($1, $0 == 0 && texts.count > 1 ? .name : .plain) },
                    json: .list(texts.map { .text($0) }))
            })
    }

    private func comparison(
        _ copies: [(node: NodeReading, found: NodeCopy)], _ reading: ClusterReading, _ style: ViewStyle
    ) -> ViewList {
        let cells = copies.map { _, copy -> SideCell in
            if copy.isSample || copy.hasHugeElements { return SideCell("(too large to compare here)") }
            guard let value = copy.value else { return SideCell("(absent)", .null) }
            let cell = ClusterKey.valueCell(type: copy.type, value)
            return copy.decoded.flatMap { $0.encodings.isEmpty ? nil : SideCell($0.line, cell.json) } ?? cell
        }
        let fingerprints = zip(copies, cells).map { "\($0.found.type) \($0.found.size ?? 0) \($1.json.text)" }
        let outliers = AgreementLook(fingerprints: fingerprints, versions: []).outliers
        let now = SystemClock.wallMilliseconds
        let rows = copies.enumerated().map { index, entry in
            let (node, copy) = entry
            let texts = [
                copy.size.map { "\($0)" }, copy.millisecondsToLive.map(ViewNumber.duration(milliseconds:)),
                copy.writer.map(reading.label(ofReplica:)),
                copy.writtenMilliseconds.map { ViewNumber.time(unixMilliseconds: $0, now: now) },
            ]
            return ViewList.Row(
                cells: [
                    ViewCell(node.label, .strong), ViewCell(outliers.contains(index) ? "differs" : "", .warning),
                    ViewCell(cells[index].text),
                ] + texts.map { ViewCell($0 ?? "") },
                json: ["node": .text(node.label), "type": .text(copy.type), "value": cells[index].json])
        }
        let part = copies.allSatisfy(\.found.isWhole) ? "" : " as far as it was read; :show --nodes compares more"
        return ViewList(
            name: "copies",
            summary: outliers.isEmpty
                ? "equal on \(ViewNumber.count(rows.count, "node"))\(part)"
                : "the nodes differ, as they do while a write is in flight; :show --nodes tells whether they have diverged",
            columns: [
                ViewColumn(title: "NODE", isWhole: true), ViewColumn(title: "", isWhole: true),
                ViewColumn(title: "VALUE", sufficientWidth: 24), ViewColumn(title: "SIZE", isRight: true, rank: 3),
                ViewColumn(title: "TTL", isRight: true, rank: 4), ViewColumn(title: "WRITTEN BY", rank: 1),
                ViewColumn(title: "AT (UTC)", isWhole: true, rank: 2),
            ], rows: rows)
    }
}

extension ClusterReading {
    /// The name of the node that writes, or once wrote, under a replica id.
    func label(ofReplica text: String) -> String {
        guard let replica = Replica(spelled: text) else { return "node \(text)" }
        let id =
            replica.isPooled
            ? nodes.flatMap(\.peers).first { $0.replica == replica.rawValue }?.id : Int(replica.impliedNode)
        return nodes.first { $0.id == id && id != nil }?.label ?? replica.label
    }
}
