/// The conflicts of collections and HyperLogLogs. The elements of a reply are separated by spaces.

extension Conflict {
    static let collections = hashes + sets + sortedSets + lists + hyperLogLogs + wholeCollections + large

    private static let hashes = [
        Conflict("H1: different fields", ["1 HSET k f1 a", "2 HSET k f2 b"], shows: ["HMGET k f1 f2": "a b"]),
        Conflict(
            "HSET ‖ HINCRBY", before: ["HSET k f 10"], ["1 HSET k f 50", "2 HINCRBY k f 1"], shows: ["HGET k f": "51"]),
        Conflict(
            "Of two deadlines of a field the longer", before: ["HSET k x 1 y 2"],
            ["1 HPEXPIREAT k \(late) FIELDS 1 x", "2 HPEXPIREAT k \(soon) FIELDS 2 x y"],
            shows: ["HPEXPIRETIME k FIELDS 2 x y": "\(late) \(soon)", "HLEN k": "2"]),
        Conflict(
            "HPERSIST ‖ HEXPIRE", before: ["HSET k x 1", "HEXPIRE k 5000 FIELDS 1 x"],
            ["1 HPERSIST k FIELDS 1 x", "2 HEXPIRE k 9000 FIELDS 1 x"], shows: ["HTTL k FIELDS 1 x": "-1"]),
        Conflict(
            "HSET ‖ HEXPIRE that removes the field", before: ["HSET k x 1 y 1"],
            ["1 HSET k x 2", "2 HEXPIRE k 0 FIELDS 1 x"], shows: ["HGET k x": "2"]),
        Conflict(
            "HDEL and DEL ‖ HINCRBY: what HDEL had seen stays removed", before: ["HSET k other 1"],
            ["3 HINCRBY k f 10", "sync", "1 HDEL k f", "1 DEL k", "3 HINCRBY k f 1"], shows: ["HGETALL k": "f 1"]),
    ]

    private static let sets = [
        Conflict("SE1: members add up", ["1 SADD k a", "2 SADD k b"], shows: ["SMISMEMBER k a b": "1 1"]),
        Conflict(
            "SE2: SREM of what is not there yet", before: ["SADD k a b"], ["1 SREM k a", "1 SREM k c", "2 SADD k c"],
            shows: ["SMISMEMBER k a b c": "0 1 1"]),
        Conflict("SE3: SADD ‖ DEL", before: ["SADD k a"], ["1 SADD k b", "2 DEL k"], shows: ["SMEMBERS k": "b"]),
        Conflict(
            "U9: SADD of a member ‖ SREM", before: ["SADD k x"], ["1 SADD k x", "2 SREM k x"],
            shows: ["SISMEMBER k x": "1"]),
    ]

    private static let sortedSets = [
        Conflict("Z1: members add up", ["1 ZADD k 1.1 x", "2 ZADD k 1.2 y"], shows: ["ZRANGE k 0 1": "x y"]),
        Conflict("Z2: of two scores the later", ["1 ZADD k 1.1 x", "2 ZADD k 2.1 x"], shows: ["ZSCORE k x": "2.1"]),
        Conflict(
            "Z4: increments add up", before: ["ZADD k 1.1 x"], ["1 ZINCRBY k 1 x", "2 ZINCRBY k 1 x"],
            shows: ["ZSCORE k x": "3.1"]),
        Conflict(
            "Increments add up where a sum has 18 decimals", before: ["ZADD k 0.01 x"],
            ["1 ZINCRBY k 0.05 x", "2 ZINCRBY k 0.05 x"], shows: ["ZRANGEBYSCORE k 0.1099 0.1101": "x"]),
        Conflict(
            "Increments add up where both sums are about zero", before: ["ZADD k 0.3 x"],
            ["1 ZINCRBY k -0.1 x", "1 ZINCRBY k -0.2 x", "2 ZINCRBY k -0.1 x", "2 ZINCRBY k -0.2 x"],
            shows: ["ZRANGEBYSCORE k -0.3001 -0.2999": "x"]),
        Conflict(
            "Z5: ZREM ‖ ZINCRBY", before: ["ZADD k 4.1 x"], ["1 ZREM k x", "2 ZINCRBY k 2 x"],
            shows: ["ZSCORE k x": "2"]),
    ]

    private static let lists = [
        Conflict("L1: pushes add up", ["1 LPUSH k hello", "2 LPUSH k world"], shows: ["LRANGE k 0 1": "world hello"]),
        Conflict(
            "L2: LINSERT ‖ LINSERT", before: ["RPUSH k x"], ["1 LINSERT k AFTER x y1", "2 LINSERT k AFTER x y2"],
            shows: ["LRANGE k -3 -1": "x y1 y2"]),
        Conflict("L3: LPUSH ‖ DEL", before: ["RPUSH k x"], ["1 LPUSH k y", "2 DEL k"], shows: ["LRANGE k 0 -1": "y"]),
        Conflict(
            "L4: two regions pop one element", before: ["RPUSH k z y x"], ["1 RPOP k", "2 RPOP k"],
            shows: ["LRANGE k -2 -1": "z y"]),
    ]

    private static let hyperLogLogs = [
        Conflict("P1: visitors add up", ["1 PFADD k x", "2 PFADD k y"], shows: ["PFCOUNT k": "2"]),
        Conflict(
            "Visitors of a known key add up", before: ["PFADD k a b"],
            ["1 PFADD k x a", "2 PFADD k y", "1 PFADD k v", "2 PFADD k z"], shows: ["PFCOUNT k": "6"]),
        Conflict(
            "P2: PFADD ‖ DEL", before: ["PFADD k e1"], ["1 PFADD k e2", "2 DEL k"],
            shows: ["PFCOUNT k": "0", "EXISTS k": "0"]),
        Conflict(
            "P2, dense", before: ["PFADD k e1", "PFDEBUG TODENSE k"], ["1 DEL k", "2 PFADD k e2"],
            shows: ["PFCOUNT k": "0", "EXISTS k": "0"]),
        Conflict(
            "P2, with the key created anew", before: ["PFADD k e1"],
            ["1 PFADD k e2", "2 DEL k", "2 PFADD k x", "1 PFADD k e3"], shows: ["PFCOUNT k": "1"]),
        Conflict(
            "P2, where both regions create the key", ["2 PFADD k x", "2 DEL k", "1 PFADD k y"],
            shows: ["EXISTS k": "0"]),
        Conflict(
            "P1, after a DEL that both have seen", before: ["PFADD k e1", "DEL k"], ["1 PFADD k x", "2 PFADD k y"],
            shows: ["PFCOUNT k": "2"]),
        Conflict(
            "P1, dense", before: ["PFADD k", "PFDEBUG TODENSE k"], ["1 PFADD k x", "2 PFADD k y"],
            shows: ["PFCOUNT k": "2"]),
    ]

    private static let wholeCollections = [
        Conflict(
            "E1 of a set: the longer deadline wins", before: ["SADD k a"],
            ["1 PEXPIREAT k \(late)", "2 PEXPIREAT k \(soon)"], shows: ["PEXPIRETIME k": late]),
        Conflict(
            "E1 of a hash: PERSIST wins", before: ["HSET k f v", "PEXPIREAT k \(soon)"],
            ["1 PERSIST k", "2 PEXPIREAT k \(late)"], shows: ["TTL k": "-1"]),
        Conflict("U6: SADD ‖ a later SET", ["1 SADD k a", "2 SET k b"], shows: ["TYPE k": "string", "GET k": "b"]),
        Conflict("U6: SET ‖ a later SADD", ["1 SET k b", "2 SADD k a"], shows: ["SMEMBERS k": "a"]),
        Conflict(
            "Of two types a remove counts as no write", ["1 HSET k f 1", "2 SADD k a", "1 HSET k g 1", "1 HDEL k g"],
            shows: ["TYPE k": "set"]),
        Conflict(
            "U7: RENAME ‖ SADD", before: ["SADD k x"], ["1 RENAME k l", "2 SADD k y"],
            shows: ["SMEMBERS k": "y", "SMEMBERS l": "x"]),
        Conflict(
            "Two stored results add up", ["1 SADD l a", "2 SADD l b", "1 SUNIONSTORE k l", "2 SUNIONSTORE k l"],
            shows: ["SCARD k": "2"]),
    ]

    /// The numbered rows once more, with 520 extra elements in the key, so that it is exported and freed in slices.
    private static let large =
        padded(hashes, "HSET k") { "p\($0) v" } + padded(sets, "SADD k") { "p\($0)" }
        + padded(sortedSets, "ZADD k") { "9 p\($0)" } + padded(lists, "RPUSH k") { "p\($0)" }
        + padded(wholeCollections.filter { $0.name.hasPrefix("U6") }, "SADD k") { "p\($0)" }

    private static func padded(_ rows: [Conflict], _ command: String, _ element: (Int) -> String) -> [Conflict] {
        let filling = ([command] + (0..<520).map(element)).joined(separator: " ")
        return rows.filter { $0.name.prefix(3).contains(where: \.isNumber) }.map { row in
            Conflict(
                "\(row.name), large", before: [filling] + row.before, row.steps,
                shows: Dictionary(uniqueKeysWithValues: row.shows.map { ($0.command, $0.reply) }))
        }
    }
}
