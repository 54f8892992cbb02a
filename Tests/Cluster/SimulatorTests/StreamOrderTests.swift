/// XREAD with default settings on a stream that several nodes write.
import A2Base
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct StreamOrderTests {
    private static let delay: Int64 = 20

    private func mesh() -> DirectedScenario {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], backlogBytes: 1 << 18)
        scenario.cluster.delays = scenario.cluster.delays.map { $0.map { _ in Self.delay } }
        scenario.pass(3000)
        return scenario
    }

    /// Reads on from `last`, and returns the values of the entries, which have one field each.
    private func read(_ scenario: DirectedScenario, _ node: Int, after last: inout String) -> [String] {
        let words = Array(scenario.run(node, "XREAD STREAMS s \(last)", later: 0).leaves.dropFirst())
        if words.count >= 3 { last = words[words.count - 3] }
        return stride(from: 2, to: words.count, by: 3).map { words[$0] }
    }

    @Test("Readers on all nodes get every entry, in one order")
    func missesNothing() {
        let scenario = mesh()
        for node in 0...1 { scenario.run(node, "XADD s * f first\(node)") }
        scenario.pass(1000)
        var last = ["0", "0", "0"]
        var seen = [[String]](repeating: [], count: 3)
        for round in 0..<250 {
            if round < 200 { for node in 0...1 { scenario.run(node, "XADD s * f \(node)-\(round)", later: 3) } }
            scenario.pass(2)
            for node in 0...2 { seen[node] += read(scenario, node, after: &last[node]) }
        }
        #expect(seen[0].count == 402 && seen[1] == seen[0] && seen[2] == seen[0])
        #expect(scenario.rest() == [])
    }

    @Test("An entry shows after one round trip, well before the next heartbeat", arguments: ["*", "99999999999999-#"])
    func lag(id: String) {
        let scenario = mesh()
        for node in 0...1 { scenario.run(node, "XADD s * f first\(node)") }
        var last = "0"
        for round in 1...8 {
            scenario.pass(1130)
            _ = read(scenario, 0, after: &last)
            scenario.run(0, "XADD s \(id.replacing("#", with: "\(round)")) f v")
            #expect(read(scenario, 0, after: &last) == [])
            scenario.pass(2 * Self.delay + 20)
            #expect(read(scenario, 0, after: &last) == ["v"], "round \(round)")
        }
    }

    @Test("A stream with one writing node shows an entry at once, and costs its peers no frame")
    func oneWriter() {
        let scenario = mesh()
        var last = "0"
        scenario.run(0, "XADD s * f v")
        #expect(read(scenario, 0, after: &last) == ["v"])
        scenario.pass(500)
        #expect(scenario.frameCount == 1)
    }

    @Test("A silent node holds readers up for stream-ordered-wait, and no longer")
    func silentNode() {
        let scenario = mesh()
        for node in 0...1 { scenario.run(node, "XADD s * f first\(node)") }
        scenario.pass(1000)
        var last = "0"
        _ = read(scenario, 0, after: &last)
        for node in 0...1 { scenario.part(node, 2) }
        scenario.run(0, "XADD s * f v")
        scenario.pass(2000)
        #expect(read(scenario, 0, after: &last) == [])
        scenario.pass(3500)
        #expect(read(scenario, 0, after: &last) == ["v"])
    }
}
