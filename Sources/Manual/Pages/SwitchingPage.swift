/// a2-switching(7): the options of the earlier systems, from `ForeignOptionTable`.
import Options

enum SwitchingPage {
    private static let paragraphs = [
        "a2 serve accepts the flags, environment variables and configuration files of the five systems that it "
            + "replaces. At startup it logs one line for each, with a2's name for it or the reason why it is ignored. "
            + "A value that a2 cannot follow safely is refused. Flags that have the same name and meaning in a2, such "
            + "as --config, --data-dir and --log-level, are not listed.",
        "Both kinds of options can be mixed. a2 serve --check-config prints the result as a file with a2's own names.",
        "Nodes of an earlier system and of a2 do not replicate with each other, and a2 does not read their data "
            + "files: copy the keys with a client. Links between machines need --peer-secret-file, and clients on "
            + "other machines need a password or --protected-mode no. A new node with peers waits until all of them "
            + "run.",
    ]

    static var manual: String {
        var text = Mdoc.head("a2-switching", "7", "options of a2db, QuotaDB, a3.store, Atlas and crkv")
        text += ".Sh DESCRIPTION\n" + paragraphs.map { Mdoc.text($0) + "\n" }.joined(separator: ".Pp\n")
        for system in ForeignOptionTable.systems {
            text += ".Ss \(system.name)\n\(Mdoc.text(system.introduction))\n.Bl -tag -width Ds\n"
            for row in system.options {
                text += ".It Li " + row.spellings.map { "\\&" + $0.mdocEscaped }.joined(separator: " , ") + "\n"
                text += Mdoc.text(row.summary) + "\n"
            }
            text += ".El\n"
        }
        return text + Mdoc.seeAlso(["a2.toml(5)", "a2-client(7)", "a2-grpc(7)", "a2-serve(8)"])
    }
}
