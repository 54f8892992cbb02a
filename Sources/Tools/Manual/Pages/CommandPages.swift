/// a2-commands(7), generated from the command table.
import A2Commands
import A2NodeState

enum CommandPages {
    /// By group, in the order of the page.
    private static let titles: KeyValuePairs = [
        "string": "Strings", "bitmap": "Bitmaps", "set": "Sets", "hash": "Hashes", "list": "Lists",
        "sorted-set": "Sorted sets", "geo": "Geospatial indexes", "hyperloglog": "HyperLogLog", "generic": "Keys",
        "a2": "Commands specific to a2", "server": "Server", "transactions": "Transactions", "scripting": "Scripting",
        "pubsub": "Publish and subscribe", "stream": "Streams", "quota": "Quotas", "json": "JSON documents",
        "search": "Search", "connection": "Connections", "cluster": "Cluster",
    ]

    private static var groups: [(title: String, commands: [CommandSpec])] {
        titles.map { group, title in (title, CommandTable.shared.commands.filter { $0.group.description == group }) }
    }

    private static func names(where isIncluded: (CommandSpec.Reference) -> Bool) -> String {
        var names: [String] = []
        for row in CommandTable.shared.commands.flatMap({ $0.isContainer ? $0.subcommands : [$0] }) {
            guard withUnsafePointer(to: row, isIncluded) else { continue }
            names.append((row.parent.map { "\($0) " } ?? "") + row.name.description)
        }
        return names.joined(separator: ", ")
    }

    /// The text is derived from the columns by which `Router` decides, so the two cannot disagree.
    private static var refusals: String {
        func isSplit(_ row: CommandSpec.Reference) -> Bool {
            if case .split = row.pointee.spread { true } else { false }
        }
        let kinds: KeyValuePairs = [
            "CRDT keys": ["A node that holds all keys runs every command on any of them."],
            "Strong keys": [
                "These commands may name keys of several keyspaces together with other keys. Each part is atomic, but the "
                    + "whole is not: \(names { $0.pointee.spread.splitsAcrossKeyspaces }).",
                "Any other command, and every transaction and script, gets CROSSKEYSPACE unless all its keys are in one "
                    + "keyspace or in none. Use the keys in separate commands, or give them one prefix.",
                "These commands may need several keyspaces, and then get CROSSKEYSPACE in a transaction or a script. "
                    + "Send them by themselves: \(names { $0.pointee.reach.maySpanKeyspaces }).",
                "These commands need state for each node, which a keyspace does not keep. Use keys outside its prefix: "
                    + "\(names { $0.pointee.reach == .crdtKeys }).",
            ],
            "Spread keys": [
                "These commands may name keys of several slots, and are then not atomic: \(names(where: isSplit)).",
                "Any other command, and every transaction and script, gets CROSSSLOT unless all its keys are in one "
                    + "slot. Give the keys one hash tag.",
                "These commands need several nodes, and get an error in a transaction or a script. Send them by "
                    + "themselves: \(names { $0.pointee.spread.needsSeveralNodes }).",
            ],
            "Keys that a2 migrate forwards to Redis": [
                "These commands get an error until the switch, because they cannot be forwarded: "
                    + "\(names { $0.sourceRule == .refused }).",
                "A transaction cannot use a forwarded database together with another one, or with commands that manage "
                    + "the node. Send these commands separately.",
            ],
        ]
        return ".Sh WHAT EACH KIND OF DATA REFUSES\n"
            + kinds.map { ".Ss \($0)\n" + $1.map { Mdoc.text($0) + "\n" }.joined(separator: ".Pp\n") }.joined()
    }

    static var manual: String {
        var text = Mdoc.head("a2-commands", "7", "command reference of a2")
        text += ".Sh DESCRIPTION\n"
        text +=
            "This page lists the Redis commands that a2 implements and its own commands, as COMMAND DOCS "
            + "describes them.\n"
        text += Mdoc.text(
            "A note that starts with Concurrently describes the result when several regions use a key at the "
                + "same time; a2-replication(7) has the general rules. A command without such a note only reads "
                + "local data or affects only the local node.")
        text += "\n.Pp\n"
        text += Mdoc.text(
            "While a node rejects writes, every write command fails with the reason that INFO shows as a2_write_gate.")
        text += "\n.Pp\n"
        text += Mdoc.text(
            "Outside MULTI, the following commands scan one partition at a time, and commands of other clients can run "
                + "in between: \(names { $0.pointee.flags.contains(.walks) }).")
        text += "\n" + refusals + ".Sh COMMANDS\n"
        for (title, commands) in groups {
            text += ".Ss \(title)\n.Bl -tag -width Ds\n"
            for row in commands {
                text += item(row, named: row.name.description)
                for one in row.subcommands { text += item(one, named: "\(row.name) \(one.name)") }
            }
            text += ".El\n"
        }
        text += ".Sh ERROR REPLIES\n.Bl -tag -width Ds\n"
        text += ErrorCodes.all.map { ".It Li \($0.key)\n\(Mdoc.text($0.value))\n" }.joined() + ".El\n"
        return text + ".Sh SEE ALSO\n.Xr a2 1 ,\n.Xr redis-cli 1 ,\n.Xr a2-replication 7 ,\n.Xr a2-serve 8\n"
    }

    private static func item(_ row: CommandSpec, named name: String) -> String {
        var text = ".It Ic \(Mdoc.argument(name))"
        text += row.arguments.description.isEmpty ? "\n" : " Ar \(Mdoc.argument(row.arguments.description))\n"
        text += Mdoc.text(ended(row.summary.description)) + "\n"
        if row.isContainer { return text }
        if !row.conflict.description.isEmpty {
            text += Mdoc.text("Concurrently: \(ended(row.conflict.description))") + "\n"
        }
        let origin = row.since.description.hasPrefix("0.") ? "a2" : "Redis"
        text += Mdoc.text("Complexity: \(ended(row.complexity.description))") + "\n"
        return text + Mdoc.text("Since \(origin) \(row.since).") + "\n"
    }

    private static func ended(_ sentence: String) -> String { sentence.hasSuffix(".") ? sentence : sentence + "." }
}
