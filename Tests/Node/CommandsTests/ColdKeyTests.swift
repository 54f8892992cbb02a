/// Commands on keys whose values are in the tier. The transcripts check the replies; these tests check the reads.
import A2Keyspace
import Testing

@Suite struct ColdKeyTests {
    private let store = ColdStore.inMemory(fingerprintKey: (1, 2), spillsAll: true)

    @Test(
        "A command that needs no value reads nothing",
        arguments: ["EXISTS s h", "TYPE s", "TYPE h", "TTL s", "TTL h", "SET s new", "DEL s", "DBSIZE", "SCAN 0"])
    func withoutReading(request: String) {
        let node = NodeHarness(coldStore: store)
        _ = node("SET", "s", "text", "EX", "100")
        _ = node("HSET", "h", "field", "text")
        #expect(store.statistics.recordCount == 2)
        #expect(!node.line(request).hasPrefix("-"))
        #expect(store.statistics.reads == 0)
    }

    @Test("No record outlives its key", arguments: ["DEL s h", "UNLINK s h"])
    func released(request: String) {
        let node = NodeHarness(coldStore: store)
        _ = node("SET", "s", "text")
        _ = node("HSET", "h", "field", "text")
        #expect(store.statistics.recordCount == 2)
        #expect(!node.line(request).hasPrefix("-"))
        #expect(store.statistics.recordCount == 0)
    }
}
