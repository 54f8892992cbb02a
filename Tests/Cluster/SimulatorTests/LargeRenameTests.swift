/// During a RENAME a peer always has at least one of the two names, whatever the size of the value.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct LargeRenameTests {
    private static let large = String(repeating: "v", count: 40_000)

    /// Source and destination names, with their two partitions in both orders.
    private static let names = [["{a}x", "{b}x"], ["{b}x", "{a}x"]]

    private func slowMesh() -> DirectedScenario {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]])
        scenario.cluster.delays = scenario.cluster.delays.map { $0.map { _ in 50 } }
        scenario.pass(3000)
        return scenario
    }

    private func expectOneName(_ names: [String], _ scenario: DirectedScenario) {
        for millisecond in 0..<1000 {
            scenario.pass(1)
            for node in 1...2 where scenario.run(node, "EXISTS \(names[0]) \(names[1])", later: 0) == .integer(0) {
                Issue.record("node \(node) has neither name after \(millisecond) ms")
                return
            }
        }
        for node in 1...2 { #expect(scenario.run(node, "EXISTS \(names[0])") == .integer(0)) }
        #expect(scenario.rest() == [])
    }

    @Test("The value is too large for the backlog", arguments: names, ["SET # $", "RPUSH # a $"])
    func largeValue(names: [String], fill: String) {
        let scenario = slowMesh()
        scenario.run(0, fill.replacing("#", with: names[0]).replacing("$", with: Self.large))
        scenario.pass(1000)
        scenario.run(0, "RENAME \(names[0]) \(names[1])")
        expectOneName(names, scenario)
    }

    @Test("Renamed and renamed back, also with a value larger than the whole backlog", arguments: [40_000, 100_000])
    func thereAndBack(valueBytes: Int) {
        let scenario = slowMesh()
        let names = Self.names[0]
        let statesBefore = scenario.sum(\.statesJoined)
        scenario.run(0, "SET \(names[1]) \(String(repeating: "v", count: valueBytes))")
        scenario.pass(1000)
        for round in 0..<3 { scenario.run(0, "RENAME \(names[1 - round % 2]) \(names[round % 2])", later: 0) }
        scenario.run(0, "RENAME \(names[0]) \(names[1])", later: 0)
        expectOneName(names, scenario)
        #expect(scenario.sum(\.statesJoined) == statesBefore)
        #expect(scenario.node(0).core.node.backlog.largeFrameBytes == 0)
    }

    @Test("Large frames for a peer that is away take bounded memory, and it catches up", arguments: [false, true])
    func bounded(hasLog: Bool) {
        // The simulator fails some reads of the log at random. With this seed it spares the first.
        let scenario = DirectedScenario([[1], [0]], hasLog ? .disks : .calm, seed: 8) { $0.startsApart = false }
        scenario.pass(1500)
        scenario.runUntilTaken(0, "SET k v")
        scenario.pass(3000)
        #expect(scenario.run(1, "EXISTS k") == .integer(1))
        scenario.part(0, 1)
        for round in 0..<8 {
            scenario.run(0, "SET k\(round) \(Self.large)")
            #expect(scenario.node(0).core.node.backlog.largeFrameBytes < 5 * Self.large.count)
        }
        scenario.breakConnections()
        scenario.pass(100)
        #expect(scenario.node(0).core.node.backlog.largeFrameBytes <= 1 << 16)
        scenario.join(0, 1)
        #expect(scenario.rest() == [])
        #expect(scenario.run(1, "STRLEN k0") == .integer(40_000))
        #expect((scenario.report(0).framesServedFromLog > 0) == hasLog)
    }

    @Test("The value is small, but its destination's partition waits for a state", arguments: names)
    func behindLargeValue(names: [String]) {
        let scenario = slowMesh()
        scenario.run(0, "SET \(names[0]) small")
        scenario.pass(1000)
        scenario.runAndDropLargeFrame(0, "SET \(names[1])other \(Self.large)")
        scenario.run(0, "RENAME \(names[0]) \(names[1])", later: 10)
        // This write waits for the removal, and must not make a peer fetch the state of the source's partition.
        scenario.run(0, "SET \(names[0])other v", later: 0)
        expectOneName(names, scenario)
        #expect(scenario.run(2, "EXISTS \(names[0])other") == .integer(1))
    }

    @Test("The peers keep a name whenever the author is cut off, and finish when it returns", arguments: [20, 70])
    func authorLost(afterMilliseconds: Int64) {
        let names = Self.names[0]
        let scenario = slowMesh()
        scenario.run(0, "SET \(names[1]) \(Self.large)")
        scenario.pass(1000)
        scenario.run(0, "RENAME \(names[1]) \(names[0])")
        scenario.run(0, "RENAME \(names[0]) \(names[1])", later: 0)
        scenario.pass(afterMilliseconds)
        for node in 1...2 { scenario.part(0, node) }
        scenario.pass(5000)
        for node in 1...2 { #expect(scenario.run(node, "EXISTS \(names[0]) \(names[1])") != .integer(0)) }
        for node in 1...2 { scenario.join(0, node) }
        scenario.pass(3000)
        expectOneName(names, scenario)
    }
}
