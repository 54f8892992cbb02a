/// How the first argument selects a subcommand, and the form of the tools' tables.
import A2Manual
import Testing

@testable import A2Options

@Suite struct SubcommandTests {
    @Test(
        "Subcommands and operands read",
        arguments: [
            ([], "help", []), (["--help"], "help", []), (["-V"], "version", []),
            (["help", "serve"], "help", ["serve"]), (["help", "bench", "run"], "help", ["bench", "run"]),
            (["help", "--maxmemory"], "help", ["--maxmemory"]),
            (["completions", "--", "bash"], "completions", ["bash"]),
        ] as [([String], String, [String])])
    func subcommands(_ words: [String], _ subcommand: String, _ operands: [String]) throws {
        let arguments = try ParsedArguments(words)
        #expect(arguments.subcommand.name == subcommand && arguments.operands == operands)
    }

    @Test(
        "Arguments that make no sense say what would",
        arguments: [
            (["sevre"], "unknown subcommand 'sevre'; did you mean 'serve'?\nTry 'a2 help'."),
            (["converge"], "unknown subcommand 'converge'; did you mean 'bench converge'?\nTry 'a2 help bench'."),
            (["--verison"], "unknown flag '--verison'; did you mean '--version'?\nTry 'a2 help'."),
            (["serve", "--prot", "1"], "unknown flag '--prot'; did you mean '--port'?\nTry 'a2 help serve'."),
            (["serve", "--port"], "--port needs a value: N\nTry 'a2 help serve'."),
            (["serve", "x"], "unexpected argument 'x'\nTry 'a2 help serve'."),
            (["serve", "-x"], "unknown flag '-x'\nTry 'a2 help serve'."),
            (["serve", "-port"], "unknown flag '-port'; did you mean '--port'?\nTry 'a2 help serve'."),
            (["serve", "--json=1"], "--json takes no value\nTry 'a2 help serve'."),
            (["version", "--port", "1"], "unknown flag '--port'\nTry 'a2 help version'."),
            (["serve", "--no-port"], "unknown flag '--no-port'\nTry 'a2 help serve'."),
            (["completions"], "completions needs bash|zsh|fish\nTry 'a2 help completions'."),
        ])
    func usageErrors(_ words: [String], _ expected: String) {
        let error = #expect(throws: UsageError.self) { _ = try ParsedArguments(words) }
        #expect(error?.description == expected)
    }

    @Test("In every table names and letters are used once, default verbs exist, and summaries are sentences")
    func tables() {
        for command in Subcommand.all.flatMap({ [$0] + $0.verbs }) {
            let names = command.allFlags.flatMap { [$0.name] + $0.aliases }
            #expect(Set(names).count == names.count, "\(command.path): \(names.sorted())")
            let letters = command.allFlags.compactMap(\.letter)
            #expect(Set(letters).count == letters.count, "\(command.path): \(letters.sorted())")
            #expect(command.defaultVerb.map { command.verb(named: $0) != nil } ?? true)
            #expect(
                command.operandsMin <= command.operandsMax && (command.operandsMax == 0) == command.operands.isEmpty)
            for text in [command.summary] + command.allFlags.map(\.summary) {
                #expect(text.hasSuffix("."), "\(command.path): \(text)")
            }
            if command.takesOptions { #expect(names.allSatisfy { OptionTable.row(named: $0) == nil }) }
        }
    }
}
