/// JSON documents where a2 differs from Redis or has limits of its own. The transcripts have the replies that are equal.
import A2Base
import A2Execution
import A2Keyspace
import A2Options
import Testing

@Suite struct DocumentTests {
    private let harness: NodeHarness

    init() {
        harness = NodeHarness(databaseCount: Limits.storedDatabases)
        #expect(harness("JSON.SET", "k", "$", #"{"a":[1,2,3],"b":{"c":1},"n":9223372036854775807}"#) == "+OK")
    }

    private static func withPeers(_ harness: NodeHarness) {
        for partition in 0..<Slots.partitionCount { harness.executor.startCounting(partition) }
    }

    @Test(
        "Paths follow RFC 9535 where Redis has no answer or a wrong one",
        arguments: [
            ("$.a[::-1]", "[3,2,1]"), ("$.a[2:0:-1]", "[3,2]"), ("$.a[::0]", "[]"), ("$.a[-9]", "[]"),
            ("$.a[0,1:]", "[1,2,3]"), ("$[?(!@.c&&@[0])]", "[[1,2,3]]"), ("$[?@==[1,2,3]][0]", "[1]"), ("$.é", "[]"),
        ])
    func paths(path: String, matches: String) { #expect(harness.text("JSON.GET", "k", path) == matches) }

    @Test(
        "A refused command says why, and changes nothing",
        arguments: [
            ("JSON.DEL k $.a[?(@=~'x')]", "-ERR the path operator '=~' is not supported"),
            ("JSON.DEL k $[?(length(@)>1)]", "-ERR the path function 'length' is not supported"),
            ("JSON.DEL k $.a[", "-ERR invalid path '$.a[': expected a name in quotes"),
            ("JSON.DEL k $.a[99999999999999999999]", "-ERR invalid path"),
            ("JSON.NUMINCRBY k $..* 1", "-ERR numeric overflow"), ("JSON.NUMMULTBY k $..* 2", "-ERR numeric overflow"),
            (#"JSON.SET k $ 1\x202"#, "-trailing characters at line 1 column 3"),
            ("JSON.MSET k $.b 1 k $.a[9] 1", "-ERR array index out of range"), ("SORT k", "-WRONGTYPE"),
        ])
    func refusals(line: String, error: String) {
        let before = harness("JSON.GET", "k")
        #expect(harness.line(line).hasPrefix(error))
        #expect(harness("JSON.GET", "k") == before)
    }

    @Test("JSON.DEBUG reports packed sizes, and has a help text")
    func debug() {
        #expect(harness("JSON.DEBUG", "MEMORY", "k", "$.a") == "*1 :8")
        #expect(harness("JSON.DEBUG", "HELP").contains("MEMORY key [path]"))
    }

    @Test("Removing a member keeps the order of the others")
    func order() {
        #expect(harness("JSON.DEL", "k", "$.a") == ":1")
        #expect(harness.names("JSON.OBJKEYS", "k") == ["b", "n"])
    }

    @Test("No edit nests a document deeper than its text may be")
    func depth() {
        func nested(_ depth: Int) -> String {
            String(repeating: "[", count: depth) + String(repeating: "]", count: depth)
        }
        for command in [["JSON.SET", "k", "$.b.c"], ["JSON.MERGE", "k", "$.b.d"], ["JSON.ARRAPPEND", "k", "$.a"]] {
            #expect(harness(command + [nested(126)]) == "-ERR recursion limit exceeded")
            #expect(!harness(command + [nested(125)]).hasPrefix("-"))
        }
        #expect(harness("JSON.SET", "copy", "$", harness.text("JSON.GET", "k")) == "+OK")
    }

    @Test(
        "A large object and a large array stay right through edits, a rollback and a new value",
        arguments: [false, true])
    func directories(hasPeers: Bool) {
        if hasPeers { Self.withPeers(harness) }
        func document(_ prefix: String) -> String {
            let members = (0..<700).map { "\"\(prefix)\($0)\":\($0)" }.joined(separator: ",")
            return "{\(members),\"list\":\(Array(0..<2000))}"
        }
        _ = harness("JSON.SET", "k", "$", document("a"))
        #expect(harness.text("JSON.GET", "k", "$['a699','a0','a700']") == "[699,0]")
        #expect(harness.text("JSON.GET", "k", "$.list[1999,16,2000]") == "[1999,16]")
        for line in ["SET k $.a5 1", "SET k $.new 1", "DEL k $.a6", "DEL k $.a7", "SET k $.a7 2", "DEL k $.list[3]"] {
            #expect(!harness.line("JSON." + line).hasPrefix("-"))
        }
        #expect(harness("JSON.OBJLEN", "k") == ":701")
        #expect(harness.text("JSON.GET", "k", "$['a5','a6','a7']") == "[1,2]")
        #expect(harness.text("JSON.GET", "k", "$.list[1998]") == "[1999]")
        let script = """
            for _, text in ipairs(ARGV) do
                redis.call('JSON.SET', 'k', '$', text)
                assert(redis.call('JSON.GET', 'k', '$.' .. text:sub(3, 3) .. '600') == '[600]')
            end
            return 1
            """
        #expect(harness("EVAL", script, "1", "k", document("b"), document("c")) == ":1")
        #expect(harness.text("JSON.GET", "k", "$['a600','b600','c601']") == "[601]")
    }

    @Test("Inserts between the two latest elements lengthen the names slowly", arguments: [false, true])
    func middleInserts(isList: Bool) {
        Self.withPeers(harness)
        _ = harness.line(isList ? "RPUSH l a b" : "JSON.SET l $ [-1,-2]")
        var model = isList ? ["a", "b"] : ["-1", "-2"]
        for number in 0..<600 {
            let index = number / 2 + 1
            _ = harness.line(
                isList ? "LINSERT l BEFORE \(model[index]) \(number)" : "JSON.ARRINSERT l $ \(index) \(number)")
            model.insert("\(number)", at: index)
        }
        let expected =
            isList
            ? "*602|" + model.map { "$\($0.count)|\($0)" }.joined(separator: "|")
            : "[" + model.joined(separator: ",") + "]"
        #expect((isList ? harness.line("LRANGE l 0 -1") : harness.text("JSON.GET", "l")) == expected)
        #expect((Int(harness.line("MEMORY USAGE l SAMPLES 0").dropFirst()) ?? .max) < 200_000)
    }

    @Test("With peers, appended elements are packed") func appends() throws {
        Self.withPeers(harness)
        _ = harness.line("JSON.SET l $ []")
        for number in 0..<3000 { _ = harness.line("JSON.ARRAPPEND l $ \(number)") }
        #expect(harness.text("JSON.GET", "l") == "\(Array(0..<3000))".replacing(" ", with: ""))
        #expect(try #require(Int(harness.line("MEMORY USAGE l SAMPLES 0").dropFirst())) < 3000 * 24)
    }

    @Test("Elements and appended texts keep their order where only some are small enough to be packed") func forms() {
        Self.withPeers(harness)
        var random = SeededRandom(seed: 1)
        var elements = ["0", "1"]
        var tail = ""
        _ = harness.line("JSON.SET l $ [0,1]")
        _ = harness("JSON.SET", "s", "$", "\"\"")
        for number in 0..<150 {
            let text = "\(number)" + String(repeating: "x", count: random.below(3) == 0 ? 1000 : 0)
            let index = random.below(elements.count + 1)
            _ = harness("JSON.ARRINSERT", "l", "$", "\(index)", "\"\(text)\"")
            _ = harness("JSON.STRAPPEND", "s", "$", "\"\(text)\"")
            elements.insert("\"\(text)\"", at: index)
            tail += text
        }
        #expect(harness.text("JSON.GET", "l") == "[\(elements.joined(separator: ","))]")
        #expect(elements.indices.map { harness.text("JSON.GET", "l", "[\($0)]") } == elements)
        #expect(harness.text("JSON.GET", "s") == "\"\(tail)\"")
    }

    @Test("The size of an object with many edited members follows each change") func keptCount() {
        Self.withPeers(harness)
        _ = harness("JSON.SET", "o", "$", "{" + (0..<900).map { "\"m\($0)\":0" }.joined(separator: ",") + "}")
        for number in 850..<950 { _ = harness.line("JSON.SET o $.m\(number) 1") }
        for (edit, count) in [("TYPE o", 950), ("SET o $.m0 1", 950), ("DEL o $.m860", 949), ("SET o $.m860 1", 950)] {
            _ = harness.line("JSON." + edit)
            #expect([harness.line("JSON.OBJLEN o"), harness.line("JSON.OBJLEN o")] == [":\(count)", ":\(count)"])
        }
        let script = "redis.call('JSON.SET', 'o', '$.m1', 1) return redis.call('JSON.OBJLEN', 'o')"
        #expect(harness("EVAL", script, "1", "o") == ":950")
    }

    @Test("An event loop hands a long path over, before the command has changed anything") func longPath() {
        _ = harness("JSON.SET", "l", "$", "\(Array(0..<5000))")
        harness.longScripts = .handOver
        #expect(harness.line("JSON.NUMINCRBY l $[0] 1") == "$3|[1]")
        #expect(harness("JSON.DEL", "l", "$[?(@>0)]") == "")
        #expect(harness.line("JSON.ARRLEN l") == ":5000")
        for line in ["MULTI", "JSON.DEL l $[?(@>4000)]"] { _ = harness.line(line) }
        #expect(harness.line("EXEC") == "*1|:999")
        harness.longScripts = .runHere
        #expect(harness("JSON.DEL", "l", "$[?(@>0)]") == ":4001")
    }

    @Test("A small document allows a path little work") func smallDocument() {
        _ = harness("JSON.SET", "k", "$", String(repeating: "[1,", count: 40) + "1" + String(repeating: "]", count: 40))
        #expect(harness("JSON.TYPE", "k", "$..*..*..*..*").hasPrefix("-ERR the path needs too many steps"))
        #expect(harness.text("JSON.GET", "k", "FORMAT", "STRING", "$[0]") == "[1]")
        #expect(harness("JSON.GET", "k", "FORMAT", "EXPAND", "$").contains("FORMAT EXPAND"))
    }

    @Test("The work of a path and the size of a reply are bounded")
    func bounds() {
        #expect(harness("CONFIG", "SET", "maxmemory", "4mb") == "+OK")
        #expect(harness("JSON.SET", "s", "$", "[[[\"" + String(repeating: "s", count: 1 << 20) + "\"]]]") == "+OK")
        let union = "[" + repeatElement("0", count: 40).joined(separator: ",") + "]"
        #expect(harness("JSON.TYPE", "s", "$" + union + union).hasPrefix("-ERR the path needs too many steps"))
        #expect(harness("JSON.GET", "s", "$" + union).hasPrefix("-OOM"))
        #expect(harness("JSON.GET", "k", "INDENT", String(repeating: " ", count: 2 << 20)).hasPrefix("-OOM"))
        _ = harness("JSON.SET", "many", "$", union)
        let large = "\"" + String(repeating: "s", count: 1 << 19) + "\""
        #expect(harness("JSON.SET", "many", "$[*]", large).hasPrefix("-OOM"))
        #expect(harness.text("JSON.GET", "many") == union)
    }

    @Test(
        "A whole document takes at most 1.2 times its text", arguments: [10, 14, 30, 56, 62, 70, 300], [false, true])
    func memory(itemCount: Int, hasPeers: Bool) throws {
        if hasPeers { Self.withPeers(harness) }
        let items = (0..<itemCount).map {
            #"{"id":\#(1000 + $0),"name":"item number \#($0)","price":19.99,"tags":["a","bc"]}"#
        }
        let text = #"{"title":"an order","items":["# + items.joined(separator: ",") + "]}"
        #expect(harness("JSON.SET", "order:1234", "$", text) == "+OK")
        #expect(harness.text("JSON.GET", "order:1234") == text)
        let bytes = try #require(Int(harness("MEMORY", "USAGE", "order:1234").dropFirst()))
        #expect(bytes * 10 <= text.utf8.count * 12, "\(bytes) bytes for a text of \(text.utf8.count)")
    }

    @Test("A node without peers takes edits into the root, so they do not add up")
    func folding() throws {
        _ = harness("JSON.SET", "k", "$.pad", "\"" + String(repeating: "s", count: 5000) + "\"")
        for number in 0..<300 {
            _ = harness("JSON.ARRAPPEND", "k", "$.a", "\(number)")
            _ = harness("JSON.SET", "k", "$.b.m\(number)", "1")
        }
        #expect(try #require(Int(harness("MEMORY", "USAGE", "k").dropFirst())) < 20_000)
    }

    @Test("Sums of doubles have the digits that Redis prints, with peers too", arguments: [false, true])
    func doubles(hasPeers: Bool) {
        if hasPeers { Self.withPeers(harness) }
        let sums = [
            ("0.1", "0.2", "0.30000000000000004"), ("1", "1.0", "2.0"), ("1e300", "1e300", "2e300"),
            ("1e-20", "1e-20", "2e-20"), ("-0.0", "-0.0", "-0.0"), ("1e17", "16", "1.0000000000000002e17"),
            ("-9000000000000000000", "9223372036854775807", "223372036854775807"),
        ]
        for (number, amount, sum) in sums {
            _ = harness("JSON.SET", "n", "$", number)
            #expect(harness.text("JSON.NUMINCRBY", "n", ".", amount) == sum)
            #expect(harness.text("JSON.GET", "n") == sum)
        }
    }

    @Test("Scripts, DUMP and COPY see the edits", arguments: [false, true])
    func wholeValues(hasPeers: Bool) {
        if hasPeers { Self.withPeers(harness) }
        let script = "redis.call('JSON.ARRAPPEND', KEYS[1], '$.a', 4) return redis.call('JSON.GET', KEYS[1])"
        let text = harness.text("EVAL", script, "1", "k")
        #expect(text.contains("[1,2,3,4]"))
        let payload = Array(
            harness.run(["DUMP", "k"].map { Array($0.utf8) }).drop { $0 != 10 }.dropFirst().dropLast(2))
        _ = harness.run(["RESTORE", "restored", "0"].map { Array($0.utf8) } + [payload])
        _ = harness("COPY", "k", "copied")
        for key in ["restored", "copied"] { #expect(harness.text("JSON.GET", key) == text) }
    }

    @Test("The commands have the category @json, and a user needs every key of JSON.MGET")
    func access() {
        #expect(harness("ACL", "SETUSER", "reader", "on", "nopass", "~k", "+@json", "-@write") == "+OK")
        #expect(harness("AUTH", "reader", "any") == "+OK")
        #expect(harness("JSON.MGET", "k", "$.b.c") == "*1 $3 [1]")
        for line in ["JSON.MGET k other $", "JSON.DEL k", "GET k"] { #expect(harness.line(line).hasPrefix("-NOPERM")) }
    }
}
