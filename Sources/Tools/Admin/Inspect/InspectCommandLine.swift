/// `a2 inspect` on the command line.
import A2Options

extension Subcommand {
    public static let inspect = Subcommand(
        "inspect", "Inspect files, keys and running nodes.",
        flags: [SharedFlags.json, SharedFlags.quiet],
        verbs: [
            inspectLog, inspectSegments, inspectSnapshot, inspectKey, inspectHistory, inspectDigest, inspectVersions,
            inspectPeers,
            inspectNode, inspectDoctor,
        ],
        defaultVerb: "snapshot",
        description:
            "Without a verb, describes the given file: a snapshot, a segment of the log, a data directory or an RDB "
            + "file. Verbs that read a data directory change nothing, except with --fix, and also work while its node "
            + "runs.",
        examples: [
            ("a2 inspect today.a2s", "describe a file"), ("a2 inspect key user:1", "show a key on every node"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (
                    ExitStatus.negative,
                    "Nodes differ, a key does not exist, a node is unhealthy, or doctor found a problem."
                ),
                (ExitStatus.corruptData, "The log or the snapshot is corrupt. The readable part has been printed."),
            ],
            environment: [SharedFlags.passwordVariable]))

    static let verbose = CommandFlag(
        "verbose", letter: "v", "Also show internal details, such as timestamps and positions in the log.")

    private static let directory = CommandFlag(
        "data-dir", value: "DIR", "Data directory. Default: that of a2.toml, ./a2-data, or that of the systemd unit.")

    private static let inspectLog = Subcommand(
        "log", "Print the entries of the write-ahead log.", operands: "[SEGMENT...]", operandsMax: .max,
        flags: [
            directory,
            CommandFlag("from", value: "TIMESTAMP", "Start at this HLC timestamp or Unix time in milliseconds."),
            CommandFlag("to", value: "TIMESTAMP", "Stop at this timestamp."),
            CommandFlag("key", value: "GLOB", "Only records of keys that match this pattern."),
            CommandFlag(
                "replica", value: "ID", "Only frames written under this replica id, which is usually the node id."),
            CommandFlag("partition", value: "N", "Only entries of this partition."),
            CommandFlag(
                "type", words: ["clear", "set", "increment", "deadline", "patch", "flush"],
                "Only records of this type."),
            CommandFlag("limit", value: "N", "Print at most N entries."),
            CommandFlag("follow", "Keep printing new entries until interrupted. Takes no lock."),
            CommandFlag("stats", "Print counts instead of entries."),
            CommandFlag("fix", "Truncate an incomplete last batch. The original file is kept with the suffix .bak."),
        ],
        description: "Reads the segments given by number or file name, or all of them. --quiet prints frames without "
            + "their records, and --json prints one entry per line.",
        examples: [
            ("a2 inspect log --data-dir /var/lib/a2 --key 'user:*' --limit 20", "print the first writes to some keys"),
            ("a2 inspect log --data-dir /var/lib/a2 --stats", "count the entries of the log"),
        ])

    private static let inspectSegments = Subcommand(
        "segments", "List the segments of the log, and the snapshots.", flags: [directory, verbose],
        examples: [("a2 inspect segments --data-dir /var/lib/a2", "list the files with their sizes and times")])

    private static let inspectSnapshot = Subcommand(
        "snapshot", "Describe a snapshot, or any other file of a node. This is the default verb.", operands: "FILE|DIR",
        operandsMin: 1, operandsMax: 1,
        flags: [CommandFlag("keys", "Print every key of a snapshot."), verbose],
        examples: [("a2 inspect today.a2s --keys", "print every key with its value")])

    private static let inspectKey = Subcommand(
        "key", "Print a key's value on each node, and who has written it.", operands: "KEY", operandsMin: 1,
        operandsMax: 1,
        flags: [directory, CommandFlag("db", value: "N", "Database of the key. Default: 0."), verbose]
            + SharedFlags.online,
        examples: [
            ("a2 inspect key user:1 --verbose", "also show its timestamps and other CRDT metadata"),
            ("a2 inspect key user:1 --data-dir /var/lib/a2", "read the key from the files of one node"),
        ])

    private static let inspectHistory = Subcommand(
        "history", "Print every version of a key that the log still holds.", operands: "KEY", operandsMin: 1,
        operandsMax: 1,
        flags: [
            directory, CommandFlag("db", value: "N", "Database of the key. Default: 0."),
            CommandFlag(
                "from", value: "TIME", "Only versions since this time: 10m (ago), 02:14Z, or a time from the output."),
        ] + SharedFlags.online,
        description:
            "Each line shows the time, the writing node, the HLC timestamp, the keyspace event and the "
            + "resulting value, in the order in which this node applied the writes. Without --data-dir, "
            + "the files are fetched from the running nodes that have held the key. "
            + "The event is inferred from the change, so LPOP appears as lrem, for example. Pass the time or "
            + "the timestamp to a2 undo.",
        examples: [
            (
                "a2 inspect history cart:17 --data-dir /var/lib/a2",
                "find when and where a key was deleted, and its last value"
            )
        ])

    private static let inspectDigest = view(
        "digest", "Compare the data of all nodes and list the keys that differ, as :digest --all does.")
    private static let inspectVersions = view("versions", "Print the version vectors, as :lag --versions does.")
    private static let inspectPeers = view("peers", "Print the lag of each link, as :lag does.")
    private static let inspectNode = view("node", "Print the nodes and their findings, as a2 status does.")

    /// A verb that `ConsoleMain` runs.
    private static func view(_ name: String, _ summary: String) -> Subcommand {
        Subcommand(
            name, summary, operands: "[NODE]", operandsMax: 1, flags: SharedFlags.online,
            examples: [("a2 inspect \(name) paris:6379", "ask the cluster of that node")])
    }

    private static let inspectDoctor = Subcommand(
        "doctor", "Check nodes and this machine for likely problems.", operands: "[NODE...]", operandsMax: .max,
        flags: [directory] + SharedFlags.online,
        description:
            "Shows the findings of all members of the cluster, which a2-health(7) explains. Checks that the given "
            + "nodes are in one cluster, and the clock and the resource limits of "
            + "this machine. With --data-dir it also checks free disk space, and measures fsync latency with a "
            + "small temporary file.",
        examples: [("a2 inspect doctor --node paris:6379 --node tokyo:6379", "check two nodes and this machine")])
}
