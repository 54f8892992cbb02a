/// An eviction is a DEL for all nodes: the one that evicts although others have room says so.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct EvictionWarningTests {
    private func fill(_ scenario: DirectedScenario, _ index: Int) {
        let value = String(repeating: "x", count: 2000)
        for number in 0..<400 { scenario.run(index, "SET key:\(number) \(value)") }
        scenario.node(index).core.executor.publishCounters()
        scenario.pass(500)
    }

    private func limit(_ scenario: DirectedScenario, _ index: Int) {
        let reply = scenario.run(index, "CONFIG SET maxmemory-policy allkeys-lru maxmemory 400000")
        #expect(reply == .simple(Array("OK".utf8)))
    }

    private func warnings(_ scenario: DirectedScenario, _ index: Int) -> [String] {
        scenario.node(index).lines.map(\.text).filter { $0.contains("evicts keys that others have room for") }
    }

    @Test("A node that evicts what its peer has room for warns in its log and its report, until the limits are alike")
    func warns() {
        let scenario = DirectedScenario.mesh(2)
        limit(scenario, 0)
        fill(scenario, 0)
        guard case .integer(let left) = scenario.run(1, "DBSIZE") else {
            Issue.record("no count")
            return
        }
        #expect(left < 350, "nothing was evicted")
        let text = scenario.report(0).evictionWarning
        #expect(text.contains("maxmemory is 390.6 KB here") && text.hasSuffix("(node2)"), "\(text)")
        #expect(warnings(scenario, 0) == [text])
        #expect(scenario.report(1).evictionWarning.isEmpty && warnings(scenario, 1).isEmpty)
        limit(scenario, 1)
        scenario.pass(3000)
        #expect(scenario.report(0).evictionWarning.isEmpty)
        #expect(scenario.rest() == [])
    }

    @Test("A minute after the last eviction there is nothing to warn of any more")
    func ends() {
        let scenario = DirectedScenario.mesh(2)
        limit(scenario, 0)
        fill(scenario, 0)
        scenario.pass(50_000)
        #expect(!scenario.report(0).evictionWarning.isEmpty)
        scenario.pass(12_000)
        #expect(scenario.report(0).evictionWarning.isEmpty)
    }

    @Test("A node keeps the keys that only its peer's clients read", arguments: ["allkeys-lru", "allkeys-lfu"])
    func remoteReads(policy: String) {
        let scenario = DirectedScenario.mesh(2)
        for index in 0..<2 { scenario.run(index, "CONFIG SET maxmemory-policy \(policy) maxmemory 200000") }
        let value = String(repeating: "x", count: 1000)
        let hot = (0..<10).map { "{a}hot\($0)" }
        for key in hot { scenario.run(0, "SET \(key) \(value)") }
        var found = ReplyValue.integer(0)
        for turn in 0..<30 {
            scenario.node(1).core.executor.publishCounters()
            for index in 0..<2 {
                let seconds = UInt32(scenario.cluster.moment(index).unixMilliseconds / 1000)
                scenario.node(index).core.executor.context.pointee.access.seconds = seconds
            }
            found = scenario.run(1, "TOUCH " + hot.joined(separator: " "))
            for number in 0..<20 { scenario.run(0, "SET {a}cold\(turn):\(number) \(value)", later: 10) }
        }
        #expect(found == .integer(10))
        #expect(scenario.node(0).core.executor.context.pointee.evictedKeys > 300)
    }
}
