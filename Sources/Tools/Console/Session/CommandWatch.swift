/// `:watch TIME [N] COMMAND`: repeats a command or view in place and highlights the changed words.
import A2Base
import A2CEdit
import A2OS
import A2Options

enum CommandWatch {
    @Sendable
    static func run(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        let texts = words.prefix(2).map { String(decoding: $0, as: UTF8.self) }
        let rounds = texts.last.flatMap { Int($0) }
        let command = Array(words.dropFirst(rounds == nil ? 1 : 2))
        guard !command.isEmpty, (rounds ?? 1) > 0, let interval = parseDuration(texts[0]),
            .milliseconds(10) ... .seconds(3600) ~= interval
        else { return session.fail(usageOf: "watch") }
        guard session.prompt.isPlain, rounds != nil || !session.output.isCapturing else {
            return session.fail(
                ":watch does not run inside MULTI, SUBSCRIBE or MONITOR, and in a pipe it needs N", ExitStatus.usage)
        }
        let isLive = session.style.isTerminal && session.settings.hasCursor && !session.output.isCapturing
        let title = "every \(texts[0]): " + command.map(ViewText.key).joined(separator: " ")
        var block = LiveBlock()
        var former = [String]?.none
        var left = rounds ?? .max
        while true {
            let (status, lines) = isLive ? capture(command, session) : (session.run(words: command), [])
            // A server that is away may come back; a command that the console refuses stays refused.
            if status >= 128 || status == ExitStatus.usage || session.isQuitting
                || isLive && lines.isEmpty && status == ExitStatus.negative
            {
                return status
            }
            if lines.isEmpty {
                block = LiveBlock()
            } else {
                let head = ViewLine(
                    "\(ViewNumber.timeOfDay(unixMilliseconds: SystemClock.wallMilliseconds))Z, Ctrl-C ends; \(title)",
                    .dim)
                block.draw([head] + marked(lines, since: former ?? lines), session.viewStyle)
                former = lines
            }
            left -= 1
            if left == 0 { return status }
            do { try session.wait(milliseconds: interval.milliseconds) } catch { return session.failed(error) }
        }
    }

    private static func capture(_ command: [[UInt8]], _ session: ConsoleSession) -> (Int32, [String]) {
        let usesColor = exchange(&session.settings.usesColor, with: false)
        defer { session.settings.usesColor = usesColor }
        session.output.capture()
        let status = session.run(words: command)
        let lines = session.output.captured().split(separator: 0x0A, omittingEmptySubsequences: false).dropLast()
        return (status, lines.map { ViewText.plain(String(decoding: $0.prefix(4096), as: UTF8.self)) })
    }

    /// The lines with the words marked that differ from `former`. Words are compared by their number in the line, so
    /// that a column which has become wider marks nothing.
    static func marked(_ lines: [String], since former: [String]) -> [ViewLine] {
        lines.enumerated().map { row, line in
            var before = (row < former.count ? former[row] : "").split(separator: " ")[...]
            let cells = line.split(separator: " ", omittingEmptySubsequences: false).map { word in
                [ViewCell(String(word), word.isEmpty || before.popFirst() == word ? .plain : .marked)]
            }
            return ViewLine(Array(cells.joined(separator: [ViewCell(" ")])))
        }
    }
}
