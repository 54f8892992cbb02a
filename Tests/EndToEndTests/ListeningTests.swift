/// Clients that wait and listen, on real processes.
import A2Base
import A2TestSupport
import Foundation
import Testing

extension RESPClient {
    /// Sends a line of words without waiting for the reply.
    func start(_ line: String) throws {
        enqueue(words(line))
        try sendEnqueued()
    }

    @discardableResult
    func texts(_ line: String) throws -> [String] { try call(bytes: words(line)).leaves }

    func awaitBlocked(_ count: Int) throws {
        try #require(
            try poll(forSeconds: 40) {
                try call("INFO", "clients").string?.contains("blocked_clients:\(count)\r\n") == true
            })
    }
}

extension ServerPair {
    /// Plays a story on both servers; what it returns has to be equal.
    func expectSame(location: SourceLocation = #_sourceLocation, _ story: (ServerProcess) throws -> [Reply]) throws {
        let expected = try story(oracle)
        let actual = try story(subject)
        let first = zip(expected, actual).first { $0 != $1 }
        #expect(first == nil && expected.count == actual.count, "\(first as Any)", sourceLocation: location)
    }
}

extension EndToEnd {
    @Suite struct Listening {
        @Test("Blocked clients are served in Redis' order, across loops", arguments: [2, 3])
        func blocking(version: Int) throws {
            try ServerPair(.init(threads: 4)).expectSame { server in
                let driver = try server.connect(protocolVersion: version)
                try driver.texts("XGROUP CREATE s g $ MKSTREAM")
                let waiting = try [
                    "BLPOP none a 0", "BRPOP a 0", "BLMOVE a b LEFT RIGHT 0", "BRPOPLPUSH b c 0",
                    "BLMPOP 0 1 c LEFT COUNT 5",
                    "BZPOPMIN z 0", "BZPOPMAX z 0", "BZMPOP 0 2 none z MIN COUNT 2", "XREAD BLOCK 0 STREAMS none s 0 $",
                    "XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XREADGROUP GROUP g d BLOCK 0 STREAMS s >",
                ].enumerated().map { index, line in
                    let client = try server.connect(protocolVersion: version)
                    try client.start(line)
                    try driver.awaitBlocked(index + 1)
                    return client
                }
                let lines = [
                    "MULTI", "RPUSH a lost", "DEL a", "BLPOP a 0", "EXEC", "RPUSH a 1 2 3", "ZADD y 1 a 2 b 3 c 4 d",
                    "RENAME y z",
                    "XADD s 1 f v", "XGROUP DESTROY s g", "BLPOP none 0.01", "BLPOP a -1", "BLPOP s 0",
                ]
                // Redis 7.2 has reworded the error for a reader whose group is destroyed; `NewerRedis` checks the text.
                return try driver.pipeline(lines.map(words))
                    + waiting.map { client in
                        let reply = try client.receive()
                        return reply.isError && reply.leaves[0].hasPrefix("NOGROUP ") ? .error(bytes("NOGROUP")) : reply
                    }
            }
        }

        @Test("Subscribers hear what Redis' do", arguments: [2, 3]) func subscribing(version: Int) throws {
            try ServerPair(.init(threads: 2)).expectSame { server in
                let listener = try server.connect(protocolVersion: version)
                let driver = try server.connect()
                var replies = try listener.pipeline(
                    ["UNSUBSCRIBE", "SUBSCRIBE a", "PSUBSCRIBE a*", "SSUBSCRIBE a", "PING", "GET k"].map(words))
                replies += try driver.pipeline(
                    [
                        "PUBLISH a 1", "SPUBLISH a 2", "PUBLISH ab \(String(repeating: "x", count: 50_000))",
                        "PUBLISH b 3",
                        "PUBSUB CHANNELS", "PUBSUB NUMSUB a b", "PUBSUB NUMPAT", "PUBSUB SHARDCHANNELS b*",
                        "PUBSUB SHARDNUMSUB a",
                    ].map(words))
                replies += try (0..<4).map { _ in try listener.receive() }
                #expect(try driver.texts("PUBSUB HELP").count > 5)
                return try replies
                    + listener.pipeline(["PUNSUBSCRIBE", "SUNSUBSCRIBE a", "RESET", "PUBLISH a 1"].map(words))
            }
        }

        @Test("Keyspace notifications have Redis' names and order") func notifications() throws {
            let commands = """
                GET a;SET a 1 EX 99;INCR a;INCRBYFLOAT a 1;APPEND a 1;SETRANGE a 0 1;SETBIT a 70 1;PERSIST a;GETEX a EX 99;RENAME a b;\
                COPY b a;COPY b a DB 1;COPY b a DB 1 REPLACE;COPY b a REPLACE;SET v 1;MOVE v 1;SET v 1;RENAME v a;\
                BITOP NOT c a;GETDEL c;MSET a 1 b 2;EXPIRE a 0;DEL a b;RPUSH l 1 2 3 4 5;LSET l 0 9;LINSERT l AFTER 9 8;\
                LREM l 0 8;LREM l 0 8;SORT l STORE m;LMOVE l m LEFT LEFT;BLPOP l 0;RPOP l 1;LTRIM l 9 9;SADD s 1 2;SADD s 1;\
                SUNIONSTORE t s;SMOVE s t 1;SPOP s;SREM t 1 2;HSET h f 1;HINCRBY h f 1;HDEL h f;ZADD z 1 a 2 b 3 c;ZINCRBY z 1 a;\
                ZRANGESTORE y z 0 -1;ZPOPMIN z;ZREM z c;ZREMRANGEBYRANK z 0 9;PFADD p a;XADD x 1 f v;XADD x MAXLEN 1 2 f v;\
                XGROUP CREATE x g 0;XGROUP CREATECONSUMER x g c;XDEL x 2;XSETID x 5;XGROUP DESTROY x g;SET e 1 PX 20
                """
            try ServerPair().expectSame { server in
                let listener = try server.connect()
                let driver = try server.connect()
                try driver.texts("CONFIG SET notify-keyspace-events KEAnm")
                var replies = [try listener.call("PSUBSCRIBE", "*")]
                _ = try driver.pipeline(commands.split(separator: ";").map { words(String($0)) })
                while replies.last?.leaves.last != "expired" { replies.append(try listener.receive()) }
                return replies
            }
        }

        @Test(
            "Caches are invalidated as Redis does it", arguments: ["", "BCAST PREFIX a", "OPTIN", "OPTOUT", "NOLOOP"])
        func tracking(options: String) throws {
            try ServerPair(.init(threads: 2)).expectSame { server in
                let reader = try server.connect(protocolVersion: 3)
                let writer = try server.connect()
                var replies = try reader.pipeline(
                    [
                        "CLIENT TRACKING ON \(options)", "CLIENT CACHING \(options == "OPTIN" ? "YES" : "NO")",
                        "CLIENT TRACKINGINFO", "GET a", "GET b",
                    ].map(words))
                for line in ["SET a 1", "SET b 1", "SET b 2"] { try writer.texts(line) }
                replies.append(try reader.receive())
                try writer.texts("FLUSHALL")
                repeat { replies.append(try reader.receive()) } while replies.last?.leaves != ["invalidate"]
                return replies
            }
        }

        @Test("Clients that go while jobs come lose none but those already sent to them") func departures() throws {
            let server = try startSubject(.init(threads: 4))
            let driver = try server.connect()
            var received = 0
            for _ in 0..<5 {
                let workers = try (0..<60).map { _ in try server.connect() }
                for worker in workers { try worker.start("BLPOP q 0") }
                try driver.awaitBlocked(workers.count)
                for worker in workers {
                    try driver.start("RPUSH q job")
                    shutdown(worker.descriptor, Int32(SHUT_WR))
                }
                for _ in workers { _ = try driver.receive() }
                received += try workers.count { try !$0.receiveToEnd().isEmpty }
                _ = try poll(forSeconds: 40) {
                    received += try driver.texts("LPOP q 100").count
                    return received % 60 == 0
                }
            }
            #expect(received == 300)
        }

        @Test("A subscriber that does not read is closed") func slowSubscriber() throws {
            let server = try startSubject()
            let listener = try server.connect()
            let driver = try server.connect()
            _ = try driver.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0")
            try listener.texts("SUBSCRIBE c")
            let payload = String(repeating: "x", count: 500_000)
            #expect(try poll(forSeconds: 40) { try driver.call("PUBLISH", "c", payload) == .integer(0) })
            listener.close()
        }

        @Test("Messages, notifications and jobs cross to another node") func twoNodes() throws {
            let mesh = try Mesh(2, settings: [("notify-keyspace-events", "KA")])
            try mesh.waitUntilAllWritable()
            let writer = try mesh.connect(0)
            let reader = try mesh.connect(1)
            let listener = try mesh.connect(1)
            try listener.texts("SUBSCRIBE changes")
            try #require(try poll(forSeconds: 40) { try writer.texts("PUBLISH changes 0") == ["1"] })
            _ = try writer.pipeline((1...200).flatMap { [words("INCR n"), words("PUBLISH changes \($0)")] })
            for number in 0...200 {
                #expect(try listener.receive().leaves.last == "\(number)")
                #expect(try (reader.texts("GET n").first.flatMap { Int($0) } ?? 0) >= number)
            }
            try listener.texts("SUBSCRIBE __keyspace@0__:h")
            _ = try writer.pipeline(["HSET h a 1 b 2", "EXPIRE h 99", "DEL h"].map(words))
            #expect(try (0..<3).map { _ in try listener.receive().leaves.last } == ["hset", "expire", "del"])

            let page = TestEnvironment.packageRoot + "/Sources/Tools/Guides/a2-replication.md"
            let program = try String(contentsOfFile: page, encoding: .utf8).components(separatedBy: "```python\n")[1]
                .components(separatedBy: "```")[0]
            let result = try ChildProcess.run(
                TestEnvironment.pythonWithRedis(), ["-c", program, "\(mesh.node(0).port)", "\(mesh.node(1).port)"])
            #expect(result.output == "100 jobs done\n")
        }
    }
}
