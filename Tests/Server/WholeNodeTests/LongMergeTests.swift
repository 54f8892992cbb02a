/// A merge that takes ten seconds costs no link, and delays no other partition.
import A2RESP
import A2RESPClient
import A2Simulator
import Testing

@Suite(.needsDebugBuild) struct LongMergeTests {
    enum Kind: CaseIterable { case largeFrame, flush, state }

    @Test("The links stay up, other keys replicate, and the lag grows", arguments: Kind.allCases) func slowMerge(
        kind: Kind
    ) {
        var layout = Layout(regions: [3])
        layout.hasSmallLimits = true
        simulate(layout) { cluster in
            let fields = (0..<200).map { "field\($0) value" }.joined(separator: " ")
            if kind == .flush { cluster.ask(cluster[1], "HSET {slow}hash \(fields)") }
            cluster.awaitAgreement()
            var hasBegun = false
            var hasEnded = false
            cluster.onProbe = { node, name in
                guard node.id == 2, name == "a long merge has parked its partition", !hasBegun else { return }
                hasBegun = true
                node.process?.sleep(microseconds: 10_000_000)
                hasEnded = true
            }
            switch kind {
            case .largeFrame: cluster.ask(cluster[1], "HSET {slow}hash \(fields)")
            case .flush: cluster.ask(cluster[1], "FLUSHALL")
            case .state:
                // Node 2 gets the write of node 1 only in a state of node 3.
                cluster.ask(cluster[2], "A2.LINK 1 BLOCK")
                cluster.ask(cluster[1], "HSET {slow}hash \(fields)")
            }
            cluster.wait { hasBegun ? nil : "the merge does not begin" }
            let lineCounts = cluster.members.map(\.log.count)
            let writer = kind == .state ? 3 : 1
            for count in 1...8 {
                cluster.expect("INCR {other}count", at: writer, gives: "\(count)")
                cluster.pass(milliseconds: 1000)
                cluster.expect("GET {other}count", at: 2, gives: "\(count)")
            }
            let lag = cluster.info(cluster[2]).integer("a2_stable_ms") ?? 0
            cluster.expect(!hasEnded && lag >= 8000, "the lag is \(lag) ms")
            cluster.wait { hasEnded ? nil : "the merge does not end" }
            cluster.expect("HLEN {slow}hash", at: 2, gives: kind == .flush ? "0" : "200")
            for (node, count) in zip(cluster.members, lineCounts) {
                let losses = node.log[count...].filter { $0.contains("no data from") || $0.contains("lost the link") }
                cluster.expect(losses.isEmpty, "node \(node.id) logs \(losses)")
            }
            if kind == .state { cluster.ask(cluster[2], "A2.LINK 1 UP") }
            cluster.awaitAgreement()
        }
    }

    @Test("A STORE of ten seconds leaves the links up, and other keys replicate", arguments: [false, true])
    func slowStore(isInTransaction: Bool) {
        simulate(Layout(regions: [3])) { cluster in
            cluster.ask(cluster[1], "SADD {slow}set " + (0..<200).map(String.init).joined(separator: " "))
            cluster.awaitAgreement()
            var hasBegun = false
            cluster.onProbe = { node, name in
                guard name == "a long command has parked its partitions", !hasBegun else { return }
                hasBegun = true
                node.process?.sleep(microseconds: 10_000_000)
            }
            let store = "SUNIONSTORE {slow}union" + String(repeating: " {slow}set", count: 100)
            let join = cluster.concurrently {
                _ = cluster.client(2).run((isInTransaction ? ["MULTI", store, "EXEC"] : [store]).map(\.words))
            }
            cluster.wait { hasBegun ? nil : "the command does not park its partition" }
            for count in 1...4 {
                cluster.expect("INCR {other}count", at: 2, gives: "\(2 * count - 1)")
                cluster.pass(milliseconds: 1000)
                cluster.expect("INCR {other}count", at: 1, gives: "\(2 * count)")
                cluster.pass(milliseconds: 1000)
            }
            join()
            cluster.pass(milliseconds: 3000)
            cluster.awaitAgreement()
            cluster.expect("SCARD {slow}union", at: 1, gives: "200")
            for node in cluster.members {
                cluster.expect(!node.log.contains { $0.contains("no data from") }, "node \(node.id) has lost a link")
            }
        }
    }
}
