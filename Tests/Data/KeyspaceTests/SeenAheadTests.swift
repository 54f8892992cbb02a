/// Removes right after a state transfer: the state has shown writes whose frames are still on their way, and these must not
/// bring back what was removed.
import A2Base
import A2CRDT
import Testing

@testable import A2Keyspace

private let start = PartitionBench.start

/// How a client gets rid of what it sees.
private enum Removal: CaseIterable {
    case delete, replaceAndDelete, flush, evict, deleteInTransaction

    func run(on node: FleetNode) {
        switch self {
        case .delete: node.delete("k", 20)
        case .replaceAndDelete:
            node.set("k", "new", 20)
            node.delete("k", 21)
        case .flush:
            node.write(start + 20) { $0.partition.pointee.flush(database: 0, &$0.context.pointee) }
        case .evict:
            node.write(start + 20) { bench in
                var sampler = EvictionSampler(.allKeysRandom)
                sampler.sample(&bench.partition.pointee, keysMax: 9, &bench.context.pointee)
                sampler.best?.evict(from: bench.partition, bench.context)
            }
        case .deleteInTransaction:
            node.write(start + 20) { bench in
                bench.with(Array("k".utf8)) { key in
                    _ = key.delete()
                    _ = Array("x".utf8).withView { key.append($0) }
                    _ = key.delete()
                }
            }
        }
    }
}

@Suite struct SeenAheadTests {
    /// Returns nodes of which the second has joined a state of the first. `write` runs after the state's head is
    /// written, so the state contains writes beyond its version vector.
    private func nodes(_ faults: Faults = [], cells: Int = 1, _ write: (FleetNode) -> Void) -> [FleetNode] {
        let nodes = pair(faults)
        nodes[0].set("gone", "x", 1)
        nodes[0].delete("gone", 2)
        var export = StateExport(nodes[1].partition.pointee.stateRequest())
        var state = ByteBuffer()
        export.writeHead(nodes[0].partition, into: &state)
        write(nodes[0])
        while !export.writeSlice(nodes[0].partition, bucketsMax: 2, into: &state) {}
        #expect(nodes[1].join(state.array, fences: VersionVector()) == .joined(keysChanged: cells))
        return nodes
    }

    /// Hands all frames to all; the third node gets those of the second first, or last.
    private func exchange(_ nodes: [FleetNode], removesFirst: Bool) {
        for (origin, node) in [(0, 1), (1, 0)] + (removesFirst ? [(1, 2), (0, 2)] : [(0, 2), (1, 2)]) {
            for frame in nodes[origin].sent {
                let outcome = nodes[node].receive(frame, start + 50)
                #expect(outcome == .applied || outcome == .duplicate)
            }
        }
    }

    private func shown(_ removal: Removal, removesFirst: Bool, _ faults: Faults = []) -> Set<String> {
        let nodes = nodes(faults) { $0.set("k", "v", 10) }
        #expect(nodes[1].shown("k") == "'v' until -")
        removal.run(on: nodes[1])
        exchange(nodes, removesFirst: removesFirst)
        return Set(nodes.map { $0.shown("k") })
    }

    @Test("A removed write does not return", arguments: [false, true])
    func removals(removesFirst: Bool) {
        for removal in Removal.allCases {
            #expect(shown(removal, removesFirst: removesFirst) == ["nil until -"], "\(removal)")
            #if DEBUG
                let without = shown(removal, removesFirst: removesFirst, .forgetsSeenAhead)
                #expect(without != ["nil until -"], "\(removal) needs no rule")
            #endif
        }
    }

    @Test("So does an element, and an EXPIRE that was replaced", arguments: [false, true])
    func parts(removesFirst: Bool) {
        let nodes = nodes(cells: 3) { node in
            node.change("k", adds: "xy", 10)
            node.write(start + 11) { $0.with(Array("k".utf8)) { $0.setDeadline(milliseconds: start + 90_000) } }
        }
        nodes[1].change("k", removes: "x", 20)
        nodes[1].write(start + 21) { $0.with(Array("k".utf8)) { $0.setDeadline(milliseconds: start + 50_000) } }
        exchange(nodes, removesFirst: removesFirst)
        #expect(Set(nodes.map { $0.shown("k") }) == ["{y} until \(start + 50_000)"])
    }

    @Test("A write that the state had not shown survives the remove", arguments: [false, true])
    func unseen(removesFirst: Bool) {
        let nodes = nodes { $0.set("k", "v", 10) }
        nodes[0].append("k", "w", 15)
        nodes[0].increment("n", 1, 16)
        nodes[1].delete("k", 20)
        exchange(nodes, removesFirst: removesFirst)
        #expect(Set(nodes.map { $0.shown("k") }) == ["'w' until -"])
        #expect(Set(nodes.map { $0.shown("n") }) == ["'1' until -"])
    }
}
