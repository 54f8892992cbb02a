/// The order of a sequence's blocks against a plain array, and the cost of changes in its middle.
import A2Base
import A2TestSupport
import Testing

@testable import A2Keyspace

/// A lookup and its model. Each block is identified by the stamp of its first cell.
private struct Blocks: ~Copyable {
    var lookup = BlockLookup()
    var model: [(id: UInt64, count: Int)] = []
    private var lastID: UInt64 = 0

    deinit {
        var lookup = lookup
        while !lookup.isEmpty { lookup.remove(at: lookup.low).free(in: .heap) }
    }

    mutating func insert(at index: Int, count: Int = 1) {
        lastID += 1
        var head = CellHead()
        head.stamp = lastID
        let block = SequenceBlock(
            first: head, last: head, count: count, content: ByteView("x"), roomBefore: 0, roomAfter: 0, in: .heap)
        lookup.insert(block, at: lookup.low + index)
        model.insert((lastID, count), at: index)
    }

    mutating func remove(at index: Int) {
        lookup.remove(at: lookup.low + index).free(in: .heap)
        model.remove(at: index)
    }

    var matchesModel: Bool {
        guard lookup.high - lookup.low == model.count else { return false }
        var place = 0
        for (slot, block) in zip(lookup.low..., model) {
            guard lookup[slot].first.head.stamp == block.id, lookup.cellCount(before: slot) == place,
                lookup.find(place) == (slot, 0), lookup.find(place + block.count - 1) == (slot, block.count - 1)
            else { return false }
            place += block.count
        }
        return lookup.cellCount == place
    }
}

@Suite struct BlockLookupTests {
    @Test("Blocks keep their order and their places while gaps open, join and close", .longRunning)
    func randomChanges() throws {
        for seed in Search.seeds(count: 6) {
            var random = SeededRandom(seed: seed)
            var blocks = Blocks()
            var index = 0
            for step in 0..<1000 {
                // Many changes are at an end or next to the last one, where the gaps are.
                let count = blocks.model.count
                index = min(
                    [0, count, random.below(count + 1), index, index + 1, max(index - 1, 0)][random.below(6)], count)
                if count == 0 || random.below(10) < (step < 400 ? 7 : 3) {
                    blocks.insert(at: index, count: 1 + random.below(3))
                } else {
                    blocks.remove(at: min(index, count - 1))
                }
                let matches = blocks.matchesModel
                try #require(matches, "seed \(seed), step \(step)")
            }
        }
    }

    #if DEBUG
        private func visits(laneCount: Int, isCapped: Bool, blockCount: Int) -> Int {
            var blocks = Blocks()
            let before = Table.visits
            let length = blockCount / laneCount
            for round in 0..<length * (isCapped ? 2 : 1) {
                for lane in 0..<laneCount {
                    blocks.insert(at: lane * min(round + 1, length) + min(round, length))
                    if round >= length { blocks.remove(at: lane * length) }
                }
            }
            let matches = blocks.matchesModel
            #expect(matches)
            return Table.visits - before
        }

        @Test(
            "A stream with several writers costs in proportion to its blocks, also if it is capped",
            arguments: [2, 3, 9], [false, true])
        func lanes(count: Int, isCapped: Bool) {
            let small = visits(laneCount: count, isCapped: isCapped, blockCount: 1000)
            let large = visits(laneCount: count, isCapped: isCapped, blockCount: 4000)
            // Moving all blocks for each new one would take 16 times as many.
            #expect(large < small * 6, "\(small), then \(large)")
        }
    #endif
}
