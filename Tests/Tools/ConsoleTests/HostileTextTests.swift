/// Text that other people chose never reaches a terminal as an escape sequence, in any format or tool.
import A2OS
import A2TestSupport
import Testing

@Suite(.blocking) struct HostileTextTests {
    /// Sets the window title, first with ESC and then with the C1 controls.
    private static let title = "\u{1B}]0;x\u{7}\u{9D}0;x\u{9C}"

    private func expectEscaped(_ output: String, _ place: String) {
        let scalars = Array(output.unicodeScalars)
        let isRaw = zip(scalars, scalars.dropFirst()).contains { $0 == "\u{1B}" && $1 == "]" || $0 == "\u{9D}" }
        #expect(!isRaw && output.contains("0;x"), "\(place): \(output.debugDescription)")
    }

    private func onTerminal(_ arguments: [String]) throws -> String {
        let terminal = try PseudoTerminal(try TestEnvironment.a2Binary(), arguments, columns: 200, environment: [:])
        try #require(terminal.waitForExit(seconds: 120) != nil)
        return terminal.output
    }

    @Test("Controls are spelled out; line ends, tabs and letters stay")
    func escaping() {
        #expect(ControlCharacters.escaped("a\u{1B}\u{7F}\u{9B}\rb") == #"a\x1b\x7f\xc2\x9b\x0db"#)
        #expect(ControlCharacters.escaped("£é\t\r\n\n") == "£é\t\r\n\n")
        #expect(ControlCharacters.escaped([0x9B, 0x41]) == Array("\u{FFFD}A".utf8))
    }

    @Test("User names, keys and replies of scripts", arguments: [[], ["--no-raw"], ["--table"], ["-2", "--no-raw"]])
    func replies(format: [String]) throws {
        let server = try ServerProcess.start(.redis)
        let client = try server.connect()
        try #require(try client.call("ACL", "SETUSER", Self.title, "on", "nopass", "+@all", "~*") == .ok)
        try #require(try client.call("AUTH", Self.title, "x") == .ok)
        _ = try client.call("SET", Self.title, Self.title)
        let console = ["console", "-p", "\(server.port)"] + format
        let commands =
            [["CLIENT", "LIST"], ["ACL", "LIST"], ["--scan"], ["--bigkeys"], ["-c", "CLIENT LIST | cat"]]
            + ["ok", "err"].map { ["EVAL", "return {\($0)=ARGV[1]}", "0", Self.title] }
        for command in commands { expectEscaped(try onTerminal(console + command), "\(command)") }
        withExtendedLifetime(client) {}
    }

    @Test("The errors of a hostile server, in every tool")
    func errors() throws {
        // The bench shows only the first word of an error.
        let server = try ViewScriptedNode { _ in .bytes("-\(Self.title) \(Self.title)\r\n") }
        defer { server.close() }
        let address = "127.0.0.1:\(server.port)"
        for arguments in [
            ["console", "-u", address, "PING"], ["console", "-u", address, "-c", ":status"],
            ["inspect", "node", address], ["snapshot", "import-rdb", address, "--into", address],
            ["bench", "-p", "\(server.port)", "-n", "1", "-c", "1", "-t", "get"],
        ] {
            expectEscaped(try onTerminal(arguments), "\(arguments)")
        }
    }

    @Test("Keys and values that inspect prints")
    func inspect() throws {
        let directory = try TemporaryDirectory()
        let data = directory.file("data")
        let server = try ServerProcess.start(.a2, .init(settings: [("data-dir", data), ("fsync", "always")]))
        try #require(try server.connect().call("SET", "k", Self.title) == .ok)
        server.stop()
        for verb in [["log"], ["key", "k"], ["history", "k"]] {
            expectEscaped(try onTerminal(["inspect"] + verb + ["--data-dir", data]), "\(verb)")
        }
    }
}
