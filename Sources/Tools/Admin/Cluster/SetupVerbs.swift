/// `a2 cluster init --region` and `a2 cluster join`: write a node's files, start it, and wait until it is ready.
import A2Base
import A2DataTools
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2Storage
import A2ToolSupport

enum SetupVerbs {
    static func initialize(_ tool: Tool) throws -> Int32 {
        let foreign = SharedFlags.nodes + SharedFlags.credentials
        if let flag = foreign.first(where: { tool.has($0.name) }) {
            throw tool.arguments.usage("--region sets up a new node, and cannot be combined with --\(flag.name)")
        }
        // A node that has run alone may become the first member.
        let keepsData = tool.arguments.options.contains { $0.option == .dataDir } && !tool.has("from")
        var setup = try NodeSetup(tool, mayHaveData: keepsData)
        setup.fill(.name, setup.settings[.region])
        try NodeSetup.check(name: setup.settings.text(.name))
        let password = try tool.arguments.options.last { $0.option == .passwordFile }.map {
            try Files.firstLine(of: $0.value)
        }
        if password == "" { throw UsageError("--password-file: the first line must be a password") }
        if let backup = tool.value("from") { try restore(backup, &setup) }
        setup.fill(.peerAdmission, .text("invitation"))
        try setup.write(setup.newSecrets(password: password), addresses: addresses(tool, or: SocketAddress.outside))
        return try finish(setup, tool, next: "To add a node: a2 cluster add NAME")
    }

    static func join(_ tool: Tool) throws -> Int32 {
        let operands = tool.arguments.operands
        let token = try JoinToken(parsing: operands[1] == "-" ? readLine() ?? "" : operands[1])
        if let flag = tool.arguments.options.first(where: {
            [.name, .nodeID, .cluster, .passwordFile].contains($0.option)
        }) {
            throw tool.arguments.usage("\(flag.spelling) comes from the invitation")
        }
        var setup = try NodeSetup(tool, mayHaveData: false)
        let inviter = try Endpoint(uri: operands[0])
        let (bundle, ownAddress) = try redeem(token, for: setup.publicKey, at: inviter)
        for (name, text) in bundle.settings {
            guard let row = OptionTable.row(named: name), row.kind != .path, let value = try? row.parse(text) else {
                tool.warn("the cluster's setting \(name) is not valid in this version of a2, and was left out")
                continue
            }
            if [.name, .nodeID, .cluster].contains(row.option) {
                setup.set(row.option, value)
            } else {
                setup.fill(row.option, value)
            }
        }
        try setup.write(bundle.files, addresses: addresses(tool, or: ownAddress))
        return try finish(setup, tool, next: "To check the cluster: a2 status")
    }

    private static func addresses(_ tool: Tool, or found: String?) -> [String] {
        let given = tool.arguments.list("address")
        return given.isEmpty ? [found ?? "127.0.0.1"] : given
    }

    /// Exchanges the token for the cluster's files and settings. Also returns the address from which this machine has
    /// reached the cluster.
    private static func redeem(_ token: JoinToken, for key: PublicKey, at inviter: Endpoint) throws -> (
        JoinBundle, ownAddress: String?
    ) {
        var endpoint = Endpoint(host: inviter.host, port: inviter.port)
        endpoint.scheme = .encrypted
        endpoint.security = ClientSecurity.Settings(pinnedFingerprint: token.fingerprint)
        let connection = try Connection(endpoint, timeoutMilliseconds: 15_000, mayBeUnauthenticated: true)
        let reply = try connection.call("A2.REDEEM", token.secret, key.text, timeoutMilliseconds: 30_000)
        if let error = reply.errorText {
            throw ToolFailure(
                ExitStatus.authentication,
                "\(endpoint): \(error). If you have not used it, that node's log shows who has. 'a2 cluster add' or "
                    + "'replace' prints a new one")
        }
        let own = try? Endpoint(uri: Socket.localAddress(connection.descriptor)).host
        return (try JoinBundle(parsing: reply.text ?? ""), own)
    }

    /// Restores a backup into the new node's data directory. New timestamps and a new cluster id keep the copy from
    /// ever merging with the cluster that was backed up.
    private static func restore(_ backup: String, _ setup: inout NodeSetup) throws {
        guard !setup.settings.flag(.ephemeral) else { throw UsageError("--from and --ephemeral cannot be combined") }
        let directory = setup.settings.text(.dataDir)
        let id = max(setup.settings.integer(.nodeID), 1)
        let words = [
            "restore", "--quiet", "--as-new-writes", "--data-dir", directory, "--node-id", "\(id)", "--", backup,
        ]
        let restoring = Tool(try ParsedArguments(.snapshot, words))
        let clusterName = try SnapshotSurvey(SnapshotOpening.file(backup), restoring).header.clusterName
        guard setup.settings.source(of: .cluster) == .standard || setup.settings.text(.cluster) == clusterName else {
            throw UsageError("\(backup) is of cluster '\(clusterName)': leave --cluster out")
        }
        _ = try RestoreVerb.run(restoring)
        setup.set(.cluster, .text(clusterName))
    }

    // MARK: Starting

    private static func finish(_ setup: NodeSetup, _ tool: Tool, next: String) throws -> Int32 {
        let process =
            tool.has("no-start") ? nil : try setup.node.start(environment: BackgroundNode.plainEnvironment, tool)
        if process != nil, tool.verb == "init" {
            let mark = FoundingMark.path(besideConfiguration: setup.configurationPath)
            try Files.replace(mark, with: Array(FoundingMark.text.utf8))
        }
        let settings = setup.settings
        let address = Endpoint(
            host: try Endpoint(uri: settings.text(.advertise)).host, port: try setup.localEndpoint().port)
        let metrics = setup.metricsEndpoint.map { bound in
            let host = ["0.0.0.0", "::"].contains(bound.host) ? address.host : bound.host
            return "\(settings.flag(.httpTLS) ? "https" : "http")://\(Endpoint(host: host, port: bound.port))/metrics"
        }
        let facts =
            [
                ("clients", "rediss://\(address)"), ("password", setup.path("password")),
                ("cacert", setup.path("ca.crt")), ("metrics", metrics ?? "none"),
                ("peers", settings.text(.advertise)), ("configuration", setup.configurationPath),
                ("data", settings.flag(.ephemeral) ? "in memory only" : settings.text(.dataDir)),
            ]
            + (process == nil ? [] : [("log", setup.node.logPath)])
        if tool.isJSON {
            tool.printJSON { json in
                json.field("name", settings.text(.name))
                json.field("process", JSONValue.number(process.map { Int64($0) }))
                for (name, value) in facts { json.field(name, value) }
            }
            return ExitStatus.success
        }
        let state = process.map { "is ready, and runs in the background as process \($0)" } ?? "is set up"
        tool.print("Node \(settings.text(.name)) \(state).")
        tool.print(facts.map { ("  " + $0, $1) })
        if process != nil { tool.print("To manage it: a2 logs, a2 restart, a2 stop") }
        tool.print(process == nil ? "To start it: a2 serve --config \(setup.configurationPath)" : next)
        return ExitStatus.success
    }
}
