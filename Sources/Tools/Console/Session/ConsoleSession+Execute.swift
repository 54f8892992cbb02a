/// Executes lines: console commands, server commands and confirmations.
import A2Base
import A2CEdit
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient

extension ConsoleSession {
    /// Runs a line, and returns the exit status that it would end a script with. Only a line that a person has typed,
    /// or given with -c (`isFromPerson`), may start a shell. Any other may have been made from data, such as the names
    /// of keys.
    func run(line: String, isFromPerson: Bool) -> Int32 {
        let text = line.trimmingBlanks
        if text.isEmpty || text.hasPrefix("#") { return ExitStatus.success }
        output.begin()
        if let (command, shell) = Self.splitPipe(text) {
            if isFromPerson { return pipe(command, to: shell) }
            return fail(
                "the line was not run, because | and > start a shell only at the terminal or with -c. Put quotes around "
                    + "an argument that begins with |", ExitStatus.usage)
        }
        guard var words = Quoting.words(of: text), !words.isEmpty else {
            return fail("Invalid argument(s)", ExitStatus.usage)
        }
        var count = 1
        if words.count > 1, let number = Int(String(decoding: words[0], as: UTF8.self)), number > 0 {
            count = number
            words.removeFirst()
        }
        var status = ExitStatus.success
        for _ in 0..<count {
            status = run(words: words)
            if output.isStopped || isQuitting || status == 130 { break }
        }
        return status
    }

    /// Runs one command, already split.
    func run(words: [[UInt8]]) -> Int32 {
        guard let first = words.first else { return ExitStatus.success }
        let name = String(decoding: first, as: UTF8.self)
        if name.hasPrefix(":") { return ColonCommand.run(words, self) }
        if name.hasPrefix("@"), name.utf8.count > 1 {
            return run(Array(words.dropFirst()), onNodes: String(name.dropFirst()))
        }
        switch name.lowercased() {
        case "quit" where isInteractive, "exit" where words.count == 1:
            isQuitting = true
            return ExitStatus.success
        case "help" where isInteractive, "?" where isInteractive:
            return ColonCommand.run([Array(":help".utf8)] + words.dropFirst(), self)
        case "clear" where isInteractive && words.count == 1:
            Terminal.draw("\u{1B}[H\u{1B}[2J")
            return ExitStatus.success
        case "connect" where isInteractive:
            return ColonCommand.run([Array(":connect".utf8)] + words.dropFirst(), self)
        default: return send(words)
        }
    }

    private func send(_ words: [[UInt8]]) -> Int32 {
        let (status, milliseconds): (Int32, Int64)
        do {
            let connection = try connected()
            if let refusal = try refusal(of: words, on: connection) { return fail(refusal, ExitStatus.negative) }
            let started = SystemClock.monotonicTime
            let outcome = try exchange(words, on: connection)
            status = outcome.status
            milliseconds = outcome.answered - started
            if status == ExitStatus.success { rememberCredentials(words) }
            prompt.isSubscribed = self.connection?.isSubscribed == true
            prompt.isMonitoring = self.connection?.isMonitoring == true
        } catch let error as ClientError {
            return failed(.client(error), during: words)
        } catch let error as CallFailure {
            return failed(error, during: words)
        } catch { preconditionFailure("\(error)") }
        if isInteractive, !output.isCapturing, milliseconds >= 500 || settings.showsTiming {
            output.append("(\(String(fixed: Double(milliseconds) / 1000, decimals: milliseconds < 100 ? 3 : 2))s)\n")
        }
        finishOutput()
        return status
    }

    /// Sends a command, and prints its replies; SUBSCRIBE has several. `answered` is the time at which the last reply
    /// arrived, so it excludes the time in the pager.
    private func exchange(
        _ words: [[UInt8]], on connection: Connection
    ) throws(CallFailure) -> (status: Int32, answered: MonotonicTime) {
        do { try connection.send(words) } catch { throw .client(error) }
        var status = ExitStatus.success
        var answered = SystemClock.monotonicTime
        while let connection = self.connection, connection.repliesAwaited > 0 {
            guard let first = try nextReply(connection) else { break }
            let reply: ReplyValue
            do { reply = try follow(first, of: words) } catch {
                // Records the redirection as a refusal, so that a MULTI that lacks this command cannot continue at
                // another node.
                prompt.answered(words, first)
                throw error
            }
            answered = SystemClock.monotonicTime
            prompt.answered(words, reply)
            if reply.isError { status = ExitStatus.negative }
            show(reply, of: words)
        }
        return (status, answered)
    }

    /// Prints a reply, through the pager where it is longer than the screen.
    func show(_ reply: ReplyValue, of words: [[UInt8]]) {
        if isPiping, let error = reply.errorText {
            fail("(error) " + error, ExitStatus.negative)
            return
        }
        paged { write(reply, of: words) }
    }

    /// Writes in the chosen format; text replies are printed as plain text.
    private func write(_ reply: ReplyValue, of words: [[UInt8]]) {
        if format == .pretty, PrettyFormat(output: output, style: style).write(reply, of: words, catalog) { return }
        if format != .json, format != .csv, Self.isText(words), let bytes = reply.bytes, !reply.isError {
            // Escapes control characters even in a pipe: these replies are text, and `CLIENT LIST | grep` ends on a
            // terminal.
            let text = ControlCharacters.escaped(bytes)
            if format == .raw { return format.write(.bulk(text), to: output, delimiters: settings.delimiters) }
            output.append(text)
            if text.last != 0x0A { output.append(0x0A) }
            return
        }
        if format == .table, case .array(let elements) = reply.plain, elements.count.isMultiple(of: 2),
            ["HGETALL", "CONFIG"].contains(words.first.map { String(decoding: $0, as: UTF8.self).uppercased() } ?? "")
        {
            return ReplyFormat.table.write(.map(reply.entries ?? []), to: output, style: style)
        }
        format.write(reply, to: output, style: style, delimiters: settings.delimiters)
    }

    /// Commands that reply with human-readable text.
    private static func isText(_ words: [[UInt8]]) -> Bool {
        let upper = words.prefix(2).map { String(decoding: $0, as: UTF8.self).uppercased() }
        guard let name = upper.first else { return false }
        let second = upper.count > 1 ? upper[1] : ""
        switch name {
        case "INFO", "LOLWUT": return true
        case "MEMORY": return second == "MALLOC-STATS" || second == "DOCTOR"
        case "CLUSTER": return second == "INFO" || second == "NODES"
        case "CLIENT": return second == "LIST" || second == "INFO"
        case "LATENCY": return second == "GRAPH" || second == "DOCTOR"
        case "DEBUG": return second == "HTSTATS" || second == "HTSTATS-KEY"
        default: return false
        }
    }

    /// Flushes the output and consumes any Ctrl-C that arrived meanwhile.
    func finishOutput() {
        output.flush()
        if output.isStopped {
            let bits = a2_console_signals_take()
            if bits & Int32(A2_SIGNALLED_END) != 0 { isQuitting = true }
            if isTerminalOutput { Terminal.print(bits & Int32(A2_SIGNALLED_INTERRUPT) != 0 ? "^C\n" : "\n") }
        }
        if output.failure != nil { isQuitting = true }
    }

    // MARK: Failures

    @discardableResult
    func fail(_ message: String, _ status: Int32) -> Int32 {
        output.flush()
        let text = style.error(isInteractive ? message : "a2: " + message)
        Terminal.draw(text + "\n", to: 2)
        return status
    }

    func fail(usageOf name: String) -> Int32 { fail("Usage: " + ConsoleCommand.named(name).usage, ExitStatus.usage) }

    /// Reports a failed call and returns the exit status. `words` are the command that got no reply.
    func failed(_ failure: CallFailure, during words: [[UInt8]] = []) -> Int32 {
        output.flush()
        var loss: String?
        switch failure {
        case .interrupted:
            // The reply may still arrive, so reconnect to avoid mismatching it.
            if connection.map({ $0.repliesAwaited > 0 }) ?? true {
                loss = lost(during: words)
                if isInteractive { _ = try? connect() }
            }
            if isTerminalOutput { Terminal.print("^C\n") }
            if let loss { fail(loss, 130) }
            if !isInteractive { isQuitting = true }
            return 130
        case .ended:
            isQuitting = true
            return 143
        case .client(.interrupted):
            do { try throwOnSignal() } catch { return failed(error, during: words) }
            return failed(.interrupted, during: words)
        case .client(.closed) where words.first.map { String(decoding: $0, as: UTF8.self).uppercased() } == "SHUTDOWN":
            // The disconnect was requested.
            lost(during: words)
            return ExitStatus.success
        case .client(let error):
            if case .closed = error {
                loss = lost(during: words)
            } else if connection?.isOpen != true {
                loss = lost(during: words)
            }
            let text = "\(error)" + (loss.map { "; " + $0 } ?? "")
            return fail(isInteractive ? "Error: " + text : text, error.exitStatus)
        }
    }

    // MARK: Before a command

    /// Applies --read-only, and asks the user to confirm a dangerous command. Returns why the command must not be sent;
    /// nil if it may be.
    func refusal(of words: [[UInt8]], on connection: Connection) throws(CallFailure) -> String? {
        if settings.isReadOnly, let reason = try writes(words, on: connection) { return reason }
        guard !settings.isSure, let askLine else { return nil }
        var danger: String?
        if case .endangers(let text, _) = catalog.impact(of: words) {
            let isReplicated = catalog.isOfA2 && catalog.find(words.prefix(2).map(\.text))?.entry.isWrite == true
            danger = text.description + (isReplicated ? ", on all nodes" : "")
        }
        if danger == nil, words.count > 1, String(decoding: words[0], as: UTF8.self).uppercased() == "KEYS",
            !prompt.isInTransaction
        {
            let size = try ask([Array("DBSIZE".utf8)], on: connection).integer ?? 0
            if size > Caution.manyKeys { danger = "looks at all \(size) keys while others wait" }
        }
        guard var danger else { return nil }
        danger += lossOfExpulsion(words) ?? ""
        let name = words.prefix(2).map { Quoting.word($0) }.joined(separator: " ")
        let answer = askLine("\(name) \(danger). Do it? (yes/no) ")
        return ["y", "yes"].contains(answer?.lowercased() ?? "") ? nil : "Not done."
    }

    /// The reason why --read-only forbids the command; nil if it is allowed.
    private func writes(_ words: [[UInt8]], on connection: Connection) throws(CallFailure) -> String? {
        let texts = words.prefix(2).map { String(decoding: $0, as: UTF8.self) }
        if !catalog.knowsFlags, !prompt.isInTransaction {
            catalog.readCommands(try ask([Array("COMMAND".utf8)], on: connection))
        }
        guard let entry = catalog.find(texts)?.entry else {
            return "read-only: '\(texts.first?.uppercased() ?? "")' is not known to only read"
        }
        return catalog.impact(of: words).onlyReads && !entry.isWrite ? nil : "read-only: \(entry.name) is refused"
    }

    // MARK: Pipes

    /// Splits "GET x | jq" at an unquoted, standalone bar. Only console commands can end in "> FILE", because `>` is an
    /// argument of XREADGROUP.
    static func splitPipe(_ line: String) -> (command: String, shell: String)? {
        let words = LineWords(line)
        let end = words.bytes.count
        if let bar = words.pipe {
            let shell = words.text(bar + 1..<end).trimmingBlanks
            return shell.isEmpty ? nil : (words.text(0..<bar).trimmingBlanks, shell)
        }
        guard line.hasPrefix(":"), !line.hasPrefix(":watch"), let sign = words.ranges.dropLast().last,
            [">", ">>"].contains(words.text(sign))
        else { return nil }
        return (words.text(0..<sign.lowerBound).trimmingBlanks, "cat " + words.text(sign.lowerBound..<end))
    }

    /// Runs a command, `@NODE COMMAND` or a view, and pipes its output to `shell`. No shell is started if the command
    /// was interrupted, or has failed without any output.
    private func pipe(_ command: String, to shell: String) -> Int32 {
        guard let words = Quoting.words(of: command), !words.isEmpty else {
            return fail("Invalid argument(s)", ExitStatus.usage)
        }
        let former = settings.format
        let wantsJSON =
            command.hasPrefix(":")
            && (shell.split(separator: " ").first == "jq" || shell.hasPrefix("cat >") && shell.hasSuffix(".json"))
        if wantsJSON { settings.format = .json }
        defer { if wantsJSON { settings.format = former } }
        isPiping = true
        output.capture()
        let status = run(words: words)
        let bytes = output.captured()
        isPiping = false
        if status != ExitStatus.success, bytes.isEmpty || status >= 128 { return status }
        let shellStatus = bytes.withView { a2_run_shell(shell, $0.start, $0.count) }
        beginRow()
        return shellStatus < 0 ? fail("cannot start a shell", ExitStatus.internalError) : shellStatus
    }

    /// Moves the cursor to the start of an empty row. The shell's output may lack a final newline, and the prompt would
    /// clear that row. The full row of blanks wraps unless the cursor is in the first column.
    private func beginRow() {
        guard isInteractive, isTerminalOutput, settings.hasCursor else { return }
        Terminal.draw(String(repeating: " ", count: style.width) + "\r\u{1B}[K")
    }

}

extension String {
    var trimmingBlanks: String {
        let isBlank: (Character) -> Bool = { $0 == " " || $0 == "\t" || $0.isNewline }
        guard let first = firstIndex(where: { !isBlank($0) }), let last = lastIndex(where: { !isBlank($0) }) else {
            return ""
        }
        return String(self[first...last])
    }
}
