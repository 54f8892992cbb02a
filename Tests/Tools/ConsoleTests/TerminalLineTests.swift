/// The line while it is typed, judged by the cells of the screen.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct TerminalLineTests {
    /// Starts a console on a Redis server that the configuration names "prod" and colours red, so the prompt is "prod>
    /// ".
    private func stage(columns: Int = 80, editor: String = "false") throws -> TerminalStage {
        let server = try ServerProcess.start(.redis)
        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let path = try directory.write(
            "[console.nodes]\nprod = { uri = \":\(server.port)\", color = \"red\" }\n", to: "a2.toml")
        return try TerminalStage(
            port: server.port, server: server, label: "prod", ["prod"], columns: columns,
            environment: ["NO_COLOR": "", "A2_CONFIG": path, "VISUAL": editor])
    }

    @Test(
        "Colours, the menu and the history appear around the line, and go without a trace",
        arguments: [60, 80, 120, 200])
    func decoration(_ columns: Int) throws {
        let stage = try stage(columns: columns)
        let terminal = stage.terminal
        try stage.see("a greeting, a red prompt") { $0.text.hasPrefix("Redis ") && $0.letters(in: "1;31") == "prod>" }
        try stage.run("SET greeting 'hello' NX", shows: "OK\r\n")
        try stage.see("colours") { screen in
            ["1", "36", "32", "35"].map(screen.letters) == ["SET", "greeting", "'hello'", "NX"]
        }
        // In the last row the menu makes the screen scroll.
        try stage.run("25 PING", shows: "PONG")
        try terminal.type("SETR")
        try stage.see("the menu") {
            $0.text.hasSuffix("prod> SETR\n SETRANGE  key offset value") && ($0.row, $0.column) == (22, 10)
        }
        try terminal.type("\u{7F} g")
        try stage.see("the history") { $0.letters(in: "2").contains("reeting 'hello' NX") && $0.column == 11 }
        try terminal.type("\u{1B}[C\r")
        try stage.see("prod> SET greeting 'hello' NX\n(nil)\n")
        try terminal.type("\u{12}greet")
        try stage.see("a search alone") { $0.text.hasSuffix("prod> SET greeting 'hello' NX\nsearch: greet") }
        try terminal.type("z")
        try stage.see("\nnot found: greetz")
        try terminal.type("\u{7F}\r")
        try stage.see("(nil)\nprod> SET greeting 'hello' NX\n(nil)\n")
    }

    @Test("The arrows walk the menu of a typed word, and the history past a line that has a menu")
    func menu() throws {
        let stage = try stage(columns: 60)
        let up = "\u{1B}[A"
        let down = "\u{1B}[B"
        try stage.run("GET", shows: "wrong number")
        try stage.run("ECHO la" + down + down + "ter", shows: "\"later\"")
        try stage.run(up + up + down + "!", shows: "\"later!\"")
        try stage.terminal.type("z" + String(repeating: down, count: 7))
        try stage.see("a menu that has scrolled") {
            $0.letters(in: "7").hasPrefix("ZSCAN") && !$0.text.contains("ZADD")
        }
        try stage.terminal.type(String(repeating: up, count: 6))
        try stage.see("prod> z\n>ZADD ")
        try stage.terminal.type("\rk 1 a\r")
        try stage.see("prod> zadd k 1 a\n(integer) 1\n")
    }

    @Test("A line keeps its letters and its cursor where it fills a row, goes beyond, and is changed in the middle")
    func longLine() throws {
        let stage = try stage(columns: 60)
        func type(_ keys: String, shows value: String, at cursor: (Int, Int)) throws {
            try stage.terminal.type(keys)
            try stage.see(value) { $0.letters(in: "32") == value && ($0.row, $0.column) == cursor }
        }
        let value = "'" + String(repeating: "x", count: 46)
        try type("SET k " + value, shows: value, at: (1, 59))
        try type("y", shows: value + "y", at: (2, 0))
        try type("zü'", shows: value + "yzü'", at: (2, 3))
        try type("\u{2}\u{2}\u{2}\u{2}\u{2}Q", shows: value.dropLast() + "Qxyzü'", at: (1, 59))
        try type("\u{7F}\u{7F}", shows: value.dropLast() + "yzü'", at: (1, 57))
        try stage.terminal.type("\r")
        try stage.see("xyz\nü'\nOK\n")
    }

    @Test("An open quote continues, also in a paste; the editor's text waits for Return")
    func severalLines() throws {
        let stage = try stage(editor: "sed -i s/old/new/")
        try stage.run("SET typed 'a", shows: "...>")
        try stage.run("\rb'", shows: "OK\r\n")
        try stage.paste("SET pasted \"a\n\nb\"\n")
        try stage.terminal.wait(for: "(yes/no) ")
        try stage.run("yes", shows: "OK\r\n")
        try stage.terminal.type("SET edited old\u{18}\u{5}")
        try stage.terminal.wait(for: "edited new")
        try stage.run("er", shows: "OK\r\n")
        let values = try stage.connect().call("MGET", "typed", "pasted", "edited").elements?.map(\.string)
        #expect(values == ["a\n\nb", "a\n\nb", "newer"])
        let history = try String(contentsOfFile: stage.home.file(".a2console_history"), encoding: .utf8)
        #expect(history.hasPrefix(#"SET typed "a\n\nb""# + "\n"))
    }
}
