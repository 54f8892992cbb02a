/// Collections whose cells have a history, because the node has peers.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2RDB
import A2RESP
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite struct CollectionHistoryTests {
    @Test("A score beyond 64 bits is not cut off", arguments: [1, 2])
    func largeScore(size: Int) {
        var regions = Regions(size)
        let reply = regions.run(0, "ZINCRBY k -1.5e21 x")
        regions.synchronize()
        #expect(regions.run(size - 1, "ZSCORE k x") == reply)
    }

    @Test("A member with an empty name keeps its place while the counters beside it settle")
    func emptyMember() {
        var regions = Regions(2)
        let node = regions.simulation.nodes[0]
        node.executor.rehearsesRollback = false
        regions.run(0, "PING")
        // With this many keys, some contain another member whose hash tag equals that of the empty member.
        for key in 0..<200 {
            for member in (0..<5).map({ "\(key).\($0)" }) + [""] {
                _ = node.run(["ZINCRBY", "{a}\(key)", "1", member].map { Array($0.utf8) })
            }
        }
        regions.synchronize()
        for _ in 0..<4 { regions.settle() }
        for key in 0..<200 { #expect(regions.run(0, "ZCOUNT {a}\(key) 1 1") == .integer(6)) }
    }

    @Test("A restored field gets no later deadline than HEXPIRE takes, and the peer can read it")
    func latestFieldDeadline() {
        var payload = ByteBuffer()
        RDBCollectionForm.append(fields: [[102], [118]], [[102]: .max], to: &payload)
        DumpPayload.finish(&payload, version: DumpPayload.versionOfFieldDeadlines)
        var regions = Regions(2)
        regions.run(0, "PING")
        let command = ["RESTORE", Regions.key, "0"].map { Array($0.utf8) } + [payload.array]
        #expect(regions.simulation.nodes[0].run(command) == .ok)
        regions.synchronize()
        #expect(regions.simulation.failures == [])
        #expect(regions.run(1, "HPEXPIRETIME k FIELDS 1 f") == .array([.integer(Limits.fieldDeadlineMillisecondsMax)]))
    }

    @Test(
        "A collection that a command has left unchanged is no longer counted once a reader finds it expired",
        arguments: [["SREM k b"], ["MULTI", "SREM k b", "EXEC"]])
    func unchanged(commands: [String]) {
        var regions = Regions(2)
        for command in ["SADD k a", "PEXPIRE k 50"] + commands { regions.run(0, command) }
        #expect(regions.run(0, "EXISTS k", later: 100) == .integer(0))
        #expect(regions.run(0, "DBSIZE") == .integer(0))
    }

    @Test(
        "A lone node's frame means the same to every reader, also where its stamp has passed the deadline",
        arguments: [["APPEND k 1"], ["INCR k"], ["PEXPIRE k 70"], ["MULTI", "SETRANGE k 3 Q", "INCR l", "EXEC"]])
    func overtaken(commands: [String]) {
        var regions = Regions(1)
        regions.run(0, "SET k 5 PX 50")
        regions.run(0, "SET l 1", later: 100)
        regions.simulation.skew[0] = -90
        for command in commands { regions.run(0, command) }
        regions.synchronize()
        #expect(regions.run(0, "EXISTS k") == .integer(1))
        for node in 0..<2 { #expect(regions.run(node, "EXISTS k", later: 1000) == .integer(0)) }
    }

    @Test(
        "A write that changes nothing for readers fails no WATCH",
        arguments: [
            ("SADD k a", true), ("SADD k a b", true), ("ZADD l 1 a", true), ("SADD k a c", false),
            ("SADD k c a", false), ("ZADD l 1 a 2 a", false), ("SREM k a", false),
        ])
    func watching(command: String, runs: Bool) {
        var regions = Regions(2)
        for command in ["SADD k a b", "ZADD l 1 a", "WATCH k l", command, "MULTI"] { regions.run(0, command) }
        #expect((regions.run(0, "EXEC") == .array([])) == runs)
    }

    @Test("Emptying a hash does not repeat the removes before", arguments: ["HDEL k f", "DEL k {a}"])
    func emptying(remove: String) {
        var regions = Regions(2)
        let bytes = (10..<30).map { number in
            let start = regions.simulation.nodes[0].node.backlog.end
            regions.run(0, "HINCRBY k f\(number) 1")
            regions.run(0, "\(remove)\(number)")
            return regions.simulation.nodes[0].node.backlog.end - start
        }
        #expect(bytes[19] < 2 * bytes[1], "\(bytes)")
    }

    @Test("A digest that was kept does not outlast a field")
    func digestOfExpiredField() {
        var regions = Regions(2)
        for command in ["HSET k a 1 b 2", "HPEXPIRE k 5000 FIELDS 1 a"] { regions.run(0, command) }
        regions.synchronize()
        _ = digest(regions, 0, at: regions.now)
        #expect(digest(regions, 0, at: regions.now + 9000) == digest(regions, 1, at: regions.now + 9000))
    }

    @Test("The sweep for expired fields leaves lists and sorted sets alone")
    func sweepOfFields() {
        var regions = Regions(1)
        // At the offset where a hash field has its deadline, this member has the bytes of a negative number.
        for command in ["ZADD l 1 éééé", "HSET k a 1 b 2", "HPEXPIRE k 5 FIELDS 1 a"] { regions.run(0, command) }
        regions.run(0, "PING", later: 100)
        sweep(regions, 0)
        #expect(regions.run(0, "ZCARD l") == .integer(1))
    }

    @Test("A walk shows only the increment that has outlived a field")
    func outlivedField() {
        var regions = Regions(2)
        regions.run(0, "HSETEX k PX 5 FIELDS 1 f 10")
        regions.run(1, "HINCRBY k f 1", later: 50)
        regions.deliverAmongMembers()
        for node in 0..<2 { #expect(regions.run(node, "HVALS k") == .array([.bulk([49])])) }
    }

    private func sweep(_ regions: Regions, _ node: Int) {
        let core = regions.simulation.nodes[node]
        _ = core.executor.maintain(Slots.partition("{a}"), bucketsMax: 100)
        core.drainBacklog()
    }

    private func digest(_ regions: Regions, _ node: Int, at time: Int64) -> UInt128 {
        regions.simulation.nodes[node].partition(Slots.partition("{a}")).pointee.digest(before: time, key: (1, 2)).sum
    }

    // MARK: commands that the model of `Workload` does not know

    /// K stands for a key, F for a name, N for a number, T for milliseconds.
    private static let families = [
        [
            "HSET K F N", "HSET K F N F N", "HDEL K F", "HDEL K F F", "HINCRBY K F N", "HINCRBY K F N",
            "HINCRBYFLOAT K F 0.25", "HPEXPIRE K T FIELDS 2 F F", "HPERSIST K FIELDS 1 F", "HGET K F",
            "HSETEX K PX T FIELDS 1 F N", "HSETEX K KEEPTTL FIELDS 1 F N", "HGETDEL K FIELDS 1 F",
        ],
        [
            "ZADD K N F", "ZADD K GT N F N F", "ZINCRBY K N F", "ZINCRBY K 0.01 F", "ZREM K F", "ZPOPMIN K",
            "ZREMRANGEBYRANK K N N", "ZUNIONSTORE K 2 K K", "ZRANGESTORE K K 0 N", "ZRANK K F",
        ],
        [
            "LPUSH K F", "RPUSH K F F", "LPOP K", "RPOP K 2", "LSET K N F", "LINSERT K BEFORE F F", "LREM K N F",
            "LTRIM K N N", "LMOVE K K LEFT RIGHT",
        ],
        ["SADD K F", "SADD K F F", "SREM K F", "SPOP K", "SMOVE K K F", "SUNIONSTORE K K K", "SDIFFSTORE K K K"],
        ["PFADD K F", "PFADD K N", "PFADD K T N", "PFMERGE K K", "PFCOUNT K", "INCR K"],
    ]
    private static let ofAnyKey = [
        "DEL K", "PEXPIRE K T", "PEXPIRE K T", "PERSIST K", "RENAME K K", "COPY K K REPLACE", "FLUSHDB",
    ]
    private static let choices: [Substring: [Substring]] = [
        "K": ["k", "l"], "F": ["a", "b", "c"], "N": ["-2", "0", "1", "3"], "T": ["2", "9", "40", "500000"],
    ]

    private func command(_ family: Int, _ random: inout SeededRandom) -> String {
        let die = random.below(100)
        let patterns =
            die < 18 ? Self.ofAnyKey : Self.families[(die < 23 || family % 7 == 6 ? die : family) % Self.families.count]
        let words = patterns[random.below(patterns.count)].split(separator: " ")
        return words.map { word in Self.choices[word].map { $0[random.below($0.count)] } ?? word }.joined(
            separator: " ")
    }

    private func strings(_ regions: Regions) -> [String] {
        [Regions.key, "{a}d"].flatMap { key in
            regions.simulation.nodes.map { node in
                let partition = node.partition(Slots.partition(key))
                return Array(key.utf8).withView { name in
                    let handle = KeyHandle(
                        partition: partition, context: node.executor.context, database: 0,
                        hash: partition.pointee.hash(of: name), name: name)
                    return "\(key): \(handle.state)"
                }
            }
        }
    }

    /// Plays a random schedule. Returns its trace if the nodes disagree in the end; otherwise nil.
    private func disagreement(seed: Int) -> String? {
        var random = SeededRandom(seed: UInt64(seed))
        var regions = Regions(3)
        regions.simulation.nodes[0].afterParts = { _ in }
        var trace: [String] = []
        for _ in 0..<6 {
            for _ in 0..<12 {
                let node = random.below(3)
                let other = random.below(3)
                var commands = (0..<max(random.below(7) - 2, 1)).map { _ in command(seed, &random) }
                if commands.count > 1 { commands = ["MULTI"] + commands + ["EXEC"] }
                for command in commands { regions.run(node, command) }
                trace.append(
                    "\(regions.now % 1000) \(node): \(commands.joined(separator: ", ")), then sends to \(other)")
                if random.below(3) == 0 { regions.beat() }
                sweep(regions, other)
                while regions.simulation.deliver(from: node, to: other) {}
            }
            regions.synchronize()
            if random.below(2) == 0 { regions.settle() }
            regions.synchronize()
            trace.append("sync")
            let views = (0..<3).map { node in
                [
                    "TYPE k", "TYPE l", "HLEN k", "ZRANGE k 0 -1", "LRANGE k 0 -1", "PTTL k", "PTTL l",
                    "A2.DIGEST \(Slots.partition("{a}"))",
                ].map { text(regions.run(node, $0, later: 0)).prefix(12) } + [
                    "\(digest(regions, node, at: regions.now + 100) % 1_000_000)"
                ]
            }
            if Set(views).count > 1 {
                return (trace + views.map { "\($0)" } + strings(regions)).joined(separator: "\n")
            }
        }
        return nil
    }

    @Test("Three nodes agree on random commands of every collection; A2_RUNS sets how many seeds", .longRunning)
    func agreement() {
        // With these seeds a counter coexists with PFADDs that a DEL has overtaken.
        let found = [569, 1319, 1624]
        for seed in found + Search.seeds(count: 25).map({ Int($0) }) {
            if let trace = disagreement(seed: seed) { Issue.record("seed \(seed):\n\(trace)") }
        }
    }
}
