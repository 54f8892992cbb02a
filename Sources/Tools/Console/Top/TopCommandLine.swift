/// `a2 top` and `a2 status` on the command line.
import A2Options

extension Subcommand {
    public static let top = Subcommand(
        "top", "Show the health, load and problems of a cluster, live.", operands: "[NODE]", operandsMax: 1,
        flags: SharedFlags.connection + SharedFlags.nodes + topFlags + SharedFlags.output,
        description: "Shows each problem with its cause and the next step, and below that every node's commands, "
            + "latency, errors, replication lag, memory and disk space. One reachable node is enough: the others "
            + "are discovered from it, and are asked over the peer links if their client ports cannot be reached. "
            + "That needs a user with the ACL category @admin. Without a terminal, or with --json, it prints "
            + "once and exits. It also works with Redis, Valkey and their clusters.",
        examples: [
            ("a2 top", "watch the cluster of the node at 127.0.0.1:6379"),
            ("a2 top --node eu.example.com:6379 --interval 5s", "watch another cluster, and refresh less often"),
            ("a2 top --json", "print the state once, for a script"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (1, "There is a critical finding or a warning, a node does not answer, or data has diverged.")
            ],
            environment: SharedFlags.connectionEnvironment, seeAlso: ["a2-health(7)"], sections: topSections))

    public static let status = Subcommand(
        "status", "Show the nodes, and each finding with its next step.", operands: "[NODE]", operandsMax: 1,
        flags: [CommandFlag("wait", value: "TIME", "Wait up to this long for the cluster to become healthy.")]
            + SharedFlags.online + [SharedFlags.json],
        description:
            "One reachable node is enough. A cause is listed above its consequences, and a suggested command can "
            + "be pasted into the same shell. Notices, such as a hot key, leave the cluster healthy. --wait is the gate of "
            + "a rolling restart, so it also passes findings that the application causes, such as conflicts. a2 help CODE "
            + "explains a finding.",
        examples: [
            ("a2 status", "ask whether all is well"),
            ("a2 status --wait 1m --json", "wait for a healthy cluster in a script"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (1, "There is a critical finding or a warning."), (3, "The node that was asked does not answer."),
            ],
            environment: SharedFlags.connectionEnvironment, seeAlso: ["a2-health(7)", "a2-top(1)"]))

    private static let topFlags = [
        CommandFlag(
            "db", letter: "n", value: "N", formerly: "database", section: "Connection",
            "Database of the panes for memory and queues. Default: 0."),
        CommandFlag("interval", letter: "i", value: "TIME", "Time between refreshes. Default: 1s."),
        CommandFlag("timeout", letter: "t", value: "TIME", "Time to wait for a node. Default: 2s."),
        CommandFlag(
            "read-only",
            "Disable the keys that repair, save a snapshot or close a client, and writes in the command bar."),
    ]

    private static let topSections: [(heading: String, paragraphs: [String])] = [
        (
            "Keys",
            [
                "1 to 9, 0 or Tab select a pane: nodes, lag, memory, hot keys, clients, slow commands, events, keyspaces, "
                    + "placement, queues. ? lists all keys, and q quits.",
                ": opens the command bar, where Tab completes. The name of a pane shows it. Anything else runs as "
                    + "in a2 console, and then returns: a view such as status or show KEY --nodes, or a command such as @us "
                    + "SCRIPT KILL. connect NODE switches to another cluster.",
                "Enter opens the selected row, and Esc goes back. On a node, Enter shows its graphs and actions. On "
                    + "a prefix in the memory pane it shows its keys, then a value, that value on each node, and "
                    + "its history. The full history is read from the write-ahead log, so it is shown only on the "
                    + "machine of a node; elsewhere the screen shows the latest writes and the command to run.",
            ]
        ),
        (
            "Figures",
            [
                "Rates and percentiles cover the last five seconds. They count the commands of applications, and "
                    + "not administrative ones such as INFO. Latency is the time from the arrival of a request to "
                    + "its reply, including any wait for the disk or for other nodes, but not a wait that the client "
                    + "asks for, as with BLPOP, and not the time in the network. OLDEST WAIT appears while a request has had no reply for half a second."
            ]
        ),
    ]
}
