/// The conflicts that need control of the clock, which the rows of `Conflict` do not have.
import A2Base
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct TimedConflictTests {
    static let sizes = [2, 3]

    /// Expects every node to show `expected` once all frames have arrived, and again after the merge metadata has
    /// settled.
    func expect(_ regions: Regions, key: String = "k", _ expected: String, line: Int = #line) {
        var regions = regions
        let location = SourceLocation(fileID: #fileID, filePath: #filePath, line: line, column: 1)
        regions.synchronize()
        #expect(regions.shown(key) == [expected], sourceLocation: location)
        regions.settle()
        #expect(regions.shown(key) == [expected], "after settling", sourceLocation: location)
    }

    func regions(_ size: Int, _ setup: String...) -> Regions {
        var regions = Regions(size)
        for command in setup { regions.run(0, command) }
        regions.synchronize()
        return regions
    }

    @Test("At the same instant the lower node id wins", arguments: sizes)
    func tie(size: Int) {
        var regions = regions(size)
        regions.run(1, "SET k b")
        regions.run(0, "SET k a", later: 0)
        regions.run(1, "ZADD l 2.1 x")
        regions.run(0, "ZADD l 1.1 x", later: 0)
        regions.synchronize()
        for node in 0..<size { #expect(text(regions.run(node, "ZSCORE l x")) == "'1.1'") }
        expect(regions, "'a'")
    }

    @Test(
        "U6: of two types under one key the later is visible, and the next write removes the other",
        arguments: sizes)
    func u6(size: Int) {
        var regions = regions(size)
        regions.run(0, "SET k v")
        regions.run(1, "SADD k x")
        regions.run(0, "SADD l x")
        regions.run(1, "SET l v")
        expect(regions, "set {x}")
        expect(regions, key: "l", "'v'")
        regions.run(0, "SREM k x")
        regions.run(0, "PEXPIRE l 1")
        regions.run(0, "PING", later: 10)
        expect(regions, "nothing")
        expect(regions, key: "l", "nothing")
    }

    @Test("U10: expired here ‖ a longer EXPIRE there before that: the key lives", arguments: sizes)
    func u10(size: Int) {
        var regions = regions(size, "SET k v PX 20")
        regions.run(1, "PEXPIRE k 1000000")
        let deadline = regions.now + 1_000_000
        #expect(regions.run(0, "GET k", later: 100) == .null)
        expect(regions, "'v' until \(deadline)")
    }

    @Test("An EXPIRE that outlives a DEL does not reach the next key", arguments: sizes)
    func leftoverDeadline(size: Int) {
        var regions = regions(size, "SET k v")
        regions.run(0, "PEXPIRE k 50")
        regions.run(1, "DEL k")
        regions.synchronize()
        regions.run(1, "INCR k")
        regions.run(0, "PING", later: 100)
        expect(regions, "'1'")
    }

    @Test("E2: of an expired hash only what was written later comes back", arguments: sizes)
    func e2(size: Int) {
        var regions = regions(size, "HSET k a 1")
        regions.run(0, "PEXPIRE k 100")
        regions.run(1, "HSET k b 2", later: 200)
        expect(regions, "hash {b 2}")
    }
}
