/// The names that a2-stability(7) promises to keep, against the recorded list. The metrics need a running node, so
/// `DeploymentTests` compares those.
import A2AdminCommands
import A2Commands
import A2Health
import A2NodeState
import A2Options
import A2TestSupport
import Foundation
import Testing

@testable import A2Manual

@Suite struct StableNamesTests {
    private static let root = TestEnvironment.packageRoot

    /// The words in backticks in the part of a2-stability(7) between two texts.
    private static func quoted(from start: String, to end: String) throws -> [String] {
        let page = try String(contentsOfFile: root + "/Sources/Tools/Guides/a2-stability.md", encoding: .utf8)
        let rest = try #require(page.components(separatedBy: start).dropFirst().first, "the page lacks \(start)")
        let parts = rest.components(separatedBy: end)[0].components(separatedBy: "`")
        return stride(from: 1, to: parts.count, by: 2).map { parts[$0] }
    }

    private static func commands() throws -> [String] {
        let unstable = try quoted(from: "- The commands for tests", to: "- The replies")
        let rows = CommandTable.shared.commands
        #expect(Set(unstable).subtracting(rows.map { "\($0.name)" }) == [])
        return rows.filter { !unstable.contains("\($0.name)") }.flatMap { row in
            ["command \(row.name)"] + row.subcommands.map { "command \(row.name) \($0.name)" }
        }
    }

    /// The error codes on the page that also begin a string literal in Sources/Node. No table lists the codes.
    private static func errors() throws -> [String] {
        let texts = try FileManager.default.subpathsOfDirectory(atPath: root + "/Sources/Node")
            .filter { $0.hasSuffix(".swift") }
            .map { try String(contentsOfFile: "\(root)/Sources/Node/\($0)", encoding: .utf8) }
        return try quoted(from: "- **Errors**", to: "- **")
            .filter { code in texts.contains { $0.contains("\"\(code) ") } }.map { "error " + $0 }
    }

    private static func commandLine() -> [String] {
        Subcommand.visible.flatMap { [$0] + $0.visibleVerbs }.flatMap { command in
            let flags = command.allFlags.filter { $0.name != "help" }.flatMap { flag -> [String] in
                ([flag.name] + flag.aliases).map { "--" + $0 } + (flag.letter.map { ["-\($0)"] } ?? [])
            }
            return ["subcommand \(command.path)"] + flags.map { "flag \(command.path) \($0)" }
        }
    }

    private static func names() throws -> Set<String> {
        let options = OptionTable.rows.flatMap { [$0.name, $0.alias].compactMap { $0 } }.map { "option " + $0 }
        let findings = FindingRule.all.map { "finding \($0.code)" }
        return Set(try [commands(), errors(), commandLine(), options, findings].joined())
    }

    @Test("No stable name is gone, and each new one is recorded; A2_REWRITE=1 adds them", .longRunning)
    func recorded() throws {
        let path = Self.root + "/Tests/Stable/names.txt"
        let names = try Self.names()
        var recorded = Set(try String(contentsOfFile: path, encoding: .utf8).split(separator: "\n").map(String.init))
        // Rewriting never removes a name, so that a removal has to be made by hand.
        if TestEnvironment.variable("A2_REWRITE") != nil {
            recorded.formUnion(names)
            try recorded.sorted().map { $0 + "\n" }.joined().write(toFile: path, atomically: true, encoding: .utf8)
        }
        let removed = recorded.subtracting(names).sorted()
        let added = names.subtracting(recorded).sorted()
        #expect(removed == [], "a2-stability(7) promises to keep these")
        #expect(added == [], "record these with A2_REWRITE=1")
    }
}
