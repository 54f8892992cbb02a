/// The command line of `a2 console`. Short flags follow redis-cli.
import A2Options

extension Subcommand {
    public static let console = Subcommand(
        "console", "Run commands on one or more nodes, interactively or from a script.",
        operands: "[NODE] [COMMAND [ARGUMENT...]]",
        operandsMax: .max, flags: SharedFlags.connection + SharedFlags.nodes + consoleFlags + SharedFlags.output,
        stopsAtOperand: true,
        description: "Without a command, reads lines from standard input; on a terminal it offers completion, hints "
            + "and history. With a command, runs it and exits. Flags come before the command, but "
            + "a format such as --json may also follow one that cannot take it as an argument to write. NODE is a "
            + "URI, HOST:PORT, :PORT or a named connection. A line is a server command or a "
            + "console command (:help lists them), optionally after @NODE or @all. The console also works with "
            + "Redis, Valkey and their clusters, and follows MOVED and ASK to the nodes that CLUSTER NODES "
            + "lists.",
        examples: [
            ("a2 console", "connect to 127.0.0.1:6379"),
            ("a2 console -p 7000 SET greeting hello", "run one command"),
            ("a2 console -c :top", "show current problems and their causes; -c :help lists all views"),
            ("a2 console -c :memory -c :hot", "show memory use by prefix, and the hottest keys"),
            ("a2 console -c :lag -c :digest", "find nodes that are behind, and keys that differ"),
            ("a2 console --json HGETALL user:1", "print a reply as JSON"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (
                    1,
                    "The server replied with an error, --read-only blocked a command, or a view found a problem or "
                        + "could not reach every node. After a failed view, only further views are run."
                )
            ],
            environment: SharedFlags.connectionEnvironment + [
                ("A2_CONFIG", "The configuration file with [console.nodes]. The default is the same as for a2 serve."),
                ("A2_CONSOLE_HISTORY", "The history file. An empty value disables it."),
                ("A2_CONSOLE_RC", "The startup file."),
                ("EDITOR", "The editor for :edit and Ctrl-X Ctrl-E, unless VISUAL is set."),
                ("PAGER", "The pager for long replies. Without it, use :more."),
            ],
            files: [
                ("~/.a2console_history", "The command history. Lines that contain secrets are not saved."),
                ("~/.a2consolerc", "Commands to run at startup, such as 'set nohints'."),
                ("~/.editrc", "Key bindings; see editrc(5)."),
            ], seeAlso: ["redis-cli(1)"], sections: ConsoleCommand.manualSections))

    private static let consoleFlags: [CommandFlag] = [
        CommandFlag(
            "command", letter: "c", value: "COMMAND", isRepeatable: true, section: "Execution",
            "Run a line as if it were typed. May be repeated."
        ).withoutValue(advise: ConsoleCommand.clusterFlagAdvice),
        CommandFlag("db", letter: "n", value: "N", formerly: "database", section: "Connection", "Database to select."),
        CommandFlag("ipv4", letter: "4", section: "Connection", "Prefer IPv4 addresses."),
        CommandFlag("ipv6", letter: "6", section: "Connection", "Prefer IPv6 addresses."),
        CommandFlag(
            "timeout", letter: "t", value: "TIME", section: "Connection",
            "Connection timeout. Default: 5s."),
        CommandFlag("resp2", letter: "2", section: "Connection", "Use RESP2."),
        CommandFlag("resp3", letter: "3", section: "Connection", "Use RESP3. This is the default."),
        CommandFlag(
            "repeat", letter: "r", value: "N", section: "Execution", "Run the command N times, or indefinitely with -1."
        ),
        CommandFlag(
            "interval", letter: "i", value: "TIME", section: "Execution",
            "Delay between repetitions, or between reports of modes such as --stat."),
        CommandFlag(
            "eval", value: "FILE", section: "Execution",
            "Run the Lua script in FILE. The operands are its keys, a comma, and its arguments."),
        CommandFlag("stdin", letter: "x", section: "Execution", "Take the last argument from standard input."),
        CommandFlag(
            "tag", letter: "X", value: "TAG", section: "Execution",
            "Replace the argument TAG with standard input."),
        CommandFlag(
            "quoted-input", section: "Execution",
            "Interpret quotes and escapes in arguments and --pattern, so that \"\\x00\" is one byte."),
        CommandFlag(
            "fail", letter: "e", section: "Execution",
            "Exit at the first error, with a nonzero status. This is the default."),
        CommandFlag("no-fail", section: "Execution", "Continue after errors, and exit with status 0."),
        CommandFlag("read-only", section: "Execution", "Send only commands that are known to read."),
        CommandFlag(
            "yes", section: "Execution",
            "Do not confirm destructive commands or pasted lines."),
        CommandFlag("raw", section: "Output", "Print replies without quotes and numbering."),
        CommandFlag("no-raw", section: "Output", "Print replies as redis-cli does on a terminal, even to a file."),
        CommandFlag(
            "delimiter", letter: "d", value: "TEXT", section: "Output",
            "Separator between the elements of a raw reply. Default: newline."),
        CommandFlag(
            "reply-delimiter", letter: "D", value: "TEXT", section: "Output",
            "Terminator after each raw reply. Default: newline."),
        CommandFlag("csv", section: "Output", "Print replies as CSV."),
        CommandFlag("table", section: "Output", "Print replies as tables."),
        CommandFlag("stat", section: "Modes", "Print server statistics every second."),
        CommandFlag("latency", section: "Modes", "Measure the latency of PING until interrupted."),
        CommandFlag(
            "latency-history", section: "Modes", "Like --latency, with a new line every 15 seconds or every --interval."
        ),
        CommandFlag("memkeys", section: "Modes", "Find the keys of every type that take the most memory."),
        CommandFlag(
            "hotkeys", section: "Modes", "Find the most frequently used keys. Requires an LFU maxmemory-policy."),
        CommandFlag("bigkeys", section: "Modes", "Find the largest keys of every type."),
        CommandFlag(
            "scan", section: "Modes",
            "List all keys. On a master of a Redis Cluster, this mode, --bigkeys, --memkeys and --hotkeys "
                + "scan every shard."),
        CommandFlag(
            "pattern", value: "GLOB", section: "Modes", "With --scan and --bigkeys: only keys that match this pattern."),
        CommandFlag("count", value: "N", section: "Modes", "With --scan and --bigkeys: the COUNT of SCAN."),
        CommandFlag(
            "pipe", section: "Modes", "Send RESP or inline commands from standard input, and count the replies."),
    ]
}
