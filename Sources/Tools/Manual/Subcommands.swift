/// The list of subcommands, and how the first argument selects one. Each tool defines its own command line.
import A2Admin
import A2Bench
import A2Console
import A2Options

extension Subcommand {
    public static let all: [Subcommand] = [
        demo, serve, status, top, console, undo, cluster, stop, restart, logs, bench, backup, snapshot, migrate, plan,
        inspect, report,
        certificates, generate,
        Subcommand(
            "completions", "Print completions for a shell.", operands: "bash|zsh|fish", operandsMin: 1, operandsMax: 1,
            operandWords: ["bash", "zsh", "fish"],
            description:
                "Prints the completion script for the given shell. The scripts get the names of nodes from a2 completions nodes.",
            examples: [("a2 completions bash > /usr/share/bash-completion/completions/a2", "install for bash")]),
        Subcommand("version", "Print the version.", examples: [("a2 version", "print the version")]),
        Subcommand(
            "help", "Show help for anything: a subcommand, guide, command, error, option or finding.",
            operands: "[WORD...]", operandsMax: .max,
            description: "Words that name none of these are searched for in the guides and the reference.",
            examples: [
                ("a2 help serve", "list all options of serve"), ("a2 help guides", "list the guides"),
                ("a2 help CROSSKEYSPACE", "explain an error"), ("a2 help 'rate limit'", "search the manual"),
            ]),
        Subcommand(
            "man", "Print a generated manual page.", operands: "PAGE", operandsMin: 1, operandsMax: 1, isHidden: true),
    ]

    public static var visible: [Subcommand] { all.filter { !$0.isHidden } }

    public static func named(_ name: String) -> Subcommand? { all.first { $0.name == name } }
}

extension ParsedArguments {
    /// From the arguments after the program's name. No arguments at all read as `help`.
    public init(_ arguments: [String]) throws(UsageError) {
        let subcommand: Subcommand
        switch arguments.first {
        case nil, "-h", "--help": subcommand = Self.subcommand("help")
        case "-V", "--version": subcommand = Self.subcommand("version")
        case "start": subcommand = Self.subcommand("serve")  // Its name in Atlas, a system that a2 replaces.
        case let name?:
            guard let known = Subcommand.named(name) else { throw Self.unknown(name) }
            subcommand = known
        }
        let words = Array(arguments.dropFirst())
        // An option that help is asked about is an operand, as in a2 help --maxmemory.
        let asksAboutFlag =
            subcommand.name == "help" && words.first.map { !["-h", "--help", "--"].contains($0) } == true
        try self.init(subcommand, asksAboutFlag ? ["--"] + words : words)
    }

    private static func subcommand(_ name: String) -> Subcommand {
        guard let found = Subcommand.named(name) else { preconditionFailure("no subcommand \(name)") }
        return found
    }

    private static func unknown(_ name: String) -> UsageError {
        let isFlag = name.hasPrefix("-")
        if name.hasPrefix("--"), let row = OptionTable.row(named: String(name.dropFirst(2).prefix { $0 != "=" })) {
            return UsageError(
                "--\(row.name) is an option of the server; did you mean 'a2 serve \(name)'?\nTry 'a2 help serve'.")
        }
        // A verb without its subcommand.
        if let owner = Subcommand.visible.first(where: { $0.visibleVerbs.contains { $0.name == name } }) {
            return UsageError(
                "unknown subcommand '\(name)'; did you mean '\(owner.name) \(name)'?\nTry 'a2 help \(owner.name)'.")
        }
        let known = isFlag ? ["--help", "--version"] : Subcommand.visible.map(\.name)
        return UsageError(
            "unknown \(isFlag ? "flag" : "subcommand") '\(name)'" + didYouMean(name, known) + "\nTry 'a2 help'.")
    }
}
