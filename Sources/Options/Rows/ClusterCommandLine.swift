/// `a2 cluster` on the command line.

extension Subcommand {
    public static let cluster = Subcommand(
        "cluster", "Found a cluster.", flags: SharedFlags.nodes + SharedFlags.credentials + [SharedFlags.json],
        verbs: [
            Subcommand(
                "init", "Found a new, empty cluster on a node that waits for its peers.",
                examples: [("a2 cluster init --node eu:6379", "start without the peers that are still missing")])
        ],
        description:
            "Nodes found their cluster by themselves once all of them run, so init is needed only while one is missing. "
            + "It is refused where a peer answers as a member. If a missing node has data, that data stays in the old "
            + "cluster and never merges with the new one.",
        manual: ManualNotes(environment: [SharedFlags.passwordVariable]))
}
