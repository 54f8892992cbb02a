/// Merges that do not fit into the limit of the process.
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct MemoryLimitTests {
    private static let layout = Layout(options: ["memory-limit=98mb", "maxmemory=3mb"])

    @Test(
        "After a network partition that has filled each side, all nodes wait, and converge once there is room",
        arguments: [true, false])
    func overfilled(deletes: Bool) {
        simulate(Self.layout) { cluster in
            let value = String(repeating: "v", count: 8000)
            func keys(of node: SimulatedNode) -> [String] { (0..<300).map { "\(node.id):\($0)" } }
            for id in 1...2 { cluster.setLinks(of: id, "BLOCK") }
            for node in cluster.nodes { _ = cluster.ask(node, keys(of: node).map { ["SET", $0, value] }) }
            for id in 1...2 { cluster.setLinks(of: id, "UP") }
            cluster.pass(milliseconds: 15_000)
            cluster.ask(cluster[1], "ACL SETUSER late on nopass +ping")
            for node in cluster.nodes {
                let info = cluster.info(node, "memory")
                let limit = info.integer("a2_memory_merged_max") ?? 0
                cluster.expect(
                    (info.integer("used_memory") ?? 0) < limit + limit / 8, "node \(node.id) passes its limit")
                cluster.expect(cluster.hasFinding("memory-full", about: "peers", at: node), "there is no finding")
                cluster.expect("STRLEN \(node.id):0", at: node.id, gives: "8000")
                cluster.wait { cluster.ask(node, "ACL USERS").leaves.contains("late") ? nil : "a user does not arrive" }
            }
            for node in cluster.nodes {
                _ = cluster.ask(
                    node, [deletes ? ["DEL"] + keys(of: node).dropFirst() : "CONFIG SET memory-limit 1gb".words])
            }
            cluster.awaitEqualData(milliseconds: 60_000)
            cluster.expect("DBSIZE", at: 2, gives: deletes ? "3" : "900")
            cluster.wait { cluster.hasFinding("memory-full", about: "peers", at: cluster[1]) ? "it stays" : nil }
        }
    }

    @Test("Near the limit writes wait for a second, reads do not, and other memory lowers that of the data")
    func pressure() {
        simulate(Layout(regions: [1], options: ["memory-limit=1gb"])) { cluster in
            func milliseconds(of line: String) -> Int64 {
                let start = cluster.nowMilliseconds
                cluster.expect(!cluster.client(1).call(line).isError, "\(line) fails")
                return cluster.nowMilliseconds - start
            }
            func enforcedMegabytes() -> Int64 {
                (cluster.info(cluster[1], "memory").integer("a2_memory_enforced") ?? 0) >> 20
            }
            cluster.ask(cluster[1], "SET k v")
            cluster.expect(enforcedMegabytes() == 773, "the limit of the data is \(enforcedMegabytes())")
            cluster[1].process?.residentBytesMin = 970 << 20
            cluster.pass(milliseconds: 300)
            cluster.expect(milliseconds(of: "GET k") < 50, "a read waits")
            cluster.expect(500...1200 ~= milliseconds(of: "SET k w"), "a write does not wait, or for too long")
            cluster.expect(milliseconds(of: "DEL k") < 50, "writes still wait")
            cluster.expect(enforcedMegabytes() < 600, "the data may take \(enforcedMegabytes())")
            cluster[1].process?.residentBytesMin = 0
            cluster.pass(milliseconds: 300)
            cluster.expect(enforcedMegabytes() == 773, "the limit of the data stays at \(enforcedMegabytes())")
        }
    }

    @Test("A cache that keeps growing takes no data from clients or peers, and catches up later") func fullProcess() {
        simulate(Layout(regions: [2], options: ["memory-limit=1gb", "maxmemory-policy=allkeys-lru"])) { cluster in
            cluster.ask(cluster[1], "MSET kept v deleted v")
            cluster[1].process?.residentBytesMin = 1000 << 20
            cluster.pass(milliseconds: 1500)
            cluster.expect("SET k v", at: 1, gives: "OOM")
            cluster.expect("DEL deleted", at: 1, gives: "1")
            cluster.ask(cluster[2], "SET large " + String(repeating: "v", count: 200_000))
            cluster.pass(milliseconds: 8000)
            cluster.expect("EXISTS kept large", at: 1, gives: "1")
            cluster.expect(cluster.hasFinding("memory-full", about: "peers", at: cluster[2]), "there is no finding")
            cluster.expect("CONFIG SET memory-limit 900mb", at: 1, gives: "ERR")
            cluster[1].process?.residentBytesMin = 0
            cluster.awaitEqualData(milliseconds: 60_000)
            cluster.expect("EXISTS kept large deleted", at: 1, gives: "2")
        }
    }

    @Test("A cache evicts for the writes of a peer whose own limit is higher") func evictsForPeers() {
        simulate(Layout(regions: [2], options: ["maxmemory-policy=allkeys-lru"])) { cluster in
            cluster.ask(cluster[2], "CONFIG SET memory-limit 98mb maxmemory 3mb")
            var hasEvicted = false
            cluster.onProbe = { _, name in hasEvicted = hasEvicted || name == "the thread of the peers evicts" }
            let value = String(repeating: "v", count: 8000)
            _ = cluster.ask(cluster[1], (0..<2000).map { ["SET", "\($0)", value] })
            cluster.awaitEqualData(milliseconds: 60_000)
            cluster.expect(hasEvicted, "only upkeep has evicted")
            let info = cluster.info(cluster[2], "memory")
            cluster.expect((info.integer("used_memory_peak") ?? .max) < 6 << 20, "the node has passed its limit")
        }
    }

    @Test(
        "Under a volatile policy, the size of the keys with a TTL decides whether a node takes partitions",
        arguments: [true, false])
    func volatileBytes(largeKeysExpire: Bool) {
        let options = ["maxmemory=4mb", "maxmemory-policy=volatile-lru"]
        simulate(Layout(regions: [3], copies: 2, options: options)) { cluster in
            func write(count: Int, bytes: Int, expires: Bool) {
                let words = [String(repeating: "v", count: bytes)] + (expires ? ["EX", "9000"] : [])
                for first in stride(from: 0, to: count, by: 20) {
                    _ = cluster.ask(cluster[1], (first..<first + 20).map { ["SET", "\(bytes):\($0)"] + words })
                }
            }
            write(count: 1200, bytes: 1, expires: !largeKeysExpire)
            write(count: 440, bytes: 10_000, expires: largeKeysExpire)
            if largeKeysExpire {
                cluster.leave(cluster[3], losesPower: false)
            } else {
                cluster.ask(cluster[3], "A2.LEAVE")
                cluster.wait { cluster[1].hasLogged("so it does not take") ? nil : "node 1 takes every partition" }
            }
            let smallKeys = (0..<1200).map { "1:\($0)" }.joined(separator: " ")
            cluster.expect("EXISTS \(smallKeys)", at: 1, gives: "1200")
        }
    }

    @Test("A few large keys with a TTL among many small ones let a node take partitions") func fewLargeVolatileKeys() {
        simulate(Layout(regions: [3], copies: 2, options: ["maxmemory=4mb", "maxmemory-policy=volatile-ttl"])) {
            cluster in
            // All keys of a tag are in one partition, where a sample finds only the small ones.
            for tag in 0..<12 {
                _ = cluster.ask(cluster[1], (0..<300).map { ["SET", "{\(tag)}\($0)", "v", "EX", "9000"] })
                cluster.ask(cluster[1], "SET {\(tag)}large \(String(repeating: "v", count: 400_000)) EX 5000")
            }
            cluster.leave(cluster[3], losesPower: false)
            cluster.expect(!cluster.nodes.contains { $0.hasLogged("so it does not take") }, "a move waits for memory")
        }
    }

    @Test("The index of strong keys counts before the next write is admitted") func strongIndex() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: ["maxmemory=2mb"])) { cluster in
            cluster.ask(cluster[1], "FT.CREATE words PREFIX 1 s: SCHEMA text TEXT")
            cluster.pass(milliseconds: 1000)
            let writes = (0..<1500).map { key in
                ["HSET", "s:\(key)", "text", (0..<100).map { "w\(key)x\($0)" }.joined(separator: " ")]
            }
            cluster.expect(cluster.client(1).run(writes).contains(where: \.isError), "all writes fit")
            cluster.pass(milliseconds: 5000)
            let usedBytes = cluster.info(cluster[1], "memory").integer("used_memory") ?? .max
            cluster.expect(usedBytes < 5 << 19, "the data takes \(usedBytes) bytes")
        }
    }

    @Test("The resident size of a simulated node follows what it allocates")
    func residentSize() {
        simulate(Layout(regions: [2], memoryLimitMegabytes: 200)) { cluster in
            func megabytes() -> Int64 { (cluster.info(cluster[2], "memory").integer("used_memory_rss") ?? 0) >> 20 }
            let empty = megabytes()
            for key in 0..<60 { cluster.ask(cluster[1], "SET \(key) " + String(repeating: "v", count: 400_000)) }
            cluster.wait { 22...40 ~= megabytes() - empty ? nil : "it grows from \(empty) to \(megabytes()) MB" }
            cluster.ask(cluster[1], "FLUSHALL")
            cluster.wait { megabytes() - empty < 16 ? nil : "it falls only to \(megabytes()) MB from \(empty)" }
        }
    }

    @Test(
        "A full cache evicts for a command that needs working memory, and only if that makes it fit",
        arguments: [
            ["RENAME {z}a {z}b"], ["MULTI", "RENAME {z}a {z}b", "EXEC"], ["SORT {z}a BY nosort STORE {z}b"],
            ["EVAL return(redis.call('RENAME',KEYS[1],KEYS[2])) 2 {z}a {z}b"],
        ])
    func evictsForCommand(commands: [String]) {
        let options = ["memory-limit=150mb", "maxmemory=46mb", "maxmemory-policy=volatile-lru"]
        simulate(Layout(regions: [1], fsync: "everysec", options: options)) { cluster in
            let member = String(repeating: "m", count: 20_000)
            cluster.ask(cluster[1], (0..<600).map { ["SADD", "{z}a", "\($0)\(member)"] })
            func fill(_ keys: Range<Int>, _ expiry: [String]) {
                cluster.ask(
                    cluster[1], keys.flatMap { [["SETRANGE", "\($0)", "400000", "v"], ["EXPIRE", "\($0)"] + expiry] })
            }
            func run() -> String? { cluster.client(1).run(commands.map(\.words)).last?.errorText }
            // EXPIRE XX leaves these keys without a TTL.
            fill(0..<76, ["9000", "XX"])
            fill(76..<78, ["9000"])
            cluster.expect(run()?.hasPrefix("OOM") == true, "the command fits beside keys that cannot be evicted")
            cluster.expect(cluster.figure("evicted_keys", at: 1) == 0, "keys are evicted in vain")
            cluster.ask(cluster[1], (0..<76).map { ["EXPIRE", "\($0)", "9000"] })
            let error = run()
            cluster.expect(error == nil, "the command gets \(error ?? "")")
            cluster.expect("EXISTS {z}b", at: 1, gives: "1")
            cluster.expect(cluster.figure("evicted_keys", at: 1) < 76, "the whole cache is evicted")
        }
    }

    @Test("The warning that memory is full does not come after the cure") func lateWarning() {
        simulate(Layout(regions: [1], options: ["maxmemory=1mb"])) { cluster in
            for _ in 0..<10 {
                cluster.client(1).call("APPEND k " + String(repeating: "v", count: 400_000))
                cluster.pass(milliseconds: 500)
            }
            cluster.ask(cluster[1], "CONFIG SET maxmemory 0")
            cluster.pass(milliseconds: 65_000)
            let count = cluster[1].log.count { $0.contains("memory is full, writes are refused") }
            cluster.expect(count == 1, "the warning is logged \(count) times")
        }
    }

    @Test("A resync of one large partition takes only the memory that it is granted") func resyncOfOneTag() {
        simulate(Layout(regions: [2], memoryLimitMegabytes: 200)) { cluster in
            func grantedBytes() -> Int {
                Int(cluster.info(cluster[2], "memory").integer("a2_memory_granted_total") ?? 0)
            }
            cluster.ask(cluster[1], "DEBUG POPULATE 160000 {tag}")
            cluster.awaitEqualData(milliseconds: 60_000)
            cluster.setLinks(of: 1, "BLOCK")
            cluster.ask(cluster[1], "FLUSHALL")
            // These writes and snapshots push the FLUSHALL out of the log, so that the peers get its effect by state
            // transfer.
            for _ in 0..<4 {
                _ = cluster.ask(cluster[1], (0..<10).map { _ in ["SET", "k", String(repeating: "v", count: 100_000)] })
                cluster.ask(cluster[1], "SAVE")
            }
            // The buffers of the earlier work are freed meanwhile.
            cluster.pass(milliseconds: 2000)
            cluster.checkPeakMemory(of: cluster[2])
            let before = (cluster[2].process?.residentBytes ?? 0) - grantedBytes()
            cluster.setLinks(of: 1, "UP")
            cluster.awaitEqualData(milliseconds: 60_000)
            let ungrantedBytes = cluster.checkPeakMemory(of: cluster[2]) - before - grantedBytes()
            cluster.expect(ungrantedBytes < 6 << 20, "the node has taken \(ungrantedBytes >> 20) MB without a grant")
        }
    }

    @Test("A state that is too large for memory joins from a file, and is there after a crash") func spooledState() {
        simulate(Layout(regions: [1], hasSmallLimits: true)) { cluster in
            var isSpooled = false
            cluster.onProbe = { _, name in isSpooled = isSpooled || name == "a large state goes to a file" }
            _ = cluster.ask(
                cluster[1], (0..<400).map { ["HSET", "{tag}\($0)", "f", String(repeating: "v", count: 500)] })
            cluster.ask(cluster[1], "SAVE")
            cluster.join(inRegion: 0)
            cluster.crash([cluster[2]], losesPower: false)
            cluster.expect(isSpooled, "the state stays in memory")
            cluster.expect("DBSIZE", at: 2, gives: "400")
        }
    }

    @Test("A node with a tier refuses a maxmemory of 0, with which it could not start again") func tierNeedsLimit() {
        simulate(Layout(regions: [1], spills: true)) { cluster in
            let error = cluster.client(1).call("CONFIG SET maxmemory 0").errorText ?? ""
            cluster.expect(error.contains("tier-dir requires"), "the error is '\(error)'")
        }
    }

    @Test("A maxmemory that leaves too little room is refused with one that fits") func refusal() {
        simulate(Layout(regions: [1], options: ["memory-limit=1gb"])) { cluster in
            let error = cluster.client(1).call("CONFIG SET maxmemory 900mb").errorText ?? ""
            cluster.expect(error.contains("at most 773mb"), "the error is '\(error)'")
            cluster.expect("CONFIG SET maxmemory 0", at: 1, gives: "OK")
            cluster.expect("CONFIG GET maxmemory", at: 1, gives: "maxmemory 0")
            cluster.expect("CONFIG SET maxmemory 75%", at: 1, gives: "OK")
        }
    }
}
