/// The command line of `a2 serve`. Its options are in OptionTable.

extension Subcommand {
    public static let serve = Subcommand(
        "serve", "Run a node.",
        flags: [
            CommandFlag("check-config", "Print the merged configuration with its sources and exit."),
            CommandFlag("json", "With --check-config: print JSON."),
            CommandFlag("generate-config", "Print a commented configuration file and exit."),
            CommandFlag(
                "format", words: ConfigurationFormat.allCases.map(\.rawValue),
                "With --generate-config: the format. Default: that of the file to which the output is redirected."),
            CommandFlag("generate-unit", "Print a systemd unit that runs a2 with the other given flags, and exit."),
        ],
        takesOptions: true,
        description: "Serves Redis clients on --port until it receives SIGTERM or SIGINT. Options can be set as flags, "
            + "as A2_ environment variables or in the configuration file. Flags override variables, and "
            + "variables override the file.",
        examples: [
            ("a2 serve --ephemeral", "serve on 127.0.0.1:6379, data in memory only"),
            ("a2 serve --bind '*' --password-file /etc/a2/password", "listen on all addresses and require a password"),
            ("A2_MAXMEMORY=1gb a2 serve --maxmemory-policy allkeys-lru", "run a cache of one gigabyte"),
            (
                "a2 serve --peer 127.0.0.1:16379,127.0.0.1:16380",
                "start the first of two local nodes, which waits for the second"
            ),
            (
                "a2 serve --port 6380 --peer-port 16380 --data-dir second --peer 127.0.0.1:16379,127.0.0.1:16380",
                "start the second node with the same peer list"
            ),
            ("a2 serve --check-config", "show the effective configuration and the source of each value"),
            ("a2 serve /etc/redis/redis.conf --check-config", "show what a2 makes of a Redis configuration"),
            ("a2 serve --generate-unit > /etc/systemd/system/a2.service", "install a systemd service"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.success, "The node was shut down cleanly."),
                (ExitStatus.negative, "The data directory cannot be read or written."),
                (ExitStatus.network, "The node cannot listen on an address."),
            ],
            environment: [
                (
                    "A2_...",
                    "Each option has a variable, such as A2_MAXMEMORY_POLICY. Separate list items with commas or "
                        + "spaces. An unknown A2_ variable is reported and ignored."
                ),
                ("NOTIFY_SOCKET, WATCHDOG_USEC", "Set by systemd, for readiness and watchdog notifications."),
                ("JOURNAL_STREAM", "Set by systemd if the log goes to the journal, which adds its own timestamps."),
            ],
            files: [
                ("$XDG_CONFIG_HOME/a2/a2.toml", "The configuration file, unless --config or A2_CONFIG names another."),
                ("/etc/a2/a2.toml", "Used if the file above does not exist."),
            ],
            seeAlso: [
                "a2.toml(5)", "a2-commands(7)", "a2-durability(7)", "a2-grpc(7)", "a2-replication(7)",
                "a2-switching(7)", "systemd.service(5)",
            ], sections: redisSections))
}

private let redisSections: [(heading: String, paragraphs: [String])] = [
    (
        "REDIS CONFIGURATION",
        [
            "A file whose name ends in .conf is read in the syntax of redis.conf, with include. Name it with --config "
                + "or as the first argument. Directives also work as flags, such as --appendonly yes, and in CONFIG "
                + "SET. CONFIG REWRITE keeps the syntax. The file may contain the options of a2 too.",
            "Each directive is in one of three classes. It is mapped to an option; or it has no effect, and one log "
                + "line names it; or the node refuses to start, because ignoring it would be unsafe. Refused are "
                + "rename-command, loadmodule, min-replicas-to-write above 0, databases above 16, and a few others. "
                + "The node stays in the foreground whatever daemonize says.",
            "The data directory is a2-data inside dir, where relative paths begin too. Without bind the node listens "
                + "on all addresses, as Redis does. The node keeps a write-ahead log unless save is empty and "
                + "appendonly is not yes, which means --ephemeral. User directives make the ACL users local to the "
                + "node, as aclfile does; changes to them last until it restarts.",
            "If the data directory is new and dir has Redis' dump, the node imports the dump before it serves, and "
                + "leaves the file as it is. It refuses to start if the import is incomplete, if it has peers or no "
                + "disk, or if Redis has left an append-only file.",
        ]
    ),
    (
        "SENTINEL",
        [
            "With --sentinel-port, a node answers the clients of Redis Sentinel. Set it on every node, and give "
                + "clients the Sentinel ports of their region and the name from --sentinel-name. No Sentinel process "
                + "is needed. The port has its own password, and gives no access to data.",
            "All nodes of a region name the same node: the one that has been ready longest. If the region has no "
                + "ready node, they name one of another region. A node is given up when its links close or after "
                + "three seconds of silence, so clients need a socket timeout. A node that restarts, or returns from "
                + "the smaller side of a network partition, takes no clients back. A node that is no longer named "
                + "closes its clients' connections, and subscribers get +switch-master.",
            "Locks therefore hold within a region while its nodes reach each other. During a network partition each "
                + "side names a node: their writes merge later, and two clients can hold the same lock.",
        ]
    ),
]
