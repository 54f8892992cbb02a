/// Full-screen mode: raw input and the alternate screen, both restored on any exit.
import A2Base
import A2CEdit
import A2OS
import A2Options
import Glibc

final class ViewScreen {
    /// Blocked, so that the loop can restore the screen before the process ends.
    private static let endings: [Int32] = [SIGTERM, SIGHUP, SIGQUIT, SIGINT]

    private let former: termios
    private var formerMask = sigset_t()
    private var blocked = sigset_t()
    private var isOpen = true

    /// Nil without a terminal.
    init?() {
        var current = termios()
        guard isatty(0) == 1, isatty(1) == 1, tcgetattr(0, &current) == 0 else { return nil }
        former = current
        sigemptyset(&blocked)
        for signal in Self.endings { sigaddset(&blocked, signal) }
        pthread_sigmask(SIG_BLOCK, &blocked, &formerMask)
        // Unbuffered input without echo; control characters are ordinary keys.
        current.c_lflag &= ~tcflag_t(ICANON | ECHO | ISIG | IEXTEN)
        current.c_iflag &= ~tcflag_t(IXON | ICRNL)
        tcsetattr(0, TCSADRAIN, &current)
        a2_terminal_screen(1)
        Terminal.draw("\u{1B}[?1049h\u{1B}[?25l\u{1B}[H\u{1B}[2J")
    }

    deinit { restore() }

    func restore() {
        guard isOpen else { return }
        isOpen = false
        Terminal.draw("\u{1B}[0m\u{1B}[?25h\u{1B}[?1049l")
        a2_terminal_screen(0)
        var former = former
        tcsetattr(0, TCSADRAIN, &former)
        pthread_sigmask(SIG_SETMASK, &formerMask, nil)
    }

    /// A signal that came meanwhile; the caller restores the screen, then raises it anew.
    func pendingSignal() -> Int32? {
        var none = timespec()
        let signal = sigtimedwait(&blocked, nil, &none)
        return signal > 0 ? signal : nil
    }

    static var size: (width: Int, height: Int) {
        var size = winsize()
        guard ioctl(1, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else { return (80, 24) }
        return (Int(size.ws_col), Int(size.ws_row))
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
    func keys() -> [ViewTopSession.Key]? {
        guard Readiness.wait(0, timeoutMilliseconds: 0) == .ready else { return [] }
        var bytes = [UInt8](repeating: 0, count: 256)
        let count = read(0, &bytes, bytes.count)
        if count < 0 { return errno == EINTR || errno == EAGAIN ? [] : nil }
        return count == 0 ? nil : ViewTopSession.keys(Array(bytes.prefix(count)))
    }
}
