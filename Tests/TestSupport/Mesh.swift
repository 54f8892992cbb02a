/// Several nodes of one cluster as real processes on the loopback. Node `number` has the id `number + 1`.
import Foundation
import Glibc

public final class Mesh {
    /// The addresses that a node is given at its start.
    public enum Peers {
        case all
        /// The first node gets the second one's, and the others get the first one's.
        case one
    }

    /// The latest process of each node.
    public private(set) var nodes: [ServerProcess] = []
    /// A change applies from the next start of a node.
    public var peerPorts: [Int]
    /// Nil for an ephemeral node. A change applies from the next start of a node.
    public var directories: [String?]
    private let peers: Peers
    private let options: [ServerProcess.Options]
    private var ended: Set<Int> = []

    /// Starts one node for each element of `options`.
    public init(options: [ServerProcess.Options], directories: [String?], peers: Peers) throws {
        self.options = options
        self.directories = directories
        self.peers = peers
        peerPorts = try options.map { _ in try ServerProcess.freePort() }
        for number in options.indices { try start(number) }
    }

    public convenience init(_ count: Int, settings: [(name: String, value: String)] = [], isDurable: Bool = false)
        throws
    {
        var options = ServerProcess.Options(settings: settings)
        if isDurable { options.directory = try TemporaryDirectory() }
        try self.init(
            options: Array(repeating: options, count: count),
            directories: (0..<count).map { options.directory?.file("data-\($0)") }, peers: .all)
    }

    /// Writable nodes that keep their data and client ports across restarts, with the smallest backlogs and logs.
    public static func durable(_ count: Int, extra: [String] = []) throws -> Mesh {
        let small = [
            "--window-bytes", "1mb", "--log-segment-bytes", "1mb", "--snapshot-keep", "1", "--snapshot-keep-hours", "0",
        ]
        return try restartable(count, arguments: small + extra)
    }

    /// Writable nodes of one thread that keep their data and client ports across restarts.
    public static func restartable(_ count: Int, arguments: [String] = []) throws -> Mesh {
        let directory = try TemporaryDirectory()
        let options = try (0..<count).map { _ in
            var options = ServerProcess.Options.operated(arguments, in: directory)
            options.threads = 1
            options.port = try ServerProcess.freePort()
            return options
        }
        let directories = (0..<count).map { directory.file("data-\($0)") }
        let mesh = try Mesh(options: options, directories: directories, peers: .one)
        try mesh.waitUntilAllWritable()
        return mesh
    }

    private func options(of number: Int, dataPath: String?, peerPort: Int) -> ServerProcess.Options {
        let known = peers == .all ? peerPorts : [peerPorts[number == 0 ? min(1, peerPorts.count - 1) : 0]]
        var settings: [(name: String, value: String)] = [
            ("node-id", "\(number + 1)"), ("peer-port", "\(peerPort)"), ("enable-debug-command", "local"),
            ("peer", known.map { "127.0.0.1:\($0)" }.joined(separator: ",")),
        ]
        if let dataPath { settings.append(("data-dir", dataPath)) }
        var complete = options[number]
        complete.settings = settings + complete.settings
        return complete
    }

    public func start(_ number: Int) throws {
        let options = options(of: number, dataPath: directories[number], peerPort: peerPorts[number])
        let node = try ServerProcess.start(.a2, options)
        if number < nodes.count { nodes[number] = node } else { nodes.append(node) }
        ended.remove(number)
    }

    /// Starts a second process with a node's id, on a copy of its directory. Does not wait for it.
    public func startCopy(_ dataPath: String, of number: Int, port: Int) throws -> ServerProcess {
        var options = options(of: number, dataPath: dataPath, peerPort: try ServerProcess.freePort())
        options.port = port
        options.readiness = .spawned
        return try ServerProcess.start(.a2, options)
    }

    /// Gives the node another peer address from its next start.
    public func move(_ number: Int) throws { peerPorts[number] = try ServerProcess.freePort() }

    public func end(_ number: Int, _ signal: Int32) {
        if nodes[number].end(signal) == nil { nodes[number].end(SIGKILL) }
        ended.insert(number)
    }

    public func kill(_ number: Int) { end(number, SIGKILL) }

    public func node(_ number: Int) throws -> ServerProcess {
        guard !ended.contains(number) else { throw TestSupportError("node \(number + 1) is down") }
        return nodes[number]
    }

    public func connect(_ number: Int) throws -> RESPClient { try node(number).connect() }

    public func address(_ number: Int) -> String { "127.0.0.1:\(nodes[number].port)" }

    public func path(_ number: Int) -> String {
        guard let path = directories[number] else { preconditionFailure("node \(number + 1) is ephemeral") }
        return path
    }

    public func log(_ number: Int) -> String { nodes[number].log }

    /// A number of the section a2 of INFO, or -1.
    public func info(_ number: Int, _ field: String) throws -> Int {
        Int(try node(number).info(field, section: "a2")) ?? -1
    }

    /// Waits until a node takes writes.
    public func waitUntilWritable(_ number: Int, seconds: Double = 40) throws {
        let client = try connect(number)
        let isWritable = try poll(forSeconds: seconds) { try client.call("SET", "writable:\(number)", "yes") == .ok }
        guard isWritable else { throw TestSupportError("node \(number + 1) takes no writes:\n\(try node(number).log)") }
    }

    public func waitUntilAllWritable() throws { for number in nodes.indices { try waitUntilWritable(number) } }

    /// Waits until no partition moves any more, and every node routes by the same plan.
    public func waitUntilPlaced() throws {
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
            throw TestSupportError("the partitions do not come to rest:\n\(nodes.map(\.log).joined())")
        }
        try waitUntilAllWritable()
    }

    public func digest(_ number: Int) throws -> String {
        let reply = try connect(number).call("A2.DIGEST")
        guard let text = reply.string else { throw TestSupportError("A2.DIGEST: \(reply)") }
        return text
    }

    /// Waits until all nodes that are up show the same.
    public func waitUntilEqual(seconds: Double = 40) throws {
        var digests: [String] = []
        let isEqual = try poll(forSeconds: seconds) {
            digests = try nodes.indices.filter { !ended.contains($0) }.map { try digest($0) }
            return Set(digests).count == 1
        }
        guard isEqual else {
            let logs = nodes.map(\.log).joined(separator: "\n----\n")
            throw TestSupportError("the digests do not become equal: \(digests)\n\(logs)")
        }
    }
}
