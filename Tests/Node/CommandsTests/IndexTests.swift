/// What the transcript of search cannot show: scores, time, rollbacks, slices, users, limits and memory.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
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
        harness.locking.step = 10_000
        let script = """
            redis.call(\(write))
            redis.pcall('FT.CREATE', 'i', 'PREFIX', 1, 'd', 'SCHEMA', 't', 'TEXT', 'WEIGHT', 2, 'u', 'TEXT', 'NOSTEM',
                'g', 'TAG', 'n', 'NUMERIC')
            redis.call('HSET', 'd2', 'g', 'a')
            local found = redis.call('FT.SEARCH', 'i', '@g:{a}', 'NOCONTENT')
            if #found ~= 2 or found[2] ~= 'd2' then return found end
            while true do redis.call('PING') end
            """
        // A script that is handed over has no reply yet.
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

    @Test("A query fails at its timeout")
    func timeout() {
        let reply = harness.run(Transcript.words(of: "FT.SEARCH i * TIMEOUT 50")) { harness.nowMilliseconds += 1 }
        #expect(Transcript.shown(reply) == "-Timeout limit was reached")
    }

    @Test("A user needs every key under the prefixes, and must be able to write them for DD")
    func users() {
        _ = harness("HSET", "d1", "g", "a")
        let readers = [
            "~d*": true, "%R~*": true, "~d1": false, "~d1*": false, "~d\\*": false, "~d?*": false, "%W~d*": false,
        ]
        for (rule, mayRead) in readers.sorted(by: { $0.key < $1.key }) {
            #expect(harness("ACL", "SETUSER", "u", "reset", "on", "nopass", "+@all", rule) == "+OK")
            _ = harness("AUTH", "u", "x")
            for request in ["FT.SEARCH i *", "FT.AGGREGATE i *", "FT.INFO i", "FT.ALIASUPDATE a i"] {
                #expect(harness.line(request).hasPrefix("-NOPERM") != mayRead, "\(rule): \(request)")
            }
            #expect(harness.line("FT._LIST") == (mayRead ? "*1|$1|i" : "*0"))
            if rule == "~d*" { #expect(harness.line("FT.CREATE all SCHEMA g TAG").hasPrefix("-NOPERM")) }
            if rule != "~d*" { #expect(harness.line("FT.DROPINDEX i DD").hasPrefix("-NOPERM")) }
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

    @Test("A feature that a2 lacks gets an error that names it")
    func declined() {
        let requests = [
            "HIGHLIGHT": "FT.SEARCH i a HIGHLIGHT", "DISMAX": "FT.SEARCH i a SCORER DISMAX",
            "DIALECT 3": "FT.SEARCH i a DIALECT 3", "QUANTILE": "FT.AGGREGATE i * GROUPBY 0 REDUCE QUANTILE 2 n 0.5",
            "timefmt": "FT.AGGREGATE i * APPLY timefmt(@n) AS x",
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
                #expect(harness("FT.SEARCH", "i", query, "DIALECT", dialect).hasPrefix("-ERR the query"), "\(piece)")
            }
        }
        for piece in ["(", "!", "-", "1+", "1^", "abs("] {
            let expression = String(repeating: piece, count: 20000)
            #expect(harness("FT.AGGREGATE", "i", "*", "FILTER", expression).hasPrefix("-ERR an expression"))
        }
    }
}
