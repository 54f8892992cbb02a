/// Commands on keys whose values are in the tier. The transcripts check the replies; these tests check the reads.
import A2Base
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

    @Test("A digest reads nothing, and equals that of a node without a tier")
    func digest() {
        let store = ColdStore.inMemory(fingerprintKey: Fingerprint.key(named: ByteView("a2")), spillsAll: true)
        let nodes = [NodeHarness(coldStore: store), NodeHarness()]
        let writes = [
            "SET s text EX 100", "HSET h a 1 b text", "EXPIRE h 50", "ZADD z 1.5 a", "PFADD p a", "JSON.SET j $ [1,2]",
            "JSON.SET j $[0] 3", "RPUSH l" + String(repeating: " element", count: 900),
        ]
        for node in nodes { for write in writes { #expect(!node.line(write).hasPrefix("-")) } }
        let reads = store.statistics.reads
        #expect(nodes[0].line("A2.DIGEST KEYS") == nodes[1].line("A2.DIGEST KEYS"))
        #expect(store.statistics.reads == reads && store.statistics.recordCount >= 5)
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
