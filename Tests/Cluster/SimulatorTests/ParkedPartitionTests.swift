/// Frames that wait for a long script or for their turn.
/// The simulator has no script thread, so the test parks the partition itself.
import A2Base
import A2NodeState
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct ParkedPartitionTests {
    @Test("Only the parked partition's frames wait, nothing settles, and no state is needed afterwards") func frames() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(3000)
        scenario.run(0, "SET {b}source v")
        scenario.pass(100)
        let core = scenario.node(1).core
        core.node.parked.insert(core.partition(Slots.partition("{a}")))
        let start = scenario.cluster.now
        let states = scenario.sum(\.statesJoined)
        for _ in 0..<8 {
            for key in ["{a}count", "{c}count"] { scenario.run(0, "INCR \(key)") }
            scenario.pass(1000)
        }
        scenario.run(0, "RENAME {b}source {a}destination")
        scenario.pass(100)
        #expect(scenario.run(1, "EXISTS {a}count") == .integer(0))
        #expect(scenario.run(1, "EXISTS {b}source") == .integer(1))
        #expect(scenario.shown("{c}count").count == 1)
        #expect(scenario.report(0).stableUnixMilliseconds < start + 1000)
        core.node.parked.remove(.all)
        scenario.pass(50)
        #expect(scenario.shown("{a}count").count == 1 && scenario.shown("{b}source").count == 1)
        #expect(scenario.sum(\.statesJoined) == states)
        #expect(scenario.rest() == [])
    }

    @Test("A peer's large flush is merged by other threads, and the writes after it survive") func largeFlush() {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.pass(3000)
        for key in 0..<100 { scenario.run(0, "SET key\(key) \(String(repeating: "v", count: 600))") }
        scenario.pass(3000)
        let states = scenario.sum(\.statesJoined)
        scenario.run(0, "FLUSHALL")
        for key in 0..<10 { scenario.run(0, "INCR key\(key)") }
        scenario.pass(100)
        // Only the second node treats such small merges as long ones.
        #expect(scenario.run(2, "DBSIZE") == .integer(10))
        #expect(scenario.run(1, "DBSIZE") != .integer(10))
        scenario.pass(2000)
        #expect(scenario.run(1, "DBSIZE") == .integer(10))
        #expect(scenario.sum(\.statesJoined) == states)
        #expect(scenario.rest() == [])
    }
}
