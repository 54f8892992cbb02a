/// The folders of strong keyspaces on the real file system and in memory. `VotingWorld` covers crashes and full disks.
import A2Base
import A2Consensus
import A2Simulator
import A2Storage
import A2TestSupport
import Foundation
import Testing

@Suite struct StrongStoreTests {
    private let keyspace = KeyspaceID(rawValue: 0xAB)
    private let ballot = Ballot(counter: 3, voter: VoterID(rawValue: 1))

    private func perform(_ operations: [DiskOperation], _ store: StrongStore) throws -> [DiskOutcome] {
        try store.perform(operations.map { DiskRequest(keyspace, $0) }, unixMilliseconds: 0).map(\.outcome)
    }

    private func open(_ store: StrongStore, as id: UInt64) throws -> (voter: StoredVoter, hasWarning: Bool) {
        let outcomes = try perform([.open(newVoter: VoterID(rawValue: id), label: [7])], store)
        guard case .opened(let voter) = outcomes.last else { throw TestSupportError("\(outcomes)") }
        return (voter, outcomes.count > 1)
    }

    private func payload(_ index: Int) -> [UInt8] { [UInt8](repeating: UInt8(index), count: 500) }

    /// Entries 1 to 40 in several segments, of which 30 are committed, and a snapshot that begins after entry 20.
    private func fill(_ directory: String, on disk: any Disk) throws {
        let store = StrongStore(in: directory, on: disk, segmentBytes: 4096)
        _ = try open(store, as: 1)
        let voters = VoterSet(zones: [[Voter(id: ballot.voter, node: 1, region: "")]], zoneFailures: 0)
        let mark = SnapshotMark(
            first: LogPosition(index: 20, ballot: ballot), lastIndex: 22,
            configuration: Configuration(voters, scope: .automatic, founder: 1), byteCount: 3)
        let replaced = (1...25).map { LogChange.entry(LogItem(ballot: .zero, .payload([0])), index: $0) }
        let entries = (1...40).map { LogChange.entry(LogItem(ballot: ballot, .payload(payload($0))), index: $0) }
        let outcomes = try perform(
            [
                .write(replaced + [.promise(ballot)] + entries + [.commit(30)]),
                .writeDraft(draft: 0, chunks: [[1], [], [2, 3]]),
                .write([.snapshot(mark, keepsLog: true)]), .readEntries(21...22, bytesMax: 1, .runner),
            ], store)
        guard case .entries(let items, 21, _) = outcomes[1] else { throw TestSupportError("\(outcomes)") }
        #expect(items.first?.payload == payload(21))
        try store.close()
    }

    private func checkContents(_ directory: String, on disk: any Disk) throws {
        #expect(try StrongFolder.list(in: directory, on: disk) == [keyspace])
        let folder = try StrongFolder(keyspace, in: directory, on: disk)
        #expect(folder.label == [7] && folder.commit == 30 && folder.lastIndex == 40 && folder.promised == ballot)
        var chunks: [[UInt8]] = []
        var payloads: [[UInt8]] = []
        try folder.replay { order in
            if case .load(let chunk) = order { chunks.append(chunk) }
            if case .apply(let more, _) = order { payloads += more }
        }
        #expect(chunks == [[1], [], [2, 3]] && payloads == (21...30).map(payload))
    }

    private func roundTrip(_ directory: String, on disk: any Disk) throws {
        try fill(directory, on: disk)
        try checkContents(directory, on: disk)
        let store = StrongStore(in: directory, on: disk)
        let (voter, hasWarning) = try open(store, as: 2)
        #expect(voter.id.rawValue == 1 && voter.commit == 30 && !hasWarning)
        _ = try perform([.remove], store)
        #expect(try disk.list(directory + "/strong") == [])
    }

    @Test("A folder whose removal was interrupted is deleted after the next start") func interruptedRemoval() throws {
        let disk = MemoryDisk()
        try fill("/", on: disk)
        let folder = "/strong/" + (try disk.list("/strong")[0])
        try disk.rename(folder, to: folder + ".tmp")
        try StrongStore(in: "/", on: disk).releaseRetired(shipped: nil, isCrowded: false)
        #expect(try disk.list("/strong") == [])
    }

    @Test("Older snapshots and their log are kept as the options say, also across restarts") func history() throws {
        let disk = MemoryDisk()
        let voters = VoterSet(zones: [[Voter(id: ballot.voter, node: 1, region: "")]], zoneFailures: 0)
        func start() throws -> StrongStore {
            let store = StrongStore(in: "/", on: disk, segmentBytes: 4096)
            try store.maintain(SnapshotRetention(count: 2, reachUnixMilliseconds: 0))
            _ = try open(store, as: 1)
            return store
        }
        for round in 1...5 {
            let store = try start()
            let indices = 20 * round - 19...20 * round
            let mark = SnapshotMark(
                first: LogPosition(index: indices.upperBound, ballot: ballot), lastIndex: indices.upperBound,
                configuration: Configuration(voters, scope: .automatic, founder: 1), byteCount: 1)
            let entries = indices.map { LogChange.entry(LogItem(ballot: ballot, .payload(payload($0))), index: $0) }
            let operations: [DiskOperation] = [
                .write(entries + [.commit(indices.upperBound)]), .writeDraft(draft: 0, chunks: [[UInt8(round)]]),
                .write([.snapshot(mark, keepsLog: true)]),
            ]
            _ = try store.perform(operations.map { DiskRequest(keyspace, $0) }, unixMilliseconds: Int64(1000 * round))
            try store.close()
        }
        let store = try start()
        for (count, reach, oldest) in [(2, 999, 0), (2, 2500, 2), (3, .max, 3), (2, 0, 4), (1, .max, 5)] {
            var retention = SnapshotRetention(count: count, reachUnixMilliseconds: Int64(reach))
            // In this round the size of the history decides, not its age.
            if reach == 0 { retention.ratio = 1 }
            for _ in 0..<5 { try store.maintain(retention) }
            let earlier = try StrongFolder.earlierCheckpoints(of: keyspace, in: "/", on: disk)
            var chunks: [[UInt8]] = []
            var payloads: [[UInt8]] = []
            try StrongFolder(keyspace, in: "/", from: earlier.first, on: disk).replay { order in
                if case .load(let chunk) = order { chunks.append(chunk) }
                if case .apply(let more, _) = order { payloads += more }
            }
            #expect(chunks == (oldest == 0 ? [] : [[UInt8(oldest)]]))
            #expect(payloads == (1...100).dropFirst(20 * oldest).map(payload))
            #expect(try disk.list("/strong/\(keyspace)/snapshot").count == 6 - max(oldest, 1))
            #expect(try disk.list("/strong/\(keyspace)/log").count { $0 != "summary" } <= 4 * (5 - oldest) + 3)
        }
    }

    @Test("Zeros in the place of synced entries are damage, also after a crash", arguments: [false, true])
    func zeroedTail(losesPower: Bool) throws {
        let disk = SimDisk(seed: 1)
        var store: StrongStore? = StrongStore(in: "/", on: disk, segmentBytes: 1 << 16)
        _ = try open(#require(store), as: 1)
        for index in 1...3 {
            let entry = LogChange.entry(LogItem(ballot: ballot, .payload(payload(index))), index: index)
            _ = try perform([.write([entry])], #require(store))
        }
        if losesPower { try store?.maintain(nil) }
        store = nil
        if losesPower { disk.crash() } else { disk.kill() }
        let path = try #require(disk.paths.last { $0.hasSuffix(".a2l") })
        var bytes = try #require(disk.bytes(of: path))
        for index in 1200..<2000 { bytes[index] = 0 }
        disk.setBytes(bytes, of: path)
        let (voter, hasWarning) = try open(StrongStore(in: "/", on: disk, segmentBytes: 1 << 16), as: 2)
        #expect(voter.id.rawValue == 1 && voter.lostEnd?.index == 3 && hasWarning)
    }

    @Test("A last segment that is cut within a batch is damage, also after a crash") func truncation() throws {
        let directory = try TemporaryDirectory()
        let store = StrongStore(in: directory.path, on: SystemDisk(), segmentBytes: 1 << 16)
        _ = try open(store, as: 1)
        for index in 1...3 {
            _ = try perform([.write([.entry(LogItem(ballot: ballot, .payload(payload(index))), index: index)])], store)
        }
        let log = directory.file("strong/\(keyspace)/log")
        let name = try #require(try SystemDisk().list(log).first { $0.first?.isNumber == true })
        try FileHandle(forWritingTo: URL(filePath: log + "/" + name)).truncate(atOffset: 900)
        let (voter, hasWarning) = try open(
            StrongStore(in: directory.path, on: SystemDisk(), segmentBytes: 1 << 16), as: 2)
        #expect(voter.id.rawValue == 1 && voter.lostEnd?.index == 3 && hasWarning)
    }

    @Test("A folder replays its snapshot and its committed entries, and can be removed") func replay() throws {
        let directory = try TemporaryDirectory()
        try roundTrip(directory.path, on: SystemDisk())
        let memory = MemoryDisk()
        try memory.makeDirectory("/data", permissions: 0)
        try roundTrip("/data", on: memory)
    }

    @Test("A restored state is no log: a recovery turns it into a snapshot, and an owner's entries delete it")
    func restored() throws {
        let disk = SimDisk(seed: 1)
        try StrongFolder.writeRestored(keyspace, label: [7], chunks: [[1], [2]], in: "/", on: disk)
        let store = StrongStore(in: "/", on: disk, segmentBytes: 4096)
        let new = KeyspaceID(rawValue: 2)
        let node = ConsensusNode(node: 1, region: "", isDurable: true, random: SeededRandom(seed: 1))
        let voters = VoterSet(zones: [[Voter(id: ballot.voter, node: 1, region: "")]], zoneFailures: 0)
        for input in [
            ConsensusInput.open(keyspace, first: Configuration(voters, scope: .automatic, founder: 1), label: [7]),
            .recover(keyspace, as: new),
        ] {
            node.take(input)
            try store.perform(node.finish().output.diskRequests, unixMilliseconds: 0).forEach(node.take)
        }
        #expect(node.statuses.map(\.role) == [.forwarder])
        for id in [keyspace, new] {
            var chunks: [[UInt8]] = []
            try StrongFolder(id, in: "/", on: disk).replay { if case .load(let chunk) = $0 { chunks.append(chunk) } }
            #expect(chunks == [[1], [2]])
        }
        #expect(try StrongFolder(new, in: "/", on: disk).commit == 1)
        _ = try perform([.write([.entry(LogItem(ballot: ballot, .barrier), index: 1)])], store)
        #expect(!disk.paths.contains { $0.hasSuffix("restored") })
    }

    @Test("A copy keeps the log, and is another voter") func copy() throws {
        let original = try TemporaryDirectory()
        let copy = try TemporaryDirectory()
        try fill(original.path, on: SystemDisk())
        try FileManager.default.copyItem(atPath: original.file("strong"), toPath: copy.file("strong"))
        let (voter, hasWarning) = try open(StrongStore(in: copy.path, on: SystemDisk()), as: 2)
        #expect(voter.id.rawValue == 2 && hasWarning)
        try checkContents(copy.path, on: SystemDisk())
        #expect(try open(StrongStore(in: copy.path, on: SystemDisk()), as: 3).voter.id.rawValue == 2)
    }

    @Test(
        "A folder with any file damaged or missing keeps what is readable, and knows what it lacks",
        arguments: ["voter", "checkpoint", "snapshot", "log"], [false, true])
    func damage(part: String, isMissing: Bool) throws {
        let directory = try TemporaryDirectory()
        try fill(directory.path, on: SystemDisk())
        let folder = directory.file("strong/\(keyspace)")
        let inner = (try? SystemDisk().list("\(folder)/\(part)"))?.filter { $0.contains(".a2") }.max()
        let name = inner.map { "\(part)/\($0)" } ?? part
        var bytes = try Data(contentsOf: URL(filePath: "\(folder)/\(name)"))
        bytes[try #require(bytes.lastIndex { $0 != 0 })] ^= 1
        try FileManager.default.removeItem(atPath: "\(folder)/\(name)")
        if !isMissing { try bytes.write(to: URL(filePath: "\(folder)/\(name)")) }
        let (voter, hasWarning) = try open(StrongStore(in: directory.path, on: SystemDisk()), as: 2)
        guard inner != nil else {
            #expect(voter.id.rawValue == 1 && voter.lostEnd == nil)
            return try checkContents(directory.path, on: SystemDisk())
        }
        // Without its newest segment, a voter cannot know all that it has promised.
        #expect(voter.id.rawValue == (part == "log" && isMissing ? 2 : 1) && voter.promised == ballot && hasWarning)
        #expect((voter.lostEnd ?? voter.outline.last).index == 40)
        #expect(part == "log" ? voter.outline.last.index > 30 : voter.salvaged.last?.last.index == 40)
        #expect(
            FileManager.default.contents(atPath: "\(folder).damaged/\(name)") == (isMissing ? nil : bytes))
    }
}
