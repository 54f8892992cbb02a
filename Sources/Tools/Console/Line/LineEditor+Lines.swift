/// Multi-line commands: continued while a quote is open, or written in the user's editor.
import A2OS
import A2Options

extension LineEditor {
    var shownPrompt: String { unfinished == nil ? session.prompt.text : "...> " }

    /// The next command; nil at the end or after Ctrl-C, which `wasInterrupted` distinguishes.
    func read() -> String? {
        defer { unfinished = nil }
        while let line = readLine() {
            let text = withUnfinished(line)
            guard LineWords(text).isQuoteOpen else { return text }
            unfinished = text
        }
        return nil
    }

    private func withUnfinished(_ line: String) -> String { unfinished.map { $0 + "\n" + line } ?? line }

    /// Ctrl-X Ctrl-E. The result is treated as a paste: one command waits for Return, several for confirmation.
    func editOutside(_ line: String) {
        let file = EditedFile(suffix: "redis")
        defer { file.remove() }
        do {
            let text = String(decoding: try file.edit(Array((withUnfinished(line) + "\n").utf8)), as: UTF8.self)
            unfinished = nil
            input.paste(Array(LineWords(text).onOneLine.utf8))
        } catch {
            session.fail("\(error)", ExitStatus.negative)
            input.paste(Array(line.utf8))
        }
    }
}
