/// The views of the cluster as commands of the console.
import A2Base
import A2CEdit
import A2OS
import A2Options
import A2RESP
import A2RESPClient

enum ColonViews {
    static var names: [String] { ConsoleCommand.views.map(\.name) }
    static var help: [(usage: String, summary: String)] { ConsoleCommand.views.map { ($0.usage, $0.summary) } }

    /// Runs the view `name` and returns its exit status; nil if there is no such view.
    static func run(_ name: String, _ words: [[UInt8]], _ session: ConsoleSession) -> Int32? {
        guard let command = ViewCommand.named(name, words) else { return nil }
        if session.settings.isReadOnly, command.variant == "probe" {
            return session.fail("read-only: :lag --probe writes", ExitStatus.negative)
        }
        session.output.flush()
        // The browser has to show the server on which it changes keys.
        var context = ViewContext(endpoints: name == "keys" ? [session.endpoint] : session.viewedNodes)
        context.connectionFlags = session.settings.connectionFlags
        context.memory = session.cluster
        context.database = session.prompt.database
        context.style = session.viewStyle
        context.isJSON = session.settings.format == .json
        context.isTerminal =
            session.isTerminalOutput && !session.output.isCapturing && Terminal.isTerminal(0)
            && session.settings.hasCursor
        context.isReadOnly = session.settings.isReadOnly
        if !context.isTerminal {
            context.print = { text in
                session.output.append(painted: text)
                session.output.flush()
            }
        }
        let stopping = Int32(A2_SIGNALLED_INTERRUPT | A2_SIGNALLED_END)
        context.isStopped = { a2_console_signals_peek() & stopping != 0 }
        var hasOtherNodes = false
        context.runLine = { [viewed = context.endpoints.map(\.description)] line in
            session.converse {
                _ = session.run(line: line, isFromPerson: true)
                hasOtherNodes = session.viewedNodes.map(\.description) != viewed
                return !hasOtherNodes
            }
            return !hasOtherNodes && !session.isQuitting
        }
        context.perform = { action in
            var hasChanged = false
            session.converse {
                hasChanged = action.run(session)
                return action.kind != .edit || !hasChanged
            }
            return session.isQuitting ? .quitting : hasChanged ? .changed : .unchanged
        }
        let status: Int32
        do throws(ViewUsage) {
            status = try command.run(words, context)
        } catch { return session.fail(error.description, ExitStatus.usage) }
        if hasOtherNodes { return run(name, words, session) }
        session.finishOutput()
        let bits = a2_console_signals_take()
        if bits & Int32(A2_SIGNALLED_END) != 0 {
            session.isQuitting = true
            return 143
        }
        guard bits & Int32(A2_SIGNALLED_INTERRUPT) != 0 else { return status }
        if !session.isInteractive { session.isQuitting = true }
        return 130
    }
}

extension ConsoleSession {
    /// Runs `body` on the ordinary screen, where it may prompt the user even under -c. If `body` returns true, waits
    /// for Enter, so that its output can be read before the full screen returns.
    fileprivate func converse(_ body: () -> Bool) {
        let former = askLine
        askLine = { InteractiveConsole.ask($0, self) }
        defer { askLine = former }
        let pauses = body()
        output.flush()
        if pauses, !isQuitting { _ = askLine?("Press Enter to return. ") }
    }

    /// The nodes given with --node, or the one connected to; the views find the others.
    var viewedNodes: [Endpoint] {
        if givenNodes.isEmpty { return [endpoint] }
        return givenNodes.map { node in
            var node = node
            if node.password == nil {
                node.user = endpoint.user
                node.password = endpoint.password
            }
            return node
        }
    }

    var viewStyle: ViewStyle { style.view }
}
