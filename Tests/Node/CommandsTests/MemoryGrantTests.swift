/// Work that does not fit into memory-limit fails without an effect, and returns what it was granted.
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2Options
import A2TestSupport
import Synchronization
import Testing

@Suite struct MemoryGrantTests {
    /// The data may take 29 MB, and together with the work 54 MB.
    private func node() -> NodeHarness {
        var settings = Settings()
        settings.set(.memoryLimit, .integer(128 << 20), from: .configSet)
        settings.set(.maxmemory, .integer(28 << 20), from: .configSet)
        return NodeHarness(settings: settings, databaseCount: Limits.storedDatabases)
    }

    /// It has a set of 12 MB.
    private func nodeWithSet() -> NodeHarness {
        let harness = node()
        for number in 0..<120 { _ = harness("SADD", "set", "\(number)" + String(repeating: "x", count: 100_000)) }
        return harness
    }

    @Test("A result that does not fit is refused, and so is the transaction around it") func refusal() {
        let harness = nodeWithSet()
        #expect(harness("SET", "result", "former") == "+OK")
        #expect(harness("SUNIONSTORE", "result", "set").hasPrefix("-OOM the command needs about"))
        for command in [["MULTI"], ["DEL", "result"], ["SUNIONSTORE", "result", "set"]] { _ = harness(command) }
        #expect(harness("EXEC").hasPrefix("-OOM"))
        #expect(harness.text("GET", "result") == "former")
        #expect(harness("COPY", "set", "copy") == ":1")
        #expect(harness.node.memory.grantedBytes == 0)
    }

    @Test("While other work has all free memory, only small commands and removals run") func setAside() throws {
        let harness = nodeWithSet()
        let other = MemoryGrant(on: harness.node)
        try other.grow(to: harness.node.memory.grantableBytes(for: .work))
        for command in [
            ["COPY", "set", "copy"], ["SORT_RO", "set", "ALPHA"], ["ZUNION", "1", "set"], ["DUMP", "set"],
        ] {
            #expect(harness(command).hasPrefix("-OOM"), "\(command[0])")
        }
        #expect(harness("SET", "k", "v") == "+OK")
        #expect(harness.names("SPOP", "set", "100").count == 100)
        other.end()
        #expect(harness.node.memory.grantedBytes == 0)
    }

    @Test("The table of CLIENT TRACKING invalidates keys before it passes its share") func tracking() {
        let harness = node()
        #expect(harness("CLIENT", "TRACKING", "ON") == "+OK")
        for number in 0..<2000 { _ = harness("GET", "\(number)" + String(repeating: "k", count: 10_000)) }
        #expect(300...1000 ~= harness.node.listeners.tracking.keyCount.load(ordering: .relaxed))
    }

    @Test("An index that does not fit is freed, says what it needs, and is built once there is room") func index() {
        let harness = node()
        let vector = [UInt8](repeating: 60, count: 16384)
        for number in 0..<600 { _ = harness.run(["HSET", "doc:\(number)", "v"].map { Array($0.utf8) } + [vector]) }
        let dataBytes = harness.node.memory.dataBytes
        let fields = (0..<6).map { "v AS v\($0) VECTOR FLAT 6 TYPE FLOAT32 DIM 4096 DISTANCE_METRIC L2" }
        #expect(harness.line("FT.CREATE docs SCHEMA " + fields.joined(separator: " ")) == "+OK")
        let query = ["FT.SEARCH", "docs", "*", "LIMIT", "0", "0"]
        #expect(harness(query).contains("the index needs about"))
        #expect(harness.node.memory.dataBytes < 44 << 20)
        for partition in 0..<Slots.partitionCount { while harness.executor.maintain(partition, bucketsMax: 256) {} }
        #expect(harness.node.memory.dataBytes < dataBytes + (1 << 20))
        #expect(harness(query).hasPrefix("-OOM"))
        #expect(harness("SET", "k", "v") == "+OK")
        #expect(harness("CONFIG", "SET", "memory-limit", "1gb", "maxmemory", "0") == "+OK")
        harness.publishCounters()
        #expect(harness(query) == "*1 :600")
    }
}
