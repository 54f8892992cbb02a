/// The conflict table on the core alone, frame by frame, at two nodes and at three.
import A2Backlog
import A2Base
import A2NodeState
import A2PeerWire
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite struct SharedConflictTests {
    /// Formats a reply in the notation of the table of conflicts.
    private func plain(_ reply: ReplyValue) -> String {
        switch reply {
        case .simple(let bytes), .error(let bytes), .bulk(let bytes): String(decoding: bytes, as: UTF8.self)
        case .integer(let number): "\(number)"
        case .array(let elements): elements.map(plain).joined(separator: " ")
        default: "\(reply)"
        }
    }

    private func split(_ step: String) -> (node: Int, command: String) {
        let words = step.split(separator: " ", maxSplits: 1)
        return ((words[0].first?.wholeNumberValue ?? 0) - 1, String(words[1]))
    }

    private func shown(_ row: Conflict, size: Int, isSettled: Bool) -> [String] {
        var regions = Regions(size)
        for node in regions.simulation.nodes { node.node.backlog.formatLevel = .released }
        for command in row.before { regions.run(0, command) }
        regions.synchronize()
        if isSettled { regions.settle() }
        for step in row.steps {
            if step == "sync" { regions.synchronize() } else { regions.run(split(step).node, split(step).command) }
        }
        regions.synchronize()
        var wrong = answers(&regions, row, "")
        regions.settle()
        wrong += answers(&regions, row, " after settling")
        return wrong + regions.simulation.failures
    }

    private func answers(_ regions: inout Regions, _ row: Conflict, _ when: String) -> [String] {
        var wrong: [String] = []
        for node in 0..<regions.simulation.memberCount {
            for (command, expected) in row.shows {
                let reply = plain(regions.run(node, command))
                if reply != expected {
                    wrong.append("\(command) on node \(node + 1)\(when): \(reply), not \(expected)")
                }
            }
        }
        return wrong
    }

    @Test("A conflict comes out as the table says, fresh or settled before, and stays so", arguments: Conflict.all)
    func table(row: Conflict) {
        for size in [2, 3] where size >= row.nodeCount {
            for isSettled in [false, true] {
                #expect(shown(row, size: size, isSettled: isSettled) == [], "\(size) nodes, settled: \(isSettled)")
            }
        }
    }
}
