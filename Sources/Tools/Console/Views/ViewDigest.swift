/// `:digest`: whether the nodes agree, and if not, which keys differ and why.
import A2Base
import A2NodeState

struct ViewDigest: ClusterView {
    let reading: DigestReading
    /// A picture of all partitions.
    var showsPartitions = false
    /// Every key in flight, and not only some.
    var showsAll = false

    /// In-flight differences resolve themselves; a long list of them would hide real divergence.
    private static let inFlightMax = 10

    private var shownKeys: [KeyDifference] {
        var left = showsAll ? Int.max : Self.inFlightMax
        return reading.keys.filter { key in
            if key.agreement != .inFlight { return true }
            left -= 1
            return left >= 0
        }
    }

    var asked: [NodeReading] { reading.cluster.nodes }
    var isNegative: Bool { reading.agreement == .diverged || !leftOut.isEmpty }

    /// The nodes whose data the verdict does not cover: they are down, unaddressed, or not a2.
    private var leftOut: [String] {
        reading.cluster.nodes.indices.filter { place in !reading.compared.contains { $0.index == place } }
            .map { reading.cluster.nodes[$0].label } + reading.cluster.unaddressed.map { "node \($0.id)" }
            + (reading.partitionsWithoutCopy > 0 ? [Self.counted(reading.partitionsWithoutCopy, "partition")] : [])
    }

    private var isIncomplete: Bool { reading.agreement == .equal && !leftOut.isEmpty }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        if reading.isInterrupted { return [ViewLine("interrupted: the nodes were not compared", .warning)] }
        var table = ViewTable([
            ViewColumn(title: "NODE"), ViewColumn(title: "DIGEST"), ViewColumn(title: "STATE"),
        ])
        for (index, node) in reading.cluster.nodes.enumerated() {
            let place = reading.compared.firstIndex { $0.index == index }
            let root = place.map { reading.compared[$0].root } ?? style.none
            table.rows.append([ViewCell(node.label, .strong), ViewCell(root), place.map(stateCell) ?? node.stateCell])
        }
        var lines =
            table.lines(style) + [.empty] + ([verdict] + comparisonLines + reading.missing.map(line)).wrapped(style)
        if showsPartitions { lines += [.empty] + picture(style) }
        if !reading.keys.isEmpty { lines += [.empty] + keyLines(style) }
        return lines + reading.cluster.remarks.wrapped(style)
    }

    /// Nil until each node has compared all its partitions with a peer.
    private var oldestComparisonMilliseconds: Int64? {
        let ages = reading.compared.map { reading.cluster.nodes[$0.index].oldestComparisonMilliseconds ?? -1 }
        return ages.allSatisfy { $0 >= 0 } ? ages.max() : nil
    }

    /// The nodes' own comparisons also cover the busy partitions that this one has not looked into.
    private var comparisonLines: [ViewLine] {
        guard let age = oldestComparisonMilliseconds else { return [] }
        let found = reading.compared.map { reading.cluster.nodes[$0.index].keysDiverged }.max() ?? 0
        let result = found == 0 ? "no difference" : Self.counted(Int(found), "differing key") + " since the start"
        let text = "anti-entropy has compared every partition within \(ViewNumber.duration(milliseconds: age))"
        return [ViewLine("\(text), and found \(result)", found == 0 ? .good : .warning)]
    }

    private func stateCell(_ place: Int) -> ViewCell {
        guard let agreement = reading.agreement else {
            return reading.cluster.nodes[reading.compared[place].index].stateCell
        }
        guard agreement != .equal else { return ViewCell("equal", .good) }
        // The roots of a spread cluster differ anyway.
        guard !reading.cluster.isSpread else {
            return reading.keys.contains { $0.outliers.contains(place) }
                ? ViewCell("differs", agreement.tone) : ViewCell("")
        }
        let roots = AgreementLook(fingerprints: reading.compared.map { $0.root }, versions: [])
        return roots.outliers.contains(place) ? ViewCell("differs", agreement.tone) : ViewCell("")
    }

    private var verdict: ViewLine {
        let count = reading.compared.count
        guard let agreement = reading.agreement else {
            if count == 1, !leftOut.isEmpty {
                return ViewLine("INCOMPLETE: \(leftOut.joined(separator: ", ")) not compared", .warning)
            }
            return ViewLine(
                count == 0
                    ? "no a2 node to ask for a digest; to compare Redis or Valkey servers, name each with --node"
                    : "one a2 node: nothing to compare it with", .dim)
        }
        let waited =
            reading.waitedMilliseconds > 0
            ? ", looked at again after \(ViewNumber.duration(milliseconds: reading.waitedMilliseconds))" : ""
        switch agreement {
        case .equal where isIncomplete:
            return ViewLine(
                "INCOMPLETE: \(leftOut.joined(separator: ", ")) not compared; the other \(count) nodes agree\(waited)",
                .warning)
        case .equal where reading.cluster.isSpread:
            return ViewLine("equal: the copies of each partition agree, on \(count) nodes\(waited)", .good)
        case .equal: return ViewLine("equal: \(count) nodes show the same data\(waited)", .good)
        case .inFlight:
            return ViewLine("in flight: \(partitionCounts), none diverged\(waited)", .warning)
        case .diverged: return ViewLine("DIVERGED: \(partitionCounts)\(waited)", .bad)
        }
    }

    private var partitionCounts: String {
        let parts = [(Agreement.diverged, "diverged"), (.inFlight, "in flight"), (.equal, "equal")]
        return parts.compactMap { agreement, word in
            let count = reading.count(agreement)
            return count > 0 ? "\(count) \(word)" : nil
        }.joined(separator: ", ") + " of \(Slots.partitionCount) partitions"
    }

    private func line(_ missing: MissingWrites) -> ViewLine {
        let author = reading.cluster.nodes.first { $0.replica == "\(missing.replica)" }?.label
        let age = ViewNumber.duration(milliseconds: missing.milliseconds)
        return ViewLine(
            "\(reading.label(missing.node)) lacks writes of \(author ?? "replica \(missing.replica)"): "
                + "\(Self.counted(missing.partitions, "partition")), for \(age) at least", .warning)
    }

    // MARK: Partitions

    private func picture(_ style: ViewStyle) -> [ViewLine] {
        let columns = style.width >= 70 ? 64 : 32
        var lines: [ViewLine] = []
        for start in stride(from: 0, to: Slots.partitionCount, by: columns) {
            var cells = [ViewCell(ViewText.padded("\(start)", to: 3, isRight: true) + " ", .dim)]
            for partition in start..<start + columns {
                let agreement = reading.partitions.isEmpty ? .equal : reading.partitions[partition]
                let sign = agreement == .equal ? style.sign("·", ".") : agreement == .inFlight ? "~" : "#"
                cells.append(ViewCell(sign, agreement == .equal ? .dim : agreement.tone))
            }
            lines.append(ViewLine(cells))
        }
        let legend = "\(style.sign("·", ".")) equal   ~ in flight   # diverged"
        return lines + [ViewLine(ViewText.padded("", to: 4) + legend, .dim)]
    }

    // MARK: Keys

    private func keyLines(_ style: ViewStyle) -> [ViewLine] {
        // A partial set of fingerprints would be useless.
        let full = keyTable(showsFingerprints: true).lines(ViewStyle(width: .max))
        let isTight = full.contains { $0.width > style.width }
        var lines = isTight ? keyTable(showsFingerprints: false).lines(style) : full
        let hidden = reading.keys.count - shownKeys.count
        if hidden > 0 {
            lines.append(ViewLine("and \(Self.counted(hidden, "more key")) in flight: --all lists them", .dim))
        }
        if reading.keysOmitted > 0 {
            lines.append(ViewLine("and \(Self.counted(reading.keysOmitted, "more key"))", .dim))
        }
        if reading.partitionsOmitted > 0 {
            lines.append(
                ViewLine(
                    "\(Self.counted(reading.partitionsOmitted, "more partition")) not looked into: --all does", .dim))
        }
        return lines.wrapped(style)
    }

    private static func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }

    private func keyTable(showsFingerprints: Bool) -> ViewTable {
        let keys = shownKeys
        let isOneDatabase = keys.allSatisfy { $0.database == 0 || $0.database >= Limits.databasesMax }
        var columns = [
            ViewColumn(title: "KEY"), ViewColumn(title: "STATE"), ViewColumn(title: "DIFFERS ON"),
            ViewColumn(title: "PARTITION", isRight: true, rank: 2),
        ]
        if !isOneDatabase { columns.insert(ViewColumn(title: "DB", isRight: true, rank: 1), at: 1) }
        if showsFingerprints { columns += reading.compared.indices.map { ViewColumn(title: " " + reading.label($0)) } }
        var table = ViewTable(columns)
        for key in keys {
            let outliers = key.outliers.map(reading.label).joined(separator: ", ")
            let record = SystemKeyName.label(database: key.database, key: key.key, quoting: ViewText.key)
            let name = record.map { "(\($0))" } ?? ViewText.key(key.key)
            var cells = [
                ViewCell(name), ViewCell(key.agreement.word, key.agreement.tone), ViewCell(outliers),
                ViewCell("\(key.partition)"),
            ]
            if !isOneDatabase { cells.insert(ViewCell(record == nil ? "\(key.database)" : "-"), at: 1) }
            table.rows.append(cells + (showsFingerprints ? fingerprintCells(key) : []))
        }
        return table
    }

    /// Enough of each fingerprint to distinguish them; those that most nodes do not share are marked.
    private func fingerprintCells(_ key: KeyDifference) -> [ViewCell] {
        let outliers = key.outliers
        return key.fingerprints.enumerated().map { node, fingerprint in
            let isOutlier = outliers.contains(node)
            let text =
                fingerprint.map { String($0.prefix(8)) } ?? (key.nonHolders.contains(node) ? "no copy" : "absent")
            return ViewCell((isOutlier ? "!" : " ") + text, isOutlier ? key.agreement.tone : .plain)
        }
    }

    // MARK: Document

    var json: JSONValue {
        .view(
            "digest",
            [
                "state": .text(isIncomplete ? "incomplete" : reading.agreement?.word),
                "not_compared": .list(leftOut.map { .text($0) }), "waited_ms": .integer(reading.waitedMilliseconds),
                "nodes": .list(
                    reading.cluster.nodes.enumerated().map { index, node in
                        .node(node, ["digest": .text(reading.compared.first { $0.index == index }?.root)])
                    }),
                "partitions": [
                    "equal": .number(reading.count(.equal)), "in_flight": .number(reading.count(.inFlight)),
                    "diverged": .number(reading.count(.diverged)),
                ],
                "partitions_in_flight": numbers(.inFlight), "partitions_diverged": numbers(.diverged),
                "missing": .list(reading.missing.map(document)), "keys": .list(reading.keys.map(document)),
                "keys_omitted": .number(reading.keysOmitted), "partitions_omitted": .number(reading.partitionsOmitted),
                "oldest_comparison_ms": .number(oldestComparisonMilliseconds),
            ])
    }

    private func numbers(_ agreement: Agreement) -> JSONValue {
        .list(reading.partitions.indices.filter { reading.partitions[$0] == agreement }.map { .number($0) })
    }

    private func document(_ missing: MissingWrites) -> JSONValue {
        [
            "node": .text(reading.label(missing.node)), "replica": .text("\(missing.replica)"),
            "partitions": .number(missing.partitions), "behind_ms": .integer(missing.milliseconds),
        ]
    }

    private func document(_ key: KeyDifference) -> JSONValue {
        [
            "database": .number(key.database), "key": .bytes(key.key), "partition": .number(key.partition),
            "bucket": .number(key.bucket), "state": .text(key.agreement.word),
            "fingerprints": .object(
                key.fingerprints.enumerated().map {
                    .init(reading.label($0.offset), .text($0.element))
                }),
        ]
    }
}
