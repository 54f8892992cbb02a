/// A line that is typed at the bottom of a full screen.

struct LineInput: Equatable {
    enum Outcome { case editing, entered, cancelled }

    private var bytes: [UInt8]

    init(_ text: String = "") { bytes = Array(text.utf8) }

    var text: String { String(decoding: bytes, as: UTF8.self) }

    mutating func type(_ byte: UInt8) -> Outcome {
        switch byte {
        case 0x0A, 0x0D: return .entered
        case 0x08, 0x7F:
            if bytes.isEmpty { return .cancelled }
            bytes = Array(text.dropLast().utf8)
        // Ctrl-U.
        case 0x15: bytes = []
        case 0x20...: bytes.append(byte)
        default: break
        }
        return .editing
    }

    /// Shows the end of a line that is too long.
    func line(prompt: String, _ style: ViewStyle) -> ViewLine {
        var shown = ViewText.plain(text).suffix(style.width)
        while ViewText.width(String(shown)) > max(style.width - prompt.count - 2, 0) { shown.removeFirst() }
        return ViewLine([ViewCell(prompt + shown, .strong), ViewCell(style.sign("█", "_"))])
    }
}
