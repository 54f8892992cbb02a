/// KEYS, SCAN, RANDOMKEY, DBSIZE and the flushes, also while keys come and go between their slices.
import A2Base
import A2TestSupport
import Testing

@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct WalkCommandsTests {
    let redis = NodeHarness()

    private func fill(_ count: Int, prefix: String = "k") {
        for number in 0..<count { _ = redis("SET", "\(prefix)\(number)", "v") }
    }

    /// One SCAN: the next cursor and the names.
    private func scan(_ words: [String], meanwhile: () -> Void = {}) -> (cursor: String, names: [String]) {
        let reply = redis.run((["SCAN"] + words).map { Array($0.utf8) }, meanwhile: meanwhile)
        let lines = String(decoding: reply, as: UTF8.self).split(separator: "\r\n", omittingEmptySubsequences: false)
        guard lines.count > 3 else { return (String(decoding: reply, as: UTF8.self), []) }
        return (String(lines[2]), NodeHarness.names(reply, skipping: 4).filter { !$0.isEmpty })
    }

    private func scanAll(_ options: String..., between: () -> Void = {}) -> [String] {
        var names: [String] = []
        var cursor = "0"
        var calls = 0
        repeat {
            let step = scan([cursor] + options)
            names += step.names
            cursor = step.cursor
            calls += 1
            between()
            #expect(UInt64(cursor).map { $0 < 1 << 53 } ?? false, "cursor \(cursor)")
        } while cursor != "0" && calls < 20_000
        #expect(cursor == "0", "no end after \(calls) calls")
        return names
    }

    @Test func keysByPattern() {
        #expect(redis("KEYS", "*") == "*0")
        fill(300)
        #expect(redis.names("KEYS", "*").filter { !$0.isEmpty }.count == 300)
        #expect(Set(redis.names("KEYS", "k1?").filter { !$0.isEmpty }) == Set((10..<20).map { "k\($0)" }))
        #expect(redis("KEYS", "K1") == "*0")
        #expect(redis("DBSIZE") == ":300")
        redis.database = 1
        #expect(redis("KEYS", "*") == "*0")
        #expect(redis("DBSIZE") == ":0")
    }

    @Test func whatHasExpiredIsNotShown() {
        fill(20)
        for number in 0..<10 { #expect(redis("PEXPIRE", "k\(number)", "100") == ":1") }
        redis.nowMilliseconds += 100
        #expect(redis.names("KEYS", "*").filter { !$0.isEmpty }.count == 10)
        #expect(scanAll().count == 10)
        for _ in 0..<50 { #expect(Int(redis("RANDOMKEY").dropFirst(4)).map { $0 >= 10 } ?? true) }
        for number in 10..<20 { #expect(redis("PEXPIRE", "k\(number)", "100") == ":1") }
        redis.nowMilliseconds += 100
        #expect(redis("RANDOMKEY") == "$-1")
    }

    @Test func scanOptions() {
        fill(100)
        #expect(scanAll().count == 100)
        #expect(scanAll("COUNT", "1").count == 100)
        #expect(scan(["0", "COUNT", "1000000000000000000"]).names.count == 100)
        #expect(scanAll("MATCH", "k1*").count == 11)
        #expect(scanAll("TYPE", "STRING", "match", "k1*").count == 11)
        #expect(scanAll("TYPE", "set").isEmpty)
        #expect(scanAll("TYPE", "nonsense").isEmpty)
        for cursor in ["abc", "1x", " 0", "18446744073709551616", "-"] {
            #expect(redis("SCAN", cursor) == "-ERR invalid cursor")
        }
        for options in [["COUNT"], ["COUNT", "0"], ["COUNT", "-1"], ["MATCH"], ["TYPE"], ["foo", "bar"]] {
            #expect(scan(["0"] + options).cursor == "-ERR syntax error\r\n")
        }
        #expect(redis("SCAN", "0", "COUNT", "x") == "-ERR value is not an integer or out of range")
        #expect(redis("SCAN", "18446744073709551615") == "*2 $1 0 *0")
    }

    @Test("COUNT is about how much a call returns")
    func scanCount() {
        fill(5000)
        var cursor = "0"
        repeat {
            let step = scan([cursor, "COUNT", "100"])
            if step.cursor != "0" { #expect(step.names.count >= 100 && step.names.count < 200) }
            cursor = step.cursor
        } while cursor != "0"
    }

    /// All keys are in one slot, so that one table grows through its sizes, including those that are not a power of
    /// two.
    @Test("Each key is returned once, whatever the size of the table and the count")
    func scanReturnsEachKeyOnce() {
        var filled = 0
        for size in [1, 5, 6, 11, 30, 100, 340, 360, 450, 600, 800, 1100, 2000, 3000] {
            while filled < size {
                _ = redis("SET", "{t}\(filled)", "v")
                filled += 1
            }
            let all = (0..<size).map { "{t}\($0)" }.sorted()
            let some = all.filter { $0.hasPrefix("{t}1") }
            for count in ["1", "2", "10", "77", "1000"] {
                #expect(scanAll("COUNT", count).sorted() == all, "\(size) keys, COUNT \(count)")
                let typed = scanAll("TYPE", "string", "COUNT", count, "MATCH", "{t}1*")
                #expect(typed.sorted() == some, "\(size) keys, COUNT \(count)")
            }
        }
    }

    /// These numbers of keys give tables of 96 or 192 buckets, which are not powers of two.
    @Test("A cursor always moves on", arguments: [400, 450, 800, 1000])
    func scanMakesProgress(_ count: Int) {
        fill(count, prefix: "{t}")
        var calls = 0
        #expect(scanAll("COUNT", "1") { calls += 1 }.count == count)
        #expect(calls <= 200 + 256)
    }

    /// All keys in one slot, so that its tables grow large and the cursor stays in one partition.
    @Test(
        "Keys that are there all the time are returned once while others come and go", .longRunning, arguments: 1...12)
    func scanWhileResizing(_ seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        let lasting = [3, 50, 700][seed % 3]
        let tag = seed % 2 == 0 ? "{t}" : ""
        for number in 0..<lasting { _ = redis("SET", "\(tag)stay\(number)", "v") }
        var passing: [String] = []
        var next = 0
        let seen = scanAll("COUNT", ["1", "3", "20", "200"][seed / 3 % 4]) {
            if random.below(3) > 0 { return }
            if random.below(2) == 0 {
                for _ in 0..<random.below(600) {
                    passing.append("\(tag)go\(next)")
                    next += 1
                    _ = redis("SET", passing[passing.count - 1], "v")
                }
            } else {
                while passing.count > random.below(300) { _ = redis("DEL", passing.removeLast()) }
            }
        }
        let missing = Set((0..<lasting).map { "\(tag)stay\($0)" }).subtracting(seen)
        #expect(missing.isEmpty, "seed \(seed): \(missing.sorted().prefix(5))")
        #expect(Set(seen).count == seen.count, "seed \(seed)")
    }

    @Test("A walk in slices minds what others do in between")
    func sliced() {
        fill(1000)
        redis.walkBucketsMax = 1
        var count = 0
        let reply = redis.run([Array("KEYS".utf8), Array("k*".utf8)]) {
            count += 1
            _ = redis("SET", "other\(count)", "v")
        }
        #expect(count > 256)
        #expect(Set(NodeHarness.names(reply, skipping: 1)).isSuperset(of: (0..<1000).map { "k\($0)" }))
    }

    @Test("Every key has about the same chance", .longRunning)
    func randomKeys() {
        #expect(redis("RANDOMKEY") == "$-1")
        fill(20)
        for number in 0..<80 { _ = redis("SET", "{t}\(number)", "v") }
        var counts: [String: Int] = [:]
        for _ in 0..<20_000 { counts[redis("RANDOMKEY"), default: 0] += 1 }
        #expect(counts.count == 100)
        let tagged = counts.filter { $0.key.contains("{t}") }.map(\.value).reduce(0, +)
        #expect(tagged > 14_500 && tagged < 17_500, "\(tagged) of 20000")
    }

    @Test func flushing() {
        for database in 0..<3 {
            redis.database = database
            fill(50)
        }
        #expect(redis("FLUSHDB", "foo") == "-ERR syntax error")
        #expect(redis("FLUSHALL", "SYNC", "ASYNC") == "-ERR syntax error")
        let before = redis.framesWritten
        #expect(redis("FLUSHDB", "async") == "+OK")
        #expect(redis.framesWritten - before <= 50)
        #expect(redis("DBSIZE") == ":0")
        redis.database = 0
        #expect(redis("DBSIZE") == ":50")
        #expect(redis("FLUSHALL") == "+OK")
        for database in 0..<3 {
            redis.database = database
            #expect(redis("DBSIZE") == ":0")
        }
        fill(10)
        #expect(redis("DBSIZE") == ":10")
    }

    @Test("SWAPDB is refused with the reason, and changes nothing")
    func swapping() {
        fill(3)
        #expect(redis("SWAPDB", "0", "1").hasPrefix("-ERR SWAPDB is not supported: other nodes write"))
        #expect(redis("SWAPDB", "0") == "-ERR wrong number of arguments for 'swapdb' command")
        #expect(redis("DBSIZE") == ":3")
    }

    @Test func flushingFailsWatches() {
        for isWatchedKeyThere in [true, false] {
            fill(3)
            #expect(redis("WATCH", isWatchedKeyThere ? "k1" : "nope") == "+OK")
            #expect(redis("FLUSHALL") == "+OK")
            #expect(redis("MULTI") == "+OK")
            #expect(redis("DBSIZE") == "+QUEUED")
            #expect(redis("EXEC") == (isWatchedKeyThere ? "*-1" : "*1 :0"))
        }
    }

    @Test func insideTransaction() {
        fill(5)
        #expect(redis("MULTI") == "+OK")
        for words in [
            ["SET", "k7", "v"], ["DBSIZE"], ["FLUSHDB"], ["SET", "k1", "w"], ["KEYS", "*"], ["SCAN", "0"],
        ] {
            #expect(redis.run(words.map { Array($0.utf8) }) == Array("+QUEUED\r\n".utf8))
        }
        #expect(redis("EXEC") == "*6 +OK :6 +OK +OK *1 $2 k1 *2 $1 0 *1 $2 k1")
        #expect(redis("GET", "k1") == "$1 w")
        #expect(redis("GET", "k2") == "$-1")
    }
}
