/// A source that is one of two active replicas of KeyDB. The cluster copies and follows only the named one.
import A2DataTools
import A2Migration
import A2NodeState
import A2RESPClient
import A2ToolSupport

struct ActiveReplicas {
    /// The other servers that accept writes.
    let peers: [Connection]
    private let source: LiveRedis
    private let tool: Tool

    private static let keysShownMax = 20

    /// Returns nil unless the source is an active replica.
    init?(_ source: LiveRedis, _ tool: Tool) throws {
        let named = source.connections[0]
        guard try SourceServer(named).isActiveReplica() else { return nil }
        self.source = source
        self.tool = tool
        peers = try SourceServer(named).replicas().compactMap { named.endpoint.sibling("\($0)") }
            .compactMap { try? NodeAccess.connect($0, tool: "migrate") }
            .filter { try SourceServer($0).isActiveReplica() }
    }

    func obstacles() throws -> [String] {
        let named = source.connections[0]
        let info = try named.info("replication")
        guard peers.count == 1, info["connected_masters"] == "1", info["master_global_link_status"] == "up" else {
            return [
                "\(named.endpoint) must be linked with exactly one other active replica, which this tool can reach. "
                    + "If the other is gone for good, send this one REPLICAOF NO ONE"
            ]
        }
        if try named.call("CONFIG", "GET", "multi-master-no-forward").elements?.last?.text == "yes" {
            return ["\(named.endpoint) would not pass on the writes of its peer: set its multi-master-no-forward to no"]
        }
        let different = try differences()
        guard !different.isEmpty else {
            tool.print("the active replica \(peers[0].endpoint) has the same keys, and the switch closes it too")
            return []
        }
        different.prefix(Self.keysShownMax).forEach(tool.print)
        let text = "the active replica \(peers[0].endpoint) differs in \(different.count) of its keys"
        guard tool.has("source-wins") else {
            return [
                "\(text). Write each again where it is right, or name the server whose values are to count as SOURCE, "
                    + "and add --source-wins"
            ]
        }
        tool.print("note: \(text), and the values of \(named.endpoint) count")
        return []
    }

    /// Returns a line for each key that differs between the source and its peer, except the keys that are being
    /// written.
    private func differences() throws -> [String] {
        var peer = try LiveRedis(peers[0], ImportRules(tool), tool)
        peer.databases = source.databases
        var diff = try ValueDiff(.server(source), .server(peer), tool)
        var changing: Set<WaitedKey> = []
        for round in 1...4 where !diff.differences.isEmpty {
            changing.formUnion(try diff.recheck(source, peer) { MigrationHost.sleep(milliseconds: round * 100) })
        }
        return diff.sorted.filter { !changing.contains($0.key) }.map { ValueDiff.line($0.key, $0.value) }
    }
}
