/// Draws over and around libedit's line: colours, grey text after it and a menu below.
///
/// libedit is unaware of this, so its characters must stay in the same cells. All cursor moves are relative, because a
/// saved position is wrong after scrolling.
struct LineDecoration {
    /// The positions of the line's start, the cursor and the line's end, in terminal cells from the beginning of the
    /// prompt.
    private let start: Int
    private let cursor: Int
    private let end: Int
    private let style: ViewStyle
    private let rowsBelow: Int

    /// Nil if the layout is uncertain: libedit expands control characters, a wide character does not fit the last
    /// column, or the line's start has scrolled off.
    init?(prompt: String, before: String, behind: String, _ style: ViewStyle, height: Int) {
        var cell = 0
        for scalar in (prompt + before + behind).unicodeScalars {
            let width = displayWidth(scalar)
            if width == 0 || ViewText.isControl(scalar) || cell % style.width + width > style.width { return nil }
            cell += width
            if cell >= style.width * height { return nil }
        }
        start = displayWidth(prompt)
        cursor = cell - displayWidth(behind)
        end = cell
        rowsBelow = height - 1 - cell / style.width
        self.style = style
    }

    /// The cursor's row, relative to the prompt's, when it follows `text` and rests on `letter`. A wide character that
    /// does not fit starts the next row.
    static func cursorRow(behind text: String, on letter: Unicode.Scalar?, columns: Int) -> Int {
        func place(_ cell: Int, _ width: Int) -> Int { cell % columns + width > columns ? cell + 1 : cell }
        let cell = text.unicodeScalars.reduce(0) { place($0, displayWidth($1)) + displayWidth($1) }
        return place(cell, letter.map(displayWidth) ?? 0) / columns
    }

    func colouring(_ line: ViewLine) -> String {
        // After writing the last column, a terminal wraps only at the next character.
        move(from: cursor, to: start) + line.written(ViewStyle(width: .max, usesColour: true))
            + (end.isMultiple(of: style.width) ? " \r" : "") + move(from: end, to: cursor)
    }

    /// The terminal output that draws `grey` after the line and `menu` below it. The cursor must be at the end of the
    /// line. The last column stays empty.
    func adding(grey: String, menu: [ViewLine]) -> String {
        var text = ""
        var at = end
        var narrower = style
        narrower.width -= 1
        let room = narrower.width - end % style.width
        // A hint cut to a few letters is worse than none.
        if !grey.isEmpty, displayWidth(grey) <= room || room >= 12 {
            let shown = ViewText.cut(grey, to: room, isUnicode: style.isUnicode)
            if displayWidth(shown) <= room {
                text = ViewTone.dim.paint(shown)
                at = at + displayWidth(shown)
            }
        }
        for line in menu.prefix(rowsBelow) {
            text += "\r\n" + line.written(narrower) + "\r"
            at = (at / style.width + 1) * style.width
        }
        return text + move(from: at, to: end)
    }

    /// The terminal output that overwrites the row below the line with `text`. Nil if there is no such row, or the text
    /// does not fit.
    func replacingRowBelow(with text: String) -> String? {
        guard rowsBelow > 0, displayWidth(text) < style.width else { return nil }
        let below = (end / style.width + 1) * style.width
        return move(from: cursor, to: below) + text + "\u{1B}[K\r" + move(from: below, to: cursor)
    }

    private func move(from: Int, to: Int) -> String {
        func steps(_ count: Int, _ on: String, _ back: String) -> String {
            count == 0 ? "" : "\u{1B}[\(abs(count))\(count > 0 ? on : back)"
        }
        return steps(to / style.width - from / style.width, "B", "A")
            + steps(to % style.width - from % style.width, "C", "D")
    }
}

extension Completion {
    private static let menuRowsMax = 6

    /// The completions for the menu, without those that need a query of the server: only Tab sends one.
    func menuWords(_ catalog: Catalog, nodes: [String]) -> [String] {
        if word.isEmpty, subjects == [.command] { return [] }
        // No menu of options before the second letter: a value is more likely here, and the hint already names the
        // options.
        if case .option = subjects.first, word.count < 2 { return [] }
        let words = candidates(
            catalog, colonCommands: ColonCommand.names, nodes: nodes, settings: ConsoleSettings.names)
        if words.map({ $0.uppercased() }) == [word.uppercased()] { return [] }
        // The short names are the everyday commands.
        return words.sorted { ($0.utf8.count, $0) < ($1.utf8.count, $1) }
    }

    /// Each word with its arguments. The rows scroll with the chosen one.
    func menu(of words: [String], chosen: Int?, _ catalog: Catalog) -> [ViewLine] {
        let height = words.count > Self.menuRowsMax ? Self.menuRowsMax - 1 : words.count
        let shown = words.prefix(max((chosen ?? 0) + 1, height)).suffix(height)
        let width = shown.map(displayWidth).max() ?? 0
        let rows = zip(shown.indices, shown).map { row, word in
            ViewLine([
                ViewCell(row == chosen ? ">" : " "),
                ViewCell(ViewText.padded(word, to: width), row == chosen ? .marked : .plain),
                ViewCell("  " + ViewText.plain(note(on: word, catalog) ?? ""), .dim),
            ])
        }
        let keys = chosen == nil ? "Tab lists them, the down arrow chooses" : "Return takes the chosen one"
        return rows + (words.count > height ? [ViewLine(" and \(words.count - height) more: \(keys)", .dim)] : [])
    }

    private func note(on name: String, _ catalog: Catalog) -> String? {
        let entry: Catalog.Entry?
        switch subjects.first {
        case .colonCommand: return HelpOverview.brief(of: name)
        case .command, .helpTopic: entry = catalog.entries[name]
        case .subcommand(let parent): entry = catalog.entries[parent + " " + name]
        case .option(let command):
            return catalog.entries[command].flatMap { OptionNotes.all(of: $0).first { $0.option == name }?.text }
        default: return nil
        }
        return entry.map { $0.syntax.isEmpty ? $0.summary : $0.syntax }
    }
}
