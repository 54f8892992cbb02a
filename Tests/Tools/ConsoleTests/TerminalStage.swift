/// A console on a terminal, with a home of its own, talking to one server.
import A2TestSupport

final class TerminalStage {
    let server: ServerProcess?
    let home: TemporaryDirectory
    let terminal: PseudoTerminal
    let port: Int
    private let label: String
    private let columns: Int

    /// Starts a console with a server of its own.
    convenience init(
        _ kind: ServerProcess.Kind = .a2, _ flags: [String] = [], columns: Int = 80, environment: [String: String] = [:]
    ) throws {
        let server = try ServerProcess.start(kind)
        try self.init(port: server.port, server: server, flags, columns: columns, environment: environment)
    }

    /// Starts a console for a server that already listens on the port.
    init(
        port: Int, server: ServerProcess? = nil, label: String? = nil, _ flags: [String] = [], columns: Int = 80,
        environment: [String: String] = [:]
    ) throws {
        self.server = server
        self.port = port
        self.label = label ?? "127.0.0.1:\(port)"
        self.columns = columns
        home = try TemporaryDirectory()
        let own = ["HOME": home.path, "NO_COLOR": "1", "LC_ALL": "C", "PAGER": "", "SWIFT_BACKTRACE": "enable=no"]
        terminal = try PseudoTerminal(
            try TestEnvironment.a2Binary(), ["console", "-p", "\(port)"] + flags, columns: columns,
            environment: own.merging(environment) { _, new in new })
        // The prompt's final blank is left out, because an escape sequence that ends the colour may precede it.
        try terminal.wait(for: String(prompt().dropLast()))
    }

    func prompt(_ state: String = "") -> String { "\(label)\(state)> " }

    /// Waits until the screen, as a terminal would show it, meets a condition.
    func see(_ what: String, where holds: (TerminalScreen) -> Bool) throws {
        var screen = TerminalScreen(columns: columns)
        let isShown = poll(forSeconds: 60) {
            screen.follow(terminal.output)
            return holds(screen)
        }
        if !isShown { throw TestSupportError("'\(what)' is not on the screen:\n\(screen.text)") }
    }

    func see(_ text: String) throws { try see(text) { $0.text.contains(text) } }

    func run(_ line: String, shows text: String, seconds: Double = 20) throws {
        try terminal.type(line + "\r")
        try terminal.wait(for: text, seconds: seconds)
    }

    /// Types the text between the markers of a bracketed paste, as a terminal sends it.
    func paste(_ text: String) throws { try terminal.type("\u{1B}[200~" + text + "\u{1B}[201~") }

    func connect() throws -> RESPClient { try RESPClient(port: port, timeoutSeconds: 40) }
}
