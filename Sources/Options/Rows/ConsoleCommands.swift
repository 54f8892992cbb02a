/// The console's own commands, `:top` and the like, in one table: its help, completion and manual are made of it.
///
/// To add one: a row here, and what it does in Console, which fails to start without.

public struct ConsoleCommand: Sendable {
    public let name: String
    public let arguments: String
    public let summary: String

    public var usage: String { ":" + name + (arguments.isEmpty ? "" : " " + arguments) }

    private init(_ name: String, _ arguments: String, _ summary: String) {
        self.name = name
        self.arguments = arguments
        self.summary = summary
    }

    private init(_ name: String, _ summary: String) { self.init(name, "", summary) }

    /// For a user who writes -c as for redis-cli.
    public static let clusterFlagAdvice = "a cluster needs no -c here, MOVED and ASK are always followed"

    /// Of the console itself.
    public static let own: [ConsoleCommand] = [
        ConsoleCommand("help", "[COMMAND | @GROUP | :COMMAND]", "Shows help."),
        ConsoleCommand(
            "set", "[OPTION ...]",
            "Shows or changes how the console behaves: hints, menu, keys, pager, status, timing, color, readonly, ask, or one of "
                + "the formats pretty, typed (as redis-cli), raw, json, csv, table; 'no' in front of one of the former switches it off."
        ),
        ConsoleCommand(
            "connect", "NODE | HOST PORT | URI",
            "Connects to another server; where that fails, the current connection stays."),
        ConsoleCommand(
            "node", "NODE", "The same: a node by its name in the views or in [console.nodes], its id or its address."),
        ConsoleCommand(
            "function", "edit LIBRARY | load FILE ...",
            "Opens a library of functions in $EDITOR, shows what changed and loads it; or loads libraries from files."),
        ConsoleCommand(
            "show", "KEY [--json]",
            "Shows a key of every type with its size and time to live; of a collection up to 1000 elements."),
        ConsoleCommand(
            "edit", "KEY",
            "Opens a string, hash, list, set or sorted set in $EDITOR and writes it under WATCH. The key keeps its time "
                + "to live. Where it has changed meanwhile, asks whether to merge, overwrite or drop."),
        ConsoleCommand("more", "[all]", "Shows the next screen of a long reply, or all that is left of it."),
        ConsoleCommand(
            "watch", "TIME [N] COMMAND",
            "Runs a command or a view every TIME, until Ctrl-C or N times, and marks what has changed."),
        ConsoleCommand("named", "Lists the nodes that have a name."),
        ConsoleCommand("timing", "Switches the time of every reply on or off."),
        ConsoleCommand("history", "[N]", "Shows the last lines of the history."),
        ConsoleCommand("quit", "Ends the console."),
    ]

    /// Views of the cluster: the node that is asked tells of the others. All take --json and --timeout.
    public static let views: [ConsoleCommand] = [
        ConsoleCommand(
            "top", "[--interval TIME]",
            "Shows all nodes at once, live: what is wrong, since when and why, then rates, lag and events. The keys 1 to "
                + "7 choose a pane, r repairs, w saves the screen, ? lists the others. In a script it prints once."),
        ConsoleCommand("nodes", "Lists the nodes with their state, keys, load and memory."),
        ConsoleCommand(
            "lag", "[--watch TIME]", "Shows how far each node is behind each other, in time and frames."),
        ConsoleCommand(
            "digest", "[--partitions] [--all]",
            "Compares what the nodes show, down to the keys that differ. Of Redis and Valkey it reads every key: "
                + "name the primary and each replica with --node."),
        ConsoleCommand("diff", "KEY", "Shows a key as the nodes have it, side by side."),
        ConsoleCommand(
            "meta", "KEY [--all]", "Shows what is remembered of a key: stamps, parts by replica, deadline, size."),
        ConsoleCommand("map", "[--dot]", "Shows the links between the nodes, a line for each direction."),
        ConsoleCommand(
            "probe", "[--from NODE] [--limit TIME]",
            "Writes a marker on each node and measures when the others show it."),
        ConsoleCommand(
            "versions", "Shows the vector clocks: the latest write of each replica that each node has applied."),
        ConsoleCommand("past", "[--since TIME]", "Shows the last hour of each node: rates, lag, memory, clients."),
        ConsoleCommand("events", "[--since TIME] [--all]", "Shows the notices and slow commands of all nodes by time."),
        ConsoleCommand(
            "slow", "[--since TIME] [--all]", "Shows the slow logs of all nodes, the slowest command first."),
        ConsoleCommand(
            "clients", "[--by memory|rate|idle] [--blocked] [--all]",
            "Shows the clients of all nodes, and what the blocked ones wait for. In :top, k closes a connection."),
        ConsoleCommand(
            "memory", "[--limit TIME] [--all]",
            "Shows what fills the database, by prefix: a guess at once, refined until every key is measured, TIME is over "
                + "or Ctrl-C is pressed. Of a Redis Cluster it adds up all shards."),
        ConsoleCommand(
            "hot", "[--monitor TIME] [--all]",
            "Shows the keys used most in the last seconds. Redis and Valkey do not keep them: --monitor listens to "
                + "MONITOR for TIME, which can halve their throughput meanwhile."),
        ConsoleCommand(
            "groups", "KEY",
            "Shows the consumer groups of a stream: what is pending with which consumer, as each node knows it."),
        ConsoleCommand(
            "quota", "KEY", "Shows what each node holds of a quota, and how much of that is free or resting."),
    ]

    public static func named(_ name: String) -> ConsoleCommand {
        guard let row = (own + views).first(where: { $0.name == name }) else {
            preconditionFailure("no row for :\(name)")
        }
        return row
    }

    /// For the manual and `:help lines`.
    public static let lineNotes: [String] = [
        "A line is a command of the server, or one of these:",
        "help COMMAND or help @GROUP shows what a command does; connect HOST PORT goes elsewhere; clear and "
            + "quit do what they say.",
        "N COMMAND runs a command N times. COMMAND | SHELL sends the reply, or a view, through a shell command.",
        "VIEW > FILE saves a view, VIEW >> FILE appends it. A view is JSON where it goes to jq or to a file named .json.",
        "A line goes on while a quote is open. Ctrl-X Ctrl-E opens it in the editor. Grey text behind the cursor "
            + "is the syntax, or a line of the history, which the right arrow takes.",
        "The down arrow enters the menu below the line. Return or Tab takes the chosen word.",
        "The prompt has the colour of its node: in [console.nodes] write prod = { uri = \"10.0.0.1\", color = "
            + "\"red\" }. There are red, green, yellow, blue, magenta and cyan.",
        "@NODE COMMAND runs it on another node: its name in the views or in [console.nodes], its id or its "
            + "address. @all COMMAND runs it on every node that the views show.",
        "Tab completes commands, their words and keys; Ctrl-R searches the history, Ctrl-C drops the line or "
            + "ends what runs. What is pasted waits: one line for Return, several for an answer.",
    ]

    /// For the manual.
    static var manualSections: [(heading: String, paragraphs: [String])] {
        func lines(_ rows: [ConsoleCommand]) -> [String] { rows.map { $0.usage + ": " + $0.summary } }
        return [
            ("Lines", lineNotes),
            ("Commands of the console", lines(own)),
            (
                "Views of the cluster",
                [
                    "One node is enough: the others are learned from it. With --json each prints a document. A script "
                        + "that asks with -c ends with 0 when all is well, 1 when something is diverged, down or "
                        + "missing, 3 when no node answers."
                ] + lines(views)
            ),
        ]
    }
}
