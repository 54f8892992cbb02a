/// `a2 demo` on the command line, and the console commands that exist only there.
import A2Options

extension Subcommand {
    public static let demo = Subcommand(
        "demo", "Try a cluster of three regions on this machine.",
        flags: [
            CommandFlag(
                "command", letter: "c", value: "COMMAND", isRepeatable: true,
                "Run a line as if it were typed, and exit after the last one."),
            CommandFlag("no-load", "Do not run the simulated clients."),
            CommandFlag("spread", "Add the nodes eu2 and eu3, and spread two copies of the data over the nodes of eu."),
        ] + SharedFlags.output,
        description:
            "Starts three real nodes named eu, us and ap on free loopback ports, with the network delays of those "
            + "regions, the data of a small shop and a light load. Then it opens the console. Any Redis client can "
            + "connect too. The nodes and their files are removed when the demo ends, even if it is killed.",
        examples: [
            ("a2 demo", "open the console; type :tour there"), ("a2 demo -c :tour", "take the tour and exit"),
            ("a2 demo --spread -c :tour", "take the tour of spread data"),
        ],
        manual: ManualNotes(
            environment: [("TMPDIR", "Where the nodes keep their data while the demo runs. Default: /tmp.")],
            seeAlso: ["a2-console(1)", "a2-guide-first-cluster(7)"],
            sections: [("Commands", ConsoleCommand.demo.map { $0.usage + ": " + $0.summary })]))
}

extension ConsoleCommand {
    public static let demo = [
        ConsoleCommand(
            "tour", "", "Shows replication, a conflict, a strong keyspace, digests and an undo, in two minutes."),
        ConsoleCommand("cut", "NODE [NODE]", "Disconnects a node from its peers, or from one of them."),
        ConsoleCommand("heal", "", "Reconnects all nodes."),
        ConsoleCommand("kill", "NODE", "Crashes a node with SIGKILL."),
        ConsoleCommand("start", "[NODE]", "Restarts a node from its data directory, or all that are down."),
    ]
}
