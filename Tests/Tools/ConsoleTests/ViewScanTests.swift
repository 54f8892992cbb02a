/// The views that scan all data: their requests are small, their progress is known, and they have no overall deadline.
import A2Base
import A2RESPClient
import A2TestSupport
import Glibc
import Testing

@testable import A2Console

@Suite(.blocking) struct ViewScanTests {
    private let limits = ClusterLimits(
        connectMilliseconds: 60_000, silenceMilliseconds: 60_000, scanMilliseconds: 60_000)

    private func endpoint(_ port: Int) -> Endpoint { Endpoint(host: "127.0.0.1", port: UInt16(port)) }

    /// Two nodes with equal data, which need a quarter of a second for each of the first `slowCount` partitions, and
    /// never finish a digest of all data.
    private func largeNodes(slowCount: Int) throws -> [ViewScriptedNode] {
        try [1, 2].map { id in
            try ViewScriptedNode.node(id) { command in
                guard let partition = command.split(separator: " ").dropFirst().first.flatMap({ Int($0) }) else {
                    return .silence
                }
                if partition < slowCount { usleep(250_000) }
                return .bytes("%1\r\n+digest\r\n+01\(String(repeating: "0", count: 30))\r\n")
            }
        }
    }

    private func digestCount(_ node: ViewScriptedNode) -> Int { node.seen.count { $0.hasPrefix("A2.DIGEST") } }

    @Test(":digest reads equal nodes once, and gives slow ones one partition at a time")
    func slowNodes() throws {
        let nodes = try largeNodes(slowCount: 3)
        defer { for node in nodes { node.close() } }
        var reports: [ScanProgress] = []
        let gatherer = ClusterGatherer(nodes.map { endpoint($0.port) }, limits: limits)
        let view = ClusterQuestions(gatherer: gatherer).digest { reports.append($0) }
        #expect(view.reading.agreement == .equal)
        #expect(view.reading.compared.map(\.root) == [1, 2].map { _ in Fingerprint.hexadecimal(256) })
        #expect(reports.prefix(4).map(\.done) == [0, 1, 2, 3])
        #expect(reports.allSatisfy { $0.total == 256 })
        #expect(nodes.map(digestCount) == [256, 256])
    }

    @Test(":digest shows what anti-entropy knows before it asks for a digest, and Ctrl-C leaves no work on the nodes")
    func interruption() throws {
        let nodes = try largeNodes(slowCount: 256)
        defer { for node in nodes { node.close() } }
        var printed: [(text: String, digestCount: Int)] = []
        var context = ViewContext(endpoints: nodes.map { endpoint($0.port) })
        context.print = { printed.append(($0, digestCount(nodes[0]))) }
        context.isStopped = { digestCount(nodes[0]) >= 2 }
        _ = try ViewCommand.named("digest", [])?.run(request("--timeout 60s"), context)
        #expect(
            printed.map(\.text) == [
                "Anti-entropy has not compared every partition yet, and has found no difference.\n",
                "interrupted: the nodes were not compared\n",
            ])
        #expect(printed.map(\.digestCount) == [0, 2])
    }

    @Test("The line on anti-entropy has the age of the oldest comparison") func antiEntropy() {
        var cluster = ViewFixtures.well
        for index in 0..<3 { cluster.nodes[index].oldestComparisonMilliseconds = [300, 700, 20][index] }
        cluster.nodes[2].keysDiverged = 2
        #expect(
            ViewDigest.antiEntropyLines(cluster).map(\.cells[0].text) == [
                "Anti-entropy has compared every partition within 700 ms, and has found 2 differing keys since the start."
            ])
    }

    @Test("The digest that is shown for a node is its A2.DIGEST, which includes the strong keyspaces") func root()
        throws
    {
        let server = try ServerProcess.start(.a2)
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("A2.KEYSPACE", "CREATE", "s", "PREFIX", "s:") == .ok })
        #expect(try poll(forSeconds: 40) { try client.call("SET", "s:1", "x") == .ok })
        _ = try client.call(["MSET"] + (0..<300).flatMap { ["k\($0)", "x"] })
        let view = ClusterQuestions(gatherer: ClusterGatherer([endpoint(server.port)], limits: limits)).digest()
        #expect(view.reading.cluster.keyspaces.count == 1)
        #expect(try view.reading.compared.map(\.root) == [client.call("A2.DIGEST").string])
    }

    @Test("A pause of the node does not end :memory") func pausedMemory() throws {
        let node = try ViewScriptedNode.node(1) { command in
            if command.hasPrefix("SCAN") { return .bytes("*2\r\n+0\r\n*1\r\n+key\r\n") }
            if command.hasPrefix("MEMORY") { usleep(100_000) }
            return .bytes(":2\r\n")
        }
        defer { node.close() }
        let gatherer = ClusterGatherer([endpoint(node.port)], limits: limits)
        let reading = gatherer.read()
        gatherer.limits.silenceMilliseconds = 10
        let survey = MemorySurvey(address: reading.nodes[0].address)
        let run = SurveyRun(survey, gatherer)
        repeat {
            run.turn(reading)
            ClusterPoll.sleep(until: run.links, timeoutMilliseconds: 5)
        } while !run.isWhole
        #expect(run.failures(reading).isEmpty)
        #expect(survey.progress == ScanProgress(activity: "measuring keys", done: 1, total: 2))
    }

    @Test("The bar stays within its width if the total was underestimated") func bar() {
        let style = ViewStyle(width: 40, usesColour: false, isUnicode: false)
        let lines = [3, 12].map { ScanProgress(activity: "reading", done: $0, total: 10).line(style).written(style) }
        #expect(lines == ["###....... 30% reading; Ctrl-C stops", "########## 100% reading; Ctrl-C stops"])
    }
}
