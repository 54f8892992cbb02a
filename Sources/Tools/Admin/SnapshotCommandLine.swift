/// `a2 snapshot` on the command line.
import A2Options

extension Subcommand {
    public static let snapshot = Subcommand(
        "snapshot", "Save, check, restore and convert snapshots.",
        flags: [SharedFlags.json, SharedFlags.quiet],
        verbs: [
            snapshotSave, snapshotStatus, snapshotVerify, snapshotRestore, snapshotDiff, snapshotConvert,
            snapshotImport, snapshotExport,
        ],
        description: "A snapshot is a file with all data of one node and its version vectors. An input FILE may be a "
            + "binary snapshot or its JSON form, and - means standard input.",
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.negative, "The snapshots differ, verification failed, or an undo was refused.")
            ],
            environment: [SharedFlags.passwordVariable], seeAlso: ["a2-undo(7)", "redis-check-rdb(1)"]))

    public static let undo = Subcommand(
        "undo", "List what can be undone, and undo a flush or wrong writes.", operands: "[TIME]", operandsMax: 1,
        flags: [
            CommandFlag("key", value: "GLOB", "Only keys that match this pattern."),
            CommandFlag("db", value: "N", "Only this database."),
            CommandFlag("overwrite", "With --key: also restore keys that have been written since."),
            CommandFlag("limit", value: "N", "List N keys of each category. Default: 5."),
            CommandFlag("force", "Continue despite a warning."),
            CommandFlag("dry-run", "Only show what would be written."),
        ] + SharedFlags.asking + SharedFlags.online + [SharedFlags.json, SharedFlags.quiet],
        description:
            "Alone, it shows how far back the log reaches, lists the flushes of the last hour, and previews the "
            + "undo of the last one. With TIME, it shows which keys differ from what they were just before then, asks, and "
            + "writes them back into the running cluster. TIME is flush, flush:2 for the one before, 10m (ago), 02:14Z, or a "
            + "time from a2 inspect history. See a2 help undo.",
        examples: [
            ("a2 undo", "list what can be undone"), ("a2 undo flush", "undo the last FLUSHALL or FLUSHDB"),
            ("a2 undo 10m --key 'price:*' --overwrite", "give some keys the values of ten minutes ago"),
        ],
        manual: ManualNotes(
            exitStatuses: [(ExitStatus.negative, "The undo was refused, or is incomplete.")],
            environment: [SharedFlags.passwordVariable], seeAlso: ["a2-undo(7)", "a2-guide-undo(7)"]))

    private static let output = CommandFlag(
        "output", letter: "o", value: "FILE",
        "Output file, or - for standard output. The file appears only when it is complete.")

    private static let partial = CommandFlag(
        "partial",
        "Accept a source that has only some partitions of a spread cluster. Of a running node, read only its own.")

    private static let spread = [
        CommandFlag(
            "cluster",
            "For a node of a spread cluster: read all data, each partition from a node that holds it. This is the default without --partial."
        ),
        partial,
    ]

    private static let into: [CommandFlag] = [
        CommandFlag("into", value: "URI", "Write the keys to this running a2 node or Redis server."),
        CommandFlag("keep-existing", "With --into: skip keys that already exist."),
        CommandFlag("key", value: "GLOB", "Only keys that match this pattern."),
    ]

    private static let snapshotSave = Subcommand(
        "save", "Take a snapshot of a running node or of a data directory.",
        flags: [
            output,
            CommandFlag(
                "format", words: ["bin", "json", "ndjson", "resp"], "Output format. Default: chosen by the file name."),
            CommandFlag(
                "data-dir", value: "DIR", "Read the snapshot and log in this data directory instead of a running node."),
        ] + spread + SharedFlags.online,
        description:
            "A running node sends one partition at a time and keeps serving clients. A data directory is read "
            + "as it would be at startup, and is not modified.",
        examples: [
            ("a2 snapshot save --node localhost:6379 -o today.a2s", "back up all data of a running cluster"),
            ("a2 snapshot save --data-dir /var/lib/a2 -o - --format ndjson", "print all data of a stopped node"),
        ])

    private static let snapshotStatus = Subcommand(
        "status", "Summarize a snapshot, or show how far back a data directory can be restored.",
        operands: "FILE|DIR", operandsMin: 1, operandsMax: 1, flags: [verbose],
        examples: [
            ("a2 snapshot status today.a2s", "show when it was taken, and its keys by type"),
            ("a2 snapshot status /var/lib/a2", "show the earliest time that can be restored"),
        ])

    private static let snapshotVerify = Subcommand(
        "verify", "Check the integrity of a snapshot.", operands: "FILE", operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag("quick", "Check only the block checksums."),
            CommandFlag("full", "Also recompute the digest of all keys. This is the default."),
        ],
        description: "Also prints the digest, which equals A2.DIGEST on a node with the same data.",
        examples: [("a2 snapshot verify today.a2s", "check every block and the digest")])

    private static let snapshotRestore = Subcommand(
        "restore", "Restore a snapshot or an earlier point in time to a running node or a new data directory.",
        operands: "FILE|DIR", operandsMax: 1,
        flags: [
            CommandFlag(
                "until", value: "TIME",
                "Restore the keys as they were just before this point: flush, 10m (ago), 02:14Z, "
                    + "2026-03-01T03:14:07+01:00, Unix milliseconds, or a timestamp from inspect history."),
            CommandFlag("overwrite", "With --until and --key: also restore keys that have been written since."),
            CommandFlag("db", value: "N", "With --until: only this database."),
            CommandFlag("limit", value: "N", "With --until: list N keys of each category. Default: 5."),
            CommandFlag("data-dir", value: "DIR", "Data directory to create."),
            CommandFlag(
                "node-id", value: "N", "Id of the node that will use the directory. Default: the id in the snapshot."),
            CommandFlag(
                "force",
                "Replace the state in an existing data directory, once the new one is complete. That needs room for "
                    + "both. With --until: continue despite a warning."),
            CommandFlag(
                "keep-identity",
                "Keep the node's incarnation and replica id. Safe only if the node wrote nothing after the "
                    + "snapshot. Requires --force."),
            CommandFlag("dry-run", "Report what would be done, and change nothing."), partial,
        ] + into + [
            CommandFlag(
                "as-new-writes",
                "With --into: confirm that the keys overwrite current data as new writes. With --data-dir: create "
                    + "a new cluster, with a new cluster id and new timestamps.")
        ] + SharedFlags.credentials,
        description: "With --data-dir, the restored node starts under another replica id, so that it never reuses a "
            + "timestamp, and fetches newer writes from its peers. Otherwise the keys are sent as client "
            + "writes to the node of --into, by default that of this machine. On a terminal this asks first, and "
            + "elsewhere it needs --into and --as-new-writes. With --until, the source is the data directory DIR "
            + "of a running or stopped node. For a mistake in a running cluster, use a2 undo.",
        examples: [
            ("a2 snapshot restore today.a2s", "write its keys into the running cluster"),
            ("a2 snapshot restore today.a2s --data-dir /var/lib/a2", "restore a node"),
            (
                "a2 snapshot restore today.a2s --into localhost --as-new-writes --keep-existing",
                "restore only the missing keys"
            ),
        ])

    private static let snapshotDiff = Subcommand(
        "diff", "Compare two snapshots, data directories, running nodes or Redis servers.", operands: "A B",
        operandsMin: 2,
        operandsMax: 2,
        flags: [
            CommandFlag("key", value: "GLOB", "Only keys that match this pattern."),
            CommandFlag("limit", value: "N", "Print at most N differences."),
            CommandFlag("values", "Print the values that differ."),
            CommandFlag("meta", "Also report keys that differ only in timestamps or other metadata."),
        ] + spread + SharedFlags.credentials,
        description:
            "A and B are each a snapshot file, a data directory, or a node given as HOST:PORT or a URI. A "
            + "line starts with - for a key only in A, + for a key only in B, and ~ for a key that differs. "
            + "Users, scripts, libraries and the definitions of keyspaces are compared too, and named in parentheses. "
            + "Either may also be a running Redis server, any node of a Redis Cluster, or an RDB file. Then values "
            + "and TTLs are compared, but not the idle times and delivery counts of streams, which Redis does not "
            + "replicate either. Keys that differ between two running servers are read again before they count.",
        examples: [
            ("a2 snapshot diff monday.a2s tuesday.a2s", "list the keys that changed between two snapshots"),
            ("a2 snapshot diff today.a2s localhost:6379 --values", "show the changes on a node since a snapshot"),
        ])

    private static let snapshotConvert = Subcommand(
        "convert", "Convert a snapshot to another format and back.", operands: "FILE", operandsMin: 1, operandsMax: 1,
        flags: [
            output,
            CommandFlag(
                "format", words: ["bin", "json", "ndjson", "resp"], "Output format. Default: chosen by the file name."),
            CommandFlag("edited", "Recompute the digest, because the JSON was edited."), partial,
        ],
        description:
            "The json format is one array, and ndjson is one object per line. Both are lossless and convert "
            + "back to the same bytes. A key or value that is not UTF-8 is written as {\"b64\":...}. After "
            + "editing a partition, remove its \"pieces\" field and pass --edited. The resp format holds "
            + "commands for redis-cli --pipe.",
        examples: [("a2 snapshot convert today.a2s --format ndjson -o -", "print one line for each key")])

    private static let snapshotImport = Subcommand(
        "import-rdb", "Import data from Redis or Valkey.", operands: "FILE|URI", operandsMin: 1, operandsMax: 1,
        flags: [
            output,
            CommandFlag(
                "counter-keys", value: "GLOB", isRepeatable: true,
                "Import numbers under matching keys as counters, so that imports from several regions add up."),
            CommandFlag("node-id", value: "N", "Node id to record in the snapshot. Default: 1."),
            CommandFlag(
                "check",
                "Write nothing. Report the commands, types and settings of a running server that a2 lacks, and "
                    + "estimate the memory that a2 needs."),
            CommandFlag(
                "follow",
                "With --into: let that node copy the running server and then apply its writes, as a2-migrate(1) does. "
                    + "The cluster rejects other writes until the switch."),
            CommandFlag("force", "With --follow: replace the keys that the cluster has."),
            CommandFlag("skip-unsupported", "Exit with status 0 even if keys had to be skipped."),
            CommandFlag(
                "cluster-name", value: "NAME", formerly: "cluster",
                "Cluster name to record in the snapshot. Default: a2."),
        ] + into + SharedFlags.credentials,
        description:
            "Reads an RDB file (- for standard input), or a running server (HOST:PORT or a URI) with SCAN and "
            + "DUMP. For a Redis Cluster, name any node, and all primaries are read. Keys keep their TTLs. With "
            + "--into, a file is verified first, and a pipe is copied to TMPDIR or /var/tmp for that. If a "
            + "key or a function library has to be skipped, the rest is imported and the exit status is 1. Stop "
            + "all writers before you import from a running server, or their writes may be missed; --follow and a2-migrate(1) do not miss them.",
        examples: [
            ("a2 snapshot import-rdb dump.rdb -o from-redis.a2s", "convert an RDB file to a snapshot"),
            ("a2 snapshot import-rdb old:6379 --into localhost:6379", "copy a running Redis server into a node"),
        ])

    private static let snapshotExport = Subcommand(
        "export-rdb", "Export a snapshot, a data directory or a running node as an RDB file.", operands: "FILE|DIR|URI",
        operandsMin: 1, operandsMax: 1,
        flags: [
            output,
            CommandFlag(
                "rdb-version", words: ["9", "10", "11", "12", "14", "80"],
                "RDB version. 14 keeps the state of XNACK and IDMP, and 80 is that of Valkey 9. Default: 10."
            ),
        ] + spread + SharedFlags.credentials,
        description:
            "Data that the RDB file cannot hold is reported on standard error. The exit status is 1 if the "
            + "chosen RDB version drops function libraries or the TTLs of hash fields.",
        examples: [
            ("a2 snapshot export-rdb today.a2s -o dump.rdb", "export a snapshot for Redis"),
            ("a2 snapshot export-rdb localhost:6379 -o dump.rdb", "export a running node, like redis-cli --rdb"),
        ])
}
