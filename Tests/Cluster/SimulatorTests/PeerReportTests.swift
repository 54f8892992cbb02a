/// A2.PEERS for a peer without a link: unknown fields are null, and the reason is included.
import A2Base
import A2Commands
import A2NodeState
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct PeerReportTests {
    private func peer(_ scenario: DirectedScenario, _ index: Int, of observer: Int) throws -> ClusterReport.Peer {
        let peers = scenario.report(observer).peers
        return try #require(peers.first { Int($0.node) == index + 1 })
    }

    @Test("Of a node that is gone no lag is known, but since when it is silent, and why there is no link")
    func dead() throws {
        let scenario = DirectedScenario.mesh(3)
        var peer = try peer(scenario, 2, of: 0)
        #expect(peer.lagMilliseconds != nil && peer.reason == nil)
        scenario.crash(2)
        scenario.pass(10_000)
        peer = try self.peer(scenario, 2, of: 0)
        #expect(peer.lagMilliseconds == nil)
        #expect(9000...10_500 ~= (peer.silentMilliseconds ?? 0), "\(peer)")
        #expect(peer.reason?.hasPrefix("cannot reach the peer at") == true, "\(peer)")
        // The report on the peer that is still connected is not affected.
        #expect(try self.peer(scenario, 1, of: 0).lagMilliseconds != nil)
    }

    @Test("A frame that came by repair does not wait for its acknowledgement for ever")
    func acknowledgedByRepair() throws {
        let scenario = DirectedScenario.mesh(2, backlogBytes: 1 << 15)
        scenario.run(0, "SET {a}k 1")
        scenario.pass(500)
        // The peer asks for the partition's state, and holds the next frame until that state has come.
        scenario.runAndDropLargeFrame(0, "SET {a}big \(String(repeating: "x", count: 30_000))")
        scenario.run(0, "SET {a}k 2")
        scenario.pass(5000)
        #expect(scenario.sum(\.gaps) > 0 && scenario.shown("{a}k") == ["'2'"])
        let peer = try peer(scenario, 1, of: 0)
        #expect(peer.pendingFrames == 0 && peer.pendingBytes == 0, "\(peer)")
    }

    @Test("Where A2.LINK keeps links down, both sides say so, until the links are up again")
    func keptDown() throws {
        let scenario = DirectedScenario.mesh(2)
        scenario.node(0).stack.request(.link(node: 2, .down), scenario.cluster.moment(0))
        scenario.pass(5000)
        let here = try peer(scenario, 1, of: 0)
        let there = try peer(scenario, 0, of: 1)
        #expect(here.lagMilliseconds == nil && there.lagMilliseconds == nil)
        #expect(here.reason == "A2.LINK has disabled the link")
        #expect(there.reason == "a peer refused the link: A2.LINK has disabled the links with node 2")
        scenario.node(0).stack.request(.link(node: 2, .up), scenario.cluster.moment(0))
        scenario.pass(30_000)
        for (index, observer) in [(1, 0), (0, 1)] {
            let peer = try peer(scenario, index, of: observer)
            #expect(peer.reason == nil && peer.lagMilliseconds != nil, "\(peer)")
        }
    }
}
