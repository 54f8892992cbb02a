/// Random commands on few keys, so that they often conflict.
import A2Base
import A2RESP

/// The types of collection that a workload writes.
public enum CollectionTypes: Sendable, CaseIterable {
    case setsAndHashes, listsAndSortedSets
    /// Sets, and hashes whose fields have deadlines.
    case expiringFields
    /// Sets and hashes, but most commands patch a string, so that there are patches to pack.
    case patches
}

struct Workload {
    /// The keys of the random commands, in two partitions. One key can get commands of different types.
    static let keys = ["{a}c", "{a}d", "{a}s", "{a}h", "{a}m", "{b}c", "{b}m"].map { Array($0.utf8) }
    /// Two keys that are only ever written together, by MULTI, so a reader must always see them equal.
    static let pair = ["{a}p1", "{a}p2"].map { Array($0.utf8) }
    static let partitions = [Slots.partition("{a}"), Slots.partition("{b}")]

    var random: SeededRandom
    var types = CollectionTypes.setsAndHashes
    var now: Int64 = 0
    /// Earlier values of keys, as DUMP payloads.
    private(set) var dumps: [[UInt8]: [UInt8]] = [:]

    /// Restores a former value of one key, as an undo does. Returns the key.
    mutating func putBack(on node: SimNode) -> [UInt8] {
        let key = Self.keys[random.below(Self.keys.count)]
        if dumps[key] == nil || chance(30), case .bulk(let dump) = node.run([Array("DUMP".utf8), key]) {
            dumps[key] = dump
        }
        guard let dump = dumps[key] else { return key }
        let command = [Array("A2.RESTORE".utf8), key, Array(pick(["0", "0", "20", "50000"]).utf8), dump]
        _ = node.run(command + (chance(60) ? [Array("REPLACE".utf8)] : []), plainly: chance(50))
        return key
    }

    mutating func chance(_ percent: Int) -> Bool { random.below(100) < percent }

    mutating func pick(_ words: [String]) -> String { words[random.below(words.count)] }

    private mutating func key() -> String { String(decoding: Self.keys[random.below(Self.keys.count)], as: UTF8.self) }

    mutating func command() -> [[UInt8]] {
        words().map { Array($0.utf8) }
    }

    /// Each key takes mostly one family of patches, because only those pack together.
    private mutating func patch() -> [String] {
        let family = random.below(4)
        let key = ["{a}c", "{a}c", "{a}d", "{b}c"][chance(95) ? family : random.below(4)]
        switch family {
        case 0: return ["SETBIT", key, "\(random.below(24))", pick(["0", "1"])]
        case 1: return ["SETRANGE", key, "\(random.below(4))", pick(["9", "QR"])]
        case 2: return ["APPEND", key, pick(["a", "b", "1"])]
        default: return ["PFADD", key, "\(random.below(50))"]
        }
    }

    private mutating func words() -> [String] {
        if types == .patches, chance(75) { return patch() }
        let key = key()
        let kind = key.last
        let die = random.below(100)
        if die < 12 { return read(key) }
        if die < 20 { return ["DEL", key] }
        if die < 30 {
            let moment = pick(["1", "3", "12", "40", "50000"])
            return chance(30) ? ["PERSIST", key] : ["PEXPIRE", key, moment]
        }
        if die < 35 {
            let other = self.key()
            // A copy onto itself is an error that the model need not know.
            if other == key { return ["TYPE", key] }
            return chance(50) ? ["RENAME", key, other] : ["COPY", key, other] + (chance(70) ? ["REPLACE"] : [])
        }
        if Self.reachesLimit, kind != "s", kind != "h", chance(20) { return changeAtLimit(key) }
        if types == .listsAndSortedSets, kind == "h" || kind == "s" || kind == "m" && die < 62 {
            return kind == "s" || kind == "m" && die < 48 ? changeList(key) : changeSortedSet(key)
        }
        if kind == "h" || kind == "m" && die < 48 { return changeHash(key) }
        if kind == "s" || kind == "m" && die < 62 {
            return [chance(60) ? "SADD" : "SREM", key, pick(["x", "y", "z"])]
        }
        return die < 64 ? set(key) : change(key)
    }

    private mutating func changeList(_ key: String) -> [String] {
        let value = pick(["a", "b", "c", "1"])
        switch random.below(15) {
        case 0..<5: return [chance(50) ? "LPUSH" : "RPUSH", key, value]
        case 5..<8: return [chance(50) ? "LPOP" : "RPOP", key]
        case 8, 12...: return ["LSET", key, "\(random.below(2))", value]
        case 9: return ["LREM", key, "1", value]
        default: return ["LINSERT", key, chance(50) ? "BEFORE" : "AFTER", value, pick(["i", "j"])]
        }
    }

    private mutating func changeSortedSet(_ key: String) -> [String] {
        let member = pick(["x", "y", "z"])
        switch random.below(10) {
        case 0..<5:
            let comparison = chance(60) ? [pick(["GT", "LT"])] : []
            return ["ZADD", key] + comparison + [pick(["1", "2", "1.5", "-3", "inf"]), member]
        case 5..<8: return ["ZINCRBY", key, pick(["1", "2", "-3", "0.1", "0.7"]), member]
        default: return ["ZREM", key, member]
        }
    }

    private mutating func readOrdered(_ key: String) -> [String] {
        switch random.below(5) {
        case 0: ["LLEN", key]
        case 1: ["LRANGE", key, "0", "-1"]
        case 2: ["ZCARD", key]
        case 3: ["ZRANGE", key, "0", "-1", "WITHSCORES"]
        default: ["ZSCORE", key, "x"]
        }
    }

    private mutating func read(_ key: String) -> [String] {
        if types == .listsAndSortedSets, chance(60) { return readOrdered(key) }
        switch random.below(8) {
        case 0, 1: return ["GET", key]
        case 2: return ["PTTL", key]
        case 3: return ["EXISTS", key]
        case 4: return ["STRLEN", key]
        case 5: return ["HLEN", key]
        case 6: return ["HGET", key, "x"]
        default: return ["SCARD", key]
        }
    }

    private mutating func changeHash(_ key: String) -> [String] {
        let field = pick(["x", "y", "z"])
        if types == .expiringFields, chance(40) {
            return ["HPEXPIRE", key, pick(["0", "1", "3", "12", "40", "50000"]), "FIELDS", "1", field]
        }
        switch random.below(10) {
        case 0..<3: return ["HSET", key, field, chance(60) ? "\(random.below(9))" : "text"]
        case 3..<7: return ["HINCRBY", key, field, pick(["1", "2", "-3"])]
        default: return ["HDEL", key, field]
        }
    }

    private mutating func set(_ key: String) -> [String] {
        let value = chance(75) ? "\(100 + random.below(6))" : pick(["txt", "", "1.50", "00", "-7"])
        switch random.below(11) {
        case 10: return ["SET", key, value, "PXAT", "\(now + [-5, 0, 3, 30][random.below(4)])"]
        case 0: return ["SETNX", key, value]
        case 1: return ["GETSET", key, value]
        case 2: return ["GETDEL", key]
        case 3: return ["MSET", key, value, "{b}c", value]
        case 4: return ["SET", key, value, "KEEPTTL"]
        case 5, 6: return ["SET", key, value, "PX", pick(["1", "4", "20", "50000"])]
        case 7: return ["SET", key, value, chance(50) ? "NX" : "XX"]
        default: return ["SET", key, value]
        }
    }

    private mutating func change(_ key: String) -> [String] {
        if types == .listsAndSortedSets, !Self.reachesLimit, chance(25) {
            return ["PFADD", key, pick(["x", "y", "z"])]
        }
        switch random.below(10) {
        case 0..<4: return ["INCRBY", key, pick(["1", "2", "5", "-3"])]
        case 4: return [chance(50) ? "INCR" : "DECR", key]
        case 5: return ["INCRBYFLOAT", key, pick(["0.5", "1.25", "-2.75", "3"])]
        case 6, 7: return ["APPEND", key, pick(["a", "1", "."])]
        case 8: return ["SETRANGE", key, pick(["0", "1", "3"]), pick(["9", "Q"])]
        default: return ["SETBIT", key, "\(random.below(16))", chance(70) ? "1" : "0"]
        }
    }

    /// Whether this process has a lowered limit on the size of values, so that the workload can reach it.
    private static var reachesLimit: Bool { Limits.valueBytesMax < Limits.bulkBytesMax }

    /// Makes a value about as long as it can be, or longer.
    private mutating func changeAtLimit(_ key: String) -> [String] {
        let limit = Limits.valueBytesMax
        let lastByte = (limit - 1) * 8
        switch random.below(5) {
        case 0, 1:
            return ["APPEND", key, String(repeating: pick(["x", "y"]), count: limit / 5 + random.below(limit / 4))]
        case 2: return ["SETRANGE", key, "\(limit - random.below(8))", "edge"]
        case 3: return ["SETBIT", key, "\(lastByte + random.below(12))", "1"]
        default:
            let last = ["BITFIELD", key, "SET", "u8", "\(lastByte + random.below(4) * 3)", "7"]
            return chance(50) ? last : last + ["SET", "u8", "\(random.below(20))", "65"]
        }
    }

    /// The commands of one MULTI.
    mutating func transaction() -> [[[UInt8]]] {
        if chance(25) {
            let names = Self.pair
            switch random.below(4) {
            case 0: return names.map { [Array("DEL".utf8), $0] }
            case 1:
                let value = Array("\(random.below(50))".utf8)
                return names.map { [Array("SET".utf8), $0, value] }
            default: return names.map { [Array("INCR".utf8), $0] }
            }
        }
        return (0..<1 + random.below(4)).map { _ in command() }
    }
}

extension Slots {
    static func partition(_ text: String) -> Int { Array(text.utf8).withView { partition(of: $0) } }
}
