/// A small request cannot take much memory: not for its reply, its values, or in a transaction or a script.
import A2Base
import A2Options
import A2TestSupport
import Testing

@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct RequestMemoryTests {
    enum Bound: CaseIterable { case maxmemory, machine }

    private static let large = String(repeating: "x", count: 100_000)

    /// Both bounds come to `RequestMemory.bytesMin`. Every request below asks for 100 MB or more.
    private func node(_ bound: Bound) -> NodeHarness {
        var settings = Settings()
        if bound == .maxmemory { settings.set(.maxmemory, .integer(8 << 20), from: .configSet) }
        if bound == .machine { settings.usableMemoryBytes = 64 << 20 }
        let harness = NodeHarness(settings: settings, databaseCount: Limits.storedDatabases)
        let setup = [
            ["SET", "string", Self.large], ["SET", "inline", String(Self.large.prefix(10_000))],
            ["SADD", "set", Self.large], ["HSET", "hash", Self.large, "1", "a", String(Self.large.prefix(10_000))],
            ["ZADD", "zset", "1", Self.large], ["XADD", "stream", "1-1", "a", Self.large],
            ["RPUSH", "list"] + Self.repeated(["ing"], 2000), ["SADD", "many"] + (0..<2000).map { "\($0)" },
        ]
        for command in setup { #expect(!harness(command).hasPrefix("-")) }
        return harness
    }

    private static func repeated(_ words: [String], _ count: Int) -> [String] {
        Array(repeatElement(words, count: count).joined())
    }

    private static let largeReplies = [
        ["SRANDMEMBER", "set", "-2000"], ["HRANDFIELD", "hash", "-4000", "WITHVALUES"],
        ["ZRANDMEMBER", "zset", "-2000", "WITHSCORES"], ["SORT_RO", "list", "BY", "nosort", "GET", "str*"],
        ["MGET"] + repeated(["inline"], 10_000), ["HMGET", "hash"] + repeated(["a"], 10_000),
        ["XREAD", "STREAMS"] + repeated(["stream"], 2000) + repeated(["0"], 2000),
    ]

    private func transaction(_ commands: [[String]], on harness: NodeHarness) -> String {
        _ = harness("MULTI")
        for command in commands { _ = harness(command) }
        return harness("EXEC")
    }

    @Test("A reply stops growing at the bound", arguments: Bound.allCases)
    func replies(bound: Bound) {
        let harness = node(bound)
        for command in Self.largeReplies {
            _ = harness.run(command.map { Array($0.utf8) })
            #expect(harness.hasOverflowed, "\(command[0])")
            #expect(harness.replyCapacityBytes < 2 * RequestMemory.bytesMin, "\(command[0])")
        }
        #expect(harness("SCARD", "set") == ":1")
    }

    @Test("A transaction whose reply overflows still makes all its writes", .longRunning, arguments: Bound.allCases)
    func transactionReplies(bound: Bound) {
        let harness = node(bound)
        let reads = [
            [["SMEMBERS", "set"]], [["HSCAN", "hash", "0"]], [["EVAL", "return ('x'):rep(100000)", "0"]],
            // Each GET keeps a version of the value alive.
            [["SETRANGE", "string", "0", "y"], ["GET", "string"]],
        ]
        for (index, read) in reads.enumerated() {
            _ = transaction(repeatElement(read, count: 1000).joined() + [["INCR", "done"]], on: harness)
            #expect(harness.hasOverflowed, "\(read)")
            #expect(harness.text("GET", "done") == "\(index + 1)")
        }
    }

    @Test("A script that asks for too large a reply is rolled back", arguments: Bound.allCases)
    func scriptReplies(bound: Bound) {
        let harness = node(bound)
        let script = "redis.call('SET', 'written', 1) return #redis.pcall(unpack(ARGV))"
        for command in [Self.largeReplies[0], Self.largeReplies[3], ["MGET"] + Self.repeated(["string"], 2000)] {
            #expect(harness(["EVAL", script, "0"] + command).hasPrefix("-OOM"), "\(command[0])")
            #expect(harness("EXISTS", "written") == ":0")
        }
        #expect(harness("EVAL", script, "0", "MGET", "string", "string") == ":2")
    }

    @Test("A command that would build too much is refused and writes nothing", arguments: Bound.allCases)
    func values(bound: Bound) {
        let harness = node(bound)
        let commands = [
            ["SETRANGE", "new", "100000000", "x"], ["SETBIT", "new", "800000000", "1"],
            ["BITFIELD", "new", "SET", "u8", "800000000", "1"], ["LCS", "inline", "inline"],
            ["SORT", "list", "BY", "nosort", "GET", "str*", "STORE", "new"], ["SORT", "list", "BY", "str*", "ALPHA"],
        ]
        for command in commands { #expect(harness(command).hasPrefix("-OOM"), "\(command[0])") }
        #expect(harness("EXISTS", "new") == ":0")
        #expect(harness("SETRANGE", "new", "999999", "x") == ":1000000")
    }

    @Test("One row of a query stops growing at the bound, even if a later step would drop it")
    func queryRow() {
        let harness = node(.maxmemory)
        #expect(harness("FT.CREATE", "i", "PREFIX", "1", "d", "SCHEMA", "n", "NUMERIC") == "+OK")
        #expect(harness("HSET", "d", "n", "1", "f", Self.large + Self.large) == ":2")
        let loads: [String] = ["LOAD", "300"] + Self.repeated(["f", "AS", "x"], 100)
        let copies: [String] = ["LOAD", "1", "f"] + Self.repeated(["APPLY", "@f", "AS", "x"], 100)
        for steps in [loads, copies] {
            let command: [String] = ["FT.AGGREGATE", "i", "*"] + steps + ["FILTER", "0"]
            #expect(harness(command).hasPrefix("-OOM"))
        }
    }

    @Test("A long key name costs no memory per element, but the time to hash it is bounded")
    func longKeyName() {
        let harness = node(.maxmemory)
        let name = String(repeating: "x", count: 600_000)
        let commands = [
            ["SADD", name] + (0..<2000).map { "\($0)" }, ["COPY", "many", name], ["SUNIONSTORE", name, "many"],
        ]
        for command in commands {
            #expect(harness(command).hasPrefix("-ERR the key name is too long"), "\(command[0])")
        }
        #expect(harness("EXISTS", name) == ":0")
        #expect(harness("SUNIONSTORE", Self.large, "many") == ":2000")
    }

    @Test("RESTORE refuses a payload that expands too far", arguments: Bound.allCases)
    func payloads(bound: Bound) {
        let harness = node(bound)
        var string = PayloadMaker(type: 0)
        var list = PayloadMaker(type: 1)
        var stream = PayloadMaker(type: 15)
        string.append(zeroes: 100 << 20)
        list.append(length: 100)
        for _ in 0..<100 { list.append(zeroes: 1 << 20) }
        // Every entry has the fields of the first.
        let entries = (0..<2000).flatMap { ["2", "0", "\($0)", "v", "4"] }
        stream.append(length: 1)
        stream.append(string: [UInt8](repeating: 1, count: 16))
        stream.append(listpack: (["2000", "0", "1", Self.large, "0"] + entries).map { Array($0.utf8) })
        for number: UInt64 in [2000, 0, 0, 0] { stream.append(length: number) }
        for payload in [string, list, stream] {
            let reply = harness.run(["RESTORE", "new", "0"].map { Array($0.utf8) } + [payload.sealed])
            #expect(reply.starts(with: "-OOM".utf8), "type \(payload.bytes[0])")
        }
    }

    @Test("FUNCTION RESTORE refuses a payload that expands too far")
    func libraryPayload() {
        var payload = PayloadMaker(type: LibraryText.rdbCode)
        payload.append(zeroes: 100 << 20)
        let reply = node(.maxmemory).run(["FUNCTION", "RESTORE"].map { Array($0.utf8) } + [payload.sealed])
        #expect(reply.starts(with: "-OOM".utf8))
    }

    @Test("A transaction or a script that takes too much in small steps is rolled back", arguments: Bound.allCases)
    func steps(bound: Bound) {
        let harness = node(bound)
        let reply = transaction((0..<100).map { ["SETRANGE", "new:\($0)", "1000000", "x"] }, on: harness)
        #expect(reply.hasPrefix("-OOM"))
        for call in ["'COPY', 'set', 'new:' .. i", "'PUBLISH', 'news', ARGV[1]", "'SETRANGE', 'new:0', 0, ARGV[1]"] {
            let script = "for i = 1, 1000 do redis.pcall(\(call)) end"
            #expect(harness("EVAL", script, "0", Self.large).hasPrefix("-OOM"), "\(call)")
        }
        #expect(harness("KEYS", "new*") == "*0")
    }

    @Test("A consumer with a very long name gets fewer entries at a time")
    func longConsumerName() {
        let harness = node(.maxmemory)
        for _ in 0..<1000 { _ = harness("XADD", "jobs", "*", "a", "1") }
        _ = harness("XGROUP", "CREATE", "jobs", "group", "0")
        _ = harness("XREADGROUP", "GROUP", "group", Self.large, "STREAMS", "jobs", ">")
        #expect(harness("XPENDING", "jobs", "group").hasPrefix("*4 :84 "))
    }
}
