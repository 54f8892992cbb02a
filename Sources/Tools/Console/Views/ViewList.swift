/// A survey's result: a summary, and a table with a JSON document for each row.
import A2Base

struct ViewList: ClusterView {
    struct Row {
        var cells: [ViewCell]
        var json: JSONValue
        /// The command that `k` sends in `:top`.
        var removal: NodeOrder?
        /// Where Enter leads in `:top`.
        var opens: TopLevel?
    }

    let name: String
    var summary: String
    var columns: [ViewColumn]
    /// The most important first.
    var rows: [Row]
    var facts: JSONValue = [:]
    var notes: [String] = []
    /// Displayed like a log: the first row is at the bottom, and the last column wraps.
    var isLog = false
    /// Whether the survey has found a fault, such as a missing key, a differing key or a lost quorum. It makes the exit
    /// status 1.
    var isMissing = false
    var rowsMax = Int.max
    var asked: [NodeReading] = []
    var failures: [(node: String, reason: String)] = []

    var isNegative: Bool { isMissing || !failures.isEmpty || asked.contains { $0.condition.isSilent } }

    var remarks: [ViewLine] {
        failures.map { ViewLine("\($0.node): \($0.reason)", .bad) } + notes.map { ViewLine($0, .dim) }
    }

    func table(_ rows: some Sequence<Row>) -> ViewTable {
        var table = ViewTable(columns)
        table.rows = rows.map(\.cells)
        table.hidesEmptyColumns = true
        return table
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        var table = table(rows.prefix(rowsMax))
        if isLog { table.rows = Self.wrapped(table.rows.reversed(), style) }
        let hidden = rows.count > rowsMax ? [ViewLine("and \(rows.count - rowsMax) more: --all lists them", .dim)] : []
        let silent = asked.filter(\.condition.isSilent).compactMap(\.remark)
        let hasNews = !rows.isEmpty || silent.count + failures.count < max(asked.count, 1)
        return (hasNews ? [ViewLine(summary)].wrapped(style) : []) + (rows.isEmpty ? [] : table.lines(style))
            + (hidden + silent + remarks).wrapped(style)
    }

    /// Continues the last column of each row on further rows.
    static func wrapped(_ rows: [[ViewCell]], _ style: ViewStyle) -> [[ViewCell]] {
        var narrower = style
        for column in (rows.first ?? []).indices.dropLast() {
            narrower.width -= 2 + (rows.map { ViewText.width($0[column].text) }.max() ?? 0)
        }
        return rows.flatMap { row in
            [ViewLine(Array(row.suffix(1)))].wrapped(narrower).enumerated().map { index, line in
                row.dropLast().map { index == 0 ? $0 : ViewCell("") } + line.cells
            }
        }
    }

    var json: JSONValue {
        let nodes = asked.map { node in
            JSONValue.node(node, ["failure": .text(failures.first { $0.node == node.label }?.reason)])
        }
        let rest: JSONValue = [
            "rows": .list(rows.map(\.json)), "notes": .list(notes.map { .text($0) }), "nodes": .list(nodes),
        ]
        return .view(name, facts.adding(rest))
    }
}

/// Numbers as bars, in block letters, which every font has.
enum ViewBars {
    static func bar(_ value: Int64, of most: Int64, _ style: ViewStyle) -> ViewCell {
        let length = Double(min(max(value, 0), max(most, 0))) / Double(max(most, 1)) * Double(min(style.width / 8, 24))
        return ViewCell(String(repeating: style.sign("█", "#"), count: Int(length.rounded())), .dim)
    }

    /// A bar of fixed length that is filled to `value`.
    static func gauge(_ value: Int64, of most: Int64, columns: Int, _ tone: ViewTone, _ style: ViewStyle) -> [ViewCell]
    {
        let share = Double(min(max(value, 0), most)) / Double(max(most, 1))
        let filled = min(max(Int((share * Double(columns)).rounded()), 0), columns)
        return [
            ViewCell(String(repeating: style.sign("█", "#"), count: filled), tone),
            ViewCell(String(repeating: style.sign("░", "."), count: columns - filled), .dim),
        ]
    }

    /// A chart of at most `columns` by `rows`, with its axes. `values` returns a value for each of the columns that it is
    /// given; unknown ones stay blank. `span` is the length of the time axis, and `text` formats a label.
    static func chart(
        columns: Int, rows: Int, span: String, _ style: ViewStyle, text: (Int64) -> String, values: (Int) -> [Int64?]
    ) -> [ViewLine] {
        let labelWidth = 7
        let shown = values(columns - labelWidth - 1)
        guard let peak = shown.compactMap({ $0 }).max() else { return [] }
        let height = rows - 1
        // Each label is the value of a bar that ends at the top of its row.
        var labels = [0: text(peak)]
        if height >= 4, case let middle = text(peak / Int64(height) * Int64(height - height / 2)), middle != labels[0],
            peak >= height
        {
            labels[height / 2] = middle
        }
        func axis(_ label: String?, _ sign: String) -> ViewCell {
            let cut = ViewText.cut(label ?? "", to: labelWidth, isUnicode: style.isUnicode)
            return ViewCell(ViewText.padded(cut, to: labelWidth, isRight: true) + sign, .dim)
        }
        let body = bars(shown, rows: height, style).enumerated().map { row, line in
            ViewLine([axis(labels[row], labels[row] == nil ? style.sign("│", "|") : style.sign("┤", "+"))] + line.cells)
        }
        let start = " \(span) ago "
        let rule = String(repeating: style.sign("─", "-"), count: max(shown.count - start.count - 4, 0))
        return body + [ViewLine([axis("0", style.sign("└", "+")), ViewCell(start + rule + " now", .dim)])]
    }

    /// A column for each value, scaled to the largest.
    private static func bars(_ values: [Int64?], rows: Int, _ style: ViewStyle) -> [ViewLine] {
        let most = Double(max(values.compactMap { $0 }.max() ?? 0, 1))
        let levels =
            style.isUnicode
            ? [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"] : [" ", "_", "_", ".", ".", ":", ":", "#", "#"]
        let eighths = values.map { $0.map { max(Int(Double(max($0, 0)) / most * Double(rows * 8)), 1) } ?? 0 }
        return (0..<rows).reversed().map { row in
            var text = ""
            for height in eighths { text += levels[min(max(height - row * 8, 0), 8)] }
            return ViewLine(text, .name)
        }
    }

    /// Scaled to the largest value, but at least `mostMin`, so that small values do not look large. Unknown values stay
    /// blank.
    static func sparkline(_ values: [Int64?], mostMin: Int64 = 20, _ style: ViewStyle) -> ViewCell {
        guard let most = values.compactMap({ $0 }).max().map({ max($0, mostMin) }) else { return ViewCell("") }
        // A full block would touch the row above.
        let levels = Array(style.sign("▁▂▃▄▅▆▇", "_.:-=*#"))
        return ViewCell(
            String(values.map { $0.map { levels[Int(Double(max($0, 0)) / Double(most) * 6.999)] } ?? " " }), .dim)
    }
}
