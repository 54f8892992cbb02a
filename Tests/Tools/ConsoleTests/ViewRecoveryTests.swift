/// The views after a node has crashed, moved or left, and when they could not do all that was asked.
import A2Base
import A2RESPClient
import A2TestSupport
import Testing

@testable import A2Console

private struct ScriptedPeer {
    var id: Int
    var port: Int
    var replica = 0
    var membership = "member"
    var link = "up"

    var reply: String {
        let fields = [
            ("id", "\(id)"), ("replica", "\(replica)"), ("name", "node-\(id)"), ("membership", membership),
            ("outgoing", link), ("incoming", link), ("client-address", "127.0.0.1:\(port)"),
        ]
        return "%\(fields.count)\r\n" + fields.flatMap { [$0.0, $0.1] }.map(ViewScriptedNode.bulk).joined()
    }
}

/// Nodes 1 to 3, which all report the same members.
private final class ScriptedCluster {
    private final class Script: Sendable {
        let members = Guarded<[ScriptedPeer]>([])
        /// The indices in `servers` of the nodes that close every connection, as if they had stopped.
        let stopped = Guarded<Set<Int>>([])
    }

    private let script = Script()
    private(set) var servers: [ViewScriptedNode] = []

    var members: [ScriptedPeer] {
        get { script.members.withLock { $0 } }
        set { script.members.withLock { $0 = newValue } }
    }

    var first: Endpoint { Endpoint(host: "127.0.0.1", port: UInt16(servers[0].port)) }

    init() throws { members = try (1...3).map { ScriptedPeer(id: $0, port: try start($0)) } }

    deinit { for server in servers { server.close() } }

    /// Starts a scripted node with this id, and returns its port.
    func start(_ id: Int) throws -> Int {
        let script = script
        let index = servers.count
        let information = ViewScriptedNode.bulk("a2_version:1\r\na2_node_id:\(id)\r\na2_name:node-\(id)\r\n")
        let server = try ViewScriptedNode { command in
            if script.stopped.withLock({ $0.contains(index) }) { return .close }
            let peers = script.members.withLock { $0 }.filter { $0.id != id }
            switch command {
            case "INFO": return .bytes(information)
            case "A2.DIGEST": return .bytes(ViewScriptedNode.bulk("same"))
            case _ where command.hasSuffix("WITHVERSIONS"): return .bytes("%1\r\n+digest\r\n+0a\r\n")
            case "A2.HEALTH": return ViewScriptedNode.healthy
            case "A2.PEERS": return .bytes("*\(peers.count)\r\n" + peers.map(\.reply).joined())
            default: return .bytes("*0\r\n")
            }
        }
        servers.append(server)
        return server.port
    }

    func stop(server index: Int) { script.stopped.withLock { _ = $0.insert(index) } }

    func console(_ arguments: [String]) throws -> (exit: ChildProcess.Exit, output: String) {
        try ChildProcess.run(try TestEnvironment.a2Binary(), ["console", "--node", first.description] + arguments)
    }
}

private final class RequestCounter: Sendable {
    private let value = Guarded(0)

    var count: Int { value.withLock { $0 } }

    func next() -> Int {
        value.withLock {
            $0 += 1
            return $0
        }
    }
}

@Suite(.blocking) struct ViewRecoveryTests {
    private let limits = ClusterLimits(
        connectMilliseconds: 60_000, silenceMilliseconds: 60_000, scanMilliseconds: 60_000)

    @Test("Earlier replicas of a node do not make it cut off", arguments: [(0, 1), (3, 0)], ["left", "member"])
    func replicas(_ replicas: (old: Int, new: Int), oldMembership: String) throws {
        let cluster = try ScriptedCluster()
        var old = cluster.members[2]
        old.replica = replicas.old
        old.membership = oldMembership
        old.link = "down"
        cluster.members[2].replica = replicas.new
        cluster.members = (cluster.members + [old]).sorted { ($0.id, $0.replica) < ($1.id, $1.replica) }
        for view in ["status", "lag", "top", "digest"] {
            let result = try cluster.console(["-c", ":\(view) --timeout 60s"])
            #expect(result.exit == .exited(0) && !result.output.contains("isolated"), "\(view): \(result)")
        }
    }

    @Test("A view that stays open finds a node at its new address, and drops one that was expelled")
    func replacement() throws {
        let cluster = try ScriptedCluster()
        let gatherer = ClusterGatherer([cluster.first], limits: limits)
        #expect(gatherer.read().isWhole)
        cluster.stop(server: 1)
        cluster.members[1].link = "down"
        #expect(gatherer.read().nodes.map(\.isAnswering) == [true, false, true])
        cluster.members[1] = ScriptedPeer(id: 2, port: try cluster.start(2), replica: 1)
        #expect(gatherer.read().isWhole)
        cluster.stop(server: 3)
        cluster.members[1].membership = "expelled"
        cluster.members[1].link = "down"
        let reading = gatherer.read()
        #expect(reading.nodes.map(\.id) == [1, 3] && reading.isWhole)
    }

    @Test("Ctrl-C at any request of :digest ends it without a verdict", arguments: [1, 2, 256, 257, 512])
    func interruptedDigest(atRequest last: Int) throws {
        // Node 1 has a write in every partition that node 2 lacks.
        let counter = RequestCounter()
        let nodes = try [1, 2].map { id in
            let versions = id == 1 ? "%1\r\n+1\r\n+1800000000000+0@1\r\n" : "%0\r\n"
            let partition = "%2\r\n+digest\r\n+d\(id)\r\n+versions\r\n%1\r\n:0\r\n" + versions
            return try ViewScriptedNode.node(id) { command in
                if command.hasSuffix("BUCKETS") { return .bytes("*0\r\n") }
                if id == 2, counter.next() == last { return .silence }
                return .bytes(partition)
            }
        }
        defer { for node in nodes { node.close() } }
        let gatherer = ClusterGatherer(
            nodes.map { Endpoint(host: "127.0.0.1", port: UInt16($0.port)) }, limits: limits)
        gatherer.isStopped = { counter.count >= last }
        let view = ClusterQuestions(gatherer: gatherer).digest()
        #expect(view.lines(ViewStyle()).written(ViewStyle()) == "interrupted: the nodes were not compared\n")
        #expect(view.json.text.contains(#""state":null"#) && !view.json.text.contains(#""state":"down""#))
    }

    @Test(":digest does not say equal when a Redis is among the nodes")
    func digestWithRedis() throws {
        let cluster = try ScriptedCluster()
        let redis = try ServerProcess.start(.redis)
        let arguments = ["--node", "127.0.0.1:\(redis.port)", "-c", ":digest --timeout 60s"]
        let text = try cluster.console(arguments)
        #expect(text.exit == .exited(1) && !text.output.contains("equal"), "\(text)")
        #expect(text.output.contains("127.0.0.1:\(redis.port) could not be compared"), "\(text)")
        #expect(try cluster.console(["--json"] + arguments).output.contains(#""state":"incomplete""#))
        withExtendedLifetime(redis) {}
    }

    @Test("A cut fails every view of the cluster's health; later views still run, and later commands do not")
    func statuses() throws {
        let cluster = try ScriptedCluster()
        cluster.members[2].link = "down"
        for view in ["status", "lag", "top"] {
            #expect(try cluster.console(["-c", ":\(view) --timeout 60s"]).exit == .exited(1), "\(view)")
        }
        let result = try cluster.console(["-c", ":lag --timeout 60s", "-c", ":digest --timeout 60s", "-c", "FLUSHALL"])
        #expect(result.exit == .exited(1) && result.output.contains("DIGEST"), "\(result)")
        #expect(!cluster.servers[0].seen.contains("FLUSHALL"))
    }
}
