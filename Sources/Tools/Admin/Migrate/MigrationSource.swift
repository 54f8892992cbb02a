/// The source of a migration, as the command line names it.
import A2DataTools
import A2Migration
import A2NodeState
import A2Options
import A2RESPClient
import A2ToolSupport

struct MigrationSource {
    /// The server's address, or that of a Sentinel for a redis+sentinel:// URI.
    let endpoint: Endpoint
    /// What the cluster is told to follow. Its address differs from `endpoint` if --source-address is given.
    private(set) var order: SourceOrder

    init(_ tool: Tool) throws {
        var text = try tool.operand(0, "SOURCE")
        var sentinelName: String?
        if text.hasPrefix("redis+sentinel://") || text.hasPrefix("rediss+sentinel://") {
            let parts = text.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 4, SourceOrder.isHost(parts[3].utf8) else {
                throw UsageError("name a source under Sentinel as redis+sentinel://HOST:PORT/NAME")
            }
            sentinelName = String(parts[3])
            text = parts[0].replacing("+sentinel", with: "") + "//" + parts[2]
        }
        endpoint = try NodeAccess.endpoint(text, tool.arguments)
        let address = try tool.value("source-address").map { try Endpoint(uri: $0) } ?? endpoint
        guard address.socketPath == nil else {
            throw UsageError("the nodes connect by TCP: give --source-address HOST:PORT")
        }
        let pairs = tool.arguments.values("db")
        guard let databases = pairs.isEmpty ? .whole : DatabaseMap(text: pairs.joined(separator: ",")[...]) else {
            throw UsageError("--db takes N or N:M, where M is at most 15, and no number twice on one side")
        }
        order = SourceOrder(id: 0, node: 0, isForced: tool.has("force"), host: address.host, port: address.port)
        order.databases = databases
        order.sentinelName = sentinelName
    }

    func connect(_ tool: Tool) throws -> LiveRedis {
        let primary = try order.sentinelName.map { try endpoint.primary(named: $0) } ?? endpoint
        var server = try LiveRedis(try NodeAccess.connect(primary, tool: "migrate"), ImportRules(tool), tool)
        server.databases = order.databases
        return server
    }

    /// A2.MIGRATION START or BACK.
    func command(_ verb: String, options: [String] = []) -> [String] {
        let sentinel = order.sentinelName.map { ["SENTINEL", $0] } ?? []
        let words = ["A2.MIGRATION", verb, order.host, "\(order.port)", "DATABASES", order.databases.text]
        return words + sentinel + options + (order.isForced ? ["FORCE"] : [])
    }

    /// The options with which a node logs in, each followed by its value.
    func login(isEncrypted: Bool) -> [String] {
        let password = endpoint.password.map { ["masterauth", $0, "masteruser", endpoint.user ?? ""] } ?? []
        return password + (isEncrypted ? ["tls-replication", "yes"] : [])
    }
}
