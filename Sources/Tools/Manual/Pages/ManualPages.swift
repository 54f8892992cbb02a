/// The manual pages, generated from the guides and from the tables of options and commands. The output is checked in.
import A2Admin
import A2Bench
import A2Console
import A2Options

public enum ManualPages {
    public static let generated =
        ["a2.1"] + tools.filter { !$0.isHidden }.map { "a2-\($0.name).1" }
        + ["a2-serve.8", "a2.toml.5", "a2-commands.7", "a2-health.7", "a2-switching.7"] + guides.map(\.pageName)

    private static let guides = Guide.all + Guide.references

    private static let tools = [
        Subcommand.demo, .status, .console, .top, .undo, .bench, .backup, .snapshot, .migrate, .plan, .inspect, .report,
        .cluster, .stop, .restart, .logs, .certificates,
        .generate,
    ]

    /// A generated page by its file name, with or without the section.
    public static func page(_ name: String) -> String? {
        let name = generated.first { $0.dropLast(2) == name } ?? name
        return switch name {
        case "a2-commands.7": CommandPages.manual
        case "a2-switching.7": SwitchingPage.manual
        case "a2-health.7": HealthPage.manual
        case "a2.1": overview
        case "a2-serve.8": serve
        case "a2.toml.5": configuration
        default:
            tools.first { name == "a2-\($0.name).1" }.map(ToolPages.page)
                ?? guides.first { $0.pageName == name }?.page
        }
    }

    private static var overview: String {
        var text = Mdoc.head("a2", "1", "Redis-compatible active-active database")
        text += ".Sh SYNOPSIS\n.Nm a2\n.Ar subcommand\n.Op Ar verb\n.Op Ar arguments\n.Sh DESCRIPTION\n"
        text +=
            "Every node of an a2 cluster accepts writes.\nValues are conflict\\-free replicated data types (CRDTs), so nodes\n"
        text += "that have received the same writes hold the same data.\nThe subcommands are:\n"
        text += ".Bl -tag -width completions\n"
        for command in Subcommand.visible {
            text += ".It Cm \(command.name)"
            text += command.operands.isEmpty ? "\n" : " Ar \(Mdoc.argument(command.operands))\n"
            text += Mdoc.text(command.summary) + "\n"
            let verbs = command.visibleVerbs.map(\.name)
            if !verbs.isEmpty { text += Mdoc.text("Its verbs are \(verbs.joined(separator: ", ")).") + "\n" }
        }
        text += ".El\n.Pp\nFlags are written\n.Fl \\-name Ar value ,\n.Fl \\-name Ns = Ns Ar value\nor, if the flag "
        text +=
            "has a short form,\n.Fl l Ar value .\nIf a flag is given twice, the last value is used, unless the flag is repeatable;\n"
        text += ".Fl \\-\nends the flags.\n"
        text += ".Sh EXIT STATUS\nAll subcommands use these exit statuses:\n.Bl -tag -width Ds -compact\n"
        for (status, meaning) in ExitStatus.meanings { text += ".It \(status)\n\(Mdoc.text(meaning))\n" }
        text += ".El\n.Sh EXAMPLES\n" + Mdoc.examples(Subcommand.visible.flatMap { $0.examples.prefix(2) })
        let pages = generated.filter { $0 != "a2.1" }
        return text
            + Mdoc.seeAlso(pages.map { "\($0.dropLast(2))(\($0.suffix(1)))" })
    }

    private static var serve: String {
        let command = Subcommand.serve
        var text = Mdoc.head("a2-serve", "8", "run a node of a2")
        text += ".Sh SYNOPSIS\n.Nm a2 serve\n.Op Fl \\-config Ar file\n.Op Ar flags\n.Sh DESCRIPTION\n"
        text += Mdoc.text(command.description) + "\n.Pp\nFlags:\n" + ToolPages.list(command.allFlags)
        text += ".Pp\nConfiguration options:\n.Bl -tag -width Ds\n"
        for row in OptionTable.rows {
            text += ".It Fl \\-\(row.name) Ar \(Mdoc.argument(row.kind.placeholder))\n"
            text += facts(of: row)
        }
        text += ".El\n"
        var signals = ".Sh SIGNALS\n.Bl -tag -width SIGTERM -compact\n"
        for (signal, meaning) in [
            (
                "SIGTERM",
                "Shut down cleanly: stop accepting connections, finish running work and exit. A second signal "
                    + "exits immediately."
            ),
            ("SIGINT", "Same as SIGTERM."),
            (
                "SIGHUP",
                "Reload the configuration and password-file. An invalid configuration is logged and ignored."
            ),
            ("SIGUSR1", "Reopen the log file."),
        ] { signals += ".It Dv \(signal)\n\(Mdoc.text(meaning))\n" }
        let statuses = [
            ExitStatus.success, ExitStatus.usage, ExitStatus.network, ExitStatus.corruptData, ExitStatus.configuration,
            ExitStatus.internalError,
        ]
        return text + ToolPages.notes(of: command, statuses: statuses, between: signals + ".El\n")
    }

    private static func facts(of row: OptionRow) -> String {
        var text = Mdoc.text(row.summary) + "\n"
        if case .choice(let words) = row.kind, words.count > 4 {
            text += Mdoc.text("One of " + words.joined(separator: ", ") + ".") + "\n"
        }
        if !row.defaultText.isEmpty { text += "The default is\n.Ql \(row.defaultText.mdocEscaped) .\n" }
        if row.isChangeable { text += "CONFIG SET can change it at runtime.\n" }
        if let alias = row.alias { text += "Its name in Redis is also accepted:\n.Ql \(alias) .\n" }
        return text
    }

    private static var configuration: String {
        var text = Mdoc.head("a2.toml", "5", "configuration of a2 serve")
        text += ".Sh DESCRIPTION\nThe file is in TOML format.\nComments start with\n.Ql # .\n"
        text += "A file whose name ends in .json, .yaml or .yml is JSON or YAML with the same structure.\n"
        text += "There, null leaves an option unset.\n"
        text += "Put each key in its table, or at the top of the file before any table.\n"
        text += "An unknown key, or one set twice, is an error.\n.Pp\n"
        text +=
            "Sizes are integers in bytes, or strings with a unit: b, kb, mb, gb for powers of 1024, k, m, g for\n"
        text += "powers of 1000.\nLists are arrays of strings, or one string of space\\-separated items.\n.Pp\n"
        text +=
            "CONFIG REWRITE updates changed values and adds missing keys, and preserves comments and order.\n"
            + "A new requirepass goes to password-file, if that is set.\nA file that every user can read becomes "
            + "private to its owner when a password is written to it.\n"
        for section in OptionTable.sections {
            text += ".Ss [\(section)]\n.Bl -tag -width Ds\n"
            for row in OptionTable.rows where row.section == section && !row.isCommandLineOnly {
                text += ".It Ic \(row.name) = \(Mdoc.argument(row.literal(row.defaultValue)))\n"
                text += Mdoc.text(row.summary) + "\n"
                if case .choice(let words) = row.kind {
                    text += Mdoc.text("One of " + words.joined(separator: ", ") + ".") + "\n"
                }
            }
            text += ".El\n"
        }
        text += ".Ss [console.nodes]\n"
        text += Mdoc.text(
            "Named connections, which every subcommand accepts as a node; the server ignores this table. Each key is "
                + "a name. Its value is a URI or host:port, or a table with uri and any of user, password-file, cacert, "
                + "cacertdir, cert, cert-key, sni, insecure and color. The connection named default is used when a "
                + "command names no node. Any user who can read the file can read passwords in these URIs, so prefer "
                + "password-file. See a2-guide-connections(7).")
        text += "\n"
        text += ".Sh EXAMPLES\n.Bd -literal -offset indent\n"
        text += "[network]\nbind = [\"10.0.0.5\", \"127.0.0.1\"]\n\n[memory]\nmaxmemory = \"4gb\"\n"
        text += "maxmemory\\-policy = \"allkeys\\-lru\"\n\n[console.nodes]\n"
        text += "nyc = \"redis://:secret@10.0.0.5:6379\"\nlon = \"10.0.1.5\"\n.Ed\n"
        return text + Mdoc.seeAlso(["a2(1)", "a2-serve(8)"])
    }
}
