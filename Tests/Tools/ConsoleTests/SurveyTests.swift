/// The lists, of a2, of Redis and of a Redis Cluster; and that other servers get nothing which they do not know.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct SurveyTests {
    private func console(_ server: ServerProcess, _ lines: String...) throws -> String {
        try ChildProcess.run(
            try TestEnvironment.a2Binary(),
            ["console", "-p", "\(server.port)", "-t", "60s", "--no-fail"] + lines.flatMap { ["-c", $0] }
        ).output
    }

    /// Runs the view as JSON, and returns one line for each row: the values of the members `names`, or "-" for a
    /// missing one.
    private func rows(_ server: ServerProcess, _ view: String, _ names: String...) throws -> [String] {
        let text = try console(server, view + " --json --timeout 60s")
        let document = try? JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any]
        return try #require(document?["rows"] as? [[String: Any]], "\(text)").map { row in
            names.map { row[$0] as? String ?? (row[$0] as? Int).map(String.init) ?? "-" }.joined(separator: " ")
        }
    }

    @Test("Servers without digests are compared key by key, whatever order their elements have")
    func replicas() throws {
        let servers = [try ServerProcess.start(.redis), try ServerProcess.start(.redis)]
        _ = try console(servers[0], "HSET h a 1 b 2", "SADD s a b c", "RPUSH l a b", "ZADD z 1 a", "SET only v")
        _ = try console(servers[1], "HSET h b 2 a 1", "SADD s c b a", "RPUSH l b a", "ZADD z 2 a")
        for server in servers { _ = try server.connect().call(["MSET"] + (0..<500).flatMap { ["k\($0)", "x"] }) }
        let nodes = servers.flatMap { ["--node", "127.0.0.1:\($0.port)"] }
        let result = try ChildProcess.run(try TestEnvironment.a2Binary(), ["console"] + nodes + ["-c", ":digest"])
        #expect(result.exit == .exited(1))
        for part in [": 3 keys\n", "\nl ", "\nonly ", "\nz "] {
            #expect(result.output.contains(part), "\(result.output)")
        }
        withExtendedLifetime(servers) {}
    }

    @Test(
        "Memory, groups, clients, slow commands and events; a view is saved",
        arguments: [ServerProcess.Kind.redis, .a2])
    func lists(_ kind: ServerProcess.Kind) throws {
        let server = try ServerProcess.start(kind)
        let client = try server.connect()
        let waiter = try server.connect()
        let directory = try TemporaryDirectory()
        _ = try client.call(["MSET"] + (0..<1500).flatMap { ["user:\($0):name", "x"] })
        for page in 0..<3 { _ = try client.call("SETRANGE", "cache:page:\(page)", "200000", "x") }
        #expect(try rows(server, ":memory", "prefix", "keys") == ["cache:page:* 3", "user:*:name 1500"])
        #expect(try console(server, "SELECT 1", ":memory --timeout 60s").contains(" in 0 keys"))

        _ = try console(
            server, "XADD s 1-1 a b", "XADD s 2-1 a b", "XGROUP CREATE s g 0",
            "XREADGROUP GROUP g w COUNT 1 STREAMS s >")
        #expect(
            try rows(server, ":groups s", "group", "consumer", "unread", "pending", "oldest_id") == [
                "g - 1 1 1-1", "g w - 1 1-1",
            ])

        try waiter.send(raw: Array("BLPOP jobs 0\r\n".utf8))
        let waiting = kind == .a2 ? "blpop jobs" : "blpop -"
        #expect(try poll(forSeconds: 60) { try rows(server, ":clients --blocked", "cmd", "waits_for") == [waiting] })
        waiter.close()

        _ = try console(
            server, "CONFIG SET slowlog-log-slower-than 0", "ECHO needle", "CONFIG SET slowlog-log-slower-than -1")
        #expect(try rows(server, ":slow", "command").contains("ECHO needle"))
        let events = try rows(server, ":events", "text")
        #expect(events.contains { $0.hasPrefix("slow: ECHO needle") })
        if kind == .a2 { #expect(events.contains { $0.hasPrefix("serving") }) }
        #expect(try rows(server, ":lag --versions", "replica") == (kind == .a2 ? ["1"] : []))

        _ = try console(
            server, ":past", ":hot", ":top", ":show --nodes s", ":show --meta s",
            ":show user:1:name > \(directory.file("k.json"))")
        // A single Redis server has no digest, so the view exits with 1 there.
        let digest = try ChildProcess.run(
            try TestEnvironment.a2Binary(), ["console", "-p", "\(server.port)", "-c", ":digest"])
        #expect(digest.exit == .exited(kind == .a2 ? 0 : 1), "\(digest)")
        #expect(
            try String(contentsOfFile: directory.file("k.json"), encoding: .utf8).contains(#""whole":true,"value":"x""#)
        )
        #expect(try client.call("INFO", "stats").string?.contains("total_error_replies:0") == true)
    }

    @Test(":show --nodes does not call a key absent that the user may not read")
    func forbiddenKey() throws {
        let server = try ServerProcess.start(.a2)
        _ = try console(server, "SET secret 1", "ACL SETUSER ops on >pw ~ops:* +@all")
        let result = try ChildProcess.run(
            try TestEnvironment.a2Binary(),
            ["console", "-p", "\(server.port)", "--user", "ops", "-a", "pw", "-c", ":show --nodes secret"])
        #expect(result.exit != .exited(0) && !result.output.contains("absent"), "\(result)")
    }

    @Test("Hot keys come from A2.HOT, or from MONITOR", arguments: [ServerProcess.Kind.redis, .a2])
    func hot(_ kind: ServerProcess.Kind) throws {
        let server = try ServerProcess.start(kind)
        let directory = try TemporaryDirectory()
        let load = try ChildProcess(
            try TestEnvironment.program("redis-cli"),
            ["-p", "\(server.port)", "-r", "-1", "-i", "0.01", "GET", "needle"], outputPath: directory.file("log"))
        defer { load.signal(9) }
        #expect(try poll(forSeconds: 60) { try rows(server, ":hot --monitor 200ms", "key") == ["needle"] })
    }

    @Test("A key that a bulk load writes once is not hot")
    func bulkLoad() throws {
        let server = try ServerProcess.start(.a2)
        let client = try server.connect()
        for batch in 0..<10 { _ = try client.call(["MSET"] + (0..<200).flatMap { ["cold:\(batch):\($0)", "x"] }) }
        #expect(try rows(server, ":hot", "key") == [])
    }

    @Test("A Redis Cluster: MOVED and ASK are followed, a MULTI is never torn, the views find the shards")
    func cluster() throws {
        var servers = [ServerProcess]()
        var busPort = 0
        for (epoch, slots) in [(1, "0 8191"), (2, "8192 16383")] {
            busPort = try ServerProcess.freePort()
            let settings = [
                ("cluster-enabled", "yes"), ("cluster-port", "\(busPort)"), ("cluster-node-timeout", "600000"),
            ]
            servers.append(try ServerProcess.start(.redis, .init(settings: settings)))
            _ = try console(servers[epoch - 1], "CLUSTER SET-CONFIG-EPOCH \(epoch)", "CLUSTER ADDSLOTSRANGE \(slots)")
        }
        let clients = try servers.map { try $0.connect() }
        _ = try clients[0].call("CLUSTER", "MEET", "127.0.0.1", "\(servers[1].port)", "\(busPort)")
        try #require(
            try poll(forSeconds: 60) {
                try clients.allSatisfy { try $0.call("CLUSTER", "INFO").string?.contains("cluster_state:ok") == true }
            })

        // b is in slot 3300, a in 15495.
        #expect(
            try console(servers[0], "SET a 1", "SET b 2", "MULTI", "INCR a", "EXEC", "GET b")
                == "OK\nOK\nOK\nQUEUED\n2\n2\n")
        #expect(try console(servers[0], "MULTI", "INCR b", "INCR a", "EXEC").contains("EXECABORT"))
        #expect(
            try console(servers[0], "WATCH b", "GET a", "INCR b", "MULTI", "INCR b", "EXEC")
                == "OK\n2\n3\nOK\nQUEUED\n\n")
        #expect(try rows(servers[0], ":memory", "prefix") == ["a", "b"])
        for (mode, text) in [("--scan", "b\na\n"), ("--bigkeys", "2 strings with 2 bytes")] {
            let walk = try ChildProcess.run(
                try TestEnvironment.a2Binary(), ["console", "-p", "\(servers[0].port)", mode])
            #expect(walk.output.contains(text))
        }
        for columns in TerminalWidthTests.widths {
            let lines = [":status --timeout 60s", ":memory --timeout 60s", "GET a"].flatMap { ["-c", $0] }
            let text = try TerminalWidthTests.shown(["console", "-p", "\(servers[0].port)"] + lines, columns: columns)
            #expect(text.contains(":\(servers[1].port)") && text.contains("2 shards") && text.contains("\"2\""))
        }

        let ids = try clients.map { try $0.call("CLUSTER", "MYID").string ?? "" }
        _ = try clients[1].call("CLUSTER", "SETSLOT", "3300", "IMPORTING", ids[0])
        _ = try clients[0].call("CLUSTER", "SETSLOT", "3300", "MIGRATING", ids[1])
        let stage = try TerminalStage(port: servers[0].port)
        let other = "127.0.0.1:\(servers[1].port)"
        try stage.run("SET {b}new 1", shows: "→ \(other)\r\nOK\r\n")
        try stage.terminal.wait(for: stage.prompt())
        try stage.run("GET a", shows: "\(other)> ")
        #expect(try clients[1].call("DBSIZE") == .integer(2))
        // Only the shard that the prompt has left knows this key. Its slot is 7365.
        _ = try clients[0].call("SET", "{c}faraway", "1")
        try stage.terminal.type("GET {c}f")
        try stage.terminal.press("\t", until: "away")
        for client in clients {
            #expect(try client.call("INFO", "errorstats").string?.contains("errorstat_ERR") == false)
        }
        withExtendedLifetime(servers) {}
    }
}
