/// SYNC and PSYNC: Redis replicas and `redis-cli --rdb` against a2.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct RedisReplicas {
        @Test("A Redis replica follows the random writes of two regions", arguments: RedisServer.programs)
        func randomWrites(program: String) throws {
            let mesh = try Mesh.durable(2)
            let replica = try RedisServer(program)
            let hasFieldTTLs = try replica.connect().call("COMMAND", "INFO", "HPEXPIREAT").elements?[0].isNull == false
            let fieldTTLs: Set = ["HPEXPIRE", "HEXPIRE", "HPEXPIREAT", "HEXPIREAT", "HSETEX", "HGETEX"]
            var writes = try (0..<2).map {
                try RandomWrites(
                    seed: followSeed + 1000 * $0, asking: try mesh.connect(0), except: ["FLUSHALL", "FLUSHDB"])
            }
            func write() throws {
                let clients = try (0..<2).map(mesh.connect)
                let batches = (0..<2).map { node in
                    writes[node].next(count: 250).filter {
                        hasFieldTTLs || !fieldTTLs.contains(String(decoding: $0[0], as: UTF8.self).uppercased())
                    }
                }
                for (client, batch) in zip(clients, batches) {
                    for command in batch { client.enqueue(command) }
                    try client.flush()
                }
                for (client, batch) in zip(clients, batches) { for _ in batch { _ = try client.receive() } }
            }
            try write()
            try replica.connect().texts("REPLICAOF " + mesh.address(0).replacing(":", with: " "))
            for round in 0..<followRounds {
                if round % 5 == 1 { try mesh.link(0, 1, "BLOCK") }
                try write()
                switch round % 5 {
                case 1: try mesh.link(0, 1, "UP")
                case 2: try mesh.connect(round % 2).texts("FLUSHDB")
                case 3:
                    mesh.end(0, SIGKILL)
                    try mesh.start(0)
                    try mesh.waitUntilWritable(0)
                case 4:
                    replica.kill()
                    try replica.start()
                    try replica.connect().texts("REPLICAOF " + mesh.address(0).replacing(":", with: " "))
                default: break
                }
                try write()
                try eventually("the link is up", { replica.log }) {
                    try replica.connect().replication("master_link_status") == "up"
                }
                try write()
                try expectNoDifference(mesh.address(1), replica.address, "round \(round)\n" + replica.log)
                #expect(!replica.log.contains("CRITICAL"), "\(replica.log)")
            }
        }

        @Test("A replica of any node gets strong keys, also after a hand-over and a flush") func strongKeys() throws {
            let mesh = try Mesh.durable(2)
            let replica = try RedisServer()
            for node in 0..<2 { try mesh.waitUntilWritable(node) }
            let writer = try mesh.connect(0)
            let redis = try replica.connect()
            func run(_ lines: String...) throws {
                for line in lines { try eventually(line) { try !writer.run(line).isError } }
            }
            func expect(_ line: String, _ texts: String...) throws {
                try eventually(line, { replica.log }) { (try? replica.connect().texts(line)) == texts }
            }
            try run("A2.KEYSPACE CREATE s PREFIX s[:", "SET plain 1", "SET s[:a 1", "SADD s[:set x", "SET s[:gone 1")
            try run("HSET s[:h f 1", "HEXPIRE s[:h 9000 FIELDS 1 f", "A2.KEYSPACE OWNER s 1")
            try redis.texts("REPLICAOF " + mesh.address(1).replacing(":", with: " "))
            try expect("HGET s[:h f", "1")
            try run("SET s[:a 2 PXAT 99999999999999", "SADD s[:set y", "PEXPIRE s[:gone 1", "HSET s[:h g 2")
            try expect("PEXPIRETIME s[:a", "99999999999999")
            try expect("HGET s[:h g", "2")
            // Four keys remain from this test, and waiting for the nodes has written one key on each.
            try expect("DBSIZE", "6")
            try run("A2.KEYSPACE OWNER s 2", "SADD s[:set z")
            try expect("SCARD s[:set", "3")
            try run("FLUSHALL", "SET s[:b 1")
            try expect("KEYS s*", "s[:b")
        }

        @Test("A change to a large collection is sent alone, and an expired key is deleted") func elements() throws {
            let server = try ServerProcess.start(.a2)
            let replica = try RedisServer()
            let node = try server.connect()
            let redis = try replica.connect()
            let many = (0..<1200).map { "\($0)" }.joined(separator: " ")
            let filling =
                ["SADD s", "HSET h", "ZADD z", "RPUSH l"].map { "\($0) \(many)" } + (1...600).map { "XADD x \($0) f v" }
            _ = try node.pipeline((filling + ["XGROUP CREATE x g 0", "SET brief 1"]).map(words))
            try redis.texts("REPLICAOF 127.0.0.1 \(server.port)")
            try eventually("the link is up") { try redis.replication("master_link_status") == "up" }
            let changes = [
                "SADD s a", "SREM s 1", "PEXPIRE s 9000000", "HINCRBY h 0 5", "HDEL h 2", "ZINCRBY z 0.5 1",
                "ZPOPMIN z",
                "LPUSH l a b", "RPOP l 2", "LPOP l 3", "RPUSH l c d", "XADD x MAXLEN 590 * f v", "XDEL x 300",
                "XREADGROUP GROUP g c COUNT 3 STREAMS x >", "XACK x g 13", "PEXPIRE brief 1",
            ]
            for change in changes { try node.texts(change) }
            try expectNoDifference("127.0.0.1:\(server.port)", replica.address)
            try eventually("the replica frees the expired key") { try redis.call("DBSIZE") == .integer(5) }
            #expect(try redis.call("INFO", "commandstats").string?.contains("restore") == false)
        }

        @Test("redis-cli --rdb saves a dump, for administrators only") func dump() throws {
            let server = try ServerProcess.start(.a2)
            let directory = try TemporaryDirectory()
            let node = try server.connect()
            var writes = try RandomWrites(seed: followSeed, asking: node)
            _ = try node.pipeline(writes.next(count: 500))
            try eventually("the short TTLs have ended") {
                try node.texts("KEYS short:*").allSatisfy {
                    try !(0...400 ~= (node.call("PTTL", $0).integerValue ?? 0))
                }
            }
            let path = directory.file("dump.rdb")
            let saving = try ChildProcess(
                try TestEnvironment.program("redis-cli"), ["-p", "\(server.port)", "--rdb", path],
                outputPath: directory.file("out"))
            #expect(saving.waitForExit(seconds: 200) == .exited(0), "\(saving.output)")
            try expectNoDifference(path, "127.0.0.1:\(server.port)")
            try node.texts("ACL SETUSER app on nopass ~* +@all -@admin")
            try node.texts("ACL SETUSER shop on nopass ~shop:* +@all")
            for (user, lines) in ["app": ["SYNC", "REPLCONF capa eof", "SLAVEOF NO ONE"], "shop": ["PSYNC ? -1"]] {
                try node.texts("AUTH \(user) x")
                for line in lines { #expect(try node.texts(line).joined().hasPrefix("NOPERM"), "\(line)") }
            }
        }

        @Test("Dumps and payloads go both ways", arguments: RedisServer.programs) func formats(program: String) throws {
            let source = try RedisServer(program)
            let server = try ServerProcess.start(.a2)
            let redis = try source.connect()
            let node = try server.connect()
            let address = "127.0.0.1:\(server.port)"
            let lines = [
                "SET a 1", "HSET h f v g w", "HPEXPIRE h 9000000 FIELDS 1 f", "SADD s a", "RPUSH l a", "ZADD z 1 a",
                "XADD x * f v", "XADD x IDMP producer id * f v", "XGROUP CREATE x g 0",
                "XREADGROUP GROUP g c STREAMS x >",
            ]
            _ = try redis.pipeline(lines.map(words))
            try redis.texts("XNACK x g FAIL IDS 1 \(try redis.texts("XRANGE x - + COUNT 1")[0])")
            for key in try redis.texts("KEYS *") {
                let payload = try #require(try redis.call("DUMP", key).bytes)
                #expect(try node.call(bytes: words("RESTORE \(key) 0") + [payload]) == .ok, "\(key)")
            }
            try expectNoDifference(source.address, address)
            // Valkey refuses payloads with an RDB version of 12 or more, so the hash is not restored there.
            for key in ["x"] + (program.contains("valkey") ? [] : ["h"]) {
                let payload = try node.call("DUMP", key).bytes ?? []
                let pending = try redis.texts("XPENDING x g")
                #expect(try redis.call(bytes: words("RESTORE \(key) 0") + [payload] + words("REPLACE")) == .ok)
                #expect(try redis.texts("XPENDING x g") == pending)
            }
            let retry = "XADD x IDMP producer id * f v"
            if let id = try redis.call(bytes: words(retry)).bytes, id.first != UInt8(ascii: "E") {
                #expect(try node.call(bytes: words(retry)).bytes == id && redis.call("XLEN", "x") == .integer(2))
            }
            try redis.texts("SAVE")
            try expectNoDifference(source.directory.file("dump.rdb"), address)
            let isValkey = program.contains("valkey")
            let hasTTL = try node.texts("HPTTL h FIELDS 1 f") != ["-1"]
            source.kill()
            let version = isValkey ? 80 : hasTTL ? 12 : 10
            let export = try runTool(
                "snapshot export-rdb \(address) --rdb-version \(version) -o \(source.directory.file("dump.rdb"))")
            #expect(export.status == .exited(0), "\(export.output)")
            try source.start()
            try expectNoDifference(source.address, address)
        }
    }
}
