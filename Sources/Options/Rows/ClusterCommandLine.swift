/// `a2 cluster` on the command line.

extension Subcommand {
    public static let cluster = Subcommand(
        "cluster", "Initialize a cluster.", flags: SharedFlags.nodes + SharedFlags.credentials + [SharedFlags.json],
        verbs: [
            Subcommand(
                "init", "Create a new, empty cluster on a node that is waiting for its peers.",
                examples: [("a2 cluster init --node eu:6379", "start without the peers that are still missing")])
        ],
        description:
            "Nodes form a cluster automatically once all of them are running. Use init only to start without "
            + "a missing node. It fails if a peer is already a member of a cluster. If the missing node has "
            + "data, that data stays in the old cluster and never merges with the new one.",
        manual: ManualNotes(environment: [SharedFlags.passwordVariable]))
}
