/// Clocks that are ahead, and clocks that are set while nodes run.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct ClockTests {
    private func shimmed(_ directory: TemporaryDirectory, seconds: Int) throws -> [String: String] {
        [
            "LD_PRELOAD": try Shim.clock.build(in: directory),
            "SET_CLOCK_FILE": try directory.write("\(seconds)", to: "offset"),
        ]
    }

    private func hasRoundTrip(_ client: RESPClient) throws -> Bool {
        let fields = try client.call("A2.PEERS").elements?.first?.elements ?? []
        let name = fields.firstIndex { $0.string == "rtt-ms" }
        return name.map { (fields[$0 + 1].integerValue ?? -1) >= 0 } ?? false
    }

    private func linked(_ own: Int, _ ports: [Int]) -> [String] {
        ["--node-id", "\(own + 1)", "--peer-port", "\(ports[own])", "--peer", "127.0.0.1:\(ports[1 - own])"]
    }

    @Test("With a peer whose clock is ahead no stamp is given that the disk does not know of")
    func peerAhead() throws {
        let directory = try TemporaryDirectory()
        let other = try TemporaryDirectory()
        let ports = [try ServerProcess.freePort(), try ServerProcess.freePort()]
        let ahead = try ServerProcess.durable(in: other, linked(1, ports), environment: try shimmed(other, seconds: 20))
        let server = try ServerProcess.durable(in: directory, linked(0, ports))
        let far = try ahead.connect()
        let near = try server.connect()
        #expect(try poll(forSeconds: 30) { try far.call("SET", "key", "1") == .ok })
        #expect(try poll(forSeconds: 30) { try near.call("GET", "key").string == "1" })
        #expect(try poll(forSeconds: 30) { try near.call("A2.READY") == .ok })
        let written = try #require(try near.increment("key"))
        #expect(written > nowMilliseconds() + 10_000, "the peer's clock is not ahead")
        #expect(try directory.leaseMilliseconds() > written)
        ahead.end(SIGTERM)
        server.end(SIGTERM)
    }

    @Test("A clock that jumps ahead does not extend the lease, so the node accepts writes after a restart")
    func jumpAhead() throws {
        let directories = [try TemporaryDirectory(), try TemporaryDirectory()]
        let ports = [try ServerProcess.freePort(), try ServerProcess.freePort()]
        let peer = try ServerProcess.durable(in: directories[1], linked(1, ports))
        var server = try ServerProcess.durable(
            in: directories[0], linked(0, ports), environment: try shimmed(directories[0], seconds: 0))
        let client = try server.connect()
        try #require(try poll(forSeconds: 30) { try client.call("SET", "key", "1") == .ok && hasRoundTrip(client) })
        _ = try directories[0].write("86400", to: "offset")
        #expect(try client.errorCode("SET key 2") == "MISCONF")
        server.end(SIGKILL)
        #expect(try directories[0].leaseMilliseconds() < nowMilliseconds() + 60_000)
        server = try ServerProcess.durable(in: directories[0], linked(0, ports))
        #expect(try poll(forSeconds: 30) { try server.connect().call("SET", "key", "3") == .ok })
        for each in [server, peer] { each.end(SIGTERM) }
    }

    @Test("The lease of a single node falls again once its clock is corrected")
    func leaseFalls() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, environment: try shimmed(directory, seconds: 0))
        _ = try directory.write("86400", to: "offset")
        try #require(try poll(forSeconds: 30) { try directory.leaseMilliseconds() > nowMilliseconds() + 60_000 })
        _ = try directory.write("0", to: "offset")
        #expect(try poll(forSeconds: 30) { try directory.leaseMilliseconds() < nowMilliseconds() + 60_000 })
        server.end(SIGTERM)
    }

    @Test("A clock that is set back stops nothing: timeouts, expiry, rates and the log continue")
    func clockSetBack() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, environment: try shimmed(directory, seconds: 0))
        let client = try server.connect()
        let other = try server.connect()
        #expect(try client.call("SET", "before", "1") == .ok)
        _ = try directory.write("-3600", to: "offset")
        // Nothing waits for the hour to pass.
        client.timeoutSeconds = 20
        #expect(try client.call("SET", "fleeting", "1", "PX", "1") == .ok)
        #expect(try client.call("WAIT", "1", "100") == .integer(0))
        #expect(try client.call("CLIENT", "PAUSE", "200", "ALL") == .ok)
        #expect(try client.call("GET", "before").string == "1")
        let isSwept = try poll(forSeconds: 40) { try other.call("DBSIZE") == .integer(1) }
        #expect(isSwept, "what has expired is still there")
        let logEnd = try #require(Int(try server.info("a2_log_end")))
        #expect(try client.call("SET", "after", "1") == .ok)
        let isTold = try poll(forSeconds: 40) { try (Int(server.info("a2_log_end")) ?? 0) > logEnd }
        #expect(isTold, "INFO persistence stands still")
        server.end(SIGTERM)
    }

    @Test("Nodes whose clocks are all set back keep replicating")
    func allSetBack() throws {
        let directories = [try TemporaryDirectory(), try TemporaryDirectory()]
        let ports = [try ServerProcess.freePort(), try ServerProcess.freePort()]
        let servers = try (0..<2).map { number in
            try ServerProcess.durable(
                in: directories[number], linked(number, ports),
                environment: try shimmed(directories[number], seconds: 3600))
        }
        let clients = try servers.map { try $0.connect() }
        #expect(try poll(forSeconds: 30) { try clients[0].call("SET", "before", "1") == .ok })
        #expect(try poll(forSeconds: 30) { try clients[1].call("GET", "before").string == "1" })
        // Each has heard what the other's clock says.
        for client in clients { #expect(try poll(forSeconds: 30) { try hasRoundTrip(client) }) }
        for directory in directories { _ = try directory.write("0", to: "offset") }
        for (number, client) in clients.enumerated() {
            // The node whose clock is set back later leads the other until then, and rejects writes.
            #expect(try poll(forSeconds: 30) { try client.call("SET", "after:\(number)", "1") == .ok })
            let isThere = try poll(forSeconds: 30) {
                try clients[1 - number].call("GET", "after:\(number)").string == "1"
            }
            #expect(isThere, "what node \(number + 1) wrote is held")
        }
        for server in servers { server.end(SIGTERM) }
    }

    /// One increment, once the node takes writes, and when it was written.
    private func writtenMilliseconds(_ client: RESPClient, _ key: String) throws -> Int64 {
        #expect(try poll(forSeconds: 30) { try client.call("SET", "ready", "yes") == .ok })
        return try #require(try client.increment(key))
    }

    /// All members have all that was written up to then, and the disk has heard of it: it does with the next heartbeat.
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
