/// Every view as JSON, and the views and the bench on terminals of four widths.
import A2TestSupport
import Foundation
import Testing

@testable import A2Console

@Suite(.blocking) struct TerminalWidthTests {
    static let widths = [60, 80, 120, 200]

    /// Runs the program to its end. Only the bench's sentences, whose length follows its figures, may wrap.
    static func shown(_ arguments: [String], columns: Int) throws -> String {
        let terminal = try PseudoTerminal(
            try TestEnvironment.a2Binary(), arguments, columns: columns, environment: ["NO_COLOR": "1"])
        try #require(terminal.waitForExit(seconds: 120) != nil)
        let text = terminal.output.replacing(/\e\[[0-9;?]*[A-Za-z]/, with: "")
        let rows = text.split(whereSeparator: \.isNewline).filter {
            !$0.contains(", p99 ") && !$0.hasPrefix("a2 bench:")
        }
        #expect(rows.filter { $0.count > columns } == [], "at \(columns)")
        return text
    }

    @Test("Every view has JSON and fits, with a dead node and a value of 4 MB")
    func views() throws {
        let trio = try Mesh.trio()
        let key = "report:" + String(repeating: "long", count: 60)
        trio.nodes[2].stop()
        _ = try trio.call(0, "SETRANGE", key, "\(4 << 20)", "x")
        _ = try trio.call(0, "XGROUP", "CREATE", "jobs", "workers", "0", "MKSTREAM")
        let operands = [
            "nodes": key, "meta": key + " --all", "groups": "jobs", "quota": "none", "probe": "--limit 100ms",
        ]
        let lines = ViewCommand.all.map { "\($0.spelling) \(operands[$0.variant ?? $0.name] ?? "") --timeout 60s" }
        for (view, line) in zip(ViewCommand.all, lines) {
            #expect(
                try trio.document(line).members["view"] as? String
                    == (view.variant == "nodes" ? "diff" : view.variant ?? view.name))
        }
        let script = lines.filter { !$0.hasPrefix("top") && !$0.hasPrefix("keys") }.flatMap { ["-c", ":" + $0] }
        for columns in Self.widths {
            let port = trio.nodes[0].port
            let text = try Self.shown(["console", "-p", "\(port)", "--no-fail"] + script, columns: columns)
            for part in ["PREFIX", "report:long", "uses of keys", "workers", "0 blocked", "node-3"] {
                #expect(text.contains(part), "at \(columns)")
            }
            let stage = try TerminalStage(port: port, label: "node-1.eu", columns: columns)
            try stage.terminal.type(":top --timeout 60s\r")
            // A row that is too wide would push the title off the screen.
            try stage.see("the top") { $0.text.hasPrefix("a2 top") && $0.text.contains("\n! ") && $0.row == 23 }
            let browser = try TerminalStage(port: port, label: "node-1.eu", columns: columns)
            try browser.terminal.type(":keys --timeout 60s\r")
            try browser.see("the keys") { $0.text.hasPrefix("keys *") && $0.text.contains("report:") && $0.row == 23 }
        }
        withExtendedLifetime(trio) {}
    }

    @Test("The rounds of bench versus fit, and a verdict follows")
    func versus() throws {
        let servers = [try ServerProcess.start(.a2), try ServerProcess.start(.redis)]
        let arguments =
            ["bench", "versus"] + servers.map { ":\($0.port)" } + ["-n", "10", "-c", "1", "--rounds", "2", "PING"]
        for columns in Self.widths {
            let text = try Self.shown(arguments, columns: columns)
            #expect(text.contains("warm-up") && text.contains(", p99 "))
        }
        withExtendedLifetime(servers) {}
    }
}
