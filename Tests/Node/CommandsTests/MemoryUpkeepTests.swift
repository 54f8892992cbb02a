/// Upkeep returns sparse memory and evicts what no client's write does, and the figures about memory are true.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2Options
import A2TestSupport
import Testing

@Suite struct MemoryUpkeepTests {
    private static let partition = Array("a".utf8).withView { Slots.partition(of: $0) }
    private static let padding = String(repeating: "v", count: 700)

    /// Each write adds about 700 bytes; # stands for a number and @ for the padding.
    private static let writes = [
        "SET {a}# @", "HSET {a}# f @", "HSET {a} # @ a# 1 b# 1 c# 1 d# 1 e# 1 f# 1 g# 1",
        "HSETEX {a} EX 9999 FIELDS 1 # @", "SADD {a} #@",
        "ZADD {a} # #@",
        "RPUSH {a} #@", "XADD {a} #-1 f @",
    ]

    @Test("Compaction empties sparse spans between commands, and changes no data", arguments: writes)
    func compaction(write: String) {
        for seed in Search.seeds(count: 1) {
            var random = SeededRandom(seed: seed)
            let compacted = NodeHarness(seed: seed)
            let untouched = NodeHarness(seed: seed)
            func run(_ template: String, _ number: Int) {
                let words = template.split(separator: " ").map { word in
                    word.map { $0 == "#" ? "\(number)" : $0 == "@" ? Self.padding : "\($0)" }.joined()
                }
                let reply = compacted(words)
                #expect(reply == untouched(words) && !reply.hasPrefix("-"), "seed \(seed)")
            }
            for number in 1...300 {
                run(write, number)
                run("SET {a}filler# @@@@@", number)
            }
            for number in 1...300 { run("DEL {a}filler#", number) }
            var number = 300
            for _ in 0..<6 {
                while compacted.executor.maintain(Self.partition, bucketsMax: 1 + random.below(16)) {
                    number += 1
                    if random.below(4) == 0 { run(write, number) }
                }
            }
            let sparseBytes = untouched.node.partitions[Self.partition].pointee.arenaStatistics.unusedBytes
            let arenas = compacted.node.memory.arenas
            #expect(sparseBytes > 600_000 && arenas.unusedBytes < 150_000, "seed \(seed)")
            #expect(compacted.text("INFO", "memory").contains("allocator_frag_bytes:\(arenas.unusedBytes)\r\n"))
            #expect(compacted("A2.DIGEST") == untouched("A2.DIGEST"), "seed \(seed)")
        }
    }

    @Test("MEMORY USAGE is what the key adds to the partition", arguments: [3, 400], ["HSET", "ZADD", "RPUSH"])
    func usage(count: Int, command: String) throws {
        let harness = NodeHarness()
        _ = harness("SET", "{a}other", "1")
        let before = harness.node.partitions[Self.partition].pointee.usedBytes
        for number in 0..<count { _ = harness(command, "{a}", "\(number)", String(Self.padding.prefix(number))) }
        let added = harness.node.partitions[Self.partition].pointee.usedBytes - before
        let usage = try #require(Int(harness("MEMORY", "USAGE", "{a}", "SAMPLES", "0").dropFirst()))
        #expect(abs(usage - added) <= 10 + added / 500)
    }

    @Test("A script runs in a cache that is still above its limit, unless nothing can be evicted")
    func script() {
        let harness = NodeHarness(databaseCount: Limits.storedDatabases)
        // No upkeep runs here, so the limit has to be small enough for each write to be counted at once.
        _ = harness("CONFIG", "SET", "maxmemory", "10mb")
        for number in 0..<500 { _ = harness("SET", "\(number)", Self.padding) }
        let script = ["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", "k"]
        _ = harness("CONFIG", "SET", "maxmemory", "100000", "maxmemory-policy", "volatile-lru")
        #expect(harness(script).hasPrefix("-OOM"))
        _ = harness("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        #expect(harness(script) == "+OK")
    }

    @Test("Upkeep evicts down to a limit, which may be a percentage")
    func excess() {
        var settings = Settings()
        settings.usableMemoryBytes = 1_000_000
        let harness = NodeHarness(settings: settings)
        #expect(harness("CONFIG", "SET", "maxmemory", "90%") == "+OK")
        for number in 0..<500 { _ = harness("SET", "\(number)", Self.padding) }
        _ = harness("CONFIG", "SET", "maxmemory", "20%")
        #expect(harness("CONFIG", "GET", "maxmemory") == "*2 $9 maxmemory $6 200000")
        while harness.executor.evictExcess() {}
        #expect(harness("DBSIZE") == ":500")
        _ = harness("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        while harness.executor.evictExcess() {}
        let dataBytes = harness.node.memory.dataBytes
        #expect(200_000...207_000 ~= dataBytes)
    }
}
