/// Strong keyspaces over real processes: creation, routing, versions, and operation.
import Foundation
import TestSupport
import Testing

extension EndToEnd {
    @Suite struct StrongKeyspaceTests {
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
            #expect(try client.run("A2.KEYSPACE VOTERS s AUTO") == .ok)
            #expect(try client.run("A2.KEYSPACE RECOVER s FORCE") == .ok)
            #expect(try client.run("A2.READ NEAREST") == .ok)
            #expect(try client.run("A2.GET s:a") == .array([.text("1"), .integer(version)]))
            #expect(try client.run("A2.SCAN s: s;").elements?.first?.elements?.count == 1)
            #expect(try client.run("A2.DEL s:a IFVER \(version)") == .integer(1))
            #expect(try #require(try client.run("A2.SET s:a 1").integerValue) > version)

            #expect(try client.run("A2.KEYSPACE DROP s") == .ok)
            #expect(try client.run("GET s:a").isNull)
            #expect(try client.run("A2.KEYSPACE LIST") == .array([]))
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
            var (cursor, scanned) = ("0", [String]())
            repeat {
                let page = try #require(try client.run("SCAN \(cursor) COUNT 7").elements)
                cursor = page[0].string ?? "0"
                scanned += page[1].elements?.compactMap(\.string) ?? []
            } while cursor != "0"
            #expect(scanned.sorted() == names.sorted())

            let crossing = [
                "MGET a:1 b:1", "RENAME a:1 c:1", "MOVE a:1 2", "MOVE c:1 1", "COPY c:1 c:2 DB 1", "SORT c:l BY a:*",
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
            #expect(try client.run("EVAL return(redis.call('incr','a:1')) 0") == .integer(2))
            #expect(try client.run("GET c:1") == .text("1"))
            #expect(try client.run("FLUSHDB") == .ok)
            #expect(try client.run("KEYS *") == .array([]))
        }

        @Test("Through a node that is not the owner: scripts, permissions, messages, tracking and blocked clients")
        func forwarding() throws {
            let mesh = try Mesh(
                3, settings: [("strong-timeout", "40000"), ("script-time-limit", "0")], isDurable: true)
            try mesh.waitUntilAllWritable()
            let (owner, client, other) = (try mesh.connect(0), try mesh.connect(1), try mesh.connect(1))
            // Both wishes are the same, so whichever wins answers both.
            try other.send(raw: bytes("A2.KEYSPACE CREATE s PREFIX s:\r\n"))
            try #require(try owner.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok)
            #expect(try other.receive() == .ok)
            try #require(try owner.run("A2.KEYSPACE OWNER s 1") == .ok)

            let script = "return(redis.call('incr',ARGV[1]))"
            let hash = try #require(try client.call("SCRIPT", "LOAD", script).string)
            #expect(try client.run("EVALSHA \(hash) 1 s:a s:a") == .integer(1))
            let library = "#!lua name=l\nredis.register_function('f', function(k) return redis.call('incr', k[1]) end)"
            #expect(try client.call("FUNCTION", "LOAD", library) == .text("l"))
            #expect(try client.run("FCALL f 1 s:a") == .integer(2))
            let endless = "redis.call('incr', KEYS[1]) while true do end"
            other.enqueue(["EVAL", endless, "1", "s:a"].map(bytes))
            try other.flush()
            try #require(try poll(forSeconds: 40) { try client.run("SCRIPT KILL") == .ok })
            #expect(try other.receive().string?.contains("killed") == true)
            try other.run("ACL SETUSER app on >secret ~s:a* +@all")
            try other.run("AUTH app secret")
            #expect(try other.run("EVALSHA \(hash) 1 s:a s:hidden").string?.contains("ACL") == true)
            try client.run("SET s:hidden 1")
            #expect(try other.run("A2.SCAN s: s;").elements?.first?.elements?.count == 1)

            let listener = try mesh.node(1).connect(protocolVersion: 3)
            #expect(try listener.errorCode("CLIENT TRACKING ON BCAST") == "ERR")
            for line in ["CLIENT TRACKING ON OPTOUT", "CLIENT CACHING NO", "GET s:hidden"] { try listener.run(line) }
            #expect(try listener.run("GET s:a") == .text("2"))
            #expect(try listener.receive().elements == [.text("invalidate"), .array([.text("s:a")])])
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
            try mesh.kill(0)
            #expect(try client.run("RPUSH s:aq job") == .integer(1))
            #expect(try other.receive() == .array([.text("s:aq"), .text("job")]))

            try mesh.kill(2)
            try client.run("CONFIG SET strong-timeout 200")
            #expect(try client.errorCode("GET s:a") == "NOQUORUM")
            #expect(try client.run("SET crdt v") == .ok)
            try client.run("CONFIG SET strong-timeout 40000")
            try other.run("A2.READ LOCAL")
            #expect(try other.run("GET s:a") == .text("2"))
        }

        @Test("Acknowledged increments survive the kill of all nodes, and none is doubled while the owner changes")
        func durability() throws {
            let mesh = try DurableMesh(3, extra: ["--strong", "0:s:", "--strong-timeout", "40000"])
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
