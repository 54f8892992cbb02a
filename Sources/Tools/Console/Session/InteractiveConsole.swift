/// The interactive console: reads lines until Ctrl-D, runs them and adds them to the history.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

enum InteractiveConsole {
    static func run(_ session: ConsoleSession) -> Int32 {
        let status = StatusLine(session)
        guard let editor = LineEditor(session, status: status) else {
            Terminal.printError("a2: this terminal cannot be edited on\n")
            return ExitStatus.internalError
        }
        defer { editor.close() }
        a2_console_signals_suspend()
        session.showPushes = { pushes in editor.printAbove(text(of: pushes, session)) }
        session.askLine = { ask($0, session) }
        do throws(ClientError) { try session.connect() } catch {
            Terminal.printError("\(error)\n")
            if error.exitStatus == ExitStatus.authentication { return error.exitStatus }
        }
        if let server = session.server, !session.settings.isQuiet {
            Terminal.draw(session.style.dim(server.greeting(columns: session.style.width)) + "\n")
        }
        if session.connection?.needsAuthentication == true {
            Terminal.print("This server wants a password: AUTH [user] password\n")
        }
        runFile(session)
        let history = HistoryFile.standard(Environment.all)
        for line in history?.load() ?? [] { editor.remember(line) }
        return loop(session, editor, history)
    }

    static func ask(_ question: String, _ session: ConsoleSession) -> String? {
        // Switch to canonical mode first, in case the user answers at once.
        a2_terminal_cook()
        Terminal.print(question)
        defer { if session.isInteractive { a2_terminal_quieten() } }
        return readAnswer(session)
    }

    private static func loop(_ session: ConsoleSession, _ editor: LineEditor, _ history: HistoryFile?) -> Int32 {
        while !session.isQuitting {
            guard let line = editor.read() else {
                if editor.isEnding {
                    Terminal.print("\n")
                    return 143
                }
                guard editor.wasInterrupted else {
                    Terminal.print("\n")
                    break
                }
                Terminal.print("^C\n")
                leaveMode(session)
                continue
            }
            let isBlank = line.trimmingBlanks.isEmpty
            if !isBlank, !line.hasPrefix(" "), !Caution.isSecret(Quoting.words(of: line) ?? secretSafe(line)) {
                let remembered = line.utf8.contains(0x0A) ? LineWords(line).onOneLine : line
                editor.remember(remembered)
                history?.append(remembered)
            }
            if !isBlank { stopAhead(session.run(line: line, isFromPerson: true), session, editor) }
        }
        return session.isQuitting && a2_console_signals_peek() & Int32(A2_SIGNALLED_END) != 0 ? 143 : 0
    }

    /// Discards type-ahead and pastes after Ctrl-C or a lost connection.
    private static func stopAhead(_ status: Int32, _ session: ConsoleSession, _ editor: LineEditor) {
        guard session.output.isStopped || status == 130 || status == ExitStatus.network else { return }
        let dropped = editor.dropAhead()
        if dropped > 0 { Terminal.print("\(dropped) pasted lines were not run.\n") }
    }

    /// Splits an unparsable line roughly, so that a secret with an open quote is still recognized.
    private static func secretSafe(_ line: String) -> [[UInt8]] {
        line.split { $0 == " " || $0 == "\"" || $0 == "'" }.map { Array($0.utf8) }
    }

    /// Ends the subscriptions or MONITOR, if there are any, by reconnecting.
    private static func leaveMode(_ session: ConsoleSession) {
        guard session.prompt.isSubscribed || session.prompt.isMonitoring else { return }
        try? session.connect()
    }

    private static func readAnswer(_ session: ConsoleSession) -> String? {
        var answer: [UInt8] = []
        while true {
            var interests = [Readiness(0), Readiness(session.signals)]
            _ = Readiness.wait(&interests, timeoutMilliseconds: -1)
            let bits = a2_console_signals_take()
            if bits & Int32(A2_SIGNALLED_SUSPEND) != 0 { a2_terminal_suspend() }
            if bits & Int32(A2_SIGNALLED_INTERRUPT | A2_SIGNALLED_END) != 0 {
                if bits & Int32(A2_SIGNALLED_END) != 0 { session.isQuitting = true }
                Terminal.print("\n")
                return nil
            }
            guard interests[0].isReadable else { continue }
            guard let byte = StandardInput.byte() else { return nil }
            if byte == 0x0A { return String(decoding: answer, as: UTF8.self).trimmingBlanks }
            answer.append(byte)
        }
    }

    /// ~/.a2consolerc, or the file A2_CONSOLE_RC names: lines as typed, `:set` without its colon too.
    private static func runFile(_ session: ConsoleSession) {
        let named = Environment.all["A2_CONSOLE_RC"]
        guard let path = named ?? Environment.all["HOME"].map({ $0 + "/.a2consolerc" }), !path.isEmpty,
            let contents = try? Files.read(path)
        else { return }
        for (number, line) in contents.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated() {
            let text = String(decoding: line, as: UTF8.self).trimmingBlanks
            if text.isEmpty || text.hasPrefix("#") { continue }
            let status = session.run(line: text.hasPrefix("set ") ? ":" + text : text, isFromPerson: false)
            if status != ExitStatus.success { Terminal.printError("in line \(number + 1) of \(path)\n") }
        }
    }

    /// Formats pushes for display above the prompt.
    private static func text(of pushes: [ReplyValue], _ session: ConsoleSession) -> String {
        let output = Output()
        output.capture()
        // Lines of MONITOR are whole texts, messages are lists.
        for push in pushes where !output.isStopped { session.format.write(push, to: output, style: session.style) }
        return String(decoding: output.captured(), as: UTF8.self)
    }
}
