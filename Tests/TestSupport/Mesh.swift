/// Several nodes of one cluster as real processes on the loopback.
import A2Base
import A2PeerWire
import A2TestSupport
import Foundation

final class Mesh {
    private(set) var nodes: [ServerProcess?] = []
    let peerPorts: [Int]
    private let settings: [(name: String, value: String)]
    /// Nil where the nodes are ephemeral.
    private let directory: TemporaryDirectory?

    init(_ count: Int, settings: [(name: String, value: String)] = [], isDurable: Bool = false) throws {
        directory = isDurable ? try TemporaryDirectory() : nil
        self.settings = settings
        peerPorts = try (0..<count).map { _ in try ServerProcess.freePort() }
        for number in 0..<count { nodes.append(try launch(number)) }
    }

    /// Node ids begin with 1; every node has all as its peers.
    private func launch(_ number: Int) throws -> ServerProcess {
        var all = [
            (name: "node-id", value: "\(number + 1)"), (name: "peer-port", value: "\(peerPorts[number])"),
            (name: "enable-debug-command", value: "local"),
        ]
        all.append((name: "peer", value: peerPorts.map { "127.0.0.1:\($0)" }.joined(separator: ",")))
        if let directory { all.append((name: "data-dir", value: directory.file("data-\(number)"))) }
        return try ServerProcess.start(.a2, .init(settings: all + settings))
    }

    func node(_ number: Int) throws -> ServerProcess {
        guard let node = nodes[number] else { throw TestSupportError("node \(number + 1) is down") }
        return node
    }

    func connect(_ number: Int) throws -> RESPClient { try node(number).connect() }

    func kill(_ number: Int) throws {
        try node(number).process.signal(SIGKILL)
        try node(number).process.waitForExit(seconds: 10)
        nodes[number] = nil
    }

    func restart(_ number: Int) throws { nodes[number] = try launch(number) }

    /// Waits until a node takes writes.
    func waitUntilWritable(_ number: Int, seconds: Double = 40) throws {
        let client = try connect(number)
        let isWritable = try poll(forSeconds: seconds) { try client.call("SET", "writable:\(number)", "yes") == .ok }
        guard isWritable else { throw TestSupportError("node \(number + 1) takes no writes:\n\(try node(number).log)") }
    }

    func waitUntilAllWritable() throws { for number in nodes.indices { try waitUntilWritable(number) } }

    /// Waits until no partition moves any more, and every node routes by the same plan.
    func waitUntilPlaced() throws {
        let clients = try nodes.indices.map(connect)
        let isPlaced = try poll(forSeconds: 900) {
            let maps = try clients.map { try $0.call("CLUSTER", "SLOTS") }
            let facts = try clients.map { try $0.call("INFO", "placement").string ?? "" }
            let shares = try clients.map { try $0.call("CLUSTER", "SHARDS").elements?.count }
            let wanted = ["a2_spread:1\r", "a2_plan_pending:0\r", "a2_moves:0\r", "a2_partitions_unavailable:0\r"]
            let isSettled =
                maps.allSatisfy { $0 == maps[0] } && shares.allSatisfy { $0 == nodes.count }
                && facts.allSatisfy { text in wanted.allSatisfy { text.utf8.firstRange(of: $0.utf8) != nil } }
                && !facts.contains { $0.utf8.firstRange(of: "a2_partitions_home:0\r".utf8) != nil }
            if !isSettled { usleep(200_000) }
            return isSettled
        }
        guard isPlaced else {
            throw TestSupportError("the partitions do not come to rest:\n\(nodes.compactMap { $0?.log }.joined())")
        }
        try waitUntilAllWritable()
    }

    func clusterID() throws -> ClusterID? {
        let lines = try connect(0).call("INFO", "a2").string?.split(whereSeparator: \.isNewline) ?? []
        let digits = lines.first { $0.hasPrefix("a2_cluster_id:") }?.split(separator: ":").last ?? ""
        return UInt128(digits, radix: 16).flatMap { ClusterID(rawValue: $0) }
    }

    func digest(_ number: Int) throws -> String {
        let reply = try connect(number).call("A2.DIGEST")
        guard let text = reply.string else { throw TestSupportError("A2.DIGEST: \(reply)") }
        return text
    }

    /// Waits until all nodes that are up show the same.
    func waitUntilEqual(seconds: Double = 40) throws {
        var digests: [String] = []
        let isEqual = try poll(forSeconds: seconds) {
            digests = try nodes.indices.filter { nodes[$0] != nil }.map { try digest($0) }
            return Set(digests).count == 1
        }
        guard isEqual else {
            let logs = nodes.compactMap { $0?.log }.joined(separator: "\n----\n")
            throw TestSupportError("the digests do not become equal: \(digests)\n\(logs)")
        }
    }
}
