/// Addresses, credentials and queries for running nodes.
import A2Base
import A2OS
import A2Options
import A2RESP
import A2RESPClient

public enum NodeAccess {
    /// Resolves a node. A missing password comes from flags, variables or a file.
    public static func endpoint(_ text: String, _ arguments: ParsedArguments) throws -> Endpoint {
        var endpoint = try Endpoint(node: text)
        // Flags replace the login of a named connection. A password without --user does not if the command names two
        // servers, because it may be meant for the other one.
        let hasTwoServers = arguments.has("into") || arguments.operands.count > 1
        let hasPassword = ["password", "password-file", "askpass"].contains(where: arguments.has)
        if endpoint.name != nil, arguments.has("user") || hasPassword && !hasTwoServers {
            endpoint.user = arguments.value("user") ?? endpoint.user
            endpoint.password = nil
        }
        if let user = arguments.value("user"), endpoint.user == nil { endpoint.user = user }
        if endpoint.password == nil { endpoint.password = try password(arguments) }
        return endpoint
    }

    /// Whether an operand names a node rather than a file: redis://…, or else HOST:PORT or a name unless such
    /// a file exists.
    public static func isNode(_ text: String) -> Bool {
        if text.contains("://") { return true }
        guard text != "-", !text.contains("/"), Files.permissions(text) == nil else { return false }
        return Endpoint.isAddress(text) || (try? Endpoint(node: text))?.name != nil
    }

    private static func password(_ arguments: ParsedArguments) throws -> String? {
        if let password = arguments.value("password") { return password }
        if let path = arguments.value("password-file") { return try Files.firstLine(of: path) }
        if arguments.has("askpass") { return try PasswordPrompt.ask() }
        return Environment.all["REDISCLI_AUTH"]
    }

    /// A partition's state may be larger than any value.
    private static var replyBytesMax: Int { 1 << 40 }

    public static func connect(_ text: String, _ arguments: ParsedArguments) throws -> Connection {
        try connect(try endpoint(text, arguments), tool: arguments.subcommand.name)
    }

    public static func connect(_ endpoint: Endpoint, tool: String) throws -> Connection {
        try Connection(endpoint, protocolVersion: .preferThree, clientName: "a2-\(tool)", replyBytesMax: replyBytesMax)
    }

    public static func namesNode(_ arguments: ParsedArguments) -> Bool {
        ["node", "host", "port", "uri", "socket"].contains(where: arguments.has)
    }

    public static func onlyNode(_ arguments: ParsedArguments) throws -> String {
        let given = try nodes(arguments)
        guard given.count == 1 else { throw arguments.usage("\(arguments.invoked.path) takes one --node") }
        return given[0]
    }

    /// The nodes that the operands name, or else those of `nodes(_:)`. For a verb whose only operands are nodes.
    public static func operandOrNodes(_ arguments: ParsedArguments) throws -> [String] {
        if arguments.operands.isEmpty { return try nodes(arguments) }
        if namesNode(arguments) { throw UsageError("give the node either as an operand or with --node, not both") }
        return arguments.operands
    }

    /// The nodes named by --node, -u, -s or -h and -p, or else the default connection, or else the node on this machine.
    public static func nodes(_ arguments: ParsedArguments) throws -> [String] {
        let given = arguments.list("node") + arguments.values("uri") + arguments.values("socket").map { "unix://" + $0 }
        if arguments.has("host") || arguments.has("port") {
            guard given.isEmpty else { throw arguments.usage("give a node with --node or with -h and -p, not both") }
            let port = try arguments.integer("port", in: 1...65535).map { UInt16($0) }
            // An address needs no configuration, which may be missing or belong to another user.
            let saved = (try? NamedNodes.load()) ?? NamedNodes()
            return [try saved.endpoint(host: arguments.value("host"), port: port).label]
        }
        if !given.isEmpty { return given }
        let hasDefault = try NamedNodes.load().find(NamedNodes.defaultName) != nil
        return [hasDefault ? NamedNodes.defaultName : Endpoint().description]
    }
}

extension Connection {
    /// Throws on an error reply.
    public func ask(_ words: String..., timeoutMilliseconds: Int? = 30_000) throws -> ReplyValue {
        try ask(words.map { Array($0.utf8) }, timeoutMilliseconds: timeoutMilliseconds)
    }

    public func ask(_ words: [[UInt8]], timeoutMilliseconds: Int? = 30_000) throws -> ReplyValue {
        let reply = try call(words, timeoutMilliseconds: timeoutMilliseconds)
        if let error = reply.errorText {
            let status =
                error.hasPrefix("NOAUTH") || error.hasPrefix("WRONGPASS") || error.hasPrefix("NOPERM")
                ? ExitStatus.authentication : ExitStatus.negative
            let command = words.first.map { String(decoding: $0, as: UTF8.self) } ?? ""
            throw ToolFailure(status, "\(endpoint): \(command): \(error)")
        }
        return reply
    }

    public func info(_ section: String = "everything") throws -> InfoText {
        InfoText(try ask("INFO", section).text ?? "")
    }

    /// The other members, each once. Unlike `peers`, it throws if the node refuses to list them.
    public func askPeers() throws -> [PeerReading] {
        PeerReading.current(among: PeerReading.all(in: try ask(PeerReading.command))).filter(\.isPresent)
    }

    public func setting(_ name: String) throws -> String? { try ask("CONFIG", "GET", name)[name]?.text }
}

/// Prompts on the terminal, without echo.
enum PasswordPrompt {
    static func ask() throws(ToolFailure) -> String {
        guard let password = Terminal.askSecret("Password: ") else {
            throw .usage("--askpass needs a terminal: use --password-file instead")
        }
        return password
    }
}

extension ConfigurationFile {
    /// The file that `a2 serve` would read on this machine.
    public static func local() throws(SystemError) -> ConfigurationFile? {
        let paths = candidates(flag: nil, environment: Environment.all).paths
        guard let path = paths.first(where: { Files.permissions($0) != nil }) else { return nil }
        return ConfigurationFile(path: path, text: String(decoding: try Files.read(path), as: UTF8.self))
    }
}

extension Connection {
    /// Sends A2.FORWARD if the server is an a2 node that is set up for Redis Cluster clients. Such a node would
    /// otherwise redirect this connection, and list only its own keys.
    public func requestWholeKeyspace() throws {
        let info = InfoText(try call("INFO", timeoutMilliseconds: 30_000).text ?? "")
        guard info["a2_version"] != nil, info["cluster_enabled"] == "1" || info["a2_redirect"] == "1" else { return }
        _ = try ask("A2.FORWARD")
    }
}
