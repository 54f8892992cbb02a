/// The console's own commands, such as `:set` and `:help`, typed or given with -c.
///
/// To add one, add a row in `ConsoleCommand.own` and its action here. The cluster views have their own table.
import A2Base
import A2Health
import A2OS
import A2Options
import A2RESP
import A2RESPClient

struct ColonCommand: Sendable {
    let row: ConsoleCommand
    /// Takes the words after the name; returns the exit status.
    let run: @Sendable (ConsoleSession, [[UInt8]]) -> Int32

    private init(_ name: String, run: @escaping @Sendable (ConsoleSession, [[UInt8]]) -> Int32) {
        row = ConsoleCommand.named(name)
        self.run = run
    }

    var name: String { row.name }

    static let all: [ColonCommand] = [
        ColonCommand(
            "help",
            run: { session, words in
                session.output.append(
                    painted: HelpText.text(
                        words.map { String(decoding: $0, as: UTF8.self) }, session.catalog, session.style))
                session.finishOutput()
                return ExitStatus.success
            }),
        ColonCommand("set", run: set),
        ColonCommand("connect", run: connect),
        ColonCommand("function", run: LibraryEditing.run),
        ColonCommand("show", run: KeyShowing.run),
        ColonCommand("edit", run: KeyEditing.run),
        ColonCommand("more", run: { $0.showMore($1) }),
        ColonCommand("watch", run: CommandWatch.run),
        ColonCommand("history", run: history),
        ColonCommand(
            "quit",
            run: { session, _ in
                session.isQuitting = true
                return ExitStatus.success
            }),
    ]

    /// The names of all console commands, views and commands of the demo, sorted.
    static var names: [String] { (all.map(\.name) + ColonViews.names + Demo.commands.map(\.name)).sorted() }

    static func run(_ words: [[UInt8]], _ session: ConsoleSession) -> Int32 {
        let name = String(decoding: (words.first ?? []).dropFirst(), as: UTF8.self).lowercased()
        let rest = Array(words.dropFirst())
        if let status = ColonViews.run(name, rest, session) { return status }
        if let own = all.first(where: { $0.name == name }) { return own.run(session, rest) }
        if let status = session.demo?.run(name, rest, session) { return status }
        let near = nearestWord(to: name, among: names).map { "did you mean ':\($0)'?" } ?? ":help lists them"
        return session.fail("':\(name)' is no command of the console; \(near)", ExitStatus.usage)
    }

    @Sendable
    private static func set(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        for word in words {
            let text = String(decoding: word, as: UTF8.self).lowercased()
            guard session.settings.set(text) else {
                let near = nearestWord(to: text, among: ConsoleSettings.names).map { "; did you mean '\($0)'?" } ?? ""
                return session.fail(":set knows no '\(text)'\(near)", ExitStatus.usage)
            }
        }
        if words.isEmpty {
            session.output.append(session.settings.summary + "\n")
            session.finishOutput()
        }
        return ExitStatus.success
    }

    @Sendable
    private static func connect(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        let texts = words.map { String(decoding: $0, as: UTF8.self) }
        if texts.isEmpty {
            for node in session.nodes.endpoints { session.output.append("\(node.label)\t\(node.description)\n") }
            session.finishOutput()
            return ExitStatus.success
        }
        guard texts.count <= 2 else {
            return session.fail("Usage: connect HOST PORT, or :connect NODE", ExitStatus.usage)
        }
        do throws(ClientError) {
            let target: Endpoint
            if texts.count == 2 {
                target = try Endpoint(
                    uri: texts[0].contains(":") ? "[\(texts[0])]:\(texts[1])" : "\(texts[0]):\(texts[1])")
            } else if let known = session.endpoint(named: texts[0]) {
                target = known
            } else {
                target = try Endpoint(uri: texts[0])
            }
            try session.connect(to: target)
            session.settings.connectionFlags = " --node " + target.label.shellWord
            return ExitStatus.success
        } catch {
            if error == .interrupted { return session.failed(.client(error)) }
            let kept = session.connection == nil ? "" : "; still connected to \(session.endpoint.label)"
            let isUnknown = texts.count == 1 && !texts[0].contains(":") && !session.knownNodeNames.contains(texts[0])
            let known = isUnknown ? "; known nodes: " + session.knownNodeNames.joined(separator: ", ") : ""
            return session.fail("\(error)" + known + kept, error.exitStatus)
        }
    }

    @Sendable
    private static func history(_ session: ConsoleSession, _ words: [[UInt8]]) -> Int32 {
        let count = words.first.flatMap { Int(String(decoding: $0, as: UTF8.self)) } ?? 20
        let lines = HistoryFile.standard(Environment.all)?.load() ?? []
        for line in lines.suffix(max(count, 0)) { session.output.append(line + "\n") }
        session.finishOutput()
        return ExitStatus.success
    }
}
