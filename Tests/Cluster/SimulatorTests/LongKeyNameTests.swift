/// The elements of a collection do not repeat its key's name: not in frames, in states, or in memory.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Testing

@testable import A2Simulator

@Suite struct LongKeyNameTests {
    private static let name = "{a}" + String(repeating: "k", count: 5000)
    private static let members = (0..<600).map { "m\($0)" }.joined(separator: " ")
    /// A tenth of what 600 copies of the name take.
    private static let bytesMax = 300_000

    @Test(
        "A frame names the key once",
        arguments: [
            ["RPUSH # $", "LPOP # 300", "LTRIM # 1 1"], ["SADD # $", "SPOP # 500"], ["SADD {a}s $", "RENAME {a}s #"],
            ["MULTI", "SADD # $", "SET {a}s 1", "HSET #2 $", "HINCRBYFLOAT #2 n 0.5", "SREM # m7", "EXEC"],
        ])
    func frames(commands: [String]) {
        let scenario = DirectedScenario.mesh(2)
        let backlog = scenario.node(0).core.node.backlog
        let statesBefore = scenario.sum(\.statesJoined)
        for command in commands {
            let reply = scenario.run(0, command.replacing("#", with: Self.name).replacing("$", with: Self.members))
            if case .error(let text) = reply { Issue.record("\(text)") }
            #expect(backlog.largeFrameBytes < Self.bytesMax / 4)
            scenario.pass(200)
        }
        #expect(scenario.rest() == [])
        #expect(scenario.sum { $0.peers[0].bytesReceived } < Self.bytesMax)
        #expect(scenario.sum(\.statesJoined) == statesBefore)
        #expect(scenario.shown(Self.name).count == 1 && scenario.shown(Self.name) != ["nothing"])
    }

    @Test("A state in short slices does not repeat the name in each")
    func state() throws {
        let scenario = DirectedScenario.mesh(2)
        scenario.runAndDropLargeFrame(0, "SADD \(Self.name) \(Self.members) \(String(repeating: "x", count: 20_000))")
        #expect(scenario.rest() == [])
        #expect(scenario.run(1, "SCARD \(Self.name)") == .integer(601))
        let partition = scenario.node(1).core.partition(Slots.partition(Self.name))
        var export = StateExport(.everything)
        var bytes = ByteBuffer()
        export.writeHead(partition, into: &bytes)
        while !export.writeSlice(partition, bucketsMax: 1, into: &bytes) {}
        let byteCount = bytes.count
        #expect(byteCount < 70_000)
        var reader = try StateReader(bytes.view)
        var entries = 0
        while let item = try reader.next() {
            if case .entry(.plain(let entry)) = item, entry.place.key.count == Self.name.count { entries += 1 }
        }
        bytes.removeAll()
        #expect(entries == 601)
    }

    @Test("Decoded records and pending clears share the name")
    func memory() {
        var bytes = ByteBuffer()
        var clears = PendingClears()
        let clear = FrameContext(
            stamp: Stamp(rawValue: 1 << 40), dependencies: VersionVector(), prev: .zero, cut: .zero)
        Self.name.withBytes { name in
            for number in 0..<10 {
                "\(number)".withBytes {
                    var record = PlainRecord(CellPlace(database: 0, key: name, type: .set, part: .element, element: $0))
                    record.clears = true
                    record.append(to: &bytes)
                    clears.insert(clear, of: DatabaseKey(record.place))
                }
            }
        }
        var reader = ByteReader(bytes.view)
        var names = SharedKeyNames()
        var decoded = [DatabaseKey]()
        while case .key(let key, _) = RecordCodec.decode(&reader, sharing: &names) { decoded.append(key) }
        for keys in [decoded, clears.sortedKeys.map(\.key)] {
            #expect(keys.count == 10 && Set(keys.map { $0.key.withView(\.start) }).count == 1)
        }
        // Without the record that has the name, the others are malformed.
        reader = ByteReader(bytes.view.dropFirst(bytes.count - 4))
        #expect(RecordCodec.decode(&reader) == nil)
        bytes.removeAll()
    }
}
