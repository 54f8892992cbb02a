/// LSET against concurrent writes of the same element.
import A2Keyspace
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct ListSetConflictTests {
    private static func story(_ name: String, _ steps: String, _ list: String) -> Story {
        Story(name, steps: "0 RPUSH k a b; start; " + steps, question: "LRANGE k 0 -1", answer: list)
    }

    static let stories = [
        story("a later pop wins", "1 LSET k 0 x; 0 LPOP k", "b"),
        story("an earlier pop wins", "0 LPOP k; 1 LSET k 0 x", "b"),
        story("LREM and LTRIM win", "0 RPUSH k c; 0 LREM k 1 a; 0 LTRIM k 1 1; 1 LSET k 0 x; 1 LSET k 1 y", "c"),
        story("DEL wins", "0 DEL k; 1 LSET k 0 x", ""),
        story("a new list has none of it", "0 DEL k; 0 RPUSH k c; 1 LSET k 0 x", "c"),
        story("the later of two LSETs wins", "0 LSET k 0 x; 1 LSET k 0 y; 0 LSET k 1 z", "y z"),
        story("a pop that saw one LSET wins over the next", "1 LSET k 0 x; sync; 0 LPOP k; 1 LSET k 0 y", "b"),
        story("a pop wins over an LSET of a settled LSET", "1 LSET k 0 x; settle; 0 LPOP k; 1 LSET k 0 y", "b"),
        story("in a MULTI", "0 LPOP k; 1 MULTI; 1 LSET k 0 x; 1 LSET k 0 y; 1 LSET k 1 z; 1 EXEC", "z"),
        story("a MULTI changes its own push", "0 DEL k; 1 MULTI; 1 RPUSH k c; 1 LSET k 2 x; 1 EXEC", "x"),
        story("a MULTI pops what it changed", "1 MULTI; 1 LSET k 0 x; 1 LPOP k; 1 EXEC; 0 LSET k 0 y", "b"),
        story("in a script", "0 LPOP k; 1 EVAL redis.call('LSET',KEYS[1],0,'x') 1 k", "b"),
        story("an LSET waits for its push", "0 RPUSH k c; 0>1; 1 LSET k 2 x; 1>2", "a b x"),
        story("a DEL that saw the LSET but not its push", "0 RPUSH k c; 0>1; 1 LSET k 2 x; 1>2; 2 DEL k", "c"),
    ]

    @Test("All members show the same list", arguments: stories, TimedConflictTests.sizes)
    func conflict(story: Story, members: Int) { story.check(members: members) }

    @Test("An LSET ahead of its push is no element")
    func aheadOfPush() {
        var regions = Regions(3)
        for step in ["0 RPUSH k a", "0>1", "1 LSET k 0 x", "1>2"] { regions.play(step) }
        #expect(regions.run(2, "EXISTS k") == .integer(0))
    }

    @Test("Repeated LSETs take no more memory while nothing settles")
    func repeated() {
        var regions = Regions(2)
        regions.run(0, "RPUSH k a")
        let bytes = (0..<2).map { _ in
            for _ in 0..<20 { regions.run(0, "LSET k 0 x") }
            regions.synchronize()
            return regions.simulation.nodes.map { $0.partition(Regions.partition).pointee.usedBytes }
        }
        #expect(bytes[0] == bytes[1])
    }
}
