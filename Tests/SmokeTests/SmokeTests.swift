/// The short suite's tests of the finished program. EndToEndTests and the tests of each tool go much further.
import A2TestSupport
import Foundation
import Testing

@Suite(.smoke) struct SmokeTests {
    @Test("Three durable nodes replicate, write while they are apart, lose one to kill -9, and converge")
    func convergence() throws {
        let mesh = try Mesh.durable(3, extra: ["--fsync", "always"])
        let first = try mesh.connect(0)
        #expect(try first.call("SADD", "cart", "tea", "milk") == .integer(2))
        try mesh.waitUntilEqual()

        for other in ["2", "3"] { #expect(try first.call("A2.LINK", other, "BLOCK") == .ok) }
        try #require(try poll(forSeconds: 40) { try !first.call("A2.PEERS").leaves.contains("up") })
        #expect(try first.call("INCRBY", "stock", "3") == .integer(3))
        #expect(try first.call("SREM", "cart", "milk") == .integer(1))
        let third = try mesh.connect(2)
        #expect(try third.call("INCRBY", "stock", "5") == .integer(5))
        #expect(try third.call("SADD", "cart", "bread") == .integer(1))
        mesh.kill(2)
        try mesh.start(2)
        try mesh.waitUntilWritable(2)

        for other in ["2", "3"] { #expect(try first.call("A2.LINK", other, "UP") == .ok) }
        try mesh.waitUntilEqual()
        for client in try (0..<3).map(mesh.connect) {
            #expect(try client.call("GET", "stock") == .text("8"))
            #expect(try client.call("SMEMBERS", "cart").leaves.sorted() == ["bread", "tea"])
        }
    }

    @Test("A lock in a strong keyspace stays taken when its owner is killed")
    func failover() throws {
        let mesh = try Mesh.durable(3)
        let first = try mesh.connect(0)
        try #require(try poll(forSeconds: 40) { try mesh.info(0, "a2_peers_up") == 2 })
        try #require(try first.call("A2.KEYSPACE", "CREATE", "locks", "PREFIX", "lock:") == .ok)
        try #require(try poll(forSeconds: 40) { try first.call("A2.KEYSPACE", "OWNER", "locks", "1") == .ok })
        #expect(try first.call("SET", "lock:job", "first", "NX") == .ok)
        try mesh.waitUntilEqual()
        mesh.kill(0)

        let second = try mesh.connect(1)
        try #require(try poll(forSeconds: 60) { try !second.call("GET", "lock:job").isError })
        #expect(try second.call("SET", "lock:job", "second", "NX").isNull)
        #expect(try mesh.connect(2).call("GET", "lock:job") == .text("first"))
        #expect(try second.call("SET", "lock:next", "second", "NX") == .ok)
    }

    @Test("The console completes a command in a terminal, and shows its reply")
    func console() throws {
        let server = try ServerProcess.start(.a2)
        let home = try TemporaryDirectory()
        let terminal = try PseudoTerminal(
            try TestEnvironment.a2Binary(), ["console", "-p", "\(server.port)"],
            environment: ["HOME": home.path, "NO_COLOR": "1"])
        let prompt = "127.0.0.1:\(server.port)> "
        try terminal.wait(for: prompt)
        try terminal.type("INCRBYF\t")
        try terminal.wait(for: "LOAT")
        try terminal.type("price 1.25\r")
        try terminal.wait(for: "\"1.25\"\r\n")
        try terminal.wait(for: prompt)
        try terminal.type("\u{4}")
        #expect(terminal.waitForExit() == 0)
        #expect(try server.connect().call("GET", "price") == .text("1.25"))
    }

    @Test("A snapshot of a running node restores to a node with the same keys")
    func snapshot() throws {
        let source = try ServerProcess.durable(in: TemporaryDirectory())
        let writes = [
            "SET text a PXAT 4000000000000", "RPUSH list a b", "HSET hash f v", "ZADD ranks 2 a", "XADD log 1 f v",
        ]
        let reads = [
            "DBSIZE", "GET text", "PEXPIRETIME text", "LRANGE list 0 -1", "HGETALL hash", "ZSCORE ranks a",
            "XRANGE log - +",
        ]
        .map(Transcript.words)
        #expect(try !source.connect().pipeline(writes.map(Transcript.words)).contains(where: \.isError))

        let target = try TemporaryDirectory()
        for arguments in [
            ["save", "--node", "127.0.0.1:\(source.port)", "-o", target.file("today.a2s")],
            ["restore", target.file("today.a2s"), "--data-dir", target.file("data")],
        ] {
            let result = try ChildProcess.run(try TestEnvironment.a2Binary(), ["snapshot"] + arguments)
            try #require(result.exit == .exited(0), "\(result.output)")
        }
        let restored = try ServerProcess.durable(in: target)
        try restored.waitUntilReady()
        #expect(try restored.connect().pipeline(reads) == source.connect().pipeline(reads))
    }

    @Test("The requests of the transcripts get the replies of a running redis-server")
    func likeRedis() throws {
        let servers = try [ServerProcess.Kind.a2, .redis].map { try ServerProcess.start($0) }
        var comparedCount = 0
        for name in [
            "strings", "counters", "keys", "lists", "hashes", "sets", "sorted-sets", "transactions",
        ] {
            let lines = try String(contentsOfFile: "\(Transcript.folder)/\(name).txt", encoding: .utf8).split(
                separator: "\n")
            let requests =
                ["FLUSHALL"] + lines.filter { !$0.hasPrefix("#") }.map { String($0.split(separator: " => ")[0]) }
            let replies = try servers.map { try $0.connect().pipeline(requests.map(Transcript.words)) }
            // An older Redis refuses newer options, and has other texts. TranscriptTests compares the errors.
            for (request, (own, wanted)) in zip(requests, zip(replies[0], replies[1])) where !wanted.isError {
                #expect(own == wanted, "\(name).txt: \(request)")
                comparedCount += 1
            }
        }
        #expect(comparedCount > 200)
    }
}
