/// States that are written or joined in slices while clients write.
import A2Base
import A2CRDT
import A2TestSupport
import Glibc
import Testing

@testable import A2Keyspace

@Suite struct JoinWalkTests {
    private let start = PartitionBench.start

    @Test("Nodes that join in slices show what a node shows that only applies frames", .longRunning)
    func agreement() {
        for seed in Search.seeds(count: 100) {
            var fleet = Fleet(seed: seed, plan: FleetPlan(disturbances: 14, walks: true))
            fleet.run()
            #expect(fleet.failures == [], "seed \(seed)")
        }
    }

    private func fill(_ node: FleetNode, _ members: Range<Int>, anew: Bool, at time: Int64) {
        node.write(start + time) { bench in
            bench.with(Array("s".utf8)) { key in
                if anew { key.delete() }
                for member in members { key.add(Array("\(member)".utf8)) }
            }
        }
    }

    private func state(of node: FleetNode, for request: StateRequest, afterHead: () -> Void = {}) -> [UInt8] {
        var export = StateExport(request)
        var state = ByteBuffer()
        export.writeHead(node.partition, into: &state)
        afterHead()
        while !export.writeSlice(node.partition, bucketsMax: 16, into: &state) {}
        return state.array
    }

    @Test("The last step costs what differs, and readers see nothing before it")
    func lastStep() {
        let nodes = pair([])
        // When the set is created or deleted, one cell is left for the last step: the one that records the set's birth.
        let steps = [(0..<200, true, 1), (200..<203, false, 3), (100..<300, true, 1), (0..<0, true, 1)]
        for (time, (members, anew, cellsLeft)) in steps.enumerated() {
            fill(nodes[0], members, anew: anew, at: Int64(time))
            let before = nodes[1].shown("s")
            let state = state(of: nodes[0], for: nodes[1].partition.pointee.stateRequest())
            let walked = nodes[1].walk(state, fences: VersionVector()) { #expect(nodes[1].shown("s") == before) }
            #expect(walked.cellsLeft == cellsLeft, "\(members)")
            #expect(nodes[1].shown("s") == nodes[0].shown("s"))
        }
    }

    #if DEBUG
        @Test("A remove that has come ahead of a collection still holds", arguments: [true, false])
        func earlyRemove(hasRule: Bool) {
            let nodes = pair(hasRule ? [] : .stagesPastClears)
            fill(nodes[0], 0..<2, anew: true, at: 1)
            _ = nodes[1].receive(nodes[0].sent[0], start + 2)
            nodes[1].write(start + 3) { $0.with(Array("s".utf8)) { $0.remove([48]) } }
            #expect(nodes[2].receive(nodes[1].sent[0], start + 4) == .applied)
            _ = nodes[2].walk(state(of: nodes[0], for: .everything), fences: VersionVector()) {}
            #expect((nodes[2].shown("s") == "{1} until -") == hasRule)
        }

        @Test("A partition that settles during a snapshot counts an increment twice", arguments: [true, false])
        func settlingWhileWalked(hasRule: Bool) {
            let nodes = pair(hasRule ? [] : .settlesWhileWalked)
            nodes[0].set("k", "10", 1)
            nodes[0].partition.pointee.causal.beginWalk()
            let snapshot = state(of: nodes[0], for: .everything) {
                nodes[0].write(start + 2) { $0.with(Array("k".utf8)) { _ = try? $0.increment(by: 1) } }
                let cut = nodes[0].partition.pointee.latestOwnStamp.asCut
                nodes[0].partition.pointee.adopt(cut: cut, settleCut: cut, fences: VersionVector())
                nodes[0].settle()
            }
            nodes[0].partition.pointee.causal.endWalk()
            _ = nodes[1].join(snapshot, fences: VersionVector())
            for frame in nodes[0].sent { _ = nodes[1].receive(frame, start + 5) }
            #expect(nodes[1].shown("k") == (hasRule ? "'11' until -" : "'12' until -"))
        }
    #endif
}
