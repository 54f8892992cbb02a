/// Full-screen mode: raw input and the alternate screen, both restored on any exit.
import A2Base
import A2CEdit
import A2OS
import A2Options

final class ViewScreen {
    private let terminal: RawTerminal
    private var isOpen = true

    /// Nil without a terminal.
    init?() {
        guard let terminal = RawTerminal() else { return nil }
        self.terminal = terminal
        a2_terminal_screen(1)
        Terminal.draw("\u{1B}[?1049h\u{1B}[?25l\u{1B}[H\u{1B}[2J")
    }

    deinit { restore() }

    func restore() {
        guard isOpen else { return }
        isOpen = false
        Terminal.draw("\u{1B}[0m\u{1B}[?25h\u{1B}[?1049l")
        a2_terminal_screen(0)
        terminal.restore()
    }

    /// Takes the signal that has arrived since the last call, if any. The caller must restore the screen and then raise
    /// the signal again.
    func pendingSignal() -> Int32? { terminal.takeSignal() }

    static var size: (width: Int, height: Int) {
        var rows: Int32 = 0
        var columns: Int32 = 0
        a2_terminal_size(&rows, &columns)
        return (Int(columns), Int(rows))
    }

    func draw(_ lines: [ViewLine], _ style: ViewStyle) {
        // Each line clears its own remainder, since clearing the screen would flicker.
        var text = "\u{1B}[H"
        for (index, line) in lines.enumerated() {
            text += (index > 0 ? "\r\n" : "") + line.written(style) + (line.width < style.width ? "\u{1B}[K" : "")
        }
        Terminal.draw(text)
    }

    /// The keys pressed; nil at end of input.
    func keys() -> [ScreenKey]? {
        guard Readiness.wait(0, timeoutMilliseconds: 0) == .ready else { return [] }
        guard let bytes = StandardInput.piece(256) else { return [] }
        return bytes.isEmpty ? nil : ScreenKey.all(in: bytes)
    }
}
