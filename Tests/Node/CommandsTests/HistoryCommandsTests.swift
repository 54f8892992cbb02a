/// A2.HOT, A2.HISTORY and A2.EVENTS, by a clock that the test sets.
import A2Base
import Testing

@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct HistoryCommandsTests {
    private func pass(seconds: Int64, _ harness: NodeHarness) {
        harness.nowMilliseconds += seconds * 1000
        harness.publishCounters()
    }

    @Test("Hot keys are found among many cold ones, in a load that repeats itself, and are forgotten")
    func hot() {
        let harness = NodeHarness()
        harness.publishCounters()
        for number in 0..<2000 {
            for line in ["GET first", "GET cold:\(number)", "GET first", "INCR second"] { _ = harness(line: line) }
        }
        pass(seconds: 5, harness)
        let keys = harness.node.statistics.hotKeys.hottest(nowMilliseconds: harness.nowMilliseconds).keys
        #expect(keys.map(\.name.text) == ["first", "second"])
        #expect(3400...4600 ~= keys[0].uses && keys[0].writes == 0 && keys[1].writes == keys[1].uses)
        #expect(harness(line: "A2.HOT 1").contains("first") && !harness(line: "A2.HOT 1").contains("second"))
        pass(seconds: 5, harness)
        #expect(harness(line: "A2.HOT").hasSuffix("uses :0 $4 keys *0"))
        #expect(harness(line: "A2.HOT -1").hasPrefix("-ERR"))
    }

    @Test("The history has a sample for every ten seconds of the last hour")
    func history() {
        let harness = NodeHarness()
        for _ in 0..<400 { pass(seconds: 10, harness) }
        for _ in 0..<7 { _ = harness("PING") }
        pass(seconds: 10, harness)
        let last = harness(line: "A2.HISTORY \(harness.nowMilliseconds)")
        #expect(last.hasPrefix("*1 ") && last.contains("length-ms :10000 $8 commands :7 "))
        #expect(harness(line: "A2.HISTORY").hasPrefix("*360 "))
    }

    @Test("The last thousand events are kept; a user without all keys sees neither them nor the hot keys")
    func events() throws {
        let events = RecentEvents()
        for number in 1...1100 { events.add("event", level: "notice", unixMilliseconds: Int64(number)) }
        var process = ProcessInterface()
        process.events = { events.all }
        let harness = NodeHarness(process: process)
        #expect(
            harness(line: "A2.EVENTS").hasPrefix("*1000 *8 $2 id :101 ")
                && harness(line: "A2.EVENTS 1099").hasPrefix("*2 "))
        for (rules, isAllowed) in [("+@all ~own:*", false), ("+@all -@admin ~*", false), ("+@admin %R~*", true)] {
            var user = UserRules(.shared, allChannels: false)
            try user.apply(all: Array(rules.utf8).words, allChannels: false)
            harness.session.pointee.user = User(Array("u".utf8), user)
            for line in ["A2.EVENTS", "A2.HOT"] {
                #expect(harness(line: line).hasPrefix(isAllowed ? "*" : "-NOPERM"), "\(rules)")
            }
        }
    }
}

extension NodeHarness {
    fileprivate func callAsFunction(line: String) -> String { self(line.split(separator: " ").map(String.init)) }
}
