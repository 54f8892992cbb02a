/// A value that needs longer on a link than silence is allowed to last: it arrives, and the link stays up.
import A2Commands
import A2Membership
import A2NodeState
import A2RESP
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct SlowLinkTests {
    private static let bytesPerMillisecond = 50

    /// Two nodes whose connections carry 50 KB a second from here on.
    private func slowPair() -> DirectedScenario {
        let scenario = DirectedScenario.mesh(2)
        for number in scenario.cluster.openConnections {
            for end in 0...1 {
                scenario.cluster.connections[number].pipes[end].bytesPerMillisecond = Self.bytesPerMillisecond
                // The size of the kernel's send buffer.
                scenario.cluster.connections[number].pipes[end].capacity = 1 << 14
            }
        }
        return scenario
    }

    /// Lets time pass until the value has `length` bytes on both nodes, for at most a minute. Returns the time that
    /// this took.
    private func millisecondsUntil(_ key: String, has length: Int, _ scenario: DirectedScenario) -> Int64 {
        let start = scenario.cluster.now
        while scenario.cluster.now - start < 60_000 {
            let lengths = (0..<2).map { scenario.run($0, "STRLEN \(key)", later: 10) }
            if lengths.allSatisfy({ $0 == .integer(Int64(length)) }) { break }
        }
        return scenario.cluster.now - start
    }

    @Test("A large frame does not hold up signs of life or the other direction, and later frames follow it")
    func largeFrame() {
        let scenario = slowPair()
        let size = 200_000
        let ideal = Int64(size / Self.bytesPerMillisecond)
        scenario.run(0, "SET {a}large \(String(repeating: "x", count: size))")
        scenario.pass(500)
        scenario.run(0, "SET {b}small 1")
        scenario.run(1, "SET {c}back 1")
        #expect(millisecondsUntil("{c}back", has: 1, scenario) < ideal / 3)
        #expect(millisecondsUntil("{b}small", has: 1, scenario) < ideal * 3 / 2)
        #expect(scenario.run(1, "STRLEN {a}large", later: 0) == .integer(Int64(size)))
        for index in 0..<2 {
            #expect(!scenario.node(index).lines.contains { $0.text.contains("closing the link to reconnect") })
        }
        #expect(scenario.rest() == [])
    }

    @Test("A state that takes twice as long as silence may arrives in about that, and small frames pass it")
    func largeState() {
        let scenario = slowPair()
        let size = 200_000
        let ideal = Int64(size / Self.bytesPerMillisecond)
        scenario.runAndDropLargeFrame(0, "SET {a}large \(String(repeating: "x", count: size))")
        // The partition's state has been requested, and is under way.
        scenario.pass(500)
        scenario.run(0, "SET {b}small 1")
        scenario.run(1, "SET {c}back 1")
        let small = max(
            millisecondsUntil("{b}small", has: 1, scenario), millisecondsUntil("{c}back", has: 1, scenario))
        #expect(small < ideal / 3, "\(small) ms")
        #expect(scenario.run(1, "STRLEN {a}large") == .integer(0))
        let large = millisecondsUntil("{a}large", has: size, scenario)
        #expect(large < ideal * 3 / 2, "\(large) ms")
        for index in 0..<2 {
            #expect(!scenario.node(index).lines.contains { $0.text.contains("closing the link to reconnect") })
        }
        #expect(scenario.rest() == [])
    }

    @Test("A process ends only when its peer has what the link could not take at once", arguments: [1, 40])
    func handOver(values: Int) {
        let scenario = slowPair()
        let size = 120_000 / values
        for index in 0..<values { scenario.run(0, "SET {a}\(index) \(String(repeating: "x", count: size))", later: 0) }
        let waited = millisecondsToHandOver(scenario)
        scenario.cluster.restart(0)
        #expect(waited < scenario.node(1).settings.timing.handOverMilliseconds)
        for index in 0..<values { #expect(scenario.run(1, "STRLEN {a}\(index)", later: 0) == .integer(Int64(size))) }
    }

    @Test("A peer that is too slow holds the end up for a bounded time, and the log names it")
    func handOverInVain() {
        let scenario = slowPair()
        scenario.run(0, "SET {a}large \(String(repeating: "x", count: 1_000_000))")
        let node = scenario.node(0)
        #expect(abs(millisecondsToHandOver(scenario) - node.settings.timing.handOverMilliseconds) <= 10)
        scenario.cluster.restart(0)
        #expect(node.lines.contains { $0.text.hasPrefix("this node is stopping before node 2") })
    }

    private func millisecondsToHandOver(_ scenario: DirectedScenario) -> Int64 {
        let cluster = scenario.cluster
        let start = scenario.cluster.now
        scenario.node(0).stack.request(.handOver, cluster.moment(0))
        while !scenario.node(0).stack.hasHandedOver(cluster.moment(0)) { scenario.pass(10) }
        return cluster.now - start
    }
}
