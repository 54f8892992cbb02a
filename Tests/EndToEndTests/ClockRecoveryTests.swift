/// How the tools recover a cluster whose clocks were far ahead.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct ClockRecoveryTests {
    private func shimmed(_ directory: TemporaryDirectory, seconds: Int) throws -> [String: String] {
        [
            "LD_PRELOAD": try Shim.clock.build(in: directory),
            "SET_CLOCK_FILE": try directory.write("\(seconds)", to: "offset"),
        ]
    }

    private func linked(_ own: Int, _ ports: [Int]) -> [String] {
        ["--node-id", "\(own + 1)", "--peer-port", "\(ports[own])", "--peer", "127.0.0.1:\(ports[1 - own])"]
    }

    /// Waits until the node accepts writes, increments `key`, and returns the time of that write in Unix milliseconds.
    private func writtenMilliseconds(_ client: RESPClient, _ key: String) throws -> Int64 {
        #expect(try poll(forSeconds: 30) { try client.call("SET", "ready", "yes") == .ok })
        return try #require(try client.increment(key))
    }

    /// Waits until every member has all writes up to `milliseconds`, and the node has saved that cut, which it does
    /// with the next heartbeat.
    private func waitUntilStable(_ server: ServerProcess, _ milliseconds: Int64) throws {
        let client = try server.connect()
        func stable() throws -> Int64 {
            let lines = (try client.call("INFO", "crdt").string ?? "").split(whereSeparator: \.isNewline)
            let name = "crdt_gc_gvc_min:"
            return lines.first { $0.hasPrefix(name) }.flatMap { Int64($0.dropFirst(name.count)) } ?? 0
        }
        #expect(try poll(forSeconds: 30) { try stable() >= milliseconds })
        let first = try stable()
        #expect(try poll(forSeconds: 30) { try stable() > first })
    }

    @Test(
        "A cluster that has lived in another decade is given the stamps of today by a snapshot restored as new writes")
    func decadesAhead() throws {
        let directories = [try TemporaryDirectory(), try TemporaryDirectory()]
        let ports = [try ServerProcess.freePort(), try ServerProcess.freePort()]
        let decades = 1_000_000_000
        func start(_ number: Int, ahead seconds: Int) throws -> ServerProcess {
            try ServerProcess.durable(
                in: directories[number], linked(number, ports),
                environment: try shimmed(directories[number], seconds: seconds))
        }
        func waitForCount(_ servers: [ServerProcess], _ count: String) throws {
            for server in servers {
                let client = try server.connect()
                #expect(
                    try poll(forSeconds: 30) { try client.call("GET", "count").string == count },
                    "\(server.process.output)")
            }
        }
        var servers = try (0..<2).map { try start($0, ahead: decades) }
        let written = try servers.map { try writtenMilliseconds(try $0.connect(), "count") }
        try waitForCount(servers, "2")
        for server in servers { try waitUntilStable(server, written.max() ?? 0) }
        for server in servers { server.end(SIGTERM) }

        servers = try (0..<2).map { try start($0, ahead: 0) }
        let far = try writtenMilliseconds(try servers[0].connect(), "count")
        #expect(far > nowMilliseconds() + Int64(decades) * 900)
        try waitForCount(servers, "3")
        #expect(servers[0].process.output.contains("ahead of this node's clock"), "\(servers[0].process.output)")
        let snapshot = directories[0].file("saved.a2s")
        let program = try TestEnvironment.a2Binary()
        let saved = try ChildProcess.run(
            program, ["snapshot", "save", "--node", "127.0.0.1:\(servers[0].port)", "-o", snapshot, "-q"])
        #expect(saved.exit == .exited(0), "\(saved.output)")
        for server in servers { server.end(SIGTERM) }

        let data = directories[0].file("data")
        let restored = try ChildProcess.run(
            program, ["snapshot", "restore", snapshot, "--data-dir", data, "--force", "--as-new-writes"])
        #expect(restored.exit == .exited(0), "\(restored.output)")
        #expect(try directories[0].leaseMilliseconds() < nowMilliseconds() + 60_000)
        try FileManager.default.removeItem(atPath: directories[1].file("data"))
        servers = try (0..<2).map { try start($0, ahead: 0) }
        for server in servers {
            #expect(try writtenMilliseconds(try server.connect(), "count") < nowMilliseconds() + 60_000)
        }
        try waitForCount(servers, "5")
        #expect(!servers[0].process.output.contains("ahead of this node's clock"))
        for server in servers { server.end(SIGTERM) }
    }
}
