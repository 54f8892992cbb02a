/// The screen contents of `:keys`: the tree, and beside or below it the value of the selected key.

struct KeyPage {
    enum Mode: Equatable {
        case browsing, help
        /// The value has the whole screen.
        case reading(firstRow: Int)
        case typing(LineInput)
    }

    let pattern: [UInt8]
    var mode = Mode.browsing
    var tree = KeyTree()
    var facts: [[UInt8]: KeyListSurvey.Facts] = [:]
    var summary = ""
    /// All matching keys are loaded.
    var isComplete = false
    var failures: [ViewLine] = []
    var value: ViewList?
    var showsEachNode = false
    /// Feedback for the last key press.
    var message: String?

    private static let sideBySideWidthMin = 130
    private static let treeWidth = 70

    var selectedKey: [UInt8]? { tree.selected.flatMap { $0.isPrefix ? nil : $0.name } }

    mutating func move(by count: Int) {
        guard case .reading(let firstRow) = mode else { return tree.move(by: count) }
        mode = .reading(firstRow: max(min(firstRow + count, (value?.rows.count ?? 0) - 1), 0))
    }

    mutating func enter() {
        guard mode == .browsing, let row = tree.selected else {
            mode = .browsing
            return
        }
        tree.move(by: 0)
        if row.isPrefix { tree.setOpen(!tree.isOpen(row)) } else { mode = .reading(firstRow: 0) }
    }

    func valueStyle(_ style: ViewStyle) -> ViewStyle {
        if case .reading = mode { return style }
        var narrower = style
        if style.width >= Self.sideBySideWidthMin { narrower.width -= Self.treeWidth + 3 }
        return narrower
    }

    /// Exactly `height` lines.
    func screen(height: Int, _ style: ViewStyle) -> [ViewLine] {
        let marks = tree.marked.isEmpty ? "" : ", \(tree.marked.count) marked"
        let title = ViewText.cut("keys " + ViewText.key(pattern), to: style.width / 3, isUnicode: style.isUnicode)
        let head =
            [ViewLine([ViewCell(title, .strong), ViewCell("  " + summary, .dim), ViewCell(marks, .warning)])]
            + failures.prefix(2)
        let room = max(height - head.count - 1, 0)
        return Array((head + body(room: room, style).filled(to: room) + [foot(style)]).prefix(height))
    }

    private func body(room: Int, _ style: ViewStyle) -> [ViewLine] {
        if mode == .help { return Self.help.map { ViewLine($0) }.wrapped(style) }
        if case .reading(let firstRow) = mode { return valueLines(from: firstRow, room: room, style) }
        guard style.width >= Self.sideBySideWidthMin else {
            let treeRoom = (room + 1) / 2
            let rule = ViewLine(String(repeating: style.sign("─", "-"), count: style.width), .dim)
            return treeLines(room: treeRoom, style).filled(to: treeRoom) + [rule]
                + valueLines(from: 0, room: room - treeRoom - 1, style)
        }
        var treeStyle = style
        treeStyle.width = Self.treeWidth
        let right = valueLines(from: 0, room: room, valueStyle(style)).filled(to: room).map {
            ViewLine([ViewCell(style.sign(" │ ", " | "), .dim)] + $0.cells)
        }
        return treeLines(room: room, treeStyle).beside(right, width: Self.treeWidth)
    }

    private func treeLines(room: Int, _ style: ViewStyle) -> [ViewLine] {
        if tree.rows.isEmpty { return [ViewLine(isComplete ? "no key matches; / takes another pattern" : "", .dim)] }
        let rowsPerPage = max(room - 1, 1)
        // The titles have the widths of the longest cells, so that the columns stay in place.
        var table = ViewTable([
            ViewColumn(title: ViewText.padded("    KEY", to: style.width - 37)),
            ViewColumn(title: "TYPE       ", isWhole: true),
            ViewColumn(title: "   MEMORY", isRight: true), ViewColumn(title: "       TTL", isRight: true),
        ])
        table.rows = tree.rows.dropFirst(tree.selectedIndex / rowsPerPage * rowsPerPage).prefix(rowsPerPage).map {
            cells(of: $0, style)
        }
        return table.lines(style)
    }

    private func cells(of row: KeyTree.Row, _ style: ViewStyle) -> [ViewCell] {
        let keys = tree.keys[row.range]
        let markedCount = tree.marked.isEmpty ? 0 : keys.count(where: tree.marked.contains)
        let isSelected = row == tree.selected
        let fold = !row.isPrefix ? "  " : tree.isOpen(row) ? style.sign("▾ ", "- ") : style.sign("▸ ", "+ ")
        let lead = (isSelected ? ">" : " ") + (markedCount == 0 ? " " : markedCount == keys.count ? "*" : ".")
        let name =
            lead + String(repeating: "  ", count: row.depth) + fold
            + ViewText.key(Array(row.name.dropFirst(row.inheritedBytes).prefix(256)))
        let own = row.isPrefix ? nil : facts[row.name]
        return [
            ViewCell(name, isSelected ? .marked : markedCount > 0 ? .warning : row.isPrefix ? .name : .plain),
            own.map { ViewCell($0.type) } ?? ViewCell("\(keys.count)\(isComplete ? "" : "+") keys", .dim),
            ViewCell(ViewNumber.bytes(keys.reduce(0) { $0 &+ (facts[$1]?.bytes ?? 0) })),
            ViewCell(own?.millisecondsToLive.map(ViewNumber.duration(milliseconds:)) ?? ""),
        ]
    }

    private func valueLines(from firstRow: Int, room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard let row = tree.selected else { return [] }
        let title = ViewLine(ViewText.key(Array(row.name.prefix(512))), .strong)
        if row.isPrefix {
            return [title, ViewLine("Enter opens or closes this prefix, and z scans for its keys alone.", .dim)]
        }
        guard let value else { return [title] }
        let head = [title] + ([ViewLine(value.summary, .dim)] + value.remarks).wrapped(style)
        guard !value.rows.isEmpty else { return head }
        let hasTitles = value.columns.count > 1
        let rowRoom = room - head.count - (hasTitles ? 1 : 0)
        let rest = value.rows.dropFirst(firstRow)
        var table = value.table(rest.prefix(rest.count <= rowRoom ? rowRoom : max(rowRoom - 1, 0)))
        table.hasTitles = hasTitles
        let hidden = rest.count - table.rows.count
        return head + table.lines(style)
            + (hidden > 0 ? [ViewLine("and \(ViewNumber.count(hidden, "more line"))", .dim)] : [])
    }

    private func foot(_ style: ViewStyle) -> ViewLine {
        if case .typing(let input) = mode { return input.line(prompt: "pattern: ", style) }
        if let message { return ViewLine(message, .strong) }
        var keys =
            (mode == .browsing ? [style.sign("↵", "Enter") + " open", "space mark"] : ["Esc back"])
            + ["e edit", "t TTL", "d delete", "x export", "n nodes"] + (isComplete ? [] : ["m more"]) + [
                "q quit", "/ pattern", "r reload",
            ]
        var text: String { (keys + ["? help"]).joined(separator: "  ") }
        while ViewText.width(text) > style.width, !keys.isEmpty { keys.removeLast() }
        return ViewLine(text, .dim)
    }

    private static let help = [
        "Up, Down     select a row, or scroll an opened value", "Left, Right  close or open a prefix",
        "Enter        open a prefix, or give the value the whole screen", "n            show the value on each node",
        "/, z         scan for another pattern, or for the selected prefix",
        "m, r         load more keys, or scan again",
        "space, a, u  mark a row, all loaded keys, or none", "e            edit the selected key in $EDITOR",
        "t, d, x      set a TTL, delete or export: the marked keys, or the selected row", "Esc, q       go back, quit",
        "",
        "The counts, sizes and marks of a prefix cover its loaded keys. t and d ask first, save the keys in a file, and "
            + "print the command that restores them.",
    ]
}

extension [ViewLine] {
    /// Exactly `count` lines.
    func filled(to count: Int) -> [ViewLine] { Array((self + repeatElement(.empty, count: count)).prefix(count)) }
}
