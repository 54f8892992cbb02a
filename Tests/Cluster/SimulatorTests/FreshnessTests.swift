/// A holder that returns is the home of nothing until it has the writes that it missed.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import A2TestSupport
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

@Suite(.longRunning) struct FreshnessTests {
    /// Three durable nodes that each hold everything, of which the last has missed a write and is stopped.
    private func scenarioWithStoppedHolder() throws -> Scenario {
        let scenario = Scenario([[1, 2], [0, 2], [0, 1]], .disks) { $0.copies = 3 }
        func isPlaced() -> Bool {
            (0..<3).allSatisfy { scenario.node($0).core.node.cluster.holdings.view.own.isEverything }
        }
        scenario.pass(5000)
        for _ in 0..<120 where !isPlaced() { scenario.pass(1000) }
        try #require(isPlaced() && isHome(scenario, seenFrom: 0))
        scenario.cluster.end(2, scenario.node(2), isSilent: false, isClean: true)
        scenario.runUntilTaken(0, "SET {a}missed 1")
        return scenario
    }

    /// Whether the last node is the home of any partition.
    private func isHome(_ scenario: Scenario, seenFrom index: Int, afterPauseMilliseconds pause: Int64 = 0) -> Bool {
        let node = scenario.node(index)
        let now = scenario.cluster.moment(index).monotonicMilliseconds + pause
        let view = RoutingView(node.core.node, region: node.stack.network.settings.region, now: now)
        return view.homes { _ in true }.contains(3)
    }

    @Test("A restarted holder is neither ready nor a home before it has compared with each running member")
    func restart() throws {
        let scenario = try scenarioWithStoppedHolder()
        scenario.part(0, 2)
        scenario.cluster.start(2, seeds: [0, 1])
        #expect(!isHome(scenario, seenFrom: 2))
        scenario.pass(2000)
        #expect(!isHome(scenario, seenFrom: 1) && !isHome(scenario, seenFrom: 2))
        #expect(scenario.run(2, "A2.READY").leaves != ["OK"])
        scenario.join(0, 2)
        scenario.pass(10_000)
        #expect(isHome(scenario, seenFrom: 1) && isHome(scenario, seenFrom: 2))
        #expect(scenario.run(2, "A2.READY").leaves == ["OK"])
        #expect(!isHome(scenario, seenFrom: 2, afterPauseMilliseconds: 3000))
    }

    @Test("A member that stays dead does not keep a restarted holder behind")
    func deadMember() throws {
        let scenario = try scenarioWithStoppedHolder()
        scenario.pass(500)
        scenario.crash(0)
        scenario.cluster.start(2, seeds: [0, 1])
        scenario.pass(12_000)
        #expect(scenario.report(2).freshness == .current)
        #expect(scenario.run(2, "GET {a}missed").leaves == ["1"])
    }
}
