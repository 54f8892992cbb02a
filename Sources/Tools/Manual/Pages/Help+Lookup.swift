/// `a2 help WORDS`: finds what the words name, and otherwise searches for them.
import A2AdminCommands
import A2Console
import A2Health
import A2Options

extension Help {
    public static func text(forWords words: [String]) throws(UsageError) -> String {
        if let page = page(forWords: words) { return page }
        let subcommand = Subcommand.named(words[0])
        if let subcommand, words.count == 2,
            case let hint = ParsedArguments.didYouMean(words[1], subcommand.visibleVerbs.map(\.name)), !hint.isEmpty
        {
            throw UsageError("unknown verb '\(words[1])' of a2 \(words[0])" + hint + "\nTry 'a2 help \(words[0])'.")
        }
        if let results = HelpSearch.results(for: words) { return results }
        let names = topics + OptionTable.rows.map(\.name) + (ErrorCodes.all.map(\.key) + CommandHelp.names)
        let known = names.filter { ($0 == $0.uppercased()) == (words[0] == words[0].uppercased()) }
        let hint = words.count == 1 ? ParsedArguments.didYouMean(words[0], known) : ""
        let next = subcommand.map { "a2 help " + $0.name } ?? "a2 help"
        throw UsageError("the manual has nothing on '\(words.joined(separator: " "))'\(hint)\nTry '\(next)'.")
    }

    /// The help for the things that the words name exactly; nil if there is none.
    static func page(forWords words: [String]) -> String? {
        guard let name = words.first else { return overview }
        // A guide takes precedence over a subcommand of the same name, whose help remains available with --help.
        if words.count == 1, let guide = guide(named: name) { return guide.help }
        if let subcommand = Subcommand.named(name) {
            if words.count == 1 { return text(for: subcommand) }
            if words.count == 2, let verb = subcommand.verb(named: words[1]) { return text(for: verb) }
        }
        let command = CommandHelp.text(for: words)
        guard words.count == 1 else { return command }
        // One word can name several things, as TIMEOUT and SAVE do.
        let pages = [
            list(named: name), finding(Finding.Code(name.lowercased())), error(name.uppercased()), command,
            option(name), verbs(named: name),
        ].compactMap(\.self)
        if !pages.isEmpty { return pages.joined(separator: "\n") }
        return name == name.lowercased() ? nil : page(forWords: [name.lowercased()])
    }

    /// The words that the shell completes.
    static var topics: [String] {
        Subcommand.visible.map(\.name) + (Guide.all + Guide.references).map(\.topic)
            + FindingRule.all.map(\.code.description)
    }

    private static func guide(named name: String) -> Guide? {
        let guides = Guide.all + Guide.references
        return Guide.named(name) ?? guides.first { $0.topic == name } ?? guides.first { $0.topic == name + "s" }
    }

    private static func paragraphs(_ texts: [String]) -> String {
        texts.map { wrapped($0) + "\n" }.joined(separator: "\n")
    }

    private static func list(named name: String) -> String? {
        switch name {
        case "guides": guides + "\n"
        case "errors": columns(ErrorCodes.all.map { ($0.key, $0.value) }) + "\n"
        case "health", "findings":
            paragraphs([
                "a2 status shows these findings. a2 help CODE explains one, and man a2-health all of them.",
                FindingRule.all.map(\.code.description).sorted().joined(separator: ", "),
            ])
        case "commands":
            paragraphs([
                "a2 help COMMAND explains a command, a2 help @GROUP lists a group, and man a2-commands has all of them.",
                "Groups: " + CommandHelp.groups.map { "@" + $0 }.joined(separator: " "),
            ])
        default: ManualPages.generated.contains("a2-\(name).7") ? "This topic is a manual page: man a2-\(name)\n" : nil
        }
    }

    private static func finding(_ code: Finding.Code) -> String? {
        if let successor = code.successor?.code {
            return finding(successor).map { "The finding \(code) is now a case of \(successor).\n\n" + $0 }
        }
        return FindingRule.all.first { $0.code == code }.map { rule in
            paragraphs([
                "\(rule.code) (\(rule.severity.rawValue))", rule.explanation, "Next: " + rule.nextStep,
                "a2 status shows where it applies, with the command for that case. man a2-health lists all findings.",
            ])
        }
    }

    private static func error(_ code: String) -> String? {
        ErrorCodes.all.first { $0.key == code }.map { paragraphs(["\(code) (an error)", $0.value]) }
    }

    private static func option(_ word: String) -> String? {
        let bare = word.hasPrefix("A2_") ? word.dropFirst(3) : word.drop { $0 == "-" }
        let name = String(bare.lowercased().map { $0 == "_" ? "-" : $0 })
        switch OptionTable.row(named: name).map({ RedisDirective.option($0.option) }) ?? RedisDirective(named: name) {
        case .option(let option)?:
            let row = option.row
            var facts = row.summary
            if case .choice(let words) = row.kind { facts += " One of " + words.joined(separator: ", ") + "." }
            let change =
                row.isChangeable
                ? "To change it on all nodes: a2 cluster config set \(row.name) VALUE"
                : "A change takes effect when the node restarts."
            return paragraphs([
                "--\(row.name) \(row.kind.placeholder) (an option of a2 serve)", facts + row.defaultNote,
                (row.isCommandLineOnly ? "" : "In a2.toml it is in the table [\(row.section)]. ") + change,
            ])
        case .translated?:
            return paragraphs([
                "\(name) (an option of Redis)",
                "a2 serve translates it into its own options. To see the result: a2 serve --check-config",
            ])
        case .withoutEffect?:
            return paragraphs(["\(name) (an option of Redis)", "a2 serve accepts it, but it has no effect."])
        case .refused(let advice, _)?:
            return paragraphs(["\(name) (an option of Redis)", "a2 serve refuses it: " + advice])
        case nil: return word.hasPrefix("-") ? flags(named: name) : nil
        }
    }

    private static var invocations: [Subcommand] { Subcommand.visible.flatMap { [$0] + $0.visibleVerbs } }

    private static func flags(named name: String) -> String? {
        let found = invocations.compactMap { command in
            command.flags.first { $0.name == name }.map { (left: "a2 " + command.path, right: $0.summary) }
        }
        return found.isEmpty ? nil : "--\(name) (a flag)\n\n" + columns(found) + "\n"
    }

    private static func verbs(named name: String) -> String? {
        let found = invocations.filter { $0.parentName != nil && $0.name == name }
        return found.isEmpty
            ? nil : "\(name) (a verb)\n\n" + columns(found.map { ("a2 help " + $0.path, $0.summary) }) + "\n"
    }
}
