/// Streams with ids that the client gives, and scripts that convert values both ways.
import A2Base

let streamFamilies: [CommandFamily] = [
    .unchanged(40) {
        words("XADD") + [$0.stream()] + $0.trimming(percent: 20) + words($0.newID()) + [$0.member(), $0.value()]
    },
    .unchanged(4) { words("XLEN") + [$0.stream()] },
    .unchanged(10) { words($0.choose(["XRANGE", "XREVRANGE"])) + [$0.stream()] + $0.interval() + $0.limit() },
    .unchanged(5) { words("XDEL") + [$0.stream()] + words("\($0.id()) \($0.id())") },
    .unchanged(3) { words("XTRIM") + [$0.stream()] + $0.trimming(percent: 97) },
    .unchanged(2) { words("DEL") + [$0.stream()] },
    .unchanged(2) {
        words($0.choose(["RENAME", "COPY"])) + words("{s}\($0.random.below(2)) {s}\($0.random.below(2))")
    },
    .unchanged(6) {
        words("XREAD") + $0.limit() + words("STREAMS") + [$0.stream(), $0.stream()]
            + words("\($0.id()) \($0.choose(["$", "0"]))")
    },
    .unchanged(12) {
        words("XGROUP CREATE") + $0.group() + words($0.choose(["0", "$", "0 MKSTREAM", "9 MKSTREAM", "x"]))
    },
    .unchanged(2) { words("XGROUP SETID") + $0.group() + words($0.id()) },
    .unchanged(1) { words("XGROUP DESTROY") + $0.group() },
    .unchanged(2) { words("XGROUP DELCONSUMER") + $0.group() + words($0.consumer()) },
    .unchanged(16) {
        words("XREADGROUP GROUP g \($0.consumer()) \($0.chance(10) ? "NOACK" : "")") + $0.limit() + words("STREAMS")
            + [$0.stream()] + words($0.chance(70) ? ">" : $0.id())
    },
    .unchanged(6) { words("XACK") + $0.group() + words("\($0.id()) \($0.id()) \($0.id())") },
    .unchanged(6) { words("XPENDING") + $0.group() },
    .unchanged(5) {
        words("XCLAIM") + $0.group()
            + words("\($0.consumer()) 0 \($0.id()) \($0.id()) \($0.choose(["", "JUSTID", "FORCE", "IDLE x"]))")
    },
    .unchanged(5) { words("XAUTOCLAIM") + $0.group() + words("\($0.consumer()) 0 \($0.id())") + $0.limit() },
]

let scriptFamilies: [CommandFamily] = [
    .unchanged(20) { words("EVAL") + [Array("return \($0.expression(depth: 2))".utf8)] + words("0") + [$0.value()] },
    .unchanged(20) { words("EVAL") + [Array($0.calling().utf8)] + words("1") + [$0.key(), $0.key(), $0.member()] },
    .unchanged(10) { words("EVAL") + [Array($0.matching().utf8)] + words("0") + [$0.letters(8), $0.luaPattern()] },
]

extension CommandGenerator {
    fileprivate mutating func stream() -> [UInt8] { Array((chance(98) ? "{s}\(random.below(2))" : "{sketch}0").utf8) }
    fileprivate mutating func group() -> Command { [stream()] + words(chance(90) ? "g" : "h") }
    fileprivate mutating func consumer() -> String { choose(["a", "b"]) }
    fileprivate mutating func id() -> String {
        chance(1) ? choose(["x", "1-", "1-2-3"]) : "\(8 + random.below(2))-\(random.below(6))"
    }
    fileprivate mutating func newID() -> String { chance(70) ? "9-*" : id() }
    fileprivate mutating func limit() -> Command { chance(50) ? [] : words("COUNT \(random.below(4))") }

    fileprivate mutating func interval() -> Command {
        (0..<2).flatMap { _ in words(chance(50) ? choose(["-", "+", "9", "(9"]) : choose(["", "("]) + id()) }
    }

    fileprivate mutating func trimming(percent: Int) -> Command {
        !chance(percent)
            ? [] : words(chance(50) ? "MINID \(id())" : "MAXLEN \(choose(["", "="])) \(random.below(9) - 1)")
    }

    fileprivate mutating func expression(depth: Int) -> String {
        if depth == 0 || chance(30) {
            return choose([
                "1", "-7", "3.9", "2^40", "true", "false", "'a'", "''", "ARGV[1]", "{}", "{ok='fine'}", "{double=1.5}",
                "{map={a=1}}", "{set={a=true}}",
            ])
        }
        let first = expression(depth: depth - 1)
        let second = expression(depth: depth - 1)
        return choose([
            "{\(first), \(second)}", "type(\(first))", "cjson.encode(\(first))",
            "cjson.decode(cjson.encode({\(first)}))",
            "cmsgpack.pack(\(first))", "(cmsgpack.unpack(cmsgpack.pack(\(first))))",
            "{pcall(function() return \(first) end)}",
            "{struct.unpack('>hB', struct.pack('>hB', -2, #ARGV[1] % 256))}", "redis.sha1hex(ARGV[1])",
        ])
    }

    /// Returns a script that runs up to five random commands and returns their replies. Each command uses either the
    /// declared key or ARGV[1], which is an undeclared key.
    fileprivate mutating func calling() -> String {
        let calls = (0..<random.below(6)).map { _ in
            let (name, rest) = choose([
                ("get", ""), ("incr", ""), ("set", ", ARGV[2]"), ("del", ""), ("rpush", ", ARGV[2], 2"),
                ("lrange", ", 0, 3"),
                ("hset", ", ARGV[2], 1"), ("hmget", ", ARGV[2], 'x'"), ("sadd", ", ARGV[2]"), ("zrange", ", 0, 2"),
                ("type", ""), ("lpop", ", 2"),
            ])
            return "redis.\(choose(["call", "pcall", "pcall"]))('\(name)', \(choose(["KEYS", "ARGV"]))[1]\(rest))"
        }
        return "redis.setresp(\(2 + random.below(2))) return {\(calls.joined(separator: ", "))}"
    }

    fileprivate mutating func matching() -> String {
        choose([
            "return {ARGV[1]:find(ARGV[2], \(random.below(12) - 3))}", "return {ARGV[1]:match(ARGV[2])}",
            "return {ARGV[1]:gsub(ARGV[2], \(choose(["'<%1%0>'", "string.upper", "{a = 'x'}", "'', 2"])))}",
            "local all = {} for one in ARGV[1]:gmatch(ARGV[2]) do all[#all + 1] = one end return all",
        ])
    }

    fileprivate mutating func luaPattern() -> [UInt8] {
        let items = (0..<random.below(4)).map { _ in
            let item =
                choose(["a", "b", ".", "%a", "%U", "[ab]", "[^a-b]", "[]c-]", "[%l]"])
                + choose(["", "", "*", "+", "-", "?"])
            return choose([item, item, item, "(\(item))", "(\(item))%1", "%bab", "%f[bc]"])
        }
        return Array((choose(["", "", "^"]) + items.joined() + choose(["", "", "$", "()"])).utf8)
    }
}
