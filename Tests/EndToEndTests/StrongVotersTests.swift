/// The voters of a strong keyspace as real processes: failover over encrypted links, and growth, under load.
import A2TestSupport
import Foundation
import Glibc
import Testing

/// Nodes that all increment one strong counter. Every acknowledged value must be new and higher than all earlier ones.
private final class CountingCluster {
    private let directory: TemporaryDirectory
    private let extra: [String]
    private var ports: [Int: (client: Int, peer: Int)] = [:]
    private var processes: [Int: ServerProcess] = [:]
    private var clients: [Int: RESPClient] = [:]
    private var highest: Int64 = 0
    private var acknowledged: Int64 = 0
    private var uncertain: Int64 = 0

    init(nodes: Int, secret: [String]? = nil) throws {
        directory = try TemporaryDirectory()
        let file = try directory.write(UUID().uuidString + UUID().uuidString, to: "secret")
        chmod(file, 0o600)
        extra = secret.map { ["--peer-secret-file", file] + $0 } ?? []
        for node in 1...nodes { try start(node) }
        try wait("the keyspace") { try call(1, "A2.KEYSPACE", "CREATE", "k", "PREFIX", "k:").isError == false }
    }

    func path(_ node: Int) -> String { directory.file("data-\(node)") }

    /// Nodes 1, 4 and 7 are in the first region, and so on.
    func start(_ node: Int) throws {
        let own = try ports[node] ?? (ServerProcess.freePort(), ServerProcess.freePort())
        ports[node] = own
        let peers = processes.keys.compactMap { ports[$0] }.flatMap { ["--peer", "127.0.0.1:\($0.peer)"] }
        var options = ServerProcess.Options.operated(peers + extra, in: directory)
        options.port = own.client
        options.threads = 1
        options.readiness = .spawned
        options.settings = [
            ("data-dir", path(node)), ("peer-port", "\(own.peer)"), ("node-id", "\(node)"), ("region", "r\(node % 3)"),
            ("window-bytes", "1mb"), ("log-segment-bytes", "1mb"), ("strong-timeout", "30000"),
            ("enable-debug-command", "local"),
        ]
        processes[node] = try ServerProcess.start(.a2, options)
        try wait("node \(node)") { (try? RESPClient(port: own.client).call("SET", "ready", "1")) == .ok }
        clients[node] = try RESPClient(port: own.client, timeoutSeconds: 60)
    }

    func stop(_ node: Int, _ signal: Int32) {
        clients[node] = nil
        processes[node]?.process.signal(signal)
        processes[node]?.process.waitForExit(seconds: 30)
        processes[node] = nil
    }

    func call(_ node: Int, _ words: String...) throws -> Reply { try #require(clients[node]).call(words) }

    func log(_ node: Int) -> String { processes[node]?.log ?? "" }

    func field(_ name: String, at node: Int) throws -> Reply? {
        Self.field(name, of: try call(node, "A2.KEYSPACE", "INFO", "k"))
    }

    private static func field(_ name: String, of map: Reply) -> Reply? {
        map.elements?.drop { $0.string != name }.dropFirst().first
    }

    func owner(at node: Int) throws -> Int? { try field("owner", at: node)?.integerValue.map(Int.init) }

    /// The ids of the voters as `node` sees them, by node id. Empty while a voter is down, or while a node has two
    /// voter ids.
    func voters(at node: Int) throws -> [Int: String] {
        var found: [Int: String] = [:]
        for voter in try field("voters", at: node)?.elements ?? [] {
            guard Self.field("up", of: voter) == .integer(1), let number = Self.field("node", of: voter)?.integerValue,
                found.updateValue(Self.field("id", of: voter)?.string ?? "", forKey: Int(number)) == nil
            else { return [:] }
        }
        return found
    }

    /// Increments through every node at once. `meanwhile` runs while the requests are under way.
    func load(meanwhile: () throws -> Void = {}) throws {
        let before = highest
        let senders = clients
        for client in senders.values {
            for _ in 0..<5 { client.enqueue([bytes("INCR"), bytes("k:count")]) }
            try client.flush()
        }
        try meanwhile()
        var values: Set<Int64> = []
        for (node, client) in senders {
            guard clients[node] === client else {
                uncertain += 5
                continue
            }
            for reply in try (0..<5).map({ _ in try client.receive() }) {
                let value = try #require(reply.integerValue, "node \(node): \(reply)\n\(log(node))")
                #expect(value > before && values.insert(value).inserted)
                highest = max(highest, value)
                acknowledged += 1
            }
        }
        #expect(acknowledged...acknowledged + uncertain ~= highest, "a write was lost or doubled")
    }

    /// INFO lists the new voters as soon as a change begins, but the old ones need their quorum until it is committed.
    func wait(forVoters count: Int, surviving failures: Int64) throws {
        try wait("\(count) voters") {
            try voters(at: 1).count == count && field("survives-nodes", at: 1) == .integer(failures)
                && owner(at: 1) != nil
        }
        // A later entry commits the one that ends the change.
        try load()
    }

    func wait(_ subject: String, until isDone: () throws -> Bool) throws {
        let isDone = try poll(forSeconds: 90) {
            if acknowledged > 0 { try load() }
            return try isDone()
        }
        try #require(isDone, "waited for \(subject):\n\(processes.keys.sorted().map(log).joined(separator: "--\n"))")
    }
}

@Suite(.blocking) struct StrongVotersTests {
    @Test(
        "Clients of the other nodes see no error when the owner is killed or stopped, over TLS and sealed links",
        arguments: [[], ["--peer-plaintext"]])
    func failover(secretOptions: [String]) throws {
        let cluster = try CountingCluster(nodes: 3, secret: secretOptions)
        try cluster.load()
        for signal in [SIGKILL, SIGTERM] {
            try cluster.wait(forVoters: 3, surviving: 1)
            let owner = try #require(try cluster.owner(at: 1))
            let seconds = try secondsTaken {
                try cluster.load { cluster.stop(owner, signal) }
                try cluster.load()
            }
            #expect(isTimely(seconds < 2.5))
            try cluster.start(owner)
        }
    }

    @Test("A keyspace grows from one voter to three and nine, by snapshot", .enabled(if: TestEnvironment.runsSlowTests))
    func growth() throws {
        let cluster = try CountingCluster(nodes: 1)
        try cluster.load()
        let value = String(repeating: "v", count: 1 << 20)
        for index in 0..<80 { #expect(try cluster.call(1, "SET", "k:large:\(index % 4)", value) == .ok) }
        try cluster.wait("a snapshot") { try cluster.field("snapshot-index", at: 1) != .integer(0) }
        for (nodes, failures) in [(2...3, Int64(1)), (4...9, 3)] {
            for node in nodes { try cluster.start(node) }
            try cluster.wait(forVoters: nodes.upperBound, surviving: failures)
        }
        #expect(cluster.log(9).contains("received a snapshot"))
        try cluster.load { for node in [1, 4, 7, 2] { cluster.stop(node, SIGKILL) } }
        try cluster.load()
        #expect(try cluster.call(9, "GET", "k:large:3") == .text(value))
    }
}
