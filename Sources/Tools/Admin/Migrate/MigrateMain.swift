/// `a2 migrate`: check, copy, follow, verify, switch. The node does the copying, so the tool may end at any step and
/// continues when it is run again.
import A2Base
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
        Tool.run(arguments) { tool in try Move(tool).run() }
    }

    /// `import-rdb --follow`: the second and third steps alone.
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
        try Move(tool).follow { _, _ in }
        tool.note("all nodes reject writes until a2 migrate switches, or until REPLICAOF NO ONE")
        return ExitStatus.success
    }
}

private final class Move {
    private let tool: Tool
    private let endpoint: Endpoint
    private let source: LiveRedis
    private let target: LiveRedis
    private let node: FollowingNode

    init(_ tool: Tool) throws {
        guard let into = tool.value("into") else {
            throw UsageError("\(tool.arguments.invoked.name) needs --into URI, a node of the a2 cluster")
        }
        self.tool = tool
        endpoint = try NodeAccess.endpoint(try tool.operand(0, "SOURCE"), tool.arguments)
        source = try LiveRedis(try NodeAccess.connect(endpoint, tool: "migrate"), ImportRules(tool), tool)
        let connection = try NodeAccess.connect(into, tool.arguments)
        guard try connection.info()["a2_version"] != nil else {
            throw UsageError("\(connection.endpoint) is not an a2 node")
        }
        target = try LiveRedis(connection, ImportRules(tool), tool, isFollower: true)
        node = FollowingNode(connection, sources: source.connections)
    }

    private func step(_ number: Int, _ text: String) { tool.print("[\(number)/5] \(text)") }

    func run() throws -> Int32 {
        step(1, "check")
        try check()
        try follow(announcing: step)
        step(4, "verify")
        let diff = try verify()
        step(5, "switch")
        guard confirm() else {
            tool.print("not switched: the cluster keeps following. Run this command again with --yes to switch")
            return ExitStatus.success
        }
        var open = diff.map { Array($0.differences.keys) } ?? []
        var uncompared = 0
        try Switch(sources: source.connections, node: node, tool: tool).run { end in
            // These keys changed too often to be compared while the source took writes.
            while !open.isEmpty, SystemClock.monotonicMilliseconds < end, var part = diff {
                let keys = Array(open.suffix(128))
                open.removeLast(keys.count)
                part.keep(only: keys)
                let changing = try part.recheck(source, target) {}
                try requireEqual(part, except: changing)
                uncompared += changing.count
            }
        }
        if case let count = open.count + uncompared, count > 0 {
            tool.print("\(count) keys that change all the time were not compared, to keep the pause short")
        }
        return ExitStatus.success
    }

    func follow(announcing step: (Int, String) -> Void) throws {
        step(2, "copy")
        try attach()
        let keyCount = try node.awaitTransfer(Progress(tool, "copying"))
        step(3, "follow")
        try node.catchUp(withinMilliseconds: 3_600_000, Progress(tool, "catching up"))
        // A node that has resumed after a restart no longer knows the count.
        tool.print((keyCount > 0 ? "\(keyCount) keys were copied, and " : "") + "the cluster follows every write")
    }

    private func check() throws {
        let check = try SourceCheck(source, tool)
        check.print(tool)
        let ownLimit = Int64(try node.connection.setting("maxmemory") ?? "") ?? 0
        var limits = [(name: "the node", bytes: ownLimit, dataBytes: ownLimit)]
        // A member that evicts keys removes them everywhere.
        let survey = try? MemberSurvey(node.connection.endpoint)
        if survey == nil { tool.print("note: the other members could not be listed: check their maxmemory yourself") }
        for member in survey?.members ?? [] where member.id != survey?.first.id {
            guard let info = member.info else {
                tool.print("note: \(member.name) does not answer this tool: check its maxmemory yourself")
                continue
            }
            // On spread data its limit applies to its share of the keys.
            let planned = min(max(info.integer("a2_partitions_planned") ?? .max, 1), Int64(Slots.partitionCount))
            let limit = min(max(info.integer("maxmemory") ?? 0, 0), 1 << 52)
            limits.append((member.name, limit, limit * Int64(Slots.partitionCount) / planned))
        }
        let tooLow = limits.filter { $0.bytes > 0 && $0.dataBytes < check.estimatedBytes }
        for (name, limit, _) in tooLow {
            tool.print("obstacle: \(name)'s maxmemory is \(String(humanBytes: Int(limit)))")
        }
        guard tooLow.isEmpty && check.obstacles.isEmpty || tool.has("ignore-obstacles") else {
            throw ToolFailure.refused("nothing was changed: remove the obstacles, or add --ignore-obstacles")
        }
    }

    private func attach() throws {
        let address = try tool.value("source-address").map { try Endpoint(uri: $0) } ?? endpoint
        guard address.socketPath == nil else {
            throw UsageError("the node connects by TCP: give --source-address HOST:PORT")
        }
        try requireNoSpreadKeys()
        if let password = endpoint.password {
            _ = try node.connection.ask("CONFIG", "SET", "masterauth", password, "masteruser", endpoint.user ?? "")
        }
        if source.connections[0].isEncrypted { _ = try node.connection.ask("CONFIG", "SET", "tls-replication", "yes") }
        let command: [[UInt8]] = .init(words: "REPLICAOF", address.host, "\(address.port)")
        let reply = try node.connection.call(command + (tool.has("force") ? .init(words: "FORCE") : []))
        guard let error = reply.errorText else { return }
        throw ToolFailure.refused("\(node.connection.endpoint): \(error.replacing("FORCE", with: "--force"))")
    }

    /// On spread data the follower finds other nodes' keys only after the whole cluster has begun to reject writes.
    private func requireNoSpreadKeys() throws {
        let info = try node.connection.info()
        guard info.integer("a2_spread") == 1, info["a2_source"] == nil, !tool.has("force") else { return }
        let members = (try? MemberSurvey(node.connection.endpoint))?.members.compactMap(\.info) ?? [info]
        guard members.contains(where: { info in (0..<16).contains { info["db\($0)"] != nil } }) else { return }
        throw ToolFailure.refused(
            "the cluster has keys, which the source's keys would replace. Add --force to allow that")
    }

    /// The result still lists the keys that could not be compared.
    private func verify() throws -> ValueDiff? {
        guard !tool.has("no-verify") else {
            tool.print("skipped")
            return nil
        }
        var diff = try ValueDiff(.server(source), .server(target), tool)
        var changing: Set<WaitedKey> = []
        for _ in 0..<4 where !diff.differences.isEmpty {
            changing.formUnion(try diff.recheck(source, target) { try node.catchUp(withinMilliseconds: 600_000) })
        }
        try requireEqual(diff, except: changing)
        let open = diff.differences.count
        tool.print(
            "no difference in \(diff.comparedCount) keys"
                + (open > 0 ? "; \(open) that change often are compared at the switch" : ""))
        return diff
    }

    private func requireEqual(_ diff: ValueDiff, except changing: Set<WaitedKey> = []) throws(ToolFailure) {
        let different = diff.sorted.filter { !changing.contains($0.key) }
        if different.isEmpty, diff.report.isComplete { return }
        for (key, values) in different.prefix(20) { tool.print(ValueDiff.line(key, values)) }
        for key in diff.report.skippedKeys { tool.print("not compared: the key \(key)") }
        throw .refused(
            "\(different.count) keys differ, so nothing was switched. See them with a2 snapshot diff --values, or copy again with --force"
        )
    }

    private func confirm() -> Bool {
        if tool.has("yes") { return true }
        guard Terminal.isTerminal(0), !tool.has("no-input") else { return false }
        Terminal.print(
            "The source will reject writes, and the a2 cluster will accept them. Type 'switch' to do it now: ")
        return readLine() == "switch"
    }
}
