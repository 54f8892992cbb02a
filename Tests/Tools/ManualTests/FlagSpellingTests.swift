/// One idea has one spelling in all tools, and every tool that connects takes the same flags for it.
import A2Options
import Testing

@testable import A2Manual

@Suite struct FlagSpellingTests {
    private static let commands = Subcommand.visible.flatMap { $0.verbs.isEmpty ? [$0] : $0.visibleVerbs }

    @Test("A flag takes a value in every tool or in none") func kinds() {
        let uses = Self.commands.flatMap { command in command.allFlags.map { (flag: $0, path: command.path) } }
        for (name, uses) in Dictionary(grouping: uses, by: \.flag.name) {
            let switches = uses.filter { $0.flag.value == nil }.map(\.path)
            #expect(switches.isEmpty || switches.count == uses.count, "--\(name) is a switch only in \(switches)")
        }
    }

    @Test("No tool has a second name for the database, the output or the nodes") func synonyms() {
        for command in Self.commands {
            let names = Set(command.allFlags.map(\.name))
            #expect(names.isDisjoint(with: ["database", "dbnum", "out", "targets"]), "\(command.path)")
            #expect(command.allFlags.allSatisfy { ($0.letter == "o") == ($0.name == "output") }, "\(command.path)")
        }
    }

    @Test("A tool that takes a host takes all flags of a connection") func connections() {
        for command in Self.commands where command.allFlags.contains(where: { $0.name == "host" }) {
            let missing = Set(SharedFlags.connection.map(\.name)).subtracting(command.allFlags.map(\.name))
            #expect(missing.isEmpty, "\(command.path) lacks \(missing)")
            let letters = command.allFlags.compactMap(\.letter)
            #expect(Set(letters).count == letters.count, "\(command.path) uses a letter twice")
        }
    }

    @Test("A former name gets an error that names its successor") func successors() {
        for command in Self.commands {
            for flag in command.allFlags {
                guard let former = flag.formerName else { continue }
                let words = command.path.split(separator: " ").map(String.init) + ["--" + former, "x"]
                let error = #expect(throws: UsageError.self) { try ParsedArguments(words) }
                #expect(error?.description.hasPrefix("--\(former) is now --\(flag.name)") == true, "\(words)")
            }
        }
    }
}
