/// Completes the word at the cursor, with Tab or by selecting from the menu with the arrows.
import A2CEdit
import A2OS
import A2RESP
import A2RESPClient

enum MenuWalk: Equatable {
    case idle
    /// The arrows move through the history, even past a line that has a menu.
    case inHistory
    case at(row: Int)

    var row: Int? { if case .at(let row) = self { row } else { nil } }
}

extension LineEditor {
    /// The completions to show below the line; nil if there are none, or if the menu is not shown in this state.
    var menu: (completion: Completion, words: [String])? {
        let (before, behind) = lineAtCursor
        guard session.settings.showsMenu, !isDumb, !isSearching, unfinished == nil, behind.isEmpty,
            let completion = Completion(before, catalog: session.catalog)
        else { return nil }
        let words = completion.menuWords(session.catalog, nodes: session.knownNodeNames)
        return words.isEmpty ? nil : (completion, words)
    }

    /// Whether the menu consumed the key. Any other key ends the selection.
    func walkMenu(key byte: UInt8, arrow: TerminalInput.Arrow?) -> Bool {
        let former = exchange(&menuWalk, with: arrow == .up || arrow == .down ? .inHistory : .idle)
        // libedit would replace the typed line with the empty entry after the history.
        if former == .idle, arrow == .down, menu == nil, !hasWalkedHistory {
            menuWalk = .idle
            return true
        }
        if former.row == nil, arrow == .up { hasWalkedHistory = true }
        guard former.row != nil || former == .idle && arrow == .down, let (completion, words) = menu else {
            return false
        }
        let row = former.row ?? -1
        if arrow == .down {
            menuWalk = .at(row: (row + 1) % words.count)
        } else if arrow == .up {
            menuWalk = row > 0 ? .at(row: row - 1) : .idle
        } else {
            guard arrow == .right || "\t\r\n ".utf8.contains(byte), row < words.count else { return false }
            insert(spelled(words[row], for: completion) + " ", replacing: completion.word)
        }
        return true
    }

    /// Completes in lower case if the user types in lower case.
    private func spelled(_ word: String, for completion: Completion) -> String {
        let before = lineAtCursor.before
        let isSmall = before.contains(where: \.isLowercase) && !before.contains(where: \.isUppercase)
        return isSmall && completion.subjects.allSatisfy(\.isWordOfServer) ? word.lowercased() : word
    }

    func complete() {
        guard let editor else { return }
        let before = lineAtCursor.before
        guard let completion = Completion(before, catalog: session.catalog) else { return }
        let nodes = completion.subjects.contains(.node) ? session.nodeNames : []
        var words = completion.candidates(
            session.catalog, colonCommands: ColonCommand.names, nodes: nodes,
            settings: ConsoleSettings.names)
        words = words.map { spelled($0, for: completion) }
        let found = session.names(for: completion, budgetMilliseconds: searchedLine == before ? 2000 : 100)
        words += found.names.map { Quoting.word($0) }
        searchedLine = found.end == .outOfTime ? before : nil
        let noun = completion.subjects.contains(.key) ? "keys" : "fields"
        // An incomplete search only lists its matches, because their common prefix need not be common to all matches.
        switch found.end {
        case .tooMany: return list(words, note: "more \(noun) match: type more of the name")
        case .outOfTime: return list(words, note: "more \(noun) may match: press Tab again to search longer")
        case .complete: break
        }
        let common = Completion.commonPrefix(words)
        if words.count == 1 || displayWidth(common) > displayWidth(completion.word) {
            a2_editor_delete(editor, Int32(completion.word.unicodeScalars.count))
            _ = a2_editor_insert(editor, common + (words.count == 1 ? " " : ""))
        } else if words.count > 1 {
            list(words, note: nil)
        }
    }

    private func list(_ words: [String], note: String?) {
        let shown = words.prefix(200)
        let width = (shown.map(displayWidth).max() ?? 0) + 2
        let columns = max(session.style.width / max(width, 1), 1)
        var text = ""
        for (index, word) in shown.enumerated() {
            let isLast = (index + 1) % columns == 0 || index + 1 == shown.count
            text += word + (isLast ? "\n" : String(repeating: " ", count: width - displayWidth(word)))
        }
        if let note {
            text += note + "\n"
        } else if words.count > shown.count {
            text += "and \(words.count - shown.count) more\n"
        }
        // Prints the list below the typed line, which stays on the screen.
        Terminal.print("\n" + text)
        if let editor { a2_editor_redraw(editor) }
    }
}
