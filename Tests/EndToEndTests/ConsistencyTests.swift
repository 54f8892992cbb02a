/// The consistency `quorum` as clients see it: every kind of command is held and answered in order.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct QuorumConsistency {
        @Test("Pipelines, transactions, scripts, scans and blocked clients work under a quorum")
        func commands() throws {
            let settings = [("consistency", "quorum"), ("strong-timeout", "3600000")]
            let server = try ServerProcess.start(.a2, .init(settings: settings))
            let client = try server.connect()
            let other = try server.connect()
            #expect(try client.run("A2.CONSISTENCY") == .text("quorum"))
            let lines = ["SET k 1", "CLIENT REPLY SKIP", "INCR k", "MULTI", "INCR k", "GET k", "EXEC", "DBSIZE"]
            try client.send(raw: Array(lines.map { $0 + "\r\n" }.joined().utf8))
            #expect(try (0..<4).map { _ in try client.receive() }.first == .ok)
            #expect(try client.receive() == .array([.integer(3), .text("3")]))
            #expect(try client.receive() == .integer(1))
            #expect(try client.call("EVAL", "return redis.call('INCR', 'k')", "0") == .integer(4))

            func rounds() throws -> Int {
                let lines = try other.run("INFO placement").string?.split(whereSeparator: \.isNewline) ?? []
                return try #require(lines.first { $0.hasPrefix("a2_quorum_rounds:") }.flatMap { Int($0.dropFirst(17)) })
            }
            let before = try rounds()
            try client.send(raw: Array((0..<32).map { "INCR n\($0 % 16)\r\n" }.joined().utf8))
            #expect(try (0..<32).map { _ in try client.receive() } == (0..<32).map { .integer(1 + $0 / 16) })
            #expect(try rounds() - before < 16, "a pipeline shares its rounds")

            try client.send(raw: Array("BLPOP queue 0\r\n".utf8))
            try #require(
                try poll(forSeconds: 40) { try other.run("INFO clients").string?.contains("blocked_clients:1") == true }
            )
            #expect(try other.run("RPUSH queue job") == .integer(1))
            #expect(try client.receive() == .array([.text("queue"), .text("job")]))
            #expect(try client.run("BLPOP queue 0.01") == .nullArray)
            #expect(try client.run("FLUSHALL") == .ok)
            #expect(try client.run("DBSIZE") == .integer(0))
        }
    }
}
