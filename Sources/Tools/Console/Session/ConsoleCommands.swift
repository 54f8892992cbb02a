/// The table of console commands such as `:top`, which drives their help, completion and manual.
///
/// To add one, add a row here, and its implementation to `ColonCommand.all` or `ViewCommand.all`. An implementation
/// without a row crashes the console.

public struct ConsoleCommand: Sendable {
    public let name: String
    public let arguments: String
    public let summary: String

    public var usage: String { ":" + name + (arguments.isEmpty ? "" : " " + arguments) }

    init(_ name: String, _ arguments: String, _ summary: String) {
        self.name = name
        self.arguments = arguments
        self.summary = summary
    }

    private init(_ name: String, _ summary: String) { self.init(name, "", summary) }

    /// The advice for a user who passes -c to mean cluster mode, as in redis-cli.
    public static let clusterFlagAdvice = "a cluster needs no -c here, MOVED and ASK are always followed"

    /// Commands that control the console.
    public static let own: [ConsoleCommand] = [
        ConsoleCommand("help", "[COMMAND | @GROUP | :COMMAND]", "Shows help."),
        ConsoleCommand(
            "set", "[OPTION ...]",
            "Shows or changes console settings: hints, menu, keys, pager, status, timing, color, readonly and "
                + "ask; the prefix 'no' turns one off. Also selects the output format: pretty, typed (like "
                + "redis-cli), raw, json, csv or table."
        ),
        ConsoleCommand(
            "connect", "[NODE | HOST PORT | URI]",
            "Connects to another server, or to a node by its id or name. If that fails, the current connection stays "
                + "open. Alone, it lists the named connections."),
        ConsoleCommand(
            "function", "edit LIBRARY | load FILE ...",
            "Edits a function library in $EDITOR, shows the changes and loads it; or loads libraries from files."),
        ConsoleCommand(
            "show", "KEY [--nodes | --meta [--all]] [--json]",
            "Shows a key of any type with its size and TTL, and up to 1000 elements. --nodes shows its value on each "
                + "node, side by side. --meta shows its CRDT metadata: timestamps and each replica's contribution."),
        ConsoleCommand(
            "edit", "KEY",
            "Edits a string, hash, list, set or sorted set in $EDITOR and writes it back under WATCH, keeping "
                + "its TTL. If the key has changed in the meantime, asks whether to merge, overwrite or drop the "
                + "edit."),
        ConsoleCommand("more", "[all]", "Shows the next screen of a long reply, or the whole rest."),
        ConsoleCommand(
            "watch", "TIME [N] COMMAND",
            "Repeats a command or view every TIME, N times or until Ctrl-C, and highlights changes."),
        ConsoleCommand("history", "[N]", "Shows the last lines of the history."),
        ConsoleCommand("quit", "Exits the console."),
    ]

    /// Cluster views. The other nodes are discovered from the connected one. All take --json and --timeout.
    public static let views: [ConsoleCommand] = [
        ConsoleCommand(
            "top", "[--interval TIME]",
            "Shows a live overview of all nodes: problems with their cause and the next step, rates, latency, errors, lag, "
                + "memory, disk space and recent incidents. "
                + "Press 1 to 9 to select a pane, : for a command, r to repair, w to save the screen and ? for help. In a script it "
                + "prints once."),
        ConsoleCommand("status", "[--wait TIME]", "Lists the nodes, and each finding with its next step."),
        ConsoleCommand(
            "keys", "[PATTERN]",
            "Browses the matching keys as a tree by prefix, with type, size, TTL and value. It edits, expires, deletes and "
                + "exports them; ? lists its keys. In a script it prints the first 500."),
        ConsoleCommand(
            "lag", "[--versions | --probe [--from NODE] [--limit TIME]]",
            "Shows who is behind, and the lag of each link; for Redis and Valkey, that of each replica. --versions shows "
                + "the latest write of each replica that each node has applied. --probe writes a marker on each node, and "
                + "measures when the others see it."),
        ConsoleCommand(
            "digest", "[--partitions] [--all]",
            "Compares the data of the nodes and lists the keys that differ. It first shows what anti-entropy has "
                + "found, and how long ago. The comparison reads all data, takes as long as that needs, and ends on "
                + "the nodes too when you press Ctrl-C. On Redis and Valkey it fetches every key; name the primary and each replica with --node."
        ),
        ConsoleCommand("past", "[--since TIME]", "Shows the last hour of each node: rates, lag, memory, clients."),
        ConsoleCommand(
            "events", "[--audit] [--since TIME] [--all]",
            "Shows the log messages and slow commands of all nodes in time order; with --audit, the administrative and "
                + "destructive commands and the failed logins."),
        ConsoleCommand(
            "slow", "[--since TIME] [--all]", "Shows the slow logs of all nodes, the slowest command first."),
        ConsoleCommand(
            "clients", "[--by memory|rate|idle] [--blocked] [--all]",
            "Shows the clients of all nodes, and what the blocked ones wait for. In :top, k closes a connection."),
        ConsoleCommand(
            "memory", "[--limit TIME] [--all]",
            "Shows memory use by key prefix. It starts with an estimate and refines it until all keys are "
                + "measured, TIME has passed or you press Ctrl-C. On a Redis Cluster it adds up all shards."),
        ConsoleCommand(
            "hot", "[--monitor TIME] [--all]",
            "Shows the most used keys of the last seconds. For Redis and Valkey, --monitor samples MONITOR "
                + "for TIME, which can halve their throughput."),
        ConsoleCommand(
            "conflicts",
            "Shows the locks granted twice, jobs taken twice, lost updates and overwritten values by key prefix, with "
                + "examples and the command that prevents them."),
        ConsoleCommand(
            "queues", "[--all]",
            "Shows the lists, sorted sets and consumer groups that serve as queues: their depth, the jobs that enter "
                + "and leave in a second, the age of the oldest, the consumers, and the time until each is empty. It "
                + "knows the keys of Sidekiq, Celery and RQ, and looks for others among the first 100,000 keys, or with "
                + "--all among all. A figure that the server cannot tell stays blank."),
        ConsoleCommand(
            "groups", "KEY",
            "Shows the consumer groups of a stream, and each consumer's pending entries on each node."),
        ConsoleCommand(
            "placement",
            "Shows the partitions that are short of copies, the nodes by zone with their partitions and memory, and "
                + "what the moves wait for."),
        ConsoleCommand(
            "keyspaces", "Shows each strong keyspace's owner, voters and lag, and the failures that it can survive."),
        ConsoleCommand(
            "quota", "KEY", "Shows each node's share of a quota, and how much of it is available or spent (resting)."),
    ]

    public static func named(_ name: String) -> ConsoleCommand {
        guard let row = (own + views).first(where: { $0.name == name }) else {
            preconditionFailure("no row for :\(name)")
        }
        return row
    }

    /// For the manual and `:help lines`.
    public static let lineNotes: [String] = [
        "A line is a server command, or has one of these forms:",
        "help COMMAND and help @GROUP describe commands. connect HOST PORT switches to another server. "
            + "clear clears the screen, and quit exits.",
        "N COMMAND runs a command N times. COMMAND | SHELL pipes the reply or view to a shell command.",
        "VIEW > FILE saves a view, and VIEW >> FILE appends it. A view is printed as JSON if it goes to "
            + "jq or to a .json file. Both | and > work only at the terminal and with -c. In piped input or a file, such a "
            + "line is refused.",
        "A line continues while a quote is open. Ctrl-X Ctrl-E opens it in the editor. Grey text after "
            + "the cursor shows the syntax, or a suggestion from the history that the right arrow accepts.",
        "The down arrow enters the completion menu. Return or Tab accepts the selected word.",
        "To give a node's prompt a color, write prod = { uri = \"10.0.0.1\", color = \"red\" } in "
            + "[console.nodes]. The colors are red, green, yellow, blue, magenta and cyan.",
        "@NODE COMMAND runs a command on another node, given by its id, its address, or its name in the "
            + "views or in [console.nodes]. @all COMMAND runs it on every node that the views show.",
        "Tab completes commands, options, keys, hash fields and settings. Ctrl-R searches the history. Ctrl-C discards the line "
            + "or interrupts the running command. A pasted line waits for Return, and several pasted lines need "
            + "confirmation.",
    ]

    /// For the manual.
    static var manualSections: [(heading: String, paragraphs: [String])] {
        func lines(_ rows: [ConsoleCommand]) -> [String] { rows.map { $0.usage + ": " + $0.summary } }
        return [
            ("Lines", lineNotes),
            ("Console commands", lines(own)),
            (
                "Cluster views",
                [
                    "Connect to one node; the views discover the others. With --json a view prints a JSON document. "
                        + "With -c the exit status is 0 if the cluster is healthy, 1 if something is diverged, down or "
                        + "missing, and 3 if no node answers. A node whose client port cannot be reached is asked "
                        + "through one of its peers, with A2.RELAY. That needs the ACL category @admin, and covers "
                        + "all views except :keys, :memory and the writes of :lag --probe."
                ] + lines(views)
            ),
            (
                "Key browser",
                [
                    ":keys works with a2, Redis, Valkey and their clusters. It loads 5000 keys at a time with SCAN, and "
                        + "reads the first 256 KB of a string or about 200 elements of a collection. It decodes JSON, "
                        + "gzip and MessagePack.",
                    "A change applies to the marked keys, or else to the selected row. Of a prefix, only the loaded "
                        + "keys count. An export is a file of commands in the current directory, which only its owner "
                        + "can read. Values are read in parts, so a key that clients are writing may be inconsistent in "
                        + "it. Streams and other types without such reads are exported whole, with DUMP.",
                    "Before it deletes keys or changes their TTL, the browser asks, exports them, and prints the "
                        + "command that imports the file. That replaces the keys, including whatever was written since.",
                ]
            ),
        ]
    }
}
