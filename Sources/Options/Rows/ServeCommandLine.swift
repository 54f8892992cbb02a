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
            ("a2 serve --generate-unit > /etc/systemd/system/a2.service", "install a systemd service"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (ExitStatus.success, "The node was shut down cleanly."),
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
            ]))
}
