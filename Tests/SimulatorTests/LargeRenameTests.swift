/// A peer never has neither name of a RENAME, also when the destination arrives later, by state transfer.
import Base
import RESP
import Testing

@testable import Simulator

@Suite struct LargeRenameTests {
    private static let large = String(repeating: "v", count: 40_000)

    /// Both orders of the two partitions.
    private static let names = [["{a}x", "{b}x"], ["{b}x", "{a}x"]]

    private func slowMesh() -> Scenario {
        let scenario = Scenario([[1, 2], [0, 2], [0, 1]])
        scenario.cluster.delays = scenario.cluster.delays.map { $0.map { _ in 50 } }
        scenario.pass(3000)
        return scenario
    }

    private func expectOneName(_ names: [String], _ scenario: Scenario) {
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
        // This one waits behind the removal, and must not make a peer fetch the state of the source's partition.
        scenario.run(0, "SET \(names[0])other v", later: 0)
        expectOneName(names, scenario)
        #expect(scenario.run(2, "EXISTS \(names[0])other") == .integer(1))
    }

    @Test("The value is small, but its destination's partition waits for a large one", arguments: names)
    func behindLargeValue(names: [String]) {
        let scenario = slowMesh()
        scenario.run(0, "SET \(names[0]) small")
        scenario.pass(1000)
        scenario.run(0, "SET \(names[1])other \(Self.large)")
        scenario.run(0, "RENAME \(names[0]) \(names[1])")
        expectOneName(names, scenario)
    }

    @Test("The peers keep the source if the author is cut off first, and finish when it returns", arguments: names)
    func authorLost(names: [String]) {
        let scenario = slowMesh()
        scenario.run(0, "SET \(names[0]) \(Self.large)")
        scenario.pass(1000)
        scenario.run(0, "RENAME \(names[0]) \(names[1])")
        scenario.pass(70)
        for node in 1...2 { scenario.part(0, node) }
        scenario.pass(5000)
        for node in 1...2 { #expect(scenario.run(node, "EXISTS \(names[0])") == .integer(1)) }
        for node in 1...2 { scenario.join(0, node) }
        scenario.pass(3000)
        expectOneName(names, scenario)
    }
}
