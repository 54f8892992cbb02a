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
    /// Returns a node whose data may take 29 MB, and whose data and grants together may take 54 MB.
    private func node() -> NodeHarness {
        var settings = Settings()
        settings.set(.memoryLimit, .integer(128 << 20), from: .configSet)
        settings.set(.maxmemory, .integer(28 << 20), from: .configSet)
        return NodeHarness(settings: settings, databaseCount: Limits.storedDatabases)
    }

    /// Returns a node that has a set of 12 MB.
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

    /// Returns a cache node whose process uses `overheadBytes` besides the data, which has lowered the limit of its
    /// data.
    private func cache(residentBytes: Int, overheadBytes: Int) -> NodeHarness {
        var settings = Settings()
        settings.set(.memoryLimit, .integer(1 << 30), from: .configSet)
        settings.set(.maxmemory, .integer(750 << 20), from: .configSet)
        settings.set(.maxmemoryPolicy, .text("allkeys-lru"), from: .configSet)
        let harness = NodeHarness(settings: settings)
        var reading = MemoryPressure.Reading()
        reading.residentBytes = residentBytes
        reading.usedBytes = residentBytes - overheadBytes
        var pressure = MemoryPressure()
        pressure.note(reading, settings.memoryShares, now: .zero)
        harness.node.adopt(pressure, residentBytes: residentBytes, settings.memoryShares)
        return harness
    }

    @Test("A cache evicts for a SET even if its ceiling is below half of maxmemory") func lowCeiling() {
        let harness = cache(residentBytes: 978 << 20, overheadBytes: 800 << 20)
        #expect(harness.node.memory.enforcedBytes < 300 << 20)
        harness.node.memory.report(changeBytes: harness.node.memory.enforcedBytes - (3 << 20))
        let value = String(repeating: "v", count: 20_000)
        #expect((0..<300).allSatisfy { harness("SET", "\($0)", value) == "+OK" })
    }

    @Test("A cache takes a SET while the buffers of clients fill half of a low ceiling, but not half of maxmemory")
    func buffersUnderCeiling() {
        let harness = cache(residentBytes: 978 << 20, overheadBytes: 800 << 20)
        harness.node.memory.report(changeBytes: 100 << 20)
        harness.node.memory.clientBytes.store(200 << 20, ordering: .relaxed)
        #expect(harness.node.memory.isOverLimit == true)
        #expect(harness("SET", "key", "value") == "+OK")
        harness.node.memory.clientBytes.store(400 << 20, ordering: .relaxed)
        #expect(harness("SET", "key", "other").hasPrefix("-OOM"))
        #expect(harness("GET", "key").hasSuffix("value"))
    }

    @Test("A cache takes strong writes while eviction follows a falling ceiling, but not once it has failed")
    func fallingCeiling() {
        let harness = cache(residentBytes: 900 << 20, overheadBytes: 300 << 20)
        harness.node.memory.report(changeBytes: 750 << 20)
        #expect(harness.node.memory.enforcedBytes < 650 << 20)
        #expect(harness.node.memory.isFullForStrongKeys == false)
        harness.node.memory.noteEviction(hasFailed: true)
        #expect(harness.node.memory.isFullForStrongKeys == true)
    }

    @Test("A grant does not promise the memory that the allocators have wasted") func overhead() {
        let harness = nodeWithSet()
        harness.node.adopt(MemoryPressure(), residentBytes: 100 << 20, harness.node.settings.memoryShares)
        #expect(harness("COPY", "set", "copy").hasPrefix("-OOM"))
        harness.node.adopt(MemoryPressure(), residentBytes: 50 << 20, harness.node.settings.memoryShares)
        #expect(harness("COPY", "set", "copy") == ":1")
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

    /// Takes all memory that a command could get, including what is set aside for removals.
    private func withoutMemory(on harness: NodeHarness, _ body: () -> Void) {
        var heldBytes = 0
        let freeBytes = harness.node.memory.grantableBytes(for: .removal)
        let isGranted = harness.node.memory.grant(freeBytes, held: &heldBytes, for: .removal)
        #expect(isGranted)
        body()
        harness.node.memory.endGrant(held: &heldBytes)
    }

    @Test("A path that matches very many values needs a grant, and changes nothing without one") func documents() {
        let harness = node()
        let text = "[" + Array(repeating: "7", count: 10_000).joined(separator: ",") + "]"
        #expect(harness("JSON.SET", "doc", "$", text) == "+OK")
        withoutMemory(on: harness) {
            for line in [
                "JSON.SET doc $[*] 1", "JSON.MERGE doc $[*] 1", "JSON.MSET new $ 1 doc $[*] 1", "JSON.DEL doc $[*]",
                "JSON.NUMINCRBY doc $[*] 1", "JSON.ARRTRIM doc $ 0 0",
            ] {
                #expect(harness.line(line).hasPrefix("-OOM"), "\(line)")
            }
            #expect(harness("JSON.SET", "doc", "$[0]", "7") == "+OK")
        }
        #expect(harness.text("JSON.GET", "doc") == text)
        #expect(harness("EXISTS", "new") == ":0")
        #expect(harness("JSON.DEL", "doc", "$[*]") == ":10000")
        #expect(harness.node.memory.grantedBytes == 0)
    }

    @Test("So does a command on very many entries of a stream") func streams() {
        let harness = node()
        let ids = (1...40_000).map { "\($0)-1" }
        for id in ids { _ = harness("XADD", "s", id, "f", "v") }
        #expect(harness.line("XGROUP CREATE s group 0") == "+OK")
        for _ in 0..<30 { _ = harness.line("XREADGROUP GROUP group worker COUNT 1000 STREAMS s >") }
        let some = Array(ids.prefix(8000))
        withoutMemory(on: harness) {
            for line in [
                "XRANGE s - +", "XREAD STREAMS s 0", "XTRIM s MAXLEN 0", "XADD s MAXLEN 0 * f v", "DUMP s",
                "XGROUP DESTROY s group", "XGROUP DELCONSUMER s group worker",
            ] {
                #expect(harness.line(line).hasPrefix("-OOM"), "\(line)")
            }
            for head in [["XDEL", "s"], ["XCLAIM", "s", "group", "other", "0"], ["XDELEX", "s", "IDS", "8000"]] {
                #expect(harness(head + some).hasPrefix("-OOM"), "\(head[0])")
            }
            #expect(harness.line("XTRIM s MAXLEN 39000") == ":1000")
        }
        #expect(harness.line("XGROUP DELCONSUMER s group worker") == ":30000")
        #expect(harness("XLEN", "s") == ":39000")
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
