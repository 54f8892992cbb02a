/// Strong keyspaces over real processes: creation, routing, versions, and operation.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct StrongKeyspaceTests {
        /// Node 1 owns s:, and no stall of this machine can cause an election.
        private static func pinnedMesh() throws -> Mesh {
            let timeouts = [("strong-timeout", "40000"), ("strong-election-timeout", "40000")]
            let mesh = try Mesh(
                3, settings: timeouts + [("script-time-limit", "0"), ("enable-debug-command", "yes")], isDurable: true)
            try mesh.waitUntilAllWritable()
            let owner = try mesh.connect(0)
            let other = try mesh.connect(1)
            // Both nodes propose the same keyspace, so both commands succeed whichever proposal wins.
            try other.send(raw: bytes("A2.KEYSPACE CREATE s PREFIX s:\r\n"))
            try #require(try owner.run("A2.KEYSPACE CREATE s PREFIX s:").string?.hasPrefix("OK") == true)
            #expect(try other.receive().string?.hasPrefix("OK") == true)
            // The keyspace may have been created before all nodes had joined.
            try #require(try poll(forSeconds: 40) { try owner.run("A2.KEYSPACE VOTERS s 1 2 3") == .ok })
            try #require(try poll(forSeconds: 40) { try owner.run("A2.KEYSPACE OWNER s 1") == .ok })
            try #require(try poll(forSeconds: 40) { try other.keyspaceField("s", "owner") == .integer(1) })
            return mesh
        }

        @Test("A keyspace is created, inspected, recovered and dropped")
        func lifeCycle() throws {
            let server = try ServerProcess.start(.a2, .init(settings: [("strong-timeout", "40000")]))
            let client = try server.connect()
            try client.run("SET old:1 v")
            #expect(try client.run("A2.KEYSPACE CREATE old PREFIX old:").string?.contains("CRDT keys") == true)
            #expect(try client.run("GET old:1") == .text("v"))
            #expect(try client.errorCode("A2.GET s:a") == "NOTSTRONG")
            for _ in 0..<2 { #expect(try client.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok) }
            #expect(try client.run("A2.KEYSPACE CREATE s PREFIX t:").string?.contains("another definition") == true)
            #expect(try client.run("A2.KEYSPACE CREATE t PREFIX s:t").string?.contains("overlap") == true)
            #expect(try client.run("A2.KEYSPACE OF s:a") == .text("s"))
            #expect(try client.run("A2.KEYSPACE OF a").isNull)
            #expect(try client.run("A2.KEYSPACE LIST").elements?.count == 1)
            #expect(try client.keyspaceField("s", "prefix") == .text("s:"))
            #expect(try client.errorCode("A2.KEYSPACE HELP") == "")

            let version = try #require(try client.run("A2.SET s:a 1 IFVER 0").integerValue)
            #expect(try client.run("A2.SET s:a 2 IFVER 0").string == "VERMISMATCH \(version)")
            #expect(try client.run("A2.KEYSPACE OWNER s 1") == .ok)
            #expect(try client.run("A2.KEYSPACE VOTERS s 1 1").string == "ERR node 1 is named twice")
            #expect(try client.run("A2.KEYSPACE VOTERS s AUTO") == .ok)
            #expect(try client.run("A2.KEYSPACE RECOVER s FORCE").description.hasPrefix("+OK keyspace"))
            #expect(try client.run("A2.READ NEAREST") == .ok)
            #expect(try client.run("A2.GET s:a") == .array([.text("1"), .integer(version)]))
            #expect(try client.run("A2.SCAN s: s;").elements?.first?.elements?.count == 1)
            #expect(try client.run("A2.DEL s:a IFVER \(version)") == .integer(1))
            #expect(try #require(try client.run("A2.SET s:a 1").integerValue) > version)

            #expect(try client.run("A2.KEYSPACE DROP s") == .ok)
            #expect(try client.run("GET s:a").isNull)
            #expect(try client.run("A2.KEYSPACE LIST") == .array([]))
        }

        @Test("A flush that stops after some keyspaces replies UNCERTAIN")
        func partialFlush() throws { try runSteps("partial_flush", of: "operation.py") }

        @Test("A restarted voter shows no commit index before it has read its log")
        func infoWhileLoading() throws {
            let directory = try TemporaryDirectory()
            let server = try ServerProcess.durable(in: directory, ["--strong-timeout", "40000"])
            let client = try server.connect()
            try #require(try poll(forSeconds: 40) { try client.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok })
            let value = String(repeating: "x", count: 1 << 20)
            for key in 0..<16 { try #require(try client.call("SET", "s:\(key)", value) == .ok) }
            server.end(SIGTERM)

            let restarted = try ServerProcess.durable(in: directory)
            let again = try restarted.connect()
            var commit: Int64?
            let deadline = ContinuousClock.now + .seconds(40)
            // Polls in a tight loop, because the pauses of `poll` would often miss the time in which the keyspace
            // loads.
            while commit == nil, .now < deadline { commit = try again.keyspaceField("s", "commit")?.integerValue }
            #expect((commit ?? 0) > 0)
            #expect(try again.keyspaceField("s", "state") == .text("open"))
            restarted.end(SIGKILL)
        }

        @Test("Commands that span the database reach its keyspaces, and nothing atomic crosses one's border")
        func borders() throws {
            let server = try ServerProcess.start(
                .a2, .init(settings: [("strong", "0:a:,0:b:,1:"), ("strong-timeout", "40000")]))
            let client = try server.connect()
            try #require(try poll(forSeconds: 40) { try client.run("A2.READY") == .ok })
            let names = (0..<40).flatMap { ["a:\($0)", "b:\($0)", "c:\($0)"] }
            let replies = try client.pipeline(names.map { [bytes("SET"), bytes($0), bytes("1")] })
            #expect(replies.allSatisfy { $0 == .ok })
            #expect(try client.run("KEYS *").elements?.compactMap(\.string).sorted() == names.sorted())
            #expect(try client.run("KEYS a:1*").elements?.count == 11)
            #expect(try client.run("DBSIZE") == .integer(120))
            var cursor = "0"
            var scanned = [String]()
            repeat {
                let page = try #require(try client.run("SCAN \(cursor) COUNT 7").elements)
                cursor = page[0].string ?? "0"
                scanned += page[1].elements?.compactMap(\.string) ?? []
            } while cursor != "0"
            #expect(scanned.sorted() == names.sorted())

            let crossing = [
                "MSET a:1 1 b:1 1", "MSETNX a:1 1 c:1 1", "RENAME a:1 c:1", "MOVE a:1 2", "MOVE c:1 1",
                "COPY c:1 c:2 DB 1", "SORT c:l BY a:*",
                "SORT a:l GET *", "WATCH a:1 c:1", "EVAL redis.call('incr','a:1')redis.call('incr','c:1') 0",
                "EVAL redis.call('incr','c:1')redis.call('incr','a:1') 0", "EVAL redis.call('flushdb') 1 c:1",
                "EVAL redis.call('select',2)redis.call('incr','a:1') 1 a:1",
            ]
            for line in crossing { #expect(try client.errorCode(line) == "CROSSKEYSPACE", "\(line)") }
            for second in ["INCR c:1", "SELECT 1", "CONFIG GET port", "FLUSHALL"] {
                for line in ["MULTI", "INCR a:1", second] { try client.run(line) }
                #expect(try client.run("EXEC").string?.contains("CROSSKEYSPACE") == true, "\(second)")
            }
            for line in ["MULTI", "INCR a:1", "A2.SET a:2 v IFVER 0"] { try client.run(line) }
            #expect(try client.errorCode("EXEC") == "VERMISMATCH")
            for line in ["RPUSH a:list v", "MULTI", "INCR a:1", "A2.DEL a:list IFVER 5"] { try client.run(line) }
            #expect(try client.errorCode("EXEC") == "WRONGTYPE")
            #expect(try client.run("EVAL return(redis.call('incr','a:1')) 0") == .integer(2))
            #expect(try client.run("GET c:1") == .text("1"))
            #expect(try client.run("FLUSHDB") == .ok)
            #expect(try client.run("KEYS *") == .array([]))
        }

        @Test("Through a node that is not the owner: scripts, permissions, messages and blocked clients")
        func forwarding() throws {
            let mesh = try Self.pinnedMesh()
            let owner = try mesh.connect(0)
            let client = try mesh.connect(1)
            let other = try mesh.connect(1)

            let script = "return(redis.call('incr',ARGV[1]))"
            let hash = try #require(try client.call("SCRIPT", "LOAD", script).string)
            #expect(try client.run("EVALSHA \(hash) 1 s:a s:a") == .integer(1))
            let library = "#!lua name=l\nredis.register_function('f', function(k) return redis.call('incr', k[1]) end)"
            #expect(try client.call("FUNCTION", "LOAD", library) == .text("l"))
            #expect(try client.run("FCALL f 1 s:a") == .integer(2))
            try client.run("CONFIG SET busy-reply-threshold 10")
            let endless = "redis.call('incr', KEYS[1]) while true do end"
            other.enqueue(["EVAL", endless, "1", "s:a"].map(bytes))
            try other.flush()
            try #require(try poll(forSeconds: 40) { try client.errorCode("PING") == "BUSY" })
            #expect(try client.run("SCRIPT KILL") == .ok)
            #expect(try other.receive().string?.contains("killed") == true)
            #expect(try client.run("PING").string == "PONG")
            try other.run("ACL SETUSER app on >secret ~s:a* +@all")
            try other.run("AUTH app secret")
            #expect(try other.run("EVALSHA \(hash) 1 s:a s:hidden").string?.contains("ACL") == true)
            try client.run("SET s:hidden 1")
            #expect(try other.run("A2.SCAN s: s;").elements?.first?.elements?.count == 1)

            let listener = try mesh.node(1).connect(protocolVersion: 3)
            try listener.run("SUBSCRIBE news")
            try #require(try poll(forSeconds: 40) { try owner.run("PUBLISH news first") == .integer(1) })
            try client.run("EVAL redis.call('publish','news','second') 1 s:a")
            #expect(
                try [listener.receive(), listener.receive()].map { $0.elements?.last } == [
                    .text("first"), .text("second"),
                ])

            let id = try #require(try other.run("CLIENT ID").integerValue)
            try other.send(raw: bytes("BLPOP s:aq 0\r\nBLPOP s:aq 0\r\n"))
            try #require(try poll(forSeconds: 40) { try client.run("CLIENT UNBLOCK \(id) ERROR") == .integer(1) })
            #expect(try other.receive().string?.hasPrefix("UNBLOCKED") == true)
            mesh.kill(0)
            for number in [1, 2] { try mesh.connect(number).run("CONFIG SET strong-election-timeout 1000") }
            #expect(try client.run("RPUSH s:aq job") == .integer(1))
            #expect(try other.receive() == .array([.text("s:aq"), .text("job")]))

            mesh.kill(2)
            try client.run("CONFIG SET strong-timeout 200")
            #expect(try client.errorCode("GET s:a") == "NOQUORUM")
            #expect(try client.run("SET crdt v") == .ok)
            try client.run("CONFIG SET strong-timeout 40000")
            try other.run("A2.READ LOCAL")
            #expect(try other.run("GET s:a") == .text("2"))
        }

        @Test("Caches and monitors on a node that is not the owner follow the writes through any node")
        func tracking() throws {
            let mesh = try Self.pinnedMesh()
            let writer = try mesh.connect(2)
            let local = try mesh.connect(1)
            let reader = try mesh.node(1).connect(protocolVersion: 3)
            let listener = try mesh.node(1).connect(protocolVersion: 3)
            func invalidation(_ key: String) -> [Reply] { [.text("invalidate"), .array([.text(key)])] }

            #expect(try listener.run("CLIENT TRACKING ON BCAST PREFIX s:b NOLOOP") == .ok)
            try writer.run("SET s:b1 1")
            #expect(try listener.receive().elements == invalidation("s:b1"))
            try listener.run("SET s:b2 own")
            try writer.run("SET s:b3 1 PX 1")
            #expect(try listener.receive().elements == invalidation("s:b3"))

            for line in ["CLIENT TRACKING ON OPTOUT", "CLIENT CACHING NO", "GET s:x", "GET s:y", "GET s:z"] {
                #expect(try reader.run(line).elements == nil)
            }
            for key in ["s:x", "s:y"] { try writer.run("INCR \(key)") }
            #expect(try reader.receive().elements == invalidation("s:y"))
            let monitor = try mesh.connect(1)
            try monitor.run("MONITOR")
            #expect(try reader.run("EVAL return(redis.call('get','s:x')) 1 s:y") == .text("1"))
            #expect(try reader.receive().elements == invalidation("s:x"))
            #expect(try monitor.receive().string?.contains(#""EVAL""#) == true)
            #expect(try monitor.receive().string?.hasSuffix(#"lua] "get" "s:x""#) == true)

            // A new owner does not know the keys that `reader` has cached, so that whole cache is invalidated. It must
            // still learn the prefix that `listener` tracks.
            try #require(try poll(forSeconds: 40) { try local.run("A2.KEYSPACE OWNER s 3") == .ok })
            #expect(try reader.receive().elements?.last?.isNull == true)
            try local.run("GET s:x")
            try writer.run("SET s:b4 1")
            while try listener.receive().elements != invalidation("s:b4") {}
        }

        @Test("Conditional writes, RANDOMKEY, DEBUG OBJECT, MIGRATE and the memory figures work for strong keys")
        func commands() throws {
            let settings = [("strong", "0:s:"), ("strong-timeout", "40000"), ("enable-debug-command", "yes")]
            let server = try ServerProcess.start(.a2, .init(settings: settings))
            let client = try server.connect()
            try #require(try poll(forSeconds: 40) { try client.run("A2.READY") == .ok })
            #expect(try client.run("RANDOMKEY").isNull)
            let script: [(String, Reply?)] = [
                ("SET s:a 1 IFEQ 0", nil), ("SET s:a 1 IFNE 0", .ok), ("SET s:a 2 IFEQ 0", nil),
                ("SET s:a 2 IFEQ 1 GET", .text("1")), ("DELIFEQ s:a 1", .integer(0)), ("DELEX s:a IFNE 2", .integer(0)),
                ("MSETEX 2 s:a 3 s:b 3 NX EX 900", .integer(0)), ("DELEX s:a IFEQ 2", .integer(1)),
                ("MSETEX 2 s:a 3 s:b 3 NX EX 900", .integer(1)), ("DELIFEQ s:b 3", .integer(1)),
                ("RANDOMKEY", .text("s:a")),
            ]
            for (line, expected) in script {
                let reply = try client.run(line)
                #expect(expected.map { $0 == reply } ?? reply.isNull, "\(line): \(reply)")
            }
            let digest = try #require(try client.run("DIGEST s:a").string)
            #expect(try client.run("SET s:a 4 IFDNE \(digest)").isNull)
            #expect(try client.run("SET s:a 4 IFDEQ \(digest)") == .ok)
            #expect(try client.run("DEBUG OBJECT s:a").string?.contains("encoding:int") == true)
            try client.run("SET crdt v")
            #expect(Set(try (0..<60).map { _ in try client.run("RANDOMKEY").string }) == ["s:a", "crdt"])

            let target = try ServerProcess.start(.a2)
            try client.run("RPUSH s:moved a b")
            #expect(try client.run("MIGRATE 127.0.0.1 \(target.port) s:moved 0 40000") == .ok)
            #expect(try client.run("MIGRATE 127.0.0.1 \(target.port) s:moved 0 40000").string == "NOKEY")
            #expect(try target.connect().run("LLEN s:moved") == .integer(2))

            // The index holds a copy of the name, and each client's row a copy of its reply, if that is small.
            func memoryBytes() throws -> Int {
                Int(try client.keyspaceField("db0-s:", "memory-bytes")?.integerValue ?? 0)
            }
            let large = "s:" + String(repeating: "x", count: 1 << 20)
            let small = String(repeating: "x", count: 1000)
            _ = try client.call("MSET", large, large, "s:small", small)
            try client.run("A2.SCAN s:a s:b")
            #expect(try poll(forSeconds: 40) { try memoryBytes() > 3 << 20 })
            let bytesBefore = try memoryBytes()
            let others = try (0..<20).map { _ in try server.connect() }
            for other in others { _ = try other.call("SET", "s:small", small, "GET") }
            #expect(try poll(forSeconds: 40) { try memoryBytes() > bytesBefore + others.count * small.count / 2 })
        }

        @Test("A pipeline with large replies runs in parts, as its client reads them")
        func largeReplies() throws {
            let server = try ServerProcess.start(.a2, .init(settings: [("strong", "0:"), ("strong-timeout", "40000")]))
            let client = try server.connect()
            let other = try server.connect()
            try #require(try poll(forSeconds: 40) { try client.run("A2.READY") == .ok })
            _ = try client.call("SET", "large", String(repeating: "v", count: 1 << 20))
            let rounds = String(repeating: "GET large\r\nMULTI\r\nINCR n\r\nEXEC\r\n", count: 60)
            _ = client.sendWithoutReading(raw: bytes(rounds))
            try #require(try poll(forSeconds: 40) { try !other.run("GET n").isNull })
            #expect(try other.run("GET n") != .text("60"))
            for round in 1...Int64(60) {
                let replies = try (0..<4).map { _ in try client.receive() }
                #expect(replies[1] == .ok && replies[3] == .array([.integer(round)]))
            }
        }

        @Test("Acknowledged increments survive the kill of all nodes, and none is doubled while the owner changes")
        func durability() throws {
            let mesh = try Mesh.durable(3, extra: ["--strong", "0:s:", "--strong-timeout", "40000"])
            var client = try mesh.connect(2)
            try #require(try poll(forSeconds: 40) { try client.run("A2.READY") == .ok })
            let increments = Array(repeating: [bytes("INCR"), bytes("s:n")], count: 1500)
            for round in 0..<3 {
                // The keyspace may have been created before all nodes had joined.
                try #require(
                    try poll(forSeconds: 40) { try client.keyspaceField("db0-s:", "spare-nodes") == .integer(1) })
                try #require(try poll(forSeconds: 40) { try client.run("A2.KEYSPACE OWNER db0-s: 1") == .ok })
                for command in increments { client.enqueue(command) }
                try client.flush()
                if round < 2 { mesh.end(0, round == 0 ? SIGKILL : SIGTERM) }
                let counts = try increments.map { _ in try client.receive().integerValue }
                let wrong = zip(counts, 1...).first { $0 != Int64(round * 1500 + $1) }
                try #require(wrong == nil, "round \(round):\n\(mesh.log(1))")
                if round == 2 { for number in 0..<3 { mesh.end(number, SIGKILL) } }
                for number in round == 2 ? [0, 1, 2] : [0] { try mesh.start(number) }
                try mesh.waitUntilWritable(0)
                try mesh.waitUntilWritable(2)
                client = try mesh.connect(2)
            }
            #expect(try client.run("GET s:n") == .text("4500"))
            try mesh.waitUntilEqual()
        }
    }
}
