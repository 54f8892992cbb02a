/// Sets and hashes.
import A2Base

let setFamilies: [CommandFamily] = [
    .exact(50) { words("SADD") + [$0.key()] + $0.members(6) },
    .exact(20) { words("SREM") + [$0.key()] + $0.members(4) },
    .exact(10) { words("SCARD") + [$0.key()] },
    .exact(10) { words("SISMEMBER") + [$0.key(), $0.member()] },
    .exact(8) { words("SMISMEMBER") + [$0.key()] + $0.members(4) },
    .exact(10) { words("SMOVE") + [$0.key(), $0.key(), $0.member()] },
    .compared(12, .unordered) { words("SMEMBERS") + [$0.key()] },
    .compared(12, .unordered) { words($0.choose(["SINTER", "SUNION", "SDIFF"])) + $0.keys(3) },
    .exact(12) { words($0.choose(["SINTERSTORE", "SUNIONSTORE", "SDIFFSTORE"])) + [$0.key()] + $0.keys(3) },
    .exact(8) { $0.intersectionCount() },
    .compared(4, .unordered) { words("SPOP") + [$0.key()] + words($0.choose(["100", "0", "200"])) },
    .exact(2) { words("SPOP") + [$0.key()] + words($0.choose(["-1", "abc", "1 2"])) },
    .compared(3, .unordered) { words("SRANDMEMBER") + [$0.key()] + words("100") },
    .compared(3, .shape) { words("SRANDMEMBER") + [$0.key()] + words($0.choose(["-7", "0", "-1"])) },
    .compared(3, .type) { words("SRANDMEMBER") + [$0.key()] },
    .exact(1) { words("SRANDMEMBER") + [$0.key()] + words($0.choose(["abc", "1 2", "-9223372036854775808"])) },
    .compared(5, .unorderedAt(1)) { words("SSCAN") + [$0.key()] + words("0 COUNT 100000") },
]

let hashFamilies: [CommandFamily] = [
    .exact(50) { words($0.choose(["HSET", "HSET", "HMSET"])) + [$0.key()] + $0.fields(4) },
    .exact(8) { words("HSETNX") + [$0.key(), $0.member(), $0.value()] },
    .exact(16) { words("HGET") + [$0.key(), $0.member()] },
    .exact(10) { words("HMGET") + [$0.key()] + $0.members(4) },
    .exact(20) { words("HDEL") + [$0.key()] + $0.members(4) },
    .exact(10) { words("HLEN") + [$0.key()] },
    .exact(8) { words($0.choose(["HEXISTS", "HSTRLEN"])) + [$0.key(), $0.member()] },
    .exact(20) { words("HINCRBY") + [$0.key(), $0.member(), $0.integer(-100...100)] },
    .compared(10, .float) { words("HINCRBYFLOAT") + [$0.key(), $0.member(), $0.float()] },
    .exact(12) { words($0.choose(["HGETALL", "HKEYS", "HVALS"])) + [$0.key()] },
    .compared(3, .type) { words("HRANDFIELD") + [$0.key()] },
    .compared(3, .unordered) { words("HRANDFIELD") + [$0.key()] + words("100") },
    .compared(3, .shape) {
        words("HRANDFIELD") + [$0.key()] + words($0.choose(["-5", "-5 WITHVALUES", "0 withvalues"]))
    },
    .exact(1) { words("HRANDFIELD") + [$0.key()] + words($0.choose(["abc", "1 nosuch", "1 WITHVALUES x"])) },
    .compared(5, .unorderedAt(1)) { words("HSCAN") + [$0.key()] + words("0 COUNT 100000") },
]

extension CommandGenerator {
    /// Returns a member or field name. There are few of them, so that different sets overlap.
    mutating func member() -> [UInt8] {
        switch random.below(20) {
        // A longer field has no fixed place in its hash.
        case 0: Array(value().prefix(255))
        case 1..<8: number(random.below(12))
        default: letters(1 + random.below(2))
        }
    }

    fileprivate mutating func members(_ limit: Int) -> Command { (0..<1 + random.below(limit)).map { _ in member() } }

    fileprivate mutating func fields(_ limit: Int) -> Command {
        var fields = (0..<1 + random.below(limit)).flatMap { _ in
            [member(), chance(50) ? number(random.below(50)) : value()]
        }
        if chance(2) { fields.removeLast() }
        return fields
    }

    fileprivate mutating func intersectionCount() -> Command {
        let keys = keys(3)
        let count = chance(5) ? oddNumber() : number(chance(5) ? random.below(6) : keys.count)
        let limit =
            chance(40)
            ? words(choose(["LIMIT 1", "LIMIT 0", "limit 2", "LIMIT -1", "LIMIT", "nosuch 1", "LIMIT x"])) : []
        return words("SINTERCARD") + [count] + keys + limit
    }
}
