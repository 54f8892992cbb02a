/// What the transcript of search cannot show: scores, time, rollbacks, slices, users, limits and memory.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2TestSupport
import Foundation
import Synchronization
import Testing

extension NodeHarness {
    /// The number of matches, and the keys of a page.
    func hits(_ query: String, _ options: String...) -> String {
        self(["FT.SEARCH", "i", query, "NOCONTENT"] + options).split(separator: " ").dropFirst()
            .filter { !$0.hasPrefix("$") }.joined(separator: " ")
    }

    fileprivate func maintainAll() {
        for partition in 0..<Slots.partitionCount { while executor.maintain(partition, bucketsMax: 128) {} }
    }
}

@Suite struct IndexTests {
    private let harness = NodeHarness(databaseCount: Limits.storedDatabases)

    init() {
        #expect(harness.line("FT.CREATE i PREFIX 1 d SCHEMA t TEXT WEIGHT 2 u TEXT NOSTEM g TAG n NUMERIC") == "+OK")
    }

    private func inSecondDialect(_ query: String) -> [String] {
        [
            "FT.SEARCH", "i", query, "NOCONTENT", "SORTBY", "n", "PARAMS", "4", "p", "rld", "escaped", #"old\ w"#,
            "DIALECT", "2",
        ]
    }

    @Test(
        "Dialect 2 has stars around parameters and quotes, and takes the punctuation of ordinary text",
        arguments: [
            "*$p", "*$p*", "@t:*$p", "@g:{*$p}", "@g:{*$p*}", #"@g:{"old wo"*}"#, "@g:{*'d world'}", "@g:{'old world'}",
            "'hello world'", #"w"wor?d""#, "@g:{+1}", "@g:{-10.5}", "@g:{$escaped*}", "@g:{old world}", "hello, world!",
            "what's C++ & hello's world?",
        ])
    func secondDialect(query: String) {
        _ = harness("HSET", "d1", "t", "what's C++? hello world", "g", "old world,+1,-10.5", "n", "1")
        _ = harness("HSET", "d2", "t", "hello", "g", "old,1", "n", "2")
        #expect(harness(inSecondDialect(query)) == harness(inSecondDialect("@n:[1 1]")))
    }

    @Test(
        "Dialect 2 refuses what it would otherwise skip, or could never match",
        arguments: [
            ("-@gg:{a}", "Unknown field at offset 1 near gg"), ("a @x:b", "Unknown field at offset 2 near x"),
            ("@t|x:a", "Unknown field at offset 3 near x"), ("@x:[1 2]", "Unknown field at offset 0 near x"),
            ("@x!=1", "Unknown field at offset 0 near x"), ("ismissing(@x)", "Unknown field at offset 10 near x"),
            ("-@t:{a}", "Expected a TAG field at offset 1 near t"),
            ("@g:a", "Expected a TEXT field at offset 0 near g"),
            ("@g>1", "Expected a NUMERIC field at offset 0 near g"),
            ("@n:[1 2 3 km]", "Expected a GEO field at offset 0 near n"), ("!@g:{a}", "Syntax error at offset 0"),
            ("@t:>a", "Syntax error at offset 3"), ("a $", "Syntax error at offset 2"),
            ("-@g:{a.b}", "Syntax error at offset 6"), ("@g:{a-1}", "Syntax error at offset 5"),
        ])
    func refusedQuery(query: String, error: String) {
        #expect(harness(inSecondDialect(query)).hasPrefix("-" + error))
    }

    @Test("Scores follow the formulas of BM25 and TF-IDF, with counts from all partitions")
    func scores() throws {
        _ = harness("HSET", "d1", "t", "red fox", "u", "red")
        _ = harness("HSET", "d2", "u", "red")
        _ = harness("HSET", "d3", "u", "blue and green")
        func score(_ options: String...) throws -> Double {
            let reply = harness(["FT.SEARCH", "i", "red", "WITHSCORES", "NOCONTENT", "INKEYS", "1", "d1"] + options)
            return try #require(reply.split(separator: " ").last.flatMap { Double($0) })
        }
        // The first document has the word with the weight 3, and 5 of the total length 8.
        let damping: Double = 1.2 * (0.25 + 0.75 * 5 * 3 / 8)
        let expected: Double = log(1 + 1.5 / 2.5) * 3 * 2.2 / (3 + damping)
        #expect(abs(try score() - expected) < 1e-9)
        #expect(abs(try score("SCORER", "TFIDF") - log2(2.5) * 1.5) < 1e-9)
        #expect(harness.hits("red | (blue)=>{$weight: 0.1}") == ":3 d2 d1 d3")
        #expect(harness.hits("red | (blue)=>{$weight: 10}") == ":3 d3 d2 d1")
    }

    @Test("Case is folded beyond ASCII, and a phrase stays within one field")
    func text() {
        _ = harness("HSET", "d1", "t", "ÉLAN cats", "u", "dogs", "g", "Ärger")
        for query in ["élan", "%elan%", "w'?lan'", "@g:{äRGER}", "@t:cat"] { #expect(harness.hits(query) == ":1 d1") }
        for query in ["\"cats dogs\"", "@u:dog"] { #expect(harness.hits(query) == ":0") }
    }

    @Test("A key or a field leaves the index when it expires, though nothing has looked at it")
    func expiry() {
        _ = harness("HSET", "d1", "g", "a")
        _ = harness("HSET", "d2", "g", "a", "n", "1")
        _ = harness("HSET", "d3", "g", "a", "n", "no number")
        _ = harness("PEXPIRE", "d1", "10")
        _ = harness("HPEXPIRE", "d2", "20", "FIELDS", "1", "g")
        _ = harness("HPEXPIRE", "d3", "30", "FIELDS", "1", "n")
        for expected in [":2 d1 d2", ":1 d2", ":0", ":1 d3"] {
            #expect(harness.hits("@g:{a}") == expected)
            harness.nowMilliseconds += 10
        }
    }

    @Test(
        "A script's query sees its writes, and the index forgets them after a rollback",
        arguments: ["'DEL', 'd1'", "'HSET', 'd1', 'g', 'b'", "'SET', 'd1', 'a'", "'RENAME', 'd1', 'x'", "'FLUSHDB'"])
    func rollback(write: String) {
        _ = harness("HSET", "d1", "g", "a")
        #expect(harness.hits("@g:{a}") == ":1 d1")
        harness.longScripts = .handOver
        harness.ticks.step = 10_000
        let script = """
            redis.call(\(write))
            redis.pcall('FT.CREATE', 'i', 'PREFIX', 1, 'd', 'SCHEMA', 't', 'TEXT', 'WEIGHT', 2, 'u', 'TEXT', 'NOSTEM',
                'g', 'TAG', 'n', 'NUMERIC')
            redis.call('HSET', 'd2', 'g', 'a')
            local found = redis.call('FT.SEARCH', 'i', '@g:{a}', 'NOCONTENT')
            if #found ~= 2 or found[2] ~= 'd2' then return found end
            while true do redis.call('PING') end
            """
        // The script runs so long that it is rolled back and left to the script thread, so the harness gets no reply.
        #expect(harness("EVAL", script, "0") == "")
        #expect(harness.hits("@g:{a}") == ":1 d1")
    }

    @Test("A query builds a large part in many slices, and ends although writes arrive between all of them")
    func slices() {
        for number in 0..<300 { _ = harness("HSET", "d{a}\(number)", "n", "1") }
        var sliceCount = 0
        let reply = harness.run(Transcript.words(of: "FT.SEARCH i @n:[1\\x201] LIMIT 0 0")) {
            sliceCount += 1
            guard sliceCount < 2000 else { return }
            for number in 0..<3 { _ = harness("HSET", "d{a}new\(sliceCount % 50)-\(number)", "n", "2") }
            _ = harness.executor.maintain(Slots.partition(of: ByteView("{a}")), bucketsMax: 1)
        }
        #expect(Transcript.shown(reply) == "*1|:300")
        #expect(300..<2000 ~= sliceCount)
    }

    @Test("A query sees each document once, although its part divides and documents are rewritten between its slices")
    func dividedParts() {
        let count = 4090
        for number in 0..<count { _ = harness("HSET", "d{a}\(number)", "n", "\(number)") }
        harness.maintainAll()
        let partition = Slots.partition(of: ByteView("{a}"))
        var sliceCount = 0
        let request = "FT.AGGREGATE i @n:[0\\x20inf] GROUPBY 0 REDUCE COUNT 0 AS c REDUCE SUM 1 @n AS s"
        let reply = harness.run(Transcript.words(of: request)) {
            sliceCount += 1
            guard partition + 1...partition + 8 ~= sliceCount else { return }
            for number in 0..<3 {
                _ = harness("HSET", "d{a}new\(sliceCount)-\(number)", "n", "-1")
                _ = harness("HSET", "d{a}\(3 * sliceCount + number)", "g", "rewritten")
            }
        }
        #expect(Transcript.shown(reply) == "*2|:1|*4|$1|c|$4|\(count)|$1|s|$7|\(count * (count - 1) / 2)")
        #expect(sliceCount >= Slots.partitionCount + 7, "the part was searched in one piece")
        #expect(harness.hits("@n:[0 inf]", "SORTBY", "n", "LIMIT", "2000", "2") == ":\(count) d{a}2000 d{a}2001")
    }

    @Test("A query fails at its timeout")
    func timeout() {
        let reply = harness.run(Transcript.words(of: "FT.SEARCH i * TIMEOUT 50")) { harness.nowMilliseconds += 1 }
        #expect(Transcript.shown(reply) == "-Timeout limit was reached")
    }

    @Test("A user needs every key under the prefixes, and must be able to write them to change the index")
    func users() {
        _ = harness("HSET", "d1", "g", "a")
        let readers = [
            "~d*": true, "%R~*": true, "~d1": false, "~d1*": false, "~d\\*": false, "~d?*": false, "%W~d*": false,
        ]
        let changes = [
            "FT.DROPINDEX i", "FT.DROPINDEX i DD", "FT.ALIASUPDATE a i", "FT.ALIASADD b i", "FT.ALIASDEL a",
            "FT.ALTER i SCHEMA ADD more TAG", "FT.CREATE other PREFIX 1 d SCHEMA g TAG",
        ]
        _ = harness.line("FT.ALIASADD a i")
        for (rule, mayRead) in readers.sorted(by: { $0.key < $1.key }) {
            #expect(harness("ACL", "SETUSER", "u", "reset", "on", "nopass", "+@all", rule) == "+OK")
            _ = harness("AUTH", "u", "x")
            for request in ["FT.SEARCH i *", "FT.AGGREGATE i *", "FT.INFO i"] {
                #expect(harness.line(request).hasPrefix("-NOPERM") != mayRead, "\(rule): \(request)")
            }
            #expect(harness.line("FT._LIST") == (mayRead ? "*1|$1|i" : "*0"))
            if rule == "~d*" { #expect(harness.line("FT.CREATE all SCHEMA g TAG").hasPrefix("-NOPERM")) }
            if rule == "~d*" { #expect(harness.line("FT.ALIASUPDATE a i") == "+OK") }
            for request in changes where rule != "~d*" {
                #expect(harness.line(request).hasPrefix("-NOPERM"), "\(rule): \(request)")
            }
            _ = harness("AUTH", "default", "x")
        }
    }

    @Test("A cursor gives each row once, to its own user, until it has been idle for too long")
    func cursors() throws {
        for number in 1...5 { _ = harness("HSET", "d\(number)", "n", "\(number)") }
        func open() throws -> Substring {
            let first = harness.line("FT.AGGREGATE i * SORTBY 1 @n WITHCURSOR COUNT 2 MAXIDLE 100")
            #expect(first.hasPrefix("*2|*3|:5|*2|$1|n|$1|1|*2|$1|n|$1|2|:"))
            return try #require(first.split(separator: ":").last)
        }
        let cursor = try open()
        _ = harness("ACL", "SETUSER", "u", "on", "nopass", "+@all", "~*")
        _ = harness("AUTH", "u", "x")
        #expect(harness.line("FT.CURSOR READ i \(cursor)") == "-Cursor not found")
        _ = harness("AUTH", "default", "x")
        #expect(harness.line("FT.CURSOR READ i \(cursor) COUNT 1") == "*2|*2|:5|*2|$1|n|$1|3|:\(cursor)")
        #expect(harness.line("FT.CURSOR READ i \(cursor) COUNT 9") == "*2|*3|:5|*2|$1|n|$1|4|*2|$1|n|$1|5|:0")
        #expect(harness.line("FT.CURSOR DEL i \(try open())") == "+OK")
        let idle = try open()
        #expect(harness.node.memory.clientBytes.load(ordering: .relaxed) > 0)
        harness.node.sample(nowMilliseconds: harness.nowMilliseconds + 100)
        #expect(harness.node.memory.clientBytes.load(ordering: .relaxed) == 0)
        #expect(harness.line("FT.CURSOR READ i \(idle)") == "-Cursor not found")
        #expect(harness.line("FT.CURSOR HELP").hasPrefix("*"))
    }

    @Test("An index counts as data, does not grow with rewrites, and is freed in the background")
    func memory() {
        harness.maintainAll()
        let emptyBytes = harness.node.memory.dataBytes
        var largestBytes: [Int] = []
        for round in 0..<6 {
            let text = (0..<2000).map { "w\(round)x\($0)" }.joined(separator: " ")
            _ = harness("HSET", "d1", "u", text)
            harness.maintainAll()
            largestBytes.append(harness.node.memory.dataBytes - emptyBytes)
        }
        #expect(largestBytes[0] > 60_000 && largestBytes.allSatisfy { $0 < 4 * largestBytes[0] })
        #expect(harness("FT.DROPINDEX", "i") == "+OK")
        harness.maintainAll()
        #expect(harness.node.memory.dataBytes < min(emptyBytes, 40_000))
    }

    @Test("Writers cannot outrun the index past maxmemory, and eviction frees its entries without upkeep")
    func memoryLimit() {
        harness.maintainAll()
        let limit = harness.node.memory.dataBytes + 400_000
        #expect(harness("CONFIG", "SET", "maxmemory", "\(limit)") == "+OK")
        func write(_ number: Int) -> String {
            harness(
                "HSET", "d{\(number % 8)}\(number)", "u", (0..<30).map { "w\(number)x\($0)" }.joined(separator: " "))
        }
        var count = 0
        while write(count) == ":1" { count += 1 }
        #expect(harness.hits("*", "LIMIT", "0", "0") == ":\(count)")
        #expect(harness.node.memory.dataBytes < limit + 40_000)
        #expect(harness("CONFIG", "SET", "maxmemory-policy", "allkeys-random") == "+OK")
        for number in count..<2 * count { #expect(write(number) == ":1") }
        #expect((Int(harness("DBSIZE").dropFirst()) ?? 0) > count * 3 / 4)
    }

    @Test("The copy of a part has every kind of entry")
    func copiedParts() {
        let schema =
            "t TEXT SORTABLE g TAG INDEXMISSING n NUMERIC p GEO v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"
        #expect(harness.line("FT.DROPINDEX i") == "+OK" && harness.line("FT.CREATE i SCHEMA " + schema) == "+OK")
        for write in [
            "{a}0 t walked g x n 0 p 9,9 v zz", "{a}1 t walking\\x20dogs n 1 p 1,1 v aa", "{a}2 t cats g y v bb",
        ] {
            _ = harness.line("HSET " + write)
            harness.maintainAll()
        }
        _ = harness("DEL", "{a}0")
        for query in [
            "walk", "\"walking dogs\"", "ismissing(@g)", "-@g:{y}", "@n:[0 1]", "@p:[1 1 1 km]", "*=>[KNN 1 @v $v]",
        ] {
            #expect(harness.hits(query, "PARAMS", "2", "v", "aa", "DIALECT", "2") == ":1 {a}1", "\(query)")
        }
        #expect(harness.hits("*", "SORTBY", "t") == ":2 {a}2 {a}1")
    }

    @Test("A query vector that is no number is refused") func vectorWithNaN() {
        _ = harness.line("FT.CREATE half SCHEMA v VECTOR FLAT 6 TYPE FLOAT16 DIM 1 DISTANCE_METRIC L2")
        // Two tildes are a NaN in half precision.
        let reply = harness("FT.SEARCH", "half", "*=>[KNN 1 @v $v]", "PARAMS", "2", "v", "~~", "DIALECT", "2")
        #expect(reply.contains("NaN"))
    }

    @Test("A feature that a2 lacks gets an error that names it")
    func declined() {
        let requests = [
            "HIGHLIGHT": "FT.SEARCH i a HIGHLIGHT", "DISMAX": "FT.SEARCH i a SCORER DISMAX",
            "EXPANDER": "FT.SEARCH i a EXPANDER x", "HLL": "FT.AGGREGATE i * GROUPBY 0 REDUCE HLL 1 n",
            "matched_terms": "FT.AGGREGATE i * APPLY matched_terms() AS x",
            "PHONETIC": "FT.CREATE j SCHEMA a TEXT PHONETIC dm:en",
            "GEOSHAPE": "FT.CREATE j SCHEMA a GEOSHAPE", "SVS-VAMANA": "FT.CREATE j SCHEMA a VECTOR SVS-VAMANA 0",
            "TEMPORARY": "FT.CREATE j TEMPORARY 5 SCHEMA a TAG", "Chinese": "FT.CREATE j LANGUAGE chinese SCHEMA a TAG",
        ]
        for (feature, request) in requests {
            #expect(harness.line(request).hasPrefix("-ERR a2's search") && harness.line(request).contains(feature))
        }
    }

    @Test("Deep and long queries and expressions get errors")
    func limits() {
        for piece in ["(", "-", "~", "@t:", "x ", "x* ", "@n:[1 2]"] {
            for dialect in ["1", "2"] {
                let query = String(repeating: piece, count: 20000) + "x"
                // Dialect 2 allows no field inside a field.
                let error = piece == "@t:" && dialect == "2" ? "-Syntax error at offset 3" : "-ERR the query"
                #expect(harness("FT.SEARCH", "i", query, "DIALECT", dialect).hasPrefix(error), "\(piece)")
            }
        }
        for piece in ["(", "!", "-", "1+", "1^", "abs("] {
            let expression = String(repeating: piece, count: 20000)
            #expect(harness("FT.AGGREGATE", "i", "*", "FILTER", expression).hasPrefix("-ERR an expression"))
        }
    }
}
