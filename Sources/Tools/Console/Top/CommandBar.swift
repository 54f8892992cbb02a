/// The line that `:` opens in `:top`. It selects a pane, or becomes a line of the console.

struct CommandBar: Equatable {
    enum Outcome: Equatable {
        case cancelled, quit
        case pane(TopChoices.Pane)
        case line(String)
    }

    private var bytes: [UInt8] = []

    private static var names: [String] {
        let panes = TopChoices.Pane.allCases.map(\.rawValue)
        return panes + (ColonViews.names + ColonCommand.all.map(\.name)).filter { !panes.contains($0) }
    }

    private var text: String { String(decoding: bytes, as: UTF8.self) }

    private var completions: [String] { Self.names.filter { $0.hasPrefix(text) } }

    /// Returns nil while the line is being edited.
    mutating func type(_ byte: UInt8) -> Outcome? {
        switch byte {
        case 0x0A, 0x0D: return outcome
        case 0x08, 0x7F:
            if bytes.isEmpty { return .cancelled }
            bytes = Array(text.dropLast().utf8)
        case 0x09: if let name = completions.first { bytes = Array((name + " ").utf8) }
        // Ctrl-U.
        case 0x15: bytes = []
        case 0x20...: bytes.append(byte)
        default: break
        }
        return nil
    }

    /// The console's own names are in lower case, so `memory` is the pane and `MEMORY STATS` a command.
    private var outcome: Outcome {
        let line = String(text.drop { $0 == ":" || $0 == " " }).trimmingBlanks
        let name = String(line.prefix { $0 != " " })
        if let pane = TopChoices.Pane(rawValue: line) { return .pane(pane) }
        switch name {
        case "": return .cancelled
        case "q", "quit", "exit": return .quit
        case "top": return .pane(.nodes)
        default: return .line(ColonCommand.names.contains(name) ? ":" + line : line)
        }
    }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        var shown = ViewText.plain(text).suffix(style.width)
        while ViewText.width(String(shown)) > max(style.width - 3, 0) { shown.removeFirst() }
        let hint = completions.isEmpty ? "Enter runs it, Esc cancels" : completions.joined(separator: " ")
        return [
            ViewLine(ViewText.cut(hint, to: style.width, isUnicode: style.isUnicode), .dim),
            ViewLine([ViewCell(":" + shown, .strong), ViewCell(style.sign("█", "_"))]),
        ]
    }
}
