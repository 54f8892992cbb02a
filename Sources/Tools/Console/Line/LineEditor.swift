/// The line editor: libedit on top of one poll loop over the terminal, the server and signals.
///
/// libedit requests one byte at a time. While none is available, this polls everything, prints server output above the
/// partial line and redraws it. See CEdit for the C side.
import A2Base
import A2CEdit
import A2OS
import A2RESP
import A2RESPClient

/// Extensions in other files handle completion, hints, multi-line commands and pastes.
final class LineEditor {
    /// Progress through Ctrl-X Ctrl-E.
    private enum Chord: Equatable {
        case none, begun
        case complete(line: String)
    }

    let session: ConsoleSession
    private(set) var editor: OpaquePointer?
    var input = TerminalInput()
    var pasted = PastedLines()
    private var promptText = CString("")
    private var rightText = CString("")
    /// The current right prompt.
    private var shownRight = ""
    var decorated = Decorated.not
    /// Oldest first.
    private(set) var history: [String] = []
    /// The earlier lines of a command whose quote is still open; nil if the current line begins a command.
    var unfinished: String?
    private var chord = Chord.none
    /// The remaining bytes of a key press whose first byte libedit has already received.
    private var heldBytes: ArraySlice<UInt8> = []
    var menuWalk = MenuWalk.idle
    /// The line for which Tab has run out of time. Another Tab searches longer.
    var searchedLine: String?
    /// Whether the user has moved up in the history since this line began.
    var hasWalkedHistory = false
    private(set) var isFinishing = false
    var wasInterrupted = false
    var isEnding = false
    private var isReading = false
    let isDumb: Bool
    private var nextAttempt: MonotonicTime = .zero
    private var lookup: NameLookup?
    let status: StatusLine?

    init?(_ session: ConsoleSession, status: StatusLine?) {
        self.session = session
        self.status = status
        isDumb = !session.settings.hasCursor
        var calls = a2_editor_calls(
            read_byte: { LineEditor.from($0).readByte() },
            prompt: { LineEditor.from($0).prompt().map { UnsafePointer($0) } },
            right_prompt: { LineEditor.from($0).rightPrompt().map { UnsafePointer($0) } },
            complete: { LineEditor.from($0).complete() })
        editor = a2_editor_open(Unmanaged.passUnretained(self).toOpaque(), &calls)
        if editor == nil { return nil }
    }

    private static func from(_ context: UnsafeMutableRawPointer) -> LineEditor {
        Unmanaged<LineEditor>.fromOpaque(context).takeUnretainedValue()
    }

    /// Restores the terminal.
    func close() {
        if let editor { a2_editor_close(editor) }
        editor = nil
    }

    func remember(_ line: String) {
        history.append(line)
        if let editor { a2_editor_remember(editor, line) }
    }

    func readLine() -> String? {
        wasInterrupted = false
        input.fillAhead()
        while true {
            if let line = nextPastedLine() { return line }
            if wasInterrupted || isEnding { return nil }
            if let line = edit() { return line }
            if case .complete(let line) = exchange(&chord, with: .none) {
                editOutside(line)
                continue
            }
            // A paste ended the editing and needs confirmation.
            guard pasted.isUndecided else { return nil }
            decide()
        }
    }

    private func edit() -> String? {
        guard let editor else { return nil }
        isReading = true
        isFinishing = false
        decorated = .not
        menuWalk = .idle
        hasWalkedHistory = false
        // Bracketed paste is on only here, since child programs do not expect its markers.
        if !isDumb { Terminal.draw("\u{1B}[?2004h") }
        defer {
            isReading = false
            if !isDumb { Terminal.draw("\u{1B}[?2004l") }
        }
        var length = 0
        guard let text = a2_editor_read(editor, &length) else {
            if wasInterrupted || pasted.isUndecided || chord != .none { a2_editor_reset(editor) }
            return nil
        }
        return String(decoding: UnsafeRawBufferPointer(start: text, count: length), as: UTF8.self)
    }

    /// Discards type-ahead and pastes; returns the number of pasted lines.
    @discardableResult
    func dropAhead() -> Int {
        input.clear()
        return pasted.clear()
    }

    // MARK: The loop

    private func readByte() -> Int32 {
        if let byte = heldBytes.popFirst() { return Int32(byte) }
        while true {
            // Taking the signals is skipped during a burst of keys, which saves three system calls per key.
            let isQuiet = input.hasKeys && a2_console_signals_peek() == 0
            let bits = isQuiet ? 0 : a2_console_signals_take()
            // A search that Ctrl-C ends stays on the screen, with its label.
            if bits != 0, bits != Int32(A2_SIGNALLED_INTERRUPT) || !isSearching { hideHint() }
            if bits & Int32(A2_SIGNALLED_END) != 0 {
                isEnding = true
                return Int32(A2_EDITOR_END)
            }
            if bits & Int32(A2_SIGNALLED_INTERRUPT) != 0 {
                wasInterrupted = true
                finish()
                dropAhead()
                return Int32(A2_EDITOR_INTERRUPTED)
            }
            if bits & Int32(A2_SIGNALLED_RESIZE) != 0, let editor {
                erase()
                a2_editor_resize(editor)
                a2_editor_redraw(editor)
            }
            if bits & Int32(A2_SIGNALLED_SUSPEND) != 0 { suspend() }
            if let rest = pasted.takeRest() { insert(rest) }
            switch input.next() {
            case .key(let byte):
                hideHint()
                if let result = take(key: byte) { return result }
                continue
            case .paste(let bytes):
                hideHint()
                if take(paste: bytes) { return Int32(A2_EDITOR_INTERRUPTED) }
                continue
            case nil: break
            }
            serve()
            showHint()
            var interests = [Readiness(0), Readiness(session.signals)]
            if let connection = session.connection {
                interests.append(Readiness(connection.descriptor, wantsWrite: connection.wantsWrite))
            }
            interests += status?.interests ?? []
            let timeout = session.connection == nil ? 500 : status?.timeoutMilliseconds ?? -1
            _ = Readiness.wait(&interests, timeoutMilliseconds: timeout)
            if interests[0].isReadable, !input.fill() {
                hideHint()
                return Int32(A2_EDITOR_END)
            }
        }
    }

    /// The byte to pass to libedit; nil if the console handles the key.
    private func take(key byte: UInt8) -> Int32? {
        let controlX: UInt8 = 0x18
        let controlE: UInt8 = 0x05
        if exchange(&chord, with: .none) == .begun {
            guard byte == controlE else {
                // libedit's own chords, such as Ctrl-X Ctrl-X.
                heldBytes = [byte]
                return Int32(controlX)
            }
            chord = .complete(line: line)
            erase()
            return Int32(A2_EDITOR_INTERRUPTED)
        }
        if byte == controlX, !isSearching {
            chord = .begun
            return nil
        }
        let (arrow, rest) = input.takeArrow(beginning: byte)
        if walkMenu(key: byte, arrow: arrow) { return nil }
        if arrow == .right, let suggestion {
            insert(suggestion)
            return nil
        }
        if byte == 0x0A || byte == 0x0D {
            finish()
            showHint()
        }
        heldBytes = rest[...]
        return Int32(byte)
    }

    /// Ctrl-Z: restores the terminal for the shell, and redraws the line on resume.
    private func suspend() {
        guard let editor else { return }
        erase()
        if !isDumb { Terminal.draw("\u{1B}[?2004l") }
        a2_editor_suspend(editor)
        if !isDumb { Terminal.draw("\u{1B}[?2004h") }
        a2_editor_redraw(editor)
    }

    /// Prints what the server has sent, reconnects after a lost connection, and updates the cluster status.
    private func serve() {
        _ = status?.turn()
        var hasChanged = false
        if session.connection != nil {
            do { try session.takeIdle() } catch {
                if let loss = session.lost() { printAbove(session.style.error("connection lost; \(loss)")) }
                nextAttempt = .zero
                hasChanged = true
            }
        }
        if session.connection == nil, SystemClock.monotonicTime >= nextAttempt, isHostKnown() {
            // The timeout is short, because the user may be typing meanwhile.
            if (try? session.connect(timeoutMilliseconds: 200)) != nil { hasChanged = true }
            nextAttempt = SystemClock.monotonicTime + 1000
        }
        if isSearching { return }
        // When text is appended, libedit does not redraw the right prompt.
        if hasChanged || rightText(line) != shownRight { redraw() }
    }

    /// DNS can be slow, especially during an outage, so resolve on a thread before attempting a blocking connect.
    private func isHostKnown() -> Bool {
        let endpoint = session.endpoint
        if endpoint.socketPath != nil || endpoint.host.allSatisfy({ $0.isHexDigit || ".:".contains($0) }) {
            return true
        }
        guard let lookup else {
            lookup = try? NameLookup(host: endpoint.host, port: endpoint.port)
            return false
        }
        guard let result = lookup.result else { return false }
        self.lookup = nil
        if case .success = result { return true }
        nextAttempt = SystemClock.monotonicTime + 1000
        return false
    }

    /// Prints a whole text above the line being typed. The text may contain colour sequences, so the caller must
    /// already have escaped any untrusted part.
    func printAbove(_ text: String) {
        guard isReading, let editor else { return Terminal.draw(text) }
        if isDumb { Terminal.draw("\n") } else { erase() }
        Terminal.draw(text.hasSuffix("\n") ? text : text + "\n")
        a2_editor_redraw(editor)
    }

    func redraw() {
        guard isReading, let editor, !isDumb else { return }
        erase()
        a2_editor_redraw(editor)
    }

    /// Goes to where the prompt begins, however many rows the line has, and clears from there.
    func erase() {
        guard editor != nil, !isDumb else { return }
        decorated = .not
        var rows: Int32 = 0
        var columns: Int32 = 0
        a2_terminal_size(&rows, &columns)
        let (before, behind) = lineAtCursor
        let up = LineDecoration.cursorRow(
            behind: shownPrompt + before, on: behind.unicodeScalars.first, columns: Int(columns))
        Terminal.draw("\r" + (up > 0 ? "\u{1B}[\(up)A" : "") + "\u{1B}[J")
    }

    // MARK: Text

    private func prompt() -> UnsafeMutablePointer<CChar>? {
        var text = shownPrompt
        if session.settings.usesColor, !isDumb, let colour = session.colour {
            // libedit drops an escape that no character follows, so the blank comes last.
            text = "\u{1}\(colour.escape)\u{1}\(text.dropLast())\u{1}\u{1B}[0m\u{1} "
        }
        promptText = CString(text)
        return promptText.pointer
    }

    private var line: String { lineAtCursor.before + lineAtCursor.behind }

    var lineAtCursor: (before: String, behind: String) {
        guard let editor else { return ("", "") }
        var length = 0
        var cursor = 0
        let bytes = UnsafeRawBufferPointer(start: a2_editor_line(editor, &length, &cursor), count: length)
        return (String(decoding: bytes[..<cursor], as: UTF8.self), String(decoding: bytes[cursor...], as: UTF8.self))
    }

    private func rightPrompt() -> UnsafeMutablePointer<CChar>? {
        shownRight = rightText(line)
        var text = shownRight
        if !text.isEmpty, session.settings.usesColor { text = "\u{1}\u{1B}[2m\u{1}\(text)\u{1}\u{1B}[0m\u{1} " }
        rightText = CString(text)
        return rightText.pointer
    }

    /// The state of the cluster, while nothing is typed and as far as there is room.
    private func rightText(_ line: String) -> String {
        guard !isFinishing, !isDumb, line.isEmpty, unfinished == nil, session.settings.showsStatus else { return "" }
        return status?.text(columns: session.style.width - displayWidth(shownPrompt) - 3) ?? ""
    }

    /// Inserts a single-line paste and returns false. A longer one goes to `pasted` and returns true, which ends the
    /// editing.
    private func take(paste bytes: [UInt8]) -> Bool {
        let text = PastedLines.text(bytes)
        if isSearching {
            input.type(text.filter { $0 != 0x0A })
            return false
        }
        guard text.contains(0x0A) else {
            insert(String(decoding: text, as: UTF8.self))
            return false
        }
        finish()
        let (before, behind) = lineAtCursor
        pasted.offer(text, before: before, behind: behind)
        erase()
        return true
    }

    func insert(_ text: String, replacing word: String = "") {
        guard let editor, !text.isEmpty else { return }
        erase()
        menuWalk = .idle
        a2_editor_delete(editor, Int32(word.unicodeScalars.count))
        _ = a2_editor_insert(editor, text)
        a2_editor_redraw(editor)
    }

    /// Clears the right prompt before the line scrolls away.
    private func finish() {
        isFinishing = true
        if !shownRight.isEmpty, !isSearching { redraw() }
    }

    /// Whether a history search is active. libedit then appends its search prompt to the line after a newline.
    var isSearching: Bool { line.contains("\n") }
}
