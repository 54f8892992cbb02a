/// When the line is decorated: while no key waits, and never while the history is searched. The grey text and the menu
/// are gone with the next key.
import OS

extension LineEditor {
    enum Decorated {
        case not, inColour
        /// Something stands behind or below the cursor.
        case withHint
    }

    func showHint() {
        guard decorated == .not, !isDumb, !isSearching, unfinished == nil else { return }
        guard session.settings.usesColor || !isFinishing else { return }
        let (before, behind) = lineAtCursor
        // libedit loses track of the letters that it has appended in a second row, and then overwrites them.
        let (line, (columns, height)) = (shownPrompt + before + behind, ViewScreen.size)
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
        Terminal.print(colours + added)
        if !added.isEmpty { decorated = .withHint }
    }

    private func additions(to line: String, _ decoration: LineDecoration) -> String {
        let hint = session.settings.showsHints ? ViewText.plain(Completion.hint(line, catalog: session.catalog)) : ""
        let suggestion = suggestion
        var menu: [ViewLine] = []
        if session.settings.showsMenu {
            menu =
                Completion(line, catalog: session.catalog)?.menu(session.catalog, nodes: session.knownNodeNames) ?? []
            // The history has taken the place of the hint.
            if menu.isEmpty, suggestion != nil, !hint.isEmpty { menu = [ViewLine(" " + hint, .dim)] }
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

    /// Before anything else is written: the cursor stands where the hint begins.
    func hideHint() {
        if decorated == .withHint { Terminal.print("\u{1B}[J") }
        decorated = .not
    }
}
