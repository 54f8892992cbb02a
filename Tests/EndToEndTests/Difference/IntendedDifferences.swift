/// Where a2 and redis-server 7.0 are meant to differ, and why: the only place that may say so.
///
/// `IntendedDifferences.md` is rendered from this table; `A2_REWRITE=1` writes it anew.
import A2TestSupport

struct IntendedDifference: Sendable {
    let commands: String
    let difference: String
    let reason: String
    /// Returns whether this difference excuses a pair of replies. By default it excuses none, because a comparison or
    /// the generator already avoids the mismatch.
    var allows: @Sendable (_ command: Command, _ expected: Reply, _ actual: Reply) -> Bool = { _, _, _ in false }

    static let all: [IntendedDifference] = [
        IntendedDifference(
            commands: "HELLO, INFO, LOLWUT", difference: "`version` and `redis_version` name another release.",
            reason: "a2 follows Redis 7.2, and the redis-server compared with may be 7.0.",
            allows: { command, _, _ in command.names("LOLWUT") }),
        IntendedDifference(
            commands: "OBJECT IDLETIME of a small integer", difference: "Any integer.",
            reason: "Redis shares one object among all keys with the same small integer, its access time included.",
            allows: { command, expected, actual in
                guard command.names("OBJECT"), case .integer = expected, case .integer = actual else { return false }
                return command.count > 1 && String(decoding: command[1], as: UTF8.self).uppercased() == "IDLETIME"
            }),
        IntendedDifference(
            commands: "OBJECT ENCODING after INCRBYFLOAT, or after bits that were left as they are",
            difference: "`int` where Redis says `embstr` or `raw`.",
            reason: "The encoding follows from the value; a2 does not remember which command wrote it.",
            allows: { command, expected, actual in
                let strings = ["embstr", "raw"].map { Reply.bulk(Array($0.utf8)) }
                return command.names("OBJECT") && strings.contains(expected) && actual == .bulk(Array("int".utf8))
            }),
        IntendedDifference(
            commands: "CLIENT ID, HELLO", difference: "Connection ids are compared as integers only.",
            reason: "Each server numbers its connections differently."),
        IntendedDifference(
            commands: "INFO, CLIENT LIST, CLIENT INFO, SLOWLOG, LATENCY, ROLE, TIME, LOLWUT",
            difference: "Replies are compared by type, not by content.",
            reason: "They describe the state and history of the process."),
        IntendedDifference(
            commands: "… HELP, COMMAND DOCS", difference: "The texts differ, and are compared by type.",
            reason: "They describe how a2 behaves and what its data structures cost."),
        IntendedDifference(
            commands: "COMMAND COUNT, COMMAND LIST",
            difference: "Only the commands that both servers implement are compared.",
            reason: "a2 has commands of its own and not all of Redis'."),
        IntendedDifference(
            commands: "COMMAND INFO",
            difference:
                "Name, arity, flags and key positions are equal; ACL categories, tips, key specifications and "
                + "subcommands are compared by type.",
            reason: "Redis changes these from release to release, so exact values are not compared."),
        IntendedDifference(
            commands: "OBJECT ENCODING", difference: "`embstr` and `raw` count as equal.",
            reason: "They describe how Redis allocates a string, and a2 allocates differently."),
        IntendedDifference(
            commands: "OBJECT ENCODING of a collection",
            difference: "What Redis 7.2 would choose for the elements that are there now.",
            reason:
                "The name does not reflect a2's storage. Redis keeps the larger encoding when elements are removed.",
            allows: { command, expected, actual in
                let names = ["intset", "listpack", "hashtable", "quicklist", "skiplist"].map {
                    Reply.bulk(Array($0.utf8))
                }
                return command.names("OBJECT") && names.contains(expected) && names.contains(actual)
            }),
        IntendedDifference(
            commands: "Scores of sorted sets", difference: "`0.1` where Redis 7.0 says `0.10000000000000001`.",
            reason: "The same number, spelled as Redis 7.2 does."),
        IntendedDifference(
            commands: "Coordinates of the GEO commands", difference: "They have 17 decimals, where Redis 8 has fewer.",
            reason: "The same number, spelled as Redis 7 does.",
            allows: { command, expected, actual in
                let isGeo = command.first?.prefix(3).map { $0 | 0x20 } == Array("geo".utf8)
                return isGeo && expected.typeName == actual.typeName
                    && expected.leaves.elementsEqual(actual.leaves) { shortest, full in
                        shortest == full
                            || (full.split(separator: ".").last?.count ?? 0) > 12
                                && abs((Double(shortest) ?? .nan) - (Double(full) ?? .nan)) < 1e-16
                    } && expected.leaves != actual.leaves
            }),
        IntendedDifference(
            commands: "Hexadecimal scores and those with a leading space; LREM with the count -9223372036854775808",
            difference: "Accepted, where Redis 8 refuses them.", reason: "a2 follows Redis 7.0."),
        IntendedDifference(
            commands: "ZRANK, ZREVRANK with a third argument", difference: "WITHSCORE is an option.",
            reason: "a2 follows Redis 7.2."),
        IntendedDifference(
            commands: "BITCOUNT, BITPOS with a malformed range",
            difference: "Refused also where the key is missing or of another type, or the range is empty.",
            reason: "a2 follows Redis 7.4.",
            allows: { command, expected, actual in
                let isEarly =
                    [.integer(0), .integer(-1)].contains(expected)
                    || expected.leaves.first?.hasPrefix("WRONGTYPE") == true
                return isEarly && command.bitRangeError.map { actual == .error(Array($0.utf8)) } == true
            }),
        IntendedDifference(
            commands: "BLPOP, BRPOP, BLMOVE, BRPOPLPUSH, BZPOPMIN, BZPOPMAX, WAIT",
            difference: "In a script they answer at once, as in MULTI. They lack the flag `noscript`.",
            reason: "a2 follows Redis 7.4."),
        IntendedDifference(
            commands: "XSETID below the highest deleted id", difference: "Refused.", reason: "a2 follows Redis 7.4."),
        IntendedDifference(
            commands: "A blocked XREADGROUP whose stream or group is deleted",
            difference: "Gets the error of a new XREADGROUP: NOGROUP or WRONGTYPE.", reason: "a2 follows Redis 7.4."),
        IntendedDifference(
            commands: "CLIENT TRACKING with scripts",
            difference: "The keys that a script reads are tracked, not its KEYS.", reason: "a2 follows Redis 7.4."),
        IntendedDifference(
            commands: "LPOS with RANK -9223372036854775808", difference: "Refused as out of range.",
            reason: "a2 follows Redis 7.2.",
            allows: { command, _, actual in
                command.first?.map { $0 | 0x20 } == Array("lpos".utf8) && command.contains(Array("\(Int64.min)".utf8))
                    && actual.isError
            }),
        IntendedDifference(
            commands: "SRANDMEMBER, HRANDFIELD and ZRANDMEMBER with a count below -10,000,000",
            difference: "Refused as out of range.",
            reason: "Redis builds the reply until it runs out of memory, and blocks other clients meanwhile."),
        IntendedDifference(
            commands: "OBJECT REFCOUNT, MEMORY USAGE", difference: "Any integer.",
            reason: "They describe the server's own memory layout."),
        IntendedDifference(
            commands: "SMEMBERS", difference: "The order is unspecified, also for a small set.",
            reason: "Redis promises none, and regions add members in different orders."),
        IntendedDifference(
            commands: "HGETALL, HKEYS, HVALS on a node with peers",
            difference:
                "Nodes may list the fields that several regions added, or that a repair brought, in different orders.",
            reason: "A small hash keeps the order in which its fields arrived at the node."),
        IntendedDifference(
            commands: "ZINCRBY on a node with peers",
            difference: "A sum below 0.1 is rounded to 17 decimals, unless it and the increment are below 1e-6.",
            reason: "Concurrent increments add up exactly at that precision."),
        IntendedDifference(
            commands: "SWAPDB", difference: "Refused.", reason: "Other nodes write to both databases meanwhile."),
        IntendedDifference(
            commands: "CONFIG SET save, appendonly, proc-title-template",
            difference: "Accepted without effect. A node with --ephemeral refuses to turn the first two on.",
            reason:
                "a2 has a log and snapshots of its own in place of RDB and AOF files, and does not set its process title."
        ),
        IntendedDifference(
            commands: "MIGRATE",
            difference: "Refused in MULTI and in scripts. Other clients are served while it waits for the target.",
            reason: "One slow target would stop the node. A key that changes meanwhile is sent again."),
        IntendedDifference(
            commands: "XINFO STREAM",
            difference:
                "The fields on idempotent IDs and released entries appear only once a stream uses those features.",
            reason: "a2 reports the version of Redis 7.4, whose clients may read the reply by position."),
        IntendedDifference(
            commands: "XREADGROUP with CLAIM",
            difference: "Entries that XNACK has released come in the order of their IDs.",
            reason: "Releases in different regions have no common order."),
        IntendedDifference(
            commands: "Commands of two connections, sent at the same moment", difference: "Either may run first.",
            reason: "Several threads serve connections."),
        IntendedDifference(
            commands: "PFCOUNT", difference: "Does not write. GET shows a HyperLogLog whose cached count is invalid.",
            reason: "Updating the cached count would replicate a write to every region."),
        IntendedDifference(
            commands: "PFADD to a HyperLogLog that a string command has corrupted",
            difference: "Fails with INVALIDOBJ where Redis may succeed; the comparison restarts after that.",
            reason: "a2 checks the whole value, and Redis only the part before the register that it changes."),
        IntendedDifference(
            commands: "SORT by numbers", difference: "Succeeds where Redis may fail to convert a score.",
            reason: "Redis reports a conversion error left over from an earlier command, such as ZADD of 1e400.",
            allows: { command, expected, actual in
                let failure = Reply.error(Array("ERR One or more scores can't be converted into double".utf8))
                return (command.names("SORT") || command.names("SORT_RO")) && expected == failure && !actual.isError
            }),
        IntendedDifference(
            commands: "DUMP",
            difference: "Payloads may differ in bytes; each server must restore the other's to the same value.",
            reason: "Compression and integer encoding are the writer's choice."),
        IntendedDifference(
            commands: "SETBIT, BITFIELD of a watched key, changing no bit",
            difference: "EXEC fails where it succeeds in Redis; the comparison restarts after that.",
            reason: "The bits are still written, so that they win over an earlier concurrent change in another region."),
        IntendedDifference(
            commands: "XADD with `ms-*`, on a node with peers",
            difference: "The sequence number may skip values, as in 2-1025.",
            reason: "Its low bits name the node, so that two regions never generate the same id."),
        IntendedDifference(
            commands: "XSETID, XGROUP CREATE, XGROUP DESTROY of a watched key",
            difference: "EXEC fails where it succeeds in Redis.",
            reason: "They change the stream's own metadata, which WATCH covers. The work of a group does not."),
        IntendedDifference(
            commands: "BITFIELD SET and INCRBY of a field that ends beyond 512 MB; proto-max-bulk-len above 512 MB",
            difference: "Refused, where Redis makes the longer value.",
            reason: "Every node must accept the writes of every other, so all have the same limit."),
        IntendedDifference(
            commands: "CLIENT LIST, CLIENT INFO in a transaction that also contains HELLO",
            difference: "They show the connection as it is after the transaction.",
            reason: "Connections on other threads are listed after the transaction has released its locks."),
        IntendedDifference(
            commands: "EVAL, FCALL", difference: "The order of `pairs` varies, and there is no implicit `arg`.",
            reason: "Scripts run in LuaJIT, which gets the security fixes that Debian's Lua 5.1 does not."),
        IntendedDifference(
            commands: "EVAL, FCALL",
            difference: "`os.clock` exists and counts elapsed time, not CPU time. `server` is another name of `redis`.",
            reason: "Redis 7.4 has the first and Valkey the second. The CPU time of a2 is that of several threads."),
        IntendedDifference(
            commands: "FUNCTION LOAD, EVAL",
            difference:
                "A first line that begins with `#!` has at most 4 KB, and a library about 16,000 functions. "
                + "A transaction cannot both edit users and use EVAL, FCALL, SCRIPT or FUNCTION.",
            reason:
                "Every node has to load what one has accepted. Scripts can be rolled back, and edits of users cannot."),
        IntendedDifference(
            commands: "A long-running script",
            difference:
                "Only PING and commands that need its keys get BUSY. SCRIPT KILL also ends one that has written, and rolls back an enclosing transaction.",
            reason: "It runs on a thread of its own, and its writes can be rolled back."),
        IntendedDifference(
            commands: "FCALL",
            difference:
                "Each thread has its own copy of a library's variables, and a function may run more than once for one call.",
            reason: "Scripts run in parallel; one that needs locked keys is rolled back and run again."),
        IntendedDifference(
            commands: "XINFO",
            difference:
                "`lag` is never null, `entries-read` follows from it, and a consumer's times are exact to 50 ms.",
            reason: "Entries from other regions come between those already read, so a2 counts what is left."),
        IntendedDifference(
            commands: "XADD, XTRIM with `~`",
            difference: "`stream-node-max-entries` entries are removed at a time, whatever their size.",
            reason: "a2 does not store entries in radix tree nodes."),
        IntendedDifference(
            commands: "KEYS, SCAN, RANDOMKEY", difference: "The order is unspecified, and cursors are opaque.",
            reason: "Redis promises neither."),
        IntendedDifference(
            commands: "SSCAN, HSCAN, ZSCAN with a cursor that no reply has given",
            difference: "Any part of the elements.",
            reason: "Cursors are opaque, and name other places in the two servers.",
            allows: { command, expected, actual in
                guard case .array = expected, case .array = actual, command.count > 2 else { return false }
                return ["SSCAN", "HSCAN", "ZSCAN"].contains { command.names($0) } && command[2] != Array("0".utf8)
            }),
        IntendedDifference(
            commands: "DBSIZE", difference: "The comparison accesses expired keys before it counts.",
            reason: "Redis counts an expired key until it is accessed or swept; a2 may not."),
        IntendedDifference(
            commands: "TTL, PTTL, EXPIRETIME, PEXPIRETIME, OBJECT IDLETIME",
            difference: "Equal within 2 s (idle time: 5 s).", reason: "Two servers read two clocks at two moments."),
        IntendedDifference(
            commands: "INCRBYFLOAT", difference: "Results equal to 12 digits pass; the comparison restarts after them.",
            reason: "The last digits depend on the platform's long double."),
    ]

    static var page: String {
        var lines = [
            "# Intended differences from Redis", "",
            "Where the differential test allows a2 to differ from Redis, and why. Generated from",
            "`Tests/EndToEndTests/Difference/IntendedDifferences.swift` by `A2_REWRITE=1 .ci/full --filter RandomCommands`;",
            "everything else is compared byte for byte.", "", "| commands | difference | reason |", "|---|---|---|",
        ]
        lines += all.map { "| \($0.commands) | \($0.difference) | \($0.reason) |" }
        return lines.joined(separator: "\n") + "\n"
    }
}

extension Command {
    /// The error of Redis 7.4 for the range of a BITCOUNT or BITPOS; nil for a valid range and for other commands.
    fileprivate var bitRangeError: String? {
        let isCount = names("BITCOUNT")
        guard isCount || names("BITPOS") else { return nil }
        let range = dropFirst(isCount ? 2 : 3).map { String(decoding: $0, as: UTF8.self) }
        if range.count > 3 || isCount && range.count == 1 { return "ERR syntax error" }
        let hasBadUnit = range.count == 3 && !["bit", "byte"].contains(range[2].lowercased())
        // BITPOS checks the unit between the two numbers.
        for (index, word) in range.prefix(2).enumerated() where Int64(word).map(String.init) != word {
            if !isCount, index == 1, hasBadUnit { break }
            return "ERR value is not an integer or out of range"
        }
        return hasBadUnit ? "ERR syntax error" : nil
    }

    /// Whether this calls the command of that name, given in capitals.
    func names(_ name: String) -> Bool {
        guard let first else { return false }
        return String(decoding: first, as: UTF8.self).uppercased() == name
    }
}
