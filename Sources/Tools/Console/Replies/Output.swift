/// Buffered standard output that Ctrl-C can interrupt. On a terminal it escapes control characters.
import A2Base
import A2CEdit
import A2OS

final class Output {
    private var bytes: [UInt8] = []
    private static let pieceBytes = 64 * 1024
    /// Whether output is collected instead of written, as for a pipe to the shell, the pager or a table.
    var isCapturing: Bool { !outer.isEmpty }
    /// The contents of enclosing captures.
    private var outer: [[UInt8]] = []
    /// Whether the rest of the output is dropped, after Ctrl-C, a termination signal or a failed write.
    private(set) var isStopped = false
    /// The error that ended output.
    private(set) var failure: SystemError?
    private let escapesControls: Bool

    init(escapesControls: Bool = Terminal.isTerminal(1)) { self.escapesControls = escapesControls }

    func append(_ text: String) { append(painted: escapesControls ? ControlCharacters.escaped(text) : text) }

    func append(_ more: [UInt8]) { append(raw: escapesControls ? ControlCharacters.escaped(more) : more) }

    /// For text from `ReplyStyle.paint` and `ViewLine.written`, which escape their input before they add colours.
    func append(painted text: String) {
        bytes.append(contentsOf: text.utf8)
        flushIfLong()
    }

    /// For the raw format, and for bytes that `captured` has returned.
    func append(raw more: [UInt8]) {
        bytes.append(contentsOf: more)
        flushIfLong()
    }

    func append(_ byte: UInt8) { bytes.append(byte) }

    func begin() { isStopped = false }

    private func flushIfLong() {
        if bytes.count >= Self.pieceBytes, !isCapturing { flush() }
        if isCapturing, a2_console_signals_peek() & Int32(A2_SIGNALLED_INTERRUPT) != 0 { isStopped = true }
    }

    func capture() {
        flush()
        outer.append(exchange(&bytes, with: []))
    }

    func captured() -> [UInt8] {
        exchange(&bytes, with: outer.popLast() ?? [])
    }

    func flush() {
        if isCapturing { return }
        var done = 0
        while done < bytes.count, !isStopped {
            if a2_console_signals_peek() & Int32(A2_SIGNALLED_INTERRUPT | A2_SIGNALLED_END) != 0 {
                isStopped = true
                break
            }
            let written = bytes.withView {
                StandardStreams.write($0.slice(done, min($0.count - done, Self.pieceBytes)))
            }
            if written > 0 {
                done += written
            } else if written == Errno.wouldBlock {
                _ = Readiness.wait(1, reading: false, writing: true, timeoutMilliseconds: 100)
            } else if written != Errno.interrupted {
                // The disk is full or the pipe is closed, so drop the rest.
                failure = SystemError(operation: "write to standard output", errno: Int32(-written))
                isStopped = true
            }
        }
        bytes.removeAll(keepingCapacity: true)
    }
}
