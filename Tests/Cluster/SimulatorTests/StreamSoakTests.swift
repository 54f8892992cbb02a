/// Producers and consumers of one group in three regions, while links are cut, nodes crash and clocks step.
///
/// A2_RUNS sets how many seeds run, of 20 simulated seconds each: 180 are an hour.
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct StreamSoakTests {
    @Test(
        "A consumer gets every entry that reached a disk",
        arguments: Search.seeds(count: 1))
    func noneIsLost(seed: UInt64) {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], .disks, seed: seed) {
            $0.faults = [(.crash, 2), (.restart, 1), (.cut, 2), (.isolate, 2), (.step, 1), (.reset, 1)]
            $0.skewMilliseconds = 800
            $0.driftMax = 500
        }
        let cluster = scenario.cluster
        scenario.runUntilTaken(0, "XGROUP CREATE {a}q g 0 MKSTREAM")
        cluster.syncNow(0, scenario.node(0))
        scenario.pass(1000)
        var open: Set<String> = []
        for step in 0..<400 {
            scenario.pass(50)
            if step % 40 == 0 { cluster.disturb() }
            let index = cluster.random.below(3)
            guard let node = cluster.slots[index].node else { continue }
            if cluster.chance(50), case .bulk = scenario.run(index, "XADD {a}q * f job\(step)", later: 0) {
                // Syncs the write before it counts as acknowledged, as `fsync always` does.
                cluster.syncNow(index, node)
                open.insert("job\(step)")
            } else {
                // Some consumers die before they have done their work.
                open.subtract(
                    work(scenario, index, cluster.chance(85) ? Self.read : Self.claim, dies: cluster.chance(15)))
            }
        }
        #expect(scenario.rest() == [])
        for round in 0..<200 where !open.isEmpty {
            scenario.pass(170)
            for command in [Self.read, Self.claim] {
                open.subtract(work(scenario, cluster.members[round % cluster.members.count], command))
            }
        }
        #expect(open == [])
    }

    private static let read = "XREADGROUP GROUP g c COUNT 5 STREAMS {a}q >"
    private static let claim = "XAUTOCLAIM {a}q g c 1000 0"

    /// Runs a consumer's command, and acknowledges the jobs that it gets, unless it `dies`. Returns the acknowledged
    /// jobs.
    private func work(_ scenario: DirectedScenario, _ index: Int, _ command: String, dies: Bool = false) -> [String] {
        let words = scenario.run(index, command, later: 0).leaves
        return words.indices.filter { !dies && words[$0].hasPrefix("job") }.map {
            scenario.run(index, "XACK {a}q g \(words[$0 - 2])", later: 0)
            return words[$0]
        }
    }
}
