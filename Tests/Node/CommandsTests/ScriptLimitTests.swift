/// The limits of scripts and libraries, on a clock that advances by a millisecond each time the node reads it.
import A2Execution
import Testing

@Suite struct ScriptLimitTests {
    private func harness(limitMilliseconds: Int) -> NodeHarness {
        let harness = NodeHarness()
        #expect(harness("CONFIG", "SET", "script-time-limit", "\(limitMilliseconds)") == "+OK")
        harness.ticks.step = 1_000_000
        return harness
    }

    private static func repeated(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }

    private static let long = "local s, x = ('0'):rep(2^23) "
    /// 250 arguments in a few instructions.
    private static let many = long + "local t = {\(repeated("s,", 250))} x = "
    private static let tree = "local t = {0.1} for i = 1, 15 do t = {t, t} end "

    /// Each does much work in fewer than 1,000 instructions, and succeeds if it does not check the time.
    @Test(
        "The time limit holds inside built-ins and long instructions",
        arguments: [
            long + repeated("x = s + 0 ", 250), many + "math.max(unpack(t))", many + "math.min(unpack(t))",
            many + "bit.band(unpack(t))", many + "bit.bor(unpack(t))", many + "bit.bxor(unpack(t))",
            many + "string.char(unpack(t))", many + "('%d'):rep(250):format(unpack(t))",
            many + "struct.pack(('d'):rep(250), unpack(t))", tree + "cjson.encode(t)", tree + "cmsgpack.pack(t)",
            "cjson.encode(('\\1'):rep(5e4))", "cjson.decode('[' .. ('1,'):rep(5e4) .. '1]')",
            "cmsgpack.unpack('\\220\\255\\255' .. ('\\1'):rep(65535))", "struct.size(('b'):rep(5e4))",
            "table.insert({}, -5e4, 1)", "loadstring(('local _ do end --'):rep(5e3))", repeated("do end ", 9000),
            long + "local t = setmetatable({}, {__concat = rawequal}) x = t" + repeated(" .. t", 150),
            "string.gsub(('a'):rep(2e4), '', type)",
        ])
    func timeLimit(script: String) {
        let harness = harness(limitMilliseconds: 10)
        #expect(harness("EVAL", script, "0").contains("script-time-limit"))
        #expect(harness("EVAL", "return 1", "0") == ":1")
    }

    @Test("The time limit holds inside KEYS") func keys() {
        #expect(harness(limitMilliseconds: 100)("EVAL", "return redis.call('KEYS', 'a*')", "0").contains("time-limit"))
    }

    @Test("A pattern that cannot be matched in linear time is refused") func complexPattern() {
        let harness = NodeHarness()
        let pattern = "*\(Self.repeated("?", 40_000))*"
        _ = harness("SADD", "set", "a")
        let commands = [
            ["KEYS"], ["SCAN", "0", "MATCH"], ["SSCAN", "set", "0", "MATCH"], ["PSUBSCRIBE"], ["PUBSUB", "CHANNELS"],
            ["FUNCTION", "LIST", "LIBRARYNAME"],
        ]
        for command in commands { #expect(harness(command + [pattern]).contains("between two '*'"), "\(command)") }
    }

    @Test("Nested coroutines cannot overrun the thread's stack") func nestedCoroutines() {
        let harness = harness(limitMilliseconds: 3000)
        let catching = "local function f() while true do coroutine.resume(coroutine.create(f)) end end f()"
        #expect(harness("EVAL", catching, "0").contains("script-time-limit"))
        let chain = "local f = type for i = 1, 2e5 do f = coroutine.wrap(f) end f(1)"
        #expect(harness("EVAL", chain, "0").contains("C stack overflow"))
    }

    @Test(
        "The replaced built-ins answer as those of Redis 7.4",
        arguments: [
            ("math.max(1, '7', 3) .. math.min(4, -2)", "7-2"), ("string.char(65, '66', 67.7)", "ABC"),
            ("bit.band(2^32 + 3.5, '7') .. bit.bor(1, 2, -8) .. bit.bxor(5, 1)", "4-54"),
            ("('%d%%%5.2f %s %c'):format('12', '1.5', 3, '65')", "12% 1.50 3 A"),
            ("bit.tohex(65535, -2^31) .. bit.tohex(255, 20) .. bit.tohex(-1, -3)", "0000FFFF000000ffFFF"),
            ("('abc'):sub(2, 2^31) .. ('abc'):sub(2^32 + 2) .. ('abc'):sub(-2^40, -3) .. ('abc'):sub(-2)", "bcabc"),
            ("table.concat({('abc'):byte(-2, 2^31)}, ' ') .. ('abc'):byte() .. #{('abc'):byte(0)}", "98 99970"),
            ("('ab'):rep('2') .. ('x'):rep(-2^31 - 1) .. (''):rep(2^31)", "abab"),
            ("type(os.clock()) .. server.call('ping').ok", "numberPONG"),
            ("load(coroutine.wrap(function() coroutine.yield('return ') coroutine.yield('\"x\"') end))()", "x"),
        ])
    func builtIn(expression: String, answer: String) {
        #expect(NodeHarness().text("EVAL", "return " + expression, "0") == answer)
    }

    @Test("A string that is too long to repeat is an error", arguments: ["2^31", "2^32 + 1", "math.huge"])
    func hugeRepetition(count: String) {
        #expect(NodeHarness()("EVAL", "return string.rep('x', \(count))", "0").contains("not enough memory"))
    }

    // MARK: libraries

    private static func library(_ name: String, _ code: String = "") -> String {
        "#!lua name=\(name)\n\(code) redis.register_function('\(name)', function() return 1 end)"
    }

    @Test("The time limit of a library holds in long instructions") func slowLibrary() {
        let harness = harness(limitMilliseconds: 0)
        harness.ticks.step *= 50
        let text = Self.library("slow", Self.long + Self.repeated("x = s + 0 ", 250))
        #expect(harness("FUNCTION", "LOAD", text).contains("FUNCTION LOAD timeout"))
    }

    @Test("A loop hands a slow library, and many quick ones, to the script thread") func handedOver() throws {
        let harness = harness(limitMilliseconds: 0)
        let slow = Self.library("slow", "for i = 1, 1e5 do end")
        for text in (0..<60).map({ Self.library("l\($0)") }) { _ = harness("FUNCTION", "LOAD", text) }
        let dump = harness.run(["FUNCTION", "DUMP"].map { Array($0.utf8) })
        let payload = Array(dump[(try #require(dump.firstIndex(of: 10)) + 1)...].dropLast(2))
        #expect(harness("FUNCTION", "LOAD", slow) == "$4 slow")
        harness.longScripts = .handOver
        #expect(harness("FUNCTION", "LOAD", "REPLACE", slow) == "")
        #expect(harness.run([Array("FUNCTION".utf8), Array("RESTORE".utf8), payload, Array("FLUSH".utf8)]) == [])
        for _ in 0..<3 { #expect(harness("FCALL", "slow", "0") == "") }
        let before = harness.ticks.now
        #expect(harness("FCALL", "slow", "0") == "")
        #expect(harness.ticks.now - before < 10 * harness.ticks.step, "the loop tries again for ever")
        #expect(harness("FCALL", "l7", "0") == ":1")
        harness.longScripts = .runHere
        #expect(harness("FCALL", "slow", "0") == ":1")
    }

    @Test("Names and descriptions are limited for each library and for the node") func descriptions() {
        let harness = NodeHarness()
        func load(_ name: String, functions: Int) -> String {
            let code = """
                local d = ('x'):rep(1e5)
                for i = 1, \(functions) do
                  redis.register_function{function_name = '\(name)' .. i, description = d, callback = function() end}
                end
                """
            return harness("FUNCTION", "LOAD", "REPLACE", Self.library(name, code))
        }
        #expect(load("a", functions: 100).contains("too many functions"))
        #expect(harness("CONFIG", "SET", "script-memory-max", "4mb") == "+OK")
        #expect([load("a", functions: 30), load("a", functions: 30)] == ["$1 a", "$1 a"])
        #expect(load("b", functions: 30).contains("script-memory-max"))
        #expect(harness("FUNCTION", "DELETE", "a") == "+OK")
        #expect(load("b", functions: 30) == "$1 b")
    }

    @Test("The variables of one library leave memory for the others") func crowded() {
        let harness = NodeHarness()
        #expect(harness("CONFIG", "SET", "script-memory-max", "4mb") == "+OK")
        for name in ["a", "b", "c"] {
            let code = "local t = {} for i = 1, 25 do t[i] = ('\(name)'):rep(1e5 + i) end"
            let text = "#!lua name=\(name)\n\(code) redis.register_function('\(name)', function() return #t end)"
            #expect(harness("FUNCTION", "LOAD", text) == "$1 \(name)")
        }
        for name in ["a", "b", "c", "a"] { #expect(harness("FCALL", name, "0") == ":25") }
    }

    @Test("A library that registers other functions each time gets an error") func changing() {
        let harness = NodeHarness()
        // The second run finds the first one's table still allocated, so the address differs.
        let text = "#!lua name=l\nredis.register_function(('f%p'):format({}), function() end)"
        #expect(harness("FUNCTION", "LOAD", text) == "$1 l")
        let name = harness("FUNCTION", "LIST").split(separator: " ").first { $0.hasPrefix("f0x") } ?? ""
        #expect(harness("FCALL", String(name), "0").contains("different functions each time"))
    }
}
