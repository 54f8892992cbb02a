/// `a2 stop`, `a2 restart` and `a2 logs` on the command line.
import A2Options

extension Subcommand {
    private static let nodeConfiguration = CommandFlag(
        "config", value: "FILE", "Configuration file of the node. Default: the one that a2 serve would read.")

    private static let whichNode =
        "The node is the one that this machine's a2.toml describes, as after a2 cluster init or join. If systemd runs "
        + "it, or has the unit a2 enabled, the command goes through "

    private static let serviceNotes = ManualNotes(
        exitStatuses: [(ExitStatus.negative, "There is no such node, or it could not be stopped or started.")],
        environment: [("A2_CONFIG", "The configuration file, unless --config is given.")],
        seeAlso: ["a2-guide-first-cluster(7)", "a2-guide-upgrade(7)", "systemctl(1)"])

    public static let stop = Subcommand(
        "stop", "Stop the node of this machine.", flags: [nodeConfiguration],
        description: "Shuts the node down cleanly, and waits until its process has ended. It stays a member of its "
            + "cluster, and a2 restart starts it again. " + whichNode + "systemctl.",
        examples: [("a2 stop", "stop the node that a2 cluster init has started")], manual: serviceNotes)

    public static let restart = Subcommand(
        "restart", "Restart the node of this machine, or start it.", flags: [nodeConfiguration],
        description: "Checks the configuration, stops the node if it runs, starts it in the background with this "
            + "binary, and waits until it is ready. Before you restart the next node, run a2 status --wait. "
            + whichNode + "systemctl.",
        examples: [("a2 restart && a2 status --wait 5m", "take one step of a rolling restart")], manual: serviceNotes)

    public static let logs = Subcommand(
        "logs", "Print the log messages of the node of this machine.",
        flags: [
            CommandFlag("lines", letter: "n", value: "N", "Print the last N lines. Default: 50."),
            CommandFlag("follow", letter: "f", "Keep printing new lines until interrupted."), nodeConfiguration,
        ],
        description: "Prints the end of the node's log file, also while the node is down. " + whichNode
            + "journalctl. For the recent messages of all nodes, run a2 console :events.",
        examples: [("a2 logs -f", "watch the log"), ("a2 logs -n 1000 | grep warning", "find recent warnings")],
        manual: serviceNotes)
}
