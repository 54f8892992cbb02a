/// `:keys`: its tree, its decoders, and a bulk change with its undo on a terminal.
import A2Base
import A2Gzip
import A2TestSupport
import Foundation
import Testing

@testable import A2Console

@Suite struct KeyBrowserTests {
    @Test("The tree groups by prefix, and keeps its selection and marks while keys arrive") func tree() {
        var page = KeyPage(pattern: [255])
        let keys = ["", "a:", "a:b:1", "a:b:2", "only:one", "x:y:1", "x:y:2"].map { Array($0.utf8) }
        var names: [String] { page.tree.rows.map { String(decoding: $0.name, as: UTF8.self) } }
        page.tree.replaceKeys(keys)
        #expect(names == ["", "a:", "only:one", "x:y:"])
        page.move(by: 1)
        page.enter()
        #expect(names == ["", "a:", "a:", "a:b:", "only:one", "x:y:"])
        page.move(by: 2)
        page.tree.replaceKeys(keys + [[0, 27]])
        #expect(page.tree.chosenKeys == Array(keys[2...3]))
        page.tree.toggleMarks(0..<1)
        #expect(page.tree.chosenKeys == [[]])
        for width in [1, 20, 80, 200] {
            for height in [1, 2, 3, 24] {
                #expect(page.screen(height: height, ViewStyle(width: width)).count == height)
            }
        }
    }

    @Test("Values are decoded within bounds") func decoding() throws {
        let packed: [UInt8] = [0x82, 0xA1, 0x61, 0x93, 0xFF, 0xD1, 0xFE, 0x0C, 0xC3, 0x07, 0xCA, 0x3F, 0xC0, 0, 0]
        let zipped = try #require(Gzip.compressed(packed))
        #expect(DecodedValue(zipped, bytesMax: 100).line == #"(gzip) (MessagePack) {"a":[-1,-500,true],"7":1.5}"#)
        #expect(DecodedValue(Array(#"{"a":1}"#.utf8), bytesMax: 100).lines(width: 80) == ["{", #"  "a": 1"#, "}"])
        let bomb = DecodedValue(try #require(Gzip.compressed(Array(repeating: 0, count: 1 << 20))), bytesMax: 100)
        #expect(bomb.bytes.count == 100 && bomb.encodings == ["gzip (its start)"])
        let hostile: [[UInt8]] = [
            [0xDD, 255, 255, 255, 255], Array(repeating: 0x91, count: 100_000), packed + [0], [0x1F, 0x8B, 1, 2],
        ]
        for bytes in hostile + packed.indices.map({ Array(packed[..<$0]) }) {
            #expect(DecodedValue(bytes, bytesMax: 100).encodings.isEmpty)
        }
    }

    @Test("A bulk delete asks first, and its undo command restores every type", .blocking, arguments: [true, false])
    func undo(isRedis: Bool) throws {
        let server = try ServerProcess.start(isRedis ? .redis : .a2)
        let client = try server.connect()
        func call(_ line: String) throws -> Reply { try client.call(bytes: request(line)) }
        let numbers = (0..<450).map { "\($0)" }.joined(separator: " ")
        let writes = [
            "SELECT 2", "SET kept v", "SET k:\u{1B}\n\"' | EX 5000", "SETRANGE k:long 300000 x",
            "RPUSH k:list > #" + numbers,
            "ZADD k:zset " + numbers, "HSET k:hash f v", "SADD k:set m", "XADD k:stream 1-1 f v",
        ]
        for line in writes + (isRedis ? [] : ["HEXPIRE k:hash 5000 FIELDS 1 f"]) {
            if case .error = try call(line) { Issue.record("\(line) failed") }
        }
        let reads = [
            "GET k:\u{1B}\n\"'", "GET k:long", "LRANGE k:list 0 -1", "ZRANGE k:zset 0 -1 WITHSCORES", "HGETALL k:hash",
            "SMEMBERS k:set", "XRANGE k:stream - +", "HPEXPIRETIME k:hash FIELDS 1 f",
        ]
        let before = try reads.map(call)
        let directory = try TemporaryDirectory()
        let prelude = "cd '\(directory.path)' && '\(try TestEnvironment.a2Binary())'"
        let terminal = try PseudoTerminal(
            "/bin/sh", ["-c", "\(prelude) console -p \(server.port) -n 2 -c ':keys k:* --timeout 60s'"], columns: 100,
            environment: ["TERM": "xterm"])
        for (answer, left) in [("no", Int64(8)), ("yes", 1)] {
            try terminal.wait(for: "7 keys", seconds: 120)
            try terminal.type("d")
            try terminal.wait(for: "Delete 7 keys? (yes/no)", seconds: 120)
            try terminal.type(answer + "\r")
            try terminal.wait(for: "Press Enter", seconds: 120)
            #expect(try call("DBSIZE") == .integer(left))
            try terminal.type("\r")
        }
        try terminal.wait(for: "no key matches", seconds: 120)
        try terminal.type("q")
        let undo = try #require(terminal.output.firstMatch(of: /To undo: a2( .*\.txt)/)).1
        let result = try ChildProcess.run("/bin/sh", ["-c", prelude + undo])
        let isRestored = try reads.map(call) == before
        #expect(isRestored, "\(result.output)")
        #expect(try call("PERSIST k:\u{1B}\n\"'") == .integer(1))
    }
}
