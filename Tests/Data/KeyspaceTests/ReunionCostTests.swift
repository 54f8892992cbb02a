/// The work of a partition follows the writes, however many of them have yet to settle.
#if DEBUG
    import A2Base
    import A2CRDT
    import A2TestSupport
    import Testing

    @testable import A2Keyspace

    @Suite(.longRunning) struct ReunionCostTests {
        enum Writes: CaseIterable { case appends, overwrites, mixed }

        private let name = Array("k".utf8)

        /// Reads what the command reads, and writes without a draft, as a command outside a transaction does.
        private func write(_ writes: Writes, on node: FleetNode, at milliseconds: Int, _ random: inout SeededRandom) {
            let bytes = (0...random.below(10)).map { _ in UInt8(random.below(256)) }
            let appends = writes == .appends || writes == .mixed && random.below(900) == 0
            let setsBit = random.below(2) == 0
            let offset = random.below(64_000)
            node.write(PartitionBench.start + Int64(milliseconds)) { bench in
                bench.context.pointee.drafts = false
                bench.with(name) { key in
                    let length = (appends ? key.lengthUnderLateAppends : nil) ?? key.bytes(of: key.peek())?.count ?? 0
                    if appends {
                        let newLength = bytes.withView { key.append($0) }
                        #expect(newLength == length + bytes.count)
                    } else if setsBit {
                        key.setBit(at: offset, to: bytes[0] < 128)
                    } else {
                        _ = bytes.withView { key.overwrite(at: offset / 8, $0) }
                    }
                }
            }
        }

        @Test(
            "Local writes between a peer's earlier patches do not apply all patches again", arguments: Writes.allCases)
        func latePatches(writes: Writes) throws {
            let nodes = pair()
            var random = SeededRandom(seed: 1)
            let count = 2000
            for time in 0..<count { for node in nodes { write(writes, on: node, at: time, &random) } }
            let before = Table.visits
            var checkVisits = 0
            for index in 0..<count {
                for peer in nodes[1...] {
                    try #require(nodes[0].receive(peer.sent[index], PartitionBench.start + 5000) == .applied)
                }
                if writes != .mixed || index.isMultiple(of: 50) { write(writes, on: nodes[0], at: 5000, &random) }
                guard index.isMultiple(of: 200) else { continue }
                checkVisits -= Table.visits
                nodes[0].bench.with(name) { key in
                    let whole = key.state.cell.visible ?? []
                    let length = key.lengthUnderLateAppends ?? whole.count
                    let isShown = key.bytes(of: key.peek())?.array == whole
                    #expect(length == whole.count && isShown, "after \(index) frames")
                }
                checkVisits += Table.visits
            }
            let visits = Table.visits - before - checkVisits
            #expect(writes == .mixed || visits < 200 * count)
        }

        @Test("A long queue gives only cells that are due, a slice at a time")
        func slices() {
            func stamp(_ tick: Int) -> Stamp { Stamp(tick: UInt64(tick), replica: Replica(node: 1)) }
            var queue = WaitingKeys()
            for number in 1...2000 {
                Array("\(number)".utf8).withView {
                    queue.insert(DatabaseKey(CellPlace(database: 0, key: $0)), due: stamp(number))
                }
            }
            for (tick, count, passedTick) in [(10, 10, 10), (100, 64, 10), (100, 26, 100)] {
                let keys = queue.takeSlice(at: stamp(tick))
                #expect(keys.count == count && queue.cut == stamp(passedTick))
            }
            while !queue.takeSlice(at: stamp(2000)).isEmpty {}
            #expect(queue.isEmpty && queue.footprintBytes == 0)
        }
    }
#endif
