/// The entry point of `a2 console`: parses the arguments and selects the mode.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

public enum ConsoleMain {
    /// The subcommands and verbs that print a view, by their paths.
    static let views = [
        "top": ":top", "status": ":status", "cluster status": ":status", "inspect node": ":status",
        "inspect peers": ":lag",
        "inspect versions": ":lag --versions", "inspect digest": ":digest --all",
    ]

    public static func printsView(_ command: Subcommand) -> Bool { views[command.path] != nil }

    public static func run(_ arguments: ParsedArguments) -> Int32 {
        do {
            let plan = try ConsolePlan(arguments, environment: Environment.all)
            return try run(plan)
        } catch let error as UsageError {
            Terminal.printError("a2: \(error)\n")
            return ExitStatus.usage
        } catch let error as ClientError {
            Terminal.printError("a2: \(error)\n")
            return error.exitStatus
        } catch { preconditionFailure("\(error)") }
    }

    static func run(_ plan: ConsolePlan, demo: Demo? = nil) throws(ClientError) -> Int32 {
        var plan = plan
        plan.settings.isUnicode = a2_editor_locale() != 0
        let signals = a2_console_signals_open()
        guard signals >= 0 else { throw .usage("cannot watch for signals") }
        let session = ConsoleSession(
            plan.endpoint, settings: plan.settings, nodes: plan.nodes, givenNodes: plan.givenNodes,
            version: plan.version, timeoutMilliseconds: plan.timeoutMilliseconds,
            isInteractive: plan.way == .lines && plan.isOnTerminal, signals: signals)
        session.demo = demo
        if plan.isOnTerminal { a2_terminal_guard() }
        let status = try run(plan, session)
        // A reader that closes the pipe early, as `head` does, is no failure.
        guard let failure = session.output.failure, failure.errno != -Errno.brokenPipe else { return status }
        Terminal.printError("a2: \(failure)\n")
        return status == ExitStatus.success ? failure.exitStatus : status
    }

    private static func run(_ plan: ConsolePlan, _ session: ConsoleSession) throws(ClientError) -> Int32 {
        switch plan.way {
        case .lines where plan.isOnTerminal: return InteractiveConsole.run(session)
        case .lines:
            var input = InputLines()
            return run(session, namesLine: true, isFromPerson: Terminal.isTerminal(0)) { input.next() }
        case .commands(let lines):
            var rest = lines[...]
            return run(session, namesLine: false, isFromPerson: true) { rest.popFirst() }
        case .command(let words): return try repeated(words, plan, session)
        case .mode(let mode): return try mode.run(session, plan)
        }
    }

    /// Runs the lines that `next` returns as a script. An error ends the script, unless --no-fail is given. After a
    /// view has found a fault, only further views run: a report should be complete, but a command may depend on the
    /// check before it.
    private static func run(_ session: ConsoleSession, namesLine: Bool, isFromPerson: Bool, next: () -> String?)
        -> Int32
    {
        var number = 0
        var result = ExitStatus.success
        func stop(_ status: Int32, _ place: String) -> Int32 {
            if namesLine, number > 1 { Terminal.printError("a2: stopped \(place) line \(number) of the input\n") }
            return status
        }
        while let line = next() {
            number += 1
            let word = line.trimmingBlanks.prefix { !$0.isWhitespace }
            let isView = word.hasPrefix(":") && ColonViews.names.contains(word.dropFirst().lowercased())
            if result != ExitStatus.success, !isView, !word.isEmpty, !word.hasPrefix("#") {
                return stop(result, "before")
            }
            let status = session.run(line: line, isFromPerson: isFromPerson)
            if session.isQuitting { return status }
            if status == ExitStatus.success || session.settings.goesOnAfterErrors { continue }
            guard isView, status == ExitStatus.negative else { return stop(status, "at") }
            result = status
        }
        session.output.flush()
        return result
    }

    private static func repeated(_ words: [[UInt8]], _ plan: ConsolePlan, _ session: ConsoleSession) throws(ClientError)
        -> Int32
    {
        var left = plan.repetitions
        while left != 0 {
            let status = session.run(words: words)
            if session.isQuitting { return status }
            if status != ExitStatus.success, !session.settings.goesOnAfterErrors { return status }
            if left > 0 { left -= 1 }
            if left != 0, plan.intervalMilliseconds > 0, !session.pause(milliseconds: plan.intervalMilliseconds) {
                return 130
            }
        }
        return ExitStatus.success
    }
}

extension ConsoleSession {
    /// Waits; false when a signal ended it.
    func pause(milliseconds: Int) -> Bool { (try? wait(milliseconds: milliseconds)) != nil }

    func wait(milliseconds: Int) throws(CallFailure) {
        output.flush()
        let end = SystemClock.monotonicTime + Int64(milliseconds)
        while true {
            let left = end - SystemClock.monotonicTime
            if left <= 0 { return }
            _ = Readiness.wait(signals, timeoutMilliseconds: Int(left))
            try throwOnSignal()
        }
    }
}
