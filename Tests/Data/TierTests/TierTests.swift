/// The tier's file, with its real threads.
import A2Base
import A2OS
import A2TestSupport
import Testing

@testable import A2Keyspace
@testable import A2Tier

@Suite(.blocking) struct TierTests {
    private func start(in directory: TemporaryDirectory) throws -> Tier {
        var configuration = Tier.Configuration(directory: directory.path, fingerprintKey: (1, 2))
        configuration.bytesMax = Tier.bytesMin
        let tier = try Tier(configuration) { preconditionFailure("\($0)") }
        try tier.start {}
        return tier
    }

    /// Nil if the store is full.
    private func append(_ words: [UInt64], to store: ColdStore) -> ColdID? {
        while store.room != .full {
            if let id = words.withUnsafeBytes({ Array($0) }).withView(store.operations.append) { return id }
            store.pause()
        }
        return nil
    }

    @Test("Records read back the same while ten times the file's size is written and released")
    func churn() throws {
        let directory = try TemporaryDirectory()
        let store = try start(in: directory).store
        let seed = Search.seed ?? 1
        var random = SeededRandom(seed: seed)
        var records: [(id: ColdID, words: [UInt64])] = []
        var appendedBytes = 0
        while appendedBytes < 10 * Tier.bytesMin {
            let words = [UInt64](repeating: random.next(), count: 1 + random.below(1500))
            if let id = append(words, to: store) {
                records.append((id, words))
                appendedBytes += words.count * 8
                continue
            }
            let record = records.remove(at: random.below(records.count))
            try #require(store.operations.read(record.id) == record.words, "A2_SEED=\(seed)")
            store.operations.release(record.id)
        }
        let before = store.statistics
        #expect(before.recordCount == records.count && before.fileBytes <= Tier.bytesMin)
        #expect(before.writtenBytes > appendedBytes, "nothing was compacted")
        store.operations.pin(records.map(\.id), nil)
        for record in records { #expect(store.operations.read(record.id) == record.words, "A2_SEED=\(seed)") }
        #expect(store.statistics.blockingLoads == before.blockingLoads)
    }

    @Test("Two nodes cannot share a tier")
    func locked() throws {
        let directory = try TemporaryDirectory()
        _ = try start(in: directory)
        #expect(throws: TierFailure.self) { try start(in: directory) }
    }
}
