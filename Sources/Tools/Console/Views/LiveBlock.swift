/// Lines below the prompt that are redrawn in place. The last version stays on the screen.
import A2OS

struct LiveBlock {
    private var rows = 0

    mutating func draw(_ lines: [ViewLine], _ style: ViewStyle) {
        var style = style
        let (width, height) = ViewScreen.size
        style.width = width
        // Lines that have scrolled off cannot be redrawn.
        let room = max(height - 2, 1)
        let shown =
            lines.count > room
            ? lines.prefix(room - 1) + [ViewLine("and \(lines.count - room + 1) more lines", .dim)] : lines
        Terminal.draw(
            "\r" + (rows > 0 ? "\u{1B}[\(rows)A" : "") + shown.map { "\u{1B}[K" + $0.written(style) + "\n" }.joined()
                + "\u{1B}[J")
        rows = shown.count
    }
}
