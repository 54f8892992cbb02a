/// Attributes link failures to nodes: the node that most others cannot reach is the faulty one.
import A2Health
import A2RESPClient

/// A group of nodes that one node has no link with.
struct ClusterCut: Equatable {
    var node: Int
    var others: [Int]
    /// The time since any of them last heard from the node.
    var silentMilliseconds: Int64?
    var reason: String?
}

extension ClusterReading {
    /// The nodes that the console could reach.
    private var reached: [Int] { nodes.indices.filter { nodes[$0].id != nil && !nodes[$0].condition.isSilent } }

    /// Some node reports a link that is not up. Much cheaper than looking at every direction.
    var hasImpairedLinks: Bool {
        nodes.contains { $0.peers.contains { $0.outgoing != .up || $0.incoming != .up } }
    }

    /// Whether the link between two nodes is down in at least one direction.
    private func isCut(_ node: Int, _ other: Int) -> Bool {
        link(reader: node, writer: other).isCut || link(reader: other, writer: node).isCut
    }

    private func silence(_ node: Int, _ other: Int) -> Int64? {
        [link(reader: node, writer: other), link(reader: other, writer: node)].compactMap(\.silentMilliseconds).max()
    }

    /// The time since any other node last heard from one that is down or cut off.
    func silentMilliseconds(of node: Int) -> Int64? {
        nodes.indices.filter { $0 != node }.compactMap { link(reader: $0, writer: node).silentMilliseconds }.min()
    }

    /// Marks each node that has no link with most of the others as cut off. With only two nodes, neither can be blamed.
    mutating func markCutOff() {
        guard hasImpairedLinks else { return }
        let reached = reached
        for node in reached {
            let others = reached.filter { $0 != node }
            nodes[node].isCutOff = others.count > 1 && others.count { isCut(node, $0) } * 2 > others.count
        }
    }

    /// Each unlinked pair once, attributed to the cut-off node if there is one.
    var cuts: [ClusterCut] {
        guard hasImpairedLinks else { return [] }
        var cuts: [ClusterCut] = []
        var seen: Set<[Int]> = []
        let reached = reached
        for node in reached.filter({ nodes[$0].isCutOff }) + reached.filter({ !nodes[$0].isCutOff }) {
            let others = reached.filter { $0 != node && isCut(node, $0) && seen.insert([$0, node].sorted()).inserted }
            guard !others.isEmpty else { continue }
            cuts.append(
                ClusterCut(
                    node: node, others: others, silentMilliseconds: others.compactMap { silence(node, $0) }.min(),
                    reason: others.lazy.compactMap { reason(node, $0) }.first))
        }
        return cuts
    }

    /// Why two nodes have no link; nil if neither says. Prefers the reason that `node` gives, unless that only says
    /// that the peer refuses it.
    private func reason(_ node: Int, _ other: Int) -> String? {
        let reasons = [(node, other), (other, node)].compactMap { near, far in
            nodes[near].peers.first { $0.id == nodes[far].id }?.reason
        }
        // The log line ends with advice, and the views give their own.
        return (reasons.first { !$0.hasPrefix("a peer refused") } ?? reasons.first).map { reason in
            String(reason[..<(reason.firstRange(of: ". Check ")?.lowerBound ?? reason.endIndex)])
        }
    }
}

extension ClusterCut {
    /// "node-3 is cut off from node-1 and node-2 for 43.0 s: no route to host".
    func line(_ reading: ClusterReading) -> ViewLine {
        let list = ViewNumber.list(others.map { reading.nodes[$0].label })
        let isCutOff = reading.nodes[node].isCutOff
        var text = reading.nodes[node].label + (isCutOff ? " is cut off from " : " has no link with ") + list
        if let silentMilliseconds { text += " for " + ViewNumber.duration(milliseconds: silentMilliseconds) }
        if let reason { text += ": " + reason }
        return ViewLine(text, isCutOff ? .bad : .warning)
    }
}
