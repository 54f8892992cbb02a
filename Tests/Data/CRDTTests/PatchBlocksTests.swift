/// A list of patches in blocks behaves as one array does.
import A2Base
import Testing

@testable import A2CRDT

@Suite struct PatchBlocksTests {
    @Test("Inserts, changes and removals give what they give in an array", arguments: 0..<4)
    func likeArray(seed: Int) throws {
        var random = SeededRandom(seed: UInt64(seed))
        var blocks = PatchBlocks()
        var array: [Patch] = []
        for step in 1...1500 {
            // As with a delayed peer, most stamps are near the end.
            let tick = random.below(8) == 0 ? random.below(step) : max(step - random.below(300), 0)
            let stamp = Stamp(tick: UInt64(tick * 2000 + step), replica: Replica(node: 1))
            let position = blocks.position(from: stamp)
            try #require(position == array.firstIndex { $0.stamp >= stamp } ?? array.count, "seed \(seed), \(step)")
            let patch = Patch(stamp: stamp, target: .zero, operations: [])
            blocks.insert(patch, at: position)
            array.insert(patch, at: position)
            let changed = random.below(array.count)
            blocks[changed].target = stamp
            array[changed].target = stamp
            guard step % 250 == 0 else { continue }
            let bound = array[random.below(array.count)].stamp
            let removesLater = random.below(2) == 0
            blocks.removeAll { ($0.stamp > bound) == removesLater }
            array.removeAll { ($0.stamp > bound) == removesLater }
            try #require(Array(blocks) == array && blocks == PatchBlocks(array), "seed \(seed), step \(step)")
            #expect(blocks.isEmpty == array.isEmpty)
        }
    }

    @Test("An early insert leaves the latest patches where they are") func earlyInsert() {
        func patch(_ tick: UInt64) -> Patch {
            Patch(stamp: Stamp(tick: tick, replica: Replica(node: 1)), target: .zero, operations: [])
        }
        var blocks = PatchBlocks((2..<10_000).map(patch))
        let latest = blocks.latest
        blocks.insert(patch(1), at: 0)
        #expect(blocks.latest == latest && latest.count <= 128 && blocks.count == 9999)
    }
}
