/// The command line, and the generated completions, manual pages and deployment files that are checked in.
import A2Admin
import A2Bench
import A2Commands
import A2Console
import A2NodeState
import A2TestSupport
import Glibc
import Testing

@testable import A2Manual
@testable import A2Options

/// One at a time and in this order: the first test may rewrite what the next ones read.
@Suite(.serialized) struct CommandLineTests {
    private static let root = TestEnvironment.packageRoot

    private static let generated =
        ["completions/a2.bash", "completions/_a2", "completions/a2.fish"]
        + ManualPages.generated.map { "man/" + $0 } + deployment.keys.sorted()

    /// The Dockerfile and the Compose file build from the source, and the unit is that of the package.
    private static let deployment: [String: String] = {
        let files: [(path: String, text: String)] =
            HelmChart.files.map { ("chart/" + $0.path, $0.text) } + [
                ("Dockerfile", ContainerFiles.sourceDockerfile), ("compose.yaml", ContainerFiles.sourceCompose),
                ("a2.service", (try? ServiceUnit.text(executable: "/usr/bin/a2", flags: [])) ?? ""),
            ]
        return Dictionary(uniqueKeysWithValues: files.map { ("Sources/Tools/Deployment/" + $0.path, $0.text) })
    }()

    private static func render(_ path: String) -> String? {
        switch path {
        case "completions/a2.bash": Completions.script(for: "bash")
        case "completions/_a2": Completions.script(for: "zsh")
        case "completions/a2.fish": Completions.script(for: "fish")
        default: deployment[path] ?? ManualPages.page(String(path.dropFirst(4)))
        }
    }

    private func contents(_ path: String) -> String? {
        guard let file = fopen(path, "r") else { return nil }
        defer { fclose(file) }
        return read(file)
    }

    @Test("The generated files that are checked in are current; A2_REWRITE=1 writes them", arguments: generated)
    func current(_ path: String) throws {
        let text = try #require(Self.render(path))
        if getenv("A2_REWRITE") != nil {
            let file = try #require(fopen(Self.root + "/" + path, "w"))
            fputs(text, file)
            fclose(file)
        }
        #expect(contents(Self.root + "/" + path) == text, "\(path) is out of date")
    }

    @Test(
        "Every tool that is here finds the files well-formed", .blocking,
        arguments: [
            "bash -n completions/a2.bash", "zsh -n completions/_a2", "fish -n completions/a2.fish",
            "mandoc -T lint -W warning man/*.[1-8]",
        ])
    func lint(_ command: String) {
        let tool = command.prefix { $0 != " " }
        let status = system("cd '\(Self.root)' && { command -v \(tool) >/dev/null || exit 0; \(command); }")
        #expect(status == 0)
    }

    @Test("Every page in man/ is generated", .blocking)
    func listed() throws {
        let names = try #require(printed("ls '\(Self.root)/man'")).split(separator: "\n").map(String.init)
        #expect(Set(names.filter { !$0.hasSuffix(".svg") }) == Set(ManualPages.generated))
    }

    @Test("a2-commands(7) lists every command")
    func commands() {
        let page = CommandPages.manual
        let items = Set(
            page.split(separator: "\n").filter { $0.hasPrefix(".It Ic ") }.map { $0.split(separator: "\"")[1] })
        for row in CommandTable.shared.commands {
            #expect(items.contains("\(row.name)"))
            for one in row.subcommands { #expect(items.contains("\(row.name) \(one.name)")) }
        }
    }

    /// Covers a hidden tool too, so that it can be shown whenever it is ready.
    @Test(
        "The page of every tool is well-formed and has all sections a page must have", .blocking,
        arguments: tools.indices)
    func toolPage(_ index: Int) throws {
        let tool = Self.tools[index]
        let text = ToolPages.page(tool)
        let path = "/tmp/a2-page-\(getpid())-\(tool.name).1"
        let file = try #require(fopen(path, "w"))
        fputs(text, file)
        fclose(file)
        defer { unlink(path) }
        #expect(system("command -v mandoc >/dev/null || exit 0; mandoc -T lint -W warning \(path)") == 0)
        for section in ["SYNOPSIS", "DESCRIPTION", "ENVIRONMENT", "EXIT STATUS", "EXAMPLES", "SEE ALSO"] {
            #expect(text.contains(".Sh \(section)\n"), "\(tool.name) has no \(section)")
        }
        for command in [tool] + tool.visibleVerbs {
            for flag in command.allFlags { #expect(text.contains("Fl \\-\(flag.name.mdocEscaped)"), "\(flag.name)") }
            #expect(!command.verbs.isEmpty || !command.examples.isEmpty, "\(command.path) has no example")
        }
    }

    private static let tools: [Subcommand] = [.console, .bench, .snapshot, .inspect]

    @Test("Every subcommand that is shown is run by main.swift")
    func dispatch() throws {
        let main = try #require(contents(Self.root + "/Sources/a2/main.swift"))
        for command in Subcommand.visible where !ConsoleMain.printsView(command) {
            #expect(main.contains("case \"\(command.name)\":"), "\(command.name)")
        }
    }

    private static let sources = [
        "console": "Console", "bench": "Bench", "snapshot": "ToolSupport DataTools Admin",
        "inspect": "ToolSupport DataTools Admin",
    ]

    /// A flag that no code reads would be parsed and ignored.
    @Test("Every flag of a tool that is shown is named in the tool's source")
    func honoured() throws {
        for tool in Self.tools where !tool.isHidden {
            let modules = try #require(Self.sources[tool.name])
            let text = try #require(
                printed(
                    "cd '\(Self.root)/Sources/Tools' && cat $(find \(modules) ../Protocols/RESPClient -name '*.swift')")
            )
            for command in [tool] + tool.visibleVerbs {
                for flag in command.allFlags where flag.name != "help" {
                    // Code refers to a flag by its name in quotes, or by an enum case of that name.
                    let isNamed = text.contains(flag.name.quoted) || text.contains("case .\(flag.name):")
                    #expect(isNamed, "nobody asks for --\(flag.name) of a2 \(command.path)")
                }
                let isRun = [command.name.quoted, ".\(command.name)"].contains { text.contains($0) }
                #expect(command.parentName == nil || isRun, "nobody runs a2 \(command.path)")
            }
        }
    }

    private func printed(_ command: String) -> String? {
        guard let pipe = popen(command, "r") else { return nil }
        defer { pclose(pipe) }
        return read(pipe)
    }

    private func read(_ file: UnsafeMutablePointer<FILE>) -> String {
        var bytes = [UInt8]()
        var chunk = [UInt8](repeating: 0, count: 4096)
        while case let count = fread(&chunk, 1, chunk.count, file), count > 0 { bytes += chunk[..<count] }
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("Help names every option, verb and flag, in lines that fit a terminal")
    func help() throws {
        let serve = Help.text(for: .serve)
        for row in OptionTable.rows { #expect(serve.contains("--\(row.name) ")) }
        for command in Subcommand.visible { #expect(Help.overview.contains(command.name)) }
        for command in Subcommand.all.flatMap({ [$0] + $0.verbs }) {
            let text = Help.text(for: command)
            for verb in command.visibleVerbs { #expect(text.contains("  \(verb.name)")) }
            for flag in command.allFlags { #expect(text.contains(flag.spelling)) }
            for line in text.split(separator: "\n") { #expect(line.count <= 100, "\(line)") }
        }
        for line in Help.overview.split(separator: "\n") { #expect(line.count <= 100, "\(line)") }
    }

    @Test("Help finds subcommands and verbs by their words, and says what was meant")
    func helpWords() throws {
        #expect(try Help.text(forWords: []) == Help.overview)
        #expect(try Help.text(forWords: ["bench", "converge"]).contains("Usage: a2 bench converge"))
        let word = #expect(throws: UsageError.self) { try Help.text(forWords: ["sevre"]) }
        #expect(word?.description == "the manual has nothing on 'sevre'; did you mean 'serve'?\nTry 'a2 help'.")
        let verb = #expect(throws: UsageError.self) { try Help.text(forWords: ["bench", "convrege"]) }
        #expect(
            verb?.description == "unknown verb 'convrege' of a2 bench; did you mean 'converge'?\nTry 'a2 help bench'.")
        let none = #expect(throws: UsageError.self) { try Help.text(forWords: ["serve", "quux"]) }
        #expect(none?.description == "the manual has nothing on 'serve quux'\nTry 'a2 help serve'.")
    }

    @Test("The nearest word is a likely one or none")
    func nearest() {
        let names = OptionTable.rows.map(\.name)
        #expect(nearestWord(to: "maxmemroy", among: names) == "maxmemory")
        #expect(nearestWord(to: "tcp-keep-alive", among: names) == "tcp-keepalive")
        #expect(nearestWord(to: "xyzzy", among: names) == nil)
        #expect(editDistance(Array("ca".utf8), Array("abc".utf8)) == 3)
        #expect(editDistance(Array("ab".utf8), Array("ba".utf8)) == 1)
    }
}

extension String {
    fileprivate var quoted: String { "\"" + self + "\"" }
}
