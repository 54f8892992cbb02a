/// A command that removes very many elements does not run on an event loop.
import A2Execution
import A2TestSupport
import Testing

@Suite(.longRunning) struct LargeRemovalTests {
    /// In `fill`, `#` stands for the number of an element.
    @Test(
        "An event loop hands a large removal over, before the command has changed anything",
        arguments: [
            (fill: "ZADD k # m#", removal: "ZREMRANGEBYSCORE k 11 +inf", size: "ZCARD k"),
            (fill: "SADD k m#", removal: "SPOP k 16990", size: "SCARD k"),
            (fill: "RPUSH k e#", removal: "LTRIM k 0 9", size: "LLEN k"),
            (fill: "XADD k #-1 f v", removal: "XADD k MAXLEN 10 * f v", size: "XLEN k"),
        ])
    func handOver(_ commands: (fill: String, removal: String, size: String)) {
        let harness = NodeHarness()
        for number in 1...17_000 { _ = harness.line(commands.fill.replacing("#", with: "\(number)")) }
        harness.longScripts = .handOver
        #expect(harness.line(commands.removal) == "")
        #expect(harness.line(commands.size) == ":17000")
        harness.longScripts = .runHere
        _ = harness.line(commands.removal)
        #expect(harness.line(commands.size) == ":10")
    }
}
