/// Multi-line pastes, which run only after the user confirms.
import A2CEdit
import A2OS

/// A paste, from the confirmation prompt until its last line has run.
struct PastedLines {
    private var lines: ArraySlice<String> = []
    /// The text for the next edited line: the unfinished last line, or the previous contents.
    private var rest: String?
    private var former = ""
    private(set) var isUndecided = false

    /// Normalizes line ends and strips control characters other than tabs. A single line loses its trailing line ends,
    /// so that it still needs Return.
    static func text(_ bytes: [UInt8]) -> [UInt8] {
        var text: [UInt8] = []
        text.reserveCapacity(bytes.count)
        var former: UInt8 = 0
        for byte in bytes {
            if byte == 0x0A, former == 0x0D {
            } else if byte == 0x0D || byte == 0x0A {
                text.append(0x0A)
            } else if byte == 0x09 || byte >= 0x20 && byte != 0x7F {
                text.append(byte)
            }
            former = byte
        }
        let first = text.firstIndex(of: 0x0A) ?? text.count
        return text[first...].allSatisfy { $0 == 0x0A } ? Array(text[..<first]) : text
    }

    /// Splits a paste into lines that await confirmation. `before` and `behind` are the text already typed on either
    /// side of the cursor.
    mutating func offer(_ text: [UInt8], before: String, behind: String) {
        var all = text.split(separator: 0x0A, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        all[0] = before + all[0]
        rest = all.removeLast() + behind
        former = before + behind
        // An empty line inside quotes is a part of the value.
        var open = ""
        lines =
            all.filter { line in
                defer { open = LineWords(open + line).isQuoteOpen ? open + line + "\n" : "" }
                return !open.isEmpty || !line.trimmingBlanks.isEmpty
            }[...]
        isUndecided = true
    }

    var count: Int { lines.count }

    /// The first lines, one per row, shown before the confirmation prompt.
    func preview(_ style: ViewStyle) -> String {
        let shown = lines.prefix(10).map { ViewLine("  " + ViewText.plain(String($0.prefix(style.width)))) }
        let more = count > shown.count ? [ViewLine("  and \(count - shown.count) more", .dim)] : []
        return (shown + more).written(style)
    }

    mutating func decide(_ isWanted: Bool) {
        isUndecided = false
        if isWanted { return }
        lines = []
        rest = former
    }

    mutating func next() -> String? { isUndecided ? nil : lines.popFirst() }

    /// Takes the text for the next edited line; nil while pasted lines remain to be run.
    mutating func takeRest() -> String? {
        guard lines.isEmpty, let text = rest else { return nil }
        rest = nil
        return text
    }

    /// Discards the paste, and returns the number of its lines that had not run.
    mutating func clear() -> Int {
        let count = lines.count
        self = PastedLines()
        return count
    }
}

extension LineEditor {
    /// The next line that was pasted, shown as if typed. Ctrl-C ends all of them.
    func nextPastedLine() -> String? {
        guard let line = pasted.next() else { return nil }
        let bits = a2_console_signals_take()
        if bits & Int32(A2_SIGNALLED_END) != 0 {
            isEnding = true
            return nil
        }
        if bits & Int32(A2_SIGNALLED_INTERRUPT) != 0 {
            wasInterrupted = true
            dropAhead()
            return nil
        }
        Terminal.print(shownPrompt + line + "\n")
        return line
    }

    /// Asks for confirmation of the paste, unless prompts are off.
    func decide() {
        let question =
            (pasted.count == 1 ? "Run the pasted line?" : "Run the \(pasted.count) pasted lines?") + " (yes/no) "
        if !session.settings.isSure { Terminal.draw(pasted.preview(session.viewStyle)) }
        let answer = session.settings.isSure ? "yes" : session.askLine?(question)
        let isWanted = ["y", "yes"].contains(answer?.lowercased() ?? "")
        if !isWanted { Terminal.print("Not run.\n") }
        pasted.decide(isWanted)
    }
}
