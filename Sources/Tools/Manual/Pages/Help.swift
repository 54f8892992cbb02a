/// The texts of `a2 help` and --help, rendered from the subcommands, the server options and the guides.
import A2Console
import A2Options
import A2ToolSupport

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
                ("a2 help WORD", "explain a command, an error, an option or a finding, or search the guides"),
            ]))

            a2 --version prints the version. See man a2 for exit statuses and further pages.

            """
    }

    static var guides: String { columns(Guide.all.map { ($0.name, $0.summary) }) }

    public static func text(for subcommand: Subcommand) -> String {
        var text = "\(wrapped(subcommand.summary))\n\nUsage: \(usage(subcommand))\n"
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

    static func usage(_ subcommand: Subcommand) -> String {
        var words = ["a2", subcommand.path]
        if !subcommand.visibleVerbs.isEmpty { words.append(subcommand.defaultVerb == nil ? "VERB" : "[VERB]") }
        if subcommand.takesOptions || subcommand.allFlags.count > 1 { words.append("[FLAGS]") }
        if !subcommand.operands.isEmpty { words.append(subcommand.operands) }
        return words.joined(separator: " ")
    }

    /// Two columns; an overlong left entry gets its own line.
    static func columns(_ rows: [(left: String, right: String)]) -> String {
        let width = min(rows.map(\.left.count).max() ?? 0, 30)
        return rows.map { row in
            let indent = String(repeating: " ", count: width + 4)
            let lines = wrapped(row.right, width: 76 - width).split(separator: "\n")
            let body = lines.joined(separator: "\n" + indent)
            if row.left.count > width { return "  \(row.left)\n\(indent)\(body)" }
            return "  " + row.left + String(repeating: " ", count: width - row.left.count + 2) + body
        }.joined(separator: "\n")
    }

    static func wrapped(_ text: String, width: Int = 80) -> String { text.wrapped(toColumns: width) }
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
    var defaultNote: String { defaultText.isEmpty ? "" : " Default: \(defaultText)." }
}

extension String {
    fileprivate var capitalizedWord: String { prefix(1).uppercased() + dropFirst() }
}
