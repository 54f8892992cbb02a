/// `a2 cluster` on the command line.
import A2Console
import A2Options

extension Subcommand {
    public static let cluster = Subcommand(
        "cluster", "Set up a cluster, check it, upgrade it, and add, replace or remove nodes.",
        verbs: [
            clusterInit, clusterStatus, clusterAdd, clusterJoin, clusterReplace, clusterRemove, clusterConfig,
            clusterRotate, clusterUpgrade,
        ],
        description:
            "init sets up and starts the first node, with TLS, a password and a secret for its peers. add and "
            + "replace print the one command that does the same on another machine. See a2 help first-cluster.",
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.negative, "status found a problem, or a change was refused."),
                (ExitStatus.network, "The node that was asked does not answer."),
            ],
            environment: [
                SharedFlags.passwordVariable,
                ("A2_CONFIG", "The configuration file. init and join write the other files into its directory."),
            ],
            files: [
                (
                    "/etc/a2",
                    "For root: a2.toml, password, peer-secret, peer.key, peer.key.known, ca.crt, issuer.pem, "
                        + "node.crt and node.key. Other users "
                        + "have them in $XDG_CONFIG_HOME/a2, by default ~/.config/a2."
                ),
                (
                    "/var/lib/a2",
                    "For root: the data directory a2-data, and a2.log. Other users have them in $XDG_DATA_HOME/a2, "
                        + "by default ~/.local/share/a2."
                ),
            ],
            seeAlso: ["a2-guide-first-cluster(7)", "a2-guide-replace(7)", "a2-guide-upgrade(7)", "a2-replication(7)"],
            sections: [("Security of the join command", joinSecurity)]))

    private static let joinSecurity = [
        "The token consists of a random 128-bit secret and the SHA-256 fingerprint of the inviting node's "
            + "certificate. join connects to that node's client port with TLS, and sends the secret only if the "
            + "node presents exactly this certificate. The reply contains the cluster's password, its peer secret, "
            + "its settings, and an intermediate CA for the new node alone. The cluster lists the public key that join "
            + "has sent; the private key never leaves its machine.",
        "The inviting node keeps the invitation in memory only, and knows only a hash of the secret. It answers "
            + "once, and logs the address that asked. An invitation also ends when it expires, when the node "
            + "restarts, and when add or replace is run again there for the same name.",
        "Until it is used, a token gives full access to the cluster: pass it on as you would a password. If join "
            + "reports an unexpired token as used, read the inviting node's log, and replace the secrets if the "
            + "address is not yours. remove revokes a node's key, but does not change the secrets; see "
            + "a2 help security.",
    ]

    private static let setup = [
        CommandFlag(
            "address", value: "HOST", isRepeatable: true,
            "Name or IP address at which peers and clients reach this machine. Further ones are only added to the "
                + "certificate. Default: an address of this machine."),
        CommandFlag("no-start", "Only write the files, for a service manager to start the node."),
        CommandFlag("force", "Replace the configuration, secrets and certificates of an earlier node on this machine."),
        SharedFlags.json,
    ]

    private static let expires = CommandFlag("expires", value: "TIME", "Lifetime of the token. Default: 15m.")

    private static let clusterInit = Subcommand(
        "init", "Set up and start the first node of a new cluster.",
        flags: setup + [CommandFlag("from", value: "FILE", "Start with the data of this snapshot.")] + SharedFlags.nodes
            + SharedFlags.credentials.filter { $0.name != Option.passwordFile.name },
        takesOptions: true,
        description:
            "With --region, it creates the secrets, a CA, a certificate and a2.toml, and starts the node in the "
            + "background. --port is the TLS port for clients, and --password-file sets the password. Unless "
            + "--http is given, metrics and probes are served on port 9121, which moves with --port. Without "
            + "--region, it makes a running node that waits for its peers found a new, empty cluster. That fails "
            + "if a peer is already a member; the data of a missing node never merges with the new cluster.",
        examples: [
            ("a2 cluster init --region eu", "set up and start the first node"),
            ("a2 cluster init --region eu --from today.a2s", "restore a backup as a new cluster"),
            ("a2 cluster init --node localhost", "let a waiting node start without its missing peers"),
        ])

    private static let clusterStatus = Subcommand(
        "status", "The same as a2 status.", operands: status.operands, operandsMax: 1, flags: status.flags,
        examples: [("a2 cluster status", "ask whether all is well")])

    private static let clusterAdd = Subcommand(
        "add", "Print the command that sets up a new node.", operands: "NAME", operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag(
                "region", value: "REGION",
                "Region of the new node. Default: its name, or in a spread cluster the region of this node."),
            CommandFlag("zone", value: "ZONE", "Failure domain of the new node, for a spread cluster."), expires,
            SharedFlags.json, SharedFlags.quiet,
        ],
        description: "Run it on the machine of any member. All members have to be reachable.",
        examples: [("a2 cluster add us", "invite a node named us, in the region us")])

    private static let clusterJoin = Subcommand(
        "join", "Set up and start a node, with the command that add or replace has printed.",
        operands: "HOST:PORT TOKEN", operandsMin: 2, operandsMax: 2,
        flags: setup,
        takesOptions: true,
        description:
            "It fetches the cluster's secrets and settings, creates a certificate and a2.toml, starts the node in "
            + "the background, and waits until it has copied the data. --port is its TLS port. "
            + "With - as TOKEN, the token is read from "
            + "standard input, where other local users cannot see it.",
        examples: [("a2 cluster join 10.0.1.5:6379 TOKEN --data-dir /data/a2", "join with another data directory")])

    private static let clusterReplace = Subcommand(
        "replace", "Print the command that sets up the successor of a lost node.", operands: "NAME", operandsMin: 1,
        operandsMax: 1,
        flags: [
            expires, CommandFlag("force", "Replace the node although a strong keyspace has no quorum without it."),
            SharedFlags.json, SharedFlags.quiet,
        ],
        description:
            "Run it on the machine of another member. The new node gets the name, id and region of the old one, "
            + "and may have another address. It refuses while the old node answers clients or peers, "
            + "and if a strong keyspace needs its vote for a quorum.",
        examples: [("a2 cluster replace ap", "invite a new machine to take the place of ap")])

    private static let clusterRemove = Subcommand(
        "remove", "Remove a node from the cluster.", operands: "NAME", operandsMin: 1, operandsMax: 1,
        flags: [
            CommandFlag(
                "force",
                "Expel the node although another member is unreachable too, or it has the only copy of a partition."),
            CommandFlag("stopped", "The unreachable node is known to be stopped: release its quota shares at once."),
            CommandFlag(
                "keep-secrets", "Its machine is trusted: do not offer to rotate the secrets, and report no finding."),
        ] + SharedFlags.asking + SharedFlags.online + [SharedFlags.json],
        description:
            "A running node rejects further writes, hands its own over to the other members, leaves and is shut "
            + "down. In a spread cluster it first serves on until others have taken its partitions. A node that answers neither clients nor peers is expelled. A node that answers clients but "
            + "has no link to a peer is never expelled, because its writes would be lost. Finally, the node's key is "
            + "revoked.",
        examples: [("a2 cluster remove ap", "drain ap, or expel it if it is gone")])

    private static let clusterConfig = Subcommand(
        "config", "Show, set or compare the settings of all nodes.", operands: "ACTION [NAME [VALUE]]...",
        operandsMin: 1, operandsMax: .max, operandWords: ["get", "set", "unset", "diff"],
        flags: SharedFlags.online + [SharedFlags.json],
        description:
            "set stores options with the cluster's data, so they survive restarts and reach nodes that are down or "
            + "join later. They override each node's file, variables and flags until unset. CONFIG SET overrides "
            + "them on one node, until its restart or the next set. get shows the stored options, or the named ones "
            + "on every node. diff shows the options that differ between nodes or from the stored value, apart from "
            + "addresses, paths and secrets. Its exit status is 1 if there are any, or if a node does not answer.",
        examples: [
            ("a2 cluster config set maxmemory 8gb fsync always", "change two options on all nodes"),
            ("a2 cluster config diff", "find nodes whose settings have drifted"),
        ])

    private static let clusterRotate = Subcommand(
        "rotate", "Replace the password, the peer secret or the certificates.", operands: "SECRET", operandsMin: 1,
        operandsMax: 1, operandWords: ["password", "peer-secret", "certificates"],
        flags: [
            CommandFlag("overlap", value: "TIME", "How long the old secret or CA remains valid too. Default: 1d."),
            CommandFlag("output", letter: "o", value: "FILE", "Also write the new secret or ca.crt to this new file."),
            CommandFlag("force", "Replace certificates that a2 cluster has not issued. There is no overlap for them."),
        ] + SharedFlags.online + [SharedFlags.json],
        description:
            "SECRET is password, peer-secret or certificates. The new one is encrypted for the key of each member, "
            + "and replicated. Each node replaces its files without a restart; one that is down does so when it "
            + "returns. Open connections stay open. See a2 help security.",
        examples: [
            ("a2 cluster rotate password -o new-password", "give applications a day to change over"),
            ("a2 cluster rotate password --overlap 0", "reject the old password at once"),
        ])

    private static let clusterUpgrade = Subcommand(
        "upgrade", "Raise the format level, once every member runs the new release.",
        flags: [CommandFlag("check", "Only show the levels, and whether the level can be raised.")]
            + SharedFlags.asking + SharedFlags.online + [SharedFlags.json],
        description:
            "Nodes write the format level of their cluster, whatever their release, so an older release can return "
            + "until the level is raised. This raises it to the highest level that any member reads. It refuses "
            + "unless every member, also one that is down, has announced that level. See a2 help upgrade.",
        examples: [
            ("a2 cluster upgrade --check", "show which members still run an older release"),
            ("a2 cluster upgrade", "raise the level; there is no way back"),
        ])
}
