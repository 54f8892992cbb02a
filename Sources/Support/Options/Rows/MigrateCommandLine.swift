/// `a2 migrate` on the command line.

extension Subcommand {
    public static let migrate = Subcommand(
        "migrate", "Move a running Redis or Valkey to an a2 cluster without downtime.", operands: "SOURCE",
        operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag("into", value: "URI", "The a2 node that is to follow the source for its cluster."),
            CommandFlag(
                "source-address", value: "HOST:PORT", "Address at which that node reaches the source, if it differs."),
            CommandFlag("force", "Replace the keys that the cluster has, and start the copy again."),
            CommandFlag("ignore-obstacles", "Continue although the check has found something that a2 lacks."),
            CommandFlag("no-verify", "Do not compare the keys before the switch."),
            CommandFlag(
                "writers-stopped", "Switch although the source is a replica or refuses CLIENT PAUSE: no client writes."),
            SharedFlags.quiet,
        ] + SharedFlags.asking + SharedFlags.credentials,
        description:
            "SOURCE is HOST:PORT or a URI, for a Redis Cluster that of any node. The tool checks that a2 has what "
            + "the source uses, lets the node copy and follow it with REPLICAOF, compares all keys, and asks whether "
            + "to switch. The switch pauses the source's writes, waits for the last of them, makes the source reject "
            + "writes, and lets the cluster accept them. Without a terminal or --yes it ends before the switch. The "
            + "cluster keeps following when the tool ends, and running it again continues the move.",
        examples: [
            ("a2 migrate old:6379 --into localhost:6379", "move, and ask before the switch"),
            ("a2 migrate redis://:secret@old:6379 --into new:6379 --yes", "move and switch"),
        ],
        manual: ManualNotes(
            exitStatuses: [(ExitStatus.negative, "The check found an obstacle, the follower stopped, or keys differ.")],
            environment: [SharedFlags.passwordVariable], seeAlso: ["a2-snapshot(1)"]))
}
