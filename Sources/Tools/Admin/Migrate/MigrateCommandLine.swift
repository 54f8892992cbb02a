/// `a2 migrate` on the command line.
import A2Options

extension Subcommand {
    public static let migrate = Subcommand(
        "migrate", "Move a running Redis, Valkey or KeyDB to an a2 cluster without downtime.", operands: "SOURCE",
        operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag("into", value: "URI", "The a2 node that is to follow the source for its cluster."),
            CommandFlag(
                "db", value: "N[:M]", isRepeatable: true,
                "Move only database N of the source, into the empty database M. Give it in every run."),
            CommandFlag(
                "strong", value: "DB:PREFIX", isRepeatable: true,
                "Make these keys strong at the switch. auto accepts the check's proposals, and none declines them."),
            CommandFlag("watch", value: "SECONDS", "How long the first check reads the source's commands (default 5)."),
            CommandFlag("check", "Only check the source and its workload, and change nothing."),
            CommandFlag(
                "cancel",
                "End a move before its switch, once the clients use the source again. The copy then rejects writes."),
            CommandFlag("back", "After a switch, copy the data back to the source, and forward to it again."),
            CommandFlag(
                "accept-losses",
                "With --back: continue although the source cannot hold a search index, a quota, or all state of a stream."
            ),
            CommandFlag(
                "source-address", value: "HOST:PORT", "Address at which the nodes reach the source, if it differs."),
            CommandFlag("force", "Replace the keys that the receiving side has, and start the copy again."),
            CommandFlag(
                "ignore-obstacles",
                "Continue although the check has found an obstacle, or clients use the source directly."),
            CommandFlag(
                "source-wins", "Take the values of SOURCE where it differs from its active replica (KeyDB)."),
            CommandFlag(
                "pause", value: "TIME",
                "Undo a switch that holds clients for longer (default: three quarters of strong-timeout)."),
            CommandFlag("no-verify", "Do not compare the keys before the switch."),
            CommandFlag(
                "writers-stopped", "Switch although the source cannot be closed: no client writes to it directly."),
            SharedFlags.json, SharedFlags.quiet,
        ] + SharedFlags.asking + SharedFlags.credentials,
        description:
            "SOURCE is HOST:PORT or a URI, for a Redis Cluster that of any node, or redis+sentinel://HOST:PORT/NAME. "
            + "The first run checks the source and its workload, and lets the cluster copy and follow it. All nodes "
            + "then forward their clients' commands to the source, so the clients can move one by one. Each run "
            + "compares the keys and lists the clients that still use the source directly. With --yes, the cluster "
            + "holds its clients for a moment, closes the source, and serves the data itself. The nodes do all this, so "
            + "the tool may end at any time, and running it again continues the move. With --json, the steps go "
            + "to standard error, and the output is the final state: forwarding, switched or none.",
        examples: [
            ("a2 migrate old:6379 --into new:6379 --strong auto", "copy and forward; then move the clients"),
            ("a2 migrate old:6379 --into new:6379 --yes", "switch"),
            ("a2 migrate redis://:secret@other:6379 --into new:6379 --db 0:1", "take in a second server"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.negative, "The check found an obstacle, keys differ, or the switch was undone.")
            ],
            environment: [SharedFlags.passwordVariable], seeAlso: ["a2-snapshot(1)", "a2-guide-moving-from-redis(7)"]))
}
