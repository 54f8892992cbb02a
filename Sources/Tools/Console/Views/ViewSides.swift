/// The table of `:show --nodes` and `:show --meta`: a row for each attribute and a column for each node.
import A2Base

struct SideCell: Equatable {
    var text: String
    var json: JSONValue

    init(_ text: String, _ json: JSONValue? = nil) {
        self.text = text
        self.json = json ?? .text(text)
    }
}

struct SideRow: Equatable {
    var name: String
    /// By node; nil if the node has no value.
    var cells: [SideCell?]
    /// Whether converged nodes have equal values in this row. False for node-local rows, such as a value's encoding.
    var isShared = true

    /// Compares only the nodes that were asked and answered.
    func differs(among nodes: [Int]) -> Bool {
        guard isShared, let first = nodes.first else { return false }
        return nodes.contains { cells[$0]?.json != cells[first]?.json }
    }

    /// The nodes that differ from the majority.
    func outliers(among nodes: [Int]) -> [Int] {
        guard differs(among: nodes) else { return [] }
        let look = AgreementLook(fingerprints: nodes.map { cells[$0]?.json.text }, versions: [])
        return look.outliers.map { nodes[$0] }
    }
}

struct ViewSides: ClusterView {
    /// The view's name in JSON: "diff" for --nodes, or "meta" for --meta.
    var name: String
    var key: [UInt8]
    var nodes: [NodeReading]
    var rows: [SideRow]
    /// The nodes that were queried and answered.
    var answering: [Int]
    /// The verdict of the second sample; nil if there was no difference or no comparison.
    var agreement: Agreement?
    var waitedMilliseconds: Int64 = 0

    private static let stackedWidth = 14

    /// The same table with only the column of one node.
    func only(_ node: Int) -> ViewSides {
        var sides = self
        sides.nodes = [nodes[node]]
        sides.rows = rows.map { SideRow(name: $0.name, cells: [$0.cells[node]], isShared: $0.isShared) }
        sides.answering = answering.contains(node) ? [0] : []
        return sides
    }

    var differs: Bool { rows.contains { $0.differs(among: answering) } }

    var asked: [NodeReading] { nodes }
    var isNegative: Bool {
        let isDifferent = differs && agreement != .inFlight && agreement != .equal
        return isDifferent || nodes.contains { $0.condition.isSilent }
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        // Stamps and values often differ at their ends, which a narrow column would cut off.
        var unlimited = style
        unlimited.width = .max
        let wide = wideLines(unlimited)
        let isTight = wide.contains { $0.width > style.width } || columnWidth(style) < Self.stackedWidth
        return [ViewLine([ViewCell("key ", .dim), ViewCell(ViewText.key(key), .strong)])]
            + (nodes.count > 1 && isTight ? stackedLines(style) : wide)
            + ((nodes.count > 1 ? [verdict] : []) + nodes.compactMap(\.remark)).wrapped(style)
    }

    private func columnWidth(_ style: ViewStyle) -> Int {
        (style.width - 20) / max(nodes.count, 1)
    }

    private func mark(_ row: SideRow, _ node: Int, _ style: ViewStyle) -> ViewCell {
        guard let cell = row.cells[node] else {
            let isMissing = row.outliers(among: answering).contains(node)
            return ViewCell(isMissing ? "!" + style.none : " " + style.none, isMissing ? .bad : .dim)
        }
        let isOutlier = row.outliers(among: answering).contains(node)
        return ViewCell((isOutlier ? "!" : " ") + cell.text, isOutlier ? (agreement ?? .diverged).tone : .plain)
    }

    private func wideLines(_ style: ViewStyle) -> [ViewLine] {
        var table = ViewTable(
            [ViewColumn(title: "", isWhole: true)] + nodes.map { ViewColumn(title: " " + $0.label) })
        for row in rows {
            table.rows.append([ViewCell(row.name, .dim)] + nodes.indices.map { mark(row, $0, style) })
        }
        return table.lines(style)
    }

    private func stackedLines(_ style: ViewStyle) -> [ViewLine] {
        rows.flatMap { row -> [ViewLine] in
            if nodes.indices.allSatisfy({ row.cells[$0]?.text == row.cells[0]?.text }), let cell = row.cells[0] {
                return [ViewLine([ViewCell(row.name + "  ", .dim), ViewCell(cell.text)])]
            }
            return [ViewLine(row.name, .dim)]
                + nodes.indices.map { node in
                    ViewLine([ViewCell("  \(nodes[node].label)  "), mark(row, node, style)])
                }
        }
    }

    private var verdict: ViewLine {
        let waited =
            waitedMilliseconds > 0
            ? " after \(ViewNumber.duration(milliseconds: waitedMilliseconds))" : ""
        if !differs, (agreement ?? .equal) == .equal {
            return answering.count > 1
                ? ViewLine("equal on \(answering.count) nodes", .good) : ViewLine("nothing to compare with", .dim)
        }
        switch agreement {
        case .diverged: return ViewLine("DIVERGED: still different\(waited), and no write is on its way", .bad)
        case .inFlight: return ViewLine("in flight: a node has yet to get a write", .warning)
        case .equal: return ViewLine("equal\(waited): the difference was in flight", .good)
        case nil: return ViewLine("differs (marked !)", .bad)
        }
    }

    var json: JSONValue {
        .view(
            name,
            [
                "key": .bytes(key), "differs": .boolean(differs),
                "state": .text(agreement?.word ?? (differs ? "different" : answering.count > 1 ? "equal" : nil)),
                "waited_ms": .integer(waitedMilliseconds), "nodes": .list(nodes.map { .node($0, [:]) }),
                "fields": .list(
                    rows.map { row in
                        [
                            "field": .text(row.name), "shared": .boolean(row.isShared),
                            "differs": .boolean(row.differs(among: answering)),
                            "values": .object(
                                nodes.indices.map {
                                    .init(nodes[$0].label, row.cells[$0]?.json ?? .null)
                                }),
                        ]
                    }),
            ])
    }
}
