/// The line that `:` opens in `:top`. It selects a pane, or becomes a line of the console.

struct CommandBar: Equatable {
    enum Outcome: Equatable {
        case cancelled, quit
        case pane(TopChoices.Pane)
        case line(String)
    }

    private var input = LineInput()

    private static var names: [String] {
        let panes = TopChoices.Pane.allCases.map(\.rawValue)
        return panes + (ColonViews.names + ColonCommand.all.map(\.name)).filter { !panes.contains($0) }
    }

    private var text: String { input.text }

    private var completions: [String] { Self.names.filter { $0.hasPrefix(text) } }

    /// Returns nil while the line is being edited.
    mutating func type(_ byte: UInt8) -> Outcome? {
        if byte == 0x09, let name = completions.first { input = LineInput(name + " ") }
        return switch input.type(byte) {
        case .editing: nil
        case .entered: outcome
        case .cancelled: .cancelled
        }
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
        let hint = completions.isEmpty ? "Enter runs it, Esc cancels" : completions.joined(separator: " ")
        return [
            ViewLine(ViewText.cut(hint, to: style.width, isUnicode: style.isUnicode), .dim),
            input.line(prompt: ":", style),
        ]
    }
}
