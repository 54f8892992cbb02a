/// The client library against real nodes, through its public interface only.
import A2Client
import A2TestSupport
import Glibc
import Testing

@Suite(.blocking) struct DatabaseTests {
    private func start(_ settings: [(String, String)] = [], password: String? = nil) throws -> ServerProcess {
        try .start(.a2, .init(settings: settings + [("window-bytes", "1mb")], password: password, threads: 1))
    }

    private func connect(_ ports: Int..., change: (inout Configuration) -> Void = { _ in }) throws -> Database {
        var configuration = Configuration(nodes: ports.map { "127.0.0.1:\($0)" })
        configuration.timeout = .seconds(60)
        configuration.connectTimeout = .seconds(40)
        change(&configuration)
        return try Database(configuration)
    }

    private func wait(for field: String, on server: ServerProcess) throws {
        let client = try server.connect()
        try #require(
            try poll(forSeconds: 40) { try client.call("INFO", "clients").string?.contains(field + "\r\n") == true })
    }

    @Test("Commands of many tasks run once each, and share no connection state") func commands() async throws {
        let server = try start()
        let database = try connect(server.port)
        let counts = try await withThrowingTaskGroup { group in
            for _ in 0..<200 { group.addTask { try await database.command("INCR", "n").integer ?? 0 } }
            return try await group.reduce(into: Set<Int64>()) { $0.insert($1) }
        }
        #expect(counts == Set(1...200))
        let binary = Bytes([0, 255] as [UInt8])
        let replies = try await database.pipeline([
            ["SELECT", "1"], ["SET", "b", binary], ["MGET", "b", "n"], ["INCR", "b"],
        ])
        #expect(replies.prefix(3) == [.status("OK"), .status("OK"), .array([.bytes(binary), .null])])
        #expect(replies[3] == .error("ERR value is not an integer or out of range"))
        try await database.command("MULTI")
        #expect(try await database.command("GET", "n").integer == 200)
        let single = try connect(server.port) { $0.connectionsMax = 1 }
        let consistency = try await single.command("A2.CONSISTENCY")
        try await single.command("A2.CONSISTENCY", "QUORUM")
        #expect(try await single.command("A2.CONSISTENCY") == consistency)
        let outcome = try await database.withConnection { own in
            try await own.command("WATCH", "n")
            try await database.command("INCR", "n")
            return try await own.pipeline([["MULTI"], ["DEL", "n"], ["EXEC"]])
        }
        #expect(outcome.last == .null)
        var messages = try await database.subscribe(to: ["news"]).makeAsyncIterator()
        #expect(try await database.command("PUBLISH", "news", "hello") == .integer(1))
        #expect(try await messages.next()?.payload == "hello")
        database.close()
        await #expect(throws: DatabaseError.cancelled) { try await database.command("PING") }
        try wait(for: "connected_clients:1", on: server)
    }

    @Test("Strong keys have versions, order and atomic batches") func strongKeys() async throws {
        let server = try start([("strong", "0:s")])
        let database = try connect(server.port)
        let first = try await database.put("s", "1", ifVersion: 0)
        await #expect(throws: DatabaseError.versionMismatch(current: first)) {
            try await database.put("s", "2", ifVersion: 0)
        }
        for mode in [ReadMode.local, .nearest, .consistent] {
            let entry = try await database.get("s", mode: mode)
            #expect(entry?.value == "1" && entry?.version == first)
        }
        await #expect(throws: DatabaseError.versionMismatch(current: first)) {
            try await database.batch([.put("s1", "x"), .delete("s", ifVersion: first + 1)])
        }
        #expect(try await database.batch([.get("s1"), .delete("s")]) == [.read(nil), .deleted(existed: true)])
        #expect(try await !database.delete("s"))
        let keys = (1000..<2100).map { Bytes("s\($0)") }
        try await database.batch(keys.map { .put($0, $0) })
        try await database.command("HSET", "s1500+", "f", "v")
        #expect(try await database.scan(from: "s", limit: .max).map(\.value) == keys)
        #expect(
            try await database.scan(from: "s", to: "s2050", limit: 1010, reversed: true).map(\.key)
                == keys[40..<1050].reversed())
        await #expect(throws: DatabaseError.self) { try await database.batch([.put("crdt", "x")]) }
        #expect(try await database.command("EXISTS", "crdt") == .integer(0))
        withExtendedLifetime(server) {}
    }

    @Test("Calls move to another node, but a write that may have run is not repeated") func failover() async throws {
        let first = try start()
        let second = try start()
        let third = try start()
        let waiting = try start([("peer", "127.0.0.1:\(try ServerProcess.freePort())")])
        let database = try connect(try ServerProcess.freePort(), waiting.port, first.port, second.port, third.port)
        #expect(try await database.command("INCR", "n") == .integer(1))
        first.stop()
        #expect(try await database.command("INCR", "n") == .integer(1))
        _ = try second.connect().call("CLIENT", "PAUSE", "600000", "WRITE")
        // An ordinary task would start only when the other tests leave the cooperative pool free.
        let write = Task.immediate { try await database.command("INCR", "n") }
        try wait(for: "blocked_clients:1", on: second)
        second.process.signal(SIGKILL)
        guard case .outcomeUnknown? = await #expect(throws: DatabaseError.self, performing: { try await write.value })
        else {
            throw TestSupportError("the outcome should be unknown")
        }
        #expect(try await database.command("GET", "n") == .null)
        withExtendedLifetime((waiting, third)) {}
    }

    @Test("A call that waits for a connection ends at its timeout, and any call when it is cancelled")
    func waiting() async throws {
        let server = try start()
        let database = try connect(server.port) { $0.connectionsMax = 1 }
        let blocked = Task.immediate { try await database.command("BLPOP", "q", "0", timeout: .seconds(3600)) }
        try wait(for: "blocked_clients:1", on: server)
        await #expect(throws: DatabaseError.unavailable("all connections were busy until the timeout")) {
            try await database.command("INCR", "n", timeout: .milliseconds(20))
        }
        blocked.cancel()
        await #expect(throws: DatabaseError.self) { try await blocked.value }
        #expect(try await database.command("GET", "n") == .null)
    }

    @Test("TLS verifies the node, and a wrong password is not retried") func security() async throws {
        let directory = try TemporaryDirectory()
        let port = try ServerProcess.freePort()
        for words in [["authority"], ["server", "localhost", "127.0.0.1"]] {
            _ = try ChildProcess.run(TestEnvironment.a2Binary(), ["certificates"] + words + ["--dir", directory.path])
        }
        let files = [
            ("tls-cert-file", directory.file("localhost.crt")), ("tls-key-file", directory.file("localhost.key")),
        ]
        let server = try start([("tls-port", "\(port)")] + files, password: "secret")
        let trust = Configuration.Encryption(authorityFile: directory.file("ca.crt"))
        #expect(
            try await connect(port) {
                $0.password = "secret"
                $0.encryption = trust
            }.command("PING").string
                == "PONG")
        let wrong = try connect(port) {
            $0.password = "wrong"
            $0.encryption = trust
        }
        let refusal = await #expect(throws: DatabaseError.self) { try await wrong.command("PING") }
        #expect("\(refusal as Any)".contains("WRONGPASS"))
        let untrusting = try connect(port) {
            $0.password = "secret"
            $0.encryption = .init()
        }
        await #expect(throws: DatabaseError.self) { try await untrusting.command("PING", timeout: .milliseconds(300)) }
        withExtendedLifetime((server, directory)) {}
    }
}
