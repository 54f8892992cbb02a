/// Decorates the line while no input is pending. A history search gets only a label. The next key removes the grey
/// text, the menu and the label.
import A2OS

extension LineEditor {
    enum Decorated: Equatable {
        case not, inColour
        /// Something is drawn after or below the cursor.
        case withHint
        /// `undo` puts back the cells that libedit has drawn.
        case withSearchLabel(undo: String)
    }

    func showHint() {
        guard decorated == .not, !isDumb else { return }
        if isSearching { return labelSearch() }
        guard unfinished == nil, session.settings.usesColor || !isFinishing else { return }
        let (before, behind) = lineAtCursor
        // libedit loses track of the letters that it has appended in a second row, and then overwrites them.
        let line = shownPrompt + before + behind
        let (columns, height) = ViewScreen.size
        if 1..<max(height, 1) ~= displayWidth(line) / columns, !line.unicodeScalars.contains(where: ViewText.isControl)
        {
            redraw()
        }
        decorated = .inColour
        guard !(before + behind).isEmpty,
            let decoration = LineDecoration(
                prompt: shownPrompt, before: before, behind: behind, session.viewStyle, height: height)
        else { return }
        let colours =
            session.settings.usesColor ? decoration.colouring(LineWords(before + behind).coloured(session.catalog)) : ""
        let added = behind.isEmpty && !isFinishing ? additions(to: before, decoration) : ""
        Terminal.draw(colours + added)
        if !added.isEmpty { decorated = .withHint }
    }

    /// The labels of libedit's history search, and the texts that are drawn over them. libedit has no setting for them.
    private static let searchLabels = [
        "bck:": "search: ", "fwd:": "search forward: ", "bck?": "not found: ", "fwd?": "not found: ",
    ]

    private func labelSearch() {
        let (before, behind) = lineAtCursor
        let (_, height) = ViewScreen.size
        let rows = behind.split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        guard !isFinishing, rows.count == 2, let label = Self.searchLabels[String(rows[1].prefix(4))],
            let decoration = LineDecoration(
                prompt: shownPrompt, before: before, behind: rows[0], session.viewStyle, height: height),
            let text = decoration.replacingRowBelow(with: label + rows[1].dropFirst(4)),
            let undo = decoration.replacingRowBelow(with: rows[1])
        else { return }
        Terminal.draw(text)
        decorated = .withSearchLabel(undo: undo)
    }

    private func additions(to line: String, _ decoration: LineDecoration) -> String {
        let hint = session.settings.showsHints ? ViewText.plain(Completion.hint(line, catalog: session.catalog)) : ""
        let suggestion = menuWalk.row == nil ? suggestion : nil
        var menu = menu.map { $0.completion.menu(of: $0.words, chosen: menuWalk.row, session.catalog) } ?? []
        if session.settings.showsMenu, menu.isEmpty, let note = Completion.explanation(line, catalog: session.catalog) {
            menu = [ViewLine(" \(note.option): \(note.text)", .dim)]
        }
        // The history suggestion displaces the hint.
        if session.settings.showsMenu, menu.isEmpty, suggestion != nil, !hint.isEmpty {
            menu = [ViewLine(" " + hint, .dim)]
        }
        let gap = line.hasSuffix(" ") || hint.isEmpty ? "" : " "
        return decoration.adding(
            grey: suggestion.map { ViewText.plain(String($0.prefix(1000))) } ?? gap + hint, menu: menu)
    }

    /// The rest of the latest line of the history that begins as this one does.
    var suggestion: String? {
        let (before, behind) = lineAtCursor
        guard session.settings.showsHints, !isDumb, unfinished == nil, behind.isEmpty, !before.isEmpty,
            let line = history.last(where: { $0.utf8.starts(with: before.utf8) }), line != before
        else { return nil }
        return String(decoding: line.utf8.dropFirst(before.utf8.count), as: UTF8.self)
    }

    /// Removes the hint, the menu or the search label. Call before any other output, while the cursor is at the start
    /// of the hint.
    func hideHint() {
        if decorated == .withHint { Terminal.draw("\u{1B}[J") }
        if case .withSearchLabel(let undo) = decorated { Terminal.draw(undo) }
        decorated = .not
    }
}
