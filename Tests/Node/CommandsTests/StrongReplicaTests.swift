/// At the same index all voters have the same values, deadlines and versions: the owner that ran the commands, a
/// follower that replays between its own reads and sweeps, and one that has loaded a snapshot taken in slices.
///
/// `A2_SEED=n` sets the first seed, and `A2_RUNS` their number.
import A2Backlog
import A2Base
import A2Consensus
import A2NodeState
import A2PeerWire
import A2Strong
import A2TestSupport
import Testing

@Suite(.longRunning) struct StrongReplicaTests {
    /// K is a key, M a member or field, N a small number, T milliseconds.
    private static let templates = """
        SET K M;SET K N PX T;SET K M KEEPTTL;INCR K;INCRBY K N;INCRBYFLOAT K 1.5;APPEND K M;SETRANGE K N M;SETBIT K N 1
        GETEX K PX T;GETEX K PERSIST;GETDEL K;MSET K M K N;SETNX K M;A2.SET K M PX T;A2.SET K M IFVER 0;BITOP OR K K K
        DEL K;PEXPIRE K T;PEXPIRE K T;PEXPIRE K T GT;PERSIST K;RENAME K K;COPY K K REPLACE;GET K;EXISTS K;TYPE K
        HSET K M M M N;HINCRBY K M N;HDEL K M;HPEXPIRE K T FIELDS 1 M;HPERSIST K FIELDS 1 M;HGETALL K;HSETNX K M M
        SADD K M M;SREM K M;SPOP K;SMOVE K K M;SUNIONSTORE K K K;SMEMBERS K;PFADD K M M;PFCOUNT K;PFMERGE K K
        RPUSH K M M;LPUSH K M;LPOP K;LMOVE K K LEFT RIGHT;LSET K 0 M;LINSERT K BEFORE M M;LTRIM K 1 -1;SORT K ALPHA STORE K
        ZADD K N M N M;ZINCRBY K N M;ZPOPMIN K;ZADD K GT N M;ZUNIONSTORE K 2 K K;ZREM K M
        XADD K * M M;XADD K MAXLEN 3 * M M;XGROUP CREATE K g 0 MKSTREAM;XREADGROUP GROUP g M COUNT 1 STREAMS K >
        XAUTOCLAIM K g M 0 0;XTRIM K MAXLEN 1;XGROUP DESTROY K g;XGROUP DELCONSUMER K g M
        JSON.SET K $ {"a":[1],"n":0};JSON.ARRAPPEND K $.a N N;JSON.NUMINCRBY K $..* N;JSON.ARRPOP K $.a 0
        """.split { $0 == ";" || $0 == "\n" }

    @Test(
        "A keyspace that release 0.11 would order differently is scanned in one call at format level 2",
        arguments: [FormatLevel.base, .third])
    func scanAtOnce(level: FormatLevel) throws {
        let harness = try StrongHarness(hashSeed: HashSeed.secret(from: 7))
        harness.base.node.backlog.formatLevel = level
        let client = harness.connect()
        let names = (0..<2000).map { "k\($0)" }
        _ = try harness.run(client, "MSET " + names.map { $0 + " v" }.joined(separator: " "))
        _ = try harness.run(client, "SADD k " + names.joined(separator: " "))
        for (line, count) in [("SCAN 4096 COUNT 5", 2001), ("SSCAN k 4096 COUNT 5", 2000)] {
            let reply = try harness.run(client, line)
            #expect(reply.hasPrefix("*2 $1 0 *\(count) ") == (level == .base), "\(reply.prefix(40))")
        }
    }

    private struct Workload {
        var random: SeededRandom
        let keyCount: Int

        mutating func command() -> String {
            if random.below(400) == 0 { return "FLUSHDB" }
            let words = templates[random.below(templates.count)].split(separator: " ")
            return words.map { word in
                switch word {
                case "K": "k\(random.below(keyCount))"
                case "M": "m\(random.below(4))"
                case "N": "\(random.below(9))"
                case "T": "\(1 + random.below(random.below(2) == 0 ? 20 : 300))"
                default: String(word)
                }
            }.joined(separator: " ")
        }

        mutating func pipeline() -> String {
            let commands = (0...random.below(4)).map { _ in command() }.joined(separator: ";")
            return random.below(4) == 0 ? "MULTI;\(commands);EXEC" : commands
        }
    }

    private static let seeds = Search.seeds(count: 6, from: 1).map { Int($0) }

    @Test("Voters agree", arguments: seeds) func agreement(seed: Int) throws {
        let world = try StrongHarness()
        let client = world.connect()
        let observer = world.connect()
        var workload = Workload(random: SeededRandom(seed: UInt64(seed)), keyCount: [3, 12, 60][seed % 3])
        var walker = Int?.none
        var history = [String]()
        var versionsSeen = 0
        for voter in world.voters { voter.runner.snapshotBucketsMax = 1 }
        _ = try world.run(observer, "A2.READ NEAREST")
        for step in 1...1200 {
            world.pass(milliseconds: Int64(workload.random.below(12)))
            let line = workload.pipeline()
            history.append("\(world.monotonicTime.milliseconds) \(line) => \(try world.run(client, line))")
            let voter = workload.random.below(3)
            if voter != world.owner { try world.catchUp(voter) }
            world.step(voter)
            if let active = walker {
                try world.order(.continueSnapshot, to: active)
            } else if workload.random.below(20) == 0 {
                walker = voter
                try world.order(.beginSnapshot, to: voter)
            }
            if walker != nil, world.snapshot.isComplete {
                history.append("snapshot from entry \(world.snapshot.firstIndex) of \(world.log.count)")
                try world.reload((world.owner + 1 + workload.random.below(2)) % 3)
                walker = nil
            } else if step % 10 != 0 {
                continue
            }
            let states = try (0..<3).map { try state(of: $0, world, observer) }
            guard Set(states).count == 1 else {
                Issue.record(
                    "seed \(seed), owner \(world.owner):\n\((history.suffix(45) + states).joined(separator: "\n"))")
                return
            }
            if workload.random.below(10) == 0 { try world.makeOwner(voter) }
            versionsSeen += states[0].split(separator: " ").count { $0 == "string" }
        }
        #expect(versionsSeen > 20 && history.count { $0.hasPrefix("snapshot") } > 3, "seed \(seed) has compared little")
    }

    private func state(of voter: Int, _ world: StrongHarness, _ observer: StrongHarness.Client) throws -> String {
        // The owner's step may add an entry, which the others then need.
        world.step(world.owner)
        if voter != world.owner { try world.catchUp(voter) }
        world.reader = voter
        let digest = try world.run(observer, "A2.DIGEST KEYSPACE s")
        world.start(observer, [[Array("A2.SCAN".utf8), [], []]])
        return try digest + " " + world.finish(observer)
    }
}
