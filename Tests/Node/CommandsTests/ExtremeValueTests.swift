/// Well-formed requests, frames and states with extreme contents: none may stop the process.
///
/// `A2_SEED` sets the first seed and `A2_SECONDS` how long further seeds are tried. A trap ends the test process:
/// run the last seed that was printed with `A2_FUZZ_TRACE=1` to see its steps.
import A2Base
import A2Execution
import A2Keyspace
import A2Options
import A2TestSupport
import Foundation
import Testing

@testable import A2AdminCommands
@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct ExtremeValueTests {
    private static let isTraced = TestEnvironment.variable("A2_FUZZ_TRACE") != nil

    private static func say(_ line: String) { FileHandle.standardError.write(Data((line + "\n").utf8)) }

    /// The omitted commands would change who the client is, or turn its replies off.
    private static var rows: [Command.Reference] {
        CallMaker.rows.filter {
            !$0.pointee.flags.contains(.managesUsers) && !["multi", "client|reply"].contains($0.pointee.fullName)
        }
    }

    private static func word(_ node: ArgumentNode, _ row: Command.Reference, _ random: inout SeededRandom) -> [UInt8] {
        let isOfStream = row.pointee.group.description == "stream"
        let text: String
        switch (node.kind, node.name) {
        case (.key, _): text = SampleKeys.type(for: row, &random)
        case (_, "serialized-value"): return random.extremePayload()
        case (_, "path"): text = random.pick(["$", "$..*", "$..*", "$.a", ".a[0]", "$.b.a", "$.c", "$..[-1]"])
        case (_, "value") where row.pointee.group.description == "json":
            text = random.pick([random.extremeDecimal(), "[1,{}]", #""a""#, #"{"a":[null]}"#])
        case (_, "number") where row.pointee.group.description == "json": text = random.extremeDecimal()
        case (_, "index") where row.pointee.group.description == "search": text = "index"
        case (_, "query"): text = random.pick(["*", "1", "@1:[\(random.extremeDecimal()) \(random.extremeDecimal())]"])
        case (_, "group"), (_, "consumer"): text = random.pick(["a", "a", "a", "b"])
        case (_, "encoding"): text = random.pick(["i1", "u1", "i8", "i63", "u63", "i64"])
        case (_, let name) where isOfStream && (name.hasSuffix("id") || ["start", "end", "threshold"].contains(name)):
            text = random.extremeStreamID()
        case (_, "offset") where row.pointee.group.description == "bitmap":
            text = random.pick(["", "#"]) + "\(random.extremeInteger())"
        case (_, "min"), (_, "max"): text = random.pick(["", "", "(", "["]) + random.extremeDecimal()
        case (.integer, _), (.unixTime, _):
            text = random.below(8) == 0 ? random.extremeDecimal() : "\(random.extremeInteger())"
        case (.double, _): text = random.extremeDecimal()
        case (.pattern, _): text = random.pick(["*", "#", "*->a", "str*"])
        default: return random.extremeText()
        }
        return Array(text.utf8)
    }

    private func node(seed: UInt64) -> NodeHarness {
        var settings = Settings()
        // With this little memory the largest offsets are refused, and so cost no time.
        settings.usableMemoryBytes = 1
        let harness = NodeHarness(seed: seed, settings: settings, databaseCount: Limits.storedDatabases)
        fill(harness)
        return harness
    }

    private func fill(_ harness: NodeHarness) {
        for command in [["RESET"], ["FLUSHALL"]] + SampleKeys.commands(prefix: "", content: "1") {
            _ = harness(command)
        }
    }

    private func run(_ call: [[UInt8]], on harness: NodeHarness, seed: UInt64) throws {
        // PFSELFTEST takes no arguments, and would take most of the time.
        if call[0] == bytes("PFSELFTEST") { return }
        if Self.isTraced { Self.say(escapedCommand(call, limit: 300)) }
        var parser = A2TestSupport.ReplyParser()
        harness.run(call).withUnsafeBytes { parser.append($0) }
        _ = try parser.next()
        #expect(parser.bufferedCount == 0, "seed \(seed): \(escapedCommand(call, limit: 100)) has no whole reply")
    }

    /// Odd seeds have a peer. Each round keeps to the rows of one type and those of all types, so that what one command
    /// stores is read by the others. Returns how many writes of the peer the node took.
    private func fuzz(seed: UInt64) throws -> Int {
        Self.say("extreme values: seed \(seed)")
        let harness = node(seed: seed)
        let rows = Self.rows
        var maker = CallMaker(seed: seed, value: Self.word)
        var peer = ExtremePeer(seed: ~seed)
        var taken = 0
        for partition in 0..<Slots.partitionCount where seed % 2 == 1 { harness.executor.startCounting(partition) }
        for group in SampleKeys.types + ["bitmap"] {
            let own = rows.filter { $0.pointee.group.description == group }
            for _ in 0..<600 {
                let row = maker.random.pick(maker.random.below(4) == 0 ? rows : own)
                try run(maker.call(of: row), on: harness, seed: seed)
                if maker.random.below(12) == 0 {
                    let restore = ["RESTORE", group, "0"].map { Array($0.utf8) }
                    let payload = maker.random.extremePayload()
                    if maker.random.below(4) == 0 {
                        try run(restore + [payload, bytes("REPLACE")], on: harness, seed: seed)
                    }
                    try run([bytes("DUMP"), bytes(group)], on: harness, seed: seed)
                }
                if maker.random.below(60) == 0 { refill(group, harness, &maker.random) }
                if seed % 2 == 1, maker.random.below(3) == 0 {
                    if peer.write(to: harness, willSend: { if Self.isTraced { Self.say($0) } }) { taken += 1 }
                }
                harness.nowMilliseconds += maker.random.pick([0, 0, 1, 1000])
            }
            for partition in 0..<Slots.partitionCount { _ = harness.executor.maintain(partition, bucketsMax: 128) }
            try run([bytes("INFO"), bytes("everything")], on: harness, seed: seed)
        }
        try evictAll(harness, policy: maker.random.pick(["volatile-ttl", "allkeys-lru", "allkeys-lfu"]), seed: seed)
        return taken
    }

    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func refill(_ group: String, _ harness: NodeHarness, _ random: inout SeededRandom) {
        if Self.isTraced { Self.say("(all keys anew)") }
        fill(harness)
        if group == "hyperloglog" { _ = harness.run([bytes("SET"), bytes(group), random.extremeHyperLogLog()]) }
    }

    private func evictAll(_ harness: NodeHarness, policy: String, seed: UInt64) throws {
        for call in [["CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", "1"], ["SET", "a", "1"]] {
            try run(call.map(bytes), on: harness, seed: seed)
        }
    }

    @Test("Extreme arguments, payloads and peer data stop no node", .longRunning)
    func contents() throws {
        let first = Search.fuzzerSeed()
        let deadline = Deadline(seconds: Search.seconds ?? 0)
        var seed = first
        while seed < first + 4 || !deadline.hasPassed {
            let taken = try fuzz(seed: seed)
            #expect(seed % 2 == 0 || taken > 1000, "seed \(seed): the node refuses most of the peer's writes")
            seed += 1
        }
    }

    @Test("Every setting takes the ends of its range or refuses them")
    func settings() throws {
        let names = Settings().parameters { _ in true }.map(\.name)
        let harness = node(seed: 1)
        let reads =
            SampleKeys.types.map { ["OBJECT", "ENCODING", $0] } + [["XINFO", "STREAM", "stream"], ["ACL", "LOG"]]
        for name in names where name != "requirepass" {
            let former = harness("CONFIG", "GET", name)
            let value = Settings().parameters { $0 == name }[0].value
            for extreme in [Int64.max, .min, .max / 1000, 1 << 31 - 1, 1 << 30, 0, -1] {
                if Self.isTraced { Self.say("CONFIG SET \(name) \(extreme)") }
                guard harness("CONFIG", "SET", name, "\(extreme)") == "+OK" else { continue }
                for call in reads + [
                    ["XADD", "stream", "MAXLEN", "~", "1", "*", "a", "1"], ["EVAL", "return 1", "0"],
                ] {
                    try run(call.map(bytes), on: harness, seed: 1)
                }
                _ = harness("CONFIG", "SET", name, value)
            }
            #expect(harness("CONFIG", "GET", name) == former)
        }
    }

    @Test("PFCOUNT of full registers is the largest integer")
    func fullHyperLogLog() {
        let harness = NodeHarness()
        for four: [UInt8] in [[0xB2, 0x2C, 0xCB], [0xFF, 0xFF, 0xFF]] {
            let value = bytes("HYLL") + [UInt8](repeating: 0, count: 12) + repeatElement(four, count: 4096).joined()
            _ = harness.run([bytes("SET"), bytes("full"), value])
            #expect(harness("PFCOUNT", "full") == ":\(Int64.max)")
            #expect(harness("PFCOUNT", "full", "missing") == ":\(Int64.max)")
        }
    }
}
