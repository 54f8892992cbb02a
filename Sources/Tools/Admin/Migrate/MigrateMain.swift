/// `a2 migrate`: check, copy, forward, verify, switch. The nodes do the work, so the tool may end at any step and
/// continues when it is run again.
import A2Base
import A2Commands
import A2DataTools
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

public enum MigrateMain {
    public static func run(_ arguments: ParsedArguments) -> Int32 {
        Tool.run(arguments) { tool in
            var tool = tool
            tool.printsTextAsError = tool.isJSON
            tool.printsText = !tool.isQuiet
            return try MigrationRun(tool).run()
        }
    }

    /// `import-rdb --follow`: a read-only copy, as with REPLICAOF.
    static func follow(_ tool: Tool) throws -> Int32 {
        let partial = [
            "output", "key", "counter-keys", "keep-existing", "skip-unsupported", "node-id", "cluster", "check",
        ]
        if let flag = partial.first(where: tool.has) {
            throw UsageError("--follow makes the cluster an exact copy, so it cannot be combined with --\(flag)")
        }
        guard NodeAccess.isNode(try tool.operand(0, "URI")) else {
            throw UsageError("--follow needs a running server, as HOST:PORT or a URI")
        }
        try MigrationRun(tool).followAsReplica()
        tool.note("all nodes reject writes until a2 migrate takes over, or until REPLICAOF NO ONE")
        return ExitStatus.success
    }
}

private struct MigrationRun {
    private let tool: Tool
    private let source: MigrationSource
    private let target: MigrationTarget
    private let pause: Duration?

    private static let poolsShownMax = 50
    private static let restorationMillisecondsMax: Int64 = 125_000

    init(_ tool: Tool) throws {
        let actions = ["check", "cancel", "back"].filter(tool.has)
        guard actions.count <= 1 else { throw UsageError("give only one of --check, --cancel and --back") }
        guard tool.has("back") || !tool.has("accept-losses") else { throw UsageError("--accept-losses needs --back") }
        _ = try StrongChoice(tool.arguments.values("strong"))
        pause = try tool.arguments.duration("pause", in: .milliseconds(1) ... .seconds(3600))
        self.tool = tool
        source = try MigrationSource(tool)
        target = try MigrationTarget(tool)
    }

    private func step(_ number: Int, _ text: String) { tool.print("[\(number)/5] \(text)") }

    func run() throws -> Int32 {
        if tool.has("check") {
            var obstacles = try MigrationCheck(try source.connect(tool), into: target, tool).obstacles
            if try target.status()["source"].isEmpty, !tool.has("force"),
                let keys = try target.existingKeys(in: source.order.databases)
            {
                tool.show(obstacle: keys)
                obstacles.append(keys)
            }
            if tool.isJSON { tool.printJSON(document: ["obstacles": .list(obstacles.map { .text($0) })]) }
            return obstacles.isEmpty ? ExitStatus.success : ExitStatus.negative
        }
        try proceed()
        if tool.isJSON { try printState() }
        return ExitStatus.success
    }

    private func printState() throws {
        let status = try target.status()
        let isSwitched = status.list("switched").contains(source.order.subject)
        tool.printJSON(document: [
            "source": .text(source.order.address),
            "state": .text(status.phase?.rawValue ?? (isSwitched ? "switched" : "none")),
            "forwarded-connections": .number(try target.forwardingClientCount()),
            "pause-ms": .number(status.number("pause-ms")),
            "warnings": .list(status.list("warnings").map { .text($0) }),
        ])
    }

    private func proceed() throws {
        var status = try target.status()
        if status.phase != nil { try joinRunningMigration(status) }
        if tool.has("cancel") { return try cancel(status) }
        status = try target.wait("an earlier switch") { !$0.isChanging }
        if tool.has("back") {
            try goBack(status)
        } else if status.phase == nil, status.list("switched").contains(source.order.subject), !tool.has("force") {
            try forgetLogin()
            tool.print("switched already: the cluster has the data of \(source.order.address)")
        } else {
            try migration(status)
        }
    }

    private func joinRunningMigration(_ status: MigrationStatus) throws {
        guard status.subject == source.order.subject || tool.has("force") && !tool.has("cancel") && !tool.has("back")
        else {
            let databases = status["databases"] == "all" ? "" : " with --db \(status["databases"])"
            throw ToolFailure.refused(
                "the cluster is moving \(status["source"])\(databases): name that, or cancel it first")
        }
        guard status.number("node") != target.survey.first.id else { return }
        let runner = target.survey.members.first { $0.id == status.number("node") }
        // Refuses to take over while the node that runs the migration is a member, because two nodes must never run one
        // switch.
        if let runner {
            throw ToolFailure.refused(
                "\(runner.name) runs this move: name it with --into. If it is lost, run a2 cluster remove first")
        }
        guard tool.has("force") else {
            throw ToolFailure.refused("the node that ran this move is gone: add --force to take over")
        }
        try target.run(source.command("START", options: try StrongChoice(status).options))
    }

    private func migration(_ status: MigrationStatus) throws {
        let server = try source.connect(tool)
        step(1, "check")
        if status["source"].isEmpty, !tool.has("force") { try target.requireEmpty(source.order.databases) }
        let check = try MigrationCheck(server, into: target, tool)
        guard check.obstacles.isEmpty || tool.has("ignore-obstacles") else {
            throw ToolFailure.refused("nothing was changed: remove the obstacles, or add --ignore-obstacles")
        }
        step(2, "forward")
        try target.configureAll(source.login(isEncrypted: server.connections[0].isEncrypted))
        try target.run(source.command("START", options: check.strong.options))
        try awaitForwarding()
        step(3, "copy")
        try awaitCopy(of: server)
        step(4, "verify")
        if tool.has("no-verify") { tool.print("skipped") }
        let changing = tool.has("no-verify") ? [] : try verify(server)
        step(5, "switch")
        tool.print("connections through the cluster: \(try target.forwardingClientCount())")
        if try listDirectClients(of: server), tool.has("yes"), !tool.has("writers-stopped"),
            !tool.has("ignore-obstacles")
        {
            throw ToolFailure.refused(
                "nothing was switched, because the source would reject the writes of these clients. Point them at the "
                    + "cluster, or add --writers-stopped if they only read")
        }
        guard confirm() else {
            return tool.print("not switched: point all clients at the cluster, then run this command again with --yes")
        }
        let options =
            (tool.has("writers-stopped") ? ["FORCE"] : [])
            + (pause.map { ["PAUSE", "\(Int($0 / .milliseconds(1)))"] } ?? []) + (changing.isEmpty ? [] : ["COMPARE"])
        try target.run(
            ["A2.MIGRATION", "SWITCH"] + options, then: changing.flatMap { [Array("\($0.database)".utf8), $0.name] })
        let end = try awaitSwitch()
        guard end.phase == nil, end.list("switched").contains(source.order.subject) else {
            throw ToolFailure.refused("not switched, and the cluster keeps forwarding: \(end["failure"])")
        }
        try forgetLogin()
        if !changing.isEmpty {
            tool.print("no difference in the other \(changing.count) keys while the source was closed")
        }
        tool.print("switched: commands were held for \(end.number("pause-ms")) ms, and the cluster has the data now")
    }

    func followAsReplica() throws {
        let server = try source.connect(tool)
        if try target.status()["source"].isEmpty, !tool.has("force") { try target.requireEmpty(.whole) }
        let login = source.login(isEncrypted: server.connections[0].isEncrypted)
        if !login.isEmpty { try target.run(["CONFIG", "SET"] + login) }
        try target.run(["REPLICAOF", source.order.host, "\(source.order.port)"] + (tool.has("force") ? ["FORCE"] : []))
        try awaitCopy(of: server)
    }

    private func awaitForwarding() throws {
        try target.wait("starting") { $0["obstacle"].isEmpty }
        tool.print("all nodes forward commands to \(source.order.address)")
    }

    private func awaitCopy(of server: LiveRedis) throws {
        let node = FollowingNode(target.connection, sources: server.connections)
        let keyCount = try node.awaitTransfer(Progress(tool, "copying"))
        try node.methods().forEach(tool.print)
        try node.catchUp(withinMilliseconds: 3_600_000, Progress(tool, "catching up"))
        // A node that has resumed after a restart no longer knows the count.
        tool.print((keyCount > 0 ? "\(keyCount) keys were copied, and " : "") + "the cluster follows every write")
    }

    private func awaitSwitch() throws -> MigrationStatus {
        let end = try target.wait("switching") { !$0.isChanging }
        end.list("warnings").forEach(tool.warn)
        return end
    }

    /// Clears the source's credentials on all members, because a later source may need other credentials or none.
    private func forgetLogin() throws {
        let password = source.endpoint.password == nil ? [] : ["masterauth", "", "masteruser", ""]
        try target.configureAll(password + (source.endpoint.scheme == .encrypted ? ["tls-replication", "no"] : []))
    }

    /// Prints the clients that still connect directly to the source, and returns whether there are any.
    @discardableResult
    private func listDirectClients(of server: LiveRedis) throws -> Bool {
        let servers = try server.connections + (ActiveReplicas(server, tool)?.peers ?? [])
        let lists = try servers.compactMap { try SourceServer($0).directClients() }
        let clients = lists.joined().filter { source.order.databases.target(of: $0.database) != nil }
        let count = lists.isEmpty ? "unknown, because it refuses CLIENT LIST" : "\(clients.count)"
        tool.print("direct connections to the source: \(count)")
        // The connections of a pool differ only in their ports.
        let pools = Dictionary(grouping: clients) {
            "\($0.address.split(separator: ":").dropLast()) \($0.database) \($0.name)"
        }
        for (_, pool) in pools.sorted(by: { $0.key < $1.key }).prefix(Self.poolsShownMax) {
            let name = pool[0].name.isEmpty ? "" : "  " + Quoting.word(Array(pool[0].name.utf8))
            let others = pool.count > 1 ? "  and \(pool.count - 1) more of that host" : ""
            tool.print("  \(pool[0].address)  database \(pool[0].database)\(name)\(others)")
        }
        return !clients.isEmpty
    }

    private func cancel(_ status: MigrationStatus) throws {
        let count = try target.forwardingClientCount()
        // Under --db, subscribers may belong to the cluster's other applications.
        let hasSubscribers = source.order.databases.isWhole && target.hasSubscribers
        guard count == 0 && !hasSubscribers || tool.has("force") else {
            throw ToolFailure.refused(
                "not cancelled: \(count > 0 ? "\(count) connections" : "subscribers") use the source through the cluster, "
                    + "and would lose contact with it. Point them at the source, or add --force")
        }
        try target.run(["A2.MIGRATION", "CANCEL"])
        guard try awaitSwitch().phase == nil else {
            throw ToolFailure.refused("not cancelled: the switch back was faster")
        }
        try forgetLogin()
        guard status.phase?.stance == .forwards else {
            return tool.print("cancelled: the cluster keeps the data, and \(source.order.address) does not get it")
        }
        try awaitKeyspaces(try StrongChoice(status.list("existing")).keyspaces)
        tool.print(
            "cancelled: \(source.order.address) has the data. The cluster keeps a stale copy, which rejects writes "
                + "until you send it REPLICAOF NO ONE")
    }

    /// After a cancellation, waits until the strong keyspaces that the migration had dropped have adopted their keys
    /// again.
    private func awaitKeyspaces(_ former: [KeyspaceDefinition]) throws {
        let end = SystemClock.monotonicTime + Self.restorationMillisecondsMax
        while !former.isEmpty {
            let open = (try target.connection.ask("A2.KEYSPACE", "LIST").elements ?? [])
                .filter { $0["state"]?.text == "open" }
                .map {
                    KeyspaceDefinition(
                        database: Int(clamping: $0["db"]?.integer ?? -1), prefix: $0["prefix"]?.bytes ?? [])
                }
            let missing = former.filter { definition in !open.contains { $0.covers(definition) } }
            if missing.isEmpty { return }
            guard SystemClock.monotonicTime < end else {
                throw ToolFailure.refused(
                    "the move is cancelled, but the keys of \(missing.map(\.declaration).joined(separator: ", ")) are "
                        + "not strong again: see the node's log, and use A2.KEYSPACE ADOPT")
            }
            MigrationHost.sleep(milliseconds: 100)
        }
    }

    private func goBack(_ status: MigrationStatus) throws {
        if status.phase == nil {
            let server = try source.connect(tool)
            guard try !listDirectClients(of: server) else {
                throw ToolFailure.refused(
                    "nothing was changed: the source must have no direct client while it gets the data")
            }
            try target.configureAll(source.login(isEncrypted: server.connections[0].isEncrypted))
            try target.run(source.command("BACK", options: tool.has("accept-losses") ? ["LOSSES", "ACCEPT"] : []))
            let end = try awaitSwitch()
            guard end.phase != nil else {
                throw ToolFailure.refused("not switched back, and the cluster keeps the data: \(end["failure"])")
            }
            tool.print("switched back: commands were held for \(end.number("pause-ms")) ms")
        }
        try awaitForwarding()
        tool.print("point all clients at the source, then run this command with --cancel instead of --back")
    }

    /// Compares the source with the cluster's copy, and throws if keys differ. Returns the keys that change too often
    /// to be compared while the source accepts writes.
    private func verify(_ server: LiveRedis) throws -> [WaitedKey] {
        let node = FollowingNode(target.connection, sources: server.connections)
        var copy = try LiveRedis(target.connection, ImportRules(tool), tool, isFollower: true)
        copy.databases = source.order.databases.ofTargets
        var diff = try ValueDiff(.server(server), .server(copy), tool)
        var changing: Set<WaitedKey> = []
        for round in 0..<6 where !diff.differences.isEmpty {
            let changed = try diff.recheck(server, copy) {
                try node.catchUp(withinMilliseconds: 600_000)
                // On spread data, a key is read at its home, which may lag behind the node that follows the source.
                MigrationHost.sleep(milliseconds: round * round * 10)
            }
            changing.formUnion(changed)
        }
        let different = diff.sorted.filter { !changing.contains($0.key) }
        guard different.isEmpty, diff.report.isComplete else {
            for (key, values) in different.prefix(20) { tool.print(ValueDiff.line(key, values)) }
            for key in diff.report.skippedKeys { tool.print("not compared: the key \(key)") }
            throw ToolFailure.refused(
                "\(different.count) keys differ, so nothing was switched: copy again with --force")
        }
        let open = diff.sorted.map(\.key)
        guard open.allSatisfy({ $0.database < Limits.databasesMax }) else {
            throw ToolFailure.refused("the source's functions keep changing, so nothing was switched: try again later")
        }
        tool.print(
            "no difference in \(max(diff.comparedCount - open.count, 0)) keys"
                + (open.isEmpty ? "" : "; \(open.count) more change too often, and the switch compares them"))
        return open
    }

    private func confirm() -> Bool {
        if tool.has("yes") { return true }
        guard Terminal.isTerminal(0), !tool.has("no-input") else { return false }
        Terminal.printError("The source will reject the writes of direct connections. Type 'switch' to do it now: ")
        return readLine() == "switch"
    }
}
