/// Whole nodes under a steady stream of new limiter keys, while one member is cut off.
import A2Base
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct LongAbsenceTests {
    private let partition = Slots.partition("{a}")

    /// Each key expires after a second. Upkeep runs ten times a second, as in a server. Returns the mean memory of nodes 0 and
    /// 1 in each second.
    private func load(_ scenario: DirectedScenario, seconds: Int, keysPerSecond: Int) -> [Int] {
        var number = 0
        return (0..<seconds).map { second in
            var bytes = 0
            for tick in 1...10 {
                while number < (second * 10 + tick) * keysPerSecond / 10 {
                    let key = "{a}\(1_000_000 + number)"
                    let commands = [
                        ["INCR \(key)", "EXPIRE \(key) 1"], ["SET \(key) v PX 1000"],
                        ["HSET \(key) f v", "EXPIRE \(key) 1"],
                    ]
                    for command in commands[number % 3] { scenario.run(number % 2, command, later: 0) }
                    number += 1
                }
                scenario.pass(100)
                for index in 0..<2 {
                    scenario.cluster.maintain(index, scenario.node(index), partition)
                    bytes += scenario.node(index).core.partition(partition).pointee.usedBytes
                }
            }
            return bytes / 20
        }
    }

    private func withoutThirdNode() -> DirectedScenario {
        let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) { $0.timing.antiEntropyMilliseconds = 30_000 }
        scenario.pass(3000)
        for index in 0..<2 { scenario.part(index, 2) }
        return scenario
    }

    private func expectAgreement(_ scenario: DirectedScenario) {
        scenario.run(0, "SET {a}last v")
        #expect(scenario.rest() == [])
        scenario.pass(2000)
        #expect(Set((0..<3).map { text(scenario.run($0, "A2.DIGEST \(partition)", later: 0)) }).count == 1)
        for index in 0..<3 { #expect(scenario.run(index, "KEYS *").leaves == ["{a}last"]) }
    }

    @Test("Memory after ten minutes is within 10% of that after one")
    func tenMinutes() {
        let scenario = withoutThirdNode()
        let bytes = load(scenario, seconds: 600, keysPerSecond: 6)
        let first = bytes[50..<60].reduce(0, +) / 10
        let last = bytes[590..<600].reduce(0, +) / 10
        print("a member is away: \(first) bytes after one minute, \(last) after ten")
        #expect(last * 10 <= first * 11)
        expectAgreement(scenario)
    }

    @Test("The sweep keeps up with one partition's share of 20,000 keys a second")
    func rate() {
        let scenario = withoutThirdNode()
        let rate = 20_000 / Slots.partitionCount + 1
        _ = load(scenario, seconds: 45, keysPerSecond: rate)
        // The keys of the first ten seconds are kept for the absent member. Later ones stay for 11 seconds, plus one
        // sweep.
        for index in 0..<2 {
            let keyCount = scenario.node(index).core.partition(partition).pointee.keyCount
            #expect(keyCount < (10 + 11 + 3) * rate)
        }
        expectAgreement(scenario)
    }
}
