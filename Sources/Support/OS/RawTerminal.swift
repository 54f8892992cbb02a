/// Unbuffered terminal input without echo, in which control characters are ordinary keys.
///
/// The signals that end a process are blocked meanwhile, so that the caller can restore the terminal first.
import Glibc

public struct RawTerminal {
    private var formerMode = termios()
    private var formerMask = sigset_t()
    private var blocked = sigset_t()

    /// Enters the mode. Nil unless standard input and output are terminals.
    public init?() {
        guard Terminal.isTerminal(0), Terminal.isTerminal(1), tcgetattr(0, &formerMode) == 0 else { return nil }
        sigemptyset(&blocked)
        for signal in [SIGTERM, SIGHUP, SIGQUIT, SIGINT] { sigaddset(&blocked, signal) }
        var mask = sigset_t()
        pthread_sigmask(SIG_BLOCK, &blocked, &mask)
        formerMask = mask
        var mode = formerMode
        mode.c_lflag &= ~tcflag_t(ICANON | ECHO | ISIG | IEXTEN)
        mode.c_iflag &= ~tcflag_t(IXON | ICRNL)
        tcsetattr(0, TCSADRAIN, &mode)
    }

    public func restore() {
        _ = withUnsafePointer(to: formerMode) { tcsetattr(0, TCSADRAIN, $0) }
        _ = withUnsafePointer(to: formerMask) { pthread_sigmask(SIG_SETMASK, $0, nil) }
    }

    /// Consumes a blocked signal that has arrived. Pass it to `Signals.raise` after `restore`.
    public func takeSignal() -> Int32? {
        var noWait = timespec()
        let signal = withUnsafePointer(to: blocked) { sigtimedwait($0, nil, &noWait) }
        return signal > 0 ? signal : nil
    }
}
