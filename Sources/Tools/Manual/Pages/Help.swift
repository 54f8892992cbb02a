/// The texts of `a2 help` and --help, rendered from the subcommands, the server options, the guides and the findings.
import A2AdminCommands
import A2Console
import A2Health
import A2Options

public enum Help {
    /// The output of `a2` and `a2 help`.
    public static var overview: String {
        let commands = Subcommand.visible
        return """
            a2 — a Redis-compatible active-active database

            Usage: a2 SUBCOMMAND [ARGUMENTS]

            \(columns(commands.map { ($0.name, $0.summary) }))

            Guides, shown by a2 help NAME:
            \(guides)

            Reference pages, shown in the same way:
            \(columns(Guide.references.map { ($0.topic, $0.summary) }))

            Examples:
            \(columns([
                ("a2 demo", "try three regions on this machine"),
                ("a2 serve --ephemeral", "serve 127.0.0.1:6379, data in memory only"),
                ("a2 console SET greeting hello", "send a command; any Redis client works too"),
                ("a2 help serve", "list all options of serve"),
                ("a2 help bench run", "show help for one verb of a subcommand"),
            ]))

            a2 --version prints the version. See man a2 for exit statuses and further pages.

            """
    }

    private static var guides: String { columns(Guide.all.map { ($0.name, $0.summary) }) }

    public static func text(for subcommand: Subcommand) -> String {
        var text = "\(subcommand.summary)\n\nUsage: \(usage(subcommand))\n"
        if !subcommand.description.isEmpty { text += "\n" + wrapped(subcommand.description, width: 80) + "\n" }
        if !subcommand.examples.isEmpty {
            text += "\nExamples:\n" + columns(subcommand.examples.map { ($0.command, $0.meaning) }) + "\n"
        }
        if !subcommand.visibleVerbs.isEmpty {
            text += "\nVerbs:\n" + columns(subcommand.visibleVerbs.map { ($0.name, $0.summary) }) + "\n"
            text += "\nRun 'a2 help \(subcommand.name) VERB' for the flags of a verb.\n"
        }
        for (heading, flags) in CommandFlag.sections(subcommand.allFlags) {
            text += "\n\(heading):\n" + columns(flags.map { ($0.spelling, $0.summary) }) + "\n"
        }
        if subcommand.takesOptions, subcommand.parentName != nil {
            text += "\nThe options of a2 serve are accepted too, and are saved in the new node's a2.toml.\n"
        } else if subcommand.takesOptions {
            for section in OptionTable.sections {
                let rows = OptionTable.rows.filter { $0.section == section }
                text += "\n\(section.capitalizedWord):\n"
                text += columns(rows.map { ("--\($0.name) \($0.kind.placeholder)", $0.summary + $0.defaultNote) })
                text += "\n"
            }
        }
        return text
    }

    /// The output of `a2 help WORDS`.
    public static func text(forWords words: [String]) throws(UsageError) -> String {
        guard let name = words.first else { return overview }
        // A guide takes precedence over a subcommand of the same name, whose help remains available with --help.
        if words.count == 1, let guide = Guide.named(name) ?? Guide.references.first(where: { $0.topic == name }) {
            return guide.help
        }
        guard let subcommand = Subcommand.named(name) else {
            if name == "guides" { return guides + "\n" }
            if let rule = FindingRule.all.first(where: { $0.code.description == name }) { return text(for: rule) }
            if ManualPages.generated.contains("a2-\(name).7") {
                return "This topic is a manual page: man a2-\(name)\n"
            }
            let hint = ParsedArguments.didYouMean(name, topics)
            throw UsageError("unknown subcommand '\(name)'" + hint + "\nTry 'a2 help'.")
        }
        guard words.count > 1 else { return text(for: subcommand) }
        if subcommand.verbs.isEmpty { throw UsageError("a2 \(name) has no verbs\nTry 'a2 help \(name)'.") }
        guard let verb = subcommand.verb(named: words[1]) else {
            let hint = ParsedArguments.didYouMean(words[1], subcommand.visibleVerbs.map(\.name))
            throw UsageError("unknown verb '\(words[1])' of a2 \(name)" + hint + "\nTry 'a2 help \(name)'.")
        }
        return text(for: verb)
    }

    static var topics: [String] {
        Subcommand.visible.map(\.name) + (Guide.all + Guide.references).map(\.topic)
            + FindingRule.all.map(\.code.description)
    }

    private static func text(for rule: FindingRule) -> String {
        let paragraphs = [
            "\(rule.code) (\(rule.severity.rawValue))", rule.explanation, "Next: " + rule.nextStep,
            "a2 status shows where it applies, with the command for that case. man a2-health lists all findings.",
        ]
        return paragraphs.map { wrapped($0, width: 80) + "\n" }.joined(separator: "\n")
    }

    static func usage(_ subcommand: Subcommand) -> String {
        var words = ["a2", subcommand.path]
        if !subcommand.visibleVerbs.isEmpty { words.append(subcommand.defaultVerb == nil ? "VERB" : "[VERB]") }
        if subcommand.takesOptions || subcommand.allFlags.count > 1 { words.append("[FLAGS]") }
        if !subcommand.operands.isEmpty { words.append(subcommand.operands) }
        return words.joined(separator: " ")
    }

    /// Two columns; an overlong left entry gets its own line.
    private static func columns(_ rows: [(left: String, right: String)]) -> String {
        let width = min(rows.map(\.left.count).max() ?? 0, 34)
        return rows.map { row in
            let indent = String(repeating: " ", count: width + 4)
            let lines = wrapped(row.right, width: 76 - min(width, 20)).split(separator: "\n")
            let body = lines.joined(separator: "\n" + indent)
            if row.left.count > width { return "  \(row.left)\n\(indent)\(body)" }
            return "  " + row.left + String(repeating: " ", count: width - row.left.count + 2) + body
        }.joined(separator: "\n")
    }

    static func wrapped(_ text: String, width: Int) -> String {
        var lines = [""]
        for word in text.split(separator: " ") {
            if lines[lines.count - 1].isEmpty {
                lines[lines.count - 1] = String(word)
            } else if lines[lines.count - 1].count + 1 + word.count > width {
                lines.append(String(word))
            } else {
                lines[lines.count - 1] += " " + word
            }
        }
        return lines.joined(separator: "\n")
    }
}

extension CommandFlag {
    /// Flags under their headings, in the order of the table.
    static func sections(_ flags: [CommandFlag]) -> [(heading: String, flags: [CommandFlag])] {
        var sections: [(heading: String, flags: [CommandFlag])] = []
        for flag in flags {
            if let index = sections.firstIndex(where: { $0.heading == flag.section }) {
                sections[index].flags.append(flag)
            } else {
                sections.append((flag.section, [flag]))
            }
        }
        return sections
    }
}

extension OptionRow {
    fileprivate var defaultNote: String { defaultText.isEmpty ? "" : " Default: \(defaultText)." }
}

extension String {
    fileprivate var capitalizedWord: String { prefix(1).uppercased() + dropFirst() }
}
