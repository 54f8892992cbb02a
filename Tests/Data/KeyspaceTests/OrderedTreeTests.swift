/// The order of lists and sorted sets, against a sorted array.
import A2Base
import A2CRDT
import A2TestSupport
import Testing

@testable import A2Keyspace

@Suite struct OrderedTreeTests {
    /// Entries with names and nothing else.
    private final class Names {
        private var arena = Arena(pages: .heap)

        func entry(_ name: [UInt8]) -> Entry {
            name.withView { name in
                let entry = Entry(
                    address: arena.allocate(Entry.bytesNeeded(key: name.count, value: 0, deadline: false)))
                entry.initialize(kind: .bytes, key: name, valueLength: 0, deadline: nil, stamp: .zero, access: 0)
                return entry
            }
        }
    }

    @Test("Falling ranks after a full leaf do not take a leaf each")
    func falling() {
        let names = Names()
        var tree = OrderedTree()
        for rank in Array(0..<64) + (64..<1000).reversed() {
            tree.insert(OrderedItem(rank: UInt64(rank), entry: names.entry([])))
        }
        let bytes = tree.footprintBytes
        #expect(bytes < 40_000)
    }

    @Test("A tree is a sorted array that counts", .longRunning, arguments: [1, 5, 60, 700, 9000])
    func sorted(countMax: Int) {
        for seed in 0..<6 as Range<UInt64> {
            var random = SeededRandom(seed: seed &* 1000 + UInt64(countMax))
            let names = Names()
            var tree = OrderedTree()
            var expected: [OrderedItem] = []
            // The tree grows and shrinks alternately. Some seeds use its ends, as a queue does, and others use any
            // position.
            for step in 0..<countMax * 4 {
                let isGrowing = step / countMax % 2 == 0
                if expected.isEmpty || random.below(100) < (isGrowing ? 80 : 25) {
                    let rank = seed % 3 == 0 ? UInt64(step) : UInt64(random.below(countMax / 2 + 1))
                    let item = OrderedItem(rank: rank, entry: names.entry(Array("\(step)".utf8)))
                    tree.insert(item)
                    expected.insert(item, at: expected.partition { $0 < item })
                } else {
                    let index = seed % 3 == 1 ? 0 : random.below(expected.count)
                    let wasThere = tree.remove(expected.remove(at: index))
                    #expect(wasThere, "seed \(seed)")
                }
                if step % (countMax / 8 + 1) == 0 {
                    check(tree, expected: expected, random: &random, moment: "seed \(seed), step \(step)")
                }
            }
            while let item = expected.popLast() { _ = tree.remove(item) }
            let rest = (tree.count, tree.footprintBytes)
            #expect(rest == (0, 0), "seed \(seed)")
        }
    }

    private func check(
        _ tree: borrowing OrderedTree, expected: [OrderedItem], random: inout SeededRandom, moment: Comment
    ) {
        let count = tree.count
        #expect(count == expected.count, moment)
        let start = random.below(expected.count + 1)
        let places = start..<start + random.below(expected.count - start + 1)
        for reversed in [false, true] {
            var found: [Entry] = []
            tree.visit(places, reversed: reversed) {
                found.append($0.entry)
                return true
            }
            let wanted = reversed ? expected[places].reversed() : Array(expected[places])
            #expect(found.map(\.address) == wanted.map(\.entry.address), moment)
        }
        guard start < expected.count else { return }
        let item = expected[start]
        let found = tree[start]
        let before = tree.countBefore { $0 < item }
        #expect(found.entry.address == item.entry.address && before == start, moment)
    }
}

extension [OrderedItem] {
    /// The index of the first element for which `isBefore` is false, or `count` if there is none.
    fileprivate func partition(_ isBefore: (OrderedItem) -> Bool) -> Int { firstIndex { !isBefore($0) } ?? count }
}

@Suite struct ListNameTests {
    @Test("A new name sorts between its neighbours, whichever replica wrote them")
    func between() {
        for seed in 0..<40 as Range<UInt64> {
            var random = SeededRandom(seed: seed)
            var names: [[UInt8]] = []
            var name = ByteBuffer()
            for step in 0..<400 {
                // Two writers whose clocks differ; one frame names several elements.
                let stamp = Stamp(
                    tick: UInt64(step / 5 + 1) << Stamp.counterBits,
                    replica: Replica(node: UInt8(step % 2 + 1)))
                let place = seed % 2 == 0 ? random.below(names.count + 1) : names.count / 2
                let left = place > 0 ? names[place - 1] : nil
                let right = place < names.count ? names[place] : nil
                write(&name, left: left, right: right, stamp: stamp, number: UInt64(step % 5) * 100)
                names.insert(name.array, at: place)
            }
            let sorted = names.sorted { $0.lexicographicallyPrecedes($1) }
            #expect(names == sorted, "seed \(seed)")
            #expect(Set(names).count == names.count, "seed \(seed)")
        }
    }

    private func write(
        _ name: inout ByteBuffer, left: [UInt8]?, right: [UInt8]?, stamp: Stamp, number: UInt64
    ) {
        (left ?? []).withView { first in
            (right ?? []).withView { second in
                ListName.write(
                    to: &name, left: left == nil ? nil : first, right: right == nil ? nil : second, stamp,
                    number: number)
            }
        }
    }
}
