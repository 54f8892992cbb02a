/// `a2 snapshot diff`: two snapshots, data directories or running nodes, key by key. Only one partition of each is in
/// memory at a time. `ValueDiff` takes over if one side is a Redis server or an RDB file.
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2JSON
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RedisLink
import A2ToolSupport

public enum DiffVerb {
    public static func run(_ tool: Tool) throws -> Int32 {
        let sides = try (0..<2).map { try ComparedSide(try tool.operand($0, "FILE"), tool) }
        let held = try sides.map { side in
            if case .snapshot(let source) = side { try source.partitions(tool) } else { PartitionSet.all }
        }
        guard case .snapshot(let first) = sides[0], case .snapshot(let second) = sides[1] else {
            guard held == [.all, .all] else {
                throw UsageError("Redis can be compared only with all data: use --cluster")
            }
            return try ValueDiff.run(sides[0], sides[1], tool)
        }
        let limit = try tool.arguments.integer("limit", in: 1...Int.max) ?? .max
        var comparison = SnapshotComparison(
            glob: Array((tool.value("key") ?? "*").utf8), comparesMeta: tool.has("meta"), limit: limit)
        let progress = Progress(tool, "comparing")
        for partition in held[0].intersection(held[1]).array {
            let left = try first.state(partition)
            let right = try second.state(partition)
            try left.withView { (left) throws(ToolFailure) in
                try right.withView { (right) throws(ToolFailure) in
                    try comparison.compare(left, right, partition: partition)
                }
            }
            progress.show("partition \(partition + 1) of \(Slots.partitionCount), \(comparison.count) differences")
        }
        progress.end()
        if tool.isJSON { printJSON(comparison, tool) } else { printText(comparison, tool) }
        return comparison.count == 0 ? ExitStatus.success : ExitStatus.negative
    }

    private static func printText(_ comparison: SnapshotComparison, _ tool: Tool) {
        for difference in comparison.differences {
            let name = difference.key.shownName + part(difference.key)
            tool.print("\(difference.mark) \(name)" + (difference.isMetaOnly ? "  (same value, other stamps)" : ""))
            guard tool.has("values") else { continue }
            if let left = difference.left { tool.print("    < \(left.shown)") }
            if let right = difference.right { tool.print("    > \(right.shown)") }
        }
        let more = comparison.count - comparison.differences.count
        if more > 0 { tool.note("\(more) more differences are not shown") }
        if comparison.count == 0 { tool.note("no difference in \(comparison.compared) keys") }
    }

    /// The part of a collection that differs: its TTL, or a member or field. Empty for a list and other types whose
    /// element names a2 generates itself.
    private static func part(_ key: DatabaseKey) -> String {
        if key.part == .deadline { return " (time to live)" }
        return [.set, .hash, .sortedSet].contains(key.type) ? " " + quoted(key.element) : ""
    }

    private static func printJSON(_ comparison: SnapshotComparison, _ tool: Tool) {
        tool.printJSON { json in
            json.field("same", comparison.count == 0)
            json.field("compared", comparison.compared)
            json.field("differences", comparison.count)
            json.array("keys") { json in
                for difference in comparison.differences {
                    json.object { json in
                        json.reportedPlace(difference.key)
                        json.field("difference", difference.word)
                        for (side, keyed) in [("left", difference.left), ("right", difference.right)] {
                            guard tool.has("values") || tool.has("meta"), let keyed else { continue }
                            json.key(side)
                            json.object { keyed.write(to: &$0) }
                        }
                    }
                }
            }
        }
    }

    public static func quoted(_ bytes: [UInt8]) -> String {
        var text = "\""
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars {
            switch scalar {
            case "\"", "\\": text += "\\\(scalar)"
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            default: text += JSONSpelling.isControl(scalar) ? ControlCharacters.spelled(scalar) : "\(scalar)"
            }
        }
        return text + "\""
    }
}

/// A key as one side has it.
struct KeyedState {
    let state: KeyState
    /// The canonical encoding: equal states have equal bytes.
    let encoded: [UInt8]

    var shown: String {
        guard let value = state.visible(at: .min) else { return "(nothing)" }
        return DiffVerb.quoted(Array(value.prefix(256))) + (value.count > 256 ? "…" : "") + until
    }

    private var until: String { state.deadline(at: .min).map { " until \(TimeText.utc($0))" } ?? "" }

    func write(to json: inout JSONWriter) { json.state(state) }
}

extension KeyedState {
    /// A value that is derived from several cells, and has no metadata to compare.
    fileprivate init(summary: [UInt8], deadline: Int64?) {
        self.init(state: KeyState(settledValue: summary, dot: .zero, deadline: deadline), encoded: [])
    }
}

struct SnapshotComparison {
    struct Difference {
        let key: DatabaseKey
        let left: KeyedState?
        let right: KeyedState?
        let isMetaOnly: Bool

        var mark: String { left == nil ? "+" : right == nil ? "-" : "~" }
        var word: String { left == nil ? "only-right" : right == nil ? "only-left" : isMetaOnly ? "meta" : "value" }
    }

    private let glob: [UInt8]
    private let comparesMeta: Bool
    private let limit: Int
    private let now = SystemClock.wallMilliseconds
    private(set) var differences: [Difference] = []
    private(set) var count = 0
    private(set) var compared = 0

    init(glob: [UInt8], comparesMeta: Bool, limit: Int) {
        self.glob = glob
        self.comparesMeta = comparesMeta
        self.limit = limit
    }

    mutating func compare(_ left: ByteView, _ right: ByteView, partition: Int) throws(ToolFailure) {
        let first = try keys(left, partition)
        let second = try keys(right, partition)
        let clientCells = first.keys.filter { $0.database < Limits.databasesMax && $0.part == .element }
        compared += Set(clientCells.map { DatabaseKey(database: $0.database, key: $0.key) }).count
        let rightLists = lists(in: second)
        let sameLists = comparesMeta ? [:] : lists(in: first).filter { rightLists[$0.key] == $0.value }
        for key in Set(first.keys).union(second.keys).sorted() {
            if key.part == .element, let whole = key.collection, sameLists[whole] != nil { continue }
            let here = first[key]
            let there = second[key]
            if let here, let there {
                let isSame =
                    here.state.visible(at: now) == there.state.visible(at: now)
                    && here.state.deadline(at: now) == there.state.deadline(at: now)
                if isSame, !comparesMeta || here.encoded == there.encoded { continue }
                note(Difference(key: key, left: here, right: there, isMetaOnly: isSame))
            } else {
                note(Difference(key: key, left: here, right: there, isMetaOnly: false))
            }
        }
    }

    /// An import gives the elements of a list other names, so lists are compared as a whole first.
    private func lists(in cells: [DatabaseKey: KeyedState]) -> [DatabaseKey: VisibleValue] {
        var elements: [DatabaseKey: [(name: [UInt8], value: [UInt8])]] = [:]
        for (key, cell) in cells where key.type == .list && key.part == .element {
            guard let whole = key.collection, let value = cell.state.visible(at: now) else { continue }
            elements[whole, default: []].append((key.element, value))
        }
        return elements.mapValues { VisibleValue(.list, cells: $0) }
    }

    private mutating func note(_ difference: Difference) {
        count += 1
        if differences.count < limit { differences.append(difference) }
    }

    /// The selected cells that are visible now. Without --meta, the cells of system records, quotas, JSON documents and
    /// streams are replaced by summaries.
    private func keys(_ bytes: ByteView, _ partition: Int) throws(ToolFailure) -> [DatabaseKey: KeyedState] {
        var found: [DatabaseKey: KeyedState] = [:]
        if bytes.isEmpty { return found }
        do throws(StateFailure) {
            var reader = try StateReader(bytes)
            var settledUpTo = Stamp.zero
            while let item = try reader.next() {
                switch item {
                case .slice(let context): settledUpTo = context.settleCut
                case .endOfSlice: break
                case .entry(let entry):
                    guard case (let key, var state)? = take(entry, settledUpTo) else { continue }
                    if key.part == .deadline {
                        // Compare by value, so that equivalent marks are equal.
                        guard let end = key.withPlace({ state.visible($0, at: now) }) else { continue }
                        state = KeyState(settledValue: end, dot: state.modified, deadline: nil)
                    }
                    guard state.exists(at: now) else { continue }
                    var encoded = ByteBuffer()
                    state.named().encode(to: &encoded)
                    found[key] = KeyedState(state: state, encoded: encoded.array)
                }
            }
        } catch { throw .state(error, partition: partition) }
        guard !comparesMeta else { return found }
        summarizeRecords(in: &found)
        summarizeLedgers(in: &found)
        summarizeDocuments(in: &found)
        try summarizeStreams(in: &found, of: bytes, partition)
        return found
    }

    /// Replaces the cells of the system records by their entries, because ids, votes and the incarnations of users
    /// differ after a correct restore. The records that no export carries differ too, and are not compared.
    private func summarizeRecords(in cells: inout [DatabaseKey: KeyedState]) {
        var stored: [WaitedKey: (type: ValueType, cells: [(name: [UInt8], value: [UInt8])])] = [:]
        for key in cells.keys.filter({ $0.database >= Limits.databasesMax && $0.database != QuotaLedger.database }) {
            let place = WaitedKey(database: key.database, name: key.key)
            guard !SystemDefinition.stored(in: place).isEmpty else { continue }
            let value = cells.removeValue(forKey: key)?.state.visible(at: now) ?? []
            stored[place, default: (key.type, [])].cells.append((key.element, value))
        }
        for record in SystemDefinition.allCases where !record.row.exports.isEmpty {
            var place = DatabaseKey(database: record.row.key.database, key: record.row.key.name)
            place.type = .hash
            for entry in record.entries(in: stored[record.row.key].map { VisibleValue($0.type, cells: $0.cells) }) {
                place.element = entry.name
                cells[place] = KeyedState(summary: Array(entry.creation.joined(separator: " ".utf8)), deadline: nil)
            }
        }
    }

    /// Replaces the cells of each JSON document by its text. The cells differ after a correct restore.
    private func summarizeDocuments(in cells: inout [DatabaseKey: KeyedState]) {
        var documents: [DatabaseKey: [[UInt8]: [UInt8]]] = [:]
        for key in cells.keys.filter({ $0.type == .json && $0.part == .element }) {
            guard let value = cells.removeValue(forKey: key)?.state.visible(at: now) else { continue }
            var root = key
            root.element = ValueType.rootCellName.array
            documents[root, default: [:]][key.element] = value
        }
        for (root, parts) in documents {
            guard case .collection(_, let texts)? = VisibleValue(documentCells: parts) else { continue }
            cells[root] = KeyedState(summary: texts[0], deadline: nil)
        }
    }

    /// Replaces the cells of each stream, which name the replicas that wrote them, by what a client can read.
    private func summarizeStreams(in cells: inout [DatabaseKey: KeyedState], of state: ByteView, _ partition: Int)
        throws(ToolFailure)
    {
        var streams: [DatabaseKey: [(name: [UInt8], value: [UInt8])]] = [:]
        for key in cells.keys.filter({ $0.type == .stream && $0.part == .element }) {
            guard let value = cells.removeValue(forKey: key)?.state.visible(at: now) else { continue }
            var place = key
            place.element = []
            streams[place, default: []].append((key.element, value))
        }
        if streams.isEmpty { return }
        let loaded = try LoadedState(state, partition: partition, at: now)
        defer { extendLifetime(loaded) }
        for (var place, parts) in streams {
            guard case .collection(_, let sorted) = VisibleValue(.stream, cells: parts) else { continue }
            var elements = ComparedValue.elements(ofStream: sorted)
            // The compared form has one position for each group, and would hide the entries that a group has skipped.
            let gapCount = place.key.withView { name -> Int in
                guard case .found(let cells) = loaded.visit.key(name, database: place.database).peekCollection(.stream)
                else { return 0 }
                return StreamHandle(cells).gapEntryCount
            }
            if gapCount > 0 { elements.append(["undelivered older entries", "\(gapCount)"].map { Array($0.utf8) }) }
            for element in elements {
                place.element = element[0]
                let words = element.map { Array("\($0.count):".utf8) + $0 }
                cells[place] = KeyedState(summary: Array(words.joined(separator: " ".utf8)), deadline: nil)
            }
        }
    }

    /// Replaces each ledger by the amount that its quota has left. The shares of the nodes differ between clusters.
    private func summarizeLedgers(in cells: inout [DatabaseKey: KeyedState]) {
        var ledgerCells: [[UInt8]: [(name: [UInt8], value: [UInt8])]] = [:]
        for key in cells.keys.filter({ $0.database == QuotaLedger.database }) {
            let value = cells.removeValue(forKey: key)?.state.visible(at: now) ?? []
            if key.part == .element { ledgerCells[key.key, default: []].append((key.element, value)) }
        }
        for (key, cell) in cells.filter({ $0.key.type == .quota && $0.key.element == QuotaRule.cellName.array }) {
            guard let text = cell.state.visible(at: now), let rule = text.withView({ QuotaRule(text: $0) }) else {
                continue
            }
            var ledger = QuotaLedger()
            for (name, value) in ledgerCells[key.key] ?? [] {
                name.withView { name in value.withView { ledger.add(name: name, value: $0, database: key.database) } }
            }
            let left = Array(", \(ledger.left(of: rule, at: now)) left".utf8)
            cells[key] = KeyedState(summary: text + left, deadline: cell.state.deadline(at: now))
        }
    }

    private func take(_ entry: StateEntry, _ settledUpTo: Stamp) -> (DatabaseKey, KeyState)? {
        switch entry {
        case .plain(let plain):
            guard matches(plain.place.key) else { return nil }
            return (DatabaseKey(plain.place), plain.state(settledUpTo: settledUpTo))
        case .general(let place, let state):
            guard matches(place.key) else { return nil }
            return (DatabaseKey(place), state)
        case .name: return nil
        }
    }

    private func matches(_ name: ByteView) -> Bool { glob.withView { GlobPattern($0).matchesName(name) } }
}
