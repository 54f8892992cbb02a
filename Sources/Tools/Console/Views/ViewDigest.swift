/// `:digest`: whether the nodes agree, and if not, which keys differ and why.
import A2Base
import A2NodeState
import A2RESPClient

struct ViewDigest: ClusterView {
    let reading: DigestReading
    /// Whether to draw a map with a sign for the state of each partition (--partitions).
    var showsPartitions = false
    /// Whether every key in flight is listed, instead of at most `inFlightMax`.
    var showsAll = false

    /// The most keys in flight that are listed. Such differences resolve themselves, and a long list of them would hide
    /// real divergence.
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
    var isNegative: Bool {
        reading.agreement == .diverged || !leftOut.isEmpty || !reading.missing.isEmpty
            || !reading.differingKeyspaces.isEmpty
    }

    /// What the verdict does not cover, such as the nodes that are down, unaddressed, or not a2.
    private var leftOut: [String] {
        let cluster = reading.cluster
        let nodes = cluster.nodes.indices.filter { place in !reading.compared.contains { $0.index == place } }
        // A user who may not list the peers still learns their number.
        let hasHiddenPeers = cluster.nodes.contains { $0.isAnswering && $0.peers.isEmpty && $0.number("a2_peers") > 0 }
        return nodes.map { cluster.nodes[$0].label } + cluster.unaddressed.map { "node \($0.id)" }
            + (hasHiddenPeers ? ["the peers that this user may not list"] : [])
            + (reading.partitionsWithoutCopy > 0 ? [ViewNumber.count(reading.partitionsWithoutCopy, "partition")] : [])
            + reading.keyspacesOmitted.map { "the keyspace " + $0 }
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
        var lines = [sentence].wrapped(style) + [.empty]
        if !reading.keys.isEmpty { lines += keyLines(style) + [.empty] }
        if showsPartitions { lines += picture(style) + [.empty] }
        let details = partitionLines + reading.missing.prefix(showsAll ? .max : 4).map(line)
        return lines + table.lines(style) + (details + reading.cluster.remarks).wrapped(style)
    }

    /// The age of the oldest anti-entropy comparison on any of these nodes. Nil until each has compared all its
    /// partitions with a peer.
    private static func oldestComparisonMilliseconds(_ nodes: [NodeReading]) -> Int64? {
        let ages = nodes.map { $0.oldestComparisonMilliseconds ?? -1 }
        return ages.allSatisfy { $0 >= 0 } ? ages.max() : nil
    }

    /// The results of anti-entropy. They need no scan, so they are shown before the comparison begins.
    static func antiEntropyLines(_ cluster: ClusterReading) -> [ViewLine] {
        let nodes = cluster.nodes.filter(\.isAnswering)
        guard nodes.count > 1 else { return [] }
        let found = nodes.map(\.keysDiverged).max() ?? 0
        let result = found == 0 ? "no difference" : ViewNumber.count(found, "differing key") + " since the start"
        let age = oldestComparisonMilliseconds(nodes)
        let extent =
            age.map { "has compared every partition within " + ViewNumber.duration(milliseconds: $0) }
            ?? "has not compared every partition yet"
        let tone: ViewTone = found > 0 ? .warning : age == nil ? .dim : .good
        return [ViewLine("Anti-entropy \(extent), and has found \(result).", tone)]
    }

    private func stateCell(_ place: Int) -> ViewCell {
        guard let agreement = reading.agreement else {
            return reading.cluster.nodes[reading.compared[place].index].stateCell
        }
        guard agreement != .equal else { return isIncomplete ? ViewCell("compared") : ViewCell("equal", .good) }
        // The row must not contradict the sentence, which calls such a node one that agrees.
        let difference = agreement == .inFlight && fault(of: place) == nil ? agreement.word : "differs"
        // Goes by the differing keys in a spread cluster, whose root digests always differ because the nodes hold
        // different partitions.
        guard !reading.cluster.isSpread else {
            return reading.keys.contains { $0.outliers.contains(place) }
                ? ViewCell(difference, agreement.tone) : ViewCell("")
        }
        let roots = AgreementLook(fingerprints: reading.compared.map { $0.root }, versions: [])
        return roots.outliers.contains(place) ? ViewCell(difference, agreement.tone) : ViewCell("")
    }

    /// The answer: "eu and us agree; ap is 6.7 s behind and differs in 2 keys".
    var sentence: ViewLine {
        let omission = leftOut.isEmpty ? [] : [ViewNumber.list(leftOut) + " could not be compared"]
        guard let agreement = reading.agreement else {
            if reading.compared.isEmpty {
                return ViewLine("No a2 node answers. To compare Redis or Valkey servers, name each with --node.", .dim)
            }
            return ViewLine(
                (omission.first ?? "There is no second node to compare with") + ".", isNegative ? .warning : .dim)
        }
        let faults = reading.compared.indices.map(fault)
        let agreeing = faults.indices.filter { faults[$0] == nil }.map(reading.label)
        var clauses = faults.compactMap { $0 }
        if clauses.isEmpty, agreement == .diverged {
            clauses = ["the nodes have diverged in " + ViewNumber.count(reading.count(.diverged), "partition")]
        } else if !reading.differingKeyspaces.isEmpty {
            clauses.append("the copies of the keyspace \(ViewNumber.list(reading.differingKeyspaces)) differ")
        } else if agreeing.count > 1 {
            let who =
                clauses.isEmpty && omission.isEmpty
                ? "All \(agreeing.count) nodes agree" : ViewNumber.subject(agreeing, "", "agree")
            clauses.insert(
                who + (clauses.isEmpty && agreement == .inFlight ? ", apart from writes in flight" : ""), at: 0)
        }
        let tone = agreement == .diverged ? .bad : isNegative ? .warning : ViewTone.good
        return ViewLine((clauses + omission).joined(separator: "; ") + ".", tone)
    }

    /// A clause that says how a compared node has diverged or is behind. Nil if it has no difference of its own, other
    /// than writes in flight.
    private func fault(of place: Int) -> String? {
        let diverged = reading.keys.count { $0.agreement == .diverged && $0.outliers.contains(place) }
        if diverged > 0 { return "\(reading.label(place)) has diverged in " + ViewNumber.count(diverged, "key") }
        // Across a broken link both sides lack writes. The node that is cut off is the one to name.
        let hasCutOff = reading.cluster.nodes.contains(where: \.isCutOff)
        let isCutOff = reading.cluster.nodes[reading.compared[place].index].isCutOff
        let age = reading.missing.filter { $0.node == place }.map(\.milliseconds).max()
        guard hasCutOff ? isCutOff && !reading.missing.isEmpty : age != nil else { return nil }
        let count = reading.keys.count { $0.outliers.contains(place) }
        let least = reading.keysOmitted + reading.partitionsOmitted > 0 ? "at least " : ""
        return "\(reading.label(place)) is "
            + (age.map { ViewNumber.duration(milliseconds: $0) + " behind" } ?? "isolated")
            + (count > 0 ? " and differs in \(least)" + ViewNumber.count(count, "key") : "")
    }

    private var partitionLines: [ViewLine] {
        guard reading.count(.equal) < Slots.partitionCount else { return [] }
        let parts = [(Agreement.diverged, "diverged"), (.inFlight, "in flight"), (.equal, "equal")]
        let counts = parts.filter { reading.count($0.0) > 0 }.map { "\(reading.count($0)) \($1)" }
        let waited = ViewNumber.duration(milliseconds: reading.waitedMilliseconds)
        return [ViewLine("partitions: \(counts.joined(separator: ", ")); compared twice within \(waited)", .dim)]
    }

    private func line(_ missing: MissingWrites) -> ViewLine {
        let author = reading.cluster.nodes.first { $0.replica == "\(missing.replica)" }?.label
        let age = ViewNumber.duration(milliseconds: missing.milliseconds)
        return ViewLine(
            "\(reading.label(missing.node)) lacks writes of \(author ?? "replica \(missing.replica)"): "
                + "\(ViewNumber.count(missing.partitions, "partition")), for \(age) at least", .warning)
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
        // Shows the fingerprints of all nodes or of none, because a partial set would be useless.
        let full = keyTable(showsFingerprints: true).lines(ViewStyle(width: .max))
        let isTight = full.contains { $0.width > style.width }
        var lines = isTight ? keyTable(showsFingerprints: false).lines(style) : full
        let hidden = reading.keys.count - shownKeys.count
        if hidden > 0 {
            lines.append(ViewLine("and \(ViewNumber.count(hidden, "more key")) in flight: --all lists them", .dim))
        }
        if reading.keysOmitted > 0 {
            lines.append(ViewLine("and \(ViewNumber.count(reading.keysOmitted, "more key"))", .dim))
        }
        if reading.partitionsOmitted > 0 {
            lines.append(
                ViewLine(
                    "\(ViewNumber.count(reading.partitionsOmitted, "more partition")) not looked into: --all does", .dim
                ))
        }
        return lines.wrapped(style)
    }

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
                "summary": .text(sentence.cells[0].text),
                "keyspaces_differing": .list((reading.differingKeyspaces + reading.busyKeyspaces).map { .text($0) }),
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
                "oldest_comparison_ms": .number(
                    Self.oldestComparisonMilliseconds(reading.compared.map { asked[$0.index] })),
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
