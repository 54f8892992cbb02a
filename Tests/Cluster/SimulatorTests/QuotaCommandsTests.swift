/// The replies of the quota commands on a standalone node.
import A2RESP
import A2Simulator
import Testing

@Suite struct QuotaCommandsTests {
    /// Each step is "command → texts of the reply", where * matches the rest, or a number of milliseconds to let pass.
    private static let transcripts = [
        [
            "QUOTASET k 100 60 → OK", "INCR k → 99", "QUOTAGET k → 100 60 99", "GET k → 99", "MGET k → 99",
            "TYPE k → quota", "DBSIZE → 1", "QUOTADEL k → 1", "QUOTAGET k → ", "INCR k → 1", "QUOTADEL k → 0",
            "QUOTASET k 100 60 → OK", "GET k → 99",
        ],
        [
            "QUOTAINCR k 3 1 2 → 1", "600", "QUOTAINCR k 9 9 2 → -1", "INCR k → 0", "QUOTATAKE 1 k → 1 3 0 404 1004 0",
            "403", "INCR k → -1", "1", "INCRBY k 2 → 0", "FLUSHALL → OK", "QUOTAINCR k 3 1 → -1", "QUOTASET k 5 1 → OK",
            "INCR k → 1",
        ],
        [
            "QUOTASET k 2 0 → OK", "DECR k → 1", "DECRBY k 2 → EXHAUSTED*", "INCRBY k 5 → 6", "QUOTASET k 2 0 → OK",
            "DECRBY k 6 → 0", "QUOTATAKE 1 k → 1 2 0 -1 -1 0", "DEL k → 1", "QUOTASET k 2 0 → OK", "GET k → 2",
        ],
        [
            "CL.THROTTLE k 15 30 60 1 → 0 16 15 -1 2", "CL.THROTTLE k 15 30 60 15 → 0 16 0 -1 32",
            "CL.THROTTLE k 15 30 60 → 1 16 0 2 32", "CL.THROTTLE k 15 30 60 17 → 1 16 0 -1 32", "TTL k → 124", "2010",
            "CL.THROTTLE k 15 30 60 → 0 16 0 -1 32",
        ],
        [
            "QUOTASET k 2 10 FIXED → OK", "INCRBY k 2 → 0", "8000", "INCR k → -1", "1000", "INCR k → 1",
            "PEXPIRE k 5 → 1", "6", "EXISTS k → 0",
        ],
        [
            "QUOTASET k 5 1 → OK", "QUOTASET l 3 0 → OK", "QUOTATAKE 2 k l AMOUNT 4 → 1 3 3 -1 -1 1",
            "QUOTATAKE 2 k l AMOUNT 3 DRYRUN → 0 3 3 0 -1 1", "QUOTATAKE 2 k l AMOUNT 3 WAIT 5 → 0 3 0 0 -1 1",
            "GET k → 2", "QUOTATAKE 2 k k → ERR*",
            "QUOTAGET k DETAILS → kind sliding mode strict limit 5 window-ms 1000 burst 0 remaining 2 here 2 resting 3*",
        ],
        [
            "QUOTASET k -1 1 → ERR*", "QUOTASET k 1 nan → ERR*", "QUOTASET k 1 0 FIXED → ERR*",
            "QUOTASET k 0 1 BUCKET 1 → ERR*", "QUOTATAKE 1 k → ERR no such key", "QUOTASET k 0 0.25 → OK",
            "QUOTAGET k → 0 0.25 0", "INCR k → -1", "DECR k → ERR*", "RENAME k l → ERR a quota*",
            "COPY k l → ERR a quota*", "HGETALL k → WRONGTYPE*", "SET l v → OK", "QUOTASET l 1 1 → WRONGTYPE*",
        ],
        [
            "QUOTASET k 9 0 → OK", "DECR k → 8",
            "EVAL redis.call('restore',KEYS[2],0,redis.call('dump',KEYS[1])) 2 k l → ", "QUOTASET l 9 0 → OK",
            "QUOTAGET l → 9 0 8",
            "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1 → OK", "SET {a}m v → OOM*", "DBSIZE → 2",
        ],
    ]

    @Test("Commands answer as documented", arguments: transcripts) func transcript(lines: [String]) {
        let world = QuotaWorld(nodes: 1)
        for line in lines {
            let halves = line.split(separator: " → ", omittingEmptySubsequences: false)
            guard halves.count == 2 else {
                world.pass(Int64(line) ?? 0)
                continue
            }
            let command = halves[0].split(separator: " ").map { $0 == "k" || $0 == "l" ? "{a}" + $0 : $0 }.joined(
                separator: " ")
            let reply = world.scenario.run(0, command, later: 0).leaves.joined(separator: " ")
            #expect(
                halves[1].last == "*" ? reply.hasPrefix(halves[1].dropLast()) : reply == halves[1], "\(line): \(reply)")
        }
    }

    /// The simulated node rolls back every tenth draft and runs it again.
    @Test("A script that is rolled back has spent nothing", arguments: ["1", "60", "0"]) func undo(window: String) {
        let world = QuotaWorld(nodes: 1)
        for left in (0..<30).reversed() {
            #expect(world.call(0, "EVAL return(redis.call('quotaincr',KEYS[1],30,\(window))) 1 {a}k") == ["\(left)"])
        }
    }
}
