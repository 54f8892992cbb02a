/// The string, counter and bitmap commands: the behaviour that a transcript cannot show.
import A2Base
import A2Commands
import A2NodeState
import Testing

@Suite struct StringCommandsTests {
    @Test("A million elements are estimated well") func estimates() {
        #expect(NodeHarness().line("PFSELFTEST") == "+OK")
    }

    @Test func timeOfLastWrite() {
        let node = NodeHarness()
        let start = node.nowMilliseconds
        #expect(node.line("A2.GETMTIME k") == node.line("GET k"))
        for (command, value, elapsed) in [("SET k 1", "1", Int64(0)), ("INCR k", "2", 5000)] {
            node.nowMilliseconds = start + elapsed
            _ = node.line(command)
            node.nowMilliseconds += 1000
            let reply = node.run([Array("A2.GETMTIME".utf8), Array("k".utf8)])
            #expect(String(decoding: reply, as: UTF8.self) == "*2\r\n$1\r\n\(value)\r\n:\(start + elapsed)\r\n")
        }
        _ = node.line("HSET h f v")
        #expect(node.line("A2.GETMTIME h").hasPrefix("-WRONGTYPE"))
    }

    @Test func lcsBoundsItsMemory() {
        let node = NodeHarness()
        let long = [UInt8](repeating: 0x61, count: 13_000)
        #expect(node.run([Array("SET".utf8), [0x61], long]) == Array("+OK\r\n".utf8))
        let expected = "-ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
        #expect(node.line("LCS a a") == expected)
        #expect(node.line("LCS a a LEN") == expected)
        #expect(node.line("LCS a none LEN") == ":0")
    }

    @Test func deadlinesFollowTheOptions() {
        let node = NodeHarness()
        let start = node.nowMilliseconds
        func isAlive(_ command: String, then others: [String] = [], after milliseconds: Int64) -> Bool {
            node.nowMilliseconds = start
            _ = node.line("GETDEL k")
            _ = node.line(command)
            for other in others { _ = node.line(other) }
            node.nowMilliseconds = start + milliseconds
            return node.line("STRLEN k") != ":0"
        }
        #expect(isAlive("SET k v EX 2", after: 1999))
        #expect(!isAlive("SET k v EX 2", after: 2000))
        #expect(isAlive("PSETEX k 20 v", after: 19))
        #expect(!isAlive("PSETEX k 20 v", after: 20))
        #expect(!isAlive("SET k v EXAT \(start / 1000 + 3)", after: 3000))
        #expect(isAlive("SET k v PXAT \(start + 3)", after: 2))
        #expect(isAlive("SET k v EX 2", then: ["SET k w"], after: 5000))
        #expect(!isAlive("SET k v EX 2", then: ["SET k w KEEPTTL"], after: 5000))
        #expect(isAlive("SET k v EX 2", then: ["GETSET k w"], after: 5000))
        #expect(isAlive("SET k v EX 2", then: ["MSET k w"], after: 5000))
        #expect(isAlive("SET k v EX 2", then: ["GETEX k PERSIST"], after: 5000))
        #expect(isAlive("SET k v EX 2", then: ["GETEX k EX 6"], after: 5000))
        #expect(!isAlive("SET k v EX 2", then: ["GETEX k"], after: 5000))
        let patches = ["APPEND k 1", "SETRANGE k 3 x", "SETBIT k 99 1", "BITFIELD k SET u8 0 1 SET u8 99 1"]
        for patch in patches { #expect(!isAlive("SET k 5 EX 2", then: [patch], after: 5000), "\(patch)") }
        for sum in ["INCR k", "DECRBY k 7", "INCRBYFLOAT k 0.5"] {
            #expect(!isAlive("SET k 5 EX 2", then: [sum], after: 5000), "\(sum)")
        }
    }

    @Test(arguments: ["INCR k", "INCRBYFLOAT k 1", "APPEND k 1", "SETRANGE k 0 1", "BITFIELD k SET u8 0 49"])
    func aValueSetIntoThePastIsNoneForWhatFollows(command: String) {
        for isTransaction in [false, true] {
            let node = NodeHarness()
            if isTransaction { _ = node.line("MULTI") }
            _ = node.line("SET k 5 PXAT 1000")
            _ = node.line(command)
            if isTransaction { _ = node.line("EXEC") }
            #expect(node.line("GET k") == "$1|1", "in a transaction: \(isTransaction)")
        }
    }

    @Test func otherTypesAreRefusedAndLeftAlone() {
        let node = NodeHarness()
        _ = node.line("SADD k x")
        let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value"
        let refused = [
            "GET k", "GETSET k v", "GETDEL k", "GETEX k EX foo", "SET k v GET", "SET k v NX GET", "STRLEN k",
            "APPEND k v", "GETRANGE k 0 1", "SETRANGE k 0 x", "SETRANGE k 0 ''", "INCR k", "DECRBY k 1",
            "INCRBYFLOAT k x", "SETBIT k 1 1", "GETBIT k 1", "BITCOUNT k", "BITCOUNT k 0 1", "BITPOS k 1 0",
            "BITOP NOT d k", "BITFIELD k GET u8 0", "BITFIELD k SET u8 0 1", "BITFIELD_RO k GET u8 0",
        ]
        for command in refused { #expect(node.line(command) == wrong, "\(command)") }
        #expect(node.line("LCS k k WHAT") == "-ERR The specified keys must contain string values")
        #expect(node.line("INCRBY k x") == "-ERR value is not an integer or out of range")
        #expect(node.line("SETNX k v") == ":0")
        #expect(node.line("MSETNX k v other v") == ":0")
        #expect(node.line("MGET k other") == "*2|$-1|$-1")
        #expect(node.line("STRLEN k") == wrong)
        #expect(node.line("SET k v") == "+OK")
        #expect(node.line("GET k") == "$1|v")
    }

    @Test func largeValuesAreSentWholeWhateverBecomesOfTheKey() {
        let node = NodeHarness()
        let large = (0..<40_000).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
        let header = Array("$40000\r\n".utf8)
        #expect(node.run([Array("SET".utf8), [0x6B], large]) == Array("+OK\r\n".utf8))
        #expect(node.run([Array("GET".utf8), [0x6B]]) == header + large + [0x0D, 0x0A])
        #expect(node.run([Array("SET".utf8), [0x6B], [0x31], Array("GET".utf8)]) == header + large + [0x0D, 0x0A])
        #expect(node.run([Array("SET".utf8), [0x6B], large]) == Array("+OK\r\n".utf8))
        #expect(node.run([Array("GETDEL".utf8), [0x6B]]) == header + large + [0x0D, 0x0A])
        #expect(node.line("GET k") == "$-1")
    }
}
