/// Lists and sorted sets.
import A2Base

let listFamilies: [CommandFamily] = [
    .exact(45) { words($0.choose(["LPUSH", "RPUSH", "RPUSH"])) + [$0.key()] + $0.elements(5) },
    .exact(8) { words($0.choose(["LPUSHX", "RPUSHX"])) + [$0.key()] + $0.elements(2) },
    .exact(20) { words($0.choose(["LPOP", "RPOP"])) + [$0.key()] },
    .exact(8) {
        words($0.choose(["LPOP", "RPOP"])) + [$0.key()] + words($0.choose(["1", "2", "0", "100", "-1", "abc", "1 2"]))
    },
    .exact(6) { words("LLEN") + [$0.key()] },
    .exact(10) { words("LINDEX") + [$0.key(), $0.position()] },
    .exact(20) { words("LRANGE") + [$0.key(), $0.position(), $0.position()] },
    .exact(12) { words("LSET") + [$0.key(), $0.position(), $0.element()] },
    .exact(14) {
        words("LINSERT") + [$0.key()] + words($0.choose(["BEFORE", "AFTER", "after", "nosuch"]))
            + [$0.element(), $0.element()]
    },
    .exact(12) { words("LREM") + [$0.key(), $0.integer(-3...3), $0.element()] },
    .exact(6) { words("LTRIM") + [$0.key(), $0.position(), $0.position()] },
    .exact(12) { $0.search() },
    .exact(12) {
        words("LMOVE") + [$0.key(), $0.key()]
            + words($0.choose(["LEFT LEFT", "LEFT RIGHT", "RIGHT LEFT", "right right", "LEFT nosuch"]))
    },
    .exact(8) { words("RPOPLPUSH") + [$0.key(), $0.key()] },
    .exact(8) {
        let keys = $0.keys(3)
        return words("LMPOP") + [$0.chance(8) ? $0.oddNumber() : $0.number(keys.count)] + keys
            + words(
                $0.choose(["LEFT", "RIGHT", "LEFT COUNT 3", "RIGHT COUNT 100", "left count 0", "MIDDLE", "LEFT 3"]))
    },
]

let sortedSetFamilies: [CommandFamily] = [
    .compared(50, .numbers) { $0.addition() },
    .compared(18, .numbers) { words("ZINCRBY") + [$0.key(), $0.score(), $0.element()] },
    .exact(16) { words("ZREM") + [$0.key()] + $0.elements(3) },
    .exact(6) { words("ZCARD") + [$0.key()] },
    .compared(8, .numbers) { words("ZSCORE") + [$0.key(), $0.element()] },
    .compared(4, .numbers) { words("ZMSCORE") + [$0.key()] + $0.elements(3) },
    .unchanged(8) { words($0.choose(["ZRANK", "ZREVRANK"])) + [$0.key(), $0.element()] },
    .exact(8) { words("ZCOUNT") + [$0.key(), $0.bound(), $0.bound()] },
    .compared(24, .numbers) { $0.range() },
    .exact(8) { words("ZRANGESTORE") + [$0.key()] + $0.range().dropFirst() },
    .exact(3) { words("ZREMRANGEBYRANK") + [$0.key(), $0.position(), $0.position()] },
    .exact(3) { words("ZREMRANGEBYSCORE") + [$0.key(), $0.bound(), $0.bound()] },
    .compared(8, .numbers) {
        words($0.choose(["ZPOPMIN", "ZPOPMAX"])) + [$0.key()]
            + words($0.choose(["", "", "1", "3", "0", "-1", "abc", "1 2"]))
    },
    .compared(6, .numbers) {
        let keys = $0.keys(3)
        return words("ZMPOP") + [$0.chance(8) ? $0.oddNumber() : $0.number(keys.count)] + keys
            + words($0.choose(["MIN", "MAX", "MIN COUNT 3", "MAX COUNT 100", "min count 0", "LEFT", "MIN 3"]))
    },
    .compared(3, .type) { words("ZRANDMEMBER") + [$0.key()] },
    .compared(3, .unordered) { words("ZRANDMEMBER") + [$0.key()] + words("100") },
    .compared(3, .shape) {
        words("ZRANDMEMBER") + [$0.key()] + words($0.choose(["-5", "-5 WITHSCORES", "0 withscores"]))
    },
    .exact(1) { words("ZRANDMEMBER") + [$0.key()] + words($0.choose(["abc", "1 nosuch", "1 WITHSCORES x"])) },
    .compared(12, .numbers) { $0.algebra(stores: false) },
    .exact(10) { $0.algebra(stores: true) },
    .exact(4) {
        let keys = $0.keys(3)
        return words("ZINTERCARD") + [$0.number(keys.count)] + keys
            + words($0.choose(["", "LIMIT 1", "LIMIT 0", "LIMIT -1", "LIMIT"]))
    },
    // All members have the same score, because a lexicographical range is defined only then.
    .unchanged(20) { $0.nameRange() },
    .compared(5, .shape) { words("ZSCAN") + [$0.key()] + words("0 COUNT 100000") },
]

extension CommandGenerator {
    /// Draws from few values, so that commands often name the same element.
    fileprivate mutating func element() -> [UInt8] {
        switch random.below(20) {
        case 0: value()
        case 1..<8: number(random.below(12))
        default: letters(1 + random.below(2))
        }
    }

    fileprivate mutating func elements(_ limit: Int) -> Command {
        (0..<1 + random.below(limit)).map { _ in element() }
    }

    fileprivate mutating func search() -> Command {
        var options: [Command] = []
        if chance(40) { options.append(words(choose(["RANK 1", "RANK 2", "RANK -1", "RANK -2", "RANK 0", "RANK x"]))) }
        if chance(40) { options.append(words(choose(["COUNT 0", "COUNT 1", "COUNT 2", "COUNT -1", "COUNT"]))) }
        if chance(30) { options.append(words(choose(["MAXLEN 0", "MAXLEN 3", "MAXLEN -1"]))) }
        return words("LPOS") + [key(), element()] + shuffled(options)
    }

    fileprivate mutating func score() -> [UInt8] {
        switch random.below(20) {
        case 0: oddNumber()
        case 1..<5: float()
        default: number(random.below(12) - 3)
        }
    }

    fileprivate mutating func addition() -> Command {
        var options: [Command] = []
        if chance(15) { options.append(words(choose(["NX", "XX", "xx"]))) }
        if chance(15) { options.append(words(choose(["GT", "LT"]))) }
        if chance(20) { options.append(words("CH")) }
        if chance(10) { options.append(words("INCR")) }
        var pairs = (0..<1 + random.below(4)).flatMap { _ in [score(), element()] }
        if options.contains(words("INCR")), chance(90) { pairs = Array(pairs.prefix(2)) }
        if chance(2) { pairs.removeLast() }
        return words("ZADD") + [key()] + shuffled(options) + pairs
    }

    fileprivate mutating func bound() -> [UInt8] {
        if chance(15) { return Array(choose(["-inf", "+inf", "(-inf", "inf"]).utf8) }
        return (chance(30) ? [UInt8(ascii: "(")] : []) + score()
    }

    fileprivate mutating func range() -> Command {
        let limit = chance(25) ? words(choose(["LIMIT 1 2", "LIMIT 1 -1", "LIMIT 2 0", "LIMIT -1 3", "LIMIT 1"])) : []
        switch random.below(5) {
        case 0: return words("ZREVRANGE") + [key(), position(), position()] + words(choose(["", "WITHSCORES"]))
        case 1:
            return words(choose(["ZRANGEBYSCORE", "ZREVRANGEBYSCORE"])) + [key(), bound(), bound()]
                + shuffled([limit, words(choose(["", "withscores"]))])
        case 2:
            return words("ZRANGE") + [key(), position(), position()]
                + shuffled([chance(5) ? limit : [], words(choose(["", "REV"])), words(choose(["", "WITHSCORES"]))])
        default:
            return words("ZRANGE") + [key(), bound(), bound()]
                + shuffled([words("BYSCORE"), limit, words(choose(["", "REV"])), words(choose(["", "WITHSCORES"]))])
        }
    }

    fileprivate mutating func algebra(stores: Bool) -> Command {
        let keys = keys(3)
        let name = choose(["ZUNION", "ZINTER", "ZDIFF"])
        var options: [Command] = []
        if chance(30) { options.append(words("WEIGHTS") + keys.map { _ in score() }) }
        if chance(30) { options.append(words("AGGREGATE") + words(choose(["SUM", "MIN", "MAX", "nosuch"]))) }
        if chance(40), !stores { options.append(words("WITHSCORES")) }
        return words(stores ? name + "STORE" : name) + (stores ? [key()] : [])
            + [chance(4) ? oddNumber() : number(keys.count)] + keys
            + (name == "ZDIFF" && chance(90) ? [] : shuffled(options))
    }

    fileprivate mutating func nameRange() -> Command {
        let key = Array("{names}".utf8)
        func bound(_ generator: inout CommandGenerator) -> [UInt8] {
            if generator.chance(20) { return Array(generator.choose(["-", "+", "x", ""]).utf8) }
            return [generator.choose([UInt8(ascii: "["), UInt8(ascii: "(")])]
                + generator.letters(generator.random.below(3))
        }
        switch random.below(6) {
        case 0..<2: return words("ZADD") + [key] + elements(4).flatMap { [words("0")[0], $0] }
        case 2: return words("ZLEXCOUNT") + [key, bound(&self), bound(&self)]
        case 3: return words("ZREMRANGEBYLEX") + [key, bound(&self), bound(&self)]
        default:
            let limit = chance(25) ? words(choose(["LIMIT 1 2", "LIMIT 0 -1"])) : []
            return words(choose(["ZRANGEBYLEX", "ZREVRANGEBYLEX"])) + [key, bound(&self), bound(&self)] + limit
        }
    }
}
