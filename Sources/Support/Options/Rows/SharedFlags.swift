/// Flags shared by several tools, so that their names and help texts agree.

public enum SharedFlags {
    /// Server address and credentials, named as in Redis' tools.
    public static let connection: [CommandFlag] = address + login + encryption(keyAliases: ["key"])

    /// The flags of `connection` and --node, for every tool that works on a running cluster.
    public static let online = nodes + address + credentials

    public static let address = [
        CommandFlag(
            "host", letter: "h", value: "HOST", section: "Connection",
            "Host name or address of the server. Default: 127.0.0.1."),
        CommandFlag(
            "port", letter: "p", value: "PORT", section: "Connection", "TCP port of the server. Default: 6379."),
        CommandFlag(
            "socket", letter: "s", value: "FILE", section: "Connection",
            "Unix socket of the server, instead of host and port."),
        CommandFlag(
            "uri", letter: "u", value: "URI", section: "Connection",
            "Server and credentials as redis://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE]."),
    ]

    /// Credentials, for tools whose --key is a database key.
    public static let credentials = login + encryption()

    private static let login: [CommandFlag] = [
        CommandFlag("user", value: "NAME", section: "Connection", "User to authenticate as. Default: default."),
        CommandFlag(
            "password", letter: "a", value: "PASSWORD", aliases: ["pass"], section: "Connection",
            "Password. Other local users can see it in the process list, so prefer --askpass, --password-file "
                + "or REDISCLI_AUTH."),
        CommandFlag("askpass", section: "Connection", "Ask for the password on the terminal."),
        CommandFlag(
            "password-file", value: "FILE", section: "Connection", "File whose first line is the password."),
    ]

    /// The TLS flags. Each of them implies the first, --tls.
    public static func encryption(keyAliases: [String] = []) -> [CommandFlag] {
        [
            CommandFlag(
                "tls", section: "TLS",
                "Use TLS for every server. The other TLS flags imply it, except for a redis:// URI that is given "
                    + "together with a rediss:// one."
            ),
            CommandFlag(
                "sni", value: "NAME", section: "TLS",
                "Server name to verify the certificate against. Default: the host."
            ),
            CommandFlag(
                "cacert", value: "FILE", section: "TLS",
                "CA certificate to verify the server against. Default: the system's CAs."),
            CommandFlag("cacertdir", value: "DIR", section: "TLS", "Directory of CA certificates."),
            CommandFlag("cert", value: "FILE", section: "TLS", "Client certificate."),
            CommandFlag(
                "cert-key", value: "FILE", aliases: keyAliases, section: "TLS", "Private key of the client certificate."
            ),
            CommandFlag("insecure", section: "TLS", "Do not verify the server's certificate."),
        ]
    }

    /// For commands that address several nodes.
    public static let nodes: [CommandFlag] = [
        CommandFlag(
            "node", value: "NODE", isRepeatable: true, section: "Connection",
            "Node to connect to: a name, HOST:PORT, :PORT or a URI; see a2 help connections. May be repeated.")
    ]

    public static let json = CommandFlag("json", section: "Output", "Print JSON.")

    public static let quiet = CommandFlag("quiet", letter: "q", section: "Output", "Print results only.")

    /// The flags of tools that color what they print.
    public static let output: [CommandFlag] = [
        json,
        CommandFlag(
            "color", words: ["auto", "always", "never"], section: "Output",
            "When to use color. With auto, only on a terminal and without NO_COLOR. Default: auto."),
        quiet,
    ]

    /// Confirmation flags for destructive commands.
    public static let asking: [CommandFlag] = [
        CommandFlag("yes", section: "Confirmation", "Answer yes to every prompt."),
        CommandFlag("no-input", section: "Confirmation", "Never prompt; fail if an action needs confirmation."),
    ]

    public static let passwordVariable = (name: "REDISCLI_AUTH", meaning: "The password, unless a flag sets one.")

    /// Variables that every tool with a connection and colors reads.
    public static let connectionEnvironment: [(name: String, meaning: String)] = [
        passwordVariable,
        ("NO_COLOR", "If not empty, disables color except with --color=always."),
    ]
}
