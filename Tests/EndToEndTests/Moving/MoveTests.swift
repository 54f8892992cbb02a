/// The operator's side of a move: the tools, their refusals, the login, and the links in CLIENT LIST.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct Moves {
        /// Keys of all types. Those with the tag fill a group of one partition, and one is larger than any group.
        private static let filling = """
            for i = 1, 1500 do
              local k, v = (i % 2 == 0 and '{tag}' or '') .. i, string.rep(i, 20) .. redis.sha1hex(i)
              local writes = {{'set', k, v}, {'hset', k, 'f', v, 'g', i}, {'sadd', k, v, i}, {'rpush', k, v, i}, {'zadd', k, i, v}}
              redis.call(unpack(writes[i % 5 + 1]))
              if i % 7 == 0 then redis.call('expire', k, 9000 + i) end
            end
            for i = 1, 2000 do redis.call('rpush', 'large', redis.sha1hex(i)) end
            redis.call('select', 3) redis.call('xadd', '{tag}2', '*', 'f', 'v')
            """

        @Test(
            "Clients work through the cluster before and after a switch",
            arguments: [
                "sessions", "users", "second_source", "other_databases", "json_output", "lost_keys", "definitions",
                "losses", "field_deadlines",
                "redis_cluster",
                "sentinel", "missing_events", "missing_evictions", "changing_keys", "without_unblock",
                "forwarded_scripts",
            ])
        func forwarding(name: String) throws { try runSteps(name, of: "migration.py") }

        @Test("import-rdb --follow copies on several threads, and resumes with its password after a crash")
        func login() throws {
            let source = try RedisServer(RedisServer.programs[0], "--requirepass opensesame")
            let mesh = try Mesh.durable(1, extra: ["--threads", "3"])
            let redis = try source.connect()
            let uri = "redis://:opensesame@" + source.address
            let login = mesh.path(0) + "/source-login"
            try redis.texts("AUTH opensesame")
            #expect(try redis.call("EVAL", Self.filling, "0").isNull)
            let line = "snapshot import-rdb \(uri) --into \(mesh.address(0)) --follow"
            #expect(try runTool(line + " --key a*").status == .exited(2))
            let result = try runTool(line + " --force")
            #expect(result.status == .exited(0) && result.output.contains("1502 keys were copied"), "\(result)")
            #expect(try FileManager.default.attributesOfItem(atPath: login)[.posixPermissions] as? Int == 0o600)
            try mesh.connect(0).texts("WAITAOF 1 0 0")
            mesh.end(0, SIGKILL)
            try redis.texts("INCR later")
            try mesh.start(0)
            try eventually("it resumes", { mesh.log(0) }) { try mesh.connect(0).texts("GET later") == ["1"] }
            try expectNoDifference(uri, mesh.address(0))
            #expect(try mesh.connect(0).replication("a2_source_shard0").contains("full_transfers=0"))
            try redis.texts("SWAPDB 1 2")
            try eventually("the status names the failure") {
                try runTool("cluster status --node \(mesh.address(0))").output.contains(
                    "STOPPED following \(source.address)")
            }
            #expect(try mesh.connect(0).texts("REPLICAOF NO ONE") == ["OK"])
            try eventually("the login is removed") { !FileManager.default.fileExists(atPath: login) }
        }

        @Test("There is no switch while writes could be lost, or a member would serve stale keys") func refusals()
            throws
        {
            let primary = try RedisServer()
            let replica = try RedisServer()
            let mesh = try Mesh.durable(2)
            func migrate(_ source: RedisServer, _ flags: String = "") throws -> String {
                try runTool("migrate \(source.address) --into \(mesh.address(0)) --watch 0 \(flags)").output
            }
            try primary.connect().texts("SET n 1")
            try replica.connect().texts("REPLICAOF 127.0.0.1 \(primary.port)")
            try eventually("the link is up") { try replica.connect().replication("master_link_status") == "up" }
            #expect(try migrate(replica, "--force").contains("\(replica.address) is a replica"))
            #expect(try migrate(primary, "--force --no-input").contains("all nodes forward"))
            mesh.end(1, SIGKILL)
            #expect(try primary.connect().texts("INCR n") == ["2"])
            #expect(try migrate(primary, "--yes").contains("node 2 is unreachable"))
            #expect(try primary.connect().texts("INCR n") == ["3"])
            try mesh.start(1)
            var output = ""
            try eventually("the switch", { output }) {
                output = try migrate(primary, "--yes")
                return output.contains("switched: commands were held")
            }
            try mesh.waitUntilWritable(1)
            #expect(try mesh.connect(1).texts("INCR n") == ["4"])
        }

        @Test("A spread cluster follows through one node, which drops its extra partitions after the switch")
        func spread() throws {
            let source = try RedisServer()
            let mesh = try Mesh.durable(3, extra: ["--copies", "1"])
            let redis = try source.connect()
            let node = try mesh.connect(0)
            func phases() throws -> [Character] {
                let lines = try node.texts("INFO everything")[0].split(whereSeparator: \.isNewline)
                return Array(lines.first { $0.hasPrefix("a2_partition_phases:") }?.suffix(256) ?? "")
            }
            func holdsOneThird() throws -> Bool {
                let letters = try phases()
                return 80..<90 ~= letters.count { $0 == "c" } && letters.allSatisfy("c-".contains)
            }
            try eventually("the data is spread") {
                try (0..<3).allSatisfy { index in
                    let info = try mesh.connect(index).texts("INFO everything")[0]
                    return info.contains("a2_moves:0") && info.contains("a2_plan_pending:0")
                } && holdsOneThird()
            }
            #expect(try node.texts("FLUSHALL") == ["OK"])
            // The follower has to find a key that only another node holds.
            let foreign = try (0..<100).first { key in
                try phases()[(Int(node.texts("CLUSTER KEYSLOT \(key)")[0]) ?? 0) / 64] == "-"
            }
            try eventually("it is written") { try node.texts("SET \(foreign ?? 0) old") == ["OK"] }
            #expect(try redis.call("EVAL", Self.filling, "0").isNull)
            let line = "migrate \(source.address) --into \(mesh.address(0)) --watch 0 --yes --writers-stopped"
            #expect(try runTool(line).output.contains("Add --force"))
            let reply = try node.texts("REPLICAOF 127.0.0.1 \(source.port)")
            try #require(reply == ["OK"])
            try eventually("the order is withdrawn") { mesh.log(0).contains("is withdrawn: this cluster has 1 keys") }
            try eventually("the key is kept") { try node.texts("APPEND \(foreign ?? 0) er") == ["5"] }
            #expect(try node.texts("REPLICAOF 127.0.0.1 \(source.port) FORCE") == ["OK"])
            #expect(try node.texts("A2.LEAVE")[0].contains("follows a Redis server"))
            var output = ""
            try eventually("the switch", { output }) {
                output = try runTool(line + " --force").output
                return output.contains("switched: commands were held")
            }
            try eventually("the extra partitions are dropped") { try holdsOneThird() }
            try expectNoDifference(source.address, mesh.address(2) + " --cluster")
            #expect(try mesh.connect(1).texts("INCR after") == ["1"])
        }

        @Test(
            "A follower of a spread cluster that restarts does not take an earlier transfer for the cluster's own keys")
        func spreadRestart() throws {
            let source = try RedisServer(RedisServer.programs[0], "--appendonly yes --appendfsync always")
            let mesh = try Mesh.durable(2, extra: ["--copies", "1"])
            try eventually("the data is spread") {
                try mesh.connect(0).texts("INFO everything")[0].split(whereSeparator: \.isNewline).contains {
                    $0.hasPrefix("a2_partition_phases:") && $0.suffix(256).contains("-")
                }
            }
            _ = try source.connect().pipeline((0..<100).map { words("SET key:\($0) 1") })
            try eventually("the cluster is empty and follows") {
                try mesh.connect(0).texts("FLUSHALL")
                return try mesh.connect(0).texts("REPLICAOF 127.0.0.1 \(source.port)") == ["OK"]
            }
            try mesh.connect(0).catchUp(with: [source])
            mesh.end(0, SIGTERM)
            // The source's new replication id forces a full transfer.
            source.kill()
            try source.start()
            try source.connect().texts("SET later 1")
            try mesh.start(0)
            try eventually("the second transfer", { mesh.log(0) }) { try mesh.connect(0).texts("GET later") == ["1"] }
            #expect(!mesh.log(0).contains("is withdrawn"))
        }

        @Test("Keys that would be evicted, or that the user cannot see, fail the tools") func lostKeys() throws {
            let source = try RedisServer()
            let server = try ServerProcess.start(.a2)
            let node = try server.connect()
            let address = "127.0.0.1:\(server.port)"
            _ = try source.connect().pipeline((0..<40).map { words("SETRANGE \($0) 100000 x") })
            try node.texts("CONFIG SET maxmemory 2mb maxmemory-policy allkeys-lru")
            try node.texts("ACL SETUSER shop on >p ~shop:* +@all")
            let failures: KeyValuePairs = [
                "migrate \(source.address) --into \(address) --watch 0": "obstacle: the node's maxmemory",
                "snapshot import-rdb \(source.address) --into \(address)": "has evicted keys",
                "snapshot import-rdb redis://shop:p@\(address) --into \(source.address)": "may not DUMP all keys",
            ]
            for (line, text) in failures {
                let result = try runTool(line)
                #expect(result.status != .exited(0) && result.output.contains(text), "\(result)")
            }
        }

        @Test("CLIENT LIST shows the links to the source and to a replica, and CLIENT KILL closes them") func links()
            throws
        {
            let source = try RedisServer()
            let server = try ServerProcess.start(.a2)
            let replica = try RedisServer()
            let node = try server.connect()
            try source.connect().texts("SET k v")
            try node.texts("REPLICAOF 127.0.0.1 \(source.port)")
            try node.catchUp(with: [source])
            try replica.connect().texts("REPLICAOF 127.0.0.1 \(server.port)")
            for (type, flag) in [("master", "M"), ("replica", "S")] {
                var lines = ""
                func awaitLink(otherThan id: String) throws -> String {
                    try eventually("the \(type) is listed", { lines }) {
                        lines = try node.texts("CLIENT LIST TYPE \(type)").joined()
                        return lines.contains(" flags=\(flag) ") && !lines.hasPrefix("id=\(id) ")
                    }
                    return String(lines.dropFirst(3).prefix { $0 != " " })
                }
                let id = try awaitLink(otherThan: "")
                #expect(try !node.texts("CLIENT LIST TYPE normal").joined().contains("flags=\(flag)"))
                #expect(try node.texts("CLIENT KILL ID \(id)") == ["1"])
                _ = try awaitLink(otherThan: id)
            }
            try source.connect().texts("SET k w")
            try eventually("both links work again") { try replica.connect().texts("GET k") == ["w"] }
        }

        @Test("Conditions are linearizable in a strong keyspace, which cannot follow Redis") func strong()
            throws
        {
            let mesh = try Mesh(3, settings: [("strong-timeout", "35000")], isDurable: true)
            try mesh.waitUntilAllWritable()
            let clients = try (0..<3).map(mesh.connect)
            #expect(try clients[0].texts("REPLICAOF 127.0.0.1 1 FORCE") == ["OK"])
            #expect(try clients[0].texts("A2.KEYSPACE CREATE s PREFIX s:").joined().contains("follows a Redis server"))
            #expect(try clients[0].texts("REPLICAOF NO ONE") == ["OK"])
            try mesh.waitUntilAllWritable()
            try eventually("the keyspace exists") { try clients[0].run("A2.KEYSPACE CREATE s PREFIX s:") == .ok }
            for client in clients {
                try eventually("all know it") { try client.run("A2.KEYSPACE OF s:") == .text("s") }
            }
            #expect(try clients[1].texts("REPLICAOF 127.0.0.1 1 FORCE").joined().contains("has a strong keyspace"))
            let digest = try clients[0].texts("SET plain 0") + clients[0].texts("DIGEST plain")
            let races: [(line: String, win: Reply)] = [
                ("SET s:k 1 IFEQ 0", .ok), ("SET s:k 1 IFNE 1", .ok), ("SET s:k 1 IFDEQ \(digest[1])", .ok),
                ("DELIFEQ s:k 0", .integer(1)), ("DELEX s:k IFEQ 0", .integer(1)),
                ("MSETEX 2 s:k:a 1 s:k:b 1 NX", .integer(1)),
                ("INCREX s:k UBOUND 1", .array([.integer(1), .integer(1)])),
            ]
            for (number, race) in (races + races + races).enumerated() {
                try eventually("the key is set") { try clients[number % 3].run("SET s:\(number) 0") == .ok }
                for client in clients { try client.start(race.line.replacing("s:k", with: "s:\(number)")) }
                let replies = try clients.map { try $0.receive() }
                // If the keyspace's owner changes during the race, the winning client may get an error instead of its
                // reply.
                let errors = replies.count(where: \.isError)
                let wins = replies.count { $0 == race.win }
                #expect(wins == 1 || wins == 0 && isTimely(errors == 0) && errors > 0, "\(race.line): \(replies)")
            }
        }
    }
}
