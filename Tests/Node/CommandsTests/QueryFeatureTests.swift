/// The options of an index, the functions and reducers of aggregations, and the scan of sign codes.
import A2Base
import A2Keyspace
import Testing

@Suite struct QueryFeatureTests {
    private let harness = NodeHarness(databaseCount: Limits.storedDatabases)

    /// The words of a reply, without its lengths.
    private func words(_ request: [String]) -> String {
        harness(request).split(separator: " ").filter { !$0.hasPrefix("$") && !$0.hasPrefix("*") }.joined(
            separator: " ")
    }

    @Test("FILTER follows the writes of a key, and compares numeric fields as numbers") func filter() {
        let filter = "@a>@b && startswith(@__key,'d')"
        #expect(harness("FT.CREATE", "i", "FILTER", filter, "SCHEMA", "a", "NUMERIC", "b", "NUMERIC") == "+OK")
        for line in ["d1 a 10 b 9", "d2 a 1 b 2", "d3 a 1", "e a 2 b 1"] { _ = harness.line("HSET " + line) }
        #expect(harness.hits("*") == ":1 d1")
        _ = harness.line("HSET d1 a 0")
        _ = harness.line("HSET d3 b 0")
        #expect(harness.hits("*") == ":1 d3")
        #expect(harness.line("FT.CREATE j FILTER @a> SCHEMA a TAG").hasPrefix("-Syntax error"))
    }

    @Test("SKIPINITIALSCAN is refused, because the nodes could not agree on the keys that it leaves out")
    func initialScan() {
        #expect(harness.line("FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT").contains("SKIPINITIALSCAN in FT.CREATE"))
        #expect(harness.line("FT._LIST") == "*0")
    }

    @Test("The expressions of one row cannot multiply its fields without limit") func rowWork() {
        _ = harness.line("FT.CREATE i SCHEMA t TEXT")
        _ = harness.line("HSET d t " + String(repeating: "a", count: 1000))
        func reply(_ tail: String) -> String {
            let copies = { (count: Int) in Array(repeating: "@t", count: count).joined(separator: ",") }
            let grown = "format('\(String(repeating: "%s", count: 100))',\(copies(100)))"
            return harness.line("FT.AGGREGATE i * LOAD 1 @t APPLY \(grown) AS t \(tail) GROUPBY 0 REDUCE COUNT 0")
        }
        #expect(!reply("FILTER upper(@t)").hasPrefix("-"))
        let terms = Array(repeating: "strlen(upper(@t))", count: 10)
        #expect(reply("FILTER " + terms.joined(separator: "+")).hasPrefix("-OOM"))
        #expect(reply(terms.map { "FILTER " + $0 }.joined(separator: " ")).hasPrefix("-OOM"))
    }

    @Test("Grouping by lists cannot multiply a large field without limit") func groupWork() {
        _ = harness.line("FT.CREATE i SCHEMA t TEXT")
        let list = Array(repeating: "x", count: 64).joined(separator: ",")
        _ = harness.line("HSET d list \(list) t " + String(repeating: "a", count: 10_000))
        let start = "FT.AGGREGATE i * LOAD 2 @t @list APPLY split(@list) AS a APPLY split(@list) AS b GROUPBY "
        #expect(harness.line(start + "2 @a @b REDUCE COUNT 0").contains("4096"))
        #expect(harness.line(start + "3 @a @b @t").hasPrefix("-OOM"))
        #expect(harness.line(start + "2 @a @b REDUCE COUNT_DISTINCT 1 @t").hasPrefix("-OOM"))
    }

    @Test("A document has its own language, score and payload") func traits() {
        _ = harness.line("FT.CREATE i LANGUAGE_FIELD l SCORE_FIELD s PAYLOAD_FIELD p SCHEMA t TEXT")
        _ = harness.line("HSET de t Kinder l german s 0.5 p note")
        _ = harness.line("HSET en t Kinder")
        #expect(harness.hits("Kind", "LANGUAGE", "german") == ":1 de")
        #expect(harness.hits("*ind") == ":0")
        #expect(
            words(
                "FT.SEARCH i * WITHSCORES WITHPAYLOADS LIMIT 1 1 RETURN 1 __key".split(separator: " ").map(String.init))
                == ":2 de 0.5 note __key de")
    }

    @Test("FT.TAGVALS, FT.EXPLAIN, FT.CONFIG and the ranges of FT.SEARCH") func commands() {
        _ = harness.line("FT.CREATE i SCHEMA g TAG n NUMERIC t TEXT")
        for line in ["d1 g A,b n 1", "d2 g b n 2", "d3 g gone n 3"] { _ = harness.line("HSET " + line) }
        #expect(harness.hits("*", "FILTER", "n", "(1", "2") == ":1 d2")
        _ = harness.line("DEL d3")
        #expect(words(["FT.TAGVALS", "i", "g"]).split(separator: " ").sorted() == ["a", "b"])
        #expect(harness.text("FT.EXPLAIN", "i", "%café%") == "FUZZY{café}\n")
        #expect(harness.line("FT.TAGVALS i n") == "-Not a tag field")
        #expect(
            harness.text("FT.EXPLAIN", "i", "@n:[1 2] -word") == """
                INTERSECT {
                  NUMERIC {1.000000 <= @n <= 2.000000}
                  NOT{
                    word
                  }
                }

                """)
        #expect(harness.hits("@x:a") == ":0")
        #expect(harness.line("FT.CONFIG SET DEFAULT_DIALECT 2") == "+OK")
        #expect(harness.line("FT.SEARCH i @x:a").hasPrefix("-Unknown field"))
        #expect(harness.hits("@x:a", "DIALECT", "1") == ":0")
        #expect(harness.line("FT.CONFIG GET DEFAULT_*") == "*1|*2|$15|DEFAULT_DIALECT|$1|2")
        #expect(harness.line("FT.CONFIG HELP").contains("GET"))
        #expect(harness.line("FT.CONFIG SET MINPREFIX 2").contains("MINPREFIX"))
    }

    @Test(
        "A page of the best matches is the start of all, although most partitions are searched only once",
        arguments: ["w1", "w1 w2", "w3|w4 ~w5", "w1*", "(w2)=>{$weight:3}|* -w6", "\"w1 w2\""])
    func ranking(query: String) {
        var random = SeededRandom(seed: 1)
        _ = harness.line("FT.CREATE i SCHEMA t TEXT")
        for number in 0..<400 {
            let text = (0...random.below(12)).map { _ in "w\(random.below(1 + random.below(14)))" }
            _ = harness("HSET", "d\(number)", "t", text.joined(separator: " "))
        }
        let all = harness.hits(query, "WITHSCORES", "DIALECT", "2", "LIMIT", "0", "400").split(separator: " ")
        let page = harness.hits(query, "WITHSCORES", "DIALECT", "2", "LIMIT", "0", "3").split(separator: " ")
        #expect(all.count > 7 && page == Array(all.prefix(7)))
    }

    @Test("A page is full although its best match is deleted between the passes") func deletedBest() {
        _ = harness.line("FT.CREATE i SCHEMA t TEXT")
        _ = harness("HSET", "second", "t", "word other")
        for sliceCount in [100, 200, 256] {
            _ = harness("HSET", "best", "t", "word")
            var left = sliceCount
            let reply = harness.run("FT.SEARCH i word NOCONTENT LIMIT 0 1".utf8.split(separator: 32).map(Array.init)) {
                left -= 1
                if left == 0 { _ = harness.line("DEL best") }
            }
            #expect(String(decoding: reply, as: UTF8.self) == "*2\r\n:1\r\n$6\r\nsecond\r\n")
        }
    }

    @Test("A prefix finds the words that a copy has sorted, and those added since") func prefixes() {
        _ = harness.line("FT.CREATE i SCHEMA t TEXT")
        for number in 0..<600 {
            _ = harness("HSET", "{a}\(number)", "t", "w\(number * 7 % 600)")
            if number % 50 == 0 { _ = harness.hits("*") }
        }
        for (prefix, count) in [("w1", 111), ("w59", 11), ("w599", 1), ("w", 600), ("v", 0), ("x", 0), ("w60", 1)] {
            #expect(harness.hits(prefix + "*", "LIMIT", "0", "0") == ":\(count)")
        }
    }

    @Test("FT.SPELLCHECK suggests the words of live documents and of dictionaries") func spelling() {
        func check(_ line: String) -> String {
            words(["FT.SPELLCHECK", "i"] + line.split(separator: " ").map(String.init))
        }
        _ = harness.line("FT.CREATE i SCHEMA t TEXT u TEXT")
        for line in ["a t cart", "b t Cart u card", "c t care", "d u other"] { _ = harness.line("HSET " + line) }
        _ = harness.hits("*")
        _ = harness.line("HSET c t nothing")
        #expect(check("carx|other") == "TERM carx 0.5 cart 0.25 card")
        #expect(check("@u:cart") == "TERM cart 0.25 card")
        #expect(check("cxrx") == "TERM cxrx" && check("cxrx DISTANCE 2") == "TERM cxrx 0.5 cart 0.25 card")
        #expect(check("carx TERMS INCLUDE d") == "-Dict does not exist: d")
        #expect(harness.line("FT.DICTADD d Carp cart carp gone") == ":3" && harness.line("FT.DICTDEL d gone x") == ":1")
        #expect(words(["FT.DICTDUMP", "d"]) == "carp cart")
        #expect(check("carx TERMS INCLUDE d") == "TERM carx 0.5 cart 0.25 card 0 carp")
        #expect(check("carp TERMS EXCLUDE d") == "" && check("carx DISTANCE 5").hasPrefix("-bad distance"))
        #expect(harness("FT.DICTADD", "d", "a", String(repeating: "b", count: 257)).hasPrefix("-ERR all dictionaries"))
        #expect(harness.line("FT.DICTDEL d carp cart a") == ":2" && harness.line("FT.DICTDUMP d") == "*0")
        _ = harness.line("FT.DICTADD d word")
        _ = harness.line("FT.CREATE own PREFIX 1 own: SCHEMA t TEXT")
        _ = harness.line("ACL SETUSER u on nopass +@all ~own:*")
        #expect(harness.line("AUTH u x") == "+OK" && harness.line("FT.DICTADD own:d word") == ":1")
        for line in ["FT.DICTADD d x", "FT.DICTDEL d word", "FT.DICTDUMP d", "FT.SPELLCHECK own wort TERMS INCLUDE d"] {
            #expect(harness.line(line).hasPrefix("-NOPERM"), "\(line)")
        }
    }

    @Test("FT.MGET and FT.DEL reach only the documents of the index") func documents() {
        _ = harness.line("FT.CREATE i PREFIX 1 d FILTER @n>0 SCHEMA n NUMERIC")
        for line in ["HSET d1 n 1", "HSET d0 n 0", "HSET e n 1", "SET ds 1"] { _ = harness.line(line) }
        #expect(harness("FT.MGET", "i", "d0", "d1", "e", "ds") == "*4 $-1 *2 $1 n $1 1 $-1 $-1")
        #expect(["d0", "d1", "e", "ds", "d1"].map { harness("FT.DEL", "i", $0) } == [":0", ":1", ":0", ":0", ":0"])
        #expect(harness.line("DBSIZE") == ":3")
    }

    @Test("From dialect 3 on, a path yields all its matches; and fields do not nest") func dialects() {
        func search(_ line: String) -> String {
            words(["FT.SEARCH", "i"] + line.split(separator: " ").map(String.init))
        }
        _ = harness.line("FT.CREATE i ON JSON SCHEMA $.a[*] AS a TAG $.t AS t TEXT")
        _ = harness("JSON.SET", "d", "$", #"{"a":["x","y"]}"#)
        #expect(search("* RETURN 2 a t DIALECT 2") == ":1 d a x")
        #expect(search("* RETURN 2 a t SORTBY a WITHSORTKEYS DIALECT 3") == #":1 d a ["x","y"]"#)
        #expect(search("* DIALECT 4") == #":1 d [{"a":["x","y"]}]"#)
        #expect(harness.line("FT.AGGREGATE i * DIALECT 3").contains("DIALECT 3"))
        #expect(search("@t:(@a:{x}) DIALECT 2").hasPrefix("-Syntax") && search("(*)").hasPrefix("-Syntax"))
    }

    @Test(
        "Functions of APPLY",
        arguments: [
            ("substr('abcdef',1,-1)", "bcdef"), ("substr('abcdef',-2,1)", "e"), ("substr('abc',1e300,-1e300)", ""),
            ("format('%s-%s%%',1,'b')", "1-b%"), ("contains('aXaXa','aX')", "2"), ("split('a, b,,c')", "a b c"),
            ("case(1>2,@missing,'no')", "no"), ("to_number('1.5')*2", "3"),
            ("timefmt(951782400)", "2000-02-29T00:00:00Z"),
            ("parsetime('2024-12-31 23:59','%F %R')", "1735689540"), ("month(1735689540)", "1733011200"),
            ("dayofweek(0)", "4"), ("dayofyear(1735689540)", "365"), ("monthofyear(-1)", "11"), ("year(1e300)", ""),
            ("hour(7199)", "3600"), ("geodistance('0,0',0,1)", "111226.3"),
        ])
    func functions(expression: String, expected: String) {
        _ = harness.line("FT.CREATE i SCHEMA missing NUMERIC")
        _ = harness.line("HSET d other 1")
        let reply = words(["FT.AGGREGATE", "i", "*", "APPLY", expression, "AS", "r"])
        #expect(reply == (":1 r " + expected).split(separator: " ").joined(separator: " "))
    }

    @Test(
        "Reducers",
        arguments: [
            ("STDDEV 1 @n", "3.60555127546"), ("QUANTILE 2 @n 0.5", "8"), ("QUANTILE 2 @n 0", "3"),
            ("QUANTILE 2 @n 1", "10"), ("FIRST_VALUE 4 @g BY @n DESC", "x,y"), ("FIRST_VALUE 3 @n BY @n", "3"),
            ("COUNT_DISTINCTISH 1 @g", "2"), ("RANDOM_SAMPLE 2 @one 2", "1 1"),
        ])
    func reducers(reducer: String, expected: String) {
        _ = harness.line("FT.CREATE i SCHEMA n NUMERIC g TAG one NUMERIC")
        for line in ["a n 10 g x,y", "b n 3 g y", "c n 8 g y"] { _ = harness.line("HSET \(line) one 1") }
        let request = "FT.AGGREGATE i * GROUPBY 0 REDUCE \(reducer) AS r".split(separator: " ").map(String.init)
        #expect(words(request) == ":1 r " + expected)
        let grouping = "FT.AGGREGATE i * APPLY split(@g) AS t GROUPBY 1 @t REDUCE COUNT 0 AS c SORTBY 1 @t"
        #expect(words(grouping.split(separator: " ").map(String.init)) == ":2 t x c 1 t y c 3")
    }

    @Test(
        "HNSW finds the neighbours that FLAT finds, among vectors that are not centred, also if one dimension is wide",
        arguments: ["COSINE", "L2", "IP"], [1, 60])
    func signCodes(metric: String, firstScale: Float) {
        var random = SeededRandom(seed: 1)
        func point() -> [Float] {
            (0..<130).map { (Float(random.below(2000)) / 1000 - 1) * ($0 == 0 ? firstScale : 1) }
        }
        let topics = (0..<20).map { _ in point() }
        func blob() -> [UInt8] {
            zip(topics[random.below(20)], point()).map { 2 + $0 + $1 / 2 }.withUnsafeBytes { Array($0) }
        }
        func bytes(_ line: String) -> [[UInt8]] { line.split(separator: " ").map { Array($0.utf8) } }
        for (name, algorithm) in [("exact", "FLAT"), ("coded", "HNSW")] {
            _ = harness.line(
                "FT.CREATE \(name) SCHEMA v VECTOR \(algorithm) 6 TYPE FLOAT32 DIM 130 DISTANCE_METRIC \(metric)")
        }
        for number in 0..<500 { _ = harness.run(bytes("HSET {\(number % 8)}\(number % 450) v") + [blob()]) }
        for _ in 0..<10 {
            let rest = [Array("*=>[KNN 5 @v $q]".utf8)] + bytes("NOCONTENT DIALECT 2 PARAMS 2 q") + [blob()]
            let exact = harness.run(bytes("FT.SEARCH exact") + rest)
            #expect(exact.starts(with: "*6".utf8) && harness.run(bytes("FT.SEARCH coded") + rest) == exact)
        }
    }
}
