/// Merges that do not fit into the limit of the process.
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct MemoryLimitTests {
    private static let layout = Layout(options: ["memory-limit=98mb", "maxmemory=3mb"])

    @Test(
        "After a network partition that has filled each side, all nodes wait, and converge once there is room",
        arguments: [true, false])
    func overfilled(deletes: Bool) {
        simulate(Self.layout) { cluster in
            let value = String(repeating: "v", count: 8000)
            func keys(of node: SimulatedNode) -> [String] { (0..<300).map { "\(node.id):\($0)" } }
            for id in 1...2 { cluster.setLinks(of: id, "BLOCK") }
            for node in cluster.nodes { _ = cluster.ask(node, keys(of: node).map { ["SET", $0, value] }) }
            for id in 1...2 { cluster.setLinks(of: id, "UP") }
            cluster.pass(milliseconds: 15_000)
            cluster.ask(cluster[1], "ACL SETUSER late on nopass +ping")
            for node in cluster.nodes {
                let info = cluster.info(node, "memory")
                let limit = info.integer("a2_memory_merged_max") ?? 0
                cluster.expect(
                    (info.integer("used_memory") ?? 0) < limit + limit / 8, "node \(node.id) passes its limit")
                cluster.expect(cluster.ask(node, "A2.HEALTH").leaves.contains("merge-stalled"), "there is no finding")
                cluster.expect("STRLEN \(node.id):0", at: node.id, gives: "8000")
                cluster.wait { cluster.ask(node, "ACL USERS").leaves.contains("late") ? nil : "a user does not arrive" }
            }
            for node in cluster.nodes {
                _ = cluster.ask(
                    node, [deletes ? ["DEL"] + keys(of: node).dropFirst() : "CONFIG SET memory-limit 1gb".words])
            }
            cluster.awaitEqualData(milliseconds: 60_000)
            cluster.expect("DBSIZE", at: 2, gives: deletes ? "3" : "900")
            cluster.wait { cluster.ask(cluster[1], "A2.HEALTH").leaves.contains("merge-stalled") ? "it stays" : nil }
        }
    }

    @Test("A maxmemory that leaves too little room is refused with one that fits") func refusal() {
        simulate(Layout(regions: [1], options: ["memory-limit=1gb"])) { cluster in
            let error = cluster.client(1).call("CONFIG SET maxmemory 900mb").errorText ?? ""
            cluster.expect(error.contains("at most 773mb"), "the error is '\(error)'")
            cluster.expect("CONFIG SET maxmemory 0", at: 1, gives: "OK")
            cluster.expect("CONFIG GET maxmemory", at: 1, gives: "maxmemory 0")
            cluster.expect("CONFIG SET maxmemory 75%", at: 1, gives: "OK")
        }
    }
}
