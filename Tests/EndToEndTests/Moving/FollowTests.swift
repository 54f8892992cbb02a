/// REPLICAOF and `a2 migrate`, against real Redis servers. A2_SEED and A2_RUNS vary the random runs.
import A2TestSupport
import Foundation
import Testing

let followSeed = Search.seed ?? 1
let followRounds = Search.runs ?? 5

/// Waits up to two minutes until the servers at the addresses `left` and `right` have equal data, because a replica may
/// lag. Throws if they still differ.
func expectNoDifference(_ left: String, _ right: String, _ context: @autoclosure () -> String = "") throws {
    var output = ""
    let isSame = try poll(forSeconds: 120) {
        let result = try runTool("snapshot diff \(left) \(right) --values --limit 10")
        output = result.output
        return result.status == .exited(0)
    }
    guard isSame else {
        throw TestSupportError("seed \(followSeed): \(left) and \(right) differ:\n\(output)\(context())")
    }
}

extension EndToEnd {
    @Suite struct Following {
        @Test(
            "Two regions follow random writes through broken links and crashes of either side",
            arguments: RedisServer.programs, [1, 3])
        func randomWrites(program: String, shardCount: Int) throws {
            let shards =
                shardCount == 1
                ? [try RedisServer(program, "--appendonly yes --appendfsync no")] : try RedisServer.cluster(program)
            let mesh = try Mesh.durable(2)
            var writes = try RandomWrites(seed: followSeed, asking: try shards[0].connect())
            // Sends the same commands to every shard. Each shard refuses those whose keys belong to another.
            func write(mayFlush: Bool = true) throws {
                let commands = writes.next(count: 600, mayFlush: mayFlush)
                for shard in shards { _ = try shard.connect().pipeline(commands) }
            }
            try write()
            #expect(try mesh.connect(0).call("REPLICAOF", "127.0.0.1", "\(shards[0].port)", "FORCE") == .ok)
            for round in 0..<followRounds {
                try write()
                let shard = shards[round % shards.count]
                switch round % 5 {
                case 1: try shard.connect().texts("CLIENT KILL TYPE replica")
                case 2, 4: mesh.end(round % 5 == 2 ? 0 : 1, SIGKILL)
                case 3:
                    shard.kill()
                    try shard.start()
                    try shard.awaitCluster()
                default: break
                }
                try write(mayFlush: round % 5 != 3)
                if round % 5 == 2 || round % 5 == 4 { try mesh.start(round % 5 == 2 ? 0 : 1) }
                try write(mayFlush: round % 5 != 3)
                try mesh.connect(0).catchUp(with: shards)
                try expectNoDifference(shards[0].address, mesh.address(round % 2), "round \(round)\n" + mesh.log(0))
                // The restarted follower must resume the stream, because a full transfer would hide a command that was
                // applied twice.
                if round % 5 == 2 {
                    #expect(try mesh.connect(0).replication("a2_source_shard0").contains("full_transfers=0"))
                }
            }
            try mesh.waitUntilEqual()
            if shardCount > 1 { try expectStopWhenSlotMoves(shards, mesh) }
            // A node that has restarted rejects writes for another reason at first.
            for (node, line, reply) in [
                (1, "SET k v", "READONLY"), (1, "REPLICAOF 127.0.0.1 1", "ERR Node 1 follows"),
                (0, "REPLICAOF NO ONE", "OK"),
            ] {
                try eventually("\(line) gets \(reply)") {
                    let text = try mesh.connect(node).texts(line).joined()
                    try #require(text != "OK" || reply == "OK", "\(line)")
                    return text.hasPrefix(reply)
                }
            }
            for node in 0..<2 { try mesh.waitUntilWritable(node) }
        }

        /// Copies the key {b}kept from the first shard, which has its slot 3300, to the second. Checks that the
        /// follower then stops.
        private func expectStopWhenSlotMoves(_ shards: [RedisServer], _ mesh: Mesh) throws {
            let from = try shards[0].connect()
            let to = try shards[1].connect()
            try to.texts("CLUSTER SETSLOT 3300 IMPORTING \(try from.texts("CLUSTER MYID")[0])")
            try eventually("the key moves") {
                try from.run("MIGRATE 127.0.0.1 \(shards[1].port) {b}kept 0 40000 COPY REPLACE") == .ok
            }
            try eventually("the follower stops") {
                try mesh.connect(0).replication("a2_source_failure").contains("has moved between shards")
            }
        }

        @Test("Keys that the source has renewed survive their old deadline, also across a restart", arguments: [1, 2])
        func expiry(nodeCount: Int) throws {
            let source = try RedisServer(RedisServer.programs[0], "--requirepass secret")
            let mesh = try Mesh.durable(nodeCount)
            let redis = try source.connect()
            try redis.texts("AUTH secret")
            func link(_ password: String) throws { try mesh.connect(0).texts("CONFIG SET masterauth \(password)") }
            try link("secret")
            try mesh.connect(0).texts("REPLICAOF 127.0.0.1 \(source.port) FORCE")
            let keys = ["n", "a", "h", "s", "l", "z", "x"]
            let writes = [
                "INCR n", "APPEND a x", "HINCRBY h f 1", "SADD s a", "RPUSH l a", "ZINCRBY z 1 m", "XADD x * f v",
            ]
            _ = try redis.pipeline((writes + writes).map(words))
            try eventually("the copy", { mesh.log(0) }) {
                try mesh.connect(0).replication("master_link_status") == "up"
                    && mesh.connect(0).call("EXISTS", "x") == .integer(1)
            }
            // The follower gets the short TTLs, but cannot connect again for the renewals.
            try link("wrong")
            let expiring =
                ["MULTI"] + keys.map { "PEXPIRE \($0) 2000" } + writes + [
                    "EXEC", "WAIT 1 1000", "CLIENT KILL TYPE replica",
                ]
            let renewals = writes + keys.map { "PEXPIRE \($0) 9000000" } + writes
            let hasArrived = try redis.pipeline((expiring + renewals).map(words))[expiring.count - 2] == .integer(1)
            for node in 0..<nodeCount where isTimely(hasArrived) && hasArrived {
                let client = try mesh.connect(node)
                try eventually("readers see no expired key") { try client.call(["EXISTS"] + keys) == .integer(0) }
                let expiredAt = Int(Date().timeIntervalSince1970 * 1000)
                try eventually("the deadline is stable") {
                    try Int(Date().timeIntervalSince1970 * 1000) - mesh.info(node, "a2_stable_ms") > expiredAt + 1000
                }
                #expect(try client.call(["EXISTS"] + keys) == .integer(0))
            }
            mesh.end(0, SIGTERM)
            try mesh.start(0)
            #expect(!mesh.log(0).contains("wrong"))
            try link("secret")
            for node in 0..<nodeCount {
                try expectNoDifference("redis://:secret@" + source.address, mesh.address(node))
            }
            #expect(try mesh.connect(0).replication("a2_source_shard0").contains("full_transfers=0"))
            #expect(!mesh.log(0).contains("secret"))
        }

        @Test("Unsupported data stops the follower, and changes nothing") func stops() throws {
            let source = try RedisServer(RedisServer.programs[0], "--databases 20")
            let server = try ServerProcess.start(.a2)
            let redis = try source.connect()
            let node = try server.connect()
            let follow = "REPLICAOF 127.0.0.1 \(source.port)"
            func awaitFailure(_ text: String) throws {
                try eventually(text, { server.log }) { try node.replication("a2_source_failure").contains(text) }
            }
            try node.texts("SET own 1")
            #expect(try node.texts(follow).joined().contains("has 1 keys"))
            _ = try redis.pipeline(["SET n 1", "SELECT 17", "SET far 1"].map(words))
            try node.texts(follow + " FORCE")
            try awaitFailure("the key \"far\" is in database 17")
            #expect(try node.texts("KEYS *") == ["own"])
            _ = try redis.pipeline(["DEL far", "SELECT 0"].map(words))
            try node.texts(follow + " FORCE")
            try node.catchUp(with: [source])
            #expect(try node.replication("slave_priority") == "0" && node.texts("ROLE").first == "slave")
            _ = try redis.pipeline(["INCR n", "MULTI", "INCR n", "SWAPDB 0 1", "EXEC"].map(words))
            try awaitFailure("SWAPDB")
            #expect(try node.texts("GET n") + node.texts("KEYS *") == ["2", "n"])
            source.kill()
            try source.start()
            try node.texts(follow)
            try awaitFailure("the source has no keys")
            #expect(try node.texts("GET n") == ["2"])
            try node.texts("REPLICAOF 127.0.0.1 \(server.port) FORCE")
            try awaitFailure("is a node of this cluster")
            #expect(try node.texts("REPLICAOF NO ONE") + node.texts("INCR n") == ["OK", "3"])
        }

        /// Plays a primary up to the next PSYNC, answers it, and returns it.
        private func answerNextPSYNC(on listener: LoopbackSocket, with reply: [UInt8]) throws -> [String] {
            while true {
                let link = RESPClient(accepted: accept(listener.descriptor, nil, nil))
                while let request = try? link.receive().leaves {
                    guard request[0] == "PSYNC" else {
                        try? link.send(raw: bytes("+OK\r\n"))
                        continue
                    }
                    try link.send(raw: reply)
                    shutdown(link.descriptor, Int32(SHUT_WR))
                    _ = try? link.receiveToEnd()
                    return request
                }
            }
        }

        @Test("LSET with an index beyond 32 bits changes the element that it changed in Redis 8 and Valkey")
        func wideListIndex() throws {
            let server = try ServerProcess.start(.a2)
            let listener = try LoopbackSocket(backlog: 8)
            let node = try server.connect()
            try node.texts("REPLICAOF 127.0.0.1 \(listener.port)")
            let dump = bytes("REDIS0010\0\u{1}n\u{1}5") + [0xFF] + [UInt8](repeating: 0, count: 8)
            let head = bytes("+FULLRESYNC \(String(repeating: "a", count: 40)) 100\r\n$\(dump.count)\r\n")
            let stream = ["RPUSH l a b c", "LSET l 4294967296 x", "LSET l 9223372036854775807 z"].map { line in
                let parts = line.split(separator: " ")
                return "*\(parts.count)\r\n" + parts.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
            }
            _ = try answerNextPSYNC(on: listener, with: head + dump + bytes(stream.joined()))
            try eventually("the list is changed", { server.log }) {
                try node.texts("LRANGE l 0 -1") == ["x", "b", "z"]
            }
        }

        @Test("A damaged dump or stream changes nothing past its last whole command") func damage() throws {
            let server = try ServerProcess.start(.a2)
            let listener = try LoopbackSocket(backlog: 8)
            let node = try server.connect()
            let id = String(repeating: "a", count: 40)
            try node.texts("SET own 1")
            try node.texts("REPLICAOF 127.0.0.1 \(listener.port) FORCE")
            func answer(_ reply: [UInt8]) throws -> [String] { try answerNextPSYNC(on: listener, with: reply) }
            let dump = bytes("REDIS0010\0\u{1}n\u{1}5") + [0xFF] + [UInt8](repeating: 0, count: 8)
            let head = bytes("+FULLRESYNC \(id) 100\r\n\n$\(dump.count)\r\n")
            for broken in [Array(dump.dropLast(3)), dump.dropLast() + [1]] { _ = try answer(head + broken) }
            #expect(try node.texts("KEYS *") == ["own"])
            let increment = "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n"
            let open = "*1\r\n$5\r\nMULTI\r\n"
            #expect(try answer(head + dump + bytes(increment + open + increment)) == ["PSYNC", "?", "-1"])
            let next = 101 + increment.utf8.count
            #expect(try answer(bytes("+CONTINUE\r\n" + increment + "INCR n\r\n")) == ["PSYNC", id, "\(next)"])
            let intrusion = "*3\r\n$3\r\nACL\r\n$7\r\nSETUSER\r\n$1\r\nx\r\n"
            #expect(try answer(bytes("+CONTINUE\r\n" + intrusion))[2] == "\(next + increment.utf8.count)")
            try eventually("it stops") { try node.replication("a2_source_failure").contains("does not send") }
            #expect(try node.texts("GET n") + node.texts("ACL USERS") + node.texts("KEYS *") == ["7", "default", "n"])
        }

        @Test("A source that refuses PSYNC is followed by its notifications", arguments: RedisServer.programs)
        func scanning(program: String) throws {
            let source = try RedisServer(program, "--notify-keyspace-events AE")
            let server = try ServerProcess.start(.a2)
            let redis = try source.connect()
            try redis.texts("ACL SETUSER default -psync -sync")
            var writes = try RandomWrites(seed: followSeed, asking: redis)
            _ = try redis.pipeline(writes.next(count: 300))
            try server.connect().texts("REPLICAOF 127.0.0.1 \(source.port)")
            for round in 0..<3 {
                if round == 2 { try redis.texts("CLIENT KILL TYPE pubsub") }
                _ = try redis.pipeline(writes.next(count: 600, mayFlush: round < 2))
                try expectNoDifference(source.address, "127.0.0.1:\(server.port)", server.log)
            }
            #expect(try server.connect().replication("a2_source_shard0").contains("method=scan"))
        }

        @Test("The source's Sentinels learn no port of the follower, and their messages are not passed on")
        func hiddenFromSentinel() throws {
            let source = try RedisServer()
            let server = try ServerProcess.start(.a2)
            let redis = try source.connect()
            let client = try server.connect()
            try client.texts("REPLICAOF 127.0.0.1 \(source.port)")
            try client.catchUp(with: [source])
            #expect(try redis.replication("slave0").contains("port=0,"))
            try client.run("PSUBSCRIBE *")
            try redis.run("PUBLISH __sentinel__:hello first")
            try redis.run("PUBLISH news second")
            #expect(try client.receive().elements?.last == .text("second"))
        }

        @Test("a2 migrate loses and doubles no write of a running client", arguments: RedisServer.programs)
        func migrate(program: String) throws {
            let source = try RedisServer(program)
            let server = try ServerProcess.start(.a2)
            let redis = try source.connect()
            let line = "migrate \(source.address) --into 127.0.0.1:\(server.port) --watch 0"
            try redis.texts("SWAPDB 1 2")
            let refused = try runTool(line)
            #expect(refused.status == .exited(1) && refused.output.contains("lacks the command SWAPDB"), "\(refused)")
            #expect(try server.connect().texts("A2.MIGRATION CANCEL").joined().contains("No move is under way"))
            try redis.texts("CONFIG RESETSTAT")
            let directory = try TemporaryDirectory()
            let tool = try ChildProcess(
                try TestEnvironment.a2Binary(),
                (line + " --yes --writers-stopped").split(separator: " ").map(String.init),
                outputPath: directory.file("out"))
            var count: Int64 = 0
            try eventually("the source rejects writes", { tool.output }) {
                guard let value = try redis.call("INCR", "n").integerValue else { return true }
                count = value
                return (tool.exitStatus ?? .exited(0)) != .exited(0)
            }
            #expect(tool.waitForExit(seconds: 200) == .exited(0), "\(tool.output)")
            #expect(try server.connect().call("INCR", "n") == .integer(count + 1))
            let diff = try runTool("snapshot diff \(source.address) 127.0.0.1:\(server.port)")
            #expect(diff.status == .exited(1) && diff.output == "~ 0 \"n\"\n")
        }
    }
}
